//! Seals a running HSM anew, for when its present seal no longer opens.
//!
//! The HSM is confined, and can't call a provider. So `strongroom server reseal` does that, and hands it the new key. The
//! HSM takes it only with a request file in its own directory, which nobody can write from another machine.

use std::path::Path;
use std::sync::Arc;

use strongroom_crypto::SecretBytes;
use strongroom_crypto::memory::LockedBytes;
use strongroom_seal::{
    ExternalSeal, FileSeal, PassphraseSeal, Seal, SealHeader, SealKind, destroy,
};
use strongroom_store::RootSecrets;
use strongroom_wire::supervision::Reseal;

use super::config::{ResealRequest, SealConfig, SealSpec};
use super::protection::DiskProtection;
use super::{PassphraseSource, ask_provider, credential, passphrase, present_seal};
use crate::Error;
use crate::data_dir::{RESEAL_REQUEST_FILE, SEAL_KEY_FILE};

/// Gets a new key under the wanted seal. Returns the request for the HSM in `dir`, and the secret to seal into it.
///
/// # Errors
/// If the provider fails.
pub fn prepare_reseal(config: &SealConfig, dir: &Path) -> Result<(Reseal, SecretBytes), Error> {
    let SealSpec { kind, setting, .. } = config.wanted.clone();
    let mut request = Reseal { kind: kind as u32, setting, ..Reseal::default() };
    let secret = match kind {
        SealKind::File => SecretBytes::zeroed(1),
        SealKind::Passphrase => {
            request.weakness = passphrase::credential_of(&config.passphrase)
                .and_then(|file| credential::weakness(&file, dir));
            passphrase::read(&config.passphrase, true)?
        }
        SealKind::Token | SealKind::Tpm | SealKind::Kms | SealKind::Command => {
            let (seal, protection) = ask_provider(config, &config.wanted, dir, None)?;
            let (key, header) = seal.parts();
            (request.weakness, request.dependency) = (protection.weakness, protection.dependency);
            request.wrapped.clone_from(&header.wrapped);
            SecretBytes::copied(key)
        }
    };
    Ok((request, secret))
}

/// Changes the seal with one rename, by the rules of a start. Returns what protects the disk from now on.
pub(crate) fn reseal(
    dir: &Path,
    secrets: &RootSecrets,
    present: &DiskProtection,
    request: Reseal,
    secret: SecretBytes,
) -> Result<DiskProtection, Error> {
    let invalid = || Error::Configuration("the new seal is malformed".to_owned());
    let Reseal { kind, setting, wrapped, weakness, dependency, .. } = request;
    let kind = u8::try_from(kind).ok().and_then(SealKind::from_byte).ok_or_else(invalid)?;
    let wanted = SealSpec { kind, setting: setting.clone(), environment: Vec::new() };
    if ResealRequest::read(dir, &wanted).is_none() {
        return Err(Error::folder(
            dir,
            "it has no request for this seal: run `strongroom server reseal` on its machine"
                .to_owned(),
        ));
    }
    let mut protection = DiskProtection { dependency, ..DiskProtection::new(kind, weakness) };
    let config = SealConfig {
        wanted,
        previous: None,
        passphrase: PassphraseSource::CredentialOrPrompt,
        server_cluster_id: Some(String::new()),
    };
    let is_weaker = DiskProtection::is_effective(present.name())
        && !DiskProtection::is_effective(protection.name());
    // The file may be damaged or gone, so the rule goes by the seal that is open.
    let unreadable = || SealHeader {
        kind: present.kind,
        setting: present.kind.name().to_owned(),
        wrapped: Vec::new(),
    };
    config.check_weakening(
        dir,
        &present_seal(dir).ok().flatten().unwrap_or_else(unreadable),
        is_weaker,
    )?;
    let seal: Arc<dyn Seal> = match kind {
        // It keeps its key, since every copy of the directory has that anyway.
        SealKind::File => Arc::new(FileSeal::open_or_create(&dir.join(SEAL_KEY_FILE))?),
        SealKind::Passphrase => Arc::new(PassphraseSeal::new(secret)?),
        SealKind::Token | SealKind::Tpm | SealKind::Kms | SealKind::Command => {
            let key = LockedBytes::copied(secret.as_bytes())
                .map_err(Error::io("cannot lock the seal's key"))?;
            let seal =
                ExternalSeal::new(key, SealHeader { kind, setting, wrapped: wrapped.clone() });
            if secret.len() != ExternalSeal::KEY_BYTES
                || SealHeader::parse(&seal.seal(&[])?)?.wrapped != wrapped
            {
                return Err(invalid());
            }
            Arc::new(seal)
        }
    };
    present.record_exposure(dir)?;
    secrets.reseal(seal)?;
    tracing::warn!(
        "changed the seal to `{}`; older copies of the data directory still use the old seal",
        kind.name()
    );
    // The seal has changed, so nothing may fail the request now. The next start deletes these too.
    let _ = destroy(&dir.join(RESEAL_REQUEST_FILE));
    if kind != SealKind::File {
        let _ = destroy(&dir.join(SEAL_KEY_FILE));
        let _ = protection.record_exposure(dir);
    }
    protection.read_former_exposure(dir);
    Ok(protection)
}
