//! The program's allocator: mimalloc, with large buffers at varying offsets within a page.
//!
//! A value is copied from buffer to buffer, each time after a header of a different length.
//! mimalloc page-aligns large buffers, so the destination's page offset is often just a few bytes
//! above the source's. In that case AMD's Zen 3 copies 25 times more slowly than usual.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicUsize, Ordering};

use libmimalloc_sys::{mi_malloc, mi_malloc_aligned_at, mi_zalloc_aligned_at};
use mimalloc::MiMalloc;

/// Buffers of at least this many bytes get an offset.
const MIN_STAGGERED_BYTES: usize = 6 * 1024;
/// Offsets are multiples of `OFFSET_STEP` below `OFFSET_SPAN`. Each staggered buffer takes
/// `OFFSET_SPAN` more bytes.
const OFFSET_STEP: usize = 64;
const OFFSET_SPAN: usize = 1024;

pub(crate) struct StaggeredAllocator;

/// The page offset for the next buffer; `None` if `layout` is too small or too strictly aligned.
fn next_offset(layout: Layout) -> Option<usize> {
    static OFFSET_COUNTER: AtomicUsize = AtomicUsize::new(0);
    let is_staggered = layout.size() >= MIN_STAGGERED_BYTES && layout.align() <= OFFSET_STEP;
    is_staggered.then(|| OFFSET_COUNTER.fetch_add(OFFSET_STEP, Ordering::Relaxed) % OFFSET_SPAN)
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
