//! The commands that change a cluster's members, as plans without I/O: those of `up`, the control plane and servers.
//!
//! In: a [`Request`], an [`Observation`] of the HSMs and the directory, and the [`History`] of this command. Out: a
//! [`Decision`]: the next [`Step`], a wait, "done", or a [`Refusal`] with its cure. It must never read a file, a socket or
//! a clock.
//!
//! [`run`] is the one loop: observe, [`plan`], execute. Its [`Executor`] is the `owner` crate's, the provisioner's, the
//! simulation's, or a [`DryRun`].
//!
//! A command that begins with an empty history finishes what an earlier one has left, because each need is
//! derived from what the servers report. The history only keeps a command from repeating a step that changes nothing
//! visible, or that has failed.
//!
//! | module | what it plans |
//! |---|---|
//! | `changes` | `add`, `replace` and `leave`. Start here. |
//! | `setup`, `renewal`, `upgrade`, `rotation` | `init` and `restore`; `renew`; `upgrade`; `kit rotate`. |
//! | `enrolment`, `members`, `removal`, [`gateways`], [`records`] | The parts that they share. |
//! | `region` | All that differs for HSMs without servers. |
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
mod impairment;
mod member_step;
mod members;
pub mod membership;
pub mod mismatches;
mod observation;
mod planner;
pub mod records;
mod refusal;
mod region;
mod removal;
mod renewal;
mod request;
mod rotation;
mod runner;
mod setup;
mod step;
#[cfg(test)]
mod tests;
mod upgrade;

pub use appliance::{ApplianceRequest, ApplianceStep, appliance_names};
pub use dry_run::DryRun;
pub use history::{FailureKind, History, StepEffect, StepFailure};
pub use impairment::impairment;
pub use member_step::{ClusterRequest, MemberStep, MemberTarget, ReceiptRule};
pub use members::{has_moved, with_outdated_membership};
pub use observation::{
    ClaimedServer, DirectoryState, HsmReport, Observation, ObservedProcess, ObservedServer,
    ServerState, UnavailableReason, can_give_receipt, is_member,
};
pub use planner::{Condition, Decision, ELECTION_TIMEOUT, LEADER_TIMEOUT, plan};
pub use refusal::{Refusal, RefusalReason};
pub use region::resize;
pub use request::{Command, ReclaimRequest, Request, SetupRequest};
pub use runner::{CommandError, Executor, run};
pub use setup::{is_set_up_unfinished, is_unfounded};
pub use step::{GatewayStep, RotationStep, SetupStep, Step, Target, UpgradeStep};
