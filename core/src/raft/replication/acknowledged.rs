//! Records what members have acknowledged to this leader, and how often a member refuses a message.
//!
//! When a member refuses entries, openraft sends again at once, because it expects to find the last
//! common entry further back. But a member whose log went back refuses the same message every time,
//! and the leader would repeat it as fast as the network allows.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::raft::types::{LogId, Vote};

/// The first pause before a refused message is repeated; doubled each time.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The last entry that each member has acknowledged to this leader.
#[derive(Default)]
pub(in crate::raft) struct Acknowledged(BTreeMap<u64, Known>);

struct Known {
    /// The vote by which this member led at that time.
    vote: Vote,
    entry: LogId,
    /// Whether it was logged that the member has lost the entry.
    lost: bool,
}

impl Acknowledged {
    /// Records that `member` has everything up to `entry`. An answer can arrive after this member
    /// has been elected again; it then says nothing about the new term, and is ignored.
    pub(super) fn note(&mut self, member: u64, vote: Vote, entry: Option<LogId>) {
        let Some(entry) = entry else { return };
        match self.0.get_mut(&member) {
            Some(known) if known.vote == vote => known.entry = entry.max(known.entry),
            Some(known) if known.vote > vote => {}
            _ => drop(self.0.insert(member, Known { vote, entry, lost: false })),
        }
    }

    /// The last entry that `member` has acknowledged to the leader with this vote.
    pub(in crate::raft) fn last(&self, member: u64, vote: Vote) -> Option<LogId> {
        self.0.get(&member).filter(|known| known.vote == vote).map(|known| known.entry)
    }

    /// Whether `member`, which says that it lacks `entry`, has acknowledged that entry to this
    /// leader. Logs this the first time.
    pub(super) fn was_lost(&mut self, member: u64, vote: Vote, entry: Option<LogId>) -> bool {
        let known = self.0.get_mut(&member).filter(|known| known.vote == vote);
        let (Some(entry), Some(known)) = (entry, known) else { return false };
        if entry > known.entry {
            return false;
        }
        if !std::mem::replace(&mut known.lost, true) {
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

/// Counts how many times in a row a member refused the same message.
#[derive(Default)]
pub(in crate::raft) struct Refusals {
    /// The vote and the previous entry in the last refused message.
    message: Option<(Vote, Option<LogId>)>,
    count: u32,
}

impl Refusals {
    /// How long to wait after the message with this vote and previous entry was refused. There is
    /// no pause after the first refusal.
    pub(super) fn pause(&mut self, vote: Vote, previous: Option<LogId>) -> Duration {
        let message = Some((vote, previous));
        self.count = if self.message == message { self.count + 1 } else { 0 };
        self.message = message;
        match self.count {
            0 => Duration::ZERO,
            count => (FIRST_PAUSE * 2_u32.pow(count.min(16) - 1)).min(LONGEST_PAUSE),
        }
    }

    /// Called when the member has accepted a message.
    pub(super) fn end(&mut self) {
        *self = Refusals::default();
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
        let mut acknowledged = Acknowledged::default();
        assert!(!acknowledged.was_lost(3, vote, entry(1)));
        acknowledged.note(3, vote, entry(5));
        acknowledged.note(3, vote, entry(4));
        assert!(acknowledged.was_lost(3, vote, entry(5)));
        assert!(!acknowledged.was_lost(3, vote, entry(6)));
        assert!(!acknowledged.was_lost(4, vote, entry(5)));
        assert!(!acknowledged.was_lost(3, later, entry(5)));
        assert!(!acknowledged.was_lost(3, vote, None));
        acknowledged.note(3, later, entry(2));
        assert!(acknowledged.was_lost(3, later, entry(2)));
        assert!(!acknowledged.was_lost(3, later, entry(5)));
    }

    #[test]
    fn a_late_answer_from_an_earlier_term_keeps_the_newer_record() {
        let (earlier, vote) = (Vote::new_committed(1, 7), Vote::new_committed(2, 7));
        let mut acknowledged = Acknowledged::default();
        acknowledged.note(3, vote, entry(5));
        acknowledged.note(3, earlier, entry(4));
        assert_eq!(acknowledged.last(3, vote), entry(5));
        assert!(acknowledged.was_lost(3, vote, entry(5)));
    }

    #[test]
    fn pauses_grow_while_the_same_message_is_refused() {
        let vote = Vote::new_committed(1, 7);
        let mut refusals = Refusals::default();
        let mut pause = |index| refusals.pause(vote, entry(index)).as_millis();
        assert_eq!([pause(9), pause(5), pause(3)], [0; 3], "the search for the last common entry");
        assert_eq!([pause(3), pause(3), pause(3)], [20, 40, 80]);
        assert_eq!((0..100).map(|_| pause(3)).max(), Some(1_000));
        refusals.end();
        assert_eq!(refusals.pause(vote, entry(3)), Duration::ZERO);
    }
}
