//! Remembers the answers to changes, so that an SDK's retry does not run twice.
//!
//! SDKs give each call an id that all its attempts carry (`amz-sdk-invocation-id`).

use strongroom_aws::cbor;
use strongroom_aws::document::Document;

use super::database::{Result, Transaction, values};

/// SDKs give up long before.
const KEPT_MS: u64 = 15 * 60 * 1000;

/// One call of an SDK.
#[derive(Clone, Copy)]
pub(crate) struct SdkInvocation<'a> {
    pub(crate) access_key: &'a str,
    pub(crate) id: &'a str,
    /// SHA-256 over the operation and the body: the same id with another request is another call.
    pub(crate) request: &'a [u8],
}

impl SdkInvocation<'_> {
    /// The earlier answer, if any.
    pub(crate) fn answered(&self, db: &Transaction<'_>) -> Result<Option<Document>> {
        let query = "SELECT reply FROM replies \
            WHERE access_key = ?1 AND invocation = ?2 AND request = ?3";
        let call = values![self.access_key, self.id, self.request];
        let found: Option<Vec<u8>> = db.first(query, call, |row| row.get(0))?;
        Ok(found.and_then(|reply| cbor::decode(&reply).ok()))
    }

    /// Keeps an answer, with the change itself.
    pub(crate) fn keep(&self, db: &Transaction<'_>, reply: &Document, now_ms: u64) -> Result<()> {
        let old = now_ms.saturating_sub(KEPT_MS);
        db.execute("DELETE FROM replies WHERE at_ms < ?1", values![old])?;
        let reply = cbor::encode(reply);
        db.execute(
            "INSERT INTO replies VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT (access_key, invocation) \
             DO UPDATE SET request = ?3, reply = ?4, at_ms = ?5",
            values![self.access_key, self.id, self.request, &reply[..], now_ms],
        )
    }
}
