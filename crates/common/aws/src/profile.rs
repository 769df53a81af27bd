//! The files that AWS's tools share: `~/.aws/config` and `~/.aws/credentials`.

use std::io;
use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::Environment;
use crate::credentials::Credentials;
use crate::sigv4::SecretAccessKey;

/// The region of AWS's tools if nothing names one.
pub const DEFAULT_REGION: &str = "us-east-1";

/// Settings by which a profile gets credentials in a way that we lack.
const UNSUPPORTED_SOURCES: [&str; 4] =
    ["role_arn", "credential_process", "sso_session", "sso_start_url"];

/// The region that AWS's CLI would use: from the environment, else from the configuration file, else the default.
pub fn region(env: Environment<'_>) -> String {
    env("AWS_DEFAULT_REGION")
        .or_else(|| env("AWS_REGION"))
        .or_else(|| AwsProfile::current(env).setting("region"))
        .unwrap_or_else(|| DEFAULT_REGION.to_owned())
}

/// One profile. Each question reads its files again, because other tools renew temporary keys in them.
pub(crate) struct AwsProfile {
    /// `AWS_PROFILE`.
    chosen_name: Option<String>,
    config_file: Option<PathBuf>,
    credentials_file: Option<PathBuf>,
}

impl AwsProfile {
    /// The profile that the environment selects.
    pub(crate) fn current(env: Environment<'_>) -> Self {
        let path = |variable, in_home| {
            env(variable)
                .map(PathBuf::from)
                .or_else(|| Some(PathBuf::from(env("HOME")?).join(in_home)))
        };
        Self {
            chosen_name: env("AWS_PROFILE"),
            config_file: path("AWS_CONFIG_FILE", ".aws/config"),
            credentials_file: path("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        }
    }

    /// A setting that is no secret.
    pub(crate) fn setting(&self, name: &str) -> Option<String> {
        self.sections()
            .find_map(|(text, section)| setting(&text, &section, name).map(str::to_owned))
    }

    /// The profile's access key. `None` if it has none, so that the next source is asked.
    ///
    /// # Errors
    /// If it is meant to give credentials and can't. The next source would be another identity.
    pub(crate) fn credentials(&self) -> io::Result<Option<Credentials>> {
        let name = self.name();
        let found = self.sections().find_map(|(text, section)| {
            let value = |name| setting(&text, &section, name);
            Some(Credentials {
                id: value("aws_access_key_id")?.to_owned(),
                secret: SecretAccessKey::of(value("aws_secret_access_key")?),
                token: value("aws_session_token").map(SecretAccessKey::of),
            })
        });
        if found.is_some() {
            return Ok(found);
        }
        if let Some(source) =
            UNSUPPORTED_SOURCES.iter().find(|source| self.setting(source).is_some())
        {
            return Err(io::Error::other(format!(
                "AWS profile `{name}` uses {source}, which Strongroom does not support: give it an access key, as \
                 `aws configure export-credentials` prints it"
            )));
        }
        let exists = || {
            self.sections()
                .any(|(text, section)| text.lines().any(|line| title(line) == Some(&section)))
        };
        if self.chosen_name.is_some() && !exists() {
            return Err(io::Error::other(format!(
                "AWS_PROFILE is `{name}`, but no readable file in ~/.aws has it"
            )));
        }
        Ok(None)
    }

    /// Why the credentials file exists but is passed over.
    pub(crate) fn unreadable_file(&self) -> Option<String> {
        let file = self.credentials_file.as_ref().filter(|file| file.is_file())?;
        let error = strongroom_files::read(file, strongroom_files::text::decode).err()?;
        Some(format!("cannot read {}: {error}", file.display()))
    }

    fn name(&self) -> &str {
        self.chosen_name.as_deref().unwrap_or("default")
    }

    /// The files' texts with the titles that the profile may have in them. The credentials file wins.
    fn sections(&self) -> impl Iterator<Item = (Zeroizing<String>, String)> {
        let name = self.name();
        let places = [
            (&self.credentials_file, name.to_owned()),
            (&self.config_file, name.to_owned()),
            (&self.config_file, format!("profile {name}")),
        ];
        places.into_iter().filter_map(|(file, section)| {
            Some((
                strongroom_files::read(file.as_ref()?, strongroom_files::text::decode).ok()?,
                section,
            ))
        })
    }
}

/// The name of the section that a line begins.
fn title(line: &str) -> Option<&str> {
    Some(line.trim().strip_prefix('[')?.split_once(']')?.0.trim())
}

/// A value in a section of an INI file.
fn setting<'a>(text: &'a str, section: &str, name: &str) -> Option<&'a str> {
    let mut inside = false;
    for line in text.lines().map(str::trim) {
        if let Some(title) = title(line) {
            inside = title == section;
        } else if inside
            && let Some((key, value)) = line.split_once('=')
            && key.trim() == name
        {
            return Some(value.trim());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_by_section() {
        let text = "[default]\nregion = eu-central-1\n[profile work]\nregion=us-west-2\n";
        assert_eq!(setting(text, "default", "region"), Some("eu-central-1"));
        assert_eq!(setting(text, "profile work", "region"), Some("us-west-2"));
        assert_eq!(setting(text, "work", "region"), None);
    }

    #[test]
    fn a_profile_is_read_by_its_name() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "[default]\naws_access_key_id = A\naws_secret_access_key = B\n\n[work]\n\
                    aws_access_key_id=C\n# no secret\n[sso] # comment\nsso_session = x\n";
        std::fs::write(&file, text).unwrap();
        let in_profile = |profile: &str| {
            AwsProfile::current(&|name| match name {
                "AWS_SHARED_CREDENTIALS_FILE" => Some(file.path().display().to_string()),
                "AWS_PROFILE" => Some(profile.to_owned()),
                _ => None,
            })
            .credentials()
        };
        let found = in_profile("default").unwrap().unwrap();
        assert_eq!((found.id.as_str(), found.secret.text()), ("A", "B"));
        assert!(in_profile("work").unwrap().is_none());
        assert!(in_profile("other").err().unwrap().to_string().contains("AWS_PROFILE"));
        assert!(in_profile("sso").err().unwrap().to_string().contains("sso_session"));
    }
}
