//! The files that AWS's tools share: `~/.aws/config` and `~/.aws/credentials`.

use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::Environment;
use crate::credentials::Credentials;
use crate::sigv4::SecretAccessKey;

/// The region of AWS's tools if nothing names one.
pub const DEFAULT_REGION: &str = "us-east-1";

/// The region that AWS's CLI would use: from the environment, else from the configuration file, else the default.
pub fn region(env: Environment<'_>) -> String {
    let in_file = || {
        let (text, profile) = (read(env, "AWS_CONFIG_FILE", ".aws/config")?, profile_name(env));
        let region = setting(&text, &profile, "region")
            .or_else(|| setting(&text, &format!("profile {profile}"), "region"));
        region.map(str::to_owned)
    };
    env("AWS_DEFAULT_REGION")
        .or_else(|| env("AWS_REGION"))
        .or_else(in_file)
        .unwrap_or_else(|| DEFAULT_REGION.to_owned())
}

/// The current profile's access key in the credentials file.
pub(crate) fn credentials(env: Environment<'_>) -> Option<Credentials> {
    let text = read(env, "AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")?;
    let value = |name| setting(&text, &profile_name(env), name);
    Some(Credentials {
        id: value("aws_access_key_id")?.to_owned(),
        secret: SecretAccessKey::of(value("aws_secret_access_key")?),
        token: value("aws_session_token").map(SecretAccessKey::of),
    })
}

fn profile_name(env: Environment<'_>) -> String {
    env("AWS_PROFILE").unwrap_or_else(|| "default".to_owned())
}

/// Reads the file that `variable` names, else the one in the home directory.
fn read(env: Environment<'_>, variable: &str, in_home: &str) -> Option<Zeroizing<String>> {
    let path = env(variable).map(PathBuf::from);
    let path = path.or_else(|| Some(PathBuf::from(env("HOME")?).join(in_home)))?;
    strongroom_files::read(&path, strongroom_files::text::decode).ok()
}

/// A value in a section of an INI file.
fn setting<'a>(text: &'a str, section: &str, name: &str) -> Option<&'a str> {
    let mut inside = false;
    for line in text.lines().map(str::trim) {
        if let Some(title) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            inside = title.trim() == section;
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
                    aws_access_key_id=C\n# no secret\n";
        std::fs::write(&file, text).unwrap();
        let in_profile = |profile: &str| {
            credentials(&|name| match name {
                "AWS_SHARED_CREDENTIALS_FILE" => Some(file.path().display().to_string()),
                "AWS_PROFILE" => Some(profile.to_owned()),
                _ => None,
            })
        };
        let found = in_profile("default").unwrap();
        assert_eq!((found.id.as_str(), found.secret.text()), ("A", "B"));
        assert!(in_profile("work").is_none());
        assert!(in_profile("other").is_none());
    }
}
