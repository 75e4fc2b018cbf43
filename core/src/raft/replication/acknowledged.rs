//! Tracks each member's acknowledged entries, and backs off after repeated rejections.
//!
//! When a member rejects entries, openraft retries immediately, because it expects to find the last
//! common entry further back. But a member whose log was rolled back rejects the same message every
//! time, and the leader would retry as fast as the network allows.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::raft::types::{LogId, Vote};

/// The initial backoff before a rejected message is retried; doubled each time.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// The last entry that each member has acknowledged to this leader.
#[derive(Default)]
pub(in crate::raft) struct AckTracker(BTreeMap<u64, LastAck>);

struct LastAck {
    /// This member's vote as leader at the time of the acknowledgement.
    vote: Vote,
    entry: LogId,
    /// Whether a warning that the member has lost the entry was already logged.
    loss_logged: bool,
}

impl AckTracker {
    /// Records that `member` has all entries up to `entry`. A response that arrives after this
    /// member has been re-elected is stale, and is ignored.
    pub(super) fn record(&mut self, member: u64, vote: Vote, entry: Option<LogId>) {
        let Some(entry) = entry else { return };
        match self.0.get_mut(&member) {
            Some(last_ack) if last_ack.vote == vote => last_ack.entry = entry.max(last_ack.entry),
            Some(last_ack) if last_ack.vote > vote => {}
            _ => drop(self.0.insert(member, LastAck { vote, entry, loss_logged: false })),
        }
    }

    /// The last entry that `member` has acknowledged to the leader with this vote.
    pub(in crate::raft) fn last_acked(&self, member: u64, vote: Vote) -> Option<LogId> {
        self.0.get(&member).filter(|last_ack| last_ack.vote == vote).map(|last_ack| last_ack.entry)
    }

    /// Whether `member`, which reports that it lacks `entry`, had acknowledged that entry to this
    /// leader. Logs a warning the first time.
    pub(super) fn has_lost_entry(&mut self, member: u64, vote: Vote, entry: Option<LogId>) -> bool {
        let last_ack = self.0.get_mut(&member).filter(|last_ack| last_ack.vote == vote);
        let (Some(entry), Some(last_ack)) = (entry, last_ack) else { return false };
        if entry > last_ack.entry {
            return false;
        }
        if !std::mem::replace(&mut last_ack.loss_logged, true) {
            crate::log!(
                warn,
                "member {member:x} has lost entry {}, which it had acknowledged. Was its raft log \
                 corrupted, truncated, or lost? Unless it repairs itself, remove the member and \
                 add it again",
                entry.index
            );
        }
        true
    }
}

/// Exponential backoff for a member that rejects the same message repeatedly.
#[derive(Default)]
pub(in crate::raft) struct RejectionBackoff {
    /// The vote and the previous entry in the last rejected message.
    message: Option<(Vote, Option<LogId>)>,
    count: u32,
}

impl RejectionBackoff {
    /// Returns the backoff after the message with this vote and previous entry was rejected. The
    /// first rejection has no backoff.
    pub(super) fn next_delay(&mut self, vote: Vote, previous: Option<LogId>) -> Duration {
        let message = Some((vote, previous));
        self.count = if self.message == message { self.count + 1 } else { 0 };
        self.message = message;
        match self.count {
            0 => Duration::ZERO,
            count => (INITIAL_BACKOFF * 2_u32.pow(count.min(16) - 1)).min(MAX_BACKOFF),
        }
    }

    /// Resets the backoff, because the member has accepted a message.
    pub(super) fn reset(&mut self) {
        *self = RejectionBackoff::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::CommittedLeaderId;

    fn entry(index: u64) -> Option<LogId> {
        Some(LogId { leader_id: CommittedLeaderId::new(1), index })
    }

    #[test]
    fn acknowledgements_count_only_in_the_term_of_their_leader() {
        let (vote, later) = (Vote::new_committed(1, 7), Vote::new_committed(2, 7));
        let mut acknowledged = AckTracker::default();
        assert!(!acknowledged.has_lost_entry(3, vote, entry(1)));
        acknowledged.record(3, vote, entry(5));
        acknowledged.record(3, vote, entry(4));
        assert!(acknowledged.has_lost_entry(3, vote, entry(5)));
        assert!(!acknowledged.has_lost_entry(3, vote, entry(6)));
        assert!(!acknowledged.has_lost_entry(4, vote, entry(5)));
        assert!(!acknowledged.has_lost_entry(3, later, entry(5)));
        assert!(!acknowledged.has_lost_entry(3, vote, None));
        acknowledged.record(3, later, entry(2));
        assert!(acknowledged.has_lost_entry(3, later, entry(2)));
        assert!(!acknowledged.has_lost_entry(3, later, entry(5)));
    }

    #[test]
    fn a_late_response_from_an_earlier_term_keeps_the_newer_record() {
        let (earlier, vote) = (Vote::new_committed(1, 7), Vote::new_committed(2, 7));
        let mut acknowledged = AckTracker::default();
        acknowledged.record(3, vote, entry(5));
        acknowledged.record(3, earlier, entry(4));
        assert_eq!(acknowledged.last_acked(3, vote), entry(5));
        assert!(acknowledged.has_lost_entry(3, vote, entry(5)));
    }

    #[test]
    fn the_backoff_grows_while_the_same_message_is_rejected() {
        let vote = Vote::new_committed(1, 7);
        let mut rejections = RejectionBackoff::default();
        let mut pause = |index| rejections.next_delay(vote, entry(index)).as_millis();
        assert_eq!([pause(9), pause(5), pause(3)], [0; 3], "the search for the last common entry");
        assert_eq!([pause(3), pause(3), pause(3)], [20, 40, 80]);
        assert_eq!((0..100).map(|_| pause(3)).max(), Some(1_000));
        rejections.reset();
        assert_eq!(rejections.next_delay(vote, entry(3)), Duration::ZERO);
    }
}
