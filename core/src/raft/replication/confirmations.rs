//! Decides whether a majority still follows this leader, for reads (rules 15 and 17).
//!
//! Each message of the leader gets a [`SendStamp`] before it is sent. A response proves only that
//! the member followed the leader after *that* stamp was issued, however late it arrives.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;

use crate::limits::MAX_PIPELINED;
use crate::raft::types::StoredMembership;

/// Maximum number of heartbeats for reads in flight to one member. They serve the reads of all
/// members.
const MAX_READ_HEARTBEATS: usize = 7 * MAX_PIPELINED;

/// Orders the leader's messages and reads by when they began. Later stamps compare greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SendStamp {
    term: u64,
    number: u64,
    issued: Duration,
}

/// What one member has acknowledged and promised to this leader.
#[derive(Clone, Copy, Default)]
struct MemberSupport {
    /// The stamp of the newest message that the member has acknowledged.
    last_acked: SendStamp,
    /// Until when the member elects no other leader, on the leader's clock.
    promised_until: Duration,
    /// The number of heartbeats in flight that were sent only for reads.
    in_flight: usize,
}

struct PendingRead {
    begun: SendStamp,
    membership: Arc<StoredMembership>,
    confirmed: oneshot::Sender<()>,
}

#[derive(Default)]
pub(in crate::raft) struct ReadConfirmations {
    own_id: u64,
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
    pub(in crate::raft) fn new(own_id: u64) -> ReadConfirmations {
        ReadConfirmations { own_id, ..ReadConfirmations::default() }
    }

    pub(super) fn stamp(&mut self, term: u64, now: Duration) -> SendStamp {
        self.stamp_count += 1;
        SendStamp { term, number: self.stamp_count, issued: now }
    }

    /// Registers a read. The returned receiver fires when a majority has acknowledged messages with
    /// later stamps.
    pub(super) fn begin_read(
        &mut self,
        term: u64,
        membership: Arc<StoredMembership>,
        now: Duration,
    ) -> oneshot::Receiver<()> {
        let (begun, (confirmed, receiver)) = (self.stamp(term, now), oneshot::channel());
        self.reads.retain(|read| !read.confirmed.is_canceled());
        self.reads.push(PendingRead { begun, membership, confirmed });
        receiver
    }

    /// Records that `member` has accepted a message, and elects no other leader for `promise`.
    pub(super) fn record_response(&mut self, member: u64, stamp: SendStamp, promise: Duration) {
        assert_ne!(member, self.own_id);
        assert!(stamp.number <= self.stamp_count);
        let support = self.support.entry(member).or_default();
        if stamp <= support.last_acked {
            return;
        }
        (support.last_acked, support.promised_until) = (stamp, stamp.issued + promise);
        let is_confirmed = |PendingRead { begun, membership, .. }: &mut PendingRead| {
            let is_later =
                |it: &MemberSupport| it.last_acked.term == begun.term && it.last_acked > *begun;
            let confirms = |id| id == self.own_id || self.support.get(&id).is_some_and(is_later);
            stamp > *begun && is_majority(membership, confirms)
        };
        for read in self.reads.extract_if(.., is_confirmed) {
            // Fails if the read was cancelled.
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
        let has_promised = |id| id == self.own_id || self.support.get(&id).is_some_and(holds);
        term > self.transfer_term && is_majority(membership, has_promised)
    }

    /// Ends the leader lease for the rest of `term`: the transfer request may arrive at any later
    /// time, and voters then ignore their promises.
    pub(in crate::raft) fn record_transfer(&mut self, term: u64) {
        self.transfer_term = self.transfer_term.max(term);
    }

    /// Fails the pending reads of `term`.
    pub(in crate::raft) fn end_term(&mut self, term: u64) {
        self.reads.retain(|read| read.begun.term > term);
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

    /// Member 1 leads. Member 9 is a learner.
    fn membership(sets: &[&[u64]]) -> Arc<StoredMembership> {
        let sets = sets.iter().map(|set| set.iter().copied().collect()).collect();
        Arc::new(StoredMembership::new(None, Membership::new_with_defaults(sets, [9])))
    }

    #[test]
    fn only_a_majority_of_later_responses_in_its_term_confirms_a_read() {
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
            let earlier = all.stamp(term, now);
            let mut read = all.begin_read(2, voters.clone(), now);
            for member in responding {
                let stamp = if is_later { all.stamp(term, now) } else { earlier };
                all.record_response(member, stamp, Duration::ZERO);
            }
            assert_eq!(read.try_recv().unwrap().is_some(), expected, "{case}");
        }
    }

    #[test]
    fn a_lease_lasts_as_long_as_the_promises_of_a_majority() {
        let (five, seconds) = (membership(&[&[1, 2, 3, 4, 5]]), Duration::from_secs);
        for (promises, transfer_term, expected) in
            [([5, 3, 1, 0], 1, 3), ([5, 0, 0, 0], 1, 0), ([5, 5, 5, 5], 2, 0)]
        {
            let mut all = ReadConfirmations::new(1);
            all.record_transfer(transfer_term);
            for (member, promise) in (2..).zip(promises) {
                let stamp = all.stamp(2, Duration::ZERO);
                all.record_response(member, stamp, seconds(promise));
            }
            assert_eq!((0..9).find(|now| !all.has_lease(2, &five, seconds(*now))), Some(expected));
            assert!(!all.has_lease(3, &five, Duration::ZERO), "the promises are for term 2");
        }
    }
}
