//! Rows of events, as CloudTrail has them.

use rusqlite::{Connection, Row};
use serde_json::Value;

use super::clamped;

pub(super) const SCHEMA: &str = "
CREATE TABLE events (
    number INTEGER PRIMARY KEY AUTOINCREMENT,
    event_id TEXT NOT NULL UNIQUE,
    account TEXT NOT NULL,
    time_ms INTEGER NOT NULL,
    source TEXT NOT NULL,
    name TEXT NOT NULL,
    read_only INTEGER NOT NULL,
    user TEXT,
    access_key TEXT,
    record TEXT NOT NULL,
    -- 1: what came of the call is not known yet
    open INTEGER NOT NULL,
    -- 1: it is in a file
    delivered INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE INDEX events_by_time ON events (account, time_ms, number);
CREATE INDEX events_by_kind ON events (account, read_only, time_ms, number);
CREATE INDEX events_to_deliver ON events (account, number) WHERE delivered = 0;
CREATE TABLE resources (
    number INTEGER NOT NULL REFERENCES events ON DELETE CASCADE,
    type TEXT NOT NULL,
    name TEXT NOT NULL,
    PRIMARY KEY (number, name)
) STRICT;
CREATE INDEX resources_by_name ON resources (name);
";

/// One event.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TrailEvent {
    /// A UUID.
    pub(crate) id: String,
    pub(crate) account: String,
    /// Milliseconds since 1970.
    pub(crate) time_ms: u64,
    /// `cloudhsm.amazonaws.com`.
    pub(crate) source: String,
    /// `CreateHsm`.
    pub(crate) name: String,
    pub(crate) read_only: bool,
    pub(crate) user: Option<String>,
    pub(crate) access_key: Option<String>,
    /// Types and names of its resources.
    pub(crate) resources: Vec<(String, String)>,
    /// All of it, in CloudTrail's record format.
    pub(crate) record: Value,
}

/// An event with its place in the history.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredEvent {
    pub(crate) number: i64,
    pub(crate) event: TrailEvent,
}

named_enum! {
    /// The attributes for looking up events.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) enum LookupAttribute {
        EventId = "EventId",
        EventName = "EventName",
        ReadOnly = "ReadOnly",
        Username = "Username",
        ResourceType = "ResourceType",
        ResourceName = "ResourceName",
        EventSource = "EventSource",
        AccessKeyId = "AccessKeyId",
    }
}

impl LookupAttribute {
    fn condition(self) -> &'static str {
        match self {
            Self::EventId => "event_id = ?6",
            Self::EventName => "name = ?6",
            Self::ReadOnly => "read_only = (?6 = 'true')",
            Self::Username => "user = ?6",
            Self::ResourceType => "number IN (SELECT number FROM resources WHERE type = ?6)",
            Self::ResourceName => "number IN (SELECT number FROM resources WHERE name = ?6)",
            Self::EventSource => "source = ?6",
            Self::AccessKeyId => "access_key = ?6",
        }
    }
}

/// An event query. The newest events come first.
pub(crate) struct EventQuery<'a> {
    pub(crate) account: &'a str,
    /// Milliseconds since 1970, both included.
    pub(crate) from_ms: u64,
    pub(crate) to_ms: u64,
    pub(crate) attribute: Option<(LookupAttribute, &'a str)>,
    /// Time and number of the last one that was given before.
    pub(crate) after: Option<(i64, i64)>,
    pub(crate) count: usize,
}

impl EventQuery<'_> {
    pub(crate) fn run(&self, db: &Connection) -> rusqlite::Result<Vec<StoredEvent>> {
        let condition = self.attribute.map_or("?6 IS NULL", |(which, _)| which.condition());
        let mut query = db.prepare_cached(&format!(
            "SELECT {COLUMNS} FROM events WHERE account = ?1 AND time_ms BETWEEN ?2 AND ?3 \
             AND (time_ms, number) < (?4, ?5) AND open = 0 AND {condition} \
             ORDER BY time_ms DESC, number DESC LIMIT ?7"
        ))?;
        let (time, number) = self.after.unwrap_or((i64::MAX, i64::MAX));
        let (from, to) = (clamped(self.from_ms), clamped(self.to_ms));
        let value = self.attribute.map(|(_, value)| value);
        let values = (self.account, from, to, time, number, value, self.count as i64);
        let found = query.query_map(values, found)?;
        let mut found = found.collect::<rusqlite::Result<Vec<_>>>()?;
        for one in &mut found {
            one.event.resources = resources(db, one.number)?;
        }
        Ok(found)
    }
}

const COLUMNS: &str =
    "number, event_id, account, time_ms, source, name, read_only, user, access_key, record";

fn found(row: &Row<'_>) -> rusqlite::Result<StoredEvent> {
    let record = row.get_ref(9)?.as_str()?;
    let event = TrailEvent {
        id: row.get(1)?,
        account: row.get(2)?,
        time_ms: row.get::<_, i64>(3)?.unsigned_abs(),
        source: row.get(4)?,
        name: row.get(5)?,
        read_only: row.get(6)?,
        user: row.get(7)?,
        access_key: row.get(8)?,
        resources: Vec::new(),
        record: super::known(serde_json::from_str(record).ok(), record)?,
    };
    Ok(StoredEvent { number: row.get(0)?, event })
}

fn resources(db: &Connection, number: i64) -> rusqlite::Result<Vec<(String, String)>> {
    let mut query =
        db.prepare_cached("SELECT type, name FROM resources WHERE number = ?1 ORDER BY name")?;
    query.query_map([number], |row| Ok((row.get(0)?, row.get(1)?)))?.collect()
}

impl TrailEvent {
    /// Inserts the event, or adds the result to an open one. A closed event never changes.
    pub(crate) fn write(&self, db: &Connection, open: bool) -> rusqlite::Result<()> {
        let number: Option<i64> = {
            let mut insert = db.prepare_cached(
                "INSERT INTO events (event_id, account, time_ms, source, name, read_only, user, \
                 access_key, record, open) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10) \
                 ON CONFLICT (event_id) DO UPDATE SET record = excluded.record, open = excluded.open \
                 WHERE open = 1 RETURNING number",
            )?;
            let values = (
                &self.id,
                &self.account,
                clamped(self.time_ms),
                &self.source,
                &self.name,
                self.read_only,
                &self.user,
                &self.access_key,
                self.record.to_string(),
                open,
            );
            let mut rows = insert.query(values)?;
            let number = rows.next()?.map(|row| row.get(0)).transpose()?;
            // A statement that returns rows has done its work only when they are all read.
            while rows.next()?.is_some() {}
            number
        };
        let Some(number) = number else { return Ok(()) };
        for (kind, name) in &self.resources {
            db.execute(
                "INSERT OR IGNORE INTO resources VALUES (?1, ?2, ?3)",
                (number, kind, name),
            )?;
        }
        Ok(())
    }

    /// The events whose process ended before it recorded their result.
    pub(crate) fn left_open(db: &Connection) -> rusqlite::Result<Vec<Self>> {
        let mut query =
            db.prepare(&format!("SELECT {COLUMNS} FROM events WHERE open = 1 ORDER BY number"))?;
        query.query_map([], |row| Ok(found(row)?.event))?.collect()
    }

    /// The first ones of an account that are in no file yet.
    pub(crate) fn undelivered(
        db: &Connection,
        account: &str,
        count: usize,
    ) -> rusqlite::Result<Vec<StoredEvent>> {
        let mut query = db.prepare_cached(&format!(
            "SELECT {COLUMNS} FROM events WHERE account = ?1 AND delivered = 0 AND open = 0 \
             ORDER BY number LIMIT ?2"
        ))?;
        query.query_map((account, count as i64), found)?.collect()
    }

    /// Marks events as delivered.
    pub(crate) fn delivered(db: &Connection, events: &[StoredEvent]) -> rusqlite::Result<()> {
        let mut update = db.prepare_cached("UPDATE events SET delivered = 1 WHERE number = ?1")?;
        events.iter().try_for_each(|found| update.execute([found.number]).map(drop))
    }

    /// Deletes events before `before_ms`. Each account keeps at most `max` read-only events and `max` others, so that
    /// frequent readers don't push changes out.
    pub(crate) fn forget(
        db: &Connection,
        account: &str,
        before_ms: u64,
        max: usize,
    ) -> rusqlite::Result<()> {
        db.execute(
            "DELETE FROM events WHERE account = ?1 AND time_ms < ?2",
            (account, clamped(before_ms)),
        )?;
        for read_only in [false, true] {
            db.execute(
                "DELETE FROM events WHERE number IN (SELECT number FROM events \
                 WHERE account = ?1 AND read_only = ?2 ORDER BY time_ms DESC, number DESC \
                 LIMIT -1 OFFSET ?3)",
                (account, read_only, max as i64),
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::history::HistoryDatabase;

    const ACCOUNT: &str = "111122223333";

    fn event(number: u64, name: &str, read_only: bool) -> TrailEvent {
        TrailEvent {
            id: format!("event-{number}"),
            account: ACCOUNT.to_owned(),
            time_ms: 1_000 + number / 2,
            source: "cloudhsm.amazonaws.com".to_owned(),
            name: name.to_owned(),
            read_only,
            user: Some("admin".to_owned()),
            access_key: Some("AKIDEXAMPLE000000000".to_owned()),
            resources: vec![("AWS::CloudHSM::Cluster".to_owned(), format!("cluster-{number}"))],
            record: json!({ "eventName": name }),
        }
    }

    fn all() -> EventQuery<'static> {
        let (from_ms, to_ms) = (0, u64::MAX);
        EventQuery { account: ACCOUNT, from_ms, to_ms, attribute: None, after: None, count: 100 }
    }

    fn ids(history: &HistoryDatabase, lookup: &EventQuery<'_>) -> Vec<String> {
        let found = history.read(|db| lookup.run(db)).unwrap();
        found.into_iter().map(|found| found.event.id).collect()
    }

    fn filled() -> HistoryDatabase {
        let history = HistoryDatabase::in_memory();
        for number in 0..6 {
            let name = if number % 2 == 0 { "CreateHsm" } else { "DescribeClusters" };
            let event = event(number, name, number % 2 == 1);
            history.change(|db| event.write(db, false)).unwrap();
        }
        history
    }

    #[test]
    fn the_newest_come_first_and_pages_neither_repeat_nor_leave_out() {
        let history = filled();
        let mut pages = Vec::new();
        let mut after = None;
        loop {
            let lookup = EventQuery { after, count: 4, ..all() };
            let found = history.read(|db| lookup.run(db)).unwrap();
            let Some(last) = found.last() else { break };
            after = Some((last.event.time_ms as i64, last.number));
            pages.extend(found.into_iter().map(|found| found.event.id));
        }
        assert_eq!(pages, ["event-5", "event-4", "event-3", "event-2", "event-1", "event-0"]);
    }

    #[test]
    fn each_attribute_finds_its_events() {
        let history = filled();
        for (attribute, value, count) in [
            (LookupAttribute::EventId, "event-3", 1),
            (LookupAttribute::EventName, "CreateHsm", 3),
            (LookupAttribute::ReadOnly, "true", 3),
            (LookupAttribute::ReadOnly, "false", 3),
            (LookupAttribute::Username, "admin", 6),
            (LookupAttribute::Username, "mallory", 0),
            (LookupAttribute::ResourceType, "AWS::CloudHSM::Cluster", 6),
            (LookupAttribute::ResourceName, "cluster-2", 1),
            (LookupAttribute::EventSource, "logs.amazonaws.com", 0),
            (LookupAttribute::AccessKeyId, "AKIDEXAMPLE000000000", 6),
        ] {
            let lookup = EventQuery { attribute: Some((attribute, value)), ..all() };
            assert_eq!(ids(&history, &lookup).len(), count, "{attribute:?} {value}");
        }
        let other = EventQuery { account: "444455556666", ..all() };
        assert!(ids(&history, &other).is_empty(), "another account's are not shown");
        let early = EventQuery { from_ms: 1_001, to_ms: 1_001, ..all() };
        assert_eq!(ids(&history, &early), ["event-3", "event-2"]);
    }

    #[test]
    fn an_open_event_is_shown_once_it_is_closed_and_then_stays() {
        let history = HistoryDatabase::in_memory();
        let mut one = event(1, "CreateHsm", false);
        history.change(|db| one.write(db, true)).unwrap();
        assert!(ids(&history, &all()).is_empty());
        assert_eq!(history.read(TrailEvent::left_open).unwrap().len(), 1);
        one.record = json!({ "errorCode": "x" });
        history.change(|db| one.write(db, false)).unwrap();
        one.record = json!({});
        history.change(|db| one.write(db, false)).unwrap();
        let found = history.read(|db| all().run(db)).unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].event.record, json!({ "errorCode": "x" }));
        assert_eq!(found[0].event.resources.len(), 1);
    }

    #[test]
    fn who_looks_all_the_time_does_not_push_changes_out() {
        let history = filled();
        for number in 6..50 {
            let event = event(number, "DescribeClusters", true);
            history.change(|db| event.write(db, false)).unwrap();
        }
        history.change(|db| TrailEvent::forget(db, ACCOUNT, 0, 3)).unwrap();
        let left = ids(&history, &all());
        assert_eq!(left, ["event-49", "event-48", "event-47", "event-4", "event-2", "event-0"]);
        history.change(|db| TrailEvent::forget(db, ACCOUNT, 1_002, 3)).unwrap();
        assert_eq!(ids(&history, &all()).len(), 4);
    }
}
