//! Lessor promotion: incrementally sets the deadlines of the leases that a new leader inherits.
//!
//! The leader keeps serving meanwhile: a lease without a deadline has not expired, and can be
//! renewed.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use crate::limits::MAX_LEASE_EXPIRIES_PER_SECOND;

pub(super) struct Promotion {
    /// When this member became leader.
    pub(super) started_at: Duration,
    /// The grace period that is added to each lease's remaining time.
    grace_period: Duration,
    /// The lessor's grant count at promotion. Leases granted later are not inherited.
    pub(super) grant_count: u64,
    /// The first lease ID that has not been added to `deadline_heap`; `None` once all have been
    /// added.
    pub(super) next_unvisited: Option<i64>,
    deadline_heap: BinaryHeap<Reverse<LeaseDeadline>>,
    /// The most recently assigned deadlines, at most as many as may expire in one second.
    recent_deadlines: VecDeque<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaseDeadline {
    pub(super) deadline: Duration,
    pub(super) id: i64,
}

impl Promotion {
    pub(super) fn new(
        started_at: Duration,
        grace_period: Duration,
        grant_count: u64,
        leases: usize,
    ) -> Promotion {
        let deadline_heap = BinaryHeap::with_capacity(leases);
        Promotion {
            started_at,
            grace_period,
            grant_count,
            next_unvisited: Some(i64::MIN),
            deadline_heap,
            recent_deadlines: VecDeque::new(),
        }
    }

    /// The deadline of a lease with `left` remaining, before expiries are spread out.
    pub(super) fn earliest_deadline(&self, left: Duration) -> Duration {
        self.started_at.saturating_add(left).saturating_add(self.grace_period)
    }

    pub(super) fn add(&mut self, id: i64, left: Duration) {
        self.deadline_heap
            .push(Reverse(LeaseDeadline { deadline: self.earliest_deadline(left), id }));
    }

    /// Pops the lease with the earliest deadline.
    pub(super) fn pop_earliest(&mut self) -> Option<LeaseDeadline> {
        self.deadline_heap.pop().map(|Reverse(due)| due)
    }

    /// Postpones `deadline` so that at most [`MAX_LEASE_EXPIRIES_PER_SECOND`] leases expire in one
    /// second. That gives a large number of holders time to find the new leader and renew.
    pub(super) fn stagger_deadline(&mut self, deadline: Duration) -> Duration {
        let is_full = self.recent_deadlines.len() >= MAX_LEASE_EXPIRIES_PER_SECOND;
        let earlier = self.recent_deadlines.pop_front_if(|_| is_full);
        let least = earlier.map_or(deadline, |it| it.saturating_add(Duration::from_secs(1)));
        self.recent_deadlines.push_back(deadline.max(least));
        deadline.max(least)
    }
}
