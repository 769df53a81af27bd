//! What `up` fixes when it makes a region: its name, its account, and whether its KMS API is an emulator. Also the
//! emulator's seed file.

use std::path::PathBuf;

use strongroom_control::{RegionAccess, is_account, is_region};
use strongroom_description::ClusterDescription;
use strongroom_files::text;
use strongroom_kms::Seed;
use strongroom_provisioner::directory::{Region, read_file};
use strongroom_provisioner::{Error, Progress, Result, bail};

use crate::control::{ACCOUNT, REGION};
use crate::gateway;

/// An emulator's defaults are LocalStack's, so that ARNs in existing tests stay right.
const EMULATOR_REGION: &str = "us-east-1";
const EMULATOR_ACCOUNT: &str = "000000000000";

/// The settings that can't change once a region exists. What is not set stays as it is.
pub struct RegionIdentity {
    /// The region's name.
    pub name: Option<String>,
    /// The account's id.
    pub account: Option<String>,
    /// Make the KMS API an emulator.
    pub kms_emulator: bool,
}

impl RegionIdentity {
    /// Refuses a name or an id that the control plane would refuse.
    pub(crate) fn check_syntax(&self) -> Result {
        if let Some(name) = self.name.as_ref().filter(|name| !is_region(name)) {
            bail!("invalid --region {name:?}: expected a name such as us-east-1");
        }
        if let Some(id) = self.account.as_ref().filter(|id| !is_account(id)) {
            bail!("invalid --account {id:?}: expected 12 digits");
        }
        Ok(())
    }

    /// A new region's description with these settings. An operator's region file has its own name.
    pub(crate) fn applied(&self, region: &Region, new: ClusterDescription) -> ClusterDescription {
        let default = |value: &str| self.kms_emulator.then(|| value.to_owned());
        let default_name = default(EMULATOR_REGION).filter(|_| !region.region_file().exists());
        ClusterDescription {
            region_name: self.name.clone().or(default_name),
            account: self.account.clone().or(default(EMULATOR_ACCOUNT)),
            kms_emulator: self.kms_emulator,
            ..new
        }
    }

    /// Refuses settings that differ from the region's.
    pub(crate) fn check(&self, region: &Region, description: &ClusterDescription) -> Result {
        let dir = region.dir().display();
        if self.kms_emulator && !description.kms_emulator {
            bail!(
                "the region in {dir} exists and is no KMS emulator: --kms-emulator needs a new region, so choose another --dir"
            );
        }
        let account = description.account.as_deref().unwrap_or(ACCOUNT);
        for (option, wanted, is) in [
            ("--region", &self.name, &*name(region, description)),
            ("--account", &self.account, account),
        ] {
            if let Some(wanted) = wanted.as_ref().filter(|wanted| *wanted != is) {
                bail!(
                    "the region in {dir} has {option} {is}, which cannot be changed to {wanted}: create another region with --dir"
                );
            }
        }
        Ok(())
    }
}

/// The region's name. The region file decides, once it exists.
fn name(region: &Region, description: &ClusterDescription) -> String {
    match RegionAccess::read(&region.region_file()) {
        Ok(access) => access.region().to_owned(),
        Err(_) => description.region_name.as_deref().unwrap_or(REGION).to_owned(),
    }
}

/// A seed file that has been read.
pub(crate) struct SeedFile {
    path: PathBuf,
    seed: Seed,
}

impl SeedFile {
    pub(crate) fn read(path: PathBuf) -> Result<Self> {
        let seed = Seed::parse(&read_file(&path, text::decode)?).map_err(Error::file(&path))?;
        Ok(Self { path, seed })
    }

    /// Adds what the region's KMS account lacks.
    pub(crate) fn apply(&self, region: &Region, progress: &Progress) -> Result {
        let added = self.seed.apply(&gateway::kms::log_in(region)?);
        let [keys, aliases] = added.map_err(Error::file(&self.path))?;
        let path = self.path.display();
        progress.step(format_args!("{path} read; new KMS keys: {keys}, new aliases: {aliases}"));
        Ok(())
    }
}

/// The lines that point a shell at the region's emulator; none if it has none that runs.
pub(crate) fn next_steps(region: &Region, description: &ClusterDescription) -> Option<String> {
    let (address, _) =
        gateway::kms::status(region).filter(|(_, runs)| *runs && description.kms_emulator)?;
    let name = name(region, description);
    Some(format!(
        "\nThe KMS API is an emulator for tests: it takes any credentials, in any region.\n  \
         export AWS_ENDPOINT_URL_KMS=http://{address} AWS_ENDPOINT_URL_STS=http://{address}\n  \
         export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_REGION={name} AWS_DEFAULT_REGION={name}"
    ))
}
