//! A cluster's health, from its HSMs' samples: who leads, who lags, and what one more failure would stop.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use strongroom_wire::cure::CureContext;
use strongroom_wire::health::{Problem, Severity};
use strongroom_wire::message::{JoinPolicy, MemberRole};

use crate::inspector::{ClusterFolder, HsmSample, SampleError, StatusLevel};
use crate::model::{Cluster, Hsm};
use crate::monitor::{HsmMonitor, HsmReading, RateHistory};
use crate::view::text::counted;

/// A member is alive if the leader has heard it this recently, even if the control plane can't reach it.
const LAST_CONTACT_MS: u64 = 1000;

/// A cluster's HSMs, and its witness if it has one.
pub(crate) struct ClusterView {
    pub(crate) nodes: Vec<NodeView>,
    /// The leader's sample, or else that of the HSM with the most of the log.
    best: Option<Arc<HsmSample>>,
}

/// One HSM from three sides.
pub(crate) struct NodeView {
    /// The API's view.
    pub(crate) hsm: Hsm,
    /// Its own view.
    pub(crate) reading: HsmReading,
    /// The cluster's view.
    pub(crate) member: Option<MemberStatus>,
}

/// The answer to "is it well?".
pub(crate) struct HealthSummary {
    pub(crate) tone: StatusLevel,
    pub(crate) headline: String,
    pub(crate) detail: String,
}

impl ClusterView {
    pub(crate) fn of(cluster: &Cluster, monitor: &HsmMonitor) -> Self {
        let mut hsms = cluster.hsms.clone();
        let mut readings = monitor.read(&cluster.id, hsms.iter().map(|hsm| &hsm.id));
        let samples = readings.iter().filter_map(|reading| reading.sample.as_ref().ok());
        let best = samples
            .max_by_key(|it| (leads(&it.status), it.status.term, it.status.applied))
            .cloned();
        let members = best.as_ref().map_or(&[][..], |best| &best.status.members);
        // The API lists neither witnesses nor HSMs that were started by hand, but their votes count.
        let unlisted =
            members.iter().filter(|member| cluster.hsms.iter().all(|hsm| hsm.id != member.hsm_id));
        readings.extend(monitor.read(&cluster.id, unlisted.clone().map(|member| &member.hsm_id)));
        hsms.extend(unlisted.map(|member| Hsm {
            id: member.hsm_id.clone(),
            zone: member.zone.clone(),
            address: member.address.clone(),
            ..Hsm::default()
        }));
        let node = |(hsm, reading): (Hsm, HsmReading)| {
            let member = members.iter().find(|member| member.hsm_id == hsm.id).cloned();
            NodeView { hsm, reading, member }
        };
        Self { nodes: hsms.into_iter().zip(readings).map(node).collect(), best }
    }

    /// The best-informed HSM's view of the cluster.
    pub(crate) fn status(&self) -> Option<&StatusReply> {
        self.best.as_ref().map(|best| &best.status)
    }

    pub(crate) fn samples(&self) -> impl Iterator<Item = &HsmSample> {
        self.nodes.iter().filter_map(NodeView::sample)
    }

    /// The rates of all HSMs together.
    pub(crate) fn history(&self) -> RateHistory {
        let mut sum = RateHistory::new();
        for (second, rates) in self.nodes.iter().flat_map(|node| &node.reading.history) {
            *sum.entry(*second).or_default() += *rates;
        }
        sum
    }

    /// The HSMs' warnings, each once.
    pub(crate) fn warnings(&self) -> BTreeSet<&String> {
        self.problems().map(|problem| &problem.message).collect()
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.samples().flat_map(|sample| sample.problems.iter().chain(&sample.service_problems))
    }

    /// The HSMs that run, but are not members yet.
    pub(crate) fn newcomers(&self) -> impl Iterator<Item = &HsmSample> {
        self.samples().filter(|sample| sample.status.state() == HsmState::Waiting)
    }

    pub(crate) fn awaits_approval(&self) -> bool {
        self.status().is_some_and(|status| {
            let owner_decides =
                status.join_policy.is_some_and(|rule| rule.policy() == JoinPolicy::Owner);
            !status.waiting.is_empty() || owner_decides && self.newcomers().next().is_some()
        })
    }

    /// The folder's, with what the HSMs know of appliances.
    pub(crate) fn cure_context(&self, folder: &ClusterFolder) -> CureContext {
        let standing = self.status().and_then(StatusReply::appliance_standing);
        let mut context = folder.cures.clone();
        context.takes_appliances_only |= standing.is_some_and(|it| it.ordinary.is_empty());
        context
    }

    pub(crate) fn has_majority(&self) -> bool {
        let voters = || self.nodes.iter().filter(|node| node.is_voter());
        2 * voters().filter(|node| node.votes()).count() > voters().count()
    }

    /// How long HSMs without a majority use keys.
    fn cut_off_period(&self) -> String {
        match self.status().and_then(|it| it.cut_off_seconds) {
            Some(u64::MAX) => "without a limit".to_owned(),
            Some(seconds) => format!("for {} min, by the cut-off policy", seconds.div_ceil(60)),
            None => "for as long as the cut-off policy allows".to_owned(),
        }
    }

    pub(crate) fn summary(&self) -> HealthSummary {
        let count =
            |test: fn(&NodeView) -> bool| self.nodes.iter().filter(|node| test(node)).count();
        let (voters, votes, serving) =
            (count(NodeView::is_voter), count(NodeView::votes), count(NodeView::serves));
        let needed = voters / 2 + 1;
        let vote_count = format!(
            "A change to keys or users needs {needed} of {voters} votes; {votes} available."
        );
        let summary = |tone, headline: &str, detail: &str| HealthSummary {
            tone,
            headline: headline.to_owned(),
            detail: detail.to_owned(),
        };
        let warning =
            |headline: &str, detail: &str| summary(StatusLevel::Warning, headline, detail);
        if self.nodes.iter().all(|node| node.is_joining() && node.member.is_none()) {
            let detail = "Programs can use this cluster once it has an HSM.";
            return summary(StatusLevel::Neutral, "No HSM runs yet", detail);
        }
        if serving == 0 {
            let detail = "The console cannot reach any HSM that can use keys.";
            return summary(StatusLevel::Bad, "No HSM is available", detail);
        }
        if votes < needed {
            let detail = format!(
                "{vote_count} Existing keys work for as long as the cut-off policy allows."
            );
            return summary(StatusLevel::Bad, "Changes have stopped", &detail);
        }
        if !self.nodes.iter().any(NodeView::leads) {
            return warning(
                "Changes are waiting for a leader",
                "The HSMs are electing a leader. Existing keys still work.",
            );
        }
        match (votes - needed).min(serving - 1) {
            0 if serving == 1 => warning(
                "Everything stops if one HSM fails",
                "Only one HSM serves the keys. Run three to survive a failure.",
            ),
            0 => warning(
                "Changes stop if one more HSM fails",
                &format!("{vote_count} Existing keys would then work {}.", self.cut_off_period()),
            ),
            spare => {
                let vote_count = match self.zone_with_more_votes_than(votes - needed) {
                    Some(zone) => format!("{vote_count} Changes stop if all of zone {zone} fails."),
                    None => vote_count,
                };
                let margin =
                    format!("{} can fail, and nothing stops", counted(spare as u64, "HSM"));
                match count(|node| {
                    matches!(node.condition().0, StatusLevel::Bad | StatusLevel::Warning)
                }) {
                    0 if self.problems().any(|problem| problem.severity() > Severity::Notice) => {
                        warning("Check the warnings", &format!("{margin}. {vote_count}"))
                    }
                    0 => summary(StatusLevel::Good, &format!("Healthy: {margin}"), &vote_count),
                    unhealthy => warning(
                        &format!("Check {}", counted(unhealthy as u64, "HSM")),
                        &format!("Another {margin}. {vote_count}"),
                    ),
                }
            }
        }
    }

    fn zone_with_more_votes_than(&self, spare: usize) -> Option<&str> {
        let zones =
            || self.nodes.iter().filter(|node| node.votes()).map(|node| node.hsm.zone.as_str());
        zones()
            .find(|zone| !zone.is_empty() && zones().filter(|other| other == zone).count() > spare)
    }
}

impl NodeView {
    pub(crate) fn sample(&self) -> Option<&HsmSample> {
        self.reading.sample.as_deref().ok()
    }

    pub(crate) fn leads(&self) -> bool {
        self.sample().is_some_and(|sample| leads(&sample.status))
    }

    pub(crate) fn role(&self) -> &'static str {
        match &self.member {
            _ if self.leads() => "Leader",
            Some(member) if member.witness => "Witness",
            Some(_) if self.is_voter() => "Voter",
            Some(_) => "Learner",
            None => "No role",
        }
    }

    /// How many log entries it lacks. Only a leader knows.
    pub(crate) fn lag(&self) -> Option<u64> {
        if self.leads() { Some(0) } else { self.member.as_ref()?.lag }
    }

    pub(crate) fn condition(&self) -> (StatusLevel, &'static str) {
        match &self.reading.sample {
            _ if self.hsm.state == "DELETE_IN_PROGRESS" => (StatusLevel::Neutral, "Leaving"),
            Err(_) if self.is_joining() => (StatusLevel::Neutral, "Starting"),
            Err(_) if self.is_reached_by_leader() => {
                (StatusLevel::Warning, "Reachable only by its peers")
            }
            Err(SampleError::Stopped) => (StatusLevel::Bad, "Down"),
            Err(SampleError::NoAnswer) => (StatusLevel::Bad, "No answer"),
            Ok(sample) if sample.status.disk_full => (StatusLevel::Bad, "Disk full"),
            Ok(sample) if sample.problems.iter().any(Problem::is_outage) => {
                (StatusLevel::Bad, "Cannot use keys")
            }
            Ok(sample) if sample.trouble.is_some() => (StatusLevel::Bad, "Needs repair"),
            Ok(sample) => match sample.status.state() {
                HsmState::Serving if sample.status.witness => (StatusLevel::Good, "Voting"),
                HsmState::Serving => (StatusLevel::Good, "Serving"),
                HsmState::Waiting => (StatusLevel::Neutral, "Waiting to join"),
                HsmState::CatchingUp => (StatusLevel::Warning, "Catching up"),
                HsmState::CutOff => (StatusLevel::Warning, "Cut off"),
                HsmState::Retired => (StatusLevel::Bad, "Retired"),
            },
        }
    }

    fn is_joining(&self) -> bool {
        self.hsm.state == "CREATE_IN_PROGRESS"
    }

    fn is_voter(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.role() != MemberRole::Learner)
    }

    fn is_reached_by_leader(&self) -> bool {
        let contact_ms = self.member.as_ref().and_then(|member| member.last_contact_ms);
        matches!(self.reading.sample, Err(SampleError::NoAnswer))
            && contact_ms.is_some_and(|ms| ms < LAST_CONTACT_MS)
    }

    fn votes(&self) -> bool {
        let can_vote = |sample: &HsmSample| {
            sample.trouble.is_none()
                && matches!(sample.status.state(), HsmState::Serving | HsmState::CatchingUp)
        };
        self.is_voter() && (self.is_reached_by_leader() || self.sample().is_some_and(can_vote))
    }

    fn serves(&self) -> bool {
        let uses_keys = |sample: &HsmSample| {
            (sample.trouble.is_none() || sample.status.disk_full)
                && !sample.problems.iter().any(Problem::is_outage)
                && matches!(sample.status.state(), HsmState::Serving | HsmState::CutOff)
        };
        let has_keys = self.member.as_ref().is_some_and(|member| !member.witness);
        has_keys && (self.is_reached_by_leader() || self.sample().is_some_and(uses_keys))
    }
}

fn leads(status: &StatusReply) -> bool {
    status.role() == MemberRole::Leader && status.cut_off_ms == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `L` leads, `v` votes, `l` learns, `w` is a witness. Of voters, `x` is down, `f` has a full disk, and only the leader hears `h`.
    fn node(letter: char) -> NodeView {
        let role = match letter {
            'L' => MemberRole::Leader,
            'l' => MemberRole::Learner,
            _ => MemberRole::Voter,
        } as i32;
        let status = StatusReply { role, disk_full: letter == 'f', ..StatusReply::default() };
        let sample = match letter {
            'x' => Err(SampleError::Stopped),
            'h' => Err(SampleError::NoAnswer),
            _ => Ok(Arc::new(HsmSample {
                trouble: status.disk_full.then(String::new),
                status,
                ..HsmSample::default()
            })),
        };
        let member = MemberStatus {
            role,
            witness: letter == 'w',
            last_contact_ms: Some(0),
            ..MemberStatus::default()
        };
        NodeView {
            hsm: Hsm::default(),
            reading: HsmReading { sample, history: RateHistory::new() },
            member: Some(member),
        }
    }

    #[test]
    fn problems_decide_the_verdict() {
        for (severity, headline) in [
            (Severity::Notice, "Healthy: 1 HSM can fail, and nothing stops"),
            (Severity::Warning, "Check the warnings"),
            (Severity::Outage, "No HSM is available"),
        ] {
            let mut health = ClusterView { nodes: "Lvv".chars().map(node).collect(), best: None };
            for node in &mut health.nodes {
                let sample = Arc::get_mut(node.reading.sample.as_mut().unwrap()).unwrap();
                sample.problems.push(
                    Problem::new(strongroom_wire::health::ProblemKind::Other, "the cause")
                        .with_severity(severity),
                );
            }
            assert_eq!(health.summary().headline, headline);
            assert_eq!(health.warnings().len(), 1);
        }
    }

    #[test]
    fn verdict_names_the_limit_of_keys_without_a_majority() {
        let status = StatusReply { cut_off_seconds: Some(3600), ..StatusReply::default() };
        let best = Some(Arc::new(HsmSample { status, ..HsmSample::default() }));
        let health = ClusterView { nodes: "Lvx".chars().map(node).collect(), best };
        assert!(
            health.summary().detail.ends_with("would then work for 60 min, by the cut-off policy.")
        );
    }

    #[test]
    fn the_verdict_names_a_zone_that_the_majority_depends_on() {
        for (zones, is_named) in [("abc", false), ("abb", true)] {
            let mut health = ClusterView { nodes: "Lvv".chars().map(node).collect(), best: None };
            for (node, zone) in health.nodes.iter_mut().zip(zones.chars()) {
                node.hsm.zone = zone.into();
            }
            assert_eq!(health.summary().detail.contains("zone b"), is_named);
        }
    }

    #[test]
    fn the_verdict_says_what_one_more_failure_would_stop() {
        for (clusters, headline) in [
            ("", "No HSM runs yet"),
            ("L Lxw", "Everything stops if one HSM fails"),
            ("Lv Lvx Lvf Lvxl Lvvxx", "Changes stop if one more HSM fails"),
            ("Lvv Lvw Lvvl", "Healthy: 1 HSM can fail, and nothing stops"),
            ("Lvvvvll", "Healthy: 2 HSMs can fail, and nothing stops"),
            ("Lvvvx Lvh", "Check 1 HSM"),
            ("xvv", "Changes are waiting for a leader"),
            ("Lx Lxx vxxl f", "Changes have stopped"),
            ("x xxw", "No HSM is available"),
        ] {
            for letters in clusters.split(' ') {
                let health = ClusterView { nodes: letters.chars().map(node).collect(), best: None };
                assert_eq!(health.summary().headline, headline, "{letters}");
            }
        }
    }
}
