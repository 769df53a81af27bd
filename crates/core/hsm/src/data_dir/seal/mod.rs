//! Opens the seal that protects an HSM's secrets, and changes it to the configured one.
//!
//! [`config`] says which changes are allowed. A key comes from a file, a [`passphrase`], or the [`helper`] process.
//! [`protection`] reports what a copy of the disk would reveal, and [`credential`] finds that out for a passphrase.
//! [`reseal`] changes the seal of a running HSM. A seal that does not open changes nothing.

pub(crate) mod config;
pub(crate) mod credential;
pub(crate) mod helper;
pub(crate) mod passphrase;
pub(crate) mod protection;
pub(crate) mod reseal;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_seal::{
    ExternalSeal, FileSeal, PassphraseSeal, Seal, SealHeader, SealKind, destroy, fetch,
};
use strongroom_store::{DataDirectory, RootSecrets};

use self::config::{ResealRequest, SealConfig, SealSpec};
use self::protection::DiskProtection;
use crate::Error;
use crate::data_dir::membership::Membership;
use crate::data_dir::{RESEAL_REQUEST_FILE, SEAL_KEY_FILE};

/// A passphrase's source: never an argument or the environment, which others can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PassphraseSource {
    /// An open file descriptor of this process; its first line.
    Descriptor(u32),
    /// `$CREDENTIALS_DIRECTORY/strongroom-passphrase` if systemd gives it, else a prompt on the terminal.
    CredentialOrPrompt,
    /// The first line of this credential.
    Credential(PathBuf),
}

/// A seal whose key is in memory.
pub(crate) struct OpenedSeal {
    pub(crate) seal: Arc<dyn Seal>,
    pub(crate) protection: DiskProtection,
}

/// The file in which a data directory has its sealed secrets.
#[must_use]
pub fn sealed_file(dir: &Path) -> PathBuf {
    RootSecrets::file(dir)
}

/// The seal that a data directory has now; `None` if it has no secrets yet.
///
/// # Errors
/// If its sealed file can't be read, or is damaged.
pub fn present_seal(dir: &Path) -> Result<Option<SealHeader>, Error> {
    Ok(SealHeader::read(&RootSecrets::file(dir))?)
}

/// Loads the secrets, if there are any, and reseals them if that is due. One rename changes the seal, and what the
/// old one needs is deleted afterwards. So the next start finishes an interrupted change.
pub(crate) fn load_secrets(
    config: &SealConfig,
    folder: &DataDirectory,
) -> Result<(OpenedSeal, Option<RootSecrets>), Error> {
    let dir = folder.path();
    let (mut opened, is_due) = match open_for_start(config, dir)? {
        Some(found) => found,
        None => (open(config, &config.wanted, dir, None)?, false),
    };
    let secrets = RootSecrets::load(folder, Arc::clone(&opened.seal))?;
    if let Some(secrets) = secrets.as_ref().filter(|_| is_due) {
        opened.protection.record_exposure(dir)?;
        opened = open_successor(config, dir, &opened)?;
        secrets.save(folder, Arc::clone(&opened.seal))?;
        tracing::warn!(
            "changed the seal to `{}`; older copies of the data directory still use the old seal",
            opened.seal.name()
        );
    }
    if config.wanted.kind != SealKind::File {
        destroy(&dir.join(SEAL_KEY_FILE))?;
        // A passphrase can get better protection without a change of the seal. A full disk must not prevent a start.
        let _ = opened.protection.record_exposure(dir);
    }
    if ResealRequest::read(dir, &config.wanted).is_some() {
        destroy(&dir.join(RESEAL_REQUEST_FILE))?;
    }
    opened.protection.read_former_exposure(dir);
    Ok((opened, secrets))
}

/// Tries all that a start in `dir` would ask of its seals, and writes nothing. The HSM may be running.
///
/// # Errors
/// The error with which that start would fail.
pub fn check_seal(config: &SealConfig, dir: &Path) -> Result<DiskProtection, Error> {
    match open_for_start(config, dir)? {
        Some((opened, false)) => Ok(opened.protection),
        _ if config.wanted.kind == SealKind::File => Ok(DiskProtection::new(SealKind::File, None)),
        Some((opened, true)) => Ok(open_successor(config, dir, &opened)?.protection),
        None => Ok(open(config, &config.wanted, dir, None)?.protection),
    }
}

/// A new key under the wanted seal. Only now is it known what that really protects.
fn open_successor(
    config: &SealConfig,
    dir: &Path,
    present: &OpenedSeal,
) -> Result<OpenedSeal, Error> {
    let header = present_seal(dir)?;
    let other = header.as_ref().filter(|it| !config.wanted.matches(it));
    let new = open(config, &config.wanted, dir, None).map_err(|error| match (error, other) {
        (Error::Configuration(problem), Some(header)) => Error::Configuration(format!(
            "{problem}. Its seal is still {}: to keep that one, pass it to --seal",
            strongroom_files::escape::line(&header.setting)
        )),
        (error, _) => error,
    })?;
    let [was, is] = [present, &new].map(|it| DiskProtection::is_effective(it.protection.name()));
    // Released versions change from a passphrase to any token without a request.
    let is_weaker = was
        && !is
        && (present.protection.kind, config.wanted.kind) != (SealKind::Passphrase, SealKind::Token);
    header.iter().try_for_each(|header| config.check_weakening(dir, header, is_weaker))?;
    Ok(new)
}

/// The present seal, and whether a new one is due.
fn open_for_start(config: &SealConfig, dir: &Path) -> Result<Option<(OpenedSeal, bool)>, Error> {
    let Some(header) = present_seal(dir)? else { return Ok(None) };
    let is_requested = ResealRequest::read(dir, &config.wanted).is_some();
    config.check_weakening(dir, &header, false)?;
    let (opened, is_wanted) = open_present(config, dir, &header)?;
    Ok(Some((opened, !is_wanted || (is_requested && !header.wrapped.is_empty()))))
}

/// Opens the seal of `header`. Also returns whether that is the wanted one.
pub(crate) fn open_present(
    config: &SealConfig,
    dir: &Path,
    header: &SealHeader,
) -> Result<(OpenedSeal, bool), Error> {
    let verified = |config: &SealConfig, spec: &SealSpec| {
        let opened = open(config, spec, dir, Some(header))?;
        fetch(&*opened.seal, &RootSecrets::file(dir)).map_err(strongroom_store::Error::from)?;
        Ok::<_, Error>(opened)
    };
    let mut first_error = None;
    for spec in config.candidates(header) {
        match verified(config, &spec) {
            Ok(opened) => return Ok((opened, spec == config.wanted && spec.matches(header))),
            Err(refused @ Error::PinRefused(_)) => return Err(refused),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    if header.kind == SealKind::Passphrase
        && let Some(file) = passphrase::previous_credential()
    {
        let config =
            SealConfig { passphrase: PassphraseSource::Credential(file), ..config.clone() };
        return Ok((verified(&config, &SealSpec::of_kind(header.kind))?, false));
    }
    Err(first_error.unwrap_or_else(|| Error::folder(dir, config.unnamed_seal_refusal(header))))
}

/// Gets the key of `header`, or without one a new key. It may ask for a passphrase, or start the helper.
fn open(
    config: &SealConfig,
    spec: &SealSpec,
    dir: &Path,
    header: Option<&SealHeader>,
) -> Result<OpenedSeal, Error> {
    let (seal, weakness): (Arc<dyn Seal>, _) = match spec.kind {
        SealKind::File => {
            let key = dir.join(SEAL_KEY_FILE);
            if header.is_some() && !key.exists() {
                return Err(Error::SealKeyMissing(key));
            }
            (Arc::new(FileSeal::open_or_create(&key)?), None)
        }
        SealKind::Passphrase => {
            let seal =
                PassphraseSeal::new(passphrase::read(&config.passphrase, header.is_none())?)?;
            let file = passphrase::credential_of(&config.passphrase);
            (Arc::new(seal), file.and_then(|file| credential::weakness(&file, dir)))
        }
        SealKind::Token | SealKind::Tpm | SealKind::Kms | SealKind::Command => {
            let (seal, protection) = ask_provider(config, spec, dir, header)?;
            return Ok(OpenedSeal { seal: Arc::new(seal), protection });
        }
    };
    Ok(OpenedSeal { seal, protection: DiskProtection::new(spec.kind, weakness) })
}

fn ask_provider(
    config: &SealConfig,
    spec: &SealSpec,
    dir: &Path,
    header: Option<&SealHeader>,
) -> Result<(ExternalSeal, DiskProtection), Error> {
    let own = Membership::load(dir)?.map(|membership| membership.cluster_id);
    let cluster_id = own.or_else(|| config.server_cluster_id.clone()).unwrap_or_default();
    spec.ask_helper(header, &cluster_id).map_err(|error| match (error, header) {
        (Error::Configuration(problem), Some(header)) => {
            Error::Configuration(config.with_cure(problem, spec, header))
        }
        (error, _) => error,
    })
}
