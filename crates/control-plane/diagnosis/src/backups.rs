//! What a lost site would lose, and other clusters with this cluster's id.

use serde_json::{Value, json};
use strongroom_description::HsmDescription;
use strongroom_pki::calendar;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::{ServerClient, other_clusters};
use strongroom_provisioner::operations::drill::age_text;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::backup::{BackupReport, DivergedBackup};
use strongroom_wire::cure::Cure;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::{advice, command};

/// For this long after a restore, `status` asks the old servers. Later their addresses are likely somebody else's.
const FORMER_SERVERS_DAYS: u64 = 90;

/// Has a server look at its destination, which it otherwise does once a minute. Returns whether it asked: a
/// failed listing changes the status too.
pub(crate) fn refresh(
    cluster_dir: &ClusterDir,
    hsm: &HsmDescription,
    status: &StatusReply,
) -> bool {
    let server = ServerClient::of(cluster_dir, hsm).filter(|_| status.backups.is_some());
    server.inspect(|it| _ = it.refresh_backups()).is_some()
}

pub(crate) fn to_json(report: &BackupReport) -> Value {
    json!({
        "destination": report.destination,
        "newest": report.newest_time.map(calendar::extended_time),
        "has-all-changes": report.exposure_seconds.is_none(),
        "exposure-seconds": report.exposure_seconds.unwrap_or(0),
        "last-drill": report.drill_time.map(calendar::extended_time),
    })
}

pub(crate) fn to_text(report: &BackupReport) -> String {
    let newest = report.newest_time.map_or_else(
        || "none yet".to_owned(),
        |time| format!("the newest is {} old", age_text(calendar::now().saturating_sub(time))),
    );
    let exposure = report.exposure_seconds.map_or_else(
        || "all changes are saved".to_owned(),
        |age| format!("the oldest unsaved change is {} old", age_text(age)),
    );
    let drill = report.drill_time.map_or_else(|| "never".to_owned(), calendar::extended_time);
    format!("backups: {newest}; {exposure}; last drill: {drill}")
}

/// The diverged clusters whose backups are at this server's destination.
pub(crate) fn diverged_backups(cluster_dir: &ClusterDir, status: &StatusReply) -> Vec<Problem> {
    let describe = |backup: &DivergedBackup| {
        let message = advice![
            format!(
                "another cluster with this id, then on {}, has made a backup that may have keys that this one lacks. If \
                 this cluster is the right one, make sure that the other is stopped; this one may have its names by now. \
                 To rescue its keys, run ",
                other_clusters::server_list(&backup.servers),
            ),
            command!("backup fetch {} --out other.backup", backup.name),
            " and ",
            rescue_command(cluster_dir, status, "other.backup"),
            ". Then ",
            command!("renew --reclaim"),
            " wins back its clients and ends this warning",
        ];
        Problem::new(ProblemKind::ClusterDiverged, message)
    };
    status.backups.iter().flat_map(|report| &report.diverged).map(describe).collect()
}

/// Asks the servers that the cluster had before its restore. They need not share its destination.
pub(crate) fn returned_servers(cluster_dir: &ClusterDir, status: &StatusReply) -> Option<Problem> {
    let history = status.lineage_history.as_ref()?;
    if calendar::now() > history.restored_ms / 1000 + FORMER_SERVERS_DAYS * calendar::DAY_SECONDS {
        return None;
    }
    let found =
        other_clusters::responding(cluster_dir, &history.former_servers, Some(status.lineage_id()));
    let message = format!(
        "the cluster that this one was restored from still runs on {}, and keys that clients make there are missing \
         here. If this cluster is the right one, keep clients away from those servers, let them make a last backup, and \
         stop them. ",
        found.join(", "),
    );
    let message = advice![
        message,
        rescue_command(cluster_dir, status, "FILE"),
        " rescues keys from that backup"
    ];
    (!found.is_empty()).then(|| Problem::new(ProblemKind::ClusterDiverged, message))
}

/// A cluster that requires appliances takes no key from a copy.
fn rescue_command(cluster_dir: &ClusterDir, status: &StatusReply, file: &str) -> Cure {
    if status.requires_appliances() {
        return command!("backup rescue {} --label LABEL", file);
    }
    let dir = cluster_dir.dir().display();
    command!("restore {} SERVER --copy --replicate-to {} --kit KIT --dir rescue", file, dir)
}

#[cfg(test)]
mod tests {
    use strongroom_provisioner::directory::OwnerDir;
    use strongroom_wire::appliance::ApplianceRules;
    use strongroom_wire::ownership::Ownership;

    use super::*;

    #[test]
    fn cluster_of_appliances_is_not_told_to_replicate() {
        let command = |is_required| {
            let appliances = Some(ApplianceRules { is_required, ..ApplianceRules::default() });
            let ownership = Some(Ownership { appliances, ..Ownership::default() });
            let status = StatusReply { ownership, ..StatusReply::default() };
            rescue_command(&OwnerDir::at("prod".as_ref()), &status, "FILE").words.join(" ")
        };
        assert!(command(true).starts_with("backup rescue FILE --label"));
        assert!(command(false).contains("--copy --replicate-to"));
    }
}
