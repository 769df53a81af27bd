//! The commands. Each asks the HSM through a [`Backend`] and answers with the `data` of the output. Passwords come from
//! a [`PasswordPrompt`].
//!
//! - `cluster`, `mtls`, `security_domain`: `cluster …`.
//! - `users`, `workloads`, `quorum`, `tokens`: `user …`, `quorum …`, and their token files.
//! - `requests`: `quorum request …`. `review` and `request_words` show what is signed, and `signing_key` signs it.
//! - `keys`, `generate`, `import`, `wrapping`, `rules`, `attest`, `replicate`, `wallets`: `key …`.
//! - `lifecycle`: deleted keys and users, and transfers. `rescue`: an admin's part of `strongroom backup rescue`.
//! - `everyday`: the same calls for `strongroom key`, `sign` and the others.
//! - `crypto`: `crypto …`. `files`: the input files of all commands.

mod attest;
mod cluster;
mod crypto;
pub(crate) mod everyday;
pub(crate) mod files;
mod generate;
pub(crate) mod import;
mod keys;
mod last_use;
mod lifecycle;
mod mtls;
mod quorum;
pub(crate) mod replicate;
pub(crate) mod request_words;
pub(crate) mod requests;
pub(crate) mod rescue;
mod review;
mod review_input;
pub(crate) mod rules;
mod security_domain;
mod signing_key;
mod tokens;
mod users;
mod wallets;
mod whole_key;
mod workloads;
pub(crate) mod wrapping;

use serde_json::{Value, json};
use strongroom_client::{Call, CallOptions};
use strongroom_vault::quorum::Service;
use strongroom_wire::message as wire;
use strongroom_wire::message::{ClusterPhase, Operation, Outcome};

use crate::backend::{Backend, ChallengeSigner};
use crate::error::{Error, Result, bail, usage};
use crate::grammar::{
    Command, MfaFactor, Password, PasswordArg, QuorumCommand, RequestArgs, RequestCommand, Role,
    TokenCommand,
};

/// A source of passwords.
pub(crate) trait PasswordPrompt {
    /// Asks for one line, which is not shown.
    fn password(&mut self, prompt: &str) -> Result<Password>;
    /// Whether a single command's input is a pipe or a file that has ended.
    fn has_ended(&mut self) -> Result<bool> {
        Ok(false)
    }
    /// Asks for one line that is not a secret.
    fn line(&mut self, prompt: &str) -> Result<String>;
}

/// A cluster and the login to it.
pub(crate) struct Session {
    /// Calls through it carry no approvals.
    pub(crate) backend: Box<dyn Backend>,
    /// The logged-in role.
    role: Option<Role>,
    /// The logged-in user.
    name: String,
    /// The approvals and key access for the running command.
    options: CallOptions,
    /// If set, commands log in with the configured token or key, in this role.
    workload_role: Option<wire::Role>,
    /// Set from `login` until `logout`. After a failed `login`, a script must not continue as the token's user.
    has_explicit_login: bool,
}

impl Session {
    /// Nobody is logged in yet.
    pub(crate) fn new(backend: Box<dyn Backend>) -> Self {
        Self {
            backend,
            role: None,
            name: String::new(),
            options: CallOptions::default(),
            workload_role: None,
            has_explicit_login: false,
        }
    }

    /// Sets the role for logins with the configured token or key; `None` turns them off.
    pub(crate) fn set_workload_role(&mut self, role: Option<wire::Role>) {
        self.workload_role = role;
    }

    /// Logs in with the configured token or key, or else the remembered login, if nobody is logged in.
    fn login_implicitly(&mut self) -> Result<()> {
        if self.role.is_some() || self.has_explicit_login {
            return Ok(());
        }
        let user = match self.workload_role {
            Some(role) => self.backend.login_workload(role).map(|it| Some((it.name, it.role)))?,
            None => self.backend.resume_remembered()?,
        };
        if let Some((name, role)) = user {
            (self.name, self.role) = (name, Some(role_of(role)?));
        }
        Ok(())
    }

    /// The cluster's id.
    pub(crate) fn cluster_id(&self) -> String {
        self.backend.cluster_id()
    }

    /// An error if `wanted` is another cluster than this one.
    pub(crate) fn check_cluster(&self, wanted: Option<&str>) -> Result<()> {
        let here = self.backend.cluster_id();
        match wanted {
            Some(id) if id != here => {
                Err(usage!("Cluster {id} is not configured; the configured one is {here}"))
            }
            _ => Ok(()),
        }
    }

    /// Logs in, ending any earlier login.
    pub(crate) fn login(&mut self, user: &str, role: Role, password: &Password) -> Result<()> {
        self.close();
        self.backend.login(user, role.wire(), password.as_bytes())?;
        self.role = Some(role);
        user.clone_into(&mut self.name);
        Ok(())
    }

    /// The same with a signed token beside the password: `sign` makes the signature.
    pub(crate) fn login_signed_as(
        &mut self,
        user: &str,
        role: wire::Role,
        password: &Password,
        sign: ChallengeSigner<'_>,
    ) -> Result<()> {
        let shown = role_of(role)?;
        self.close();
        self.backend.login_signed(user, role, password.as_bytes(), sign)?;
        self.role = Some(shown);
        user.clone_into(&mut self.name);
        Ok(())
    }

    /// The logged-in user.
    pub(crate) fn user(&self) -> Option<(&str, Role)> {
        Some((&self.name, self.role?))
    }

    /// The same by the wire's name of the role.
    pub(crate) fn login_as(
        &mut self,
        user: &str,
        role: wire::Role,
        password: &Password,
    ) -> Result<()> {
        self.login(user, role_of(role)?, password)
    }

    /// Sends this approval with the next changes, until [`Session::approved`].
    pub(crate) fn approve_next(&mut self, approval: wire::Approval) {
        self.options.approvals = vec![approval];
    }

    /// The users with whom new keys are shared.
    pub(crate) fn share_next(&mut self, access: Option<wire::KeyAccess>) {
        self.options.access = access;
    }

    /// The approvals are used up.
    pub(crate) fn clear_approvals(&mut self) {
        self.options.approvals.clear();
    }

    /// How far the cluster's set-up has come.
    pub(crate) fn phase(&mut self) -> Result<ClusterPhase> {
        self.backend.phase()
    }

    /// Runs one command.
    pub(crate) fn run(
        &mut self,
        command: &Command,
        prompt: &mut dyn PasswordPrompt,
    ) -> Result<Value> {
        if command.needs_login() {
            self.login_implicitly()?;
        }
        if command.needs_login() && self.role.is_none() {
            bail!(
                "Not logged in. Use login in an interactive session, or set CLOUDHSM_ROLE and \
                 CLOUDHSM_PIN=user:password"
            );
        }
        let (tokens, request) = command.approvals();
        let approvals = tokens.into_iter().map(tokens::read_approval).collect::<Result<_, _>>()?;
        let options = CallOptions {
            approvals,
            access: command.access(),
            ..request.map(RequestArgs::options).unwrap_or_default()
        };
        self.with_options(options, |session| {
            if session.options.access.as_ref().is_some_and(|access| !access.approvers.is_empty()) {
                // This fails if any HSM is too old to know approvers, and so would make the key without them.
                session
                    .list_requests(wire::ListRequests { after: u32::MAX, ..Default::default() })?;
            }
            session.run_command(command, prompt)
        })
    }

    /// Sends `options` with each operation of `calls`. If a quorum is missing, says what to do.
    fn with_options<T>(
        &mut self,
        options: CallOptions,
        calls: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.options = options;
        let result = calls(self);
        let options = std::mem::take(&mut self.options);
        // The error itself stays as CloudHSM's.
        if let Err(Error::Hsm { message, .. }) = &result
            && [Service::User, Service::KeyUsage]
                .iter()
                .any(|service| service.lacking().message == *message)
        {
            eprintln!(
                "note: {}",
                match (options.intent, options.approvals.is_empty()) {
                    (None, true) => "this needs a quorum: add --request REASON",
                    (_, false) =>
                        "the token has too few signatures, was used already, or has ended with the login that generated it. --request REASON needs no token",
                    (Some(_), true) => "--request needs HSMs of version 0.5.0",
                }
            );
        }
        result
    }

    /// Whether the running command has `--request`.
    fn may_file_request(&self) -> bool {
        self.options.intent.is_some()
    }

    fn run_command(&mut self, command: &Command, prompt: &mut dyn PasswordPrompt) -> Result<Value> {
        match command {
            Command::Login { credentials, factor } => {
                self.has_explicit_login = true;
                let password = asked(&credentials.password, prompt, false)?;
                let user = &credentials.user;
                match factor {
                    None => self.login(&user.username, user.role, &password)?,
                    Some(MfaFactor::MfaTokenSign { token }) => {
                        let sign = &mut |data: &[u8]| quorum::sign_factor(prompt, token, data);
                        self.login_signed_as(&user.username, user.role.wire(), &password, sign)?;
                    }
                }
                Ok(users::shown(user))
            }
            Command::Logout => {
                self.has_explicit_login = false;
                self.backend.logout()?;
                self.role = None;
                Ok(json!("Logout successful"))
            }
            Command::Cluster(command) => cluster::run(self, command, prompt),
            Command::User(command) => users::run(self, command, prompt),
            Command::Quorum(QuorumCommand::TokenSign(command)) => {
                quorum::run(self, command, prompt)
            }
            Command::Quorum(QuorumCommand::Request(command)) => {
                requests::run(self, command, prompt)
            }
            Command::Key(command) => keys::run(self, command),
            Command::Crypto(command) => crypto::run(self, command),
        }
    }

    /// Ends the login, if there is one. Ignores the HSM's errors.
    pub(crate) fn close(&mut self) {
        if self.role.take().is_some() {
            let _ = self.backend.logout();
        }
    }
}

/// Sends the running command's approvals and key access with each operation.
impl Call for &mut Session {
    type Error = Error;

    fn call(self, operation: Operation) -> Result<Option<Outcome>> {
        // Below cluster level 5 the HSM does not know such a login from any other.
        if operation.changes_credentials_of(&self.name) && self.backend.is_remembered() {
            return Err(Error::Hsm {
                ckr: cryptoki_sys::CKR_ACTION_PROHIBITED,
                message: wire::REMEMBERED_LOGIN_REFUSAL.to_owned(),
            });
        }
        self.backend.call_with(operation, self.options.clone())
    }
}

/// Runs a command that needs no cluster; `None` for any other.
pub(crate) fn run_offline(
    command: &Command,
    prompt: &mut dyn PasswordPrompt,
) -> Option<Result<Value>> {
    match command {
        Command::Quorum(QuorumCommand::Request(RequestCommand::Sign { file, review })) => {
            Some(requests::sign_file(file, review, prompt))
        }
        Command::Quorum(QuorumCommand::TokenSign(TokenCommand::Sign {
            token,
            username,
            signing,
        })) => Some(tokens::sign(token, username, signing, prompt)),
        _ => None,
    }
}

fn role_of(role: wire::Role) -> Result<Role> {
    match role {
        wire::Role::CryptoUser => Ok(Role::CryptoUser),
        wire::Role::Admin => Ok(Role::Admin),
        wire::Role::Auditor => Ok(Role::Auditor),
        _ => Err(usage!(
            "Cannot log in with this role: log in as an admin (CO) or a crypto user (CU)"
        )),
    }
}

/// The password given on the command line, or asked for.
fn asked(given: &PasswordArg, prompt: &mut dyn PasswordPrompt, new: bool) -> Result<Password> {
    match &given.password {
        Some(given) => Ok(given.clone()),
        None if new => confirmed(prompt, "Confirm password: "),
        None => prompt.password("Enter password: "),
    }
}

/// A new password, asked for twice; `again` is the second prompt. A single command takes it once from a pipe.
pub(crate) fn confirmed(prompt: &mut dyn PasswordPrompt, again: &str) -> Result<Password> {
    let first = prompt.password("Enter password: ")?;
    // Both come from the same person: nothing can be learnt from how long this takes.
    if !prompt.has_ended()? && first.as_bytes() != prompt.password(again)?.as_bytes() {
        bail!("The passwords differ");
    }
    Ok(first)
}
