//! Keeping secrets out of core dumps, swap and other processes' sight.
//!
//! For the few long-lived secrets (a cluster's master keys) there is [`LockedBytes`]; for the whole
//! process [`harden_process`] and [`lock_all`], which are called once, before secrets are opened.

mod pool;

use std::alloc::{GlobalAlloc, Layout, System};
use std::io;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, Ordering};

/// The part of a finite limit of locked memory that is left for a growing stack, and for [`LockedBytes`].
const SPARE_BYTES: u64 = 2 << 20;

/// What to do if memory can't be locked.
pub(crate) const LOCK_LIMIT_CURE: &str =
    "raise the limit with `ulimit -l`, or LimitMEMLOCK= for a service";

/// For a process that holds secrets for a short time: it is never dumped, wipes what it frees, and is locked in memory if
/// its limit allows.
pub fn protect_process() -> io::Result<()> {
    harden_process()?;
    wipe_freed_blocks();
    let _ = lock_all();
    Ok(())
}

/// Keeps this process's memory out of core dumps, and other processes of the same user from
/// reading or tracing it: the core limit is set to 0 and the process is marked non-dumpable.
pub fn harden_process() -> io::Result<()> {
    let none = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the limit is a valid structure, read by the call.
    check(unsafe { libc::setrlimit(libc::RLIMIT_CORE, &none) })?;
    // SAFETY: takes integers only.
    check(unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0) })
}

/// Keeps all of this process's memory out of swap: current mappings, and, if the limit of locked memory is or can be
/// made infinite, future ones, each page as it is touched. The caller should only warn about an error; [`LockedBytes`]
/// locks its own pages in any case.
pub fn lock_all() -> io::Result<()> {
    match raise_lock_limit()? {
        None => lock_mappings(libc::MCL_FUTURE),
        // With a finite limit, locking future pages would make later allocations fail. So would using it all up.
        Some(limit) if limit >= 2 * SPARE_BYTES => {
            with_soft_lock_limit(limit - SPARE_BYTES, limit, || lock_mappings(0))?
        }
        Some(_) => lock_mappings(0),
    }
}

/// For a process that handles plaintext outside an HSM: never dumps its memory, has [`WipingAllocator`] wipe all that it
/// frees, and locks all present and future pages. Returns whether the system allowed the locking.
pub fn protect_plaintext() -> io::Result<bool> {
    harden_process()?;
    wipe_freed_blocks();
    let lock = || lock_mappings(libc::MCL_FUTURE).is_ok();
    match raise_lock_limit()? {
        None => Ok(lock()),
        // Under a finite limit, later allocations would fail. With 0, only a process that no limit binds can lock.
        Some(limit) => with_soft_lock_limit(0, limit, lock),
    }
}

/// Locks the current mappings, each page as it is touched. `future` is `MCL_FUTURE` or 0.
fn lock_mappings(future: libc::c_int) -> io::Result<()> {
    // SAFETY: takes integers only.
    check(unsafe { libc::mlockall(libc::MCL_CURRENT | future | libc::MCL_ONFAULT) })
}

/// Runs `work` under a lower soft limit of locked memory, then restores `limit`, which [`LockedBytes`] needs.
fn with_soft_lock_limit<T>(soft: u64, limit: u64, work: impl FnOnce() -> T) -> io::Result<T> {
    set_lock_limit(soft, limit)?;
    let result = work();
    set_lock_limit(limit, limit).map(|()| result)
}

fn set_lock_limit(soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: soft, rlim_max: hard };
    // SAFETY: the limit is a valid structure, read by the call.
    check(unsafe { libc::setrlimit(libc::RLIMIT_MEMLOCK, &limit) })
}

/// Runs `work` on the main thread with its heap and stack locked, and returns whether they stayed so throughout.
///
/// An ordinary user may lock 8 MiB, too little for [`lock_all`]. Work that needs more goes on in unlocked memory.
pub fn with_locked_heap<T>(work: impl FnOnce() -> T) -> (T, bool) {
    let Ok(Some(limit)) = raise_lock_limit() else {
        let is_locked = lock_all().is_ok();
        return (work(), is_locked);
    };
    // SAFETY: with 0 it changes nothing.
    let heap_end = || unsafe { libc::sbrk(0) };
    let locked_end = lock_heap(limit).map(|()| heap_end());
    (work(), locked_end == Some(heap_end()))
}

/// Grows the heap to nearly the limit, and locks it and the stack.
fn lock_heap(limit_bytes: u64) -> Option<()> {
    const HEAP_BYTES_MAX: u64 = 1 << 30;
    let bytes = limit_bytes.checked_sub(SPARE_BYTES)?.min(HEAP_BYTES_MAX) as usize;
    // SAFETY: the settings are integers, and the block is freed unused.
    unsafe {
        // Large blocks too come from the heap, and it never shrinks.
        libc::mallopt(libc::M_MMAP_MAX, 0);
        libc::mallopt(libc::M_TRIM_THRESHOLD, -1);
        libc::free(std::hint::black_box(libc::malloc(bytes)));
    }
    let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
    for line in maps.lines().filter(|line| line.ends_with("[heap]") || line.ends_with("[stack]")) {
        let mut ends = line.split(['-', ' ']).map(|end| usize::from_str_radix(end, 16).ok());
        let (start, end) = (ends.next()??, ends.next()??);
        // SAFETY: locking changes no contents, and the kernel checks the range.
        check(unsafe {
            libc::mlock2(ptr::without_provenance(start), end - start, libc::MLOCK_ONFAULT)
        })
        .ok()?;
    }
    Some(())
}

/// Bounds the free memory that glibc's allocator retains. Call it before the first thread starts.
///
/// By default there are eight arenas for each core, and once a block of up to 32 MiB was freed, blocks of that size come
/// from the arenas. Each would in time keep the memory of a password hash. Smaller buffers, such as a backup's, still stay in
/// each arena that has had them, because the kernel does not discard locked pages. So there are fewer arenas.
pub fn limit_retained_heap() {
    /// Above the buffers for a client's 1 MiB of data, which would lose a third of its speed to page faults.
    const MMAP_THRESHOLD_BYTES: libc::c_int = 4 << 20;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let arenas = libc::c_int::try_from(2 * cores).unwrap_or(libc::c_int::MAX);
    // SAFETY: the settings are integers.
    unsafe {
        if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
            libc::mallopt(libc::M_ARENA_MAX, arenas);
        }
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
        // glibc's own ratio, which it no longer maintains once the other threshold is set.
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * MMAP_THRESHOLD_BYTES);
    }
}

/// From now on, [`WipingAllocator`] wipes all that it frees.
pub fn wipe_freed_blocks() {
    WIPES.store(true, Ordering::Relaxed);
}

/// The system's allocator. After [`wipe_freed_blocks`] it wipes each block that is freed or moved, which covers the
/// buffers of HTTP, TLS and JSON libraries too.
pub struct WipingAllocator;

static WIPES: AtomicBool = AtomicBool::new(false);

// Inlined, these functions would be compiled with the binary's crate, which is optimised for size.
// SAFETY: every block comes from `System` and goes back to it with the same layout.
unsafe impl GlobalAlloc for WipingAllocator {
    #[inline(never)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is the same.
        unsafe { System.alloc(layout) }
    }

    #[inline(never)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's contract is the same.
        unsafe { System.alloc_zeroed(layout) }
    }

    #[inline(never)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller owns the block, which has this layout.
        unsafe {
            if WIPES.load(Ordering::Relaxed) {
                libc::explicit_bzero(block.cast(), layout.size());
            }
            System.dealloc(block, layout);
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller owns the block, and promises that `size` makes a valid layout. The new block is another one.
        unsafe {
            if !WIPES.load(Ordering::Relaxed) {
                return System.realloc(block, layout, size);
            }
            let moved = System.alloc(Layout::from_size_align_unchecked(size, layout.align()));
            if !moved.is_null() {
                ptr::copy_nonoverlapping(block, moved, size.min(layout.size()));
                self.dealloc(block, layout);
            }
            moved
        }
    }
}

/// Raises the limit of locked memory as far as this process may. Returns it, unless it is now unlimited.
fn raise_lock_limit() -> io::Result<Option<u64>> {
    if set_lock_limit(libc::RLIM_INFINITY, libc::RLIM_INFINITY).is_ok() {
        return Ok(None);
    }
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the limit is a valid structure, written by the call.
    check(unsafe { libc::getrlimit(libc::RLIMIT_MEMLOCK, &mut limit) })?;
    set_lock_limit(limit.rlim_max, limit.rlim_max)?;
    Ok(Some(limit.rlim_max).filter(|bytes| *bytes != libc::RLIM_INFINITY))
}

/// Secret bytes in pages for secrets, which aren't swapped, dumped or inherited by a forked child, and which, if the
/// kernel has memfd_secret, aren't even in the kernel's own map of memory. Wiped when dropped.
///
/// They count towards the limit of locked memory, which may be 64 KiB: for master keys, not for users' keys.
pub struct LockedBytes {
    start: NonNull<u8>,
    length: usize,
}

// SAFETY: it owns its bytes, which have no ties to a thread.
unsafe impl Send for LockedBytes {}
// SAFETY: through a shared reference it can only be read.
unsafe impl Sync for LockedBytes {}

impl LockedBytes {
    /// `length` zero bytes, to be filled through [`LockedBytes::as_mut_bytes`]. An error says that
    /// no memory could be mapped or locked.
    pub fn zeroed(length: usize) -> io::Result<Self> {
        let start = pool::allocate(length).map_err(|e| {
            io::Error::new(
                io::ErrorKind::OutOfMemory,
                format!("cannot lock memory for a key: {e}; {LOCK_LIMIT_CURE}"),
            )
        })?;
        Ok(Self { start, length })
    }

    /// A copy of `bytes`; wiping the original stays with the caller.
    pub fn copied(bytes: &[u8]) -> io::Result<Self> {
        let mut locked = Self::zeroed(bytes.len())?;
        locked.as_mut_bytes().copy_from_slice(bytes);
        Ok(locked)
    }

    /// The bytes.
    pub fn as_bytes(&self) -> &[u8] {
        // SAFETY: `length` bytes from `start` are mapped, readable, initialised (a new allocation is
        // zero), and live as long as `self`.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.length) }
    }

    /// The bytes, to be written.
    pub fn as_mut_bytes(&mut self) -> &mut [u8] {
        // SAFETY: as above, writable, and exclusively borrowed through `self`.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.length) }
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }
}

impl Drop for LockedBytes {
    fn drop(&mut self) {
        crate::backend::cleanse(self.as_mut_bytes());
        // SAFETY: the allocation is the pool's, is zeroed now, and ends with `self`.
        unsafe { pool::release(self.start, self.length) };
    }
}

/// Readable and writable pages, unmapped on drop.
struct MemoryMapping {
    start: NonNull<u8>,
    length: usize,
}

impl MemoryMapping {
    fn new(length: usize, flags: libc::c_int, descriptor: libc::c_int) -> io::Result<Self> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: a new mapping at an address of the kernel's choice touches no other memory.
        let start = unsafe { libc::mmap(ptr::null_mut(), length, access, flags, descriptor, 0) };
        if start == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        Ok(Self { start: NonNull::new(start.cast()).ok_or_else(out_of_memory)?, length })
    }

    /// Newer kernels charge a secret page at its first touch, against one limit for all of a user's processes. Beyond it,
    /// our touch would be a SIGBUS. The kernel's own touch is only an error, so we let it write first.
    fn populate(self) -> io::Result<Self> {
        // SAFETY: the range is a writable mapping of ours. Not libc's getrandom, which may write from user space.
        let written =
            unsafe { libc::syscall(libc::SYS_getrandom, self.start.as_ptr(), self.length, 0) };
        if usize::try_from(written) != Ok(self.length) {
            return Err(out_of_memory());
        }
        // SAFETY: the kernel has just written the same range.
        unsafe { self.start.write_bytes(0, self.length) };
        Ok(self)
    }

    fn advise(&self, advice: libc::c_int) -> io::Result<()> {
        // SAFETY: the range is a mapping of ours, and no advice used here changes what this process reads from it.
        check(unsafe { libc::madvise(self.start.as_ptr().cast(), self.length, advice) })
    }
}

impl Drop for MemoryMapping {
    fn drop(&mut self) {
        // SAFETY: the mapping is ours and isn't used afterwards. Unmapping unlocks.
        unsafe { libc::munmap(self.start.as_ptr().cast(), self.length) };
    }
}

/// Pages that only this process can see: memfd_secret(2), Linux 5.14 and later. They are locked and
/// left out of dumps by nature.
fn map_secret(length: usize) -> io::Result<MemoryMapping> {
    // SAFETY: takes a flag, and returns a new descriptor or -1.
    let descriptor = unsafe { libc::syscall(libc::SYS_memfd_secret, libc::O_CLOEXEC) };
    let descriptor = libc::c_int::try_from(descriptor).map_err(|_| out_of_memory())?;
    check(descriptor.min(0))?;
    let mapping = (|| {
        let size = libc::off_t::try_from(length).map_err(|_| out_of_memory())?;
        // SAFETY: the descriptor is open and ours.
        check(unsafe { libc::ftruncate(descriptor, size) })?;
        MemoryMapping::new(length, libc::MAP_SHARED, descriptor)
    })();
    // SAFETY: the descriptor is ours; a mapping outlives it.
    unsafe { libc::close(descriptor) };
    // The mapping must be shared, so a forked child would otherwise see it.
    let mapping = mapping?.populate()?;
    mapping.advise(libc::MADV_DONTFORK)?;
    Ok(mapping)
}

/// Ordinary pages, locked, left out of dumps, and empty or absent in a forked child.
fn map_locked(length: usize) -> io::Result<MemoryMapping> {
    let mapping = MemoryMapping::new(length, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1)?;
    // SAFETY: the range is a mapping of ours.
    check(unsafe { libc::mlock(mapping.start.as_ptr().cast(), length) })?;
    mapping.advise(libc::MADV_DONTDUMP)?;
    // gVisor, and Linux before 4.14, lack the first.
    mapping.advise(libc::MADV_WIPEONFORK).or_else(|_| mapping.advise(libc::MADV_DONTFORK))?;
    Ok(mapping)
}

fn check(code: libc::c_int) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

fn out_of_memory() -> io::Error {
    io::Error::from(io::ErrorKind::OutOfMemory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locked_bytes_hold_what_was_put_there() {
        let mut locked = LockedBytes::copied(b"master key").expect("locked memory");
        assert_eq!(locked.as_bytes(), b"master key");
        locked.as_mut_bytes()[0] = b'M';
        assert_eq!(locked.as_bytes(), b"Master key");
        assert_eq!(locked.len(), 10);
        let large = LockedBytes::zeroed(10_000).expect("locked memory");
        assert!(large.as_bytes().iter().all(|byte| *byte == 0));
        assert!(LockedBytes::zeroed(0).expect("locked memory").is_empty());
    }

    #[test]
    fn both_ways_of_mapping_give_zeroed_writable_pages() {
        for map in [map_secret, map_locked] {
            let Ok(mapping) = map(8192) else { continue }; // an old kernel has only one of them
            // SAFETY: the mapping is readable, and has this length.
            let bytes = unsafe { std::slice::from_raw_parts(mapping.start.as_ptr(), 8192) };
            assert!(bytes.iter().all(|byte| *byte == 0));
        }
    }

    #[test]
    fn secrets_that_share_pages_do_not_overlap_and_leave_nothing_behind() {
        let filled = |length: usize| {
            let mut locked = LockedBytes::zeroed(length).expect("locked memory");
            assert!(locked.as_bytes().iter().all(|byte| *byte == 0));
            locked.as_mut_bytes().fill(length as u8);
            locked
        };
        let mut secrets: Vec<_> = (0..150).map(filled).collect();
        secrets.retain(|secret| secret.len() % 3 == 0);
        secrets.extend((0..150).rev().map(filled));
        for secret in &secrets {
            assert!(secret.as_bytes().iter().all(|byte| usize::from(*byte) == secret.len()));
        }
    }

    #[test]
    fn a_page_that_the_kernel_does_not_back_is_an_error_and_no_signal() {
        // SAFETY: the name is a C string.
        let empty = unsafe { libc::memfd_create(c"empty".as_ptr(), libc::MFD_CLOEXEC) };
        let mapping = MemoryMapping::new(8192, libc::MAP_SHARED, empty)
            .expect("a mapping beyond the file's end");
        assert!(mapping.populate().is_err());
    }

    #[test]
    fn a_hardened_process_dumps_no_core() {
        harden_process().expect("lowering limits is always allowed");
        let mut limit = libc::rlimit { rlim_cur: 1, rlim_max: 1 };
        // SAFETY: the limit is a valid structure, written by the call.
        unsafe { libc::getrlimit(libc::RLIMIT_CORE, &mut limit) };
        assert_eq!(limit.rlim_cur, 0);
        // SAFETY: takes integers only.
        assert_eq!(unsafe { libc::prctl(libc::PR_GET_DUMPABLE, 0, 0, 0, 0) }, 0);
    }
}
