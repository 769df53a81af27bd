//! Tells which parts of a key a command has left out. The HSM knows what belongs to a key.

use std::io::IsTerminal as _;

use cryptoki_sys::{CKO_CERTIFICATE, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY};
use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_wire::message::{KeyPart, KeyParts, KeyPartsReply};

use super::Session;
use crate::error::{Result, unless_deleted};
use crate::key::KeyAttributes;

/// The most parts that one warning names.
const NAMED_PARTS_MAX: usize = 5;

/// The key of the object that a command names.
pub(super) struct WholeKey {
    handle: u64,
    reply: KeyPartsReply,
}

impl WholeKey {
    /// An HSM before version 0.6.0 does not know the request. Its key then has no known parts.
    pub(super) fn of(session: &mut Session, handle: u64) -> Self {
        Self::required(session, handle).unwrap_or(Self { handle, reply: KeyPartsReply::default() })
    }

    /// The same for an option that such an HSM would ignore.
    pub(super) fn required(session: &mut Session, handle: u64) -> Result<Self> {
        // Straight to the backend: a question must not carry the command's approvals.
        Ok(Self { handle, reply: session.backend.key_parts(KeyParts { handle })? })
    }

    /// Whether a right that is taken from the named version is taken from all.
    pub(super) fn binds_all_versions(&self) -> bool {
        self.reply.binds_all_versions
    }

    /// Warns that a change has left out the newest version, which is deleted.
    pub(super) fn warn_of_deleted_newest(&self, consequence: &str) {
        if let version @ 1.. = self.reply.deleted_newest_version {
            eprintln!(
                "warning: this left out the deleted version {version}, the key's newest: {consequence}. Undelete it and change it, or have it purged"
            );
        }
    }

    /// The key's public keys, the newest first.
    pub(super) fn public_keys(&self) -> Vec<KeyPart> {
        let mut keys = Vec::from_iter(
            self.reply.parts.iter().filter(|it| it.class == CKO_PUBLIC_KEY).copied(),
        );
        keys.sort_by_key(|it| std::cmp::Reverse(it.version));
        keys
    }

    /// The other versions of the named object.
    pub(super) fn other_versions(&self) -> Vec<KeyPart> {
        let own = self.reply.parts.iter().find(|it| it.handle == self.handle);
        let is_version = |it: &&KeyPart| {
            own.is_some_and(|own| it.class == own.class && it.version != own.version)
        };
        self.reply.parts.iter().filter(is_version).copied().collect()
    }

    /// Those of them that `differs` selects.
    pub(super) fn versions_where(
        &self,
        mut differs: impl FnMut(u64) -> Result<bool>,
    ) -> Result<Vec<KeyPart>> {
        let mut selected = Vec::new();
        for version in self.other_versions() {
            selected.extend(
                unless_deleted(differs(version.handle))?.unwrap_or(false).then_some(version),
            );
        }
        Ok(selected)
    }

    /// Tells a person of the parts in other classes that a deletion leaves. A script's output stays as CloudHSM's.
    pub(super) fn tell_other_classes(&self) {
        let own = self.reply.parts.iter().find(|it| it.handle == self.handle);
        let Some(own) = own.filter(|_| std::io::stdout().is_terminal()) else { return };
        let others =
            Vec::from_iter(self.reply.parts.iter().filter(|it| it.class != own.class).copied());
        if !others.is_empty() {
            eprintln!("The key still has {}", describe(&others));
        }
    }

    /// Warns of the parts that do not match the version that a rotation has just made.
    pub(super) fn warn_of_outdated_parts(&self, data: &mut Value) {
        let is_outdated = |it: &&KeyPart| it.is_outdated && it.class == CKO_CERTIFICATE;
        let certificates = Vec::from_iter(self.reply.parts.iter().filter(is_outdated).copied());
        if !certificates.is_empty() {
            eprintln!(
                "warning: the new version does not match {}. Programs that find both by name will pair them wrongly: \
                 replace the certificate",
                describe(&certificates)
            );
            data["outdated-certificates"] =
                certificates.iter().map(|it| KeyAttributes::reference_of(it.handle)).collect();
        }
    }

    /// Warns if the named public key has come back after a rotation without it.
    pub(super) fn warn_if_newest_lacks_half(&self) {
        let newest = |class| {
            self.reply.parts.iter().filter(|it| it.class == class).map(|it| it.version).max()
        };
        if newest(CKO_PUBLIC_KEY) < newest(CKO_PRIVATE_KEY) {
            eprintln!(
                "warning: the key has a newer version, so a search by name does not find this public key. Export the newest \
                 with `key generate-file --encoding pem`, and import it"
            );
        }
    }

    /// Warns of the objects that may be the named version's, and that a command has therefore left alone.
    pub(super) fn warn_of_ambiguous_parts(&self, verb: &str) {
        let references = self
            .reply
            .ambiguous
            .iter()
            .take(NAMED_PARTS_MAX)
            .map(|it| KeyAttributes::reference_of(*it));
        if !self.reply.ambiguous.is_empty() {
            eprintln!(
                "warning: the public key or certificate {} was not {verb}, because a copy of the private key matches it as well",
                Vec::from_iter(references).join(", ")
            );
        }
    }
}

/// Warns of the versions that a command has left out, and adds their numbers to its result.
pub(super) fn report_left_out(mut data: Value, versions: &[KeyPart], consequence: &str) -> Value {
    if !versions.is_empty() {
        eprintln!("warning: this left out {}: {consequence}", describe(versions));
        data["versions-left-out"] = json!(Vec::from_iter(versions.iter().map(|it| it.version)));
    }
    data
}

fn describe(parts: &[KeyPart]) -> String {
    let named = parts.iter().take(NAMED_PARTS_MAX).map(|it| {
        let reference = KeyAttributes::reference_of(it.handle);
        match it.class {
            CKO_CERTIFICATE => format!("the certificate {reference}"),
            CKO_PUBLIC_KEY => format!("the public key {reference}"),
            _ => format!("version {} ({reference})", it.version),
        }
    });
    let named = Vec::from_iter(named).join(", ");
    match parts.len().saturating_sub(NAMED_PARTS_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
