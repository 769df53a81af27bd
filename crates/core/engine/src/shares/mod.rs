//! Keeps one user from taking what the others need. [`strongroom_wire::usage`] has the rule.
//!
//! Growth is judged before it is proposed, because disks differ and `apply` must not. HSMs that judge at the same moment
//! may overshoot a share by their open proposals, never a hard limit. Connections and processor time are the process's.

pub(crate) mod disk;
pub(crate) mod fair_queue;
pub(crate) mod low_priority;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use strongroom_vault::{Actor, ClientId, Entry, LoginId, Role, State, UserId};
use strongroom_wire::health::Problem;
use strongroom_wire::limits::{CLIENT_MEMORY_MS_MIN, REMEMBERED_CLIENTS_MAX};
use strongroom_wire::usage::{Resource, ResourceHolder, ResourceShare, ResourceUsage};

use self::disk::DiskBudget;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::Error;
use crate::lock;

/// What this HSM counts of the resources that the state does not have.
#[derive(Default)]
pub(crate) struct ShareLedger {
    disk: DiskBudget,
    /// When a program made its first change through this HSM, and for whom; of the last minute.
    new_programs: Mutex<VecDeque<(u64, UserId)>>,
    refusals: Mutex<BTreeMap<Resource, u64>>,
}

/// Whom a connection counts for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionHolder {
    /// Its login's user and role.
    pub user: Option<(UserId, Role)>,
    /// Its client and login, if the client would lose that or session objects without any connection.
    pub client: Option<(ClientId, Option<LoginId>)>,
}

impl Connection {
    /// Whom it counts for now.
    #[must_use]
    pub fn holder(&self) -> ConnectionHolder {
        ConnectionHolder {
            user: self.login().and(self.claim.as_ref()).map(|claim| (claim.user, claim.role)),
            client: self
                .client
                .as_ref()
                .filter(|_| self.may_rest())
                .map(|client| (client.id, self.login_id())),
        }
    }

    /// Its login's user; 0 without one.
    pub(crate) fn user_id(&self) -> UserId {
        self.login().map_or(UserId(0), |login| login.user)
    }
}

/// These holdings with their users' names and caps.
#[must_use]
pub fn holders(state: &State, holdings: BTreeMap<UserId, u64>) -> Vec<ResourceHolder> {
    let holder = |(id, held)| ResourceHolder {
        name: name_of(state, id).to_owned(),
        held,
        cap_percent: state.user(id).and_then(|user| user.cap_percent),
    };
    holdings.into_iter().map(holder).collect()
}

fn name_of(state: &State, user: UserId) -> &str {
    state.owner_name(user).unwrap_or("clients without a user")
}

impl Engine {
    /// Refuses an entry that would take its user beyond a share.
    pub(crate) fn check_shares(&self, entry: &Entry) -> Result<(), Error> {
        let Err(refusal) = self.judge(entry) else { return Ok(()) };
        // The first attempt of a retry may be what has filled the share.
        let has_run = entry.sequence != 0 && {
            self.replicator.read_barrier()?;
            self.replicator.state().read().remembered(entry.client, entry.sequence).is_some()
        };
        if has_run { Ok(()) } else { Err(refusal) }
    }

    fn judge(&self, entry: &Entry) -> Result<(), Error> {
        let state = self.replicator.state().read();
        self.judge_program(&state, entry)?;
        let Some((user, growth)) = state.growth(entry.actor, &entry.command) else { return Ok(()) };
        if let Some((share, more)) = state.exceeded_share(user, &growth) {
            return Err(self.over_share(&state, user.id, share, more));
        }
        if growth.disk_bytes == 0 {
            return Ok(());
        }
        let demand = disk::DiskDemand::new(&state, user, &growth);
        drop(state);
        // Housekeeping can't wait for its own next sample.
        let admitted = self.shares.disk.admit(&demand, entry.actor != Actor::System);
        admitted.map_err(|message| self.count_refusal(Resource::Disk, message))
    }

    /// Each program that makes a change takes a place in the memory of replies for a minute.
    fn judge_program(&self, state: &State, entry: &Entry) -> Result<(), Error> {
        let Actor::Login(login) = entry.actor else { return Ok(()) };
        if entry.sequence == 0 || state.remembers_client(entry.client) {
            return Ok(());
        }
        let user = state.login(login).and_then(|login| state.user(login.user));
        let Some(user) = user.filter(|user| user.role == Role::CryptoUser) else { return Ok(()) };
        let held = self.changing_programs().get(&user.id).copied().unwrap_or(0);
        let share =
            ResourceShare { held, cap_percent: user.cap_percent, ..self.program_share(state) };
        // A change that adds nothing may be one that takes a right away, so it can use most of the reserve.
        let grows = state
            .growth(entry.actor, &entry.command)
            .is_some_and(|(_, it)| it.disk_bytes > 0 && !it.is_amendment);
        let judged = if grows {
            share
        } else {
            ResourceShare { held: held / 4, cap_percent: None, ..share }
        };
        if !judged.allows(1) && share.used < share.limit {
            return Err(self.over_share(state, user.id, share, 1));
        }
        lock(&self.shares.new_programs).push_back((entry.time_ms, user.id));
        Ok(())
    }

    fn program_share(&self, state: &State) -> ResourceShare {
        let used = state.recent_clients((self.clock)());
        ResourceShare::new(Resource::ChangingPrograms, used as u64, REMEMBERED_CLIENTS_MAX as u64)
    }

    /// Those that have come through this HSM.
    fn changing_programs(&self) -> BTreeMap<UserId, u64> {
        let (now_ms, mut programs) = ((self.clock)(), lock(&self.shares.new_programs));
        while programs
            .pop_front_if(|(at_ms, _)| now_ms.abs_diff(*at_ms) >= CLIENT_MEMORY_MS_MIN)
            .is_some()
        {}
        let mut counts = BTreeMap::new();
        programs.iter().for_each(|(_, user)| *counts.entry(*user).or_default() += 1);
        counts
    }

    /// The error for a user who may not take `more`.
    pub(crate) fn over_share(
        &self,
        state: &State,
        user: UserId,
        share: ResourceShare,
        more: u64,
    ) -> Error {
        self.count_refusal(share.resource, share.refusal(name_of(state, user), more))
    }

    fn count_refusal(&self, resource: Resource, message: String) -> Error {
        *lock(&self.shares.refusals).entry(resource).or_default() += 1;
        Error::OverShare(resource, message)
    }

    /// Whether a login that this HSM has known is no longer valid.
    #[must_use]
    pub fn has_login_ended(&self, login: LoginId) -> bool {
        self.partition_logins
            .principal(&self.replicator.state().read(), Actor::Login(login))
            .is_err()
    }

    /// A user's name and cap.
    #[must_use]
    pub fn name_and_cap(&self, user: UserId) -> (String, Option<u32>) {
        let state = self.replicator.state().read();
        (name_of(&state, user).to_owned(), state.user(user).and_then(|it| it.cap_percent))
    }

    /// The use of each resource that the engine knows, and its problem.
    #[must_use]
    pub fn usage(&self, state: &State) -> Vec<(ResourceUsage, Option<Problem>)> {
        let has_caps = state.users().any(|user| user.cap_percent.is_some());
        let report = |resource| {
            let (share, holdings) = self.share_and_holdings(state, resource)?;
            let refusals = lock(&self.shares.refusals).get(&resource).copied().unwrap_or(0);
            let usage =
                ResourceUsage { refusals, ..ResourceUsage::new(resource, share.used, share.limit) };
            let holdings = (has_caps || usage.is_near_limit())
                .then(|| holdings.unwrap_or_else(|| state.holdings(resource)));
            let problem =
                holdings.and_then(|it| usage.problem(&self.identity.hsm_id, holders(state, it)));
            Some((usage, problem))
        };
        Resource::all().filter_map(report).collect()
    }

    /// The holdings are `None` if the state has them.
    fn share_and_holdings(
        &self,
        state: &State,
        resource: Resource,
    ) -> Option<(ResourceShare, Option<BTreeMap<UserId, u64>>)> {
        let (share, holdings) = match resource {
            Resource::SessionObjects | Resource::SessionBytes => {
                (self.clients.share(resource), self.clients.holdings(resource))
            }
            Resource::ChangingPrograms => (self.program_share(state), self.changing_programs()),
            Resource::Disk => (self.shares.disk.share()?, self.shares.disk.holdings(state)),
            Resource::SlowOperations => {
                let (limit, holdings) = self.slow_work.backlog();
                (ResourceShare::new(resource, holdings.values().sum(), limit), holdings)
            }
            _ => return Some((state.share(resource)?, None)),
        };
        Some((share, Some(holdings)))
    }
}
