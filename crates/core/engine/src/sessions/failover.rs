//! Session objects that outlive their HSM: given to the client with each reply that made or changed
//! one, taken back on another HSM.

use strongroom_vault::{Action, Handle, LoginId, State};
use strongroom_wire::limits;
use strongroom_wire::message::{Outcome, RestoreObjects};

use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::sessions::masked_objects::{SessionObjectOwner, epoch_of};
use crate::sessions::objects::ClientCopy;

/// The most objects that one reply resends.
const GIVEN_ANEW_MAX: usize = 64;

impl Connection {
    /// Puts a session object into the reply, for the client to keep.
    ///
    /// # Errors
    /// CKR_DEVICE_MEMORY if the reply would be larger than a frame.
    pub(crate) fn hand_out(&mut self, kept: &ClientCopy) -> Result<(), Error> {
        let domain = self.read_state(State::masking_domain);
        let client = self.client()?.id;
        let object = self.engine.object_sealer.seal(client, domain, kept)?;
        let bytes: usize = self.request.handed_out.iter().map(|other| other.blob.len()).sum();
        if bytes + object.blob.len() > limits::SESSION_OBJECT_BLOBS_BYTES_MAX {
            bail!(
                cryptoki_sys::CKR_DEVICE_MEMORY,
                "the session object is too large: make it a token object"
            );
        }
        self.request.handed_out.push(object);
        // The HSM that opens it must be as current as this one, because the key may be new.
        self.request.saw = self.request.saw.max(self.durable());
        Ok(())
    }

    /// Resends the client's objects after a rotation, some with each reply. If a member was lost, no HSM opens the old
    /// copies.
    pub(crate) fn hand_out_anew(&mut self, outcome: Option<&Outcome>) {
        let durable = self.durable();
        if self.given_anew == Some(durable) {
            return;
        }
        let Some(client) = self.client.clone() else { return };
        let epoch = self.engine.object_sealer.epoch();
        let room = limits::SESSION_OBJECT_BLOBS_BYTES_MAX;
        let room = room.saturating_sub(outcome.map_or(0, Outcome::encoded_len));
        for _ in 0..GIVEN_ANEW_MAX {
            let Some(kept) = client.objects.next_to_resend(epoch) else {
                self.given_anew = Some(durable);
                return;
            };
            let before = self.request.handed_out.len();
            let given = self.hand_out(&kept);
            let bytes: usize = self.request.handed_out.iter().map(|object| object.blob.len()).sum();
            if given.is_err() || bytes > room {
                // Send it with the next reply that has room.
                self.request.handed_out.truncate(before);
                return;
            }
            client.objects.given(kept.handle());
        }
    }

    /// Hands out the session objects that a request or its first run made, if they still exist.
    pub(crate) fn hand_out_made(&mut self, handles: &[Handle]) -> Result<(), Error> {
        for handle in handles.iter().filter(|handle| handle.is_session()) {
            if let Some(kept) = self.client()?.objects.kept(*handle) {
                self.hand_out(&kept)?;
                if let ClientCopy::Object(made) = &kept
                    && self.may(&Action::Destroy(&made.object)).is_ok()
                {
                    self.request.destroyable.push(handle.0);
                }
            }
        }
        Ok(())
    }

    /// Restores this client's session objects, or none if one belongs to another client or login. One that is here in
    /// the same or a newer version stays, and one whose key was rotated away is left out.
    ///
    /// # Errors
    /// CKR_OBJECT_HANDLE_INVALID, and CKR_DEVICE_MEMORY over the limits.
    pub(crate) fn restore_objects(&mut self, request: &RestoreObjects) -> Result<(), Error> {
        if request.objects.len().max(request.destroyed.len()) > limits::SESSION_OBJECTS_MAX {
            bail!("too many session objects to restore");
        }
        self.client()?.objects.forget(&request.destroyed);
        self.engine.self_tested()?;
        let newest = request.objects.iter().filter_map(epoch_of).max();
        if newest > Some(self.engine.object_sealer.epoch()) {
            // Another HSM had the new secrets first.
            self.engine.catch_up(self.request.header.seen)?;
        }
        let login = self.login_id();
        // Refused if the login has ended.
        let domain = self.view(|state, _| Ok(state.masking_domain()))?;
        let holder = SessionObjectOwner { client: self.client()?.id, login, domain };
        let mut restored = Vec::with_capacity(request.objects.len());
        let object_sealer = &self.engine.object_sealer;
        for object in request.objects.iter().filter(|object| !object_sealer.is_lost(object)) {
            restored.push(self.engine.object_sealer.open(holder, object)?);
        }
        let objects = &self.client()?.objects;
        let new = restored.iter().filter_map(|copy| match copy {
            ClientCopy::Object(object) if objects.kept(copy.handle()).is_none() => Some(&**object),
            _ => None,
        });
        self.check_restore_room(crate::sessions::budget::ObjectLoad::of(new))?;
        objects.restore(restored)
    }

    /// The connection's login.
    pub(crate) fn login_id(&self) -> Option<LoginId> {
        self.login().map(|login| login.id)
    }
}
