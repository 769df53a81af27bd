//! In touch with the majority, or cut off from it.
//!
//! An HSM that is cut off goes on using keys for as long as the cluster's policy says, answers reads from its own
//! state, and takes no change. Beyond that it refuses, and says that another HSM may do better. The time counts on
//! after contact is back, until the HSM has the entries that it missed.

use std::time::Duration;

use strongroom_vault::{Handle, LogIndex, MajorityContact, ReplicationError};
use strongroom_wire::message::Operation;

use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::Error;

/// How long a request waits for the entries that it saw or made to be durable here.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for entries that a client has seen elsewhere, before asking the majority.
const LAG_MAX: Duration = Duration::from_millis(100);

impl Connection {
    /// A change is checked here before it is proposed. A stale state could refuse it wrongly, or take it for done.
    pub(crate) fn catch_up_for_change(&mut self, operation: &Operation) -> Result<(), Error> {
        self.request.needs_majority = needs_majority(operation);
        match operation {
            // These are frequent. A deletion catches up before it refuses, and only the vault checks records.
            Operation::DestroyObject(_) | Operation::WriteRecords(_) => Ok(()),
            _ if self.is_new_change() => self.read_barrier(),
            _ => Ok(()),
        }
    }

    /// Waits until all committed entries are applied here. Call it before you report something as missing. A cut-off
    /// HSM uses its own state, if that is no older than the client's.
    ///
    /// It sends a change elsewhere instead: "no such key" would tell a program that a key is gone which still exists.
    pub(crate) fn read_barrier(&mut self) -> Result<(), Error> {
        let engine = &self.engine;
        if !engine.is_cut_off() {
            match engine.barriers.pass(|| engine.replicator.read_barrier()) {
                Ok(index) => return engine.wait(index),
                Err(ReplicationError::CutOff) => engine.check_contact()?,
                Err(ReplicationError::NoQuorum) if engine.is_cut_off() => engine.check_contact()?,
                Err(error) => return Err(error.into()),
            }
        }
        if self.is_new_change() {
            return Err(self.engine.no_change());
        }
        self.engine.wait(self.request.header.seen)
    }

    /// A retry of an applied change gets its first result, with or without a majority.
    fn is_new_change(&mut self) -> bool {
        self.request.needs_majority && matches!(self.remembered(), Ok(None))
    }
}

/// Whether the operation is a change that can't be confined to session objects.
fn needs_majority(operation: &Operation) -> bool {
    match operation {
        Operation::DestroyObject(request) => !Handle(request.handle).is_session(),
        Operation::SetAttributes(request) => !Handle(request.handle).is_session(),
        Operation::GenerateKey(_)
        | Operation::GenerateKeyPair(_)
        | Operation::CreateObject(_)
        | Operation::CopyObject(_)
        | Operation::UnwrapKey(_)
        | Operation::DeriveKey(_)
        | Operation::DeriveKeyPair(_)
        | Operation::EncapsulateKey(_)
        | Operation::DecapsulateKey(_) => false,
        other => other.is_change(),
    }
}

impl Engine {
    /// Whether this HSM is cut off from the majority.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.replicator.contact() != MajorityContact::Connected
    }

    /// Refuses key use once the HSM's state is older than the cut-off policy allows.
    ///
    /// # Errors
    /// [`Error::CutOff`].
    pub(crate) fn check_contact(&self) -> Result<(), Error> {
        let Some(age) = self.replicator.stale_for() else { return Ok(()) };
        if !self.uses.log().takes_more() {
            return Err(Error::CutOff(
                "disk full: this HSM can't record more uses of keys. Free some space on its disk"
                    .to_owned(),
            ));
        }
        let allowed = self.replicator.state().read().cut_off_seconds();
        if allowed == u64::MAX || age.as_secs() < allowed {
            return Ok(());
        }
        if !self.is_cut_off() {
            return Err(Error::CutOff(format!(
                "this HSM may have missed changes of its cluster, and has not caught up yet. Its state is {} s \
                 old, and the cut-off policy allows {allowed} s: use another HSM, or try again shortly",
                age.as_secs()
            )));
        }
        let cause = if self.uses.log().disk_is_full() { "disk full: " } else { "" };
        Err(Error::CutOff(format!(
            "{cause}this HSM has been cut off from the majority of its cluster for {} s, and may use keys for \
             only {allowed} s (see `cloudhsm-cli cluster cut-off-policy set`): use another HSM",
            age.as_secs()
        )))
    }

    /// Why a change was not tried.
    pub(crate) fn no_change(&self) -> Error {
        if self.uses.log().disk_is_full() {
            return Error::CutOff(
                "disk full: this HSM can use keys but accepts no changes. Free some space on its disk"
                    .to_owned(),
            );
        }
        let leader = match self.replicator.leader() {
            Some(leader) => format!("; {leader} was the leader"),
            None => String::new(),
        };
        Error::CutOff(format!(
            "this HSM is cut off from the majority of its cluster{leader}: keys can be used, but nothing can be \
             changed. Use another HSM; if most HSMs are lost for good, run `strongroom recover`"
        ))
    }

    /// Waits until this HSM has what its client has seen, as far as the request needs it.
    ///
    /// If the majority lacks those entries too, a recovery or rollback has lost them. The HSM then serves its own
    /// state, or the client would be stuck for ever. The reply's index tells the client.
    pub(crate) fn catch_up(&self, seen: LogIndex) -> Result<(), Error> {
        let shared = self.replicator.state();
        if shared.durable() >= seen {
            return Ok(());
        }
        if self.is_cut_off() {
            return self.wait(seen);
        }
        if shared.wait(seen, LAG_MAX) {
            return Ok(());
        }
        match self.barriers.pass(|| self.replicator.read_barrier()) {
            Ok(index) => self.wait(index)?,
            Err(ReplicationError::CutOff | ReplicationError::NoQuorum) => {
                return Err(Error::Behind);
            }
            Err(error) => return Err(error.into()),
        }
        if shared.durable() < seen {
            self.note_lost_entry(seen);
        }
        Ok(())
    }

    /// Waits until `index` is durable and applied here.
    pub(crate) fn wait(&self, index: LogIndex) -> Result<(), Error> {
        let shared = self.replicator.state();
        if shared.durable() >= index {
            return Ok(());
        }
        // A cut-off HSM will not catch up soon, so send the client elsewhere at once. Entries that are already applied
        // will reach its disk.
        let known = shared.read().applied() >= index;
        let timeout = if known || !self.is_cut_off() { CATCH_UP_TIMEOUT } else { Duration::ZERO };
        if shared.wait(index, timeout) { Ok(()) } else { Err(Error::Behind) }
    }
}
