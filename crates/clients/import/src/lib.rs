//! Moves keys and certificates from elsewhere into a cluster.
//!
//! A reader ([`softhsm2`], [`key_files`], [`cloudhsm`]) turns a source into an [`Inventory`]. An [`ImportPlan`]
//! compares that with the cluster, gives a [`ReportLine`] for each object, and imports on request.
//!
//! It never writes to the source, and never changes an object that the cluster already has. A reader wraps each key as
//! soon as it has parsed it, so an inventory holds no plaintext key.
//!
//! - `softhsm2`, `key_files`, `cloudhsm`: the readers. `passwords` unlocks their sources.
//! - `inventory`, `object`: what a reader found.
//! - `naming`, `template`: the labels, ids and attributes that the objects get.
//! - `plan`: what happens to each object. `cluster`: its requests to the HSM.

#![forbid(unsafe_code)]

pub mod cloudhsm;
mod cluster;
#[doc(hidden)]
pub mod fuzzing;
mod inventory;
pub mod key_files;
mod naming;
mod object;
mod passwords;
mod plan;
pub mod softhsm2;
mod template;

use std::fmt::Display;
use std::path::{Path, PathBuf};

use strongroom_crypto::{Key, Mechanism, Params, SecretBytes};

pub use inventory::Inventory;
pub use passwords::Passwords;
pub use plan::{ImportPlan, ImportStatus, ReportLine};

/// An error that stops one object, or the whole import. It never quotes a secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The source is damaged or locked, or has something that the cluster can't hold.
    #[error("{0}")]
    Source(String),
    /// A sound file is protected in a way that the importer does not undo. The text continues "a file with".
    #[error("{0}")]
    Protection(String),
    /// A file's content does not parse.
    #[error(transparent)]
    Unreadable(#[from] strongroom_files::ParseError),
    /// The system refuses a file or locked memory.
    #[error(transparent)]
    System(#[from] std::io::Error),
    /// A key's numbers or size are not acceptable.
    #[error(transparent)]
    Key(#[from] strongroom_crypto::Error),
    /// The cluster refuses, or does not answer.
    #[error(transparent)]
    Cluster(#[from] strongroom_client::Error),
}

impl Error {
    fn at<E: Display>(path: &Path) -> impl FnOnce(E) -> Self {
        move |error| Self::Source(format!("{}: {error}", path.display()))
    }
}

impl From<&str> for Error {
    fn from(problem: &str) -> Self {
        Self::Source(problem.to_owned())
    }
}

impl From<String> for Error {
    fn from(problem: String) -> Self {
        Self::Source(problem)
    }
}

type Result<T> = std::result::Result<T, Error>;

fn read_file(path: &Path) -> Result<SecretBytes> {
    Ok(strongroom_files::read(path, |bytes| Ok(SecretBytes::copied(bytes)))?)
}

/// A folder's entries by name, without hidden ones such as `.git` and macOS's `._` files.
fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = all_entries(folder)?;
    paths.retain(|path| !is_hidden(path));
    Ok(paths)
}

fn all_entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = folder.read_dir().map_err(Error::at(folder))?.map(|entry| Ok(entry?.path()));
    let mut paths = entries.collect::<std::io::Result<Vec<_>>>().map_err(Error::at(folder))?;
    paths.sort();
    Ok(paths)
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

fn has_extension(path: &Path, wanted: &str) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case(wanted))
}

fn mechanism(number: u64) -> Result<&'static Mechanism> {
    Ok(strongroom_crypto::mechanism::find(number)
        .ok_or(strongroom_crypto::Error::MechanismInvalid)?)
}

/// Decrypts with a mechanism of the HSM's table. A wrong padding or tag gives `None`.
fn decrypt(
    key_type: u64,
    key: &[u8],
    mode: u64,
    params: &Params<'_>,
    data: &[u8],
) -> Option<SecretBytes> {
    let key = Key::from_secret(key_type, key.to_vec()).ok()?;
    strongroom_crypto::decrypt(&key, mechanism(mode).ok()?, params, data).ok()
}
