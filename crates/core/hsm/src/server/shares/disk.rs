//! Measures the store and its disk for the engine, which refuses growth before the disk is full.

use std::sync::Mutex;
use std::time::Instant;

use strongroom_cluster::Node;
use strongroom_engine::{DiskSample, Engine};
use strongroom_store::Error;
use strongroom_vault::usage::OBJECT_DISK_BYTES;
use strongroom_vault::{LogIndex, Replicator as _};

use crate::hsm::Hsm;
use crate::lock;

/// SQLite's write-ahead log can't use the database's free pages, so they count only while the disk has this much.
const LOG_FILE_BYTES: u64 = 1 << 20;
/// Counting the large values takes at most one part in this many of the time.
const COUNT_PAUSE_FACTOR: u32 = 20;

/// The last change that the count of large values has seen, and when the next count may begin.
#[derive(Default)]
pub(super) struct DiskWatch(Mutex<Option<(LogIndex, Instant)>>);

impl DiskWatch {
    pub(super) fn sample(&self, hsm: &Hsm, node: &Node, engine: &Engine) -> Result<(), Error> {
        let Some(store) = node.blob_reader() else { return Ok(()) };
        let ((used, reusable), free) = (store.page_bytes()?, hsm.reserve().free_bytes());
        let room = if free < LOG_FILE_BYTES { free } else { free.saturating_add(reusable) };
        // The log is part of the store, so it is measured only if it can matter.
        let is_log_too_large = used > room / 2 && store.log_bytes()? > room / 2;
        let cluster = node.measured_disk_room(room, is_log_too_large);
        let sample =
            DiskSample { used, room, least_room: cluster.least, majority_room: cluster.majority };
        let needs_count = engine.set_disk_sample(sample);
        let (begun, change) = (Instant::now(), node.state().durable());
        let mut last = lock(&self.0);
        if needs_count && last.is_none_or(|(counted, next)| counted != change && next <= begun) {
            engine.count_large_values(&store.larger_than(2 * OBJECT_DISK_BYTES as u32)?);
            *last = Some((change, begun + begun.elapsed() * COUNT_PAUSE_FACTOR));
        }
        Ok(())
    }
}
