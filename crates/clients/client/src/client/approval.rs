//! Waits until a quorum request is approved.
//!
//! The calling thread asks for the request's state twice a second, so no HSM keeps anything for it, and any HSM can
//! answer. It holds no lock meanwhile.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use strongroom_wire::limits::{REQUEST_CONTENT_BYTES_MAX, REQUEST_SECONDS_DEFAULT};
use strongroom_wire::message::{ListRequests, Operation, Outcome, Request, RequestIntent};
use strongroom_wire::wipe::Wiped;

use super::{Client, ClientState};
use crate::pkcs11::{CKR_DEVICE_ERROR, CKR_FUNCTION_FAILED, CKR_KEY_FUNCTION_NOT_PERMITTED};
use crate::{CallOptions, Error, UnexpectedReply};

/// The target of the log lines that name a request. A person needs them, so libraries write them by default.
pub const APPROVAL_LOG_TARGET: &str = "approval";

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// An HSM's message for a key's missing quorum, as CloudHSM has it.
const QUORUM_FAILED: &str = "Quorum Failed";

impl Client {
    /// How many calls have waited for approvals and succeeded. A front that has no room for such a result must keep it.
    pub fn approved_calls(&self) -> u64 {
        self.0.approved_calls.load(Ordering::Relaxed)
    }
}

impl ClientState {
    /// Runs a request of a program that knows nothing of quorums. If a key needs approvals, `approval_wait` decides.
    pub(crate) fn request_for_program(
        &self,
        request: &mut Request,
    ) -> Result<Option<Outcome>, Error> {
        // After a new login it has its intent already, with the request that it was waiting for.
        if request.intent.is_none() {
            match self.request(request) {
                Err(Error::Hsm { status: CKR_KEY_FUNCTION_NOT_PERMITTED, message })
                    if message == QUORUM_FAILED => {}
                result => return result,
            }
        }
        let Some(wait) = self.config.approval_wait else {
            return Err(quorum_failed(
                "the key needs approvals. To file a request and wait for them, set approval_wait in client.json, or STRONGROOM_APPROVAL_WAIT=10m",
            ));
        };
        let program = std::env::current_exe().unwrap_or_default();
        request.intent.get_or_insert(Box::new(RequestIntent {
            reason: format!(
                "{:.200} through {:.100}",
                program.file_name().unwrap_or_default().to_string_lossy(),
                self.program
            ),
            // The request ends when the program gives up, so that nobody approves it in vain.
            lifetime_seconds: u32::try_from(wait.as_secs()).unwrap_or(u32::MAX),
            id: Some(0),
        }));
        let result = self.request_and_wait(
            request,
            |line| tracing::warn!(target: APPROVAL_LOG_TARGET, "{line}"),
        );
        self.approved_calls.fetch_add(u64::from(result.is_ok()), Ordering::Relaxed);
        match result {
            Err(Error::Hsm { message, .. }) if message == QUORUM_FAILED => {
                Err(quorum_failed("approval_wait needs HSMs of version 0.5.0"))
            }
            result => result.inspect_err(|error| tracing::error!("{error}")),
        }
    }

    /// Runs a request that has an intent, and again when its quorum request is approved or denied.
    pub(crate) fn request_and_wait(
        &self,
        request: &mut Request,
        notify: fn(&str),
    ) -> Result<Option<Outcome>, Error> {
        let seconds = request.intent.as_ref().map(|it| it.lifetime_seconds).filter(|it| *it > 0);
        let deadline =
            Instant::now() + Duration::from_secs(seconds.unwrap_or(REQUEST_SECONDS_DEFAULT).into());
        loop {
            let (id, message) = match self.request(request) {
                Err(Error::Pending { id, message }) => (id, message),
                result => return result,
            };
            notify(&format!("{message}: waiting for `strongroom approve {id} --sign-with KEY`"));
            // If an HSM spends it and dies before it replies, the next one files a new request.
            request.intent.iter_mut().for_each(|intent| intent.id = Some(id));
            self.wait_for_decision(id, deadline)?;
        }
    }

    fn wait_for_decision(&self, id: u32, deadline: Instant) -> Result<(), Error> {
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let list =
                Operation::ListRequests(ListRequests { id, after: 0, without_statements: true });
            let reply = self.request(&mut CallOptions::default().into_request(0, list));
            let is_late = Instant::now() >= deadline;
            match reply {
                Ok(Some(Outcome::Requests(reply))) => {
                    if reply.requests.iter().any(|it| it.missing == 0 || !it.denied_by.is_empty()) {
                        return Ok(());
                    }
                }
                Ok(_) => return Err(UnexpectedReply("ListRequests").into()),
                Err(Error::Connection(_) | Error::Hsm { status: CKR_DEVICE_ERROR, .. }) => {}
                Err(Error::Hsm { status: CKR_FUNCTION_FAILED, .. }) if is_late => {}
                Err(error) => return Err(error),
            }
            if is_late {
                let message = format!("{QUORUM_FAILED}: request {id} was not approved in time");
                return Err(Error::Hsm { status: CKR_KEY_FUNCTION_NOT_PERMITTED, message });
            }
        }
    }
}

/// PKCS#11 has only the code, so the log gets the message too.
fn quorum_failed(cause: &str) -> Error {
    let message = format!("{QUORUM_FAILED}: {cause}");
    tracing::error!("{message}");
    Error::Hsm { status: CKR_KEY_FUNCTION_NOT_PERMITTED, message }
}

/// A copy of a message that a front hashes before it signs, kept while it may be a certificate, CRL or CSR. The front
/// sends that in place of the digest, so that approvers can read it.
#[derive(Clone, Default)]
pub struct MessageCopy(Option<Wiped>);

impl MessageCopy {
    /// It keeps nothing unless `is_wanted`.
    pub fn new(is_wanted: bool) -> Self {
        Self(is_wanted.then(Wiped::default))
    }

    /// Adds a part of the message.
    pub fn update(&mut self, part: &[u8]) {
        const DER_SEQUENCE: u8 = 0x30;
        let Some(message) = &mut self.0 else { return };
        let is_sequence = message.first().or(part.first()).is_none_or(|tag| *tag == DER_SEQUENCE);
        if is_sequence && message.len() + part.len() <= REQUEST_CONTENT_BYTES_MAX {
            message.append(part);
        } else {
            self.0 = None;
        }
    }

    /// The whole message, if it was kept.
    pub fn message(&self) -> Option<&[u8]> {
        self.0.as_ref().map(|message| &message[..]).filter(|message| !message.is_empty())
    }
}
