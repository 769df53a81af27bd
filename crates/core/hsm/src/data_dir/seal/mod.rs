//! Opens the seal that protects an HSM's secrets: a key file, a [`passphrase`], or another PKCS#11 [`token`].

pub(crate) mod passphrase;
pub(crate) mod token;

use std::sync::Arc;

use strongroom_seal::{FileSeal, PassphraseSeal, Seal, TokenSeal};
use strongroom_store::{DataDirectory, RootSecrets};

use self::token::NEEDS_TOKEN;
use crate::Error;
use crate::data_dir::SEAL_KEY_FILE;
use crate::data_dir::membership::Membership;

/// How the root secret is kept.
#[derive(Clone, Debug)]
pub enum SealKind {
    /// A file beside the data, mode 0600: anyone who reads the folder can open it. For development.
    File,
    /// Under a passphrase that is given at each start.
    Passphrase(PassphraseSource),
    /// Under a key in another PKCS#11 token. The passphrase is read only to convert a folder that has one.
    Token(crate::SealToken, PassphraseSource),
}

/// A passphrase's source: never an argument or the environment, which others can read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PassphraseSource {
    /// An open file descriptor of this process; its first line.
    Descriptor(u32),
    /// `$CREDENTIALS_DIRECTORY/strongroom-passphrase` if systemd gives it, else a prompt on the terminal.
    CredentialOrPrompt,
}

/// Opens the configured seal. It may ask for a passphrase, or start the helper of a token.
pub(crate) fn open_seal(kind: &SealKind, folder: &DataDirectory) -> Result<Arc<dyn Seal>, Error> {
    Ok(match kind {
        SealKind::File => {
            let key = folder.path().join(SEAL_KEY_FILE);
            if matches!(TokenSeal::wrapped_key(&RootSecrets::file(folder)), Ok(Some(_))) {
                return Err(Error::folder(folder.path(), NEEDS_TOKEN));
            }
            if RootSecrets::exist(folder) && !key.exists() {
                return Err(Error::SealKeyMissing(key));
            }
            Arc::new(FileSeal::open_or_create(&key)?)
        }
        SealKind::Passphrase(source) => {
            let new = !RootSecrets::exist(folder) || folder.path().join(SEAL_KEY_FILE).exists();
            Arc::new(PassphraseSeal::new(passphrase::read(source, new)?)?)
        }
        SealKind::Token(token, _) => {
            let cluster_id =
                Membership::load(folder.path())?.map(|membership| membership.cluster_id);
            Arc::new(token.open(
                TokenSeal::wrapped_key(&RootSecrets::file(folder))?,
                &cluster_id.unwrap_or_default(),
            )?)
        }
    })
}

/// Loads the secrets, and reseals them if a weaker seal has them. The key file goes last, so after a crash the next
/// start finishes the change.
pub(crate) fn load_secrets(
    kind: &SealKind,
    folder: &DataDirectory,
    seal: &Arc<dyn Seal>,
) -> Result<Option<RootSecrets>, Error> {
    use strongroom_store::Error::Seal as Sealed;
    let loaded = RootSecrets::load(folder, Arc::clone(seal));
    if matches!(kind, SealKind::File) {
        return Ok(loaded?);
    }
    let key_file = folder.path().join(SEAL_KEY_FILE);
    let loaded = match loaded {
        Err(Sealed(strongroom_seal::Error::OtherSeal { ref found, .. })) => {
            let weaker: Arc<dyn Seal> = match (found.as_str(), kind) {
                ("file", _) if key_file.exists() => Arc::new(FileSeal::open_or_create(&key_file)?),
                ("passphrase", SealKind::Token(_, source)) => {
                    Arc::new(PassphraseSeal::new(passphrase::read(source, false)?)?)
                }
                _ => return Ok(loaded?),
            };
            let secrets = RootSecrets::load(folder, weaker)?;
            if let Some(secrets) = &secrets {
                secrets.save(folder, Arc::clone(seal))?;
                tracing::warn!(
                    "changed the seal to `{}`; older copies of the data directory still use the old seal",
                    seal.name()
                );
            }
            secrets
        }
        loaded => loaded?,
    };
    strongroom_seal::destroy(&key_file)?;
    Ok(loaded)
}
