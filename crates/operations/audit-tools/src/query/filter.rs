//! What a record must match, and the checks that refuse a filter that nothing can match.

use std::collections::BTreeSet;
use std::ops::Range;

use prost::Message as _;
use serde_json::Value;
use strongroom_audit::callers::{AttributedUse, Caller, UseReader};
use strongroom_audit::records::{ChangeRecord, PrunedRecord};
use strongroom_audit::uses::{self, KeyOperation, KeyUse};
use strongroom_audit::{Checkpoint, Record, RecordKind, command_names, json, text};
use strongroom_files::escape;
use strongroom_pki::calendar;
use strongroom_provisioner::{Result, bail};

use strongroom_vault::Handle;
use strongroom_vault::user_records::CKR_RECORD_CHANGED;

use super::NameIndex;
use super::names::caller_names;

/// A record must match all that is set. The values are those of the records' JSON form.
#[derive(Clone, Default)]
pub struct RecordFilter {
    /// Its number.
    pub record: Option<u64>,
    /// A key's handle, or a name that [`NameIndex::keys_named`] knows.
    pub key: Option<String>,
    /// With a handle: other handles that match too.
    pub key_parts: Vec<u64>,
    /// The acting or affected user's name or number.
    pub user: Option<String>,
    /// The principal, access key or subject that a gateway has claimed.
    pub caller: Option<String>,
    /// A command, opcode or key function.
    pub command: Option<String>,
    /// The record's kind.
    pub kind: Option<String>,
    /// The earliest time: RFC 3339, its beginning, or a period before now.
    pub since: Option<String>,
    /// The first time that is too late.
    pub until: Option<String>,
    /// Only refusals.
    pub refused: bool,
}

/// A [`RecordFilter`] with its values parsed. It tests records before they become JSON, which costs far more.
pub struct RecordMatcher {
    filter: RecordFilter,
    /// Empty until a name is resolved.
    handles: BTreeSet<u64>,
    /// Those of the KMS keys and KMIP objects with that name or these handles.
    key_ids: BTreeSet<String>,
    user_numbers: BTreeSet<u32>,
    times_ms: Option<Range<u64>>,
}

impl RecordMatcher {
    /// Parses the filter's values. Names match no use of a key before [`Self::resolve`].
    ///
    /// # Errors
    /// If no record can match.
    pub fn new(filter: RecordFilter) -> Result<Self> {
        check_command_and_kind(&filter)?;
        let bound = |option, time: &Option<String>, default| {
            time.as_deref().map_or(Ok(default), |time| parse_time(option, time))
        };
        let times = bound("since", &filter.since, 0)?..bound("until", &filter.until, u64::MAX)?;
        if times.is_empty() {
            bail!("--until must be later than --since: it names the first time that is left out");
        }
        Ok(Self {
            handles: filter
                .key
                .as_deref()
                .and_then(parse_handle)
                .into_iter()
                .chain(filter.key_parts.iter().copied())
                .collect(),
            key_ids: BTreeSet::new(),
            user_numbers: filter.user.iter().filter_map(|user| user.parse().ok()).collect(),
            times_ms: (filter.since.is_some() || filter.until.is_some()).then_some(times),
            filter,
        })
    }

    /// The earliest time that matches.
    #[must_use]
    pub fn since_ms(&self) -> u64 {
        self.times_ms.as_ref().map_or(0, |times| times.start)
    }

    /// The period in words, if the filter has one. It shows how `3m` was read.
    #[must_use]
    pub fn period_text(&self) -> Option<String> {
        let Range { start, end } = self.times_ms.clone()?;
        let from = if start == 0 { "the beginning".to_owned() } else { json::time(start) };
        let to = if end == u64::MAX { "now".to_owned() } else { json::time(end) };
        let in_minutes = self.filter.since.as_deref().and_then(|it| it.strip_suffix('m'));
        let ago = in_minutes.map(|count| format!(" ({count} minutes ago)"));
        Some(format!("from {from}{} to {to}", ago.unwrap_or_default()))
    }

    /// The times that match.
    pub(super) fn period_ms(&self) -> Range<u64> {
        self.times_ms.clone().unwrap_or(0..u64::MAX)
    }

    pub(super) fn set_since_ms(&mut self, since_ms: u64) {
        self.times_ms = Some(since_ms..self.period_ms().end);
    }

    /// The filter as it was given.
    #[must_use]
    pub fn filter(&self) -> &RecordFilter {
        &self.filter
    }

    /// The filter's key, if that is a handle.
    pub(super) fn handle(&self) -> Option<u64> {
        self.filter.key.as_deref().and_then(parse_handle)
    }

    /// Whether the filter has the name of a key, a user or a caller.
    #[must_use]
    pub fn needs_names(&self) -> bool {
        self.filter.key.is_some() && self.handle().is_none()
            || self.filter.user.as_ref().is_some_and(|user| user.parse::<u32>().is_err())
            || self.filter.caller.is_some()
    }

    /// The user of each use in a record that is in the period, with the key if a token key was used successfully.
    pub fn users_and_keys(&self, record: &Record) -> impl Iterator<Item = (u32, Option<u64>)> {
        let is_wanted = record.kind == RecordKind::Uses && self.can_match_uses();
        let uses = is_wanted.then(|| uses::decode(&record.body).unwrap_or_default());
        uses.into_iter().flatten().filter(|one| self.is_in_period(one)).map(|one| {
            (one.user, (one.status == 0 && !Handle(one.handle).is_session()).then_some(one.handle))
        })
    }

    /// Says so if some of these keys or users have no known name, and the filter looks for one.
    #[must_use]
    pub fn unnamed(
        &self,
        names: &NameIndex,
        used: &BTreeSet<(u32, Option<u64>)>,
    ) -> Option<String> {
        if self.filter.caller.is_some() && names.raised_ms > self.since_ms() {
            let time = json::time(names.raised_ms);
            return Some(format!(
                "records before the upgrade at {time} may lack their caller: give a later --since"
            ));
        }
        let unnamed = self.first_unnamed(names, used)?;
        Some(format!(
            "the logs have uses, but not the names, of some {unnamed}: add --archive, or record the names with `audit export --archive`"
        ))
    }

    /// Whether more names could change the answer.
    pub(super) fn lacks_names(
        &self,
        names: &NameIndex,
        used: &BTreeSet<(u32, Option<u64>)>,
    ) -> bool {
        self.unknown_key(names).is_some()
            || self.unknown_user(names).is_some()
            || self.first_unnamed(names, used).is_some()
    }

    fn first_unnamed(
        &self,
        names: &NameIndex,
        used: &BTreeSet<(u32, Option<u64>)>,
    ) -> Option<String> {
        let RecordFilter { key, user, .. } = &self.filter;
        let is_key_name = key.as_ref().is_some_and(|key| parse_handle(key).is_none());
        let is_user_name = user.as_ref().is_some_and(|user| user.parse::<u32>().is_err());
        used.iter().find_map(|&(user, handle)| {
            if let Some(handle) = handle.filter(|handle| is_key_name && !names.has_key(*handle)) {
                return Some(format!("keys, such as {handle:#x}"));
            }
            (is_user_name && user > 0 && !names.has_user(user))
                .then(|| format!("users, such as {user}"))
        })
    }

    /// Looks up the filter's names. Returns whether they stand for more than before.
    pub fn resolve(&mut self, names: &NameIndex) -> bool {
        let count = |it: &Self| it.handles.len() + it.key_ids.len() + it.user_numbers.len();
        let before = count(self);
        if let Some(user) = self.filter.user.as_ref().filter(|it| it.parse::<u32>().is_err()) {
            self.user_numbers.extend(names.users_named(user));
        }
        if let Some(key) = &self.filter.key {
            if self.handle().is_none() {
                self.handles.extend(names.keys_named(key));
            }
            self.key_ids.extend(names.key_ids(key, &self.handles));
        }
        count(self) > before
    }

    /// The keys that the filter's name of a key stands for, each with its label.
    pub fn named_keys(&self, names: &NameIndex) -> Vec<(u64, String)> {
        let handles = self.handles.iter().filter(|_| self.handle().is_none());
        handles.map(|it| (*it, names.label(*it).unwrap_or_default().to_owned())).collect()
    }

    /// Says so if the filter's name of a key stands for none.
    #[must_use]
    pub fn unknown_key(&self, names: &NameIndex) -> Option<String> {
        let key = self.filter.key.as_ref()?;
        (self.handles.is_empty() && self.key_ids.is_empty()).then(|| {
            format!(
                "the logs name no key `{}`. Give its handle, KMS id or alias, KMIP id, or label: {}. For a key that is older \
                 than the logs or than version 0.5.0, add --archive, or record the labels with `audit export --archive`. \
                 An alias from before 0.5.0 is in no log",
                escape::line(key),
                names.some_labels()
            )
        })
    }

    /// Says so if a record of the period shows that the logs lack some matches.
    pub(super) fn unlogged(&self, change: &ChangeRecord) -> Option<&'static str> {
        let is_of_older_hsm = change.command == "write-records"
            && change.result == 0
            && change.caller.is_some()
            && change.key_ids.is_empty()
            && change.handles.is_empty();
        if !self.matches_time(Some(change.time_ms)) {
            None
        } else if change.is_at_rate_limit || change.unlogged_refusals > 0 {
            Some(
                "refusals have reached an HSM's rate limit in this period, and further ones have no record",
            )
        } else {
            (is_of_older_hsm && !self.key_ids.is_empty()).then_some(
                "an HSM before version 0.6.0 has logged changes of KMS keys or KMIP objects without their key: see --command write-records",
            )
        }
    }

    /// Says so if the filter's user is neither a number nor in `names`, or if its caller is not.
    #[must_use]
    pub fn unknown_user(&self, names: &NameIndex) -> Option<String> {
        if let Some(caller) = self.filter.caller.as_ref().filter(|it| !names.has_caller(it)) {
            return Some(format!(
                "the logs name no caller `{}`. Give an access key, a subject, or a principal: {}",
                escape::line(caller),
                names.some_callers()
            ));
        }
        let user = self.filter.user.as_ref().filter(|_| self.user_numbers.is_empty())?;
        (!names.mentions_user(user)).then(|| {
            format!(
                "the logs name no user `{}`. Give a user's number, or a name: {}",
                escape::line(user),
                names.some_users()
            )
        })
    }

    /// Warns of each number in the filter that is also the name of another key or user.
    pub fn ambiguous_numbers(&self, names: &NameIndex) -> impl Iterator<Item = String> {
        let RecordFilter { key, user, .. } = &self.filter;
        let key = key.as_ref().filter(|key| parse_handle(key).is_some()).and_then(|key| {
            let other = *names.keys_named(key).difference(&self.handles).next()?;
            Some(format!(
                "{key} was read as a handle. For the key with that label, give --key {other:#x}"
            ))
        });
        let user = user.as_ref().filter(|user| user.parse::<u32>().is_ok()).and_then(|user| {
            let other = names.users_named(user).find(|other| !self.user_numbers.contains(other))?;
            Some(format!(
                "in uses of keys, {user} was read as a number. For the user with that name, give --user {other}"
            ))
        });
        key.into_iter().chain(user)
    }

    /// Warns of each number in the filter that is no known key's or user's.
    pub fn unknown_numbers(&self, names: &NameIndex) -> impl Iterator<Item = String> {
        let keys = self.handles.iter().filter(|handle| !names.has_key(**handle));
        let users = self.user_numbers.iter().filter(|number| !names.has_user(**number));
        let keys = keys.map(|handle| format!("the logs name no key {handle:#x}: check the handle"));
        keys.chain(users.map(|number| format!("the logs name no user {number}: check the number")))
    }

    /// Whether a use of a key can match.
    #[must_use]
    pub fn can_match_uses(&self) -> bool {
        let RecordFilter { command, kind, .. } = &self.filter;
        command.as_deref().is_none_or(is_function)
            && kind.as_deref().is_none_or(|kind| kind == RecordKind::Uses.name())
    }

    /// The uses of keys in a record that match. `reader` must get all records of a log.
    #[must_use]
    pub fn matching_uses<'a>(
        &self,
        reader: &'a mut UseReader,
        record: &Record,
    ) -> Vec<AttributedUse<'a>> {
        if record.kind == RecordKind::Uses && !self.matches_number_and_kind(record) {
            return Vec::new();
        }
        let mut uses = reader.read(record);
        uses.retain(|it| {
            self.matches_use(&it.one) && self.matches_caller(it.claim.map(|(caller, _)| caller))
        });
        uses
    }

    /// The lines of a record that match, as JSON. A record of key uses has many.
    #[must_use]
    pub fn matching(&self, reader: &mut UseReader, record: &Record) -> Vec<Value> {
        let uses = self.matching_uses(reader, record);
        let body = record.body.as_slice();
        let matches = match record.kind {
            RecordKind::Uses => return uses.iter().map(|one| json::of_use(record, one)).collect(),
            _ if !self.matches_number_and_kind(record) => false,
            RecordKind::Change | RecordKind::Event => match ChangeRecord::decode(body) {
                Ok(change) => self.matches_change(&change),
                Err(_) => self.matches_other(None, None),
            },
            RecordKind::Checkpoint => {
                self.matches_other(Checkpoint::decode(body).ok().map(|it| it.time_ms), None)
            }
            RecordKind::Pruned => {
                let pruned = PrunedRecord::decode(body).ok();
                self.matches_other(
                    pruned.as_ref().map(|it| it.time_ms),
                    pruned.map(|it| it.user_name),
                )
            }
            RecordKind::Start | RecordKind::Install | RecordKind::Allowance => {
                self.matches_other(None, None)
            }
        };
        Vec::from_iter(matches.then(|| json::of_other(record)).flatten())
    }

    fn matches_number_and_kind(&self, record: &Record) -> bool {
        let RecordFilter { record: number, kind, .. } = &self.filter;
        number.is_none_or(|number| number == record.sequence)
            && kind.as_ref().is_none_or(|kind| kind == record.kind.name())
    }

    fn matches_use(&self, one: &KeyUse) -> bool {
        let RecordFilter { key, user, command, refused, .. } = &self.filter;
        (key.is_none() || self.handles.contains(&one.handle))
            && (user.is_none() || self.user_numbers.contains(&one.user))
            && command.as_ref().is_none_or(|command| command == one.function.name())
            && (!refused || one.status != 0)
            && self.is_in_period(one)
    }

    fn matches_caller(&self, caller: Option<&Caller>) -> bool {
        self.filter.caller.as_ref().is_none_or(|wanted| {
            caller.is_some_and(|it| caller_names(it).any(|name| name == **wanted))
        })
    }

    /// A counter matches if any of its uses may be in the period.
    fn is_in_period(&self, one: &KeyUse) -> bool {
        self.times_ms.as_ref().is_none_or(|it| one.last_ms >= it.start && one.time_ms < it.end)
    }

    fn matches_change(&self, change: &ChangeRecord) -> bool {
        let RecordFilter { key, user, command, refused, .. } = &self.filter;
        let is_user = |user: &String| {
            let names = [&change.user_name, &change.target_user];
            names.iter().any(|name| !name.is_empty() && name.eq_ignore_ascii_case(user))
                || [change.user, change.target_number]
                    .iter()
                    .any(|number| *number > 0 && self.user_numbers.contains(number))
        };
        let is_command = |command: &String| {
            *command == change.command
                || change.management.is_some() && *command == text::opcode(change).name
        };
        let mut keys = change.handles.iter().chain(&change.kept).chain(&change.destroyed);
        let has_id = change.key_ids.iter().any(|id| self.key_ids.contains(id));
        (key.is_none() || has_id || keys.any(|key| self.handles.contains(key)))
            && user.as_ref().is_none_or(is_user)
            && self.matches_caller(change.caller.as_deref())
            && command.as_ref().is_none_or(is_command)
            && (!refused || change.result != 0 && change.result != CKR_RECORD_CHANGED)
            && self.matches_time(Some(change.time_ms))
    }

    /// For a record without key, command and result.
    fn matches_other(&self, time_ms: Option<u64>, user_name: Option<String>) -> bool {
        let RecordFilter { key, user, command, refused, .. } = &self.filter;
        key.is_none()
            && self.matches_caller(None)
            && command.is_none()
            && !refused
            && (user.is_none() || *user == user_name)
            && self.matches_time(time_ms)
    }

    fn matches_time(&self, time_ms: Option<u64>) -> bool {
        self.times_ms.as_ref().is_none_or(|times| time_ms.is_some_and(|time| times.contains(&time)))
    }
}

fn parse_handle(key: &str) -> Option<u64> {
    match key.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => key.parse().ok(),
    }
}

fn is_function(command: &str) -> bool {
    KeyOperation::ALL.iter().any(|function| function.name() == command)
}

fn check_command_and_kind(filter: &RecordFilter) -> Result {
    let kinds = RecordKind::ALL.map(RecordKind::name);
    if let Some(kind) = filter.kind.as_deref().filter(|kind| !kinds.contains(kind)) {
        bail!(
            "no record has the kind `{}`. The kinds are: {}",
            escape::line(kind),
            kinds.join(", ")
        );
    }
    if let Some(kind) =
        filter.kind.as_deref().filter(|kind| !["change", "event", "uses"].contains(kind))
    {
        let has_times = filter.since.is_some() || filter.until.is_some();
        if filter.key.is_some()
            || filter.caller.is_some()
            || filter.refused
            || filter.user.is_some() && kind != "pruned"
            || has_times && !["pruned", "checkpoint"].contains(&kind)
        {
            bail!(
                "a record of the kind {kind} lacks what the other filters ask for: give --kind alone"
            );
        }
    }
    let Some(command) = filter.command.as_deref() else { return Ok(()) };
    // A server names its events after the requests of its owner.
    let is_command = ["server-", "SR_SERVER_"].iter().any(|prefix| command.starts_with(prefix))
        || command_names().any(|name| name == command)
        || text::opcode_names().any(|name| name == command);
    if !is_command && !is_function(command) {
        let functions = KeyOperation::ALL.map(KeyOperation::name);
        let commands: BTreeSet<_> = command_names().collect();
        bail!(
            "no record has the command `{}`. Give a use of a key ({}), an opcode such as CN_LOGIN, or a command: {}, server-…",
            escape::line(command),
            functions.join(", "),
            Vec::from_iter(commands).join(", ")
        );
    }
    let kinds: &[&str] = if is_command { &["change", "event"] } else { &["uses"] };
    if filter.kind.as_deref().is_some_and(|kind| !kinds.contains(&kind)) {
        bail!("--command {} matches only --kind {}", escape::line(command), kinds.join(" or "));
    }
    Ok(())
}

fn parse_time(option: &str, time: &str) -> Result<u64> {
    if let Ok(seconds @ 1..) = calendar::period(time) {
        return Ok(calendar::now().saturating_sub(seconds) * 1000);
    }
    let beginning = time.strip_suffix('Z').or(time.strip_suffix("+00:00")).unwrap_or(time);
    // Records have milliseconds.
    let beginning = match beginning.split_once('.') {
        Some((seconds, fraction)) => format!("{seconds}.{}", fraction.get(..3).unwrap_or(fraction)),
        None => beginning.to_owned(),
    };
    let time_ms = first_ms_from(&beginning);
    // A field with a digit missing would be read as its tens: 2026-1 as October.
    let has_whole_fields = matches!(beginning.len(), 4 | 7 | 10 | 13 | 16 | 19 | 21..);
    if !has_whole_fields || !json::time(time_ms).starts_with(&beginning) {
        bail!(
            "--{option} takes a period before now (30m, 12h, 7d), or a time in UTC or its beginning (2026-11-24T15:00:00Z, \
             2026-11-24), not `{}`",
            escape::line(time)
        );
    }
    Ok(time_ms)
}

/// The first millisecond whose text does not sort before `time`, which may be just the beginning of one.
fn first_ms_from(time: &str) -> u64 {
    const YEAR_10000_MS: u64 = 253_402_300_800_000;
    let (mut low, mut high) = (0, YEAR_10000_MS);
    while low < high {
        let middle = low.midpoint(high);
        if json::time(middle).as_str() < time { low = middle + 1 } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-24T15:00:00.000Z
    const TIME_MS: u64 = 1_795_532_400_000;

    #[test]
    fn times_are_read_exactly_or_refused() {
        for time in ["2026-11-24T15", "2026-11-24T15:00Z", "2026-11-24T15:00:00.000123+00:00"] {
            assert_eq!(parse_time("since", time).unwrap(), TIME_MS, "{time}");
        }
        let week_ago = parse_time("since", "7d").unwrap() / 1000;
        assert!(calendar::now() - week_ago >= 7 * calendar::DAY_SECONDS && week_ago > 0);
        for time in
            ["", "7", "7w", "none", "2026-1", "2026-02-30", "24.11.2026", "2026-11-24T15:00+01:00"]
        {
            assert!(parse_time("since", time).is_err(), "{time}");
        }
    }

    #[test]
    fn filters_that_cannot_match_are_refused() {
        let refusal = |command: &str, kind: &str| {
            let (command, kind) = (Some(command.to_owned()), Some(kind.to_owned()));
            let matcher = RecordMatcher::new(RecordFilter { command, kind, ..Default::default() });
            matcher.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert!(refusal("delete", "change").contains("destroy-object"));
        assert!(refusal("sign", "use").contains("uses"));
        assert!(refusal("sign", "change").contains("only --kind uses"));
        for command in ["CN_GENERATE_KEY_PAIR", "CN_LOGIN", "server-create-backup", "inventory"] {
            assert_eq!(refusal(command, "event"), "", "{command}");
        }
    }

    #[test]
    fn a_use_and_a_change_must_match_every_filter() {
        let one = KeyUse {
            time_ms: TIME_MS,
            last_ms: TIME_MS,
            count: 1,
            login: 1,
            user: 3,
            client: [1; 8],
            handle: 0x680001,
            mechanism: 0,
            function: uses::KeyOperation::Sign,
            status: 0,
        };
        let change = ChangeRecord {
            time_ms: TIME_MS,
            user: 3,
            handles: vec![0x680001],
            command: "sign".to_owned(),
            ..ChangeRecord::default()
        };
        let text = |text: &str| Some(text.to_owned());
        for (filter, expected) in [
            (RecordFilter::default(), true),
            (
                RecordFilter {
                    key: text("0x680001"),
                    user: text("3"),
                    command: text("sign"),
                    ..Default::default()
                },
                true,
            ),
            (
                RecordFilter {
                    since: text("2026-11-24T15"),
                    until: text("2026-11-25"),
                    ..Default::default()
                },
                true,
            ),
            (RecordFilter { since: text("2026-11-24T15:00:00.001Z"), ..Default::default() }, false),
            (RecordFilter { until: text("2026-11-24T15"), ..Default::default() }, false),
            (RecordFilter { key: text("1"), ..Default::default() }, false),
            (RecordFilter { user: text("4"), ..Default::default() }, false),
            (RecordFilter { user: text("alice"), ..Default::default() }, false),
            (RecordFilter { command: text("verify"), ..Default::default() }, false),
            (RecordFilter { refused: true, ..Default::default() }, false),
        ] {
            let matcher = RecordMatcher::new(filter).unwrap();
            assert_eq!([matcher.matches_use(&one), matcher.matches_change(&change)], [expected; 2]);
        }
    }
}
