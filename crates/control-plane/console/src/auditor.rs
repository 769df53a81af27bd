//! An auditor's login to a cluster of servers, and the searches of its audit logs.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use serde_json::Value;
use strongroom_audit_tools::query::{ClusterSearch, RecordFilter, SearchResult};
use strongroom_client::Client;

use crate::cache::Cache;
use crate::reply::{PageError, Result};
use crate::view::text::DAY_SECONDS;

/// A search is repeated this long after its result was first shown.
const RESULT_AGE_MAX: Duration = Duration::from_secs(3);
/// The records on the page of audit records.
pub(crate) const RECORDS_MAX: usize = 100;
/// The days on a key's page.
pub(crate) const HISTORY_DAYS: u64 = 30;

/// A client that is logged in as an auditor. The cluster lets it change nothing.
pub struct AuditorLogin {
    /// The auditor's name.
    pub name: String,
    /// The client.
    pub client: Client,
    /// The archive of audit logs: a directory or `s3://…`.
    pub archive: Option<String>,
}

/// A search's result, or why there is none.
pub(crate) type SearchOutcome<T> = std::result::Result<T, String>;

/// A key's uses in the last days.
#[derive(Clone)]
pub(crate) struct KeyHistory {
    /// Successful uses, by days since 1970.
    pub(crate) days: BTreeMap<u64, u64>,
    pub(crate) sums: SearchResult,
}

pub(crate) struct AuditorAccess {
    pub(crate) login: AuditorLogin,
    /// By the page's query.
    records: Cache<SearchOutcome<SearchResult>>,
    /// By handle.
    histories: Cache<SearchOutcome<KeyHistory>>,
}

impl AuditorAccess {
    pub(crate) fn new(login: AuditorLogin) -> Self {
        Self { login, records: Cache::new(), histories: Cache::new() }
    }

    /// The client, unless its login has ended.
    pub(crate) fn client(&self) -> Result<&Client> {
        let ended = "The auditor's login has ended. Start `strongroom console --login` again.";
        let client = &self.login.client;
        client
            .logged_in()
            .map(|_| client)
            .ok_or_else(|| PageError::new(StatusCode::FORBIDDEN, ended))
    }

    /// The newest matching records; `None` while they are being read. `query` stands for the filter.
    pub(crate) fn records(
        &self,
        query: &str,
        filter: RecordFilter,
        began: Instant,
    ) -> Option<SearchOutcome<SearchResult>> {
        // Without a filter, the cluster's own housekeeping would fill the page.
        let RecordFilter { key, user, caller, command, refused, .. } = &filter;
        let shows_all = *refused || [key, user, caller, command].iter().any(|it| it.is_some());
        let is_wanted = move |line: &Value| shows_all || line.get("opcode").is_some();
        let search =
            self.search(filter, move |mut search| Ok(search.newest(RECORDS_MAX, is_wanted)?));
        self.records.get_recent(query, RESULT_AGE_MAX, began, search)
    }

    /// A key's uses from this day on; `None` while they are being read.
    pub(crate) fn history(
        &self,
        (handle, key_parts): (u64, Vec<u64>),
        first_day: u64,
        began: Instant,
    ) -> Option<SearchOutcome<KeyHistory>> {
        let since = strongroom_audit::json::time(first_day * DAY_SECONDS * 1000);
        let filter = RecordFilter {
            key: Some(handle.to_string()),
            key_parts,
            since: Some(since),
            ..RecordFilter::default()
        };
        let search = self.search(filter, |mut search| {
            let (sums, days) = search.summary(|days: &mut BTreeMap<_, _>, it| {
                if it.one.status == 0 {
                    *days.entry(it.one.last_ms / 1000 / DAY_SECONDS).or_default() += it.one.count;
                }
            })?;
            Ok(KeyHistory { days, sums })
        });
        self.histories.get_recent(&handle.to_string(), RESULT_AGE_MAX, began, search)
    }

    fn search<T, F>(
        &self,
        filter: RecordFilter,
        run: F,
    ) -> impl FnOnce() -> SearchOutcome<T> + use<T, F>
    where
        F: FnOnce(ClusterSearch) -> std::result::Result<T, Box<dyn std::error::Error>>,
    {
        let (client, archive) = (self.login.client.clone(), self.login.archive.clone());
        move || {
            // One at a time: each may read much of the cluster's logs.
            static TURN: Mutex<()> = Mutex::new(());
            let _turn = crate::lock(&TURN);
            let search = ClusterSearch::open(client, archive.as_deref(), filter)
                .map_err(|e| e.to_string())?;
            run(search).map_err(|e| e.to_string())
        }
    }
}
