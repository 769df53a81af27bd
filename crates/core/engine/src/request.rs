//! The state of the request that a connection is running.

use strongroom_vault::LogIndex;
use strongroom_vault::quorum::Approval;
use strongroom_wire::message::{
    Caller, KeyAccess, LoginRenewal, RecordVersion, RequestIntent, SessionObject,
};

use crate::auth::ticket::LoginClaim;
use crate::requests::RequestedOperation;

/// All that belongs to one request. Each request replaces the whole value, so that nothing of one, above all no
/// approval and no exemption from a quorum, can count for the next.
#[derive(Default)]
pub(crate) struct RequestState {
    /// Its header.
    pub(crate) header: RequestHeader,
    /// The newest state that it saw or made.
    pub(crate) saw: LogIndex,
    /// Session objects that it made or changed.
    pub(crate) handed_out: Vec<SessionObject>,
    /// Those of them that the client may destroy without asking.
    pub(crate) destroyable: Vec<u64>,
    /// The approvals that came with it, and that it has not used yet.
    pub(crate) approvals: Vec<Approval>,
    /// Its intent to file or spend a quorum request, until its operation starts.
    pub(crate) intent: Option<Box<RequestIntent>>,
    /// The same from then on, with the arguments.
    pub(crate) requested: Option<Box<RequestedOperation>>,
    /// The access settings for the keys that it makes.
    pub(crate) access: Option<KeyAccess>,
    /// The records that allowed it.
    pub(crate) conditions: Vec<RecordVersion>,
    /// For whom a gateway sends it.
    pub(crate) caller: Option<Box<Caller>>,
    /// The login that it has opened, if it may be attached without a proof of its key.
    pub(crate) opened_login: Option<LoginClaim>,
    /// It is a change that a cut-off HSM can't make.
    pub(crate) needs_majority: bool,
    /// The vault has refused its entry, so the audit log has that refusal.
    pub(crate) is_refused_in_log: bool,
}

/// A request's header fields.
#[derive(Clone, Copy, Default)]
pub(crate) struct RequestHeader {
    pub(crate) sequence: u64,
    pub(crate) lowest_unanswered: u64,
    pub(crate) session: u64,
    /// The newest state that the client has seen.
    pub(crate) seen: LogIndex,
    /// Other requests wait behind it.
    pub(crate) batched: bool,
    /// It has turned out to be a short use of a key.
    pub(crate) short: bool,
    /// It got a key without its quorum because it looks like a retry, so it may only return the first result.
    pub(crate) retry_only: bool,
    /// Whether its login must be renewed.
    pub(crate) renewal: LoginRenewal,
}
