//! Objects by handle: found, read, changed, destroyed.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_vault::attributes::{self, Attribute, AttributeValue};
use strongroom_vault::{
    Action, AttributeFlags, Command, Handle, Object, ObjectMetadata, Personality, Principal,
    Refusal, State,
};
use strongroom_wire::limits;
use strongroom_wire::message::{
    AttributeReply, AttributesReply, DestroyObject, GetAttributes, Outcome, SetAttributes,
};
use strongroom_wire::vendor::{CKA_STRONGROOM_DIGEST_INPUT, CKA_STRONGROOM_OWNER};

use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::create;
use crate::keys::template;
use crate::masking::content::ObjectContent;
use crate::request::RequestHeader;
use crate::sessions::objects::{ClientCopy, SessionObject};

/// An object that the caller may see.
pub(crate) enum VisibleObject {
    /// A token object, as of the look-up.
    Token(Box<Object>),
    /// A session object, in this HSM's memory.
    Session(Arc<SessionObject>),
}

impl VisibleObject {
    pub(crate) fn record(&self) -> &Object {
        match self {
            Self::Token(object) => object,
            Self::Session(session) => &session.object,
        }
    }

    pub(crate) fn meta(&self) -> &ObjectMetadata {
        &self.record().meta
    }

    /// The object's unsealed content.
    pub(crate) fn content(&self, connection: &mut Connection) -> Result<Arc<ObjectContent>, Error> {
        match self {
            Self::Token(object) => {
                let domain = connection.read_state(State::masking_domain);
                // The blob exists once the index that we saw is durable.
                connection.engine.wait(connection.request.saw)?;
                connection.engine.content(&domain, object)
            }
            Self::Session(session) => Ok(Arc::clone(&session.content)),
        }
    }
}

impl Connection {
    /// An object by its handle, if the caller may see it.
    ///
    /// # Errors
    /// CKR_OBJECT_HANDLE_INVALID.
    pub(crate) fn object(&mut self, handle: Handle) -> Result<VisibleObject, Error> {
        let (object, ()) = self.look_up(handle, |state, who, object| {
            Ok(state.authorise(who, &Action::See(object))?)
        })?;
        Ok(object)
    }

    /// Looks up an object and runs `check` on the same state, so the verdict is for exactly this metadata. A miss
    /// counts only after a read barrier, so a key just made, shared or transferred on another HSM is found.
    ///
    /// # Errors
    /// CKR_OBJECT_HANDLE_INVALID if there is none, or the check's error.
    pub(crate) fn look_up<T>(
        &mut self,
        handle: Handle,
        check: impl Fn(&State, &Principal, &Object) -> Result<T, Error>,
    ) -> Result<(VisibleObject, T), Error> {
        let handle = self.client()?.objects.resolve(handle);
        if handle.is_session() {
            let session = self.client()?.objects.get(handle);
            let session = session.filter(|session| session.is_for(self.login_id()));
            let session = session.ok_or_else(Refusal::no_such_object)?;
            let checked = self.view(|state, who| check(state, who, &session.object))?;
            return Ok((VisibleObject::Session(session), checked));
        }
        let look = |state: &State, who: &Principal| match state.object(handle) {
            Some(object) => {
                let checked = check(state, who, object)?;
                Ok(Some((VisibleObject::Token(Box::new(object.clone())), checked)))
            }
            None => Ok(None),
        };
        match self.view(look) {
            Ok(Some(found)) => return Ok(found),
            Err(error)
                if ![CKR_OBJECT_HANDLE_INVALID, CKR_KEY_HANDLE_INVALID].contains(&error.ckr()) =>
            {
                return Err(error);
            }
            _ => {}
        }
        self.leave_batch()?;
        self.read_barrier()?;
        self.view(look)?.ok_or_else(|| Refusal::no_such_object().into())
    }

    /// C_GetAttributeValue.
    pub(crate) fn get_attributes(&mut self, request: &GetAttributes) -> Result<Outcome, Error> {
        if request.kinds.len() > limits::ATTRIBUTE_TYPES_MAX {
            bail!("cannot read more than {} attributes at once", limits::ATTRIBUTE_TYPES_MAX);
        }
        let (object, readings) = self.look_up(Handle(request.handle), |state, who, object| {
            state.authorise(who, &Action::See(object))?;
            let readings = request.kinds.iter().map(|kind| state.read(who, object, *kind));
            Ok(readings.collect::<Vec<_>>())
        })?;
        let is_softhsm2 = self.personality() == Personality::SoftHsm2;
        let mut content = None;
        let mut bytes = 0;
        let mut attributes = Vec::with_capacity(request.kinds.len());
        for (kind, reading) in request.kinds.iter().zip(readings) {
            let (status, value) = match reading {
                _ if *kind == CKA_STRONGROOM_OWNER => (CKR_OK, self.owner_name(&object)),
                _ if *kind == CKA_STRONGROOM_DIGEST_INPUT && is_softhsm2 => {
                    match object.content(self)?.attribute(CKA_VALUE) {
                        Some(mut value) => (CKR_OK, std::mem::take(&mut *value)),
                        None => (CKR_ATTRIBUTE_TYPE_INVALID, Vec::new()),
                    }
                }
                AttributeValue::Value(value) => (CKR_OK, value),
                AttributeValue::Sensitive => (CKR_ATTRIBUTE_SENSITIVE, Vec::new()),
                AttributeValue::Invalid
                    if is_softhsm2
                        && (*kind, object.meta().class) == (CKA_CHECK_VALUE, CKO_SECRET_KEY) =>
                {
                    (CKR_OK, Vec::new())
                }
                AttributeValue::Invalid => (CKR_ATTRIBUTE_TYPE_INVALID, Vec::new()),
                AttributeValue::Body => {
                    if content.is_none() {
                        content = Some(object.content(self)?);
                    }
                    let value = content.as_ref().and_then(|content| content.attribute(*kind));
                    // Empty if the object has the attribute, and was given none.
                    (CKR_OK, std::mem::take(&mut *value.unwrap_or_default()))
                }
            };
            bytes += value.len();
            attributes.push(AttributeReply { kind: *kind, status, value });
            if bytes > limits::ATTRIBUTES_READ_BYTES_MAX {
                bail!("the attributes are too large: read fewer at once");
            }
        }
        Ok(Outcome::Attributes(AttributesReply { attributes }))
    }

    /// The name of an object's owner. A user who owns objects cannot be deleted, so there is one
    /// unless the object has gone meanwhile.
    fn owner_name(&mut self, object: &VisibleObject) -> Vec<u8> {
        let owner = object.record().owner;
        self.read_state(|state| state.user(owner).map(|user| user.name.clone().into_bytes()))
            .unwrap_or_default()
    }

    /// C_SetAttributeValue. The answer carries a handle only if a session object became a token object: the old handle
    /// goes on working for this client.
    pub(crate) fn set_attributes(
        &mut self,
        request: SetAttributes,
    ) -> Result<Option<Outcome>, Error> {
        let template = template::attributes(request.template)?;
        let object = match self.object(Handle(request.handle)) {
            // The look-up may have advanced the state past this request's first run.
            Err(_) if self.already_done()? => return Ok(None),
            object => object?,
        };
        if self.personality() == Personality::SoftHsm2 {
            attributes::softhsm2::check_set(object.meta(), &template)?;
        }
        match object {
            VisibleObject::Token(object) => {
                if !self.already_done()? {
                    self.set_token_attributes(&object, &template)?;
                } else if Handle(request.handle).is_session() {
                    // This request has already made it a token object.
                    self.hand_out_made(&[Handle(request.handle)])?;
                    return create::object_reply(&[object.handle]).map(Some);
                }
                Ok(None)
            }
            VisibleObject::Session(session) => {
                let cka_token = || template.iter().filter(|a| a.kind == CKA_TOKEN);
                if cka_token().any(|a| a.as_boolean() == Some(true)) {
                    if cka_token().any(|a| a.as_boolean() != Some(true)) {
                        bail!(
                            CKR_TEMPLATE_INCONSISTENT,
                            "the template gives CKA_TOKEN two different values"
                        );
                    }
                    return self.keep(&session, template).map(Some);
                }
                self.set_session_attributes(&session, &template)?;
                Ok(None)
            }
        }
    }

    fn set_token_attributes(
        &mut self,
        object: &Object,
        template: &[Attribute],
    ) -> Result<(), Error> {
        let meta = self.changed(object, template)?;
        if let Some(command) = self.restriction(object, &meta, template)? {
            return self.change(command.into()).map(drop);
        }
        if meta == object.meta {
            return Ok(());
        }
        let (handle, version) = (object.handle, object.version);
        self.change(Command::SetMeta { handle, version, meta })?;
        Ok(())
    }

    fn set_session_attributes(
        &mut self,
        session: &Arc<SessionObject>,
        template: &[Attribute],
    ) -> Result<(), Error> {
        let meta = self.changed(&session.object, template)?;
        let after = SessionObject {
            object: Object { version: session.object.version + 1, meta, ..session.object.clone() },
            session: session.session,
            login: session.login,
            content: Arc::clone(&session.content),
        };
        let bytes = after.load().bytes.saturating_sub(session.load().bytes);
        self.check_session_room(crate::sessions::budget::ObjectLoad { count: 0, bytes })?;
        let after = Arc::new(after);
        self.hand_out(&ClientCopy::Object(Arc::clone(&after)))?;
        if !self.client()?.objects.replace(session, after) {
            bail!(CKR_FUNCTION_FAILED, "another request changed the object; try again");
        }
        Ok(())
    }

    /// The metadata after a change that the caller may make.
    fn changed(
        &mut self,
        object: &Object,
        template: &[Attribute],
    ) -> Result<ObjectMetadata, Error> {
        let personality = self.personality();
        self.view(|state, who| {
            let new = attributes::change(&object.meta, personality, who, template)?;
            state.authorise(who, &Action::ChangeMeta { object, new: &new })?;
            Ok(new)
        })
    }

    /// CKA_TOKEN from false to true: the session object becomes a token object.
    fn keep(
        &mut self,
        session: &Arc<SessionObject>,
        mut template: Vec<Attribute>,
    ) -> Result<Outcome, Error> {
        template.retain(|attribute| attribute.kind != CKA_TOKEN);
        let mut meta = self.changed(&session.object, &template)?;
        if !session.object.meta.flags.contains(AttributeFlags::MODIFIABLE) {
            bail!(CKR_ACTION_PROHIBITED, "cannot change the object: its CKA_MODIFIABLE is false");
        }
        meta.flags.set(AttributeFlags::TOKEN, true);
        // Another HSM may have made it, which does not show in the object that the client restored.
        let made = match self.made_before(&[&meta])?.as_deref() {
            Some(&[made]) => made,
            Some(_) => return Err(Error::Bug("expected one handle")),
            None => {
                self.may_create(&meta)?;
                self.make_of(meta, &session.content)?
            }
        };
        let alias = self.client()?.objects.alias(session, made);
        self.hand_out(&ClientCopy::Alias(alias))?;
        create::object_reply(&[made])
    }

    /// C_DestroyObject.
    pub(crate) fn destroy_object(&mut self, request: &DestroyObject) -> Result<(), Error> {
        let handle = self.client()?.objects.resolve(Handle(request.handle));
        if !handle.is_session() && self.already_done()? {
            return Ok(());
        }
        let RequestHeader { sequence, lowest_unanswered, .. } = self.request.header;
        let object = match self.object_to_destroy(handle) {
            Err(_) if handle.is_session() && self.client()?.objects.destroyed_by(sequence) => {
                return Ok(());
            }
            // The look-up may have advanced the state past this request's first run.
            Err(_) if !handle.is_session() && self.already_done()? => return Ok(()),
            object => object?,
        };
        match object {
            VisibleObject::Token(object) => {
                self.engine.tick_before_deletion()?;
                self.change(Command::DestroyObject { handle })?;
                self.engine.contents.drop_object(object.id);
            }
            VisibleObject::Session(_) => {
                if !self.client()?.objects.destroy(handle, sequence, lowest_unanswered) {
                    return Err(Refusal::no_such_object().into());
                }
            }
        }
        self.authorizations.forget(handle);
        Ok(())
    }

    fn object_to_destroy(&mut self, handle: Handle) -> Result<VisibleObject, Error> {
        let object = self.object(handle)?;
        match self.may(&Action::Destroy(object.record())) {
            // This HSM may have missed the change that allows it, such as a transfer.
            Err(_) if !handle.is_session() => self.read_barrier()?,
            verdict => return verdict.map(|()| object),
        }
        let object = self.object(handle)?;
        self.may(&Action::Destroy(object.record())).map(|()| object)
    }

    /// C_CloseSession: "all session objects created by the session are destroyed" (PKCS#11 2.40,
    /// 5.6).
    pub(crate) fn close_session(&mut self) {
        let session = self.request.header.session;
        if let Some(client) = &self.client {
            client.objects.destroy_where(|object| object.session == session);
        }
    }
}

/// Checks that the caller may see a key, with the error code of the intended use.
pub(crate) fn see_for_use(
    state: &State,
    who: &Principal,
    object: &Object,
    flag: AttributeFlags,
) -> Result<(), Error> {
    let Err(hidden) = state.authorise(who, &Action::See(object)) else { return Ok(()) };
    state.authorise(who, &Action::Use { object, flag })?;
    Err(hidden.into())
}
