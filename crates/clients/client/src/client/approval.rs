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
use crate::lock::lock;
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
        let is_new = request.intent.is_none();
        request.intent.get_or_insert(Box::new(RequestIntent {
            reason: format!(
                "{:.200} through {:.100}",
                program.file_name().unwrap_or_default().to_string_lossy(),
                self.program
            ),
            // The request ends when the program gives up, so that nobody approves it in vain.
            lifetime_seconds: u32::try_from(wait.as_secs()).unwrap_or(u32::MAX),
            id: Some(0),
            is_of_program: true,
            only_finds: false,
        }));
        let notify = |line: &str| tracing::warn!(target: APPROVAL_LOG_TARGET, "{line}");
        let deadline = deadline(request);
        let result = (is_new.then(|| self.take_over(request, notify, deadline)).flatten())
            .unwrap_or_else(|| self.request_until(request, notify, deadline));
        self.approved_calls.fetch_add(u64::from(result.is_ok()), Ordering::Relaxed);
        match result {
            Err(Error::Hsm { message, .. }) if message == QUORUM_FAILED => {
                Err(quorum_failed("approval_wait needs HSMs of version 0.5.0"))
            }
            result => result.inspect_err(|error| tracing::error!("{error}")),
        }
    }

    /// Waits for the request of an earlier run with the same operation. `None` if the caller is to go on: with that request
    /// if it is decided, else with a new one.
    fn take_over(
        &self,
        request: &mut Request,
        notify: fn(&str),
        deadline: Instant,
    ) -> Option<Result<Option<Outcome>, Error>> {
        let set = |request: &mut Request, id, only_finds| {
            request.intent.iter_mut().for_each(|it| (it.id, it.only_finds) = (id, only_finds));
        };
        set(request, None, true);
        let found = self.request(request);
        set(request, Some(0), false);
        let (id, message) = match found {
            Err(Error::Pending { id, message }) => (id, message),
            // An HSM of version 0.5.0 runs the operation if it has an approved request.
            Ok(outcome) => return Some(Ok(outcome)),
            Err(_) => return None,
        };
        let _waiting = AwaitedRequest::new(self, id)?;
        notify(&waiting_line(&message, id));
        match self.wait_for_decision(id, deadline) {
            // The earlier run may still be alive, and then the approval is its own.
            Ok(()) => std::thread::sleep(3 * POLL_INTERVAL),
            Err(Error::Hsm { status: CKR_FUNCTION_FAILED, .. }) => return None,
            Err(error) => return Some(Err(error)),
        }
        set(request, Some(id), false);
        None
    }

    /// Runs a request that has an intent, and again when its quorum request is approved or denied.
    pub(crate) fn request_and_wait(
        &self,
        request: &mut Request,
        notify: fn(&str),
    ) -> Result<Option<Outcome>, Error> {
        let deadline = deadline(request);
        self.request_until(request, notify, deadline)
    }

    fn request_until(
        &self,
        request: &mut Request,
        notify: fn(&str),
        deadline: Instant,
    ) -> Result<Option<Outcome>, Error> {
        loop {
            // If an HSM dies during the filing, an extra request may stay until it expires.
            // A request that is filed late must not outlive its program.
            let left = deadline.saturating_duration_since(Instant::now()).as_secs() + 1;
            for intent in request.intent.iter_mut().filter(|it| it.is_of_program) {
                intent.lifetime_seconds =
                    intent.lifetime_seconds.min(left.try_into().unwrap_or(u32::MAX));
            }
            let (id, message) = match self.request(request) {
                Err(Error::Pending { id, message }) => (id, message),
                result => return result,
            };
            let _waiting = AwaitedRequest::new(self, id);
            notify(&waiting_line(&message, id));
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
                Err(Error::Hsm { status: status @ CKR_FUNCTION_FAILED, .. }) => {
                    let message = format!(
                        "request {id} was cancelled, has expired, or has made room for a later one of its user: run the program again"
                    );
                    return Err(Error::Hsm { status, message });
                }
                Err(error) => return Err(error),
            }
            if is_late {
                let message = format!("{QUORUM_FAILED}: request {id} was not approved in time");
                return Err(Error::Hsm { status: CKR_KEY_FUNCTION_NOT_PERMITTED, message });
            }
        }
    }
}

/// Marks a request that a thread of this client waits for, so that no other takes it over.
struct AwaitedRequest<'a>(&'a ClientState, u32);

impl<'a> AwaitedRequest<'a> {
    /// `None` if it is marked already.
    fn new(client: &'a ClientState, id: u32) -> Option<Self> {
        let is_new = lock(&client.awaited_requests).insert(id);
        is_new.then(|| Self(client, id))
    }
}

impl Drop for AwaitedRequest<'_> {
    fn drop(&mut self) {
        lock(&self.0.awaited_requests).remove(&self.1);
    }
}

fn deadline(request: &Request) -> Instant {
    let seconds = request.intent.as_ref().map(|it| it.lifetime_seconds).filter(|it| *it > 0);
    Instant::now() + Duration::from_secs(seconds.unwrap_or(REQUEST_SECONDS_DEFAULT).into())
}

fn waiting_line(message: &str, id: u32) -> String {
    format!("{message}: waiting for `strongroom approve {id} --sign-with KEY`")
}

/// PKCS#11 has only the code, so the log gets the message too.
fn quorum_failed(cause: &str) -> Error {
    let message = format!("{QUORUM_FAILED}: {cause}");
    tracing::error!("{message}");
    Error::Hsm { status: CKR_KEY_FUNCTION_NOT_PERMITTED, message }
}

/// A copy of a message that a front hashes before it signs, kept while it may be a certificate, CRL, CSR or CMS
/// attributes. The front sends that in place of the digest, so that approvers can read it.
#[derive(Clone, Default)]
pub struct MessageCopy(Option<Wiped>);

impl MessageCopy {
    /// It keeps nothing unless `is_wanted`.
    pub fn new(is_wanted: bool) -> Self {
        Self(is_wanted.then(Wiped::default))
    }

    /// Adds a part of the message.
    pub fn update(&mut self, part: &[u8]) {
        const DER_SEQUENCE_OR_SET: [u8; 2] = [0x30, 0x31];
        let Some(message) = &mut self.0 else { return };
        let first = message.first().or(part.first());
        let may_be_der = first.is_none_or(|tag| DER_SEQUENCE_OR_SET.contains(tag));
        if may_be_der && message.len() + part.len() <= REQUEST_CONTENT_BYTES_MAX {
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
