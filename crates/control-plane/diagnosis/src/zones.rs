//! The zones whose loss would end a cluster's majority.
//!
//! Only the present voters count, because a learner gets a vote only from a majority. A voter that is down counts too:
//! that is a fault with a problem of its own, and this is about the layout.

use std::collections::BTreeSet;

use strongroom_wire::admin::MemberStatus;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::MemberRole;

/// A notice for each such zone. A single HSM has its own, and members without a zone may be anywhere.
pub(crate) fn critical_zones(members: &[MemberStatus]) -> Vec<Problem> {
    let voters = || members.iter().filter(|member| member.role() != MemberRole::Learner);
    let total = voters().count();
    if total < 2 {
        return Vec::new();
    }
    let notice = |zone: &str| {
        let votes = voters().filter(|voter| voter.zone == zone).count();
        (2 * votes >= total).then(|| {
            let message = format!(
                "zone {zone} has {votes} of the {total} voters: if it fails, the cluster loses its majority and accepts \
                 no changes. To survive the loss of any zone, spread the HSMs evenly over three"
            );
            Problem::new(ProblemKind::CriticalZone, message)
        })
    };
    let zones: BTreeSet<_> = voters().map(|voter| voter.zone.as_str()).collect();
    zones.into_iter().filter(|zone| !zone.is_empty()).filter_map(notice).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The start of each notice, for voters and learners in these zones.
    fn notices(voters: &[&str], learners: &[&str]) -> Vec<String> {
        let member = |zone: &str, role: MemberRole| MemberStatus {
            zone: zone.to_owned(),
            role: role.into(),
            ..MemberStatus::default()
        };
        let mut members = vec![member(voters[0], MemberRole::Leader)];
        members.extend(voters[1..].iter().map(|zone| member(zone, MemberRole::Voter)));
        members.extend(learners.iter().map(|zone| member(zone, MemberRole::Learner)));
        let start = |it: &Problem| it.message.split_once(" voters").unwrap().0.to_owned();
        critical_zones(&members).iter().map(start).collect()
    }

    #[test]
    fn zone_with_at_least_half_of_the_voters_is_named() {
        assert_eq!(notices(&["a", "b", "b"], &[]), ["zone b has 2 of the 3"]);
        assert_eq!(notices(&["a", "a", "a"], &[]), ["zone a has 3 of the 3"]);
        assert_eq!(notices(&["a", "b"], &[]), ["zone a has 1 of the 2", "zone b has 1 of the 2"]);
    }

    #[test]
    fn learners_do_not_count_for_a_zone() {
        assert_eq!(notices(&["a", "a", "a", "b", "b"], &["b", "b"]), ["zone a has 3 of the 5"]);
    }

    #[test]
    fn three_zones_no_zones_and_a_single_hsm_get_no_notice() {
        for voters in [&["a", "b", "c"][..], &["a", "a", "b", "b", "c"], &["", "", ""], &["a"]] {
            assert!(notices(voters, &[]).is_empty(), "{voters:?}");
        }
    }
}
