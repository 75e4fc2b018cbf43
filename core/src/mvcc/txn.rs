//! Write transactions, which run one at a time and each create at most one new revision.

use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message;

use super::encoded::{begin_field, field_length};
use super::index::DeletedKey;
use super::operations::Operations;
use super::range::View;
use super::revision::Revision;
use super::store::Store;
use crate::api::mvccpb::event::EventType;
use crate::api::mvccpb::{Event, KeyValue};
use crate::backend::Bucket;
use crate::key_range::KeyRange;
use crate::limits::RANGE_SLICE_KEYS;

/// The protobuf field number of `key` in `KeyValue`.
const KEY_FIELD: u32 = 1;

/// A write transaction. It sees its own changes; others see them after the commit.
///
/// Changes cannot be rolled back, so everything that may reject a request must be checked before
/// the first change. If a transaction with changes is dropped without a commit, the backend is
/// marked as failed and never flushes again.
pub struct WriteTxn<'a> {
    store: &'a Store,
    _writer: MutexGuard<'a, ()>,
    start_revision: i64,
    changes: TxnChanges,
    operations: Operations,
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CommittedTxn {
    /// The store's revision after the transaction, which is unchanged if nothing was written.
    pub revision: i64,
    pub changes: TxnChanges,
}

/// The changes of a transaction, in order.
#[derive(Clone, Debug, PartialEq)]
pub enum TxnChanges {
    /// The events, whose `mod_revision` is the transaction's revision.
    Events(Vec<Event>),
    /// More than [`Store::step_keys`] changes, so only their count and key bounds are kept.
    /// [`Store::events_of`] reads the events.
    Oversized { count: usize, min_key: Bytes, max_key: Bytes },
}

impl Default for TxnChanges {
    fn default() -> TxnChanges {
        TxnChanges::Events(Vec::new())
    }
}

impl TxnChanges {
    fn len(&self) -> usize {
        match self {
            TxnChanges::Events(events) => events.len(),
            TxnChanges::Oversized { count, .. } => *count,
        }
    }

    fn push(&mut self, kind: EventType, kv: KeyValue, max_events: usize) {
        match self {
            TxnChanges::Events(events) if events.len() < max_events => {
                // Most revisions have one event, and the watch hub keeps thousands of them.
                events.reserve_exact(usize::from(events.is_empty()));
                events.push(Event { r#type: kind as i32, kv: Some(kv), prev_kv: None });
            }
            TxnChanges::Events(events) => {
                let buffered = std::mem::take(events);
                *self =
                    TxnChanges::Oversized { count: 1, min_key: kv.key.clone(), max_key: kv.key };
                buffered
                    .into_iter()
                    .flat_map(|event| event.kv)
                    .for_each(|kv| self.push(kind, kv, 0));
            }
            TxnChanges::Oversized { count, min_key, max_key } => {
                *count += 1;
                if kv.key > *max_key {
                    *max_key = kv.key;
                } else if kv.key < *min_key {
                    *min_key = kv.key;
                }
            }
        }
    }
}

/// A callback that receives the lease and the key of each deleted key that had a lease.
type DetachFn<'a> = dyn FnMut(i64, &[u8]) + 'a;

impl<'a> WriteTxn<'a> {
    pub(super) fn begin(store: &'a Store) -> WriteTxn<'a> {
        let writer = store.writer.lock();
        let start_revision = store.current_revision();
        let operations = Operations::default();
        WriteTxn {
            store,
            _writer: writer,
            start_revision,
            changes: TxnChanges::default(),
            operations,
        }
    }

    /// The revision for a response within the transaction: the starting revision until the first
    /// change, then the new one.
    pub fn revision(&self) -> i64 {
        self.start_revision + i64::from(self.changes.len() > 0)
    }

    /// The state including the transaction's changes so far.
    pub fn view(&self) -> View<'a> {
        View { store: self.store, revision: self.revision() }
    }

    /// Like [`WriteTxn::view`], but counts a read operation in the metrics.
    pub fn read(&mut self) -> View<'a> {
        self.operations.ranges += 1;
        self.view()
    }

    /// Sets `key` to `value` with `lease` (0 for none). Returns the key's previous lease, 0 if it
    /// had none.
    pub fn put(&mut self, key: Bytes, value: Bytes, lease: i64) -> i64 {
        self.operations.puts += 1;
        self.operations.put_bytes += (key.len() + value.len()) as u64;
        let main = self.start_revision + 1;
        let change = Revision::put(main, self.next_sub());
        let (generation, previous) = self.store.index_mut().put(&key, change, lease);
        let kv = KeyValue {
            key,
            create_revision: generation.created,
            mod_revision: main,
            version: generation.version,
            value,
            lease,
        };
        let kv = self.write(change, &kv);
        self.changes.push(EventType::Put, kv, self.store.step_keys);
        previous
    }

    /// Deletes every key in `range`, and returns their number.
    pub fn delete_range(&mut self, range: &KeyRange<&[u8]>, detach: &mut DetachFn<'_>) -> usize {
        self.operations.deletes += 1;
        let main = self.start_revision + 1;
        let before = self.changes.len();
        let mut after: Option<Box<[u8]>> = None;
        loop {
            let sub = self.next_sub();
            let (deleted, last) = match *range {
                KeyRange::Key(key) => (self.delete_key(key, Revision::tombstone(main, sub)), None),
                _ => {
                    let tombstone = |n: usize| Revision::tombstone(main, sub + n as u32);
                    let after = after.as_deref();
                    self.store.index_mut().delete(range, after, RANGE_SLICE_KEYS, tombstone)
                }
            };
            self.write_tombstones(&deleted, detach);
            after = last;
            if after.is_none() {
                return self.changes.len() - before;
            }
        }
    }

    /// Stores the tombstones of `deleted`, all in one allocation.
    fn write_tombstones(&mut self, deleted: &[DeletedKey], detach: &mut DetachFn<'_>) {
        let stored_length = |key: &[u8]| field_length(key.len());
        let length =
            |(key, change, _): &DeletedKey| change.stored_key().as_ref().len() + stored_length(key);
        let mut bytes = Vec::with_capacity(deleted.iter().map(length).sum());
        for (key, change, _) in deleted {
            bytes.extend_from_slice(change.stored_key().as_ref());
            // As in etcd, a tombstone is stored with only the key.
            begin_field(KEY_FIELD, key.len(), &mut bytes);
            bytes.extend_from_slice(key);
        }
        let (mut bytes, mut entries) = (Bytes::from(bytes), Vec::with_capacity(deleted.len()));
        for (key, change, lease) in deleted {
            let stored_key = bytes.split_to(change.stored_key().as_ref().len());
            let stored = bytes.split_to(stored_length(key));
            let key = stored.slice(stored.len() - key.len()..);
            if *lease != 0 {
                detach(*lease, &key);
            }
            let kv = KeyValue { key, mod_revision: change.main, ..Default::default() };
            self.changes.push(EventType::Delete, kv, self.store.step_keys);
            entries.push((stored_key, stored));
        }
        self.store.deleted_keys.fetch_add(entries.len() as u64, Ordering::Relaxed);
        self.store.backend.put_all(Bucket::Key, entries);
    }

    fn delete_key(&self, key: &[u8], change: Revision) -> Vec<DeletedKey> {
        self.store.index_mut().delete(&KeyRange::Key(key), None, 1, |_| change).0
    }

    fn next_sub(&self) -> u32 {
        u32::try_from(self.changes.len()).unwrap_or(u32::MAX)
    }

    /// Stores `kv` as the value of `change`. The returned copy points into the stored bytes, so
    /// that the request's buffer can be freed.
    fn write(&self, change: Revision, kv: &KeyValue) -> KeyValue {
        let stored = Bytes::from(kv.encode_to_vec());
        let field = |bytes: &Bytes, end: usize| stored.slice(end - bytes.len()..end);
        // Locate the key and the value by their end offsets: the key is the first encoded field,
        // and only the lease follows the value.
        let key_end = 1 + prost::length_delimiter_len(kv.key.len()) + kv.key.len();
        let lease_length = KeyValue { lease: kv.lease, ..Default::default() }.encoded_len();
        let value_end = stored.len() - lease_length;
        let shared = KeyValue {
            key: if kv.key.is_empty() { Bytes::new() } else { field(&kv.key, key_end) },
            value: if kv.value.is_empty() { Bytes::new() } else { field(&kv.value, value_end) },
            ..*kv
        };
        self.store.backend.put(Bucket::Key, change.stored_key().into(), stored);
        shared
    }

    /// Makes the changes visible to readers.
    pub fn commit(mut self) -> CommittedTxn {
        let committed =
            CommittedTxn { revision: self.revision(), changes: std::mem::take(&mut self.changes) };
        self.store.current_revision.store(committed.revision, Ordering::Release);
        committed
    }
}

impl Drop for WriteTxn<'_> {
    fn drop(&mut self) {
        self.store.operations.add(self.operations);
        if self.changes.len() > 0 {
            // Part of a transaction is in memory now, and must never become durable.
            self.store.backend.mark_failed();
        }
    }
}
