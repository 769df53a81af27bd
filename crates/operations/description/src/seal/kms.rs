//! The setting of seal `kms`.

use std::str::FromStr;

use strongroom_uri::parse_endpoint;

use super::{absolute_path, parameters};

/// The value of `credentials` that ignores all access keys.
const ROLE: &str = "role";

/// `kms:KEY,region=…,endpoint=…,ca=…,credentials=…`. Each parameter overrides AWS's variables, which may be meant for S3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsSetting {
    pub(super) text: String,
    /// The key's ARN, id or alias.
    pub key_id: String,
    region: Option<String>,
    endpoint: Option<String>,
    ca: Option<String>,
    credentials: Option<String>,
}

impl FromStr for KmsSetting {
    type Err = String;

    /// Parses what follows `kms:`.
    fn from_str(text: &str) -> Result<Self, String> {
        let (key_id, rest) = text.split_once(',').unwrap_or((text, ""));
        if key_id.is_empty()
            || !key_id.bytes().all(|it| it.is_ascii_alphanumeric() || b":/_-".contains(&it))
        {
            return Err("write kms:KEY with the key's ARN, id or alias/NAME, and a comma before each parameter".into());
        }
        let [region, endpoint, ca, credentials] =
            parameters(rest, ["region", "endpoint", "ca", "credentials"])?;
        endpoint.map(parse_endpoint).transpose()?;
        for file in ca.into_iter().chain(credentials.filter(|it| *it != ROLE)) {
            absolute_path(file)?;
        }
        let region = region.or_else(|| key_id.strip_prefix("arn:")?.split(':').nth(2));
        let [region, endpoint, ca, credentials] =
            [region, endpoint, ca, credentials].map(|it| it.map(str::to_owned));
        Ok(Self {
            text: format!("kms:{text}"),
            key_id: key_id.to_owned(),
            region,
            endpoint,
            ca,
            credentials,
        })
    }
}

impl KmsSetting {
    /// The file that `credentials` names, if any.
    pub fn credentials_file(&self) -> Option<&String> {
        self.credentials.as_ref().filter(|it| *it != ROLE)
    }

    /// The value that stands for one of AWS's variables. `env` has those of the process.
    pub fn variable(&self, name: &str, env: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        let (has_credentials, file) = (self.credentials.is_some(), self.credentials_file());
        let own = match name {
            "AWS_REGION" | "AWS_DEFAULT_REGION" => &self.region,
            "AWS_ENDPOINT_URL_KMS" => &self.endpoint,
            "AWS_CA_BUNDLE" => &self.ca,
            "AWS_SHARED_CREDENTIALS_FILE" if has_credentials => return file.cloned(),
            // A profile that is named must have a key, so no role is tried in its place.
            "AWS_PROFILE" if has_credentials => return file.map(|_| "default".to_owned()),
            "AWS_ACCESS_KEY_ID" | "AWS_CONFIG_FILE" | "AWS_DEFAULT_PROFILE" | "HOME"
                if has_credentials =>
            {
                return None;
            }
            "AWS_WEB_IDENTITY_TOKEN_FILE" if file.is_some() => return None,
            _ => &None,
        };
        own.clone().or_else(|| env(name))
    }
}
