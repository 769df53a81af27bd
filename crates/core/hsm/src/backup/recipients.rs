//! The recipients of a backup's key, and the keys with which this HSM opens it.

use strongroom_crypto::sealing::{SealingKeyPair, seal_to};
use strongroom_crypto::symmetric::{AeadKey, NONCE_BYTES, derive};
use strongroom_crypto::{Hash, SecretBytes};
use strongroom_store::ClusterSecrets;

use super::BackupKeys;
use super::format::{BackupError, BackupHeader, BackupRecipient};
use crate::hsm::Hsm;

/// The region's HSMs; the security domain; the cluster itself; the recovery kit.
pub(super) const REGION: u32 = 1;
pub(super) const DOMAIN: u32 = 2;
pub(super) const CLUSTER: u32 = 3;
pub(super) const KIT: u32 = 4;
/// In place of [`CLUSTER`], under the log key. Clones and former members may have the masking key, but no backup has
/// the log key.
pub(super) const MEMBERS: u32 = 5;

/// The HPKE `info` of the backup key.
const INFO: &[u8] = b"strongroom backup 1";
const OWN: &[u8] = b"strongroom backup 1 cluster";
/// A fixed nonce is safe: each backup has its own key.
const NONCE: [u8; NONCE_BYTES] = [0; NONCE_BYTES];

fn key_id(public_key: &[u8]) -> Vec<u8> {
    Hash::Sha256.digest(public_key)[..16].to_vec()
}

/// The backup's key, sealed to the public key of the [`REGION`], the security [`DOMAIN`] or the [`KIT`].
pub(super) fn sealed_to(
    kind: u32,
    public_key: &[u8],
    hash: &[u8; 32],
    key: &SecretBytes,
) -> Result<BackupRecipient, BackupError> {
    let sealed = seal_to(public_key, INFO, hash, key.as_bytes())?;
    Ok(BackupRecipient { kind, key_id: key_id(public_key), sealed })
}

/// The backup key for the cluster itself, as long as it has the secrets of this epoch.
pub(super) fn for_cluster(
    secrets: &ClusterSecrets,
    excludes_clones: bool,
    hash: &[u8; 32],
    key: &SecretBytes,
) -> Result<BackupRecipient, BackupError> {
    let kind = if excludes_clones { MEMBERS } else { CLUSTER };
    let sealed = own_key(secrets, kind, secrets.epoch(), hash)?.seal(NONCE, hash, key.as_bytes());
    Ok(BackupRecipient { kind, key_id: secrets.epoch().to_be_bytes().to_vec(), sealed })
}

/// The key of one backup under the cluster's secrets.
fn own_key(
    secrets: &ClusterSecrets,
    kind: u32,
    epoch: u64,
    hash: &[u8; 32],
) -> Result<AeadKey, BackupError> {
    let ring = if kind == MEMBERS { &secrets.log } else { &secrets.masking };
    let secret = ring.at(epoch).ok_or_else(|| {
        BackupError::NoKey("the cluster no longer has the key that encrypts this backup".to_owned())
    })?;
    let info = [OWN, &secrets.masking_domain, hash].concat();
    Ok(AeadKey::from_secret(&derive(secret.bytes(), &info))?)
}

/// Opens the backup key with any key that this HSM has.
///
/// # Errors
/// If no key fits. The message says which are needed.
pub(super) fn open(
    hsm: &Hsm,
    keys: &BackupKeys,
    header: &BackupHeader,
) -> Result<SecretBytes, BackupError> {
    let own = hsm.secrets.cluster().ok();
    for recipient in &header.recipients {
        let opened = match recipient.kind {
            CLUSTER | MEMBERS => own
                .as_ref()
                .and_then(|secrets| open_with_cluster_key(secrets, recipient, &header.hash)),
            REGION => {
                keys.region_key.as_ref().and_then(|key| open_with_key(key, recipient, &header.hash))
            }
            DOMAIN => {
                let key = keys.shares().key(&recipient.key_id)?;
                key.and_then(|key| open_with_key(&key, recipient, &header.hash))
            }
            _ => None,
        };
        if let Some(key) = opened {
            return Ok(key);
        }
    }
    Err(BackupError::NoKey(missing_key_advice(hsm, keys, header)))
}

pub(super) fn open_with_key(
    key: &SealingKeyPair,
    recipient: &BackupRecipient,
    hash: &[u8; 32],
) -> Option<SecretBytes> {
    let is_for_it = key_id(key.public_key()) == recipient.key_id;
    is_for_it.then(|| key.open(INFO, hash, &recipient.sealed).ok()).flatten()
}

pub(super) fn open_with_cluster_key(
    secrets: &ClusterSecrets,
    recipient: &BackupRecipient,
    hash: &[u8; 32],
) -> Option<SecretBytes> {
    let epoch = u64::from_be_bytes(recipient.key_id.as_slice().try_into().ok()?);
    own_key(secrets, recipient.kind, epoch, hash).ok()?.open(NONCE, hash, &recipient.sealed).ok()
}

/// Advice for the operator.
fn missing_key_advice(hsm: &Hsm, keys: &BackupKeys, header: &BackupHeader) -> String {
    let description = &header.description;
    let domain = description.domain.as_ref().map(|domain| {
        let (given, _) = keys.shares().standing();
        format!(
            "it needs the shares of {} of its security domain's {} key holders, and this HSM has {given} \
             (add one with `strongroom backup share`)",
            domain.threshold,
            domain.holders.len()
        )
    });
    let region_key = description.fleet.then(|| {
        let cure = if hsm.is_supervised() {
            "add --backup-key-dir"
        } else {
            "set `fleet` under `backups` in the region file"
        };
        format!(
            "it needs the backup key of the region that created it, which this HSM lacks ({cure})"
        )
    });
    let kit = description
        .kit
        .then(|| "it needs its cluster's recovery kit (use `strongroom restore --kit`)".to_owned());
    let ways: Vec<String> = domain.into_iter().chain(region_key).chain(kit).collect();
    format!("cannot decrypt this backup: {}", ways.join("; or "))
}
