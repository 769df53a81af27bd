//! Exports logs from the HSMs into files, and prunes what was exported.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use serde_json::json;
use strongroom_audit::{RecordKind, TrustAnchors, VerifyReport};
use strongroom_provisioner::directory::create_private_dir;
use strongroom_provisioner::{Error, Progress, Result};
use strongroom_wire::message::{AuditStatusReply, PruneAudit};

use crate::{AuditLogAccess, export_file, source, verify};

/// How often an export asks an HSM again. Each publishes the end of its log only every ten seconds.
const ROUNDS_MAX: usize = 64;

/// Writes a file for each of the named HSMs, or for all, into `out`.
///
/// # Errors
/// If an HSM does not answer, or a file cannot be written.
pub fn run(
    client: &impl AuditLogAccess,
    named: &[String],
    out: &Path,
    progress: &Progress,
) -> Result {
    create_private_dir(out)?;
    // Two exports at once would write to one partial file. Not every file system can lock a directory.
    let lock = File::open(out).map_err(Error::file(out))?;
    if let Err(TryLockError::WouldBlock) = lock.try_lock() {
        tracing::warn!("waiting for another export into {}", out.display());
        lock.lock().map_err(Error::file(out))?;
    }
    let mut failed = Vec::new();
    let hsms = hsms(client, named)?;
    for (hsm_id, status) in hsms.iter().zip(signed_together(client, &hsms)) {
        // A dead HSM must not keep the others' logs from being saved.
        match status.and_then(|status| export(client, status, out)) {
            Ok((file, AuditStatusReply { hsm_id, first, last, .. })) => {
                let file = file.to_string_lossy();
                progress.line(format_args!("{file}: records {first} to {last} of {hsm_id}"));
                progress.push(
                    "files",
                    json!({ "file": file, "hsm-id": hsm_id, "first": first, "last": last }),
                );
            }
            Err(e) => failed.push(format!("{hsm_id}: {e}")),
        }
    }
    Error::if_any(failed)
}

/// Tells all HSMs to sign their logs. Asks again if one knows of a later end of another's log than that one has named:
/// `verify` would take the difference for missing records.
pub(crate) fn signed_together(
    client: &impl AuditLogAccess,
    hsms: &[String],
) -> Vec<Result<AuditStatusReply>> {
    let sign = |hsm_id: &String| client.signed_status(hsm_id);
    let mut statuses: Vec<_> = hsms.iter().map(sign).collect();
    for _ in 0..ROUNDS_MAX {
        let is_overtaken = |status: &AuditStatusReply| {
            let mut heads =
                statuses.iter().flatten().flat_map(|other: &AuditStatusReply| &other.heads);
            heads.any(|head| head.hsm_id == status.hsm_id && head.sequence >= status.last)
        };
        let Some(at) = statuses.iter().position(|status| status.as_ref().is_ok_and(is_overtaken))
        else {
            break;
        };
        statuses[at] = sign(&hsms[at]);
    }
    statuses
}

/// Writes the signed records from `status.first` on. The returned status names the last of them.
pub fn export(
    client: &impl AuditLogAccess,
    mut status: AuditStatusReply,
    out: &Path,
) -> Result<(PathBuf, AuditStatusReply)> {
    let path = out.join(format!("{}.audit", status.hsm_id));
    let partial = path.with_extension("audit.new");
    let mut file = create(&partial)?;
    let mut bytes = 0;
    let mut line = |line: String| {
        bytes += line.len() as u64 + 1;
        writeln!(file, "{line}").map(|()| bytes).map_err(Error::file(&partial))
    };
    let mut signed_bytes = line(source::header(&status)?.to_line())?;
    let end = std::mem::replace(&mut status.last, status.first.saturating_sub(1));
    source::each_record(client, &status.hsm_id, status.first, end, |record| {
        let bytes = line(record.to_line())?;
        if record.kind == RecordKind::Checkpoint {
            (signed_bytes, status.last) = (bytes, record.sequence);
        }
        Ok(())
    })?;
    let file = file.into_inner().map_err(|e| Error::file(&partial)(e.error()))?;
    // Nothing signs the records after the last checkpoint yet. They are the next export's.
    file.set_len(signed_bytes).and_then(|()| file.sync_all()).map_err(Error::file(&partial))?;
    if let Some(kept) = export_file::replace(&path, &partial).map_err(Error::file(&path))? {
        tracing::warn!(
            "the earlier export is now {}. Keep it: it has records that the HSM no longer has",
            kept.display()
        );
    }
    Ok((path, status))
}

fn create(path: &Path) -> Result<BufWriter<File>> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    Ok(BufWriter::new(options.open(path).map_err(Error::file(path))?))
}

/// Verifies all files, then prunes their records from the HSMs. A file may continue one that is named before it.
///
/// # Errors
/// If a file does not verify, or its HSM refuses.
pub fn prune(
    client: &impl AuditLogAccess,
    trust: &TrustAnchors,
    (files, reason): (&[PathBuf], Option<&str>),
    progress: &Progress,
) -> Result {
    let mut reports: Vec<VerifyReport> = Vec::new();
    for path in files {
        let report = verify::verify_part(trust, path, |_| {})?;
        let before = report.first.saturating_sub(1);
        // The HSM deletes all records up to the file's end, so a gap would lose some.
        if !reports.iter().rev().any(|it| it.reaches(&report.hsm_id, &report.chain_id, before)) {
            let earlier = reports
                .iter()
                .filter(|it| it.chain_id == report.chain_id && it.last < before)
                .max_by_key(|it| it.last);
            verify::check_beginning(&report, path).map_err(|error| match earlier {
                Some(earlier) => Error::file(path)(format!(
                    "records {} to {before} are missing: this file continues an earlier one. Name all files, oldest first",
                    earlier.last + 1
                )),
                None => error,
            })?;
        }
        reports.push(report);
    }
    for (path, report) in files.iter().zip(reports) {
        let last = report.end;
        client.prune_audit(
            PruneAudit {
                hsm_id: report.hsm_id.clone(),
                chain_id: report.chain_id.clone(),
                sequence: last.sequence,
                hash: last.hash.to_vec(),
            },
            reason,
        )?;
        progress.push("files", verify::file_facts(path, &report));
        progress.line(format_args!(
            "{} has deleted its records up to {}; keep {}, which is now their only copy",
            report.hsm_id,
            last.sequence,
            path.display()
        ));
    }
    Ok(())
}

/// The named HSMs, else all of the cluster, or the local one.
pub fn hsms(client: &impl AuditLogAccess, named: &[String]) -> Result<Vec<String>> {
    if !named.is_empty() {
        return Ok(named.to_vec());
    }
    let hsms = client.audited_hsms()?;
    Ok(if hsms.is_empty() { vec![String::new()] } else { hsms })
}
