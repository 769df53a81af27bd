//! The cluster's status, from made-up replies of its HSMs.

use std::net::IpAddr;

use super::*;

impl ClusterStatus<'_> {
    fn warnings(&self, cluster_dir: &ClusterDir) -> Vec<String> {
        self.all_problems(cluster_dir).into_iter().map(|it| it.message).collect()
    }
}

fn found(number: u8, status: Option<StatusReply>) -> HsmStatus {
    let hsm_id = format!("hsm-{number}");
    let hsm =
        HsmDescription::new(hsm_id.clone(), IpAddr::from([127, 0, number, 10]), 0, "strongroom-1a");
    let status = status.map(|status| StatusReply { hsm_id: hsm_id.clone(), ..status });
    let (cluster_dir, status) =
        (ClusterDir::at("/region".as_ref()), status.ok_or(Error::NotRunning(hsm_id)));
    HsmStatus::new(&cluster_dir, hsm, status, ClientView::default())
}

/// After a test has changed their statuses.
fn reevaluate(found: Vec<HsmStatus>) -> Vec<HsmStatus> {
    let cluster_dir = ClusterDir::at("/region".as_ref());
    found.into_iter().map(|it| HsmStatus::new(&cluster_dir, it.hsm, it.status, it.client)).collect()
}

fn member(number: u8, role: MemberRole, lag: Option<u64>) -> MemberStatus {
    let hsm_id = format!("hsm-{number}");
    MemberStatus { hsm_id, role: role.into(), lag, ..MemberStatus::default() }
}

/// Three members: the first leads, the second lags, the third does not run.
fn cluster() -> Vec<HsmStatus> {
    let members = vec![
        member(1, MemberRole::Leader, None),
        member(2, MemberRole::Voter, Some(7)),
        member(3, MemberRole::Learner, Some(90)),
    ];
    let leader = "hsm-1".to_owned();
    let status = StatusReply { leader, members, term: 4, ..StatusReply::default() };
    vec![found(1, Some(status.clone())), found(2, Some(status)), found(3, None)]
}

#[test]
fn the_leader_says_who_is_what_and_how_far_behind() {
    let found = cluster();
    let cluster = ClusterStatus::of(&found);
    assert_eq!(cluster.leader(), Some("hsm-1"));
    let roles = ["hsm-1", "hsm-2", "hsm-3", "hsm-4"].map(|id| cluster.role(id));
    assert_eq!(roles, ["leader", "voter", "learner", "none"]);
    let lags = ["hsm-1", "hsm-2", "hsm-3", "hsm-4"].map(|id| cluster.lag(id));
    assert_eq!(lags, [Some(0), Some(7), Some(90), None]);
}

#[test]
fn a_leader_that_has_lost_its_majority_leads_nobody() {
    let mut found = cluster();
    for found in &mut found {
        if let Ok(status) = &mut found.status {
            status.cut_off_ms = 1_500;
            status.state = HsmState::CutOff.into();
            status.leader.clear();
        }
    }
    let found = reevaluate(found);
    let cluster = ClusterStatus::of(&found);
    assert_eq!(cluster.leader(), None);
    let warnings = cluster.warnings(&ClusterDir::at("/region".as_ref())).join("\n");
    for expected in ["has no leader", "hsm-3 is not running", "hsm-1 is cut off"] {
        assert!(warnings.contains(expected), "{expected} is not in: {warnings}");
    }
}

#[test]
fn unreachable_leader_counts_if_its_followers_are_a_majority() {
    let members = Vec::from([1, 2, 3].map(|it| member(it, MemberRole::Voter, None)));
    let follower = StatusReply { leader: "hsm-1".into(), members, ..StatusReply::default() };
    for (third, has_leader) in [
        (Some(follower.clone()), true),
        (Some(StatusReply { cut_off_ms: 1, ..follower.clone() }), false),
        (Some(StatusReply { leader: String::new(), ..follower.clone() }), false),
        (None, false),
    ] {
        let found = [found(1, None), found(3, third), found(2, Some(follower.clone()))];
        let warnings = ClusterStatus::of(&found).warnings(&ClusterDir::at("/region".as_ref()));
        assert_ne!(warnings.join("\n").contains("has no leader"), has_leader, "{warnings:?}");
    }
}

#[test]
fn hsms_with_different_modules_are_named() {
    let mut found = cluster();
    assert_eq!(ClusterStatus::of(&found).modules(), "; module AWS-LC, not in FIPS mode");
    let Ok(status) = &mut found[1].status else { panic!() };
    (status.module, status.module_fips_mode) = ("AWS-LC FIPS 3.1.0".to_owned(), true);
    assert_eq!(
        ClusterStatus::of(&found).modules(),
        "; module AWS-LC FIPS 3.1.0, in FIPS mode (hsm-2); module AWS-LC, not in FIPS mode (hsm-1)"
    );
}

#[test]
fn newer_software_is_used_when_somebody_says_so() {
    let mut found = cluster();
    let says = |found: &[HsmStatus]| {
        ClusterStatus::of(found)
            .warnings(&ClusterDir::at("/region".as_ref()))
            .concat()
            .contains("upgrade --raise")
    };
    for (at, expected) in [(0, false), (1, true)] {
        let Ok(status) = &mut found[at].status else { panic!() };
        status.level_known = 1;
        assert_eq!(says(&found), expected);
    }
}

#[test]
fn what_an_operator_could_do_is_said() {
    let mut found = cluster();
    if let Ok(status) = &mut found[0].status {
        let policy = JoinPolicy::Automatic.into();
        status.join_policy = Some(strongroom_wire::message::SetJoinPolicy { policy, approvals: 0 });
        status.seal = "file".to_owned();
        status.warnings = vec!["one HSM only".to_owned()];
    }
    let found = reevaluate(found);
    let cluster = ClusterStatus::of(&found);
    let warnings = cluster.warnings(&ClusterDir::at("/region".as_ref()));
    assert!(warnings.contains(&"one HSM only".to_owned()));
    assert!(warnings.contains(&FILE_SEAL.to_owned()));
    let cluster_dir = ClusterDir::at(std::path::Path::new("/tmp"));
    let description =
        ClusterDescription { cluster_id: "cluster-1".to_owned(), ..ClusterDescription::default() };
    let json = cluster.to_json(&cluster_dir, &description);
    let kinds: Vec<_> = json["problems"].as_array().unwrap().iter().map(|it| &it["kind"]).collect();
    assert_eq!(kinds, ["hsm-down", "single-hsm", "file-seal"]);
    assert_eq!(json["join-policy"], "automatic");
    assert_eq!(json["hsms"][1]["lag"], 7);
    assert_eq!(json["hsms"][2]["running"], false);
    assert_eq!(json["leader"], "hsm-1");
}
