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

use super::Bucket;

const PAGE_BYTES: u64 = 4096;
/// The size of a leaf's header, and of each entry's header, in bytes.
const HEADER_BYTES: u64 = 16;
/// The fill threshold at which a leaf of revisions is split: 90% of a page.
const LEAF_FILL_BYTES: u64 = PAGE_BYTES * 9 / 10;
/// Leaves with this many entries or fewer are not split.
const MAX_UNSPLIT_ENTRIES: usize = 4;
/// The bytes that each leaf adds to the branch pages above it.
const BRANCH_ENTRY_BYTES: u64 = 37;
/// The size of an empty store.
const EMPTY_STORE_BYTES: u64 = 6 * PAGE_BYTES;
/// The space factor for buckets other than `key`. They are written in random order, which leaves
/// their pages about half full.
const OTHER_BUCKETS_FACTOR: u64 = 2;
/// Fragmentation estimate: 1/`HOLE_DIVISOR` of the bytes that a commit relocates are left as gaps
/// too small for the next leaf. (Measured by filling etcd 3.5 with values of 10 kB to 1 MB, in
/// small and large commits.)
const HOLE_DIVISOR: u64 = 7;

/// The files may use twice the simulated size plus this many bytes before the simulated size is
/// raised to track them.
const DISK_SLACK_BYTES: u64 = 16 << 20;
/// The upper bound for a size in a stored record. No real store reaches it, and sums of sizes below
/// it cannot overflow.
const MAX_RECORDED_BYTES: u64 = 1 << 56;

/// A stored revision, padded with zeroes.
type LeafKey = [u8; 18];

fn leaf_key(key: &[u8]) -> LeafKey {
    let (mut padded, length) = (LeafKey::default(), key.len().min(size_of::<LeafKey>()));
    padded[..length].copy_from_slice(&key[..length]);
    padded
}

/// The simulated size, and the changes since the last [`SimulatedSize::commit`].
#[derive(Clone, Default)]
pub(super) struct SimulatedSize {
    /// Bytes of the entries in the bucket `key`, except those in its last leaf.
    stored_bytes: u64,
    /// Bytes of the leaf pages that hold the entries counted in `stored_bytes`.
    leaf_bytes: u64,
    /// Bytes of the entries in other buckets.
    other_bucket_bytes: u64,
    /// Free space in gaps that are too small for a leaf.
    hole_bytes: u64,
    /// The largest size that the file has needed so far.
    total_bytes: u64,
    /// The entries in the last leaf, with their sizes.
    last_leaf_entries: Vec<(LeafKey, u64)>,
    /// The size of the last leaf at the last commit.
    last_leaf_bytes: u64,
    added_bytes: u64,
    removed_bytes: u64,
}

impl SimulatedSize {
    /// Accounts for a new entry. Revisions are appended to the key bucket's last leaf.
    pub(super) fn add(&mut self, bucket: Bucket, key: &[u8], value: usize) {
        let bytes = entry_bytes(key, value);
        if bucket == Bucket::Key {
            self.last_leaf_entries.push((leaf_key(key), bytes));
            self.added_bytes += bytes;
        } else {
            self.other_bucket_bytes += bytes;
        }
    }

    /// Subtracts an entry that was deleted or replaced.
    pub(super) fn remove(&mut self, bucket: Bucket, key: &[u8], value: usize) {
        let bytes = entry_bytes(key, value);
        if bucket != Bucket::Key {
            self.other_bucket_bytes = self.other_bucket_bytes.saturating_sub(bytes);
        } else if self.last_leaf_entries.first().is_some_and(|(first, _)| *first <= leaf_key(key)) {
            self.last_leaf_entries.retain(|(last, _)| *last != leaf_key(key));
        } else {
            self.removed_bytes += bytes;
        }
    }

    /// Simulates a commit. `packed` means that the file is written sequentially, and has no free
    /// pages.
    pub(super) fn commit(&mut self, packed: bool) {
        if self.removed_bytes > 0 {
            // It is unknown which leaves lose entries, so assume that all shrink proportionally.
            let left = self.stored_bytes.saturating_sub(self.removed_bytes);
            self.leaf_bytes = scale(self.leaf_bytes, left, self.stored_bytes);
            self.hole_bytes = scale(self.hole_bytes, left, self.stored_bytes);
            self.stored_bytes = left;
        }
        let moved = if self.added_bytes > 0 { self.last_leaf_bytes } else { 0 };
        self.split_last_leaf();
        if packed {
            (self.hole_bytes, self.total_bytes) = (0, self.bytes_in_use());
        } else {
            self.hole_bytes +=
                moved.saturating_sub(PAGE_BYTES).min(self.added_bytes) / HOLE_DIVISOR;
            self.total_bytes = self.total_bytes.max(self.required_bytes(moved));
        }
        (self.added_bytes, self.removed_bytes) = (0, 0);
    }

    /// Raises the simulated size if the files' real disk usage, `allocated`, is far larger. This
    /// way the quota also limits space that the simulation does not model.
    pub(super) fn track_disk_usage(&mut self, allocated: u64) {
        let floor = allocated.saturating_sub(DISK_SLACK_BYTES) / 2;
        self.total_bytes = self.total_bytes.max(floor.next_multiple_of(PAGE_BYTES));
    }

    /// Splits full leaves off the last leaf, as bbolt does. The remaining entries form the new last
    /// leaf.
    fn split_last_leaf(&mut self) {
        let sum = |entries: &[(LeafKey, u64)]| entries.iter().map(|(_, bytes)| bytes).sum::<u64>();
        let (mut rest, mut bytes) =
            (&self.last_leaf_entries[..], HEADER_BYTES + sum(&self.last_leaf_entries));
        while rest.len() > MAX_UNSPLIT_ENTRIES && bytes >= PAGE_BYTES {
            // Each new leaf takes at least two entries, whatever their size, and at least three
            // entries stay in the last leaf.
            let (mut count, mut leaf) = (0, HEADER_BYTES);
            while count < 2 || (count < rest.len() - 3 && leaf + rest[count].1 <= LEAF_FILL_BYTES) {
                leaf += rest[count].1;
                count += 1;
            }
            self.stored_bytes += leaf - HEADER_BYTES;
            self.leaf_bytes += leaf.next_multiple_of(PAGE_BYTES) + BRANCH_ENTRY_BYTES;
            bytes -= leaf - HEADER_BYTES;
            rest = &rest[count..];
        }
        self.last_leaf_bytes = if rest.is_empty() { 0 } else { bytes.next_multiple_of(PAGE_BYTES) };
        let split = self.last_leaf_entries.len() - rest.len();
        self.last_leaf_entries.drain(..split);
    }

    /// Serializes the size for the database; [`SimulatedSize::from_record`] restores it.
    pub(super) fn to_record(&self) -> Vec<u8> {
        assert_eq!(self.added_bytes, 0, "a size is recorded with uncommitted additions");
        assert_eq!(self.removed_bytes, 0, "a size is recorded with uncommitted removals");
        let last: u64 = self.last_leaf_entries.iter().map(|(_, bytes)| bytes).sum();
        let leaves = self.leaf_bytes + self.last_leaf_bytes;
        let fields = [
            self.stored_bytes + last,
            leaves,
            self.other_bucket_bytes,
            self.hole_bytes,
            self.total_bytes,
        ];
        fields.iter().flat_map(|field| field.to_le_bytes()).collect()
    }

    /// Reads the result of [`SimulatedSize::to_record`]; `None` if it is invalid.
    pub(super) fn from_record(record: &[u8]) -> Option<SimulatedSize> {
        let (fields, []) = record.as_chunks::<8>() else { return None };
        let fields = <[[u8; 8]; 5]>::try_from(fields).ok()?.map(u64::from_le_bytes);
        if fields.iter().any(|field| *field > MAX_RECORDED_BYTES) {
            return None;
        }
        let [stored_bytes, leaf_bytes, other_bucket_bytes, hole_bytes, total_bytes] = fields;
        Some(SimulatedSize {
            stored_bytes,
            leaf_bytes,
            other_bucket_bytes,
            hole_bytes,
            total_bytes,
            ..SimulatedSize::default()
        })
    }

    /// The total size of the entries, without page overhead.
    pub(super) fn entries_bytes(&self) -> u64 {
        let last: u64 = self.last_leaf_entries.iter().map(|(_, bytes)| bytes).sum();
        self.stored_bytes + last + self.other_bucket_bytes
    }

    /// The file size that a commit needs if it rewrites a leaf of `moved` bytes.
    fn required_bytes(&self, moved: u64) -> u64 {
        // Add half as much again, because some pages that the previous commit rewrote are not free
        // yet.
        (self.bytes_in_use() + self.hole_bytes + moved * 3 / 2).next_multiple_of(PAGE_BYTES)
    }

    /// Estimates the file's size after another `revisions` bytes of entries are added to the key
    /// bucket.
    pub(super) fn projected_total(&self, revisions: u64) -> u64 {
        if revisions == 0 {
            return self.total_bytes;
        }
        // Assume that new leaves are as full as the existing ones. Clamp the estimate, because a
        // small store has too few leaves for a reliable ratio.
        let leaves =
            scale(self.leaf_bytes, revisions, self.stored_bytes).clamp(revisions, revisions * 2);
        self.total_bytes.max(self.required_bytes(self.last_leaf_bytes) + leaves)
    }

    /// The bytes of the file that are in use by entries.
    pub(super) fn bytes_in_use(&self) -> u64 {
        let bytes = EMPTY_STORE_BYTES
            + self.leaf_bytes
            + self.last_leaf_bytes
            + self.other_bucket_bytes * OTHER_BUCKETS_FACTOR;
        bytes.next_multiple_of(PAGE_BYTES)
    }
}

/// `number * numerator / denominator`, rounded; 0 if the denominator is 0.
fn scale(number: u64, numerator: u64, denominator: u64) -> u64 {
    (number as f64 * (numerator as f64 / denominator.max(1) as f64)).round() as u64
}

/// The bytes of an entry in its leaf.
pub(super) fn entry_bytes(key: &[u8], value: usize) -> u64 {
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

    fn key(n: u64) -> Vec<u8> {
        [&n.to_be_bytes()[..], b"_00000000"].concat()
    }

    #[test]
    fn mnt_02_the_quota_is_reached_at_the_same_point_as_in_etcd() {
        for (value, quota, in_commit, accepted) in PUTS_ACCEPTED_BY_ETCD {
            // Add what etcd stores with each value: a key of ten bytes, revisions and the version.
            let (mut size, value, mut count) = (SimulatedSize::default(), value + 24, 0);
            while size.projected_total(0) + (value as u64) < quota << 20 {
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
    fn mnt_02_projected_size_approximates_the_size_after_commit() {
        let mut size = SimulatedSize::default();
        for (n, value) in [100, 1_000, 10_000].into_iter().enumerate() {
            let keys = (n as u64 * 1_000..).map(key).take(1_000);
            let expected = size.projected_total(1_000 * entry_bytes(&key(0), value));
            keys.for_each(|key| size.add(Bucket::Key, &key, value));
            size.commit(false);
            let total = size.projected_total(0);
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
            let full = size.bytes_in_use();
            for n in 0..1_000 {
                size.remove(Bucket::Key, &key(round * 1_000 + n), 1_000);
                size.remove(Bucket::Lease, &key(n), 20);
            }
            size.commit(false);
            assert_eq!(size.bytes_in_use(), EMPTY_STORE_BYTES, "round {round}");
            assert!(size.projected_total(0) < full * 11 / 10, "round {round}");
        }
        let recorded = SimulatedSize::from_record(&size.to_record()).unwrap();
        assert_eq!(
            (recorded.projected_total(0), recorded.bytes_in_use()),
            (size.projected_total(0), size.bytes_in_use())
        );
    }
}
