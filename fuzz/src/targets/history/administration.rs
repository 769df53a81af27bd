//! What the owner, admins and HSMs do to a cluster: settings, passwords, departures and audit heads.

use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::limits::LOGIN_FAILURES_MAX;
use strongroom_vault::requests::{AdminKey, RequestCommand};
use strongroom_vault::{
    Actor, AuditHead, AuditPolicy, Command, LoginId, NodeId, PasswordVerifier, Quota, Role,
    SecurityDomain, ShareHolder,
};

use super::keys::networks;
use super::{History, charge, member, verifier};

pub(super) fn history() -> History {
    let (mut history, admin, _) = History::at_newest_level();
    history.settings(admin);
    history.audit(admin);
    history.departures();
    history.passwords(admin);
    history.owner_commands();
    history
}

impl History {
    /// Leaves a security domain, a security group, a quota and a trust anchor.
    fn settings(&mut self, admin: Actor) {
        let holder = |number| ShareHolder { public_key: vec![number; 4], share: vec![number; 8] };
        let domain = SecurityDomain {
            public_key: vec![5; 32],
            threshold: 2,
            holders: vec![holder(1), holder(2)],
        };
        for domain in [Some(domain.clone()), None, Some(domain)] {
            self.must(admin, Command::SetSecurityDomain { domain });
        }
        self.must(admin, Command::SetSecurityGroup { networks: networks() });
        let quota = Quota { keys: 100, asymmetric_keys: 10, users: 20 };
        self.must(Actor::System, Command::SetQuota { quota });
        for certificate in ["first", "second"] {
            self.must(admin, Command::RegisterTrustAnchor { certificate: certificate.to_owned() });
        }
        self.must(admin, Command::SetMtlsEnforcement { enforced: true });
        self.must(admin, Command::DeregisterTrustAnchor { reference: 1 });
        self.must(Actor::System, Command::Tick { running_ms: 1000 });
        self.must(Actor::System, Command::ConfirmClock);
        self.must(Actor::System, Command::AcceptLoss);
    }

    fn audit(&mut self, admin: Actor) {
        for policy in [AuditPolicy::Counted, AuditPolicy::Each] {
            self.must(admin, Command::SetAuditPolicy { policy });
        }
        let head = AuditHead {
            hsm_id: member(1).hsm_id,
            chain: [1; 16],
            sequence: 7,
            hash: [2; 32],
            checkpoint: b"checkpoint".to_vec(),
            certificate: vec![0x30, 3],
            cluster_certificate: vec![0x30, 1],
            full: true,
        };
        self.must(Actor::System, Command::CommitAuditHead { node: NodeId(1), head: head.into() });
    }

    /// Leaves one HSM released, and one that is leaving.
    fn departures(&mut self) {
        self.add_hsm(2);
        self.add_hsm(3);
        let (node, holder, secrets_epoch) = (NodeId(2), NodeId(1), self.state.secrets_epoch());
        self.must(Actor::System, Command::BeginLeave { node });
        self.must(Actor::System, Command::CancelLeave { node, since: self.state.applied() });
        self.must(Actor::System, Command::BeginLeave { node });
        let since = self.state.applied();
        self.must(Actor::System, Command::ReleaseMember { node, since, holder, secrets_epoch });
        self.must(Actor::System, Command::BeginLeave { node: NodeId(3) });
    }

    /// Leaves a user with a previous password, an open charge and an adopted login.
    fn passwords(&mut self, admin: Actor) {
        let (name, role) = (|| "bob".to_owned(), Role::CryptoUser);
        self.must(admin, LifecycleCommand::SetDeletionPolicy { keep_seconds: 60 }.into());
        self.must(admin, Command::DeleteUser { name: name(), role });
        let undelete = LifecycleCommand::UndeleteUser {
            name: name(),
            role,
            new_name: name(),
            verifier: verifier(),
        };
        self.must(admin, undelete.into());
        let verifier = PasswordVerifier([&verifier().0[..], b"BBBB"].concat());
        self.must(
            admin,
            Command::RotatePassword { name: name(), role, verifier, keep_previous_seconds: 60 },
        );
        let (user, epoch) = self.user("bob");
        let login = LoginId(LoginId::CUT_OFF_BIT | 1);
        self.must(Actor::System, Command::AdoptLogin { login, user, epoch, client_key: [8; 32] });
        self.must(Actor::System, Command::SeeLogins { logins: vec![login] });
        let [refunded, confirmed, _open] = [(); 3].map(|()| {
            self.must(Actor::Anonymous, charge("bob"));
            self.state.applied()
        });
        self.must(Actor::Anonymous, Command::RefundCharge { user, charge: refunded });
        self.must(Actor::Anonymous, Command::ConfirmCharge { user, charge: confirmed });
    }

    /// Ends the admin's logins.
    fn owner_commands(&mut self) {
        let (user, epoch) = self.user("admin");
        // An Ed25519 key.
        let public_key =
            [&b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"[..], &[9; 32]].concat();
        let key = |epoch| AdminKey { user, epoch, public_key: public_key.clone() };
        self.must(Actor::System, RequestCommand::ReplaceKey(key(epoch)).into());
        for unlock in [
            RequestCommand::UnlockByKey(key(epoch + 1)).into(),
            Command::UnlockAdmin { user, epoch: epoch + 2 },
        ] {
            for _ in 0..LOGIN_FAILURES_MAX {
                self.must(
                    Actor::Anonymous,
                    Command::ChargeLogin { name: "admin".to_owned(), role: Role::Admin },
                );
            }
            self.must(Actor::System, unlock);
        }
        self.must(Actor::System, Command::ResetAdminPassword { user, verifier: verifier() });
        let set = Command::SetOwnership {
            previous: Vec::new(),
            members_version: self.state.topology_version(),
            ownership: Vec::new(),
            trust_anchor: Some(vec![3; 9]),
        };
        self.must(
            Actor::System,
            Command::OwnerSigned { owner: self.state.owner_id(), command: set.into() },
        );
    }
}
