//! Salvages the intact entries of a corrupt database file.
//!
//! If one page fails its checksum, redb cannot read any of the file. This module parses the pages
//! by their documented layout. It ignores the page checksums and verifies the checksum of every
//! value, so a corrupt byte loses only the entry that contains it. It then searches all pages of
//! the file for missing entries. Some of those pages are older copies, which is safe because a
//! revision never changes.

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
const PRIMARY_SLOT_OFFSET: usize = 9;
const LAYOUT_OFFSET: usize = 12;
const COMMIT_SLOT_OFFSETS: [usize; 2] = [64, 192];
const SLOT_ROOT_OFFSET: usize = 8;
const SLOT_TXN_ID_OFFSET: usize = 104;
const HEADER_BYTES: usize = 320;

const LEAF_PAGE_TYPE: u8 = 1;
const BRANCH_PAGE_TYPE: u8 = 2;
/// The offset of the root page number in a table's definition.
const TABLE_ROOT_OFFSET: usize = 10;

/// A callback that receives each salvaged entry.
pub type EntrySink<'a> = dyn FnMut(Bucket, Bytes, Bytes) + 'a;

/// The data that could not be salvaged.
#[derive(Debug, Default)]
pub struct Losses {
    /// Keys whose values are missing or fail their checksums.
    pub entries: Vec<(Bucket, Bytes)>,
    /// The number of unreadable pages. Their entries may have been salvaged from other pages.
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
    let mut reader =
        PageReader { file, length, layout, visited_pages: HashSet::new(), unreadable_pages: 0 };
    let (salvaged_keys, corrupt_keys) = (BTreeSet::new(), BTreeSet::new());
    let mut found = Collector {
        sink,
        values,
        salvaged_keys,
        corrupt_keys,
        torn_leaves: 0,
        has_locators: false,
        includes_orphans: false,
    };
    let primary = usize::from(header[PRIMARY_SLOT_OFFSET] & 1);
    let (slot, other) = (COMMIT_SLOT_OFFSETS[primary], COMMIT_SLOT_OFFSETS[1 - primary]);
    // The secondary commit slot holds the previous commit, unless the header is corrupt or the last
    // write was interrupted.
    let transaction = |slot| read_u64(&header, slot + SLOT_TXN_ID_OFFSET);
    let is_newest = transaction(slot) > transaction(other);
    let mut tables = Vec::new();
    for leaf in reader.leaves(read_u64(&header, slot + SLOT_ROOT_OFFSET).unwrap_or_default()) {
        let page = reader.read(leaf)?;
        let entries = entries(&page).flatten();
        tables.extend(entries.map(|(name, table)| (name.to_vec(), table.to_vec())));
    }
    for bucket in Bucket::ALL {
        let table = tables.iter().find(|(name, _)| name == bucket.name().as_bytes());
        let Some((_, table)) = table else {
            reader.unreadable_pages += 1;
            continue;
        };
        // A table without a root is empty.
        if table.get(TABLE_ROOT_OFFSET - 1) != Some(&1) {
            continue;
        }
        for leaf in reader.leaves(read_u64(table, TABLE_ROOT_OFFSET).unwrap_or_default()) {
            let page = reader.read(leaf)?;
            found.collect_leaf(&page, Some(bucket));
        }
    }
    found.includes_orphans = reader.unreadable_pages + found.torn_leaves > 0 || !is_newest;
    if found.includes_orphans || !found.corrupt_keys.is_empty() {
        for at in (0..length).step_by(reader.layout.page_bytes as usize) {
            if let Some(page) = reader.read_leaf(at)? {
                found.collect_leaf(&page, None);
            }
        }
    }
    let lost = found.corrupt_keys.difference(&found.salvaged_keys).cloned().collect();
    let is_value_file_missing = found.has_locators && values.is_none();
    Ok(Losses {
        entries: lost,
        pages: reader.unreadable_pages + found.torn_leaves,
        is_value_file_missing,
    })
}

/// The sizes that determine the offsets of pages in the file, in bytes.
struct Layout {
    page_bytes: u64,
    /// The size of the header before a region's pages.
    region_header_bytes: u64,
    region_bytes: u64,
}

impl Layout {
    /// Parses the layout from `header`. If that is invalid, falls back to the layout that all our
    /// files use.
    fn parse(header: &[u8]) -> Layout {
        let field = |index: usize| {
            let bytes = header.get(LAYOUT_OFFSET + 4 * index..).and_then(|rest| rest.first_chunk());
            bytes.map_or(0, |bytes| u64::from(u32::from_le_bytes(*bytes)))
        };
        let page = Some(field(0)).filter(|page| page.is_power_of_two() && *page >= 512);
        let page_bytes = page.unwrap_or(4096);
        let region_header_bytes = field(1) * page_bytes;
        Layout {
            page_bytes,
            region_header_bytes,
            region_bytes: region_header_bytes + field(2) * page_bytes,
        }
    }

    /// The byte range of the page with page number `number`, which encodes the page's size as a
    /// power of two, its region, and its index in the region.
    fn page_range(&self, number: u64) -> Option<Range<u64>> {
        let order = number >> 59;
        let index = number & (0xf_ffff >> order);
        let region = (number >> 20) & 0xf_ffff;
        let length = self.page_bytes.checked_mul(1 << order)?;
        let start =
            region.checked_mul(self.region_bytes)?.checked_add(index.checked_mul(length)?)?;
        let start = start.checked_add(self.page_bytes + self.region_header_bytes)?;
        Some(start..start.checked_add(length)?)
    }
}

struct PageReader<'a> {
    file: &'a dyn File,
    length: u64,
    layout: Layout,
    /// The start positions of the pages that were reached through a tree.
    visited_pages: HashSet<u64>,
    unreadable_pages: u64,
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
            let range = self.layout.page_range(number).filter(|range| range.end <= self.length);
            // Visit each page only once: in an intact tree, no page has two parents.
            let range = range.filter(|range| self.visited_pages.insert(range.start));
            let page = range.clone().and_then(|range| self.read(range).ok());
            match (range, page.as_deref()) {
                (Some(range), Some([LEAF_PAGE_TYPE, ..])) => leaves.push(range),
                (_, Some(page @ [BRANCH_PAGE_TYPE, ..])) => stack.extend(children(page).rev()),
                _ => self.unreadable_pages += 1,
            }
        }
        leaves
    }

    /// Reads the leaf at offset `at`, if there is one. Pages that were already visited are not
    /// skipped, because a corrupt pointer may have led to them from the wrong tree.
    fn read_leaf(&self, at: u64) -> io::Result<Option<Vec<u8>>> {
        let end = (at + self.layout.page_bytes).min(self.length);
        let page = self.read(at..end)?;
        if page.first() != Some(&LEAF_PAGE_TYPE) {
            return Ok(None);
        }
        // A leaf with a long value is longer than a page. The length is only used if the offsets
        // are plausible, since the page may not be a leaf at all.
        let ends = (0..2 * entry_count(&page)).map_while(|index| end_offset(&page, index));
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
    salvaged_keys: BTreeSet<(Bucket, Bytes)>,
    corrupt_keys: BTreeSet<(Bucket, Bytes)>,
    /// The number of leaves with invalid offsets.
    torn_leaves: u64,
    has_locators: bool,
    /// Whether to salvage all entries on orphaned pages, rather than only replacements for corrupt
    /// entries. Such pages may hold revisions that are already compacted.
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
                self.corrupt_keys.extend(bucket.map(|bucket| (bucket, key)));
                continue;
            };
            let entry = (found, key.clone());
            let is_lost = found == Bucket::Key && self.corrupt_keys.contains(&entry);
            if !(bucket.is_some() || self.includes_orphans || is_lost)
                || self.salvaged_keys.contains(&entry)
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
                    self.salvaged_keys.insert(entry);
                    (self.sink)(found, key, value);
                }
                // In a page outside the trees, a locator may point to space that has been reused.
                None => self.corrupt_keys.extend(bucket.map(|_| entry)),
            }
        }
    }
}

/// The number of entries in a leaf, or of keys in a branch page.
fn entry_count(page: &[u8]) -> usize {
    let bytes = page.get(2..).and_then(|rest| rest.first_chunk());
    bytes.map_or(0, |bytes| usize::from(u16::from_le_bytes(*bytes)))
}

/// The page numbers of a branch page's children, which are stored after their checksums.
fn children(page: &[u8]) -> impl DoubleEndedIterator<Item = u64> {
    let count = entry_count(page) + 1;
    (0..count).map(move |index| read_u64(page, 8 + 16 * count + 8 * index).unwrap_or(u64::MAX))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    bytes.get(at..)?.first_chunk().map(|bytes| u64::from_le_bytes(*bytes))
}

/// Reads an entry of the offset table at the start of a leaf, which lists the ends of all keys and
/// then the ends of all values.
fn end_offset(page: &[u8], index: usize) -> Option<usize> {
    let bytes = page.get(4 + 4 * index..)?.first_chunk()?;
    usize::try_from(u32::from_le_bytes(*bytes)).ok()
}

/// Keys and values of a leaf; `None` for an entry with invalid offsets.
fn entries(page: &[u8]) -> impl Iterator<Item = Option<(&[u8], &[u8])>> {
    let count = entry_count(page);
    let end = move |index: usize| end_offset(page, index);
    (0..count).map(move |index| {
        let key = if index == 0 { 4 + 8 * count } else { end(index - 1)? };
        // The values follow the last key.
        let value = end(count + index - 1)?;
        Some((page.get(key..end(index)?)?, page.get(value..end(count + index)?)?))
    })
}
