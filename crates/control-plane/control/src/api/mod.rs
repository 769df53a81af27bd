//! The 18 operations of `cloudhsmv2`, and two that AWS lacks, with their permissions.
//!
//! In: a caller whose signature has been checked, an operation's name and its input. Everything in the input is checked
//! before anything happens. Out: the operation's output, or AWS's error. Slow work goes into the journal.
//!
//! - `clusters`, `hsms`, `backups`, `tags`, `console`: the operations. `monitoring`: those of other services.
//! - `resource_policy`: who may use a shared backup. `output`, `page`: structures and paging of the responses.

/// Returns the error for an invalid request, with a formatted message.
macro_rules! bail {
    ($($message:tt)+) => { return Err(crate::api_error::ApiError::invalid(format!($($message)+))) };
}

pub(crate) mod backups;
mod clusters;
mod console;
mod hsms;
pub(crate) mod monitoring;
mod output;
mod page;
mod resource_policy;
mod tags;

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use strongroom_aws::document::Document;
use strongroom_aws::error::shown;
use strongroom_aws::input::Input;
use strongroom_console::SessionStore;

use crate::api_error::{ApiError, ErrorCode};
use crate::backups::BackupStore;
use crate::identity::HardwareIdentity;
use crate::provisioner::Provisioner;
use crate::region_file::{AccessPolicy, RegionFile};
use crate::state::{SdkInvocation, StateDatabase, Transaction};
use crate::stop_points::stop_point;
use crate::worker::WorkSignal;

/// An invocation's id of SDKs is a UUID; longer ones are not remembered.
const INVOCATION_CHARS_MAX: usize = 64;

/// Answers the API's calls.
pub(crate) struct Api {
    pub(crate) state: Arc<StateDatabase>,
    pub(crate) file: Arc<RegionFile>,
    pub(crate) identity: Arc<HardwareIdentity>,
    pub(crate) provisioner: Arc<dyn Provisioner>,
    /// `None` if the region makes no backups.
    pub(crate) store: Option<Arc<BackupStore>>,
    pub(crate) wake: WorkSignal,
    /// The console's sessions, or why it does not run.
    pub(crate) console: std::result::Result<Arc<SessionStore>, String>,
}

/// An authenticated caller.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) account: String,
    pub(crate) access_key: String,
    pub(crate) user: String,
    pub(crate) policy: AccessPolicy,
}

impl Caller {
    pub(crate) fn arn(&self) -> String {
        format!("arn:aws:iam::{}:user/{}", self.account, self.user)
    }

    /// The user's unique id.
    pub(crate) fn principal(&self) -> String {
        format!("{}:{}", self.account, self.user)
    }
}

/// One call.
pub(crate) struct ApiCall<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) operation: &'a str,
    pub(crate) input: &'a Document,
    /// The raw input.
    pub(crate) body: &'a [u8],
    /// The SDK's id of the call, which all its attempts carry.
    pub(crate) invocation: Option<&'a str>,
    pub(crate) now_ms: u64,
}

type Result<T> = std::result::Result<T, ApiError>;

/// A call inside its transaction: everything that an operation works with.
#[derive(Clone, Copy)]
struct CallContext<'a> {
    api: &'a Api,
    state: &'a Transaction<'a>,
    call: &'a ApiCall<'a>,
    input: Input<'a>,
}

impl<'a> CallContext<'a> {
    /// The caller's account.
    fn account(self) -> &'a str {
        &self.call.caller.account
    }
}

type Handler = fn(CallContext<'_>) -> Result<Document>;

enum Operation {
    /// Reads, and answers.
    Reads(Handler),
    /// Changes, and answers.
    Changes(Handler),
}

/// The operations of the model, CreateBackup and CreateConsoleLink.
const OPERATIONS: [(&str, Operation); 20] = [
    ("CreateBackup", Operation::Changes(backups::create)),
    ("CreateConsoleLink", Operation::Reads(console::create_link)),
    ("CopyBackupToRegion", Operation::Changes(backups::copy)),
    ("CreateCluster", Operation::Changes(clusters::create)),
    ("CreateHsm", Operation::Changes(hsms::create)),
    ("DeleteBackup", Operation::Changes(backups::delete)),
    ("DeleteCluster", Operation::Changes(clusters::delete)),
    ("DeleteHsm", Operation::Changes(hsms::delete)),
    ("DeleteResourcePolicy", Operation::Changes(backups::delete_policy)),
    ("DescribeBackups", Operation::Reads(backups::describe)),
    ("DescribeClusters", Operation::Reads(clusters::describe)),
    ("GetResourcePolicy", Operation::Reads(backups::policy)),
    ("InitializeCluster", Operation::Changes(clusters::initialise)),
    ("ListTags", Operation::Reads(tags::list)),
    ("ModifyBackupAttributes", Operation::Changes(backups::modify)),
    ("ModifyCluster", Operation::Changes(clusters::modify)),
    ("PutResourcePolicy", Operation::Changes(backups::put_policy)),
    ("RestoreBackup", Operation::Changes(backups::undelete)),
    ("TagResource", Operation::Changes(tags::tag)),
    ("UntagResource", Operation::Changes(tags::untag)),
];

impl Api {
    /// Answers a call.
    pub(crate) fn call(&self, call: &ApiCall<'_>) -> Result<Document> {
        let known = OPERATIONS.iter().find(|(name, _)| *name == call.operation);
        let Some((name, operation)) = known else {
            let message = format!("Unknown operation {}.", shown(call.operation));
            return Err(ApiError::new(ErrorCode::UnknownOperation, message));
        };
        let input = Input::of(call.input);
        let (Operation::Reads(handler) | Operation::Changes(handler)) = operation;
        let run = |state: &Transaction<'_>| handler(CallContext { api: self, state, call, input });
        if let Operation::Reads(_) = operation {
            return self.state.read(run);
        }
        if call.caller.policy == AccessPolicy::ReadOnly {
            return Err(denied(call.caller, name));
        }
        let reply = self.change(call, name, run);
        match &reply {
            Ok(_) => tracing::info!(account = call.caller.account, "{name}"),
            Err(e) => tracing::info!(account = call.caller.account, "{name}: {}", e.message),
        }
        reply
    }

    /// Changes something once, however often the call is sent.
    fn change(
        &self,
        call: &ApiCall<'_>,
        name: &str,
        change: impl FnOnce(&Transaction<'_>) -> Result<Document>,
    ) -> Result<Document> {
        let request = digest(&SHA256, &[name.as_bytes(), b"\0", call.body].concat());
        let id = call.invocation.filter(|id| !id.is_empty() && id.len() <= INVOCATION_CHARS_MAX);
        let access_key = &call.caller.access_key;
        let invocation = id.map(|id| SdkInvocation { access_key, id, request: request.as_ref() });
        let reply = self.state.change(|state| {
            let before = invocation.map(|invocation| invocation.answered(state)).transpose()?;
            if let Some(reply) = before.flatten() {
                return Ok(reply);
            }
            let reply = change(state)?;
            if let Some(invocation) = invocation {
                invocation.keep(state, &reply, call.now_ms)?;
            }
            Ok::<_, ApiError>(reply)
        })?;
        stop_point(&format!("{name}:accepted"));
        self.wake.wake();
        Ok(reply)
    }
}

fn denied(caller: &Caller, operation: &str) -> ApiError {
    let message = format!(
        "User: {} is not authorized to perform: cloudhsm:{operation} \
         because no identity-based policy allows the cloudhsm:{operation} action",
        caller.arn()
    );
    ApiError::new(ErrorCode::AccessDenied, message)
}

#[cfg(test)]
mod tests;
