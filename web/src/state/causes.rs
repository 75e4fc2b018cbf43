//! Why a node's role changes: remembered from earlier records of the trace, never guessed.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note, Role};
use coracle_lab::protocol::{Action, MILLISECOND, Nanos, NodeNumber, Record, What};

use crate::model::Order;
use crate::words::{Names, trace};

/// Elections of which the votes are remembered, the newest terms.
const ELECTIONS_MAX: usize = 20;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Causes {
    /// Since when each node waits for a leader, and for how long before it asks for votes.
    waits: BTreeMap<NodeNumber, (Nanos, u64)>,
    orders: BTreeMap<NodeNumber, Order>,
    /// Who voted, by term and candidate.
    votes: BTreeMap<(u64, u64), Vec<NodeNumber>>,
    /// What each node was.
    roles: BTreeMap<NodeNumber, (Role, u64)>,
}

impl Causes {
    /// Takes the next record. Gives its sentence, if an earlier record explains it.
    pub(crate) fn explain(&mut self, record: &Record, names: &Names) -> Option<String> {
        let node = record.node;
        match &record.what {
            What::Acted(Action::Elect(told)) => _ = self.orders.insert(*told, Order::Visitor),
            What::Node(Event::Note(Note::AskedToLead)) => {
                self.orders.insert(node, Order::Leader);
            }
            What::Node(Event::ElectionTimeout { millis }) => {
                self.waits.insert(node, (record.at, *millis));
            }
            What::Node(Event::Voted { term, candidate, committed: false }) => {
                let voters = self.votes.entry((*term, *candidate)).or_default();
                if !voters.contains(&node) {
                    voters.push(node);
                }
                if self.votes.len() > ELECTIONS_MAX {
                    self.votes.pop_first();
                }
            }
            // Its term is that of its disk, and no news.
            What::Node(Event::Started { .. }) => {
                self.roles.remove(&node);
                self.orders.remove(&node);
            }
            What::Node(Event::Role { role, term, leader }) => {
                let sentence = self.role(record, (*role, *term, *leader), names);
                self.roles.insert(node, (*role, *term));
                return sentence;
            }
            _ => {}
        }
        None
    }

    /// Whether this only says that a node has heard of a term in which it has voted.
    pub(crate) fn is_told_by_vote(&self, record: &Record) -> bool {
        let What::Node(Event::Role { role: Role::Follower, term, leader: None }) = record.what
        else {
            return false;
        };
        let mut of_term = self.votes.range((term, 0)..=(term, u64::MAX));
        let led = self.roles.get(&record.node).is_some_and(|(role, _)| *role == Role::Leader);
        !led && of_term.any(|(_, voters)| voters.contains(&record.node))
    }

    fn role(
        &mut self,
        record: &Record,
        (role, term, leader): (Role, u64, Option<u64>),
        names: &Names,
    ) -> Option<String> {
        let node = record.node;
        let order = self.orders.remove(&node);
        let before = self.roles.get(&node).copied();
        let led = before.is_some_and(|(role, before)| role == Role::Leader && before < term);
        match (role, leader) {
            (Role::Candidate, _) => match (order, self.silence(record)) {
                (Some(order), _) => Some(trace::stands_as_told(node, term, order)),
                (None, Some(millis)) => Some(trace::stands_after_silence(node, term, millis)),
                (None, None) => None,
            },
            (Role::Leader, _) => {
                let of_term = self.votes.range((term, 0)..=(term, u64::MAX));
                let own = of_term.filter(|((_, candidate), _)| names.is(*candidate, node));
                let mut voters = own.map(|(_, voters)| voters.clone()).next()?;
                voters.sort_unstable();
                (voters.len() > 1).then(|| trace::elected(node, term, &voters))
            }
            (Role::Follower, Some(leader)) if led => {
                Some(trace::gives_way(node, term, Some(leader), names))
            }
            (Role::Follower, None) if led => Some(trace::gives_way(node, term, None, names)),
            (Role::Follower, None) if before == Some((Role::Leader, term)) => {
                Some(trace::steps_down(node))
            }
            (Role::Follower, None) if before.is_some_and(|(_, before)| before < term) => {
                Some(trace::hears_of_term(node, term))
            }
            _ => None,
        }
    }

    /// For how many milliseconds a node has heard from no leader, if its wait was over by then.
    fn silence(&self, record: &Record) -> Option<u64> {
        let (since, millis) = *self.waits.get(&record.node)?;
        (record.at >= since + millis * MILLISECOND).then_some(millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(records: &[(NodeNumber, What)]) -> Vec<String> {
        let names = Names::new(vec![(0xa1, 1), (0xb2, 2), (0xc3, 3)]);
        let mut causes = Causes::default();
        let explain = |(node, what): &(NodeNumber, What)| {
            let record = Record { at: 0, node: *node, what: what.clone() };
            causes.explain(&record, &names)
        };
        records.iter().filter_map(explain).collect()
    }

    fn role(role: Role, term: u64, leader: Option<u64>) -> What {
        What::Node(Event::Role { role, term, leader })
    }

    fn voted(term: u64, candidate: u64) -> What {
        What::Node(Event::Voted { term, candidate, committed: false })
    }

    #[test]
    fn an_election_names_its_cause_and_its_votes() {
        let records = [
            (0, What::Acted(Action::Elect(2))),
            (2, voted(3, 0xb2)),
            (2, role(Role::Candidate, 3, None)),
            (3, voted(3, 0xb2)),
            (2, role(Role::Leader, 3, Some(0xb2))),
        ];
        let expected = [
            "Node 2 campaigns in term 3 at your request.",
            "Node 2 is elected leader of term 3 by nodes 2 and 3.",
        ];
        assert_eq!(told(&records), expected);
    }

    #[test]
    fn a_leader_that_hears_of_a_newer_term_says_so() {
        let records = [
            (1, role(Role::Leader, 2, Some(0xa1))),
            (1, role(Role::Follower, 3, None)),
            (3, role(Role::Follower, 2, Some(0xa1))),
            (3, role(Role::Follower, 3, None)),
        ];
        let expected =
            ["Node 1 steps down: it has seen term 3.", "Node 3 enters term 3, with no leader yet."];
        assert_eq!(told(&records), expected);
    }

    #[test]
    fn a_restarted_node_has_heard_nothing_new() {
        let started = Event::Started { member: 0xa1, applied: 4, revision: 2 };
        let records = [
            (1, role(Role::Follower, 1, Some(0xb2))),
            (1, What::Node(started)),
            (1, role(Role::Follower, 2, None)),
        ];
        assert_eq!(told(&records), [""; 0]);
    }
}
