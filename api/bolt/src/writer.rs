//! Writes a file from front to back, in two passes over the same entries.
//!
//! The first pages of a file name its root and the number of pages, so all pages must be laid out
//! before the first byte can be written. The first writer therefore only *measures*: it lays the
//! pages out and discards them. The second writer receives the resulting [`Layout`] and the same
//! entries in the same order, and returns the bytes. Both hold one page per level of the tree,
//! whatever the size of the file.

use crate::format::{BUCKET_HEADER_BYTES, BUCKET_LEAF_FLAG, Meta, PAGE_BYTES};
use crate::tree::{PageSink, TreeBuilder};

/// The transaction numbers of the two meta pages. Their values do not matter, only that one is
/// higher by one.
const META_TRANSACTION_IDS: [u64; 2] = [2, 1];
/// bbolt's maximum key and value lengths, in bytes.
const KEY_BYTES_MAX: usize = 32_768;
const VALUE_BYTES_MAX: usize = (1 << 31) - 2;

/// The result of the measuring pass, which the writing pass needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    /// The length of the file, in bytes.
    pub fn bytes(&self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }
}

/// Why the writer rejects the entries.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    #[error("{0} must be sorted and unique")]
    Order(&'static str),
    #[error("a key has {0} bytes; 1 to {KEY_BYTES_MAX} are allowed")]
    Key(usize),
    #[error("a value has {0} bytes; at most {VALUE_BYTES_MAX} are allowed")]
    Value(usize),
    #[error("an entry was added before the first bucket")]
    NoBucket,
    #[error("the content differs from what was measured")]
    Changed,
}

/// Writes or measures a file. Buckets must come sorted by name, and the entries of each bucket
/// sorted by key.
pub struct Writer {
    /// The measured layout; `None` while measuring.
    layout: Option<Layout>,
    pages: PageSink,
    /// The tree of buckets.
    root: TreeBuilder,
    /// The name of the open bucket. The last key and the tree are reused for each bucket.
    bucket: Option<Vec<u8>>,
    last_bucket: Vec<u8>,
    last_key: Vec<u8>,
    tree: TreeBuilder,
}

impl Writer {
    /// A writer that only determines the layout.
    pub fn measuring() -> Writer {
        Writer::new(None, PageSink { next_page: 2, out: None })
    }

    /// A writer of the file with this layout.
    pub fn writing(layout: Layout) -> Writer {
        let mut out = Vec::new();
        for (id, transaction) in (0_u64..).zip(META_TRANSACTION_IDS) {
            let high_water = layout.pages;
            let page_size = PAGE_BYTES as u32;
            let meta = Meta { page_size, root: layout.root, high_water, transaction };
            let end = out.len() + PAGE_BYTES;
            out.extend_from_slice(&meta.page(id));
            out.resize(end, 0);
        }
        Writer::new(Some(layout), PageSink { next_page: 2, out: Some(out) })
    }

    fn new(layout: Option<Layout>, pages: PageSink) -> Writer {
        Writer {
            layout,
            pages,
            root: TreeBuilder::default(),
            bucket: None,
            last_bucket: Vec::new(),
            last_key: Vec::new(),
            tree: TreeBuilder::default(),
        }
    }

    /// Begins the bucket `name` and ends the previous one.
    pub fn begin_bucket(&mut self, name: &[u8]) -> Result<(), WriteError> {
        self.end_bucket();
        if name <= self.last_bucket.as_slice() {
            return Err(WriteError::Order("buckets"));
        }
        if name.len() > KEY_BYTES_MAX {
            return Err(WriteError::Key(name.len()));
        }
        self.last_bucket = name.to_vec();
        self.bucket = Some(name.to_vec());
        self.last_key.clear();
        Ok(())
    }

    /// Adds an entry to the open bucket.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), WriteError> {
        self.check_entry(key, value.len())?;
        self.tree.put(0, key, value, &mut self.pages);
        Ok(())
    }

    /// Adds an entry whose value has `length` bytes, for a writer that only measures.
    pub fn measure(&mut self, key: &[u8], length: usize) -> Result<(), WriteError> {
        self.check_entry(key, length)?;
        self.tree.measure(key, length, &mut self.pages);
        Ok(())
    }

    /// Checks the next entry, whose value has `length` bytes.
    fn check_entry(&mut self, key: &[u8], length: usize) -> Result<(), WriteError> {
        if self.bucket.is_none() {
            return Err(WriteError::NoBucket);
        }
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(WriteError::Key(key.len()));
        }
        if length > VALUE_BYTES_MAX {
            return Err(WriteError::Value(length));
        }
        if key <= self.last_key.as_slice() {
            return Err(WriteError::Order("keys"));
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        Ok(())
    }

    fn end_bucket(&mut self) {
        let Some(name) = self.bucket.take() else { return };
        let value = self.tree.take_inline_value().unwrap_or_else(|| {
            let root = self.tree.finish(&mut self.pages);
            let mut value = vec![0; BUCKET_HEADER_BYTES];
            value[..8].copy_from_slice(&root.to_le_bytes());
            value
        });
        self.root.put(BUCKET_LEAF_FLAG, &name, &value, &mut self.pages);
    }

    /// Returns the finished bytes of the file that were not taken before.
    pub fn take(&mut self) -> Vec<u8> {
        self.pages.out.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Reserves buffer space for `bytes` more bytes, to avoid reallocating the output.
    pub fn reserve(&mut self, bytes: usize) {
        if let Some(out) = &mut self.pages.out {
            out.reserve(bytes);
        }
    }

    /// Ends the last bucket and the file. Call [`Writer::take`] once more for the last bytes.
    ///
    /// Fails if the layout differs from the measured one; the file is then invalid.
    pub fn finish(&mut self) -> Result<Layout, WriteError> {
        self.end_bucket();
        let root = self.root.finish(&mut self.pages);
        let layout = Layout { root, pages: self.pages.next_page };
        match self.layout {
            Some(measured) if measured != layout => Err(WriteError::Changed),
            _ => Ok(layout),
        }
    }
}
