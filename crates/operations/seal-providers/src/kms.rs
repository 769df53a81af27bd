//! Seal `kms`: a symmetric key in a service with AWS's KMS API encrypts the seal's key.

use std::cell::OnceCell;
use std::path::PathBuf;
use std::str::FromStr;

use strongroom_aws::http_client::parse_endpoint;
use strongroom_aws::kms::KmsClient;
use strongroom_aws::{Environment, env_var};
use strongroom_crypto::SecretBytes;
use strongroom_hsm::{is_in_container, secret_on_disk};

use super::helper::KeyWrapper;
use super::{absolute_path, failed, parameters};

/// The value of `credentials` that ignores all access keys.
const ROLE: &str = "role";

/// `kms:KEY,region=…,endpoint=…,ca=…,credentials=…`. Each parameter overrides AWS's variables, which may be meant for S3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsSetting {
    pub(crate) text: String,
    key_id: String,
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
    pub(crate) fn connect<'a>(&'a self, cluster_id: &'a str) -> Result<impl KeyWrapper, String> {
        if let Some(file) = self.credentials_file() {
            std::fs::File::open(file).map_err(failed(file))?;
        }
        let client =
            KmsClient::new(&|name| self.variable(name, &env_var)).map_err(|e| e.to_string())?;
        Ok(KmsWrapper { setting: self, client, cluster_id, key_arn: OnceCell::new() })
    }

    fn credentials_file(&self) -> Option<&String> {
        self.credentials.as_ref().filter(|it| *it != ROLE)
    }

    fn variable(&self, name: &str, env: Environment<'_>) -> Option<String> {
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

struct KmsWrapper<'a> {
    setting: &'a KmsSetting,
    client: KmsClient,
    cluster_id: &'a str,
    /// An alias may lead to another key by now.
    key_arn: OnceCell<String>,
}

impl KeyWrapper for KmsWrapper<'_> {
    fn wrap(&self, key: &SecretBytes) -> Result<Vec<u8>, String> {
        self.client
            .encrypt(&self.setting.key_id, key.as_bytes(), self.cluster_id)
            .map_err(|e| e.to_string())
    }

    fn unwrap(&self, wrapped: &[u8]) -> Result<SecretBytes, String> {
        let (key, arn) = self.client.decrypt(wrapped).map_err(|e| e.to_string())?;
        self.key_arn.get_or_init(|| arn);
        Ok(SecretBytes::copied(&key))
    }

    fn key_name(&self) -> String {
        self.key_arn.get().cloned().unwrap_or_default()
    }

    fn weakness(&self) -> Option<String> {
        let id = self.client.long_term_key_id()?;
        let variable = |name: &str| self.setting.variable(name, &env_var);
        let place = if variable("AWS_ACCESS_KEY_ID").is_some() {
            // A container's variables are not on its volume.
            (!is_in_container()).then(|| "is in its service's variables".to_owned())
        } else {
            files_with_key(id, &variable).find_map(|file| secret_on_disk(&file))
        };
        place.map(|place| format!("uses the access key {id}, which {place}"))
    }
}

/// Those of AWS's two shared files that have this access key.
fn files_with_key(id: &str, env: Environment<'_>) -> impl Iterator<Item = PathBuf> {
    strongroom_aws::profile::shared_files(env).into_iter().flatten().filter(move |file| {
        strongroom_files::read(file, strongroom_files::text::decode)
            .is_ok_and(|text| text.contains(id))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_win_over_variables_meant_for_s3() {
        let setting: KmsSetting = "alias/a,region=eu-west-2,credentials=role".parse().unwrap();
        let env = |name: &str| setting.variable(name, &|_| Some("for-s3".to_owned()));
        assert_eq!(strongroom_aws::profile::region(&env), "eu-west-2");
        assert_eq!(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"].map(env), [None, None]);
    }

    #[test]
    fn access_key_in_the_config_file_is_found() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "[default]\naws_access_key_id = STORED\n").unwrap();
        let env =
            |name: &str| (name == "AWS_CONFIG_FILE").then(|| file.path().display().to_string());
        assert_eq!(["STORED", "OTHER"].map(|id| files_with_key(id, &env).count()), [1, 0]);
    }
}
