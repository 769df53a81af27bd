//! Verify: files and the owner's certificate, and nothing else.

use std::path::Path;

use strongroom_audit::file::Header;
use strongroom_audit::{Finding, Record, Report, Trust, Verifier, compare};

use super::arguments::{TrustOptions, VerifyOptions};
use super::source;
use crate::error::Error;
use crate::region::Region;
use crate::steps::say;

/// Checks the files, one by one and against one another, and says what they prove.
///
/// # Errors
/// If one is not its HSM's log, or records are missing that the cluster knows of.
pub(crate) fn run(options: &VerifyOptions) -> Result<(), Error> {
    let mut reports = Vec::new();
    for path in &options.files {
        let (report, _) = file(&options.trust, path, |_| {})?;
        say(format_args!(
            "{}: good: {} of {}, records {} to {}, {} changes, {} uses of keys, signed by {} \
             checkpoints up to {}",
            path.display(),
            report.hsm_id,
            report.cluster_id,
            report.first,
            report.last,
            report.changes,
            report.uses,
            report.checkpoints,
            strongroom_audit::show::time(report.signed_ms),
        ));
        for finding in &report.findings {
            say(format_args!("  {finding}"));
        }
        reports.push(report);
    }
    let found = compare(&reports).map_err(|fault| Error::Broken(vec![fault.to_string()]))?;
    let mut missing = Vec::new();
    for finding in found.iter().chain(reports.iter().flat_map(|report| &report.findings)) {
        match finding {
            Finding::TailMissing { .. } => missing.push(finding.to_string()),
            Finding::NoFile { .. } => say(finding),
            // Already reported with its file.
            _ => {}
        }
    }
    missing.sort();
    missing.dedup();
    if missing.is_empty() { Ok(()) } else { Err(Error::Broken(missing)) }
}

/// Checks one file, and hands each record on. Returns the result and the file's first line.
///
/// # Errors
/// The first fault, with its position.
pub(crate) fn file(
    options: &TrustOptions,
    path: &Path,
    each: impl FnMut(&Record),
) -> Result<(Report, Header), Error> {
    file_under(trust(options)?, path, each)
}

/// Checks that a file is a log of this cluster, under its customerCA.
pub(crate) fn verify_export(region: &Region, path: &Path) -> Result<Report, Error> {
    let ca = region.customer_ca().certificate;
    let trust = Trust::under(&crate::owner::read_certificate(&ca)?).map_err(Error::file(&ca))?;
    let (report, _) = file_under(trust, path, |_| {})?;
    if report.cluster_id != region.description()?.cluster_id {
        return Err(Error::file(path)(format!("it is a log of {}", report.cluster_id)));
    }
    match report.findings.iter().find(|finding| matches!(finding, Finding::TailMissing { .. })) {
        Some(missing) => Err(Error::file(path)(missing)),
        None => Ok(report),
    }
}

fn file_under(
    trust: Trust,
    path: &Path,
    mut each: impl FnMut(&Record),
) -> Result<(Report, Header), Error> {
    let mut trust = Some(trust);
    let mut verifier: Option<Verifier> = None;
    let mut header = None;
    let fault = |e: strongroom_audit::Fault| Error::file(path)(e);
    source::each_line(path, |line| {
        match (&mut verifier, trust.take()) {
            (Some(verifier), _) => each(&verifier.line(line).map_err(fault)?),
            (None, Some(trust)) => {
                verifier = Some(Verifier::new(trust, line).map_err(fault)?);
                header = Header::from_line(line).ok();
            }
            (None, None) => {}
        }
        Ok(())
    })?;
    let empty = || Error::file(path)("it is empty");
    let report = verifier.ok_or_else(empty)?.finish().map_err(fault)?;
    Ok((report, header.ok_or_else(empty)?))
}

fn trust(options: &TrustOptions) -> Result<Trust, Error> {
    let mut trust = Trust::default();
    let region = options.region.region();
    let ca = options.ca.clone().or_else(|| {
        let certificate = region.customer_ca().certificate;
        (options.key.is_empty() && certificate.exists()).then_some(certificate)
    });
    if let Some(ca) = &ca {
        let der = crate::owner::read_certificate(ca)?;
        trust = Trust::under(&der).map_err(Error::file(ca))?;
    } else if options.key.is_empty() {
        return Err(Error::Usage("no trust anchor: give --ca customerCA.crt, or --key".to_owned()));
    }
    for key in &options.key {
        let sha256 = strongroom_files::from_hex(key)
            .ok_or_else(|| Error::Usage("--key takes 64 hexadecimal digits".to_owned()))?;
        trust = trust.and_key(sha256);
    }
    Ok(trust)
}

/// An audit key's hash, as `--key` takes it.
pub(crate) fn sha256_hex(key: &[u8]) -> String {
    strongroom_files::hex(&strongroom_audit::key_sha256(key))
}
