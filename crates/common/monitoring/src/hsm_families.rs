//! The one table of the metrics that servers and the control plane export for an HSM.

use std::collections::BTreeMap;

use strongroom_pki::Certificate;
use strongroom_wire::admin::{HsmState, LoadReply, StatusReply};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::usage::{Resource, ResourceUsage};

use self::MetricSource::{Labelled, Load, Microseconds, Sample, Status};

/// Everything that is known about one HSM. A metric whose source is missing is left out.
#[derive(Clone, Copy, Debug, Default)]
pub struct HsmMetricsInput<'a> {
    /// `cluster-…`
    pub cluster_id: &'a str,
    /// `hsm-…`
    pub hsm_id: &'a str,
    /// Its status; `None` if it does not respond.
    pub status: Option<&'a StatusReply>,
    /// Its load.
    pub load: Option<&'a LoadReply>,
    /// The file system with its data.
    pub disk: Option<DiskSpace>,
    /// When its cluster's newest backup was made, in seconds since 1970; `None` if there is none.
    pub last_backup_seconds: Option<u64>,
    /// Further certificates: each one's name, and its expiry in seconds since 1970. The cluster's certificate and the
    /// mTLS trust anchors come from the status.
    pub certificates: &'a [(&'a str, u64)],
}

/// The size of a file system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// All of it.
    pub bytes: u64,
    /// What the HSM can still use.
    pub free_bytes: u64,
}

/// A metric, with any number of series for each HSM.
pub struct MetricFamily {
    /// Without the prefix `strongroom_hsm_`.
    pub name: &'static str,
    /// Its description.
    pub help: &'static str,
    source: MetricSource,
}

/// One value of a family.
pub struct Series<'a> {
    /// The name and value of a label beside the cluster's and the HSM's id.
    pub label: Option<(&'static str, &'a str)>,
    /// Its value.
    pub value: f64,
}

/// Where a family's values come from.
enum MetricSource {
    Status(fn(&StatusReply) -> u64),
    /// Exported in seconds.
    Microseconds(fn(&StatusReply) -> Option<u64>),
    Load(fn(&LoadReply) -> f64),
    Sample(fn(&HsmMetricsInput<'_>) -> Option<u64>),
    /// One series for each value of the named label.
    Labelled(&'static str, for<'a> fn(&HsmMetricsInput<'a>) -> BTreeMap<&'a str, u64>),
}

impl MetricFamily {
    /// Whether it counts from the HSM's start. All others are gauges.
    pub fn is_counter(&self) -> bool {
        self.name.ends_with("_total")
    }

    /// Its series for one HSM.
    pub fn series<'a>(&self, sample: &HsmMetricsInput<'a>) -> Vec<Series<'a>> {
        let value = match self.source {
            Status(value) => sample.status.map(|status| value(status) as f64),
            Microseconds(value) => sample.status.and_then(value).map(|value| value as f64 / 1e6),
            Load(value) => sample.load.map(value),
            Sample(value) => value(sample).map(|value| value as f64),
            Labelled(name, values) => {
                let series = |(label, value): (&'a str, u64)| Series {
                    label: Some((name, label)),
                    value: value as f64,
                };
                return values(sample).into_iter().map(series).collect();
            }
        };
        value.map(|value| Series { label: None, value }).into_iter().collect()
    }
}

/// Bounds of the latencies' histogram: powers of two, in microseconds, as the HSM's own buckets have them.
pub const BOUNDS: std::ops::RangeInclusive<u32> = 4..=24;

/// Ten times the longest silence of a running member.
const UNREACHABLE_MS: u64 = 10_000;

/// All metrics of an HSM but its histogram.
pub const FAMILIES: &[MetricFamily] = &[
    family("up", "1 if the HSM responds, else 0.", Sample(|it| Some(it.status.is_some().into()))),
    family("serving", "1 if the HSM accepts clients, else 0.", Status(|it| is_serving(it).into())),
    family(
        "cluster_active",
        "1 if the cluster has an owner and an admin, else 0.",
        Status(|it| (it.phase() == ClusterPhase::Active).into()),
    ),
    family(
        "replica_mismatch",
        "Whether its state differs from other members', and no majority confirms it.",
        Status(|it| it.problems_of(ProblemKind::ReplicaMismatch).next().is_some().into()),
    ),
    family(
        "has_majority",
        "1 if the HSM is in touch with a majority, which changes need, else 0.",
        Status(|it| has_majority(it).into()),
    ),
    family(
        "has_leader",
        "1 if the HSM is in touch with a leader or is one, else 0.",
        Status(|it| (has_majority(it) && !it.leader.is_empty()).into()),
    ),
    family("is_leader", "1 if the HSM leads a majority, else 0.", Status(|it| leads(it).into())),
    family("term", "The Raft term, which rises with each election.", Status(|it| it.term)),
    family(
        "applied_index",
        "The last log entry that the HSM has applied.",
        Status(|it| it.applied),
    ),
    family("members", "Members of the cluster.", Status(|it| it.members.len() as u64)),
    family(
        "members_unreachable",
        "Members that have not answered for 10 s. Only the leader reports it.",
        Sample(|it| it.status.filter(|it| leads(it)).map(unreachable_members)),
    ),
    family(
        "member_lag_entries",
        "Log entries that a member lacks. Only the leader reports it.",
        Labelled("member_id", lags),
    ),
    family(
        "cluster_key_unsigned",
        "1 if the cluster has a new key that waits for the owner's signature, else 0.",
        Status(|it| it.problems_of(ProblemKind::ClusterKeyUnsigned).next().is_some().into()),
    ),
    family(
        "last_backup_timestamp_seconds",
        "When the newest backup was made, in seconds since 1970; 0 if there is none.",
        Sample(|it| Some(it.last_backup_seconds.unwrap_or(0))),
    ),
    family(
        "last_backup_age_seconds",
        "Age of the newest backup, if there is one.",
        Sample(|it| Some(it.status?.time_seconds?.saturating_sub(it.last_backup_seconds?))),
    ),
    family("disk_bytes", "Size of the HSM's file system.", Sample(|it| Some(it.disk?.bytes))),
    family(
        "disk_free_bytes",
        "Free space of the HSM's file system.",
        Sample(|it| Some(it.disk?.free_bytes)),
    ),
    family(
        "disk_write_seconds",
        "Median time of the HSM's last writes, or the time of a write that hangs.",
        Microseconds(|it| it.disk_write_microseconds),
    ),
    family("audit_log_bytes", "Bytes of the audit log.", Load(|it| it.audit_bytes as f64)),
    family(
        "audit_log_bytes_max",
        "Capacity of the audit log in bytes.",
        Load(|it| it.audit_bytes_max as f64),
    ),
    family("users", "Users of the cluster.", Status(|it| it.users)),
    family("users_max", "Maximum number of users in the cluster.", Load(|it| it.users_max as f64)),
    family(
        "locked_users",
        "Users that failed logins have locked.",
        Load(|it| it.locked_users as f64),
    ),
    family(
        "certificate_seconds_left",
        "Seconds until the first certificate expires.",
        Sample(|it| seconds_left(it.status?, it.certificates)),
    ),
    family(
        "certificate_expiry_timestamp_seconds",
        "When a certificate expires, in seconds since 1970.",
        Labelled("certificate", |it| expiries(it.status, it.certificates)),
    ),
    family("connections", "Open connections of clients.", Status(|it| it.connections)),
    family("session_objects", "Session objects.", Load(|it| it.session_objects as f64)),
    family("token_objects", "Token objects of the cluster.", Status(|it| it.objects)),
    family("deleted_keys", "Deleted keys that can still come back.", Status(|it| it.deleted_keys)),
    family(
        "deleted_keys_displaced_total",
        "Deleted keys destroyed early, because their owner had too many.",
        Status(|it| it.displaced_keys),
    ),
    family(
        "quorum_requests_waiting",
        "Quorum requests that lack approvals.",
        Status(|it| it.waiting_requests),
    ),
    family(
        "limit_used",
        "The use of a resource that users share.",
        Labelled("resource", |it| usage(it, |usage| usage.used)),
    ),
    family("limit_max", "Its limit.", Labelled("resource", |it| usage(it, |usage| usage.limit))),
    family(
        "limit_refusals_total",
        "Requests refused or delayed for a holder's share of it.",
        Labelled("resource", |it| usage(it, |usage| usage.refusals)),
    ),
    family("memory_bytes", "Memory of the HSM's process in RAM.", Status(|it| it.memory_bytes)),
    family("cpu_seconds_total", "Processor time.", Load(|it| it.cpu_ms as f64 / 1e3)),
    family("requests_total", "Requests handled.", Load(|it| it.requests as f64)),
    family("request_errors_total", "Requests that failed.", Load(|it| it.refused as f64)),
    family("key_uses_total", "Operations that used a key.", Load(|it| it.key_uses as f64)),
];

const fn family(name: &'static str, help: &'static str, source: MetricSource) -> MetricFamily {
    MetricFamily { name, help, source }
}

/// Seconds until the first certificate expires, by the HSM's clock; 0 afterwards, and `None` if there is none.
pub fn seconds_left(status: &StatusReply, further: &[(&str, u64)]) -> Option<u64> {
    let first = expiries(Some(status), further).into_values().min()?;
    Some(first.saturating_sub(status.time_seconds?))
}

/// Of several certificates with one name the earliest counts: a series must be unique.
fn expiries<'a>(
    status: Option<&StatusReply>,
    further: &[(&'a str, u64)],
) -> BTreeMap<&'a str, u64> {
    let of_status = status.into_iter().flat_map(|status| {
        let anchors = status.trust_anchors.iter().map(|der| ("mtls-trust-anchor", der));
        anchors.chain([("cluster", &status.cluster_certificate)])
    });
    let of_status = of_status
        .filter_map(|(name, der)| Some((name, Certificate::from_der(der).ok()?.expires())));
    let mut earliest = BTreeMap::new();
    for (name, expires) in further.iter().copied().chain(of_status) {
        let known = earliest.entry(name).or_insert(expires);
        *known = expires.min(*known);
    }
    earliest
}

/// Whether an HSM accepts clients, and uses keys for them.
pub fn is_serving(status: &StatusReply) -> bool {
    matches!(status.state(), HsmState::Serving | HsmState::CutOff)
        && status.phase() != ClusterPhase::Uninitialized
        && status.older_by.is_none()
        && status.ahead_by == 0
        && !status.is_copy
        && !status.problems.iter().any(Problem::is_outage)
}

fn has_majority(status: &StatusReply) -> bool {
    matches!(status.state(), HsmState::Serving | HsmState::CatchingUp) && status.cut_off_ms == 0
}

/// A leader that is cut off does not know that it has been replaced.
fn leads(status: &StatusReply) -> bool {
    has_majority(status) && status.leader == status.hsm_id
}

fn unreachable_members(leader: &StatusReply) -> u64 {
    let others = leader.members.iter().filter(|member| member.hsm_id != leader.hsm_id);
    others.filter(|member| member.last_contact_ms.is_none_or(|ms| ms >= UNREACHABLE_MS)).count()
        as u64
}

fn lags<'a>(sample: &HsmMetricsInput<'a>) -> BTreeMap<&'a str, u64> {
    let members = sample.status.filter(|it| leads(it)).into_iter().flat_map(|it| &it.members);
    members.filter_map(|member| Some((member.hsm_id.as_str(), member.lag?))).collect()
}

fn usage<'a>(
    sample: &HsmMetricsInput<'a>,
    figure: fn(&ResourceUsage) -> u64,
) -> BTreeMap<&'a str, u64> {
    let all = sample.status.into_iter().flat_map(|status| &status.usage);
    all.filter_map(|it| Some((Resource::try_from(it.resource).ok()?.name(), figure(it)))).collect()
}
