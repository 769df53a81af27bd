//! Histories of clusters that together have a command of every kind. They seed the vault's targets.
//!
//! Each entry is applied as it is written, and its result is checked, so a history cannot decay into refusals. Each
//! history leaves its records in the final state: they seed the targets that load a disk.

mod administration;
mod basic;
mod keys;
mod quorum;
mod trust;

use std::collections::HashSet;

use cryptoki_sys::*;
use strongroom_vault::attributes::{self, Attribute, CreationMethod};
use strongroom_vault::codec::{decode_entry, encode_entry};
use strongroom_vault::{
    Actor, ClientId, Command, Endorsement, Entry, JoinPolicy, LEVEL, LogIndex, Member, NewObject,
    NodeId, ObjectId, ObjectMetadata, Outcome, PasswordVerifier, Personality, Refusal, Role, State,
    UserId,
};

pub(super) use self::keys::history as with_keys;
use crate::disk::Disk;

/// The entries and their resulting state.
#[derive(Default)]
pub(super) struct History {
    pub(super) entries: Vec<Entry>,
    pub(super) state: State,
    pub(super) disk: Disk,
}

/// All histories.
///
/// # Panics
/// If a kind of command is in none of them.
pub(super) fn all() -> [History; 7] {
    let all = [
        basic::cloudhsm(),
        basic::token(Personality::Token),
        basic::token(Personality::SoftHsm2),
        administration::history(),
        keys::history(),
        quorum::history(),
        trust::history(),
    ];
    let commands =
        all.iter().flat_map(|history| &history.entries).flat_map(|entry| match &entry.command {
            Command::OwnerSigned { command, .. } => [&entry.command, command],
            command => [command, command],
        });
    let kinds: HashSet<_> = commands.map(std::mem::discriminant).collect();
    assert_eq!(
        kinds.len(),
        count_command_kinds(),
        "add the new command to a history in fuzz/src/targets/history/"
    );
    all
}

/// How many kinds of command the decoder knows. Each is a protobuf field from 16 up, and none is a `fixed32`: the
/// decoder refuses that type in a field that it knows, and skips any other field.
fn count_command_kinds() -> usize {
    let entry = encode_entry(&Entry::of_system(Command::ConfirmClock));
    let is_known = |field: &u32| {
        let mut probe = entry.clone();
        prost::encoding::fixed32::encode(*field, &0, &mut probe);
        decode_entry(&probe).is_err()
    };
    (16..2048).filter(is_known).count()
}

/// Metadata of an AES key of the personality's defaults, a token object.
pub(super) fn aes(personality: Personality) -> ObjectMetadata {
    let template = [
        Attribute::boolean(CKA_TOKEN, true),
        Attribute::number(CKA_VALUE_LEN, 32),
        Attribute::new(CKA_LABEL, *b"label"),
        Attribute::new(CKA_ID, [1, 2, 3]),
        Attribute::boolean(CKA_ENCRYPT, true),
        Attribute::new(CKA_ALLOWED_MECHANISMS, CKM_AES_GCM.to_le_bytes()),
    ];
    let (class, key_type) = (Some(CKO_SECRET_KEY), Some(CKK_AES));
    let mechanism = Some(CKM_AES_KEY_GEN);
    attributes::draft(CreationMethod::Generate, personality, class, key_type, mechanism, &template)
        .map(|draft| ObjectMetadata { size_bits: 256, check_value: Some([1, 2, 3]), ..draft.meta })
        .expect("a template that programs use")
}

impl History {
    /// A cluster with one HSM at the newest level, and the logins of `admin` and of the crypto user `alice`.
    pub(super) fn at_newest_level() -> (Self, Actor, Actor) {
        let (mut history, admin, alice) = Self::activated();
        history.add_hsm(1);
        history.must(Actor::System, Command::RaiseLevel { level: LEVEL });
        (history, admin, alice)
    }

    /// A cluster with the crypto users `alice` and `bob`, and the logins of `admin` and `alice`.
    fn activated() -> (Self, Actor, Actor) {
        let mut history = Self::created(Personality::CloudHsm);
        history.must(
            Actor::System,
            Command::InitialiseCluster {
                cluster_certificate: vec![0x30, 1],
                trust_anchor: vec![2; 9],
            },
        );
        history.must(Actor::Anonymous, Command::ActivateCluster { verifier: verifier() });
        let admin = history.login("admin", Role::Admin);
        for name in ["alice", "bob"] {
            history.create_user(admin, name);
        }
        let alice = history.login("alice", Role::CryptoUser);
        (history, admin, alice)
    }

    fn created(personality: Personality) -> Self {
        let mut history = Self::default();
        let create = Command::CreateCluster {
            masking_domain: [7; 16],
            cluster_id: "cluster-abcdefg2345".to_owned(),
            personality,
            join_policy: JoinPolicy::Automatic,
        };
        history.must(Actor::System, create);
        history
    }

    /// Appends an entry, and applies it.
    pub(super) fn apply(&mut self, actor: Actor, command: Command) -> Result<Outcome, Refusal> {
        let sequence = self.entries.len() as u64 + 1;
        let entry = Entry {
            time_ms: 1_700_000_000_000 + sequence,
            client: ClientId([9; 16]),
            sequence,
            lowest_unanswered: sequence,
            actor,
            command,
        };
        self.entries.push(entry.clone());
        let (result, changes) = self.state.apply(LogIndex(sequence), entry);
        self.disk.write(changes);
        result
    }

    /// Applies an entry that is accepted.
    #[track_caller]
    fn must(&mut self, actor: Actor, command: Command) -> Outcome {
        self.apply(actor, command).expect("the vault accepts the entry")
    }

    fn user(&self, name: &str) -> (UserId, u64) {
        self.state.user_by_name(name).map(|user| (user.id, user.epoch)).expect("a known user")
    }

    fn login(&mut self, name: &str, role: Role) -> Actor {
        self.must(Actor::Anonymous, Command::ChargeLogin { name: name.to_owned(), role });
        let (user, epoch) = self.user(name);
        match self.must(
            Actor::Anonymous,
            Command::OpenLogin { user, epoch, client_key: [7; 32], is_remembered: false },
        ) {
            Outcome::LoginOpened(login) => Actor::Login(login),
            other => panic!("no login: {other:?}"),
        }
    }

    fn create_user(&mut self, admin: Actor, name: &str) {
        let (name, role) = (name.to_owned(), Role::CryptoUser);
        self.must(
            admin,
            Command::CreateUser {
                name,
                role,
                verifier: verifier(),
                factor: None,
                signing_key: None,
                application: None,
            },
        );
    }

    fn add_hsm(&mut self, number: u8) {
        let member = Member { level: LEVEL, ..member(number) };
        self.must(
            Actor::System,
            Command::AddMember { member, endorsement: Endorsement::Provisioner, replaces: None },
        );
    }

    /// An object of `alice`.
    fn new_object(&self, id: u8, meta: ObjectMetadata) -> NewObject {
        NewObject {
            public_key: None,
            id: ObjectId([id; 16]),
            owner: self.user("alice").0,
            meta,
            blob: vec![id],
        }
    }
}

/// An HSM at level 1, with an address and keys that follow from `number`.
pub(super) fn member(number: u8) -> Member {
    Member {
        node: NodeId(0),
        hsm_id: format!("hsm-abcdefg234{number}"),
        witness: false,
        address: format!("127.0.{number}.10"),
        address_v6: None,
        port_offset: 0,
        zone: "strongroom-1a".to_owned(),
        device_key: vec![number; 91],
        sealing_key: vec![number; 32],
        level: 1,
        name: String::new(),
    }
}

fn charge(name: &str) -> Command {
    Command::ChargeLogin { name: name.to_owned(), role: Role::CryptoUser }
}

fn verifier() -> PasswordVerifier {
    PasswordVerifier(b"$argon2id$v=19$m=19456,t=2,p=1$c2FsdHNhbHQ$AAAA".to_vec())
}
