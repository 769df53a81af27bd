//! `strongroom env`: the variables that a shell needs to use a region.

use std::path::PathBuf;

use strongroom_control::is_account;
use strongroom_provisioner::directory::{ClusterDir, StoredSecret, clusters};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::cure::DeploymentMode;

use crate::api::RegionApi;
use crate::libraries::EmbeddedLibraries;
use crate::{control, gateway, libraries};

/// A KMS role that a program assumes with its platform's token.
pub struct KmsRoleSettings {
    /// The role's name.
    pub name: String,
    /// The file with the token. It need not exist yet.
    pub token_file: PathBuf,
    /// The KMS account's id, which the directory of a cluster of servers does not have.
    pub account: Option<String>,
    /// The same for its region.
    pub region: Option<String>,
}

/// Names and values. `warn` gets the reason for each group that is left out.
pub fn variables(
    cluster_dir: &ClusterDir,
    embedded: EmbeddedLibraries,
    warn: impl Fn(String),
) -> Result<Vec<(&'static str, String)>> {
    let has_cluster =
        clusters::all(cluster_dir)?.iter().any(|(folder, _)| folder.dir() == cluster_dir.dir());
    let text = |path: &std::path::Path| path.display().to_string();
    let mut variables = vec![
        ("STRONGROOM_DIR", text(cluster_dir.dir())),
        ("STRONGROOM_CONFIG", text(&cluster_dir.client_config())),
        ("STRONGROOM_PKCS11", text(&libraries::module(cluster_dir, embedded)?)),
    ];
    // Only `up` knows a user's password.
    if has_cluster && cluster_dir.deployment() == DeploymentMode::Up {
        let credentials = cluster_dir.credentials()?.ok_or_else(|| cluster_dir.no_region())?;
        let user = &credentials.crypto_user.user;
        // Programs would try it until the user is locked.
        match StoredSecret::password(cluster_dir, &cluster_dir.credentials_file(), user).check() {
            Ok(()) => variables.extend([
                ("CLOUDHSM_ROLE", "crypto-user".to_owned()),
                ("CLOUDHSM_PIN", credentials.pin.clone()),
            ]),
            Err(e) => warn(format!("CLOUDHSM_PIN is not set: {e}")),
        }
    }
    if let Ok(cluster) = clusters::default(cluster_dir) {
        variables.push(("HSM_CA_FILE", text(&cluster.customer_ca().certificate)));
        variables.push(("CLUSTER_ID", clusters::id(&cluster)?));
    }
    if let Some(api) = RegionApi::of(cluster_dir)? {
        // The keys stay usable while the region file is broken.
        match api.variables() {
            Ok(more) => variables.extend(more),
            Err(e) if has_cluster => warn(format!("no variables for AWS's tools: {e}")),
            Err(e) => return Err(e),
        }
    }
    match gateway::kms::variables(cluster_dir) {
        Ok(more) => {
            // An emulator takes over STS from the control plane.
            variables.retain(|(name, _)| more.iter().all(|(other, _)| other != name));
            variables.extend(more);
        }
        Err(e) => warn(format!("no variables for the KMS API: {e}")),
    }
    match gateway::kmip::variables(cluster_dir) {
        Ok(more) => variables.extend(more),
        Err(e) => warn(format!("no variables for KMIP: {e}")),
    }
    Ok(variables)
}

/// The variables with which AWS's SDKs assume a role at the KMS gateway, and no others.
///
/// They are not among [`variables`], because they take STS and the trusted CAs from all AWS clients of a shell.
pub fn kms_role_variables(
    cluster_dir: &ClusterDir,
    role: &KmsRoleSettings,
) -> Result<Vec<(&'static str, String)>> {
    role.check_syntax()?;
    let of_gateway = gateway::kms::variables(cluster_dir)?;
    let find = |wanted| of_gateway.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value);
    let (Some(address), Some(ca_file), Some(description)) =
        (find("STRONGROOM_KMS_TLS"), find("STRONGROOM_KMS_CA_FILE"), cluster_dir.find()?)
    else {
        bail!(
            "{} has no KMS gateway: run `strongroom up` without --no-kms, or for servers repeat `strongroom init` with --kms",
            cluster_dir.dir().display()
        );
    };
    let account = role.account.as_deref().or(description.account.as_deref());
    let account = account.unwrap_or(control::ACCOUNT);
    let region = match (&role.region, RegionApi::of(cluster_dir)?) {
        (Some(region), _) => region.clone(),
        (None, Some(api)) => api.access()?.region().to_owned(),
        (None, None) => control::REGION.to_owned(),
    };
    let token_file =
        std::path::absolute(&role.token_file).map_err(Error::file(&role.token_file))?;
    Ok(vec![
        ("AWS_ROLE_ARN", format!("arn:aws:iam::{account}:role/{}", role.name)),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token_file.display().to_string()),
        ("AWS_ENDPOINT_URL_KMS", format!("https://{address}")),
        // With only AWS_ENDPOINT_URL, the Go SDK sends the token to AWS.
        ("AWS_ENDPOINT_URL_STS", format!("https://{address}")),
        // JavaScript and Java read only the first, boto3 only the second.
        ("AWS_REGION", region.clone()),
        ("AWS_DEFAULT_REGION", region),
        // Java reads neither. JAVA_TOOL_OPTIONS would replace the trust store of every JVM in the shell.
        ("AWS_CA_BUNDLE", ca_file.clone()),
        ("NODE_EXTRA_CA_CERTS", ca_file.clone()),
    ])
}

impl KmsRoleSettings {
    fn check_syntax(&self) -> Result {
        let is_name = |text: &str, also: &str| {
            (1..=64).contains(&text.len())
                && text.chars().all(|it| it.is_ascii_alphanumeric() || also.contains(it))
        };
        if !is_name(&self.name, "+=,.@_-") {
            bail!(
                "invalid --kms-role {:?}: expected the role's name, of 1 to 64 letters, digits and +=,.@_-",
                self.name
            );
        }
        if let Some(id) = self.account.as_ref().filter(|id| !is_account(id)) {
            bail!("invalid --kms-account {id:?}: expected 12 digits");
        }
        if let Some(name) = self.region.as_ref().filter(|name| !is_name(name, "-")) {
            bail!("invalid --kms-region {name:?}: expected a name such as us-east-1");
        }
        Ok(())
    }
}
