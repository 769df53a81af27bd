//! Setting up: the cluster's first entry, its owner, its first admin; a token's initialisation.

use cryptoki_sys::{CKR_PIN_INCORRECT, CKR_PIN_INVALID};

use super::policies::check_policy;
use super::users::check_verifier;
use super::{Reply, bad};
use crate::codec::{ClusterRecord, TopologyRecord};
use crate::limits::{CERTIFICATE_BYTES_MAX, CLUSTER_ID_CHARS_MAX, TOKEN_LABEL_BYTES};
use crate::state::{ObjectTable, UserTable};
use crate::{
    Action, JoinPolicy, Outcome, PasswordVerifier, Personality, Phase, Principal, Refusal, Role,
    State, StateChange, User, UserId,
};

/// CloudHSM's `admin`; the SO in personality `token`.
pub(super) const ADMIN: UserId = UserId(1);
/// CloudHSM's `app_user`.
const APPLIANCE: UserId = UserId(2);

/// Masking domain, id, personality and join policy.
pub(super) type NewCluster = ([u8; 16], String, Personality, JoinPolicy);

impl State {
    pub(super) fn create_cluster(
        &mut self,
        who: &Principal,
        (masking_domain, cluster_id, personality, join_policy): NewCluster,
    ) -> Reply {
        self.authorise(who, &Action::SetUp)?;
        if self.cluster.is_some() {
            return Err(bad("the cluster exists already"));
        }
        let printable = cluster_id.bytes().all(|byte| byte.is_ascii_graphic());
        if cluster_id.is_empty() || cluster_id.len() > CLUSTER_ID_CHARS_MAX || !printable {
            return Err(bad("the cluster id must be 1 to 64 printable characters"));
        }
        check_policy(join_policy)?;
        self.topology = Some(TopologyRecord { join_policy, ..TopologyRecord::default() });
        self.put_topology();
        self.cluster = Some(ClusterRecord {
            cluster_id,
            masking_domain,
            personality,
            phase: Phase::Uninitialized,
            cluster_certificate: None,
            trust_anchor: None,
            token_label: Vec::new(),
        });
        self.put_cluster();
        if personality == Personality::CloudHsm {
            self.put_user(fixed_user(ADMIN, "admin", Role::UnactivatedAdmin));
            self.put_user(fixed_user(APPLIANCE, "app_user", Role::ApplianceUser));
        }
        Ok(Outcome::Done)
    }

    pub(super) fn initialise_cluster(
        &mut self,
        who: &Principal,
        cluster_certificate: Vec<u8>,
        trust_anchor: Vec<u8>,
    ) -> Reply {
        self.authorise(who, &Action::SetUp)?;
        self.require_cloudhsm()?;
        self.in_phase(Phase::Uninitialized)?;
        check_certificate(&cluster_certificate)?;
        check_certificate(&trust_anchor)?;
        let Some(cluster) = &mut self.cluster else { return Err(no_cluster()) };
        cluster.cluster_certificate = Some(cluster_certificate);
        cluster.trust_anchor = Some(trust_anchor);
        cluster.phase = Phase::Initialized;
        self.put_cluster();
        self.change_topology(|topology| {
            topology.certified_generation = topology.generation;
        });
        Ok(Outcome::Done)
    }

    pub(super) fn activate(&mut self, who: &Principal, verifier: PasswordVerifier) -> Reply {
        self.authorise(who, &Action::Activate)?;
        check_verifier(&verifier)?;
        let admin = self.user(ADMIN).filter(|user| user.role == Role::UnactivatedAdmin).cloned();
        let (Some(admin), Some(cluster)) = (admin, &mut self.cluster) else {
            return Err(no_cluster());
        };
        cluster.phase = Phase::Active;
        self.put_cluster();
        let epoch = admin.epoch + 1;
        let verifier = Some(verifier);
        self.put_user(User { role: Role::Admin, verifier, epoch, ..admin.without_failures() });
        Ok(Outcome::Done)
    }

    /// PKCS#11, C_InitToken: "When a token is initialized, all objects that can be destroyed are
    /// destroyed … Also, access by the normal user is disabled until the SO sets the normal user's
    /// PIN." CKA_DESTROYABLE speaks of C_DestroyObject only: no object outlives this.
    pub(super) fn init_token(
        &mut self,
        who: &Principal,
        label: Vec<u8>,
        so_verifier: PasswordVerifier,
        so_epoch: u64,
    ) -> Reply {
        self.authorise(who, &Action::InitToken)?;
        check_verifier(&so_verifier)?;
        if label.len() != TOKEN_LABEL_BYTES {
            return Err(bad("the token label must be 32 bytes, padded with blanks"));
        }
        let present = self.user(ADMIN).map_or(0, |so| so.epoch);
        if present != so_epoch {
            return Err(Refusal::new(
                CKR_PIN_INCORRECT,
                "the SO's PIN was changed during this call: try again",
            ));
        }
        let Some(cluster) = &mut self.cluster else { return Err(no_cluster()) };
        cluster.phase = Phase::Active;
        cluster.token_label = label;
        // Handles and users' numbers count on, and the SO's epoch rises: nothing that was valid
        // before is valid again.
        self.objects = ObjectTable::default();
        self.users = UserTable::default();
        self.logins.clear();
        self.quorum = crate::state::QuorumState::default();
        self.accesses = crate::state::PermissionTable::default();
        self.rule_table = crate::state::RuleTable::default();
        self.user_records = crate::state::UserRecords::default();
        self.last_uses.keys.clear();
        self.mtls = None;
        self.replies.clear();
        self.members.waiting.clear();
        // What is left, such as members and policies, is the cluster's and not the token's.
        let left: Vec<_> =
            self.records().map(|(key, value)| StateChange::Put { key, value }).collect();
        self.changes.0.push(StateChange::Clear);
        self.changes.0.extend(left);
        self.put_topology();
        self.put_cluster();
        let mut so = fixed_user(ADMIN, "so", Role::Admin);
        so.verifier = Some(so_verifier);
        so.epoch = present + 1;
        self.put_user(so);
        Ok(Outcome::Done)
    }

    /// PKCS#11: C_InitPIN "initializes the normal user's PIN".
    pub(super) fn init_pin(&mut self, who: &Principal, verifier: PasswordVerifier) -> Reply {
        self.authorise(who, &Action::InitPin)?;
        check_verifier(&verifier)?;
        if self.user_by_name("user").is_none() {
            let id = self.next_user()?;
            self.put_user(fixed_user(id, "user", Role::CryptoUser));
        }
        let Some(user) = self.user_by_name("user").map(|user| user.id) else {
            return Err(Refusal::new(CKR_PIN_INVALID, "cannot set the PIN: the token has no user"));
        };
        self.set_password(user, verifier, None);
        Ok(Outcome::Done)
    }
}

/// A user without a password.
fn fixed_user(id: UserId, name: &str, role: Role) -> User {
    User {
        id,
        name: name.to_owned(),
        role,
        verifier: None,
        failures: 0,
        epoch: 1,
        signer: None,
        curve_key: None,
        open_charges: Vec::new(),
        previous: None,
        kit_key_ms: 0,
        cap_percent: None,
        kit_unlock_ms: 0,
    }
}

fn no_cluster() -> Refusal {
    bad("the cluster is not created yet")
}

pub(super) fn check_certificate(der: &[u8]) -> Result<(), Refusal> {
    if der.is_empty() || der.len() > CERTIFICATE_BYTES_MAX {
        return Err(bad("the certificate must be 1 to 20,000 bytes long"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::{CKR_FUNCTION_NOT_SUPPORTED, CKR_USER_NOT_LOGGED_IN};

    use super::*;
    use crate::testing::{TestVault, aes, ckr, create_user, init_token, verifier};
    use crate::{Actor, Command, Handle};

    #[test]
    fn a_cluster_goes_from_created_to_active_once() {
        let mut vault = TestVault::created(Personality::CloudHsm);
        let initialise =
            Command::InitialiseCluster { cluster_certificate: vec![1], trust_anchor: vec![2] };
        let activate = Command::ActivateCluster { verifier: verifier("admin") };
        assert_eq!(vault.state.phase(), Phase::Uninitialized);
        assert!(vault.apply(Actor::Anonymous, activate.clone()).is_err());
        assert!(vault.apply(Actor::Anonymous, initialise.clone()).is_err());
        vault.must(Actor::System, initialise.clone());
        assert_eq!(vault.state.phase(), Phase::Initialized);
        assert_eq!(vault.state.trust_anchor(), Some(&[2][..]));
        assert!(vault.apply(Actor::System, initialise).is_err());
        let admin = vault.state.user(ADMIN).map(|user| user.role);
        assert_eq!(admin, Some(Role::UnactivatedAdmin));
        vault.must(Actor::Anonymous, activate.clone());
        assert_eq!(vault.state.phase(), Phase::Active);
        // Nobody sets the admin's password in this way again.
        assert!(vault.apply(Actor::Anonymous, activate.clone()).is_err());
        assert!(vault.apply(Actor::System, activate).is_err());
        assert_eq!(vault.state.user_by_name("app_user").map(|user| user.id), Some(APPLIANCE));
        vault.check();
    }

    #[test]
    fn a_cluster_is_created_once_and_by_its_hsm_only() {
        let mut vault = TestVault::new();
        let create = |cluster_id: &str| Command::CreateCluster {
            masking_domain: [1; 16],
            cluster_id: cluster_id.to_owned(),
            personality: Personality::CloudHsm,
            join_policy: JoinPolicy::Owner,
        };
        assert!(vault.apply(Actor::Anonymous, create("cluster-1")).is_err());
        assert!(vault.apply(Actor::System, create("")).is_err());
        assert!(vault.apply(Actor::System, create(&"x".repeat(65))).is_err());
        vault.must(Actor::System, create("cluster-1"));
        assert!(vault.apply(Actor::System, create("cluster-2")).is_err());
        assert_eq!(vault.state.cluster_id(), "cluster-1");
    }

    #[test]
    fn init_token_destroys_everything_and_gives_no_number_twice() {
        let (mut vault, so, user) = TestVault::token();
        let key = vault.object(user, aes(Personality::Token));
        let so_epoch = vault.state.user_by_name("so").expect("the SO").epoch;
        let old_user = vault.user_of(user);
        assert!(vault.apply(Actor::Anonymous, init_token(so_epoch - 1)).is_err());
        assert_eq!(vault.state.object_count(), 1);
        vault.must(Actor::Anonymous, init_token(so_epoch));
        assert_eq!(vault.state.object_count(), 0);
        assert!(vault.state.principal(so).is_err());
        assert!(vault.state.principal(user).is_err());
        assert!(vault.state.user_by_name("user").is_none());
        vault.check();
        // The SO's earlier epoch is now invalid.
        let stale = Command::OpenLogin {
            user: ADMIN,
            epoch: so_epoch,
            client_key: [7; 32],
            is_remembered: false,
        };
        assert!(vault.apply(Actor::Anonymous, stale).is_err());
        let so = vault.login("so", Role::Admin);
        vault.must(so, Command::InitPin { verifier: verifier("user") });
        let user = vault.login("user", Role::CryptoUser);
        assert!(vault.user_of(user) > old_user);
        assert!(vault.object(user, aes(Personality::Token)) > key);
        vault.check();
    }

    #[test]
    fn the_sos_pin_that_init_token_checked_must_still_be_the_sos() {
        let mut vault = TestVault::created(Personality::Token);
        vault.must(Actor::Anonymous, init_token(0));
        // Two programs initialise the token at once: the second one knew no SO.
        assert_eq!(ckr(vault.apply(Actor::Anonymous, init_token(0))), CKR_PIN_INCORRECT);
    }

    #[test]
    fn init_pin_is_the_sos_and_unlocks_the_user() {
        let (mut vault, so, user) = TestVault::token();
        let init_pin = || Command::InitPin { verifier: verifier("new") };
        for actor in [user, Actor::Anonymous, Actor::System] {
            assert_eq!(ckr(vault.apply(actor, init_pin())), CKR_USER_NOT_LOGGED_IN);
        }
        for _ in 0..5 {
            let charge = Command::ChargeLogin { name: "user".to_owned(), role: Role::CryptoUser };
            vault.must(Actor::Anonymous, charge);
        }
        let before = vault.user_of(user);
        vault.must(so, init_pin());
        assert!(vault.state.principal(user).is_err());
        let user = vault.login("user", Role::CryptoUser);
        // The same user, so that the objects stay theirs.
        assert_eq!(vault.user_of(user), before);
        vault.check();
    }

    #[test]
    fn each_personality_refuses_the_others_commands() {
        let (mut token, so, _) = TestVault::token();
        let created = token.apply(so, create_user("alice", Role::CryptoUser));
        assert_eq!(ckr(created), CKR_FUNCTION_NOT_SUPPORTED);
        let mut cloudhsm = TestVault::cloudhsm();
        let admin = cloudhsm.admin();
        let init_pin = Command::InitPin { verifier: verifier("x") };
        for (actor, command) in [(Actor::Anonymous, init_token(0)), (admin, init_pin)] {
            assert_eq!(ckr(cloudhsm.apply(actor, command)), CKR_FUNCTION_NOT_SUPPORTED);
        }
        assert!(cloudhsm.state.object(Handle::FIRST).is_none());
    }
}
