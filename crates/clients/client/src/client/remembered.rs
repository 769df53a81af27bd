//! The logins that `strongroom login` keeps for the user's later programs, one for each cluster.
//!
//! A file has the ticket and its key, and never the password. It lies in a private directory in memory.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use prost::Message;
use strongroom_pki::calendar;
use strongroom_wire::limits::REMEMBERED_LOGIN_SECONDS;
use strongroom_wire::message::Role;
use zeroize::{Zeroize as _, Zeroizing};

use super::Client;
use crate::lock::lock;
use crate::pkcs11::CKR_USER_NOT_LOGGED_IN;
use crate::{Error, system};

const EXTENSION: &str = "login";

/// Whether a client acts under a remembered login.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum RememberedUse {
    #[default]
    Allowed,
    Active,
    /// The program has logged in or out by itself, and must not become another user in silence.
    Excluded,
}

/// One file.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct RememberedLogin {
    /// The user's name.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The user's role.
    #[prost(enumeration = "Role", tag = "2")]
    pub role: i32,
    /// The cluster's id, as its HSMs report it.
    #[prost(string, tag = "3")]
    pub cluster_id: String,
    /// The absolute path of the cluster's `client.json`.
    #[prost(string, tag = "4")]
    pub config: String,
    /// In seconds since 1970.
    #[prost(uint64, tag = "5")]
    pub expires: u64,
    #[prost(bytes = "vec", tag = "6")]
    secret: Vec<u8>,
}

impl std::fmt::Debug for RememberedLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the login of {} to {}", self.user, self.cluster_id)
    }
}

impl Drop for RememberedLogin {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl RememberedLogin {
    /// Those of all clusters, the latest first.
    pub fn all() -> impl Iterator<Item = Self> {
        let entries =
            system::runtime_dir(false).and_then(fs::read_dir).into_iter().flatten().flatten();
        let mut files = Vec::from_iter(
            entries
                .map(|it| it.path())
                .filter(|it| it.extension().is_some_and(|it| it == EXTENSION)),
        );
        files.sort_by_cached_key(|it| it.metadata().and_then(|it| it.modified()).ok());
        files.into_iter().rev().filter_map(|it| Self::read(&it))
    }

    /// The one for a cluster.
    #[must_use]
    pub fn of(cluster_id: &str) -> Option<Self> {
        Self::read(&Self::file(cluster_id, false).ok()?)
    }

    /// Deletes its file.
    ///
    /// # Errors
    /// If that fails.
    pub fn forget(&self) -> io::Result<()> {
        match fs::remove_file(Self::file(&self.cluster_id, false)?) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// An HSM chooses the id, so it is no part of a path as it is.
    fn file(cluster_id: &str, creates_dir: bool) -> io::Result<PathBuf> {
        let name = cluster_id.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        Ok(system::runtime_dir(creates_dir)?.join(format!("{name}.{EXTENSION}")))
    }

    fn read(file: &Path) -> Option<Self> {
        Self::decode(&Zeroizing::new(fs::read(file).ok()?)[..]).ok()
    }

    fn write(&self) -> io::Result<()> {
        let file = Self::file(&self.cluster_id, true)?;
        let temporary = file.with_extension(std::process::id().to_string());
        system::new_private_file()
            .open(&temporary)?
            .write_all(&Zeroizing::new(self.encode_to_vec()))?;
        fs::rename(&temporary, file)
    }
}

impl Client {
    /// As [`Client::login_signed`], and remembers the login. `sign` is for a user with a second factor.
    ///
    /// # Errors
    /// As [`Client::login_signed`], or if the file can't be written.
    pub fn login_and_remember<E: From<Error>>(
        &self,
        (user, role, password): (&str, Role, &[u8]),
        sign: Option<impl FnOnce(&[u8]) -> Result<Vec<u8>, E>>,
    ) -> Result<RememberedLogin, E> {
        let failed =
            |error: io::Error| Error::Config(format!("cannot remember the login: {error}"));
        let config =
            self.config().source.as_deref().map(std::path::absolute).transpose().map_err(failed)?;
        self.prove((user, role, password), true, |key| {
            sign.map(|it| self.second_factor(user, key, it)).transpose()
        })?;
        let login = RememberedLogin {
            user: user.to_lowercase(),
            role: role.into(),
            cluster_id: self.info().cluster_id,
            config: config.unwrap_or_default().to_string_lossy().into_owned(),
            expires: calendar::now() + REMEMBERED_LOGIN_SECONDS,
            secret: self.login_to_share().map(|it| it.to_vec()).unwrap_or_default(),
        };
        login.write().map_err(failed).inspect_err(|_| drop(self.logout()))?;
        Ok(login)
    }

    /// This cluster's remembered login, whether or not it still works.
    #[must_use]
    pub fn remembered_login(&self) -> Option<RememberedLogin> {
        RememberedLogin::of(&self.info().cluster_id)
    }

    /// The same, unless this client has logged in or out by itself.
    #[must_use]
    pub fn implicit_login(&self) -> Option<RememberedLogin> {
        let is_excluded = *lock(&self.0.remembered_use) == RememberedUse::Excluded;
        if is_excluded { None } else { self.remembered_login() }
    }

    /// Whether the present login is a remembered one.
    #[must_use]
    pub fn uses_remembered_login(&self) -> bool {
        *lock(&self.0.remembered_use) == RememberedUse::Active
    }

    /// Makes way for a login that the program asks for.
    pub(super) fn leave_remembered_login(&self) {
        if self.exclude_remembered_login() {
            // The local login ends in any case.
            let _ = self.logout();
        }
    }

    /// Returns whether one was in use.
    pub(super) fn exclude_remembered_login(&self) -> bool {
        std::mem::replace(&mut *lock(&self.0.remembered_use), RememberedUse::Excluded)
            == RememberedUse::Active
    }

    /// Logs in with a ticket of this process's own, whose logout leaves the remembered login open.
    ///
    /// # Errors
    /// CKR_USER_NOT_LOGGED_IN if the login has ended, else as [`Client::resume`].
    pub fn resume_remembered(&self, login: &RememberedLogin) -> Result<(), Error> {
        let ended = || {
            let user = strongroom_files::escape::shell_quote(&login.user);
            Error::caller(
                CKR_USER_NOT_LOGGED_IN,
                format!("the login of {user} has ended: run `strongroom login {user}`"),
            )
        };
        if calendar::now() >= login.expires {
            return Err(ended());
        }
        let logins = &self.0.logins;
        self.resume(&login.secret)
            .and_then(|()| self.take_own_ticket().inspect_err(|_| logins.end(logins.generation())))
            .map_err(|error| if error.ckr() == CKR_USER_NOT_LOGGED_IN { ended() } else { error })?;
        *lock(&self.0.remembered_use) = RememberedUse::Active;
        Ok(())
    }

    /// For a library that was given no credential: resumes this cluster's remembered login, if that is a crypto user's
    /// and still works. Returns whether it did.
    #[must_use]
    pub fn resume_crypto_user(&self) -> bool {
        let login = self.implicit_login().filter(|it| it.role() == Role::CryptoUser);
        login.is_some_and(|it| {
            self.resume_remembered(&it).inspect_err(|error| tracing::warn!("{error}")).is_ok()
        })
    }

    /// Ends a remembered login in the cluster, for all programs that use it.
    ///
    /// # Errors
    /// As [`Client::logout`]. It is no error if the login has ended already.
    pub fn end_remembered(&self, login: &RememberedLogin) -> Result<(), Error> {
        match self.resume(&login.secret) {
            Err(error) if error.ckr() == CKR_USER_NOT_LOGGED_IN => Ok(()),
            resumed => resumed.and_then(|()| self.logout()),
        }
    }
}
