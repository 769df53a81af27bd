//! Backups: made by a member, restored by an HSM that has no cluster yet.
//!
//! In and out: sealed parts, by way of the provisioner on port 2224, who can read none of them. A backup has the state
//! as a snapshot has it, and the cluster's secrets, under a key of its own; that key is sealed to each recipient:
//!
//! - the cluster itself, which compares it with its current state;
//! - the region's HSMs ([`backup_key`]), if the region asks for that;
//! - the cluster's security domain: a threshold of key holders ([`shares`]);
//! - the recovery kit of a cluster of servers. It stays with the owner, who passes on one file's key at a time.
//!
//! [`format`] is the file, [`recipients`] its key, [`writer`] creates it, [`restore`], [`comparison`] and [`search`] read it.
//! A restore begins a [`lineage`], or makes a [`copy`]. [`origin`] tells whether a backup is of appliances.
//! Specified in `docs/spec/backup.md`. A restore checks all of a backup before it changes anything.

mod backup_key;
mod comparison;
mod copy;
mod format;
pub(crate) mod fuzzing;
pub(crate) mod lineage;
mod origin;
mod recipients;
mod restore;
mod search;
mod shares;
#[cfg(test)]
mod tests;
mod writer;

use std::fs::File;
use std::io::{BufReader, Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use strongroom_audit::records::{ActorKind, ChangeRecord};
use strongroom_crypto::SecretBytes;
use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_vault::Role;
use strongroom_wire::backup::{BackupContents, BackupPart, GiveBackupPart};

pub use format::{
    BACKUP_HEAD_BYTES_MAX, BackupDescription, BackupError, DomainDescription, NO_BACKUP_RECIPIENT,
};
pub use origin::is_backup_of_appliances;
pub(crate) use restore::discard_interrupted_restore;
pub(crate) use writer::BackupWriter;

pub use self::backup_key::{
    BACKUP_KEY_FILE, BACKUP_KEY_SEAL_FILE, ensure_backup_key, open_backup_key,
};
use crate::Error;
use crate::hsm::{Hsm, Member, MembershipState};
use crate::os::clock::now_ms;
use crate::server::refusal::{AdminRefusal, AdminResult};
use restore::OpenedBackup;
use shares::ReceivedShares;
use strongroom_wire::refusal::RefusalKind;

/// A backup on its way in, in the data folder.
const INCOMING: &str = "backup.incoming";

/// An HSM's keys for opening backups, besides its cluster's.
#[derive(Default)]
pub(crate) struct BackupKeys {
    /// The region's key.
    region_key: Option<SealingKeyPair>,
    /// Shares of a security domain.
    shares: Mutex<ReceivedShares>,
}

impl BackupKeys {
    /// Loads the region's key, if a folder is given.
    ///
    /// # Errors
    /// If it does not open and can't be made.
    pub(crate) fn load(region_key: Option<&Path>) -> Result<Self, Error> {
        Ok(Self {
            region_key: region_key.map(backup_key::load).transpose()?,
            shares: Mutex::default(),
        })
    }

    /// Shares that were given.
    pub(crate) fn shares(&self) -> std::sync::MutexGuard<'_, ReceivedShares> {
        crate::lock(&self.shares)
    }
}

/// Reads a backup's public metadata.
///
/// # Errors
/// If this version does not know the file's format.
pub fn describe_backup(path: &Path) -> Result<BackupDescription, BackupError> {
    let file = File::open(path).map_err(BackupError::Io)?;
    read_backup_description(BufReader::new(file))
}

/// The same from a backup's first bytes.
///
/// # Errors
/// If this version does not know the file's format.
pub fn read_backup_description(mut head: impl Read) -> Result<BackupDescription, BackupError> {
    Ok(format::BackupHeader::read(&mut head)?.description)
}

/// Opens one backup file's key with a recovery kit's or a region's backup key. `None` if it is not sealed to that.
///
/// # Errors
/// If this version does not know the file's format.
pub fn open_backup_file_key(
    path: &Path,
    key: &SealingKeyPair,
) -> Result<Option<SecretBytes>, BackupError> {
    let file = File::open(path).map_err(BackupError::Io)?;
    let header = format::BackupHeader::read(&mut BufReader::new(file))?;
    let mut recipients = header.recipients.iter();
    Ok(recipients.find_map(|recipient| recipients::open_with_key(key, recipient, &header.hash)))
}

/// Collects a backup's parts from one connection. Dropping it deletes the file.
pub(crate) struct BackupReceiver {
    path: PathBuf,
    file: File,
}

impl BackupReceiver {
    fn begin(hsm: &Hsm) -> AdminResult<Self> {
        let path = hsm.path().join(INCOMING);
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
        Ok(Self { file: file.map_err(|e| storage_failure(&path, &e))?, path })
    }
}

impl Drop for BackupReceiver {
    fn drop(&mut self) {
        // A leftover file is sealed, and the next backup overwrites it.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Stores a part. After the last one, restores, checks or compares the backup.
///
/// # Errors
/// Any error leaves the HSM unchanged.
pub(crate) fn receive_part(
    hsm: &Arc<Hsm>,
    keys: &BackupKeys,
    pending: &mut Option<BackupReceiver>,
    given: GiveBackupPart,
) -> AdminResult<Option<BackupContents>> {
    let BackupPart { bytes, last } = given
        .part
        .ok_or_else(|| AdminRefusal::invalid("invalid request: the backup part is missing"))?;
    let mut receiver = match pending.take() {
        Some(receiver) => receiver,
        None => BackupReceiver::begin(hsm)?,
    };
    receiver.file.write_all(&bytes).map_err(|e| storage_failure(&receiver.path, &e))?;
    if !last {
        *pending = Some(receiver);
        return Ok(None);
    }
    let open = || OpenedBackup::new(hsm, keys, &receiver.path, &given.sealed_key);
    let contents = match (hsm.membership_state(), given.restore) {
        (MembershipState::Waiting(_), true) => {
            open().and_then(|backup| restore::restore(hsm, keys, &backup, given.successor))
        }
        (MembershipState::Waiting(_), false) => {
            open().and_then(|backup| backup.check()).map(|(.., contents)| contents)
        }
        (MembershipState::Member(member), false) => {
            service(&member).and_then(|_| match given.search {
                // A control plane's operator is not the owner, and does not learn labels.
                Some(_) if !hsm.is_supervised() => {
                    Err(BackupError::Part("only a server's HSM searches a backup"))
                }
                Some(search) => search::search(&member, &open()?, search),
                None => comparison::compare(&member, &open()?, hsm.is_supervised()),
            })
        }
        (MembershipState::Member(_), true) => {
            Err(BackupError::Part("this HSM already belongs to a cluster"))
        }
        (MembershipState::Retired(why), _) => Err(BackupError::Part(why)),
    };
    Ok(Some(contents?))
}

fn storage_failure(path: &Path, error: &std::io::Error) -> AdminRefusal {
    AdminRefusal::new(RefusalKind::Storage, format!("{}: {error}", path.display()))
}

/// For the fuzz target: whether a backup under this key reads to its end.
pub(crate) fn is_readable(mut backup: &[u8], key: &SecretBytes) -> bool {
    let Ok(header) = format::BackupHeader::read(&mut backup) else { return false };
    let Ok(key) = format::PartKey::new(key, header.hash) else { return false };
    format::BackupPartReader::new(backup, key).all(|part| part.is_ok())
}

/// For the fuzz target: a backup of these parts under this key.
pub(crate) fn from_parts(parts: &[&[u8]], key: &SecretBytes) -> Vec<u8> {
    let description = BackupDescription { level: format::LEVEL, ..BackupDescription::default() };
    let description = prost::Message::encode_to_vec(&description);
    let Ok(mut key) = format::PartKey::new(key, format::hash(&description)) else {
        return Vec::new();
    };
    let sealed = parts.iter().enumerate().map(|(at, part)| key.seal(part, at + 1 == parts.len()));
    [format::BackupHeader::encode(&description, Vec::new()), sealed.collect::<Vec<_>>().concat()]
        .concat()
}

/// A role, for people.
fn role_name(role: Role) -> &'static str {
    match role {
        Role::CryptoUser => "crypto user",
        Role::Auditor => "auditor",
        Role::ApplianceUser => "appliance user",
        Role::Admin | Role::UnactivatedAdmin => "admin",
    }
}

/// The client service of a member that has keys.
fn service(member: &Member) -> Result<&crate::hsm::ClientComponents, BackupError> {
    member.service.as_ref().ok_or(BackupError::Part("this HSM is a witness and has no keys"))
}

/// Writes an action of the HSM itself to its audit log.
fn record_event(member: &Member, command: &str, appliance_changes: Vec<String>) {
    let (time_ms, actor, command) = (now_ms(), ActorKind::System.into(), command.to_owned());
    member.node.append_event(ChangeRecord {
        time_ms,
        actor,
        command,
        appliance_changes,
        ..ChangeRecord::default()
    });
}
