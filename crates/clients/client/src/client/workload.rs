//! Logins by token or key. The client has no thread, so a passing request renews the login when the HSM says so, and
//! repeats it when it has ended. A token is sent only to an HSM that the client has verified.
//!
//! A refusal is never final: the platform may replace the token, or an admin may add the binding. So the client stays
//! logged in for its program, and each call tries again. No attempt counts towards a lock-out.

use std::time::Duration;

use strongroom_wire::key_login_statement;
use strongroom_wire::message::{
    LoginRenewal, LoginReply, Operation, Outcome, RenewLogin, Reply, Role, WorkloadLogin,
    WorkloadProof,
};

use super::{Client, ClientState};
use crate::{
    Error,
    load_balancer::Timestamp,
    lock::{lock, try_lock},
    pkcs11::{CKR_ARGUMENTS_BAD, CKR_DEVICE_ERROR, CKR_PIN_INCORRECT, CKR_USER_NOT_LOGGED_IN},
    state::login::{Login, LoginGeneration, LoginSigningKey},
    transport::connection::{Connection, RequestFailure, check_status},
};

/// The pause after an early renewal has failed. It doubles up to the second value.
const RENEWAL_PAUSES: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(60)];

/// The user that a token or key is bound to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkloadUser {
    /// The user's name.
    pub name: String,
    /// Crypto user or auditor.
    pub role: Role,
}

/// When the next early renewal may be tried.
#[derive(Default)]
pub(super) struct RenewalBackoff {
    until: Timestamp,
    pause: Duration,
}

impl Client {
    /// Logs in with the configuration's token or key. `role` may be [`Role::Unspecified`].
    ///
    /// # Errors
    /// CKR_PIN_INCORRECT with the cause, or as [`Client::login`].
    pub fn login_workload(&self, role: Role) -> Result<WorkloadUser, Error> {
        let inner = &*self.0;
        let _guard = lock(&inner.login_lock);
        inner.check_logged_out(role)?;
        let key = LoginSigningKey::generate()?;
        let attempt = |only_in_touch| {
            inner.with_retries(inner.config.retry_timeout, true, |connection| {
                inner.request_ticket(connection, &key, role, only_in_touch)
            })
        };
        // A login from a cut-off HSM works only on that HSM, so accept one only as a last resort.
        let reply = match attempt(true) {
            Err(Error::Hsm { status: CKR_DEVICE_ERROR, .. }) => attempt(false)?,
            reply => reply?,
        };
        let user = WorkloadUser { name: reply.user.clone(), role: reply.role() };
        inner.adopt_login(Login::of_workload(reply, key))?;
        Ok(user)
    }
}

impl ClientState {
    /// Renews the login on this HSM, as `reply` asks. Returns whether the request must be repeated.
    pub(super) fn follow_renewal(
        &self,
        connection: &mut Connection,
        reply: &Reply,
    ) -> Result<bool, RequestFailure> {
        match reply.renewal() {
            LoginRenewal::NotDue => Ok(false),
            LoginRenewal::Due => {
                self.renew_early(connection);
                Ok(false)
            }
            LoginRenewal::Required => self
                .renew(connection)
                .map(|()| true)
                .map_err(|it| not_logged_in(&reply.message, it)),
        }
    }

    /// Replaces the login of `generation`, which has ended at the HSM, unless another thread has done that.
    pub(super) fn repeat_login(
        &self,
        connection: &mut Connection,
        generation: LoginGeneration,
        user: u32,
    ) -> Result<(), RequestFailure> {
        let _guard = lock(&self.repeat_lock);
        if self.logins.generation() != generation {
            return Ok(());
        }
        self.objects.clear();
        let key = LoginSigningKey::generate().map_err(RequestFailure::Final)?;
        let reply = self
            .request_ticket(connection, &key, Role::Unspecified, false)
            .map_err(|it| not_logged_in("the login has ended", it))?;
        if reply.user_id != user {
            self.logins.end(generation);
            let message = format!(
                "the login has ended, and the token or key is now bound to another user, {}: log in again",
                reply.user
            );
            return Err(RequestFailure::Final(Error::Hsm {
                status: CKR_USER_NOT_LOGGED_IN,
                message,
            }));
        }
        tracing::info!("the login had ended at the HSM; logged in again");
        self.logins.replace(generation, Login::of_workload(reply, key));
        Ok(())
    }

    /// The request has its answer, so a failure is only logged.
    pub(super) fn renew_early(&self, connection: &mut Connection) {
        let Some(mut backoff) = try_lock(&self.renewal).filter(|it| it.until <= self.now()) else {
            return;
        };
        let Err(failure) = self.renew(connection) else {
            *backoff = RenewalBackoff::default();
            return;
        };
        if let RequestFailure::Final(error) = failure {
            tracing::warn!("cannot renew the login; will retry: {error}");
        }
        let pause = (backoff.pause * 2).clamp(RENEWAL_PAUSES[0], RENEWAL_PAUSES[1]);
        *backoff = RenewalBackoff { until: self.now() + pause, pause };
    }

    fn renew(&self, connection: &mut Connection) -> Result<(), RequestFailure> {
        let proof = Some(self.proof(connection, &[])?);
        check_status(&self.ask(connection, 0, Operation::RenewLogin(RenewLogin { proof }))?)
    }

    fn request_ticket(
        &self,
        connection: &mut Connection,
        key: &LoginSigningKey,
        role: Role,
        only_in_touch: bool,
    ) -> Result<LoginReply, RequestFailure> {
        let client_public_key = key.public_key();
        let proof = Some(self.proof(connection, &client_public_key)?);
        let login = WorkloadLogin { proof, client_public_key, role: role.into(), only_in_touch };
        let mut reply = self.ask(connection, 0, Operation::WorkloadLogin(login))?;
        if reply.status == CKR_ARGUMENTS_BAD {
            reply.message = format!("cannot log in by token or key: {}", reply.message);
        }
        check_status(&reply)?;
        match reply.outcome {
            Some(Outcome::Login(reply)) => Ok(reply),
            _ => Err(RequestFailure::Final(Error::Protocol(
                "the HSM accepted a login, but gave no ticket".into(),
            ))),
        }
    }

    fn proof(
        &self,
        connection: &Connection,
        client_key: &[u8],
    ) -> Result<WorkloadProof, RequestFailure> {
        let missing = || {
            Error::caller(
                CKR_PIN_INCORRECT,
                "set STRONGROOM_LOGIN_TOKEN_FILE or STRONGROOM_LOGIN_KEY_FILE",
            )
        };
        let statement = key_login_statement(&connection.binding, client_key);
        self.config
            .login
            .as_ref()
            .ok_or_else(missing)
            .and_then(|it| it.proof(&statement))
            .map_err(RequestFailure::Final)
    }
}

/// The program did not call C_Login, so it gets the code for a missing login, with the cause.
fn not_logged_in(context: &str, failure: RequestFailure) -> RequestFailure {
    match failure {
        RequestFailure::Final(Error::Hsm { message, .. } | Error::Caller { message, .. }) => {
            let message = format!("{context}, and cannot be renewed: {message}");
            RequestFailure::Final(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, message })
        }
        other => other,
    }
}
