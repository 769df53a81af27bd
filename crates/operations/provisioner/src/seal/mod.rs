//! The setting `--seal`, and the helper process for a seal in another PKCS#11 token.

pub mod helper;
mod uri;

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_hsm::{ChildEnvironment, child_environment};

pub use self::uri::KeyUri;

/// What protects the root secrets of HSMs on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum SealSetting {
    /// A key file beside the data: for development.
    #[default]
    File,
    /// A passphrase given at each start.
    Passphrase,
    /// A key in another token.
    Token(Box<KeyUri>),
}

impl SealSetting {
    /// As on the command line.
    pub fn name(&self) -> &str {
        match self {
            Self::File => "file",
            Self::Passphrase => "passphrase",
            Self::Token(uri) => &uri.text,
        }
    }

    /// The environment of a process that opens this seal, or starts one that does.
    pub fn environment(&self) -> ChildEnvironment {
        child_environment(matches!(self, Self::Token(_)))
    }
}

impl FromStr for SealSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "file" => Ok(Self::File),
            "passphrase" => Ok(Self::Passphrase),
            _ if text.starts_with("pkcs11") => Ok(Self::Token(Box::new(text.parse()?))),
            _ => Err("expected file, passphrase, or a URI that begins with pkcs11:".into()),
        }
    }
}

impl TryFrom<String> for SealSetting {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<SealSetting> for String {
    fn from(seal: SealSetting) -> Self {
        seal.name().to_owned()
    }
}
