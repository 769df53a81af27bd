//! Logins while an HSM is cut off from the majority.
//!
//! Applications must be able to start then, too. An attempt is charged on this HSM, durably, on top of the cluster's
//! count: no HSM gives more guesses than were left. The login that it gives is known here alone. When contact is back,
//! the failures are added to the cluster's and the login becomes the cluster's, under its number, so that its ticket
//! counts on every HSM; it ends if its password is no longer valid by then.
//!
//! Such a login never survives a restart, but the count always does.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use cryptoki_sys::{CKR_FUNCTION_FAILED, CKR_PIN_LOCKED};
use strongroom_vault::trust::VerifiedBinding;
use strongroom_vault::{
    Action, Actor, ClientId, Command, Entry, LoginId, Principal, Refusal, Role, State, User,
    UserId, WaitCondition,
};
use strongroom_wire::limits;
use strongroom_wire::message::{self, Login};

use crate::auth::password::PasswordMatch;
use crate::cluster::host::{LocalCounters, LocalFailures};
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};
use crate::lock;

/// Logins that one HSM gives while it is cut off.
const LOGINS_MAX: usize = 4096;
/// How long a request waits while another one settles.
const MERGE_TIMEOUT: Duration = Duration::from_secs(10);

/// A login that the cluster does not know yet.
#[derive(Clone, Copy)]
pub(crate) struct PartitionLogin {
    pub(crate) user: UserId,
    pub(crate) epoch: u64,
    pub(crate) client_key: [u8; 32],
    /// For a login by token or key.
    pub(crate) verified: Option<VerifiedBinding>,
}

/// Whether the cluster may know a login.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ProposalState {
    NotProposed,
    Proposed,
}

/// A login that waits for the merge.
#[derive(Clone, Copy)]
struct PendingLogin {
    login: PartitionLogin,
    proposal: ProposalState,
    /// Its place in the order of opening. With `client`, it is the idempotency key of its adoption.
    sequence: u64,
    client: ClientId,
}

/// What a caller waits for if another thread is merging already. That takes a commit for each login.
#[derive(Clone, Copy)]
pub(crate) enum MergeWait {
    Nothing,
    Failures,
    Login(LoginId),
}

/// The logins and failures from a cut-off.
pub(crate) struct PartitionLogins {
    /// Without them nobody logs in here while it is cut off.
    counters: Option<Arc<dyn LocalCounters>>,
    failures: Mutex<BTreeMap<UserId, (u64, u32)>>,
    logins: Mutex<HashMap<LoginId, PendingLogin>>,
    next_sequence: AtomicU64,
    client: OnceLock<ClientId>,
    /// The login whose adoption awaits its answer.
    adopting: Mutex<Option<LoginId>>,
    /// Whether there is anything to settle: read by every login. It stays set during a merge.
    unsettled: AtomicBool,
    settling: AtomicBool,
    settled: WaitCondition,
}

impl PartitionLogins {
    pub(crate) fn new(counters: Option<Arc<dyn LocalCounters>>) -> Self {
        let mut failures = BTreeMap::new();
        let counters = counters.filter(|counters| match counters.load() {
            Ok(kept) => {
                failures.extend(kept.iter().map(|kept| (kept.user, (kept.epoch, kept.count))));
                true
            }
            Err(error) => {
                tracing::error!(
                    "can't read the count of failed logins, so this HSM refuses logins while it is cut \
                     off: {error}"
                );
                false
            }
        });
        let unsettled = AtomicBool::new(!failures.is_empty());
        Self {
            counters,
            failures: Mutex::new(failures),
            logins: Mutex::default(),
            next_sequence: AtomicU64::new(1),
            client: OnceLock::new(),
            adopting: Mutex::default(),
            unsettled,
            settling: AtomicBool::new(false),
            settled: WaitCondition::new(),
        }
    }

    /// A login that the cluster does not know yet.
    pub(crate) fn login(&self, id: LoginId) -> Option<PartitionLogin> {
        if !id.began_cut_off() {
            return None;
        }
        lock(&self.logins).get(&id).map(|pending| pending.login)
    }

    /// The logins to merge. Their ids are random, and the simulation needs an order that it can repeat.
    fn oldest_first(&self) -> Vec<(LoginId, PendingLogin)> {
        let mut logins: Vec<_> = lock(&self.logins).iter().map(|(id, it)| (*id, *it)).collect();
        logins.sort_unstable_by_key(|(_, pending)| pending.sequence);
        logins
    }

    /// Forgets a login. Returns true if that has ended it; otherwise the caller closes it in the cluster.
    pub(crate) fn end(&self, id: LoginId) -> bool {
        if !id.began_cut_off() {
            return false;
        }
        let adoption = lock(&self.logins).remove(&id).map(|pending| pending.proposal);
        // An adoption that is on its way must reach the log first, or it would open the login again. If it comes even
        // later, the periodic search for ended logins closes it.
        self.settled.wait(MERGE_TIMEOUT, || *lock(&self.adopting) != Some(id));
        adoption == Some(ProposalState::NotProposed)
    }

    /// Returns false if the client has logged out.
    fn begin_adoption(&self, id: LoginId) -> bool {
        let mut logins = lock(&self.logins);
        let Some(pending) = logins.get_mut(&id) else { return false };
        pending.proposal = ProposalState::Proposed;
        *lock(&self.adopting) = Some(id);
        true
    }

    /// The cluster has adopted or refused the login.
    fn finish_adoption(&self, id: LoginId) {
        lock(&self.logins).remove(&id);
        *lock(&self.adopting) = None;
        self.settled.notify();
    }

    /// Takes the right to merge. `None` if another thread has it, and has merged what the caller waits for.
    fn begin_merge(&self, wait: MergeWait) -> Result<Option<MergeGuard<'_>>, Error> {
        let is_taken = Cell::new(false);
        let is_ready = || {
            is_taken.set(!self.settling.swap(true, Ordering::AcqRel));
            is_taken.get()
                || match wait {
                    MergeWait::Nothing => true,
                    MergeWait::Failures => lock(&self.failures).is_empty(),
                    MergeWait::Login(id) => self.login(id).is_none(),
                }
        };
        if !self.settled.wait(MERGE_TIMEOUT, is_ready) {
            return Err(Error::Behind);
        }
        Ok(is_taken.get().then(|| MergeGuard(self)))
    }

    /// As [`State::principal`], with the logins that began here.
    pub(crate) fn principal(&self, state: &State, actor: Actor) -> Result<Principal, Refusal> {
        let Actor::Login(id) = actor else { return state.principal(actor) };
        if !id.began_cut_off() || state.login(id).is_some() {
            return state.principal(actor);
        }
        let PartitionLogin { user, epoch, client_key, verified } =
            self.login(id).ok_or_else(Refusal::login_ended)?;
        let login = strongroom_vault::Login {
            id,
            user,
            epoch,
            client_key,
            seen_ms: 0,
            verified,
            expires_ms: 0,
        };
        let user = state.user_of_login(&login).ok_or_else(Refusal::login_ended)?;
        Ok(Principal::User { login: id, user: user.id, role: user.role })
    }

    /// Charges an attempt, durably, before its hash is computed. The caller has the turn, so one attempt
    /// at a time comes here.
    fn charge(&self, user: &User) -> Result<(), Error> {
        let mut failures = lock(&self.failures);
        let counted = failures.get(&user.id).filter(|(epoch, _)| *epoch == user.epoch);
        let counted = counted.map_or(0, |(_, count)| *count);
        if user.failures.saturating_add(counted) >= limits::LOGIN_FAILURES_MAX {
            bail!(CKR_PIN_LOCKED, "the user is locked after too many failed logins");
        }
        // Without a saved charge no password is tried, so nothing counts.
        let mut charged = failures.clone();
        charged.insert(user.id, (user.epoch, counted + 1));
        self.save(&charged)?;
        *failures = charged;
        self.unsettled.store(true, Ordering::Release);
        Ok(())
    }

    /// The password was right: clears the local count.
    fn refund(&self, user: UserId) -> Result<(), Error> {
        let mut failures = lock(&self.failures);
        failures.remove(&user);
        self.save(&failures)
    }

    pub(crate) fn open(&self, login: PartitionLogin) -> Result<LoginId, Error> {
        let id = LoginId(u64::from_le_bytes(crate::random()?) | LoginId::CUT_OFF_BIT);
        let fresh = ClientId(crate::random()?);
        let (client, mut logins) = (*self.client.get_or_init(|| fresh), lock(&self.logins));
        if logins.len() >= LOGINS_MAX {
            bail!(
                CKR_FUNCTION_FAILED,
                "too many logins while this HSM is cut off from the majority: use another HSM"
            );
        }
        let sequence = self.next_sequence.fetch_add(1, Ordering::Relaxed);
        logins.insert(
            id,
            PendingLogin { login, proposal: ProposalState::NotProposed, sequence, client },
        );
        self.unsettled.store(true, Ordering::Release);
        Ok(id)
    }

    fn save(&self, failures: &BTreeMap<UserId, (u64, u32)>) -> Result<(), Error> {
        let kept =
            failures.iter().map(|(&user, &(epoch, count))| LocalFailures { user, epoch, count });
        let kept: Vec<_> = kept.collect();
        let Some(counters) = &self.counters else {
            return Err(Error::Bug("this HSM has no file for counting failed logins"));
        };
        counters.save(&kept).map_err(|error| {
            tracing::error!("cannot save the count of failed logins: {error}");
            Error::Counters
        })
    }

    /// Subtracts failures: those that the cluster has now counted, or the charge of an attempt with the previous password.
    fn subtract(&self, settled: &[(UserId, u64, u32)]) -> Result<(), Error> {
        let mut failures = lock(&self.failures);
        for (user, epoch, count) in settled {
            let left = failures.get(user).map_or(0, |(_, counted)| counted.saturating_sub(*count));
            let same = failures.get(user).is_some_and(|(counted, _)| counted == epoch);
            if same && left == 0 {
                failures.remove(user);
            } else if same {
                failures.insert(*user, (*epoch, left));
            }
        }
        self.save(&failures)
    }
}

/// The right to settle, for one thread at a time.
struct MergeGuard<'a>(&'a PartitionLogins);

impl Drop for MergeGuard<'_> {
    fn drop(&mut self) {
        {
            let (failures, logins) = (lock(&self.0.failures), lock(&self.0.logins));
            self.0.unsettled.store(!failures.is_empty() || !logins.is_empty(), Ordering::Release);
        }
        *lock(&self.0.adopting) = None;
        self.0.settling.store(false, Ordering::Release);
        self.0.settled.notify();
    }
}

impl Engine {
    /// Commits the logins and failures from a cut-off. Costs one load if there are none.
    ///
    /// # Errors
    /// [`Error::CutOff`] if it is still cut off, or a proposal's error.
    pub(crate) fn merge_partition_logins(&self, wait: MergeWait) -> Result<(), Error> {
        let partition_logins = &self.partition_logins;
        if !partition_logins.unsettled.load(Ordering::Acquire) {
            return Ok(());
        }
        if self.is_cut_off() {
            return Err(self.no_change());
        }
        let Some(_guard) = partition_logins.begin_merge(wait)? else { return Ok(()) };
        self.merge_all_logins()
    }

    fn merge_all_logins(&self) -> Result<(), Error> {
        let failures: Vec<_> = {
            let failures = lock(&self.partition_logins.failures);
            failures.iter().map(|(user, (epoch, count))| (*user, *epoch, *count)).collect()
        };
        // If the answer is lost they count twice, up to the lock: never less than there were.
        if !failures.is_empty() {
            self.propose_own(Command::MergeFailures { failures: failures.clone() })?;
            self.partition_logins.subtract(&failures)?;
            self.partition_logins.settled.notify();
        }
        let logins = self.partition_logins.oldest_first();
        for (id, PendingLogin { login, sequence, client, .. }) in logins {
            let PartitionLogin { user, epoch, client_key, verified } = login;
            if !self.partition_logins.begin_adoption(id) {
                continue;
            }
            let adopt = match verified {
                Some(verified) => {
                    // This HSM has recorded the token's subject at the login.
                    Command::OpenWorkloadLogin {
                        verified,
                        client_key,
                        adopted: Some(id),
                        token_subject: String::new(),
                    }
                }
                None => Command::AdoptLogin { login: id, user, epoch, client_key },
            };
            let (time_ms, entry) = ((self.clock)(), Entry::of_system(adopt));
            match self.propose(Entry {
                time_ms,
                client,
                sequence,
                lowest_unanswered: sequence,
                ..entry
            }) {
                Ok(_) => {}
                // The client learns at its next request that the login is gone.
                Err(Error::Refused(refusal)) => {
                    tracing::info!("closing a login made while this HSM was cut off: {refusal}");
                }
                Err(error) => return Err(error),
            }
            self.partition_logins.finish_adoption(id);
        }
        Ok(())
    }
}

impl Connection {
    /// C_Login on an HSM that is cut off.
    ///
    /// # Errors
    /// As a login elsewhere: CKR_PIN_INCORRECT, CKR_PIN_LOCKED.
    pub(crate) fn log_in_while_cut_off(
        &mut self,
        login: &Login,
        role: Role,
        client_key: [u8; 32],
    ) -> Result<message::Outcome, Error> {
        let engine = Arc::clone(&self.engine);
        if engine.partition_logins.counters.is_none() {
            return Err(engine.no_change());
        }
        self.may(&Action::LogIn)?;
        let permit = engine.passwords.permit(self.id_of(&login.user))?;
        let user = self.read_state(|state| {
            let user = state.user_by_name(&login.user);
            user.filter(|user| user.role == role && user.verifier.is_some()).cloned()
        });
        if let Some(user) = &user {
            engine.partition_logins.charge(user)?;
        }
        let proof = login.mfa.as_ref().map(|proof| (proof, &client_key));
        let matched = self.check_factors(&permit, user.as_ref(), &login.password, proof)?;
        let epoch = match (&user, matched) {
            (Some(user), PasswordMatch::Current) => {
                engine.partition_logins.refund(user.id)?;
                Some(user.epoch)
            }
            (Some(user), PasswordMatch::Previous) => {
                engine.partition_logins.subtract(&[(user.id, user.epoch, 1)])?;
                // The state's time stands still without a leader. If this HSM returns after the end time, the login ends.
                user.previous_epoch(self.read_state(State::time_ms).max((engine.clock)()))
            }
            _ => None,
        };
        drop(permit);
        let Some((user, epoch)) = user.zip(epoch) else {
            return Err(self.login_failed(&login.user, role, matched));
        };
        let partition_logins = PartitionLogin { user: user.id, epoch, client_key, verified: None };
        let id = engine.partition_logins.open(partition_logins)?;
        self.give_ticket(id, &user, client_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_logins_are_listed_oldest_first() {
        let logins = PartitionLogins::new(None);
        let login =
            PartitionLogin { user: UserId(1), epoch: 0, client_key: [0; 32], verified: None };
        let opened: Vec<_> = (0..20).map(|_| logins.open(login).unwrap()).collect();
        let merged: Vec<_> = logins.oldest_first().into_iter().map(|(id, _)| id).collect();
        assert_eq!(merged, opened);
    }
}
