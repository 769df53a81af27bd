//! Opens a member's node on its folder's store.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_cluster::disk::StoreDisk;
use strongroom_cluster::{Node, NodeOptions, Transport};
use strongroom_store::{DataDirectory, Store};

use crate::Error;
use crate::data_dir::membership::Membership;
use crate::hsm::Hsm;
use crate::net::peers::NoTransport;

impl Hsm {
    /// Opens the folder's store, checks all of it, and starts the node. The cluster's first HSM makes itself its only
    /// voter if the log has no members yet; another one waits for a leader. With a fence, which is higher than the disk's,
    /// it is a cluster of its own from then on: after a recovery.
    ///
    /// # Errors
    /// If the store or the log does not open.
    pub(super) fn open_node(
        &self,
        folder: DataDirectory,
        membership: &Membership,
        fence: Option<u64>,
        options: NodeOptions,
    ) -> Result<Arc<Node>, Error> {
        let (me, secrets) = (self.peer(), &self.secrets);
        let (store, state, blobs) = Store::open(folder, Arc::clone(secrets))?;
        if membership.took_part() && store.log_state().last.is_none() && store.applied().0.is_none()
        {
            // Under its old number it would vote after forgetting its promises.
            return Err(Error::Store(strongroom_store::Error::Tampered {
                table: "database",
                id: "store.db".to_owned(),
                reason: "the database is empty, although this HSM has run as a member before",
            }));
        }
        let mut disk = StoreDisk::new(store, blobs);
        if membership.is_founder() {
            Node::bootstrap(&mut disk, membership.node(), &me)?;
        }
        if let Some(fence) = fence {
            let alone = BTreeMap::from([(membership.node(), me)]);
            Node::force_membership(&mut disk, membership.node(), fence, &alone)?;
        }
        // A witness opens nothing that is sealed.
        let secrets = (!membership.witness).then(|| Arc::clone(secrets));
        let transport: Arc<dyn Transport> = match &self.transport {
            Some(transport) => transport.clone(),
            None => Arc::new(NoTransport),
        };
        let node =
            Node::open_blocking(&self.runtime, Box::new(disk), state, secrets, transport, options)?;
        if let Some(transport) = &self.transport {
            transport.set_caller(&node);
        }
        Ok(node)
    }
}
