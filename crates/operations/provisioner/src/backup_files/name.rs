//! The name of a server's backup, from which a listing knows all that schedule and retention need.
//!
//! ```text
//! 20261226T070000.123Z-HSM[-fFENCE-iINDEX-cCHANGE[.manual|.change][.LINEAGE]].backup
//! ```
//! Version 0.3.0 writes no position. It ignores names with a further dot, so it neither counts nor deletes those.

use strongroom_aws::timestamp;
use strongroom_pki::calendar;
use strongroom_wire::backup::{BackupPosition, LineageOrigin};

/// How each backup's name ends.
pub const EXTENSION: &str = ".backup";

/// Why a backup was made. Each kind displaces only its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupKind {
    /// By `--backup-every`.
    Scheduled,
    /// By `strongroom backup create`.
    Manual,
    /// After a change.
    Change,
}

impl BackupKind {
    /// As in a file's name, which leaves `scheduled` out.
    pub fn name(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Manual => "manual",
            Self::Change => "change",
        }
    }
}

/// A parsed name. Those of one lineage sort from old to new, with version 0.3.0's first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName {
    /// `None` for version 0.3.0.
    pub position: Option<BackupPosition>,
    /// The whole name.
    pub text: String,
    /// By its server's clock, in milliseconds since 1970.
    pub time_ms: u64,
    /// The HSM that made it.
    pub hsm_id: String,
    /// The index of the last change in it.
    last_change: u64,
    /// Why.
    pub kind: BackupKind,
}

impl BackupName {
    /// The name of a new backup.
    pub fn new(
        time_ms: u64,
        hsm_id: &str,
        (position, last_change): (BackupPosition, u64),
        kind: BackupKind,
    ) -> Self {
        let BackupPosition { lineage, fence, index } = position;
        let seconds = calendar::basic_time(time_ms / 1000);
        let time = format!("{}.{:03}Z", seconds.trim_end_matches('Z'), time_ms % 1000);
        let tag =
            if kind == BackupKind::Scheduled { String::new() } else { format!(".{}", kind.name()) };
        let lineage = if lineage == 0 { String::new() } else { format!(".{lineage:016x}") };
        let text =
            format!("{time}-{hsm_id}-f{fence}-i{index}-c{last_change}{tag}{lineage}{EXTENSION}");
        Self {
            position: Some(position),
            text,
            time_ms,
            hsm_id: hsm_id.to_owned(),
            last_change,
            kind,
        }
    }

    /// `None` for any other file.
    pub fn parse(text: &str) -> Option<Self> {
        if !text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
            return None;
        }
        let mut parts = text.strip_suffix(EXTENSION)?.split('.').peekable();
        let seconds = timestamp::parse_basic(&format!("{}Z", parts.next()?))?;
        let (fraction, maker) = parts.next()?.split_once("Z-")?;
        let time_ms = seconds * 1000 + fraction.get(..3)?.parse::<u64>().ok()?;
        let Some((hsm_id, [fence, index, last_change])) = split_position(maker) else {
            let (text, hsm_id, kind) = (text.to_owned(), maker.to_owned(), BackupKind::Scheduled);
            return parts.next().is_none().then_some(Self {
                position: None,
                last_change: 0,
                text,
                time_ms,
                hsm_id,
                kind,
            });
        };
        let tagged = [BackupKind::Manual, BackupKind::Change]
            .into_iter()
            .find(|kind| parts.next_if_eq(&kind.name()).is_some());
        let kind = tagged.unwrap_or(BackupKind::Scheduled);
        let lineage = parts.next().map_or(Ok(0), |digits| u64::from_str_radix(digits, 16)).ok()?;
        Some(Self::new(
            time_ms,
            hsm_id,
            (BackupPosition { lineage, fence, index }, last_change),
            kind,
        ))
        .filter(|name| name.text == text)
    }

    /// The position from which on its cluster had all that is in it. Logins and the clock raise only `position`.
    pub fn change_position(&self) -> Option<BackupPosition> {
        self.position.map(|position| BackupPosition { index: self.last_change, ..position })
    }

    /// Whether it has only a date to be ordered by, and that is after `now`, in seconds since 1970.
    pub fn is_misdated(&self, now: u64) -> bool {
        self.position.is_none() && self.time_ms / 1000 > now + super::CLOCK_SKEW_SECONDS
    }

    /// Version 0.3.0's backups count as the first lineage's.
    pub fn lineage(&self) -> u64 {
        self.position.unwrap_or_default().lineage
    }
}

/// Whether a lineage with these origins began with all that a backup has.
pub fn is_ancestor(
    position: Option<BackupPosition>,
    made_ms: u64,
    origins: &[LineageOrigin],
) -> bool {
    !is_abandoned(position, origins)
        && origins.iter().any(|origin| {
            let restored = origin.position.unwrap_or_default();
            match position {
                Some(position) => position.lineage == restored.lineage && position <= restored,
                None => restored.lineage == 0 && made_ms <= origin.made_ms,
            }
        })
}

/// Whether a backup is from beyond a point at which one of these restores or recoveries branched off.
pub fn is_abandoned(position: Option<BackupPosition>, origins: &[LineageOrigin]) -> bool {
    let mut pairs = origins.iter().filter_map(|origin| origin.position.zip(position));
    pairs
        .any(|(end, it)| (it.lineage, it.fence) == (end.lineage, end.fence) && it.index > end.index)
}

fn split_position(maker: &str) -> Option<(&str, [u64; 3])> {
    let (rest, last_change) = maker.rsplit_once("-c")?;
    let (rest, index) = rest.rsplit_once("-i")?;
    let (hsm_id, fence) = rest.rsplit_once("-f")?;
    Some((hsm_id, [fence.parse().ok()?, index.parse().ok()?, last_change.parse().ok()?]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME_MS: u64 = 1_798_243_200_009;

    #[test]
    fn only_the_first_lineages_scheduled_names_have_no_further_dot() {
        for (lineage, kind, end) in [
            (0, BackupKind::Scheduled, ""),
            (0, BackupKind::Manual, ".manual"),
            (0xab, BackupKind::Scheduled, ".00000000000000ab"),
            (0xab, BackupKind::Change, ".change.00000000000000ab"),
        ] {
            let name = BackupName::new(
                TIME_MS,
                "hsm-i2",
                (BackupPosition { lineage, fence: 1, index: 70 }, 64),
                kind,
            );
            assert_eq!(name.text, format!("20261226T000000.009Z-hsm-i2-f1-i70-c64{end}.backup"));
            assert_eq!(BackupName::parse(&name.text), Some(name));
        }
    }

    #[test]
    fn released_names_parse_and_other_files_do_not() {
        let released = BackupName::parse("20261226T000000.009Z-hsm-i2345.backup").unwrap();
        assert_eq!(
            (released.position, released.time_ms, &*released.hsm_id),
            (None, TIME_MS, "hsm-i2345")
        );
        for end in [
            "/../../x.backup",
            "-hsm-a.keep.backup",
            "-hsm-a-f0-i1-c1.bad.backup",
            "-hsm-a-f0-i1.backup.partial",
        ] {
            assert_eq!(BackupName::parse(&format!("20261226T000000.009Z{end}")), None, "{end}");
        }
    }

    #[test]
    fn order_is_by_fence_and_index_whatever_the_time() {
        let name = |time_ms, fence, index| {
            BackupName::new(
                time_ms,
                "hsm-a",
                (BackupPosition { lineage: 0, fence, index }, 1),
                BackupKind::Scheduled,
            )
        };
        let released = BackupName::parse("20990101T000000.000Z-hsm-a.backup").unwrap();
        assert!([released, name(TIME_MS, 0, 9), name(1000, 0, 10), name(0, 1, 2)].is_sorted());
    }
}
