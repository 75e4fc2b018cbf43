//! Salvages the intact entries of a corrupt database file.
//!
//! If one page fails its checksum, redb reads nothing of the file. This module parses the pages by
//! their documented layout. It ignores the page checksums and verifies the checksum of every value,
//! so a corrupt byte costs only its entry. It then searches all pages of the file for missing
//! entries. Some of those pages are older copies, which is safe because a revision never changes.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::ops::Range;

use bytes::Bytes;

use super::Bucket;
use super::record::Record;
use crate::platform::File;

/// The first bytes of our database files.
pub const MAGIC: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";

/// Byte offsets in redb's file header.
const PRIMARY_SLOT: usize = 9;
const LAYOUT: usize = 12;
const SLOTS: [usize; 2] = [64, 192];
const ROOT_IN_SLOT: usize = 8;
const TRANSACTION_IN_SLOT: usize = 104;
const HEADER_BYTES: usize = 320;

const LEAF: u8 = 1;
const BRANCH: u8 = 2;
/// The offset of the root page number in a table's definition.
const ROOT_IN_DEFINITION: usize = 10;

/// A callback that receives each salvaged entry.
pub type EntrySink<'a> = dyn FnMut(Bucket, Bytes, Bytes) + 'a;

/// The data that could not be salvaged.
#[derive(Debug, Default)]
pub struct Losses {
    /// Keys whose values are missing or fail their checksums.
    pub entries: Vec<(Bucket, Bytes)>,
    /// Unreadable pages. Their entries may have been found elsewhere.
    pub pages: u64,
    /// Whether the database refers to a value file that was not provided.
    pub is_value_file_missing: bool,
}

/// Passes each intact entry of `file` to `sink`, once. `values` is the database's value file.
pub fn salvage(
    file: &dyn File,
    values: Option<&dyn File>,
    sink: &mut EntrySink<'_>,
) -> io::Result<Losses> {
    let mut header = vec![0; HEADER_BYTES];
    file.read_exact_at(0, &mut header)?;
    let length = file.len()?;
    let layout = Layout::parse(&header);
    let mut reader = PageReader { file, length, layout, pages: HashSet::new(), losses: 0 };
    let (keys, corrupt) = (BTreeSet::new(), BTreeSet::new());
    let mut found = Collector {
        sink,
        values,
        keys,
        corrupt,
        torn_leaves: 0,
        has_locators: false,
        includes_orphans: false,
    };
    let primary = usize::from(header[PRIMARY_SLOT] & 1);
    let (slot, other) = (SLOTS[primary], SLOTS[1 - primary]);
    // The other slot has the previous commit, unless the header is corrupt or the last write was
    // interrupted.
    let transaction = |slot| number(&header, slot + TRANSACTION_IN_SLOT);
    let is_newest = transaction(slot) > transaction(other);
    let mut tables = Vec::new();
    for leaf in reader.leaves(number(&header, slot + ROOT_IN_SLOT).unwrap_or_default()) {
        let page = reader.read(leaf)?;
        let entries = entries(&page).flatten();
        tables.extend(entries.map(|(name, table)| (name.to_vec(), table.to_vec())));
    }
    for bucket in Bucket::ALL {
        let table = tables.iter().find(|(name, _)| name == bucket.name().as_bytes());
        let Some((_, table)) = table else {
            reader.losses += 1;
            continue;
        };
        // A table without a root is empty.
        if table.get(ROOT_IN_DEFINITION - 1) != Some(&1) {
            continue;
        }
        for leaf in reader.leaves(number(table, ROOT_IN_DEFINITION).unwrap_or_default()) {
            let page = reader.read(leaf)?;
            found.collect_leaf(&page, Some(bucket));
        }
    }
    found.includes_orphans = reader.losses + found.torn_leaves > 0 || !is_newest;
    if found.includes_orphans || !found.corrupt.is_empty() {
        for at in (0..length).step_by(reader.layout.page as usize) {
            if let Some(page) = reader.leaf(at)? {
                found.collect_leaf(&page, None);
            }
        }
    }
    let lost = found.corrupt.difference(&found.keys).cloned().collect();
    let is_value_file_missing = found.has_locators && values.is_none();
    Ok(Losses { entries: lost, pages: reader.losses + found.torn_leaves, is_value_file_missing })
}

/// The positions of pages in the file, in bytes.
struct Layout {
    page: u64,
    /// The size of the header before a region's pages.
    region_header: u64,
    region: u64,
}

impl Layout {
    /// Parses the layout from `header`. If that is invalid, falls back to the layout that all our
    /// files use.
    fn parse(header: &[u8]) -> Layout {
        let field = |index: usize| {
            let bytes = header.get(LAYOUT + 4 * index..).and_then(|rest| rest.first_chunk());
            bytes.map_or(0, |bytes| u64::from(u32::from_le_bytes(*bytes)))
        };
        let page = Some(field(0)).filter(|page| page.is_power_of_two() && *page >= 512);
        let page = page.unwrap_or(4096);
        let region_header = field(1) * page;
        Layout { page, region_header, region: region_header + field(2) * page }
    }

    /// The byte range of the page with page number `number`, which encodes the page's size as a
    /// power of two, its region, and its index in the region.
    fn range(&self, number: u64) -> Option<Range<u64>> {
        let order = number >> 59;
        let index = number & (0xf_ffff >> order);
        let region = (number >> 20) & 0xf_ffff;
        let length = self.page.checked_mul(1 << order)?;
        let start = region.checked_mul(self.region)?.checked_add(index.checked_mul(length)?)?;
        let start = start.checked_add(self.page + self.region_header)?;
        Some(start..start.checked_add(length)?)
    }
}

struct PageReader<'a> {
    file: &'a dyn File,
    length: u64,
    layout: Layout,
    /// The start positions of the pages that were reached through a tree.
    pages: HashSet<u64>,
    losses: u64,
}

impl PageReader<'_> {
    fn read(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let mut page = vec![0; usize::try_from(range.end - range.start).unwrap_or(0)];
        self.file.read_exact_at(range.start, &mut page)?;
        Ok(page)
    }

    /// The leaves of the tree below page `root`, in order.
    fn leaves(&mut self, root: u64) -> Vec<Range<u64>> {
        let mut leaves = Vec::new();
        let mut stack = vec![root];
        while let Some(number) = stack.pop() {
            let range = self.layout.range(number).filter(|range| range.end <= self.length);
            // Follows a page only once, because no page has two parents.
            let range = range.filter(|range| self.pages.insert(range.start));
            let page = range.clone().and_then(|range| self.read(range).ok());
            match (range, page.as_deref()) {
                (Some(range), Some([LEAF, ..])) => leaves.push(range),
                (_, Some(page @ [BRANCH, ..])) => stack.extend(children(page).rev()),
                _ => self.losses += 1,
            }
        }
        leaves
    }

    /// Reads the leaf at offset `at`, if there is one. It may have been read before as part of the
    /// wrong tree.
    fn leaf(&self, at: u64) -> io::Result<Option<Vec<u8>>> {
        let end = (at + self.layout.page).min(self.length);
        let page = self.read(at..end)?;
        if page.first() != Some(&LEAF) {
            return Ok(None);
        }
        // A leaf with a long value is longer than a page. The length is only used if the offsets
        // are plausible, since the page may not be a leaf at all.
        let ends = (0..2 * count(&page)).map_while(|index| offset(&page, index));
        let ends: Vec<u64> = ends.map(|end| end as u64).collect();
        let last = ends.last().filter(|_| ends.is_sorted()).copied().unwrap_or(0);
        let end = end.max(at + last).min(self.length);
        self.read(at..end).map(Some)
    }
}

/// Collects the salvaged entries, and tracks the corrupt ones.
struct Collector<'a, 'b> {
    sink: &'a mut EntrySink<'b>,
    values: Option<&'a dyn File>,
    keys: BTreeSet<(Bucket, Bytes)>,
    corrupt: BTreeSet<(Bucket, Bytes)>,
    /// The number of leaves with invalid offsets.
    torn_leaves: u64,
    has_locators: bool,
    /// Whether to salvage all entries from pages outside the trees, rather than only replacements
    /// for corrupt ones. Some of them may have been compacted since.
    includes_orphans: bool,
}

impl Collector<'_, '_> {
    /// Salvages the intact entries of a leaf that have not been seen yet. `bucket` is `None` if the
    /// leaf's table is unknown.
    fn collect_leaf(&mut self, page: &[u8], bucket: Option<Bucket>) {
        self.torn_leaves +=
            u64::from(bucket.is_some() && entries(page).any(|entry| entry.is_none()));
        for (key, stored) in entries(page).flatten() {
            let record = |bucket| Some((bucket, Record::verify(bucket, key, stored)?));
            let record = match bucket {
                Some(bucket) => record(bucket),
                None => Bucket::ALL.into_iter().find_map(record),
            };
            let key = Bytes::copy_from_slice(key);
            let Some((found, record)) = record else {
                self.corrupt.extend(bucket.map(|bucket| (bucket, key)));
                continue;
            };
            let entry = (found, key.clone());
            let is_lost = found == Bucket::Key && self.corrupt.contains(&entry);
            if !(bucket.is_some() || self.includes_orphans || is_lost) || self.keys.contains(&entry)
            {
                continue;
            }
            self.has_locators |= bucket.is_some() && matches!(record, Record::Locator(_));
            let value = match record {
                Record::Value(value) => Some(Bytes::copy_from_slice(value)),
                Record::Locator(locator) => self.values.and_then(|file| locator.salvage(file)),
            };
            match value {
                Some(value) => {
                    self.keys.insert(entry);
                    (self.sink)(found, key, value);
                }
                // In a page outside the trees, a locator may point to space that has been reused.
                None => self.corrupt.extend(bucket.map(|_| entry)),
            }
        }
    }
}

/// The number of entries in a leaf, or of keys in a branch page.
fn count(page: &[u8]) -> usize {
    let bytes = page.get(2..).and_then(|rest| rest.first_chunk());
    bytes.map_or(0, |bytes| usize::from(u16::from_le_bytes(*bytes)))
}

/// The page numbers of a branch page's children, which are stored after their checksums.
fn children(page: &[u8]) -> impl DoubleEndedIterator<Item = u64> {
    let count = count(page) + 1;
    (0..count).map(move |index| number(page, 8 + 16 * count + 8 * index).unwrap_or(u64::MAX))
}

fn number(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().map(|bytes| u64::from_le_bytes(*bytes))
}

/// Reads an entry of the offset table at the start of a leaf, which lists the ends of all keys and
/// then the ends of all values.
fn offset(page: &[u8], index: usize) -> Option<usize> {
    let bytes = page.get(4 + 4 * index..)?.first_chunk()?;
    usize::try_from(u32::from_le_bytes(*bytes)).ok()
}

/// Keys and values of a leaf; `None` for an entry with invalid offsets.
fn entries(page: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
    let count = count(page);
    let end = move |index: usize| offset(page, index);
    (0..count).map(move |index| {
        let key = if index == 0 { 4 + 8 * count } else { end(index - 1)? };
        // The values follow the last key.
        let value = end(count + index - 1)?;
        Some((page.get(key..end(index)?)?, page.get(value..end(count + index)?)?))
    })
}
