//! The constants of the format, and the meta page.

/// The size of the pages that this crate writes. etcd uses the same size on machines with 4 KiB
/// memory pages.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The size of a page header: id, flags, count, overflow.
pub(crate) const PAGE_HEADER_BYTES: usize = 16;
/// The size of a leaf or branch element, without its key and value.
pub(crate) const ELEMENT_BYTES: usize = 16;
/// The size of the header in the value of a bucket's entry: root page and sequence. An inlined page
/// follows it.
pub(crate) const BUCKET_HEADER_BYTES: usize = 16;
/// A bucket is inlined if it consists of one leaf that is not larger than this.
pub(crate) const INLINE_BYTES_MAX: usize = PAGE_BYTES / 4;

/// Flags of pages.
pub(crate) const BRANCH_PAGE_FLAG: u16 = 0x01;
pub(crate) const LEAF_PAGE_FLAG: u16 = 0x02;
pub(crate) const META_PAGE_FLAG: u16 = 0x04;
/// The flag of a leaf element whose value is a bucket.
pub(crate) const BUCKET_LEAF_FLAG: u32 = 0x01;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The page number of the freelist in a file without a freelist.
const NO_FREELIST: u64 = u64::MAX;
/// The length of the meta's fields, including the checksum, which covers the fields before it.
const META_BYTES: usize = 64;
const CHECKSUM_OFFSET: usize = 56;

/// The fields of a meta page that Coracle uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_size: u32,
    /// The root page of the tree of buckets.
    pub(crate) root: u64,
    /// The lowest page number that was never used.
    pub(crate) high_water: u64,
    pub(crate) transaction: u64,
}

impl Meta {
    /// The length of the page header and the meta's fields; the rest of the page is empty.
    pub(crate) const BYTES: usize = PAGE_HEADER_BYTES + META_BYTES;

    /// Builds a meta page, with its page header, for the page number `id`.
    pub(crate) fn page(&self, id: u64) -> [u8; Meta::BYTES] {
        let mut page = [0; Meta::BYTES];
        page[..PAGE_HEADER_BYTES].copy_from_slice(&page_header(id, META_PAGE_FLAG, 0, 0));
        let meta = &mut page[PAGE_HEADER_BYTES..];
        meta[..4].copy_from_slice(&MAGIC.to_le_bytes());
        meta[4..8].copy_from_slice(&VERSION.to_le_bytes());
        meta[8..12].copy_from_slice(&self.page_size.to_le_bytes());
        // Bytes 12 to 16 are flags, always 0; bytes 24 to 32 are the root's sequence, which is not
        // used.
        meta[16..24].copy_from_slice(&self.root.to_le_bytes());
        meta[32..40].copy_from_slice(&NO_FREELIST.to_le_bytes());
        meta[40..48].copy_from_slice(&self.high_water.to_le_bytes());
        meta[48..CHECKSUM_OFFSET].copy_from_slice(&self.transaction.to_le_bytes());
        let checksum = fnv1a(&meta[..CHECKSUM_OFFSET]);
        meta[CHECKSUM_OFFSET..].copy_from_slice(&checksum.to_le_bytes());
        page
    }

    /// Reads a meta page; `None` if the page is not a meta page or is corrupt.
    pub(crate) fn parse(page: &[u8]) -> Option<Meta> {
        let meta = page.get(PAGE_HEADER_BYTES..Meta::BYTES)?;
        let page_size = u32_at(meta, 8);
        let valid = u32_at(meta, 0) == MAGIC
            && u32_at(meta, 4) == VERSION
            && u64_at(meta, CHECKSUM_OFFSET) == fnv1a(&meta[..CHECKSUM_OFFSET])
            && page_size.is_power_of_two()
            && (512..=1 << 16).contains(&page_size);
        valid.then(|| Meta {
            page_size,
            root: u64_at(meta, 16),
            high_water: u64_at(meta, 40),
            transaction: u64_at(meta, 48),
        })
    }
}

/// The header of a page.
pub(crate) fn page_header(
    id: u64,
    flags: u16,
    count: u16,
    overflow: u32,
) -> [u8; PAGE_HEADER_BYTES] {
    let mut header = [0; PAGE_HEADER_BYTES];
    header[..8].copy_from_slice(&id.to_le_bytes());
    header[8..10].copy_from_slice(&flags.to_le_bytes());
    header[10..12].copy_from_slice(&count.to_le_bytes());
    header[12..].copy_from_slice(&overflow.to_le_bytes());
    header
}

/// The little-endian `u32` at offset `at`; panics if it does not lie within `bytes`.
pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    bytes[at..at + 4].iter().rev().fold(0, |number, byte| number << 8 | u32::from(*byte))
}

/// The little-endian `u64` at offset `at`; panics if it does not lie within `bytes`.
pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    bytes[at..at + 8].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The little-endian `u16` at offset `at`; panics if it does not lie within `bytes`.
pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

/// The 64-bit FNV-1a hash.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
