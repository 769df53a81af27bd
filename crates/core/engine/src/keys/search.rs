//! C_FindObjects: token objects and the client's session objects, in pages.
//!
//! Handles of session objects are above all others, so a page is token objects first. If metadata can't decide, the
//! search compares the unsealed content; an attribute that may not be read matches nothing. On request a page also
//! carries each object's metadata, so a program that lists ten thousand keys needs no request for each.

use cryptoki_sys::{CKA_MODULUS, CKA_PUBLIC_EXPONENT};
use strongroom_crypto::constant_time;
use strongroom_vault::attributes::{self, Attribute, AttributeValue};
use strongroom_vault::{Action, Handle, Object, ObjectMetadata, Personality, Principal, State};
use strongroom_wire::limits;
use strongroom_wire::message::{FindObjects, FoundAttributes, FoundReply, Known, Outcome};
use strongroom_wire::vendor::CKA_STRONGROOM_OWNER;

use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::compatibility::without_leading_zeros;
use crate::keys::objects::VisibleObject;
use crate::keys::template;
use crate::masking::content::ObjectContent;

/// Objects unsealed for one request before it answers with what it has.
const UNSEALED_MAX: usize = 1024;

/// Objects looked at before the state may change again: under a millisecond's worth.
const SCANNED_MAX: usize = 4096;

/// Objects whose attributes are read for a page before the state may change again.
const BROUGHT_STEP: usize = 256;

/// A page that is being filled.
struct SearchPage {
    handles: Vec<u64>,
    max: usize,
    /// The attributes to return, and their values so far.
    kinds: Vec<u64>,
    objects: Vec<FoundAttributes>,
    bytes: usize,
    /// The handle to continue after.
    after: Handle,
    unsealed: usize,
}

impl SearchPage {
    /// One more than asked for, to know whether there is more; or as much as a reply should hold.
    fn is_full(&self) -> bool {
        self.handles.len() > self.max || self.bytes >= limits::FOUND_BYTES_ENOUGH
    }

    fn push(&mut self, handle: Handle, attributes: FoundAttributes) {
        self.handles.push(handle.0);
        if !self.kinds.is_empty() {
            self.bytes += attributes.size_bytes();
            self.objects.push(attributes);
        }
    }
}

impl Connection {
    /// C_FindObjects.
    pub(crate) fn find_objects(&mut self, request: FindObjects) -> Result<Outcome, Error> {
        let template = template::attributes(request.template)?;
        let max = (request.max as usize).clamp(1, limits::FIND_HANDLES_MAX);
        let after = Handle(request.after);
        if request.kinds.len() > limits::FOUND_KINDS_MAX {
            let most = limits::FOUND_KINDS_MAX;
            bail!("a search may return at most {most} attributes");
        }
        if after == Handle(0) || !request.kinds.is_empty() {
            // A search must miss nothing, and the client may cache its page, so start with a read barrier.
            self.read_barrier()?;
        }
        let (handles, objects, kinds) = (Vec::new(), Vec::new(), request.kinds);
        let mut page = SearchPage { handles, max, kinds, objects, bytes: 0, after, unsealed: 0 };
        if !after.is_session() {
            self.find_token_objects(&template, &mut page)?;
        }
        // If the budget ran out among the token objects the page ends there.
        if !page.is_full() && page.unsealed < UNSEALED_MAX {
            self.find_session_objects(&template, after, &mut page)?;
        }
        let more = page.is_full() || page.unsealed >= UNSEALED_MAX;
        page.handles.truncate(max);
        page.objects.truncate(max);
        Ok(Outcome::Found(FoundReply { handles: page.handles, more, objects: page.objects }))
    }

    fn find_token_objects(
        &mut self,
        template: &[Attribute],
        page: &mut SearchPage,
    ) -> Result<(), Error> {
        loop {
            // Steps, so that no seal is opened under the state's lock, and no change waits for long.
            let after = page.after;
            let wanted = page.max + 1 - page.handles.len();
            let kinds = &page.kinds;
            let wanted = if kinds.is_empty() { wanted } else { wanted.min(BROUGHT_STEP) };
            let (found, next) = self.view(|state, who| {
                let (found, next) = state.find_step(who, template, after, wanted, SCANNED_MAX);
                let found: Vec<(Handle, FoundAttributes, Option<Box<Object>>)> = found
                    .into_iter()
                    .map(|(object, body)| {
                        let attributes = readable_attributes(state, who, object, kinds);
                        (object.handle, attributes, body.then(|| Box::new(object.clone())))
                    })
                    .collect();
                Ok((found, next))
            })?;
            for (handle, attributes, undecided) in found {
                if page.is_full() {
                    return Ok(());
                }
                if let Some(object) = undecided {
                    page.unsealed += 1;
                    if !self.content_matches(&VisibleObject::Token(object), template)? {
                        continue;
                    }
                }
                page.push(handle, attributes);
            }
            // A page that ends because of its cost must hold a handle to go on from.
            let spent = page.unsealed >= UNSEALED_MAX && !page.handles.is_empty();
            let Some(next) = next else {
                // Nothing follows among the token objects: the cost no longer matters.
                page.unsealed = 0;
                return Ok(());
            };
            page.after = next;
            if page.is_full() || spent {
                return Ok(());
            }
        }
    }

    fn find_session_objects(
        &mut self,
        template: &[Attribute],
        after: Handle,
        page: &mut SearchPage,
    ) -> Result<(), Error> {
        let login = self.login_id();
        let mut objects = self.client()?.objects.after(after);
        objects.retain(|object| object.is_for(login));
        let kinds = &page.kinds;
        let candidates: Vec<(Option<bool>, FoundAttributes)> = self.view(|state, who| {
            // The client asks separately for anything left out.
            let mut room = BROUGHT_STEP;
            let mut candidate = |object: &Object| {
                let mut decided = decide(state, who, object, template);
                if decided != Some(false) && state.authorise(who, &Action::See(object)).is_err() {
                    decided = Some(false);
                }
                if decided == Some(false) || room == 0 {
                    return (decided, FoundAttributes::default());
                }
                room -= 1;
                (decided, readable_attributes(state, who, object, kinds))
            };
            Ok(objects.iter().map(|session| candidate(&session.object)).collect())
        })?;
        for (session, (decided, attributes)) in objects.iter().zip(candidates) {
            if page.is_full() {
                break;
            }
            let Object { handle, meta, .. } = &session.object;
            if decided.unwrap_or_else(|| {
                content_equals(self.personality(), meta, &session.content, template)
            }) {
                page.push(*handle, attributes);
            }
        }
        Ok(())
    }

    fn content_matches(
        &mut self,
        object: &VisibleObject,
        template: &[Attribute],
    ) -> Result<bool, Error> {
        match object.content(self) {
            Ok(content) => {
                Ok(content_equals(self.personality(), object.meta(), &content, template))
            }
            // Destroyed since it was found.
            Err(error) if error.ckr() == cryptoki_sys::CKR_OBJECT_HANDLE_INVALID => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// The metadata attributes that `who` may read.
fn readable_attributes(
    state: &State,
    who: &Principal,
    object: &Object,
    kinds: &[u64],
) -> FoundAttributes {
    let mut found = FoundAttributes::default();
    for &kind in kinds {
        match state.read(who, object, kind) {
            AttributeValue::Value(value) if value.len() <= limits::FOUND_VALUE_BYTES_MAX => {
                found.push(Known::Value(&value));
            }
            AttributeValue::Invalid if kind != CKA_STRONGROOM_OWNER => found.push(Known::Invalid),
            AttributeValue::Sensitive => found.push(Known::Sensitive),
            AttributeValue::Value(_) | AttributeValue::Body | AttributeValue::Invalid => {
                found.push(Known::Unsaid)
            }
        }
    }
    found
}

/// Whether an object matches a template, as far as `who` may know; `None` if the content decides.
fn decide(state: &State, who: &Principal, object: &Object, template: &[Attribute]) -> Option<bool> {
    let mut undecided = false;
    for attribute in template {
        match state.matches(who, object, attribute) {
            Some(true) => {}
            Some(false) => return Some(false),
            None => undecided = true,
        }
    }
    if undecided { None } else { Some(true) }
}

/// Compares the attributes that the vault could not decide. All others have matched.
fn content_equals(
    personality: Personality,
    meta: &ObjectMetadata,
    content: &ObjectContent,
    template: &[Attribute],
) -> bool {
    template.iter().all(|attribute| match attributes::read(meta, attribute.kind) {
        AttributeValue::Body => {
            let value = content.attribute(attribute.kind);
            let value = value.as_ref().map_or(&[][..], |value| value.as_slice());
            let is_number = matches!(attribute.kind, CKA_MODULUS | CKA_PUBLIC_EXPONENT);
            if is_number && personality.is_generic_token() {
                return without_leading_zeros(value) == without_leading_zeros(&attribute.value);
            }
            constant_time::equal(value, &attribute.value)
        }
        AttributeValue::Value(_) | AttributeValue::Sensitive | AttributeValue::Invalid => true,
    })
}
