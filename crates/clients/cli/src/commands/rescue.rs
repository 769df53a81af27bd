//! An admin's part of `strongroom backup rescue`: the login, the approval, and the insertion.

use std::path::Path;
use std::time::{Duration, Instant};

use strongroom_client::{Call, CallOptions, Config};
use strongroom_wire::message::{
    Approval, InsertMasked, QuorumService, QuorumValuesReply, RequestIntent, Role,
};

use super::{Session, quorum, tokens};
use crate::error::{Result, bail};
use crate::grammar::Password;
use crate::terminal::Terminal;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A login as an admin. Each method fails with a message for that person.
pub struct AdminLogin {
    session: Session,
    quorum: QuorumValuesReply,
}

impl AdminLogin {
    /// Logs in. With `mfa_token` it writes the second factor's token there, and waits for its signature.
    ///
    /// # Errors
    /// If the cluster does not respond, or refuses the login.
    pub fn open(
        mut config: Config,
        (name, password): (&str, &[u8]),
        mfa_token: Option<&Path>,
    ) -> Result<Self, String> {
        config.login = None;
        let open = || -> Result<Self> {
            let mut session =
                Session::new(Box::new(crate::backend::connect(config, crate::CLIENT_NAME)?));
            let (quorum, password) = (session.quorum_values()?, Password::new(password.to_vec()));
            match mfa_token {
                None => session.login_as(name, Role::Admin, &password)?,
                Some(token) => {
                    let sign =
                        &mut |data: &[u8]| quorum::sign_factor(&mut Terminal::stdin(), token, data);
                    session.login_signed_as(name, Role::Admin, &password, sign)?;
                }
            }
            Ok(Self { session, quorum })
        };
        open().map_err(|error| error.to_string())
    }

    /// How many admins the `user` quorum needs; 1 without a quorum.
    #[must_use]
    pub fn approvals_required(&self) -> u32 {
        self.quorum.user
    }

    /// Inserts rescued keys. With `approval` it first writes a `user` token there, and waits until that has enough
    /// signatures: a token ends with its login.
    ///
    /// # Errors
    /// If the token expires, or the cluster refuses.
    pub fn insert(&mut self, parcel: Vec<u8>, approval: Option<&Path>) -> Result<(), String> {
        let insert = || -> Result<()> {
            if let Some(approval) = approval.map(|file| self.wait_for_approval(file)).transpose()? {
                self.session.approve_next(approval);
            }
            self.session.insert_masked(InsertMasked { masked: parcel }).map(drop)
        };
        insert().map_err(|error| error.to_string())
    }

    /// The same under a quorum request with this reason. It waits for the approvals.
    ///
    /// # Errors
    /// If the request is denied or expires, or the cluster refuses.
    pub fn insert_on_request(&mut self, parcel: Vec<u8>, reason: String) -> Result<(), String> {
        let intent = Some(RequestIntent { reason, ..RequestIntent::default() });
        let options = CallOptions {
            intent,
            wait: Some(super::requests::print_waiting),
            ..CallOptions::default()
        };
        let inserted = self
            .session
            .with_options(options, |it| it.insert_masked(InsertMasked { masked: parcel }));
        inserted.map(drop).map_err(|error| error.to_string())
    }

    fn wait_for_approval(&mut self, file: &Path) -> Result<Approval> {
        let (data, required) =
            (self.session.token(QuorumService::User, None)?, self.quorum.user as usize);
        tokens::write_approval(file, &data)?;
        let seconds = self.quorum.timeouts.unwrap_or_default().generated;
        eprintln!(
            "Waiting up to {seconds} s for {required} admins to add their signatures to {}",
            file.display()
        );
        let (deadline, mut problem) =
            (Instant::now() + Duration::from_secs(seconds.into()), String::new());
        while Instant::now() < deadline {
            // An editor may be writing the file, so an error is not final.
            match tokens::read_approval(file) {
                Ok(approval) if approval.signatures.len() >= required => return Ok(approval),
                Ok(approval) => {
                    problem =
                        format!("it has {} of {required} signatures", approval.signatures.len())
                }
                Err(error) => problem = error.to_string(),
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        bail!("the token has expired, and nothing was rescued: {problem}")
    }
}

impl Drop for AdminLogin {
    fn drop(&mut self) {
        self.session.close();
    }
}
