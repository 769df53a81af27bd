//! The owner's commands for a cluster of servers, as plans without I/O.
//!
//! In: a [`Request`], an [`Observation`] of the servers and the directory, and the [`History`] of this command. Out: a
//! [`Decision`]: the next [`Step`], a wait, "done", or a [`Refusal`] with its cure. It must never read a file, a socket or
//! a clock.
//!
//! [`run`] is the one loop: observe, [`plan`], execute. Its [`Executor`] is the `owner` crate, the simulation, or a
//! [`DryRun`]. A command that begins with an empty history finishes what an earlier one has left, because each need is
//! derived from what the servers report. The history only keeps a command from repeating a step that changes nothing
//! visible, or that has failed.
//!
//! | module | what it plans |
//! |---|---|
//! | `changes` | `add`, `replace` and `leave`. Start here. |
//! | `setup`, `renewal`, `upgrade`, `rotation` | `init` and `restore`; `renew`; `upgrade`; `kit rotate`. |
//! | `enrolment`, `members`, [`removal`], [`gateways`], [`records`] | The parts that they share. |
//! | `appliance` | All that differs for appliances, and `appliance set`. |
//! | [`membership`], [`mismatches`] | Before a command: the directory's servers against the cluster's. |

#![forbid(unsafe_code)]

mod appliance;
mod appliance_settings;
mod changes;
mod dry_run;
mod enrolment;
pub mod gateways;
mod history;
mod members;
pub mod membership;
pub mod mismatches;
mod observation;
mod planner;
pub mod records;
mod refusal;
pub mod removal;
mod renewal;
mod request;
mod rotation;
mod runner;
mod setup;
mod step;
#[cfg(test)]
mod tests;
mod upgrade;

pub use appliance::{ApplianceRequest, ApplianceStep, with_appliance_options};
pub use dry_run::DryRun;
pub use history::{FailureKind, History, StepEffect, StepFailure};
pub use members::with_outdated_membership;
pub use observation::{
    ClaimedServer, DirectoryState, HsmReport, Observation, ObservedServer, ServerState,
    UnavailableReason, can_give_receipt, is_member,
};
pub use planner::{Condition, Decision, plan};
pub use refusal::{Refusal, RefusalReason};
pub use request::{Command, ReclaimRequest, Request, SetupRequest};
pub use runner::{CommandError, Executor, run};
pub use setup::{is_set_up_unfinished, is_unfounded};
pub use step::{GatewayStep, RotationStep, SetupStep, Step, Target, UpgradeStep};
pub use upgrade::missing_for_majority;
