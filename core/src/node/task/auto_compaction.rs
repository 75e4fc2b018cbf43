//! Automatic compaction: when, and to which revision. CMP-06.
//!
//! Both schedules take the time and the revision as arguments, so that tests need not wait. They
//! are etcd's:
//!
//! * *periodic*, retention `d`: the revision is noted every tenth of `d` (of an hour, if `d` is
//!   longer). The first compaction comes after `d`, the next ones every `d` or every hour,
//!   whichever is shorter, each to the revision noted `d` before.
//! * *revision*, retention `n`: every five minutes to the `n`th revision before the current one.
//!
//! Only the leader compacts. Every member notes revisions, so that a new leader can continue at
//! once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::CompactionRequest;
use crate::auth::Identity;
use crate::error::Error;
use crate::mvcc::Store;
use crate::node::config::{AutoCompaction, NodeConfig};
use crate::node::handles::Handles;
use crate::node::leader::state::Leadership;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::space::SpaceKeeper;
use crate::platform::{Clock, Runtime};

const HOUR: Duration = Duration::from_secs(3600);
/// Notes taken within the shorter of the retention and an hour.
const NOTES_PER_INTERVAL: u32 = 10;
/// How often the revision mode compacts (etcd: `revInterval`).
const REVISION_INTERVAL: Duration = Duration::from_secs(300);

/// The schedule of one mode.
#[derive(Debug)]
struct Schedule {
    mode: AutoCompaction,
    /// Periodic mode: the revisions noted during one retention, the oldest first.
    notes: VecDeque<i64>,
    /// How long after `last_success` the next compaction is due.
    wait: Duration,
    last_success: Duration,
    last_revision: i64,
}

impl Schedule {
    fn new(mode: AutoCompaction, now: Duration) -> Schedule {
        let wait = match mode {
            AutoCompaction::Periodic(retention) => retention,
            _ => REVISION_INTERVAL,
        };
        Schedule { mode, notes: VecDeque::new(), wait, last_success: now, last_revision: 0 }
    }

    /// How long to wait before each call of [`Schedule::due`].
    fn interval(&self) -> Duration {
        match self.mode {
            AutoCompaction::Periodic(retention) => retention.min(HOUR) / NOTES_PER_INTERVAL,
            _ => REVISION_INTERVAL,
        }
    }

    /// Notes the current revision. Called before each wait.
    fn note(&mut self, revision: i64) {
        let AutoCompaction::Periodic(retention) = self.mode else { return };
        let kept = retention.as_nanos() / self.interval().as_nanos().max(1) + 1;
        self.notes.push_back(revision);
        while self.notes.len() as u128 > kept {
            self.notes.pop_front();
        }
    }

    /// The revision to compact to, if a compaction is due. Called after each wait.
    fn due(&self, now: Duration, current: i64) -> Option<i64> {
        let (revision, waited) = match self.mode {
            AutoCompaction::Periodic(_) => {
                (*self.notes.front()?, now.saturating_sub(self.last_success) >= self.wait)
            }
            AutoCompaction::Revision(retention) => (current - retention, true),
            AutoCompaction::Space(_) => return None,
        };
        (waited && revision > 0 && revision != self.last_revision).then_some(revision)
    }

    /// Records that `revision` is compacted, by this schedule or by another request.
    fn done(&mut self, now: Duration, revision: i64) {
        if let AutoCompaction::Periodic(retention) = self.mode {
            self.wait = retention.min(HOUR);
        }
        self.last_success = now;
        self.last_revision = revision;
    }
}

/// Proposes the compactions that `--auto-compaction-mode` asks for.
pub(in crate::node) struct AutoCompactor {
    proposer: Arc<Proposer>,
    store: Arc<Store>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    leadership: Arc<Leadership>,
    space: Arc<SpaceKeeper>,
}

impl AutoCompactor {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(AutoCompactor {
            proposer: path.proposer.clone(),
            store: handles.state.store.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            leadership: handles.leadership.clone(),
            space: handles.space.clone(),
        })
    }

    pub(in crate::node) async fn run(self: Arc<Self>) {
        let Some(mode) = self.config.auto_compaction else { return };
        if let AutoCompaction::Space(retention) = mode {
            return self.space.compact(retention, &*self.proposer).await;
        }
        let mut schedule = Schedule::new(mode, self.clock.now());
        loop {
            schedule.note(self.store.current_revision());
            self.runtime.sleep(schedule.interval()).await;
            if !self.leadership.role().is_leader {
                continue;
            }
            let current = self.store.current_revision();
            let Some(revision) = schedule.due(self.clock.now(), current) else {
                continue;
            };
            self.compact_now(&mut schedule, revision).await;
        }
    }

    async fn compact_now(&self, schedule: &mut Schedule, revision: i64) {
        let begin = self.clock.now();
        let mode = match schedule.mode {
            AutoCompaction::Periodic(_) => "periodic",
            _ => "revision",
        };
        crate::log!(info, revision, "starting auto {mode} compaction");
        let request = CompactionRequest { revision, physical: false };
        let compacted =
            self.proposer.propose(&Identity::Internal, CommandRequest::Compaction(request)).await;
        let now = self.clock.now();
        let took = format!("{:?}", now.saturating_sub(begin));
        match compacted {
            Ok(_) | Err(Error::Compacted) => {
                schedule.done(now, revision);
                crate::log!(info, revision, took, "completed auto {mode} compaction");
            }
            // The loop tries again after the next interval.
            Err(error) => {
                crate::log!(warn, revision, %error, "failed auto {mode} compaction");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a schedule for `hours`, with one new revision a minute; returns the minute and the
    /// revision of each compaction.
    fn run(mode: AutoCompaction, hours: u64) -> Vec<(u64, i64)> {
        let minutes = |time: Duration| time.as_secs() / 60;
        let revision = |time| minutes(time) as i64 + 1;
        let mut schedule = Schedule::new(mode, Duration::ZERO);
        let mut now = Duration::ZERO;
        let mut compacted = Vec::new();
        while now < HOUR * hours as u32 {
            schedule.note(revision(now));
            now += schedule.interval();
            if let Some(to) = schedule.due(now, revision(now)) {
                schedule.done(now, to);
                compacted.push((minutes(now), to));
            }
        }
        compacted
    }

    #[test]
    fn cmp_06_periodic_compaction_keeps_a_retention_and_comes_every_retention() {
        let half_hour = AutoCompaction::Periodic(Duration::from_secs(1800));
        assert_eq!(run(half_hour, 2), [(30, 1), (60, 28), (90, 58), (120, 88)]);
    }

    #[test]
    fn cmp_06_a_long_retention_is_compacted_every_hour() {
        let three_hours = AutoCompaction::Periodic(HOUR * 3);
        let compacted = run(three_hours, 6);
        assert_eq!(compacted.iter().map(|(at, _)| *at).collect::<Vec<_>>(), [180, 240, 300, 360]);
        for (at, revision) in &compacted[1..] {
            let age = *at as i64 + 1 - revision;
            assert!((180..=186).contains(&age), "{age} minutes of history are kept");
        }
    }

    #[test]
    fn cmp_06_revision_compaction_comes_every_five_minutes() {
        let compacted = run(AutoCompaction::Revision(100), 2);
        assert_eq!(compacted.first(), Some(&(100, 1)));
        assert!(compacted.iter().all(|(at, revision)| at % 5 == 0 && *revision == *at as i64 - 99));
    }

    #[test]
    fn cmp_06_a_failed_compaction_is_repeated_after_the_next_interval() {
        let mut schedule = Schedule::new(AutoCompaction::Periodic(HOUR), Duration::ZERO);
        for _ in 0..20 {
            schedule.note(5);
        }
        assert_eq!(schedule.due(HOUR - Duration::from_secs(1), 9), None);
        assert_eq!(schedule.due(HOUR, 9), Some(5));
        assert_eq!(schedule.due(HOUR + schedule.interval(), 9), Some(5));
        schedule.done(HOUR + schedule.interval(), 5);
        assert_eq!(schedule.due(HOUR * 9, 9), None, "nothing was written since");
    }
}
