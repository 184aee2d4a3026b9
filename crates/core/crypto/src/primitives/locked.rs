//! Memory for secrets: locked into RAM, excluded from core dumps, and wiped when it is released.
//!
//! Secrets are small and numerous, but locked memory is limited (`RLIMIT_MEMLOCK`) and allocated in
//! pages. Chunks of pages are therefore divided into slots of a few fixed sizes. Chunks are never
//! unmapped, so the process keeps the locked memory of its peak usage. A secret that is longer than
//! the longest slot has its own pages, which are unmapped when it is dropped. If the limit is
//! reached, further memory is not locked, but it is still wiped and excluded from core dumps.
//! [`locking_status`] returns the amount of memory that is not locked.
//!
//! Always true: a free slot contains only zeros; a slot in use belongs to exactly one
//! [`LockedBytes`].
//!
//! This module needs `unsafe` code for system calls on raw pages, and for slices over slots.

use std::alloc::{Layout, handle_alloc_error};
use std::marker::PhantomData;
use std::ops::Deref;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mlock, mmap_anonymous, munmap};
use zeroize::Zeroize;

/// The memory that the process has mapped for secrets, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockingStatus {
    /// Memory that cannot be swapped out.
    pub locked_bytes: usize,
    /// Memory that may be swapped out because the system refused to lock it, usually because of
    /// `RLIMIT_MEMLOCK`.
    pub unlocked_bytes: usize,
}

impl LockingStatus {
    /// True if no secret can be written to swap space.
    #[must_use]
    pub const fn is_complete(self) -> bool {
        self.unlocked_bytes == 0
    }
}

/// Returns the current amounts of locked and unlocked memory for secrets.
#[must_use]
pub fn locking_status() -> LockingStatus {
    ARENA.status()
}

/// Bytes in memory for secrets. They are initially zero, and wiped when dropped.
pub(crate) struct LockedBytes {
    pages: Slot,
    len: usize,
}

impl LockedBytes {
    /// Allocates `len` zero bytes.
    pub(crate) fn zeroed(len: usize) -> Self {
        Self { pages: ARENA.allocate(len), len }
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        // SAFETY: the slot is mapped, initialised, at least `len` bytes long, and owned by `self`
        // alone.
        unsafe { std::slice::from_raw_parts(self.pages.start.as_ptr(), self.len) }
    }

    pub(crate) fn as_mut_slice(&mut self) -> &mut [u8] {
        // SAFETY: as in `as_slice`; `&mut self` makes it the only reference.
        unsafe { std::slice::from_raw_parts_mut(self.pages.start.as_ptr(), self.len) }
    }
}

impl Drop for LockedBytes {
    fn drop(&mut self) {
        ARENA.release(self.pages, self.len);
    }
}

/// A value that contains secrets, such as a prepared key schedule, in memory for secrets.
///
/// The value is constructed elsewhere and then moved here. The stack that its constructor used is
/// therefore not protected. Clones of the value are not protected either and must wipe themselves.
pub(crate) struct LockedBox<T> {
    memory: LockedBytes,
    value: PhantomData<T>,
}

impl<T> LockedBox<T> {
    pub(crate) fn new(value: T) -> Self {
        const {
            assert!(align_of::<T>() <= SLOT_LENS[0], "every slot is aligned to the shortest one");
        };
        let memory = LockedBytes::zeroed(size_of::<T>());
        // SAFETY: `memory` owns the slot, which is long enough and aligned for a `T` (slots start
        // at multiples of the shortest length).
        unsafe { memory.pages.start.cast::<T>().write(value) };
        Self { memory, value: PhantomData }
    }
}

impl<T> Deref for LockedBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: `new` wrote a valid `T` there, and only `drop` destroys it.
        unsafe { self.memory.pages.start.cast::<T>().as_ref() }
    }
}

impl<T> Drop for LockedBox<T> {
    fn drop(&mut self) {
        // SAFETY: the `T` is valid and not used after this call; dropping `memory` then wipes the
        // slot.
        unsafe { self.memory.pages.start.cast::<T>().drop_in_place() };
    }
}

/// The start of an allocated slot. The owner of the slot keeps its length.
#[derive(Clone, Copy)]
struct Slot {
    start: NonNull<u8>,
    locked: bool,
}

// SAFETY: a slot is plain memory that belongs to one owner at a time and is not tied to a thread.
unsafe impl Send for Slot {}
// SAFETY: `&Slot` and `&LockedBytes` give read access only.
unsafe impl Sync for Slot {}

/// Free slots by size class, and the amount of mapped memory.
struct Arena {
    free: [Mutex<Vec<Slot>>; SLOT_LENS.len()],
    locked_bytes: AtomicUsize,
    unlocked_bytes: AtomicUsize,
}

impl Arena {
    const fn new() -> Self {
        Self {
            free: [const { Mutex::new(Vec::new()) }; SLOT_LENS.len()],
            locked_bytes: AtomicUsize::new(0),
            unlocked_bytes: AtomicUsize::new(0),
        }
    }

    fn status(&self) -> LockingStatus {
        LockingStatus {
            locked_bytes: self.locked_bytes.load(Ordering::Relaxed),
            unlocked_bytes: self.unlocked_bytes.load(Ordering::Relaxed),
        }
    }

    /// Allocates at least `len` zeroed bytes.
    fn allocate(&self, len: usize) -> Slot {
        let Some(class) = size_class(len) else { return self.map(len) };
        // No operation on a free list can panic halfway, so the list of a poisoned mutex is
        // consistent.
        let mut free = self.free[class].lock();
        if let Some(slot) = free.pop() {
            return slot;
        }
        let chunk = self.map(CHUNK_LEN);
        free.extend((1..CHUNK_LEN / SLOT_LENS[class]).map(|index| {
            // SAFETY: `index * slot length` stays inside the chunk.
            Slot { start: unsafe { chunk.start.add(index * SLOT_LENS[class]) }, ..chunk }
        }));
        chunk
    }

    /// Wipes a slot that [`Arena::allocate`] returned for the same `len`, and makes it available
    /// again.
    fn release(&self, slot: Slot, len: usize) {
        let class = size_class(len);
        let whole = class.map_or(len, |class| SLOT_LENS[class]);
        // SAFETY: the owner of the slot gives it up with this call, so this is the only reference.
        unsafe { std::slice::from_raw_parts_mut(slot.start.as_ptr(), whole) }.zeroize();
        match class {
            Some(class) => {
                self.free[class].lock().push(slot);
            }
            None => self.unmap(slot, len),
        }
    }

    /// Maps new pages for `len` zeroed bytes. Ends the process if there is no memory, like any
    /// failed allocation.
    fn map(&self, len: usize) -> Slot {
        // SAFETY: no address is requested, so the kernel selects a range that is not in use.
        let mapped = unsafe {
            mmap_anonymous(
                std::ptr::null_mut(),
                len,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::PRIVATE,
            )
        };
        let Some(start) = mapped.ok().and_then(NonNull::new) else {
            handle_alloc_error(
                Layout::array::<u8>(len).expect("the length of a secret fits into isize"),
            )
        };
        // An old kernel may not support an advice. The secret is then protected like ordinary
        // memory, so the error is ignored.
        for advice in [Advice::LinuxDontDump, Advice::LinuxWipeOnFork] {
            // SAFETY: the pages were mapped above, and neither advice changes what this process
            // reads from them.
            let _ = unsafe { madvise(start.as_ptr(), len, advice) };
        }
        // SAFETY: the pages were mapped above; locking only keeps them in RAM.
        let locked = unsafe { mlock(start.as_ptr(), len) }.is_ok();
        self.counter(locked).fetch_add(len, Ordering::Relaxed);
        Slot { start: start.cast(), locked }
    }

    fn unmap(&self, slot: Slot, len: usize) {
        self.counter(slot.locked).fetch_sub(len, Ordering::Relaxed);
        // SAFETY: `map` created exactly this mapping, and its owner no longer uses it. Unmapping
        // also unlocks.
        let unmapped = unsafe { munmap(slot.start.as_ptr().cast(), len) };
        debug_assert!(unmapped.is_ok(), "a mapping made by `map` can be unmapped");
    }

    const fn counter(&self, locked: bool) -> &AtomicUsize {
        if locked { &self.locked_bytes } else { &self.unlocked_bytes }
    }
}

/// Returns the index of the shortest slot that holds `len` bytes; `None` if `len` needs its own
/// pages.
fn size_class(len: usize) -> Option<usize> {
    SLOT_LENS.iter().position(|&slot_len| len <= slot_len)
}

static ARENA: Arena = Arena::new();

/// Length of a chunk. One system call maps many slots, and the length is a multiple of all page
/// sizes in use (4, 16 and 64 KiB).
const CHUNK_LEN: usize = 64 * 1024;

/// Lengths of slots: powers of two, so that each slot is aligned to the shortest length.
const SLOT_LENS: [usize; 9] = [32, 64, 128, 256, 512, 1024, 2048, 4096, 8192];

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a slot that may already be free, in an arena that no other test uses.
    fn peek(slot: Slot, len: usize) -> Vec<u8> {
        // SAFETY: chunks are never unmapped, and this test is the only user of its arena.
        unsafe { std::slice::from_raw_parts(slot.start.as_ptr(), len) }.to_vec()
    }

    fn poke(slot: Slot, len: usize) {
        // SAFETY: as in `peek`.
        unsafe { std::slice::from_raw_parts_mut(slot.start.as_ptr(), len) }.fill(0xa5);
    }

    #[test]
    fn memory_is_wiped_when_it_is_given_back() {
        let arena = Arena::new();
        for len in SLOT_LENS {
            let slot = arena.allocate(len);
            poke(slot, len);
            assert_eq!(peek(slot, len), vec![0xa5; len]);
            arena.release(slot, len);
            assert_eq!(peek(slot, len), vec![0; len]);
        }
    }

    #[test]
    fn a_slot_is_reused_and_no_two_owners_share_one() {
        let arena = Arena::new();
        let mut slots: Vec<Slot> = (0..5_000).map(|_| arena.allocate(32)).collect();
        let mut starts: Vec<_> = slots.iter().map(|slot| slot.start).collect();
        starts.sort_unstable();
        assert!(starts.windows(2).all(|pair| pair[1].addr().get() - pair[0].addr().get() >= 32));
        let mapped = arena.status();
        slots.drain(..).for_each(|slot| arena.release(slot, 32));
        slots.extend((0..5_000).map(|_| arena.allocate(32)));
        assert_eq!(arena.status(), mapped);
        assert_eq!(mapped.locked_bytes + mapped.unlocked_bytes, 3 * CHUNK_LEN);
    }

    #[test]
    fn long_runs_return_their_pages() {
        let arena = Arena::new();
        let slot = arena.allocate(100_000);
        poke(slot, 100_000);
        let status = arena.status();
        assert_eq!(status.locked_bytes + status.unlocked_bytes, 100_000);
        arena.release(slot, 100_000);
        assert_eq!(arena.status(), LockingStatus { locked_bytes: 0, unlocked_bytes: 0 });
    }

    #[test]
    fn runs_start_zeroed_and_keep_what_is_written() {
        for len in [0, 1, 31, 32, 33, 4096, 8192, 8193, 70_000] {
            let mut bytes = LockedBytes::zeroed(len);
            assert_eq!(bytes.as_slice(), vec![0; len]);
            bytes.as_mut_slice().fill(7);
            assert_eq!(bytes.as_slice(), vec![7; len]);
        }
    }
}
