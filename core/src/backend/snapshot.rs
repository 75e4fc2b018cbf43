//! A consistent view of the durable state, and its encoding as a stream of chunks.
//!
//! A chunk is a *frame*: the payload's length and its CRC-32C (4 bytes each, little endian), and
//! the payload, which is a sequence of records. A record consists of the bucket (1 byte), the
//! lengths of key and value (4 bytes each, little endian), the key and the value. The stream ends
//! with an empty frame whose "length" is [`END_MARKER`], followed by the number of records (8
//! bytes), so that a truncated stream is detected.

use std::sync::{Arc, MutexGuard};

use bytes::Bytes;

use super::database::Database;
use super::{Bucket, Contents, Entries, Locator, StoredValue, VisitFn, local_records};
use crate::checksum::checksum;
use crate::error::Fatal;
use crate::limits::PEER_SNAPSHOT_CHUNK_BYTES;
use crate::sync::Mutex;

/// The length field of the frame that ends a stream.
pub(super) const END_MARKER: u32 = u32::MAX;
/// The size of a frame's header (length and checksum), in bytes.
pub(super) const FRAME_HEADER_BYTES: usize = 8;
/// The size of a record's header (bucket and lengths), in bytes.
pub(super) const RECORD_HEADER_BYTES: usize = 9;

/// A read-only view of the durable state at one commit. While it exists, that commit's space is not
/// reused.
#[derive(Clone)]
pub struct BackendView {
    pub(super) source: Arc<PinnedCommit>,
}

/// The commit that a view pins; `None` once the view is revoked.
pub(super) struct PinnedCommit(Mutex<Option<Arc<Database>>>);

impl PinnedCommit {
    fn lock(&self) -> MutexGuard<'_, Option<Arc<Database>>> {
        self.0.lock()
    }

    /// Revokes the view if `predicate` is true for its commit. Returns whether it did.
    pub(super) fn revoke_if(&self, predicate: impl FnOnce(&Database) -> bool) -> bool {
        let revoked = self.lock().take_if(|database| predicate(database));
        revoked.is_some()
    }
}

impl BackendView {
    pub(super) fn new(database: Arc<Database>) -> BackendView {
        BackendView { source: Arc::new(PinnedCommit(Mutex::new(Some(database)))) }
    }

    pub(super) fn database(&self) -> Result<Arc<Database>, Fatal> {
        self.source.lock().clone().ok_or_else(|| Fatal::Backend("a view was revoked".to_owned()))
    }

    /// Whether the backend has revoked this [`client_view`](super::Backend::client_view). If so,
    /// all reads fail, and their errors must not stop the member.
    pub fn is_revoked(&self) -> bool {
        self.source.lock().is_none()
    }

    /// The value at `key`.
    pub fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        self.database()?.get(bucket, key)
    }

    /// Like [`Contents::scan`], but returns locators for large values.
    pub fn scan_stored(
        &self,
        bucket: Bucket,
        from: &[u8],
        bytes: usize,
    ) -> Result<Vec<(Bytes, StoredValue)>, Fatal> {
        self.database()?.scan_stored(bucket, from, usize::MAX, bytes)
    }

    /// Calls `visit` for the entries from the key `from` until they total `bytes`, but at least for
    /// one. Returns the next key, if there is one.
    pub fn visit_page(
        &self,
        bucket: Bucket,
        from: &[u8],
        bytes: usize,
        visit: &mut VisitFn<'_>,
    ) -> Result<Option<Bytes>, Fatal> {
        self.database()?.visit_page(bucket, from, bytes, visit)
    }

    /// Appends the value at `locator`, which must be from this view, to `buffer`.
    pub fn read_into(&self, locator: &Locator, buffer: &mut Vec<u8>) -> Result<(), Fatal> {
        self.database()?.values().read_into(locator, buffer)
    }

    /// The replicated state in the view, in chunks of about [`PEER_SNAPSHOT_CHUNK_BYTES`] for a
    /// [`Restorer`](super::Restorer). The iterator owns the view.
    pub fn chunks(&self) -> Chunks {
        self.chunks_of(PEER_SNAPSHOT_CHUNK_BYTES)
    }

    /// Like [`BackendView::chunks`], in chunks of about `chunk_bytes`.
    pub fn chunks_of(&self, chunk_bytes: usize) -> Chunks {
        Chunks {
            view: self.clone(),
            position: Some((0, Bytes::new())),
            record_count: 0,
            chunk_bytes,
        }
    }
}

impl Contents for BackendView {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        BackendView::get(self, bucket, key)
    }

    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        limit: usize,
        bytes: usize,
    ) -> Result<Entries, Fatal> {
        self.database()?.scan(bucket, from, limit, bytes)
    }

    fn visit(&self, bucket: Bucket, visit: &mut VisitFn<'_>) -> Result<(), Fatal> {
        self.database()?.visit(bucket, visit)
    }
}

/// An iterator over the chunks of a [`BackendView`], in order. Stops after the first error.
pub struct Chunks {
    view: BackendView,
    /// The bucket index and the key at which to resume; `None` once the end frame has been emitted.
    position: Option<(usize, Bytes)>,
    record_count: u64,
    chunk_bytes: usize,
}

impl Iterator for Chunks {
    type Item = Result<Bytes, Fatal>;

    fn next(&mut self) -> Option<Self::Item> {
        let (mut bucket, mut from) = self.position.take()?;
        let mut chunk = vec![0; FRAME_HEADER_BYTES];
        // At least one record per chunk, because an empty chunk would end the stream.
        let full = self.chunk_bytes.max(FRAME_HEADER_BYTES + 1);
        while chunk.len() < full {
            let Some(at) = Bucket::ALL.get(bucket) else {
                break;
            };
            let room = full - chunk.len();
            // Leave space for the records' headers, and for the value that crosses the limit.
            chunk.reserve(room + room / 4);
            let next = self.view.visit_page(*at, &from, room, &mut |key, value| {
                if !local_records::is_local(*at, key) {
                    chunk.push(*at as u8);
                    chunk.extend((key.len() as u32).to_le_bytes());
                    chunk.extend((value.len() as u32).to_le_bytes());
                    chunk.extend_from_slice(key);
                    chunk.extend_from_slice(value);
                    self.record_count += 1;
                }
                Ok(())
            });
            match next {
                Ok(Some(next)) => from = next,
                Ok(None) => (bucket, from) = (bucket + 1, Bytes::new()),
                Err(fatal) => return Some(Err(fatal)),
            }
        }
        let payload = chunk.len() - FRAME_HEADER_BYTES;
        if payload == 0 {
            assert_eq!(bucket, Bucket::ALL.len(), "a snapshot ends before the last bucket");
            return Some(Ok(self.end_frame()));
        }
        self.position = Some((bucket, from));
        let checksum = checksum(&chunk[FRAME_HEADER_BYTES..]);
        chunk[..4].copy_from_slice(&(payload as u32).to_le_bytes());
        chunk[4..FRAME_HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
        Some(Ok(chunk.into()))
    }
}

impl Chunks {
    fn end_frame(&self) -> Bytes {
        let records = self.record_count.to_le_bytes();
        [&END_MARKER.to_le_bytes()[..], &crc32c::crc32c(&records).to_le_bytes(), &records]
            .concat()
            .into()
    }
}
