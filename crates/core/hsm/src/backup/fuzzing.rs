//! For the fuzz target: the recipients in a backup's header.

use prost::Message as _;
use strongroom_crypto::SecretBytes;
use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_store::ClusterSecrets;

use super::BackupDescription;
use super::format::{self, BackupHeader, PartKey};
use super::recipients::{self, CLUSTER, MEMBERS, REGION};

/// A region's key and a cluster's secrets, to which one backup key is sealed.
pub struct BackupRecipients {
    region_key: SealingKeyPair,
    secrets: ClusterSecrets,
    backup_key: SecretBytes,
}

impl BackupRecipients {
    /// `None` if the backend fails.
    #[must_use]
    pub fn new(backup_key: &[u8; 32]) -> Option<Self> {
        Some(Self {
            region_key: SealingKeyPair::from_secret_bytes(&[1; 32]).ok()?,
            secrets: ClusterSecrets::generate().ok()?,
            backup_key: SecretBytes::copied(backup_key),
        })
    }

    /// A header for the region and the cluster. The cluster's secrets differ in each process, so its recipients are
    /// left empty for [`Self::open`] to fill.
    #[must_use]
    pub fn header(&self) -> Option<Vec<u8>> {
        let description =
            BackupDescription { level: format::LEVEL, ..BackupDescription::default() };
        let description = description.encode_to_vec();
        let (hash, key) = (format::hash(&description), &self.backup_key);
        let mut all =
            vec![recipients::sealed_to(REGION, self.region_key.public_key(), &hash, key).ok()?];
        for excludes_clones in [false, true] {
            let mut own =
                recipients::for_cluster(&self.secrets, excludes_clones, &hash, key).ok()?;
            own.sealed.clear();
            all.push(own);
        }
        Some(BackupHeader::encode(&description, all))
    }

    /// The key of each recipient that opens.
    #[must_use]
    pub fn open(&self, mut backup: &[u8]) -> Vec<SecretBytes> {
        let Ok(header) = BackupHeader::read(&mut backup) else { return Vec::new() };
        let hash = header.hash;
        let opened = header.recipients.into_iter().filter_map(|mut recipient| {
            if !matches!(recipient.kind, CLUSTER | MEMBERS) {
                return recipients::open_with_key(&self.region_key, &recipient, &hash);
            }
            if recipient.sealed.is_empty() {
                let excludes_clones = recipient.kind == MEMBERS;
                let own = recipients::for_cluster(
                    &self.secrets,
                    excludes_clones,
                    &hash,
                    &self.backup_key,
                );
                recipient.sealed = own.ok()?.sealed;
            }
            recipients::open_with_cluster_key(&self.secrets, &recipient, &hash)
        });
        opened.collect()
    }
}

/// A backup that this version of a cluster has made for itself, with its secrets as the only part. `None` if the
/// backend fails.
#[must_use]
pub fn backup_of_cluster(
    version: &str,
    secrets: &ClusterSecrets,
    excludes_clones: bool,
    key: &SecretBytes,
) -> Option<Vec<u8>> {
    let (level, version) = (format::LEVEL, version.to_owned());
    let description = BackupDescription { level, version, ..BackupDescription::default() };
    let description = description.encode_to_vec();
    let hash = format::hash(&description);
    let recipient = recipients::for_cluster(secrets, excludes_clones, &hash, key).ok()?;
    let part = PartKey::new(key, hash).ok()?.seal(secrets.to_bytes().as_bytes(), true);
    Some([BackupHeader::encode(&description, vec![recipient]), part].concat())
}
