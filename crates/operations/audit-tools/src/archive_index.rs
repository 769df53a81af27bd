//! An archive's index: for each file, a small one whose name has its period. So a listing tells which files a query needs.
//!
//! `docs/spec/audit.md` has the format. The index is derived: without it a query reads more, and answers the same.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::Path;

use prost::Message as _;
use strongroom_audit::records::{ChangeRecord, PrunedRecord, StartRecord};
use strongroom_audit::{Checkpoint, Record, RecordKind, uses};
use strongroom_aws::storage::Storage;

/// Below the cluster's directory.
const DIRECTORY: &str = "index";
const FIRST_LINE: &str = "strongroom-audit-index 1";

/// What an index file's name says about an archived file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexEntry {
    /// The earliest time in its records.
    pub(crate) from_ms: u64,
    /// The latest.
    pub(crate) to_ms: u64,
    /// The index file has records about members or lost uses.
    pub(crate) has_members: bool,
    /// The index file has records that may end a name of a key or a user.
    pub(crate) has_names: bool,
}

impl IndexEntry {
    /// The name of the index file of `file` in the archive.
    pub(crate) fn path(&self, cluster: &str, file: &str) -> String {
        let (members, names) = (u8::from(self.has_members), u8::from(self.has_names));
        let stem = file.trim_end_matches(".audit");
        format!(
            "{cluster}/{DIRECTORY}/{stem}_{}_{}_{members}{names}.index",
            self.from_ms, self.to_ms
        )
    }

    /// The archived file's name, and its entry.
    fn parse(name: &str) -> Option<(String, Self)> {
        let parts = Vec::from_iter(name.strip_suffix(".index")?.rsplitn(4, '_'));
        let [flags @ ("00" | "01" | "10" | "11"), to, from, stem] = parts[..] else { return None };
        let entry = Self {
            from_ms: from.parse().ok()?,
            to_ms: to.parse().ok()?,
            has_members: flags.starts_with('1'),
            has_names: flags.ends_with('1'),
        };
        Some((format!("{stem}.audit"), entry))
    }
}

/// The entries of a cluster's archived files, by their names.
pub(crate) fn list(storage: &Storage, cluster: &str) -> io::Result<BTreeMap<String, IndexEntry>> {
    let files = storage.list(&format!("{cluster}/{DIRECTORY}"))?;
    Ok(files.iter().filter_map(|(name, _)| IndexEntry::parse(name)).collect())
}

/// Makes the index file of one archived file from its records.
pub(crate) struct IndexBuilder {
    entry: IndexEntry,
    /// A file may have millions of records that belong here.
    lines: io::Result<io::BufWriter<std::fs::File>>,
    path: std::path::PathBuf,
}

impl IndexBuilder {
    /// It keeps its records in `scratch_dir`.
    pub(crate) fn new(scratch_dir: &Path) -> Self {
        let path = scratch_dir.join(DIRECTORY);
        let lines = std::fs::File::create(&path).map(io::BufWriter::new);
        let lines = lines.and_then(|mut file| writeln!(file, "{FIRST_LINE}").map(|()| file));
        let entry =
            IndexEntry { from_ms: u64::MAX, to_ms: 0, has_members: false, has_names: false };
        Self { entry, lines, path }
    }

    pub(crate) fn add(&mut self, record: &Record) {
        let body = record.body.as_slice();
        let (mut of_members, mut of_names) = (false, false);
        let mut add_time = |time_ms: u64| {
            self.entry.from_ms = self.entry.from_ms.min(time_ms);
            self.entry.to_ms = self.entry.to_ms.max(time_ms);
        };
        match record.kind {
            RecordKind::Uses => {
                let uses = uses::decode(body).unwrap_or_default();
                uses.iter().flat_map(|one| [one.time_ms, one.last_ms]).for_each(add_time);
            }
            RecordKind::Change | RecordKind::Event => {
                let change = ChangeRecord::decode(body).unwrap_or_default();
                add_time(change.time_ms);
                of_members =
                    ["remove-member", "restore-backup", "raise-level"].contains(&&*change.command);
                of_names = may_end_name(&change);
            }
            RecordKind::Checkpoint => {
                add_time(Checkpoint::decode(body).unwrap_or_default().time_ms)
            }
            RecordKind::Pruned => add_time(PrunedRecord::decode(body).unwrap_or_default().time_ms),
            RecordKind::Start => {
                let start = StartRecord::decode(body).unwrap_or_default();
                of_members =
                    start.uses_lost_max > 0 && !start.after_clean_stop || !start.missing.is_empty();
            }
            RecordKind::Install | RecordKind::Allowance => {}
        }
        self.entry.has_members |= of_members;
        self.entry.has_names |= of_names;
        if (of_members || of_names)
            && let Ok(lines) = &mut self.lines
            && let Err(error) = writeln!(lines, "{}", record.to_line())
        {
            self.lines = Err(error);
        }
    }

    pub(crate) fn store(self, storage: &Storage, cluster: &str, file: &str) -> io::Result<()> {
        self.lines?.flush()?;
        storage.put(&self.entry.path(cluster, file), &self.path)
    }
}

fn may_end_name(change: &ChangeRecord) -> bool {
    let renames_or_deletes =
        ["set-meta", "destroy-object", "delete-user", "undelete-user", "rotate-keys"];
    change.result == 0
        && (renames_or_deletes.contains(&&*change.command)
            || !change.aliases.is_empty()
            || !change.kept.is_empty()
            || !change.destroyed.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_read_back() {
        let entry = IndexEntry { from_ms: 5, to_ms: 9, has_members: false, has_names: true };
        let path = entry.path("cluster-a", "hsm-a_01_1_2_ff.audit");
        let name = path.strip_prefix("cluster-a/index/").unwrap();
        assert_eq!(IndexEntry::parse(name), Some(("hsm-a_01_1_2_ff.audit".to_owned(), entry)));
        for other in ["a_5_9_2.index", "a_5_x_00.index", "a_5_9_00.index.partial", ".index"] {
            assert_eq!(IndexEntry::parse(other), None, "{other}");
        }
    }
}
