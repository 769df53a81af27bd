//! Seal `kms`: a symmetric key in a service with AWS's KMS API encrypts the seal's key.

use std::cell::OnceCell;
use std::path::PathBuf;

use strongroom_aws::kms::KmsClient;
use strongroom_aws::{Environment, env_var};
use strongroom_crypto::SecretBytes;
use strongroom_description::seal::KmsSetting;
use strongroom_hsm::{is_in_container, secret_on_disk};

use super::failed;
use super::helper::KeyWrapper;

pub(crate) fn connect<'a>(
    setting: &'a KmsSetting,
    cluster_id: &'a str,
) -> Result<impl KeyWrapper, String> {
    if let Some(file) = setting.credentials_file() {
        std::fs::File::open(file).map_err(failed(file))?;
    }
    let client =
        KmsClient::new(&|name| setting.variable(name, &env_var)).map_err(|e| e.to_string())?;
    Ok(KmsWrapper { setting, client, cluster_id, key_arn: OnceCell::new() })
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
