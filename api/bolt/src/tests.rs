//! Tests that written files round-trip, and that corrupt files are rejected quickly and without a
//! panic.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::{Database, ReadError, WriteError, Writer};

type Content = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

fn fill(writer: &mut Writer, content: &Content) {
    for (name, entries) in content {
        writer.begin_bucket(name).unwrap();
        for (key, value) in entries {
            writer.put(key, value).unwrap();
        }
    }
}

/// Writes a file with this content and takes the bytes in chunks, as a stream does.
fn write_file(content: &Content) -> Vec<u8> {
    let mut measuring = Writer::measuring();
    for (name, entries) in content {
        measuring.begin_bucket(name).unwrap();
        for (key, value) in entries {
            measuring.measure(key, value.len()).unwrap();
        }
    }
    let layout = measuring.finish().unwrap();
    let mut writer = Writer::writing(layout);
    let mut file = writer.take();
    fill(&mut writer, content);
    file.extend(writer.take());
    assert_eq!(writer.finish(), Ok(layout));
    file.extend(writer.take());
    assert_eq!(file.len() as u64, layout.bytes());
    file
}

/// Reads everything as `snapshot status` does, which also checks that no page belongs to two trees.
fn read(file: &[u8]) -> Result<Content, ReadError> {
    let database = Database::open(Bytes::copy_from_slice(file))?;
    let mut content = Content::new();
    let mut visited = database.visited();
    for bucket in database.buckets() {
        let mut entries = BTreeMap::new();
        let mut cursor = database.entries_unvisited(bucket, visited)?;
        while let Some(entry) = cursor.next()? {
            entries.insert(entry.key.to_vec(), entry.value.to_vec());
        }
        visited = cursor.into_visited();
        content.insert(bucket.name().to_vec(), entries);
    }
    Ok(content)
}

fn random_bytes(random: &mut StdRng, longest: usize) -> Vec<u8> {
    let mut bytes = vec![0; random.random_range(0..=longest)];
    random.fill(&mut bytes[..]);
    bytes
}

fn random_content(random: &mut StdRng) -> Content {
    let mut content = Content::new();
    for _ in 0..random.random_range(0..8) {
        let mut entries = BTreeMap::new();
        let (longest_key, longest_value, most) = match random.random_range(0..5) {
            0 => (8, 16, 20),
            1 => (18, 200, 3_000),
            2 => (3_000, 10, 100),
            3 => (20, 30_000, 40),
            _ => (6, 0, 8_000),
        };
        for _ in 0..random.random_range(0..=most) {
            let mut key = random_bytes(random, longest_key);
            key.push(1);
            entries.insert(key, random_bytes(random, longest_value));
        }
        let mut name = random_bytes(random, 12);
        name.push(b'b');
        content.insert(name, entries);
    }
    content
}

fn is_long_run() -> bool {
    std::env::var_os("CORACLE_LONG").is_some()
}

#[test]
fn mnt_07_written_files_are_read_back() {
    for seed in 0..if is_long_run() { 2_000 } else { 40 } {
        let content = random_content(&mut StdRng::seed_from_u64(seed));
        assert!(read(&write_file(&content)).unwrap() == content, "seed {seed}");
    }
}

#[test]
fn mnt_07_large_values_empty_buckets_and_many_keys_round_trip() {
    let mut content = Content::new();
    content.insert(b"empty".to_vec(), BTreeMap::new());
    let large = [(b"large".to_vec(), vec![7; 1_572_864]), (b"small".to_vec(), vec![])];
    content.insert(b"large".to_vec(), large.into());
    let many = (0..100_000_u64).map(|n| (n.to_be_bytes().to_vec(), vec![n as u8; 3]));
    content.insert(b"many".to_vec(), many.collect());
    let file = write_file(&content);
    assert!(read(&file).unwrap() == content);
    assert!(read(&write_file(&Content::new())).unwrap().is_empty());
}

#[test]
fn values_of_some_kilobytes_need_little_padding() {
    for length in [2_100, 4_100, 7_000, 20_000] {
        let entries = (0..200_u8).map(|n| (vec![n], vec![n; length]));
        let file = write_file(&[(b"key".to_vec(), entries.collect())].into());
        assert!(file.len() < 220 * length, "{} bytes for values of {length}", file.len());
    }
}

#[test]
fn mnt_07_a_trailer_is_ignored_and_one_corrupt_meta_page_tolerated() {
    let content = random_content(&mut StdRng::seed_from_u64(1));
    let file = write_file(&content);
    let mut file = [&file[..], &[0xab; 32]].concat();
    assert!(read(&file).unwrap() == content);
    for page in [0, 1] {
        let mut torn = file.clone();
        torn[page * 4096 + 20] ^= 1;
        assert!(read(&torn).unwrap() == content, "meta page {page}");
    }
    file[20] ^= 1;
    file[4096 + 20] ^= 1;
    assert!(matches!(read(&file), Err(ReadError::Invalid)));
    file[20] ^= 1;
    assert!(matches!(read(&file[..5000]), Err(ReadError::TooSmall)));
    assert!(matches!(read(&file[..70]), Err(ReadError::Invalid)));
    assert!(matches!(read(&[]), Err(ReadError::Invalid)));
}

#[test]
fn entries_must_be_sorted_and_equal_in_both_passes() {
    let mut writer = Writer::measuring();
    assert_eq!(writer.put(b"a", b""), Err(WriteError::NoBucket));
    writer.begin_bucket(b"m").unwrap();
    writer.put(b"b", b"").unwrap();
    for (key, error) in [
        (&b"a"[..], WriteError::Order("keys")),
        (b"b", WriteError::Order("keys")),
        (b"", WriteError::Key(0)),
        (&[1; 32_769], WriteError::Key(32_769)),
    ] {
        assert_eq!(writer.put(key, b""), Err(error));
    }
    assert_eq!(writer.begin_bucket(b"m"), Err(WriteError::Order("buckets")));
    writer.begin_bucket(b"n").unwrap();
    let layout = writer.finish().unwrap();
    let mut writer = Writer::writing(layout);
    writer.begin_bucket(b"m").unwrap();
    for n in 0..200_u8 {
        writer.put(&[b'b', n], &[n; 100]).unwrap();
    }
    assert_eq!(writer.finish(), Err(WriteError::Changed));
}

/// Builds the fuzzer's seed file, with branch and overflow pages, where corruption has the most
/// effect.
fn fuzz_seed_file() -> Vec<u8> {
    let mut content = Content::new();
    let many = (0..2_000_u32).map(|n| (n.to_be_bytes().to_vec(), vec![n as u8; 20]));
    content.insert(b"key".to_vec(), many.collect());
    content.insert(b"large".to_vec(), [(b"k".to_vec(), vec![1; 20_000])].into());
    content.insert(b"small".to_vec(), [(b"k".to_vec(), b"v".to_vec())].into());
    write_file(&content)
}

/// Changes bits, numbers and pages of a file, and truncates it. The reader must return content or
/// an error, never panic, and never use more memory than the file has bytes.
#[test]
fn mnt_07_corrupt_files_cause_errors_but_no_panic() {
    let original = fuzz_seed_file();
    let whole = read(&original).unwrap();
    let runs = if is_long_run() { 500_000 } else { 4_000 };
    let mut random = StdRng::seed_from_u64(9);
    let (mut rejected, mut same) = (0, 0);
    for _ in 0..runs {
        let mut file = original.clone();
        for _ in 0..random.random_range(1..4) {
            mutate(&mut file, &mut random);
        }
        match read(&file) {
            Ok(content) => same += u32::from(content == whole),
            Err(error) => {
                rejected += 1;
                assert!(!error.to_string().is_empty());
            }
        }
    }
    // Both results must be frequent: otherwise the mutations would be harmless, or would all hit
    // the meta pages, which have a checksum.
    assert!(rejected > runs / 4 && same > 0, "{rejected} of {runs} refused, {same} unharmed");
}

fn mutate(file: &mut Vec<u8>, random: &mut StdRng) {
    let pages = file.len() / 4096;
    if pages == 0 {
        return;
    }
    let page = random.random_range(0..pages) * 4096;
    match random.random_range(0..6) {
        0 => file[page + random.random_range(0..4096)] ^= 1 << random.random_range(0..8),
        // Mutate a field of a page header or an element: id, flags, count, position, length or
        // child.
        1 => {
            let at = page + 4 * random.random_range(0..40);
            let number: u32 = match random.random_range(0..4) {
                0 => random.random(),
                1 => u32::MAX,
                2 => random.random_range(0..2 * pages as u32),
                _ => 0,
            };
            file[at..at + 4].copy_from_slice(&number.to_le_bytes());
        }
        2 => {
            let other = random.random_range(0..pages) * 4096;
            file.copy_within(other..other + 4096, page);
        }
        3 => file.truncate(random.random_range(0..file.len())),
        // Give the page another page's id.
        4 => {
            let other = random.random_range(0..pages) as u64;
            file[page..page + 8].copy_from_slice(&other.to_le_bytes());
        }
        _ => file[page + 8..page + 12].copy_from_slice(&random.random::<u32>().to_le_bytes()),
    }
}

/// Tests a branch whose child is itself, its parent, or another branch's child.
#[test]
fn mnt_07_errors_name_the_page_that_closes_a_cycle() {
    let original = fuzz_seed_file();
    let page = |at: usize| &original[at * 4096..(at + 1) * 4096];
    let branch = (2..original.len() / 4096).find(|at| page(*at)[8] == 1).unwrap();
    for target in [branch as u64, 2, 3, u64::MAX, 1] {
        let mut file = original.clone();
        // Locate the child pointer of the branch's last element.
        let count = u16::from_le_bytes([page(branch)[10], page(branch)[11]]) as usize;
        let at = branch * 4096 + 16 * count + 8;
        file[at..at + 8].copy_from_slice(&target.to_le_bytes());
        let error = read(&file).unwrap_err();
        let ReadError::Corrupt { page, offset, .. } = error else { panic!("{error}") };
        assert_eq!((page, offset), (target, target.saturating_mul(4096)));
    }
}
