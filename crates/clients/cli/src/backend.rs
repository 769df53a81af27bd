//! The commands' narrow interface to the HSM.
//!
//! The program puts a [`Client`] behind it, the tests an HSM in memory.

use strongroom_client::config::ConnectTarget;
use strongroom_client::{
    Call, CallOptions, Client, KeyActivity, LastUseReader, UnexpectedReply, WorkloadUser,
};
use strongroom_wire::message::{ClusterPhase, Operation, Outcome, Role};

use crate::error::{Error, Result};

/// Connects. The tools have no log, so the configuration's warnings go to standard error.
pub(crate) fn connect(config: strongroom_client::Config, program: &str) -> Result<Client> {
    config.warnings().iter().for_each(|warning| eprintln!("warning: {warning}"));
    Ok(Client::open(config, program)?)
}

/// The session that the CLI's session keys belong to: they live as long as the process.
const SESSION: u64 = 1;

/// Signs a login's challenge.
pub(crate) type ChallengeSigner<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Vec<u8>>;

/// A cluster, as far as commands see it.
pub(crate) trait Backend {
    /// `cluster-…`.
    fn cluster_id(&self) -> String;
    /// How far its set-up has come.
    fn phase(&mut self) -> Result<ClusterPhase>;
    /// Sends an operation, with approvals or key access.
    fn call_with(&mut self, operation: Operation, options: CallOptions) -> Result<Option<Outcome>>;
    /// When keys were last used; `None` if the cluster does not say.
    fn last_uses(&self, _handles: &[u64]) -> Option<Vec<KeyActivity>> {
        None
    }
    /// Proves `password`; later calls act as this user.
    fn login(&mut self, user: &str, role: Role, password: &[u8]) -> Result<()>;
    /// As `login`, for a user with a second factor: `sign` signs the challenge.
    fn login_signed(
        &mut self,
        user: &str,
        role: Role,
        password: &[u8],
        sign: ChallengeSigner<'_>,
    ) -> Result<()>;
    /// Logs in with the configured token or key.
    fn login_workload(&mut self, role: Role) -> Result<WorkloadUser>;
    /// Logs in as `strongroom login` has, if it has for this cluster.
    fn resume_remembered(&mut self) -> Result<Option<(String, Role)>> {
        Ok(None)
    }
    /// Whether the present login is a remembered one.
    fn is_remembered(&self) -> bool {
        false
    }
    /// Ends the login.
    fn logout(&mut self) -> Result<()>;
}

impl Call for &mut (dyn Backend + '_) {
    type Error = Error;

    fn call(self, operation: Operation) -> Result<Option<Outcome>> {
        self.call_with(operation, CallOptions::default())
    }
}

impl Backend for Client {
    fn cluster_id(&self) -> String {
        // Prefer the configured id: a clone's HSMs report the original cluster's.
        let configured = match &self.config().target {
            ConnectTarget::Cluster(cluster) => cluster.cluster_id.clone(),
            _ => None,
        };
        configured.unwrap_or_else(|| self.info().cluster_id)
    }

    fn last_uses(&self, handles: &[u64]) -> Option<Vec<KeyActivity>> {
        let mut reader = LastUseReader::new(self);
        reader.read(handles).ok().filter(|_| reader.is_tracked())
    }

    fn phase(&mut self) -> Result<ClusterPhase> {
        Ok(self.refresh()?.phase)
    }

    fn call_with(&mut self, operation: Operation, options: CallOptions) -> Result<Option<Outcome>> {
        Ok(Client::call_with(self, SESSION, operation, options)?)
    }

    fn login(&mut self, user: &str, role: Role, password: &[u8]) -> Result<()> {
        Ok(Client::login(self, user, role, password)?)
    }

    fn login_signed(
        &mut self,
        user: &str,
        role: Role,
        password: &[u8],
        sign: ChallengeSigner<'_>,
    ) -> Result<()> {
        Client::login_signed(self, user, role, password, sign)
    }

    fn login_workload(&mut self, role: Role) -> Result<WorkloadUser> {
        Ok(Client::login_workload(self, role)?)
    }

    fn resume_remembered(&mut self) -> Result<Option<(String, Role)>> {
        let Some(login) = self.implicit_login() else { return Ok(None) };
        Client::resume_remembered(self, &login)?;
        Ok(Some((login.user.clone(), login.role())))
    }

    fn is_remembered(&self) -> bool {
        self.uses_remembered_login()
    }

    fn logout(&mut self) -> Result<()> {
        Ok(Client::logout(self)?)
    }
}

impl From<UnexpectedReply> for Error {
    fn from(UnexpectedReply(operation): UnexpectedReply) -> Self {
        Self::UnexpectedReply(operation)
    }
}

impl From<strongroom_client::Error> for Error {
    fn from(error: strongroom_client::Error) -> Self {
        match error {
            strongroom_client::Error::Hsm { status, message } if !message.is_empty() => {
                Self::Hsm { ckr: status, message }
            }
            strongroom_client::Error::Hsm { status, .. } => Self::Hsm {
                ckr: status,
                message: format!("The HSM refused the request with PKCS#11 error 0x{status:08x}"),
            },
            strongroom_client::Error::Pending { id, message } => Self::Pending { id, message },
            other => Self::Connection(other.to_string()),
        }
    }
}
