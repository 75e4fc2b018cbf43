//! openraft's test suite, group commit, the cache, and failures. Crashes are in [`crash`].

mod crash;
mod suite;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, RaftLogReader};

use super::record::{LogChange, decode_entry};
use super::*;
use crate::platform::step::StepRuntime;
use crate::platform::{Clock, Fault, FaultyDisk};
use crate::raft::types::{CommittedLeaderId, ProposedCommand, TypeConfig};
use crate::wal::RecordKind;

pub(super) type Log = RaftLog<StepRuntime>;

pub(super) fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderId::new(term), index }
}

/// An entry with `command`, which distinguishes it from other entries with the same log ID.
pub(super) fn entry(term: u64, index: u64, command: impl Into<Bytes>) -> Entry {
    let payload = EntryPayload::Normal(ProposedCommand(command.into()));
    Entry { log_id: log_id(term, index), payload }
}

/// A worker that runs its jobs only on demand.
#[derive(Default)]
pub(super) struct ManualWorker {
    jobs: Mutex<VecDeque<Box<dyn FnOnce() + Send>>>,
    submitted: AtomicUsize,
}

impl ManualWorker {
    pub(super) fn run(&self) {
        while let Some(job) = { self.jobs.lock().pop_front() } {
            job();
        }
    }
}

impl Worker for ManualWorker {
    fn submit(&self, job: Box<dyn FnOnce() + Send>) {
        self.submitted.fetch_add(1, Ordering::Relaxed);
        self.jobs.lock().push_back(job);
    }
}

/// A log on a faulty disk, with a worker that the test runs.
pub(super) struct LogFixture {
    pub(super) disk: FaultyDisk,
    pub(super) worker: Arc<ManualWorker>,
    pub(super) fatal: Arc<Mutex<Vec<String>>>,
}

impl LogFixture {
    pub(super) fn new(disk: FaultyDisk) -> LogFixture {
        LogFixture { disk, worker: Arc::default(), fatal: Arc::default() }
    }

    pub(super) fn open(&self, options: LogOptions) -> Result<Log, Fatal> {
        let fatal = self.fatal.clone();
        let host = LogHost {
            reader: None,
            disk: Arc::new(self.disk.clone()),
            worker: self.worker.clone(),
            clock: Clock::stopped(),
            on_fatal: Arc::new(move |error| fatal.lock().push(error.to_string())),
            trace: Default::default(),
        };
        LogStore::open(host, options).map(RaftLog::new)
    }

    /// Runs the worker until `call`, which waits for the disk, completes. The log must be idle
    /// beforehand.
    pub(super) fn wait<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = Box::pin(call);
        if let Some(done) = call.as_mut().now_or_never() {
            return done;
        }
        self.worker.run();
        if let Some(done) = call.as_mut().now_or_never() {
            return done;
        }
        // A flush makes two requests.
        self.worker.run();
        call.now_or_never().expect("the worker has run")
    }
}

pub(super) fn small_options() -> LogOptions {
    LogOptions {
        wal: WalOptions { segment_bytes: 2048, preallocate_bytes: 512 },
        cache_bytes: 0,
        batch_bytes: 1024,
        read_bytes: 256,
        owner: LogOwner::default(),
        ..LogOptions::default()
    }
}

/// Appends without waiting; the returned future resolves when the entries are durable.
pub(super) fn append(
    log: &mut Log,
    entries: Vec<Entry>,
) -> impl Future<Output = io::Result<()>> + use<> {
    let (done, durable) = TypeConfig::<StepRuntime>::oneshot();
    let appended = log.append(entries, IOFlushed::signal(done)).now_or_never();
    appended.expect("append never waits").unwrap();
    durable.map(|completed| completed.expect("completed"))
}

pub(super) fn all_entries(log: &mut Log) -> Vec<Entry> {
    log.try_get_log_entries(0..).now_or_never().expect("reads never wait").unwrap()
}

fn entry_range(term: u64, indexes: std::ops::Range<u64>) -> Vec<Entry> {
    indexes.map(|index| entry(term, index, format!("command {index}"))).collect()
}

#[test]
fn appends_are_readable_immediately_and_share_one_sync() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(LogOptions::default()).unwrap();
    let syncs = fixture.disk.sync_count();
    let mut durable: Vec<_> = (0..100)
        .map(|index| Box::pin(append(&mut log, entry_range(1, index..index + 1))))
        .collect();
    assert_eq!(all_entries(&mut log), entry_range(1, 0..100));
    assert!(durable.iter_mut().all(|one| one.as_mut().now_or_never().is_none()));
    assert_eq!(fixture.worker.submitted.load(Ordering::Relaxed), 1, "one job for all");
    fixture.worker.run();
    assert!(durable.iter_mut().all(|one| one.as_mut().now_or_never().unwrap().is_ok()));
    assert_eq!(fixture.disk.sync_count(), syncs + 1);
    let metrics = log.metrics();
    assert_eq!((metrics.fsyncs, metrics.requests, metrics.fsync_buckets[0]), (1, 100, 1));
}

#[test]
fn evicted_entries_are_read_from_segments() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    for index in 0..200 {
        fixture.wait(append(&mut log, entry_range(1, index..index + 1))).unwrap();
    }
    assert_eq!(log.shared.state.lock().cache.first(), None, "nothing is cached");
    assert!(log.size().unwrap().0 > 3);
    assert_eq!(all_entries(&mut log), entry_range(1, 0..200));
    let some = log.limited_get_log_entries(7, 100).now_or_never().unwrap().unwrap();
    assert!(some.len() > 1 && some.len() < 20, "{}", some.len());
    assert_eq!(some, entry_range(1, 7..7 + some.len() as u64));
}

#[test]
fn read_ahead_entries_have_no_payload() {
    use futures_util::StreamExt;
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    fixture.wait(append(&mut log, entry_range(1, 0..100))).unwrap();
    let read = log.entries_stream(3..900).now_or_never().unwrap();
    let read: Vec<_> = read.map(Result::unwrap).collect().now_or_never().unwrap();
    let without_payload = |entry| Entry { payload: EntryPayload::Blank, ..entry };
    assert_eq!(read, Vec::from_iter(entry_range(1, 3..100).into_iter().map(without_payload)));
    assert_eq!(log.reader().entry_reader()(3..90, usize::MAX).unwrap(), entry_range(1, 3..90));
}

#[test]
fn streams_read_in_chunks_and_stop_when_the_leader_changes() {
    use futures_util::StreamExt;
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    fixture.wait(append(&mut log, entry_range(1, 0..100))).unwrap();
    fixture.wait(log.save_vote(&Vote::new_committed(1, 7))).unwrap();
    let leader = Vote::new_committed(1, 7).leader_id;
    let mut reader = log.clone();
    let stream = reader.leader_bounded_stream(leader, 0..100).now_or_never().unwrap();
    let mut stream = Box::pin(stream);
    assert!(stream.next().now_or_never().unwrap().unwrap().is_ok());
    fixture.wait(log.save_vote(&Vote::new(2, 8))).unwrap();
    let rest: Vec<_> = stream.collect().now_or_never().unwrap();
    assert!(rest.len() < 50, "the rest of the first piece and an error");
    assert!(matches!(rest.last(), Some(Err(_))));
}

#[test]
fn purge_removes_segments_and_survives_reopen() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    for index in 0..200 {
        fixture.wait(append(&mut log, entry_range(1, index..index + 1))).unwrap();
    }
    let (before, _) = log.size().unwrap();
    fixture.wait(log.purge(log_id(1, 150))).unwrap();
    fixture.worker.run();
    assert!(log.size().unwrap().0 < before / 2);
    assert_eq!(all_entries(&mut log), entry_range(1, 151..200));
    fixture.wait(log.purge(log_id(3, 500))).unwrap();
    fixture.worker.run();
    assert_eq!(log.size().unwrap().0, 1);
    let mut log = fixture.open(small_options()).unwrap();
    let state = log.get_log_state().now_or_never().unwrap().unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(3, 500)));
    assert_eq!(state.last_log_id, Some(log_id(3, 500)));
    fixture.wait(append(&mut log, entry_range(3, 501..502))).unwrap();
    assert_eq!(all_entries(&mut fixture.open(small_options()).unwrap()), entry_range(3, 501..502));
}

#[test]
fn committed_log_id_is_written_with_next_batch() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    fixture.wait(append(&mut log, entry_range(1, 0..3))).unwrap();
    let syncs = fixture.disk.sync_count();
    for index in 0..3 {
        log.save_committed(Some(log_id(1, index))).now_or_never().unwrap().unwrap();
    }
    fixture.worker.run();
    assert_eq!(fixture.disk.sync_count(), syncs, "a commit is not worth a sync");
    fixture.wait(log.flush()).unwrap();
    let mut log = fixture.open(small_options()).unwrap();
    let committed = log.read_committed().now_or_never().unwrap().unwrap();
    assert_eq!(committed, Some(log_id(1, 2)));
}

/// Nothing may be written after a flush, because the caller may reopen the log immediately, as in
/// an in-process restart.
#[test]
fn after_a_flush_nothing_is_written() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    fixture.wait(append(&mut log, entry_range(1, 0..3))).unwrap();
    // One write makes everything durable, and the second confirms that.
    fixture.disk.inject(Fault::WriteError, 2);
    fixture.wait(log.flush()).unwrap();
    assert!(fixture.fatal.lock().is_empty(), "a third write: {:?}", fixture.fatal);
}

/// Corruption is detected even in entries that became durable with the shutdown's own flush.
#[test]
fn corruption_of_records_synced_at_shutdown_is_not_a_torn_tail() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    let appended = append(&mut log, entry_range(1, 0..3));
    fixture.wait(log.flush()).unwrap();
    appended.now_or_never().expect("durable with the flush").unwrap();
    let position = log.shared.state.lock().index.get(2).unwrap().position.unwrap();
    fixture.disk.flip_bit("wal-0000000000000001", u64::from(position.offset) + 24, 3).unwrap();
    let opened = fixture.open(small_options());
    assert!(matches!(opened, Err(Fatal::Corrupt { .. })), "an acknowledged entry is dropped");
}

#[test]
fn append_with_index_gap_is_rejected() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    fixture.wait(append(&mut log, entry_range(1, 0..3))).unwrap();
    let hole = log.append(entry_range(1, 4..5), IOFlushed::noop()).now_or_never().unwrap();
    assert_eq!(hole.unwrap_err().kind(), io::ErrorKind::InvalidInput);
    assert_eq!(all_entries(&mut log), entry_range(1, 0..3));
}

#[test]
fn a_failed_sync_poisons_the_log() {
    for fault in [Fault::SyncError, Fault::WriteError, Fault::DiskFull] {
        let fixture = LogFixture::new(FaultyDisk::default());
        let mut log = fixture.open(small_options()).unwrap();
        fixture.wait(append(&mut log, entry_range(1, 0..3))).unwrap();
        fixture.disk.inject(fault, 0);
        let first = append(&mut log, entry_range(1, 3..4));
        let second = append(&mut log, entry_range(1, 4..5));
        fixture.worker.run();
        assert!(first.now_or_never().unwrap().is_err());
        assert!(second.now_or_never().unwrap().is_err());
        let writes = fixture.disk.sync_count();
        assert!(fixture.wait(log.save_vote(&Vote::new(1, 1))).is_err());
        assert!(
            log.append(entry_range(1, 5..6), IOFlushed::noop()).now_or_never().unwrap().is_err()
        );
        fixture.worker.run();
        assert_eq!(fixture.disk.sync_count(), writes, "nothing is tried again");
        assert_eq!(fixture.fatal.lock().len(), 1, "told once: {:?}", fixture.fatal);
    }
}

#[test]
fn a_corrupt_entry_is_never_returned() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    fixture.wait(append(&mut log, entry_range(1, 0..3))).unwrap();
    let position = log.shared.state.lock().index.get(1).unwrap().position.unwrap();
    fixture.disk.flip_bit("wal-0000000000000001", u64::from(position.offset) + 40, 3).unwrap();
    let read = log.try_get_log_entries(0..3).now_or_never().unwrap();
    assert_eq!(read.unwrap_err().kind(), io::ErrorKind::InvalidData);
    let told = fixture.fatal.lock().join("");
    assert!(told.contains(&format!("offset {}", position.offset)), "{told}");
}

#[test]
fn a_log_without_its_oldest_segment_is_rejected() {
    let fixture = LogFixture::new(FaultyDisk::default());
    let mut log = fixture.open(small_options()).unwrap();
    for index in 0..100 {
        fixture.wait(append(&mut log, entry_range(1, index..index + 1))).unwrap();
    }
    fixture.disk.remove("wal-0000000000000001").unwrap();
    match fixture.open(small_options()) {
        Err(Fatal::Corrupt { file, detail, .. }) => {
            assert_eq!(file, "wal-0000000000000002");
            assert_eq!(detail, "entry 0 is in an earlier segment, which is missing");
        }
        other => panic!("{:?}", other.err()),
    }
}

#[test]
fn malformed_payloads_are_errors() {
    let mut random = crate::platform::SplitMix64(1);
    for length in 0..200 {
        let bytes: Vec<u8> = (0..length).map(|_| random.next_u64() as u8 % 4).collect();
        for kind in [
            RecordKind::Vote,
            RecordKind::Truncate,
            RecordKind::Purge,
            RecordKind::Committed,
            RecordKind::Entry,
        ] {
            let decoded = LogChange::decode(kind, &bytes);
            let fits = matches!(
                (kind, length),
                (RecordKind::Truncate, 0) | (RecordKind::Vote, _) | (_, 16)
            ) || (kind == RecordKind::Entry && length > 16);
            assert!(fits || decoded.is_err(), "{kind:?} of {length} bytes");
        }
        // The result does not matter, but decoding must not panic.
        drop(decode_entry(Bytes::from(bytes)));
    }
    let blank = [[0; 16].as_slice(), &[0]].concat();
    assert!(decode_entry(Bytes::from(blank)).is_ok());
}
