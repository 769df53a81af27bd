//! Refuses growth while the disks still have room for deletions, logins, admins and smaller users.
//!
//! The process measures the disks once a second. A large holder that is faster than that waits for the next sample, so
//! its writes slow down as the disks fill. The state does not know the sizes of values, so the process reads them from
//! the store when they matter.

use std::collections::{BTreeMap, HashMap};
use std::sync::Mutex;
use std::time::Duration;

use strongroom_vault::usage::UsageIncrease;
use strongroom_vault::{Handle, ObjectId, State, User, UserId, WaitCondition};
use strongroom_wire::limits::Quantity;
use strongroom_wire::usage::{
    FULL_DISK_ROOM_BYTES, IN_MEMORY_BACKUP_BYTES_MAX, RESERVE_DIVISOR, Resource, ResourceShare,
    ResourceUsage, WARNING_PERCENT,
};

use crate::engine::Engine;
use crate::lock;

const MIB: u64 = 1 << 20;
/// No user's growth takes this. It is for SQLite's write-ahead log, and for changes that add nothing.
const BASE_RESERVE_BYTES: u64 = 4 * MIB;
/// A holder also leaves as much as it holds, up to this. Beyond that, [`RESERVE_DIVISOR`] holds.
const NEIGHBOUR_RESERVE_BYTES: u64 = 16 * MIB;
/// A change counts as if its user held this many like it: its copies stay in the log, even if the user deletes them.
const CHANGE_WEIGHT: u64 = 64;
/// A user with less than this goes on while a majority has room. All others stop when any disk is nearly full.
const SMALL_HOLDER_BYTES: u64 = MIB;
/// From this estimated size on, a backup may need a file on the disk.
const BACKUP_ON_DISK_BYTES: u64 = IN_MEMORY_BACKUP_BYTES_MAX / 2;
/// Who has one part in this many of the largest holder's bytes leaves room for that file. The others go on while it exists.
const BACKUP_HOLDER_DIVISOR: u64 = 8;
/// The samples for which `status` tells of a refusal, although purging the log has made some room since.
const REFUSAL_SAMPLES: u32 = 60;
/// How long a change waits for samples that show its user's earlier changes.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);

/// One measurement of the disks, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSample {
    /// The size of this HSM's store.
    pub used: u64,
    /// What that store can still take.
    pub room: u64,
    /// What each member's store can take.
    pub least_room: u64,
    /// What a majority's stores can take.
    pub majority_room: u64,
}

/// The disks' room, and what users have taken of it.
#[derive(Default)]
pub(super) struct DiskBudget {
    state: Mutex<BudgetState>,
    sampled: WaitCondition,
}

#[derive(Default)]
struct BudgetState {
    sample: Option<DiskSample>,
    /// The bytes admitted since the last sample, and in the period before it. The sample may lack both.
    unsampled: [u64; 2],
    /// Each user's large values at the last count, and all that this HSM has admitted since.
    counted: BTreeMap<UserId, u64>,
    /// What the state knows of each user's bytes, at the last sample.
    known: BTreeMap<UserId, u64>,
    /// After a refusal: the samples until it is forgotten, and the large values of that time.
    refusal: Option<(u32, u64)>,
}

/// A change's claim on the disks.
pub(super) struct DiskDemand {
    user: UserId,
    name: String,
    cap_percent: Option<u32>,
    /// What the state knows of the user's bytes. `None` if its holdings don't count for this change.
    held: Option<u64>,
    bytes: u64,
    hsms: u64,
}

impl DiskDemand {
    pub(super) fn new(state: &State, user: &User, growth: &UsageIncrease) -> Self {
        Self {
            user: user.id,
            name: user.name.clone(),
            cap_percent: user.cap_percent,
            held: (!growth.is_amendment).then(|| state.disk_bytes_of(user.id)),
            bytes: growth.disk_bytes,
            hsms: state.members().count() as u64,
        }
    }
}

impl BudgetState {
    /// About what a user adds to a backup. Small objects take less there than in the store.
    fn backup_part(&self, user: UserId) -> u64 {
        self.counted.get(&user).unwrap_or(&0) + self.known.get(&user).unwrap_or(&0) / 2
    }

    /// The room that a backup needs on the disk, and a quarter more, which smaller holders may take.
    fn backup_reserve(&self) -> u64 {
        let bytes = self.counted.values().sum::<u64>() + self.known.values().sum::<u64>() / 2;
        if bytes > BACKUP_ON_DISK_BYTES { bytes + bytes / 4 } else { 0 }
    }

    /// The part of that which this user must leave.
    fn backup_reserve_of(&self, user: UserId) -> u64 {
        let (reserve, own) = (self.backup_reserve(), self.backup_part(user));
        let mut users = self.counted.keys().chain(self.known.keys());
        let is_exempt =
            reserve == 0 || users.any(|it| self.backup_part(*it) / BACKUP_HOLDER_DIVISOR > own);
        if is_exempt { 0 } else { reserve }
    }

    fn share(&self) -> Option<ResourceShare> {
        let DiskSample { used, room, .. } = self.sample?;
        let usable = room
            .saturating_sub(BASE_RESERVE_BYTES + NEIGHBOUR_RESERVE_BYTES + self.backup_reserve());
        Some(ResourceShare::new(Resource::Disk, used, used.saturating_add(usable)))
    }

    /// `None` if only the next sample can tell. `is_final` judges by this one.
    fn admit(&mut self, demand: &DiskDemand, is_final: bool) -> Option<Result<(), String>> {
        let Some((sample, share)) = self.sample.zip(self.share()) else { return Some(Ok(())) };
        let DiskDemand { name, bytes, cap_percent, .. } = demand;
        let counted = self.counted.get(&demand.user).copied().unwrap_or(0);
        let held = demand.held.map_or(0, |it| it + counted);
        let share = ResourceShare { held, cap_percent: *cap_percent, ..share };
        if share.exceeds_cap(*bytes) {
            return Some(Err(share.refusal(name, *bytes)));
        }
        let weight = held + CHANGE_WEIGHT * bytes;
        let is_small = weight < SMALL_HOLDER_BYTES;
        let room = if is_small { sample.majority_room } else { sample.least_room };
        let reserve = BASE_RESERVE_BYTES
            + weight.min(NEIGHBOUR_RESERVE_BYTES).max(held / RESERVE_DIVISOR)
            + demand.held.map_or(0, |_| self.backup_reserve_of(demand.user));
        // It is stored twice: in the log and in the state.
        let needed = reserve + 2 * bytes;
        // The other HSMs may have admitted as much.
        let unsampled = 2 * (demand.hsms + 1) * self.unsampled.iter().sum::<u64>();
        let must_wait = !is_small && room < needed + unsampled;
        if room >= needed && must_wait && !is_final {
            return None;
        }
        // Replication knows sooner than a sample when a full disk has room again.
        if is_small && room < FULL_DISK_ROOM_BYTES {
            return Some(Ok(()));
        }
        if room < needed || must_wait {
            if !is_small {
                self.refusal = Some((REFUSAL_SAMPLES, self.counted.values().sum()));
            }
            let [room, reserve, held] = [room, reserve, held].map(Quantity::Bytes);
            return Some(Err(format!(
                "disk space: an HSM's disk has {room} left, and {name}, who holds {held}, must leave {reserve} for deletions, \
                 backups and smaller holders: delete objects, have an admin purge deleted keys, or enlarge the disks. \
                 `strongroom status` names the largest"
            )));
        }
        self.unsampled[0] += bytes;
        *self.counted.entry(demand.user).or_default() += bytes;
        Some(Ok(()))
    }
}

impl DiskBudget {
    /// Counts a change.
    ///
    /// # Errors
    /// The refusal's message.
    pub(super) fn admit(&self, demand: &DiskDemand, may_wait: bool) -> Result<(), String> {
        let verdict = std::cell::RefCell::new(None);
        let is_decided = || {
            verdict.replace(lock(&self.state).admit(demand, !may_wait));
            verdict.borrow().is_some()
        };
        self.sampled.wait(SAMPLE_TIMEOUT, is_decided);
        verdict.into_inner().or_else(|| lock(&self.state).admit(demand, true)).unwrap_or(Ok(()))
    }

    /// For `status`. After a refusal it is near its limit.
    pub(super) fn share(&self) -> Option<ResourceShare> {
        let state = lock(&self.state);
        let share = state.share()?;
        let limit_max = state.refusal.map_or(u64::MAX, |_| share.used / WARNING_PERCENT * 100);
        Some(ResourceShare { limit: share.limit.min(limit_max), ..share })
    }

    pub(super) fn holdings(&self, state: &State) -> BTreeMap<UserId, u64> {
        let mut holdings = state.holdings(Resource::Disk);
        for (user, bytes) in &lock(&self.state).counted {
            *holdings.entry(*user).or_default() += bytes;
        }
        holdings
    }
}

impl Engine {
    /// Takes a new sample. Returns whether [`Self::count_large_values`] is worth its cost now.
    pub fn set_disk_sample(&self, sample: DiskSample) -> bool {
        let known = self.replicator.state().read().holdings(Resource::Disk);
        let mut budget = lock(&self.shares.disk.state);
        budget.known = known;
        (budget.sample, budget.unsampled) = (Some(sample), [0, budget.unsampled[0]]);
        // Deletions show only in a new count.
        let counted = budget.counted.values().sum::<u64>();
        let is_overcounted = counted > sample.used;
        let lasting = budget.refusal.filter(|(_, then)| counted >= then / 2);
        budget.refusal = lasting.and_then(|(samples, then)| Some((samples.checked_sub(1)?, then)));
        let has_refused = budget.refusal.is_some();
        drop(budget);
        self.shares.disk.sampled.notify();
        let usable = sample
            .least_room
            .min(sample.room)
            .saturating_sub(BASE_RESERVE_BYTES + 2 * NEIGHBOUR_RESERVE_BYTES);
        is_overcounted
            || has_refused
            || sample.used > BACKUP_ON_DISK_BYTES.max(usable / 2)
            || ResourceUsage::new(Resource::Disk, sample.used, sample.used.saturating_add(usable))
                .is_near_limit()
            || self.replicator.state().read().users().any(|user| user.cap_percent.is_some())
    }

    /// Finds the owners of the store's large values. Deleted objects count until they are purged.
    pub fn count_large_values(&self, sizes: &HashMap<ObjectId, u64>) {
        let mut counted = BTreeMap::new();
        if !sizes.is_empty() {
            for object in self.replicator.state().read().stored_objects_after(Handle(0)) {
                if let Some(bytes) = sizes.get(&object.id) {
                    *counted.entry(object.owner).or_default() += bytes;
                }
            }
        }
        lock(&self.shares.disk.state).counted = counted;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(least_mib: u64, majority_mib: u64) -> BudgetState {
        let (least_room, majority_room) = (least_mib * MIB, majority_mib * MIB);
        let sample = DiskSample { used: 10 * MIB, room: majority_room, least_room, majority_room };
        BudgetState { sample: Some(sample), ..BudgetState::default() }
    }

    fn demand(user: u32, bytes: u64) -> DiskDemand {
        DiskDemand {
            user: UserId(user),
            name: "app".to_owned(),
            cap_percent: None,
            held: Some(0),
            bytes,
            hsms: 3,
        }
    }

    #[test]
    fn fast_writer_waits_for_a_sample_and_a_small_one_does_not() {
        let mut budget = budget(60, 60);
        let admitted =
            (0..).take_while(|_| budget.admit(&demand(1, MIB), false) == Some(Ok(()))).count();
        assert_eq!(admitted, 5);
        assert_eq!(budget.admit(&demand(1, MIB), false), None);
        assert_eq!(budget.admit(&demand(2, 1000), false), Some(Ok(())));
    }

    #[test]
    fn holder_of_large_values_leaves_room_for_a_backup() {
        let is_admitted = |user, room_mib| {
            let counted = [(UserId(1), 500 * MIB), (UserId(2), 8 * MIB)].into();
            let mut budget = BudgetState { counted, ..budget(room_mib, room_mib) };
            budget.admit(&demand(user, 1000), true) == Some(Ok(()))
        };
        assert!(is_admitted(1, 660) && !is_admitted(1, 640) && is_admitted(2, 20));
    }

    #[test]
    fn one_nearly_full_disk_stops_only_large_holders() {
        let is_admitted = |least, majority, bytes| {
            budget(least, majority).admit(&demand(1, bytes), true) == Some(Ok(()))
        };
        assert!(
            !is_admitted(20, 500, MIB) && is_admitted(2, 500, 1000) && !is_admitted(2, 3, 1000)
        );
        assert!(is_admitted(0, 0, 1000), "a full disk is for replication to judge");
    }
}
