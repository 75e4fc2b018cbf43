//! The free-space allocator of a value file.

use std::collections::{BTreeMap, BTreeSet};

/// The gaps between the values of a file, and the end of the last value. Offsets and lengths are in
/// bytes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FreeSpace {
    /// The length of each gap by its offset. No gap is adjacent to another gap or to `end`.
    by_offset: BTreeMap<u64, u64>,
    /// The same gaps as `(length, offset)`, for best-fit allocation.
    by_length: BTreeSet<(u64, u64)>,
    end: u64,
}

impl FreeSpace {
    /// Builds the free space from the `used` extents: offsets and lengths, in any order.
    pub(super) fn from_used(mut used: Vec<(u64, u64)>) -> FreeSpace {
        used.sort_unstable();
        let mut space = FreeSpace::default();
        for (offset, length) in used {
            assert!(offset >= space.end, "used extents overlap");
            if offset > space.end {
                space.insert(space.end, offset - space.end);
            }
            space.end = offset + length;
        }
        space
    }

    /// Allocates `length` bytes and returns their offset: in the smallest gap that fits, or else at
    /// the end. The remainder of a large gap is usually the best fit for the next value too, so the
    /// values of a commit are mostly adjacent.
    pub(super) fn allocate(&mut self, length: u64) -> u64 {
        assert!(length > 0, "an extent is never empty");
        let Some(&(gap, offset)) = self.by_length.range((length, 0)..).next() else {
            self.end += length;
            return self.end - length;
        };
        assert!(offset + gap < self.end, "a gap reaches the end of the values");
        self.remove(offset, gap);
        if gap > length {
            self.insert(offset + length, gap - length);
        }
        offset
    }

    /// Whether the whole extent is allocated.
    pub(super) fn is_allocated(&self, offset: u64, length: u64) -> bool {
        let end = offset + length;
        let last_gap = self.by_offset.range(..end).next_back();
        end <= self.end && last_gap.is_none_or(|(start, gap)| start + gap <= offset)
    }

    /// Frees an extent, and coalesces it with the adjacent gaps.
    pub(super) fn free(&mut self, mut offset: u64, length: u64) {
        assert!(length > 0, "an extent is never empty");
        assert!(self.is_allocated(offset, length), "an extent is freed twice");
        let mut end = offset + length;
        if let Some((&before, &gap)) = self.by_offset.range(..offset).next_back()
            && before + gap == offset
        {
            self.remove(before, gap);
            offset = before;
        }
        if let Some(&gap) = self.by_offset.get(&end) {
            self.remove(end, gap);
            end += gap;
        }
        match end == self.end {
            true => self.end = offset,
            false => self.insert(offset, end - offset),
        }
    }

    fn insert(&mut self, offset: u64, length: u64) {
        let replaced = self.by_offset.insert(offset, length);
        assert_eq!(replaced, None, "two gaps have one offset");
        self.by_length.insert((length, offset));
    }

    fn remove(&mut self, offset: u64, length: u64) {
        let removed = self.by_offset.remove(&offset);
        assert_eq!(removed, Some(length), "a removed gap must exist");
        self.by_length.remove(&(length, offset));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::SplitMix64;

    #[test]
    fn values_never_overlap_and_little_space_is_wasted() {
        let (mut space, mut used) = (FreeSpace::default(), Vec::new());
        let mut random = SplitMix64(1);
        for _ in 0..50 {
            while used.len() < 1_000 {
                let length = 2_000 + random.next_below(18_000);
                used.push((space.allocate(length), length));
            }
            used.sort_unstable();
            assert!(used.windows(2).all(|pair| pair[0].0 + pair[0].1 <= pair[1].0));
            let bytes: u64 = used.iter().map(|(_, length)| length).sum();
            assert!(space.end < bytes * 12 / 10, "{} for {bytes}", space.end);
            for _ in 0..400 {
                let (offset, length) =
                    used.swap_remove(random.next_below(used.len() as u64) as usize);
                space.free(offset, length);
            }
            assert_eq!(space, FreeSpace::from_used(used.clone()), "a restart finds the same gaps");
        }
    }
}
