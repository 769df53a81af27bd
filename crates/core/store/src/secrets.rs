//! The secrets of one HSM, and the sealed file that keeps them: its own, and those that it shares
//! with its cluster.
//!
//! In: a folder and a seal. Out: keys. The cluster's part is missing until the HSM has joined, and is replaced when it
//! is rotated, while others read: they take a snapshot. A change is on disk before anybody sees it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use prost::Message;
use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_crypto::{Curve, SecretBytes, generate_ec, random};
use strongroom_seal::{Seal, destroy, fetch, keep};
use zeroize::{Zeroize, Zeroizing};

use crate::cluster_secrets::{ClusterSecretsMessage, KeyMessage, ring, ring_message};
use crate::{ClusterSecrets, DataDirectory, Error, KeyRing, database};

const FILE: &str = "secrets.sealed";
const FORMAT: u32 = 2;

/// The alphabet of AWS's identifiers: `[2-7a-z]`, 5 bits each.
const ID_ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
/// Characters after `hsm-` and `cluster-`: AWS's pattern is `[2-7a-zA-Z]{11,16}`.
const ID_CHARS: usize = 11;

/// The root secrets of one HSM.
pub struct RootSecrets {
    /// This HSM: `hsm-…`.
    pub hsm_id: String,
    /// Its device key (P-256), PKCS#8 DER.
    pub device_key: LockedBytes,
    /// Signs the checkpoints of its audit chain (P-256), PKCS#8 DER.
    pub audit_key: LockedBytes,
    /// The key to which others seal secrets for this HSM.
    pub sealing_key: SealingKeyPair,
    /// Seals its audit records.
    pub audit: KeyRing,
    /// Seals the rows of its store.
    pub state: KeyRing,
    cluster: RwLock<Option<Arc<ClusterSecrets>>>,
    /// Held while secrets change, so that the file and memory change in the same order.
    kept: Mutex<Option<SecretsStorage>>,
}

/// The secrets' storage.
struct SecretsStorage {
    path: PathBuf,
    seal: Arc<dyn Seal>,
    /// False once a destruction has begun. If that fails, the path is still needed to repeat it.
    is_writable: bool,
}

impl RootSecrets {
    /// New secrets of a new cluster, for its first HSM.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn generate() -> Result<Self, Error> {
        Self::generate_for(random_id("hsm-")?)
    }

    /// The same, for an HSM whose id is given.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn generate_for(hsm_id: String) -> Result<Self, Error> {
        Ok(Self::generate_alone(hsm_id)?.with_cluster(ClusterSecrets::generate()?))
    }

    /// An HSM's own secrets, without a cluster's: for a joining HSM, and for a witness.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn generate_alone(hsm_id: String) -> Result<Self, Error> {
        let key = || locked(generate_ec(Curve::P256)?.to_pkcs8()?.as_bytes());
        Ok(Self {
            hsm_id,
            device_key: key()?,
            audit_key: key()?,
            sealing_key: SealingKeyPair::generate()?,
            audit: KeyRing::generate()?,
            state: KeyRing::generate()?,
            cluster: RwLock::default(),
            kept: Mutex::default(),
        })
    }

    /// Adds a cluster's secrets to these unsaved ones.
    #[must_use]
    pub fn with_cluster(self, cluster: ClusterSecrets) -> Self {
        Self { cluster: RwLock::new(Some(Arc::new(cluster))), ..self }
    }

    /// The sealed file in a data folder.
    #[must_use]
    pub fn file(dir: &std::path::Path) -> PathBuf {
        dir.join(FILE)
    }

    /// Whether a folder has secrets, before a seal is there to open them.
    #[must_use]
    pub fn exist(folder: &DataDirectory) -> bool {
        folder.path().join(FILE).exists()
    }

    /// The secrets of a folder; `None` if it has none yet.
    ///
    /// # Errors
    /// If the seal does not open, or its content has an unknown format. [`Error::Tampered`] if a store is there and its
    /// secrets are not: new ones would not open it.
    pub fn load(folder: &DataDirectory, seal: Arc<dyn Seal>) -> Result<Option<Self>, Error> {
        let path = folder.path().join(FILE);
        let Some(bytes) = fetch(&*seal, &path)? else {
            if folder.path().join(database::FILE).exists() {
                let reason =
                    "the folder has a store, but this file is missing: restore it from a copy";
                return Err(Error::tampered(FILE, "secrets", reason));
            }
            return Ok(None);
        };
        let secrets = Self::from_bytes(bytes.as_bytes())?;
        *secrets.lock_kept() = Some(SecretsStorage { path, seal, is_writable: true });
        Ok(Some(secrets))
    }

    /// Saves the secrets durably in a folder, replacing any there. Later changes are saved too.
    ///
    /// # Errors
    /// If the seal or the file system fails.
    pub fn save(&self, folder: &DataDirectory, seal: Arc<dyn Seal>) -> Result<(), Error> {
        let mut kept = self.lock_kept();
        let path = folder.path().join(FILE);
        keep(&*seal, &path, self.to_bytes().as_bytes())?;
        *kept = Some(SecretsStorage { path, seal, is_writable: true });
        Ok(())
    }

    /// Stores them under another seal, unless they are destroyed or being destroyed.
    ///
    /// # Errors
    /// [`Error::NoCluster`] in that case; else the seal's or the disk's error, and they stay as they were.
    pub fn reseal(&self, seal: Arc<dyn Seal>) -> Result<(), Error> {
        let mut kept = self.lock_kept();
        let storage = kept.as_mut().filter(|it| it.is_writable).ok_or(Error::NoCluster)?;
        keep(&*seal, &storage.path, self.to_bytes().as_bytes())?;
        storage.seal = seal;
        Ok(())
    }

    /// Loads a folder's secrets, or generates and saves those of a new cluster.
    ///
    /// # Errors
    /// As [`RootSecrets::load`] and [`RootSecrets::save`].
    pub fn load_or_generate(folder: &DataDirectory, seal: Arc<dyn Seal>) -> Result<Self, Error> {
        if let Some(secrets) = Self::load(folder, Arc::clone(&seal))? {
            return Ok(secrets);
        }
        let secrets = Self::generate()?;
        secrets.save(folder, seal)?;
        Ok(secrets)
    }

    /// The cluster's current secrets. A later rotation does not change the returned value.
    ///
    /// # Errors
    /// [`Error::NoCluster`] if this HSM has not joined one.
    pub fn cluster(&self) -> Result<Arc<ClusterSecrets>, Error> {
        let cluster = self.cluster.read().unwrap_or_else(PoisonError::into_inner);
        cluster.clone().ok_or(Error::NoCluster)
    }

    /// Takes the secrets of the cluster that this HSM joins, durably. Adopting the same cluster's again adds an epoch.
    ///
    /// # Errors
    /// [`Error::OtherCluster`] if it has another's already; else as [`RootSecrets::save`].
    pub fn adopt(&self, cluster: ClusterSecrets) -> Result<(), Error> {
        let kept = self.lock_kept();
        match self.cluster() {
            Err(Error::NoCluster) => self.put(&kept, cluster),
            present => self.put_newer(&kept, &*present?, cluster).map(drop),
        }
    }

    /// Takes a newer epoch of the cluster's secrets, durably. Returns whether it was newer.
    ///
    /// # Errors
    /// [`Error::NoCluster`] or [`Error::OtherCluster`] if it is not this HSM's cluster's; else as [`RootSecrets::save`].
    pub fn add_epoch(&self, newer: ClusterSecrets) -> Result<bool, Error> {
        let kept = self.lock_kept();
        self.put_newer(&kept, &*self.cluster()?, newer)
    }

    fn put_newer(
        &self,
        kept: &Option<SecretsStorage>,
        present: &ClusterSecrets,
        newer: ClusterSecrets,
    ) -> Result<bool, Error> {
        if newer.masking_domain != present.masking_domain {
            return Err(Error::OtherCluster);
        }
        let is_newer = newer.epoch() > present.epoch();
        if is_newer {
            self.put(kept, newer)?;
        }
        Ok(is_newer)
    }

    /// Forgets the masking keys of epochs below `epoch`, durably: nothing is masked under them any
    /// more.
    ///
    /// # Errors
    /// As [`RootSecrets::save`].
    pub fn forget_masking_before(&self, epoch: u64) -> Result<(), Error> {
        let kept = self.lock_kept();
        let present = self.cluster()?;
        let oldest = present.masking.iter().next().map_or(epoch, crate::EpochKey::epoch);
        if oldest >= epoch.min(present.epoch()) {
            Ok(())
        } else {
            self.put(&kept, present.masking_from(epoch))
        }
    }

    /// As [`RootSecrets::destroy_on_disk`], and drops the cluster's secrets from memory after their last reader. The HSM's
    /// own stay until the process ends, so it must end.
    ///
    /// # Errors
    /// As [`RootSecrets::destroy_on_disk`]; in memory they are gone then, too.
    pub fn destroy(&self) -> Result<(), Error> {
        *self.cluster.write().unwrap_or_else(PoisonError::into_inner) = None;
        self.destroy_on_disk()
    }

    /// Destroys the secrets on disk, and their seal as far as possible. The HSM can't start again.
    ///
    /// # Errors
    /// If the file system fails. It still destroys as much as it can, and another call tries the rest again.
    pub fn destroy_on_disk(&self) -> Result<(), Error> {
        let mut kept = self.lock_kept();
        let Some(storage) = kept.as_mut() else { return Ok(()) };
        storage.is_writable = false;
        let (file, key) = (destroy(&storage.path), storage.seal.destroy());
        file.and(key)?;
        *kept = None;
        Ok(())
    }

    /// First on disk, then in memory.
    fn put(&self, kept: &Option<SecretsStorage>, cluster: ClusterSecrets) -> Result<(), Error> {
        if let Some(SecretsStorage { path, seal, is_writable: true }) = kept {
            match keep(&**seal, path, self.bytes_with(Some(&cluster)).as_bytes()) {
                Err(strongroom_seal::Error::Io { source, .. })
                    if source.kind() == std::io::ErrorKind::StorageFull =>
                {
                    return Err(Error::Full);
                }
                written => written?,
            }
        }
        *self.cluster.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(cluster));
        Ok(())
    }

    fn lock_kept(&self) -> std::sync::MutexGuard<'_, Option<SecretsStorage>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Encodes them for sealing.
    #[must_use]
    pub fn to_bytes(&self) -> SecretBytes {
        self.bytes_with(self.cluster().ok().as_deref())
    }

    fn bytes_with(&self, cluster: Option<&ClusterSecrets>) -> SecretBytes {
        let message = SecretsMessage {
            format: FORMAT,
            hsm_id: self.hsm_id.clone(),
            audit: ring_message(&self.audit),
            state: ring_message(&self.state),
            device_key: self.device_key.as_bytes().to_vec(),
            audit_key: self.audit_key.as_bytes().to_vec(),
            sealing_key: self.sealing_key.to_secret_bytes().into_plain(),
            cluster: cluster.map(ClusterSecrets::to_message),
        };
        // encode_to_vec reserves the exact length: no copy is left behind by growing.
        SecretBytes::new(message.encode_to_vec())
    }

    /// Decodes the output of [`RootSecrets::to_bytes`].
    ///
    /// # Errors
    /// If the bytes are malformed.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let wrong = |_| Error::tampered(FILE, "secrets", "the data cannot be decoded");
        let FormatMessage { format } = FormatMessage::decode(bytes).map_err(wrong)?;
        let message = match format {
            FORMAT => SecretsMessage::decode(bytes).map_err(wrong)?,
            found => return Err(Error::Format { found: found.into(), known: FORMAT.into() }),
        };
        let cluster = message.cluster.as_ref().map(ClusterSecrets::from_message).transpose()?;
        Ok(Self {
            hsm_id: message.hsm_id.clone(),
            device_key: locked(&message.device_key)?,
            audit_key: locked(&message.audit_key)?,
            sealing_key: SealingKeyPair::from_secret_bytes(&message.sealing_key).map_err(|e| {
                match e {
                    strongroom_crypto::Error::KeySize => {
                        Error::tampered(FILE, "secrets", "the sealing key is malformed")
                    }
                    e => e.into(),
                }
            })?,
            audit: ring(FILE, &message.audit)?,
            state: ring(FILE, &message.state)?,
            cluster: RwLock::new(cluster.map(Arc::new)),
            kept: Mutex::default(),
        })
    }
}

fn locked(bytes: &[u8]) -> Result<LockedBytes, Error> {
    LockedBytes::copied(bytes).map_err(Error::Memory)
}

/// A random identifier in AWS's form: the prefix, then 11 characters of `[2-7a-z]`.
///
/// # Errors
/// If the backend fails.
pub fn random_id(prefix: &str) -> Result<String, strongroom_crypto::Error> {
    let mut bytes = Zeroizing::new([0; ID_CHARS]);
    random(&mut *bytes)?;
    let chars = bytes.iter().map(|byte| char::from(ID_ALPHABET[usize::from(byte % 32)]));
    Ok(prefix.chars().chain(chars).collect())
}

/// The common beginning of every format.
#[derive(Clone, PartialEq, Message)]
struct FormatMessage {
    #[prost(uint32, tag = "1")]
    format: u32,
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct SecretsMessage {
    #[prost(uint32, tag = "1")]
    format: u32,
    #[prost(string, tag = "2")]
    hsm_id: String,
    #[prost(message, repeated, tag = "7")]
    audit: Vec<KeyMessage>,
    #[prost(message, repeated, tag = "8")]
    state: Vec<KeyMessage>,
    #[prost(bytes = "vec", tag = "10")]
    device_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "11")]
    sealing_key: Vec<u8>,
    #[prost(message, optional, tag = "12")]
    cluster: Option<ClusterSecretsMessage>,
    #[prost(bytes = "vec", tag = "13")]
    audit_key: Vec<u8>,
}

impl Drop for SecretsMessage {
    fn drop(&mut self) {
        self.device_key.zeroize();
        self.audit_key.zeroize();
        self.sealing_key.zeroize();
    }
}

#[cfg(test)]
mod tests {
    use strongroom_seal::FileSeal;
    use tempfile::TempDir;

    use super::*;
    use crate::RotationReason;

    fn folder() -> (TempDir, DataDirectory, Arc<dyn Seal>) {
        let root = tempfile::tempdir().unwrap();
        let folder = DataDirectory::open(root.path()).unwrap();
        let seal = FileSeal::open_or_create(&root.path().join("seal.key")).unwrap();
        (root, folder, Arc::new(seal))
    }

    #[test]
    fn secrets_outlive_the_process_that_made_them() {
        let (_root, folder, seal) = folder();
        assert!(RootSecrets::load(&folder, seal.clone()).unwrap().is_none());
        let made = RootSecrets::load_or_generate(&folder, seal.clone()).unwrap();
        let again = RootSecrets::load_or_generate(&folder, seal).unwrap();
        assert!(made.to_bytes().ct_eq(again.to_bytes().as_bytes()));
    }

    #[test]
    fn a_store_without_its_secrets_gets_no_new_ones() {
        let (root, folder, seal) = folder();
        std::fs::write(root.path().join(database::FILE), b"").unwrap();
        let refused = RootSecrets::load_or_generate(&folder, seal);
        assert!(matches!(refused, Err(Error::Tampered { .. })));
        assert!(!root.path().join(FILE).exists());
    }

    #[test]
    fn a_new_epoch_is_kept_before_it_is_seen_and_readers_keep_theirs() {
        let (_root, folder, seal) = folder();
        let secrets = RootSecrets::load_or_generate(&folder, seal.clone()).unwrap();
        let before = secrets.cluster().unwrap();
        let next = before.next(RotationReason::Routine).unwrap();
        assert!(secrets.add_epoch(next.clone()).unwrap());
        assert!(!secrets.add_epoch(next).unwrap());
        assert_eq!(before.epoch(), 1);
        assert_eq!(secrets.cluster().unwrap().epoch(), 2);
        let loaded = RootSecrets::load(&folder, seal).unwrap().unwrap();
        assert!(loaded.to_bytes().ct_eq(secrets.to_bytes().as_bytes()));
        // An older epoch, as from a replayed log, changes nothing.
        assert!(!secrets.add_epoch((*before).clone()).unwrap());
        assert_eq!(secrets.cluster().unwrap().epoch(), 2);
    }

    #[test]
    fn an_epoch_that_cannot_be_kept_is_not_seen() {
        let (root, folder, seal) = folder();
        let secrets = RootSecrets::load_or_generate(&folder, seal).unwrap();
        let next = secrets.cluster().unwrap().next(RotationReason::Routine).unwrap();
        // Block the temporary file's path.
        std::fs::create_dir(root.path().join("secrets.sealed.new")).unwrap();
        assert!(secrets.add_epoch(next).is_err());
        assert_eq!(secrets.cluster().unwrap().epoch(), 1);
    }

    #[test]
    fn an_hsm_that_joins_has_its_own_secrets_first_and_adopts_the_clusters() {
        let (_root, folder, seal) = folder();
        let secrets = RootSecrets::generate_alone("hsm-2345abcdefg".to_owned()).unwrap();
        secrets.save(&folder, seal.clone()).unwrap();
        assert!(matches!(secrets.cluster(), Err(Error::NoCluster)));
        let cluster = ClusterSecrets::generate().unwrap();
        assert!(matches!(secrets.add_epoch(cluster.clone()), Err(Error::NoCluster)));
        secrets.adopt(cluster.clone()).unwrap();
        let loaded = RootSecrets::load(&folder, seal).unwrap().unwrap();
        assert_eq!(loaded.cluster().unwrap().masking_domain, cluster.masking_domain);
        assert_eq!(loaded.sealing_key.public_key(), secrets.sealing_key.public_key());
        let other = ClusterSecrets::generate().unwrap();
        assert!(matches!(loaded.adopt(other), Err(Error::OtherCluster)));
        loaded.adopt(cluster.next(RotationReason::Exposed { generation: 2 }).unwrap()).unwrap();
        assert_eq!(loaded.cluster().unwrap().generation(), 2);
    }

    #[test]
    fn masking_keys_are_forgotten_for_ever() {
        let (_root, folder, seal) = folder();
        let secrets = RootSecrets::load_or_generate(&folder, seal.clone()).unwrap();
        let next = secrets.cluster().unwrap().next(RotationReason::Routine).unwrap();
        secrets.add_epoch(next).unwrap();
        secrets.forget_masking_before(2).unwrap();
        secrets.forget_masking_before(2).unwrap();
        let loaded = RootSecrets::load(&folder, seal).unwrap().unwrap().cluster().unwrap();
        assert!(loaded.masking.at(1).is_none() && loaded.masking.at(2).is_some());
        assert!(loaded.log.at(1).is_some());
    }

    #[test]
    fn destroyed_secrets_are_nowhere() {
        let (root, folder, seal) = folder();
        let secrets = RootSecrets::load_or_generate(&folder, seal.clone()).unwrap();
        let copy = std::fs::read(root.path().join(FILE)).unwrap();
        secrets.destroy().unwrap();
        secrets.destroy().unwrap();
        assert!(matches!(secrets.cluster(), Err(Error::NoCluster)));
        assert!(!root.path().join(FILE).exists());
        // A copy of the file is of no use without the seal's key.
        std::fs::write(root.path().join(FILE), copy).unwrap();
        let new_seal = FileSeal::open_or_create(&root.path().join("seal.key")).unwrap();
        assert!(RootSecrets::load(&folder, Arc::new(new_seal)).is_err());
    }

    #[test]
    fn failed_destruction_fails_again_until_the_file_is_gone() {
        let (root, folder, seal) = folder();
        let secrets = RootSecrets::load_or_generate(&folder, seal).unwrap();
        let (file, moved) = (root.path().join(FILE), root.path().join("moved"));
        // Not even root can overwrite a directory.
        std::fs::rename(&file, &moved).unwrap();
        std::fs::create_dir(&file).unwrap();
        assert!(secrets.destroy_on_disk().is_err());
        assert!(secrets.destroy_on_disk().is_err());

        std::fs::remove_dir(&file).unwrap();
        let next = secrets.cluster().unwrap().next(RotationReason::Routine).unwrap();
        assert!(secrets.add_epoch(next).unwrap());
        assert!(!file.exists(), "a new epoch wrote the secrets again");
        std::fs::rename(&moved, &file).unwrap();
        secrets.destroy_on_disk().unwrap();
        assert!(!file.exists());
    }

    #[test]
    fn no_two_keys_are_equal() {
        let secrets = RootSecrets::generate().unwrap();
        let cluster = secrets.cluster().unwrap();
        let rings =
            [&cluster.masking, &cluster.log, &cluster.ticket, &secrets.audit, &secrets.state];
        let keys: std::collections::HashSet<_> =
            rings.iter().map(|ring| ring.current().bytes().to_vec()).collect();
        assert_eq!(keys.len(), rings.len());
        assert_ne!(cluster.cluster_key(1).unwrap(), secrets.device_key.as_bytes());
    }

    #[test]
    fn an_id_is_in_the_form_of_aws() {
        let id = RootSecrets::generate().unwrap().hsm_id;
        let rest = id.strip_prefix("hsm-").unwrap();
        assert_eq!(rest.len(), 11);
        assert!(rest.bytes().all(|byte| ID_ALPHABET.contains(&byte)));
    }

    #[test]
    fn secrets_without_a_key_are_not_secrets() {
        let bytes = RootSecrets::generate().unwrap().to_bytes();
        let mut message = SecretsMessage::decode(bytes.as_bytes()).unwrap();
        message.state.clear();
        assert!(matches!(
            RootSecrets::from_bytes(&message.encode_to_vec()),
            Err(Error::Tampered { .. })
        ));
        message.format = 3;
        assert!(matches!(
            RootSecrets::from_bytes(&message.encode_to_vec()),
            Err(Error::Format { .. })
        ));
    }
}
