//! Computes how large the state would be in etcd's database file. Quotas, alerts and operators use
//! this as a member's size.
//!
//! The size of the files is not suitable: redb's doubles when it is full, and a quota would be
//! reached at another amount of data than in etcd. So this module simulates what bbolt, etcd's
//! database, does with the same entries, commit by commit:
//!
//! - Entries are in leaves of one page, or of several pages if the entries are large. A commit
//!   splits a leaf with more than four entries that exceeds a page.
//! - Revisions are appended to the last leaf. A commit rewrites that leaf, and its old pages are
//!   free only after the next commit.
//! - The file keeps free pages for later entries until it is defragmented.
//!
//! The position of free pages is not simulated: [`HOLES`] estimates the gaps that are too small for
//! large leaves.

use bytes::Bytes;

use super::Bucket;

const PAGE: u64 = 4096;
/// Bytes in front of a leaf's entries, and of each entry.
const HEADER: u64 = 16;
/// How full a split makes a leaf of revisions: nine tenths.
const FILL: u64 = PAGE * 9 / 10;
/// Leaves with this many entries or fewer are not split.
const LEAST_TO_SPLIT: usize = 4;
/// Bytes for a leaf in the pages above it.
const BRANCH_ENTRY: u64 = 37;
/// The size of an empty store.
const FIXED: u64 = 6 * PAGE;
/// Other buckets are written in random order, which leaves their pages about half full.
const OTHERS: u64 = 2;
/// One part in this many of the bytes that a commit moves becomes gaps that are too small for the
/// next leaf. (Measured by filling etcd 3.5 with values of 10 kB to 1 MB, in small and large
/// commits.)
const HOLES: u64 = 7;

/// The files may take twice the size and this many bytes, before the size follows them.
const DISK_SLACK: u64 = 16 << 20;
/// No store reaches this size, and sums of such sizes do not overflow.
const RECORDED_MAX: u64 = 1 << 56;

/// The simulated size, and the changes since the last [`Size::commit`].
#[derive(Clone, Default)]
pub(super) struct Size {
    /// Bytes of the entries in the bucket `key`, except those in its last leaf.
    stored: u64,
    /// Bytes of the leaves with these entries.
    leaves: u64,
    /// Bytes of the entries in other buckets.
    others: u64,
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

impl Size {
    /// Counts a new entry. A revision goes to the end of its bucket.
    pub(super) fn add(&mut self, bucket: Bucket, key: &Bytes, value: usize) {
        let bytes = entry_bytes(key, value);
        if bucket == Bucket::Key {
            self.last.push((key.clone(), bytes));
            self.added += bytes;
        } else {
            self.others += bytes;
        }
    }

    /// Subtracts an entry that was deleted or replaced.
    pub(super) fn remove(&mut self, bucket: Bucket, key: &Bytes, value: usize) {
        let bytes = entry_bytes(key, value);
        if bucket != Bucket::Key {
            self.others = self.others.saturating_sub(bytes);
        } else if self.last.first().is_some_and(|(first, _)| first <= key) {
            self.last.retain(|(last, _)| last != key);
        } else {
            self.removed += bytes;
        }
    }

    /// Ends a commit. `packed` means that the file is written from front to back, and has no free
    /// pages.
    pub(super) fn commit(&mut self, packed: bool) {
        if self.removed > 0 {
            // Which leaves lose entries is not known, so all are assumed to lose the same share.
            let left = self.stored.saturating_sub(self.removed);
            self.leaves = part(self.leaves, left, self.stored);
            self.holes = part(self.holes, left, self.stored);
            self.stored = left;
        }
        let moved = if self.added > 0 { self.last_leaf } else { 0 };
        self.split();
        if packed {
            (self.holes, self.total) = (0, self.in_use());
        } else {
            self.holes += moved.saturating_sub(PAGE).min(self.added) / HOLES;
            self.total = self.total.max(self.needed(moved));
        }
        (self.added, self.removed) = (0, 0);
    }

    /// Raises the size if the files really take `allocated` bytes, and that is far more. So the
    /// quota also limits space that the simulation does not know of.
    pub(super) fn cover(&mut self, allocated: u64) {
        let least = allocated.saturating_sub(DISK_SLACK) / 2;
        self.total = self.total.max(least.next_multiple_of(PAGE));
    }

    /// Splits the last leaf as bbolt does, and keeps the rest for later entries.
    fn split(&mut self) {
        let sum = |entries: &[(Bytes, u64)]| entries.iter().map(|(_, bytes)| bytes).sum::<u64>();
        let (mut rest, mut bytes) = (&self.last[..], HEADER + sum(&self.last));
        while rest.len() > LEAST_TO_SPLIT && bytes >= PAGE {
            // At least two entries per leaf, whatever their size, and at least three remain.
            let (mut count, mut leaf) = (0, HEADER);
            while count < 2 || (count < rest.len() - 3 && leaf + rest[count].1 <= FILL) {
                leaf += rest[count].1;
                count += 1;
            }
            self.stored += leaf - HEADER;
            self.leaves += leaf.next_multiple_of(PAGE) + BRANCH_ENTRY;
            bytes -= leaf - HEADER;
            rest = &rest[count..];
        }
        self.last_leaf = if rest.is_empty() { 0 } else { bytes.next_multiple_of(PAGE) };
        let split = self.last.len() - rest.len();
        self.last.drain(..split);
    }

    /// The record for the database, with which [`Size::from_record`] continues.
    pub(super) fn record(&self) -> Vec<u8> {
        assert_eq!(self.added, 0, "a size is recorded with uncommitted additions");
        assert_eq!(self.removed, 0, "a size is recorded with uncommitted removals");
        let last: u64 = self.last.iter().map(|(_, bytes)| bytes).sum();
        let leaves = self.leaves + self.last_leaf;
        let fields = [self.stored + last, leaves, self.others, self.holes, self.total];
        fields.iter().flat_map(|field| field.to_le_bytes()).collect()
    }

    /// Reads the result of [`Size::record`]; `None` if it is invalid.
    pub(super) fn from_record(record: &[u8]) -> Option<Size> {
        let (fields, []) = record.as_chunks::<8>() else { return None };
        let fields = <[[u8; 8]; 5]>::try_from(fields).ok()?.map(u64::from_le_bytes);
        if fields.iter().any(|field| *field > RECORDED_MAX) {
            return None;
        }
        let [stored, leaves, others, holes, total] = fields;
        Some(Size { stored, leaves, others, holes, total, ..Size::default() })
    }

    /// Bytes of the entries themselves.
    pub(super) fn entries(&self) -> u64 {
        let last: u64 = self.last.iter().map(|(_, bytes)| bytes).sum();
        self.stored + last + self.others
    }

    /// The file size that a commit needs if it moves a leaf of `moved` bytes.
    fn needed(&self, moved: u64) -> u64 {
        // Part of what the previous commit moved is not free yet, either.
        (self.in_use() + self.holes + moved * 3 / 2).next_multiple_of(PAGE)
    }

    /// The approximate size of the file with `revisions` more bytes of entries in `key`.
    pub(super) fn total_with(&self, revisions: u64) -> u64 {
        if revisions == 0 {
            return self.total;
        }
        // Assumes leaves as full as the others. In a small store there are too few for that, hence
        // the limits.
        let leaves = part(self.leaves, revisions, self.stored).clamp(revisions, revisions * 2);
        self.total.max(self.needed(self.last_leaf) + leaves)
    }

    /// How much of the file contains entries.
    pub(super) fn in_use(&self) -> u64 {
        let bytes = FIXED + self.leaves + self.last_leaf + self.others * OTHERS;
        bytes.next_multiple_of(PAGE)
    }
}

/// `number * numerator / denominator`, rounded; 0 if the denominator is 0.
fn part(number: u64, numerator: u64, denominator: u64) -> u64 {
    (number as f64 * (numerator as f64 / denominator.max(1) as f64)).round() as u64
}

/// The bytes of an entry in its leaf.
pub(super) fn entry_bytes(key: &Bytes, value: usize) -> u64 {
    HEADER + (key.len() + value) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many puts etcd 3.5 (`--unsafe-no-fsync`) accepted: (size of the values, quota in MiB,
    /// approximate number of puts in a commit, accepted puts).
    const TAKEN_BY_ETCD: [(usize, u64, u64, u64); 9] = [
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
    fn mnt_02_a_quota_is_full_where_etcds_is() {
        for (value, quota, in_commit, taken) in TAKEN_BY_ETCD {
            // What etcd stores with the value: a key of ten bytes, revisions and the version.
            let (mut size, value, mut count) = (Size::default(), value + 24, 0);
            while size.total_with(0) + (value as u64) < quota << 20 {
                for _ in 0..in_commit {
                    size.add(Bucket::Key, &key(count), value);
                    count += 1;
                }
                size.commit(false);
            }
            assert!(count.abs_diff(taken) * 10 <= taken, "{count} of {taken}: {value} {quota}");
        }
    }

    #[test]
    fn mnt_02_pending_writes_count_with_their_later_size() {
        let mut size = Size::default();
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
        let mut size = Size::default();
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
            assert_eq!(size.in_use(), FIXED, "round {round}");
            assert!(size.total_with(0) < full * 11 / 10, "round {round}");
        }
        let recorded = Size::from_record(&size.record()).unwrap();
        assert_eq!(
            (recorded.total_with(0), recorded.in_use()),
            (size.total_with(0), size.in_use())
        );
    }
}
