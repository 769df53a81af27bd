//! A cluster from level 0 on, and a token: users, logins, objects, members, deletions and quorum requests.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use strongroom_vault::lifecycle::{LifecycleCommand, NewOwner};
use strongroom_vault::quorum::{Service, SignerChange, SignerKey};
use strongroom_vault::requests::{
    QuorumScope, RequestCommand, RequestTerms, denial_message, signed_message,
};
use strongroom_vault::{
    Actor, Command, Endorsement, Handle, JoinPolicy, KeyPermissions, LoginId, Member,
    NamedApprovers, NewObject, NodeId, ObjectId, ObjectMetadata, Outcome, Personality, Role,
};

use super::{History, aes, charge, member, verifier};

pub(super) fn cloudhsm() -> History {
    let (mut history, admin, alice) = History::activated();
    history.objects(alice, Personality::CloudHsm);
    history.must(Actor::Anonymous, charge("nobody"));
    history.must(Actor::Anonymous, charge("alice"));
    let (user, epoch) = history.user("alice");
    history.must(Actor::Anonymous, Command::RefundLogin { user, epoch });
    let change = |name: &str| Command::ChangePassword {
        name: name.to_owned(),
        role: Role::CryptoUser,
        verifier: verifier(),
    };
    history.must(admin, change("bob"));
    let delete = Command::DeleteUser { name: "bob".to_owned(), role: Role::CryptoUser };
    history.must(admin, delete);
    history.members(admin);
    history.deletions(admin, alice);
    history.requests(admin, alice);
    history.close(alice);
    history
}

pub(super) fn token(personality: Personality) -> History {
    let mut history = History::created(personality);
    let init = |so_epoch| Command::InitToken {
        label: b"a token                         ".to_vec(),
        so_verifier: verifier(),
        so_epoch,
    };
    history.must(Actor::Anonymous, init(0));
    let so = history.login("so", Role::Admin);
    history.must(so, Command::InitPin { verifier: verifier() });
    let user = history.login("user", Role::CryptoUser);
    history.objects(user, personality);
    let (_, epoch) = history.user("so");
    history.must(Actor::Anonymous, init(epoch));
    history
}

impl History {
    fn close(&mut self, actor: Actor) {
        if let Actor::Login(login) = actor {
            self.must(actor, Command::CloseLogins { logins: vec![login, LoginId(u64::MAX)] });
        }
    }

    /// HSMs come, are approved, move and go; secrets and certificates follow.
    fn members(&mut self, admin: Actor) {
        let add = |number, endorsement, replaces| Command::AddMember {
            member: member(number),
            endorsement,
            replaces,
        };
        self.must(Actor::System, add(1, Endorsement::Provisioner, None));
        let certificate = vec![0x30];
        self.must(Actor::System, add(2, Endorsement::Owner { certificate }, None));
        let policy = JoinPolicy::Quorum { approvals: 1 };
        self.must(admin, Command::SetJoinPolicy { policy });
        for number in [3, 4] {
            self.must(Actor::System, Command::RequestJoin { member: member(number) });
        }
        let fingerprint = member(3).fingerprint();
        self.must(admin, Command::ApproveJoin { fingerprint });
        self.must(Actor::System, add(3, Endorsement::Admins, None));
        let sealed = (1..4).map(|node| (NodeId(node), vec![1; 9])).collect();
        self.must(Actor::System, Command::RotateSecrets { epoch: 2, sealed });
        self.must(Actor::System, add(3, Endorsement::Provisioner, Some(NodeId(3))));
        self.must(Actor::System, Command::RemoveMember { node: NodeId(2), receipt: false });
        let (address, zone) = ("::1".to_owned(), "b".to_owned());
        let (node, address_v6) = (NodeId(1), Some(std::net::Ipv6Addr::LOCALHOST));
        let update = Command::UpdateMember {
            node,
            address,
            address_v6,
            port_offset: 9,
            zone,
            level: 1,
            name: String::new(),
        };
        self.must(Actor::System, update);
        self.must(Actor::System, Command::RaiseLevel { level: 1 });
        let keys = vec![vec![1], vec![2]];
        self.must(admin, Command::SetRecoveryKeys { keys, threshold: 2 });
        self.must(admin, Command::SetCutOffPolicy { seconds: 60 });
        let cluster_certificate = vec![0x30, 2];
        let install = Command::InstallClusterCertificate { generation: 2, cluster_certificate };
        self.must(admin, install);
        let id = ObjectId([1; 16]);
        let objects = vec![(Handle::FIRST, id, vec![3; 41])];
        self.must(Actor::System, Command::Remask { objects });
        let (user, epoch) = self.user("alice");
        self.must(Actor::System, Command::MergeFailures { failures: vec![(user, epoch, 1)] });
        self.must(Actor::System, Command::Recovered { fence: 1, members: vec![NodeId(4)] });
    }

    /// Leaves a deleted key and a deleted user.
    fn deletions(&mut self, admin: Actor, owner: Actor) {
        let level = strongroom_vault::LEVEL;
        for Member { node, address, address_v6, port_offset, zone, name, .. } in
            Vec::from_iter(self.state.members().cloned())
        {
            self.must(
                Actor::System,
                Command::UpdateMember { node, address, address_v6, port_offset, zone, level, name },
            );
        }
        self.must(Actor::System, Command::RaiseLevel { level });
        self.must(admin, LifecycleCommand::SetDeletionPolicy { keep_seconds: 60 }.into());
        let (name, role) = (|| "carol".to_owned(), Role::CryptoUser);
        self.create_user(admin, &name());
        let (handle, keys) = (Handle::FIRST, || vec![Handle::FIRST]);
        self.must(owner, Command::DestroyObject { handle });
        self.must(
            owner,
            LifecycleCommand::Undelete { keys: keys(), allow_duplicates: false }.into(),
        );
        let to = |name| NewOwner { name, approvals: Vec::new(), allow_duplicates: false };
        self.must(owner, LifecycleCommand::Transfer { keys: keys(), to: to(name()) }.into());
        self.must(
            admin,
            LifecycleCommand::TransferAndDeleteUser {
                name: name(),
                role,
                to: to("alice".to_owned()),
            }
            .into(),
        );
        self.must(owner, Command::DestroyObject { handle });
        self.must(Actor::System, LifecycleCommand::Expire.into());
    }

    /// Requests run, expire, are cancelled and are denied. Leaves the denied one, and a key with named approvers.
    fn requests(&mut self, admin: Actor, owner: Actor) {
        let signers = [(admin, "admin", Role::Admin), (owner, "alice", Role::CryptoUser)];
        let keys = signers.map(|(actor, name, role)| self.register(actor, name, role));
        let approvers = NamedApprovers::from_iter(
            signers.iter().zip(&keys).map(|((_, name, _), key)| (self.user(name).0, spki(key))),
        );
        let (user, meta) = (self.user("alice").0, aes(Personality::CloudHsm));
        let objects = vec![self.new_object(3, meta)];
        let access =
            KeyPermissions { manage_quorum: 2, approvers: approvers.clone(), ..Default::default() };
        let created = self.must(owner, Command::CreateShared { objects, access });
        let Outcome::Created(handles) = created else { panic!("no key: {created:?}") };
        let (key, arguments_hash, statement) = (handles[0], [1; 32], b"statement");
        for expires_ms in [u64::MAX, u64::MAX, u64::MAX, 1] {
            let terms = RequestTerms {
                statement: statement.to_vec(),
                salt: [2; 16],
                arguments_hash,
                password: Some(verifier()),
                scopes: [QuorumScope { service: Service::KeyManagement, key }].into(),
                removed_users: [user].into(),
                expires_ms,
                effects: None,
            };
            self.must(owner, RequestCommand::File(terms).into());
        }
        for (id, signer) in [(1, &keys[0]), (1, &keys[1]), (2, &keys[1])] {
            let signature = signer.sign(&signed_message(statement)).as_ref().to_vec();
            let public_key = spki(signer);
            self.must(owner, RequestCommand::Approve { id, public_key, signature }.into());
        }
        let command = Box::new(RequestCommand::SetApprovers { key, approvers }.into());
        self.must(owner, Command::Requested { id: 1, arguments_hash, command });
        self.must(admin, RequestCommand::Deny(2).into());
        let (public_key, signature) =
            (spki(&keys[0]), keys[0].sign(&denial_message(statement)).as_ref().to_vec());
        self.must(admin, RequestCommand::DenySigned { id: 2, public_key, signature }.into());
        self.must(owner, RequestCommand::Cancel(3).into());
        self.must(Actor::System, RequestCommand::Expire(4).into());
        self.must(admin, RequestCommand::SetEnforcement(false).into());
    }

    /// Registers a key that approves requests.
    fn register(&mut self, actor: Actor, name: &str, role: Role) -> Ed25519KeyPair {
        let signer = Ed25519KeyPair::from_seed_unchecked(&[role as u8; 32]).expect("a seed");
        let approval_data = self.generate_token(actor, Service::Registration);
        let signature = signer.sign(&approval_data).as_ref().to_vec();
        let key = SignerKey {
            public_key: spki(&signer),
            approval_data,
            signature,
            endorsement: Vec::new(),
        };
        let (name, change) = (name.to_owned(), SignerChange::Register { key, mfa: false });
        self.must(actor, Command::ChangeSigner { name, role, verifier: None, change });
        signer
    }

    /// Makes two objects, changes one, destroys the other.
    fn objects(&mut self, actor: Actor, personality: Personality) {
        let Actor::Login(login) = actor else { return };
        let owner = self.state.login(login).map(|login| login.user).expect("an open login");
        let meta = aes(personality);
        let object = |id| NewObject {
            public_key: None,
            id: ObjectId([id; 16]),
            owner,
            meta: meta.clone(),
            blob: vec![id; 40],
        };
        self.must(actor, Command::CreateObjects { objects: vec![object(1), object(2)] });
        let label = b"another label".to_vec();
        let meta = ObjectMetadata { label, ..meta };
        self.must(actor, Command::SetMeta { handle: Handle::FIRST, version: 1, meta });
        let second = Handle(Handle::FIRST.0 + 1);
        self.must(actor, Command::DestroyObject { handle: second });
    }
}

fn spki(key: &Ed25519KeyPair) -> Vec<u8> {
    key.public_key().as_der().expect("a public key encodes").as_ref().to_vec()
}
