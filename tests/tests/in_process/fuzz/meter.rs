//! Counts the memory and the allocations of all threads. Allocations are a proxy for work: unlike
//! time, their number does not depend on how busy the machine is.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, AtomicUsize};

/// The process aborts at this multiple of a limit, before it exhausts memory or runs forever.
const ABORT_FACTOR: usize = 8;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// Peak memory usage, excluding what was allocated before the measurement.
    pub(super) bytes: usize,
    pub(super) allocations: usize,
}

impl Cost {
    pub(super) fn fits(self, limit: Cost) -> bool {
        self.bytes <= limit.bytes && self.allocations <= limit.allocations
    }

    pub(super) fn max(self, other: Cost) -> Cost {
        Cost {
            bytes: self.bytes.max(other.bytes),
            allocations: self.allocations.max(other.allocations),
        }
    }
}

struct CountingAllocator {
    is_enabled: AtomicBool,
    case_number: AtomicU64,
    bytes: AtomicIsize,
    peak_bytes: AtomicUsize,
    allocations: AtomicUsize,
    abort_bytes: AtomicUsize,
    abort_allocations: AtomicUsize,
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator {
    is_enabled: AtomicBool::new(false),
    case_number: AtomicU64::new(0),
    bytes: AtomicIsize::new(0),
    peak_bytes: AtomicUsize::new(0),
    allocations: AtomicUsize::new(0),
    abort_bytes: AtomicUsize::new(0),
    abort_allocations: AtomicUsize::new(0),
};

/// Runs `work`, and returns its cost. If the cost far exceeds `limit`, prints `case` and aborts the
/// process.
pub(super) fn measure<T>(limit: Cost, case: u64, work: impl FnOnce() -> T) -> (T, Cost) {
    ALLOCATOR.case_number.store(case, Relaxed);
    ALLOCATOR.bytes.store(0, Relaxed);
    ALLOCATOR.peak_bytes.store(0, Relaxed);
    ALLOCATOR.allocations.store(0, Relaxed);
    ALLOCATOR.abort_bytes.store(limit.bytes * ABORT_FACTOR, Relaxed);
    ALLOCATOR.abort_allocations.store(limit.allocations * ABORT_FACTOR, Relaxed);
    ALLOCATOR.is_enabled.store(true, Relaxed);
    let result = work();
    ALLOCATOR.is_enabled.store(false, Relaxed);
    (
        result,
        Cost {
            bytes: ALLOCATOR.peak_bytes.load(Relaxed),
            allocations: ALLOCATOR.allocations.load(Relaxed),
        },
    )
}

impl CountingAllocator {
    fn add(&self, change: isize) {
        if !self.is_enabled.load(Relaxed) {
            return;
        }
        let bytes = self.bytes.fetch_add(change, Relaxed).saturating_add(change).max(0) as usize;
        self.peak_bytes.fetch_max(bytes, Relaxed);
        let allocations = self.allocations.fetch_add(usize::from(change > 0), Relaxed);
        if bytes > self.abort_bytes.load(Relaxed)
            || allocations > self.abort_allocations.load(Relaxed)
        {
            self.is_enabled.store(false, Relaxed);
            let cost = Cost { bytes, allocations };
            eprintln!("CORACLE_CASE={} was ended at {cost:?}", self.case_number.load(Relaxed));
            std::process::abort();
        }
    }
}

// SAFETY: each method passes its arguments to the system's allocator, and returns its result.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.add(layout.size() as isize);
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.add(layout.size() as isize);
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        self.add(size as isize - layout.size() as isize);
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        self.add(-(layout.size() as isize));
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[test]
fn the_cost_includes_freed_memory_and_other_threads() {
    super::in_subprocess(|| {
        let limit = Cost { bytes: super::MB, allocations: 1_000 };
        let fill = || drop(std::hint::black_box(vec![1_u8; 2 * super::MB]));
        let (_, cost) = measure(limit, 0, || std::thread::spawn(fill).join());
        assert!(!cost.fits(limit) && cost.bytes < 3 * super::MB, "{cost:?}");
    });
}
