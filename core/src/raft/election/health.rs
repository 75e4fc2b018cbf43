//! Decides whether a leader can still serve (rules 9 to 11).

use std::time::Duration;

use crate::raft::replication::followers::Contact;
use crate::raft::timeouts::Timeouts;

/// How many times longer than the others the leader must take for a write of its log (rule 22).
const LOG_FACTOR: u32 = 3;
/// The same for its state, whose flush takes several syncs.
const STATE_FACTOR: u32 = 6;

/// The voters at one moment, as the leader sees them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Quorum {
    pub majority: usize,
    /// How many others make a majority together with the leader.
    pub needed: usize,
    pub others: usize,
    /// How many of the others answer.
    pub answering: usize,
    /// How many of those cannot call the leader.
    pub cut_off: usize,
    /// For how long a majority's answers are overdue.
    pub silence: Duration,
    /// How long a majority without the leader takes to store entries. Silent voters count as fast,
    /// because they may only be cut off from the leader.
    pub majority_store_time: Duration,
    /// How long the fastest of those that answer takes.
    pub best_store_time: Duration,
}

impl Quorum {
    /// `others` are in the order of their silence. A leader that is being removed is not among the
    /// `voters`.
    pub(super) fn count(
        voters: usize,
        others: &[(u64, Contact)],
        now: Duration,
        timeouts: &Timeouts,
    ) -> Quorum {
        assert!((others.len()..=others.len() + 1).contains(&voters));
        let majority = voters / 2 + 1;
        let needed = (majority - (voters - others.len())).min(others.len());
        let contacts = others.iter().map(|(_, contact)| contact);
        let answering = contacts.filter(|contact| contact.silence(now) < timeouts.election);
        // Over a slow link, a follower takes a late answer for a missing one. So its report counts
        // only together with that of a follower with a fast link.
        let reports = answering.clone().filter(|one| one.cannot_call);
        let is_credible = reports.clone().any(|one| one.round_trip < timeouts.election);
        let mut store_times: Vec<_> =
            answering.clone().map(|one| one.store_time.get(now)).collect();
        store_times.sort_unstable();
        let best_store_time = store_times.first().copied().unwrap_or_default();
        let slowest_needed = majority.checked_sub(others.len() - store_times.len() + 1);
        let majority_store_time = slowest_needed.and_then(|place| store_times.get(place));
        Quorum {
            majority_store_time: majority_store_time.copied().unwrap_or_default(),
            best_store_time,
            majority,
            needed,
            others: others.len(),
            answering: answering.count(),
            cut_off: if is_credible { reports.count() } else { 0 },
            silence: others[..needed].last().map_or(Duration::ZERO, |(_, last)| last.silence(now)),
        }
    }
}

/// For how long each fault has lasted. These count heartbeats instead of reading the clock, so that
/// a pause of this process does not look like a fault.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeaderHealth {
    quorum: Quorum,
    no_quorum: Duration,
    log_stalled: Duration,
    apply_stalled: Duration,
    /// The largest allowance during that stall.
    apply_allowance: Duration,
    not_callable: Duration,
}

/// Committed entries wait, and applying has made no progress since the last heartbeat.
#[derive(Clone, Copy)]
pub(super) struct ApplyStall {
    /// How long a large entry and its flush may take on a healthy disk.
    pub allowance: Duration,
}

/// How a leadership ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    HandOver(Cause),
    Resign(Cause),
}

/// Why a leadership ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Cause {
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
    /// The health one heartbeat interval later.
    pub(super) fn tick(
        self,
        quorum: Quorum,
        log_stalled: Duration,
        apply_stall: Option<ApplyStall>,
        timeouts: &Timeouts,
    ) -> LeaderHealth {
        assert!(quorum.cut_off <= quorum.answering);
        assert!(quorum.answering <= quorum.others);
        let longer = |lasted: Duration| lasted + timeouts.heartbeat;
        let longer_if = |holds: bool, lasted| if holds { longer(lasted) } else { Duration::ZERO };
        let callers = quorum.answering - quorum.cut_off;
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

    /// The stalls of the log and of the state; zero where a successor would be no faster. Entries
    /// may also be late because of this member's links, so a very long stall always counts.
    fn stalls(&self, timeouts: &Timeouts) -> (Duration, Duration) {
        let unless_below = |stall, usual| if stall < usual { Duration::ZERO } else { stall };
        let log = (self.quorum.majority_store_time * LOG_FACTOR).min(timeouts.longest_sync);
        let state = (self.quorum.best_store_time * STATE_FACTOR).min(timeouts.longest_sync * 2);
        let apply_stalled = self.apply_stalled.saturating_sub(self.apply_allowance);
        (unless_below(self.log_stalled, log), unless_below(apply_stalled, state))
    }

    /// Whether the leadership must end.
    pub(super) fn judge(&self, timeouts: &Timeouts) -> Option<Exit> {
        let Quorum { majority, others, answering, .. } = self.quorum;
        let (log_stalled, apply_stalled) = self.stalls(timeouts);
        // The voters that do not answer this member may still answer its successor.
        let useless_for = self.not_callable.max(apply_stalled);
        let may_be_partitioned = others >= majority && useless_for >= timeouts.hung_disk;
        if self.no_quorum >= timeouts.resign_without_quorum {
            Some(Exit::Resign(Cause::NoQuorum))
        } else if answering < majority && !may_be_partitioned {
            let hangs = log_stalled >= timeouts.hung_disk;
            (hangs && others >= majority).then_some(Exit::Resign(Cause::LogStalled))
        } else if log_stalled >= timeouts.log_stall {
            Some(Exit::HandOver(Cause::LogStalled))
        } else if apply_stalled >= timeouts.hung_disk {
            Some(Exit::HandOver(Cause::ApplyStalled))
        } else if self.not_callable >= timeouts.election {
            Some(Exit::HandOver(Cause::NotCallable))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Cause::*;
    use super::Exit::*;
    use super::*;
    use crate::raft::replication::followers::Followers;

    #[test]
    fn when_a_lasting_fault_ends_a_leadership() {
        // The rule, the number of other voters, how many of them answer, the fault, and after how
        // many milliseconds the leadership ends.
        for (rule, others, answering, fault, expected) in [
            (9, 2, 1, None, None),
            (9, 2, 0, Some(NoQuorum), Some((2_000, Resign(NoQuorum)))),
            (10, 2, 2, Some(LogStalled), Some((2_000, HandOver(LogStalled)))),
            (10, 2, 1, Some(LogStalled), Some((5_000, Resign(LogStalled)))),
            (10, 1, 1, Some(LogStalled), None),
            (10, 2, 2, Some(ApplyStalled), Some((5_000, HandOver(ApplyStalled)))),
            (11, 2, 1, Some(ApplyStalled), Some((5_000, HandOver(ApplyStalled)))),
            (11, 2, 2, Some(NotCallable), Some((1_000, HandOver(NotCallable)))),
            (11, 2, 1, Some(NotCallable), Some((5_000, HandOver(NotCallable)))),
            (11, 1, 1, Some(NotCallable), None),
        ] {
            let lasts = |cause| if fault == Some(cause) { Duration::MAX } else { Duration::ZERO };
            let cut_off = if fault == Some(NotCallable) { answering } else { 0 };
            let silence = lasts(NoQuorum);
            let base = Quorum { majority: 2, needed: 1, ..Quorum::default() };
            let quorum = Quorum { others, answering, cut_off, silence, ..base };
            let (timeouts, mut health) = (&Timeouts::of_etcd(), LeaderHealth::default());
            let ended = (1..=100).find_map(|heartbeat| {
                let stall = ApplyStall { allowance: Duration::ZERO };
                let stall = (fault == Some(ApplyStalled)).then_some(stall);
                health = health.tick(quorum, lasts(LogStalled), stall, timeouts);
                Some((heartbeat * 100, health.judge(timeouts)?))
            });
            assert_eq!(ended, expected, "rule {rule}: {fault:?}, {quorum:?}");
        }
    }

    #[test]
    fn a_stall_counts_later_if_the_others_are_slow_too() {
        // The other voters' times for storing entries and after how long the leadership ends, in
        // milliseconds. `None` is a silent voter.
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
            let (timeouts, now) = (&Timeouts::of_etcd(), Duration::from_secs(100));
            let contact = |(id, millis): (u64, &Option<u64>)| {
                let heard = millis.map_or(Duration::ZERO, |_| now);
                let mut contact = *Followers::default().contact(id, heard, timeouts);
                contact.store_time.last = Duration::from_millis(millis.unwrap_or_default());
                (id, contact)
            };
            let contacts: Vec<_> = (2..).zip(&others).map(contact).collect();
            let quorum = Quorum::count(others.len() + 1, &contacts, now, timeouts);
            let quorum = Quorum { silence: Duration::ZERO, ..quorum };
            let log = if fault == LogStalled { Duration::MAX } else { Duration::ZERO };
            let state = (fault == ApplyStalled).then_some(ApplyStall { allowance: Duration::ZERO });
            let mut health = LeaderHealth::default();
            let ended = (1..=1_000).find(|_| {
                health = health.tick(quorum, log, state, timeouts);
                health.judge(timeouts).is_some()
            });
            assert_eq!(ended, Some(expected / 100), "{fault:?}, {others:?}");
        }
    }

    #[test]
    fn a_large_entry_extends_the_limit_and_a_hung_disk_still_ends_the_leadership() {
        let quorum = Quorum { majority: 2, needed: 1, others: 2, answering: 2, ..<_>::default() };
        let (timeouts, mut health) = (&Timeouts::of_etcd(), LeaderHealth::default());
        let ended = (1..=1_000).find(|heartbeat| {
            // The flush ends a moment before the next entry is applied.
            let allowance = Duration::from_secs(if *heartbeat < 100 { 20 } else { 0 });
            health = health.tick(quorum, Duration::ZERO, Some(ApplyStall { allowance }), timeouts);
            health.judge(timeouts).is_some()
        });
        assert_eq!(ended, Some(250));
    }
}
