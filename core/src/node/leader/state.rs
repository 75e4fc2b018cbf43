//! The cached leader and role, readable from any thread, with notification of changes.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use crate::raft::Role;
use crate::sync::Mutex;

/// The last known [`Role`], kept current by `RoleMonitor::update_role`.
#[derive(Default)]
pub(crate) struct LeaderState {
    role: Mutex<Role>,
    term: AtomicU64,
    changes_seen: AtomicU64,
    waiters: Mutex<Waiters>,
    /// When a quorum last responded to the leader, according to the leader's messages, in
    /// milliseconds of the host's monotonic time.
    pub(in crate::node) quorum_ack_millis: AtomicU64,
    has_led: AtomicBool,
}

impl LeaderState {
    pub(crate) fn role(&self) -> Role {
        *self.role.lock()
    }

    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    /// Whether this process leads, or has heard from a leader. After a restart, Raft still reports
    /// the leader from before.
    pub(crate) fn has_heard_leader(&self) -> bool {
        self.quorum_ack_millis.load(Ordering::Relaxed) != 0 || self.has_led.load(Ordering::Relaxed)
    }

    pub(crate) fn changes_seen(&self) -> u64 {
        self.changes_seen.load(Ordering::Relaxed)
    }

    /// Stores a new role and wakes the tasks that wait for a role change. Returns the previous
    /// role.
    pub(crate) fn update(&self, role: Role) -> Role {
        let former = std::mem::replace(&mut *self.role.lock(), role);
        self.term.store(role.term, Ordering::Relaxed);
        self.has_led.fetch_or(role.is_leader, Ordering::Relaxed);
        if former.leader != role.leader && role.leader.is_some() {
            self.changes_seen.fetch_add(1, Ordering::Relaxed);
        }
        if former != role {
            self.wake();
        }
        former
    }

    /// Wakes the waiting tasks without a role change, for example when the leader starts accepting
    /// writes.
    pub(crate) fn wake(&self) {
        let woken = {
            let mut waiters = self.waiters.lock();
            waiters.changes += 1;
            std::mem::take(&mut waiters.wakers)
        };
        woken.into_values().for_each(Waker::wake);
    }

    /// Returns at the next change of role, or [`LeaderState::wake`], after this call.
    pub(crate) fn changed(&self) -> RoleChanged<'_> {
        RoleChanged {
            leader_state: self,
            changes_at_start: self.waiters.lock().changes,
            waiter_id: None,
        }
    }
}

/// The tasks that wait for a role change. Every pending proposal may be a waiter, and most of them
/// time out and register again repeatedly, so insertion and removal are O(log n).
#[derive(Default)]
struct Waiters {
    /// The number of role changes so far.
    changes: u64,
    next_waiter_id: u64,
    /// The wakers by waiter ID, in registration order.
    wakers: BTreeMap<u64, Waker>,
}

/// A future that completes at the next role change.
pub(crate) struct RoleChanged<'a> {
    leader_state: &'a LeaderState,
    /// The number of role changes when this future was created.
    changes_at_start: u64,
    waiter_id: Option<u64>,
}

impl Future for RoleChanged<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut waiters = self.leader_state.waiters.lock();
        if waiters.changes != self.changes_at_start {
            return Poll::Ready(());
        }
        let waiter_id = self.waiter_id.unwrap_or(waiters.next_waiter_id);
        if self.waiter_id.is_none() {
            waiters.next_waiter_id += 1;
        }
        waiters.wakers.insert(waiter_id, context.waker().clone());
        drop(waiters);
        self.waiter_id = Some(waiter_id);
        Poll::Pending
    }
}

impl Drop for RoleChanged<'_> {
    fn drop(&mut self) {
        if let Some(waiter_id) = self.waiter_id {
            self.leader_state.waiters.lock().wakers.remove(&waiter_id);
        }
    }
}

/// Decides when a member has lost its leader: after three election timeouts without one. Streams
/// that require a leader are then cancelled, as in etcd (W-06).
#[derive(Default)]
pub struct LeaderLossDetector {
    leaderless_checks: u32,
}

impl LeaderLossDetector {
    /// How many times per election timeout [`LeaderLossDetector::check`] is called.
    pub const CHECKS_PER_TIMEOUT: u32 = 10;

    /// Records whether there is a leader now. Returns whether the leader counts as lost.
    pub fn check(&mut self, has_leader: bool) -> bool {
        self.leaderless_checks =
            if has_leader { 0 } else { self.leaderless_checks.saturating_add(1) };
        self.leaderless_checks >= 3 * Self::CHECKS_PER_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn waiting_tasks_are_woken_once_and_removed_when_dropped() {
        let leadership = LeaderState::default();
        let mut context = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..1_000).map(|_| leadership.changed()).collect();
        for _ in 0..3 {
            assert!(waiting.iter_mut().all(|one| one.poll_unpin(&mut context).is_pending()));
            assert_eq!(leadership.waiters.lock().wakers.len(), waiting.len());
        }
        waiting.truncate(10);
        assert_eq!(leadership.waiters.lock().wakers.len(), 10);
        let role = Role { term: 1, leader: Some(1), ..Role::default() };
        leadership.update(role);
        assert!(waiting.iter_mut().all(|one| one.poll_unpin(&mut context).is_ready()));
        // A new waiter is woken neither by an update with the same role nor by an earlier change.
        let mut next = leadership.changed();
        leadership.update(role);
        assert!(next.poll_unpin(&mut context).is_pending());
    }
}
