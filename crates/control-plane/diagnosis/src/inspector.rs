//! The console's view of clusters: their HSMs over port 2224, their hosts and their directories.

use std::fs::{self};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use strongroom_audit_tools::verify;
use strongroom_console::{
    AuditExport, ClusterDirectory, ClusterFolder, ClusterInspector, HsmDiagnostics, HsmSample,
    HsmSampler, ListedCluster, ListedHsm, SampleError, VerifiedRange,
};
use strongroom_description::HsmDescription;
use strongroom_files::escape::shell_quote;
use strongroom_planner::impairment;
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::directory::{ClusterDir, Region, read_json};
use strongroom_provisioner::{Error, Result, certificates, driver, usage};
use strongroom_wire::admin::{LoadReply, StatusReply};
use strongroom_wire::cure::CureContext;
use strongroom_wire::health::Problem;

use crate::member_cures::unfinished_commands;
use crate::{cures, doctor, health};

/// Shows the console the clusters of this region.
pub struct RegionInspector(pub Region);

impl ClusterInspector for RegionInspector {
    fn probe(&self, cluster_id: &str, hsm_id: &str) -> Box<dyn HsmSampler> {
        Box::new(AdminSampler {
            cluster_dir: self.0.cluster(cluster_id),
            hsm_id: hsm_id.to_owned(),
            connection: None,
            fingerprint: [0; 32],
        })
    }

    fn check_up(&self, cluster_id: &str, hsm_id: &str) -> HsmDiagnostics {
        let region = self.0.cluster(cluster_id);
        let hsm = match find(&region, hsm_id) {
            Ok(hsm) => hsm,
            Err(e) => {
                return HsmDiagnostics {
                    findings: Vec::new(),
                    host: None,
                    report: Err(e.to_string()),
                };
            }
        };
        let report = driver::of(&region, &hsm).report();
        HsmDiagnostics {
            findings: doctor::check_hsm(&region, &hsm),
            host: hsm.host,
            report: report.map_err(|e| e.to_string()),
        }
    }

    fn folder(&self, cluster_id: &str) -> ClusterFolder {
        let region = self.0.cluster(cluster_id);
        let entries = fs::read_dir(region.shared_audit()).into_iter().flatten().flatten();
        let mut exports: Vec<_> = entries.filter_map(|entry| export(&entry)).collect();
        exports.sort_by(|a, b| a.name.cmp(&b.name));
        ClusterFolder {
            cures: with_dir(region.cure_context()),
            customer_ca: region.customer_ca().certificate,
            drill: read_json(&region.last_drill()).ok().flatten(),
            exports_dir: quoted(&region.shared_audit()),
            exports,
        }
    }

    fn verify(&self, cluster_id: &str, export: &Path) -> Result<VerifiedRange, String> {
        let report =
            verify::verify_export(&self.0.cluster(cluster_id), export).map_err(|e| match e {
                Error::File { file, problem } if file == export => problem,
                other => other.to_string(),
            })?;
        let remarks = report.findings.iter().map(ToString::to_string).collect();
        Ok(VerifiedRange { last: report.last, time: report.signed_ms / 1000, remarks })
    }
}

impl ClusterDirectory for RegionInspector {
    fn cluster(&self) -> Result<ListedCluster, String> {
        let description = self.0.description().map_err(|e| e.to_string())?;
        let listed = |hsm: HsmDescription| ListedHsm {
            address: hsm
                .location()
                .map_or_else(|| hsm.address.to_string(), |server| server.name.clone()),
            is_leaving: hsm.leaving.is_some(),
            id: hsm.hsm_id,
            zone: hsm.zone,
        };
        let hsms = description.hsms.into_iter().map(listed).collect();
        Ok(ListedCluster { id: description.cluster_id, fips: description.fips, hsms })
    }
}

struct AdminSampler {
    cluster_dir: ClusterDir,
    hsm_id: String,
    connection: Option<AdminClient>,
    /// Of the device key that the connection has pinned.
    fingerprint: [u8; 32],
}

impl HsmSampler for AdminSampler {
    fn sample(&mut self) -> Result<HsmSample, SampleError> {
        // Only a new connection shows whether the HSM behind a broken one has stopped.
        self.try_sample().or_else(|_| self.try_sample()).map_err(|error| match error {
            Error::NotRunning(_) => SampleError::Stopped,
            _ => SampleError::NoAnswer,
        })
    }
}

impl AdminSampler {
    fn try_sample(&mut self) -> Result<HsmSample> {
        let mut hsm = self.connection.take().map_or_else(|| self.connect(), Ok)?;
        let (status, load) = match hsm.load() {
            // A witness has no load, nor has an HSM that waits to join.
            Err(Error::Refused(..)) => (hsm.status()?, LoadReply::default()),
            answer => answer?,
        };
        self.connection = Some(hsm);
        let (dir, context) =
            (&self.cluster_dir, with_dir(cures::context(&self.cluster_dir, Some(&status))));
        let print = |problems: &[Problem]| problems.iter().map(|it| it.printed(&context)).collect();
        let of_services = [
            health::of_services(dir),
            health::of_server_gateways(&status),
            cluster_problems(dir, &status),
        ];
        Ok(HsmSample {
            trouble: impairment(&status).map(|it| it.printed(&context).message),
            problems: print(&health::of_hsm(dir, &status)),
            service_problems: print(&of_services.concat()),
            status,
            load,
            fingerprint: self.fingerprint,
        })
    }

    fn connect(&mut self) -> Result<AdminClient> {
        let hsm = find(&self.cluster_dir, &self.hsm_id)?;
        // Only the page of approvals shows it. Servers have no such page, and their certificate need not be here.
        if hsm.server.is_none() {
            let certificate =
                certificates::parse_certificate(&self.cluster_dir.device_certificate(&hsm))?;
            self.fingerprint = certificate.public_key_sha256();
        }
        driver::connect(&self.cluster_dir, &hsm)
    }
}

/// The problems of the whole cluster that its leader's status shows.
fn cluster_problems(cluster_dir: &ClusterDir, status: &StatusReply) -> Vec<Problem> {
    if status.leader != status.hsm_id {
        return Vec::new();
    }
    let mut problems = unfinished_commands(cluster_dir, status);
    problems.extend(health::of_credentials(status));
    problems.extend(health::of_backup_key(cluster_dir));
    problems
}

/// The console's reader may have another default directory.
fn with_dir(context: CureContext) -> CureContext {
    CureContext { names_dir: true, ..context }
}

fn find(cluster_dir: &ClusterDir, hsm_id: &str) -> Result<HsmDescription> {
    let found = cluster_dir.description()?.hsms.into_iter().find(|hsm| hsm.hsm_id == hsm_id);
    found.ok_or_else(|| usage!("this region has not started {hsm_id}"))
}

/// Only plain files count, so that no link leads out of the directory.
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

fn quoted(path: &Path) -> String {
    shell_quote(&path.display().to_string())
}
