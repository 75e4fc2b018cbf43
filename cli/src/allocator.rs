//! The program's allocator: mimalloc, with large buffers at varying offsets within a page.
//!
//! A value is copied from buffer to buffer, each time after a header of a different length.
//! mimalloc page-aligns large buffers, so the destination's page offset is often just a few bytes
//! above the source's. In that case AMD's Zen 3 copies 25 times more slowly than usual.
//!
//! mimalloc keeps free pages for a second, so that large buffers rarely cause page faults. But
//! small objects that move into such pages keep all of them resident, which under a steady load of
//! small writes is a quarter of a member's memory. [`PurgePolicy`] chooses between the two.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;
use std::sync::atomic::{AtomicUsize, Ordering};

use coracle_core::sync::Mutex;
use coracle_server::system::allocator::{self, AllocatorHooks};
use libmimalloc_sys::{mi_collect, mi_option_purge_delay, mi_option_set};
use libmimalloc_sys::{mi_malloc, mi_malloc_aligned_at, mi_zalloc_aligned_at};
use mimalloc::MiMalloc;

/// Buffers of at least this many bytes get an offset.
const MIN_STAGGERED_BYTES: usize = 6 * 1024;
/// Offsets are multiples of `OFFSET_STEP` below `OFFSET_SPAN`. Each staggered buffer takes
/// `OFFSET_SPAN` more bytes.
const OFFSET_STEP: usize = 64;
const OFFSET_SPAN: usize = 1024;

/// mimalloc's default for how long it keeps free pages.
const PURGE_DELAY_MILLIS: c_long = 1_000;
/// Free pages are kept if more bytes of large buffers were allocated between two updates, or more
/// entries were applied.
const BUSY_BYTES: usize = 6 << 20;
const BUSY_ENTRIES: u64 = 800;

/// Grows by a little more than the size of each staggered buffer, and wraps around.
static STAGGERED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The global allocator of the `coracle` program.
pub(crate) struct StaggeredAllocator;

/// Lets the member decide when mimalloc returns memory to the operating system.
pub(crate) fn install_hooks() {
    static POLICY: Mutex<PurgePolicy> = Mutex::new(PurgePolicy { staggered_bytes: 0 });
    allocator::install(AllocatorHooks {
        // SAFETY: the call has no preconditions, and touches no memory that is in use.
        return_free_pages: || unsafe { mi_collect(false) },
        report_applied: |entries| POLICY.lock().update(entries),
    });
}

/// Decides how long the allocator keeps free pages.
struct PurgePolicy {
    staggered_bytes: usize,
}

impl PurgePolicy {
    /// Purges at once from now on if the member has applied a few `entries` since the last update.
    /// An idle member keeps the delay, so that a burst does not begin with page faults.
    fn update(&mut self, entries: u64) {
        let delay = self.delay_millis(entries, STAGGERED_BYTES.load(Ordering::Relaxed));
        // SAFETY: the option is valid, and mimalloc stores options atomically.
        unsafe { mi_option_set(mi_option_purge_delay, delay) };
    }

    fn delay_millis(&mut self, entries: u64, staggered_bytes: usize) -> c_long {
        let allocated = staggered_bytes.wrapping_sub(self.staggered_bytes);
        self.staggered_bytes = staggered_bytes;
        let is_light = (1..=BUSY_ENTRIES).contains(&entries) && allocated <= BUSY_BYTES;
        if is_light { 0 } else { PURGE_DELAY_MILLIS }
    }
}

/// The page offset for the next buffer; `None` if `layout` is too small or too strictly aligned.
fn next_offset(layout: Layout) -> Option<usize> {
    let is_staggered = layout.size() >= MIN_STAGGERED_BYTES && layout.align() <= OFFSET_STEP;
    is_staggered.then(|| {
        let step = layout.size().next_multiple_of(OFFSET_SPAN) + OFFSET_STEP;
        STAGGERED_BYTES.fetch_add(step, Ordering::Relaxed) % OFFSET_SPAN
    })
}

// SAFETY: all blocks come from mimalloc, which frees and resizes them however they were aligned. An
// address plus its offset is a multiple of `OFFSET_SPAN`, so the address is a multiple of
// `OFFSET_STEP`, and therefore of the layout's alignment. Everything else is forwarded with the
// caller's guarantees.
unsafe impl GlobalAlloc for StaggeredAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match next_offset(layout) {
            Some(offset) => unsafe {
                mi_malloc_aligned_at(layout.size(), OFFSET_SPAN, offset).cast()
            },
            // Every mimalloc block is word-aligned, so use the call without an alignment, which is
            // faster.
            None if layout.align() <= size_of::<usize>() => unsafe {
                mi_malloc(layout.size()).cast()
            },
            None => unsafe { MiMalloc.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match next_offset(layout) {
            Some(offset) => unsafe {
                mi_zalloc_aligned_at(layout.size(), OFFSET_SPAN, offset).cast()
            },
            None => unsafe { MiMalloc.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn pages_are_purged_at_once_only_under_small_writes() {
        let mut policy = PurgePolicy { staggered_bytes: usize::MAX };
        assert_eq!(policy.delay_millis(400, 1_000), 0);
        assert_eq!(policy.delay_millis(0, 2_000), PURGE_DELAY_MILLIS);
        assert_eq!(policy.delay_millis(400, 2 * BUSY_BYTES), PURGE_DELAY_MILLIS);
        assert_eq!(policy.delay_millis(400, 3 * BUSY_BYTES), 0);
        assert_eq!(policy.delay_millis(4_000, 3 * BUSY_BYTES), PURGE_DELAY_MILLIS);
    }

    #[test]
    fn large_buffers_are_staggered_and_keep_their_content() {
        for size in [MIN_STAGGERED_BYTES, 100_000, 3_000_000] {
            let mut offsets = BTreeSet::new();
            for _ in 0..4 * OFFSET_SPAN / OFFSET_STEP {
                let mut buffer = vec![0_u8; size];
                offsets.insert(buffer.as_ptr().addr() % OFFSET_SPAN);
                assert_eq!([buffer[0], buffer[size - 1]], [0, 0]);
                buffer[0] = 1;
                buffer[size - 1] = 2;
                buffer.reserve(size);
                assert_eq!([buffer[0], buffer[size - 1]], [1, 2]);
            }
            assert!(offsets.into_iter().eq((0..OFFSET_SPAN).step_by(OFFSET_STEP)));
        }
    }
}
