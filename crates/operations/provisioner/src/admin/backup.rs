//! Backups between an HSM and a file, over port 2224. The data is sealed in transit.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use strongroom_crypto::SecretBytes;
use strongroom_wire::admin::AdminOperation;
use strongroom_wire::backup::{
    BackupContents, BackupPart, DomainKey, GiveBackupPart, GiveShare, KeySearch, MakeBackup,
    NextBackupPart, ShareStanding, SuccessorOptions,
};
use strongroom_wire::supervision::BACKUP_FILE_KEY_INFO;

use super::AdminClient;
use crate::{Error, Result};

/// Bytes of a file that are given at a time.
const PART_BYTES: usize = 1024 * 1024;
/// The time for an HSM to check and take a whole backup: with a million keys it has half a gigabyte to write.
pub const RESTORE_TIMEOUT: Duration = Duration::from_secs(20 * 60);

/// What an HSM gets beside a backup's file.
#[derive(Default)]
pub struct BackupTransfer<'a> {
    /// Whether a waiting HSM restores it. Otherwise the HSM only checks it, and a member compares it.
    pub restore: bool,
    /// The file's key, for an HSM that has none that opens it.
    pub file_key: Option<&'a SecretBytes>,
    /// For a restore on a server.
    pub successor: Option<SuccessorOptions>,
    /// Keys for a server's HSM to look for.
    pub search: Option<KeySearch>,
}

impl AdminClient {
    /// Tells the HSM to write a backup into a new file, which is on disk when this returns.
    ///
    /// # Errors
    /// If the HSM refuses or does not answer, or the file can't be written: it may be there in part.
    pub fn back_up(&mut self, to: &Path, with_backup_key: bool) -> Result {
        self.back_up_for(to, MakeBackup { fleet: with_backup_key, kit_key: Vec::new() })
    }

    /// The same for the recipients that `request` names.
    pub fn back_up_for(&mut self, to: &Path, request: MakeBackup) -> Result {
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(to);
        let mut file = file.map_err(Error::file(to))?;
        let mut operation = AdminOperation::MakeBackup(request);
        loop {
            let reply = self.call(operation)?;
            let part = reply.backup.ok_or_else(|| self.incomplete_reply())?;
            file.write_all(&part.bytes).map_err(Error::file(to))?;
            if part.last {
                return file.sync_all().map_err(Error::file(to));
            }
            operation = AdminOperation::NextBackupPart(NextBackupPart {});
        }
    }

    /// Sends the HSM a backup to restore or compare.
    pub fn send_backup(&mut self, from: &Path, restore: bool) -> Result<BackupContents> {
        self.transfer_backup(from, &BackupTransfer { restore, ..BackupTransfer::default() })
    }

    /// The same with a key, or with changes.
    pub fn transfer_backup(
        &mut self,
        from: &Path,
        transfer: &BackupTransfer<'_>,
    ) -> Result<BackupContents> {
        let sealed_key = match transfer.file_key {
            Some(key) => self.seal_to_hsm(BACKUP_FILE_KEY_INFO, key.as_bytes())?,
            None => Vec::new(),
        };
        let file = File::open(from).map_err(Error::file(from))?;
        let mut left = file.metadata().map_err(Error::file(from))?.len();
        self.set_timeout(RESTORE_TIMEOUT)?;
        loop {
            let mut bytes = Vec::with_capacity(PART_BYTES);
            let read = (&file).take(PART_BYTES as u64).read_to_end(&mut bytes);
            left = left.saturating_sub(read.map_err(Error::file(from))? as u64);
            let part = BackupPart { bytes, last: left == 0 };
            let last = part.last;
            let mut given = GiveBackupPart {
                part: Some(part),
                restore: transfer.restore,
                search: transfer.search.clone(),
                ..GiveBackupPart::default()
            };
            if last {
                (given.sealed_key, given.successor) =
                    (sealed_key.clone(), transfer.successor.clone());
            }
            let reply = self.call(AdminOperation::GiveBackupPart(given))?;
            if last {
                return reply.contents.ok_or_else(|| self.incomplete_reply());
            }
        }
    }

    /// The key to seal shares to for this HSM, and the number of shares that it has.
    pub fn domain_key(&mut self) -> Result<ShareStanding> {
        let reply = self.call(AdminOperation::DomainKey(DomainKey {}))?;
        reply.shares.ok_or_else(|| self.incomplete_reply())
    }

    /// Gives the HSM a share.
    pub fn give_share(&mut self, sealed: Vec<u8>) -> Result<ShareStanding> {
        let reply = self.call(AdminOperation::GiveShare(GiveShare { sealed }))?;
        reply.shares.ok_or_else(|| self.incomplete_reply())
    }
}
