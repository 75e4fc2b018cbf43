//! Streams a range in chunks of bounded size, all at the same revision (RS-01).
//!
//! Only the last key is kept between two chunks, so a range of any length needs the memory of one
//! chunk, and is read at the client's pace. A compaction past the stream's revision makes the
//! stream fail. Only a range that is sorted by something other than its keys is read all at once.

use std::vec;

use prost::Message;

use super::range::View;
use super::store::Store;
use crate::api::etcdserverpb::range_request::SortTarget;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::api::mvccpb::KeyValue;
use crate::error::{ApplyResult, Error};
use crate::key_range::KeyRange;
use crate::limits::{RANGE_STREAM_FIRST_KEYS, RANGE_STREAM_VALUES};

/// The position in a streamed range.
pub struct RangeCursor {
    request: RangeRequest,
    /// The store's revision when the stream began, for the header.
    header_revision: i64,
    /// The revision at which the range is read.
    revision: i64,
    last_key: Option<Box<[u8]>>,
    /// Number of key-values for the next chunk. It doubles until chunks are large enough.
    chunk_keys: usize,
    /// Number of key-values that the request's limit still allows.
    remaining_limit: usize,
    sent_count: i64,
    done: bool,
    chunk_bytes: usize,
    /// The unsent key-values of a sorted range, which is read all at once.
    sorted: Option<SortedRange>,
}

struct SortedRange {
    kvs: vec::IntoIter<KeyValue>,
    more: bool,
    count: i64,
}

impl RangeCursor {
    /// Opens a validated range at its revision, or at the newest if it specifies none. A chunk ends
    /// with the key-value that brings it to `chunk_bytes`.
    pub fn open(
        store: &Store,
        request: RangeRequest,
        chunk_bytes: usize,
    ) -> Result<RangeCursor, Error> {
        let header_revision = store.current_revision();
        let revision = if request.revision <= 0 { header_revision } else { request.revision };
        if revision > header_revision {
            return Err(Error::FutureRev);
        }
        let left = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        Ok(RangeCursor {
            header_revision,
            revision,
            last_key: None,
            chunk_keys: RANGE_STREAM_FIRST_KEYS,
            remaining_limit: left.unwrap_or(usize::MAX),
            sent_count: 0,
            done: false,
            chunk_bytes,
            sorted: None,
            request,
        })
    }

    /// The store's revision when the stream began.
    pub fn current_revision(&self) -> i64 {
        self.header_revision
    }

    /// Returns the next chunk, or `None` after the last one. Only the last chunk has the header,
    /// `more` and `count`. Merging the chunks gives the result of [`Store::range`].
    pub fn next(&mut self, store: &Store) -> Option<ApplyResult<RangeResponse>> {
        if self.done {
            return None;
        }
        store.count_ranges(1);
        let view = View { store, revision: self.revision };
        let is_sorted = self.request.sort_target != SortTarget::Key as i32;
        let chunk = match is_sorted && !self.request.count_only {
            true => self.sorted_chunk(view),
            false => self.chunk(view),
        };
        self.done |= !matches!(chunk, Ok(Ok(_)));
        Some(chunk)
    }

    fn chunk(&mut self, view: View<'_>) -> ApplyResult<RangeResponse> {
        let mut chunk = RangeResponse::default();
        let ended = if self.request.count_only {
            false
        } else {
            match self.fill(view, &mut chunk)? {
                Ok(ended) => ended,
                Err(error) => return Ok(Err(error)),
            }
        };
        self.sent_count += chunk.kvs.len() as i64;
        self.remaining_limit -= chunk.kvs.len().min(self.remaining_limit);
        let at_limit = self.request.count_only || self.remaining_limit == 0;
        if !ended && !at_limit {
            return Ok(Ok(chunk));
        }
        let remaining = match ended {
            true => 0,
            false => match self.count_remaining(view) {
                Ok(count) => count,
                Err(error) => return Ok(Err(error)),
            },
        };
        self.finish(
            &mut chunk,
            !self.request.count_only && remaining > 0,
            self.sent_count + remaining,
        );
        Ok(Ok(chunk))
    }

    fn finish(&mut self, last: &mut RangeResponse, more: bool, count: i64) {
        self.done = true;
        last.header = Some(ResponseHeader { revision: self.header_revision, ..Default::default() });
        last.more = more;
        last.count = count;
    }

    /// The next chunk of a range that is sorted by its sort target. The order defaults to
    /// ascending.
    fn sorted_chunk(&mut self, view: View<'_>) -> ApplyResult<RangeResponse> {
        let mut sorted = match self.sorted.take() {
            Some(sorted) => sorted,
            None => {
                // Revision 0 reads at the view's revision, which is already the requested one.
                let request = RangeRequest { revision: 0, ..self.request.clone() };
                match view.range(&request)? {
                    Ok(RangeResponse { kvs, more, count, .. }) => {
                        SortedRange { kvs: kvs.into_iter(), more, count }
                    }
                    Err(error) => return Ok(Err(error)),
                }
            }
        };
        let mut chunk = RangeResponse::default();
        let mut bytes = 0;
        while bytes < self.chunk_bytes
            && let Some(kv) = sorted.kvs.next()
        {
            bytes += kv.encoded_len();
            chunk.kvs.push(kv);
        }
        if sorted.kvs.len() == 0 {
            self.finish(&mut chunk, sorted.more, sorted.count);
        } else {
            self.sorted = Some(sorted);
        }
        Ok(Ok(chunk))
    }

    /// Reads key-values into `chunk` until it is full. Returns whether the range has ended.
    fn fill(&mut self, view: View<'_>, chunk: &mut RangeResponse) -> ApplyResult<bool> {
        let range = KeyRange::new(&self.request.key, &self.request.range_end);
        let chunk_keys = self.chunk_keys.min(self.remaining_limit);
        let (mut bytes, keys_only) = (0, self.request.keys_only);
        while chunk.kvs.len() < chunk_keys {
            let portion = (chunk_keys - chunk.kvs.len()).min(RANGE_STREAM_VALUES);
            let after = self.last_key.as_deref();
            let slice = match view.slice(&range, after, portion, keys_only) {
                Ok(slice) => slice,
                Err(error) => return Ok(Err(error)),
            };
            let values = match view.store.key_values(&slice.visible, view.revision, !keys_only)? {
                Ok((values, _)) => values,
                Err(error) => return Ok(Err(error)),
            };
            let is_truncated = values.len() < slice.visible.len();
            for kv in values {
                bytes += kv.encoded_len();
                chunk.kvs.push(kv);
                if bytes >= self.chunk_bytes {
                    self.chunk_keys = chunk.kvs.len();
                    self.last_key = chunk.kvs.last().map(|kv| kv.key[..].into());
                    return Ok(Ok(false));
                }
            }
            match slice.last_key {
                _ if is_truncated => self.last_key = chunk.kvs.last().map(|kv| kv.key[..].into()),
                Some(last) => self.last_key = Some(last),
                None => return Ok(Ok(true)),
            }
        }
        if bytes < self.chunk_bytes / 2 {
            self.chunk_keys = self.chunk_keys.saturating_mul(2);
        }
        Ok(Ok(false))
    }

    /// The number of keys in the range that were not sent.
    fn count_remaining(&self, view: View<'_>) -> Result<i64, Error> {
        let range = KeyRange::new(&self.request.key, &self.request.range_end);
        view.count(&range, self.last_key.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::backend::{Backend, BackendOptions};
    use crate::key_range::KeyRange;
    use crate::limits::MAX_REQUEST_BYTES;
    use crate::platform::MemoryDisk;

    fn store() -> Store {
        let disk = Arc::new(MemoryDisk::default());
        let backend = Arc::new(Backend::open(disk, BackendOptions::default()).expect("opens"));
        Store::open(backend).expect("opens").0
    }

    fn put(store: &Store, key: String, value: Bytes) {
        let mut txn = store.write();
        txn.put(key.into(), value, 0);
        txn.commit();
    }

    fn request(key: &'static str, end: &'static str) -> RangeRequest {
        RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
    }

    fn chunks(store: &Store, request: &RangeRequest, bytes: usize) -> Vec<RangeResponse> {
        let mut cursor = RangeCursor::open(store, request.clone(), bytes).expect("opens");
        let next = || cursor.next(store).map(|chunk| chunk.expect("reads").expect("answers"));
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn rs_01_a_sort_target_without_an_order_sorts_ascending() {
        let store = store();
        for n in 0..100 {
            put(&store, format!("k{n:02}"), format!("{:02}", 99 - n).into());
        }
        for limit in [0, 7] {
            let target = SortTarget::Value as i32;
            let request = RangeRequest { sort_target: target, limit, ..request("k", "l") };
            let pieces = chunks(&store, &request, 50);
            let whole = store.range(&request).expect("reads").expect("answers");
            assert!(whole.kvs.is_sorted_by_key(|kv| kv.value.clone()));
            assert_eq!(merged(&pieces), whole);
            assert!(pieces.len() > 1 && pieces[0].header.is_none());
        }
    }

    /// Merges the chunks as a client does, with protobuf's merge.
    fn merged(chunks: &[RangeResponse]) -> RangeResponse {
        let mut merged = RangeResponse::default();
        for chunk in chunks {
            merged.merge(&chunk.encode_to_vec()[..]).expect("merges");
        }
        merged
    }

    #[test]
    fn rs_01_the_merged_chunks_equal_the_range() {
        let store = store();
        for n in 0..500 {
            let value = vec![b'v'; (n * 37) % 3_000];
            put(&store, format!("k{n:03}"), value.into());
        }
        for n in (0..500).step_by(3) {
            let mut txn = store.write();
            txn.delete_range(&KeyRange::Key(format!("k{n:03}").as_bytes()), &mut |_, _| {});
            txn.commit();
        }
        let ranges =
            [("k", "l"), ("k100", "k200"), ("k001", ""), ("k000", ""), ("x", "y"), ("b", "a")];
        for (key, end) in ranges.into_iter().chain([("\0", "\0"), ("k450", "\0")]) {
            for limit in [0, -1, 1, 9, 10, 11, 100, 1_000] {
                for revision in [0, 200, 600] {
                    for (keys_only, count_only) in [(false, false), (true, false), (false, true)] {
                        let request = RangeRequest {
                            limit,
                            revision,
                            keys_only,
                            count_only,
                            ..request(key, end)
                        };
                        let whole = store.range(&request).expect("reads").expect("answers");
                        let pieces = chunks(&store, &request, 4_096);
                        assert_eq!(merged(&pieces), whole, "{request:?}");
                        let (last, before) = pieces.split_last().expect("one piece at least");
                        assert!(last.header.is_some());
                        for chunk in before {
                            assert!(chunk.header.is_none() && chunk.count == 0 && !chunk.more);
                            assert!(!chunk.kvs.is_empty());
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn rs_01_chunks_grow_to_the_request_size_and_at_most_double() {
        let store = store();
        for n in 0..3_000 {
            let bytes = if n < 2_000 { 100 } else { MAX_REQUEST_BYTES / 40 };
            put(&store, format!("k{n:04}"), vec![0; bytes].into());
        }
        let pieces = chunks(&store, &request("k", "l"), MAX_REQUEST_BYTES);
        let counts: Vec<usize> = pieces.iter().map(|chunk| chunk.kvs.len()).collect();
        assert_eq!(counts[..5], [10, 20, 40, 80, 160]);
        let sizes = pieces.iter().map(Message::encoded_len);
        assert!(sizes.clone().all(|size| size <= 2 * MAX_REQUEST_BYTES), "{:?}", sizes.max());
        let full = pieces.iter().filter(|chunk| chunk.encoded_len() >= MAX_REQUEST_BYTES / 2);
        assert!(full.count() >= 1_000 / 40, "{counts:?}");
    }

    #[test]
    fn rs_01_later_writes_are_invisible_and_a_compaction_ends_the_stream() {
        let store = store();
        for n in 0..100 {
            put(&store, format!("k{n:02}"), Bytes::from_static(b"v"));
        }
        let before = store.current_revision();
        let mut cursor =
            RangeCursor::open(&store, request("k", "l"), MAX_REQUEST_BYTES).expect("opens");
        let mut next = || cursor.next(&store).map(|chunk| chunk.expect("reads"));
        assert_eq!(next().expect("a piece").expect("answers").kvs.len(), RANGE_STREAM_FIRST_KEYS);
        put(&store, "k99a".into(), Bytes::new());
        put(&store, "k50".into(), Bytes::from_static(b"later"));
        let mut kvs = next().expect("a piece").expect("answers").kvs;
        kvs.extend(next().expect("a piece").expect("answers").kvs);
        let k50 = kvs.iter().find(|kv| kv.key == "k50").expect("it is there");
        assert_eq!(k50.value, "v");
        store.compact(before).expect("compacts");
        store.compact(before + 1).expect("compacts");
        assert_eq!(next(), Some(Err(Error::Compacted)));
        assert_eq!(next(), None);
        let future = RangeRequest { revision: before + 3, ..request("k", "l") };
        let opened = RangeCursor::open(&store, future, 1).map(|_| ());
        assert_eq!(opened, Err(Error::FutureRev));
    }
}
