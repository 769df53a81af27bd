//! `audit export --archive`: adds each HSM's new records to a directory or a bucket, once or on a schedule.
//!
//! The archive's file names are the only state, so a run can be killed at any moment. It never deletes a file.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use strongroom_audit::{TrustAnchors, VerifyReport};
use strongroom_aws::storage::{Storage, StorageLocation};
use strongroom_client::Client;
use strongroom_files::hex;
use strongroom_pki::calendar::{self, DAY_SECONDS};
use strongroom_provisioner::directory::create_private_dir;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_wire::message::{AuditStatusReply, PruneAudit};

use crate::archive_index::{self, IndexBuilder};
use crate::login::LoginError;
use crate::{AuditLogAccess, export, query, verify};

/// A file's name has this many bytes of the chain's id and of its last hash.
const NAME_BYTES: usize = 4;
/// How long a round of a schedule goes on indexing older files.
const INDEXING_TIME_MAX: Duration = Duration::from_secs(10);

/// What to archive, and where.
pub struct ArchiveSettings<'a> {
    /// A directory, or `s3://BUCKET/PREFIX`.
    pub destination: &'a str,
    /// Only these HSMs' logs; all if empty.
    pub hsms: &'a [String],
    /// Keep running, and export this often.
    pub interval_seconds: Option<u64>,
    /// Delete the archived records from the HSMs.
    pub prune: bool,
    /// The reason for the quorum requests that pruning needs.
    pub request: Option<&'a str>,
}

/// Whether the HSMs delete what is archived.
#[derive(Clone, Copy)]
pub enum Pruning<'a> {
    /// They keep it.
    Keep,
    /// They delete it, if need be under a quorum request with this reason.
    Prune(Option<&'a str>),
}

/// Archives once or on a schedule. Each round logs in by `connect`.
pub fn run(
    settings: &ArchiveSettings<'_>,
    trust: TrustAnchors,
    connect: impl Fn() -> std::result::Result<Client, LoginError>,
    progress: &Progress,
) -> Result {
    let mut archive = AuditArchive::open(settings.destination.into(), trust, progress)?;
    if settings.interval_seconds.is_none() {
        archive.indexing_time_max = Duration::MAX;
    }
    loop {
        let started = Instant::now();
        let result = match connect() {
            Ok(client) => {
                let pruning =
                    if settings.prune { Pruning::Prune(settings.request) } else { Pruning::Keep };
                let result = archive.round(&client, settings.hsms, pruning);
                client.log_out_at_once();
                result
            }
            Err(error) if error.may_retry => Err(error.into()),
            Err(error) => return Err(error.into()),
        };
        let Some(seconds) = settings.interval_seconds.filter(|&seconds| seconds > 0) else {
            return result;
        };
        if let Err(error) = result {
            tracing::error!("{error}; the next export tries again");
        }
        std::thread::sleep(Duration::from_secs(seconds).saturating_sub(started.elapsed()));
    }
}

/// A directory or a bucket that holds audit logs.
pub struct AuditArchive<'a> {
    location: StorageLocation,
    storage: Storage,
    trust: TrustAnchors,
    progress: &'a Progress,
    /// The day on which this process last had the keys listed.
    pub inventory_day: Option<u64>,
    /// Where a file for a bucket is verified first.
    pub scratch_dir: PathBuf,
    indexing_time_max: Duration,
}

impl<'a> AuditArchive<'a> {
    /// The archive at this location. It takes only logs that verify under `trust`.
    pub fn open(
        location: StorageLocation,
        trust: TrustAnchors,
        progress: &'a Progress,
    ) -> Result<Self> {
        let storage = Storage::open(&location).map_err(Error::io(location.to_string()))?;
        Ok(Self::new((location, storage), trust, progress))
    }

    /// The same in storage that is open already.
    pub fn new(
        (location, storage): (StorageLocation, Storage),
        trust: TrustAnchors,
        progress: &'a Progress,
    ) -> Self {
        let scratch_dir = std::env::temp_dir();
        let indexing_time_max = INDEXING_TIME_MAX;
        Self {
            storage,
            location,
            trust,
            progress,
            inventory_day: None,
            scratch_dir,
            indexing_time_max,
        }
    }

    /// Adds the new records of the named HSMs, or of all.
    pub fn round(
        &mut self,
        client: &impl AuditLogAccess,
        named: &[String],
        pruning: Pruning<'_>,
    ) -> Result {
        let cluster = client.cluster_id();
        let names = self.names(&cluster)?;
        let hsms = export::hsms(client, named)?;
        let today = Some(calendar::now() / DAY_SECONDS);
        if self.inventory_day != today {
            // Each HSM describes itself, and one lists the keys. One that is down is reported below.
            for hsm in &hsms {
                if client.record_inventory(hsm, self.inventory_day != today).unwrap_or(false) {
                    self.inventory_day = today;
                }
            }
        }
        let mut failed = Vec::new();
        for (hsm, status) in hsms.iter().zip(export::signed_together(client, &hsms)) {
            if let Err(error) =
                status.and_then(|status| self.add(client, &cluster, &names, status, pruning))
            {
                failed.push(format!("{hsm}: {error}"));
            }
        }
        if let Err(error) = self.index_older_files(&cluster, &names, &hsms) {
            tracing::warn!("{error}; queries will read the files that have no index");
        }
        Error::if_any(failed)
    }

    /// Indexes the files that an older version has archived, or a run that was killed, the newest of each log first.
    fn index_older_files(&self, cluster: &str, names: &[String], hsms: &[String]) -> Result {
        let (started, failed) = (Instant::now(), || Error::io(self.location.to_string()));
        let indexed = archive_index::list(&self.storage, cluster).map_err(failed())?;
        let mut missing = Vec::from_iter(names.iter().filter(|it| !indexed.contains_key(*it)));
        // Each server archives its own log. With their own files first, they seldom do the same work.
        missing.sort_by_key(|name| hsms.iter().any(|hsm| name.starts_with(hsm)));
        let mut errors = Vec::new();
        for name in missing.into_iter().rev().filter(|it| ArchivedFile::parse(it).is_some()) {
            if started.elapsed() > self.indexing_time_max {
                break;
            }
            let scratch = self.scratch()?;
            let mut index = IndexBuilder::new(&scratch.0);
            let archive = (&self.location, &self.storage);
            let read = query::in_archived_file(
                archive,
                &format!("{cluster}/{name}"),
                &self.scratch_dir,
                |record| {
                    index.add(&record);
                    Ok(())
                },
            );
            match read {
                Ok(()) => index.store(&self.storage, cluster, name).map_err(failed())?,
                Err(error) => errors.push(error.to_string()),
            }
        }
        Error::if_any(errors)
    }

    fn scratch(&self) -> Result<ScratchDir> {
        ScratchDir::below(match &self.storage {
            Storage::Directory { path, .. } => path,
            Storage::Bucket(_) => &self.scratch_dir,
        })
    }

    fn names(&self, cluster: &str) -> Result<Vec<String>> {
        let list = || {
            // Before the scratch directory is made in it, which would close a new archive to other users.
            if let Storage::Directory { path, .. } = &self.storage {
                fs::create_dir_all(path.join(cluster))?;
            }
            self.storage.list(cluster)
        };
        let files = list().map_err(Error::io(self.location.to_string()))?;
        let mut names: Vec<_> = files.into_iter().map(|(name, _)| name).collect();
        names.sort();
        Ok(names)
    }

    fn add(
        &self,
        client: &impl AuditLogAccess,
        cluster: &str,
        names: &[String],
        mut status: AuditStatusReply,
        pruning: Pruning<'_>,
    ) -> Result {
        let prefix = format!("{}_{}_", status.hsm_id, short(&status.chain_id));
        let first_missing = |names: &[String]| {
            let last =
                ArchivedFile::of_chain(names, &prefix).map(|file| file.last).max().unwrap_or(0);
            Some(last.saturating_add(1)).filter(|next| *next < status.first)
        };
        // Listed again, because another run may have just archived and pruned them.
        if first_missing(names).is_some()
            && let Some(first) = first_missing(&self.names(cluster)?)
        {
            tracing::warn!(
                "{} has pruned its records {first} to {}, which this archive lacks: give `audit verify` their export too",
                status.hsm_id,
                status.first - 1
            );
        }
        skip_archived(client, ArchivedFile::of_chain(names, &prefix), &mut status)?;
        let scratch = self.scratch()?;
        let (file, status) = export::export(client, status, &scratch.0)?;
        if status.last < status.first {
            return Ok(());
        }
        let mut index = IndexBuilder::new(&scratch.0);
        let report = verify::verify_part(&self.trust, &file, |record| index.add(record))?;
        let (first, last, hash) = (report.first, report.last, short(&report.end.hash));
        let file_name = format!("{prefix}{first:012}_{last:012}_{hash}.audit");
        let name = format!("{cluster}/{file_name}");
        self.store(&file, &name, &report)?;
        // The next round tries again, and warns.
        let _ = index.store(&self.storage, cluster, &file_name);
        self.progress.line(format_args!("{}: verified", self.location.join(&name)));
        self.progress
            .push("files", verify::file_facts(self.location.join(&name).to_string(), &report));
        if let Pruning::Prune(reason) = pruning {
            let VerifyReport { hsm_id, chain_id, end, .. } = report;
            client.prune_audit(
                PruneAudit { hsm_id, chain_id, sequence: end.sequence, hash: end.hash.to_vec() },
                reason,
            )?;
        }
        Ok(())
    }

    fn store(&self, file: &Path, name: &str, report: &VerifyReport) -> Result {
        let location = self.location.join(name);
        if let StorageLocation::Directory(path) = location {
            // The verified file is in the archive's file system already. A copy would need the space twice.
            let sync_folders = |()| {
                path.ancestors()
                    .skip(1)
                    .take(2)
                    .try_for_each(|folder| File::open(folder)?.sync_all())
            };
            return fs::rename(file, &path).and_then(sync_folders).map_err(Error::file(&path));
        }
        let path = PathBuf::from(location.to_string());
        let read_back = self.storage.put(name, file).and_then(|()| self.storage.get(name, file));
        read_back.map_err(Error::file(&path))?;
        match verify::verify_part(&self.trust, file, |_| {}) {
            Ok(stored) if stored == *report => Ok(()),
            _ => Err(Error::file(&path)(
                "the object read back from the bucket differs from the upload: delete this object",
            )),
        }
    }
}

/// What the name of an archive's file says.
pub(crate) struct ArchivedFile<'a> {
    pub(crate) hsm_id: &'a str,
    /// As [`short`] gives its id.
    pub(crate) chain: &'a str,
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) hash: &'a str,
}

impl<'a> ArchivedFile<'a> {
    fn of_chain(names: &'a [String], prefix: &'a str) -> impl Iterator<Item = Self> {
        names.iter().filter(move |name| name.starts_with(prefix)).filter_map(|it| Self::parse(it))
    }

    pub(crate) fn parse(name: &'a str) -> Option<Self> {
        let parts: Vec<_> = name.strip_suffix(".audit")?.rsplitn(5, '_').collect();
        let [hash, last, first, chain, hsm_id] = parts[..] else { return None };
        Some(Self { hsm_id, chain, first: first.parse().ok()?, last: last.parse().ok()?, hash })
    }
}

/// Moves the start of the export past the records that the archive has without a gap. `files` are this chain's, sorted.
fn skip_archived<'a>(
    client: &impl AuditLogAccess,
    files: impl Iterator<Item = ArchivedFile<'a>>,
    status: &mut AuditStatusReply,
) -> Result {
    let mut end = None;
    for ArchivedFile { first, last, hash, .. } in files {
        if (first..=last).contains(&status.first) {
            (status.first, end) = (last.saturating_add(1), Some((last, hash)));
        }
    }
    let Some((last, hash)) = end else { return Ok(()) };
    let record = client.audit_records(&status.hsm_id, last)?.into_iter().next();
    let record = record.filter(|record| short(&record.hash) == hash).ok_or_else(|| {
        usage!("record {last} on the HSM differs from the archived one; the HSM may run from an older copy of its disk. Keep this archive, and start a new one")
    })?;
    status.before_hash = record.hash;
    Ok(())
}

pub(crate) fn short(bytes: &[u8]) -> String {
    hex(bytes.get(..NAME_BYTES).unwrap_or(bytes))
}

/// A hidden directory for a file that is not verified yet.
struct ScratchDir(PathBuf);

impl ScratchDir {
    fn below(parent: &Path) -> Result<Self> {
        // Not the process's id: the servers in containers that share a volume all have the same.
        let mut name = [0; 8];
        strongroom_crypto::random(&mut name).map_err(Error::other)?;
        let path = parent.join(format!(".strongroom-audit-{}", hex(&name)));
        create_private_dir(&path).map(|()| Self(path))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
