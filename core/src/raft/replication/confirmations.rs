//! Decides whether a majority still follows this leader, for reads (rules 15 and 17).
//!
//! Each message of the leader gets a [`Ticket`] before it is sent. An answer proves only that the
//! member followed the leader after *that* ticket was issued, however late it arrives.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_channel::oneshot;

use crate::limits::MAX_PIPELINED;
use crate::raft::types::StoredMembership;

/// Unanswered heartbeats for reads, for each member. The reads of all members need them.
const MAX_ASKED: usize = 7 * MAX_PIPELINED;

/// Later tickets are greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    term: u64,
    number: u64,
    issued: Duration,
}

/// What one member has answered.
#[derive(Clone, Copy, Default)]
struct Support {
    /// The newest ticket.
    answered: Ticket,
    /// Until when it elects no other leader, by this member's clock.
    promised_until: Duration,
    /// How many messages that were sent only for reads are under way.
    asked: usize,
}

struct Read {
    begun: Ticket,
    membership: Arc<StoredMembership>,
    confirmed: oneshot::Sender<()>,
}

#[derive(Default)]
pub(in crate::raft) struct Confirmations {
    own_id: u64,
    tickets: u64,
    support: BTreeMap<u64, Support>,
    reads: Vec<Read>,
    /// The last term in which this leader has asked another member to take over.
    transfer_term: u64,
}

/// Whether the members for which `counts` is true are a majority of each set of voters.
pub(super) fn is_majority(membership: &StoredMembership, counts: impl Fn(u64) -> bool) -> bool {
    let sets = membership.membership().get_joint_config();
    !sets.is_empty()
        && sets.iter().all(|set| set.iter().filter(|id| counts(**id)).count() > set.len() / 2)
}

impl Confirmations {
    pub(in crate::raft) fn new(own_id: u64) -> Confirmations {
        Confirmations { own_id, ..Confirmations::default() }
    }

    pub(super) fn ticket(&mut self, term: u64, now: Duration) -> Ticket {
        self.tickets += 1;
        Ticket { term, number: self.tickets, issued: now }
    }

    /// The receiver gets a value when a majority has answered messages with later tickets.
    pub(super) fn begin_read(
        &mut self,
        term: u64,
        membership: Arc<StoredMembership>,
        now: Duration,
    ) -> oneshot::Receiver<()> {
        let (begun, (confirmed, receiver)) = (self.ticket(term, now), oneshot::channel());
        self.reads.retain(|read| !read.confirmed.is_canceled());
        self.reads.push(Read { begun, membership, confirmed });
        receiver
    }

    /// Records that `member` has accepted a message, and elects no other leader for `promise`.
    pub(super) fn note_answer(&mut self, member: u64, ticket: Ticket, promise: Duration) {
        assert_ne!(member, self.own_id);
        assert!(ticket.number <= self.tickets);
        let support = self.support.entry(member).or_default();
        if ticket <= support.answered {
            return;
        }
        (support.answered, support.promised_until) = (ticket, ticket.issued + promise);
        let is_confirmed = |Read { begun, membership, .. }: &mut Read| {
            let is_later = |it: &Support| it.answered.term == begun.term && it.answered > *begun;
            let confirms = |id| id == self.own_id || self.support.get(&id).is_some_and(is_later);
            ticket > *begun && is_majority(membership, confirms)
        };
        for read in self.reads.extract_if(.., is_confirmed) {
            // Fails if the read has given up.
            let _ = read.confirmed.send(());
        }
    }

    /// Whether the promises of a majority still hold.
    pub(super) fn has_lease(
        &self,
        term: u64,
        membership: &StoredMembership,
        now: Duration,
    ) -> bool {
        let holds = |it: &Support| it.answered.term == term && now < it.promised_until;
        let has_promised = |id| id == self.own_id || self.support.get(&id).is_some_and(holds);
        term > self.transfer_term && is_majority(membership, has_promised)
    }

    /// Ends the lease for the rest of `term`: the request to take over may arrive at any later
    /// time, and voters then ignore their promises.
    pub(in crate::raft) fn note_transfer(&mut self, term: u64) {
        self.transfer_term = self.transfer_term.max(term);
    }

    /// Fails the reads that wait in `term`.
    pub(in crate::raft) fn end_term(&mut self, term: u64) {
        self.reads.retain(|read| read.begun.term > term);
    }

    /// Counts a message for a read, unless `member` has too many to answer.
    pub(super) fn begin_asking(&mut self, member: u64) -> bool {
        let asked = &mut self.support.entry(member).or_default().asked;
        let has_room = *asked < MAX_ASKED;
        *asked += usize::from(has_room);
        has_room
    }

    pub(super) fn end_asking(&mut self, member: u64) {
        self.support.entry(member).or_default().asked -= 1;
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
    fn which_answers_confirm_a_read_in_term_2() {
        let (three, five) = (membership(&[&[1, 2, 3]]), membership(&[&[1, 2, 3, 4, 5]]));
        let (joint, without) = (membership(&[&[1, 2, 3], &[1, 4, 5]]), membership(&[&[2, 3]]));
        for (case, voters, answering, term, is_later, expected) in [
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
            let (mut all, now) = (Confirmations::new(1), Duration::ZERO);
            let earlier = all.ticket(term, now);
            let mut read = all.begin_read(2, voters.clone(), now);
            for member in answering {
                let ticket = if is_later { all.ticket(term, now) } else { earlier };
                all.note_answer(member, ticket, Duration::ZERO);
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
            let mut all = Confirmations::new(1);
            all.note_transfer(transfer_term);
            for (member, promise) in (2..).zip(promises) {
                let ticket = all.ticket(2, Duration::ZERO);
                all.note_answer(member, ticket, seconds(promise));
            }
            assert_eq!((0..9).find(|now| !all.has_lease(2, &five, seconds(*now))), Some(expected));
            assert!(!all.has_lease(3, &five, Duration::ZERO), "the promises are for term 2");
        }
    }
}
