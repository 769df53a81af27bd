//! Fetches the HSMs' reports for the control plane, over port 2224.

use prost::Message as _;
use strongroom_audit::records::ChangeRecord;
use strongroom_control::{
    HsmObserver, HsmReadings, HsmReport, LatencyBucket, LogPage, ProvisionError,
};
use strongroom_wire::admin::{LoadReply, ManagementLogReply, StatusReply};

use super::ProcessProvisioner;
use crate::certificates::expiry;
use crate::directory::Region;
use crate::{Error, Result, driver};

impl ProcessProvisioner {
    fn fetch_report(&self, cluster_id: &str, hsm_id: &str, from: u64) -> Result<HsmReport> {
        let region = self.region.cluster(cluster_id);
        let hsms = region.description()?.serving();
        let hsm = hsms.iter().find(|hsm| hsm.hsm_id == hsm_id);
        let hsm = hsm.ok_or_else(|| Error::NotRunning(hsm_id.to_owned()))?;
        let mut hsm = driver::connect(&region, hsm)?;
        let (status, load) = hsm.load()?;
        Ok(HsmReport {
            log: page(hsm.management_log(from)?)?,
            readings: readings(&region, &status, &load),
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

fn readings(region: &Region, status: &StatusReply, load: &LoadReply) -> HsmReadings {
    let latencies = load.latencies.iter().map(|latency| LatencyBucket {
        below_us: latency.below_microseconds,
        count: latency.count,
    });
    HsmReadings {
        connections: status.connections,
        session_objects: load.session_objects,
        token_objects: status.objects,
        users: status.users,
        users_max: load.users_max,
        memory_bytes: status.memory_bytes,
        audit_bytes: load.audit_bytes,
        audit_bytes_max: load.audit_bytes_max,
        cpu_ms: load.cpu_ms,
        requests: load.requests,
        refused: load.refused,
        microseconds: load.microseconds,
        latencies: latencies.collect(),
        key_uses: load.key_uses,
        certificate_seconds_left: expiry::seconds_left(region, status),
    }
}
