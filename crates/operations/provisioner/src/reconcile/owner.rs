//! The steps of the reconcile loop that a cluster's owner signs. They differ by where the owner's key is.

use super::{client_config, servers, users};
use crate::admin::AdminClient;
use crate::directory::{ClusterDescription, ClusterDir, HsmDescription, read_file};
use crate::kit::RecoveryKit;
use crate::{Progress, Result, certificates};

/// Signs for one cluster.
pub(super) trait ClusterOwner {
    /// Whether this HSM's request for a cluster's first certificate may be signed.
    fn accepts_founder(&self, hsm: &HsmDescription) -> bool;

    /// Certifies a new cluster's first key.
    fn initialise(&self, founder: &mut AdminClient, progress: &Progress) -> Result;

    /// Gets the cluster's newest key signed, and writes what clients need.
    fn configure_clients(
        &self,
        description: &mut ClusterDescription,
        progress: &Progress,
    ) -> Result;
}

/// The owner of this cluster. Only a cluster of servers has a `kit`, and only some commands open it.
pub(super) fn of<'a>(
    cluster_dir: &'a ClusterDir,
    description: &ClusterDescription,
    kit: Option<&'a RecoveryKit>,
) -> Box<dyn ClusterOwner + 'a> {
    match description.has_servers() {
        true => Box::new(KitOwner { cluster_dir, kit }),
        false => Box::new(DirectoryOwner(cluster_dir)),
    }
}

/// customerCA's key is a file in the cluster's directory.
struct DirectoryOwner<'a>(&'a ClusterDir);

impl ClusterOwner for DirectoryOwner<'_> {
    fn accepts_founder(&self, _: &HsmDescription) -> bool {
        true
    }

    fn initialise(&self, founder: &mut AdminClient, progress: &Progress) -> Result {
        let files = self.0.customer_ca();
        certificates::create_customer_ca(&files)?;
        progress.step("customerCA created: the CA of the region's owner");
        let certificate = certificates::sign_cluster(&files, &founder.cluster_request()?)?;
        progress.step("the cluster's certificate request signed with customerCA");
        let anchor = read_file(&files.certificate, strongroom_files::pem::strict_certificates)?;
        founder.initialize(certificate, anchor)?;
        progress.step("cluster initialised: it belongs to customerCA");
        Ok(())
    }

    fn configure_clients(
        &self,
        description: &mut ClusterDescription,
        progress: &Progress,
    ) -> Result {
        client_config::complete(self.0, description, progress)?;
        // Before the users: this program's own client is pinned too.
        client_config::renew(self.0, description, progress)?;
        users::create_first(self.0, progress)?;
        client_config::renew(self.0, description, progress)
    }
}

/// customerCA's key is in the recovery kit.
struct KitOwner<'a> {
    cluster_dir: &'a ClusterDir,
    kit: Option<&'a RecoveryKit>,
}

impl ClusterOwner for KitOwner<'_> {
    /// Only the first server. Otherwise a server could have any key signed, by claiming to have no owner.
    fn accepts_founder(&self, hsm: &HsmDescription) -> bool {
        !hsm.joins
    }

    fn initialise(&self, founder: &mut AdminClient, progress: &Progress) -> Result {
        servers::initialise(self.kit, founder, progress)
    }

    /// It creates no users: their passwords are the owner's to choose.
    fn configure_clients(
        &self,
        description: &mut ClusterDescription,
        progress: &Progress,
    ) -> Result {
        servers::complete(self.cluster_dir, description, self.kit, progress)
    }
}
