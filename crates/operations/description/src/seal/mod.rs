//! The setting `--seal`, parsed. The crate `seal-providers` has the code that opens each kind.

mod kms;
pub mod tpm;

use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_uri::KeyUri;

pub use self::kms::KmsSetting;
use self::tpm::TpmSetting;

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
    /// The machine's TPM.
    Tpm(Box<TpmSetting>),
    /// A key in a service with AWS's KMS API.
    Kms(Box<KmsSetting>),
    /// The operator's own program.
    Command(Box<CommandSetting>),
}

impl SealSetting {
    /// Parses a seal for `up`, a control plane or a host. They don't wait for a provider, and a control plane replaces
    /// an HSM that does not start.
    pub fn for_region(text: &str) -> Result<Self, String> {
        match text.parse()? {
            seal @ (Self::File | Self::Passphrase | Self::Token(_)) => Ok(seal),
            _ => Err(
                "this seal is for `strongroom server`. Here, use file, passphrase or a pkcs11: URI"
                    .into(),
            ),
        }
    }

    /// As on the command line.
    pub fn name(&self) -> &str {
        match self {
            Self::File => "file",
            Self::Passphrase => "passphrase",
            Self::Token(uri) => &uri.text,
            Self::Tpm(tpm) => &tpm.text,
            Self::Kms(kms) => &kms.text,
            Self::Command(command) => &command.text,
        }
    }
}

impl FromStr for SealSetting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':').unwrap_or((text, "")) {
            ("file", "") => Ok(Self::File),
            ("passphrase", "") => Ok(Self::Passphrase),
            ("pkcs11", _) => Ok(Self::Token(Box::new(text.parse()?))),
            ("tpm", rest) => Ok(Self::Tpm(Box::new(rest.parse()?))),
            ("kms", rest) => Ok(Self::Kms(Box::new(rest.parse()?))),
            ("command", rest) => Ok(Self::Command(Box::new(rest.parse()?))),
            _ => Err("expected tpm, kms:KEY, command:/PROGRAM, file, passphrase, or a URI that begins with pkcs11:".into()),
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

/// `command:/PROGRAM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandSetting {
    text: String,
    /// An absolute path.
    pub program: PathBuf,
}

impl FromStr for CommandSetting {
    type Err = String;

    /// Parses what follows `command:`.
    fn from_str(text: &str) -> Result<Self, String> {
        Ok(Self { text: format!("command:{text}"), program: absolute_path(text)? })
    }
}

/// The values in `NAME=VALUE,NAME=VALUE`, in the order of `names`.
fn parameters<'a, const N: usize>(
    text: &'a str,
    names: [&str; N],
) -> Result<[Option<&'a str>; N], String> {
    let mut values = [None; N];
    for part in text.split_terminator(',') {
        let (name, value) = part.split_once('=').unwrap_or((part, ""));
        let Some(at) = names.iter().position(|it| *it == name && !value.is_empty()) else {
            return Err(format!("`{part}` is not understood: expected {}=…", names.join("=… or ")));
        };
        if values[at].replace(value).is_some() {
            return Err(format!("{name} is given twice"));
        }
    }
    Ok(values)
}

/// A service has another working directory than the person who configures it.
fn absolute_path(text: &str) -> Result<PathBuf, String> {
    Some(PathBuf::from(text))
        .filter(|it| it.is_absolute())
        .ok_or_else(|| format!("`{text}` is not an absolute path"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_tpm_settings_have_one_name() {
        let name = |text: &str| text.parse::<SealSetting>().map(String::from).unwrap();
        assert_eq!(name("tpm:device=/dev/tpmrm0"), "tpm");
        assert_eq!(name("tpm:device=/dev/tpmrm1,pcrs=11+07"), "tpm:pcrs=7+11,device=/dev/tpmrm1");
    }

    #[test]
    fn mistyped_settings_are_refused() {
        for text in [
            "tpm2",
            "tpm:7",
            "tpm:pcrs=",
            "tpm:pcrs=24",
            "tpm:pcrs=0,7",
            "tpm:pcrs=7,pcrs=1",
            "kms",
            "kms:region=x",
            "kms:k,ca=ca.crt",
            "kms:k,endpoint=host",
            "kms:k?region=x",
            "command:",
            "command:helper",
            "file:/key",
        ] {
            assert!(text.parse::<SealSetting>().is_err(), "{text}");
        }
    }
}
