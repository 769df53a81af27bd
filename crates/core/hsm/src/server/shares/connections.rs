//! Divides an HSM's connections among users, and among the addresses of those without a login.
//!
//! Logged-in connections never take the last places, so a newcomer can always begin. When a holder may not grow, idle
//! connections are closed first, the largest holder's before others. A client's last connection stays while its login
//! lasts, because it keeps that and the session objects alive. Every released client reconnects when it finds an idle
//! connection closed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Instant;

use strongroom_engine::ConnectionHolder;
use strongroom_vault::{ClientId, LoginId, Role, UserId};
use strongroom_wire::limits::{CONNECTIONS_MAX, SPARE_CONNECTION_MS_MAX};
use strongroom_wire::usage::{
    KEPT_FOR_ADMINS, Resource, ResourceHolder, ResourceShare, ResourceUsage,
};

use super::SharedResources;
use crate::lock;
use crate::net::link::Socket;

/// Connections beyond the limit that stay to hear why they are refused.
pub(crate) const REFUSED_MAX: usize = 64;
/// Those of one address.
const REFUSED_PER_ADDRESS_MAX: u64 = 16;
/// After this idle time a connection may be closed for another. A client checks one that was idle for 2 s.
const IDLE_MS: u64 = 3_000;
/// In place of an idle time: a request is running.
const BUSY: u64 = u64::MAX;
/// In place of an idle time: it was closed for another.
const CLOSED: u64 = u64::MAX - 1;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

fn ms_since_start(now: Instant) -> u64 {
    let elapsed = now.saturating_duration_since(*START);
    elapsed.as_secs() * 1000 + u64::from(elapsed.subsec_millis())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum HolderId {
    User(UserId),
    Address(IpAddr),
    Refused(IpAddr),
}

struct ConnectionActivity {
    socket: Arc<Socket>,
    /// Or [`BUSY`] or [`CLOSED`].
    idle_since_ms: AtomicU64,
}

type ClientLogin = (ClientId, Option<LoginId>);

struct TableEntry {
    activity: Arc<ConnectionActivity>,
    holder: HolderId,
    /// As in [`ConnectionHolder`].
    client: Option<ClientLogin>,
    /// Its client has yet to learn that, and may lose this connection even if it is the last.
    has_login_ended: bool,
}

/// The connections to port 2223.
#[derive(Default)]
pub(super) struct ConnectionTable(Mutex<TableState>);

#[derive(Default)]
struct TableState {
    entries: HashMap<u64, TableEntry>,
    counts: HashMap<HolderId, u64>,
    next: u64,
    refusals: u64,
}

impl TableState {
    fn insert(&mut self, id: u64, entry: TableEntry) {
        self.remove(id);
        *self.counts.entry(entry.holder).or_default() += 1;
        self.entries.insert(id, entry);
    }

    fn remove(&mut self, id: u64) -> Option<TableEntry> {
        let entry = self.entries.remove(&id)?;
        if *self.counts.entry(entry.holder).and_modify(|count| *count -= 1).or_default() == 0 {
            self.counts.remove(&entry.holder);
        }
        Some(entry)
    }

    fn held(&self, holder: HolderId) -> u64 {
        self.counts.get(&holder).copied().unwrap_or(0)
    }

    fn total(&self, counts: impl Fn(&HolderId) -> bool) -> u64 {
        self.counts.iter().filter(|(holder, _)| counts(holder)).map(|(_, count)| count).sum()
    }

    /// Closes idle connections until `holder` may have one more.
    ///
    /// # Errors
    /// Its share, if that is not enough.
    fn make_room(
        &mut self,
        holder: HolderId,
        terms: ResourceShare,
        now_ms: u64,
    ) -> Result<(), ResourceShare> {
        let is_user = |it: &HolderId| matches!(it, HolderId::User(_));
        let competes = |it: &HolderId| {
            is_user(it) || (!is_user(&holder) && matches!(it, HolderId::Address(_)))
        };
        loop {
            let share =
                ResourceShare { used: self.total(competes), held: self.held(holder), ..terms };
            if share.allows(1) {
                return Ok(());
            }
            let may_close = |other: HolderId, idle_ms| match other {
                _ if share.exceeds_cap(1) => other == holder && idle_ms >= IDLE_MS,
                // Strangers have no right to rest, or a flood from one address would shut out all others.
                HolderId::Address(_) if self.held(other) > share.held + 1 => competes(&other),
                _ => competes(&other) && idle_ms >= IDLE_MS,
            };
            let spare =
                self.spare(now_ms).into_iter().filter(|(_, it, idle_ms)| may_close(*it, *idle_ms));
            let chosen =
                spare.max_by_key(|(id, it, idle_ms)| (self.held(*it), *idle_ms, Reverse(*id)));
            let Some((id, _, idle_ms)) = chosen else { return Err(share) };
            self.close(id, now_ms - idle_ms);
        }
    }

    /// Closes the oldest refused connection if there are too many, so that silent ones can't keep others from their message.
    fn make_room_to_refuse(&mut self, holder: HolderId, now_ms: u64) -> bool {
        let is_refused = |it: &HolderId| matches!(it, HolderId::Refused(_));
        let is_own_turn = self.held(holder) >= REFUSED_PER_ADDRESS_MAX;
        if !is_own_turn && self.total(is_refused) < REFUSED_MAX as u64 {
            return true;
        }
        let spare = self
            .spare(now_ms)
            .into_iter()
            .filter(|(_, it, _)| if is_own_turn { *it == holder } else { is_refused(it) });
        let oldest = spare.max_by_key(|(id, _, idle_ms)| (*idle_ms, Reverse(*id)));
        oldest.map(|(id, _, idle_ms)| self.close(id, now_ms - idle_ms)).is_some()
    }

    fn counts_by_client(&self) -> HashMap<(Option<ClientLogin>, HolderId), u32> {
        let mut counts = HashMap::new();
        self.entries
            .values()
            .for_each(|it| *counts.entry((it.client, it.holder)).or_default() += 1);
        counts
    }

    /// The connections without a running request that their client can do without, each with its idle time.
    fn spare(&self, now_ms: u64) -> Vec<(u64, HolderId, u64)> {
        let of_clients = self.counts_by_client();
        let spare = self.entries.iter().filter(|(_, it)| {
            it.client.is_none() || it.has_login_ended || of_clients[&(it.client, it.holder)] > 1
        });
        let idle = |(id, it): (&u64, &TableEntry)| {
            Some((
                *id,
                it.holder,
                now_ms.checked_sub(it.activity.idle_since_ms.load(Ordering::Relaxed))?,
            ))
        };
        spare.filter_map(idle).collect()
    }

    /// Closes a connection, unless it has had a request since.
    fn close(&mut self, id: u64, idle_since_ms: u64) {
        let Some(TableEntry { activity, .. }) = self.entries.get(&id) else { return };
        if activity
            .idle_since_ms
            .compare_exchange(idle_since_ms, CLOSED, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
        {
            activity.socket.stop_reading();
            self.remove(id);
        }
    }

    fn close_spare(&mut self, now_ms: u64) {
        // The others time out by themselves.
        let is_due = |holder: &HolderId, idle_ms| {
            matches!(holder, HolderId::User(_)) && idle_ms >= SPARE_CONNECTION_MS_MAX
        };
        let mut kept = self.counts_by_client();
        let mut due =
            Vec::from_iter(self.spare(now_ms).into_iter().filter(|it| is_due(&it.1, it.2)));
        due.sort_unstable_by_key(|(_, _, idle_ms)| Reverse(*idle_ms));
        for (id, holder, idle_ms) in due {
            let left = kept.entry((self.entries[&id].client, holder)).or_default();
            if *left > 1 {
                *left -= 1;
                self.close(id, now_ms - idle_ms);
            }
        }
    }
}

fn terms() -> ResourceShare {
    ResourceShare::new(Resource::Connections, 0, CONNECTIONS_MAX as u64)
}

impl ConnectionTable {
    /// Closes the connections that programs have not needed for a long time, such as those of threads that have ended.
    pub(super) fn close_spare(&self) {
        lock(&self.0).close_spare(ms_since_start(Instant::now()));
    }

    /// Lets a user whose logins have ended, as by a new password, have their connections again.
    pub(super) fn note_ended_logins(&self, has_ended: impl Fn(LoginId) -> bool) {
        let login = |entry: &TableEntry| entry.client.and_then(|(_, login)| login);
        // `has_ended` takes the state's lock, which a status holds while it takes this one.
        let mut ended = BTreeSet::from_iter(lock(&self.0).entries.values().filter_map(login));
        ended.retain(|it| has_ended(*it));
        for entry in lock(&self.0).entries.values_mut() {
            entry.has_login_ended = login(entry).is_some_and(|it| ended.contains(&it));
        }
    }

    /// The use of connections, what each user holds, and what each address holds.
    pub(super) fn usage(&self) -> (ResourceUsage, BTreeMap<UserId, u64>, Vec<ResourceHolder>) {
        let state = lock(&self.0);
        let (mut users, mut addresses) = (BTreeMap::new(), Vec::new());
        for (holder, &held) in &state.counts {
            match holder {
                HolderId::User(user) => drop(users.insert(*user, held)),
                HolderId::Address(it) => addresses.push(ResourceHolder {
                    name: address_name(*it),
                    held,
                    cap_percent: None,
                }),
                HolderId::Refused(_) => {}
            }
        }
        let used = state.total(|it| !matches!(it, HolderId::Refused(_)));
        let usage = ResourceUsage::new(Resource::Connections, used, CONNECTIONS_MAX as u64);
        (ResourceUsage { refusals: state.refusals, ..usage }, users, addresses)
    }
}

fn address_name(address: IpAddr) -> String {
    format!("{address} without a login")
}

/// One connection's place, until it is dropped.
pub(crate) struct ConnectionSlot {
    pub(crate) shares: Arc<SharedResources>,
    id: u64,
    activity: Arc<ConnectionActivity>,
    address: IpAddr,
    holder: ConnectionHolder,
    is_refused: bool,
}

impl ConnectionSlot {
    /// The place of a new connection; `None` if there is not even one to refuse it.
    pub(crate) fn open(
        shares: &Arc<SharedResources>,
        socket: &Arc<Socket>,
        address: IpAddr,
    ) -> Option<Self> {
        let (mut state, now_ms) = (lock(&shares.connections.0), ms_since_start(Instant::now()));
        let is_refused = state.make_room(HolderId::Address(address), terms(), now_ms).is_err();
        let holder =
            if is_refused { HolderId::Refused(address) } else { HolderId::Address(address) };
        if is_refused && !state.make_room_to_refuse(holder, now_ms) {
            state.refusals += 1;
            return None;
        }
        let activity = Arc::new(ConnectionActivity {
            socket: Arc::clone(socket),
            idle_since_ms: now_ms.into(),
        });
        let id = state.next;
        state.next += 1;
        state.insert(
            id,
            TableEntry {
                activity: Arc::clone(&activity),
                holder,
                client: None,
                has_login_ended: false,
            },
        );
        let holder = ConnectionHolder::default();
        Some(Self { shares: Arc::clone(shares), id, activity, address, holder, is_refused })
    }

    fn entry(&self, holder: HolderId) -> TableEntry {
        TableEntry {
            activity: Arc::clone(&self.activity),
            holder,
            client: self.holder.client,
            has_login_ended: false,
        }
    }

    /// Gives a refused connection a place again. Call it while a request runs.
    ///
    /// # Errors
    /// The message for an address that may not have another connection.
    pub(crate) fn admit(&mut self) -> Result<(), String> {
        if self.is_refused {
            let (mut state, holder) =
                (lock(&self.shares.connections.0), HolderId::Address(self.address));
            state
                .make_room(holder, terms(), ms_since_start(Instant::now()))
                .map_err(|share| share.refusal(&address_name(self.address), 1))?;
            state.insert(self.id, self.entry(holder));
            self.is_refused = false;
        }
        Ok(())
    }

    /// Gives up the place. Returns whether the connection may stay open: a client retries on it, and would take its end
    /// for the HSM's failure.
    pub(crate) fn refuse(&mut self) -> bool {
        (self.holder, self.is_refused) = (ConnectionHolder::default(), true);
        let (mut state, holder) =
            (lock(&self.shares.connections.0), HolderId::Refused(self.address));
        state.refusals += 1;
        state.remove(self.id);
        let has_room = state.make_room_to_refuse(holder, ms_since_start(Instant::now()));
        if has_room {
            state.insert(self.id, self.entry(holder));
        }
        has_room
    }

    /// Marks a request as running. `false` if the connection was closed for another, and must not run it.
    pub(crate) fn begin_request(&self) -> bool {
        self.activity.idle_since_ms.swap(BUSY, Ordering::Relaxed) != CLOSED
    }

    pub(crate) fn end_request(&self, now: Instant) {
        self.activity.idle_since_ms.store(ms_since_start(now), Ordering::Relaxed);
    }

    /// The user that it counts for; 0 without a login.
    pub(crate) fn user(&self) -> UserId {
        self.holder.user.map_or(UserId(0), |(user, _)| user)
    }

    /// How many its user has; 0 without a login.
    pub(crate) fn connections_of_user(&self) -> u32 {
        lock(&self.shares.connections.0).held(HolderId::User(self.user())) as u32
    }

    /// Counts the connection for this holder from now on. Call it while a request runs.
    ///
    /// # Errors
    /// The message for a user who may not have another connection.
    pub(crate) fn assign(
        &mut self,
        holder: ConnectionHolder,
        name_and_cap: impl FnOnce(UserId) -> (String, Option<u32>),
    ) -> Result<(), String> {
        if holder == self.holder {
            return Ok(());
        }
        let new_user = holder.user.filter(|_| holder.user != self.holder.user);
        let new_user = new_user.map(|(user, role)| (user, role, name_and_cap(user)));
        let mut state = lock(&self.shares.connections.0);
        if let Some((user, role, (name, cap_percent))) = new_user {
            let kept = if role == Role::Admin { KEPT_FOR_ADMINS / 2 } else { KEPT_FOR_ADMINS };
            let terms = ResourceShare { kept, cap_percent, ..terms() };
            state
                .make_room(HolderId::User(user), terms, ms_since_start(Instant::now()))
                .map_err(|it| it.refusal(&name, 1))?;
        }
        let id =
            holder.user.map_or(HolderId::Address(self.address), |(user, _)| HolderId::User(user));
        self.holder = holder;
        state.insert(self.id, self.entry(id));
        Ok(())
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        lock(&self.shares.connections.0).remove(self.id);
    }
}

#[cfg(test)]
mod tests;
