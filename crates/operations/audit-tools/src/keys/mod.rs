//! The live inventory of a cluster's keys, read a page at a time.
//!
//! ```text
//! row     one key, and how each form shows it
//! export  the table, JSON and CSV
//! cbom    CycloneDX's cryptography bill of materials
//! ```
//!
//! It must never call a key unused for a time in which a use could have been lost.

pub mod callers;
mod cbom;
mod export;
mod row;

use std::collections::BTreeMap;

use prost::Message as _;
use strongroom_audit::inventory::KeyEntry;
use strongroom_audit::json::time;
use strongroom_client::pkcs11::CKR_ARGUMENTS_BAD;
use strongroom_client::{Call as _, Client, KeyActivity, LastUseReader, UnexpectedReply};
use strongroom_files::escape;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::message::{ListKeys, UseGap};

pub use self::export::{ExportFormat, KeyWriter};
pub use self::row::KeyRow;

/// How many users a message offers.
const OFFERED_USERS_MAX: usize = 20;

/// The keys that match a filter, by handle.
pub struct KeyInventory<'a> {
    client: &'a Client,
    /// Its `after` is the position.
    request: ListKeys,
    allows_gaps: bool,
    last_uses: LastUseReader<'a>,
    is_finished: bool,
    withheld: u64,
}

impl<'a> KeyInventory<'a> {
    /// With `allows_gaps`, the filter for unused keys also takes those whose period is not covered.
    ///
    /// # Errors
    /// If the filter's user does not exist.
    pub fn open(client: &'a Client, request: ListKeys, allows_gaps: bool) -> Result<Self> {
        if !request.user.is_empty() {
            let users = client.session(0).list_users()?.users;
            if !users.iter().any(|it| it.user.eq_ignore_ascii_case(&request.user)) {
                let names = users.iter().take(OFFERED_USERS_MAX).map(|it| it.user.as_str());
                let more = if users.len() > OFFERED_USERS_MAX { ", …" } else { "" };
                let (name, names) = (escape::line(&request.user), Vec::from_iter(names).join(", "));
                bail!("the cluster has no user `{name}`. Its users are: {names}{more}");
            }
        }
        let last_uses = LastUseReader::new(client);
        Ok(Self { client, request, allows_gaps, last_uses, is_finished: false, withheld: 0 })
    }

    /// The next keys, which may be none; `None` at the end.
    ///
    /// # Errors
    /// If the cluster refuses, or does not answer.
    pub fn next_page(&mut self) -> Result<Option<Vec<KeyRow>>> {
        if self.is_finished {
            return Ok(None);
        }
        let page = self.client.session(0).list_keys(self.request.clone()).map_err(explain)?;
        (self.request.after, self.is_finished) = (page.next, page.next == 0);
        if page.keys.is_empty() && !self.is_finished {
            return Ok(Some(Vec::new()));
        }
        let entries = page.keys.iter().map(|key| KeyEntry::decode(&*key.entry));
        let entries: Vec<_> = entries
            .collect::<Result<_, _>>()
            .map_err(|_| strongroom_client::Error::from(UnexpectedReply("ListKeys")))?;
        let handles: Vec<_> = entries.iter().map(|entry| entry.handle).collect();
        let activities = match self.request.whole_keys {
            true => self.last_uses.read_whole_keys(&handles),
            false => self.last_uses.read(&handles),
        };
        let activities = activities.map_err(explain)?;
        let keys = entries.into_iter().zip(page.keys).zip(activities);
        let mut rows = Vec::from_iter(keys.map(|((entry, listed), activity)| KeyRow {
            entry,
            listed,
            activity,
        }));
        if self.request.whole_keys {
            rows.iter_mut().for_each(|row| row.listed.created_ms = row.key_created_ms());
        }
        if self.request.unused_ms > 0 {
            rows = self.unused(rows)?;
        }
        Ok(Some(rows))
    }

    /// The rows of the keys that have had no use of any part.
    fn unused(&mut self, mut rows: Vec<KeyRow>) -> Result<Vec<KeyRow>> {
        let is_part = |row: &KeyRow| row.listed.has_other_parts && !self.request.whole_keys;
        let parts =
            Vec::from_iter(rows.iter().filter(|row| is_part(row)).map(|row| row.entry.handle));
        let activities =
            if parts.is_empty() { Ok(Vec::new()) } else { self.last_uses.read_whole_keys(&parts) };
        let of_keys = BTreeMap::from_iter(parts.into_iter().zip(activities.map_err(explain)?));
        rows.retain(|row| {
            self.is_unused(
                of_keys.get(&row.entry.handle).unwrap_or(&row.activity),
                row.key_created_ms(),
            )
        });
        Ok(rows)
    }

    fn is_unused(&mut self, activity: &KeyActivity, created_ms: u64) -> bool {
        let start_ms = self.period_start_ms();
        if activity.last.time_ms.max(created_ms) > start_ms {
            return false;
        }
        let is_listed = self.allows_gaps
            || activity.unused_since_ms(created_ms).is_some_and(|since| since <= start_ms);
        self.withheld += u64::from(!is_listed);
        is_listed
    }

    fn period_start_ms(&self) -> u64 {
        self.now_ms().saturating_sub(self.request.unused_ms)
    }

    /// The `after` of a request for the remaining keys; `None` at the end.
    #[must_use]
    pub fn position(&self) -> Option<u64> {
        (!self.is_finished).then_some(self.request.after)
    }

    /// When the first keys were read, by the HSMs' clock.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.last_uses.now_ms()
    }

    /// Whether a gap has not ended yet.
    #[must_use]
    pub fn has_open_gap(&self) -> bool {
        self.gaps_since(self.now_ms()).next().is_some()
    }

    /// How many keys were left out only because their period is not covered.
    #[must_use]
    pub fn withheld(&self) -> u64 {
        self.withheld
    }

    /// The gaps that end after this time, oldest first.
    pub fn gaps_since(&self, time_ms: u64) -> impl Iterator<Item = &UseGap> {
        self.last_uses.gaps().filter(move |gap| gap.to_ms > time_ms)
    }

    /// What a reader of these rows must know: the gaps in the filter's period, or else the latest gap if it affects a row.
    #[must_use]
    pub fn warnings(&self, has_uncertain_row: bool) -> Vec<String> {
        let since_ms = match self.last_uses.gaps().next_back() {
            _ if self.request.unused_ms > 0 => self.period_start_ms(),
            Some(latest) if has_uncertain_row || latest.to_ms == UseGap::OPEN => {
                latest.to_ms.saturating_sub(1)
            }
            _ => return Vec::new(),
        };
        self.gaps_since(since_ms).map(describe_gap).collect()
    }
}

fn describe_gap(UseGap { from_ms, to_ms, cause }: &UseGap) -> String {
    let period = match (*from_ms, *to_ms) {
        (0, UseGap::OPEN) => "so far".to_owned(),
        (from, UseGap::OPEN) => format!("since {}", time(from)),
        (0, to) => format!("before {}", time(to)),
        (from, to) => format!("from {} to {}", time(from), time(to)),
    };
    format!("uses {period} may be missing: {}", escape::line(cause))
}

fn explain(error: strongroom_client::Error) -> Error {
    if error.ckr() == CKR_ARGUMENTS_BAD {
        return Error::Failed(format!(
            "cannot list the keys, which needs HSMs of version 0.5.0: {error}"
        ));
    }
    error.into()
}
