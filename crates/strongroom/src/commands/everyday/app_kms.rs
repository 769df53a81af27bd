//! The KMS part of `strongroom app add`.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};

use strongroom_aws::http_client::HttpSettings;
use strongroom_aws::kms::{KmsError, activate_application};
use strongroom_files::{pem, text};
use strongroom_kms::{ListenerKind, NewAccessKey};
use strongroom_protocols::server::PORT_GATEWAY;
use strongroom_provisioner::directory::{ClusterDir, read_file};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_region::gateway::kms;
use strongroom_seal::write_atomically;
use zeroize::Zeroizing;

pub(super) const CREDENTIALS: &str = "aws-credentials";
const CA_FILE: &str = "kms-ca.crt";
/// After `kit rotate` there are two.
const CA_CERTIFICATES_MAX: usize = 16;

/// A cluster's KMS gateways.
pub(super) struct KmsGateways {
    /// Each one's `HOST:PORT`.
    addresses: Vec<String>,
    /// The `HOST:PORT` of them all, from `init --kms-name`.
    shared_name: Option<String>,
    ca_file: PathBuf,
}

impl KmsGateways {
    pub(super) fn of(dir: &ClusterDir) -> Result<Self> {
        let variables = kms::variables(dir)?;
        let find = |wanted| {
            variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.clone())
        };
        let (Some(first), Some(ca_file), Some(description)) =
            (find("STRONGROOM_KMS_TLS"), find("STRONGROOM_KMS_CA_FILE"), dir.find()?)
        else {
            bail!(
                "{} knows no KMS gateway: give --dir the directory of `up`, or an operator's directory of servers that got \
                 `init --kms`",
                dir.dir().display()
            );
        };
        if description.kms_emulator {
            bail!("this region's KMS emulator takes any access key: leave --kms out");
        }
        let servers =
            description.hsms.iter().filter(|it| !it.witness).filter_map(|it| it.location());
        let mut addresses = vec![first];
        addresses.extend(servers.map(|it| it.authority(PORT_GATEWAY)));
        addresses.dedup();
        let names =
            description.kms.iter().flat_map(|it| &it.names).filter(|it| !it.starts_with('*'));
        let port = addresses[0].rsplit(':').next().unwrap_or_default();
        let with_port = |name: &String| match name.parse::<Ipv6Addr>() {
            Ok(_) => format!("[{name}]:{port}"),
            Err(_) => format!("{name}:{port}"),
        };
        let shared_name = names.map(with_port).next();
        Ok(Self { addresses, shared_name, ca_file: ca_file.into() })
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}", self.shared_name.as_ref().unwrap_or(&self.addresses[0]))
    }

    /// Whether the application would depend on one of several servers.
    pub(super) fn lacks_shared_name(&self) -> bool {
        self.shared_name.is_none() && self.addresses.len() > 1
    }

    /// Has the first gateway that works make the key. Returns its ARN.
    pub(super) fn activate(&self, access: &NewAccessKey) -> Result<String> {
        let mut http = HttpSettings::new(&|name| std::env::var(name).ok()).map_err(Error::other)?;
        http.trust_only(&read_file(&self.ca_file, |it| {
            pem::certificates(it, CA_CERTIFICATES_MAX)
        })?);
        let mut failures = Vec::new();
        for address in self.addresses.iter().chain(&self.shared_name) {
            match activate_application(
                &http,
                &format!("https://{address}"),
                &access.id,
                access.secret.text(),
            ) {
                Ok(Ok(arn)) => return Ok(arn),
                Ok(Err(KmsError::Service { code, message }))
                    if message.starts_with("alias/") && code == "AlreadyExistsException" =>
                {
                    bail!(
                        "{message}. Delete that alias with `aws kms delete-alias`, or use another name"
                    )
                }
                Ok(Err(error)) => failures.push(format!("{address}: {error}")),
                Err(error) => failures.push(error.to_string()),
            }
        }
        Err(Error::Failed(failures.join("; ")))
    }

    /// Copies the CA, and returns the variables for AWS's SDKs.
    pub(super) fn configure(
        &self,
        out: &Path,
        key_arn: &str,
    ) -> Result<Vec<(&'static str, String)>> {
        let region = key_arn
            .split(':')
            .nth(3)
            .ok_or_else(|| usage!("the gateway has sent an invalid ARN"))?;
        write_atomically(
            &out.join(CA_FILE),
            &std::fs::read(&self.ca_file).map_err(Error::file(&self.ca_file))?,
        )?;
        let path = |name| out.join(name).to_string_lossy().into_owned();
        Ok(vec![
            ("AWS_ENDPOINT_URL_KMS", self.url()),
            ("AWS_SHARED_CREDENTIALS_FILE", path(CREDENTIALS)),
            // JavaScript and Java read only the first, boto3 only the second.
            ("AWS_REGION", region.to_owned()),
            ("AWS_DEFAULT_REGION", region.to_owned()),
            ("AWS_CA_BUNDLE", path(CA_FILE)),
            ("NODE_EXTRA_CA_CERTS", path(CA_FILE)),
        ])
    }
}

/// The directory's access key, which is made if there is none.
pub(super) fn access_key(out: &Path) -> Result<NewAccessKey> {
    let file = out.join(CREDENTIALS);
    if !file.exists() {
        let NewAccessKey { id, secret } =
            NewAccessKey::generate(ListenerKind::Kms).map_err(Error::other)?;
        let profile = format!(
            "[default]\naws_access_key_id = {id}\naws_secret_access_key = {}\n",
            secret.text()
        );
        write_atomically(&file, Zeroizing::new(profile).as_bytes())?;
    }
    let profile = read_file(&file, text::decode)?;
    let value = |name: &str| {
        let found =
            profile.lines().filter_map(|it| it.split_once('=')).find(|it| it.0.trim() == name);
        found
            .map(|it| it.1.trim().to_owned())
            .ok_or_else(|| Error::file(&file)(format!("it lacks {name}")))
    };
    Ok(NewAccessKey {
        id: value("aws_access_key_id")?,
        secret: value("aws_secret_access_key")?.into(),
    })
}
