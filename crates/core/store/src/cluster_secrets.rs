//! The keys that all HSMs of a cluster share, by epoch and generation.

use std::sync::Arc;

use prost::Message;
use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::{Curve, SecretBytes, generate_ec, random};
use zeroize::Zeroize;

use crate::{Error, KeyRing};

/// The name in error messages.
pub(crate) const NAME: &str = "the cluster's secrets";
const FORMAT: u32 = 1;
/// Epochs whose log and ticket keys are kept, so that secrets stay short enough to be sealed to each
/// member in one log entry. `cluster::log_expiry` purges entries before their key is dropped.
const EPOCHS_KEPT: u64 = 32;
/// Generations of the cluster key that are kept: the certified one is among them unless the owner has left this many
/// removals unanswered.
const GENERATIONS_KEPT: usize = 16;
/// The first generation of the cluster key.
const FIRST_GENERATION: u64 = 1;

/// The reason for a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotationReason {
    /// Only members hold the older secrets, so data sealed with them stays valid.
    Routine,
    /// A non-member may hold the older secrets. The cluster gets a new key, and clients' copies of session objects
    /// under older ticket keys no longer open. Logins go on: the vault knows each login's key.
    Exposed {
        /// The new key's generation, above the present one.
        generation: u64,
    },
    /// The same, and a non-member may also have chosen the keys from this generation on. They are dropped.
    Planted {
        /// The new key's generation.
        generation: u64,
    },
}

/// A cluster's secrets at one epoch. A new epoch is a new value; a clone shares the keys.
#[derive(Clone)]
pub struct ClusterSecrets {
    /// Ties sealed objects to this cluster. It is random, and a restored clone keeps it.
    pub masking_domain: [u8; 16],
    /// Whether the cluster follows FIPS mode's rules. It never changes.
    pub fips_mode: bool,
    /// Seals objects.
    pub masking: KeyRing,
    /// Seals log entries.
    pub log: KeyRing,
    /// Authenticates login tickets, and seals session objects for their client.
    pub ticket: KeyRing,
    /// The signing keys (P-256, PKCS#8 DER) by generation, the oldest first; never empty.
    cluster_keys: Vec<ClusterKey>,
}

#[derive(Clone)]
struct ClusterKey {
    generation: u64,
    pkcs8: Arc<LockedBytes>,
}

impl ClusterKey {
    fn generate(generation: u64) -> Result<Self, Error> {
        let pkcs8 = generate_ec(Curve::P256)?.to_pkcs8()?;
        Self::from_pkcs8(generation, pkcs8.as_bytes())
    }

    fn from_pkcs8(generation: u64, pkcs8: &[u8]) -> Result<Self, Error> {
        let pkcs8 = LockedBytes::copied(pkcs8).map_err(Error::Memory)?;
        Ok(Self { generation, pkcs8: Arc::new(pkcs8) })
    }
}

impl ClusterSecrets {
    /// Generates a new cluster's secrets.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn generate() -> Result<Self, Error> {
        let mut masking_domain = [0; 16];
        random(&mut masking_domain)?;
        Ok(Self {
            masking_domain,
            fips_mode: false,
            masking: KeyRing::generate()?,
            log: KeyRing::generate()?,
            ticket: KeyRing::generate()?,
            cluster_keys: vec![ClusterKey::generate(FIRST_GENERATION)?],
        })
    }

    /// The same secrets with one cluster key, given as PKCS#8 DER.
    ///
    /// # Errors
    /// If there is no memory to lock.
    pub fn with_cluster_key(self, generation: u64, pkcs8: &[u8]) -> Result<Self, Error> {
        let cluster_keys = vec![ClusterKey::from_pkcs8(generation, pkcs8)?];
        Ok(Self { cluster_keys, ..self })
    }

    /// The epoch of the keys that seal now.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.log.current().epoch()
    }

    /// The next epoch's secrets. Older keys stay unless `rotation` ends them.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn next(&self, rotation: RotationReason) -> Result<Self, Error> {
        let epoch =
            self.epoch().checked_add(1).ok_or(Error::Bug("the key epoch counter overflowed"))?;
        let (ticket, mut cluster_keys) =
            (self.ticket.with_epoch(epoch)?, self.cluster_keys.clone());
        let ticket = match rotation {
            RotationReason::Routine => ticket,
            RotationReason::Exposed { generation } if generation <= self.generation() => {
                return Err(Error::Bug(
                    "the new key generation is not higher than the current one",
                ));
            }
            RotationReason::Exposed { generation } | RotationReason::Planted { generation } => {
                cluster_keys.retain(|key| key.generation < generation);
                cluster_keys.push(ClusterKey::generate(generation)?);
                ticket.since_epoch(epoch)
            }
        };
        let surplus = cluster_keys.len().saturating_sub(GENERATIONS_KEPT);
        cluster_keys.drain(..surplus);
        let oldest = epoch.saturating_sub(EPOCHS_KEPT - 1);
        Ok(Self {
            masking_domain: self.masking_domain,
            fips_mode: self.fips_mode,
            masking: self.masking.with_epoch(epoch)?,
            log: self.log.with_epoch(epoch)?.since_epoch(oldest),
            ticket: ticket.since_epoch(oldest),
            cluster_keys,
        })
    }

    /// The same, without masking keys of epochs below `epoch`.
    #[must_use]
    pub fn masking_from(&self, epoch: u64) -> Self {
        Self { masking: self.masking.since_epoch(epoch), ..self.clone() }
    }

    /// A copy with fresh log and ticket keys, for a backup or a restored cluster. Neither side can open the other's log
    /// entries or forge its logins.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn apart(&self) -> Result<Self, Error> {
        let epoch = self.epoch();
        let (log, ticket) = (KeyRing::generate_at(epoch)?, KeyRing::generate_at(epoch)?);
        Ok(Self { log, ticket, ..self.clone() })
    }

    /// A new cluster's secrets that share only the masking domain and the newest masking key with these.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn sharing_masking_key(&self) -> Result<Self, Error> {
        let new = Self::generate()?;
        let masking = KeyRing::from_keys([(new.epoch(), self.masking.current().bytes())])?;
        let masking = masking.ok_or(Error::Bug("a masking key is malformed"))?;
        Ok(Self { masking_domain: self.masking_domain, masking, ..new })
    }

    /// The generation of the newest cluster key, from 1.
    ///
    /// # Panics
    /// Never: there is at least one key.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.cluster_keys.last().expect("there is at least one cluster key").generation
    }

    /// The cluster key of a generation, PKCS#8 DER.
    #[must_use]
    pub fn cluster_key(&self, generation: u64) -> Option<&[u8]> {
        self.cluster_keys
            .iter()
            .find(|key| key.generation == generation)
            .map(|key| key.pkcs8.as_bytes())
    }

    /// Encodes them for sealing.
    #[must_use]
    pub fn to_bytes(&self) -> SecretBytes {
        // encode_to_vec reserves the exact length: no copy is left behind by growing.
        SecretBytes::new(self.to_message().encode_to_vec())
    }

    /// Decodes the output of [`ClusterSecrets::to_bytes`].
    ///
    /// # Errors
    /// [`Error::Tampered`] if the bytes are malformed, [`Error::Format`] if a newer version made them.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let message = ClusterSecretsMessage::decode(bytes)
            .map_err(|_| Error::tampered(NAME, "secrets", "the secrets cannot be decoded"))?;
        Self::from_message(&message)
    }

    pub(crate) fn to_message(&self) -> ClusterSecretsMessage {
        ClusterSecretsMessage {
            format: FORMAT,
            masking_domain: self.masking_domain.to_vec(),
            masking: ring_message(&self.masking),
            log: ring_message(&self.log),
            ticket: ring_message(&self.ticket),
            cluster_keys: self
                .cluster_keys
                .iter()
                .map(|key| KeyMessage {
                    number: key.generation,
                    key: key.pkcs8.as_bytes().to_vec(),
                })
                .collect(),
            fips_mode: self.fips_mode,
        }
    }

    pub(crate) fn from_message(message: &ClusterSecretsMessage) -> Result<Self, Error> {
        let wrong = |reason| Error::tampered(NAME, "secrets", reason);
        if message.format != FORMAT {
            return Err(Error::Format { found: message.format.into(), known: FORMAT.into() });
        }
        let masking_domain = message.masking_domain.as_slice().try_into();
        let cluster_keys: Vec<_> = message
            .cluster_keys
            .iter()
            .map(|key| ClusterKey::from_pkcs8(key.number, &key.key))
            .collect::<Result<_, _>>()?;
        let mut generation = 0;
        for key in &cluster_keys {
            if key.generation <= generation || key.pkcs8.is_empty() {
                return Err(wrong("a cluster key is malformed or out of order"));
            }
            generation = key.generation;
        }
        if cluster_keys.is_empty() {
            return Err(wrong("there is no cluster key"));
        }
        let secrets = Self {
            masking_domain: masking_domain
                .map_err(|_| wrong("the masking domain is not 16 bytes long"))?,
            fips_mode: message.fips_mode,
            masking: ring(NAME, &message.masking)?,
            log: ring(NAME, &message.log)?,
            ticket: ring(NAME, &message.ticket)?,
            cluster_keys,
        };
        let epoch = secrets.epoch();
        if [&secrets.masking, &secrets.ticket].iter().any(|ring| ring.current().epoch() != epoch) {
            return Err(wrong("the log, masking and ticket keys have different epochs"));
        }
        Ok(secrets)
    }
}

/// Reads a ring; `what` names its file in the error.
pub(crate) fn ring(what: &'static str, keys: &[KeyMessage]) -> Result<KeyRing, Error> {
    KeyRing::from_keys(keys.iter().map(|key| (key.number, key.key.as_slice())))?
        .ok_or_else(|| Error::tampered(what, "secrets", "a key is missing or malformed"))
}

pub(crate) fn ring_message(ring: &KeyRing) -> Vec<KeyMessage> {
    ring.iter().map(|key| KeyMessage { number: key.epoch(), key: key.bytes().to_vec() }).collect()
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct ClusterSecretsMessage {
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) masking_domain: Vec<u8>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) masking: Vec<KeyMessage>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) log: Vec<KeyMessage>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) ticket: Vec<KeyMessage>,
    #[prost(message, repeated, tag = "6")]
    pub(crate) cluster_keys: Vec<KeyMessage>,
    #[prost(bool, tag = "7")]
    pub(crate) fips_mode: bool,
}

/// A key with its epoch or generation.
#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct KeyMessage {
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) key: Vec<u8>,
}

impl Drop for KeyMessage {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPOSED: RotationReason = RotationReason::Exposed { generation: 2 };

    fn epochs(ring: &KeyRing) -> Vec<u64> {
        ring.iter().map(crate::EpochKey::epoch).collect()
    }

    #[test]
    fn secrets_are_the_same_after_they_were_bytes() {
        let mut first = ClusterSecrets::generate().unwrap();
        first.fips_mode = true;
        let bytes = first.next(EXPOSED).unwrap().to_bytes();
        let again = ClusterSecrets::from_bytes(bytes.as_bytes()).unwrap();
        assert!(again.to_bytes().ct_eq(bytes.as_bytes()));
        assert_eq!((again.epoch(), again.generation(), again.fips_mode), (2, 2, true));
    }

    #[test]
    fn a_routine_rotation_keeps_what_older_keys_sealed() {
        let first = ClusterSecrets::generate().unwrap();
        let second = first.next(RotationReason::Routine).unwrap();
        for ring in [&second.masking, &second.log, &second.ticket] {
            assert_eq!(epochs(ring), [1, 2]);
        }
        assert_eq!(second.masking_domain, first.masking_domain);
        assert_eq!((second.epoch(), second.generation()), (2, 1));
        assert_eq!(second.cluster_key(1), first.cluster_key(1));
    }

    #[test]
    fn after_an_exposure_older_ticket_keys_are_gone_and_there_is_a_new_cluster_key() {
        let first = ClusterSecrets::generate().unwrap();
        let second = first.next(EXPOSED).unwrap();
        assert_eq!(epochs(&second.ticket), [2]);
        // Objects under older keys must still open, so that they can be masked again.
        assert_eq!(epochs(&second.masking), [1, 2]);
        assert_eq!(epochs(&second.log), [1, 2]);
        assert_eq!(second.generation(), 2);
        assert_ne!(second.cluster_key(2), second.cluster_key(1));
        assert_eq!(epochs(&second.masking_from(2).masking), [2]);
    }

    #[test]
    fn a_restored_cluster_opens_the_sources_objects_and_nothing_else_of_it() {
        let source = ClusterSecrets::generate().unwrap().next(EXPOSED).unwrap();
        let apart = source.apart().unwrap();
        assert_eq!(apart.masking_domain, source.masking_domain);
        assert_eq!(apart.masking.at(1).unwrap().bytes(), source.masking.at(1).unwrap().bytes());
        assert_eq!(apart.cluster_key(2), source.cluster_key(2));
        for (ring, old) in [(&apart.log, &source.log), (&apart.ticket, &source.ticket)] {
            assert_eq!(epochs(ring), [2]);
            assert_ne!(ring.current().bytes(), old.current().bytes());
        }
        assert!(ClusterSecrets::from_bytes(apart.to_bytes().as_bytes()).is_ok());
    }

    #[test]
    fn secrets_stay_short_over_many_rotations() {
        let mut secrets = ClusterSecrets::generate().unwrap();
        for generation in 2..60 {
            secrets = secrets.next(RotationReason::Exposed { generation }).unwrap();
            secrets = secrets.next(RotationReason::Routine).unwrap();
        }
        // The vault accepts 16 KiB for each member.
        assert!(secrets.to_bytes().len() < 14 * 1024, "{}", secrets.to_bytes().len());
        assert_eq!(epochs(&secrets.log).len() as u64, EPOCHS_KEPT);
        assert!(secrets.cluster_key(59).is_some() && secrets.cluster_key(1).is_none());
        assert!(secrets.next(RotationReason::Exposed { generation: 59 }).is_err());
    }

    #[test]
    fn bytes_that_are_no_secrets_are_refused() {
        type Change = fn(&mut ClusterSecretsMessage);
        let changes: [Change; 7] = [
            |message| message.format = 2,
            |message| message.masking_domain.truncate(15),
            |message| message.ticket.clear(),
            |message| message.log[0].number = 7,
            |message| message.cluster_keys.clear(),
            |message| message.cluster_keys[0].number = 0,
            |message| message.cluster_keys[0].key.clear(),
        ];
        let secrets = ClusterSecrets::generate().unwrap();
        for (number, change) in changes.iter().enumerate() {
            let mut message = secrets.to_message();
            change(&mut message);
            let bytes = message.encode_to_vec();
            assert!(ClusterSecrets::from_bytes(&bytes).is_err(), "change {number}");
        }
        assert!(ClusterSecrets::from_bytes(b"\xff").is_err());
    }
}
