//! Tests the timestamps of revisions and the backup mark, on a replicated state without Raft.

use super::*;
use crate::api::etcdserverpb::{CompactionRequest, PutRequest};
use crate::apply::ReplicatedState;
use crate::backend::BackendOptions;
use crate::cluster::Members;
use crate::error::Error;
use crate::platform::MemoryDisk;
use crate::quota::Quota;

fn new_state() -> ReplicatedState {
    let backend = Backend::open(Arc::new(MemoryDisk::default()), BackendOptions::default());
    let backend = Arc::new(backend.unwrap());
    let members = Arc::new(Members::open(backend.clone()).unwrap());
    ReplicatedState::open(backend, members, Quota::new(-1), Default::default()).unwrap()
}

fn apply(state: &ReplicatedState, unix_millis: u64, request: Request) {
    let command = Command { request: Some(request), unix_millis, ..Command::default() };
    state.apply_unawaited(1, command).unwrap().unwrap();
    state.timeline.write();
}

fn put_at_times(state: &ReplicatedState, times: impl IntoIterator<Item = u64>) {
    for time in times {
        apply(state, time, Request::Put(PutRequest { key: "k".into(), ..<_>::default() }));
    }
}

#[test]
fn timestamps_are_small_durable_and_removed_by_compaction() {
    let state = new_state();
    let timeline = &state.timeline;
    put_at_times(&state, (2..1_000).map(|revision| revision * 10));
    timeline.reload().unwrap();
    put_at_times(&state, (1_000..2_000).map(|revision| revision * 10));
    for revision in 2..2_000 {
        let time = revision as u64 * 10;
        assert_eq!(timeline.time_of(revision).unwrap(), Ok(time));
        assert_eq!(timeline.revision_at(time).unwrap(), Ok(revision));
        assert_eq!(timeline.revision_at(time - 1).unwrap(), Ok(revision - 1));
    }
    assert_eq!(timeline.time_of(2_000).unwrap(), Err(Error::FutureRev));
    let records = || time_records(&*state.backend).unwrap();
    assert!(records().iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() < 2_300);

    let compaction = CompactionRequest { revision: 1_900, physical: false };
    apply(&state, 20_000, Request::Compaction(compaction));
    assert_eq!(records().len(), 1);
    assert_eq!(timeline.revision_at(19_000).unwrap(), Ok(1_900));
    for time in [0, 18_999] {
        assert_eq!(timeline.revision_at(time).unwrap(), Err(Error::Compacted));
    }
}

#[test]
fn timestamps_never_decrease_when_the_clock_goes_back() {
    let state = new_state();
    put_at_times(&state, [500, 100]);
    state.timeline.reload().unwrap();
    put_at_times(&state, [200, 600]);
    let times = [2, 3, 4, 5].map(|revision| state.timeline.time_of(revision).unwrap());
    assert_eq!(times, [500, 500, 500, 600].map(Ok));
}

#[test]
fn revisions_written_before_0_3_0_have_no_timestamps() {
    let state = new_state();
    put_at_times(&state, [0, 100, 200, 0]);
    apply(&state, 400, Request::LeaseCheckpoint(Default::default()));
    put_at_times(&state, [500]);
    let times = [2, 3, 4, 5, 6].map(|revision| state.timeline.time_of(revision).unwrap().ok());
    assert_eq!(times, [None, Some(100), Some(200), None, Some(500)]);
    let found = [50, 150, 300, 450, 900].map(|at| state.timeline.revision_at(at).unwrap().ok());
    assert_eq!(found, [None, Some(3), None, Some(5), Some(6)]);
}

#[test]
fn the_first_of_two_backup_marks_with_the_same_sequence_wins() {
    let timeline = new_state().timeline;
    for member in [7, 8] {
        let mark = BackupMark { sequence: 1, member, ..BackupMark::default() };
        timeline.apply_backup_mark(&mark.encode_to_vec().into());
    }
    timeline.reload().unwrap();
    assert_eq!(timeline.backup_mark().map(|mark| mark.member), Some(7));
}

#[test]
fn rejected_commands_become_no_ops_until_their_record_is_reused() {
    let state = new_state();
    let mark = BackupMark { sequence: 1, ..BackupMark::default() };
    state.timeline.apply_backup_mark(&mark.encode_to_vec().into());
    // A put with a lease is rejected, because no lease exists.
    let command = |id: u64, is_rejected: bool| {
        let (key, value, lease) = ("k".into(), "secret".into(), is_rejected.into());
        let request = Some(Request::Put(PutRequest { key, value, lease, ..<_>::default() }));
        Command { id, request, unix_millis: id, ..Command::default() }
    };
    let apply_and_redact = |indexes: std::ops::Range<u64>, is_rejected: fn(u64) -> bool| {
        let (mut logged, mut expected) = (Vec::new(), Vec::new());
        for index in indexes.clone() {
            let mut command = command(index, is_rejected(index));
            logged.push(Bytes::from(command.encode_to_vec()));
            if state.apply_unawaited(index, command.clone()).unwrap().is_err() {
                command.request = Some(Request::LeaseCheckpoint(Default::default()));
            }
            expected.push(Bytes::from(command.encode_to_vec()));
        }
        state.backend.flush().unwrap();
        assert_ne!(logged, expected);
        assert_eq!(state.timeline.redact_rejected(indexes.start, logged).unwrap(), expected);
    };
    // These entries span two records.
    apply_and_redact(4_080..4_120, |index| index % 3 == 0);
    let later = rejections::RING_ENTRIES;
    apply_and_redact(later + 4_080..later + 4_090, |index| index % 5 == 0);
    let readable = |index| state.timeline.redact_rejected(index, vec![Bytes::new()]).unwrap().len();
    assert_eq!([4_080, 4_100].map(readable), [0, 1]);
}

#[test]
fn rejection_records_have_a_format_number_and_a_newer_one_is_an_error() {
    let state = new_state();
    let (backend, key) = (&state.backend, Bytes::from_static(b"rejections/\0\x01"));
    rejections::record(backend, 4_098).unwrap();
    let stored = backend.get(Bucket::Meta, &key).unwrap().unwrap();
    assert_eq!(stored[..], [1, 0, 0, 0, 0, 0, 0, 0, 1, 0b100]);

    backend.put(Bucket::Meta, key, Bytes::from_static(&[2]));
    let read = state.timeline.redact_rejected(4_098, vec![Bytes::new()]).map(drop);
    for result in [read, rejections::record(backend, 4_099)] {
        assert!(matches!(result, Err(Fatal::Newer { format: 2, known: 1, .. })), "{result:?}");
    }
}
