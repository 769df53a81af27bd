//! Keys with rules, versions and use counts; users' records; replication and rescue.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use cryptoki_sys::*;
use strongroom_vault::last_use::{CoverageGap, GapCause, LastUse, ReportedPosition, UseReport};
use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::rescue::KeySelection;
use strongroom_vault::rules::{KeyVersion, Network, RateLimit, Rules, RulesChange};
use strongroom_vault::user_records::{NewKey, RecordTransaction, RecordWrite, UserRecordContent};
use strongroom_vault::whole_key::{KeyCommand, PublicKeyHash};
use strongroom_vault::{
    Actor, AttributeFlags, Command, Handle, KeyPermissions, LogIndex, NewObject, ObjectMetadata,
    ObjectSet, Outcome, Personality, Role,
};

use super::{History, aes};

const RECORD_NAME: &str = "key/1";
const HOUR_MS: u64 = 3_600_000;

/// Leaves live keys with rules, ledgers and last uses, and a record with keys and a child.
pub(in crate::targets) fn history() -> History {
    let (mut history, admin, alice) = History::at_newest_level();
    history.invalid_objects(alice);
    history.rules(alice);
    history.report_use();
    history.rescue(admin, alice);
    history.replicas(admin);
    history.records(alice);
    history.whole_key(alice);
    history
}

/// One network of each address family.
pub(super) fn networks() -> BTreeSet<Network> {
    let networks = [
        Network::new(Ipv4Addr::LOCALHOST.into(), 8),
        Network::new(Ipv6Addr::LOCALHOST.into(), 128),
    ];
    networks.map(|network| network.expect("a valid prefix")).into()
}

impl History {
    /// The keys and records that `backup rescue` would take from this state.
    pub(in crate::targets) fn object_sets(&self) -> Vec<ObjectSet> {
        let labels = [key_meta().label, RECORD_NAME.into()].into();
        self.state.select_for_rescue(&KeySelection { labels, handles: BTreeSet::new() })
    }

    /// Metadata that no template produces: only an entry's own check can refuse it.
    fn invalid_objects(&mut self, owner: Actor) {
        let valid = key_meta();
        let with_flag = |flag, on| {
            let mut meta = key_meta();
            meta.flags.set(flag, on);
            meta
        };
        let metas = [
            with_flag(AttributeFlags(!AttributeFlags::ALL.0), true),
            with_flag(AttributeFlags::PRIVATE, false),
            with_flag(AttributeFlags::EXTRACTABLE | AttributeFlags::NEVER_EXTRACTABLE, true),
            ObjectMetadata { class: CKO_DATA, key_type: None, ..valid.clone() },
            ObjectMetadata { more: [(CKA_LABEL, vec![1])].into(), ..valid },
        ];
        for meta in metas {
            let objects = vec![self.new_object(1, meta)];
            self.apply(owner, Command::CreateObjects { objects }).expect_err("invalid metadata");
        }
    }

    /// Makes the first key, with every rule, a lease and a second version.
    fn rules(&mut self, owner: Actor) {
        let (handle, objects) = (Handle::FIRST, vec![self.new_object(1, key_meta())]);
        self.must(owner, Command::CreateObjects { objects });
        let (name, role) = ("bob".to_owned(), Role::CryptoUser);
        self.must(owner, Command::ShareObject { handle, name, role, share: true });
        let later_ms = self.state.time_ms() + HOUR_MS;
        let change = RulesChange {
            mechanisms: Some([CKM_AES_GCM].into()),
            not_before_ms: Some(1),
            not_after_ms: Some(later_ms),
            expires_ms: Some(later_ms),
            networks: Some(networks()),
            uses_max: Some(1000),
            rate: Some(RateLimit { uses: 100, seconds: 60 }),
            rotate_every_s: Some(86_400),
            tags: [("team".to_owned(), "a".to_owned())].into(),
            untag: ["old".to_owned()].into(),
        };
        self.must(owner, Command::SetRules { handle, change: change.into() });
        let keys = vec![(handle, self.new_object(2, key_meta()))];
        self.must(owner, Command::RotateKeys { keys });
        for handle in [handle, Handle(handle.0 + 1)] {
            self.must(
                Actor::System,
                Command::LeaseUses { handle, returned: (LogIndex(1), 1), wanted: 5 },
            );
        }
    }

    fn report_use(&mut self) {
        let (time_ms, user) = (self.state.time_ms(), self.user("alice").0.0);
        let last = LastUse {
            time_ms,
            user,
            function: 1,
            caller: b"caller".to_vec(),
            ..Default::default()
        };
        let report = UseReport {
            node: 1,
            uses: [(Handle::FIRST.0 + 1, last)].into(),
            position: Some(ReportedPosition {
                sequence: 3,
                hash: vec![1; 32],
                time_ms,
                is_final: false,
            }),
            gap: Some(CoverageGap {
                from_ms: 1,
                cause: GapCause::Crash.into(),
                ..Default::default()
            }),
        };
        self.must(Actor::System, Command::ReportUses(report.into()));
    }

    /// Destroys the first key for good, and brings it back as from a backup.
    fn rescue(&mut self, admin: Actor, owner: Actor) {
        let (handle, set) = (Handle::FIRST, self.object_sets().remove(0));
        self.must(admin, LifecycleCommand::SetDeletionPolicy { keep_seconds: 60 }.into());
        self.must(owner, Command::DestroyObject { handle });
        self.must(admin, LifecycleCommand::Purge { keys: vec![handle] }.into());
        self.must(
            admin,
            LifecycleCommand::Rescue { set, blobs: vec![vec![1]], settings: Vec::new() }.into(),
        );
    }

    /// A key arrives from another cluster, and then its second version.
    fn replicas(&mut self, admin: Actor) {
        let (object, access) = (self.new_object(3, key_meta()), KeyPermissions::default());
        self.must(
            admin,
            Command::InsertObject { object, access: access.clone(), rules: Box::default() },
        );
        let first = Handle(Handle::FIRST.0 + 2);
        let version = Some(KeyVersion { first, number: 2, replaced: false });
        let versions =
            vec![(self.new_object(4, key_meta()), access, Rules { version, ..Rules::default() })];
        self.must(
            admin,
            LifecycleCommand::InsertVersions { existing: Some((first, 1)), versions }.into(),
        );
    }

    /// Links a pair, and a copy of its public key later. Restricts, shares and deletes another key.
    fn whole_key(&mut self, owner: Actor) {
        let (public_key, flags) =
            (PublicKeyHash([7; 16]), AttributeFlags::TOKEN | AttributeFlags::PRIVATE);
        let half = |id, class, public_key| {
            let meta = ObjectMetadata {
                class,
                key_type: Some(CKK_EC),
                flags,
                size_bits: 256,
                ..Default::default()
            };
            NewObject { public_key, ..self.new_object(id, meta) }
        };
        let objects = vec![
            half(7, CKO_PUBLIC_KEY, None),
            half(8, CKO_PUBLIC_KEY, Some(public_key)),
            half(9, CKO_PRIVATE_KEY, Some(public_key)),
            self.new_object(10, key_meta()),
        ];
        let id = objects[0].id;
        let Outcome::Created(made) = self.must(owner, Command::CreateObjects { objects }) else {
            unreachable!()
        };
        self.must(
            Actor::System,
            KeyCommand::Link { public_keys: vec![(made[0], id, public_key)] }.into(),
        );
        let (handle, meta, restrictions) = (made[3], key_meta(), AttributeFlags::default());
        self.must(owner, KeyCommand::Restrict { handle, version: 1, meta, restrictions }.into());
        self.must(
            owner,
            KeyCommand::Share { handle, name: "bob".to_owned(), role: Role::CryptoUser }.into(),
        );
        self.must(owner, KeyCommand::Delete { handle }.into());
    }

    /// Writes a record with a key and a child, and rotates the key on schedule.
    fn records(&mut self, owner: Actor) {
        let mut meta = key_meta();
        meta.flags.set(AttributeFlags::DESTROYABLE | AttributeFlags::MODIFIABLE, false);
        let ends_ms = self.state.time_ms() + HOUR_MS;
        let parent = RecordWrite {
            name: RECORD_NAME.to_owned(),
            content: UserRecordContent {
                value: b"value".to_vec(),
                ends_ms,
                rotate_at_ms: 1,
                rotate_every_ms: HOUR_MS,
                ..Default::default()
            },
            destroy: Vec::new(),
            add: vec![NewKey { number: 1, ends_ms, object: self.new_object(5, meta.clone()) }],
        };
        let child = RecordWrite {
            name: "alias/a".to_owned(),
            content: UserRecordContent { parent: RECORD_NAME.to_owned(), ..Default::default() },
            ..Default::default()
        };
        let transaction = RecordTransaction {
            conditions: vec![(RECORD_NAME.to_owned(), LogIndex(0))],
            puts: vec![parent, child],
            deletes: vec!["absent".to_owned()],
            caller: b"caller".to_vec(),
        };
        self.must(owner, Command::WriteRecords { transaction });
        let record = self
            .state
            .user_records(self.user("alice").0, "", RECORD_NAME)
            .next()
            .expect("the parent")
            .id;
        let successor = Some(self.new_object(6, meta));
        self.must(Actor::System, Command::RunSchedule { record, successor });
    }
}

fn key_meta() -> ObjectMetadata {
    aes(Personality::CloudHsm)
}
