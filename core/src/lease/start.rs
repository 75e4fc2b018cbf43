//! Gives a new leader's clock the deadlines of the leases that it has inherited, in steps.
//!
//! The leader serves meanwhile: a lease without a deadline has not expired, and can be renewed.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use crate::limits::MAX_LEASE_EXPIRIES_PER_SECOND;

pub(super) struct Start {
    /// When this member began to lead.
    pub(super) at: Duration,
    /// What each lease gets beyond its remaining time.
    extend: Duration,
    /// The lessor's number of grants at that time. Later leases are not inherited.
    pub(super) grants: u64,
    /// The leases from this ID on are not in `sorted` yet.
    pub(super) unvisited: Option<i64>,
    sorted: BinaryHeap<Reverse<Due>>,
    /// The deadlines that were handed out last, at most one second's number.
    latest: VecDeque<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Due {
    pub(super) deadline: Duration,
    pub(super) id: i64,
}

impl Start {
    pub(super) fn new(at: Duration, extend: Duration, grants: u64, leases: usize) -> Start {
        let sorted = BinaryHeap::with_capacity(leases);
        Start { at, extend, grants, unvisited: Some(i64::MIN), sorted, latest: VecDeque::new() }
    }

    /// The deadline of a lease with `left` remaining, before it is spread.
    pub(super) fn earliest_deadline(&self, left: Duration) -> Duration {
        self.at.saturating_add(left).saturating_add(self.extend)
    }

    pub(super) fn add(&mut self, id: i64, left: Duration) {
        self.sorted.push(Reverse(Due { deadline: self.earliest_deadline(left), id }));
    }

    /// The added lease that ends first.
    pub(super) fn take_next(&mut self) -> Option<Due> {
        self.sorted.pop().map(|Reverse(due)| due)
    }

    /// Postpones `deadline` so that at most [`MAX_LEASE_EXPIRIES_PER_SECOND`] leases end in one
    /// second. That gives many holders the time to find the new leader and renew.
    pub(super) fn spread(&mut self, deadline: Duration) -> Duration {
        let is_full = self.latest.len() >= MAX_LEASE_EXPIRIES_PER_SECOND;
        let earlier = self.latest.pop_front_if(|_| is_full);
        let least = earlier.map_or(deadline, |it| it.saturating_add(Duration::from_secs(1)));
        self.latest.push_back(deadline.max(least));
        deadline.max(least)
    }
}
