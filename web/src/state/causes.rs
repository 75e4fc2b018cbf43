//! Explains why a node's role changes. The cause is taken from earlier trace records, never
//! guessed.

use std::collections::BTreeMap;

use coracle_core::trace::{Event, Note, Role};
use coracle_lab::protocol::{Action, MILLISECOND, Nanos, NodeNumber, Record, TraceEventKind};

use crate::model::CampaignTrigger;
use crate::strings::{MemberNames, trace};

/// The number of recent elections whose votes are retained.
const ELECTIONS_MAX: usize = 20;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RoleChangeCauses {
    /// Each node's election timer: when it was reset, and its timeout in milliseconds.
    election_timers: BTreeMap<NodeNumber, (Nanos, u64)>,
    triggers: BTreeMap<NodeNumber, CampaignTrigger>,
    /// The voters, by term and candidate.
    votes: BTreeMap<(u64, u64), Vec<NodeNumber>>,
    /// Each node's last known role and term.
    roles: BTreeMap<NodeNumber, (Role, u64)>,
}

impl RoleChangeCauses {
    /// Processes the next trace record. Returns a sentence with its cause, if earlier records
    /// explain it.
    pub(crate) fn explain(&mut self, record: &Record, names: &MemberNames) -> Option<String> {
        let node = record.node;
        match &record.what {
            TraceEventKind::Acted(Action::Elect(explained)) => {
                _ = self.triggers.insert(*explained, CampaignTrigger::Visitor)
            }
            TraceEventKind::Node(Event::Note(Note::AskedToLead)) => {
                self.triggers.insert(node, CampaignTrigger::Leader);
            }
            TraceEventKind::Node(Event::Note(Note::LeaderExited)) => {
                self.election_timers.remove(&node);
            }
            TraceEventKind::Node(Event::ElectionTimeout { millis }) => {
                self.election_timers.insert(node, (record.at, *millis));
            }
            TraceEventKind::Node(Event::Voted { term, candidate, committed: false }) => {
                let voters = self.votes.entry((*term, *candidate)).or_default();
                if !voters.contains(&node) {
                    voters.push(node);
                }
                if self.votes.len() > ELECTIONS_MAX {
                    self.votes.pop_first();
                }
            }
            // A restarted node loads its term from disk, which is not a change worth explaining.
            TraceEventKind::Node(Event::Started { .. }) => {
                self.roles.remove(&node);
                self.triggers.remove(&node);
            }
            TraceEventKind::Node(Event::Role { role, term, leader }) => {
                let sentence = self.explain_role(record, (*role, *term, *leader), names);
                self.roles.insert(node, (*role, *term));
                return sentence;
            }
            _ => {}
        }
        None
    }

    /// Whether `record` only says that a node has entered a term in which it has already voted.
    pub(crate) fn is_implied_by_vote(&self, record: &Record) -> bool {
        let TraceEventKind::Node(Event::Role { role: Role::Follower, term, leader: None }) =
            record.what
        else {
            return false;
        };
        let mut of_term = self.votes.range((term, 0)..=(term, u64::MAX));
        let led = self.roles.get(&record.node).is_some_and(|(role, _)| *role == Role::Leader);
        !led && of_term.any(|(_, voters)| voters.contains(&record.node))
    }

    fn explain_role(
        &mut self,
        record: &Record,
        (role, term, leader): (Role, u64, Option<u64>),
        names: &MemberNames,
    ) -> Option<String> {
        let node = record.node;
        let trigger = self.triggers.remove(&node);
        let before = self.roles.get(&node).copied();
        let led = before.is_some_and(|(role, before)| role == Role::Leader && before < term);
        match (role, leader) {
            (Role::Candidate, _) => match (trigger, self.expired_timeout(record)) {
                (Some(trigger), _) => Some(trace::campaigns_on_request(node, term, trigger)),
                (None, Some(millis)) => Some(trace::campaigns_on_timeout(node, term, millis)),
                (None, None) => None,
            },
            (Role::Leader, _) => {
                let of_term = self.votes.range((term, 0)..=(term, u64::MAX));
                let own = of_term.filter(|((_, candidate), _)| names.is_on_node(*candidate, node));
                let mut voters = own.map(|(_, voters)| voters.clone()).next()?;
                voters.sort_unstable();
                (voters.len() > 1).then(|| trace::elected(node, term, &voters))
            }
            (Role::Follower, Some(leader)) if led => {
                Some(trace::steps_down_for_term(node, term, Some(leader), names))
            }
            (Role::Follower, None) if led => {
                Some(trace::steps_down_for_term(node, term, None, names))
            }
            (Role::Follower, None) if before == Some((Role::Leader, term)) => {
                Some(trace::steps_down(node))
            }
            (Role::Follower, None) if before.is_some_and(|(_, before)| before < term) => {
                Some(trace::enters_term(node, term))
            }
            _ => None,
        }
    }

    /// The node's election timeout in milliseconds, if it had expired by the time of `record`.
    fn expired_timeout(&self, record: &Record) -> Option<u64> {
        let (since, millis) = *self.election_timers.get(&record.node)?;
        (record.at >= since + millis * MILLISECOND).then_some(millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explanations(records: &[(NodeNumber, TraceEventKind)]) -> Vec<String> {
        let names = MemberNames::new(vec![(0xa1, 1), (0xb2, 2), (0xc3, 3)]);
        let mut causes = RoleChangeCauses::default();
        let explain = |(node, what): &(NodeNumber, TraceEventKind)| {
            let record = Record { at: 0, node: *node, what: what.clone() };
            causes.explain(&record, &names)
        };
        records.iter().filter_map(explain).collect()
    }

    fn role(role: Role, term: u64, leader: Option<u64>) -> TraceEventKind {
        TraceEventKind::Node(Event::Role { role, term, leader })
    }

    fn voted(term: u64, candidate: u64) -> TraceEventKind {
        TraceEventKind::Node(Event::Voted { term, candidate, committed: false })
    }

    #[test]
    fn a_campaign_after_the_leader_exits_is_not_a_timeout() {
        let timeout = (2, TraceEventKind::Node(Event::ElectionTimeout { millis: 0 }));
        let exited = (2, TraceEventKind::Node(Event::Note(Note::LeaderExited)));
        let campaign = (2, role(Role::Candidate, 3, None));
        assert!(explanations(&[timeout.clone(), campaign.clone()])[0].contains("times out"));
        assert_eq!(explanations(&[timeout, exited, campaign]), [""; 0]);
    }

    #[test]
    fn election_is_explained_with_its_cause_and_its_votes() {
        let records = [
            (0, TraceEventKind::Acted(Action::Elect(2))),
            (2, voted(3, 0xb2)),
            (2, role(Role::Candidate, 3, None)),
            (3, voted(3, 0xb2)),
            (2, role(Role::Leader, 3, Some(0xb2))),
        ];
        let expected = [
            "Node 2 campaigns in term 3 at your request.",
            "Node 2 is elected leader of term 3 by nodes 2 and 3.",
        ];
        assert_eq!(explanations(&records), expected);
    }

    #[test]
    fn a_leader_that_sees_a_higher_term_is_reported_to_step_down() {
        let records = [
            (1, role(Role::Leader, 2, Some(0xa1))),
            (1, role(Role::Follower, 3, None)),
            (3, role(Role::Follower, 2, Some(0xa1))),
            (3, role(Role::Follower, 3, None)),
        ];
        let expected =
            ["Node 1 steps down: it has seen term 3.", "Node 3 enters term 3, with no leader yet."];
        assert_eq!(explanations(&records), expected);
    }

    #[test]
    fn a_restart_is_not_reported_as_a_new_term() {
        let started = Event::Started { member: 0xa1, applied: 4, revision: 2 };
        let records = [
            (1, role(Role::Follower, 1, Some(0xb2))),
            (1, TraceEventKind::Node(started)),
            (1, role(Role::Follower, 2, None)),
        ];
        assert_eq!(explanations(&records), [""; 0]);
    }
}
