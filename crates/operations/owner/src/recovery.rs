//! What `strongroom recover` does for a cluster of servers, before and after the recovery itself.

use strongroom_planner::Command;
use strongroom_provisioner::backup_files::BackupName;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{self, ServerClient, other_clusters};
use strongroom_provisioner::{Progress, Result, bail};

use crate::{CommandEnvironment, OwnerSession};

/// Warns of a backup with changes that the survivors lack.
///
/// # Errors
/// If another lineage runs: the recovered cluster's new key would take its clients.
pub fn check(owner_dir: &OwnerDir, progress: &Progress) -> Result {
    let description = owner_dir.description()?;
    let results = driver::in_parallel(&description.hsms, |hsm| {
        let mut admin = driver::connect(owner_dir, hsm)?;
        let unlisted = ServerClient::of(owner_dir, hsm).filter(|it| !it.refresh_backups());
        Ok((admin.status()?, unlisted.map(|it| it.location().to_string())))
    });
    let (statuses, unlisted): (Vec<_>, Vec<_>) = results.into_iter().flatten().unzip();
    for server in unlisted.into_iter().flatten() {
        progress.step(format_args!(
            "! {server} can't list its backups (a storage fault, or version 0.3.0), so one of them may have \
             changes that the survivors lack"
        ));
    }
    let Some(furthest) = statuses.iter().max_by_key(|it| it.backup_position) else {
        return Ok(());
    };
    let reports = || statuses.iter().filter_map(|it| it.backups.as_ref());

    let named = description.locations().map(ToString::to_string);
    let diverged = reports().flat_map(|it| &it.diverged).flat_map(|it| it.servers.clone());
    let others = other_clusters::responding(
        owner_dir,
        &Vec::from_iter(named.chain(diverged)),
        Some(furthest.lineage_id()),
    );
    if !others.is_empty() {
        bail!(
            "nothing was recovered: since a restore, another cluster with this id runs on {}, and this one would take \
             its clients. If that is the right one, use its directory, and leave these servers stopped. Otherwise stop it \
             first",
            others.join(", ")
        );
    }
    let newest =
        reports().flat_map(|it| &it.recent).filter_map(|it| BackupName::parse(&it.name)).max();
    if let Some(newest) = newest.filter(|it| it.change_position() > furthest.backup_position) {
        progress.step(format_args!(
            "! THE BACKUP {} HAS CHANGES THAT THE SURVIVORS HAVE NOT APPLIED. To keep them, don't recover: stop the \
             survivors, and `strongroom restore` that backup onto empty servers",
            newest.text
        ));
    }
    Ok(())
}

/// Forgets all servers but the survivors, and signs the cluster's new key.
pub fn keep_survivors(
    session: &OwnerSession,
    survivors: &[String],
    environment: CommandEnvironment<'_>,
) -> Result {
    let owner_dir = &session.dir;
    let mut description = owner_dir.description()?;
    for hsm in &mut description.hsms {
        if survivors.contains(&hsm.hsm_id) {
            // The recovery has cancelled all departures. A suspect must still go.
            hsm.leaving.take_if(|leaving| !leaving.distrusted);
        } else {
            hsm.leaving.get_or_insert_default().force = true;
        }
    }
    description.retain_hsms(|hsm| survivors.contains(&hsm.hsm_id));
    owner_dir.save_description(&description)?;
    crate::run(owner_dir, Some(session), Command::Reconcile, environment)
}
