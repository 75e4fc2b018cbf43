//! Tests that misuse of the backend panics, and that file corruption returns an error.

use std::sync::Arc;

use bytes::Bytes;

use super::size::SimulatedSize;
use super::space::FreeSpace;
use super::values::{Epoch, ValueFile};
use super::{Backend, BackendOptions, Bucket, Contents, Locator, files};
use crate::error::{Corruption, Fatal};
use crate::platform::{Disk, MemoryDisk};

const OPTIONS: BackendOptions = BackendOptions {
    cache_bytes: 1 << 20,
    write_cache_bytes: 0,
    large_value_bytes: 100,
    ..BackendOptions::DEFAULT
};

fn locator(offset: u64, length: u32) -> Option<Locator> {
    Locator::decode(&[&offset.to_le_bytes()[..], &length.to_le_bytes(), &[0; 4]].concat())
}

#[test]
#[should_panic(expected = "an extent is freed twice")]
fn freeing_an_extent_twice_panics() {
    let mut space = FreeSpace::from_used(vec![(0, 10), (10, 10), (20, 10)]);
    space.free(10, 10);
    space.free(10, 10);
}

#[test]
#[should_panic(expected = "used extents overlap")]
fn overlapping_extents_panic() {
    FreeSpace::from_used(vec![(0, 10), (9, 10)]);
}

#[test]
#[should_panic(expected = "a database is completed within a frame")]
fn completing_a_partly_received_snapshot_panics() {
    let backend = Backend::open(Arc::new(MemoryDisk::default()), OPTIONS).unwrap();
    let mut restorer = backend.restorer().unwrap();
    restorer.write_chunk(&[1]).unwrap();
    restorer.complete().unwrap();
}

#[test]
fn invalid_locators_and_sizes_fail_to_decode() {
    assert_eq!([locator(0, 0), locator(u64::MAX, 1)], [None, None]);
    assert!(SimulatedSize::from_record(&[0xff; 40]).is_none());
}

#[test]
fn conflicting_locators_are_reported_as_database_corruption() {
    let value = Bytes::from(vec![7; 100]);
    let new = || ValueFile::new(Arc::new(MemoryDisk::default()), 1);
    let corruption = |error: Option<Fatal>| error.and_then(|error| error.corruption());
    for offset in 0..40 {
        let (stored, other) = (locator(10, 10).unwrap(), locator(offset, 5).unwrap());
        let written = new().write(&[&value], || Ok(vec![stored, other]));
        let overlaps = (6..20).contains(&offset);
        assert_eq!(corruption(written.err()), overlaps.then_some(Corruption::Database), "{offset}");

        let values = new();
        values.write(&[&value], || Ok(vec![stored, locator(45, 5).unwrap()])).unwrap();
        values.retire(&Epoch::default(), vec![stored, other]);
        assert_eq!(corruption(values.reclaim().err()), Some(Corruption::Database), "{offset}");
    }
}

#[test]
fn truncation_or_bit_flip_never_returns_wrong_data() {
    let disk = MemoryDisk::default();
    let backend = Backend::open(Arc::new(disk.clone()), OPTIONS).unwrap();
    for number in 0..20 {
        backend.put(
            Bucket::Key,
            vec![number].into(),
            vec![number; 20 * usize::from(number)].into(),
        );
    }
    backend.close().unwrap();
    let expected = backend.all_entries(Bucket::Key).unwrap();
    let read = |name: String| {
        let file = disk.open(&name, false).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(0, &mut bytes).unwrap();
        (name, bytes)
    };
    let intact = Vec::from_iter(disk.list().unwrap().into_iter().map(read));
    for target in [files::database_name(1), files::values_name(1), files::shutdown_record_name(1)] {
        for (step, truncates) in (0..24).flat_map(|step| [(step, false), (step, true)]) {
            let copy = MemoryDisk::default();
            for (name, mut bytes) in intact.clone() {
                let at = bytes.len() * step / 24;
                match (name == target, truncates) {
                    (false, _) => {}
                    (true, true) => bytes.truncate(at),
                    (true, false) => bytes[at] ^= 1 << (step % 8),
                }
                copy.open(&name, true).unwrap().write_at(0, &bytes).unwrap();
            }
            let used = Backend::open(Arc::new(copy), OPTIONS).and_then(|backend| {
                let found = backend.all_entries(Bucket::Key)?;
                for number in 10..13 {
                    backend.delete(Bucket::Key, vec![number].into());
                    backend.put(Bucket::Key, vec![number + 20].into(), vec![1; 150].into());
                    backend.flush()?;
                }
                Ok(found)
            });
            assert!(used.ok().is_none_or(|found| found == expected), "{target}, step {step}");
        }
    }
}
