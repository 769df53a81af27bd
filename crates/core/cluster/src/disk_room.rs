//! How much the members' disks can still take, so that an HSM refuses growth before any of them is full.
//!
//! A node sends its own figure with each request and reply. Two followers speak only every few seconds, so a peer's
//! figure is kept as its difference from this node's: the stores grow alike.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use strongroom_wire::usage::FULL_DISK_ROOM_BYTES;
use tokio::time::Instant;

use crate::lock;

/// A peer's report holds this long. Distance probes renew it sooner.
const REPORT_LIFETIME: Duration = Duration::from_secs(15);

/// The bytes that the members' stores can still take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterRoom {
    /// What each of them can take.
    pub least: u64,
    /// What a majority can take.
    pub majority: u64,
}

/// This node's room, and what its peers have reported.
#[derive(Default)]
pub(crate) struct DiskRoomTracker(Mutex<RoomState>);

#[derive(Default)]
struct RoomState {
    own: Option<u64>,
    differences: BTreeMap<u64, (Instant, i128)>,
    is_log_too_large: bool,
}

impl DiskRoomTracker {
    /// Takes this node's new figures.
    pub(crate) fn measured(&self, own: u64, is_log_too_large: bool) -> ClusterRoom {
        let mut state = lock(&self.0);
        (state.own, state.is_log_too_large) = (Some(own), is_log_too_large);
        state.differences.retain(|_, (at, _)| at.elapsed() < REPORT_LIFETIME);
        let of_peer = |(_, difference): &(Instant, i128)| {
            (i128::from(own) + difference).clamp(0, u64::MAX.into()) as u64
        };
        // The cluster goes on without a member whose disk is full.
        let mut rooms = Vec::from_iter(
            state
                .differences
                .values()
                .map(of_peer)
                .chain([own])
                .filter(|it| *it >= FULL_DISK_ROOM_BYTES),
        );
        rooms.sort_unstable_by(|one, other| other.cmp(one));
        ClusterRoom {
            least: *rooms.last().unwrap_or(&own),
            majority: *rooms.get(rooms.len() / 2).unwrap_or(&own),
        }
    }

    /// This node's figure for a message.
    pub(crate) fn report(&self) -> Option<u64> {
        lock(&self.0).own
    }

    /// Takes the figure from a peer's message.
    pub(crate) fn reported(&self, node: u64, room: Option<u64>) {
        let mut state = lock(&self.0);
        if room.is_some_and(|room| room < FULL_DISK_ROOM_BYTES) {
            // A full disk does not follow this one. It would seem nearly full as soon as this one gains room.
            state.differences.remove(&node);
        } else if let Some((room, own)) = room.zip(state.own) {
            state.differences.insert(node, (Instant::now(), i128::from(room) - i128::from(own)));
        }
    }

    /// Whether the log takes room that the state needs.
    pub(crate) fn is_log_too_large(&self) -> bool {
        lock(&self.0).is_log_too_large
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_follow_this_disk_between_reports_and_a_full_one_is_left_out() {
        let (tracker, mib) = (DiskRoomTracker::default(), |count: u64| count << 20);
        tracker.measured(mib(100), false);
        tracker.reported(2, Some(mib(40)));
        tracker.reported(3, Some(mib(500)));
        assert_eq!(
            tracker.measured(mib(90), false),
            ClusterRoom { least: mib(30), majority: mib(90) }
        );
        tracker.reported(2, Some(0));
        assert_eq!(
            tracker.measured(mib(90), false),
            ClusterRoom { least: mib(90), majority: mib(90) }
        );
    }

    #[test]
    fn full_peer_stays_left_out_when_this_disk_gains_room() {
        let (tracker, mib) = (DiskRoomTracker::default(), |count: u64| count << 20);
        tracker.measured(mib(100), false);
        tracker.reported(2, Some(0));
        assert_eq!(tracker.measured(mib(104), false).least, mib(104));
        tracker.reported(2, Some(mib(40)));
        assert_eq!(tracker.measured(mib(104), false).least, mib(40));
    }
}
