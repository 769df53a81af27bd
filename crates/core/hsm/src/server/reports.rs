//! The HSM's reports to its provisioner: management records and load. It sees no use of a key.

use prost::Message as _;
use strongroom_store::audit::{ChangeRecord, DESTROYED_KEYS_MAX, RecordKind};
use strongroom_vault::Replicator as _;
use strongroom_wire::admin::{LoadReply, ManagementLogReply};
use strongroom_wire::limits::PAGE_BYTES_MAX;
use strongroom_wire::refusal::RefusalKind;

use crate::hsm::Member;
use crate::server::metrics;
use crate::server::refusal::{AdminRefusal, AdminResult};

/// The management records among the next ones of the audit log.
pub(crate) fn management_log(member: &Member, from: u64) -> AdminResult<ManagementLogReply> {
    let extent = member.node.audit_extent();
    let first = extent.before.sequence.saturating_add(1);
    let from = from.max(first);
    let records = member
        .node
        .audit_records(from, PAGE_BYTES_MAX)
        .map_err(|e| AdminRefusal::new(RefusalKind::Storage, e))?;
    let next = records.last().map_or(from, |record| record.sequence.saturating_add(1));
    let changes = records
        .into_iter()
        .filter(|record| matches!(record.kind, RecordKind::Change | RecordKind::Event))
        .filter_map(|record| ChangeRecord::decode(record.body.as_slice()).ok())
        .filter(|change| change.management.is_some())
        .map(|mut change| {
            // Versions up to 0.3.0 wrote any number into one record. The provisioner does not use them.
            change.destroyed.truncate(DESTROYED_KEYS_MAX);
            change.encode_to_vec()
        });
    Ok(ManagementLogReply {
        chain_id: extent.chain_id.to_vec(),
        changes: changes.collect(),
        next,
        last: extent.end.sequence,
    })
}

/// The HSM's load.
pub(crate) fn load(member: &Member) -> AdminResult<LoadReply> {
    let service = member.service.as_ref().ok_or_else(|| {
        AdminRefusal::invalid("this HSM is a witness, so it has no client load to report")
    })?;
    let done = metrics::sum();
    let locked_users = member.node.state().read().users().filter(|user| user.is_locked()).count();
    Ok(LoadReply {
        locked_users: locked_users as u64,
        cpu_ms: cpu_ms().unwrap_or(0),
        requests: done.requests,
        refused: done.refused,
        microseconds: done.microseconds,
        latencies: done.latencies(),
        key_uses: service.engine.key_uses(),
        session_objects: service.engine.session_objects(),
        users_max: member.node.state().read().users_max() as u64,
        audit_bytes: member.node.audit_extent().bytes,
        audit_bytes_max: service.audit.bytes_max(),
    })
}

/// Processor time of this process.
fn cpu_ms() -> Option<u64> {
    let ticks = cpu_ticks(&std::fs::read_to_string("/proc/self/stat").ok()?)?;
    ticks.checked_mul(1000)?.checked_div(rustix::param::clock_ticks_per_second())
}

/// proc(5): behind the name, which may hold anything, the 12th and 13th fields are the user and system time, in ticks.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_ascii_whitespace().skip(11).map(str::parse::<u64>);
    times.next()?.ok()?.checked_add(times.next()?.ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_processors_time_is_read_behind_the_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 9 0 1000 1 1 1";
        assert_eq!(cpu_ticks(stat), Some(300));
        assert_eq!(cpu_ticks(""), None);
        assert!(cpu_ms().is_some());
    }
}
