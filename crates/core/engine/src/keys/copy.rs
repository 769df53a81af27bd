//! Copies of objects (C_CopyObject).
//!
//! A copy is a new object, sealed under its own id and owned by the caller. The vault decides its attributes
//! ([`attributes::copy`]): it may never do more than the original.
//! It is of one version, and can't open the data of the key's other versions.

use strongroom_audit::uses::NO_MECHANISM;
use strongroom_vault::{Action, Handle, Outcome, attributes, rules};
use strongroom_wire::message::{self, CopyObject};

use crate::audit::KeyOperation;
use crate::connection::Connection;
use crate::error::Error;
use crate::keys::{create, template};

impl Connection {
    /// C_CopyObject.
    pub(crate) fn copy_object(&mut self, request: CopyObject) -> Result<message::Outcome, Error> {
        if let Some(made) = self.copied_before()? {
            return create::object_reply(&[made]);
        }
        let template = template::attributes(request.template)?;
        let personality = self.personality();
        let found = self.look_up(Handle(request.handle), |state, who, object| {
            state.authorise(who, &Action::Copy(object))?;
            let meta = attributes::copy(&object.meta, personality, who, &template)?;
            state.authorise(who, &Action::Create { meta: &meta })?;
            Ok(meta)
        });
        let (object, meta) = match found {
            Ok(found) => found,
            // The look-up may have advanced the state past this request's first run.
            Err(error) => match self.copied_before()? {
                Some(made) => return create::object_reply(&[made]),
                None => return Err(error),
            },
        };
        self.engine.self_tested()?;
        let content = object.content(self)?;
        let source = object.record().handle;
        let is_key = rules::is_key(&meta);
        let mut made = self.make_of(meta, &content);
        if is_key && !source.is_session() {
            // Uses of the copy have another handle, so the original would look unused.
            made = self.record(KeyOperation::Derive, source.0, NO_MECHANISM, made);
        }
        create::object_reply(&[made?])
    }

    /// The copy that this request made when it was sent before. Found without the object, which may
    /// be gone since.
    fn copied_before(&mut self) -> Result<Option<Handle>, Error> {
        let sequence = self.request.header.sequence;
        if sequence == 0 {
            return Ok(None);
        }
        let made = match self.remembered()? {
            Some(Outcome::Created(made)) => made,
            Some(_) => Vec::new(),
            None => match self.client()?.objects.made_for(sequence) {
                Some(made) => {
                    self.hand_out_made(&made)?;
                    made
                }
                None => return Ok(None),
            },
        };
        match made[..] {
            [copy] => Ok(Some(copy)),
            _ => Err(Error::sequence_reused()),
        }
    }
}
