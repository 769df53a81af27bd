//! What protects a copy of an HSM's disk. That can be less than its seal's name suggests.

use std::path::Path;

use strongroom_seal::{SealKind, write_atomically};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

use crate::Error;

/// Exists if a copy of this directory, made at some earlier time, reveals the HSM's secrets.
const EXPOSED_FILE: &str = "seal.was-file";
const KMS_STORED_KEY: &str = "kms-stored-key";

/// A seal as it was found when it was opened.
#[derive(Clone, Debug)]
pub struct DiskProtection {
    pub(crate) kind: SealKind,
    /// What this machine's disk has that opens the seal.
    pub(super) weakness: Option<String>,
    /// What the next start needs: a KMS key's ARN, or a TPM seal with its PCRs. Empty for other seals.
    pub dependency: String,
    pub(super) was_file: bool,
}

impl DiskProtection {
    pub(crate) fn new(kind: SealKind, weakness: Option<String>) -> Self {
        Self { kind, weakness, dependency: String::new(), was_file: false }
    }

    /// Its name in `status` and in the audit log.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match (self.kind, &self.weakness) {
            (kind, None) => kind.name(),
            (SealKind::Kms, Some(_)) => KMS_STORED_KEY,
            (_, Some(_)) => SealKind::File.name(),
        }
    }

    /// Whether a thief needs more than the disk, given a [`DiskProtection::name`].
    #[must_use]
    pub fn is_effective(name: &str) -> bool {
        ![SealKind::File.name(), KMS_STORED_KEY].contains(&name)
    }

    /// The warning about a seal that is weaker than its name. `subject` names the HSM or its server.
    #[must_use]
    pub fn weakness(&self, subject: &str) -> Option<Problem> {
        let weakness = self.weakness.as_ref()?;
        Some(match self.kind {
            SealKind::Kms => Problem::new(
                ProblemKind::SealAccessKey,
                format!(
                    "the seal of {subject} {weakness}: a copy of its disk can call the KMS until you revoke that key. Use the machine's role"
                ),
            ),
            _ => Problem::new(
                ProblemKind::FileSeal,
                format!("the seal of {subject} counts as a file, because {weakness}"),
            ),
        })
    }

    /// The warning for a server that was resealed, but has kept its identity.
    pub(crate) fn former_exposure(&self, server: &str) -> Option<Problem> {
        (self.was_file && !self.is_file()).then(|| {
            Problem::new(
                ProblemKind::FormerFileSeal,
                advice![format!(
                    "{server} once had a file as its seal, so an older copy of its disk is still a member. Once all \
                     servers have their new seal, run "
                ), command!("replace {} --force", server)],
            )
        })
    }

    pub(super) fn record_exposure(&self, dir: &Path) -> Result<(), Error> {
        let marker = dir.join(EXPOSED_FILE);
        if self.is_file() && !marker.exists() {
            write_atomically(&marker, &[])?;
        }
        Ok(())
    }

    pub(super) fn read_former_exposure(&mut self, dir: &Path) {
        self.was_file = dir.join(EXPOSED_FILE).exists();
    }

    fn is_file(&self) -> bool {
        self.name() == SealKind::File.name()
    }
}
