//! Remembers that a password or PIN from a file was refused. Our tools try it once: a few tries lock a user or a token.
//!
//! ```text
//! DIR/refused/NAME   the inode and change time that the secret's file had; empty if the secret was not refused
//! ```
//!
//! A hash of the secret would be a way to guess it offline. So any change of the file allows another try.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use strongroom_client::Client;
use strongroom_client::pkcs11::CKR_PIN_INCORRECT;
use strongroom_wire::message::Role;

use super::{ClusterDir, HostDir, Login, create_private_dir};
use crate::{Error, Result};

/// A secret in a file.
pub struct StoredSecret {
    /// For messages: "the password of admin".
    description: String,
    file: PathBuf,
    marker: PathBuf,
}

impl StoredSecret {
    /// The password that `file` has for `user`.
    pub fn password(cluster_dir: &HostDir, file: &Path, user: &str) -> Self {
        let name = user.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let marker = cluster_dir.dir().join("refused").join(format!("user-{name}"));
        Self { description: format!("the password of {user}"), file: file.to_owned(), marker }
    }

    /// The PIN of the token that seals a region's HSMs.
    pub(crate) fn seal_pin(cluster_dir: &HostDir, file: &Path) -> Self {
        let marker = cluster_dir.region().dir().join("refused/seal");
        Self {
            description: "the PIN of the seal's token".to_owned(),
            file: file.to_owned(),
            marker,
        }
    }

    /// Runs `attempt`, unless the secret was refused before. Attempts of all processes take turns.
    ///
    /// # Errors
    /// [`Error::SecretRefused`] if it is refused now or was before; else the error of `attempt`.
    pub fn try_once<T>(&self, attempt: impl FnOnce() -> Result<T>) -> Result<T> {
        // On a full or read-only disk the cluster must still start.
        let marker = self.lock_marker();
        self.check()?;
        let version = self.file_version();
        let result = attempt();
        let is_refused = match &result {
            Err(Error::Client(error)) => error.ckr() == CKR_PIN_INCORRECT,
            Err(Error::Hsm(strongroom_hsm::Error::PinRefused(_)) | Error::PinIncorrect) => true,
            _ => false,
        };
        if !is_refused {
            return result;
        }
        let version = version.unwrap_or_default();
        let written = marker.and_then(|marker| {
            marker.set_len(0).and_then(|()| marker.write_all_at(version.as_bytes(), 0)).ok()
        });
        if written.is_none() {
            tracing::warn!(
                "cannot write {}, so the next command will try the refused secret again",
                self.marker.display()
            );
        }
        // A token's message may say more than that the PIN is wrong.
        Err(self.refusal(match result {
            Err(Error::Hsm(cause)) => format!(" ({cause})"),
            _ => String::new(),
        }))
    }

    /// Checks that the secret was not refused before.
    ///
    /// # Errors
    /// [`Error::SecretRefused`].
    pub fn check(&self) -> Result {
        match (std::fs::read_to_string(&self.marker), self.file_version()) {
            (Ok(refused), Some(present)) if refused == present => Err(self.refusal(String::new())),
            _ => Ok(()),
        }
    }

    fn lock_marker(&self) -> Option<File> {
        create_private_dir(self.marker.parent()?).ok()?;
        let marker = OpenOptions::new().write(true).create(true).truncate(false).open(&self.marker);
        marker.ok().filter(|marker| marker.lock().is_ok())
    }

    fn file_version(&self) -> Option<String> {
        let file = self.file.metadata().ok()?;
        Some(format!("{} {}.{:09}\n", file.ino(), file.mtime(), file.mtime_nsec()))
    }

    fn refusal(&self, cause: String) -> Error {
        Error::SecretRefused {
            description: self.description.clone(),
            file: self.file.clone(),
            cause,
        }
    }
}

/// Logs in as the admin of `dev-credentials`.
pub fn log_in_admin(cluster_dir: &ClusterDir, client: &Client, admin: &Login) -> Result {
    StoredSecret::password(cluster_dir, &cluster_dir.credentials_file(), &admin.user).try_once(
        || {
            client.login(&admin.user, Role::Admin, admin.password.as_bytes())?;
            Ok(())
        },
    )
}
