//! The steps of the reconcile loop that a region's owner signs. customerCA's key is a file in its directory.

use strongroom_description::ClusterDescription;

use super::{client_config, users};
use crate::admin::AdminClient;
use crate::directory::{ClusterDir, read_file};
use crate::{Progress, Result, certificates};

/// Certifies a new cluster's first key.
pub(super) fn initialise(
    cluster_dir: &ClusterDir,
    founder: &mut AdminClient,
    progress: &Progress,
) -> Result {
    let files = cluster_dir.customer_ca();
    certificates::create_customer_ca(&files)?;
    progress.step("customerCA created: the CA of the region's owner");
    let certificate = certificates::sign_cluster(&files, &founder.cluster_request()?)?;
    progress.step("the cluster's certificate request signed with customerCA");
    let anchor = read_file(&files.certificate, strongroom_files::pem::strict_certificates)?;
    founder.initialize(certificate, anchor)?;
    progress.step("cluster initialised: it belongs to customerCA");
    Ok(())
}

/// Gets the cluster's newest key signed, and writes what clients need.
pub(super) fn configure_clients(
    cluster_dir: &ClusterDir,
    description: &ClusterDescription,
    progress: &Progress,
) -> Result {
    client_config::complete(cluster_dir, description, progress)?;
    // Before the users: this program's own client is pinned too.
    client_config::renew(cluster_dir, description, progress)?;
    users::create_first(cluster_dir, progress)?;
    client_config::renew(cluster_dir, description, progress)
}
