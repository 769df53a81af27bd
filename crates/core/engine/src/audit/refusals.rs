//! Logs the refusals that have no entry in the cluster's log, at a limited rate: the engine's own, and those of its clients.

use std::collections::BTreeSet;
use std::sync::Mutex;

use cryptoki_sys::{CKA_TOKEN, CKR_ACTION_PROHIBITED};
use strongroom_audit::records::{ChangeRecord, REFUSE_REQUEST};
use strongroom_vault::limits::USER_NAME_CHARS_MAX;
use strongroom_vault::user_records::key_id;
use strongroom_vault::{Action, Handle, Refusal};
use strongroom_wire::limits::{CALLER_TEXT_BYTES_MAX, USER_RECORD_NAME_BYTES_MAX};
use strongroom_wire::message::table::OperationKind;
use strongroom_wire::message::{
    CreateObject, GenerateKey, Operation, RecordRefusal, Retry, Template,
};

use crate::audit::KeyOperation;
use crate::connection::Connection;
use crate::error::Error;
use crate::lock;

const LOGGED_REFUSALS_PER_SECOND: u32 = 16;
/// The keys that one refused request names.
const REFUSED_KEYS_MAX: usize = 8;

/// Counts the refusals of the current second.
#[derive(Default)]
pub(crate) struct RefusalLimiter(Mutex<RefusalCounts>);

#[derive(Default)]
struct RefusalCounts {
    second: u64,
    logged: u32,
    unlogged: u64,
}

impl RefusalLimiter {
    /// `None` if this refusal is one too many; else a record that says what the limit has left out.
    pub(crate) fn admit(&self, monotonic_ms: u64) -> Option<ChangeRecord> {
        let mut counts = lock(&self.0);
        if counts.second != monotonic_ms / 1000 {
            (counts.second, counts.logged) = (monotonic_ms / 1000, 0);
        }
        if counts.logged == LOGGED_REFUSALS_PER_SECOND {
            counts.unlogged += 1;
            return None;
        }
        counts.logged += 1;
        Some(ChangeRecord {
            unlogged_refusals: std::mem::take(&mut counts.unlogged),
            is_at_rate_limit: counts.logged == LOGGED_REFUSALS_PER_SECOND,
            ..ChangeRecord::default()
        })
    }
}

/// A requested change, as its record would name it.
pub(crate) struct ChangeAttempt {
    command: &'static str,
    handle: Option<u64>,
    target_user: String,
}

impl ChangeAttempt {
    /// `None` for an operation that changes nothing, or whose refusal is logged as a use of a key or a failed login.
    pub(crate) fn of(operation: &Operation) -> Option<Self> {
        let is_token = |template: &Option<Template>| template.as_ref().is_some_and(is_token_object);
        let (handle, user): (_, &str) = match operation {
            Operation::GenerateKey(GenerateKey { template, .. })
            | Operation::CreateObject(CreateObject { template })
                if is_token(template) =>
            {
                (None, "")
            }
            Operation::GenerateKeyPair(m)
                if is_token(&m.private_template) || is_token(&m.public_template) =>
            {
                (None, "")
            }
            Operation::CopyObject(m) if is_token(&m.template) => {
                (Some(m.handle).filter(|it| !Handle(*it).is_session()), "")
            }
            Operation::CopyObject(m) => (Some(m.handle), ""),
            _ if !matches!(
                operation.spec().kind,
                OperationKind::Change | OperationKind::LocalChange
            ) =>
            {
                return None;
            }
            _ => operation.target(),
        };
        // A session object is no part of the cluster's state.
        if handle.is_some_and(|handle| Handle(handle).is_session()) {
            return None;
        }
        let target_user = user.chars().take(USER_NAME_CHARS_MAX + 1).collect();
        Some(Self { command: operation.audit_name(), handle, target_user })
    }
}

fn is_token_object(template: &Template) -> bool {
    template.attributes.iter().any(|it| it.kind == CKA_TOKEN && it.value != [0])
}

impl Connection {
    /// Logs a user's change that has failed for good, unless the cluster's log has it. Callers without a login are left
    /// out: they could use up the rate.
    pub(crate) fn record_refused_change(&mut self, attempt: ChangeAttempt, error: &Error) {
        let is_final = error.retry() == Retry::Never && !matches!(error, Error::Pending { .. });
        if !is_final || self.request.is_refused_in_log || self.login().is_none() {
            return;
        }
        let now_ms = self.engine.running_clock.monotonic_ms();
        let Some(admitted) = self.engine.refused_changes.admit(now_ms) else { return };
        self.event(ChangeRecord {
            command: attempt.command.to_owned(),
            handles: Vec::from_iter(attempt.handle),
            target_user: attempt.target_user,
            result: error.ckr(),
            ..admitted
        });
    }

    /// Logs a refusal that a gateway or a PKCS#11 library has decided by itself.
    pub(crate) fn record_clients_refusal(&mut self, refusal: RecordRefusal) -> Result<(), Error> {
        let RecordRefusal { mut error, records, handle, function, mechanism, status } = refusal;
        self.may(&Action::KeepRecords)?;
        if error.is_empty() {
            let function = u8::try_from(function).ok().and_then(KeyOperation::from_byte);
            let Some(function) = function.filter(|_| status != 0) else {
                return Err(Error::arguments("a refused use needs a function and a status"));
            };
            let refused: Result<(), _> = Err(Refusal::new(status.into(), "refused").into());
            // It returns the error that it was given.
            let _ = self.record(function, handle, mechanism, refused);
            return Ok(());
        }
        let now_ms = self.engine.running_clock.monotonic_ms();
        let Some(admitted) = self.engine.refused_requests.admit(now_ms) else { return Ok(()) };
        error.truncate(error.floor_char_boundary(CALLER_TEXT_BYTES_MAX));
        let names = records.iter().filter(|name| name.len() <= USER_RECORD_NAME_BYTES_MAX);
        let ids = names.filter_map(|name| key_id(name)).take(REFUSED_KEYS_MAX);
        self.event(ChangeRecord {
            command: REFUSE_REQUEST.to_owned(),
            key_ids: Vec::from_iter(BTreeSet::from_iter(ids.map(str::to_owned))),
            error,
            result: CKR_ACTION_PROHIBITED,
            ..admitted
        });
        Ok(())
    }
}
