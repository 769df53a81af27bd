//! The console's view of clusters: their HSMs over port 2224, their hosts and their folders.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use strongroom_console::{
    AuditExport, ClusterFolder, ClusterInspector, Diagnostics, HostReport, HsmSample, HsmSampler,
    SampleError, VerifiedRange,
};
use strongroom_wire::admin::LoadReply;

use crate::administration::Administration;
use crate::error::Error;
use crate::host::errands;
use crate::machine::Machine;
use crate::region::{HsmDescription, Region, read_json};
use crate::{audit, clusters, doctor, env, health, owner, trouble};

/// Even with every byte escaped, this fits into an agent's answer.
const LOG_TAIL_BYTES: u64 = 8 * 1024;

impl ClusterInspector for Machine {
    fn probe(&self, cluster_id: &str, hsm_id: &str) -> Box<dyn HsmSampler> {
        Box::new(HsmProbe {
            region: self.any_folder(cluster_id),
            hsm_id: hsm_id.to_owned(),
            connection: None,
            fingerprint: [0; 32],
        })
    }

    fn check_up(&self, cluster_id: &str, hsm_id: &str) -> Diagnostics {
        let region = self.any_folder(cluster_id);
        let hsm = match find(&region, hsm_id) {
            Ok(hsm) => hsm,
            Err(e) => {
                return Diagnostics {
                    findings: Vec::new(),
                    host: None,
                    report: Err(e.to_string()),
                };
            }
        };
        let report = match &hsm.host {
            Some(host) => errands::report(&region, &hsm, host),
            None => host_report(&region, &hsm),
        };
        Diagnostics {
            findings: doctor::check_hsm(&region, &hsm),
            host: hsm.host,
            report: report.map_err(|e| e.to_string()),
        }
    }

    fn folder(&self, cluster_id: &str) -> ClusterFolder {
        let region = self.any_folder(cluster_id);
        let entries = fs::read_dir(region.shared_audit()).into_iter().flatten().flatten();
        let mut exports: Vec<_> = entries.filter_map(|entry| export(&entry)).collect();
        exports.sort_by(|a, b| a.name.cmp(&b.name));
        ClusterFolder {
            dir: quoted(region.dir()),
            is_managed_by_up: !clusters::is_made_by_api(&region),
            customer_ca: region.customer_ca().certificate,
            drill: read_json(&region.last_drill()).ok().flatten(),
            exports_dir: quoted(&region.shared_audit()),
            exports,
        }
    }

    fn verify(&self, cluster_id: &str, export: &Path) -> Result<VerifiedRange, String> {
        let report =
            audit::verify_export(&self.any_folder(cluster_id), export).map_err(|e| match e {
                Error::File { file, problem } if file == export => problem,
                other => other.to_string(),
            })?;
        let remarks = report.findings.iter().map(ToString::to_string).collect();
        Ok(VerifiedRange { last: report.last, time: report.signed_ms / 1000, remarks })
    }
}

/// The disk and log of an HSM on this machine.
pub(crate) fn host_report(region: &Region, hsm: &HsmDescription) -> Result<HostReport, Error> {
    let (folder, log) = (region.hsm_folder(hsm), region.hsm_log(hsm));
    let disk = rustix::fs::statvfs(&folder).map_err(Error::file(&folder))?;
    Ok(HostReport {
        disk_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        disk_free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        log_file: quoted(&log),
        log_tail: if log.exists() { tail(&log).map_err(Error::file(&log))? } else { String::new() },
    })
}

struct HsmProbe {
    region: Region,
    hsm_id: String,
    connection: Option<Administration>,
    /// Of the device key that the connection has pinned.
    fingerprint: [u8; 32],
}

impl HsmSampler for HsmProbe {
    fn sample(&mut self) -> Result<HsmSample, SampleError> {
        // Only a new connection shows whether the HSM behind a broken one has stopped.
        self.ask().or_else(|_| self.ask()).map_err(|error| match error {
            Error::NotRunning(_) => SampleError::Stopped,
            _ => SampleError::NoAnswer,
        })
    }
}

impl HsmProbe {
    fn ask(&mut self) -> Result<HsmSample, Error> {
        let mut hsm = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let (status, load) = match hsm.load() {
            // A witness has no load, nor has an HSM that waits to join.
            Err(Error::Refused(_)) => (hsm.status()?, LoadReply::default()),
            answer => answer?,
        };
        self.connection = Some(hsm);
        Ok(HsmSample {
            trouble: trouble::of(&self.region, &status),
            problems: health::of_hsm(&self.region, &status),
            service_problems: health::of_services(&self.region),
            status,
            load,
            fingerprint: self.fingerprint,
        })
    }

    fn connect(&mut self) -> Result<Administration, Error> {
        let hsm = find(&self.region, &self.hsm_id)?;
        self.fingerprint =
            owner::parse_certificate(&self.region.device_certificate(&hsm))?.public_key_sha256();
        Administration::connect(&self.region, &hsm)
    }
}

fn find(region: &Region, hsm_id: &str) -> Result<HsmDescription, Error> {
    let found = region.description()?.hsms.into_iter().find(|hsm| hsm.hsm_id == hsm_id);
    found.ok_or_else(|| Error::Usage(format!("this region has not started {hsm_id}")))
}

/// Only plain files count, so that no link leads out of the folder.
fn export(entry: &fs::DirEntry) -> Option<AuditExport> {
    let name = entry.file_name().into_string().ok().filter(|name| name.ends_with(".audit"))?;
    let file = entry.metadata().ok().filter(fs::Metadata::is_file)?;
    let version = BuildHasherDefault::<DefaultHasher>::new().hash_one((
        file.len(),
        file.ctime(),
        file.ctime_nsec(),
    ));
    Some(AuditExport { name, path: entry.path(), bytes: file.len(), version })
}

/// The last whole lines of a file.
fn tail(path: &Path) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start =
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
    file.take(LOG_TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).split_inclusive('\n').skip(usize::from(start > 0)).collect())
}

fn quoted(path: &Path) -> String {
    env::quoted(&path.display().to_string())
}
