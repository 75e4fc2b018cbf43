//! Counts a store's operations as etcd's metrics do.
//!
//! etcd counts at the layer that reads and writes the key space, so the counts include the
//! operations within transactions, the reads of compares, and the keys that are deleted with
//! leases. Every member counts the writes that it applies, and only the reads that it serves.

use std::sync::atomic::{AtomicU64, Ordering};

/// Numbers of operations, in one transaction or since a store was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operations {
    pub ranges: u64,
    pub puts: u64,
    /// Delete requests, whether or not they found keys.
    pub deletes: u64,
    /// Bytes of the keys and values in puts.
    pub put_bytes: u64,
}

/// Atomic running totals of [`Operations`].
#[derive(Debug, Default)]
pub(super) struct OperationCounts {
    ranges: AtomicU64,
    puts: AtomicU64,
    deletes: AtomicU64,
    put_bytes: AtomicU64,
    txns: AtomicU64,
}

impl OperationCounts {
    /// Adds the operations of one transaction. It counts as a transaction only if there is more
    /// than one.
    pub(super) fn add(&self, done: Operations) {
        let Operations { ranges, puts, deletes, put_bytes } = done;
        for (counter, amount) in [
            (&self.ranges, ranges),
            (&self.puts, puts),
            (&self.deletes, deletes),
            (&self.put_bytes, put_bytes),
            (&self.txns, u64::from(ranges + puts + deletes > 1)),
        ] {
            if amount > 0 {
                counter.fetch_add(amount, Ordering::Relaxed);
            }
        }
    }

    pub(super) fn operations(&self) -> Operations {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Operations {
            ranges: read(&self.ranges),
            puts: read(&self.puts),
            deletes: read(&self.deletes),
            put_bytes: read(&self.put_bytes),
        }
    }

    pub(super) fn txns(&self) -> u64 {
        self.txns.load(Ordering::Relaxed)
    }
}
