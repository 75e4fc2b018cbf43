//! Seeded crash tests of the log: power losses, kills and failed syncs.
//!
//! A model records all requested steps in order: a vote, one entry, a truncation, a purge. Because
//! the log has one queue, the state after a crash must equal the result of a prefix of the steps
//! that includes all completed ones. This one check implies that no acknowledged step is lost, the
//! log has no gap, and no vote is rolled back.

use std::collections::BTreeMap;
use std::pin::Pin;

use super::*;
use crate::platform::SplitMix64;

type PendingCall = Pin<Box<dyn Future<Output = io::Result<()>>>>;

#[derive(Clone, Debug)]
enum Step {
    Vote(Vote),
    Entry(Entry),
    Truncate(Option<LogId>),
    Purge(LogId),
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

impl Model {
    fn apply(&mut self, step: &Step) {
        match step {
            Step::Vote(vote) => self.vote = Some(*vote),
            Step::Entry(entry) => drop(self.entries.insert(entry.log_id.index, entry.clone())),
            Step::Truncate(after) => {
                let from = after.map_or(0, |id| id.index + 1);
                self.entries.retain(|index, _| *index < from);
            }
            Step::Purge(upto) => {
                self.entries.retain(|index, _| *index > upto.index);
                self.purged = Some(*upto);
            }
        }
    }

    fn last(&self) -> Option<LogId> {
        self.entries.values().next_back().map(|entry| entry.log_id).or(self.purged)
    }

    fn next_index(&self) -> u64 {
        self.last().map_or(0, |id| id.index + 1)
    }

    fn from_log(log: &mut Log) -> Model {
        let state = log.get_log_state().now_or_never().unwrap().unwrap();
        let entries =
            all_entries(log).into_iter().map(|entry| (entry.log_id.index, entry)).collect();
        let vote = log.read_vote().now_or_never().unwrap().unwrap();
        let model = Model { vote, purged: state.last_purged_log_id, entries };
        assert_eq!(model.last(), state.last_log_id);
        model
    }
}

/// One run of the log, from opening it until a crash.
struct LogRun {
    random: SplitMix64,
    log: Log,
    term: u64,
    committed: Option<LogId>,
    /// The state when the log was opened; `requested` is the state after all steps.
    opened: Model,
    requested: Model,
    steps: Vec<Step>,
    /// The number of completed steps.
    completed: usize,
    waiting: VecDeque<(usize, PendingCall)>,
}

impl LogRun {
    fn new(seed: u64, mut log: Log) -> LogRun {
        let opened = Model::from_log(&mut log);
        let vote_term = opened.vote.map_or(0, |vote| vote.leader_id.term);
        let term = opened.last().map_or(0, |id| id.leader_id.term).max(vote_term) + 1;
        let committed = log.read_committed().now_or_never().unwrap().unwrap();
        LogRun {
            random: SplitMix64(seed),
            log,
            term,
            committed,
            requested: opened.clone(),
            opened,
            steps: Vec::new(),
            completed: 0,
            waiting: VecDeque::new(),
        }
    }

    fn record_step(&mut self, step: Step) {
        self.requested.apply(&step);
        self.steps.push(step);
    }

    fn track_call(&mut self, mut call: PendingCall) {
        if call.as_mut().now_or_never().is_none() {
            self.waiting.push_back((self.steps.len(), call));
        }
    }

    fn random_action(&mut self) {
        let mut log = self.log.clone();
        match self.random.next_below(100) {
            0..60 => {
                let mut entries = Vec::new();
                for _ in 0..1 + self.random.next_below(4) {
                    let fill = self.random.next_u64() as u8;
                    let command = vec![fill; self.random.next_below(300) as usize];
                    entries.push(entry(self.term, self.requested.next_index(), command));
                    self.record_step(Step::Entry(entries[entries.len() - 1].clone()));
                }
                let (done, durable) = TypeConfig::<StepRuntime>::oneshot();
                let appended = log.append(entries, IOFlushed::signal(done)).now_or_never();
                if appended.expect("append never waits").is_ok() {
                    self.track_call(Box::pin(durable.map(|done| done.expect("completed"))));
                }
            }
            60..75 => {
                self.term += 1;
                let vote = Vote::new(self.term, self.random.next_below(5));
                self.record_step(Step::Vote(vote));
                self.track_call(Box::pin(async move { log.save_vote(&vote).await }));
            }
            75..85 => {
                // Committed entries are never truncated.
                let from = self.committed.map_or(0, |id| id.index + 1);
                let uncommitted = self.requested.entries.range(from..).count() as u64;
                let kept =
                    self.requested.entries.len() as u64 - self.random.next_below(uncommitted + 1);
                let after = self.requested.entries.values().take(kept as usize).next_back();
                let after = after.map(|entry| entry.log_id).or(self.requested.purged);
                self.term += 1;
                self.record_step(Step::Truncate(after));
                self.track_call(Box::pin(async move { log.truncate_after(after).await }));
            }
            85..93 => {
                let ids: Vec<_> =
                    self.requested.entries.values().map(|entry| entry.log_id).collect();
                let mut upto = ids.get(self.random.next_below(ids.len() as u64) as usize).copied();
                if self.random.chance(10) {
                    self.term += 1;
                    upto = Some(log_id(
                        self.term,
                        self.requested.next_index() + self.random.next_below(9),
                    ));
                }
                if let Some(upto) = upto {
                    self.record_step(Step::Purge(upto));
                    log.purge(upto).now_or_never().expect("purge never waits").ok();
                }
            }
            _ => {
                self.committed = self.requested.last();
                log.save_committed(self.committed).now_or_never().unwrap().unwrap();
            }
        }
    }

    /// Checks which calls are complete. They must complete in the order in which they were made.
    fn poll(&mut self) {
        let mut failed = false;
        for (steps, mut call) in std::mem::take(&mut self.waiting) {
            match call.as_mut().now_or_never() {
                None => self.waiting.push_back((steps, call)),
                Some(Err(_)) => failed = true,
                Some(Ok(())) => {
                    assert!(!failed && self.waiting.is_empty(), "completed out of order");
                    self.completed = steps;
                }
            }
        }
    }

    /// Checks a log that was opened after the crash; returns its content.
    fn check(&self, log: &mut Log) -> Model {
        let found = Model::from_log(log);
        let mut model = self.opened.clone();
        let (completed, rest) = self.steps.split_at(self.completed);
        completed.iter().for_each(|step| model.apply(step));
        let mut rest = rest.iter();
        while model != found {
            let Some(step) = rest.next() else {
                panic!("not a result of the steps: {found:?}\nlast state: {model:?}");
            };
            model.apply(step);
        }
        let committed = log.read_committed().now_or_never().unwrap().unwrap();
        assert!(committed.map(|id| id.index) <= found.last().map(|id| id.index));
        found
    }
}

/// How a run ends.
#[derive(Clone, Copy, Debug)]
enum CrashKind {
    PowerLoss { syncs: u64 },
    SyncError { syncs: u64 },
    Kill,
}

/// Opens the log on `disk`. The power may fail meanwhile.
fn open(disk: FaultyDisk, random: &mut SplitMix64, options: &LogOptions) -> (LogFixture, Log) {
    let mut fixture = LogFixture::new(disk);
    while random.chance(20) {
        fixture.disk.inject(Fault::PowerLoss, random.next_below(2));
        let opened = fixture.open(options.clone());
        assert!(!matches!(opened, Err(Fatal::Corrupt { .. })), "{:?}", opened.err());
        fixture = LogFixture::new(fixture.disk.crash(random.next_u64()));
    }
    let log = fixture.open(options.clone()).unwrap();
    (fixture, log)
}

fn run_actions(fixture: &LogFixture, log_run: &mut LogRun, actions: usize, end: CrashKind) {
    match end {
        CrashKind::PowerLoss { syncs } => fixture.disk.inject(Fault::PowerLoss, syncs),
        CrashKind::SyncError { syncs } => fixture.disk.inject(Fault::SyncError, syncs),
        CrashKind::Kill => {}
    }
    for _ in 0..actions {
        log_run.random_action();
        if log_run.random.chance(40) {
            fixture.worker.run();
            log_run.poll();
            if !fixture.fatal.lock().is_empty() {
                return;
            }
            assert_eq!(Model::from_log(&mut log_run.log), log_run.requested);
        }
    }
}

fn random_options(random: &mut SplitMix64) -> LogOptions {
    LogOptions {
        wal: WalOptions {
            segment_bytes: 256 + random.next_below(4000),
            preallocate_bytes: 1 + random.next_below(2000),
        },
        cache_bytes: random.next_below(3000) as usize,
        batch_bytes: 1 + random.next_below(2000) as usize,
        read_bytes: 1 + random.next_below(1000) as usize,
        owner: LogOwner { cluster_id: random.next_below(2), member_id: random.next_below(2) },
        ..LogOptions::default()
    }
}

fn run_crash_cycles(seed: u64, ends: impl Fn(&mut SplitMix64) -> CrashKind) {
    let mut random = SplitMix64(seed);
    let options = random_options(&mut random);
    let (mut fixture, log) = open(FaultyDisk::default(), &mut random, &options);
    let mut log_run = LogRun::new(random.next_u64(), log);
    for _ in 0..4 {
        let end = ends(&mut random);
        run_actions(&fixture, &mut log_run, 60, end);
        // Without a power loss, the next process finds everything that was written, durable or not.
        let disk = match end {
            CrashKind::PowerLoss { .. } => fixture.disk.crash(random.next_u64()),
            CrashKind::SyncError { .. } | CrashKind::Kill => fixture.disk.clone(),
        };
        let (opened, mut log) = open(disk, &mut random, &options);
        let found = log_run.check(&mut log);
        // Crash again: everything that a reopened log returns must already be durable, or a vote
        // that it returned could be rolled back.
        let (opened, mut log) = open(opened.disk.crash(random.next_u64()), &mut random, &options);
        assert_eq!(Model::from_log(&mut log), found);
        (fixture, log_run) = (opened, LogRun::new(random.next_u64(), log));
    }
}

#[test]
fn acknowledged_writes_survive_power_loss_in_1000_seeds() {
    for seed in 0..1000 {
        let run = || {
            run_crash_cycles(seed, |random| CrashKind::PowerLoss { syncs: random.next_below(40) })
        };
        with_seed_report(seed, run);
    }
}

#[test]
fn log_recovers_from_power_loss_at_every_sync_boundary() {
    for seed in 0..20 {
        for syncs in 0..40 {
            with_seed_report(seed, || run_crash_cycles(seed, |_| CrashKind::PowerLoss { syncs }));
        }
    }
}

#[test]
fn records_recovered_after_a_kill_or_a_failed_sync_are_durable() {
    for seed in 0..300 {
        let run = || {
            run_crash_cycles(seed, |random| match random.chance(50) {
                true => CrashKind::Kill,
                false => CrashKind::SyncError { syncs: random.next_below(30) },
            })
        };
        with_seed_report(seed, run);
    }
}

fn with_seed_report(seed: u64, run: impl FnOnce()) {
    if std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_err() {
        panic!("seed {seed}");
    }
}
