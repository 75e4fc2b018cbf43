//! Restricts elections while this member may lack entries that it has acknowledged (rule 8).
//!
//! The member's log may have been rolled back to an older copy while it was down. With its vote, a
//! leader that lacks committed entries could be elected, or this member could become that leader.
//! So until a leader has shown that this member has all committed entries, it supports only the
//! candidate with the longest log that it can find: if a running member still has the entries, that
//! member becomes leader. If that member does not win within ten election timeouts, for example
//! because its disk hangs, any candidate is accepted that has all entries which a voter has
//! reported as committed.
//!
//! The member may also have forgotten a vote. It would then vote twice in that term, or acknowledge
//! the entries of a leader that its own vote has deposed. The candidate that got the vote is still
//! in that term or a later one. So this member first enters the highest term that a voter reports.

use std::collections::BTreeMap;
use std::time::Duration;

use super::copy::Witnesses;
use crate::api::coraclepb as pb;
use crate::raft::timeouts::Timeouts;
use crate::raft::types::LogId;

/// What this member has learned about the other voters' logs since it started.
#[derive(Default)]
pub(in crate::raft) struct LogRecovery {
    started_at: Duration,
    is_finished: bool,
    /// The last log id that each voter has reported, and when the response arrived.
    last_log_ids: BTreeMap<u64, (Option<LogId>, Duration)>,
    /// The last entry that each voter has reported as committed.
    committed: BTreeMap<u64, LogId>,
    /// The term in each voter's first response. Later terms began after this member started.
    terms: BTreeMap<u64, u64>,
    /// When this member first rejected a candidate in favour of a longer log.
    first_rejection_at: Option<Duration>,
    /// Present while rule 25 applies.
    pub(super) witnesses: Option<Witnesses>,
}

/// Whether accepting `message` gives the receiver all committed entries. This requires a commit
/// index from the leader's own term, because an older one may be stale.
pub(in crate::raft) fn covers_commit_index(message: &pb::AppendEntries) -> bool {
    let last = message.entries.last().map_or(message.prev_log_id, |entry| entry.log_id);
    let term = message.vote.unwrap_or_default().term;
    let commit = message.leader_commit.filter(|commit| commit.term == term);
    commit.is_some_and(|commit| last.map(LogId::from) >= Some(commit.into()))
}

impl LogRecovery {
    /// Creates the recovery state. A member that is known to be new has acknowledged nothing, and
    /// needs no recovery.
    pub(in crate::raft) fn new(is_member_new: bool, is_copy: bool) -> LogRecovery {
        let witnesses = is_copy.then(Witnesses::default);
        LogRecovery { is_finished: is_member_new && !is_copy, witnesses, ..LogRecovery::default() }
    }

    pub(super) fn uptime(&self, now: Duration) -> Duration {
        now.saturating_sub(self.started_at)
    }

    pub(in crate::raft) fn start(&mut self, now: Duration) {
        self.started_at = now;
    }

    /// Called when a leader has shown that this member has all committed entries.
    pub(in crate::raft) fn finish(&mut self) {
        self.is_finished = true;
        self.witnesses = None;
    }

    pub(in crate::raft) fn has_all_committed_entries(&self) -> bool {
        self.is_finished
    }

    pub(super) fn record_response(
        &mut self,
        voter: u64,
        response: &pb::VoteResponse,
        now: Duration,
    ) {
        if let Some(reported) = response.committed.map(LogId::from) {
            let known = self.committed.entry(voter).or_insert(reported);
            *known = reported.max(*known);
        }
        if let Some(vote) = response.vote {
            self.terms.entry(voter).or_insert(vote.term);
        }
        self.last_log_ids.insert(voter, (response.last_log_id.map(LogId::from), now));
        self.witnesses.iter_mut().for_each(|it| it.record_response(voter, response, now));
    }

    /// Counts an unreachable voter as having an empty log, so that a majority need not wait for it.
    pub(super) fn record_unreachable_voter(&mut self, voter: u64, now: Duration) {
        self.last_log_ids.insert(voter, (None, now));
        self.witnesses.iter_mut().for_each(|it| it.forget(voter));
    }

    /// Discards the responses of a voter whose entries belong to another cluster.
    pub(super) fn record_foreign_voter(&mut self, voter: u64, now: Duration) {
        self.committed.remove(&voter);
        self.terms.remove(&voter);
        self.record_unreachable_voter(voter, now);
    }

    /// The highest term in which this member may have voted for a member other than `sender`.
    pub(super) fn max_possible_vote_term(&self, sender: u64) -> u64 {
        let others = self.terms.iter().filter(|(voter, _)| **voter != sender);
        others.map(|(_, term)| *term).max().unwrap_or(0)
    }

    /// Whether each of `voters` has reported its last log id, or has timed out.
    pub(super) fn has_all_log_reports(
        &self,
        voters: &[u64],
        now: Duration,
        timeouts: &Timeouts,
    ) -> bool {
        self.is_finished
            || now >= self.started_at + timeouts.response
            || voters.iter().all(|voter| self.last_log_ids.contains_key(voter))
    }

    /// Whether a candidate whose log ends at `end` may be elected, rather than one of the `others`.
    /// `None` while their responses are pending.
    pub(super) fn may_elect(
        &mut self,
        end: Option<LogId>,
        others: &[u64],
        now: Duration,
        timeouts: &Timeouts,
    ) -> Option<bool> {
        if self.is_finished {
            return Some(true);
        }
        if !self.has_all_log_reports(others, now, timeouts) {
            return None;
        }
        if end < self.committed.values().max().copied() {
            return Some(false);
        }
        let mut responses = others.iter().filter_map(|voter| self.last_log_ids.get(voter));
        let is_longest =
            !responses.any(|(other, at)| *other > end && now < *at + timeouts.response);
        if self.witnesses.is_some() {
            return Some(is_longest);
        }
        Some(
            is_longest
                || now >= *self.first_rejection_at.get_or_insert(now) + timeouts.longest_log_veto,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The other voter has 10 entries, of which 8 are committed. The cases run in sequence.
    #[test]
    fn restarted_member_supports_only_the_longest_log_until_a_timeout() {
        let entry = |index| Some(pb::LogId { term: 1, index, node_id: 0 });
        let response =
            pb::VoteResponse { last_log_id: entry(10), committed: entry(8), ..Default::default() };
        let mut recovery = LogRecovery::new(false, false);
        for (case, second, has_responded, end, expected) in [
            ("the voter has not answered yet", 1, false, 10, None),
            ("the voter stays silent", 2, false, 5, Some(true)),
            ("the longest log", 3, true, 10, Some(true)),
            ("a shorter log", 3, true, 9, Some(false)),
            ("the longest log has fallen silent", 5, false, 9, Some(true)),
            ("it is back", 12, true, 9, Some(false)),
            ("it has not won in 10 seconds", 13, true, 9, Some(true)),
            ("a committed entry is missing", 99, false, 7, Some(false)),
        ] {
            let (now, end) = (Duration::from_secs(second), entry(end).map(LogId::from));
            if has_responded {
                recovery.record_response(2, &response, now);
            }
            assert_eq!(
                recovery.may_elect(end, &[2], now, &Timeouts::etcd_defaults()),
                expected,
                "{case}"
            );
        }
    }
}
