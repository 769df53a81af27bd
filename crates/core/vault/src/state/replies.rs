//! Remembers which requests have run, so that none runs twice.
//!
//! A client numbers its requests and sends one again, under the same number, if it saw no reply. The state remembers
//! the newest replies of each client; of older changes it keeps only that they ran, as runs of numbers; below the
//! client's floor (it has seen the answers itself) everything counts as answered. A number that ran is never run again,
//! whatever is forgotten.
//!
//! The numbers of forgotten replies are kept apart from the floor since a slow request may be under
//! way while faster ones of the same client's other threads come and go by the thousand.

use std::collections::{BTreeMap, BTreeSet};

use super::ranges;
use crate::codec::ClientRecord;
use crate::limits::{
    CLIENT_MEMORY_MS_MIN, FORGOTTEN_RANGES_MAX, REMEMBERED_CLIENTS_MAX, REMEMBERED_REPLIES_MAX,
};
use crate::refusal::failed;
use crate::{ClientId, LogIndex, Outcome, Refusal};

/// The result of a command.
pub(crate) type Reply = Result<Outcome, Refusal>;

/// A request's status.
#[derive(Debug)]
pub(crate) enum RequestStatus<'a> {
    /// It has not run.
    Never,
    /// It ran, with this reply.
    Answered(&'a Reply),
    /// It ran, or its client said that it is answered; the reply is gone.
    Forgotten,
}

/// The records that remembering a reply has evicted.
#[derive(Default)]
pub(crate) struct EvictedRecords {
    /// Replies that are gone.
    pub(crate) replies: Vec<(ClientId, u64)>,
    /// Clients that are gone.
    pub(crate) clients: Vec<ClientId>,
}

/// One client.
#[derive(Default)]
struct ClientReplies {
    record: ClientRecord,
    replies: BTreeMap<u64, Reply>,
}

/// All clients.
#[derive(Default)]
pub(crate) struct ReplyCache {
    clients: BTreeMap<ClientId, ClientReplies>,
    /// Clients by their last change.
    by_use: BTreeSet<(LogIndex, ClientId)>,
}

impl ReplyCache {
    pub(crate) fn seen(&self, client: ClientId, sequence: u64) -> RequestStatus<'_> {
        let Some(client) = self.clients.get(&client) else { return RequestStatus::Never };
        if let Some(reply) = client.replies.get(&sequence) {
            return RequestStatus::Answered(reply);
        }
        if sequence < client.record.floor || ranges::contains(&client.record.forgotten, sequence) {
            RequestStatus::Forgotten
        } else {
            RequestStatus::Never
        }
    }

    /// The answer to a request that ran and whose reply is gone.
    pub(crate) fn forgotten() -> Refusal {
        failed(
            "this request already ran and was not run again, but its reply is no longer kept: \
             check whether the change was made",
        )
    }

    /// Whether there is room for this client's next reply.
    ///
    /// # Errors
    /// If the client is new, and all remembered clients are too recent to evict.
    pub(crate) fn admit(&self, client: ClientId, time_ms: u64) -> Result<(), Refusal> {
        if self.clients.contains_key(&client) || self.clients.len() < REMEMBERED_CLIENTS_MAX {
            return Ok(());
        }
        match self.oldest() {
            Some((_, used_ms)) if used_ms.saturating_add(CLIENT_MEMORY_MS_MIN) <= time_ms => Ok(()),
            _ => {
                Err(failed("too many processes change this cluster at once; try again in a minute"))
            }
        }
    }

    /// Remembers a reply that was not there. The caller has asked [`ReplyCache::admit`].
    pub(crate) fn remember(
        &mut self,
        id: ClientId,
        sequence: u64,
        lowest_unanswered: u64,
        reply: Reply,
        (index, time_ms): (LogIndex, u64),
    ) -> EvictedRecords {
        let mut gone = EvictedRecords::default();
        if !self.clients.contains_key(&id)
            && self.clients.len() >= REMEMBERED_CLIENTS_MAX
            && let Some((oldest, _)) = self.oldest()
        {
            gone.replies.extend(self.remove(oldest));
            gone.clients.push(oldest);
        }
        let client = self.clients.entry(id).or_default();
        self.by_use.remove(&(client.record.used, id));
        self.by_use.insert((index, id));
        client.record.used = index;
        client.record.used_ms = time_ms;
        client.replies.insert(sequence, reply);
        // A client cannot have seen the answer to its current request.
        let forgotten = client.forget(lowest_unanswered.min(sequence));
        gone.replies.extend(forgotten.into_iter().map(|sequence| (id, sequence)));
        gone
    }

    /// The clock was set back to `now_ms`. Returns the records that have changed.
    ///
    /// The age of a client with a later stamp is unknown. The newer half of a full memory gets the whole minute again.
    /// The rest can go at once, since thousands of processes have made a change after them.
    pub(crate) fn set_time_back(&mut self, now_ms: u64) -> Vec<(ClientId, ClientRecord)> {
        let mut changed = Vec::new();
        for (newer, (_, id)) in self.by_use.iter().rev().enumerate() {
            let Some(client) = self.clients.get_mut(id) else { continue };
            if client.record.used_ms > now_ms {
                client.record.used_ms = if newer < REMEMBERED_CLIENTS_MAX / 2 { now_ms } else { 0 };
                changed.push((*id, client.record.clone()));
            }
        }
        changed
    }

    /// A client's record, for the store.
    pub(crate) fn record(&self, client: ClientId) -> Option<&ClientRecord> {
        self.clients.get(&client).map(|client| &client.record)
    }

    /// All clients with their remembered state.
    pub(crate) fn iter(
        &self,
    ) -> impl Iterator<Item = (ClientId, &ClientRecord, &BTreeMap<u64, Reply>)> {
        self.clients.iter().map(|(&id, client)| (id, &client.record, &client.replies))
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Puts a client's record from the store.
    pub(crate) fn load_client(&mut self, id: ClientId, record: ClientRecord) {
        let client = self.clients.entry(id).or_default();
        self.by_use.remove(&(client.record.used, id));
        self.by_use.insert((record.used, id));
        client.record = record;
    }

    /// Puts a reply from the store.
    pub(crate) fn load_reply(&mut self, id: ClientId, sequence: u64, reply: Reply) {
        self.clients.entry(id).or_default().replies.insert(sequence, reply);
    }

    /// Whether the records that were loaded are ones that this module writes.
    pub(crate) fn is_consistent(&self) -> bool {
        self.clients.len() <= REMEMBERED_CLIENTS_MAX
            && self.by_use.len() == self.clients.len()
            && self.clients.values().all(|client| {
                let lowest = client.replies.first_key_value();
                client.replies.len() <= REMEMBERED_REPLIES_MAX
                    && lowest.is_none_or(|(&sequence, _)| sequence >= client.record.floor)
            })
    }

    /// The client that was silent for longest, and when it last changed something.
    fn oldest(&self) -> Option<(ClientId, u64)> {
        let (_, id) = self.by_use.first()?;
        Some((*id, self.clients.get(id)?.record.used_ms))
    }

    fn remove(&mut self, id: ClientId) -> Vec<(ClientId, u64)> {
        let Some(client) = self.clients.remove(&id) else { return Vec::new() };
        self.by_use.remove(&(client.record.used, id));
        client.replies.into_keys().map(|sequence| (id, sequence)).collect()
    }
}

impl ClientReplies {
    /// Raises the floor to what the client has seen answered, and keeps within the limits. Gives
    /// the sequences whose replies are gone.
    fn forget(&mut self, answered_below: u64) -> Vec<u64> {
        self.record.floor = self.record.floor.max(answered_below);
        let mut gone = Vec::new();
        while let Some(lowest) = self.replies.first_entry() {
            let below = *lowest.key() < self.record.floor;
            if !below && self.replies.len() <= REMEMBERED_REPLIES_MAX {
                break;
            }
            if let Some((sequence, _)) = self.replies.pop_first() {
                gone.push(sequence);
                if !below {
                    ranges::insert(&mut self.record.forgotten, sequence);
                }
            }
        }
        self.trim();
        gone
    }

    /// Cuts runs below the floor, which then goes up to where no run and no gap of one is in doubt.
    fn trim(&mut self) {
        let excess = self.record.forgotten.len().saturating_sub(FORGOTTEN_RANGES_MAX);
        if let Some(&(_, last)) = excess.checked_sub(1).and_then(|at| self.record.forgotten.get(at))
        {
            // Too many gaps: whatever is below, run or not, counts as answered.
            self.record.floor = self.record.floor.max(last.saturating_add(1));
        }
        let floor = self.record.floor;
        self.record.forgotten.retain_mut(|(first, last)| {
            *first = (*first).max(floor);
            *first <= *last
        });
        // A run that begins at the floor says no more than a higher floor does.
        if let Some(&(first, last)) = self.record.forgotten.first()
            && first == floor
            && last < u64::MAX
        {
            self.record.floor = last + 1;
            self.record.forgotten.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use cryptoki_sys::CKR_FUNCTION_FAILED;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{TestVault, aes, ckr, create_user};
    use crate::{Actor, Command, Personality, Role};

    const ONE: ClientId = ClientId([1; 16]);
    const TWO: ClientId = ClientId([2; 16]);

    fn client(number: usize) -> ClientId {
        ClientId((number as u128).to_be_bytes())
    }

    #[test]
    fn a_retry_gets_the_first_reply_and_makes_nothing() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        let creation = vault.creation(alice, aes(Personality::CloudHsm));
        let first = vault.apply_as(ONE, 7, 7, alice, creation.clone());
        assert!(first.is_ok());
        assert_eq!(vault.apply_as(ONE, 7, 7, alice, creation.clone()), first);
        assert_eq!(vault.state.object_count(), 1);
        assert_eq!(vault.state.remembered(ONE, 7), Some(first));
        // Another client's request of the same number is another request.
        let creation = vault.creation(alice, aes(Personality::CloudHsm));
        assert!(vault.apply_as(TWO, 7, 7, alice, creation).is_ok());
        assert_eq!(vault.state.object_count(), 2);
        vault.check();
    }

    #[test]
    fn a_refusal_is_remembered_too() {
        let mut vault = TestVault::cloudhsm();
        let admin = vault.admin();
        vault.must(admin, create_user("alice", Role::CryptoUser));
        let again = create_user("alice", Role::CryptoUser);
        let refused = vault.apply_as(ONE, 1, 1, admin, again.clone());
        assert!(refused.is_err());
        let delete = Command::DeleteUser { name: "alice".to_owned(), role: Role::CryptoUser };
        vault.must(admin, delete);
        assert_eq!(vault.apply_as(ONE, 1, 1, admin, again), refused);
        vault.check();
    }

    #[test]
    fn what_the_client_has_seen_answered_is_refused_and_not_run() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        for sequence in [1, 2] {
            let creation = vault.creation(alice, aes(Personality::CloudHsm));
            assert!(vault.apply_as(ONE, sequence, sequence, alice, creation).is_ok());
        }
        let creation = vault.creation(alice, aes(Personality::CloudHsm));
        let late = vault.apply_as(ONE, 1, 1, alice, creation);
        assert_eq!(ckr(late), CKR_FUNCTION_FAILED);
        assert_eq!(vault.state.object_count(), 2);
        assert!(vault.state.remembered(ONE, 1).is_some_and(|reply| reply.is_err()));
        vault.check();
    }

    #[test]
    fn a_slow_request_still_runs_after_many_fast_ones() {
        let mut vault = TestVault::cloudhsm();
        let alice = vault.crypto_user("alice");
        // Sequence 5 is a long key generation on another thread; 10 to 509 overtake it.
        for sequence in 10..510 {
            let creation = vault.creation(alice, aes(Personality::CloudHsm));
            assert!(vault.apply_as(ONE, sequence, 5, alice, creation).is_ok());
        }
        let record = vault.state.replies.record(ONE).expect("a client");
        assert_eq!(record.floor, 5);
        assert_eq!(record.forgotten, [(10, 445)]);
        let creation = vault.creation(alice, aes(Personality::CloudHsm));
        let late = vault.apply_as(ONE, 10, 5, alice, creation);
        assert_eq!(ckr(late), CKR_FUNCTION_FAILED, "its reply is gone, and it does not run again");
        let creation = vault.creation(alice, aes(Personality::CloudHsm));
        assert!(vault.apply_as(ONE, 5, 5, alice, creation).is_ok());
        assert_eq!(vault.state.object_count(), 501);
        vault.check();
    }

    #[test]
    fn a_client_is_forgotten_for_another_only_after_a_while() {
        let mut vault = TestVault::cloudhsm();
        let admin = vault.admin();
        let ask = |vault: &mut TestVault, number: u32| {
            let mut id = [0; 16];
            id[..4].copy_from_slice(&number.to_be_bytes());
            let command = create_user("admin", Role::CryptoUser);
            ckr(vault.apply_as(ClientId(id), 1, 1, admin, command))
        };
        let answered = cryptoki_sys::CKR_ARGUMENTS_BAD;
        for number in 0..REMEMBERED_CLIENTS_MAX as u32 {
            assert_eq!(ask(&mut vault, number), answered);
        }
        assert_eq!(ask(&mut vault, u32::MAX), CKR_FUNCTION_FAILED);
        vault.time_ms += CLIENT_MEMORY_MS_MIN;
        assert_eq!(ask(&mut vault, u32::MAX), answered);
        // The one that was silent for longest is gone, the next one is still known.
        assert!(vault.state.remembered(ClientId([0; 16]), 1).is_none());
        assert!(vault.state.replies.clients.len() <= REMEMBERED_CLIENTS_MAX);
        vault.check();
    }

    #[test]
    fn logins_take_no_place_in_the_memory() {
        let mut vault = TestVault::cloudhsm();
        let charge = Command::ChargeLogin { name: "admin".to_owned(), role: Role::Admin };
        assert!(vault.apply_as(ONE, 1, 1, Actor::Anonymous, charge).is_ok());
        assert!(vault.state.remembered(ONE, 1).is_none());
        assert!(vault.state.replies.record(ONE).is_none());
    }

    #[test]
    fn a_stranger_who_is_refused_takes_no_place_either() {
        let mut vault = TestVault::cloudhsm();
        let activate = Command::ActivateCluster { verifier: crate::testing::verifier("mine") };
        let creation = vault.creation(Actor::Anonymous, aes(Personality::CloudHsm));
        for command in [activate, creation] {
            assert!(vault.apply_as(ONE, 1, 1, Actor::Anonymous, command).is_err());
        }
        assert!(vault.state.replies.record(ONE).is_none());
    }

    #[test]
    fn init_token_is_remembered_though_it_forgets_everything() {
        let (mut vault, ..) = TestVault::token();
        let epoch = vault.state.user_by_name("so").expect("the SO").epoch;
        let command = crate::testing::init_token(epoch);
        let first = vault.apply_as(ONE, 9, 9, Actor::Anonymous, command.clone());
        assert!(first.is_ok());
        assert_eq!(vault.apply_as(ONE, 9, 9, Actor::Anonymous, command), first);
        vault.check();
    }

    #[test]
    fn clock_set_back_protects_only_the_newer_half_of_a_full_cache() {
        let mut cache = ReplyCache::default();
        for number in 0..REMEMBERED_CLIENTS_MAX {
            let now = (LogIndex(number as u64 + 1), 9000);
            cache.remember(client(number), 1, 1, Ok(Outcome::Done), now);
        }
        assert!(cache.set_time_back(9000).is_empty());
        assert_eq!(cache.set_time_back(500).len(), REMEMBERED_CLIENTS_MAX);
        for number in 0..REMEMBERED_CLIENTS_MAX {
            let expected = if number < REMEMBERED_CLIENTS_MAX / 2 { 0 } else { 500 };
            assert_eq!(cache.record(client(number)).expect("a client").used_ms, expected);
        }
    }

    #[test]
    fn damaged_records_are_inconsistent() {
        for (case, clients, floor, replies, consistent) in [
            ("at the limits", REMEMBERED_CLIENTS_MAX, 0, REMEMBERED_REPLIES_MAX, true),
            ("too many clients", REMEMBERED_CLIENTS_MAX + 1, 0, 0, false),
            ("too many replies", 1, 0, REMEMBERED_REPLIES_MAX + 1, false),
            ("a reply without a client", 0, 0, 1, false),
            ("a reply below the floor", 1, 1, 1, false),
        ] {
            let mut cache = ReplyCache::default();
            for number in 0..clients {
                cache.load_client(client(number), ClientRecord { floor, ..Default::default() });
            }
            for sequence in 0..replies {
                cache.load_reply(client(0), sequence as u64, Ok(Outcome::Done));
            }
            assert_eq!(cache.is_consistent(), consistent, "{case}");
        }
    }

    #[test]
    fn many_gaps_are_bounded_and_no_request_runs_twice() {
        let mut cache = ReplyCache::default();
        let sequences = (1..=1000).map(|number| 2 * number);
        for sequence in sequences.clone() {
            cache.remember(ONE, sequence, 0, Ok(Outcome::Done), (LogIndex(sequence), 0));
            assert!(cache.record(ONE).expect("a client").forgotten.len() <= FORGOTTEN_RANGES_MAX);
        }
        for sequence in sequences {
            assert!(!matches!(cache.seen(ONE, sequence), RequestStatus::Never), "{sequence}");
        }
    }

    #[test]
    fn run_at_the_floor_raises_it_unless_it_would_overflow() {
        for (last, floor, runs) in [(9, 10, 0), (u64::MAX, 5, 1)] {
            let record =
                ClientRecord { floor: 5, forgotten: vec![(5, last)], ..Default::default() };
            let mut client = ClientReplies { record, ..Default::default() };
            client.trim();
            assert_eq!((client.record.floor, client.record.forgotten.len()), (floor, runs));
        }
    }

    proptest! {
        /// A sequence that ran never counts as new, for any order of numbers and acknowledgements.
        #[test]
        fn a_sequence_runs_once(requests in vec((1..2000_u64, 1..2000_u64), 0..600)) {
            let mut replies = ReplyCache::default();
            let mut ran = BTreeSet::new();
            for (at, (sequence, lowest)) in requests.into_iter().enumerate() {
                let now = (LogIndex(at as u64 + 1), 0);
                if matches!(replies.seen(ONE, sequence), RequestStatus::Never) {
                    prop_assert!(ran.insert(sequence), "{sequence} would run again");
                    replies.remember(ONE, sequence, lowest, Ok(Outcome::Done), now);
                }
                let client = &replies.clients[&ONE];
                prop_assert!(client.replies.len() <= REMEMBERED_REPLIES_MAX);
                prop_assert!(client.record.forgotten.len() <= FORGOTTEN_RANGES_MAX);
                prop_assert!(client.record.forgotten.is_sorted_by(|one, two| one.1 + 1 < two.0));
            }
            prop_assert!(replies.is_consistent());
        }
    }
}
