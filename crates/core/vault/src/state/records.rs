//! The state as records: built again from them, and hashed.

use std::hash::{Hash, Hasher};

use aws_lc_rs::digest;

use super::State;
use crate::codec::{self, RecordKey};
use crate::{Handle, LogIndex, Object};

impl State {
    /// Puts one of the store's records. All are put, in any order, and then
    /// [`State::finish_load`] is called.
    ///
    /// # Errors
    /// If this build does not know the key or the value.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), codec::Error> {
        codec::load_record(self, key, value)
    }

    /// Checks that the records that were loaded belong together.
    ///
    /// # Errors
    /// If some are missing or contradict others: the store has lost or mixed up records.
    pub fn finish_load(&mut self) -> Result<(), codec::Error> {
        self.objects.loaded();
        self.load_last_change();
        self.load_outdated_keys();
        self.check_consistency()
    }

    /// Takes over from `previous`, for a token whose records other processes change too. `self` was loaded from all
    /// but the [session records](codec::is_session_record); it gets the logins of users who still exist, and an index
    /// above `previous`'s and `floor`.
    pub fn continue_from(&mut self, previous: Self, floor: LogIndex) {
        let applied = self.progress.applied.max(previous.progress.applied).max(floor);
        self.progress.applied = LogIndex(applied.0.saturating_add(1));
        self.logins = previous.logins;
        self.logins.retain(|_, login| self.users.get(login.user).is_some());
    }

    pub(crate) fn check_consistency(&self) -> Result<(), codec::Error> {
        let check = |holds: bool, what| holds.then_some(()).ok_or(codec::Error::Inconsistent(what));
        check(self.users.is_consistent(), "users")?;
        let next_user = self.progress.next_user;
        check(next_user >= Self::FIRST_USER, "user numbers")?;
        check(self.users.iter().all(|user| user.id < next_user), "user numbers")?;
        let known = |user| self.users.get(user).is_some();
        check(self.logins.values().all(|login| known(login.user)), "logins")?;
        let mut here = self.logins.keys().filter(|id| !id.began_cut_off());
        let newest = here.next_back().map_or(0, |id| id.0);
        check(newest <= self.progress.applied.0, "login numbers")?;
        let next_handle = self.progress.next_handle;
        check(next_handle >= Handle::FIRST && !next_handle.is_session(), "handles")?;
        let highest = self.objects.iter().next_back().map(|object| object.handle);
        check(highest.is_none_or(|handle| handle < next_handle), "handles")?;
        check(self.replies.is_consistent(), "replies")?;
        check(self.topology.is_some() == self.cluster.is_some(), "topology")?;
        check(self.progress.next_node >= Self::FIRST_NODE, "node numbers")?;
        if let Some(topology) = &self.topology {
            check(topology.version <= self.progress.applied, "topology version")?;
            let consistent = self.members.is_consistent(self.progress.next_node, topology);
            check(consistent, "members")?;
        }
        let mut tokens = self.quorum.tokens.values();
        let next_token = self.quorum.record.map_or(0, |record| record.next_token);
        let held = tokens.all(|token| token.id < next_token && self.login(token.login).is_some());
        check(held, "quorum tokens")?;
        let last_request = self.quorum.record.map_or(0, |record| record.last_request);
        check(
            self.quorum_requests().all(|it| it.id <= last_request && known(it.requester)),
            "quorum requests",
        )?;
        let mut accesses = self.accesses.iter();
        let of_object = accesses.all(|(handle, access)| {
            self.object(handle).is_some() && access.shared.iter().all(|user| known(*user))
        });
        check(of_object, "shared keys")?;
        let mut rules = self.rule_table.iter();
        let of_key = rules.all(|(handle, _)| self.object(handle).is_some());
        check(of_key && self.rule_table.is_consistent(), "keys' rules")?;
        let belong = self.user_records.iter().all(|record| {
            known(record.owner) && record.id < next_handle && !self.user_records.is_orphan(record)
        });
        check(belong, "users' records")?;
        let mut deleted = self.deleted.iter().flat_map(|key| key.set.handles());
        let is_apart = deleted.all(|part| {
            part < next_handle
                && self.object(part).is_none()
                && self.user_records.get(part).is_none()
        });
        check(is_apart, "deleted keys")?;
        check(self.deleted_users().all(|it| it.id < next_user && !known(it.id)), "deleted users")?;
        let empty = self.users.len() == 0
            && self.quorum.record.is_none()
            && self.mtls.is_none()
            && self.security_domain.is_none()
            && self.objects.len() == 0
            && self.members.present.is_empty()
            && self.members.revoked.is_empty()
            && self.members.waiting.is_empty()
            && self.members.sealed.is_empty()
            && self.audit.heads.is_empty();
        check(self.cluster.is_some() || empty, "cluster")
    }

    /// All records, as a store holds them after writing every change.
    pub fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.records_with(self.objects.iter())
    }

    /// Feeds the whole state to `hasher`: much faster than [`State::digest`], but comparable only within one build.
    pub fn hash_into(&self, hasher: &mut impl Hasher) {
        self.records_with(std::iter::empty()).for_each(|record| record.hash(hasher));
        self.objects.iter().for_each(|object| object.hash(hasher));
    }

    /// The records of `objects`, among those of all other tables.
    fn records_with<'a>(
        &'a self,
        objects: impl Iterator<Item = &'a Object>,
    ) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let progress = (RecordKey::Progress, codec::encode_progress(&self.progress));
        let cluster = self.cluster.iter();
        let cluster = cluster.map(|cluster| (RecordKey::Cluster, codec::encode_cluster(cluster)));
        let users =
            self.users.iter().map(|user| (RecordKey::User(user.id), codec::encode_user(user)));
        let logins = self.logins.values();
        let logins = logins.map(|login| (RecordKey::Login(login.id), codec::encode_login(login)));
        let objects =
            objects.map(|object| (RecordKey::Object(object.handle), codec::encode_object(object)));
        let clients = self.replies.iter();
        let clients =
            clients.map(|(id, record, _)| (RecordKey::Client(id), codec::encode_client(record)));
        let replies = self.replies.iter().flat_map(|(id, _, replies)| {
            let replies = replies.iter();
            replies.map(move |(&at, reply)| (RecordKey::Reply(id, at), codec::encode_result(reply)))
        });
        let topology = self.topology.iter();
        let topology =
            topology.map(|topology| (RecordKey::Topology, codec::encode_topology(topology)));
        let domain = self.security_domain.iter();
        let domain =
            domain.map(|domain| (RecordKey::SecurityDomain, codec::encode_security_domain(domain)));
        let of_users = self.user_records.iter();
        let of_users = of_users
            .map(|record| (RecordKey::UserRecord(record.id), codec::encode_user_record(record)));
        let issuers = self.issuers().map(|it| (RecordKey::Issuer(it.id), codec::encode_issuer(it)));
        let bindings =
            self.bindings().map(|it| (RecordKey::Binding(it.id), codec::encode_binding(it)));
        std::iter::once(progress)
            .chain(cluster)
            .chain(users)
            .chain(logins)
            .chain(objects)
            .chain(clients)
            .chain(replies)
            .chain(topology)
            .chain(self.member_records())
            .chain(self.quorum_records())
            .chain(self.audit_records())
            .chain(self.rules_records())
            .chain(domain)
            .chain(of_users)
            .chain(issuers)
            .chain(bindings)
            .chain(self.deleted_records())
            .chain(
                self.quorum_requests()
                    .map(|it| (RecordKey::Request(it.id), codec::encode_request(it))),
            )
            .chain(self.last_use_records())
            .map(|(key, value)| (key.to_bytes(), value))
    }

    fn last_use_records(&self) -> impl Iterator<Item = (RecordKey, Vec<u8>)> {
        let coverage = Some(&self.last_uses.coverage).filter(|it| !it.gaps.is_empty());
        let keys = self.last_uses.keys.iter();
        keys.map(|(&handle, last)| (RecordKey::LastUse(handle), codec::encode_last_use(last)))
            .chain(coverage.map(|it| (RecordKey::UseCoverage, codec::encode_coverage(it))))
    }

    /// The records of members, in the order of their tables.
    fn member_records(&self) -> impl Iterator<Item = (RecordKey, Vec<u8>)> {
        let members = &self.members;
        let present = members.present.values();
        let present =
            present.map(|member| (RecordKey::Member(member.node), codec::encode_member(member)));
        let revoked = members.revoked.iter();
        let revoked =
            revoked.map(|&fingerprint| (RecordKey::Revoked(fingerprint), codec::encode_revoked()));
        let waiting = members.waiting.iter();
        let waiting = waiting.map(|(&fingerprint, request)| {
            (RecordKey::Waiting(fingerprint), codec::encode_join_request(request))
        });
        let sealed = members.sealed.iter();
        let sealed = sealed.map(|(&(epoch, node), sealed)| {
            (RecordKey::Sealed(epoch, node), codec::encode_sealed(sealed))
        });
        present.chain(revoked).chain(waiting).chain(sealed)
    }

    /// The records of quorum, trust anchors and shared keys, in the order of their tables.
    fn quorum_records(&self) -> impl Iterator<Item = (RecordKey, Vec<u8>)> {
        let quorum = self.quorum.record.iter();
        let quorum = quorum.map(|record| (RecordKey::Quorum, codec::encode_quorum(record)));
        let tokens = self.quorum.tokens.values();
        let tokens = tokens.map(|token| (RecordKey::Token(token.id), codec::encode_token(token)));
        let mtls = self.mtls.iter().map(|record| (RecordKey::Mtls, codec::encode_mtls(record)));
        let accesses = self.accesses.iter();
        let accesses = accesses
            .map(|(handle, access)| (RecordKey::Access(handle), codec::encode_access(access)));
        quorum.chain(tokens).chain(mtls).chain(accesses)
    }

    fn deleted_records(&self) -> impl Iterator<Item = (RecordKey, Vec<u8>)> {
        let keys = self
            .deleted
            .iter()
            .map(|it| (RecordKey::DeletedKey(it.id), codec::encode_deleted_key(it)));
        keys.chain(
            self.deleted_users()
                .map(|it| (RecordKey::DeletedUser(it.id), codec::encode_deleted_user(it))),
        )
    }

    /// The records of key rules, in the order of their tables.
    fn rules_records(&self) -> impl Iterator<Item = (RecordKey, Vec<u8>)> {
        let rules = self.rule_table.iter();
        let rules =
            rules.map(|(handle, rules)| (RecordKey::Rules(handle), codec::encode_rules(rules)));
        let ledgers = self.rule_table.ledgers();
        let ledgers = ledgers
            .map(|(handle, ledger)| (RecordKey::Ledger(handle), codec::encode_ledger(ledger)));
        rules.chain(ledgers)
    }

    /// SHA-256 over all records, in the order of their keys: equal on HSMs with an equal state.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        digest_of(self.records())
    }
}

/// SHA-256 over keys and values, each after its length.
pub(crate) fn digest_of(records: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> [u8; 32] {
    let mut context = digest::Context::new(&digest::SHA256);
    for (key, value) in records {
        for part in [&key, &value] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
    }
    let mut hash = [0; 32];
    hash.copy_from_slice(context.finish().as_ref());
    hash
}
