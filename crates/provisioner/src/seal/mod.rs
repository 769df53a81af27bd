//! The option `--seal`, and the helper process for a seal in another PKCS#11 token.

#[path = "helper.rs"]
pub(crate) mod helper;
#[path = "uri.rs"]
mod uri;

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_hsm::{ChildEnvironment, child_environment};

pub(crate) use self::uri::KeyUri;
use crate::error::Error;
use crate::region::Region;
use crate::stored_secret::StoredSecret;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) enum SealArgument {
    /// A key file beside the data: for development.
    #[default]
    File,
    /// A passphrase given at each start.
    Passphrase,
    /// A key in another token.
    Token(Box<KeyUri>),
}

impl SealArgument {
    /// As on the command line.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::File => "file",
            Self::Passphrase => "passphrase",
            Self::Token(uri) => &uri.text,
        }
    }

    /// The environment of a process that opens this seal, or starts one that does.
    pub(crate) fn environment(&self) -> ChildEnvironment {
        child_environment(matches!(self, Self::Token(_)))
    }

    /// Runs `open`, which opens this seal, unless its token has refused the PIN before.
    pub(crate) fn try_once<T>(
        &self,
        region: &Region,
        open: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        match self {
            Self::Token(uri) => StoredSecret::seal_pin(region, &uri.pin_file).try_once(open),
            Self::File | Self::Passphrase => open(),
        }
    }

    /// A region can't go back to a weaker seal, so a new token must work before the region remembers it.
    pub(crate) fn check_change_to(
        &self,
        new: &Self,
        region: &Region,
        cluster_id: &str,
    ) -> Result<(), Error> {
        match (self, new) {
            (Self::Passphrase | Self::Token(_), Self::File)
            | (Self::Token(_), Self::Passphrase) => Err(Error::Usage(format!(
                "the HSMs have a stronger seal, and are not sealed by a {} again",
                new.name()
            ))),
            (_, Self::Token(uri)) if self != new => {
                new.try_once(region, || Ok(uri.token().open(None, cluster_id).map(drop)?))
            }
            _ => Ok(()),
        }
    }
}

impl FromStr for SealArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "file" => Ok(Self::File),
            "passphrase" => Ok(Self::Passphrase),
            _ if text.starts_with("pkcs11") => Ok(Self::Token(Box::new(text.parse()?))),
            _ => Err("give file, passphrase, or a URI that begins with pkcs11:".into()),
        }
    }
}

impl TryFrom<String> for SealArgument {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<SealArgument> for String {
    fn from(seal: SealArgument) -> Self {
        seal.name().to_owned()
    }
}
