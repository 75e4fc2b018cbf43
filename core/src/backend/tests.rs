//! Tests the backend against a map as a model, across flushes, restarts, corruption and crashes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::contents::PAGE_BYTES;
use super::*;
use crate::error::Fatal;
use crate::platform::{Disk, Fault, FaultyDisk, MemoryDisk, SplitMix64};

/// Options with limits small enough for short tests to reach them.
const OPTIONS: BackendOptions = BackendOptions {
    cache_bytes: 1 << 20,
    write_cache_bytes: 4 << 10,
    large_value_bytes: 100,
    ..BackendOptions::DEFAULT
};

fn open(disk: &MemoryDisk) -> Backend {
    Backend::open(Arc::new(disk.clone()), OPTIONS).unwrap()
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(backend: &Backend, key: &str, value: &str) {
    backend.put(Bucket::Meta, bytes(key), bytes(value));
}

fn get(backend: &Backend, key: &str) -> Option<String> {
    get_in(backend, Bucket::Meta, key)
}

fn get_in(backend: &Backend, bucket: Bucket, key: &str) -> Option<String> {
    let value = backend.get(bucket, key.as_bytes()).unwrap();
    value.map(|value| String::from_utf8(value.to_vec()).unwrap())
}

#[test]
fn writes_can_be_read_before_and_after_the_flush() {
    let disk = MemoryDisk::default();
    let backend = open(&disk);
    put(&backend, "a", "1");
    assert_eq!(get(&backend, "a").as_deref(), Some("1"));
    backend.flush().unwrap();
    assert_eq!((get(&backend, "a").as_deref(), backend.pending_bytes()), (Some("1"), 0));
    backend.delete(Bucket::Meta, bytes("a"));
    assert_eq!(get(&backend, "a"), None);
    put(&backend, "b", "2");
    drop(backend);
    // Writes without a flush are lost, as after a crash.
    let backend = open(&disk);
    assert_eq!((get(&backend, "a").as_deref(), get(&backend, "b")), (Some("1"), None));
}

#[test]
fn random_writes_and_flushes_match_a_map() {
    for seed in 1..=12 {
        // Keys and other entries use different caches.
        let bucket = [Bucket::Key, Bucket::Meta][seed as usize % 2];
        let mut random = SplitMix64(seed);
        let disk = MemoryDisk::default();
        let mut backend = open(&disk);
        let mut model = BTreeMap::new();
        for step in 0..400 {
            let key = format!("k{:02}", random.next_below(40));
            match random.next_below(20) {
                0 | 1 => backend.flush().unwrap(),
                2 => {
                    backend.flush().unwrap();
                    drop(backend);
                    backend = open(&disk);
                }
                3 => backend.defragment().unwrap(),
                4..=9 => {
                    backend.delete(bucket, bytes(&key));
                    model.remove(&key);
                }
                _ => {
                    let value = format!("{step}{}", "x".repeat(random.next_below(200) as usize));
                    backend.put(bucket, bytes(&key), bytes(&value));
                    model.insert(key.clone(), value);
                }
            }
            let (found, expected) = (get_in(&backend, bucket, &key), model.get(&key).cloned());
            assert_eq!(found, expected, "seed {seed} step {step}");
            let from = format!("k{:02}", random.next_below(40));
            let limit = random.next_below(12) as usize;
            let expected = model.range(from.clone()..);
            let expected = expected.map(|(key, value)| (bytes(key), bytes(value)));
            let expected: Vec<_> = expected.take(limit).collect();
            let page = backend.scan(bucket, from.as_bytes(), limit, usize::MAX).unwrap();
            assert_eq!(page, expected, "seed {seed} step {step}");
            // A byte limit may end a scan early; the next scan continues from there.
            let max_bytes = random.next_below(400) as usize;
            let mut pieces = Vec::new();
            let mut next = bytes(&from);
            while pieces.len() < limit {
                let piece = backend.scan(bucket, &next, limit - pieces.len(), max_bytes).unwrap();
                let Some((last, _)) = piece.last() else { break };
                next = [last, &[0][..]].concat().into();
                pieces.extend(piece);
            }
            assert_eq!(pieces, expected, "seed {seed} step {step}, {max_bytes} bytes");
        }
    }
}

#[test]
fn a_page_of_large_entries_is_bounded_in_bytes() {
    const VALUE_BYTES: usize = 100 << 10;
    let backend = open(&MemoryDisk::default());
    for n in 0..40 {
        backend.put(Bucket::Key, bytes(&format!("k{n:02}")), Bytes::from(vec![0; VALUE_BYTES]));
        // Some of the entries are on disk, others only in memory.
        if n == 29 {
            backend.flush().unwrap();
        }
    }
    let mut pages = Pager::new(Bucket::Key, Bytes::new());
    let (mut keys, mut longest) = (0, 0);
    loop {
        let page = pages.next(&backend).unwrap();
        if page.is_empty() {
            break;
        }
        keys += page.len();
        // Count only entries read from disk: buffered ones need no additional memory.
        let stored = page.iter().filter(|(key, _)| key < "k30").count();
        longest = longest.max(stored * VALUE_BYTES);
    }
    assert_eq!(keys, 40);
    assert!((VALUE_BYTES..PAGE_BYTES + VALUE_BYTES).contains(&longest), "{longest}");
}

#[test]
fn a_flush_waits_for_the_batch_to_end() {
    let backend = Arc::new(open(&MemoryDisk::default()));
    let batch = backend.batch();
    put(&backend, "a", "1");
    let flusher = {
        let backend = backend.clone();
        #[allow(clippy::disallowed_methods)]
        std::thread::spawn(move || backend.flush())
    };
    put(&backend, "b", "2");
    assert!(backend.pending_bytes() > 0);
    batch.end();
    flusher.join().unwrap().unwrap();
    let view = backend.view().unwrap();
    assert!(view.get(Bucket::Meta, b"a").unwrap().is_some());
    assert!(view.get(Bucket::Meta, b"b").unwrap().is_some());
}

#[test]
fn an_interrupted_batch_never_becomes_durable() {
    let disk = MemoryDisk::default();
    let backend = Arc::new(open(&disk));
    put(&backend, "a", "whole");
    backend.flush().unwrap();
    let batch = backend.batch();
    let flusher = {
        let backend = backend.clone();
        #[allow(clippy::disallowed_methods)]
        std::thread::spawn(move || backend.flush())
    };
    put(&backend, "a", "half");
    drop(batch);
    assert!(flusher.join().unwrap().is_err());
    assert!(backend.flush().is_err() && backend.view().is_err());
    drop(backend);
    assert_eq!(get(&open(&disk), "a").as_deref(), Some("whole"));
}

#[test]
fn view_is_isolated_from_later_writes() {
    let backend = open(&MemoryDisk::default());
    put(&backend, "a", "1");
    let view = backend.view().unwrap();
    put(&backend, "a", "2");
    backend.flush().unwrap();
    assert_eq!(view.get(Bucket::Meta, b"a").unwrap(), Some(bytes("1")));
    assert_eq!(get(&backend, "a").as_deref(), Some("2"));
}

fn filled_backend(disk: &MemoryDisk) -> Backend {
    let backend = open(disk);
    for n in 0..3_000 {
        put(&backend, &format!("key{n:05}"), &"v".repeat(1_000));
    }
    backend.put(Bucket::Key, bytes("long"), Bytes::from(vec![7; 3 << 20]));
    backend
}

/// The files of database `number`, which has large values.
fn database_file_names(number: u64) -> [String; 3] {
    [
        files::database_name(number),
        files::database_name(number) + ".complete",
        files::values_name(number),
    ]
}

fn replace_with_restored(backend: &Backend) -> Result<(), Fatal> {
    backend.open_restored()?.install().remove()
}

fn all_entries(backend: &Backend) -> Vec<(Bytes, Bytes)> {
    try_all_entries(backend).unwrap()
}

fn try_all_entries(backend: &Backend) -> Result<Vec<(Bytes, Bytes)>, Fatal> {
    let all = Bucket::ALL.map(|bucket| backend.all_entries(bucket));
    let all: Result<Vec<_>, _> = all.into_iter().collect();
    Ok(all?.concat())
}

#[test]
fn a_snapshot_stream_restores_the_same_state_however_it_is_split() {
    let source = filled_backend(&MemoryDisk::default());
    let stream: Vec<Bytes> = source.view().unwrap().chunks().map(Result::unwrap).collect();
    assert!(stream.len() > 4);
    let stream = stream.concat();
    for cut in [1_000, 1 << 20, stream.len()] {
        let disk = MemoryDisk::default();
        let backend = open(&disk);
        put(&backend, "old", "gone");
        let mut restorer = backend.restorer().unwrap();
        for piece in stream.chunks(cut) {
            restorer.write_chunk(piece).unwrap();
        }
        restorer.finish().unwrap();
        replace_with_restored(&backend).unwrap();
        assert_eq!(all_entries(&backend), all_entries(&source));
        put(&backend, "new", "1");
        backend.flush().unwrap();
        drop(backend);
        assert_eq!(get(&open(&disk), "new").as_deref(), Some("1"));
        assert_eq!(disk.list().unwrap().len(), 3, "one database, its mark and its values");
    }
}

#[test]
fn a_corrupt_or_truncated_stream_is_rejected_and_leaves_no_files() {
    let source = filled_backend(&MemoryDisk::default());
    let stream: Vec<Bytes> = source.view().unwrap().chunks().map(Result::unwrap).collect();
    let stream = stream.concat();
    let disk = MemoryDisk::default();
    let backend = open(&disk);
    put(&backend, "a", "1");
    for at in [0, 5, 100, stream.len() / 2, stream.len() - 1] {
        let mut corrupted = stream.clone();
        corrupted[at] ^= 0x10;
        let mut restorer = backend.restorer().unwrap();
        let written = restorer.write_chunk(&corrupted);
        assert!(written.is_err() || restorer.finish().is_err(), "byte {at}");
    }
    let mut restorer = backend.restorer().unwrap();
    restorer.write_chunk(&stream[..stream.len() - 16]).unwrap();
    assert!(restorer.finish().is_err());
    assert!(replace_with_restored(&backend).is_err());
    assert_eq!(get(&backend, "a").as_deref(), Some("1"));
    assert_eq!(disk.list().unwrap().len(), 2);
}

#[test]
fn an_in_flight_snapshot_survives_the_installation_of_another() {
    let (earlier, later) =
        (filled_backend(&MemoryDisk::default()), filled_backend(&MemoryDisk::default()));
    put(&later, "later", "1");
    let stream = |source: &Backend| -> Vec<Bytes> {
        source.view().unwrap().chunks().map(Result::unwrap).collect()
    };
    let disk = MemoryDisk::default();
    let backend = open(&disk);
    // The leader abandoned the first transfer, which completed here, and started a second one.
    let mut first = backend.restorer().unwrap();
    stream(&earlier).iter().for_each(|chunk| first.write_chunk(chunk).unwrap());
    let mut second = backend.restorer().unwrap();
    let chunks = stream(&later);
    let (begin, rest) = chunks.split_at(1);
    begin.iter().for_each(|chunk| second.write_chunk(chunk).unwrap());
    first.finish().unwrap();
    replace_with_restored(&backend).unwrap();
    assert!(all_entries(&backend) == all_entries(&earlier));
    rest.iter().for_each(|chunk| second.write_chunk(chunk).unwrap());
    second.finish().unwrap();
    replace_with_restored(&backend).unwrap();
    assert!(all_entries(&backend) == all_entries(&later));
    assert_eq!(disk.list().unwrap().len(), 3, "one database, its mark and its values");
    drop(backend);
    assert!(all_entries(&open(&disk)) == all_entries(&later));
}

#[test]
fn defragmentation_is_skipped_only_while_a_snapshot_is_received() {
    let disk = MemoryDisk::default();
    let backend = filled_backend(&disk);
    let receiving = backend.restorer().unwrap();
    backend.defragment().unwrap();
    assert!(disk.list().unwrap().contains(&"db-0000000000000001".to_owned()), "it waits");
    drop(receiving);
    backend.defragment().unwrap();
    assert_eq!(disk.list().unwrap(), database_file_names(2));
}

#[test]
fn mnt_05_flushes_continue_during_defragmentation() {
    for seed in 0..3 {
        let disk = MemoryDisk::default();
        let backend = filled_backend(&disk);
        let value = |n: u64| Bytes::from(vec![n as u8; 3_000]);
        (0..4_000_u64).for_each(|n| {
            backend.put(Bucket::Key, Bytes::copy_from_slice(&n.to_be_bytes()), value(n));
        });
        backend.flush().unwrap();
        let mut random = SplitMix64(seed);
        let (mut steps, mut newest) = (0, 4_000_u64);
        while backend.defragment_step().unwrap() {
            steps += 1;
            for _ in 0..20 {
                // Mimic the MVCC store: append new revisions, and delete anywhere.
                newest += 1;
                backend.put(Bucket::Key, Bytes::copy_from_slice(&newest.to_be_bytes()), value(9));
                let old = random.next_below(newest).to_be_bytes();
                backend.delete(Bucket::Key, Bytes::copy_from_slice(&old));
                let key = bytes(&format!("key{:05}", random.next_below(3_100)));
                match random.chance(50) {
                    true => backend.put(Bucket::Meta, key, bytes("changed")),
                    false => backend.delete(Bucket::Meta, key),
                }
            }
            if random.chance(70) {
                backend.flush().unwrap();
                assert_eq!(backend.pending_bytes(), 0, "it does not wait for the end");
            }
        }
        assert!(steps > 2, "{steps} steps");
        let state = all_entries(&backend);
        backend.flush().unwrap();
        assert!(all_entries(&backend) == state);
        drop(backend);
        assert!(all_entries(&open(&disk)) == state, "seed {seed}");
        assert_eq!(disk.list().unwrap(), database_file_names(2));
    }
}

#[test]
fn mnt_05_a_snapshot_cancels_a_defragmentation() {
    let source = filled_backend(&MemoryDisk::default());
    let disk = MemoryDisk::default();
    let backend = filled_backend(&disk);
    assert!(backend.defragment_step().unwrap());
    let mut restorer = backend.restorer().unwrap();
    for chunk in source.view().unwrap().chunks() {
        restorer.write_chunk(&chunk.unwrap()).unwrap();
    }
    restorer.finish().unwrap();
    replace_with_restored(&backend).unwrap();
    assert_eq!(disk.list().unwrap(), database_file_names(3));
    backend.defragment().unwrap();
    assert!(all_entries(&backend) == all_entries(&source));
    assert_eq!(disk.list().unwrap(), database_file_names(4));
}

/// A flushed backend with `count` values of 100 kB.
fn backend_with_large_values(disk: &FaultyDisk, count: usize) -> Backend {
    let backend = Backend::open(Arc::new(disk.clone()), OPTIONS).unwrap();
    (0..count).for_each(|n| put(&backend, &format!("key{n:03}"), &"v".repeat(100_000)));
    backend.flush().unwrap();
    backend
}

/// Asserts that the aborted defragmentation left no copy behind, and that later writes are durable.
fn assert_usable_after_abort(disk: &FaultyDisk, backend: &Backend, error: &DefragmentError) {
    assert!(matches!(error, DefragmentError::Aborted(_)), "{error}");
    assert!(disk.list().unwrap().iter().all(|name| database_file_names(1).contains(name)));
    put(backend, "later", "1");
    backend.flush().unwrap();
    let state = all_entries(backend);
    assert!(all_entries(&Backend::open(Arc::new(disk.crash(1)), OPTIONS).unwrap()) == state);
}

#[test]
fn mnt_05_backend_survives_any_write_failure_in_the_defrag_copy() {
    for fault in [Fault::DiskFull, Fault::SyncError] {
        let mut failures = 0;
        for skip in 0..80 {
            let disk = FaultyDisk::default();
            let backend = backend_with_large_values(&disk, 1);
            disk.inject(fault, skip);
            let Err(error) = backend.defragment() else { break };
            assert_usable_after_abort(&disk, &backend, &error);
            failures += 1;
        }
        assert!((5..80).contains(&failures), "{fault:?}: {failures}");
    }
}

#[test]
fn mnt_05_defrag_copy_reserves_disk_space_for_other_writes() {
    let disk = FaultyDisk::default();
    disk.set_capacity(Some(4 << 20));
    let reserving =
        |min_bytes| reserve::ReservingDisk::new(Arc::new(disk.clone()), "db", min_bytes);
    assert!(reserving(7 << 19).is_err(), "a copy that cannot fit is not begun");
    let file = reserving(0).unwrap().open("copy", true).unwrap();
    let error = (0..2_000).find_map(|page| file.write_at(page * 4096, &[1; 4096]).err()).unwrap();
    assert!(error.to_string().starts_with("no space left on device"), "{error}");
    assert!((700_000..1_100_000).contains(&disk.free_bytes("copy").unwrap()));
}

#[test]
fn mnt_05_flush_succeeds_if_mirroring_to_the_defrag_copy_fails() {
    let disk = FaultyDisk::default();
    disk.set_capacity(Some(1 << 30));
    let backend = backend_with_large_values(&disk, 50);
    assert!(backend.defragment_step().unwrap());
    // Simulate another program filling the disk, so that the free space drops below the reserve.
    disk.set_capacity(Some(64 << 20));
    backend.put(Bucket::Key, bytes("long"), vec![7; 13 << 20].into());
    backend.flush().unwrap();
    assert_eq!(disk.list().unwrap(), database_file_names(1), "the copy's space is free at once");
    assert_usable_after_abort(&disk, &backend, &backend.defragment_step().unwrap_err());
}

#[test]
fn an_orphaned_marker_does_not_hide_the_existing_database() {
    let disk = MemoryDisk::default();
    let backend = open(&disk);
    put(&backend, "a", "1");
    backend.flush().unwrap();
    drop(backend);
    disk.open("db-0000000000000003.complete", true).unwrap();
    assert_eq!(get(&open(&disk), "a").as_deref(), Some("1"));
    assert_eq!(disk.list().unwrap(), ["db-0000000000000001", "db-0000000000000001.complete"]);
}

#[test]
fn an_incomplete_file_is_removed_at_start_and_the_old_one_kept() {
    let disk = MemoryDisk::default();
    let backend = open(&disk);
    put(&backend, "a", "1");
    backend.flush().unwrap();
    drop(backend);
    // Simulate a crash during a restore.
    disk.open("db-0000000000000002", true).unwrap().write_at(0, b"half a database").unwrap();
    let backend = open(&disk);
    assert_eq!(get(&backend, "a").as_deref(), Some("1"));
    assert_eq!(disk.list().unwrap(), ["db-0000000000000001", "db-0000000000000001.complete"]);
    // Simulate a crash while the first file was being created.
    let disk = MemoryDisk::default();
    disk.open("db-0000000000000001", true).unwrap().write_at(0, b"half a database").unwrap();
    assert_eq!(get(&open(&disk), "a"), None);
}

#[test]
fn missing_or_empty_database_marked_complete_is_fatal() {
    let disk = MemoryDisk::default();
    drop(open(&disk));
    disk.open("db-0000000000000001", false).unwrap().set_len(0).unwrap();
    assert!(Backend::open(Arc::new(disk.clone()), OPTIONS).is_err());
    disk.remove("db-0000000000000001").unwrap();
    assert!(Backend::open(Arc::new(disk), OPTIONS).is_err());
}

#[test]
fn mnt_02_an_empty_backend_is_no_larger_than_etcds() {
    let backend = open(&MemoryDisk::default());
    put(&backend, "a", "1");
    backend.flush().unwrap();
    assert!(backend.size() <= 28_672, "{}", backend.size());
}

/// A backend with `count` revisions of a kilobyte each, the first half of which have been deleted.
fn half_empty_backend(disk: &MemoryDisk, count: u64) -> Backend {
    let backend = open(disk);
    let key = |n: u64| Bytes::copy_from_slice(&n.to_be_bytes());
    for n in 0..count {
        backend.put(Bucket::Key, key(n), vec![7; 1_000].into());
    }
    backend.flush().unwrap();
    backend.delete_all(Bucket::Key, (0..count / 2).map(key).collect());
    backend.flush().unwrap();
    backend
}

#[test]
fn mnt_04_sizes_survive_a_restart_and_shrink_on_defragmentation() {
    let disk = MemoryDisk::default();
    let backend = half_empty_backend(&disk, 3_000);
    let sizes = (backend.size(), backend.size_in_use());
    assert!((4_096_000..4_300_000).contains(&sizes.0), "{sizes:?}");
    assert!((2_048_000..2_150_000).contains(&sizes.1), "{sizes:?}");
    drop(backend);
    let backend = open(&disk);
    assert_eq!((backend.size(), backend.size_in_use()), sizes);
    backend.defragment().unwrap();
    assert_eq!(backend.size(), backend.size_in_use());
    assert!(backend.size().abs_diff(sizes.1) < 40_960, "{} of {sizes:?}", backend.size());
}

#[test]
fn a_missing_or_stale_size_record_is_recomputed() {
    let disk = MemoryDisk::default();
    let backend = half_empty_backend(&disk, 3_000);
    let (in_use, state) = (backend.size_in_use(), all_entries(&backend));
    drop(backend);
    // Simulate data written by early builds of 0.1.0: the size record is missing or stale.
    for recorded in [false, true] {
        let backend = open(&disk);
        backend.state().database.commit_without_size(recorded);
        drop(backend);
        let backend = open(&disk);
        assert_eq!(all_entries(&backend), state);
        assert_eq!(backend.size(), backend.size_in_use());
        assert!(backend.size().abs_diff(in_use) < 40_960, "{} of {in_use}", backend.size());
        put(&backend, "a", "1");
        backend.flush().unwrap();
        backend.delete(Bucket::Meta, bytes("a"));
        backend.flush().unwrap();
    }
}

#[test]
fn defragmentation_reclaims_space() {
    let disk = MemoryDisk::default();
    let backend = filled_backend(&disk);
    backend.flush().unwrap();
    for n in 100..3_000 {
        backend.delete(Bucket::Meta, bytes(&format!("key{n:05}")));
    }
    backend.delete(Bucket::Key, bytes("long"));
    backend.flush().unwrap();
    let (before, state) = (backend.size(), all_entries(&backend));
    assert!(backend.size_in_use() < before / 4);
    backend.defragment().unwrap();
    assert!(backend.size() < before / 2, "{} of {before}", backend.size());
    assert_eq!(all_entries(&backend), state);
    drop(backend);
    assert_eq!(all_entries(&open(&disk)), state);
}

#[test]
fn a_flipped_bit_causes_an_error_and_never_wrong_data() {
    let disk = MemoryDisk::default();
    let backend = filled_backend(&disk);
    backend.flush().unwrap();
    let expected = all_entries(&backend);
    drop(backend);
    let file = disk.open("db-0000000000000001", false).unwrap();
    let length = file.len().unwrap();
    let mut random = SplitMix64(7);
    let mut detected = 0;
    for _ in 0..60 {
        let at = random.next_below(length);
        let mut byte = [0];
        file.read_exact_at(at, &mut byte).unwrap();
        file.write_at(at, &[byte[0] ^ (1 << random.next_below(8))]).unwrap();
        let read = Backend::open(Arc::new(disk.clone()), OPTIONS);
        let read = read.and_then(|backend| try_all_entries(&backend));
        match read {
            // Avoid `assert_eq`, which would print the whole state.
            Ok(read) => assert!(read == expected, "byte {at}"),
            Err(_) => detected += 1,
        }
        file.write_at(at, &byte).unwrap();
    }
    assert!(detected > 10, "values fill most of the file, yet {detected} of 60 were noticed");
}

/// Writes and flushes until something fails. Returns the state at the last successful flush, and
/// the one that the failing step should have made durable.
fn run_until_failure(disk: &FaultyDisk, random: &mut SplitMix64) -> [Vec<(Bytes, Bytes)>; 2] {
    let mut durable = Vec::new();
    let Ok(backend) = Backend::open(Arc::new(disk.clone()), OPTIONS) else {
        return [durable.clone(), durable];
    };
    for step in 0.. {
        for _ in 0..1 + random.next_below(30) {
            let key = bytes(&format!("k{:03}", random.next_below(300)));
            match random.chance(25) {
                true => backend.delete(Bucket::Meta, key),
                false => {
                    let value = format!("{step} {}", "x".repeat(random.next_below(2_000) as usize));
                    backend.put(Bucket::Meta, key, bytes(&value));
                }
            }
        }
        // The power loss may have hit while an old file was being closed, which reports no errors.
        let Ok(state) = try_all_entries(&backend) else { return [durable.clone(), durable] };
        let done = match random.next_below(6) {
            0 => backend.defragment().map_err(DefragmentError::into_cause),
            1 => {
                let view = backend.view();
                view.and_then(|view| restore_into(&backend, &view))
            }
            _ => backend.flush(),
        };
        if done.is_err() {
            return [durable, state];
        }
        durable = state;
    }
    unreachable!("the fault strikes");
}

fn restore_into(backend: &Backend, view: &BackendView) -> Result<(), Fatal> {
    let mut restorer = backend.restorer()?;
    for chunk in view.chunks() {
        restorer.write_chunk(&chunk?)?;
    }
    restorer.finish()?;
    replace_with_restored(backend)
}

#[test]
fn power_loss_at_any_sync_recovers_the_last_or_in_flight_flush() {
    for seed in 0..60 {
        let disk = FaultyDisk::default();
        disk.inject(Fault::PowerLoss, seed);
        let mut random = SplitMix64(seed);
        let states = run_until_failure(&disk, &mut random);
        let disk = disk.crash(seed);
        let backend = Backend::open(Arc::new(disk.clone()), OPTIONS)
            .unwrap_or_else(|fatal| panic!("seed {seed}: {fatal}"));
        let found = all_entries(&backend);
        assert!(states.contains(&found), "seed {seed}: {} entries", found.len());
        // Crash again, right after the recovery.
        drop(backend);
        let backend = Backend::open(Arc::new(disk.crash(seed + 1)), OPTIONS).unwrap();
        assert!(all_entries(&backend) == found, "seed {seed}");
    }
}

#[test]
fn no_snapshot_is_installed_after_a_failed_flush() {
    let disk = FaultyDisk::default();
    let backend = Backend::open(Arc::new(disk.clone()), OPTIONS).unwrap();
    put(&backend, "a", "1");
    disk.inject(Fault::WriteError, 0);
    backend.flush().unwrap_err();
    let error = replace_with_restored(&backend).unwrap_err();
    assert!(error.to_string().contains("an earlier failure"), "{error}");
}

#[test]
fn after_a_failed_write_or_sync_nothing_is_flushed_again() {
    for (fault, seed) in [Fault::WriteError, Fault::DiskFull, Fault::SyncError]
        .into_iter()
        .flat_map(|fault| (0..8).map(move |seed| (fault, seed)))
    {
        let disk = FaultyDisk::default();
        let backend = Backend::open(Arc::new(disk.clone()), OPTIONS).unwrap();
        put(&backend, "a", "1");
        backend.flush().unwrap();
        disk.inject(fault, seed % 3);
        put(&backend, "a", "2");
        let mut failed = false;
        for step in 0..10 {
            put(&backend, "b", &format!("{step}"));
            let flushed = backend.flush();
            assert!(!failed || flushed.is_err(), "{fault:?} {seed}");
            failed |= flushed.is_err();
        }
        assert!(failed, "{fault:?} {seed}");
        assert_eq!(get(&backend, "b").as_deref(), Some("9"), "reads go on");
        drop(backend);
        let backend = Backend::open(Arc::new(disk.crash(seed)), OPTIONS).unwrap();
        assert!(get(&backend, "a").is_some(), "{fault:?} {seed}");
    }
}

#[test]
fn closed_backend_does_not_modify_its_files() {
    let disk = MemoryDisk::default();
    let backend = filled_backend(&disk);
    backend.defragment_step().unwrap();
    put(&backend, "a", "1");
    let (read, restorer) = (backend.view().unwrap(), backend.restorer().unwrap());
    put(&backend, "b", "2");
    backend.close().unwrap();

    let next = open(&disk);
    put(&next, "b", "3");
    next.flush().unwrap();
    let files = || disk.list().unwrap().into_iter().map(|name| (read_file(&disk, &name), name));
    let before: Vec<_> = files().collect();
    put(&backend, "b", "late");
    assert!(backend.flush().is_err());
    assert!(restorer.complete().is_err());
    assert_eq!(read.get(Bucket::Meta, b"a").unwrap(), Some(bytes("1")));
    // Dropping the last handle closes redb, which tries to write to the file.
    drop((backend, read));
    assert!(files().eq(before));
    drop(next);
    assert_eq!(get(&open(&disk), "b").as_deref(), Some("3"));
}

#[test]
fn pages_are_verified_unless_unchanged_since_a_clean_shutdown() {
    let stopped = || {
        let disk = MemoryDisk::default();
        filled_backend(&disk).close().unwrap();
        disk
    };
    let disk = stopped();
    let operations = || open(&disk).disk.operations();
    let after_a_stop = operations();
    // The first open removed the clean-shutdown record, so this one verifies every page.
    let after_a_crash = operations();
    assert!(after_a_stop * 10 < after_a_crash, "{after_a_stop} and {after_a_crash}");

    let disk = stopped();
    let file = disk.open(&files::database_name(1), false).unwrap();
    let at =
        read_file(&disk, &files::database_name(1)).windows(8).position(|part| part == b"key01234");
    file.write_at(at.unwrap() as u64, b"K").unwrap();
    let rejected = Backend::open(Arc::new(disk), OPTIONS).err();
    assert!(matches!(rejected, Some(Fatal::Corrupt { .. })), "{rejected:?}");
}

/// Returns an open backend whose file is corrupted at byte `at` of the page with `key00234`.
fn corrupted_while_open(disk: &MemoryDisk, at: usize) -> Backend {
    let options = BackendOptions { cache_bytes: 0, ..OPTIONS };
    let backend = Backend::open(Arc::new(disk.clone()), options).unwrap();
    (0..500).for_each(|n| put(&backend, &format!("key{n:05}"), &format!("value{n:05}")));
    backend.defragment().unwrap();
    let stored = read_file(disk, &files::database_name(2));
    for (page, bytes) in stored.chunks(4096).enumerate() {
        if bytes.windows(10).any(|part| part == b"value00234") {
            let file = disk.open(&files::database_name(2), false).unwrap();
            file.write_at((page * 4096 + at) as u64, &[bytes[at] ^ 16]).unwrap();
        }
    }
    backend
}

fn assert_corruption_names_file(error: Option<Fatal>) {
    let is_named =
        matches!(&error, Some(Fatal::Corrupt { file, .. }) if *file == files::database_name(2));
    assert!(is_named, "{error:?}");
}

#[test]
fn a_clean_shutdown_does_not_hide_corruption() {
    for at in [0, 2, 3, 5, 7, 100, 1_000] {
        let disk = MemoryDisk::default();
        corrupted_while_open(&disk, at).close().unwrap();
        assert_corruption_names_file(Backend::open(Arc::new(disk), OPTIONS).err());
    }
}

#[test]
fn a_page_corrupted_at_runtime_is_neither_read_nor_copied() {
    for at in [0, 2, 3, 5, 7, 100, 1_000] {
        let backend = corrupted_while_open(&MemoryDisk::default(), at);
        assert_corruption_names_file(try_all_entries(&backend).err());
        let backend = corrupted_while_open(&MemoryDisk::default(), at);
        put(&backend, "key00234", "new");
        assert_corruption_names_file(backend.flush().err());
    }
}

fn read_file(disk: &MemoryDisk, name: &str) -> Vec<u8> {
    let file = disk.open(name, false).unwrap();
    let mut contents = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut contents).unwrap();
    contents
}

/// Corrupts one byte at a time: almost every entry must be salvaged, and none may be wrong.
#[test]
fn the_readable_entries_of_a_corrupt_file_are_salvaged() {
    let disk = MemoryDisk::default();
    let backend = open(&disk);
    let mut expected = BTreeMap::new();
    for number in 0..3_000_u32 {
        let (key, value) = (number.to_be_bytes().to_vec(), vec![number as u8; 40]);
        let (key, value) = (Bytes::from(key), Bytes::from(value));
        backend.put(Bucket::Key, key.clone(), value.clone());
        expected.insert(key, value);
        if number % 500 == 499 {
            backend.flush().unwrap();
        }
    }
    backend.close().unwrap();
    let name = files::database_name(1);
    let file = disk.open(&name, false).unwrap();
    let length = file.len().unwrap();
    let mut random = SplitMix64(7);
    for at in (0..320).step_by(9).chain((0..60).map(|_| random.next_below(length))) {
        let mut byte = [0];
        file.read_exact_at(at, &mut byte).unwrap();
        file.write_at(at, &[byte[0] ^ 0x21]).unwrap();
        let mut found = 0;
        let mut sink = |bucket, key: Bytes, value: Bytes| {
            assert!(bucket != Bucket::Key || expected.get(&key) == Some(&value), "at {at}");
            found += usize::from(bucket == Bucket::Key);
        };
        let losses = salvage::salvage(&*file, None, &mut sink).unwrap();
        // One entry ends where the next one begins, so a corrupt offset affects two entries.
        assert!(found + 2 >= expected.len(), "at {at}: {found}, {losses:?}");
        let reported = losses.entries.len() as u64 + losses.pages;
        assert!(found == expected.len() || reported > 0, "at {at}: {found}, nothing told");
        file.write_at(at, &byte).unwrap();
    }
}

#[test]
fn a_snapshot_from_a_newer_release_is_not_reported_as_corrupt() {
    let record = [Bucket::ALL.len() as u8, 0, 0, 0, 0, 0, 0, 0, 0];
    let frame = [&9_u32.to_le_bytes()[..], &crc32c::crc32c(&record).to_le_bytes(), &record];
    let mut restorer = open(&MemoryDisk::default()).restorer().unwrap();
    let rejected = restorer.write_chunk(&frame.concat()).unwrap_err().to_string();
    assert!(rejected.contains("made by a newer release of Coracle"), "{rejected}");
}
