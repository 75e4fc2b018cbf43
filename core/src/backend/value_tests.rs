//! Tests of large values: space reuse, durability, corruption, and the database's file formats.

use std::sync::Arc;

use bytes::Bytes;

use super::*;
use crate::error::Fatal;
use crate::platform::{Disk, Fault, FaultyDisk, MemoryDisk, SplitMix64};

use super::restore::STAGE_BYTES;

const OPTIONS: BackendOptions = BackendOptions {
    cache_bytes: 1 << 20,
    write_cache_bytes: 0,
    large_value_bytes: 100,
    ..BackendOptions::DEFAULT
};

fn open(disk: &MemoryDisk, options: BackendOptions) -> Backend {
    Backend::open(Arc::new(disk.clone()), options).unwrap()
}

fn key(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

fn value(number: u64, length: usize) -> Bytes {
    number.to_le_bytes().into_iter().cycle().take(length).collect()
}

/// Replaces the 20 values of the previous round by 20 others of 33 kB.
fn churn(backend: &Backend, round: u64) {
    for number in round * 20..round * 20 + 20 {
        backend.put(Bucket::Key, key(number + 20), value(number, 33_000));
        backend.delete(Bucket::Key, key(number));
    }
    backend.flush().unwrap();
}

fn value_file_len(disk: &MemoryDisk, number: u64) -> u64 {
    disk.open(&files::values_name(number), false).unwrap().len().unwrap()
}

#[test]
fn the_space_of_removed_values_is_reused_across_restarts() {
    let disk = MemoryDisk::default();
    for start in 0..5 {
        let backend = open(&disk, OPTIONS);
        (start * 10..start * 10 + 10).for_each(|round| churn(&backend, round));
    }
    assert_eq!(value_file_len(&disk, 1), 2 * 20 * 33_000, "the values of two commits");
}

#[test]
fn view_pins_values_that_are_deleted_later() {
    let disk = MemoryDisk::default();
    churn(&open(&disk, OPTIONS), 0);
    let backend = open(&disk, OPTIONS);
    let view = backend.view().unwrap();
    let before = view.all_entries(Bucket::Key).unwrap();
    // Delete a value before the first write after the restart, which computes the free space.
    backend.delete(Bucket::Key, key(20));
    backend.flush().unwrap();
    (1..10).for_each(|round| churn(&backend, round));
    assert!(view.all_entries(Bucket::Key).unwrap() == before);
    drop(view);
    let length = value_file_len(&disk, 1);
    (10..30).for_each(|round| churn(&backend, round));
    assert_eq!(value_file_len(&disk, 1), length);
}

#[test]
fn mnt_02_client_view_is_revoked_before_files_exceed_twice_the_quota() {
    const QUOTA: u64 = 8 << 20;
    let disk = MemoryDisk::default();
    let backend = open(&disk, BackendOptions { quota_bytes: Some(QUOTA), ..OPTIONS });
    let mut rounds = 0..;
    // Each additional stalled client must not grow the files by the same amount again.
    for _ in 0..4 {
        let view = backend.client_view();
        rounds.by_ref().take(3).for_each(|round| churn(&backend, round));
        assert!(!view.is_revoked(), "it holds little so far");
        rounds.by_ref().take(30).for_each(|round| churn(&backend, round));
        assert!(view.is_revoked() && view.all_entries(Bucket::Key).is_err());
    }
    assert!(backend.disk_bytes() < 2 * QUOTA, "{}", backend.disk_bytes());
}

#[test]
fn mnt_05_client_views_pin_replaced_databases_only_up_to_the_quota() {
    let options = BackendOptions { quota_bytes: Some(8 << 20), ..OPTIONS };
    let backend = open(&MemoryDisk::default(), options);
    churn(&backend, 0);
    let mut views = Vec::new();
    for _ in 0..15 {
        views.push(backend.client_view());
        backend.defragment().unwrap();
    }
    let open: Vec<_> = views.iter().skip_while(|view| view.is_revoked()).collect();
    assert!((2..13).contains(&open.len()), "{}", open.len());
    for view in open {
        assert_eq!(view.get(Bucket::Key, &key(20)).unwrap(), Some(value(0, 33_000)));
    }
}

#[test]
fn power_loss_recovers_values_of_the_last_or_in_flight_flush() {
    for seed in 0..150 {
        let (mut disk, mut random) = (FaultyDisk::default(), SplitMix64(seed));
        let (mut states, mut newest) = ([Entries::new(), Entries::new()], 0);
        for run in 0..3 {
            let backend = Backend::open(Arc::new(disk.clone()), OPTIONS).unwrap();
            let found = backend.all_entries(Bucket::Key).unwrap();
            assert!(states.contains(&found), "seed {seed}, life {run}");
            states = [found.clone(), found];
            disk.inject(Fault::PowerLoss, random.next_below(25));
            loop {
                for _ in 0..1 + random.next_below(8) {
                    newest += 1;
                    let length = random.next_below(3_000) as usize;
                    backend.put(Bucket::Key, key(newest), value(newest, length));
                    backend.delete(Bucket::Key, key(newest.saturating_sub(random.next_below(20))));
                }
                let Ok(next) = backend.all_entries(Bucket::Key) else { break };
                states[1] = next;
                let done = match random.next_below(10) {
                    0 => backend.defragment().map_err(DefragmentError::into_cause),
                    _ => backend.flush(),
                };
                if done.is_err() {
                    break;
                }
                states[0] = states[1].clone();
            }
            disk = disk.crash(seed + run);
        }
    }
}

#[test]
fn a_corrupt_value_is_an_error_and_the_others_are_salvaged() {
    let disk = MemoryDisk::default();
    let backend = open(&disk, OPTIONS);
    churn(&backend, 0);
    let values = disk.open(&files::values_name(1), false).unwrap();
    values.write_at(33_000 + 5, b"!").unwrap();
    let reports_location = |error: Option<Fatal>| match error {
        Some(Fatal::Corrupt { file, offset: 33_000, .. }) => file == files::values_name(1),
        _ => false,
    };
    assert!(reports_location(backend.get(Bucket::Key, &key(21)).err()));
    assert!(reports_location(backend.visit(Bucket::Key, &mut |_, _| Ok(())).err()));
    assert!(reports_location(backend.defragment().err().map(DefragmentError::into_cause)));
    drop(backend);
    let (file, mut found) = (disk.open(&files::database_name(1), false).unwrap(), 0);
    let losses = salvage::salvage(&*file, Some(&*values), &mut |_, _, _| found += 1).unwrap();
    assert_eq!((found, losses.entries), (19, vec![(Bucket::Key, key(21))]));
    assert!(salvage::salvage(&*file, None, &mut |_, _, _| ()).unwrap().is_value_file_missing);
    disk.remove(&files::values_name(1)).unwrap();
    let rejected = Backend::open(Arc::new(disk), OPTIONS).err().unwrap().to_string();
    assert!(rejected.starts_with("values-0000000000000001 is corrupt"), "{rejected}");
}

#[test]
fn format_1_values_stay_readable_and_migrate_on_defragmentation() {
    let disk = MemoryDisk::default();
    let backend = open(&disk, BackendOptions { large_value_bytes: usize::MAX, ..OPTIONS });
    churn(&backend, 0);
    let mut expected = backend.all_entries(Bucket::Key).unwrap();
    drop(backend);
    let backend = open(&disk, OPTIONS);
    backend.put(Bucket::Key, key(100), value(100, 100));
    expected.push((key(100), value(100, 100)));
    let mut restorer = backend.restorer().unwrap();
    backend
        .view()
        .unwrap()
        .chunks()
        .for_each(|chunk| restorer.write_chunk(&chunk.unwrap()).unwrap());
    assert_eq!(backend.state().database.format(), 1, "new values do not change the format");
    restorer.finish().unwrap();
    backend.open_restored().unwrap().install().remove().unwrap();
    assert_eq!(backend.state().database.format(), 1, "also after a raft snapshot");
    assert!(backend.all_entries(Bucket::Key).unwrap() == expected);
    backend.defragment().unwrap();
    assert_eq!(backend.state().database.format(), 2);
    assert_eq!(value_file_len(&disk, 3), 20 * 33_000 + 100);
    assert_eq!(disk.list().unwrap().len(), 3, "one database, its mark and its values");
    drop(backend);
    assert!(open(&disk, OPTIONS).all_entries(Bucket::Key).unwrap() == expected);
}

#[test]
fn staged_writes_share_an_fsync_and_survive_power_loss() {
    let restore = |value_bytes| {
        let disk = FaultyDisk::default();
        let mut restorer = Restorer::create(Arc::new(disk.clone()), OPTIONS).unwrap();
        for number in 0..20 {
            restorer.put(Bucket::Key, key(number), value(number, value_bytes)).unwrap();
        }
        restorer.complete().unwrap();
        disk
    };
    // Each value fills the staging buffer and is written at once, so the final commit writes no
    // values itself.
    let disk = restore(STAGE_BYTES);
    assert!(
        disk.sync_count() <= restore(5_000).sync_count() + 1,
        "20 stages need at most one more sync"
    );
    let expected = Vec::from_iter((0..20).map(|number| (key(number), value(number, STAGE_BYTES))));
    for seed in 0..10 {
        let backend = Backend::open(Arc::new(disk.crash(seed)), OPTIONS).unwrap();
        assert!(backend.all_entries(Bucket::Key).unwrap() == expected);
    }
}
