//! The resources that users share: who may take more of one, and how its use is reported.
//!
//! One rule covers them all. A holder must leave free a small part of what it holds. So a lone user gets nearly
//! everything, the largest holders are the first who can't grow, and a small one still finds room.

use prost::{Enumeration, Message};

use crate::health::{Problem, ProblemKind, Severity};
use crate::limits::Quantity;

/// A holder leaves free what it holds, divided by this.
pub const RESERVE_DIVISOR: u64 = 32;
/// One user may have nearly a million keys, as before there were shares.
const OBJECTS_RESERVE_MAX: u64 = 512;
/// The connections and the logins that are kept for admins, and for those who are about to log in.
pub const KEPT_FOR_ADMINS: u64 = 64;
/// From this part of a limit on, `status` has a problem.
pub const WARNING_PERCENT: u64 = 80;
/// With less room than this, something other than the users has filled a disk.
pub const FULL_DISK_ROOM_BYTES: u64 = 1 << 20;
/// A server whose disk is short of room makes a backup of up to this size in memory.
pub const IN_MEMORY_BACKUP_BYTES_MAX: u64 = 256 << 20;
/// The holders that a problem names.
const NAMED_HOLDERS: usize = 3;

/// Something that users share. The numbers have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Resource {
    /// Connections to one HSM.
    Connections = 0,
    /// The cluster's open logins.
    Logins = 1,
    /// Session objects on one HSM.
    SessionObjects = 2,
    /// Their bytes.
    SessionBytes = 3,
    /// The cluster's token objects.
    TokenObjects = 4,
    /// The bytes of the cluster's records.
    Records = 5,
    /// The bytes that one HSM's store has, or can still get.
    Disk = 6,
    /// The cluster's quorum tokens.
    QuorumTokens = 7,
    /// The programs that have changed the cluster in the last minute.
    ChangingPrograms = 8,
    /// One HSM's processor time for requests, in milliseconds a second.
    Processor = 9,
    /// The slow operations that run or wait on one HSM.
    SlowOperations = 10,
    /// Connections to one gateway.
    GatewayConnections = 11,
}

impl Resource {
    /// Every resource.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..).map_while(|number| Self::try_from(number).ok())
    }

    /// Its name in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.texts()[0]
    }

    /// Its name in metrics, its name in messages, and how a user frees some.
    fn texts(self) -> [&'static str; 3] {
        const DESTROY: &str =
            "destroy some, or close their sessions. Those of a killed program go within 5 minutes";
        match self {
            Self::Connections => ["connections", "connections", "use fewer processes or threads"],
            Self::Logins => [
                "logins",
                "open logins",
                "log out of some, or wait a few minutes for idle ones to expire",
            ],
            Self::SessionObjects => ["session-objects", "session objects", DESTROY],
            Self::SessionBytes => ["session-bytes", "memory for session objects", DESTROY],
            Self::TokenObjects => ["token-objects", "token objects", "destroy some"],
            Self::Records => [
                "records",
                "KMS and KMIP records",
                "delete grants, tags or keys. A KMS key counts until its waiting period ends",
            ],
            Self::Disk => [
                "disk",
                "disk space",
                "delete objects, have an admin purge deleted keys, or enlarge the disks",
            ],
            Self::QuorumTokens => {
                ["quorum-tokens", "quorum tokens", "delete some, or wait until they expire"]
            }
            Self::ChangingPrograms => [
                "changing-programs",
                "programs that make changes within a minute",
                "make the changes from fewer processes",
            ],
            Self::Processor => {
                ["processor", "processor time (ms a second)", "send fewer requests, or add an HSM"]
            }
            Self::SlowOperations => {
                ["slow-operations", "slow operations", "start fewer at once, or add an HSM"]
            }
            Self::GatewayConnections => ["gateway-connections", "connections", "close some"],
        }
    }

    fn quantity(self, amount: u64) -> Quantity {
        match self {
            Self::SessionBytes | Self::Records | Self::Disk => Quantity::Bytes(amount),
            _ => Quantity::Count(amount),
        }
    }

    /// Whether all HSMs have the same figures.
    fn is_of_cluster(self) -> bool {
        matches!(self, Self::Logins | Self::TokenObjects | Self::Records | Self::QuorumTokens)
    }
}

/// One holder's part of a resource.
#[derive(Clone, Copy, Debug)]
pub struct ResourceShare {
    /// The resource.
    pub resource: Resource,
    /// How much there is.
    pub limit: u64,
    /// How much of that this holder must leave to admins.
    pub kept: u64,
    /// How much all holders have.
    pub used: u64,
    /// How much this one has.
    pub held: u64,
    /// The part of the limit to which an admin has capped this holder.
    pub cap_percent: Option<u32>,
}

impl ResourceShare {
    /// The share of a holder without a cap that has nothing yet.
    #[must_use]
    pub fn new(resource: Resource, used: u64, limit: u64) -> Self {
        Self { resource, limit, kept: 0, used, held: 0, cap_percent: None }
    }

    /// Whether the holder may take `more`.
    #[must_use]
    pub fn allows(&self, more: u64) -> bool {
        let reserve_max =
            if self.resource == Resource::TokenObjects { OBJECTS_RESERVE_MAX } else { u64::MAX };
        let reserve = self.kept + reserve_max.min((self.held + more) / RESERVE_DIVISOR);
        !self.exceeds_cap(more) && self.used + more + reserve <= self.limit
    }

    /// Whether `more` is allowed whatever the holder has, so that nobody need count that.
    #[must_use]
    pub fn is_far_from_limit(&self, more: u64) -> bool {
        self.cap_percent.is_none() && Self { held: self.used, ..*self }.allows(more)
    }

    /// Whether `more` would take the holder over its cap.
    #[must_use]
    pub fn exceeds_cap(&self, more: u64) -> bool {
        self.cap_percent.is_some_and(|percent| self.held + more > cap(self.limit, percent))
    }

    /// The message for a holder who may not take `more`.
    #[must_use]
    pub fn refusal(&self, holder: &str, more: u64) -> String {
        let [_, what, cure] = self.resource.texts();
        let [limit, used, held] =
            [self.limit, self.used, self.held].map(|it| self.resource.quantity(it));
        match self.cap_percent.filter(|_| self.exceeds_cap(more)) {
            Some(percent) => format!(
                "{what}: an admin has capped {holder} at {percent} % of the limit of {limit}, and {holder} holds {held} \
                 and asks for {} more: {cure}",
                self.resource.quantity(more)
            ),
            None => format!(
                "{what}: {used} of the limit of {limit} in use, and {holder} holds {held}. The rest is kept for smaller \
                 holders: {cure}. `strongroom status` names the largest"
            ),
        }
    }
}

/// This part of a limit.
#[must_use]
pub fn cap(limit: u64, percent: u32) -> u64 {
    limit.saturating_mul(percent.into()) / 100
}

/// How much of a resource is used, for metrics. It names no user.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ResourceUsage {
    /// The resource.
    #[prost(enumeration = "Resource", tag = "1")]
    pub resource: i32,
    /// How much all holders have.
    #[prost(uint64, tag = "2")]
    pub used: u64,
    /// How much there is.
    #[prost(uint64, tag = "3")]
    pub limit: u64,
    /// The requests that were refused or delayed for it since the process started.
    #[prost(uint64, tag = "4")]
    pub refusals: u64,
}

/// A user, an address or a gateway's caller, and how much of a resource it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceHolder {
    /// Its name, fit for a terminal.
    pub name: String,
    /// How much it holds.
    pub held: u64,
    /// As in [`ResourceShare`].
    pub cap_percent: Option<u32>,
}

impl ResourceUsage {
    /// Without refusals.
    #[must_use]
    pub fn new(resource: Resource, used: u64, limit: u64) -> Self {
        Self { resource: resource.into(), used, limit, refusals: 0 }
    }

    /// Whether it has reached [`WARNING_PERCENT`].
    #[must_use]
    pub fn is_near_limit(&self) -> bool {
        is_near(self.used, self.limit)
    }

    /// The problem if it is near its limit, or else if a holder is near its cap. `place` names the HSM or the gateway.
    #[must_use]
    pub fn problem(&self, place: &str, mut holders: Vec<ResourceHolder>) -> Option<Problem> {
        let resource = self.resource();
        let [_, what, cure] = resource.texts();
        let place = if resource.is_of_cluster() { "the cluster" } else { place };
        let is_near_limit = self.is_near_limit();
        let is_near_cap = |it: &ResourceHolder| {
            it.cap_percent.is_some_and(|percent| is_near(it.held, cap(self.limit, percent)))
        };
        holders.retain(|it| it.held > 0 && (is_near_limit || is_near_cap(it)));
        holders.sort_by(|one, other| {
            other.held.cmp(&one.held).then_with(|| one.name.cmp(&other.name))
        });
        let shown = |it: &ResourceHolder| {
            let cap = it.cap_percent.map(|percent| format!(", capped at {percent} %"));
            format!("{} ({}{})", it.name, resource.quantity(it.held), cap.unwrap_or_default())
        };
        let largest = Vec::from_iter(holders.iter().take(NAMED_HOLDERS).map(shown)).join(", ");
        let (used, limit) = (resource.quantity(self.used), resource.quantity(self.limit));
        let command = "`cloudhsm-cli user set-cap --username NAME --percent N`";
        let (severity, message) = match resource {
            _ if !is_near_limit && holders.is_empty() => return None,
            _ if !is_near_limit => (
                Severity::Notice,
                format!(
                    "near their caps, of {limit} in all: {largest}. They can {cure}. An admin can run {command}"
                ),
            ),
            _ if holders.is_empty() => {
                (Severity::Warning, format!("{used} of {limit} in use: {cure}"))
            }
            Resource::GatewayConnections => (
                Severity::Warning,
                format!("{used} of {limit} in use, most by {largest}: have them {cure}"),
            ),
            // Users take turns at these, so nothing fails.
            Resource::Processor | Resource::SlowOperations => (
                Severity::Notice,
                format!("users wait for each other, most for {largest}: have them {cure}"),
            ),
            _ => (
                Severity::Warning,
                format!(
                    "{used} of {limit} in use, most by {largest}: have them {cure}. An admin can cap a user with {command}"
                ),
            ),
        };
        Some(
            Problem::new(ProblemKind::LimitNear, format!("{place}: {what}: {message}"))
                .with_severity(severity),
        )
    }
}

fn is_near(used: u64, limit: u64) -> bool {
    used > 0 && used >= cap(limit, WARNING_PERCENT as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How much a holder gets that takes one at a time, when others have `taken` of 2,048.
    fn fill(taken: u64, cap_percent: Option<u32>) -> u64 {
        let share = |held| ResourceShare {
            resource: Resource::Connections,
            limit: 2048,
            kept: 0,
            used: taken + held,
            held,
            cap_percent,
        };
        (0..).find(|held| !share(*held).allows(1)).unwrap()
    }

    #[test]
    fn each_holder_leaves_room_for_a_smaller_one() {
        assert_eq!(fill(0, None), 1986);
        assert_eq!(fill(1986, None), 61);
        assert_eq!(fill(2047, None), 1);
        assert_eq!(fill(0, Some(10)), 204);
    }

    #[test]
    fn problem_begins_at_80_percent_and_names_three_holders() {
        let holder = |(name, held): (&str, u64)| ResourceHolder {
            name: name.to_owned(),
            held,
            cap_percent: None,
        };
        let holders = || [("a", 1), ("b", 500), ("c", 200), ("d", 99)].map(holder).to_vec();
        let problem =
            |used| ResourceUsage::new(Resource::Logins, used, 1000).problem("hsm-1", holders());
        assert_eq!(problem(799), None);
        let message = problem(800).unwrap().message;
        assert!(
            message.starts_with(
                "the cluster: open logins: 800 of 1,000 in use, most by b (500), c (200), d (99): "
            ),
            "{message}"
        );
    }

    #[test]
    fn holder_near_its_cap_is_a_notice() {
        let problem = |held| {
            let holder = ResourceHolder { name: "a".to_owned(), held, cap_percent: Some(10) };
            ResourceUsage::new(Resource::Logins, held, 1000).problem("hsm-1", vec![holder])
        };
        assert_eq!(
            [79, 80].map(|held| problem(held).map(|it| it.severity())),
            [None, Some(Severity::Notice)]
        );
    }
}
