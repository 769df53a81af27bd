//! What an appliance gets from its owner in place of a server's options.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_files::{hex, pem};
use strongroom_seal_providers::tpm::sha256;
use zeroize::{Zeroize, ZeroizeOnDrop};

use super::server_settings::{self, ADVERTISE, SERVER_SETTINGS, SettingValues};

/// The most certificates in [`ApplianceSettings::ca_certificates`]. A system's whole bundle fits.
pub const CA_CERTIFICATES_MAX: usize = 200;
const TIME_SERVERS_MAX: usize = 8;
/// That of a DNS name.
const NAME_BYTES_MAX: usize = 253;

/// An appliance's counterpart of a server's options. It names no path, variable or seal. Empty text means the default.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplianceSettings {
    /// `s3://BUCKET/PREFIX`, for backups and audit logs.
    pub backup_to: String,
    /// The bucket's only credentials.
    pub access_key: AwsAccessKey,
    /// The bucket's region.
    pub region: String,
    /// The URL of a server other than AWS's.
    pub endpoint: String,
    /// The CAs of that server in place of the image's, PEM.
    pub ca_certificates: String,
    /// Names or addresses for SNTP.
    pub time_servers: Vec<String>,
    /// Its availability zone.
    pub zone: String,
    /// The other settings. Version 0.5.0 sends none, and the appliance then keeps those that it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<SettingValues>,
}

impl ApplianceSettings {
    /// Checks all that needs no S3 client.
    ///
    /// # Errors
    /// The cause and the cure, without any secret.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_word = |text: &str| {
            text.len() <= NAME_BYTES_MAX && text.bytes().all(|it| it.is_ascii_graphic())
        };
        let is_host = |name: &String| {
            let is_allowed = |it: char| it.is_ascii_alphanumeric() || ".-:".contains(it);
            is_word(name) && !name.is_empty() && name.chars().all(is_allowed)
        };
        let (cas, key) = (self.ca_certificates.as_bytes(), &self.access_key);
        Err(if !self.backup_to.starts_with("s3://") {
            "an appliance's backups would be lost with its machine: add --backup-to s3://BUCKET/PREFIX"
        } else if key.id.is_empty() || key.secret.is_empty() {
            "an appliance needs an access key for its bucket: add --aws-credentials-file"
        } else if !is_word(&self.endpoint) || self.endpoint.contains('@') {
            "--s3-endpoint must be a URL without a user or password, as in https://s3.example"
        } else if !is_word(&self.region) || !is_word(&self.zone) {
            "--s3-region and --zone must be short names without spaces"
        } else if !cas.is_empty() && pem::certificates(cas, CA_CERTIFICATES_MAX).is_err() {
            "--s3-ca-file must have 1 to 200 certificates"
        } else if self.time_servers.len() > TIME_SERVERS_MAX
            || !self.time_servers.iter().all(is_host)
        {
            "--time-server must be a DNS name or an IP address, and be given at most 8 times"
        } else {
            return self.server.as_ref().map_or(Ok(()), server_settings::check);
        })
    }

    /// The settings that members usually share, by the names of their options. It has no secret.
    pub fn summary(&self) -> BTreeMap<String, String> {
        let cas = match self.ca_certificates.as_bytes() {
            [] => String::new(),
            bytes => format!("SHA-256 {}…", hex(&sha256(bytes)[..8])),
        };
        let values = [
            ("--backup-to", self.backup_to.clone()),
            ("--aws-credentials-file", self.access_key.id.clone()),
            ("--s3-region", self.region.clone()),
            ("--s3-endpoint", self.endpoint.clone()),
            ("--s3-ca-file", cas),
            ("--time-server", self.time_servers.join(" ")),
        ];
        let shared = SERVER_SETTINGS.iter().filter(|it| it.name != ADVERTISE).map(|it| {
            let value = self.server.as_ref().and_then(|values| values.get(it.name));
            (format!("--{}", it.name), value.cloned().unwrap_or_default())
        });
        values.into_iter().map(|(option, value)| (option.to_owned(), value)).chain(shared).collect()
    }

    /// The value that stands for one of AWS's variables. With an access key, S3's client asks no metadata service.
    pub fn aws_variable(&self, name: &str) -> Option<String> {
        let value = match name {
            "AWS_ACCESS_KEY_ID" => &self.access_key.id,
            "AWS_SECRET_ACCESS_KEY" => &self.access_key.secret,
            "AWS_REGION" => &self.region,
            "AWS_ENDPOINT_URL_S3" => &self.endpoint,
            _ => {
                let mut variables = server_settings::variables(self.server.as_ref()?);
                return variables.find(|it| it.0 == name).map(|it| it.1.to_owned());
            }
        };
        (!value.is_empty()).then(|| value.clone())
    }
}

/// An access key that does not expire.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct AwsAccessKey {
    /// `AKIA…`.
    pub id: String,
    /// Only the owner may read it back.
    pub secret: String,
}

impl AwsAccessKey {
    /// Reads one profile of AWS's credentials file, or the same names as variables.
    ///
    /// # Errors
    /// The cause and the cure, which never quote the text.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let mut key = Self::default();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let field = match &*name.trim().trim_start_matches("export ").to_ascii_lowercase() {
                "aws_access_key_id" => &mut key.id,
                "aws_secret_access_key" => &mut key.secret,
                "aws_session_token" | "aws_security_token" => {
                    return Err("these credentials are temporary: give a key that does not expire");
                }
                _ => continue,
            };
            if !field.is_empty() {
                return Err(
                    "it has several access keys: give a file with only the appliances' key",
                );
            }
            field.push_str(value.trim().trim_matches(['"', '\'']));
        }
        if key.id.is_empty() || key.secret.is_empty() {
            return Err(
                "expected the lines `aws_access_key_id = …` and `aws_secret_access_key = …`",
            );
        }
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROFILE: &str = "[default]\r\naws_access_key_id = id\r\naws_secret_access_key=a=\r\n";

    #[test]
    fn appliance_takes_exactly_one_lasting_access_key() {
        let variables = "export AWS_ACCESS_KEY_ID=id\nexport AWS_SECRET_ACCESS_KEY='a='\n";
        for text in [PROFILE, variables] {
            let key = AwsAccessKey::parse(text).unwrap();
            assert_eq!((&*key.id, &*key.secret), ("id", "a="));
        }
        for text in ["", &PROFILE.repeat(2), &format!("{PROFILE}aws_session_token = t")] {
            assert!(AwsAccessKey::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn appliance_settings_refuse_paths_and_injected_lines() {
        let good = ApplianceSettings {
            backup_to: "s3://bucket".into(),
            access_key: AwsAccessKey::parse(PROFILE).unwrap(),
            ..ApplianceSettings::default()
        };
        assert_eq!(good.check(), Ok(()));
        let changes: [fn(&mut ApplianceSettings); 5] = [
            |it| it.backup_to = "/data".into(),
            |it| it.access_key = AwsAccessKey::default(),
            |it| it.endpoint = "https://user:password@s3.example".into(),
            |it| it.ca_certificates = "/etc/ca.pem".into(),
            |it| it.time_servers = vec!["a\nb".into()],
        ];
        for change in changes {
            let mut settings = good.clone();
            change(&mut settings);
            assert!(settings.check().is_err());
        }
    }
}
