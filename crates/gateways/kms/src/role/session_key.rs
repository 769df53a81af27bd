//! The keys that authenticate session tokens: one for each day, stored as an access key's secret is.
//!
//! Gateways hold them in memory, so a forged token costs no operation in an HSM and no entry in its audit log. A key
//! counts only for sessions that began on its day, which limits what a lost gateway or an old backup can forge.

use std::cmp::Reverse;

use strongroom_aws::sigv4::SecretAccessKey;
use zeroize::Zeroizing;

use crate::cluster::{Attempt, RecordFilter};
use crate::credential::AccessKey;
use crate::error::Result;

const PREFIX: &str = "session-key/";
/// Earlier keys that stay when one is added. They go by the order of writing, so a wrong clock deletes none in use.
const EARLIER_KEYS_KEPT: usize = 3;
/// One write changes at most 16 records.
const DELETES_MAX: usize = 15;

pub(super) struct SessionKey(SecretAccessKey);

impl SessionKey {
    pub(super) fn read(attempt: &Attempt<'_>, day: u64) -> Result<Option<Self>> {
        let Some(record) = attempt.get(&record_name(day))? else { return Ok(None) };
        Ok(Some(Self(AccessKey::secret(&record, attempt)?.clone())))
    }

    /// A key that may have been revoked, without asking an HSM.
    pub(super) fn cached(attempt: &Attempt<'_>, day: u64) -> Option<Self> {
        attempt.cached::<AccessKey>(&record_name(day))?.derived.get().cloned().map(Self)
    }

    /// Adds the key that this attempt has found to be absent.
    pub(super) fn create(attempt: &Attempt<'_>, day: u64) -> Result<()> {
        let mut earlier = attempt.all::<AccessKey>(PREFIX)?;
        earlier.sort_by_key(|record| Reverse(record.version));
        let deletes = earlier.into_iter().skip(EARLIER_KEYS_KEPT).take(DELETES_MAX);
        let secret = strongroom_files::hex(&*Zeroizing::new(crate::random::<32>()?)).into();
        let put = AccessKey::default().with_secret(attempt, &record_name(day), &secret)?;
        attempt.write(vec![put], deletes.map(|record| record.name).collect())
    }

    /// Deletes as many keys as one write can. Returns whether there may be more.
    pub(super) fn delete_batch(attempt: &Attempt<'_>) -> Result<bool> {
        let keys =
            attempt.list::<AccessKey>(RecordFilter::prefix(PREFIX), DELETES_MAX, |_| true)?;
        if !keys.is_empty() {
            attempt.write(Vec::new(), keys.iter().map(|record| record.name.clone()).collect())?;
        }
        Ok(keys.len() == DELETES_MAX)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.0.bytes()
    }
}

fn record_name(day: u64) -> String {
    format!("{PREFIX}{day}")
}
