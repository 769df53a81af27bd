//! Packs small secrets into shared locked pages.
//!
//! Older systems let a process lock 16 pages, and an HSM has more master keys than that after one rotation. A forked
//! child does not inherit the pages, so it must not allocate here.

use std::io;
use std::ptr::NonNull;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{MemoryMapping, map_locked, map_secret, out_of_memory};

/// The unit of allocation: the size of most keys.
const SLOT_BYTES: usize = 32;

static CHUNKS: Mutex<Vec<Chunk>> = Mutex::new(Vec::new());

/// One mapping, and which of its slots are in use. Free slots are zero.
struct Chunk {
    mapping: MemoryMapping,
    used: Vec<bool>,
}

// SAFETY: it owns its mapping, which has no ties to a thread.
unsafe impl Send for Chunk {}

impl Chunk {
    fn map(length: usize) -> io::Result<Self> {
        // SAFETY: takes an integer only.
        let page = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) })
            .map_err(|_| io::Error::last_os_error())?;
        let length = length.max(1).checked_next_multiple_of(page).ok_or_else(out_of_memory)?;
        let mapping = map_secret(length).or_else(|_| map_locked(length))?;
        Ok(Self { mapping, used: vec![false; length / SLOT_BYTES] })
    }

    fn take(&mut self, slots: usize) -> Option<NonNull<u8>> {
        let first = self.used.windows(slots).position(|window| !window.contains(&true))?;
        self.used[first..first + slots].fill(true);
        // SAFETY: the slot is inside the mapping.
        Some(unsafe { self.mapping.start.add(first * SLOT_BYTES) })
    }

    fn slot_of(&self, start: NonNull<u8>) -> Option<usize> {
        let offset = start.addr().get().checked_sub(self.mapping.start.addr().get())?;
        (offset < self.mapping.length).then_some(offset / SLOT_BYTES)
    }
}

/// `length` zero bytes, which stay mapped and are the caller's alone until [`release`].
pub(super) fn allocate(length: usize) -> io::Result<NonNull<u8>> {
    let mut chunks = chunks();
    if let Some(start) = chunks.iter_mut().find_map(|chunk| chunk.take(slots(length))) {
        return Ok(start);
    }
    let mut chunk = Chunk::map(length)?;
    let start = chunk.take(slots(length)).ok_or_else(out_of_memory)?;
    chunks.push(chunk);
    Ok(start)
}

/// Frees an allocation, and unmaps its chunk if that is now empty.
///
/// # Safety
/// [`allocate`] has returned `start` for this `length`. The caller has zeroed the bytes, and no longer uses them.
pub(super) unsafe fn release(start: NonNull<u8>, length: usize) {
    chunks().retain_mut(|chunk| {
        let Some(first) = chunk.slot_of(start) else { return true };
        chunk.used[first..first + slots(length)].fill(false);
        chunk.used.contains(&true)
    });
}

fn slots(length: usize) -> usize {
    length.div_ceil(SLOT_BYTES).max(1)
}

fn chunks() -> MutexGuard<'static, Vec<Chunk>> {
    CHUNKS.lock().unwrap_or_else(PoisonError::into_inner)
}
