//! Automatic compaction: when, and to which revision. CMP-06.
//!
//! Both schedules take the time and the revision as arguments, so that tests need not wait. They
//! are etcd's:
//!
//! * *periodic*, retention `d`: the revision is sampled every tenth of `d` (of an hour, if `d` is
//!   longer). The first compaction comes after `d`, the next ones every `d` or every hour,
//!   whichever is shorter, each to the revision sampled `d` earlier.
//! * *revision*, retention `n`: every five minutes to the `n`th revision before the current one.
//!
//! Only the leader compacts. Every member samples revisions, so that a new leader can continue at
//! once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::etcdserverpb::CompactionRequest;
use crate::api::identity::Identity;
use crate::error::Error;
use crate::mvcc::Store;
use crate::node::config::{AutoCompaction, NodeConfig};
use crate::node::handles::Handles;
use crate::node::leader::state::LeaderState;
use crate::node::request_path::RequestPath;
use crate::node::request_path::propose::Proposer;
use crate::node::space::SpaceReclaimer;
use crate::platform::{Clock, Runtime};
use crate::standby::StandbyState;

const HOUR: Duration = Duration::from_secs(3600);
/// The number of revision samples per retention period, or per hour if that is shorter.
const SAMPLES_PER_INTERVAL: u32 = 10;
/// How often the revision mode compacts (etcd: `revInterval`).
const REVISION_INTERVAL: Duration = Duration::from_secs(300);

/// The compaction schedule of the periodic or revision mode.
#[derive(Debug)]
struct CompactionSchedule {
    mode: AutoCompaction,
    /// Periodic mode: the revisions sampled during one retention period, oldest first.
    samples: VecDeque<i64>,
    /// How long after `last_success` the next compaction is due.
    next_delay: Duration,
    last_success: Duration,
    last_revision: i64,
}

impl CompactionSchedule {
    fn new(mode: AutoCompaction, now: Duration) -> CompactionSchedule {
        let next_delay = match mode {
            AutoCompaction::Periodic(retention) => retention,
            _ => REVISION_INTERVAL,
        };
        CompactionSchedule {
            mode,
            samples: VecDeque::new(),
            next_delay,
            last_success: now,
            last_revision: 0,
        }
    }

    /// How long to wait before each call of [`CompactionSchedule::due_revision`].
    fn interval(&self) -> Duration {
        match self.mode {
            AutoCompaction::Periodic(retention) => retention.min(HOUR) / SAMPLES_PER_INTERVAL,
            _ => REVISION_INTERVAL,
        }
    }

    /// Samples the current revision. Called before each wait.
    fn sample(&mut self, revision: i64) {
        let AutoCompaction::Periodic(retention) = self.mode else { return };
        let kept = retention.as_nanos() / self.interval().as_nanos().max(1) + 1;
        self.samples.push_back(revision);
        while self.samples.len() as u128 > kept {
            self.samples.pop_front();
        }
    }

    /// The revision to compact to, if a compaction is due. Called after each wait.
    fn due_revision(&self, now: Duration, current: i64) -> Option<i64> {
        let (revision, waited) = match self.mode {
            AutoCompaction::Periodic(_) => {
                (*self.samples.front()?, now.saturating_sub(self.last_success) >= self.next_delay)
            }
            AutoCompaction::Revision(retention) => (current - retention, true),
            AutoCompaction::Space(_) => return None,
        };
        (waited && revision > 0 && revision != self.last_revision).then_some(revision)
    }

    /// Records that `revision` is compacted, by this schedule or by another request.
    fn record_compaction(&mut self, now: Duration, revision: i64) {
        if let AutoCompaction::Periodic(retention) = self.mode {
            self.next_delay = retention.min(HOUR);
        }
        self.last_success = now;
        self.last_revision = revision;
    }
}

/// Proposes the compactions that `--auto-compaction-mode` asks for.
pub(in crate::node) struct AutoCompactor {
    proposer: Arc<Proposer>,
    store: Arc<Store>,
    standby: Arc<StandbyState>,
    config: Arc<NodeConfig>,
    runtime: Runtime,
    clock: Clock,
    leader_state: Arc<LeaderState>,
    space: Arc<SpaceReclaimer>,
}

impl AutoCompactor {
    pub(in crate::node) fn new(handles: &Handles, path: &RequestPath) -> Arc<Self> {
        Arc::new(AutoCompactor {
            proposer: path.proposer.clone(),
            store: handles.state.store.clone(),
            standby: handles.state.standby.clone(),
            config: handles.config.clone(),
            runtime: handles.runtime,
            clock: handles.clock.clone(),
            leader_state: handles.leader_state.clone(),
            space: handles.space.clone(),
        })
    }

    pub(in crate::node) async fn run(self: Arc<Self>) {
        let Some(mode) = self.config.auto_compaction else { return };
        if let AutoCompaction::Space(retention) = mode {
            return self.space.compact(retention, &*self.proposer).await;
        }
        let mut schedule = CompactionSchedule::new(mode, self.clock.now());
        loop {
            schedule.sample(self.store.current_revision());
            self.runtime.sleep(schedule.interval()).await;
            // A standby compacts when its primary does.
            if !self.leader_state.role().is_leader || self.standby.role().is_standby() {
                continue;
            }
            let current = self.store.current_revision();
            let Some(revision) = schedule.due_revision(self.clock.now(), current) else {
                continue;
            };
            self.compact_now(&mut schedule, revision).await;
        }
    }

    async fn compact_now(&self, schedule: &mut CompactionSchedule, revision: i64) {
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
                schedule.record_compaction(now, revision);
                crate::log!(info, revision, took, "completed auto {mode} compaction");
            }
            // The loop retries after the next interval.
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
        let mut schedule = CompactionSchedule::new(mode, Duration::ZERO);
        let mut now = Duration::ZERO;
        let mut compacted = Vec::new();
        while now < HOUR * hours as u32 {
            schedule.sample(revision(now));
            now += schedule.interval();
            if let Some(to) = schedule.due_revision(now, revision(now)) {
                schedule.record_compaction(now, to);
                compacted.push((minutes(now), to));
            }
        }
        compacted
    }

    #[test]
    fn cmp_06_periodic_compaction_runs_once_per_retention_period() {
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
    fn cmp_06_revision_compaction_runs_every_five_minutes() {
        let compacted = run(AutoCompaction::Revision(100), 2);
        assert_eq!(compacted.first(), Some(&(100, 1)));
        assert!(compacted.iter().all(|(at, revision)| at % 5 == 0 && *revision == *at as i64 - 99));
    }

    #[test]
    fn cmp_06_a_failed_compaction_is_retried_after_the_next_interval() {
        let mut schedule = CompactionSchedule::new(AutoCompaction::Periodic(HOUR), Duration::ZERO);
        for _ in 0..20 {
            schedule.sample(5);
        }
        assert_eq!(schedule.due_revision(HOUR - Duration::from_secs(1), 9), None);
        assert_eq!(schedule.due_revision(HOUR, 9), Some(5));
        assert_eq!(schedule.due_revision(HOUR + schedule.interval(), 9), Some(5));
        schedule.record_compaction(HOUR + schedule.interval(), 5);
        assert_eq!(schedule.due_revision(HOUR * 9, 9), None, "nothing was written since");
    }
}
