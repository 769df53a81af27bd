//! The files that AWS's tools share: `~/.aws/config` and `~/.aws/credentials`.

use std::io;
use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::Environment;
use crate::credentials::Credentials;
use crate::sigv4::SecretAccessKey;

/// The region of AWS's tools if nothing names one.
pub const DEFAULT_REGION: &str = "us-east-1";

/// The first wins, as in version 0.3.0. botocore prefers the second.
pub(crate) const NAME_VARIABLES: [&str; 2] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"];
/// Ways to get credentials that we lack, and that win over any access key in AWS's tools.
const SSO_SETTINGS: [&str; 2] = ["sso_account_id", "sso_role_name"];
/// Those that win only over a key in the configuration file.
const PROGRAM_SETTINGS: [&str; 2] = ["credential_process", "login_session"];
/// Those that give no identity by themselves, but show that the machine's role is not meant.
const SSO_SESSION_SETTINGS: [&str; 2] = ["sso_session", "sso_start_url"];

/// The region that AWS's CLI would use: from the environment, else from the configuration file, else the default.
pub fn region(env: Environment<'_>) -> String {
    env("AWS_DEFAULT_REGION")
        .or_else(|| env("AWS_REGION"))
        .or_else(|| AwsProfile::current(env).setting("region"))
        .unwrap_or_else(|| DEFAULT_REGION.to_owned())
}

/// The paths of the credentials file and the configuration file.
pub fn shared_files(env: Environment<'_>) -> [Option<PathBuf>; 2] {
    [("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")].map(
        |(variable, in_home)| {
            env(variable)
                .map(PathBuf::from)
                .or_else(|| Some(PathBuf::from(env("HOME")?).join(in_home)))
        },
    )
}

/// One profile. Each question reads its files again, because other tools renew temporary keys in them.
#[derive(Clone)]
pub(crate) struct AwsProfile {
    /// The variable or setting that names the profile, and that name.
    chosen: Option<(&'static str, String)>,
    config_file: Option<PathBuf>,
    credentials_file: Option<PathBuf>,
}

impl AwsProfile {
    /// The profile that the environment selects.
    pub(crate) fn current(env: Environment<'_>) -> Self {
        let [credentials_file, config_file] = shared_files(env);
        let chosen = NAME_VARIABLES.into_iter().find_map(|it| Some((it, env(it)?)));
        Self { chosen, config_file, credentials_file }
    }

    /// A setting that is no secret.
    pub(crate) fn setting(&self, name: &str) -> Option<String> {
        self.sections()
            .find_map(|(text, section)| setting(&text, &section, name).map(str::to_owned))
    }

    /// The profile in the same files that a `source_profile` names.
    pub(crate) fn source_profile(&self, name: String) -> Self {
        Self { chosen: Some(("source_profile", name)), ..self.clone() }
    }

    /// A service's `endpoint_url` in the profile's `services` section.
    ///
    /// # Errors
    /// If that section is missing. Requests would go to a server that was not meant.
    pub(crate) fn service_endpoint(&self, service: &str) -> io::Result<Option<String>> {
        let Some(name) = self.setting("services") else { return Ok(None) };
        let section = format!("services {name}");
        let (text, _) =
            self.sections().find(|(text, _)| has_section(text, &section)).ok_or_else(|| {
                self.error(&format!(
                    "has `services = {name}`: add [{section}] to its file, or remove that line"
                ))
            })?;
        Ok(nested_setting(&text, &section, service, "endpoint_url").map(str::to_owned))
    }

    pub(crate) fn uses_fips_endpoint(&self, env: Environment<'_>) -> bool {
        let value = env("AWS_USE_FIPS_ENDPOINT").or_else(|| self.setting("use_fips_endpoint"));
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The profile's own access key. `None` if it has none, so that the next source is asked.
    ///
    /// # Errors
    /// If it is meant to give credentials and can't. The next source would be another identity.
    pub(crate) fn access_key(&self) -> io::Result<Option<Credentials>> {
        self.refuse_settings(&SSO_SETTINGS)?;
        let credentials_file = Self { config_file: None, ..self.clone() };
        if credentials_file.setting("aws_access_key_id").is_none() {
            self.refuse_settings(&PROGRAM_SETTINGS)?;
        }
        for (text, section) in self.sections() {
            let secret = |name| setting(&text, &section, name).map(SecretAccessKey::of);
            let Some(id) = setting(&text, &section, "aws_access_key_id") else { continue };
            let missing =
                || self.error("has aws_access_key_id: add aws_secret_access_key beside it");
            return Ok(Some(Credentials {
                id: id.to_owned(),
                secret: secret("aws_secret_access_key").ok_or_else(missing)?,
                token: secret("aws_session_token").or_else(|| secret("aws_security_token")),
            }));
        }
        self.refuse_settings(&SSO_SESSION_SETTINGS).map(|()| None)
    }

    /// Fails if the profile has one of these unsupported settings.
    pub(crate) fn refuse_settings(&self, names: &[&str]) -> io::Result<()> {
        let Some(name) = names.iter().find(|name| self.setting(name).is_some()) else {
            return Ok(());
        };
        Err(self.error(&format!(
            "uses {name}, which Strongroom does not support: use a profile with only an access key, as \
             `aws configure export-credentials` prints it"
        )))
    }

    /// Fails if a variable or setting names a profile that no file has.
    pub(crate) fn check_exists(&self) -> io::Result<()> {
        let Some((chosen_by, name)) = &self.chosen else { return Ok(()) };
        if self.sections().any(|(text, section)| has_section(&text, &section)) {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{chosen_by} is `{name}`, but no readable file in ~/.aws has it"
        )))
    }

    pub(crate) fn error(&self, problem: &str) -> io::Error {
        io::Error::other(format!("AWS profile `{}` {problem}", self.name()))
    }

    /// Why a file exists but is passed over.
    pub(crate) fn unreadable_file(&self) -> Option<String> {
        let files = self.credentials_file.iter().chain(&self.config_file);
        files.filter(|file| file.is_file()).find_map(|file| {
            let error = strongroom_files::read(file, strongroom_files::text::decode).err()?;
            Some(format!("cannot read {}: {error}", file.display()))
        })
    }

    pub(crate) fn name(&self) -> &str {
        self.chosen.as_ref().map_or("default", |(_, name)| name)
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
fn title(line: &str) -> Option<String> {
    let title = line.trim().strip_prefix('[')?.split_once(']')?.0.trim();
    Some(match title.split_once([' ', '\t']) {
        Some((kind @ ("profile" | "services"), name)) => {
            format!("{kind} {}", name.trim().trim_matches(['"', '\'']))
        }
        _ => title.to_owned(),
    })
}

/// A value in a section of an INI file. A nested one, as below `s3 =`, is found by its own name. An empty one is unset.
pub fn setting<'a>(text: &'a str, section: &str, name: &str) -> Option<&'a str> {
    value_of(entries(text, section), name)
}

/// A value among the indented lines below `parent =`.
pub fn nested_setting<'a>(
    text: &'a str,
    section: &str,
    parent: &str,
    name: &str,
) -> Option<&'a str> {
    let indent = |key: &str| key.len() - key.trim_start().len();
    let mut entries = entries(text, section);
    let (parent, _) = entries.find(|(key, _)| key.trim().eq_ignore_ascii_case(parent))?;
    value_of(entries.take_while(|(key, _)| indent(key) > indent(parent)), name)
}

fn has_section(text: &str, section: &str) -> bool {
    text.lines().filter_map(title).any(|it| it == section)
}

/// A section's names and values, with their blanks.
fn entries<'a>(text: &'a str, section: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let mut inside = false;
    text.lines().filter_map(move |line| {
        if let Some(title) = title(line) {
            inside = title == section;
            return None;
        }
        line.split_once(['=', ':']).filter(|_| inside && !line.trim_start().starts_with(['#', ';']))
    })
}

fn value_of<'a>(
    mut entries: impl Iterator<Item = (&'a str, &'a str)>,
    name: &str,
) -> Option<&'a str> {
    let (_, value) = entries.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim()).filter(|value| !value.is_empty())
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
}
