//! Records of key use: one compact record for each use of a key, kept in a buffer of its connection until housekeeping
//! hands it to the HSM's audit log; or, if the policy says so, counters.
//!
//! The output is blocks in the form of [`strongroom_audit::uses`], without key material. Signing never waits while the
//! disk keeps up: the buffer's mutex is contended at most once a second. No use is answered beyond the log's allowance.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use strongroom_audit::callers::Caller;
use strongroom_audit::records::ChangeRecord;
pub(crate) use strongroom_audit::uses::KeyUse;
pub use strongroom_audit::uses::{BLOCK_VERSION, KeyOperation, RECORD_BYTES, UseBlock};

use super::pending_uses::{BUFFER_BYTES_MAX, BlockBuilder, PendingUses};
use crate::lock;

/// The smallest allowance while keys are in use.
const ALLOWANCE_MIN: u64 = 1024;
/// Housekeeping reviews the allowance after this many calls. One that is too large only overstates the loss in a crash.
const ALLOWANCE_TICKS: u32 = 10;

/// Receives blocks of use records: the store's audit log.
pub trait UseLog: Send + Sync {
    /// Takes a block over. A connection under load calls it before it answers, holding no lock: it may wait if records
    /// come faster than they can be kept.
    fn append(&self, block: UseBlock);

    /// How many uses are durably recorded, since the start. An implementation that keeps all at once, or none, returns
    /// `u64::MAX`.
    fn kept(&self) -> u64 {
        u64::MAX
    }

    /// From now on this many uses may be without a record. Durable when it returns.
    fn allow(&self, uses_max: u64) {
        let _ = uses_max;
    }

    /// Whether the log's disk is full. The HSM counts as cut off then.
    fn disk_is_full(&self) -> bool {
        false
    }

    /// Whether it can keep more records. On a full disk they wait in memory, up to a limit.
    fn takes_more(&self) -> bool {
        true
    }

    /// Records an action that has no log entry.
    fn event(&self, event: ChangeRecord) {
        let _ = event;
    }
}

/// One connection's records that are not in the log yet.
#[derive(Default)]
pub(crate) struct UseBuffer(Mutex<PendingUses>);

impl UseBuffer {
    /// Adds a record, and hands the buffer on if it is full.
    pub(crate) fn record(&self, record: &KeyUse, caller: Option<&Caller>, all: &UseBuffers) {
        all.take_one();
        let full = {
            let mut pending = lock(&self.0);
            let full = if all.counted.load(Ordering::Relaxed) {
                pending.count(record, caller)
            } else {
                pending.add(record, caller)
            };
            full.then(|| std::mem::take(&mut *pending))
        };
        if let Some(pending) = full {
            all.flush(pending);
        }
    }

    fn take(&self) -> PendingUses {
        std::mem::take(&mut *lock(&self.0))
    }
}

/// The buffers of all open connections.
pub(crate) struct UseBuffers {
    log: Arc<dyn UseLog>,
    buffers: Mutex<Vec<Weak<UseBuffer>>>,
    /// Held while the buffers are drained, so that a second drain returns only after the first one's records.
    draining: Mutex<()>,
    /// Whether uses are counted instead of recorded one by one.
    counted: AtomicBool,
    /// Uses since the start.
    taken: AtomicU64,
    /// How many of them the allowance covers, as it was last looked at.
    limit: AtomicU64,
    allowance: Mutex<UnrecordedUseLimit>,
}

/// How many uses may be without a record.
#[derive(Default)]
struct UnrecordedUseLimit {
    uses_max: u64,
    /// The most unrecorded uses since it was last lowered.
    peak: u64,
    ticks: u32,
}

impl UseBuffers {
    pub(crate) fn new(log: Arc<dyn UseLog>) -> Self {
        Self {
            log,
            buffers: Mutex::default(),
            draining: Mutex::default(),
            counted: AtomicBool::new(false),
            taken: AtomicU64::new(0),
            limit: AtomicU64::new(0),
            allowance: Mutex::default(),
        }
    }

    pub(crate) fn log(&self) -> &dyn UseLog {
        &*self.log
    }

    /// Uses since the start.
    pub(crate) fn taken(&self) -> u64 {
        self.taken.load(Ordering::Relaxed)
    }

    /// Whether uses are counted from now on.
    pub(crate) fn set_counted(&self, counted: bool) {
        self.counted.store(counted, Ordering::Relaxed);
    }

    /// A buffer for a new connection.
    pub(crate) fn open(&self) -> Arc<UseBuffer> {
        let buffer = Arc::new(UseBuffer::default());
        let mut buffers = lock(&self.buffers);
        buffers.push(Arc::downgrade(&buffer));
        buffer
    }

    /// Flushes a closing connection's records.
    pub(crate) fn close(&self, buffer: &UseBuffer) {
        self.flush(buffer.take());
    }

    /// Flushes all connections' records. Short blocks of one form are joined, since each block becomes an audit record.
    pub(crate) fn drain(&self) {
        let _draining = lock(&self.draining);
        let open: Vec<Arc<UseBuffer>> = {
            let mut buffers = lock(&self.buffers);
            buffers.retain(|buffer| buffer.strong_count() > 0);
            buffers.iter().filter_map(Weak::upgrade).collect()
        };
        let mut joined: [BlockBuilder; 2] = Default::default();
        for buffer in open {
            for (joined, block) in joined.iter_mut().zip(buffer.take().blocks()) {
                if joined.bytes() + block.bytes() > BUFFER_BYTES_MAX {
                    self.append([std::mem::take(joined)]);
                }
                joined.join(block);
            }
        }
        self.append(joined);
    }

    fn flush(&self, pending: PendingUses) {
        self.append(pending.blocks());
    }

    fn append(&self, blocks: impl IntoIterator<Item = BlockBuilder>) {
        blocks
            .into_iter()
            .filter_map(BlockBuilder::finish)
            .for_each(|block| self.log.append(block));
    }

    /// Counts one use. Returns once the durable allowance covers it.
    fn take_one(&self) {
        let number = self.taken.fetch_add(1, Ordering::SeqCst) + 1;
        if number > self.limit.load(Ordering::SeqCst) {
            self.make_room(number);
        }
    }

    /// Usually the log has advanced since the last check. Otherwise this doubles the allowance.
    fn make_room(&self, number: u64) {
        let mut allowance = lock(&self.allowance);
        loop {
            let limit = self.log.kept().saturating_add(allowance.uses_max);
            self.limit.store(limit, Ordering::SeqCst);
            if number <= limit {
                return;
            }
            allowance.uses_max = allowance.uses_max.saturating_mul(2).max(ALLOWANCE_MIN);
            self.log.allow(allowance.uses_max);
        }
    }

    /// Lowers the allowance if far fewer uses are without a record; to nothing if none is. Called once a second, before
    /// the buffers are drained.
    pub(crate) fn lower_allowance(&self) {
        let kept = self.log.kept();
        if kept == u64::MAX {
            return;
        }
        let mut allowance = lock(&self.allowance);
        let pending = self.taken.load(Ordering::SeqCst).saturating_sub(kept);
        allowance.peak = allowance.peak.max(pending);
        allowance.ticks += 1;
        if allowance.ticks < ALLOWANCE_TICKS {
            return;
        }
        let (peak, present) = (allowance.peak, allowance.uses_max);
        (allowance.ticks, allowance.peak) = (0, 0);
        let enough = if peak == 0 { 0 } else { peak.saturating_mul(4).max(ALLOWANCE_MIN) };
        if present == 0 || enough > present / 2 {
            return;
        }
        // Threads that passed the old limit are counted by now; later ones wait for the new limit.
        self.limit.store(kept.saturating_add(enough), Ordering::SeqCst);
        if self.taken.load(Ordering::SeqCst) <= kept.saturating_add(enough) {
            self.log.allow(enough);
            allowance.uses_max = enough;
        }
    }
}

#[cfg(test)]
mod tests {
    use strongroom_audit::callers::BlockCallers;

    use super::*;

    /// Keeps blocks at once or, if it is slow, when it is told to.
    #[derive(Default)]
    struct RecordingLog {
        blocks: Mutex<Vec<Vec<u8>>>,
        callers: Mutex<Vec<BlockCallers>>,
        slow: bool,
        kept: AtomicU64,
        allowed: Mutex<Vec<u64>>,
    }

    impl UseLog for RecordingLog {
        fn append(&self, UseBlock { body: block, callers }: UseBlock) {
            self.callers.lock().unwrap().extend(callers.and_then(|it| Some(*it.use_callers?)));
            if !self.slow {
                self.kept.fetch_add(strongroom_audit::uses::count(&block), Ordering::SeqCst);
            }
            self.blocks.lock().unwrap().push(block);
        }

        fn kept(&self) -> u64 {
            self.kept.load(Ordering::SeqCst)
        }

        fn allow(&self, uses_max: u64) {
            self.allowed.lock().unwrap().push(uses_max);
        }
    }

    fn a_use(handle: u64) -> KeyUse {
        KeyUse {
            time_ms: 0x0102_0304,
            last_ms: 0x0102_0304,
            count: 1,
            login: 7,
            user: 3,
            client: [9; 8],
            handle,
            mechanism: 0x1041,
            status: 0x101,
            function: KeyOperation::Sign,
        }
    }

    #[test]
    fn draining_joins_the_connections_records_into_one_block() {
        let log = Arc::new(RecordingLog::default());
        let buffers = UseBuffers::new(log.clone());
        let (one, two) = (buffers.open(), buffers.open());
        one.record(&a_use(1), None, &buffers);
        two.record(&a_use(2), None, &buffers);
        buffers.drain();
        buffers.drain();
        let blocks = log.blocks.lock().unwrap();
        assert_eq!(blocks.len(), 1);
        assert_eq!(blocks[0].len(), 1 + 2 * RECORD_BYTES);
        assert_eq!(blocks[0][0], BLOCK_VERSION);
    }

    #[test]
    fn callers_stay_with_their_uses_in_joined_blocks() {
        for counted in [false, true] {
            let log = Arc::new(RecordingLog::default());
            let buffers = UseBuffers::new(log.clone());
            buffers.set_counted(counted);
            let open = [buffers.open(), buffers.open()];
            for handle in 0..6_u64 {
                let caller = Caller { principal: handle.to_string(), ..Caller::default() };
                let caller = (handle % 3 > 0).then_some(&caller);
                open[handle as usize % 2].record(&a_use(handle), caller, &buffers);
            }
            buffers.drain();
            let uses = strongroom_audit::uses::decode(&log.blocks.lock().unwrap()[0]).unwrap();
            let claims = log.callers.lock().unwrap().remove(0);
            assert_eq!((uses.len(), claims.uses.len()), (6, 4));
            for claim in claims.uses {
                let principal = &claims.callers[claim.caller as usize].principal;
                assert_eq!(*principal, uses[claim.position as usize].handle.to_string());
            }
        }
    }

    #[test]
    fn draining_many_connections_keeps_blocks_short() {
        const USES: u64 = 1000;
        for counted in [false, true] {
            let log = Arc::new(RecordingLog::default());
            let buffers = UseBuffers::new(log.clone());
            buffers.set_counted(counted);
            let open: Vec<_> = (0..50).map(|_| buffers.open()).collect();
            for buffer in &open {
                (0..USES).for_each(|handle| buffer.record(&a_use(handle), None, &buffers));
            }
            buffers.drain();
            assert_eq!(log.kept(), 50 * USES);
            assert!(log.blocks.lock().unwrap().iter().all(|block| block.len() <= BUFFER_BYTES_MAX));
        }
    }

    #[test]
    fn a_full_buffer_is_handed_on_at_once() {
        let log = Arc::new(RecordingLog::default());
        let buffers = UseBuffers::new(log.clone());
        let one = buffers.open();
        for handle in 0..=(BUFFER_BYTES_MAX / RECORD_BYTES) as u64 {
            one.record(&a_use(handle), None, &buffers);
        }
        assert_eq!(log.blocks.lock().unwrap().len(), 1);
    }

    #[test]
    fn counters_say_how_often_and_nothing_is_lost_when_the_policy_changes() {
        let log = Arc::new(RecordingLog::default());
        let buffers = UseBuffers::new(log.clone());
        let one = buffers.open();
        one.record(&a_use(1), None, &buffers);
        buffers.set_counted(true);
        for handle in [1, 1, 2] {
            one.record(&a_use(handle), None, &buffers);
        }
        buffers.drain();
        let blocks = log.blocks.lock().unwrap();
        let mut uses: Vec<_> = blocks
            .iter()
            .flat_map(|block| strongroom_audit::uses::decode(block).unwrap())
            .map(|one| (one.handle, one.count))
            .collect();
        uses.sort_unstable();
        assert_eq!(uses, [(1, 1), (1, 2), (2, 1)]);
    }

    #[test]
    fn no_use_is_answered_beyond_what_the_log_says_may_be_lost() {
        let log = Arc::new(RecordingLog { slow: true, ..RecordingLog::default() });
        let buffers = UseBuffers::new(log.clone());
        let one = buffers.open();
        for handle in 1..=3000_u64 {
            one.record(&a_use(handle), None, &buffers);
            let allowed = log.allowed.lock().unwrap().last().copied().unwrap();
            assert!(handle <= allowed, "{handle} of {allowed}");
        }
        assert_eq!(*log.allowed.lock().unwrap(), [1024, 2048, 4096]);
    }

    #[test]
    fn an_hsm_at_rest_says_that_nothing_can_be_lost() {
        let log = Arc::new(RecordingLog::default());
        let buffers = UseBuffers::new(log.clone());
        let one = buffers.open();
        one.record(&a_use(1), None, &buffers);
        for _ in 0..2 * ALLOWANCE_TICKS {
            buffers.lower_allowance();
            buffers.drain();
        }
        assert_eq!(*log.allowed.lock().unwrap(), [1024, 0]);
        one.record(&a_use(2), None, &buffers);
        assert_eq!(*log.allowed.lock().unwrap(), [1024, 0, 1024]);
    }
}
