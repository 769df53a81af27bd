//! The store of backups: a folder with one file for each id, and the copies that arrive from other regions. With a
//! bucket, every finished file is there too under the same name, and the folder is a cache.
//!
//! ```text
//! FOLDER/backup-…               a backup
//! FOLDER/backup-….partial       one that is being made
//! FOLDER/records/backup-….json  whose it is, and whether it was deleted; it outlives the backup
//! FOLDER/arrivals/NAME          a backup that another region has copied here
//! FOLDER/arrivals/NAME.json     what it says of it: written last
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use strongroom_aws::Environment;
use strongroom_aws::s3::Bucket;
use strongroom_aws::storage::Storage;

use super::BackupSettings;
use crate::{ids, lock};

/// Each question to a bucket costs its owner money.
const ARRIVALS_EVERY: Duration = Duration::from_secs(10);
const PARTIAL: &str = "partial";
const ARRIVALS: &str = "arrivals";
const RECORDS: &str = "records";
const METADATA: &str = "json";
/// Room for 50 tags of 384 characters, and a margin.
const METADATA_BYTES_MAX: u64 = 256 * 1024;

/// The region's backups.
pub(crate) struct BackupStore {
    folder: PathBuf,
    bucket: Option<Bucket>,
    /// Where other regions find copies.
    others: BTreeMap<String, Storage>,
    /// When the bucket was last asked for copies of other regions.
    last_poll: Mutex<Option<Instant>>,
}

/// The metadata of a backup that another region has copied here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CopiedBackup {
    /// The account, the same in both regions.
    pub(crate) account: String,
    pub(crate) source_region: String,
    pub(crate) source_backup: String,
    pub(crate) source_cluster: String,
    pub(crate) hsm_type: String,
    pub(crate) created_ms: u64,
    /// When the copy was asked for.
    pub(crate) copied_ms: u64,
    pub(crate) tags: Vec<(String, String)>,
}

/// What a control plane without the region's state must know of a backup, beyond the file's header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackupRecord {
    pub(crate) region: String,
    pub(crate) account: String,
    /// As the API called it. A restored cluster's backups carry the original's id in their header.
    pub(crate) cluster_id: String,
    pub(crate) hsm_type: String,
    pub(crate) created_ms: u64,
    /// It waits for its deletion, or is gone.
    pub(crate) is_deleted: bool,
}

impl BackupStore {
    /// Opens the folder, made if it is missing.
    pub(crate) fn open(folder: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder.join(ARRIVALS))?;
        Ok(Self {
            folder: folder.to_owned(),
            bucket: None,
            others: BTreeMap::new(),
            last_poll: Mutex::default(),
        })
    }

    /// Adds the bucket and the other regions of these settings.
    ///
    /// # Errors
    /// If a bucket's settings are invalid.
    pub(crate) fn with_remotes(
        mut self,
        settings: &BackupSettings,
        variable: Environment<'_>,
    ) -> io::Result<Self> {
        self.bucket = settings.bucket.as_ref().map(|it| Bucket::open(it, variable)).transpose()?;
        for region in &settings.regions {
            let storage = match (&region.folder, &region.bucket) {
                (Some(folder), _) => Storage::Directory { path: folder.clone(), mode: 0o700 },
                (None, Some(bucket)) => Storage::Bucket(Bucket::open(bucket, variable)?.into()),
                (None, None) => continue,
            };
            self.others.insert(region.name.clone(), storage);
        }
        Ok(self)
    }

    /// The path of a backup's local file.
    pub(crate) fn file(&self, backup_id: &str) -> PathBuf {
        self.folder.join(backup_id)
    }

    /// The same, brought from the bucket if the folder has lost it.
    pub(crate) fn fetch(&self, backup_id: &str) -> io::Result<PathBuf> {
        self.fetch_if_missing(backup_id, self.file(backup_id))
    }

    fn fetch_if_missing(&self, name: &str, file: PathBuf) -> io::Result<PathBuf> {
        if let Some(bucket) = self.bucket.as_ref().filter(|_| !file.exists()) {
            let partial = file.with_extension(PARTIAL);
            bucket.get(name, &partial)?;
            fs::rename(partial, &file)?;
        }
        Ok(file)
    }

    /// The path of an unfinished backup.
    pub(crate) fn partial(&self, backup_id: &str) -> PathBuf {
        self.file(backup_id).with_extension(PARTIAL)
    }

    /// Durably gives a finished backup its name. Idempotent.
    pub(crate) fn keep(&self, backup_id: &str) -> io::Result<()> {
        self.name(&self.partial(backup_id), backup_id)
    }

    fn name(&self, old: &Path, backup_id: &str) -> io::Result<()> {
        let file = self.file(backup_id);
        match fs::rename(old, &file) {
            Err(e) if e.kind() == ErrorKind::NotFound && file.exists() => {}
            renamed => renamed.and_then(|()| sync(&self.folder))?,
        }
        self.bucket.as_ref().map_or(Ok(()), |bucket| bucket.put(backup_id, &file))
    }

    /// Forgets a backup, whole or not.
    pub(crate) fn remove(&self, backup_id: &str) -> io::Result<()> {
        self.bucket.as_ref().map_or(Ok(()), |bucket| bucket.remove(backup_id))?;
        remove(&self.partial(backup_id))?;
        remove(&self.file(backup_id))
    }

    /// Forgets a backup that has failed. The folder comes first: a file there would be listed as a stored backup.
    pub(crate) fn discard(&self, backup_id: &str) -> io::Result<()> {
        remove(&self.partial(backup_id))?;
        remove(&self.file(backup_id))?;
        self.bucket.as_ref().map_or(Ok(()), |bucket| bucket.remove(backup_id))
    }

    /// The ids and sizes of the backups in the folder, and on request of those in the bucket.
    pub(crate) fn list(&self, with_bucket: bool) -> io::Result<BTreeMap<String, u64>> {
        let mut found = BTreeMap::new();
        if let Some(bucket) = self.bucket.as_ref().filter(|_| with_bucket) {
            found.extend(bucket.list("")?);
        }
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            // A file may be deleted meanwhile.
            if let (Ok(name), Ok(file)) = (entry.file_name().into_string(), entry.path().metadata())
            {
                found.insert(name, file.len());
            }
        }
        found.retain(|name, _| ids::is_base32_id(name, "backup-"));
        Ok(found)
    }

    /// A backup's record, if it has one. The bucket's counts first: the folder may be an older copy.
    pub(crate) fn record(&self, backup_id: &str) -> io::Result<Option<BackupRecord>> {
        let name = record_name(backup_id);
        let is_absent = |read: &io::Result<Vec<u8>>| {
            read.as_ref().is_err_and(|e| e.kind() == ErrorKind::NotFound)
        };
        let of_bucket = self.bucket.as_ref().map(|bucket| bucket.read(&name));
        match of_bucket.filter(|it| !is_absent(it)).unwrap_or_else(|| self.read_small(&name)) {
            read if is_absent(&read) => Ok(None),
            read => serde_json::from_slice(&read?).map_err(|e| {
                io::Error::new(
                    ErrorKind::InvalidData,
                    format!("invalid {name}: {e}; remove that file"),
                )
            }),
        }
    }

    /// Stores a backup's record, unless it is stored already.
    pub(crate) fn save_record(&self, backup_id: &str, record: &BackupRecord) -> io::Result<()> {
        let (name, bytes) = (record_name(backup_id), serde_json::to_vec(record)?);
        if self.read_small(&name).is_ok_and(|stored| stored == bytes) {
            return Ok(());
        }
        // The folder comes last, so that its copy shows that the bucket has it.
        self.bucket.as_ref().map_or(Ok(()), |bucket| bucket.write(&name, &bytes, &[]))?;
        // Not its parents: a missing folder may be a volume that is not mounted.
        match DirBuilder::new().mode(0o700).create(self.folder.join(RECORDS)) {
            Err(e) if e.kind() == ErrorKind::AlreadyExists => {}
            created => created?,
        }
        strongroom_seal::write_atomically(&self.folder.join(name), &bytes).map_err(io::Error::other)
    }

    fn read_small(&self, name: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.folder.join(name))?.take(METADATA_BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Puts a copy of a backup where another region finds it. Idempotent.
    pub(crate) fn send(
        &self,
        backup_id: &str,
        region: &str,
        arrival: &CopiedBackup,
    ) -> io::Result<()> {
        let backup = self.fetch(backup_id)?;
        let name = format!("{}-{backup_id}-{}", arrival.source_region, arrival.copied_ms);
        let metadata = serde_json::to_vec(arrival)?;
        let Some(storage) = self.others.get(region) else {
            return Err(io::Error::other(format!("{region} is not in `backups.regions`")));
        };
        storage.put(&format!("{ARRIVALS}/{name}"), &backup)?;
        storage.write(&format!("{ARRIVALS}/{name}.{METADATA}"), &metadata)
    }

    /// Backups that have come, by their names.
    pub(crate) fn arrivals(&self) -> io::Result<Vec<(String, CopiedBackup)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(self.folder.join(ARRIVALS))? {
            let path = entry?.path();
            let name = path.file_stem().and_then(|name| name.to_str()).map(str::to_owned);
            let (Some(name), Some(METADATA)) =
                (name, path.extension().and_then(|extension| extension.to_str()))
            else {
                continue;
            };
            if path.metadata()?.len() > METADATA_BYTES_MAX {
                tracing::warn!(
                    "ignoring a copied backup: its metadata file {} is too large",
                    path.display()
                );
                continue;
            }
            match serde_json::from_slice(&fs::read(&path)?) {
                Ok(arrival) => found.push((name, arrival)),
                Err(e) => tracing::warn!(
                    "ignoring a copied backup: invalid metadata in {}: {e}",
                    path.display()
                ),
            }
        }
        if let Some(bucket) = self.bucket.as_ref().filter(|_| self.is_poll_due()) {
            for (object, bytes) in bucket.list(ARRIVALS)? {
                let name = object.strip_suffix(METADATA).and_then(|name| name.strip_suffix('.'));
                let Some(name) = name.filter(|_| bytes <= METADATA_BYTES_MAX) else { continue };
                match serde_json::from_slice(&bucket.read(&format!("{ARRIVALS}/{object}"))?) {
                    Ok(arrival) => found.push((name.to_owned(), arrival)),
                    Err(e) => tracing::warn!(
                        "ignoring a copied backup: invalid metadata in {object}: {e}"
                    ),
                }
            }
        }
        found.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(found)
    }

    fn is_poll_due(&self) -> bool {
        let mut last_poll = lock(&self.last_poll);
        let due = last_poll.is_none_or(|last_poll| last_poll.elapsed() >= ARRIVALS_EVERY);
        if due {
            *last_poll = Some(Instant::now());
        }
        due
    }

    /// An arrival's backup, until it is taken.
    pub(crate) fn arrived(&self, name: &str) -> io::Result<PathBuf> {
        self.fetch_if_missing(&format!("{ARRIVALS}/{name}"), self.arrival(name))
    }

    fn arrival(&self, name: &str) -> PathBuf {
        self.folder.join(ARRIVALS).join(name)
    }

    /// Gives an arrived backup an id in this region. Idempotent.
    pub(crate) fn take(&self, name: &str, backup_id: &str) -> io::Result<()> {
        if !self.file(backup_id).exists() {
            self.arrived(name)?;
        }
        self.name(&self.arrival(name), backup_id)
    }

    /// Removes a handled arrival.
    pub(crate) fn forget(&self, name: &str) -> io::Result<()> {
        let metadata = format!("{name}.{METADATA}");
        for part in [name, &metadata] {
            remove(&self.arrival(part))?;
            let bucket = self.bucket.as_ref();
            bucket.map_or(Ok(()), |bucket| bucket.remove(&format!("{ARRIVALS}/{part}")))?;
        }
        Ok(())
    }
}

fn record_name(backup_id: &str) -> String {
    format!("{RECORDS}/{backup_id}.{METADATA}")
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrival() -> CopiedBackup {
        CopiedBackup {
            account: "111122223333".to_owned(),
            source_region: "sr-east-1".to_owned(),
            source_backup: "backup-abcdefghijk".to_owned(),
            source_cluster: "cluster-abcdefghijk".to_owned(),
            hsm_type: "hsm2m.medium".to_owned(),
            created_ms: 7,
            copied_ms: 8,
            tags: vec![("a".to_owned(), "b".to_owned())],
        }
    }

    #[test]
    fn a_backup_goes_from_one_region_to_another() {
        let dir = tempfile::tempdir().unwrap();
        let [mut east, west] =
            ["east", "west"].map(|name| BackupStore::open(&dir.path().join(name)).unwrap());
        let other = Storage::Directory { path: dir.path().join("west"), mode: 0o700 };
        east.others.insert("sr-west-1".to_owned(), other);
        fs::write(east.partial("backup-abcdefghijk"), b"sealed").unwrap();
        for _ in 0..2 {
            east.keep("backup-abcdefghijk").unwrap();
        }
        for _ in 0..2 {
            east.send("backup-abcdefghijk", "sr-west-1", &arrival()).unwrap();
        }
        assert!(east.send("backup-abcdefghijk", "sr-north-1", &arrival()).is_err());
        // Partial and malformed files are ignored.
        fs::write(west.arrival("half.partial"), b"sea").unwrap();
        fs::write(west.arrival("odd.json"), b"{}").unwrap();
        let found = west.arrivals().unwrap();
        assert_eq!(found, [("sr-east-1-backup-abcdefghijk-8".to_owned(), arrival())]);
        let name = &found[0].0;
        for _ in 0..2 {
            west.take(name, "backup-22222222222").unwrap();
        }
        west.forget(name).unwrap();
        assert_eq!(fs::read(west.file("backup-22222222222")).unwrap(), b"sealed");
        assert!(west.arrivals().unwrap().is_empty());
        west.remove("backup-22222222222").unwrap();
        assert!(!west.file("backup-22222222222").exists());
        assert!(west.take(name, "backup-22222222222").is_err());
    }
}
