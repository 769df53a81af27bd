//! Mutants: ways to break the cluster on purpose, each of which the simulation must notice.
//!
//! They live in the virtual parts (a disk that lies, peers that forget) and in the thin layer between engine and node,
//! so the product has no trace of them. One exception is `early-ack`. It can't be injected from outside, so it is a
//! feature of the cluster crate and needs its own build. Some switch off a guard of the vault.
//!
//! The checks can't find equal election time-outs, which the pre-vote and the network's jitter hide.

use strongroom_vault::Command;
use strongroom_vault::guard::{self, AttackGuard};
use strongroom_vault::requests::RequestCommand;

use crate::disk::DiskHealth;
use crate::scenario;
use crate::world::World;

/// A deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Disks say that a transaction is safe before it is.
    SkippedFsync,
    /// Disks do not keep the vote that was given.
    LostVote,
    /// A restart forgets the replies to clients, so a retry runs twice.
    ForgottenReplies,
    /// A miss is answered without asking whether this HSM is behind.
    NoBarrier,
    /// A login is not charged before its hash is computed, nor afterwards.
    UnchargedGuess,
    /// A wrong password gets its charge back.
    RefundedMiss,
    /// A miss is charged only after its check, so misses in flight do not count.
    LateCharge,
    /// A change that was authorised when it was proposed is made though its login has ended since.
    NoSecondAuthorise,
    /// A logout does nothing, so its ticket stays good.
    StaleTicket,
    /// A creation is proposed twice, the second time under no idempotency key.
    DoubleProposal,
    /// All peers tell a returning voter that they saw nothing of it.
    ForgetfulPeers,
    /// A leader does not learn that its clock is wrong.
    WildClock,
    /// Nobody makes new secrets when a member has gone.
    NoRotation,
    /// Masking keys are forgotten while objects are still sealed under them.
    ForgottenMasking,
    /// A witness's disk says that a transaction is safe before it is.
    LyingWitness,
    /// An HSM that was given up in a recovery is not told.
    NoFence,
    /// No note outside a disk records its position.
    NoNotes,
    /// An HSM does not know its address, so it never looks for its original.
    NoAddress,
    /// A new member judges its callers by the members at the log's beginning.
    OldMembers,
    /// Peers do not let a returning HSM compare its log with theirs.
    NoComparison,
    /// A deletion happens when the wall clock says so.
    TrustedClock,
    /// The running time stands still.
    NoTick,
    /// The state keeps the highest time that a clock ever showed.
    HighestTime,
    /// The leader ends a login as soon as its own clock says that it is absent.
    HastyLogout,
    /// An HSM that wants to leave destroys its secrets before the cluster has released it.
    EarlyDestruction,
    /// A member is released while the majority may still need its vote.
    HastyRelease,
    /// A token's expiry is not checked.
    TokenExpiry,
    /// A login outlives its maximum age.
    LoginMaxAge,
    /// Logins outlive their binding.
    BindingRemoval,
    /// Only an admin can reset the gateways' user, so a quorum stops a rotation.
    GatewayResetByAdmin,
    /// The cluster does not report old logins of the gateways, so only a directory knows of them.
    UnreportedOldLogins,
    /// After a rotation, backups wait for the new kit to sign the cluster's key.
    BackupNeedsCertificate,
    /// The shipped removal does not wait for the leaver's release.
    UnreleasedLeaver,
    /// The shipped planner asks a distrusted member for a receipt.
    DistrustedReceipt,
    /// A quorum request is not removed when it has run.
    ReusableRequest,
    /// A quorum request's approvals are not counted.
    UncountedApprovals,
    /// The denial of a quorum request is confirmed, but does nothing.
    IgnoredDenial,
    /// The cancellation of a quorum request is confirmed, but does nothing.
    IgnoredCancellation,
}

/// All of them, the scenario that each is run in, and the seeds within which it must be noticed.
pub const MUTANTS: &[(Mutant, &str, u64)] = &[
    (Mutant::SkippedFsync, "crashes", 5),
    (Mutant::LostVote, "crashes", 5),
    (Mutant::ForgottenReplies, "crashes", 5),
    (Mutant::NoBarrier, "network", 60),
    (Mutant::UnchargedGuess, "logins", 5),
    (Mutant::RefundedMiss, "logins", 5),
    (Mutant::LateCharge, "logins", 60),
    (Mutant::NoSecondAuthorise, "logins", 60),
    (Mutant::StaleTicket, "logins", 5),
    (Mutant::DoubleProposal, "calm", 2),
    (Mutant::ForgetfulPeers, "disks", 10),
    (Mutant::WildClock, "disks", 60),
    (Mutant::NoRotation, "theft", 5),
    (Mutant::ForgottenMasking, "theft", 10),
    (Mutant::LyingWitness, "witness", 20),
    (Mutant::NoFence, "recovery", 5),
    (Mutant::NoNotes, "copies", 10),
    (Mutant::NoAddress, "copies", 10),
    (Mutant::OldMembers, "departures", 5),
    (Mutant::NoComparison, "loss", 40),
    (Mutant::TrustedClock, "clocks", 5),
    (Mutant::NoTick, "clocks", 5),
    (Mutant::HighestTime, "clocks", 5),
    (Mutant::HastyLogout, "clocks", 10),
    (Mutant::EarlyDestruction, "departures", 5),
    (Mutant::HastyRelease, "departures", 5),
    (Mutant::TokenExpiry, "bindings", 5),
    (Mutant::LoginMaxAge, "bindings", 5),
    (Mutant::BindingRemoval, "bindings", 5),
    (Mutant::GatewayResetByAdmin, "owner", 20),
    (Mutant::UnreportedOldLogins, "owner", 40),
    (Mutant::BackupNeedsCertificate, "owner", 20),
    (Mutant::UnreleasedLeaver, "owner", 20),
    (Mutant::DistrustedReceipt, "owner", 20),
    (Mutant::ReusableRequest, "requests", 5),
    (Mutant::UncountedApprovals, "requests", 5),
    (Mutant::IgnoredDenial, "requests", 5),
    (Mutant::IgnoredCancellation, "requests", 5),
];

/// A mutant by name.
#[must_use]
pub fn named(name: &str) -> Option<Mutant> {
    MUTANTS.iter().map(|(mutant, ..)| *mutant).find(|mutant| format!("{mutant:?}") == name)
}

/// Runs a scenario with a mutant, if any, until a check fails. Returns the seed and the problem.
#[must_use]
pub fn noticed(
    mutant: Option<Mutant>,
    scenario: &str,
    from: u64,
    seeds: u64,
) -> Option<(u64, String)> {
    let scenario = scenario::named(scenario)?;
    (from..from + seeds).find_map(|seed| {
        let problems = scenario.run(seed, mutant, false).problems;
        problems.into_iter().next().map(|problem| (seed, problem))
    })
}

/// Runs `work` without the guard that the mutant removes, if any. Guards belong to a thread, so the runtime and each
/// connection need this.
pub(crate) fn without_its_guard<T>(mutant: Option<Mutant>, work: impl FnOnce() -> T) -> T {
    match mutant {
        Some(Mutant::TokenExpiry) => guard::without(AttackGuard::TokenExpiry, work),
        Some(Mutant::LoginMaxAge) => guard::without(AttackGuard::LoginMaxAge, work),
        Some(Mutant::BindingRemoval) => guard::without(AttackGuard::BindingRemoval, work),
        Some(Mutant::UnreleasedLeaver) => {
            guard::without(AttackGuard::ReleaseBeforeDestruction, work)
        }
        Some(Mutant::DistrustedReceipt) => guard::without(AttackGuard::DistrustedReceipt, work),
        Some(Mutant::ReusableRequest) => guard::without(AttackGuard::RequestSingleUse, work),
        Some(Mutant::UncountedApprovals) => guard::without(AttackGuard::RequestApprovals, work),
        _ => work(),
    }
}

impl Mutant {
    /// Activates the mutant.
    pub fn plant(self, world: &World) {
        let all = |health| world.hsms().iter().for_each(|hsm| hsm.drive.set_health(health));
        match self {
            Self::SkippedFsync => all(DiskHealth::Lies),
            Self::LostVote => all(DiskHealth::ForgetsVotes),
            Self::ForgottenReplies => all(DiskHealth::ForgetsReplies),
            Self::LyingWitness => {
                let hsms = world.hsms();
                let witnesses = hsms.iter().filter(|hsm| hsm.witness);
                witnesses.for_each(|witness| witness.drive.set_health(DiskHealth::Lies));
            }
            Self::ForgetfulPeers
            | Self::WildClock
            | Self::NoFence
            | Self::OldMembers
            | Self::NoComparison => world.network.plant(self),
            // The affected code checks for these itself.
            Self::NoBarrier
            | Self::UnchargedGuess
            | Self::RefundedMiss
            | Self::LateCharge
            | Self::NoSecondAuthorise
            | Self::StaleTicket
            | Self::DoubleProposal
            | Self::NoRotation
            | Self::NoNotes
            | Self::TrustedClock
            | Self::NoTick
            | Self::HighestTime
            | Self::HastyLogout
            | Self::EarlyDestruction
            | Self::HastyRelease
            | Self::TokenExpiry
            | Self::LoginMaxAge
            | Self::BindingRemoval
            | Self::NoAddress
            | Self::GatewayResetByAdmin
            | Self::UnreportedOldLogins
            | Self::BackupNeedsCertificate
            | Self::UnreleasedLeaver
            | Self::DistrustedReceipt
            | Self::ReusableRequest
            | Self::UncountedApprovals
            | Self::IgnoredDenial
            | Self::IgnoredCancellation
            | Self::ForgottenMasking => {}
        }
    }

    /// Whether it reports a command as done without proposing it.
    pub(crate) fn skips(self, command: &Command) -> bool {
        match (self, command) {
            (Self::StaleTicket, Command::CloseLogins { .. })
            | (Self::NoTick, Command::Tick { .. }) => true,
            (Self::IgnoredDenial, Command::Request(it)) => matches!(**it, RequestCommand::Deny(_)),
            (Self::IgnoredCancellation, Command::Request(it)) => {
                matches!(**it, RequestCommand::Cancel(_))
            }
            _ => false,
        }
    }
}
