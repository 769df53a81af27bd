//! Entry points for the fuzz targets: the names and the unverified records of an archive's files.

use strongroom_audit::Record;

use super::coverage::{LogCoverage, LogEnd};
use crate::archive::{ArchivedFile, short};
use crate::archive_index::IndexEntry;

/// The HSM and the chain in the name of an archive's file.
#[must_use]
pub fn archived_file(name: &str) -> Option<(&str, &str)> {
    ArchivedFile::parse(name).map(|file| (file.hsm_id, file.chain))
}

/// The archived file that an index file's name is about, and the end of its period.
#[must_use]
pub fn indexed_file(name: &str) -> Option<(String, u64)> {
    IndexEntry::parse(name).map(|(file, entry)| (file, entry.to_ms))
}

/// The gaps that a query reports for an archived log with these records.
#[must_use]
pub fn gaps(hsm_id: &str, chain_id: &[u8], records: &[Record]) -> Vec<String> {
    let mut coverage = LogCoverage::default();
    let mut end = LogEnd { record: 0, checkpoint_ms: 0 };
    for record in records {
        end.record = record.sequence;
        end.checkpoint_ms = coverage.add_record(hsm_id, record).unwrap_or(end.checkpoint_ms);
    }
    coverage.end_log(&(hsm_id.to_owned(), short(chain_id)), Some(end));
    coverage.finish(&[], "");
    coverage.gaps_since(0)
}
