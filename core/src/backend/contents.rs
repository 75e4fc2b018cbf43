//! The interface for reading that the backend and its views share.

use bytes::Bytes;

use super::Bucket;
use crate::error::Fatal;

/// Entries that [`Pages`] reads at a time, and approximately how many bytes of them.
pub(super) const PAGE_ENTRIES: usize = 1_024;
pub(super) const PAGE_BYTES: usize = 256 << 10;

/// A readable state: the current one or a fixed view.
pub trait Contents {
    /// The value at `key`.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal>;

    /// Up to `limit` entries from `from` on (inclusive), in key order. Stops once those from the
    /// disk have `bytes`. Empty only if there are no entries.
    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal>;

    /// Calls `visit` for all entries of a bucket, in key order, until it fails.
    fn visit(&self, bucket: Bucket, visit: &mut Visit<'_>) -> Result<(), Fatal>;

    /// All entries of a small bucket.
    fn all(&self, bucket: Bucket) -> Result<Entries, Fatal> {
        self.scan(bucket, &[], usize::MAX, usize::MAX)
    }
}

/// Receives a key and its value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Fatal> + 'a;

/// Keys and values.
pub type Entries = Vec<(Bytes, Bytes)>;

/// Reads a bucket page by page, with one page in memory. A page's size depends neither on the
/// bucket's size nor on the entries'.
pub struct Pages {
    bucket: Bucket,
    from: Bytes,
}

impl Pages {
    pub fn new(bucket: Bucket, from: impl Into<Bytes>) -> Pages {
        Pages { bucket, from: from.into() }
    }

    /// The next entries; empty at the end.
    pub fn next(&mut self, contents: &dyn Contents) -> Result<Entries, Fatal> {
        let page = contents.scan(self.bucket, &self.from, PAGE_ENTRIES, PAGE_BYTES)?;
        if let Some((last, _)) = page.last() {
            self.from = [last, &[0][..]].concat().into();
        }
        Ok(page)
    }

    pub(super) fn visit(
        mut self,
        contents: &dyn Contents,
        visit: &mut Visit<'_>,
    ) -> Result<(), Fatal> {
        loop {
            let page = self.next(contents)?;
            if page.is_empty() {
                return Ok(());
            }
            page.iter().try_for_each(|(key, value)| visit(key, value))?;
        }
    }
}
