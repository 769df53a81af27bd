//! CloudTrail's part: an event for each call of the region's API, and for each change to an HSM user.
//!
//! The trail records a changing call before it runs, and its result before it answers. So even a crash leaves no change
//! without an event. `api::monitoring` finds events; [`TrailDelivery`] writes them into files.
//!
//! Modules: `record` and `hsm_users` build events, `delivery` writes their files, and `key` signs the digests.

mod delivery;
mod hsm_users;
mod key;
mod record;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

pub(crate) use delivery::TrailDelivery;
pub(crate) use hsm_users::{RecordOrigin, of_change};

use strongroom_aws::document::Document;

use crate::api::Caller;
use crate::api_error::ApiError;
use crate::history::{HistoryDatabase, TrailEvent};
use crate::ids;
use crate::lock;
use crate::region_file::RateLimit;
use crate::server::{AwsService, RateLimiter};

/// The trail's name. Its files also use it as the bucket's name if the region has no bucket.
pub(crate) const TRAIL: &str = "strongroom";
const BUCKET: &str = "strongroom-trail";

/// Calls that are refused before anything is looked at are recorded up to this rate for each access key:
/// a flood of them must not push other events out.
const REFUSALS: RateLimit = RateLimit { per_second: 1, burst: 100 };

type Result<T> = std::result::Result<T, ApiError>;

/// Records calls.
pub(crate) struct Trail {
    history: Arc<HistoryDatabase>,
    region: String,
    refusals: Mutex<RateLimiter>,
}

/// A call, as far as it is known before it is answered.
#[derive(Clone, Copy)]
pub(crate) struct CallRecord<'a> {
    pub(crate) service: AwsService,
    pub(crate) operation: &'a str,
    pub(crate) caller: &'a Caller,
    /// Whether the caller has signed it: else somebody has only named the access key.
    pub(crate) is_authenticated: bool,
    /// `None` if it is malformed.
    pub(crate) input: Option<&'a Document>,
    pub(crate) from: IpAddr,
    pub(crate) agent: Option<&'a str>,
    pub(crate) request_id: &'a str,
    pub(crate) now_ms: u64,
}

impl Trail {
    /// # Errors
    /// If the history fails.
    pub(crate) fn new(history: Arc<HistoryDatabase>, region: &str) -> rusqlite::Result<Self> {
        let trail = Self {
            history,
            region: region.to_owned(),
            refusals: Mutex::new(RateLimiter::new(REFUSALS)),
        };
        trail.close_left_open()?;
        Ok(trail)
    }

    /// Answers a call that only reads, and records it.
    pub(crate) fn reading(
        &self,
        call_record: &CallRecord<'_>,
        answer: impl FnOnce() -> Result<Document>,
    ) -> Result<Document> {
        let answer = answer();
        let mut event = record::begun(call_record, ids::new_uuid()?, &self.region, true);
        record::ended(&mut event, &answer);
        self.history.change(|db| event.write(db, false)).map_err(not_recorded)?;
        answer
    }

    /// Records a changing call, then answers it.
    pub(crate) fn changing(
        &self,
        call_record: &CallRecord<'_>,
        answer: impl FnOnce() -> Result<Document>,
    ) -> Result<Document> {
        let mut event = record::begun(call_record, ids::new_uuid()?, &self.region, false);
        self.history.change(|db| event.write(db, true)).map_err(not_recorded)?;
        let answer = answer();
        record::ended(&mut event, &answer);
        if let Err(e) = self.history.change(|db| event.write(db, false)) {
            // The change is done, but its event shows no result.
            tracing::error!(
                "cannot record the result of {} in the trail: {e}",
                call_record.operation
            );
        }
        answer
    }

    /// Records a call that was refused before anything was looked at.
    pub(crate) fn refused(&self, call_record: &CallRecord<'_>, read_only: bool, error: &ApiError) {
        let admitted =
            lock(&self.refusals).admits(&call_record.caller.access_key, call_record.now_ms);
        let Some(id) = ids::new_uuid().ok().filter(|_| admitted) else { return };
        let mut event = record::begun(call_record, id, &self.region, read_only);
        record::ended(&mut event, &Err(error.clone()));
        if let Err(e) = self.history.change(|db| event.write(db, false)) {
            tracing::error!(
                "cannot record a refused {} call in the trail: {e}",
                call_record.operation
            );
        }
    }

    /// Closes the events of calls that a crash interrupted.
    fn close_left_open(&self) -> rusqlite::Result<()> {
        self.history.change(|db| {
            for mut event in TrailEvent::left_open(db)? {
                record::failed(
                    &mut event,
                    "InternalFailure",
                    "The control plane ended during this call. The call may have been accepted.",
                );
                event.write(db, false)?;
            }
            Ok(())
        })
    }
}

fn not_recorded(error: rusqlite::Error) -> ApiError {
    tracing::error!("cannot record a call in the trail: {error}");
    if error.sqlite_error_code() == Some(rusqlite::ErrorCode::DiskFull) {
        let message =
            "The call cannot be recorded: disk full. Free some space on the control plane's disk.";
        return ApiError::internal(message);
    }
    ApiError::internal(
        "The call failed because it cannot be recorded in the event history. See the control plane's log.",
    )
}

#[cfg(test)]
mod tests;
