//! Finds the records that match a filter: in files, on one HSM, or in all logs of a cluster.
//!
//! ```text
//! filter      what a record must match
//! names       users' names and keys' labels, as the records give them
//! live_names  those of the present keys, from the cluster
//! cluster     reads a period from the HSMs and the archive
//! seek        finds a time in an HSM's log
//! coverage    what those logs lack
//! time_order  sorts the matches of several logs, and drops repeated changes
//! summary     sums uses of keys
//! search      all of that for a whole cluster
//! ```

mod cluster;
mod coverage;
mod filter;
#[doc(hidden)]
pub mod fuzzing;
mod live_names;
mod names;
mod search;
mod seek;
mod summary;
mod time_order;

use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_audit::Record;
use strongroom_aws::storage::{Storage, StorageLocation};
use strongroom_client::Client;
use strongroom_provisioner::{Error, Result};

pub use self::filter::{RecordFilter, RecordMatcher};
pub use self::names::NameIndex;
pub use self::search::{ClusterSearch, SearchReport, SearchResult, UNLOGGED_REFUSALS};
pub use self::summary::UseSummary;
use crate::{source, verify};

/// How often `tail --follow` asks.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `each` with the records of an exported file.
pub fn in_file(path: &Path, mut each: impl FnMut(Record) -> Result) -> Result {
    let mut is_header = true;
    source::each_line(path, |line| match std::mem::take(&mut is_header) {
        true => Ok(()),
        false => each(Record::from_line(line).map_err(Error::file(path))?),
    })
}

/// The same for a file of an archive. One in a bucket is copied below `scratch_dir` first.
pub(crate) fn in_archived_file(
    (location, storage): (&StorageLocation, &Storage),
    name: &str,
    scratch_dir: &Path,
    each: impl FnMut(Record) -> Result,
) -> Result {
    if let StorageLocation::Directory(path) = location.join(name) {
        return in_file(&path, each);
    }
    let scratch = tempfile::tempdir_in(scratch_dir)
        .map_err(Error::io("cannot make a temporary directory"))?;
    let copy = scratch.path().join(name.replace('/', "_"));
    storage.get(name, &copy).map_err(Error::io(location.join(name).to_string()))?;
    in_file(&copy, each)
}

/// Calls `each` once with every record of these files, which may overlap.
pub fn once_in_files(paths: &[PathBuf], mut each: impl FnMut(Record) -> Result) -> Result {
    let (mut chain, mut last) = (None, 0);
    for (path, header) in verify::in_order(paths)? {
        let own_chain = header.map(|header| header.chain_id);
        if own_chain.is_none() || own_chain != chain {
            (chain, last) = (own_chain, 0);
        }
        in_file(&path, |record| {
            if record.sequence <= last {
                return Ok(());
            }
            last = record.sequence;
            each(record)
        })?;
    }
    Ok(())
}

/// Calls `each` with an HSM's records: all, or the `last` ones. With `follow`, it goes on with new ones.
pub fn on_hsm(
    client: &Client,
    hsm_id: &str,
    last: Option<u64>,
    follow: bool,
    mut each: impl FnMut(Record) -> Result,
) -> Result {
    let mut status = client.audit_status(hsm_id, false)?;
    let hsm_id = status.hsm_id.clone();
    let start = last.map_or(0, |count| status.last.saturating_sub(count).saturating_add(1));
    let mut next = start.max(status.first);
    loop {
        source::each_record(client, &hsm_id, next, status.last, &mut each)?;
        if !follow {
            return Ok(());
        }
        next = status.last + 1;
        std::thread::sleep(FOLLOW_INTERVAL);
        status = client.audit_status(&hsm_id, false)?;
    }
}
