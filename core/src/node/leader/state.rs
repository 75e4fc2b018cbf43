//! The cached leader and role, readable from any thread, with notification of changes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::notify::{Broadcast, Changed};
use crate::raft::Role;
use crate::sync::Mutex;

/// The last known [`Role`], kept current by `RoleMonitor::update_role`.
#[derive(Default)]
pub(crate) struct LeaderState {
    role: Mutex<Role>,
    term: AtomicU64,
    changes_seen: AtomicU64,
    waiters: Broadcast,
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
        self.waiters.wake_all();
    }

    /// Returns at the next change of role, or [`LeaderState::wake`], after this call.
    pub(crate) fn changed(&self) -> Changed<'_> {
        self.waiters.changed()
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
    fn only_a_new_role_wakes_the_waiting_tasks() {
        let leadership = LeaderState::default();
        let role = Role { term: 1, leader: Some(1), ..Role::default() };
        let first = leadership.changed();
        leadership.update(role);
        assert!(first.now_or_never().is_some());
        let next = leadership.changed();
        leadership.update(role);
        assert!(next.now_or_never().is_none());
    }
}
