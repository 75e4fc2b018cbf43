//! Compares the store with a simple model that keeps every change in a list. The operations are
//! random but repeatable, with flushes, compaction steps and restarts in between.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::*;
use crate::api::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use crate::api::mvccpb::KeyValue;
use crate::backend::{Backend, BackendOptions, Bucket, Contents};
use crate::error::Error;
use crate::key_range::KeyRange;
use crate::limits::COMPACTION_BATCH;
use crate::platform::{MemoryDisk, SplitMix64};

const KEYS: [&str; 7] = ["a", "a\0", "aa", "ab", "b", "c", "d"];

/// A seeded generator of random operations, so that runs are reproducible.
struct Random(SplitMix64);

impl Random {
    fn below(&mut self, bound: i64) -> i64 {
        self.0.next_below(bound as u64) as i64
    }

    fn chance(&mut self, percent: i64) -> bool {
        self.0.chance(percent as u64)
    }

    fn key(&mut self) -> Bytes {
        Bytes::from_static(KEYS[self.below(KEYS.len() as i64) as usize].as_bytes())
    }

    fn range_end(&mut self) -> Bytes {
        match self.below(4) {
            0 => Bytes::new(),
            1 => Bytes::from_static(b"\0"),
            _ => self.key(),
        }
    }
}

/// All changes ever made, as in a store without compaction and without an index.
struct Model {
    changes: Vec<(Revision, KeyValue)>,
    current_revision: i64,
    compact_revision: i64,
}

impl Model {
    fn new() -> Model {
        Model { changes: Vec::new(), current_revision: 1, compact_revision: -1 }
    }

    fn state_at(&self, revision: i64) -> BTreeMap<Bytes, KeyValue> {
        let mut alive = BTreeMap::new();
        for (change, kv) in self.changes.iter().filter(|(change, _)| change.main <= revision) {
            match change.is_tombstone() {
                true => alive.remove(&kv.key),
                false => alive.insert(kv.key.clone(), kv.clone()),
            };
        }
        alive
    }

    fn put(&mut self, change: Revision, key: Bytes, value: Bytes, lease: i64) {
        let before = self.state_at(change.main).remove(&key);
        let created = before.as_ref().map_or(change.main, |kv| kv.create_revision);
        let kv = KeyValue {
            key,
            create_revision: created,
            mod_revision: change.main,
            version: before.map_or(0, |kv| kv.version) + 1,
            value,
            lease,
        };
        self.changes.push((change, kv));
    }

    fn range(&self, request: &RangeRequest) -> Result<RangeResponse, Error> {
        let revision = if request.revision <= 0 { self.current_revision } else { request.revision };
        if revision > self.current_revision {
            return Err(Error::FutureRev);
        }
        if revision < self.compact_revision {
            return Err(Error::Compacted);
        }
        let range = KeyRange::new(&request.key, &request.range_end);
        let alive = self.state_at(revision).into_values().filter(|kv| range.contains(&kv.key));
        let mut kvs: Vec<KeyValue> = alive.collect();
        let count = kvs.len() as i64;
        let filters = [
            request.min_mod_revision,
            request.max_mod_revision,
            request.min_create_revision,
            request.max_create_revision,
        ];
        let unsorted = request.sort_order == 0 && filters == [0; 4];
        if unsorted && request.limit > 0 {
            kvs.truncate(request.limit as usize + 1);
        }
        kvs.retain(|kv| {
            (filters[0] == 0 || kv.mod_revision >= filters[0])
                && (filters[1] == 0 || kv.mod_revision <= filters[1])
                && (filters[2] == 0 || kv.create_revision >= filters[2])
                && (filters[3] == 0 || kv.create_revision <= filters[3])
        });
        let number = |kv: &KeyValue| match request.sort_target {
            1 => kv.version,
            2 => kv.create_revision,
            3 => kv.mod_revision,
            _ => 0,
        };
        let value = |kv: &KeyValue| match request.sort_target {
            0 => kv.key.clone(),
            4 => kv.value.clone(),
            _ => Bytes::new(),
        };
        let order = |kv: &KeyValue| (number(kv), value(kv));
        match request.sort_order {
            2 => kvs.sort_by_key(|kv| std::cmp::Reverse(order(kv))),
            _ => kvs.sort_by_key(order),
        }
        let more = !request.count_only && request.limit > 0 && kvs.len() as i64 > request.limit;
        if more {
            kvs.truncate(request.limit as usize);
        }
        if request.count_only {
            kvs.clear();
        }
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        let header = ResponseHeader { revision: self.current_revision, ..Default::default() };
        Ok(RangeResponse { header: Some(header), kvs, more, count })
    }

    fn compact(&mut self, revision: i64) -> Result<(), Error> {
        if revision <= self.compact_revision {
            return Err(Error::Compacted);
        }
        if revision > self.current_revision {
            return Err(Error::FutureRev);
        }
        self.compact_revision = revision;
        Ok(())
    }

    /// The changes that remain after a finished compaction.
    fn retained_changes(&self) -> Vec<(Revision, KeyValue)> {
        let newest = |change: &Revision, key: &Bytes| {
            let mut later =
                self.changes.iter().filter(|(other, kv)| kv.key == key && other > change);
            !later.any(|(other, _)| other.main <= self.compact_revision)
        };
        let kept = self.changes.iter().filter(|(change, kv)| {
            change.main > self.compact_revision
                || newest(change, &kv.key)
                    && (!change.is_tombstone() || change.main == self.compact_revision)
        });
        kept.cloned().collect()
    }

    fn events(&self, from: i64) -> Vec<(i64, Bytes, bool)> {
        let kept = self.changes.iter().filter(|(change, _)| change.main >= from);
        kept.map(|(change, kv)| (change.main, kv.key.clone(), change.is_tombstone())).collect()
    }

    /// The reference implementation of the hash (MNT-06): etcd's `keep` set contains what is
    /// visible at `revision`.
    fn hash(&self, revision: i64) -> u32 {
        let keep = self.state_at(revision);
        let mut hash = crc32c::crc32c(b"key");
        for (change, kv) in self.retained_changes() {
            let kept = keep.is_empty() || keep.get(&kv.key) == Some(&kv);
            let at_compacted = change.is_tombstone() && change.main == self.compact_revision;
            if change.main > revision
                || change.main <= self.compact_revision && !kept
                || at_compacted
            {
                continue;
            }
            let stored = if change.is_tombstone() {
                KeyValue { key: kv.key, ..Default::default() }
            } else {
                kv
            };
            hash = crc32c::crc32c_append(hash, change.stored_key().as_ref());
            hash = crc32c::crc32c_append(hash, &stored.encode_to_vec());
        }
        hash
    }
}

fn range_request(random: &mut Random, current: i64) -> RangeRequest {
    let bound = |random: &mut Random| if random.chance(15) { random.below(current + 1) } else { 0 };
    RangeRequest {
        key: random.key(),
        range_end: random.range_end(),
        limit: random.below(6) - 1,
        revision: if random.chance(50) { random.below(current + 3) - 1 } else { 0 },
        sort_order: random.below(3) as i32,
        sort_target: random.below(5) as i32,
        keys_only: random.chance(15),
        count_only: random.chance(15),
        min_mod_revision: bound(random),
        max_mod_revision: bound(random),
        min_create_revision: bound(random),
        max_create_revision: bound(random),
        ..Default::default()
    }
}

struct Fixture {
    disk: MemoryDisk,
    backend: Arc<Backend>,
    store: Store,
    model: Model,
    random: Random,
}

impl Fixture {
    fn new(seed: u64) -> Fixture {
        let disk = MemoryDisk::default();
        let (backend, store) = open(&disk);
        Fixture { disk, backend, store, model: Model::new(), random: Random(SplitMix64(seed)) }
    }

    /// A transaction of a few puts and deletes.
    fn write(&mut self) {
        let Fixture { store, model, random, .. } = self;
        let mut txn = store.write();
        let main = model.current_revision + 1;
        let mut sub = 0;
        for _ in 0..1 + random.below(3) {
            if random.chance(65) {
                let (key, lease) = (random.key(), random.below(3));
                let value = Bytes::from(format!("v{}", random.below(50)));
                let before = model.state_at(main).get(&key).map_or(0, |kv| kv.lease);
                assert_eq!(txn.put(key.clone(), value.clone(), lease), before);
                model.put(Revision::put(main, sub), key, value, lease);
                sub += 1;
            } else {
                let (key, end) = (random.key(), random.range_end());
                let range = KeyRange::new(&key, &end);
                let alive = model.state_at(main).into_values();
                let victims: Vec<_> = alive.filter(|kv| range.contains(&kv.key)).collect();
                let leased = victims.iter().filter(|kv| kv.lease != 0);
                let leased: Vec<_> = leased.map(|kv| (kv.lease, kv.key.clone())).collect();
                let mut detached: Vec<(i64, Bytes)> = Vec::new();
                let mut detach = |lease, key: &[u8]| detached.push((lease, key.to_vec().into()));
                assert_eq!(txn.delete_range(&range, &mut detach), victims.len());
                assert_eq!(detached, leased);
                for kv in victims {
                    let kv = KeyValue { key: kv.key, mod_revision: main, ..Default::default() };
                    model.changes.push((Revision::tombstone(main, sub), kv));
                    sub += 1;
                }
            }
            let expected = if sub > 0 { main } else { model.current_revision };
            assert_eq!(txn.revision(), expected, "REV-01, TXN-06");
        }
        let committed = txn.commit();
        if sub > 0 {
            model.current_revision = main;
        }
        assert_eq!(committed.revision, model.current_revision, "REV-03");
        let TxnChanges::Events(events) = committed.changes else { panic!("no events") };
        let events: Vec<_> = events.into_iter().map(|event| event.kv.unwrap()).collect();
        let changes = model.changes.iter().filter(|(change, _)| change.main == main);
        assert_eq!(events, changes.map(|(_, kv)| kv.clone()).collect::<Vec<_>>());
    }

    fn compact(&mut self) {
        let revision = self.random.below(self.model.current_revision + 3) - 1;
        assert_eq!(self.store.compact(revision), self.model.compact(revision), "CMP-01");
    }

    fn restart(&mut self) {
        self.backend.flush().unwrap();
        let (backend, store) = open(&self.disk);
        self.backend = backend;
        self.store = store;
    }

    fn check(&mut self) {
        let Fixture { store, model, random, .. } = self;
        assert_eq!(store.current_revision(), model.current_revision, "REV-06");
        assert_eq!(store.compact_revision(), model.compact_revision);
        assert_eq!(store.key_count(), model.state_at(i64::MAX).len() as u64, "MET-01");
        let request = range_request(random, model.current_revision);
        assert_eq!(store.range(&request).unwrap(), model.range(&request), "{request:?}");
        let revision = random.below(model.current_revision + 2);
        let key = random.key();
        if revision >= model.compact_revision {
            let expected = model.state_at(revision).remove(&key);
            assert_eq!(store.value_at(&key, revision).unwrap(), expected);
        }
        let from = random.below(model.current_revision + 2);
        let events = store.events(from, 3).unwrap();
        let removed = store.removed_revision();
        assert!(
            removed == model.compact_revision
                || (removed < model.compact_revision && store.compaction_pending())
        );
        if from < removed {
            assert_eq!(events, Err(Error::Compacted));
        } else {
            let events = events.unwrap();
            assert!(events.len() <= 3);
            let last = events.last().map_or(from, |last| last.revision);
            let mut expected = model.events(from);
            expected.retain(|(main, ..)| *main <= last);
            let flat = events.iter().flat_map(|revision| &revision.events).map(|event| {
                let kv = event.kv.as_ref().unwrap();
                (kv.mod_revision, kv.key.clone(), event.r#type == 1)
            });
            // If a key has several changes at the compact revision itself, only the last must
            // remain.
            let without_superseded = |events: Vec<(i64, Bytes, bool)>| {
                let superseded = |n: usize| {
                    let (main, key, _) = &events[n];
                    let mut later = events[n + 1..].iter();
                    *main == removed && later.any(|(m, k, _)| m == main && k == key)
                };
                let without_superseded = (0..events.len()).filter(|n| !superseded(*n));
                without_superseded.map(|n| events[n].clone()).collect::<Vec<_>>()
            };
            assert_eq!(without_superseded(flat.collect()), without_superseded(expected));
        }
        if random.chance(10) {
            let revision = random.below(model.current_revision + 2);
            let hash = store.hash_kv(revision).unwrap();
            let hashed = if revision == 0 { model.current_revision } else { revision };
            if revision > model.current_revision {
                assert_eq!(hash, Err(Error::FutureRev));
            } else if revision > 0 && revision < model.compact_revision {
                assert_eq!(hash, Err(Error::Compacted));
            } else {
                let expected = HashKv {
                    hash: model.hash(hashed),
                    compact_revision: model.compact_revision,
                    hash_revision: hashed,
                };
                assert_eq!(hash, Ok(expected), "MNT-06");
            }
        }
    }
}

fn open(disk: &MemoryDisk) -> (Arc<Backend>, Store) {
    let options = BackendOptions {
        cache_bytes: 1 << 20,
        write_cache_bytes: 2 << 10,
        large_value_bytes: 16,
        ..BackendOptions::DEFAULT
    };
    let backend = Arc::new(Backend::open(Arc::new(disk.clone()), options).unwrap());
    let (store, _) = Store::open(backend.clone()).unwrap();
    (backend, store)
}

#[test]
fn random_histories_match_the_model() {
    for seed in 1..=40 {
        let mut fixture = Fixture::new(seed);
        for _ in 0..150 {
            match fixture.random.below(100) {
                0..=59 => fixture.write(),
                60..=63 => fixture.compact(),
                64..=75 => {
                    fixture.store.compact_step(COMPACTION_BATCH).unwrap();
                }
                76..=79 => fixture.backend.flush().unwrap(),
                80 => fixture.restart(),
                _ => {}
            }
            fixture.check();
        }
        while fixture.store.compact_step(COMPACTION_BATCH).unwrap() {}
        let stored = fixture.backend.all_entries(Bucket::Key).unwrap();
        let stored: Vec<_> = stored.iter().map(|(key, _)| key.clone()).collect();
        let kept = fixture.model.retained_changes();
        let kept: Vec<Bytes> = kept.iter().map(|(change, _)| change.stored_key().into()).collect();
        assert_eq!(stored, kept, "CMP-03, seed {seed}");
    }
}

fn write(store: &Store, puts: &[(&'static str, &'static str)]) -> i64 {
    let mut txn = store.write();
    for (key, value) in puts {
        txn.put(Bytes::from_static(key.as_bytes()), Bytes::from_static(value.as_bytes()), 0);
    }
    txn.commit().revision
}

fn delete(store: &Store, key: &str) -> i64 {
    let mut txn = store.write();
    txn.delete_range(&KeyRange::Key(key.as_bytes()), &mut |_, _| {});
    txn.commit().revision
}

#[test]
fn rev_01_a_fresh_store_is_at_revision_one() {
    let (_, store) = open(&MemoryDisk::default());
    assert_eq!((store.current_revision(), store.compact_revision()), (1, -1));
    assert_eq!(write(&store, &[("a", "1"), ("b", "1")]), 2);
    assert_eq!(write(&store, &[("a", "1")]), 3, "REV-04");
    assert_eq!(delete(&store, "c"), 3, "REV-03");
}

#[test]
fn rev_06_the_revision_survives_the_compaction_of_the_newest_tombstones() {
    let disk = MemoryDisk::default();
    let (backend, store) = open(&disk);
    write(&store, &[("a", "1")]);
    assert_eq!(delete(&store, "a"), 3);
    write(&store, &[("b", "1")]);
    assert_eq!(delete(&store, "b"), 5);
    store.compact(5).unwrap();
    assert!(store.compaction_pending());
    while store.compact_step(COMPACTION_BATCH).unwrap() {}
    backend.flush().unwrap();
    drop((backend, store));
    let (backend, store) = open(&disk);
    assert_eq!((store.current_revision(), store.compact_revision()), (5, 5));
    assert!(!store.compaction_pending());
    let left = backend.all_entries(Bucket::Key).unwrap();
    assert_eq!(left.len(), 1, "the tombstone at the compact revision stays");
    assert_eq!(write(&store, &[("c", "1")]), 6);
}

#[test]
fn cmp_02_a_compaction_is_resumed_after_a_restart() {
    let disk = MemoryDisk::default();
    let (backend, store) = open(&disk);
    for _ in 0..5 {
        write(&store, &[("a", "1"), ("b", "1")]);
    }
    store.compact(6).unwrap();
    backend.flush().unwrap();
    drop((backend, store));
    let (backend, store) = open(&disk);
    assert!(store.compaction_pending());
    let hash = store.hash_kv(0).unwrap().unwrap();
    let old = RangeRequest { key: "a".into(), revision: 5, ..Default::default() };
    assert_eq!(store.range(&old).unwrap(), Err(Error::Compacted));
    while store.compact_step(COMPACTION_BATCH).unwrap() {}
    assert_eq!(backend.all_entries(Bucket::Key).unwrap().len(), 2);
    assert_eq!(store.hash_kv(0).unwrap().unwrap(), hash, "the same however far removal has come");
}

#[test]
fn cmp_02_crash_during_compaction_preserves_keys_and_hash() {
    let visible = |store: &Store| {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        (store.range(&all).unwrap().unwrap().kvs, store.hash_kv(0).unwrap().unwrap())
    };
    for steps in 0.. {
        let disk = MemoryDisk::default();
        let (backend, store) = open(&disk);
        // Write the keys in descending order, so that key order is the reverse of revision order.
        for key in ["c", "b", "a"] {
            for value in ["1", "2"] {
                write(&store, &[(key, value), ("kept", "1")]);
            }
            delete(&store, key);
        }
        let revision = write(&store, &[("b", "3")]);
        store.compact(revision).unwrap();
        let expected = visible(&store);
        let is_interrupted = (0..steps).all(|_| store.compact_step(1).unwrap());
        assert_eq!(visible(&store), expected, "after {steps} steps");
        backend.flush().unwrap();
        drop((backend, store));
        let (backend, store) = open(&disk);
        assert_eq!(visible(&store), expected, "restarted after {steps} steps");
        while store.compact_step(1).unwrap() {}
        assert_eq!(visible(&store), expected, "resumed after {steps} steps");
        assert_eq!(backend.all_entries(Bucket::Key).unwrap().len(), 2);
        if !is_interrupted {
            return assert_eq!(steps, 14, "each of the 14 removed changes has its own step");
        }
    }
}

#[test]
fn cmp_02_frequent_compactions_do_not_starve_removal() {
    let (backend, store) = open(&MemoryDisk::default());
    // Write enough changes that hashing takes several steps.
    for _ in 0..5_000 {
        write(&store, &[("a", "1")]);
    }
    store.compact(4_900).unwrap();
    for revision in 4_901..5_000 {
        store.compact_step(COMPACTION_BATCH).unwrap();
        store.compact(revision).unwrap();
    }
    assert!(!store.is_removal_pending(4_900));
    assert!(store.is_removal_pending(store.compact_revision()));
    assert!(backend.all_entries(Bucket::Key).unwrap().len() <= 102);
    while store.compact_step(COMPACTION_BATCH).unwrap() {}
    assert!(!store.is_removal_pending(store.compact_revision()));
    assert_eq!(backend.all_entries(Bucket::Key).unwrap().len(), 3);
}

#[test]
fn cmp_03_a_watcher_from_the_compact_revision_still_sees_the_delete() {
    let (_, store) = open(&MemoryDisk::default());
    write(&store, &[("a", "1")]);
    delete(&store, "a");
    store.compact(3).unwrap();
    while store.compact_step(COMPACTION_BATCH).unwrap() {}
    let events = store.events(3, 10).unwrap().unwrap();
    assert_eq!((events.len(), events[0].revision, events[0].events[0].r#type), (1, 3, 1));
    assert_eq!(store.events(2, 10).unwrap(), Err(Error::Compacted));
}

#[test]
fn lease_attachments_are_restored_at_startup() {
    let disk = MemoryDisk::default();
    let (backend, store) = open(&disk);
    let mut txn = store.write();
    for (key, lease) in [("a", 7), ("b", 0), ("c", 8), ("d", 7), ("a", 9)] {
        txn.put(Bytes::from_static(key.as_bytes()), Bytes::new(), lease);
    }
    txn.delete_range(&KeyRange::Key(b"d"), &mut |_, _| {});
    txn.commit();
    backend.flush().unwrap();
    drop((backend, store));
    let backend = Backend::open(Arc::new(disk), BackendOptions::default()).unwrap();
    let (_, attachments) = Store::open(Arc::new(backend)).unwrap();
    assert_eq!(attachments, [(9, Bytes::from("a")), (8, Bytes::from("c"))]);
}

#[test]
fn a_transaction_is_invisible_before_it_commits() {
    let (_, store) = open(&MemoryDisk::default());
    write(&store, &[("a", "1")]);
    let all = RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
    let mut txn = store.write();
    txn.put("a".into(), "2".into(), 0);
    txn.put("b".into(), "2".into(), 0);
    let seen = store.range(&all).unwrap().unwrap();
    assert_eq!((seen.count, seen.kvs[0].value.as_ref()), (1, &b"1"[..]));
    assert_eq!(store.events(2, 10).unwrap().unwrap().len(), 1);
    let inside = txn.view().range(&all).unwrap().unwrap();
    assert_eq!((inside.count, inside.header.unwrap().revision), (2, 3));
    txn.commit();
    assert_eq!(store.range(&all).unwrap().unwrap(), inside);
}

#[test]
fn an_abandoned_transaction_is_never_stored() {
    let (backend, store) = open(&MemoryDisk::default());
    let mut txn = store.write();
    txn.put("a".into(), "1".into(), 0);
    drop(txn);
    assert!(backend.flush().is_err());
}

#[test]
fn a_corrupt_value_is_fatal() {
    let (backend, store) = open(&MemoryDisk::default());
    write(&store, &[("a", "1")]);
    let key = Revision::put(2, 0).stored_key();
    backend.put(Bucket::Key, key.into(), Bytes::from_static(b"\x0a\x7f"));
    let request = RangeRequest { key: "a".into(), ..Default::default() };
    assert!(store.range(&request).is_err());
    backend.delete(Bucket::Key, key.into());
    assert!(store.range(&request).is_err(), "and so is a missing one");
}

#[test]
fn kv_09_ranges_and_deletes_span_several_index_slices() {
    let (_, store) = open(&MemoryDisk::default());
    let mut txn = store.write();
    for n in 0..2_500 {
        txn.put(Bytes::from(format!("k{n:05}")), Bytes::from(format!("{n}")), 0);
    }
    txn.commit();
    let mut request = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let all = store.range(&request).unwrap().unwrap();
    assert_eq!((all.count, all.kvs.len(), all.more), (2_500, 2_500, false));
    request.limit = 1_700;
    let some = store.range(&request).unwrap().unwrap();
    assert_eq!((some.count, some.kvs.len(), some.more), (2_500, 1_700, true));
    assert_eq!(some.kvs[..], all.kvs[..1_700]);
    let mut txn = store.write();
    assert_eq!(txn.delete_range(&KeyRange::From(b"k00100"), &mut |_, _| {}), 2_400);
    let TxnChanges::Events(events) = txn.commit().changes else { panic!("no events") };
    assert_eq!(events.len(), 2_400);
    assert_eq!(store.events(3, 10).unwrap().unwrap(), [RevisionEvents::inline(3, events)]);
    assert_eq!(store.range(&request).unwrap().unwrap().count, 100);
}

#[test]
fn a_store_reloads_the_content_of_a_snapshot() {
    let (source, store) = open(&MemoryDisk::default());
    write(&store, &[("a", "1")]);
    write(&store, &[("b", "2")]);
    store.compact(2).unwrap();
    let disk = MemoryDisk::default();
    let (backend, other) = open(&disk);
    write(&other, &[("old", "1")]);
    let mut restorer = backend.restorer().unwrap();
    for chunk in source.view().unwrap().chunks() {
        restorer.write_chunk(&chunk.unwrap()).unwrap();
    }
    restorer.finish().unwrap();
    let restored = backend.open_restored().unwrap();
    let loaded = LoadedKeySpace::load(&restored.view()).unwrap();
    other.replace(loaded, || restored.install()).remove().unwrap();
    assert_eq!((other.current_revision(), other.compact_revision()), (3, 2));
    assert_eq!(other.hash_kv(0).unwrap(), store.hash_kv(0).unwrap());
    assert_eq!(other.hash().unwrap(), store.hash().unwrap());
}

#[test]
fn watch_14_snapshot_install_is_atomic_for_readers() {
    let (backend, store) = open(&MemoryDisk::default());
    write(&store, &[("a", "1")]);
    // The leader has the same history plus more revisions, and has compacted the oldest ones.
    let (source, leader) = open(&MemoryDisk::default());
    write(&leader, &[("a", "1")]);
    write(&leader, &[("a", "2")]);
    leader.compact(3).unwrap();
    while leader.compact_step(COMPACTION_BATCH).unwrap() {}
    let mut restorer = backend.restorer().unwrap();
    for chunk in source.view().unwrap().chunks() {
        restorer.write_chunk(&chunk.unwrap()).unwrap();
    }
    restorer.finish().unwrap();
    // Simulate a reader that has read the index but not yet the values.
    let found = store.view().slice(&KeyRange::Key(b"a"), None, 1, false).unwrap().visible;
    let restored = backend.open_restored().unwrap();
    let loaded = LoadedKeySpace::load(&restored.view()).unwrap();
    // Reads return the old state until the swap.
    assert_eq!(store.values(&found, 2).unwrap().unwrap()[0].value, "1");
    assert_eq!(store.events(2, 10).unwrap().unwrap().len(), 1);
    let replaced = store.replace(loaded, || {
        let replaced = restored.install();
        assert_eq!(store.values(&found, 2).unwrap(), Err(Error::Compacted));
        assert_eq!(store.events(2, 10).unwrap(), Err(Error::Compacted));
        replaced
    });
    replaced.remove().unwrap();
    assert_eq!(store.values(&found, 2).unwrap(), Err(Error::Compacted));
    let request = RangeRequest { key: "a".into(), ..Default::default() };
    assert_eq!(store.range(&request).unwrap().unwrap().kvs[0].value, "2");
}

#[test]
fn mnt_06_incremental_hash_covers_a_single_revision() {
    let (_, store) = open(&MemoryDisk::default());
    for n in 0..6_000 {
        let mut txn = store.write();
        txn.put(format!("k{:04}", n % 4_000).into(), Bytes::from_static(b"v"), 0);
        txn.commit();
    }
    let finish = |mut steps: HashKvSteps| loop {
        if let Some(hash) = steps.step(&store).unwrap() {
            break hash;
        }
    };
    let started = || {
        let mut steps = HashKvSteps::new(0);
        assert_eq!(steps.step(&store).unwrap(), None, "it takes more than one");
        steps
    };
    let (expected, steps) = (store.hash_kv(0).unwrap(), started());
    write(&store, &[("k0001", "later")]);
    assert_eq!(finish(steps), expected, "what is written meanwhile is not in it");
    // A hash keeps the compact revision at which it began, whatever is removed between its steps.
    let (before, earlier) = (store.hash_kv(0).unwrap(), started());
    store.compact(5_000).unwrap();
    let (after, mut later) = (store.hash_kv(0).unwrap(), started());
    while store.removed_revision() < 5_000 {
        store.compact_step(100).unwrap();
    }
    later.step(&store).unwrap();
    store.compact(6_002).unwrap();
    while store.compact_step(COMPACTION_BATCH).unwrap() {}
    assert_eq!([earlier, later].map(finish), [before, after]);
}

#[test]
fn cmp_02_the_steps_of_a_compaction_do_not_depend_on_unchanged_keys() {
    let steps = [1_000, 30_000].map(|keys| {
        let (_, store) = open(&MemoryDisk::default());
        let mut txn = store.write();
        (0..keys).for_each(|n| _ = txn.put(format!("k{n}").into(), Bytes::new(), 0));
        txn.commit();
        let compact = |_| {
            store.compact(write(&store, &[("hot", "v")])).unwrap();
            (0..).take_while(|_| store.compact_step(COMPACTION_BATCH).unwrap()).count()
        };
        [0, 1, 2].map(compact)[2]
    });
    assert_eq!(steps, [0, 0]);
}

#[test]
fn readers_and_compaction_run_concurrently_with_the_writer() {
    let (backend, store) = open(&MemoryDisk::default());
    let (store, rounds) = (Arc::new(store), 300);
    #[allow(clippy::disallowed_methods)]
    let readers: Vec<_> = (0..2)
        .map(|_| {
            let store = store.clone();
            std::thread::spawn(move || {
                let all =
                    RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
                while store.current_revision() <= rounds {
                    let response = store.range(&all).unwrap().unwrap();
                    // Each revision puts both keys, so a reader must see both changes or none.
                    let revisions: Vec<_> = response.kvs.iter().map(|kv| kv.mod_revision).collect();
                    let revision = response.header.unwrap().revision;
                    assert!(revision == 1 || revisions == [revision; 2], "{revisions:?}");
                    store.hash_kv(0).unwrap().unwrap();
                }
            })
        })
        .collect();
    for round in 0..rounds {
        write(&store, &[("a", "1"), ("b", "2")]);
        if round % 10 == 0 {
            store.compact(store.current_revision()).unwrap();
        }
        store.compact_step(COMPACTION_BATCH).unwrap();
        if round % 25 == 0 {
            backend.flush().unwrap();
        }
    }
    for reader in readers {
        reader.join().unwrap();
    }
}

#[test]
fn watch_03_the_index_finds_the_same_events_as_the_history() {
    let mut random = SplitMix64(3);
    let backend = Backend::open(Arc::new(MemoryDisk::default()), BackendOptions::default());
    let (store, _) = Store::open(Arc::new(backend.unwrap())).unwrap();
    let key = |random: &mut SplitMix64| Bytes::from(format!("{:05}", random.next_below(40_000)));
    for _ in 0..2_000 {
        let mut txn = store.write();
        // Write more keys than one branch of the index holds.
        (0..30).for_each(|_| _ = txn.put(key(&mut random), Bytes::from_static(b"v"), 0));
        txn.delete_range(&KeyRange::Key(&key(&mut random)), &mut |_, _| {});
        txn.commit();
    }
    store.compact(500).unwrap();
    while store.compact_step(1_000).unwrap() {}
    let mut history = Vec::new();
    while history.len() < 1_502 {
        history.extend(store.events(500 + history.len() as i64, usize::MAX).unwrap().unwrap());
    }
    for _ in 0..60 {
        let (from, single) = (key(&mut random), key(&mut random));
        let end = [&from[..3], b"~"].concat();
        let between = KeyRange::Between(&from[..], &end[..]);
        let ranges = [between, KeyRange::Key(&single[..]), between];
        let (first, until) =
            (500 + random.next_below(1_400) as i64, 1_900 + random.next_below(100) as i64);
        let (mut found, mut next) = (Vec::new(), first);
        while next < until {
            let read = store.events_in(&ranges, next..until, 7, 100).unwrap().unwrap();
            // The index lookup may return `None` for the last few revisions, if most of them have a
            // matching event.
            let Some((revisions, covered)) = read else { break };
            found.extend(revisions.into_iter().flat_map(|revision| revision.events));
            next = covered;
        }
        assert!(next >= until - 14, "the index is used up to {next}");
        let covered = history.iter().filter(|entry| (first..next).contains(&entry.revision));
        let is_watched = |event: &&crate::api::mvccpb::Event| {
            ranges.iter().any(|range| range.contains(&event.kv.as_ref().unwrap().key))
        };
        assert!(found.iter().eq(covered.flat_map(|entry| &entry.events).filter(is_watched)));
    }
    let all = [KeyRange::From(&b"0"[..])];
    assert_eq!(store.events_in(&all, 1_990..2_000, 7, 100).unwrap(), Ok(None));
    let compacted = store.events_in(&[KeyRange::Key(b"x")], 499..2_000, 7, 100).unwrap();
    assert_eq!(compacted, Err(Error::Compacted));
}
