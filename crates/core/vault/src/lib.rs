//! The HSM's replicated state as a pure state machine: users, logins, objects, attributes,
//! and which HSMs are its members.
//!
//! In: one [`Entry`] at a time, in log order. Out: an [`Outcome`] or a [`Refusal`], and the [`StateChange`]s that make the
//! state on disk equal to the one in memory. The same entries give the same state on every HSM, so there is no I/O
//! here, no clock, no randomness and no thread: the proposer puts random values and times into the entry.
//!
//! Key material never enters: an object is its metadata here, and a sealed blob elsewhere.
//!
//! In reading order:
//!
//! - `command`, `outcome`, `refusal`: the log's entries and their results.
//! - `state`: the [`State`] and its tables. Their rows are in `user`, `object`, `access`, `member`, [`quorum`],
//!   [`requests`], [`rules`], [`user_records`], [`trust`], `audit`, `quota` and `security_domain`.
//! - `authorise`: who may do what. It runs when a change is proposed, and again when it is applied.
//! - `apply`: the only way in which the state changes.
//! - `appliances`: what a cluster on appliances refuses, so that only the kit leads to its keys.
//! - [`attributes`]: the one table of attributes, and the rules of templates.
//! - [`level`], [`clock`], [`limits`]: mixed versions, time, and the one table of limits.
//! - [`codec`]: entries and records as bytes.
//! - `replicator`, [`wait`]: how an engine gets an entry agreed on, and waits for it.
//! - [`whole_key`]: which objects are one key.
//! - [`deletion`], [`rescue`], [`lifecycle`], `object_set`: keys that come back, or change their owner.
//! - `last_change`, `restore`, `salvage`: when a backup is due, and what survives a restore, or damage to the store.

#![forbid(unsafe_code)]

mod access;
pub mod ancestry;
mod appliances;
mod apply;
pub mod attributes;
mod audit;
mod authorise;
pub mod clock;
pub mod codec;
mod command;
pub mod deletion;
#[doc(hidden)]
pub mod effects;
pub mod guard;
mod ids;
mod last_change;
pub mod last_use;
pub mod level;
pub mod lifecycle;
mod member;
mod object;
mod object_set;
mod outcome;
mod partial_rescue;
pub mod quorum;
mod quota;
mod refusal;
mod remaining_members;
mod replicator;
pub mod requests;
pub mod rescue;
mod restore;
pub mod rules;
mod salvage;
mod security_domain;
mod state;
pub mod subject_pattern;
#[cfg(test)]
mod testing;
pub mod trust;
pub mod usage;
mod user;
pub mod user_records;
pub mod wait;
pub mod whole_key;

pub use access::{KeyPermissions, NamedApprovers};
pub use apply::OwnerId;
pub use audit::{AuditHead, AuditPolicy};
pub use authorise::{Action, Principal};
pub use command::{Actor, Command, Entry, NewObject};
pub use ids::{ClientId, Handle, LogIndex, LoginId, NodeId, ObjectId, UserId};
pub use level::LEVEL;
pub use member::{Departure, Endorsement, Fingerprint, JoinPolicy, JoinRequest, Member};
pub use object::{AttributeFlags, Object, ObjectMetadata};
pub use object_set::{CompleteObject, ObjectSet};
pub use outcome::{Outcome, StateChange};
pub use quota::Quota;
pub use refusal::Refusal;
pub use remaining_members::{RemainingMember, RemovalObstacle, check_remaining};
pub use replicator::{CommittedEntry, MajorityContact, ReplicationError, Replicator, SharedState};
pub use restore::{CopyChanges, GatewayUserReset, RestoreDifference, SuccessorChanges};
pub use salvage::{SalvageError, SalvageLoss};
pub use security_domain::{SecurityDomain, ShareHolder};
pub use state::{Personality, Phase, QuorumTally, State};
pub use strongroom_wire::limits;
pub use user::{Login, LoginCharge, PasswordVerifier, PreviousPassword, Role, Signer, User};
pub use wait::WaitCondition;
