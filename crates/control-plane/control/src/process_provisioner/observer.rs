//! Fetches the HSMs' reports for the control plane, over port 2224.

use crate::{HsmObserver, HsmReadings, HsmReport, LogPage, ProvisionError};
use prost::Message as _;
use strongroom_audit::records::ChangeRecord;
use strongroom_monitoring::DiskSpace;
use strongroom_pki::calendar;
use strongroom_wire::admin::ManagementLogReply;

use super::ProcessProvisioner;
use strongroom_provisioner::certificates::expiry;
use strongroom_provisioner::{Error, Result, driver};

impl ProcessProvisioner {
    fn fetch_report(&self, cluster_id: &str, hsm_id: &str, from: u64) -> Result<HsmReport> {
        let cluster_dir = self.region.cluster(cluster_id);
        let hsms = cluster_dir.description()?.serving();
        let hsm = hsms.iter().find(|hsm| hsm.hsm_id == hsm_id);
        let hsm = hsm.ok_or_else(|| Error::NotRunning(hsm_id.to_owned()))?;
        let driver = driver::of(&cluster_dir, hsm);
        // A silent agent would hold up every poll until its time-out.
        let report = (!self.hosts.is_silent(hsm.host.as_deref())).then(|| driver.report().ok());
        let disk = report.flatten().map(|report| DiskSpace {
            bytes: report.disk_bytes,
            free_bytes: report.disk_free_bytes,
        });
        let mut admin = driver.connect()?;
        let (mut status, load) = admin.load()?;
        // An HSM of 0.1.0 does not report its clock.
        status.time_seconds.get_or_insert_with(calendar::now);
        let certificates = expiry::of_directory(&cluster_dir);
        Ok(HsmReport {
            log: page(admin.management_log(from)?)?,
            readings: HsmReadings { status, load, disk, certificates },
        })
    }
}

impl HsmObserver for ProcessProvisioner {
    fn poll(&self, cluster_id: &str, hsm_id: &str, from: u64) -> Result<HsmReport, ProvisionError> {
        self.fetch_report(cluster_id, hsm_id, from)
            .map_err(|e| ProvisionError::Transient(e.to_string()))
    }
}

fn page(log: ManagementLogReply) -> Result<LogPage> {
    let changes = log.changes.iter().map(|body| ChangeRecord::decode(body.as_slice()));
    let changes = changes.collect::<Result<_, _>>();
    let changes = changes.map_err(|e| strongroom_client::Error::Protocol(e.to_string()))?;
    Ok(LogPage { chain_id: log.chain_id, changes, next: log.next, last: log.last })
}
