//! One view of a cluster's backups, from the reports of all its servers.

use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::backup::BackupReport;

/// The report of the destination that is furthest on, with the latest drill of any. `None` if no server reports.
pub fn cluster_backups<'a>(
    statuses: impl IntoIterator<Item = &'a StatusReply>,
) -> Option<BackupReport> {
    let reports: Vec<_> =
        statuses.into_iter().filter_map(|it| Some((it, it.backups.as_ref()?))).collect();
    let serves = |status: &StatusReply| status.state() == HsmState::Serving;
    let last_change =
        reports.iter().filter(|(it, _)| serves(it)).map(|(it, _)| it.last_change).max();
    let (_, best) = reports.iter().min_by_key(|(status, report)| {
        // A server that has not applied the last change can't say that it is saved.
        let is_behind = status.backup_position.map(|it| it.index) < last_change;
        (!serves(status), is_behind && report.exposure_seconds.is_none(), report.exposure_seconds)
    })?;
    Some(BackupReport {
        newest_time: reports.iter().filter_map(|(_, it)| it.newest_time).max(),
        drill_time: reports.iter().filter_map(|(_, it)| it.drill_time).max(),
        ..(*best).clone()
    })
}

#[cfg(test)]
mod tests {
    use strongroom_wire::backup::BackupPosition;

    use super::*;

    #[test]
    fn lagging_server_does_not_hide_the_exposure() {
        let status = |index, exposure_seconds| StatusReply {
            last_change: index,
            backup_position: Some(BackupPosition { index, ..BackupPosition::default() }),
            backups: Some(BackupReport { exposure_seconds, ..BackupReport::default() }),
            ..StatusReply::default()
        };
        let exposure =
            |statuses: &[StatusReply]| cluster_backups(statuses).unwrap().exposure_seconds;
        assert_eq!(exposure(&[status(9, Some(70)), status(9, Some(4)), status(5, None)]), Some(4));
        assert_eq!(exposure(&[status(9, Some(70)), status(9, None)]), None);
    }
}
