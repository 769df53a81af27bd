//! Reading the passphrase of a seal: from a descriptor, a systemd credential, or the terminal.
//!
//! Never from an argument or the environment: other processes can read those.

use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use strongroom_crypto::SecretBytes;

use crate::{Error, PassphraseSource};

/// The name under which systemd's LoadCredential gives it.
const CREDENTIAL: &str = "strongroom-passphrase";
/// In bytes; longer input is a mistake.
const PASSPHRASE_BYTES_MAX: usize = 1024;

/// Reads the passphrase. `new`: it is being set, so a terminal asks for it twice.
///
/// # Errors
/// If the source does not read, or two entries differ.
pub(crate) fn read(source: &PassphraseSource, new: bool) -> Result<SecretBytes, Error> {
    match source {
        // The path of a descriptor is opened rather than the number taken over, which would need
        // a promise that nobody else uses it.
        PassphraseSource::Descriptor(number) => {
            from_file(Path::new(&format!("/proc/self/fd/{number}")))
        }
        _ => credential_of(source).map_or_else(|| prompt(new), |file| from_file(&file)),
    }
}

/// The credential's file, if that is the source.
pub(super) fn credential_of(source: &PassphraseSource) -> Option<PathBuf> {
    match source {
        PassphraseSource::Descriptor(_) => None,
        PassphraseSource::CredentialOrPrompt => passphrase_credential(),
        PassphraseSource::Credential(file) => Some(file.clone()),
    }
}

/// The credential with the old passphrase, while the operator changes it.
pub(super) fn previous_credential() -> Option<PathBuf> {
    Some(passphrase_credential()?.with_file_name("strongroom-previous-passphrase"))
        .filter(|it| it.exists())
}

/// The file in which the service manager puts the passphrase for this process and those that it starts; `None` if it
/// gives no credentials.
#[must_use]
pub fn passphrase_credential() -> Option<PathBuf> {
    std::env::var_os("CREDENTIALS_DIRECTORY").map(|folder| PathBuf::from(folder).join(CREDENTIAL))
}

fn from_file(path: &Path) -> Result<SecretBytes, Error> {
    let mut file = File::open(path)
        .map_err(|e| Error::Configuration(format!("passphrase from {}: {e}", path.display())))?;
    first_line(&mut file)
}

/// The first line without its end.
fn first_line(input: &mut impl Read) -> Result<SecretBytes, Error> {
    // One allocation, so that no growth leaves a copy behind.
    let mut line = SecretBytes::zeroed(PASSPHRASE_BYTES_MAX + 1);
    let mut length = 0;
    while length <= PASSPHRASE_BYTES_MAX {
        let read = input
            .read(&mut line.as_mut_bytes()[length..])
            .map_err(Error::io("cannot read the passphrase"))?;
        let end = line.as_bytes()[length..length + read].iter().position(|b| *b == b'\n');
        length += end.unwrap_or(read);
        if end.is_some() || read == 0 {
            return Ok(SecretBytes::copied(&line.as_bytes()[..length]));
        }
    }
    Err(Error::Configuration(format!("the passphrase is longer than {PASSPHRASE_BYTES_MAX} bytes")))
}

fn prompt(new: bool) -> Result<SecretBytes, Error> {
    let mut terminal =
        OpenOptions::new().read(true).write(true).open("/dev/tty").map_err(|_| {
            Error::Configuration(
            "cannot prompt for the seal's passphrase: there is no terminal; pass it with --passphrase-fd, \
             or as systemd credential strongroom-passphrase"
                .to_owned(),
        )
        })?;
    let passphrase = ask(&mut terminal, "Passphrase of the seal: ")?;
    if new && !passphrase.ct_eq(ask(&mut terminal, "Once more: ")?.as_bytes()) {
        return Err(Error::Configuration("the two passphrases differ".to_owned()));
    }
    Ok(passphrase)
}

/// Asks for a secret on the terminal, without echo. `None` if there is no terminal.
#[must_use]
pub fn ask_secret(question: &str) -> Option<SecretBytes> {
    ask(&mut OpenOptions::new().read(true).write(true).open("/dev/tty").ok()?, question).ok()
}

fn ask(terminal: &mut File, question: &str) -> Result<SecretBytes, Error> {
    let echo = NoEchoGuard::off(terminal)?;
    let mut terminal: &File = terminal;
    let answer = terminal
        .write_all(question.as_bytes())
        .map_err(Error::io("cannot prompt for the passphrase"))
        .and_then(|()| first_line(&mut terminal));
    drop(echo);
    // The user's Enter was not echoed.
    let _ = terminal.write_all(b"\n");
    answer
}

/// A terminal without echo, until this is dropped.
struct NoEchoGuard {
    terminal: File,
    before: Termios,
}

impl NoEchoGuard {
    fn off(terminal: &File) -> Result<Self, Error> {
        let failed = || "cannot turn off the terminal's echo";
        let terminal = terminal.try_clone().map_err(Error::io(failed()))?;
        let before = tcgetattr(&terminal).map_err(Error::io(failed()))?;
        let mut silent = before.clone();
        silent.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&terminal, OptionalActions::Flush, &silent).map_err(Error::io(failed()))?;
        Ok(Self { terminal, before })
    }
}

impl Drop for NoEchoGuard {
    fn drop(&mut self) {
        let _ = tcsetattr(&self.terminal, OptionalActions::Flush, &self.before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(input: &[u8]) -> Result<SecretBytes, Error> {
        // One byte at a time, as a pipe may give it.
        struct Slow<'a>(&'a [u8]);
        impl Read for Slow<'_> {
            fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
                let Some((first, rest)) = self.0.split_first() else { return Ok(0) };
                buffer[0] = *first;
                self.0 = rest;
                Ok(1)
            }
        }
        first_line(&mut Slow(input))
    }

    #[test]
    fn a_passphrase_is_the_first_line_without_its_end() {
        assert!(line(b"correct horse\nbattery\n").unwrap().ct_eq(b"correct horse"));
        assert!(line(b"correct horse").unwrap().ct_eq(b"correct horse"));
        assert!(line(b"\n").unwrap().is_empty());
    }

    #[test]
    fn a_passphrase_too_long_is_an_error_not_a_shorter_passphrase() {
        assert!(line(&[b'a'; PASSPHRASE_BYTES_MAX]).is_ok());
        assert!(line(&[b'a'; PASSPHRASE_BYTES_MAX + 1]).is_err());
    }

    #[test]
    fn a_descriptor_is_read_by_its_number() {
        use std::os::fd::AsRawFd;
        let (reader, mut writer) = std::io::pipe().unwrap();
        writer.write_all(b"from a pipe\n").unwrap();
        let source = PassphraseSource::Descriptor(reader.as_raw_fd().unsigned_abs());
        assert!(read(&source, true).unwrap().ct_eq(b"from a pipe"));
    }
}
