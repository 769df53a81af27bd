//! The HSMs' metrics in Prometheus's text format.

use crate::hsm_families::{BOUNDS, FAMILIES, HsmMetricsInput};
use crate::{MetricType, PrometheusText};

const HISTOGRAM: &str = "strongroom_hsm_request_duration_seconds";

/// The metrics of some HSMs, in Prometheus's text format. It reads no clock: ages follow each HSM's own.
#[must_use]
pub fn hsm_metrics(samples: &[HsmMetricsInput<'_>]) -> String {
    let mut text = PrometheusText::default();
    for family in FAMILIES {
        let metric_type = if family.is_counter() { MetricType::Counter } else { MetricType::Gauge };
        text.family(&format!("strongroom_hsm_{}", family.name), metric_type, family.help);
        for sample in samples {
            for series in family.series(sample) {
                text.sample(&[&labels(sample)[..], series.label.as_slice()].concat(), series.value);
            }
        }
    }
    text.family(HISTOGRAM, MetricType::Histogram, "How long requests took in the HSM.");
    for sample in samples {
        let Some(load) = sample.load else { continue };
        let count_up_to = |bound: u64| -> u64 {
            let below = load.latencies.iter().filter(|latency| latency.below_microseconds <= bound);
            below.map(|latency| latency.count).sum()
        };
        let buckets = BOUNDS
            .map(|power| 1_u64 << power)
            .map(|bound| (bound as f64 / 1e6, count_up_to(bound)));
        text.histogram(
            &labels(sample),
            buckets,
            load.microseconds as f64 / 1e6,
            count_up_to(u64::MAX),
        );
    }
    text.finish()
}

fn labels<'a>(sample: &HsmMetricsInput<'a>) -> [(&'a str, &'a str); 2] {
    [("cluster_id", sample.cluster_id), ("hsm_id", sample.hsm_id)]
}

#[cfg(test)]
mod tests {
    use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
    use strongroom_wire::health::{Problem, ProblemKind, Severity};
    use strongroom_wire::message::ClusterPhase;

    use super::*;

    fn leader() -> StatusReply {
        let member = |id: &str, lag, last_contact_ms| MemberStatus {
            hsm_id: id.to_owned(),
            lag: Some(lag),
            last_contact_ms,
            ..MemberStatus::default()
        };
        StatusReply {
            hsm_id: "a".to_owned(),
            leader: "a".to_owned(),
            phase: ClusterPhase::Active.into(),
            time_seconds: Some(1_000),
            members: vec![
                member("a", 0, None),
                member("b", 2, Some(50)),
                member("c", 70, Some(10_000)),
            ],
            ..StatusReply::default()
        }
    }

    fn sample(status: Option<&StatusReply>) -> HsmMetricsInput<'_> {
        HsmMetricsInput { cluster_id: "k", hsm_id: "a", status, ..HsmMetricsInput::default() }
    }

    /// The value of a series; `more` are its labels after the HSM's id.
    fn value(sample: HsmMetricsInput<'_>, name: &str, more: &str) -> Option<u64> {
        let series = format!("strongroom_hsm_{name}{{cluster_id=\"k\",hsm_id=\"a\"{more}}} ");
        hsm_metrics(&[sample]).lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
    }

    #[test]
    fn only_a_leader_with_a_majority_reports_its_members() {
        let names = ["up", "has_majority", "has_leader", "is_leader", "members_unreachable"];
        let values = |status| names.map(|name| value(sample(status), name, ""));
        let leader = leader();
        assert_eq!(values(Some(&leader)), [Some(1); 5]);
        assert_eq!(
            value(sample(Some(&leader)), "member_lag_entries", ",member_id=\"c\""),
            Some(70)
        );
        let follower = StatusReply { leader: "b".to_owned(), ..leader.clone() };
        assert_eq!(values(Some(&follower)), [Some(1), Some(1), Some(1), Some(0), None]);
        let cut_off =
            StatusReply { state: HsmState::CutOff.into(), cut_off_ms: 1_500, ..leader.clone() };
        let waiting = StatusReply { state: HsmState::Waiting.into(), ..StatusReply::default() };
        for status in [&cut_off, &waiting] {
            assert_eq!(values(Some(status)), [Some(1), Some(0), Some(0), Some(0), None]);
        }
        assert_eq!(values(None), [Some(0), None, None, None, None]);
    }

    #[test]
    fn an_outage_is_not_serving() {
        let full = StatusReply {
            problems: vec![
                Problem::new(ProblemKind::AuditLogFull, "").with_severity(Severity::Outage),
            ],
            ..leader()
        };
        assert_eq!(value(sample(Some(&leader())), "serving", ""), Some(1));
        assert_eq!(value(sample(Some(&full)), "serving", ""), Some(0));
    }

    #[test]
    fn a_missing_backup_has_time_zero_and_no_age() {
        let status = leader();
        let values = |last_backup_seconds| {
            let sample = HsmMetricsInput { last_backup_seconds, ..sample(Some(&status)) };
            ["last_backup_timestamp_seconds", "last_backup_age_seconds"]
                .map(|name| value(sample, name, ""))
        };
        assert_eq!(values(Some(400)), [Some(400), Some(600)]);
        assert_eq!(values(None), [Some(0), None]);
    }

    #[test]
    fn certificates_of_one_name_are_one_series_with_an_escaped_label() {
        let status = leader();
        let certificates = &[("a\"b", 5_000), ("a\"b", 3_000), ("c", 4_000)];
        let sample = HsmMetricsInput { certificates, ..sample(Some(&status)) };
        let name = "certificate_expiry_timestamp_seconds";
        assert_eq!(value(sample, name, r#",certificate="a\"b""#), Some(3_000));
        assert_eq!(hsm_metrics(&[sample]).matches("certificate=").count(), 2);
        assert_eq!(value(sample, "certificate_seconds_left", ""), Some(2_000));
    }
}
