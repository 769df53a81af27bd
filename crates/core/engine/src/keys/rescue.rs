//! Keys from a backup of this cluster. [`strongroom_vault::rescue`] has the model.
//!
//! It takes two steps, so that it needs both the recovery kit and the `user` quorum: for the kit's holder an HSM seals the
//! keys into a [parcel](super::replicate), and an admin inserts that.

use std::collections::HashMap;

use prost::Message;
use strongroom_vault::level::HAS_DUAL_CONTROL;
use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::{Action, CompleteObject, ObjectId, ObjectSet, Refusal, codec};

use super::replicate::{ParcelScope, ReplicationPayload};
use crate::MaskedObjectChecker;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::Error;
use crate::masking::mask::{self, opaque};

/// The content of such a parcel.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct RescueBody {
    /// As the vault encodes it.
    #[prost(bytes = "vec", tag = "1")]
    set: Vec<u8>,
    /// One for each object, in order.
    #[prost(message, repeated, tag = "2")]
    contents: Vec<mask::MaskedPayload>,
    /// Live keys with their earlier settings, encoded like `set`; empty for none.
    #[prost(bytes = "vec", tag = "3")]
    settings: Vec<u8>,
}

opaque!(RescueBody);

impl Engine {
    /// Seals objects of a backup for this cluster. `backup` opens their `blobs`. `settings` are for live keys.
    ///
    /// # Errors
    /// If a blob is missing or does not open.
    pub fn seal_rescue(
        &self,
        (set, settings): (&ObjectSet, Vec<CompleteObject>),
        backup: &MaskedObjectChecker,
        blobs: &HashMap<ObjectId, Vec<u8>>,
    ) -> Result<Vec<u8>, Refusal> {
        let content = |CompleteObject { object, .. }: &CompleteObject| {
            let blob =
                blobs.get(&object.id).ok_or(Error::Damaged("the backup lacks a key's content"))?;
            Ok(mask::encode(&*backup.open(object, blob)?))
        };
        let seal = || {
            let contents = set.objects.iter().map(content).collect::<Result<_, Error>>()?;
            let (scope, cluster_id) = {
                let state = self.replicator.state().read();
                (ParcelScope::of(&state), state.cluster_id().to_owned())
            };
            let settings = Some(ObjectSet { objects: settings, records: Vec::new() })
                .filter(|it| !it.objects.is_empty());
            let settings = settings.as_ref().map(codec::encode_object_set).unwrap_or_default();
            let rescue =
                Some(RescueBody { set: codec::encode_object_set(set), contents, settings });
            let body = ReplicationPayload {
                cluster_id,
                time_ms: (self.clock)(),
                rescue,
                ..Default::default()
            };
            let own = Vec::from_iter(self.masking.fingerprints(scope).into_values().map(Vec::from));
            self.masking.pack(scope, &own, &body)
        };
        seal().map_err(|error| Refusal::new(error.ckr(), error.to_string()))
    }
}

impl Connection {
    /// Each run of a rescue seals a new parcel. Its request must outlive an interrupted one.
    pub(super) fn bind_rescue(&mut self, RescueBody { set, settings, .. }: &RescueBody) {
        // An older HSM would not find such a request.
        let is_known = self.read_state(|state| state.level()) >= HAS_DUAL_CONTROL;
        if let Some(requested) = self.request.requested.as_mut().filter(|_| is_known) {
            requested.bind_content([&(set.len() as u64).to_be_bytes()[..], set, settings].concat());
        }
    }

    pub(super) fn insert_rescued(
        &mut self,
        domain: &[u8; 16],
        body: RescueBody,
    ) -> Result<(), Error> {
        self.may(&Action::ManageUsers)?;
        let decode = |bytes| {
            codec::decode_object_set(bytes)
                .map_err(|_| Error::Damaged("the rescued keys are malformed"))
        };
        let (set, mut settings) = (decode(&body.set)?, Vec::new());
        if !body.settings.is_empty() {
            self.require_level(HAS_DUAL_CONTROL)?;
            settings = decode(&body.settings)?.objects;
        }
        if let Some(requested) = &mut self.request.requested {
            requested.add_detail(format!(
                "from a backup, it has {} keys, {} records, and the settings of {} live keys",
                set.objects.len(),
                set.records.len(),
                settings.len()
            ));
        }
        let mut blobs = Vec::new();
        for (CompleteObject { object, .. }, content) in set.objects.iter().zip(body.contents) {
            let content = mask::decode(content)?;
            content.check_metadata(&object.meta)?;
            self.check_new_kind(&object.meta, content.key.as_ref())?;
            blobs.push(self.engine.masking.mask(domain, object.id, &content)?);
        }
        // A KMS key may await its deletion.
        self.engine.tick()?;
        self.change_lifecycle(LifecycleCommand::Rescue { set, blobs, settings })
    }
}
