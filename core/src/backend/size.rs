//! Computes how large the state would be in etcd's database file. Quotas, alerts and operators use
//! this as a member's size.
//!
//! The actual file size is unsuitable: redb's file doubles when it is full, and a quota would be
//! reached at a different amount of data than in etcd. So this module simulates what bbolt, etcd's
//! database, does with the same entries, commit by commit:
//!
//! - Entries are in leaves of one page, or of several pages if the entries are large. A commit
//!   splits a leaf with more than four entries that exceeds a page.
//! - Revisions are appended to the last leaf. A commit rewrites that leaf, and its old pages are
//!   free only after the next commit.
//! - The file keeps free pages for later entries until it is defragmented.
//!
//! The position of free pages is not simulated: [`HOLE_DIVISOR`] estimates the gaps that are too
//! small for large leaves.

use bytes::Bytes;

use super::Bucket;

const PAGE: u64 = 4096;
/// The size of a leaf's header, and of each entry's header, in bytes.
const HEADER_BYTES: u64 = 16;
/// The bytes to which a split fills a leaf of revisions: 90% of a page.
const LEAF_FILL_BYTES: u64 = PAGE * 9 / 10;
/// Leaves with this many entries or fewer are not split.
const MAX_UNSPLIT_ENTRIES: usize = 4;
/// The bytes that each leaf adds to the branch pages above it.
const BRANCH_ENTRY_BYTES: u64 = 37;
/// The size of an empty store.
const EMPTY_STORE_BYTES: u64 = 6 * PAGE;
/// The space factor for buckets other than `key`. They are written in random order, which leaves
/// their pages about half full.
const OTHER_BUCKETS_FACTOR: u64 = 2;
/// Fragmentation estimate: one in this many of the bytes that a commit moves ends up in gaps that
/// are too small for the next leaf. (Measured by filling etcd 3.5 with values of 10 kB to 1 MB, in
/// small and large commits.)
const HOLE_DIVISOR: u64 = 7;

/// The files may use twice the simulated size plus this many bytes before the simulated size is
/// raised to track them.
const DISK_SLACK: u64 = 16 << 20;
/// No store reaches this size, and sums of such sizes do not overflow.
const RECORDED_MAX: u64 = 1 << 56;

/// The simulated size, and the changes since the last [`SimulatedSize::commit`].
#[derive(Clone, Default)]
pub(super) struct SimulatedSize {
    /// Bytes of the entries in the bucket `key`, except those in its last leaf.
    stored: u64,
    /// Bytes of the leaf pages that hold the `stored` entries.
    leaves: u64,
    /// Bytes of the entries in other buckets.
    other_buckets: u64,
    /// Free space in gaps that are too small for a leaf.
    holes: u64,
    /// The largest size that the file has needed so far.
    total: u64,
    /// The entries in the last leaf, with their sizes.
    last: Vec<(Bytes, u64)>,
    /// The size of the last leaf at the last commit.
    last_leaf: u64,
    added: u64,
    removed: u64,
}

impl SimulatedSize {
    /// Counts a new entry. A revision goes to the end of its bucket.
    pub(super) fn add(&mut self, bucket: Bucket, key: &Bytes, value: usize) {
        let bytes = entry_bytes(key, value);
        if bucket == Bucket::Key {
            self.last.push((key.clone(), bytes));
            self.added += bytes;
        } else {
            self.other_buckets += bytes;
        }
    }

    /// Subtracts an entry that was deleted or replaced.
    pub(super) fn remove(&mut self, bucket: Bucket, key: &Bytes, value: usize) {
        let bytes = entry_bytes(key, value);
        if bucket != Bucket::Key {
            self.other_buckets = self.other_buckets.saturating_sub(bytes);
        } else if self.last.first().is_some_and(|(first, _)| first <= key) {
            self.last.retain(|(last, _)| last != key);
        } else {
            self.removed += bytes;
        }
    }

    /// Simulates a commit. `packed` means that the file is written sequentially, and has no free
    /// pages.
    pub(super) fn commit(&mut self, packed: bool) {
        if self.removed > 0 {
            // It is unknown which leaves lose entries, so assume that all shrink proportionally.
            let left = self.stored.saturating_sub(self.removed);
            self.leaves = scale(self.leaves, left, self.stored);
            self.holes = scale(self.holes, left, self.stored);
            self.stored = left;
        }
        let moved = if self.added > 0 { self.last_leaf } else { 0 };
        self.split();
        if packed {
            (self.holes, self.total) = (0, self.in_use());
        } else {
            self.holes += moved.saturating_sub(PAGE).min(self.added) / HOLE_DIVISOR;
            self.total = self.total.max(self.required_bytes(moved));
        }
        (self.added, self.removed) = (0, 0);
    }

    /// Raises the simulated size if the files' real disk usage, `allocated`, is far larger. This
    /// way the quota also limits space that the simulation does not model.
    pub(super) fn track_disk_usage(&mut self, allocated: u64) {
        let floor = allocated.saturating_sub(DISK_SLACK) / 2;
        self.total = self.total.max(floor.next_multiple_of(PAGE));
    }

    /// Splits the last leaf as bbolt does, and keeps the rest for later entries.
    fn split(&mut self) {
        let sum = |entries: &[(Bytes, u64)]| entries.iter().map(|(_, bytes)| bytes).sum::<u64>();
        let (mut rest, mut bytes) = (&self.last[..], HEADER_BYTES + sum(&self.last));
        while rest.len() > MAX_UNSPLIT_ENTRIES && bytes >= PAGE {
            // At least two entries per leaf, whatever their size, and at least three remain.
            let (mut count, mut leaf) = (0, HEADER_BYTES);
            while count < 2 || (count < rest.len() - 3 && leaf + rest[count].1 <= LEAF_FILL_BYTES) {
                leaf += rest[count].1;
                count += 1;
            }
            self.stored += leaf - HEADER_BYTES;
            self.leaves += leaf.next_multiple_of(PAGE) + BRANCH_ENTRY_BYTES;
            bytes -= leaf - HEADER_BYTES;
            rest = &rest[count..];
        }
        self.last_leaf = if rest.is_empty() { 0 } else { bytes.next_multiple_of(PAGE) };
        let split = self.last.len() - rest.len();
        self.last.drain(..split);
    }

    /// Serializes the size for the database; [`SimulatedSize::from_record`] restores it.
    pub(super) fn to_record(&self) -> Vec<u8> {
        assert_eq!(self.added, 0, "a size is recorded with uncommitted additions");
        assert_eq!(self.removed, 0, "a size is recorded with uncommitted removals");
        let last: u64 = self.last.iter().map(|(_, bytes)| bytes).sum();
        let leaves = self.leaves + self.last_leaf;
        let fields = [self.stored + last, leaves, self.other_buckets, self.holes, self.total];
        fields.iter().flat_map(|field| field.to_le_bytes()).collect()
    }

    /// Reads the result of [`SimulatedSize::to_record`]; `None` if it is invalid.
    pub(super) fn from_record(record: &[u8]) -> Option<SimulatedSize> {
        let (fields, []) = record.as_chunks::<8>() else { return None };
        let fields = <[[u8; 8]; 5]>::try_from(fields).ok()?.map(u64::from_le_bytes);
        if fields.iter().any(|field| *field > RECORDED_MAX) {
            return None;
        }
        let [stored, leaves, other_buckets, holes, total] = fields;
        Some(SimulatedSize {
            stored,
            leaves,
            other_buckets,
            holes,
            total,
            ..SimulatedSize::default()
        })
    }

    /// Bytes of the entries themselves.
    pub(super) fn entries_bytes(&self) -> u64 {
        let last: u64 = self.last.iter().map(|(_, bytes)| bytes).sum();
        self.stored + last + self.other_buckets
    }

    /// The file size that a commit needs if it rewrites a leaf of `moved` bytes.
    fn required_bytes(&self, moved: u64) -> u64 {
        // Part of the pages that the previous commit rewrote are not free yet, either.
        (self.in_use() + self.holes + moved * 3 / 2).next_multiple_of(PAGE)
    }

    /// The approximate size of the file with `revisions` more bytes of entries in `key`.
    pub(super) fn total_with(&self, revisions: u64) -> u64 {
        if revisions == 0 {
            return self.total;
        }
        // Assume that new leaves are as full as the existing ones. Clamp the estimate, because a
        // small store has too few leaves to go by.
        let leaves = scale(self.leaves, revisions, self.stored).clamp(revisions, revisions * 2);
        self.total.max(self.required_bytes(self.last_leaf) + leaves)
    }

    /// The bytes of the file that are in use by entries.
    pub(super) fn in_use(&self) -> u64 {
        let bytes = EMPTY_STORE_BYTES
            + self.leaves
            + self.last_leaf
            + self.other_buckets * OTHER_BUCKETS_FACTOR;
        bytes.next_multiple_of(PAGE)
    }
}

/// `number * numerator / denominator`, rounded; 0 if the denominator is 0.
fn scale(number: u64, numerator: u64, denominator: u64) -> u64 {
    (number as f64 * (numerator as f64 / denominator.max(1) as f64)).round() as u64
}

/// The bytes of an entry in its leaf.
pub(super) fn entry_bytes(key: &Bytes, value: usize) -> u64 {
    HEADER_BYTES + (key.len() + value) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many puts etcd 3.5 (`--unsafe-no-fsync`) accepted: (size of the values, quota in MiB,
    /// approximate number of puts in a commit, accepted puts).
    const PUTS_ACCEPTED_BY_ETCD: [(usize, u64, u64, u64); 9] = [
        (100, 16, 150, 93_027),
        (1_000, 1, 1, 471),
        (1_000, 16, 120, 12_236),
        (10_000, 4, 1, 364),
        (10_000, 64, 60, 6_543),
        (100_000, 16, 1, 150),
        (100_000, 64, 9, 645),
        (1_000_000, 16, 1, 9),
        (1_000_000, 64, 1, 55),
    ];

    fn key(n: u64) -> Bytes {
        Bytes::from([&n.to_be_bytes()[..], b"_00000000"].concat())
    }

    #[test]
    fn mnt_02_the_quota_is_reached_at_the_same_point_as_in_etcd() {
        for (value, quota, in_commit, accepted) in PUTS_ACCEPTED_BY_ETCD {
            // Add what etcd stores with each value: a key of ten bytes, revisions and the version.
            let (mut size, value, mut count) = (SimulatedSize::default(), value + 24, 0);
            while size.total_with(0) + (value as u64) < quota << 20 {
                for _ in 0..in_commit {
                    size.add(Bucket::Key, &key(count), value);
                    count += 1;
                }
                size.commit(false);
            }
            assert!(
                count.abs_diff(accepted) * 10 <= accepted,
                "{count} of {accepted}: {value} {quota}"
            );
        }
    }

    #[test]
    fn mnt_02_pending_writes_count_with_their_later_size() {
        let mut size = SimulatedSize::default();
        for (n, value) in [100, 1_000, 10_000].into_iter().enumerate() {
            let keys = (n as u64 * 1_000..).map(key).take(1_000);
            let expected = size.total_with(1_000 * entry_bytes(&key(0), value));
            keys.for_each(|key| size.add(Bucket::Key, &key, value));
            size.commit(false);
            let total = size.total_with(0);
            assert!(expected.abs_diff(total) * 3 < total, "{expected}, {total}: {value}");
        }
    }

    #[test]
    fn mnt_02_removed_entries_free_space_in_the_file() {
        let mut size = SimulatedSize::default();
        for round in 0..20 {
            for n in 0..1_000 {
                size.add(Bucket::Key, &key(round * 1_000 + n), 1_000);
                size.add(Bucket::Lease, &key(n), 20);
            }
            size.commit(false);
            let full = size.in_use();
            for n in 0..1_000 {
                size.remove(Bucket::Key, &key(round * 1_000 + n), 1_000);
                size.remove(Bucket::Lease, &key(n), 20);
            }
            size.commit(false);
            assert_eq!(size.in_use(), EMPTY_STORE_BYTES, "round {round}");
            assert!(size.total_with(0) < full * 11 / 10, "round {round}");
        }
        let recorded = SimulatedSize::from_record(&size.to_record()).unwrap();
        assert_eq!(
            (recorded.total_with(0), recorded.in_use()),
            (size.total_with(0), size.in_use())
        );
    }
}
