//! The read interface that the backend and its views share.

use bytes::Bytes;

use super::Bucket;
use crate::error::Fatal;

/// The maximum number of entries that [`Pager`] reads at a time, and their approximate maximum
/// size.
pub(super) const PAGE_ENTRIES: usize = 1_024;
pub(super) const PAGE_BYTES: usize = 256 << 10;

/// A readable state: the live backend or a point-in-time view.
pub trait Contents {
    /// The value at `key`.
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal>;

    /// Returns up to `limit` entries starting at `from` (inclusive), in key order. Stops once the
    /// entries read from disk total `bytes`. Empty only if there are no entries.
    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal>;

    /// Calls `visit` for all entries of a bucket, in key order, until it fails.
    fn visit(&self, bucket: Bucket, visit: &mut VisitFn<'_>) -> Result<(), Fatal>;

    /// All entries of a small bucket.
    fn all_entries(&self, bucket: Bucket) -> Result<Entries, Fatal> {
        self.scan(bucket, &[], usize::MAX, usize::MAX)
    }
}

/// A callback that receives a key and its value.
pub type VisitFn<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), Fatal> + 'a;

/// Keys and values.
pub type Entries = Vec<(Bytes, Bytes)>;

/// Paginates over a bucket, with one page in memory. A page's size is bounded regardless of the
/// size of the bucket or its entries.
pub struct Pager {
    bucket: Bucket,
    next_key: Bytes,
}

impl Pager {
    pub fn new(bucket: Bucket, from: impl Into<Bytes>) -> Pager {
        Pager { bucket, next_key: from.into() }
    }

    /// Returns the next page of entries; empty at the end of the bucket.
    pub fn next(&mut self, contents: &dyn Contents) -> Result<Entries, Fatal> {
        let page = contents.scan(self.bucket, &self.next_key, PAGE_ENTRIES, PAGE_BYTES)?;
        if let Some((last, _)) = page.last() {
            self.next_key = [last, &[0][..]].concat().into();
        }
        Ok(page)
    }

    pub(super) fn visit(
        mut self,
        contents: &dyn Contents,
        visit: &mut VisitFn<'_>,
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
