//! The program's allocator: mimalloc, with large buffers at varying offsets within a page.
//!
//! A value is copied from buffer to buffer, each time behind a header of another length. mimalloc
//! begins large buffers at the beginning of a page, so the copy is often a few bytes further into
//! its page than the original. AMD's Zen 3 then copies 25 times more slowly than otherwise.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicUsize, Ordering};

use libmimalloc_sys::{mi_malloc, mi_malloc_aligned_at, mi_zalloc_aligned_at};
use mimalloc::MiMalloc;

/// Buffers of at least this many bytes get an offset.
const LARGE: usize = 6 * 1024;
/// Offsets are multiples of `STEP` below `SPAN`. Each such buffer takes `SPAN` more bytes.
const STEP: usize = 64;
const SPAN: usize = 1024;

pub(crate) struct Staggered;

/// The offset for the next buffer, if it gets one.
fn next_offset(layout: Layout) -> Option<usize> {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let is_staggered = layout.size() >= LARGE && layout.align() <= STEP;
    is_staggered.then(|| NEXT.fetch_add(STEP, Ordering::Relaxed) % SPAN)
}

// SAFETY: all blocks are mimalloc's, which frees and resizes them however they were aligned. An
// address plus its offset is a multiple of `SPAN`, so the address is one of `STEP`, and thereby of
// the layout's alignment. Everything else is passed on with the caller's guarantees.
unsafe impl GlobalAlloc for Staggered {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match next_offset(layout) {
            Some(offset) => unsafe { mi_malloc_aligned_at(layout.size(), SPAN, offset).cast() },
            // Every block is aligned to a word, and this call is quicker.
            None if layout.align() <= size_of::<usize>() => unsafe {
                mi_malloc(layout.size()).cast()
            },
            None => unsafe { MiMalloc.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match next_offset(layout) {
            Some(offset) => unsafe { mi_zalloc_aligned_at(layout.size(), SPAN, offset).cast() },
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
    fn large_buffers_begin_at_all_offsets_and_keep_their_content() {
        for size in [LARGE, 100_000, 3_000_000] {
            let mut offsets = BTreeSet::new();
            for _ in 0..4 * SPAN / STEP {
                let mut buffer = vec![0_u8; size];
                offsets.insert(buffer.as_ptr().addr() % SPAN);
                assert_eq!([buffer[0], buffer[size - 1]], [0, 0]);
                buffer[0] = 1;
                buffer[size - 1] = 2;
                buffer.reserve(size);
                assert_eq!([buffer[0], buffer[size - 1]], [1, 2]);
            }
            assert!(offsets.into_iter().eq((0..SPAN).step_by(STEP)));
        }
    }
}
