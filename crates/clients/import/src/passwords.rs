//! The PINs and passwords of a source, in locked memory.

use std::path::PathBuf;

use strongroom_crypto::SecretBytes;
use strongroom_crypto::memory::LockedBytes;

use crate::{Error, Result, read_file};

const PROMPTS_MAX: usize = 3;

/// Asks a person for a secret; `None` without a terminal.
type PasswordPrompt = fn(&str) -> Option<SecretBytes>;

/// The known passwords. Files count no attempts, so each is tried on each file.
pub struct Passwords {
    known: Vec<LockedBytes>,
    prompt: Option<PasswordPrompt>,
    /// Whether something has not opened with any of them.
    pub(crate) has_failed: bool,
}

impl Passwords {
    /// Takes the first line of each file. Without files, it calls `prompt` when it needs a password.
    ///
    /// # Errors
    /// A file can't be read.
    pub fn new(files: &[PathBuf], prompt: PasswordPrompt) -> Result<Self> {
        let mut known = Vec::new();
        for path in files {
            let file = read_file(path).map_err(Error::at(path))?;
            // A blank at the end may be part of the password or an editor's, so both forms are tried.
            let raw =
                file.as_bytes().split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
            known.push(LockedBytes::copied(raw)?);
            if let Ok(text) = strongroom_files::text::decode(file.as_bytes())
                && let Some(line) =
                    text.trim_start().lines().next().filter(|line| line.as_bytes() != raw)
            {
                known.push(LockedBytes::copied(line.as_bytes())?);
            }
        }
        known.push(LockedBytes::zeroed(0)?);
        Ok(Self { known, prompt: files.is_empty().then_some(prompt), has_failed: false })
    }

    /// Tries `password` too.
    ///
    /// # Errors
    /// There is no locked memory.
    pub fn add(&mut self, password: &[u8]) -> Result<()> {
        self.known.insert(0, LockedBytes::copied(password)?);
        Ok(())
    }

    /// The result of `attempt` for the right password. It returns `None` for a wrong one.
    pub(crate) fn unlock<T>(
        &mut self,
        name: &str,
        attempt: impl Fn(&[u8]) -> Result<Option<T>>,
    ) -> Result<T> {
        for password in &self.known {
            if let Some(opened) = attempt(password.as_bytes())? {
                return Ok(opened);
            }
        }
        let question = format!("PIN or password of {}: ", name.escape_debug());
        for typed in (0..PROMPTS_MAX).map_while(|_| self.prompt?(&question)) {
            if let Some(opened) = attempt(typed.as_bytes())? {
                self.known.push(LockedBytes::copied(typed.as_bytes())?);
                return Ok(opened);
            }
        }
        self.has_failed = true;
        Err("its PIN or password is missing or wrong, or it is damaged: give the right one with --password-file".into())
    }
}
