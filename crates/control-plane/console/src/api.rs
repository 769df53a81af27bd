//! The region's API, as the console calls it. The API decides what a viewer may see and change.

use std::net::IpAddr;

use serde_json::Value;
use strongroom_aws::error::ApiError;

/// The control plane's operations.
pub trait Api: Send + Sync {
    /// Runs an operation as if the viewer's access key had signed it. Input and output are AWS's JSON.
    ///
    /// # Errors
    /// The API's refusal.
    fn call(
        &self,
        viewer: &SignedInUser,
        from: IpAddr,
        service: Service,
        operation: &str,
        input: &Value,
    ) -> Result<Value, ApiError>;

    /// The choices that forms offer to this viewer.
    fn catalogue(&self, viewer: &SignedInUser) -> AccountResources;
}

/// The service that has an operation.
#[derive(Clone, Copy, Debug)]
pub enum Service {
    /// Clusters, HSMs and backups.
    CloudHsm,
    /// Events.
    CloudTrail,
    /// The HSMs' management records.
    Logs,
}

/// The access key that a person has signed in with.
#[derive(Clone, Debug, Default)]
pub struct SignedInUser {
    /// The key's id.
    pub access_key: String,
    /// Its user's name.
    pub user: String,
    /// Its account.
    pub account: String,
    /// Its region.
    pub region: String,
    /// Whether pages enable their buttons. The API checks the policy itself.
    pub may_change: bool,
}

/// The region file's choices for one account.
#[derive(Debug, Default)]
pub struct AccountResources {
    /// The account's subnets.
    pub subnets: Vec<Subnet>,
    /// Each HSM type and mode that a new cluster can have. The first is the default.
    pub kinds: Vec<(String, &'static str)>,
    /// Whether the region makes backups.
    pub makes_backups: bool,
    /// The regions that backups can be copied to.
    pub other_regions: Vec<String>,
}

/// A subnet for HSMs.
#[derive(Debug)]
pub struct Subnet {
    /// `subnet-…`
    pub id: String,
    /// `vpc-…`
    pub vpc_id: String,
    /// Its availability zone.
    pub zone: String,
}
