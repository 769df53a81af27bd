//! The [`helper`] process that calls an external seal's provider. Each provider has a module.

#![forbid(unsafe_code)]

mod command;
pub mod helper;
mod kms;
mod token;
pub mod tpm;

use std::fmt::Display;

use strongroom_description::SealSetting;
use strongroom_hsm::{ChildEnvironment, SealSpec, child_environment};
use strongroom_seal::SealKind;

/// What a seal's setting means for an HSM's process.
pub trait SealSettingExt {
    /// Its kind.
    fn kind(&self) -> SealKind;

    /// The form that an HSM takes.
    fn spec(&self) -> SealSpec;

    /// The environment of a process that opens this seal, or starts one that does.
    fn environment(&self) -> ChildEnvironment;
}

impl SealSettingExt for SealSetting {
    fn kind(&self) -> SealKind {
        match self {
            Self::File => SealKind::File,
            Self::Passphrase => SealKind::Passphrase,
            Self::Token(_) => SealKind::Token,
            Self::Tpm(_) => SealKind::Tpm,
            Self::Kms(_) => SealKind::Kms,
            Self::Command(_) => SealKind::Command,
        }
    }

    fn spec(&self) -> SealSpec {
        let environment = match self {
            Self::Token(uri) => uri.environment.clone(),
            _ => Vec::new(),
        };
        SealSpec { kind: self.kind(), setting: self.name().to_owned(), environment }
    }

    fn environment(&self) -> ChildEnvironment {
        child_environment(self.kind().inherits_environment())
    }
}

fn failed<E: Display>(what: impl Display) -> impl FnOnce(E) -> String {
    move |error| format!("{what}: {error}")
}
