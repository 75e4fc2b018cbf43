//! The current leader and role, readable from any thread without asking Raft, and a way to wait for
//! a change.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use crate::raft::Role;
use crate::sync::Mutex;

/// The last known [`Role`], kept current by `RoleMonitor::take_role`.
#[derive(Default)]
pub(crate) struct Leadership {
    role: Mutex<Role>,
    term: AtomicU64,
    changes_seen: AtomicU64,
    waiters: Mutex<Waiters>,
    /// When a quorum last answered the leader, according to the leader's messages, in milliseconds
    /// of the host's monotonic time.
    pub(in crate::node) heard_millis: AtomicU64,
}

impl Leadership {
    pub(crate) fn role(&self) -> Role {
        *self.role.lock()
    }

    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }

    pub(crate) fn changes_seen(&self) -> u64 {
        self.changes_seen.load(Ordering::Relaxed)
    }

    /// Stores a new role and wakes the tasks that wait for one; returns the former role.
    pub(crate) fn update(&self, role: Role) -> Role {
        let former = std::mem::replace(&mut *self.role.lock(), role);
        self.term.store(role.term, Ordering::Relaxed);
        if former.leader != role.leader && role.leader.is_some() {
            self.changes_seen.fetch_add(1, Ordering::Relaxed);
        }
        if former != role {
            self.wake();
        }
        former
    }

    /// Wakes the waiting tasks, for example because the leader accepts writes now.
    pub(crate) fn wake(&self) {
        let woken = {
            let mut waiters = self.waiters.lock();
            waiters.changes += 1;
            std::mem::take(&mut waiters.wakers)
        };
        woken.into_values().for_each(Waker::wake);
    }

    /// Returns at the next change of role, or [`Leadership::wake`], after this call.
    pub(crate) fn changed(&self) -> RoleChanged<'_> {
        RoleChanged { leadership: self, seen: self.waiters.lock().changes, ticket: None }
    }
}

/// The tasks that wait for a change of role. Every pending proposal may be one, and most of them
/// give up and come back again and again, so adding and removing one costs only the logarithm of
/// their number.
#[derive(Default)]
struct Waiters {
    /// Changes of role so far.
    changes: u64,
    next_ticket: u64,
    /// In the order of their tickets.
    wakers: BTreeMap<u64, Waker>,
}

/// Ends at the next change of role.
pub(crate) struct RoleChanged<'a> {
    leadership: &'a Leadership,
    /// The number of changes when this future was made.
    seen: u64,
    ticket: Option<u64>,
}

impl Future for RoleChanged<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut waiters = self.leadership.waiters.lock();
        if waiters.changes != self.seen {
            return Poll::Ready(());
        }
        let ticket = self.ticket.unwrap_or(waiters.next_ticket);
        if self.ticket.is_none() {
            waiters.next_ticket += 1;
        }
        waiters.wakers.insert(ticket, context.waker().clone());
        drop(waiters);
        self.ticket = Some(ticket);
        Poll::Pending
    }
}

impl Drop for RoleChanged<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.leadership.waiters.lock().wakers.remove(&ticket);
        }
    }
}

/// Decides when a member has lost its leader: after three election timeouts without one. Streams
/// that require a leader end then, as in etcd (W-06).
#[derive(Default)]
pub struct LeaderLoss {
    misses: u32,
}

impl LeaderLoss {
    /// How many times per election timeout [`LeaderLoss::look`] is called.
    pub const LOOKS_PER_TIMEOUT: u32 = 10;

    /// Records whether there is a leader now. Returns whether it is lost.
    pub fn look(&mut self, has_leader: bool) -> bool {
        self.misses = if has_leader { 0 } else { self.misses.saturating_add(1) };
        self.misses >= 3 * Self::LOOKS_PER_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::task::noop_waker_ref;

    use super::*;

    #[test]
    fn waiting_tasks_are_woken_once_and_removed_when_dropped() {
        let leadership = Leadership::default();
        let mut context = Context::from_waker(noop_waker_ref());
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
        // Neither the same role again nor an earlier change wakes a new waiter.
        let mut next = leadership.changed();
        leadership.update(role);
        assert!(next.poll_unpin(&mut context).is_pending());
    }
}
