//! Requests about a whole key. [`strongroom_vault::whole_key`] has the model.

use std::collections::BTreeSet;
use std::ops::BitOr;

use cryptoki_sys::CKO_CERTIFICATE;
use strongroom_vault::attributes::Attribute;
use strongroom_vault::attributes::table::{self, AttributeStorage};
use strongroom_vault::level::LINKS_KEY_PARTS;
use strongroom_vault::whole_key::KeyCommand;
use strongroom_vault::{Action, AttributeFlags, Handle, Object, ObjectMetadata};
use strongroom_wire::message::{DeleteKey, KeyPart, KeyParts, KeyPartsReply, Outcome};

use crate::connection::Connection;
use crate::error::Error;

/// As many as fit into one reply. A key at the limit of versions and public halves has fewer.
const LISTED_PARTS_MAX: usize = 32_768;

impl Connection {
    pub(crate) fn key_parts(&mut self, request: KeyParts) -> Result<Outcome, Error> {
        self.read_barrier()?;
        let object = self.object(Handle(request.handle))?;
        let object = object.record();
        self.view(|state, who| {
            let is_listed = |it: &&Object| {
                state.object(it.handle).is_some() && state.authorise(who, &Action::See(it)).is_ok()
            };
            let key = state.key_of(object.handle);
            let outdated =
                BTreeSet::from_iter(state.outdated_parts(key).iter().map(|it| it.handle));
            let part = |it: &Object| KeyPart {
                handle: it.handle.0,
                class: it.meta.class,
                version: match it.meta.class {
                    CKO_CERTIFICATE if state.private_version_of(it).is_none() => 0,
                    _ => state.version_of(it).0,
                },
                is_outdated: outdated.contains(&it.handle),
            };
            let ambiguous = state.ambiguous_parts_of(object).filter(is_listed);
            Ok(Outcome::KeyParts(KeyPartsReply {
                parts: state
                    .key_parts(key)
                    .into_iter()
                    .filter(is_listed)
                    .take(LISTED_PARTS_MAX)
                    .map(part)
                    .collect(),
                ambiguous: ambiguous.take(LISTED_PARTS_MAX).map(|it| it.handle.0).collect(),
                deleted_newest_version: state.deleted_newest_version(object.handle).unwrap_or(0),
                binds_all_versions: state.level() >= LINKS_KEY_PARTS
                    && state.is_latest_version(object.handle),
            }))
        })
    }

    pub(crate) fn delete_key(&mut self, request: DeleteKey) -> Result<(), Error> {
        self.require_level(LINKS_KEY_PARTS)?;
        let handle = match self.token_key(request.handle) {
            // The look-up may have advanced the state past this request's first run.
            Err(_) if self.already_done()? => return Ok(()),
            handle => handle?,
        };
        self.engine.link_objects()?;
        self.engine.tick_before_deletion()?;
        self.change(KeyCommand::Delete { handle }.into()).map(drop)
    }

    /// The command for a change of attributes that takes a right from the other versions of `object` too, if it does.
    pub(super) fn restriction(
        &mut self,
        object: &Object,
        meta: &ObjectMetadata,
        template: &[Attribute],
    ) -> Result<Option<KeyCommand>, Error> {
        let flag = |attribute: &Attribute| match table::find(attribute.kind)?.storage {
            AttributeStorage::Flag(flag) => {
                Some(flag).filter(|it| meta.flags.restrictions().contains(*it))
            }
            _ => None,
        };
        let Some(restrictions) = template.iter().filter_map(flag).reduce(AttributeFlags::bitor)
        else {
            return Ok(None);
        };
        let is_needed = self.view(|state, who| {
            let has_right = |it: &&Object| it.meta.flags.restricted(restrictions) != it.meta.flags;
            let is_owner = state.authorise(who, &Action::Own(object)).is_ok();
            Ok(is_owner && state.bound_versions(object.handle)?.iter().any(has_right))
        })?;
        let Object { handle, version, .. } = *object;
        Ok(is_needed.then(|| KeyCommand::Restrict {
            handle,
            version,
            meta: meta.clone(),
            restrictions,
        }))
    }
}
