//! Tests WAL recovery from every kind of corruption.

use super::*;
use crate::platform::{FaultyDisk, MemoryDisk};

type Records = Vec<(RecordKind, Vec<u8>)>;

const SMALL_SEGMENT_OPTIONS: WalOptions = WalOptions { segment_bytes: 512, preallocate_bytes: 128 };
const FIRST_SEGMENT: &str = "wal-0000000000000001";
const SECOND_SEGMENT: &str = "wal-0000000000000002";

fn open(disk: &(impl Disk + Clone)) -> Result<(Wal, Records), Fatal> {
    let mut records = Vec::new();
    let wal = Wal::open(Arc::new(disk.clone()), SMALL_SEGMENT_OPTIONS, b"new", &mut |record| {
        records.push((record.kind, record.payload.to_vec()));
        Ok(())
    })?;
    Ok((wal, records))
}

/// Writes one batch of entries, and syncs it.
fn commit(wal: &mut Wal, payloads: &[&[u8]]) -> Vec<RecordPosition> {
    let mut batch = Batch::default();
    for payload in payloads {
        batch.push(RecordKind::Entry, |buffer| buffer.extend_from_slice(payload));
    }
    wal.write(&mut batch, || b"state".to_vec()).unwrap();
    wal.sync().unwrap();
    batch.positions().map(|(_, position)| position).collect()
}

fn entries(records: &Records) -> Vec<&[u8]> {
    let entries = records.iter().filter(|(kind, _)| *kind == RecordKind::Entry);
    entries.map(|(_, payload)| payload.as_slice()).collect()
}

fn contents(disk: &impl Disk, name: &str) -> Vec<u8> {
    let file = disk.open(name, false).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

/// A disk with the given files.
fn disk_with(files: &[(&str, &[u8])]) -> MemoryDisk {
    let disk = MemoryDisk::default();
    for (name, bytes) in files {
        disk.open(name, true).unwrap().write_at(0, bytes).unwrap();
    }
    disk
}

/// Opens a corrupt log, and returns the file and offset that the error reports.
fn corruption_location(disk: &(impl Disk + Clone)) -> (String, u64) {
    match open(disk) {
        Err(Fatal::Corrupt { file, offset, .. }) => (file, offset),
        Err(other) => panic!("another error: {other}"),
        Ok((_, records)) => panic!("opened with {} records", records.len()),
    }
}

#[test]
fn records_replay_in_order_and_segments_start_with_state() {
    let disk = MemoryDisk::default();
    let (mut wal, records) = open(&disk).unwrap();
    assert!(records.is_empty());
    let mut positions = Vec::new();
    for index in 0..40u8 {
        positions.extend(commit(&mut wal, &[&[index; 30], &[]]));
    }
    assert!(wal.segments().size().unwrap().0 > 3);
    for (at, position) in positions.iter().enumerate() {
        let expected = if at % 2 == 0 { vec![at as u8 / 2; 30] } else { Vec::new() };
        assert_eq!(wal.segments().locate(*position).unwrap().read().unwrap(), expected);
    }
    let (_, records) = open(&disk).unwrap();
    assert_eq!(entries(&records).len(), 80);
    assert_eq!(entries(&records)[78], [39; 30]);
    let states: Vec<_> = records.iter().filter(|(kind, _)| *kind == RecordKind::Start).collect();
    assert_eq!(states[0].1, b"new");
    assert!(states[1..].iter().all(|(_, state)| state == b"state"));
}

#[test]
fn a_batch_larger_than_a_segment_gets_its_own_segment() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, &[b"small"]);
    commit(&mut wal, &[&[7; 2000]]);
    commit(&mut wal, &[b"small"]);
    assert_eq!(wal.segments().size().unwrap().0, 3);
    assert_eq!(entries(&open(&disk).unwrap().1), [b"small".as_slice(), &[7; 2000], b"small"]);
}

#[test]
fn remove_before_deletes_oldest_segments_but_keeps_newest() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let positions: Vec<_> = (0..40u8).flat_map(|_| commit(&mut wal, &[&[1; 60]])).collect();
    wal.remove_before(positions[20].segment).unwrap();
    let first = &disk.list().unwrap()[0];
    assert_eq!(*first, format!("wal-{:016x}", positions[20].segment));
    assert!(wal.segments().locate(positions[0]).is_err());
    wal.remove_before(u64::MAX).unwrap();
    assert_eq!(disk.list().unwrap().len(), 1);
    commit(&mut wal, &[b"more"]);
    assert_eq!(entries(&open(&disk).unwrap().1).last(), Some(&b"more".as_slice()));
}

/// Truncates the last batch at every byte: the earlier records survive, and so do the batch's
/// complete records.
#[test]
fn a_torn_last_record_is_dropped_wherever_it_is_truncated() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, &[b"one", b"two"]);
    let from = contents(&disk, FIRST_SEGMENT);
    let last = commit(&mut wal, &[b"three", b"four"]);
    let whole = contents(&disk, FIRST_SEGMENT);
    for cut in last[0].offset as usize..wal.end as usize {
        let rest = from.get(cut..).unwrap_or_default();
        let bytes = [&whole[..cut], rest].concat();
        let disk = disk_with(&[(FIRST_SEGMENT, &bytes)]);
        let (mut wal, records) = open(&disk).unwrap();
        let kept = entries(&records);
        // Padding is zeroes, so truncating it changes nothing.
        let third = cut >= last[0].offset as usize + record::HEADER_BYTES + b"three".len();
        assert_eq!(kept, [b"one".as_slice(), b"two", b"three"][..2 + usize::from(third)]);
        // Nothing of the torn batch may remain, because it could be mistaken for a record later.
        commit(&mut wal, &[b"after"]);
        let bytes = contents(&disk, FIRST_SEGMENT);
        assert!(bytes[wal.end as usize..].iter().all(|byte| *byte == 0), "cut at {cut}");
        assert_eq!(entries(&open(&disk).unwrap().1).last(), Some(&b"after".as_slice()));
    }
}

/// A disk may reorder writes, and so persist the end of a batch but not its beginning.
#[test]
fn a_last_batch_that_lost_its_first_record_is_dropped_whole() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, &[b"one"]);
    let before = contents(&disk, FIRST_SEGMENT);
    let last = commit(&mut wal, &[b"two", b"three"]);
    let mut bytes = contents(&disk, FIRST_SEGMENT);
    let lost = last[0].offset as usize..last[1].offset as usize;
    bytes[lost.clone()].copy_from_slice(&before[lost]);
    let disk = disk_with(&[(FIRST_SEGMENT, &bytes)]);
    assert_eq!(entries(&open(&disk).unwrap().1), [b"one"]);
    assert!(
        contents(&disk, FIRST_SEGMENT)[last[0].offset as usize..].iter().all(|byte| *byte == 0)
    );
}

/// Flips every bit that a later record proves to be durable.
#[test]
fn a_flipped_bit_in_the_middle_is_reported_with_file_and_offset() {
    let disk = FaultyDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let mut starts = vec![0];
    starts.extend(commit(&mut wal, &[b"one", b"two!!"]).iter().map(|at| u64::from(at.offset)));
    starts.extend(commit(&mut wal, &[b"three"]).iter().map(|at| u64::from(at.offset)));
    let confirmed = commit(&mut wal, &[b"four"])[0].offset;
    for offset in 0..u64::from(confirmed) {
        for bit in 0..8 {
            disk.flip_bit(FIRST_SEGMENT, offset, bit).unwrap();
            let corrupted = starts.iter().rfind(|start| **start <= offset).unwrap();
            assert_eq!(
                corruption_location(&disk),
                (FIRST_SEGMENT.to_owned(), *corrupted),
                "{offset} bit {bit}"
            );
            disk.flip_bit(FIRST_SEGMENT, offset, bit).unwrap();
        }
    }
    assert_eq!(entries(&open(&disk).unwrap().1).len(), 4);
}

#[test]
fn a_sync_marker_proves_that_the_last_batch_was_durable() {
    let disk = FaultyDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let offset = u64::from(commit(&mut wal, &[b"last"])[0].offset);
    let mut mark = Batch::default();
    mark.push(RecordKind::SyncMarker, |_| {});
    assert!(wal.write_if_preallocated(&mut mark).unwrap());
    disk.flip_bit(FIRST_SEGMENT, offset + 21, 0).unwrap();
    assert_eq!(corruption_location(&disk), (FIRST_SEGMENT.to_owned(), offset));
}

#[test]
fn a_flipped_bit_in_an_earlier_segment_is_rejected() {
    let disk = FaultyDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let positions: Vec<_> = (0..20u8).flat_map(|_| commit(&mut wal, &[&[1; 60]])).collect();
    let in_first = positions.iter().filter(|position| position.segment == 1);
    for position in in_first {
        let offset = u64::from(position.offset);
        disk.flip_bit(FIRST_SEGMENT, offset + 30, 5).unwrap();
        assert_eq!(corruption_location(&disk), (FIRST_SEGMENT.to_owned(), offset));
        disk.flip_bit(FIRST_SEGMENT, offset + 30, 5).unwrap();
    }
    // A flipped bit is also detected in each segment's `Start`, even in the last segment, because
    // entries follow it.
    for name in disk.list().unwrap() {
        disk.flip_bit(&name, 22, 1).unwrap();
        assert_eq!(corruption_location(&disk), (name.clone(), 0));
        disk.flip_bit(&name, 22, 1).unwrap();
    }
}

#[test]
fn lost_writes_and_truncated_segments_are_rejected() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let positions: Vec<_> = (0..12u8).flat_map(|at| commit(&mut wal, &[&[at; 60]])).collect();
    let (first, second) = (contents(&disk, FIRST_SEGMENT), contents(&disk, SECOND_SEGMENT));
    assert_eq!(disk.list().unwrap().len(), 3);
    let third_name = &disk.list().unwrap()[2];
    let third = contents(&disk, third_name);
    let last = positions.iter().rfind(|position| position.segment == 1).unwrap().offset as usize;

    let mut lost = first.clone();
    lost[last..].fill(0);
    let corrupted =
        disk_with(&[(FIRST_SEGMENT, &lost), (SECOND_SEGMENT, &second), (third_name, &third)]);
    assert_eq!(
        corruption_location(&corrupted),
        (FIRST_SEGMENT.to_owned(), last as u64),
        "a lost write"
    );

    let cut = &first[..last];
    let corrupted =
        disk_with(&[(FIRST_SEGMENT, cut), (SECOND_SEGMENT, &second), (third_name, &third)]);
    assert_eq!(
        corruption_location(&corrupted),
        (FIRST_SEGMENT.to_owned(), last as u64),
        "a cut segment"
    );

    let corrupted = disk_with(&[(FIRST_SEGMENT, &first), (third_name, &third)]);
    assert_eq!(
        corruption_location(&corrupted),
        (SECOND_SEGMENT.to_owned(), 0),
        "a missing segment"
    );

    let corrupted =
        disk_with(&[(FIRST_SEGMENT, &first), (SECOND_SEGMENT, &first), (third_name, &third)]);
    assert_eq!(
        corruption_location(&corrupted),
        (SECOND_SEGMENT.to_owned(), 0),
        "a misdirected write"
    );
}

#[test]
fn a_record_at_another_position_is_invalid() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let position = commit(&mut wal, &[b"one"])[0];
    let mut bytes = contents(&disk, FIRST_SEGMENT);
    let record = position.offset as usize..wal.end as usize;
    let copy = bytes[record].to_vec();
    bytes[wal.end as usize..][..copy.len()].copy_from_slice(&copy);
    let disk = disk_with(&[(FIRST_SEGMENT, &bytes)]);
    assert_eq!(entries(&open(&disk).unwrap().1), [b"one"], "dropped as a torn tail");
}

#[test]
fn an_unfinished_segment_is_dropped() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, &[b"one"]);
    let first = contents(&disk, FIRST_SEGMENT);
    let start = &first[..30];
    for unfinished in [b"".as_slice(), &[0; 100], &start[..25]] {
        let disk = disk_with(&[(FIRST_SEGMENT, &first), (SECOND_SEGMENT, unfinished)]);
        let (mut wal, records) = open(&disk).unwrap();
        assert_eq!(entries(&records), [b"one"]);
        commit(&mut wal, &[b"two"]);
        assert_eq!(entries(&open(&disk).unwrap().1), [b"one", b"two"]);
        // An unfinished first segment is recreated.
        let disk = disk_with(&[(FIRST_SEGMENT, unfinished)]);
        assert!(open(&disk).unwrap().1.is_empty());
        // An unfinished second segment proves that the first was durable to its end.
        let mut torn = first.clone();
        torn[wal.end as usize - 30] ^= 1;
        let disk = disk_with(&[(FIRST_SEGMENT, &torn), (SECOND_SEGMENT, unfinished)]);
        assert_eq!(corruption_location(&disk).0, FIRST_SEGMENT);
        assert_eq!(corruption_location(&disk).0, FIRST_SEGMENT, "and still does at the next try");
        // An unfinished second segment without the first is corrupt, because part of the log is
        // missing.
        assert_eq!(
            corruption_location(&disk_with(&[(SECOND_SEGMENT, unfinished)])),
            (SECOND_SEGMENT.to_owned(), 0)
        );
    }
}

#[test]
fn records_that_the_caller_rejects_are_reported_as_corrupt() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let offset = commit(&mut wal, &[b"one"])[0].offset;
    let rejected =
        Wal::open(Arc::new(disk), SMALL_SEGMENT_OPTIONS, b"", &mut |record| match record.kind {
            RecordKind::Entry => Err("not one of mine".to_owned()),
            _ => Ok(()),
        });
    let message = rejected.err().map(|error| error.to_string()).unwrap_or_default();
    assert_eq!(message, format!("{FIRST_SEGMENT} is corrupt at offset {offset}: not one of mine"));
}

#[test]
fn wal_leaves_unrelated_files_unchanged() {
    let disk = disk_with(&[("db-0000000000000001", b"x"), ("wal-1", b"x"), ("wal-x", b"x")]);
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, &[b"one"]);
    assert_eq!(entries(&open(&disk).unwrap().1), [b"one"]);
    assert_eq!(disk.list().unwrap().len(), 4);
}

#[test]
fn a_segment_of_a_newer_release_is_not_reported_as_corrupt() {
    let mut start = Batch::default();
    start.push(RecordKind::Start, |buffer| buffer.extend([2, 0, 0, 0, 0, 0, 0, 0]));
    let disk = disk_with(&[("wal-0000000000000001", start.seal(1, 0, 0))]);
    let Err(rejected) = open(&disk) else { panic!("it is read as if it were of this release") };
    assert_eq!(
        rejected.to_string(),
        "wal-0000000000000001 was written by a newer release of Coracle (format 2; this one knows \
         1): start that release again, or restore a snapshot"
    );
}

/// Discards writes, and records the ranges that are dropped from the page cache.
#[derive(Default)]
struct DroppedRanges(crate::sync::Mutex<Vec<std::ops::Range<u64>>>);

impl File for DroppedRanges {
    fn read_at(&self, _: u64, _: &mut [u8]) -> std::io::Result<usize> {
        Ok(0)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> std::io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _: u64) -> std::io::Result<()> {
        Ok(())
    }

    fn len(&self) -> std::io::Result<u64> {
        Ok(0)
    }

    fn sync(&self) -> std::io::Result<()> {
        Ok(())
    }

    fn drop_cache(&self, offset: u64, length: u64) {
        self.0.lock().push(offset..offset + length);
    }
}

#[test]
fn synced_records_are_evicted_from_page_cache_in_chunks() {
    let disk = Arc::new(MemoryDisk::default());
    let mut wal = Wal::open(disk, WalOptions::default(), b"new", &mut |_| Ok(())).unwrap();
    for _ in 0..2 {
        let dropped = Arc::new(DroppedRanges::default());
        wal.file = dropped.clone();
        for _ in 0..13 {
            commit(&mut wal, &[&vec![7; CACHE_DROP_BYTES as usize / 4]]);
            wal.drop_cache();
        }
        let steps =
            [0..1, 0..2, 1..3].map(|it| it.start * CACHE_DROP_BYTES..it.end * CACHE_DROP_BYTES);
        assert_eq!(*dropped.0.lock(), steps);
        wal.request_rotation();
        commit(&mut wal, &[]);
    }
}

#[test]
fn a_segment_with_the_highest_number_has_no_successor() {
    let mut start = Batch::default();
    start.push(RecordKind::Start, |buffer| buffer.extend([1, 0, 0, 0, 0, 0, 0, 0]));
    let disk = disk_with(&[("wal-ffffffffffffffff", start.seal(u64::MAX, 0, 0))]);
    let (mut wal, _) = open(&disk).unwrap();
    wal.request_rotation();
    let written = wal.write(&mut Batch::default(), Vec::new);
    assert!(matches!(written, Err(Fatal::Corrupt { .. })));
}

/// The forged records have valid checksums, so only recovery's own validation keeps them from
/// triggering assertions.
#[test]
fn recovery_never_panics_on_forged_durable_to_or_truncation() {
    let disk = MemoryDisk::default();
    let (mut wal, _) = open(&disk).unwrap();
    let last = commit(&mut wal, &[b"one", b"two"])[1];
    let whole = contents(&disk, FIRST_SEGMENT);
    let truncated = (0..whole.len()).map(|length| whole[..length].to_vec());
    let forged = (0..200).chain([u32::MAX]).map(|claim| {
        let mut batch = Batch::default();
        batch.push(RecordKind::Entry, |buffer| buffer.extend(b"two"));
        let mut record = batch.seal(1, last.offset.into(), 0).to_vec();
        record[8..12].copy_from_slice(&claim.to_le_bytes());
        let place = [1, u64::from(last.offset)].map(u64::to_le_bytes).concat();
        let header_crc = crc32c::crc32c_append(crc32c::crc32c(&place), &record[..12]);
        let payload_crc = crc32c::crc32c_append(header_crc, &record[record::HEADER_BYTES..]);
        record[12..20].copy_from_slice(&[header_crc, payload_crc].map(u32::to_le_bytes).concat());
        [&whole[..last.offset as usize], &record].concat()
    });
    for bytes in truncated.chain(forged) {
        match open(&disk_with(&[(FIRST_SEGMENT, &bytes)])) {
            Ok((mut wal, records)) => {
                assert!([b"one".as_slice(), b"two"].starts_with(&entries(&records)));
                commit(&mut wal, &[b"more"]);
            }
            Err(error) => assert!(matches!(error, Fatal::Corrupt { .. }), "{error}"),
        }
    }
}

#[test]
#[should_panic(expected = "a start is first, and only first")]
fn writing_start_record_mid_segment_panics() {
    let (mut wal, _) = open(&MemoryDisk::default()).unwrap();
    let mut batch = Batch::default();
    batch.push(RecordKind::Start, |_| {});
    wal.write(&mut batch, Vec::new).unwrap();
}

#[test]
#[should_panic(expected = "more is durable than was written")]
fn claiming_unwritten_bytes_as_durable_panics() {
    Batch::default().seal(1, 32, 36);
}

#[test]
#[should_panic(expected = "the newest segment is never removed")]
fn removing_the_newest_segment_panics() {
    open(&MemoryDisk::default()).unwrap().0.segments().remove(1);
}
