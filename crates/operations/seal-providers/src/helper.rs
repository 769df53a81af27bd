//! `strongroom seal-helper`: has a seal's provider encrypt or decrypt the seal's key, and exits. The HSM's
//! `data_dir::seal::helper` describes the exchange.

use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use strongroom_crypto::{SecretBytes, memory};
use strongroom_description::SealSetting;
use strongroom_files::escape;
use strongroom_hsm::{SealSpec, catch_panic, record_panics};
use strongroom_seal::ExternalSeal;

use super::{failed, kms, token};

/// Something that encrypts a seal's key. Errors are messages for the operator.
pub(crate) trait KeyWrapper {
    fn wrap(&self, key: &SecretBytes) -> Result<Vec<u8>, String>;

    fn unwrap(&self, wrapped: &[u8]) -> Result<SecretBytes, String>;

    /// What this machine's disk has that lets a thief call [`KeyWrapper::unwrap`].
    fn weakness(&self) -> Option<String> {
        None
    }

    /// The provider's own name for the key that has decrypted.
    fn key_name(&self) -> String {
        String::new()
    }
}

/// The helper's result.
pub(crate) struct SealKey {
    pub key: SecretBytes,
    pub wrapped: Vec<u8>,
    pub weakness: Option<String>,
    pub key_name: String,
}

/// Why the helper has no key, for the operator.
pub(crate) enum UnsealError {
    /// Nobody may try this PIN again unasked.
    PinRefused(String),
    Other(String),
}

impl<T: Into<String>> From<T> for UnsealError {
    fn from(message: T) -> Self {
        Self::Other(message.into())
    }
}

/// Serves the one request on standard input.
pub fn run(seal: &SealSetting, cluster_id: &str) -> io::Result<()> {
    match seal {
        // A vendor's module may map more memory than can be locked.
        SealSetting::Token(_) => memory::harden_process()?,
        _ => memory::protect_process()?,
    }
    record_panics();
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut request = Vec::new();
    (&socket).take(ExternalSeal::WRAPPED_BYTES_MAX as u64).read_to_end(&mut request)?;
    match catch_panic(|| unseal(seal, cluster_id, request))
        .unwrap_or_else(|panic| Err(panic.into()))
    {
        Ok(SealKey { key, wrapped, weakness, key_name }) => {
            let lines = format!(
                "{}\n{}\n",
                escape::line(&weakness.unwrap_or_default()),
                escape::line(&key_name)
            );
            let length = (wrapped.len() as u32).to_be_bytes();
            [&[0], key.as_bytes(), lines.as_bytes(), &length, &wrapped]
                .iter()
                .try_for_each(|part| socket.write_all(part))?;
        }
        Err(UnsealError::PinRefused(message)) => {
            socket.write_all(&[&[SealSpec::PIN_REFUSED], message.as_bytes()].concat())?
        }
        Err(UnsealError::Other(message)) => socket.write_all(message.as_bytes())?,
    }
    socket.shutdown(std::net::Shutdown::Write)
}

fn unseal(seal: &SealSetting, cluster_id: &str, wrapped: Vec<u8>) -> Result<SealKey, UnsealError> {
    let result = match seal {
        SealSetting::Token(uri) => return token::unseal(uri, cluster_id, wrapped.try_into().ok()),
        SealSetting::Tpm(tpm) => unwrap_or_generate(&**tpm, wrapped),
        SealSetting::Kms(setting) => {
            kms::connect(setting, cluster_id).and_then(|it| unwrap_or_generate(&it, wrapped))
        }
        SealSetting::Command(command) => unwrap_or_generate(&**command, wrapped),
        SealSetting::File | SealSetting::Passphrase => Err("this seal needs no helper".to_owned()),
    };
    result.map_err(|problem| escape::line(&problem).into())
}

/// A new key is used only after the provider has shown that it can decrypt it.
fn unwrap_or_generate(provider: &dyn KeyWrapper, mut wrapped: Vec<u8>) -> Result<SealKey, String> {
    let generated = wrapped.is_empty().then(generate_key).transpose()?;
    if let Some(key) = &generated {
        wrapped = provider.wrap(key)?;
        if !(1..=ExternalSeal::WRAPPED_BYTES_MAX).contains(&wrapped.len()) {
            return Err(format!(
                "an encrypted key must have 1 to {} bytes",
                ExternalSeal::WRAPPED_BYTES_MAX
            ));
        }
    }
    let key = provider.unwrap(&wrapped)?;
    if key.len() != ExternalSeal::KEY_BYTES || generated.is_some_and(|it| !it.ct_eq(key.as_bytes()))
    {
        return Err("it did not return the key that it had encrypted".to_owned());
    }
    Ok(SealKey { key, wrapped, weakness: provider.weakness(), key_name: provider.key_name() })
}

pub(crate) fn generate_key() -> Result<SecretBytes, String> {
    let mut key = SecretBytes::zeroed(ExternalSeal::KEY_BYTES);
    strongroom_crypto::random(key.as_mut_bytes()).map_err(failed("cannot generate a key"))?;
    Ok(key)
}
