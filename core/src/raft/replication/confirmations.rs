//! Decides whether a majority still follows this leader, for reads (rules 15 and 17).
//!
//! Each message of the leader gets a [`SendStamp`] before it is sent. A response proves only that
//! the member followed the leader after *that* stamp was issued, however late it arrives.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;

use crate::limits::MAX_PIPELINE_DEPTH;
use crate::raft::types::StoredMembership;

/// The maximum number of ReadIndex heartbeats in flight to one member. The limit is shared by the
/// reads that all members forward to the leader.
const MAX_READ_HEARTBEATS: usize = 7 * MAX_PIPELINE_DEPTH;

/// A logical timestamp that orders the leader's messages and reads by when they began. Later stamps
/// compare greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SendStamp {
    term: u64,
    sequence: u64,
    issued_at: Duration,
}

/// What one member has acknowledged and promised to this leader.
#[derive(Clone, Copy, Default)]
struct MemberSupport {
    /// The stamp of the newest message that the member has acknowledged.
    last_acked: SendStamp,
    /// The time, on the leader's clock, until which the member has promised not to elect another
    /// leader.
    promised_until: Duration,
    /// The number of heartbeats in flight that were sent only for reads.
    in_flight: usize,
}

struct PendingRead {
    start_stamp: SendStamp,
    membership: Arc<StoredMembership>,
    confirmed: oneshot::Sender<()>,
}

#[derive(Default)]
pub(in crate::raft) struct ReadConfirmations {
    local_id: u64,
    stamp_count: u64,
    support: BTreeMap<u64, MemberSupport>,
    reads: Vec<PendingRead>,
    /// The last term in which this leader has requested a leadership transfer.
    transfer_term: u64,
}

/// Whether the members for which `counts` is true are a majority of each set of voters.
pub(super) fn is_majority(membership: &StoredMembership, counts: impl Fn(u64) -> bool) -> bool {
    let sets = membership.membership().get_joint_config();
    !sets.is_empty()
        && sets.iter().all(|set| set.iter().filter(|id| counts(**id)).count() > set.len() / 2)
}

impl ReadConfirmations {
    pub(in crate::raft) fn new(local_id: u64) -> ReadConfirmations {
        ReadConfirmations { local_id, ..ReadConfirmations::default() }
    }

    pub(super) fn next_stamp(&mut self, term: u64, now: Duration) -> SendStamp {
        self.stamp_count += 1;
        SendStamp { term, sequence: self.stamp_count, issued_at: now }
    }

    /// Registers a read. The returned receiver fires when a majority has acknowledged messages with
    /// later stamps.
    pub(super) fn begin_read(
        &mut self,
        term: u64,
        membership: Arc<StoredMembership>,
        now: Duration,
    ) -> oneshot::Receiver<()> {
        let (start_stamp, (confirmed, receiver)) = (self.next_stamp(term, now), oneshot::channel());
        self.reads.retain(|read| !read.confirmed.is_canceled());
        self.reads.push(PendingRead { start_stamp, membership, confirmed });
        receiver
    }

    /// Records that `member` has accepted the message with `stamp`, and will not elect another
    /// leader for the duration `promise`.
    pub(super) fn record_response(&mut self, member: u64, stamp: SendStamp, promise: Duration) {
        assert_ne!(member, self.local_id);
        assert!(stamp.sequence <= self.stamp_count);
        let support = self.support.entry(member).or_default();
        if stamp <= support.last_acked {
            return;
        }
        (support.last_acked, support.promised_until) = (stamp, stamp.issued_at + promise);
        let is_confirmed = |PendingRead { start_stamp, membership, .. }: &mut PendingRead| {
            let is_later = |it: &MemberSupport| {
                it.last_acked.term == start_stamp.term && it.last_acked > *start_stamp
            };
            let confirms = |id| id == self.local_id || self.support.get(&id).is_some_and(is_later);
            stamp > *start_stamp && is_majority(membership, confirms)
        };
        for read in self.reads.extract_if(.., is_confirmed) {
            // The send fails if the read was cancelled.
            let _ = read.confirmed.send(());
        }
    }

    /// Whether the leader lease is valid, that is, the promises of a majority still hold.
    pub(super) fn has_lease(
        &self,
        term: u64,
        membership: &StoredMembership,
        now: Duration,
    ) -> bool {
        let holds = |it: &MemberSupport| it.last_acked.term == term && now < it.promised_until;
        let has_promised = |id| id == self.local_id || self.support.get(&id).is_some_and(holds);
        term > self.transfer_term && is_majority(membership, has_promised)
    }

    /// Ends the leader lease for the rest of `term`: the transfer request may arrive at any later
    /// time, and voters then ignore their promises.
    pub(in crate::raft) fn record_transfer(&mut self, term: u64) {
        self.transfer_term = self.transfer_term.max(term);
    }

    /// Fails the pending reads of `term`.
    pub(in crate::raft) fn end_term(&mut self, term: u64) {
        self.reads.retain(|read| read.start_stamp.term > term);
    }

    /// Reserves a slot for a read's heartbeat to `member`. Returns false if too many are in flight.
    pub(super) fn begin_heartbeat(&mut self, member: u64) -> bool {
        let in_flight = &mut self.support.entry(member).or_default().in_flight;
        let has_room = *in_flight < MAX_READ_HEARTBEATS;
        *in_flight += usize::from(has_room);
        has_room
    }

    pub(super) fn end_heartbeat(&mut self, member: u64) {
        self.support.entry(member).or_default().in_flight -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::Membership;

    /// Builds a membership from the voter `sets`, with member 9 as a learner. In these tests member
    /// 1 is the leader.
    fn membership(sets: &[&[u64]]) -> Arc<StoredMembership> {
        let sets = sets.iter().map(|set| set.iter().copied().collect()).collect();
        Arc::new(StoredMembership::new(None, Membership::new_with_defaults(sets, [9])))
    }

    #[test]
    fn read_is_confirmed_only_by_a_quorum_of_newer_same_term_responses() {
        let (three, five) = (membership(&[&[1, 2, 3]]), membership(&[&[1, 2, 3, 4, 5]]));
        let (joint, without) = (membership(&[&[1, 2, 3], &[1, 4, 5]]), membership(&[&[2, 3]]));
        for (case, voters, responding, term, is_later, expected) in [
            ("a later message", &three, vec![2], 2, true, true),
            ("an earlier message", &three, vec![2, 3], 2, false, false),
            ("an earlier term", &three, vec![2], 1, true, false),
            ("a later term", &three, vec![2], 4, true, false),
            ("a learner", &three, vec![9], 2, true, false),
            ("two of five", &five, vec![2, 2], 2, true, false),
            ("three of five", &five, vec![2, 5], 2, true, true),
            ("one of two sets", &joint, vec![2, 3], 2, true, false),
            ("both sets", &joint, vec![2, 4], 2, true, true),
            ("a leader that is being removed", &without, vec![2], 2, true, false),
        ] {
            let (mut all, now) = (ReadConfirmations::new(1), Duration::ZERO);
            let earlier = all.next_stamp(term, now);
            let mut read = all.begin_read(2, voters.clone(), now);
            for member in responding {
                let stamp = if is_later { all.next_stamp(term, now) } else { earlier };
                all.record_response(member, stamp, Duration::ZERO);
            }
            assert_eq!(read.try_recv().unwrap().is_some(), expected, "{case}");
        }
    }

    #[test]
    fn leader_lease_expires_with_the_promises_of_a_majority() {
        let (five, seconds) = (membership(&[&[1, 2, 3, 4, 5]]), Duration::from_secs);
        for (promises, transfer_term, expected) in
            [([5, 3, 1, 0], 1, 3), ([5, 0, 0, 0], 1, 0), ([5, 5, 5, 5], 2, 0)]
        {
            let mut all = ReadConfirmations::new(1);
            all.record_transfer(transfer_term);
            for (member, promise) in (2..).zip(promises) {
                let stamp = all.next_stamp(2, Duration::ZERO);
                all.record_response(member, stamp, seconds(promise));
            }
            assert_eq!((0..9).find(|now| !all.has_lease(2, &five, seconds(*now))), Some(expected));
            assert!(!all.has_lease(3, &five, Duration::ZERO), "the promises are for term 2");
        }
    }
}
