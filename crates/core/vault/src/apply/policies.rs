//! Cluster policies that admins set: joining, key use when cut off, recovery keys, and the cluster's certificate.

use std::collections::BTreeSet;

use super::cluster::check_certificate;
use super::{Reply, bad};
use crate::codec::TopologyRecord;
use crate::level::check_knows;
use crate::limits::{
    JOIN_APPROVALS_MAX, RECOVERY_KEY_BYTES_MAX, RECOVERY_KEYS_MAX, SECURITY_GROUP_NETWORKS_MAX,
};
use crate::rules::Network;
use crate::{Action, JoinPolicy, Outcome, Principal, Quota, Refusal, State};

impl State {
    pub(super) fn set_join_policy(&mut self, who: &Principal, policy: JoinPolicy) -> Reply {
        self.authorise(who, &Action::Govern)?;
        check_policy(policy)?;
        if let JoinPolicy::Quorum { approvals } = policy
            && self.users.admins() < approvals as usize
        {
            return Err(bad(format!(
                "cannot require {approvals} approvals: create more admins first"
            )));
        }
        // Approvals given under the old policy are void.
        self.clear_waiting();
        self.change_topology(|topology| topology.join_policy = policy);
        Ok(Outcome::Done)
    }

    pub(super) fn set_cut_off_policy(&mut self, who: &Principal, seconds: u64) -> Reply {
        self.authorise(who, &Action::Govern)?;
        self.change_topology(|topology| topology.cut_off_seconds = seconds);
        Ok(Outcome::Done)
    }

    pub(super) fn set_security_group(
        &mut self,
        who: &Principal,
        networks: BTreeSet<Network>,
    ) -> Reply {
        self.authorise(who, &Action::Govern)?;
        if networks.len() > SECURITY_GROUP_NETWORKS_MAX {
            return Err(bad("a security group may have at most 64 networks"));
        }
        self.change_topology(|topology| topology.security_group = networks);
        Ok(Outcome::Done)
    }

    pub(super) fn set_quota(&mut self, who: &Principal, quota: Quota) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        self.change_topology(|topology| topology.quota = quota);
        Ok(Outcome::Done)
    }

    pub(super) fn raise_level(&mut self, who: &Principal, level: u32) -> Reply {
        self.authorise(who, &Action::Maintain)?;
        if level < self.level() {
            return Err(bad(format!("cannot lower the cluster's log level to {level}")));
        }
        self.members.hsms().try_for_each(|member| check_knows(member, level))?;
        self.set_level(level);
        self.put_topology();
        Ok(Outcome::Done)
    }

    pub(super) fn set_recovery_keys(
        &mut self,
        who: &Principal,
        keys: Vec<Vec<u8>>,
        threshold: u32,
    ) -> Reply {
        self.authorise(who, &Action::Govern)?;
        let wrong = |key: &Vec<u8>| key.is_empty() || key.len() > RECOVERY_KEY_BYTES_MAX;
        if keys.len() > RECOVERY_KEYS_MAX || keys.iter().any(wrong) {
            return Err(bad("expected at most 20 recovery keys, of 1 to 1,024 bytes each"));
        }
        // One key twice would count as two who sign.
        if keys.iter().collect::<BTreeSet<_>>().len() != keys.len() {
            return Err(bad("the same recovery key was given twice"));
        }
        let none = keys.is_empty() && threshold == 0;
        if !none && !(1..=keys.len()).contains(&(threshold as usize)) {
            return Err(bad("the threshold must be from 1 to the number of recovery keys"));
        }
        self.change_topology(|topology| {
            topology.recovery_keys = keys;
            topology.recovery_threshold = threshold;
        });
        Ok(Outcome::Done)
    }

    pub(super) fn install_cluster_certificate(
        &mut self,
        who: &Principal,
        generation: u64,
        certificate: Vec<u8>,
    ) -> Reply {
        // The owner's signature is proof enough, so the provisioner may install it too.
        let action = if *who == Principal::System { Action::Maintain } else { Action::Govern };
        self.authorise(who, &action)?;
        check_certificate(&certificate)?;
        if generation != self.generation() {
            return Err(bad("the certificate is not for the cluster's newest key"));
        }
        match &mut self.cluster {
            Some(cluster) if cluster.trust_anchor.is_some() => {
                cluster.cluster_certificate = Some(certificate);
            }
            _ => return Err(bad("cannot install a certificate: initialize the cluster first")),
        }
        self.put_cluster();
        self.change_topology(|topology| topology.certified_generation = generation);
        Ok(Outcome::Done)
    }

    pub(super) fn change_topology(&mut self, change: impl FnOnce(&mut TopologyRecord)) {
        if let Some(topology) = &mut self.topology {
            change(topology);
        }
        self.put_topology();
    }
}

/// Whether a policy is valid.
pub(super) fn check_policy(policy: JoinPolicy) -> Result<(), Refusal> {
    match policy {
        JoinPolicy::Quorum { approvals } if !(1..=JOIN_APPROVALS_MAX).contains(&approvals) => {
            Err(bad(format!("the join policy must require 1 to 20 approvals, not {approvals}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{CKR_ACTION_PROHIBITED, CKR_ARGUMENTS_BAD, CKR_USER_NOT_LOGGED_IN};

    use super::*;
    use crate::limits::CUT_OFF_SECONDS_DEFAULT;
    use crate::testing::{TestVault, ckr};
    use crate::{Actor, Command, NodeId, Personality};

    fn commands() -> [Command; 5] {
        [
            Command::SetJoinPolicy { policy: JoinPolicy::Owner },
            Command::SetCutOffPolicy { seconds: 0 },
            Command::SetRecoveryKeys { keys: vec![vec![1]], threshold: 1 },
            Command::ApproveJoin { fingerprint: [0; 32] },
            Command::InstallClusterCertificate { generation: 1, cluster_certificate: vec![1] },
        ]
    }

    #[test]
    fn policies_are_the_admins_alone() {
        let mut vault = TestVault::cluster(1);
        let alice = vault.crypto_user("alice");
        for command in commands() {
            for (actor, code) in [
                (Actor::System, CKR_USER_NOT_LOGGED_IN),
                (Actor::Anonymous, CKR_USER_NOT_LOGGED_IN),
                (alice, CKR_ACTION_PROHIBITED),
            ] {
                // The owner's signature is proof enough, so the provisioner may install it too.
                let owners = matches!(command, Command::InstallClusterCertificate { .. });
                if actor == Actor::System && owners {
                    continue;
                }
                assert_eq!(ckr(vault.apply(actor, command.clone())), code, "{command:?}");
            }
        }
    }

    #[test]
    fn nobody_decides_before_there_is_an_admin() {
        let mut vault = TestVault::created(Personality::CloudHsm);
        for command in commands() {
            let result = vault.apply(Actor::Anonymous, command.clone());
            assert_eq!(ckr(result), CKR_ACTION_PROHIBITED, "{command:?}");
        }
    }

    #[test]
    fn a_quorum_is_one_that_the_admins_can_give() {
        let mut vault = TestVault::cluster(1);
        let admin = vault.admin();
        for approvals in [0, 2, 21] {
            let policy = JoinPolicy::Quorum { approvals };
            let result = vault.apply(admin, Command::SetJoinPolicy { policy });
            assert_eq!(ckr(result), CKR_ARGUMENTS_BAD);
        }
        let policy = JoinPolicy::Quorum { approvals: 1 };
        vault.must(admin, Command::SetJoinPolicy { policy });
        assert_eq!(vault.state.join_policy(), policy);
        vault.check();
    }

    #[test]
    fn a_recovery_needs_a_number_of_different_keys() {
        let mut vault = TestVault::cluster(1);
        let admin = vault.admin();
        let set = |keys: &[u8], threshold| Command::SetRecoveryKeys {
            keys: keys.iter().map(|key| vec![*key]).collect(),
            threshold,
        };
        for wrong in [set(&[1, 2], 0), set(&[1, 2], 3), set(&[1, 1], 2), set(&[], 1)] {
            assert_eq!(ckr(vault.apply(admin, wrong)), CKR_ARGUMENTS_BAD);
        }
        for keys in [vec![Vec::new()], vec![vec![1; RECOVERY_KEY_BYTES_MAX + 1]]] {
            let command = Command::SetRecoveryKeys { keys, threshold: 1 };
            assert_eq!(ckr(vault.apply(admin, command)), CKR_ARGUMENTS_BAD);
        }
        vault.must(admin, set(&[1, 2, 3], 2));
        assert_eq!(vault.state.recovery_keys(), (&[vec![1], vec![2], vec![3]][..], 2));
        vault.check();
        vault.must(admin, set(&[], 0));
        assert_eq!(vault.state.recovery_keys(), (&[][..], 0));
    }

    #[test]
    fn recovery_key_may_have_the_maximum_length() {
        let mut vault = TestVault::cluster(1);
        let (admin, keys) = (vault.admin(), vec![vec![1; RECOVERY_KEY_BYTES_MAX]]);
        vault.must(admin, Command::SetRecoveryKeys { keys, threshold: 1 });
    }

    #[test]
    fn the_cut_off_policy_is_an_hour_until_an_admin_says_otherwise() {
        let mut vault = TestVault::cluster(1);
        assert_eq!(vault.state.cut_off_seconds(), CUT_OFF_SECONDS_DEFAULT);
        let admin = vault.admin();
        for seconds in [0, 60, u64::MAX] {
            vault.must(admin, Command::SetCutOffPolicy { seconds });
            assert_eq!(vault.state.cut_off_seconds(), seconds);
        }
        vault.check();
    }

    #[test]
    fn a_security_group_lets_in_its_networks_and_the_other_hsms() {
        let mut vault = TestVault::cluster(2);
        let admin = vault.admin();
        let of_member = vault.state.members().next().expect("a member").address.clone();
        let outside = "192.0.2.7";
        assert_ne!(of_member, outside);
        let lets_in =
            |vault: &TestVault, address: &str| vault.state.lets_in(address.parse().unwrap());
        assert!(lets_in(&vault, outside), "without a group everybody is let in");
        let network = |third| Network::new([10, 0, third, 0].into(), 24).unwrap();
        let set = |networks: std::ops::Range<u8>| Command::SetSecurityGroup {
            networks: networks.map(network).collect(),
        };
        vault.must(admin, set(1..2));
        assert!(lets_in(&vault, "10.0.1.9") && lets_in(&vault, "::ffff:10.0.1.9"));
        assert!(lets_in(&vault, &of_member));
        assert!(!lets_in(&vault, outside) && !lets_in(&vault, "10.0.2.9"));
        assert_eq!(ckr(vault.apply(admin, set(0..65))), CKR_ARGUMENTS_BAD);
        let user = vault.crypto_user("alice");
        vault.apply(user, set(0..0)).expect_err("no admin");
        vault.must(admin, set(0..0));
        assert!(lets_in(&vault, outside));
        vault.check();
    }

    #[test]
    fn a_certificate_of_an_older_key_is_of_no_use() {
        let mut vault = TestVault::cluster(2);
        let gone = Command::RemoveMember { node: NodeId(2), receipt: false };
        vault.must(Actor::System, gone);
        let admin = vault.admin();
        let install = |generation| Command::InstallClusterCertificate {
            generation,
            cluster_certificate: vec![0x31],
        };
        for generation in [0, 1, 3] {
            assert_eq!(ckr(vault.apply(admin, install(generation))), CKR_ARGUMENTS_BAD);
        }
        assert_eq!(vault.state.cluster_certificate(), Some(&[0x30][..]));
        vault.must(admin, install(2));
        assert_eq!(vault.state.cluster_certificate(), Some(&[0x31][..]));
        assert!(!vault.state.cluster_key_compromised());
        vault.check();
    }
}
