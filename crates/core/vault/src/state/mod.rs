//! The state itself, and reading it.
//!
//! Everything here is metadata in memory; [`crate::StateChange`]s keep the store's records equal to it,
//! and [`State::load`] builds it again from them.

mod audit;
mod deleted;
mod members;
mod objects;
mod quorum;
mod ranges;
mod records;
mod replies;
mod requests;
mod rules;
mod user_records;
mod users;
mod whole_key;

pub(crate) use audit::AuditState;
pub(crate) use deleted::DeletedTable;
pub(crate) use members::MemberTable;
pub(crate) use objects::{ObjectTable, SearchStep};
pub(crate) use quorum::{MtlsRecord, PermissionTable, QuorumRecord, QuorumState};
pub(crate) use records::digest_of;
pub(crate) use replies::{Reply, ReplyCache, RequestStatus};
pub use requests::QuorumTally;
pub(crate) use rules::RuleTable;
pub(crate) use user_records::UserRecords;
pub(crate) use users::UserTable;
pub(crate) use whole_key::{OutdatedKeys, is_public_part};

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cryptoki_sys::{CKA_CLASS, CKA_ID, CKA_LABEL};

use crate::apply::EntryChanges;
use crate::attributes::Attribute;
use crate::codec::{ClusterRecord, ProgressRecord, TopologyRecord};
use crate::lifecycle::KeyEvents;
use crate::rules::selects_version;
use crate::{
    ClientId, Handle, LogIndex, Login, LoginId, NodeId, Object, Outcome, Principal, Refusal,
    SecurityDomain, User, UserId,
};

/// How far the cluster's set-up has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Phase {
    /// No owner yet (personality `token`: C_InitToken has not run).
    Uninitialized,
    /// The owner's certificates are in; no admin yet.
    Initialized,
    /// In use.
    Active,
}

/// The kind of token that programs see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Personality {
    /// CloudHSM: PIN `user:password`, one slot, no C_InitToken.
    CloudHsm,
    /// A generic token: plain PINs, C_InitToken, C_InitPIN.
    Token,
    /// A generic token with SoftHSM2's defaults and PIN rules, for development and tests. Only a local HSM has it.
    SoftHsm2,
}

impl Personality {
    /// Whether it has an SO and one user with plain PINs, C_InitToken and C_InitPIN.
    #[must_use]
    pub fn is_generic_token(self) -> bool {
        matches!(self, Self::Token | Self::SoftHsm2)
    }

    /// Checks that an HSM of this personality may be a member of a cluster.
    ///
    /// # Errors
    /// CKR_ACTION_PROHIBITED for `softhsm2`, whose PINs never lock.
    pub fn check_allows_members(self) -> Result<(), crate::Refusal> {
        if self == Self::SoftHsm2 {
            return Err(crate::refusal::prohibited(
                "personality softhsm2 is only for a local HSM in development and tests: use cloudhsm or token \
                 for a cluster",
            ));
        }
        Ok(())
    }
}

/// The replicated state: users, logins, objects, members, and which requests have been answered.
#[derive(Default)]
pub struct State {
    pub(crate) progress: ProgressRecord,
    /// `None` before the log's first command.
    pub(crate) cluster: Option<ClusterRecord>,
    /// `None` as long as `cluster` is.
    pub(crate) topology: Option<TopologyRecord>,
    pub(crate) members: MemberTable,
    pub(crate) users: UserTable,
    pub(crate) logins: BTreeMap<LoginId, Login>,
    pub(crate) objects: ObjectTable,
    pub(crate) replies: ReplyCache,
    pub(crate) audit: AuditState,
    pub(crate) quorum: QuorumState,
    pub(crate) accesses: PermissionTable,
    pub(crate) rule_table: RuleTable,
    pub(crate) user_records: UserRecords,
    pub(crate) deleted: DeletedTable,
    pub(crate) outdated: OutdatedKeys,
    pub(crate) last_uses: crate::last_use::LastUseTable,
    /// `None` until a trust anchor was registered.
    pub(crate) mtls: Option<MtlsRecord>,
    pub(crate) security_domain: Option<SecurityDomain>,
    pub(crate) trust: crate::trust::TrustTable,
    /// Below level 3 it is only in memory, and may differ between HSMs.
    pub(crate) last_change: LogIndex,
    /// What the entry that is being applied has changed so far. Empty between entries.
    pub(crate) changes: EntryChanges,
    /// Of the last entry; only in memory.
    pub(crate) key_events: KeyEvents,
}

impl State {
    /// The first user number that is not of a fixed user.
    const FIRST_USER: UserId = UserId(3);
    /// The first member's number.
    pub(crate) const FIRST_NODE: NodeId = NodeId(1);

    /// The state before the log's first entry.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The last entry that was applied.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.progress.applied
    }

    /// The newest time that an entry carried, in milliseconds since 1970. It goes back only when the clock is
    /// corrected ([`crate::clock`]).
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.progress.time_ms
    }

    /// How far the set-up has come.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.cluster.as_ref().map_or(Phase::Uninitialized, |cluster| cluster.phase)
    }

    /// The token's personality; `CloudHsm` before the cluster is created.
    #[must_use]
    pub fn personality(&self) -> Personality {
        self.cluster.as_ref().map_or(Personality::CloudHsm, |cluster| cluster.personality)
    }

    /// `cluster-…`; empty before the cluster is created.
    #[must_use]
    pub fn cluster_id(&self) -> &str {
        self.cluster.as_ref().map_or("", |cluster| &cluster.cluster_id)
    }

    /// The masking domain; zeros before the cluster is created.
    #[must_use]
    pub fn masking_domain(&self) -> [u8; 16] {
        self.cluster.as_ref().map_or([0; 16], |cluster| cluster.masking_domain)
    }

    /// The owner's certificate of the cluster's key, DER.
    #[must_use]
    pub fn cluster_certificate(&self) -> Option<&[u8]> {
        self.cluster.as_ref()?.cluster_certificate.as_deref()
    }

    /// The owner's own certificate (customerCA), DER.
    #[must_use]
    pub fn trust_anchor(&self) -> Option<&[u8]> {
        self.cluster.as_ref()?.trust_anchor.as_deref()
    }

    /// The key holders who can open the cluster's backups.
    #[must_use]
    pub fn security_domain(&self) -> Option<&SecurityDomain> {
        self.security_domain.as_ref()
    }

    /// The token's label: 32 bytes, blank-padded; empty before C_InitToken.
    #[must_use]
    pub fn token_label(&self) -> &[u8] {
        self.cluster.as_ref().map_or(&[], |cluster| &cluster.token_label)
    }

    /// A user by number.
    #[must_use]
    pub fn user(&self, id: UserId) -> Option<&User> {
        self.users.get(id)
    }

    /// A user by name, in any case.
    #[must_use]
    pub fn user_by_name(&self, name: &str) -> Option<&User> {
        self.users.by_name(name)
    }

    /// All users, by number.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.iter()
    }

    /// An open login.
    #[must_use]
    pub fn login(&self, id: LoginId) -> Option<&Login> {
        self.logins.get(&id)
    }

    /// All open logins, oldest first.
    pub fn logins(&self) -> impl Iterator<Item = &Login> {
        self.logins.values()
    }

    /// A token object, without a permission check.
    #[must_use]
    pub fn object(&self, handle: Handle) -> Option<&Object> {
        self.objects.get(handle)
    }

    /// How many token objects there are.
    #[must_use]
    pub fn object_count(&self) -> usize {
        self.objects.len()
    }

    /// Whether the audit log may have an object's label and id. A token's SO reads the log, and PKCS#11 hides private
    /// objects from the SO.
    #[must_use]
    pub fn shows_names_of(&self, object: &Object) -> bool {
        !self.personality().is_generic_token()
            || !object.meta.flags.contains(crate::AttributeFlags::PRIVATE)
    }

    /// The token objects above `after`, without a permission check, by rising handle.
    pub fn objects_after(&self, after: Handle) -> impl Iterator<Item = &Object> {
        self.objects.looks(&[], after).filter_map(object_of)
    }

    /// The token objects above `after` that `who` may see and that match all of `template`, by rising handle. If the
    /// second part is true, something in the template (CKA_MODULUS, …) is only in the object's sealed body, and the
    /// caller has to compare that itself.
    ///
    /// It finds only a key's newest version, unless the template tells versions apart: names one
    /// ([`crate::rules::CKA_VERSION`]), or something that only one has (CKA_CHECK_VALUE, CKA_MODULUS, …).
    ///
    /// An index serves a template with CKA_CLASS, CKA_KEY_TYPE, CKA_LABEL or CKA_ID: the search then visits only
    /// objects that match all of these.
    pub fn find<'a>(
        &'a self,
        who: &'a Principal,
        template: &'a [Attribute],
        after: Handle,
    ) -> impl Iterator<Item = (&'a Object, bool)> {
        self.objects
            .looks(template, after)
            .filter_map(object_of)
            .filter_map(move |object| Some((object, self.fits(who, object, template)?)))
    }

    /// One step of [`State::find`], since a search blocks changes. Visits up to `looks_max` objects and returns up to
    /// `found_max`, with the last one visited if more may follow.
    pub fn find_step<'a>(
        &'a self,
        who: &Principal,
        template: &[Attribute],
        after: Handle,
        found_max: usize,
        looks_max: usize,
    ) -> (Vec<(&'a Object, bool)>, Option<Handle>) {
        let mut found = Vec::new();
        let mut last = after;
        for (looks, look) in self.objects.looks(template, after).enumerate() {
            if looks >= looks_max || found.len() >= found_max {
                return (found, Some(last));
            }
            last = look.handle();
            if let Some(object) = object_of(look)
                && let Some(body) = self.fits(who, object, template)
            {
                found.push((object, body));
            }
        }
        (found, None)
    }

    /// A live key that the owner of `key` would find beside it, with the attribute that both have.
    pub(crate) fn duplicate_of(
        &self,
        key: &crate::CompleteObject,
    ) -> Option<(Handle, &'static str)> {
        if key.rules.version.is_some_and(|version| version.replaced) {
            return None;
        }
        let is_version = |other| self.first_version(other) == key.first_version();
        self.find_duplicate(key.object.owner, [&key.object].into_iter(), is_version)
    }

    /// A live key of `user`, or one shared with it, that has the class and the label or id of one of `keys`.
    pub(crate) fn find_duplicate<'a>(
        &self,
        user: UserId,
        keys: impl Iterator<Item = &'a Object>,
        is_excepted: impl Fn(Handle) -> bool,
    ) -> Option<(Handle, &'static str)> {
        let names = keys.flat_map(|Object { meta, .. }| {
            [
                (CKA_LABEL, "label", meta.class, &meta.label),
                (CKA_ID, "id", meta.class, &meta.cka_id),
            ]
        });
        let is_rival = |other: &&Object| {
            self.is_user_of(user, other) && !self.is_replaced(other) && !is_excepted(other.handle)
        };
        // Each name once, since many keys may have the same.
        let names = BTreeSet::from_iter(names.filter(|(.., value)| !value.is_empty()));
        names.into_iter().find_map(|(kind, name, class, value)| {
            let template =
                [Attribute::number(CKA_CLASS, class), Attribute::new(kind, value.clone())];
            let mut found = self.objects.looks(&template, Handle(0)).filter_map(object_of);
            Some((found.find(is_rival)?.handle, name))
        })
    }

    /// Whether a user owns a key, or it is shared with that user.
    #[must_use]
    pub fn is_user_of(&self, user: UserId, key: &Object) -> bool {
        key.owner == user || self.access(key.handle).is_some_and(|it| it.shared.contains(&user))
    }

    /// What the last entry has done to keys.
    #[must_use]
    pub fn key_events(&self) -> &KeyEvents {
        &self.key_events
    }

    /// Whether `who` sees an object that matches a template, and if so, whether the body decides.
    fn fits(&self, who: &Principal, object: &Object, template: &[Attribute]) -> Option<bool> {
        if self.is_replaced(object) && !selects_version(template) {
            return None;
        }
        let mut body = false;
        for attribute in template {
            match self.matches(who, object, attribute) {
                Some(true) => {}
                Some(false) => return None,
                None => body = true,
            }
        }
        self.sees(who, object).then_some(body)
    }

    /// The result of a client's change, if it has run. A change that ran and whose reply is forgotten gives a refusal;
    /// `None` means that it has not run.
    #[must_use]
    pub fn remembered(&self, client: ClientId, sequence: u64) -> Option<Result<Outcome, Refusal>> {
        match self.replies.seen(client, sequence) {
            RequestStatus::Never => None,
            RequestStatus::Answered(result) => Some(result.clone()),
            RequestStatus::Forgotten => Some(Err(ReplyCache::forgotten())),
        }
    }
}

fn object_of(look: SearchStep<'_>) -> Option<&Object> {
    match look {
        SearchStep::Object(object) => Some(object),
        SearchStep::Passed(_) => None,
    }
}

impl Default for ProgressRecord {
    fn default() -> Self {
        Self {
            applied: LogIndex(0),
            time_ms: 0,
            running_ms: 0,
            next_handle: Handle::FIRST,
            next_user: State::FIRST_USER,
            next_node: State::FIRST_NODE,
            last_change: LogIndex(0),
            displaced_keys: 0,
        }
    }
}

/// Counts, not contents: a state may hold a million labels.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("applied", &self.progress.applied)
            .field("phase", &self.phase())
            .field("personality", &self.personality())
            .field("users", &self.users.len())
            .field("logins", &self.logins.len())
            .field("objects", &self.objects.len())
            .field("members", &self.members.present.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use cryptoki_sys::*;

    use super::*;
    use crate::testing::{TestVault, aes};
    use crate::{Actor, AttributeFlags, ObjectMetadata};

    fn filled() -> (TestVault, Actor, Vec<Handle>) {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let handles = (0..20_u8).map(|number| {
            let label = format!("key{}", number % 5).into_bytes();
            let meta =
                ObjectMetadata { label, cka_id: vec![number % 4], ..aes(Personality::CloudHsm) };
            vault.object(alice, meta)
        });
        let handles = handles.collect();
        (vault, alice, handles)
    }

    fn find(vault: &TestVault, actor: Actor, template: &[Attribute], after: Handle) -> Vec<Handle> {
        let who = vault.state.principal(actor).expect("an open login");
        vault.state.find(&who, template, after).map(|(object, _)| object.handle).collect()
    }

    #[test]
    fn a_search_by_index_finds_what_a_search_of_all_finds() {
        let (vault, alice, handles) = filled();
        let class = Attribute::number(CKA_CLASS, CKO_SECRET_KEY);
        for number in 0..20_usize {
            let label = Attribute::new(CKA_LABEL, format!("key{}", number % 5));
            let id = Attribute::new(CKA_ID, [(number % 4) as u8]);
            let labelled: Vec<_> = handles.iter().copied().skip(number % 5).step_by(5).collect();
            assert_eq!(find(&vault, alice, &[label.clone(), class.clone()], Handle(0)), labelled);
            let both = find(&vault, alice, &[label, id], Handle(0));
            assert_eq!(both, [handles[number]]);
        }
        assert_eq!(find(&vault, alice, &[class], Handle(0)), handles);
        assert!(find(&vault, Actor::Anonymous, &[], Handle(0)).is_empty());
    }

    #[test]
    fn a_search_goes_on_after_a_handle() {
        let (vault, alice, handles) = filled();
        let label = [Attribute::new(CKA_LABEL, *b"key0")];
        assert_eq!(find(&vault, alice, &label, handles[4]), [handles[5], handles[10], handles[15]]);
        assert_eq!(find(&vault, alice, &label, handles[5]), [handles[10], handles[15]]);
        assert_eq!(find(&vault, alice, &[], handles[17]), handles[18..]);
        for template in [&label[..], &[]] {
            assert!(find(&vault, alice, template, Handle(u64::MAX)).is_empty());
        }
    }

    #[test]
    fn a_search_in_steps_finds_the_same_and_never_looks_for_long() {
        let (vault, alice, handles) = filled();
        let label = [Attribute::new(CKA_LABEL, *b"key0")];
        let secret = [Attribute::number(CKA_CLASS, CKO_SECRET_KEY)];
        for (actor, template) in
            [(alice, &label[..]), (alice, &secret[..]), (alice, &[]), (Actor::Anonymous, &[])]
        {
            for (found_max, looks_max) in [(1, 1), (2, 3), (3, 2), (100, 7), (100, 100)] {
                let who = vault.state.principal(actor).expect("an open login");
                let (mut all, mut after, mut steps) = (Vec::new(), Some(Handle(0)), 0);
                while let Some(from) = after {
                    let (found, next) =
                        vault.state.find_step(&who, template, from, found_max, looks_max);
                    assert!(found.len() <= found_max);
                    all.extend(found.iter().map(|(object, _)| object.handle));
                    after = next;
                    steps += 1;
                }
                assert_eq!(all, find(&vault, actor, template, Handle(0)));
                assert!(steps <= 1 + handles.len());
            }
        }
    }

    #[test]
    fn an_object_is_found_by_its_new_label_only() {
        let (mut vault, alice, handles) = filled();
        let meta = ObjectMetadata { label: b"renamed".to_vec(), ..vault.meta(handles[0]) };
        vault.must(alice, crate::Command::SetMeta { handle: handles[0], version: 1, meta });
        let new = [Attribute::new(CKA_LABEL, *b"renamed")];
        let old = [Attribute::new(CKA_LABEL, *b"key0")];
        assert_eq!(find(&vault, alice, &new, Handle(0)), [handles[0]]);
        assert_eq!(find(&vault, alice, &old, Handle(0)), [handles[5], handles[10], handles[15]]);
        vault.must(alice, crate::Command::DestroyObject { handle: handles[0] });
        assert!(find(&vault, alice, &new, Handle(0)).is_empty());
    }

    #[test]
    fn what_only_the_body_knows_is_left_to_the_caller() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let mut public = crate::testing::public_key(crate::AttributeFlags::VERIFY);
        public.key_type = Some(CKK_RSA);
        vault.object(alice, public);
        let who = vault.state.principal(alice).expect("an open login");
        let template = [Attribute::new(CKA_MODULUS, [1])];
        let found: Vec<_> = vault.state.find(&who, &template, Handle(0)).collect();
        assert!(found.iter().all(|(_, body)| *body));
        assert_eq!(found.len(), 1);
    }

    #[test]
    fn only_private_objects_of_a_token_are_unnamed_in_the_audit_log() {
        let (token, ..) = TestVault::token();
        let (cluster, _, handles) = filled();
        let mut object = cluster.state.object(handles[0]).expect("a key").clone();
        for (flags, named_on_token) in
            [(AttributeFlags::PRIVATE, false), (AttributeFlags::TOKEN, true)]
        {
            object.meta.flags = flags;
            assert_eq!(token.state.shows_names_of(&object), named_on_token);
            assert!(cluster.state.shows_names_of(&object));
        }
    }

    #[test]
    fn masking_domain_and_label_are_those_of_the_commands() {
        assert_eq!(TestVault::new().state.masking_domain(), [0; 16]);
        let (vault, ..) = TestVault::token();
        assert_eq!(vault.state.masking_domain(), [7; 16]);
        assert_eq!(vault.state.token_label(), [b' '; 32]);
    }

    #[test]
    fn debug_output_has_counts_and_no_labels() {
        let (vault, ..) = filled();
        let output = format!("{:?}", vault.state);
        assert!(output.contains("objects: 20") && !output.contains("key0"), "{output}");
    }
}
