//! Fuzzes WAL segments, from decoding their records to starting a node and applying them.

use std::mem::ManuallyDrop;

use coracle_core::api::coraclepb::Vote;
use coracle_core::raft::storage::log::LOG_END_FILE;
use coracle_core::wal::RecordKind;
use coracle_lab::experiment::BootConfig;
use coracle_lab::protocol::DiskImage;
use coracle_lab::protocol::{Condition, Settings, Tuning};
use coracle_tests::laboratory::{Laboratory, settings};
use crc32c::{crc32c, crc32c_append};
use prost::Message;

use super::{Cost, Fuzzer, MB, Mutator, in_subprocess};

const HEADER_BYTES: usize = 20;
/// The size of the term and index with which most records begin.
const LOG_ID_BYTES: usize = 16;
/// The size of the fields with which a segment's first record begins: the format, and the end
/// offset of the previous segment.
const SEGMENT_START_BYTES: usize = 8;

#[derive(Clone)]
struct Record {
    kind: u32,
    /// The offset up to which the segment is recorded as durable; `None` means the record's own
    /// offset.
    durable_to: Option<u32>,
    payload: Vec<u8>,
}

#[derive(Clone)]
struct Segment {
    number: u64,
    records: Vec<Record>,
}

impl Segment {
    fn parse(name: &str, mut bytes: &[u8]) -> Option<Segment> {
        let number = u64::from_str_radix(name.strip_prefix("wal-")?, 16).ok()?;
        let mut records = Vec::new();
        while let Some(header) = bytes.split_off(..HEADER_BYTES).filter(|header| header[4] != 0) {
            let length = u32::from_le_bytes(*header.first_chunk()?) as usize;
            let payload = bytes.split_off(..length.next_multiple_of(4))?[..length].to_vec();
            records.push(Record { kind: header[4].into(), durable_to: None, payload });
        }
        Some(Segment { number, records })
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for Record { kind, durable_to, payload } in &self.records {
            let offset = bytes.len() as u64;
            let header = [payload.len() as u32, *kind, durable_to.unwrap_or(offset as u32)];
            let header = header.map(u32::to_le_bytes).concat();
            let position = [self.number, offset].map(u64::to_le_bytes).concat();
            let header_crc = crc32c_append(crc32c(&position), &header);
            let mut padded = payload.clone();
            padded.resize(payload.len().next_multiple_of(4), 0);
            let checksums = [header_crc, crc32c_append(header_crc, &padded)].map(u32::to_le_bytes);
            bytes.extend([header, checksums.concat(), padded].concat());
        }
        bytes
    }
}

/// A killed node with several WAL segments, which hold entries that were not yet flushed to its
/// database.
#[derive(Clone)]
struct CrashedNode {
    boot: BootConfig,
    segments: Vec<Segment>,
}

impl CrashedNode {
    fn new() -> CrashedNode {
        let tuning =
            Tuning { segment_bytes: 1_024, batch_interval_ms: 60_000, ..Tuning::default() };
        let settings = Settings { tuning, snapshot_count: 15, ..settings(1, 1) };
        let mut lab = Laboratory::new(settings.clone());
        lab.leader();
        let puts = ["put a 1"; 14];
        let others =
            ["lease grant 9", "del a", "compaction 3", "role add r", "put b 2", "alarm list"];
        for line in puts.into_iter().chain(others) {
            assert_eq!(lab.exec(line, None).code, 0, "{line}");
        }
        let boot = BootConfig { settings, memory: lab.saved_metadata.clone(), disks: lab.images() };
        let files = boot.disks[&1].iter();
        let segments = files.filter_map(|(name, bytes)| Segment::parse(name, bytes)).collect();
        CrashedNode { boot, segments }
    }

    fn disk(&mut self) -> &mut DiskImage {
        self.boot.disks.get_mut(&1).unwrap()
    }

    /// Writes the segments to the disk, each with the correct end offset of the previous one.
    fn write_segments(mut self) -> CrashedNode {
        let mut end = None::<u32>;
        for mut segment in std::mem::take(&mut self.segments) {
            let start = segment.records.first_mut();
            let field = start.and_then(|start| start.payload.get_mut(4..SEGMENT_START_BYTES));
            field.zip(end).into_iter().for_each(|(to, end)| to.copy_from_slice(&end.to_le_bytes()));
            let bytes = segment.encode();
            end = Some(bytes.len() as u32);
            self.disk().insert(format!("wal-{:016x}", segment.number), bytes);
        }
        self
    }

    /// Boots the node, and returns its `Condition` one second later.
    fn start(self) -> Condition {
        // Skip the destructor after a panic, because it could panic again.
        let mut lab = ManuallyDrop::new(Laboratory::boot(self.boot));
        lab.run(1_000);
        let condition = lab.state().nodes.pop().map_or(Condition::Removed, |node| node.condition);
        drop(ManuallyDrop::into_inner(lab));
        condition
    }
}

/// Mutates the protobuf message that follows the first `skipped` bytes of `payload`.
fn mutate_message(mutator: &mut Mutator, payload: &mut Vec<u8>, skipped: usize) {
    let mut message = payload.split_off(skipped.min(payload.len()));
    mutator.mutate_protobuf(&mut message);
    payload.extend(message);
}

fn mutate_record(mutator: &mut Mutator, record: &mut Record) {
    let Record { kind, durable_to, payload } = record;
    match mutator.below(10) {
        0 => *durable_to = Some(mutator.mutate_number(500) as u32),
        1 => mutator.mutate_bytes(payload),
        2 => {
            *kind = mutator.below(9) as u32;
            payload.truncate(LOG_ID_BYTES);
        }
        _ if *kind == RecordKind::Start as u32 => {
            mutate_message(mutator, payload, SEGMENT_START_BYTES)
        }
        _ if *kind == RecordKind::Vote as u32 => mutate_message(mutator, payload, 0),
        3..7 if *kind == RecordKind::Entry as u32 => {
            mutate_message(mutator, payload, LOG_ID_BYTES + 1)
        }
        _ => {
            if let Some(number) = payload.as_chunks_mut::<8>().0.get_mut(mutator.below(2)) {
                *number = mutator.mutate_number(u64::from_le_bytes(*number)).to_le_bytes();
            }
        }
    }
}

fn mutated(mutator: &mut Mutator, mut crashed: CrashedNode) -> CrashedNode {
    for _ in mutator.mutation_rounds(2) {
        // Prefer the last segment: a change in an earlier one usually contradicts the next
        // segment's start record.
        let count = crashed.segments.len();
        let index = if mutator.one_in(3) { mutator.below(count) } else { count - 1 };
        let records = &mut crashed.segments[index].records;
        match mutator.below(6) {
            0 => mutator.mutate_list(records),
            1 if !records.is_empty() => {
                let mut extra = mutator.pick(records).clone();
                extra.kind = *mutator.pick(&[
                    RecordKind::Truncate,
                    RecordKind::Purge,
                    RecordKind::Committed,
                ]) as u32;
                extra.payload.truncate(LOG_ID_BYTES);
                mutate_record(mutator, &mut extra);
                records.push(extra);
            }
            _ => mutator.pick_mut(records).into_iter().for_each(|it| mutate_record(mutator, it)),
        }
    }
    let mut crashed = crashed.write_segments();
    // The node uses `LOG_END_FILE` to detect a truncated log. The file contains a length, a
    // checksum and a message.
    if mutator.one_in(2)
        && let Some(file) = crashed.disk().remove(LOG_END_FILE)
        && mutator.one_in(4)
    {
        let mut message = file[8..].to_vec();
        mutator.mutate_protobuf(&mut message);
        let header = [message.len() as u32, crc32c(&message)].map(u32::to_le_bytes).concat();
        crashed.disk().insert(LOG_END_FILE.to_owned(), [header, message].concat());
    }
    if mutator.one_in(8) {
        let mut files =
            Vec::from_iter(crashed.disk().iter_mut().filter(|it| it.0.starts_with("wal")));
        mutator.pick_mut(&mut files).into_iter().for_each(|(_, bytes)| mutator.mutate_bytes(bytes));
    }
    crashed
}

#[test]
fn a_node_with_a_mutated_log_runs_or_stops_with_an_error() {
    in_subprocess(|| {
        let crashed = CrashedNode::new();
        assert!(crashed.segments.len() > 1);
        Fuzzer { cases: 60, limit: Cost { bytes: 32 * MB, allocations: 500_000 } }
            .run(|mutator| mutated(mutator, crashed.clone()), |it| it.start() == Condition::Up);
    });
}

#[test]
fn invalid_records_with_valid_checksums_stop_the_node() {
    let record = |kind: RecordKind, term: u64, index: u64| {
        let mut payload = [term, index].map(u64::to_le_bytes).concat();
        // The tag of a no-op entry.
        payload.extend((kind == RecordKind::Entry).then_some(0));
        Record { kind: kind as u32, durable_to: None, payload }
    };
    let crashed = CrashedNode::new();
    let all = crashed.segments.iter().flat_map(|segment| &segment.records);
    let last = all.rev().find(|record| record.kind == RecordKind::Entry as u32).unwrap();
    let [term, index] = [0, 1].map(|at| u64::from_le_bytes(last.payload.as_chunks().0[at]));
    let vote = Vote { term: u64::MAX, ..Vote::default() }.encode_to_vec();
    let sync_marker = Record {
        kind: RecordKind::SyncMarker as u32,
        durable_to: Some(u32::MAX),
        payload: Vec::new(),
    };
    for (extra, reason) in [
        (sync_marker, "claims a sync"),
        (record(RecordKind::Purge, term, u64::MAX), "impossibly high"),
        (record(RecordKind::Truncate, term, u64::MAX), "impossibly high"),
        (
            Record { kind: RecordKind::Vote as u32, durable_to: None, payload: vote },
            "impossibly high",
        ),
        (record(RecordKind::Entry, term + 9, index + 1), "impossible term"),
        (record(RecordKind::Entry, term - 1, index + 1), "impossible term"),
    ] {
        let mut crashed = crashed.clone();
        crashed.segments.last_mut().unwrap().records.push(extra);
        let condition = crashed.write_segments().start();
        let has_reason = matches!(&condition, Condition::Stopped(text) if text.contains(reason));
        assert!(has_reason, "{condition:?} does not say {reason:?}");
    }
}
