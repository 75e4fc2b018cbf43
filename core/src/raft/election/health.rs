//! Decides whether a leader can still serve (rules 9 to 11).

use std::time::Duration;

use crate::raft::replication::followers::FollowerContact;
use crate::raft::timeouts::Timeouts;

/// A log write counts as stalled only if it takes this many times longer than on the other voters
/// (rule 22).
const LOG_STALL_FACTOR: u32 = 3;
/// The corresponding factor for the state machine, whose flush takes several syncs.
const APPLY_STALL_FACTOR: u32 = 6;

/// A point-in-time summary of the voters, as the leader sees them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct QuorumStatus {
    pub majority: usize,
    /// How many other voters form a majority together with the leader.
    pub needed: usize,
    pub others: usize,
    /// How many of the other voters respond.
    pub responsive: usize,
    /// How many of the responsive voters cannot call the leader.
    pub cannot_call: usize,
    /// How long a majority's responses have been overdue.
    pub silence: Duration,
    /// How long a majority without the leader takes to store entries. Silent voters count as fast,
    /// because they may merely be isolated from the leader.
    pub majority_store_time: Duration,
    /// How long the fastest responsive voter takes to store entries.
    pub best_store_time: Duration,
}

impl QuorumStatus {
    /// Summarizes the contacts with the `others`, which are sorted by how long they have been
    /// silent. A leader that is being removed is not counted in `voters`.
    pub(super) fn from_contacts(
        voters: usize,
        others: &[(u64, FollowerContact)],
        now: Duration,
        timeouts: &Timeouts,
    ) -> QuorumStatus {
        assert!((others.len()..=others.len() + 1).contains(&voters));
        let majority = voters / 2 + 1;
        let needed = (majority - (voters - others.len())).min(others.len());
        let contacts = others.iter().map(|(_, contact)| contact);
        let responsive = contacts.filter(|contact| contact.silence(now) < timeouts.election);
        // Over a slow link, a follower mistakes a late response for a lost one. So its report
        // counts only if a follower with a fast link reports the same.
        let reports = responsive.clone().filter(|one| one.cannot_call);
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
            needed,
            others: others.len(),
            responsive: responsive.count(),
            cannot_call: if is_credible { reports.count() } else { 0 },
            silence: others[..needed].last().map_or(Duration::ZERO, |(_, last)| last.silence(now)),
        }
    }
}

/// How long each of the leader's faults has lasted. The durations count heartbeats instead of
/// reading the clock, so that a pause of this process does not look like a fault.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeaderHealth {
    quorum: QuorumStatus,
    no_quorum: Duration,
    log_stalled: Duration,
    apply_stalled: Duration,
    /// The largest allowance seen during the current apply stall.
    apply_allowance: Duration,
    not_callable: Duration,
}

/// Committed entries are waiting, and the state machine has made no progress since the last
/// heartbeat.
#[derive(Clone, Copy)]
pub(super) struct ApplyStall {
    /// How long a large entry and its flush may take on a healthy disk.
    pub allowance: Duration,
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
        assert!(quorum.cannot_call <= quorum.responsive);
        assert!(quorum.responsive <= quorum.others);
        let longer = |lasted: Duration| lasted + timeouts.heartbeat;
        let longer_if = |holds: bool, lasted| if holds { longer(lasted) } else { Duration::ZERO };
        let callers = quorum.responsive - quorum.cannot_call;
        LeaderHealth {
            quorum,
            no_quorum: longer(self.no_quorum).min(quorum.silence),
            log_stalled: longer(self.log_stalled).min(log_stalled),
            apply_stalled: longer_if(apply_stall.is_some(), self.apply_stalled),
            apply_allowance: apply_stall
                .map_or(Duration::ZERO, |stall| stall.allowance.max(self.apply_allowance)),
            not_callable: longer_if(callers < quorum.needed, self.not_callable),
        }
    }

    /// Returns how long the log and the state machine have been stalled; zero where a successor
    /// would be no faster. Entries may also be late because of this member's links, so a very long
    /// stall always counts.
    fn stalls(&self, timeouts: &Timeouts) -> (Duration, Duration) {
        let unless_below = |stall, usual| if stall < usual { Duration::ZERO } else { stall };
        let log = (self.quorum.majority_store_time * LOG_STALL_FACTOR).min(timeouts.longest_sync);
        let state =
            (self.quorum.best_store_time * APPLY_STALL_FACTOR).min(timeouts.longest_sync * 2);
        let apply_stalled = self.apply_stalled.saturating_sub(self.apply_allowance);
        (unless_below(self.log_stalled, log), unless_below(apply_stalled, state))
    }

    /// Decides whether the leader must give up its leadership, and how.
    pub(super) fn evaluate(&self, timeouts: &Timeouts) -> Option<LeaderExit> {
        let QuorumStatus { majority, others, responsive, .. } = self.quorum;
        let (log_stalled, apply_stalled) = self.stalls(timeouts);
        // Voters that do not respond to this member may still respond to its successor.
        let useless_for = self.not_callable.max(apply_stalled);
        let may_be_partitioned = others >= majority && useless_for >= timeouts.hung_disk;
        if self.no_quorum >= timeouts.quorum_loss {
            Some(LeaderExit::StepDown(ExitCause::NoQuorum))
        } else if responsive < majority && !may_be_partitioned {
            let hangs = log_stalled >= timeouts.hung_disk;
            (hangs && others >= majority).then_some(LeaderExit::StepDown(ExitCause::LogStalled))
        } else if log_stalled >= timeouts.log_stall {
            Some(LeaderExit::Transfer(ExitCause::LogStalled))
        } else if apply_stalled >= timeouts.hung_disk {
            Some(LeaderExit::Transfer(ExitCause::ApplyStalled))
        } else if self.not_callable >= timeouts.election {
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
    fn a_lasting_fault_ends_the_leadership_after_its_timeout() {
        // Columns: the rule, the number of other voters, how many of them respond, the fault, and
        // after how many milliseconds the leadership ends.
        for (rule, others, responsive, fault, expected) in [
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
            let cannot_call = if fault == Some(NotCallable) { responsive } else { 0 };
            let silence = lasts(NoQuorum);
            let base = QuorumStatus { majority: 2, needed: 1, ..QuorumStatus::default() };
            let quorum = QuorumStatus { others, responsive, cannot_call, silence, ..base };
            let (timeouts, mut health) = (&Timeouts::etcd_defaults(), LeaderHealth::default());
            let ended = (1..=100).find_map(|heartbeat| {
                let stall = ApplyStall { allowance: Duration::ZERO };
                let stall = (fault == Some(ApplyStalled)).then_some(stall);
                health = health.tick(quorum, lasts(LogStalled), stall, timeouts);
                Some((heartbeat * 100, health.evaluate(timeouts)?))
            });
            assert_eq!(ended, expected, "rule {rule}: {fault:?}, {quorum:?}");
        }
    }

    #[test]
    fn the_stall_timeout_grows_if_the_other_voters_are_slow_too() {
        // Columns: the other voters' store times (`None` is a silent voter), the fault, and when
        // the leadership ends. Times are in milliseconds.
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
                contact.store_time.last = Duration::from_millis(millis.unwrap_or_default());
                (id, contact)
            };
            let contacts: Vec<_> = (2..).zip(&others).map(contact).collect();
            let quorum = QuorumStatus::from_contacts(others.len() + 1, &contacts, now, timeouts);
            let quorum = QuorumStatus { silence: Duration::ZERO, ..quorum };
            let log = if fault == LogStalled { Duration::MAX } else { Duration::ZERO };
            let state = (fault == ApplyStalled).then_some(ApplyStall { allowance: Duration::ZERO });
            let mut health = LeaderHealth::default();
            let ended = (1..=1_000).find(|_| {
                health = health.tick(quorum, log, state, timeouts);
                health.evaluate(timeouts).is_some()
            });
            assert_eq!(ended, Some(expected / 100), "{fault:?}, {others:?}");
        }
    }

    #[test]
    fn a_large_entry_extends_the_limit_and_a_hung_disk_still_ends_the_leadership() {
        let quorum =
            QuorumStatus { majority: 2, needed: 1, others: 2, responsive: 2, ..<_>::default() };
        let (timeouts, mut health) = (&Timeouts::etcd_defaults(), LeaderHealth::default());
        let ended = (1..=1_000).find(|heartbeat| {
            // The flush ends shortly before the next entry is applied.
            let allowance = Duration::from_secs(if *heartbeat < 100 { 20 } else { 0 });
            health = health.tick(quorum, Duration::ZERO, Some(ApplyStall { allowance }), timeouts);
            health.evaluate(timeouts).is_some()
        });
        assert_eq!(ended, Some(250));
    }
}
