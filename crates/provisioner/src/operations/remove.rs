//! Takes one HSM out of its cluster. If a later step fails, the next `up` finishes it.

use strongroom_hsm::new_hsm_id;
use strongroom_wire::admin::HsmState;

use crate::directory::{ClusterDescription, Region, clusters};
use crate::driver::ServerClient;
use crate::driver::server_protocol::ServerRequest;
use crate::reconcile::{Reconciler, members};
use crate::{Error, Progress, Result, bail, driver};

/// Has an HSM destroy its secrets, and removes it. If it refuses, it stays.
pub fn leave(region: &Region, hsm_id: &str, progress: &Progress) -> Result {
    let before = region.description()?;
    let mut admin = driver::connect(region, before.hsm(hsm_id)?)?;
    let mut description = before.clone();
    description.mark_for_removal(hsm_id, false, None);
    region.save_description(&description)?;
    match admin.leave() {
        Ok(_) => progress.step(format_args!("{hsm_id} has destroyed its secrets")),
        Err(e @ Error::Refused(_)) => return region.save_description(&before).and(Err(e)),
        Err(e) => return Err(e),
    }
    drop(admin);
    reconcile(region, description, progress)
}

/// Replaces an HSM with a new one at the same address. The keys come from the others, who need a majority.
pub fn replace(region: &Region, hsm_id: &str, progress: &Progress) -> Result {
    let mut description = region.description()?;
    let hsm = description.hsm(hsm_id)?;
    let others: Vec<_> =
        description.hsms.iter().filter(|hsm| hsm.hsm_id != hsm_id).cloned().collect();
    if others.iter().all(|other| other.witness) && !hsm.witness {
        bail!(
            "{hsm_id} is the only HSM, so replacing it would lose the keys. Run `strongroom up --hsms 2{}` first",
            region.dir_option()
        );
    }
    let (_, status) = members::connect_to_leader(region, &others)?;
    let serves =
        driver::status(region, hsm).is_ok_and(|status| status.state() == HsmState::Serving);
    if status.members.iter().all(|member| member.hsm_id != hsm_id) {
        progress.step(format_args!("{hsm_id} is no longer a member of the cluster"));
    }
    // A working HSM gives a receipt for its secrets.
    description.mark_for_removal(hsm_id, !serves, Some(new_hsm_id()?));
    region.save_description(&description)?;
    reconcile(region, description, progress)
}

/// Has an HSM destroy its secrets at once. The last one with the keys needs `force`.
pub fn zeroise(region: &Region, hsm_id: &str, force: bool, progress: &Progress) -> Result {
    let description = region.description()?;
    let hsm = description.hsm(hsm_id)?;
    let is_last = description.serving().iter().all(|other| other.hsm_id == hsm_id);
    if is_last && !hsm.witness && !force {
        bail!("{hsm_id} is the only HSM with the keys: add --force to destroy them for ever");
    }
    let record = region.zeroised_record(hsm);
    let result = driver::connect(region, hsm)?.zeroise(&record);
    // A server's HSM leaves its record there.
    let fetched = ServerClient::of(region, hsm).map(|server| server.call(&ServerRequest::Describe));
    // So does an HSM on a host.
    let refreshed =
        hsm.host.as_ref().map(|host| driver::AgentClient { region, hsm, host }.refresh());
    if (fetched.is_none() && refreshed.is_none()) || !record.exists() {
        result?;
    }
    progress.line(format_args!(
        "{hsm_id} has destroyed its secrets; its signed receipt is in {}\n{}",
        record.display(),
        clusters::how_to_replace(region, hsm_id),
    ));
    Ok(())
}

fn reconcile(region: &Region, mut description: ClusterDescription, progress: &Progress) -> Result {
    let mut reconciler = Reconciler::new(region, progress, false);
    reconciler.reconcile(&mut description)?;
    reconciler.check()
}
