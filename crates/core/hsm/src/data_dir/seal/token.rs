//! Asks another PKCS#11 token for the seal's key, through the helper process `strongroom seal-helper`.
//!
//! A vendor's module is foreign code with threads and files of its own, so it never enters the HSM's process. The
//! helper's standard input is a socket, because modules print to standard output. It gets the wrapped key, or nothing
//! if it is to make a new one. It answers with a zero byte, the key and the wrapped key, or else with an error's text.
//! [`SealToken::PIN_REFUSED`] precedes the text if the PIN must not be tried again.

use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use strongroom_crypto::memory::LockedBytes;
use strongroom_seal::{TokenSeal, WrappedKey};

use crate::Error;

/// A machine's HSMs take turns at one token, which may be a slow card.
const TIMEOUT: Duration = Duration::from_secs(120);
const ERROR_BYTES_MAX: u64 = 4096;
pub(crate) const NEEDS_TOKEN: &str =
    "it is sealed by a PKCS#11 token: pass the URI of the token's key to --seal";

/// An RSA key in another token.
#[derive(Clone, Debug)]
pub struct SealToken {
    /// Its PKCS#11 URI.
    pub uri: String,
    /// Variables for the token's module.
    pub environment: Vec<(String, String)>,
}

impl SealToken {
    /// The first byte of the helper's answer if the token has refused the PIN.
    pub const PIN_REFUSED: u8 = 1;

    /// Has the token decrypt `wrapped`, or a new key. The token must not be the cluster `cluster_id` itself.
    ///
    /// # Errors
    /// The helper's message, or that it did not answer.
    pub fn open(&self, wrapped: Option<WrappedKey>, cluster_id: &str) -> Result<TokenSeal, Error> {
        self.ask(wrapped, cluster_id).map_err(|error| {
            if let Some(problem) = error.to_string().strip_prefix(char::from(Self::PIN_REFUSED)) {
                return Error::PinRefused(format!("the seal's token: {problem}"));
            }
            Error::Configuration(match error.kind() {
                io::ErrorKind::WouldBlock => {
                    "the seal's token did not respond within two minutes".into()
                }
                _ => format!("the seal's token: {error}"),
            })
        })
    }

    fn ask(&self, wrapped: Option<WrappedKey>, cluster_id: &str) -> io::Result<TokenSeal> {
        let (mut ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(TIMEOUT))?;
        ours.write_all(wrapped.as_slice().as_flattened())?;
        ours.shutdown(Shutdown::Write)?;
        // `strongroom env` points to the cluster that is being sealed.
        let inherited = crate::child_environment(true)
            .into_iter()
            .filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"STRONGROOM_"));
        let mut helper = Command::new(std::env::current_exe()?)
            .args(["seal-helper", &self.uri, cluster_id])
            .env_clear()
            .envs(inherited)
            .envs(self.environment.iter().cloned())
            .stdin(OwnedFd::from(theirs))
            .stdout(Stdio::null())
            .spawn()
            .map_err(|e| io::Error::other(format!("cannot start `strongroom seal-helper`: {e}")))?;
        let seal = read_answer(ours);
        // It answers after it has closed the token, so this cuts nothing short.
        let _ = helper.kill();
        let status = helper.wait()?;
        seal.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => io::Error::other(
                format!("the process that runs its PKCS#11 module crashed ({status})"),
            ),
            _ => error,
        })
    }
}

fn read_answer(mut socket: UnixStream) -> io::Result<TokenSeal> {
    let mut text = vec![0];
    socket.read_exact(&mut text)?;
    if text != [0] {
        socket.take(ERROR_BYTES_MAX).read_to_end(&mut text)?;
        return Err(io::Error::other(String::from_utf8_lossy(&text)));
    }
    let (mut key, mut wrapped) =
        (LockedBytes::zeroed(TokenSeal::KEY_BYTES)?, [0; size_of::<WrappedKey>()]);
    socket.read_exact(key.as_mut_bytes())?;
    socket.read_exact(&mut wrapped)?;
    Ok(TokenSeal::new(key, wrapped))
}
