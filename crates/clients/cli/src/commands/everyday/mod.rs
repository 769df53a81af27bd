//! What `strongroom`'s everyday commands ask of an HSM: the calls of `cloudhsm-cli`, for whole keys by their names.
//!
//! - `keys`: making, finding and changing keys.
//! - `signatures`: files and their signatures, in OpenSSL's forms.
//! - `people`: users, applications and approvals.

mod keys;
mod people;
mod signatures;

use std::collections::BTreeSet;
use std::io::Stdin;

use strongroom_client::{CallOptions, Client};
use strongroom_wire::message::{KeyAccess, RequestIntent, Role};

pub use self::keys::{KeyAlgorithm, KeyPurpose, NewKeySettings};
pub use self::people::{WaitingRequest, log_in_and_remember};
use super::{Session, requests, role_of};
use crate::error::Error;
use crate::terminal::Terminal;

/// Why an everyday command has not done its work.
#[derive(Debug, thiserror::Error)]
pub enum SessionError {
    /// The user has no key with this name.
    #[error("there is no key {0:?}")]
    NoSuchKey(String),
    /// A quorum must approve it first.
    #[error("request {id} needs {missing} more of {}", approvers.join(", "))]
    Waiting {
        /// The request's number.
        id: u32,
        /// How many approvals it lacks.
        missing: u32,
        /// Those who may still approve.
        approvers: Vec<String>,
    },
    /// Any other cause.
    #[error("{0}")]
    Failed(String),
}

impl From<Error> for SessionError {
    fn from(error: Error) -> Self {
        Self::Failed(error.to_string())
    }
}

type SessionResult<T = ()> = Result<T, SessionError>;

/// One user's login. It logs out when it is dropped.
pub struct UserSession {
    session: Session,
    terminal: Terminal<Stdin>,
    /// For the operations that may need a quorum.
    request: CallOptions,
}

impl UserSession {
    /// `client` is logged in as this user.
    ///
    /// # Errors
    /// If no person or application has that role.
    pub fn new(client: Client, user: &str, role: Role) -> SessionResult<Self> {
        let mut session = Session::new(Box::new(client));
        (session.name, session.role) = (user.to_owned(), Some(role_of(role)?));
        Ok(Self {
            session,
            terminal: Terminal::for_single_command(),
            request: CallOptions::default(),
        })
    }

    /// From now on an operation that needs a quorum files a request with this reason, or runs the approved one.
    pub fn set_request(&mut self, reason: String, waits: bool) {
        let intent = Some(RequestIntent { reason, ..RequestIntent::default() });
        let wait = waits.then_some(requests::print_waiting as fn(&str));
        self.request = CallOptions { intent, wait, ..CallOptions::default() };
    }

    /// Runs calls that may need a quorum.
    fn requested<T>(
        &mut self,
        access: Option<KeyAccess>,
        calls: impl FnOnce(&mut Session) -> Result<T, Error>,
    ) -> SessionResult<T> {
        let options = CallOptions { access, ..self.request.clone() };
        let id = match self.session.with_options(options, calls) {
            Err(Error::Pending { id, .. }) => id,
            result => return Ok(result?),
        };
        let request = requests::find(&mut self.session, id)?;
        let lacking =
            request.quorums.iter().filter(|it| it.approved_by.len() < it.required as usize);
        let open = lacking.flat_map(|quorum| {
            quorum.approvers.iter().filter(|it| !quorum.approved_by.contains(it))
        });
        let approvers = BTreeSet::from_iter(open.cloned()).into_iter().collect();
        Err(SessionError::Waiting { id, missing: request.missing, approvers })
    }
}

impl Drop for UserSession {
    fn drop(&mut self) {
        self.session.close();
    }
}
