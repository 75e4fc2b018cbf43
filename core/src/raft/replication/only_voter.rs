//! Linearizable reads on a cluster's only voter, which need no quorum round trip.
//!
//! Such a member commits every write alone, so its applied state has all acknowledged writes,
//! except those that a learner has acknowledged before this member applied them. Another member can
//! commit a write only after this one has appended an entry with a new membership. From then on,
//! reads need a quorum again.

use std::sync::atomic::{AtomicU64, Ordering};

use openraft::EntryPayload;

use crate::raft::types::Entry;

/// Tracks whether this member is known to be the only voter.
#[derive(Default)]
pub(in crate::raft) struct OnlyVoter {
    /// The index of the last membership entry that this process has appended.
    membership_index: AtomicU64,
    /// One more than the membership index at which this member was last confirmed to be the only
    /// voter.
    confirmed_marker: AtomicU64,
    /// The highest commit index that was sent to another member.
    commit_sent: AtomicU64,
}

impl OnlyVoter {
    /// Tracks the membership entries among `entries`. Must be called before another member can
    /// receive them.
    pub(in crate::raft) fn record_append(&self, entries: &[Entry]) {
        let is_membership = |entry: &&Entry| matches!(entry.payload, EntryPayload::Membership(_));
        if let Some(last) = entries.iter().rfind(is_membership) {
            self.membership_index.store(last.log_id.index, Ordering::SeqCst);
        }
    }

    /// Records the commit index `commit`. Must be called before it is sent to another member.
    pub(super) fn record_commit_sent(&self, commit: u64) {
        self.commit_sent.fetch_max(commit, Ordering::SeqCst);
    }

    /// Records that this member was the only voter according to the membership entry at index
    /// `membership`, and has confirmed its leadership.
    pub(super) fn confirm(&self, membership: u64) {
        // Load only once: an entry that is appended concurrently must invalidate the confirmation.
        let appended = self.membership_index.load(Ordering::SeqCst);
        if membership >= appended {
            self.confirmed_marker.store(appended + 1, Ordering::SeqCst);
        }
    }

    /// Whether the state with everything up to `applied` has all acknowledged writes.
    pub(super) fn may_read(&self, applied: u64) -> bool {
        self.confirmed_marker.load(Ordering::SeqCst)
            == self.membership_index.load(Ordering::SeqCst) + 1
            && self.commit_sent.load(Ordering::SeqCst) <= applied
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::Membership;
    use openraft::impls::EmptyNode;

    use super::*;
    use crate::raft::types::{CommittedLeaderId, LogId, Payload};

    fn entry(index: u64, payload: Payload) -> Entry {
        Entry { log_id: LogId { leader_id: CommittedLeaderId::new(1), index }, payload }
    }

    fn membership(index: u64) -> Entry {
        let nodes = [(1, EmptyNode::default())];
        let voters = vec![[1].into()];
        let membership = Membership::new(voters, BTreeMap::from(nodes)).unwrap();
        entry(index, EntryPayload::Membership(membership))
    }

    #[test]
    fn membership_change_disables_reads_without_a_quorum() {
        let voter = OnlyVoter::default();
        assert!(!voter.may_read(100), "nothing is confirmed yet");
        voter.confirm(1);
        assert!(voter.may_read(100));
        voter.record_append(&[entry(7, EntryPayload::Blank)]);
        assert!(voter.may_read(100));
        voter.record_append(&[membership(8), entry(9, EntryPayload::Blank)]);
        assert!(!voter.may_read(100));
        // A confirmation for a stale membership index is ignored.
        voter.confirm(1);
        assert!(!voter.may_read(100));
        voter.confirm(8);
        assert!(voter.may_read(100));
    }

    #[test]
    fn a_read_waits_for_entries_that_a_learner_may_have_acknowledged() {
        let voter = OnlyVoter::default();
        voter.confirm(1);
        voter.record_commit_sent(5);
        voter.record_commit_sent(3);
        assert!(!voter.may_read(4));
        assert!(voter.may_read(5));
    }
}
