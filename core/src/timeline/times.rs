//! Stores the timestamp of each revision in one to three bytes, until the revision is compacted.
//!
//! A record covers consecutive revisions. Its key ends with its *base*, the revision just before
//! them. Its value is a sequence of varints: a timestamp at which the base was the current
//! revision, followed by each revision's delta from the previous timestamp, in milliseconds.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};

use crate::backend::{Backend, Bucket, Contents, Entries, Pager};
use crate::error::{ApplyResult, Code, Error, Fatal};

/// The key prefix of the timestamp records in the `meta` bucket, in the backend and in snapshots.
pub(crate) const TIMES_PREFIX: &[u8] = b"coracleTimes/";
/// The size at which a new record starts. It is small, because the newest record is rewritten after
/// each batch of entries.
const MAX_RECORD_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct RevisionTimes {
    /// The base and the first time of each record.
    records: VecDeque<(i64, u64)>,
    /// The encoded value of the newest record; `last` holds its last revision and time.
    open_record: Vec<u8>,
    last: (i64, u64),
    is_dirty: bool,
    /// The store's current revision. It is ahead of `last` after commands without a timestamp.
    current_revision: i64,
}

impl RevisionTimes {
    pub(super) fn load(backend: &Backend, current_revision: i64) -> Result<RevisionTimes, Fatal> {
        let mut times = RevisionTimes { current_revision, ..RevisionTimes::default() };
        for (key, value) in time_records(backend)? {
            let base = key[TIMES_PREFIX.len()..].try_into().map_or(0, i64::from_be_bytes);
            // Skip invalid records, because an imported snapshot may contain arbitrary data.
            if let Some((first, last)) =
                decode(base, &value).next().zip(decode(base, &value).last())
                && base > 0
                && last.0 <= current_revision
            {
                times.records.push_back(first);
                (times.open_record, times.last) = (value.to_vec(), last);
            }
        }
        Ok(times)
    }

    pub(super) fn latest_time(&self) -> u64 {
        self.last.1
    }

    /// Records the store's `revision` after a command. The command's `time` must not be before
    /// [`RevisionTimes::latest_time`].
    pub(super) fn advance(&mut self, backend: &Backend, revision: i64, time: Option<u64>) {
        let before = std::mem::replace(&mut self.current_revision, revision);
        let Some(time) = time else { return };
        if self.last.0 != before {
            self.begin_record(backend, (before, time));
        } else if self.open_record.len() >= MAX_RECORD_BYTES {
            self.begin_record(backend, self.last);
        }
        if revision == before + 1 {
            encode_varint(time - self.last.1, &mut self.open_record);
            (self.last, self.is_dirty) = ((revision, time), true);
        } else if revision > before {
            // A recovery has raised the revision.
            self.begin_record(backend, (revision, time));
        }
    }

    fn begin_record(&mut self, backend: &Backend, first: (i64, u64)) {
        self.write(backend);
        self.records.push_back(first);
        self.open_record.clear();
        encode_varint(first.1, &mut self.open_record);
        (self.last, self.is_dirty) = (first, true);
    }

    pub(super) fn write(&mut self, backend: &Backend) {
        if let (true, Some((base, _))) = (std::mem::take(&mut self.is_dirty), self.records.back()) {
            backend.put(Bucket::Meta, key(*base), Bytes::copy_from_slice(&self.open_record));
        }
    }

    /// Removes the records that end before the revision `compacted`.
    pub(super) fn compact(&mut self, backend: &Backend, compacted: i64) {
        while self.records.get(1).is_some_and(|(next, _)| *next < compacted) {
            backend.delete(Bucket::Meta, key(self.records[0].0));
            self.records.pop_front();
        }
    }

    pub(super) fn time_of(
        &self,
        backend: &Backend,
        revision: i64,
        compacted: i64,
    ) -> ApplyResult<u64> {
        if revision > self.current_revision {
            return Ok(Err(Error::FutureRev));
        }
        if revision < compacted {
            return Ok(Err(Error::Compacted));
        }
        let record = self.last_record(backend, |(base, _)| *base < revision)?;
        let found = record.into_iter().find(|(recorded, _)| *recorded == revision);
        Ok(found.map(|(_, time)| time).ok_or_else(|| no_timestamp_error(revision)))
    }

    pub(super) fn revision_at(
        &self,
        backend: &Backend,
        at: u64,
        compacted: i64,
    ) -> ApplyResult<i64> {
        let record = self.last_record(backend, |(_, first)| *first <= at)?;
        let (earlier, later) = record.split_at(record.partition_point(|(_, time)| *time <= at));
        let oldest = self.records.front().map_or(self.current_revision, |(base, _)| *base);
        Ok(match earlier.last() {
            Some(&(revision, _)) if later.is_empty() && revision < self.current_revision => {
                Err(no_timestamp_error(revision + 1))
            }
            Some(&(revision, _)) if revision < compacted => Err(Error::Compacted),
            Some(&(revision, _)) => Ok(revision),
            None if oldest <= compacted => Err(Error::Compacted),
            None if oldest == 1 => Ok(1),
            None => Err(no_timestamp_error(oldest)),
        })
    }

    /// Decodes the revisions and times of the last record whose start satisfies `is_before`.
    fn last_record(
        &self,
        backend: &Backend,
        is_before: impl Fn(&(i64, u64)) -> bool,
    ) -> Result<Vec<(i64, u64)>, Fatal> {
        let Some(at) = self.records.partition_point(is_before).checked_sub(1) else {
            return Ok(Vec::new());
        };
        let base = self.records[at].0;
        if at + 1 == self.records.len() {
            return Ok(decode(base, &self.open_record).collect());
        }
        Ok(decode(base, &backend.get(Bucket::Meta, &key(base))?.unwrap_or_default()).collect())
    }
}

fn no_timestamp_error(revision: i64) -> Error {
    let cause = match revision {
        1 => "it is the empty store",
        _ => "it comes from etcd, Coracle before 0.3.0 or a restore, or the clock had just jumped",
    };
    let text =
        format!("revision {revision} has no timestamp, because {cause}; use revisions instead");
    Error::Other(Code::FailedPrecondition, text)
}

fn key(base: i64) -> Bytes {
    [TIMES_PREFIX, &base.to_be_bytes()].concat().into()
}

fn decode(base: i64, mut value: &[u8]) -> impl Iterator<Item = (i64, u64)> {
    let mut time = 0_u64;
    (base..i64::MAX).map_while(move |revision| {
        time = time.checked_add(decode_varint(&mut value).ok()?)?;
        Some((revision, time))
    })
}

/// Returns all timestamp records in `contents`.
pub(crate) fn time_records(contents: &dyn Contents) -> Result<Entries, Fatal> {
    let (mut records, mut pages) = (Entries::new(), Pager::new(Bucket::Meta, TIMES_PREFIX));
    loop {
        let mut page = pages.next(contents)?;
        page.retain(|(key, _)| key.starts_with(TIMES_PREFIX));
        if page.is_empty() {
            return Ok(records);
        }
        records.append(&mut page);
    }
}
