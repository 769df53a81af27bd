//! Verifies exported files. It needs only them and the owner's certificate.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use strongroom_audit::file::FileHeader;
use strongroom_audit::{
    Finding, LogVerifier, Record, TrustAnchors, VerifyError, VerifyReport, compare, join,
};
use strongroom_files::escape;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::{Error, Progress, Result, bail, certificates};

use crate::archive_index::IndexChecker;
use crate::source;

/// Checks the files, one by one and against one another, and says what they prove.
///
/// # Errors
/// If one is not its HSM's log, or records are missing that the cluster knows of.
pub fn run(
    trust: &TrustAnchors,
    files: &[PathBuf],
    allow_missing: &[String],
    progress: &Progress,
) -> Result {
    let (mut reports, mut index) = (Vec::new(), IndexChecker::default());
    progress.set(json!({ "files": [], "missing": [] }));
    for (path, _) in &in_order(files)? {
        let report = index.check(path, |each| verify_part(trust, path, each))?;
        // After an earlier file of the chain, `compare` names exactly what is missing.
        if reports.last().is_none_or(|run: &VerifyReport| run.chain_id != report.chain_id) {
            check_beginning(&report, path)?;
        }
        progress.line(format_args!(
            "{}: good: {} of {}, records {} to {}, {} changes, {} uses of keys, signed by {} \
             checkpoints up to {}",
            path.display(),
            escape::line(&report.hsm_id),
            escape::line(&report.cluster_id),
            report.first,
            report.last,
            report.changes,
            report.uses,
            report.checkpoints,
            strongroom_audit::json::time(report.signed_ms),
        ));
        progress.push("files", file_facts(path, &report));
        for finding in &report.findings {
            progress.line(format_args!("  {finding}"));
        }
        join(&mut reports, report).map_err(Error::file(path))?;
    }
    let found = compare(&reports).map_err(|fault| Error::Multiple(vec![fault.to_string()]))?;
    // The files of one HSM can be checked alone. A directory, or the files of several HSMs, stand for the cluster.
    let is_archive = files.iter().any(|path| path.is_dir())
        || reports.windows(2).any(|pair| pair[0].hsm_id != pair[1].hsm_id);
    let (mut missing, mut seen) = (Vec::new(), BTreeSet::new());
    for finding in &found {
        // The other findings were reported with their files.
        let (Finding::NoFile { hsm_id, .. } | Finding::TailMissing { hsm_id, .. }) = finding else {
            continue;
        };
        // Two chains of one HSM may give the same finding.
        if !seen.insert(finding.to_string()) {
            continue;
        }
        let is_of_other_hsm = !is_archive && matches!(finding, Finding::NoFile { .. });
        let is_allowed = is_of_other_hsm || allow_missing.contains(hsm_id);
        let mut facts = finding_facts(finding);
        facts["allowed"] = is_allowed.into();
        progress.push("missing", facts);
        if is_allowed {
            progress.line(finding);
        } else {
            missing.push(format!(
                "{finding}: add its files, or if they are lost, --allow-missing {hsm_id}"
            ));
        }
    }
    missing.sort();
    if let Some(last) = missing.last_mut() {
        // Servers archive at different times, so a healthy cluster's archive lacks the newest records.
        last.push_str(
            "\nIf the HSM is still a member, get its newest records with `strongroom audit export`, and verify them \
             with these files",
        );
    }
    Error::if_any(missing)
}

/// A verified file, for `--json`.
pub(crate) fn file_facts(file: impl AsRef<Path>, report: &VerifyReport) -> Value {
    json!({
        "file": file.as_ref().to_string_lossy(),
        "hsm-id": report.hsm_id,
        "cluster-id": report.cluster_id,
        "first": report.first,
        "last": report.last,
        "changes": report.changes,
        "uses": report.uses,
        "checkpoints": report.checkpoints,
        "signed": strongroom_audit::json::time(report.signed_ms),
        "findings": Value::from_iter(report.findings.iter().map(finding_facts)),
    })
}

fn finding_facts(finding: &Finding) -> Value {
    let mut facts = match finding {
        Finding::UsesLost { position, uses_max, .. } => {
            json!({ "kind": "uses-lost", "record": position, "uses-max": uses_max })
        }
        Finding::Salvaged { .. } => json!({ "kind": "salvaged" }),
        Finding::ByOthers { position } => json!({ "kind": "snapshot", "record": position }),
        Finding::Begins { position } => json!({ "kind": "pruned", "record": position }),
        Finding::TailMissing { hsm_id, from, to } => {
            json!({ "kind": "tail-missing", "hsm-id": hsm_id, "first": from, "last": to })
        }
        Finding::NoFile { hsm_id, to } => {
            json!({ "kind": "no-file", "hsm-id": hsm_id, "last": to })
        }
    };
    facts["message"] = finding.to_string().into();
    facts
}

/// These files and the `.audit` files below these directories, by HSM, chain and first record. A pipe can be read
/// only once, so it gets no header, and keeps its place among pipes.
pub(crate) fn in_order(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Option<FileHeader>)>> {
    let (mut left, mut files) = (paths.to_vec(), Vec::new());
    while let Some(path) = left.pop() {
        if !path.is_dir() {
            let is_pipe = path.exists() && !path.is_file();
            files.push((path.clone(), (!is_pipe).then(|| source::first_line(&path)).transpose()?));
            continue;
        }
        for entry in path.read_dir().map_err(Error::file(&path))? {
            let entry = entry.map_err(Error::file(&path))?;
            let name = entry.file_name().display().to_string();
            if !name.starts_with('.')
                && (name.ends_with(".audit") || entry.file_type().is_ok_and(|kind| kind.is_dir()))
            {
                left.push(entry.path());
            }
        }
    }
    if files.is_empty() {
        bail!("there is no .audit file: `strongroom audit export` writes them");
    }
    files.reverse();
    files.sort_by_cached_key(|(_, header)| {
        header
            .as_ref()
            .map(|header| (header.hsm_id.clone(), header.chain_id, header.before.sequence))
    });
    Ok(files)
}

/// Adds the customerCAs of earlier recovery kits from a file.
pub fn with_former_cas(trust: TrustAnchors, file: &Path) -> Result<TrustAnchors> {
    const KITS_MAX: usize = 128;
    let anchors =
        strongroom_files::read(file, |it| strongroom_files::pem::certificates(it, KITS_MAX));
    trust.and_former(&anchors.map_err(Error::file(file))?).map_err(Error::file(file))
}

/// Checks that a file is a log of this cluster, under its customerCA.
pub fn verify_export(cluster_dir: &ClusterDir, path: &Path) -> Result<VerifyReport> {
    let ca = cluster_dir.customer_ca().certificate;
    let trust =
        TrustAnchors::under(&certificates::read_certificate(&ca)?).map_err(Error::file(&ca))?;
    let former =
        strongroom_provisioner::directory::OwnerDir::new(cluster_dir).former_customer_cas();
    let trust = if former.exists() { with_former_cas(trust, &former)? } else { trust };
    let report = verify_part(&trust, path, |_| {})?;
    check_beginning(&report, path)?;
    if report.cluster_id != cluster_dir.description()?.cluster_id {
        return Err(Error::file(path)(format!(
            "the log belongs to a different cluster, {}",
            report.cluster_id
        )));
    }
    match report.findings.iter().find(|finding| matches!(finding, Finding::TailMissing { .. })) {
        Some(missing) => Err(Error::file(path)(missing)),
        None => Ok(report),
    }
}

/// Checks one file, which may continue another, and passes each record to `each`.
///
/// # Errors
/// The first fault, with its position. Discard what `each` has seen.
pub(crate) fn verify_part(
    trust: &TrustAnchors,
    path: &Path,
    mut each: impl FnMut(&Record),
) -> Result<VerifyReport> {
    let mut verifier: Option<LogVerifier> = None;
    let fault = |fault: VerifyError| Error::file(path)(fault);
    source::each_line(path, |line| {
        match &mut verifier {
            Some(verifier) => each(&verifier.line(line).map_err(fault)?),
            None => verifier = Some(LogVerifier::new(trust.clone(), line).map_err(fault)?),
        }
        Ok(())
    })?;
    verifier.ok_or_else(|| Error::file(path)("the file is empty"))?.finish_part().map_err(fault)
}

pub(crate) fn check_beginning(report: &VerifyReport, path: &Path) -> Result {
    if report.has_beginning {
        return Ok(());
    }
    Err(Error::file(path)(format!(
        "{}: this file continues an earlier one",
        VerifyError::Missing { position: 1 }
    )))
}

/// An audit key's hash, as `--key` takes it.
pub fn sha256_hex(key: &[u8]) -> String {
    strongroom_files::hex(&strongroom_audit::key_sha256(key))
}
