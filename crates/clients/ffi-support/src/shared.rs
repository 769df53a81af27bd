//! Memory that a process shares with all its future children.
//!
//! There is no lock: it would stay locked if the process that holds it is killed. Everything here is made of atomics,
//! so a process that has gone wrong can leave nonsense, and no more.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering, fence};

use zeroize::Zeroizing;

/// The longest note, in bytes.
const NOTE_BYTES_MAX: usize = 1024;
/// The bits of [`SharedMemorySlot::state`] that count the note's holders. Its number is above them.
const HOLDERS: u64 = 0xffff;

/// A flag, lowered, that any of the processes raises for all.
pub fn flag() -> &'static AtomicBool {
    // SAFETY: all zeros is a valid, lowered flag.
    unsafe { place() }
}

/// A place for one note, which may be secret: it is in no core dump.
pub fn slot() -> &'static SharedMemorySlot {
    // SAFETY: zeroes are the number 0, no holder and an empty text.
    unsafe { place() }
}

/// A short text that one process leaves for the others, and how many of them hold it.
pub struct SharedMemorySlot {
    /// The note's number, odd while one is being written, and its holders.
    state: AtomicU64,
    length: AtomicUsize,
    bytes: [AtomicU8; NOTE_BYTES_MAX],
}

/// Identifies the note that a process holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedSlotVersion(u64);

impl SharedMemorySlot {
    /// Leaves a note in place of the one before, and holds it. `None` if another process is writing, or was killed
    /// while it did.
    pub fn write(&self, text: &[u8]) -> Option<SharedSlotVersion> {
        let before = self.state.load(Ordering::Acquire);
        let number = before & !HOLDERS;
        let writing = number + HOLDERS + 1;
        let free = writing & (HOLDERS + 1) != 0 && text.len() <= NOTE_BYTES_MAX;
        if !free
            || self
                .state
                .compare_exchange(before, writing, Ordering::AcqRel, Ordering::Relaxed)
                .is_err()
        {
            return None;
        }
        fence(Ordering::Release);
        for (place, byte) in self.bytes.iter().zip(text.iter().chain(std::iter::repeat(&0))) {
            place.store(*byte, Ordering::Relaxed);
        }
        self.length.store(text.len(), Ordering::Relaxed);
        let written = writing + HOLDERS + 1;
        self.state.store(written + 1, Ordering::Release);
        Some(SharedSlotVersion(written))
    }

    /// The note, which the process holds from now on.
    pub fn take(&self) -> Option<(Zeroizing<Vec<u8>>, SharedSlotVersion)> {
        let number = self.state.load(Ordering::Acquire) & !HOLDERS;
        let length = self.length.load(Ordering::Relaxed).min(NOTE_BYTES_MAX);
        let bytes = self.bytes[..length].iter();
        let text: Vec<u8> = bytes.map(|byte| byte.load(Ordering::Relaxed)).collect();
        let text = Zeroizing::new(text);
        fence(Ordering::Acquire);
        let held = self.count(number, |holders| (holders < HOLDERS).then_some(holders + 1));
        (held.is_some() && !text.is_empty()).then_some((text, SharedSlotVersion(number)))
    }

    /// Releases the note. Returns whether this was the last holder; with `wipe`, the note is then erased.
    pub fn leave(&self, SharedSlotVersion(number): SharedSlotVersion, wipe: bool) -> bool {
        let last = self.count(number, |holders| holders.checked_sub(1)) == Some(1);
        if last && wipe { self.write(&[]).is_some() } else { last }
    }

    /// Changes the number of holders of one note. Returns the old number, or `None` if there is another note.
    fn count(&self, number: u64, change: impl Fn(u64) -> Option<u64>) -> Option<u64> {
        #[allow(deprecated, reason = "the Rust of `dist --all` has no `try_update`")]
        let changed = self.state.fetch_update(Ordering::AcqRel, Ordering::Acquire, |state| {
            let same = state & !HOLDERS == number && number & (HOLDERS + 1) == 0;
            same.then(|| change(state & HOLDERS)).flatten().map(|holders| number | holders)
        });
        changed.ok().map(|state| state & HOLDERS)
    }
}

/// Zeroes that this process shares with its children, or if memory can't be shared, has for itself. They are never
/// freed.
///
/// # Safety
/// Zeroes are a value of `T`, of which several processes may use one: it consists of atomics.
unsafe fn place<T: Sync>() -> &'static T {
    let length = size_of::<T>();
    let (access, kind) =
        (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_SHARED | libc::MAP_ANONYMOUS);
    // SAFETY: a new mapping at an address of the kernel's choice touches no other memory.
    let place = unsafe { libc::mmap(std::ptr::null_mut(), length, access, kind, -1, 0) };
    if place == libc::MAP_FAILED {
        // SAFETY: this function's contract.
        return Box::leak(Box::new(unsafe { std::mem::zeroed() }));
    }
    // SAFETY: the mapping made just above. If it fails, a core dump has one secret more.
    unsafe { libc::madvise(place, length, libc::MADV_DONTDUMP) };
    // SAFETY: the mapping is page-aligned, zeroed, of this size at least, and stays.
    unsafe { &*place.cast::<T>() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `body` in a child, which must do nothing but touch atomics and memory of its own.
    fn in_a_child(body: impl FnOnce()) {
        // SAFETY: the child does as said and leaves by `_exit`.
        let child = unsafe { libc::fork() };
        if child == 0 {
            body();
            // SAFETY: ends the child without running the test harness's exit handlers.
            unsafe { libc::_exit(0) };
        }
        // SAFETY: the child is ours; its status is not asked for.
        unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) };
    }

    #[test]
    fn a_childs_flag_is_seen_by_its_parent() {
        let flag = flag();
        in_a_child(|| flag.store(true, Ordering::Relaxed));
        assert!(flag.load(Ordering::Relaxed));
    }

    #[test]
    fn a_childs_note_is_read_by_its_parent_until_the_last_has_left_it() {
        let note = slot();
        assert!(note.take().is_none());
        in_a_child(|| {
            let _ = note.write(b"from a child");
        });
        let (text, held) = note.take().unwrap();
        assert_eq!(text.as_slice(), b"from a child");
        assert!(!note.leave(held, true), "the child has not left it");
        assert!(note.leave(held, true));
        assert!(note.take().is_none());
    }

    #[test]
    fn who_leaves_an_old_note_does_not_touch_the_new_one() {
        let note = slot();
        let old = note.write(b"old").unwrap();
        let new = note.write(b"new").unwrap();
        assert!(!note.leave(old, true));
        assert_eq!(note.take().unwrap().0.as_slice(), b"new");
        assert!(!note.leave(new, false));
        assert!(note.leave(new, false), "and it stays where nobody wipes it");
        assert!(note.take().is_some());
        assert!(note.write(&[0; NOTE_BYTES_MAX + 1]).is_none());
    }

    #[test]
    fn a_note_that_is_being_written_is_none() {
        let note = slot();
        let _ = note.write(b"whole");
        note.state.fetch_add(HOLDERS + 1, Ordering::Relaxed);
        assert!(note.take().is_none() && note.write(b"other").is_none());
    }
}
