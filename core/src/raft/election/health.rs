//! Decides whether a leader can still serve (rules 9 to 11).

use std::time::Duration;

use crate::raft::replication::followers::FollowerContact;
use crate::raft::timeouts::Timeouts;

/// A log write counts as stalled only if it takes this many times longer than on the other voters
/// (rule 22).
const LOG_STALL_FACTOR: u32 = 3;
/// Like `LOG_STALL_FACTOR`, for the state machine, whose flush takes several syncs.
const APPLY_STALL_FACTOR: u32 = 6;

/// A point-in-time summary of the voters, as the leader sees them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QuorumStatus {
    pub majority: usize,
    /// How many other voters form a majority together with the leader.
    pub required_peers: usize,
    pub peer_count: usize,
    /// How many of the other voters respond.
    pub responsive_peers: usize,
    /// How many of the responsive voters report that their requests do not reach the leader.
    pub one_way_peers: usize,
    /// How long a majority's responses have been overdue.
    pub overdue_for: Duration,
    /// How long a majority without the leader takes to persist entries. Unresponsive voters count
    /// as fast, because they may merely be isolated from the leader.
    pub majority_store_time: Duration,
    /// How long the fastest responsive voter takes to store entries.
    pub best_store_time: Duration,
}

impl QuorumStatus {
    /// Summarises the contacts with the `others`, which are sorted by how overdue their responses
    /// are. A leader that is being removed is not counted in `voters`.
    pub(super) fn from_contacts(
        voters: usize,
        others: &[(u64, FollowerContact)],
        now: Duration,
        timeouts: &Timeouts,
    ) -> QuorumStatus {
        assert!((others.len()..=others.len() + 1).contains(&voters));
        let majority = voters / 2 + 1;
        let required_peers = (majority - (voters - others.len())).min(others.len());
        let contacts = others.iter().map(|(_, contact)| contact);
        let responsive = contacts.filter(|contact| contact.overdue_for(now) < timeouts.election);
        // Over a slow link, a follower mistakes a late response for a lost one. So reports that the
        // leader is unreachable count only if at least one comes from a follower with a fast link.
        let reports = responsive.clone().filter(|one| one.cannot_reach_leader);
        let is_credible = reports.clone().any(|one| one.round_trip < timeouts.election);
        let mut store_times: Vec<_> =
            responsive.clone().map(|one| one.store_time.estimate(now)).collect();
        store_times.sort_unstable();
        let best_store_time = store_times.first().copied().unwrap_or_default();
        let slowest_needed = majority.checked_sub(others.len() - store_times.len() + 1);
        let majority_store_time = slowest_needed.and_then(|position| store_times.get(position));
        QuorumStatus {
            majority_store_time: majority_store_time.copied().unwrap_or_default(),
            best_store_time,
            majority,
            required_peers,
            peer_count: others.len(),
            responsive_peers: responsive.count(),
            one_way_peers: if is_credible { reports.count() } else { 0 },
            overdue_for: others[..required_peers]
                .last()
                .map_or(Duration::ZERO, |(_, last)| last.overdue_for(now)),
        }
    }
}

/// How long each of the leader's faults has lasted. The durations count heartbeats instead of
/// reading the clock, so that a pause of this process does not look like a fault.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeaderHealth {
    quorum: QuorumStatus,
    no_quorum_for: Duration,
    log_stalled_for: Duration,
    apply_stalled_for: Duration,
    /// The longest grace period (see [`ApplyStall`]) seen during the current apply stall.
    apply_grace_period: Duration,
    unreachable_for: Duration,
}

/// Committed entries are waiting, and the state machine has made no progress since the last
/// heartbeat.
#[derive(Clone, Copy)]
pub(super) struct ApplyStall {
    /// How long a large entry and its flush may take on a healthy disk.
    pub grace_period: Duration,
}

/// How a leader gives up its leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderExit {
    Transfer(ExitCause),
    StepDown(ExitCause),
}

/// Why a leader gives up its leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ExitCause {
    #[error("quorum is not active")]
    NoQuorum,
    #[error("its log's disk hangs")]
    LogStalled,
    #[error("it cannot apply entries; its database's disk may hang")]
    ApplyStalled,
    #[error("the other members cannot connect to its peer URLs")]
    NotCallable,
}

impl LeaderHealth {
    /// Returns the health after one more heartbeat interval.
    pub(super) fn tick(
        self,
        quorum: QuorumStatus,
        log_stalled: Duration,
        apply_stall: Option<ApplyStall>,
        timeouts: &Timeouts,
    ) -> LeaderHealth {
        assert!(quorum.one_way_peers <= quorum.responsive_peers);
        assert!(quorum.responsive_peers <= quorum.peer_count);
        let longer = |lasted: Duration| lasted + timeouts.heartbeat;
        let longer_if = |holds: bool, lasted| if holds { longer(lasted) } else { Duration::ZERO };
        let callers = quorum.responsive_peers - quorum.one_way_peers;
        LeaderHealth {
            quorum,
            no_quorum_for: longer(self.no_quorum_for).min(quorum.overdue_for),
            log_stalled_for: longer(self.log_stalled_for).min(log_stalled),
            apply_stalled_for: longer_if(apply_stall.is_some(), self.apply_stalled_for),
            apply_grace_period: apply_stall
                .map_or(Duration::ZERO, |stall| stall.grace_period.max(self.apply_grace_period)),
            unreachable_for: longer_if(callers < quorum.required_peers, self.unreachable_for),
        }
    }

    /// Returns how long the log and the state machine have been stalled; zero if the other voters
    /// are about as slow. Their acknowledgements may also be late because of this member's links,
    /// so a very long stall always counts.
    fn stall_durations(&self, timeouts: &Timeouts) -> (Duration, Duration) {
        let unless_below = |stall, usual| if stall < usual { Duration::ZERO } else { stall };
        let log = (self.quorum.majority_store_time * LOG_STALL_FACTOR).min(timeouts.longest_sync);
        let state =
            (self.quorum.best_store_time * APPLY_STALL_FACTOR).min(timeouts.longest_sync * 2);
        let apply_stalled = self.apply_stalled_for.saturating_sub(self.apply_grace_period);
        (unless_below(self.log_stalled_for, log), unless_below(apply_stalled, state))
    }

    /// Decides whether the leader must give up its leadership, and how.
    pub(super) fn evaluate(&self, timeouts: &Timeouts) -> Option<LeaderExit> {
        let QuorumStatus { majority, peer_count, responsive_peers, .. } = self.quorum;
        let (log_stalled, apply_stalled) = self.stall_durations(timeouts);
        // Voters that do not respond to this member may still respond to its successor.
        let useless_for = self.unreachable_for.max(apply_stalled);
        let may_be_partitioned = peer_count >= majority && useless_for >= timeouts.hung_disk;
        if self.no_quorum_for >= timeouts.quorum_loss {
            Some(LeaderExit::StepDown(ExitCause::NoQuorum))
        } else if responsive_peers < majority && !may_be_partitioned {
            let hangs = log_stalled >= timeouts.hung_disk;
            (hangs && peer_count >= majority).then_some(LeaderExit::StepDown(ExitCause::LogStalled))
        } else if log_stalled >= timeouts.log_stall {
            Some(LeaderExit::Transfer(ExitCause::LogStalled))
        } else if apply_stalled >= timeouts.hung_disk {
            Some(LeaderExit::Transfer(ExitCause::ApplyStalled))
        } else if self.unreachable_for >= timeouts.election {
            Some(LeaderExit::Transfer(ExitCause::NotCallable))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ExitCause::*;
    use super::LeaderExit::*;
    use super::*;
    use crate::raft::replication::followers::Followers;

    #[test]
    fn persistent_fault_ends_leadership_after_its_timeout() {
        // Columns: the rule, the number of other voters, how many of them respond, the fault, and
        // after how many milliseconds the leadership ends.
        for (rule, others, responsive_peers, fault, expected) in [
            (9, 2, 1, None, None),
            (9, 2, 0, Some(NoQuorum), Some((2_000, StepDown(NoQuorum)))),
            (10, 2, 2, Some(LogStalled), Some((2_000, Transfer(LogStalled)))),
            (10, 2, 1, Some(LogStalled), Some((5_000, StepDown(LogStalled)))),
            (10, 1, 1, Some(LogStalled), None),
            (10, 2, 2, Some(ApplyStalled), Some((5_000, Transfer(ApplyStalled)))),
            (11, 2, 1, Some(ApplyStalled), Some((5_000, Transfer(ApplyStalled)))),
            (11, 2, 2, Some(NotCallable), Some((1_000, Transfer(NotCallable)))),
            (11, 2, 1, Some(NotCallable), Some((5_000, Transfer(NotCallable)))),
            (11, 1, 1, Some(NotCallable), None),
        ] {
            let lasts = |cause| if fault == Some(cause) { Duration::MAX } else { Duration::ZERO };
            let one_way_peers = if fault == Some(NotCallable) { responsive_peers } else { 0 };
            let overdue_for = lasts(NoQuorum);
            let base = QuorumStatus { majority: 2, required_peers: 1, ..QuorumStatus::default() };
            let quorum = QuorumStatus {
                peer_count: others,
                responsive_peers,
                one_way_peers,
                overdue_for,
                ..base
            };
            let (timeouts, mut health) = (&Timeouts::etcd_defaults(), LeaderHealth::default());
            let ended = (1..=100).find_map(|heartbeat| {
                let stall = ApplyStall { grace_period: Duration::ZERO };
                let stall = (fault == Some(ApplyStalled)).then_some(stall);
                health = health.tick(quorum, lasts(LogStalled), stall, timeouts);
                Some((heartbeat * 100, health.evaluate(timeouts)?))
            });
            assert_eq!(ended, expected, "rule {rule}: {fault:?}, {quorum:?}");
        }
    }

    #[test]
    fn the_stall_timeout_grows_if_the_other_voters_are_slow_too() {
        // Columns: how long each other voter takes to persist entries (`None` if it is
        // unresponsive), the fault, and when the leadership ends. Times are in milliseconds.
        for (others, fault, expected) in [
            (vec![Some(1), Some(1)], LogStalled, 2_000),
            (vec![Some(1), Some(2_300)], LogStalled, 6_900),
            (vec![Some(2_300), None], LogStalled, 6_900),
            (vec![Some(1), Some(1), Some(1), Some(2_300)], LogStalled, 2_000),
            (vec![Some(1), Some(2_300), None, None], LogStalled, 5_000),
            (vec![Some(60_000), Some(60_000)], LogStalled, 10_000),
            (vec![Some(1), Some(2_300)], ApplyStalled, 5_000),
            (vec![Some(2_300), Some(2_300)], ApplyStalled, 13_800),
            (vec![Some(60_000), Some(60_000)], ApplyStalled, 20_000),
        ] {
            let (timeouts, now) = (&Timeouts::etcd_defaults(), Duration::from_secs(100));
            let contact = |(id, millis): (u64, &Option<u64>)| {
                let heard = millis.map_or(Duration::ZERO, |_| now);
                let mut contact = *Followers::default().contact(id, heard, timeouts);
                contact.store_time.last_latency = Duration::from_millis(millis.unwrap_or_default());
                (id, contact)
            };
            let contacts: Vec<_> = (2..).zip(&others).map(contact).collect();
            let quorum = QuorumStatus::from_contacts(others.len() + 1, &contacts, now, timeouts);
            let quorum = QuorumStatus { overdue_for: Duration::ZERO, ..quorum };
            let log = if fault == LogStalled { Duration::MAX } else { Duration::ZERO };
            let state =
                (fault == ApplyStalled).then_some(ApplyStall { grace_period: Duration::ZERO });
            let mut health = LeaderHealth::default();
            let ended = (1..=1_000).find(|_| {
                health = health.tick(quorum, log, state, timeouts);
                health.evaluate(timeouts).is_some()
            });
            assert_eq!(ended, Some(expected / 100), "{fault:?}, {others:?}");
        }
    }

    #[test]
    fn large_entry_extends_the_apply_stall_timeout_by_a_bounded_time() {
        let quorum = QuorumStatus {
            majority: 2,
            required_peers: 1,
            peer_count: 2,
            responsive_peers: 2,
            ..<_>::default()
        };
        let (timeouts, mut health) = (&Timeouts::etcd_defaults(), LeaderHealth::default());
        let ended = (1..=1_000).find(|heartbeat| {
            // The grace period drops to zero when the flush ends, before the next entry is applied.
            let grace_period = Duration::from_secs(if *heartbeat < 100 { 20 } else { 0 });
            health =
                health.tick(quorum, Duration::ZERO, Some(ApplyStall { grace_period }), timeouts);
            health.evaluate(timeouts).is_some()
        });
        assert_eq!(ended, Some(250));
    }
}
