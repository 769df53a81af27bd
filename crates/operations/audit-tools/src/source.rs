//! The source of records: an exported file, or an HSM.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use crate::AuditLogAccess;

use strongroom_audit::file::{CertificatePair, FileHeader, LINE_BYTES_MAX, SignedHead};
use strongroom_audit::{ChainHead, Checkpoint, Record, RecordKind};
use strongroom_provisioner::{Error, Result};
use strongroom_wire::limits::AUDIT_BODY_BYTES_READ_MAX;
use strongroom_wire::message::{AuditCertificates, AuditRecord, AuditStatusReply};

// Every record that can be exported can be read back.
const _: () = assert!(AUDIT_BODY_BYTES_READ_MAX.div_ceil(3) * 4 + 128 < LINE_BYTES_MAX);

/// Opens a file, and skips the byte order mark that an editor may have added.
fn open(path: &Path) -> std::io::Result<BufReader<File>> {
    const BOM: &[u8] = "\u{feff}".as_bytes();
    let mut file = BufReader::new(File::open(path)?);
    if file.fill_buf()?.starts_with(BOM) {
        file.consume(BOM.len());
    }
    Ok(file)
}

/// Calls `with` for each line of a file, the first one included.
pub(crate) fn each_line(path: &Path, mut with: impl FnMut(&str) -> Result) -> Result {
    let mut file = open(path).map_err(Error::file(path))?;
    let mut line = String::new();
    loop {
        line.clear();
        let limit = LINE_BYTES_MAX as u64;
        let read = file.by_ref().take(limit).read_line(&mut line).map_err(Error::file(path))?;
        if read == 0 {
            return Ok(());
        }
        let line = line.strip_suffix('\n').ok_or_else(|| {
            Error::file(path)("the last line is truncated, or a line is too long")
        })?;
        with(line.strip_suffix('\r').unwrap_or(line))?;
    }
}

/// A file's header, not yet verified.
pub(crate) fn first_line(path: &Path) -> Result<FileHeader> {
    let (file, mut line) = (open(path).map_err(Error::file(path))?, String::new());
    file.take(LINE_BYTES_MAX as u64).read_line(&mut line).map_err(Error::file(path))?;
    if line.is_empty() {
        return Err(Error::file(path)("the file is empty"));
    }
    FileHeader::from_line(line.trim_end()).map_err(Error::file(path))
}

/// Calls `with` for each record of an HSM's log from `from` to `last`.
///
/// # Errors
/// If the HSM refuses, a record is malformed, or the closure fails.
pub(crate) fn each_record(
    client: &impl AuditLogAccess,
    hsm_id: &str,
    from: u64,
    last: u64,
    mut with: impl FnMut(Record) -> Result,
) -> Result {
    let mut next = from;
    while next <= last {
        let page = client.audit_records(hsm_id, next)?;
        if page.is_empty() {
            return Ok(());
        }
        for record in page {
            let record = record_of(record)
                .ok_or_else(|| not_understood("the HSM sent a malformed audit record"))?;
            if record.sequence != next {
                return Err(not_understood("the HSM sent audit records out of order"));
            }
            if next > last {
                break;
            }
            next += 1;
            with(record)?;
        }
    }
    Ok(())
}

fn record_of(record: AuditRecord) -> Option<Record> {
    Some(Record {
        sequence: record.sequence,
        kind: u8::try_from(record.kind).ok().and_then(RecordKind::from_byte)?,
        hash: record.hash.try_into().ok()?,
        body: record.body,
    })
}

/// The first line of an export.
pub(crate) fn header(status: &AuditStatusReply) -> Result<FileHeader> {
    let hash = status.before_hash.as_slice().try_into();
    let chain_id = status.chain_id.as_slice().try_into();
    let certificates = |given: &AuditCertificates| CertificatePair {
        audit: given.audit.clone(),
        cluster: given.cluster.clone(),
    };
    Ok(FileHeader {
        hsm_id: status.hsm_id.clone(),
        cluster_id: status.cluster_id.clone(),
        chain_id: chain_id
            .map_err(|_| not_understood("the HSM sent a malformed audit chain id"))?,
        before: ChainHead {
            sequence: status.first.saturating_sub(1),
            hash: hash.map_err(|_| not_understood("the HSM sent a malformed audit hash"))?,
        },
        certificates: status.certificates.iter().map(certificates).collect(),
        heads: status
            .heads
            .iter()
            .filter_map(|head| {
                let checkpoint = Checkpoint::from_bytes(&head.checkpoint)?;
                let certificates = head.certificates.as_ref().map(certificates);
                Some(SignedHead { checkpoint, certificates: certificates.unwrap_or_default() })
            })
            .collect(),
    })
}

fn not_understood(what: &str) -> Error {
    strongroom_client::Error::Protocol(what.to_owned()).into()
}
