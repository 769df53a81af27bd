//! A region's API as commands on its machine reach it, whether `up` or `strongroom control` started it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strongroom_aws::s3::ENV_CALLER;
use strongroom_cli::ControlPlane;
use strongroom_control::RegionAccess;
use strongroom_provisioner::directory::{ClusterDir, Region, read_json, write_json};
use strongroom_provisioner::{Error, Result, usage};

/// The variables that send AWS's tools to the API.
const ENDPOINTS: [&str; 5] = [
    "AWS_ENDPOINT_URL_CLOUDHSM_V2",
    "AWS_ENDPOINT_URL_CLOUDTRAIL",
    "AWS_ENDPOINT_URL_CLOUDWATCH",
    "AWS_ENDPOINT_URL_CLOUDWATCH_LOGS",
    "AWS_ENDPOINT_URL_STS",
];

/// `DIR/control/api.json`: how the control plane was last started.
#[derive(Serialize, Deserialize, PartialEq, Eq)]
pub struct RegionApi {
    /// Its address.
    pub listen: SocketAddr,
    /// Absolute. The file has it relative to the region's directory if it is inside, so that the directory can move.
    pub region_file: PathBuf,
    /// The console's URL, if it has started.
    pub console: Option<String>,
}

impl RegionApi {
    /// The API of a region's directory, or of the directory of one of its clusters.
    pub fn of(folder: &ClusterDir) -> Result<Option<Self>> {
        let region = folder.region();
        let saved = read_json(&file(&region))?
            .map(|api: Self| Self { region_file: region.dir().join(api.region_file), ..api });
        let of_up = region.find()?.and_then(|description| description.control);
        let of_up =
            of_up.map(|listen| Self { listen, region_file: region.region_file(), console: None });
        Ok(saved.or(of_up.filter(|api| api.region_file.exists())))
    }

    /// Writes the file that [`RegionApi::of`] reads.
    pub(crate) fn save(mut self, region: &Region) -> Result {
        if let Ok(inside) = self.region_file.strip_prefix(region.dir()) {
            self.region_file = inside.to_owned();
        }
        match read_json::<Self>(&file(region)) {
            Ok(Some(saved)) if saved == self => Ok(()),
            _ => write_json(&file(region), &self),
        }
    }

    /// Its URL.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.local_address())
    }

    /// Where this machine reaches it.
    pub(crate) fn local_address(&self) -> SocketAddr {
        let address = match self.listen.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            address => address,
        };
        SocketAddr::new(address, self.listen.port())
    }

    /// The region file's accounts and access keys.
    pub fn access(&self) -> Result<RegionAccess> {
        Ok(RegionAccess::read(&self.region_file)?)
    }

    /// The variables that AWS's tools need, for the first account.
    pub fn variables(&self) -> Result<Vec<(&'static str, String)>> {
        let access = self.access()?;
        let region = access.region();
        let mut variables = ENDPOINTS.map(|name| (name, self.endpoint())).to_vec();
        // The CLI's version 1 and boto3 read only the second.
        variables
            .extend(["AWS_REGION", "AWS_DEFAULT_REGION"].map(|name| (name, region.to_owned())));
        if let Some((id, secret)) = access.keys().next() {
            variables.push(("AWS_ACCESS_KEY_ID", id.to_owned()));
            variables.push(("AWS_SECRET_ACCESS_KEY", secret.to_owned()));
            variables.push((ENV_CALLER, format!("{id}@{region}")));
        }
        Ok(variables)
    }

    /// Runs `work` with a caller of the account that has this cluster.
    pub(crate) fn as_owner_of<T>(
        &self,
        cluster_id: &str,
        work: impl FnOnce(&dyn Fn(&str, Value) -> Result<Value>) -> Result<T>,
    ) -> Result<T> {
        let (access, endpoint) = (self.access()?, &self.endpoint());
        for (access_key_id, secret_access_key) in access.keys() {
            let control = ControlPlane {
                endpoint,
                region: access.region(),
                access_key_id,
                secret_access_key,
            };
            let call = |operation: &str, input: Value| {
                control.call(operation, &input).map_err(Error::Failed)
            };
            let filter = serde_json::json!({ "Filters": { "clusterIds": [cluster_id] } });
            if call("DescribeClusters", filter)?["Clusters"][0].is_object() {
                return work(&call);
            }
        }
        Err(usage!(
            "the region has no cluster {cluster_id}; `strongroom status` lists its clusters"
        ))
    }
}

fn file(region: &Region) -> PathBuf {
    region.control().join("api.json")
}
