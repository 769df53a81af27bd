//! Gets an external seal's key through the helper process `strongroom seal-helper`.
//!
//! A vendor's module, an HTTP client and an operator's command never enter the HSM's process. The helper's standard
//! input is a socket, because modules print to standard output. It gets the wrapped key, or nothing if it is to make a
//! new one. It responds with a zero byte, the key, a line each for a weakness and for a KMS key, and the wrapped key. Or it
//! responds with an error's text, after [`SealSpec::PIN_REFUSED`] if a PIN must not be tried again.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use strongroom_crypto::memory::LockedBytes;
use strongroom_seal::{ExternalSeal, SealHeader, SealKind};

use crate::os::environment::CONTAINER_VARIABLE;
use crate::{DiskProtection, Error, SealSpec};

/// A machine's HSMs take turns at one token, which may be a slow card.
const TIMEOUT: Duration = Duration::from_secs(120);
const ERROR_BYTES_MAX: u64 = 4096;

/// The seal, and how well it protects this machine's disk.
type HelperResponse = (ExternalSeal, DiskProtection);

/// The helper's message after [`SealSpec::PIN_REFUSED`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct PinRefused(String);

impl SealSpec {
    /// The first byte of the helper's response if a token has refused the PIN.
    pub const PIN_REFUSED: u8 = 1;

    /// Has the provider decrypt the key of `header`, or a new key. It must not be the cluster `cluster_id` itself.
    ///
    /// # Errors
    /// The helper's message, or that it did not respond.
    pub fn ask_helper(
        &self,
        header: Option<&SealHeader>,
        cluster_id: &str,
    ) -> Result<HelperResponse, Error> {
        let provider = match self.kind {
            SealKind::Tpm => "the seal's TPM",
            SealKind::Kms => "the seal's KMS",
            SealKind::Token => "the seal's token",
            SealKind::Command | SealKind::File | SealKind::Passphrase => "the seal's command",
        };
        self.run_helper(header, cluster_id).map_err(|error| {
            if error.get_ref().is_some_and(|it| it.is::<PinRefused>()) {
                return Error::PinRefused(format!("{provider}: {error}"));
            }
            Error::Configuration(match error.kind() {
                io::ErrorKind::WouldBlock => {
                    format!("{provider} did not respond within two minutes")
                }
                _ => format!("{provider}: {error}"),
            })
        })
    }

    fn run_helper(
        &self,
        header: Option<&SealHeader>,
        cluster_id: &str,
    ) -> io::Result<HelperResponse> {
        let (mut ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(TIMEOUT))?;
        ours.set_write_timeout(Some(TIMEOUT))?;
        ours.write_all(header.map_or(&[], |it| &it.wrapped))?;
        ours.shutdown(Shutdown::Write)?;
        // `strongroom env` points to the cluster that is being sealed.
        let inherited = crate::child_environment(true).into_iter().filter(|(name, _)| {
            name == CONTAINER_VARIABLE || !name.as_encoded_bytes().starts_with(b"STRONGROOM_")
        });
        let mut helper = Command::new(std::env::current_exe()?)
            .args(["seal-helper", &self.setting, cluster_id])
            .env_clear()
            .envs(inherited)
            .envs(self.environment.iter().cloned())
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .spawn()
            .map_err(|e| io::Error::other(format!("cannot start `strongroom seal-helper`: {e}")))?;
        let response = self.read_response(ours, header);
        // It responds after it has closed the provider, so this cuts nothing short.
        let _ = helper.kill();
        let status = helper.wait()?;
        response.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                let work = if self.kind == SealKind::Token {
                    "runs its PKCS#11 module"
                } else {
                    "calls it"
                };
                io::Error::other(format!("the process that {work} crashed ({status})"))
            }
            _ => error,
        })
    }

    fn read_response(
        &self,
        mut socket: UnixStream,
        header: Option<&SealHeader>,
    ) -> io::Result<HelperResponse> {
        let mut text = vec![0];
        socket.read_exact(&mut text)?;
        if text != [0] {
            socket.take(ERROR_BYTES_MAX).read_to_end(&mut text)?;
            return Err(match text.strip_prefix(&[Self::PIN_REFUSED]) {
                Some(message) => {
                    io::Error::other(PinRefused(String::from_utf8_lossy(message).into()))
                }
                None => io::Error::other(String::from_utf8_lossy(&text)),
            });
        }
        let mut key = LockedBytes::zeroed(ExternalSeal::KEY_BYTES)?;
        socket.read_exact(key.as_mut_bytes())?;
        // With its length, so that a helper that is killed can't leave us half a wrapped key.
        let (mut socket, mut weakness, mut length) =
            (BufReader::new(socket), String::new(), [0; 4]);
        let mut key_name = String::new();
        socket.read_line(&mut weakness)?;
        socket.read_line(&mut key_name)?;
        socket.read_exact(&mut length)?;
        let mut wrapped = vec![0; u32::from_be_bytes(length) as usize];
        socket.read_exact(&mut wrapped)?;
        let setting = header.map_or(&self.setting, |it| &it.setting).clone();
        let dependency = if self.kind == SealKind::Tpm {
            setting.clone()
        } else {
            key_name.trim_end().to_owned()
        };
        let seal = ExternalSeal::new(key, SealHeader { kind: self.kind, setting, wrapped });
        let weakness = Some(weakness.trim_end().to_owned()).filter(|it| !it.is_empty());
        Ok((seal, DiskProtection { dependency, ..DiskProtection::new(self.kind, weakness) }))
    }
}
