//! The position of an HSM's disk, to detect rollbacks.
//!
//! A disk's position never goes back. A disk that opens at an earlier position than one that was noted is a copy
//! that someone has put back: its HSM has forgotten what it voted for and what it acknowledged.

use prost::Message;

/// The position of an HSM's disk, to detect rollbacks.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DiskPosition {
    /// The member's number. An HSM that rejoins gets a higher one, and an empty disk.
    #[prost(uint64, tag = "1")]
    pub node: u64,
    /// How often the disk was opened.
    #[prost(uint64, tag = "2")]
    pub boot: u64,
    /// The term of its vote.
    #[prost(uint64, tag = "3")]
    pub term: u64,
    /// The member that it voted for.
    #[prost(uint64, tag = "4")]
    pub voted_for: u64,
    /// The last entry of its log.
    #[prost(uint64, tag = "5")]
    pub last: u64,
    /// The member that it voted for made that entry, in that term. Other entries may still be truncated.
    #[prost(bool, tag = "6")]
    pub last_is_current: bool,
    /// Only in a note: a person has accepted that the disk may be older.
    #[prost(bool, tag = "7")]
    pub loss_accepted: bool,
}

impl DiskPosition {
    /// Whether a disk that has just opened at this position is older than `noted`.
    #[must_use]
    pub fn is_older_than(&self, noted: &Self) -> bool {
        self.progress() < noted.progress() || (self.node == noted.node && self.boot <= noted.boot)
    }

    /// The part that only rises.
    #[must_use]
    pub fn progress(&self) -> impl Ord + use<> {
        (self.node, self.term, self.voted_for, self.last_is_current.then_some(self.last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_has_forgotten_something_is_older() {
        let noted = DiskPosition {
            node: 2,
            boot: 3,
            term: 4,
            voted_for: 1,
            last: 50,
            last_is_current: true,
            loss_accepted: false,
        };
        let next = DiskPosition { boot: 4, ..noted };
        for (disk, older) in [
            (next, false),
            (noted, true),
            (DiskPosition { last: 49, ..next }, true),
            (DiskPosition { term: 3, last: 90, ..next }, true),
            (DiskPosition { node: 1, boot: 9, term: 9, ..next }, true),
            // A later leader truncated its log.
            (DiskPosition { term: 5, last: 40, last_is_current: false, ..next }, false),
            // It has rejoined.
            (DiskPosition { node: 4, boot: 1, ..DiskPosition::default() }, false),
        ] {
            assert_eq!(disk.is_older_than(&noted), older, "{disk:?}");
        }
    }
}
