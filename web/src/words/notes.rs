//! Sentences for the reasons of events.

use coracle_core::trace::{Note, VoteRefusal};

use super::{Names, plural};

/// The sentence for a note. `who` is the name of a node at the beginning of a sentence.
pub(super) fn sentence(who: &str, note: &Note, names: &Names) -> String {
    match note {
        Note::VoteRefused { candidate, term, pre_vote, why } => {
            let candidate = names.member(*candidate);
            let refuses = match pre_vote {
                true => format!("{who} would not vote for {candidate} in term {term}"),
                false => format!("{who} denies {candidate} its vote in term {term}"),
            };
            format!("{refuses}: {}.", refusal(why, &candidate, names))
        }
        Note::LeasesPassedOn { leases } => format!(
            "{who} takes over {}. It does not know when they were last renewed, so it resets \
             their TTLs.",
            plural(leases.len() as u64, "lease")
        ),
        Note::SelfHealing { text } => format!("{who} {text}."),
        Note::AskedToLead => format!("{who} is told to take over as leader."),
        // These notes are used only for the logs, the steps of requests and the simulator.
        Note::LogOpened { .. }
        | Note::Logged { .. }
        | Note::LogDurable { .. }
        | Note::Entry { .. }
        | Note::Proposed { .. }
        | Note::Acknowledged { .. }
        | Note::Confirmed { .. }
        | Note::Scrubbed
        | Note::StateReplaced { .. }
        | Note::StartFailed { .. } => String::new(),
    }
}

fn refusal(why: &VoteRefusal, candidate: &str, names: &Names) -> String {
    match why {
        VoteRefusal::OlderLog { theirs, ours } if theirs.0 == ours.0 => {
            format!("{candidate}'s log ends at index {}, its own at {}", theirs.1, ours.1)
        }
        VoteRefusal::OlderLog { theirs, ours } => {
            format!("{candidate}'s log ends in term {}, its own in term {}", theirs.0, ours.0)
        }
        VoteRefusal::HasVoted { candidate: other } => {
            format!("it has already voted for {}", names.member(*other))
        }
        VoteRefusal::OlderTerm { term } => format!("it is already in term {term}"),
        VoteRefusal::HearsLeader { leader } => {
            format!("it has just heard from the leader, {}", names.member(*leader))
        }
        VoteRefusal::KeepsPromise => {
            "it has just started, and a leader's lease may still rely on it".into()
        }
        VoteRefusal::MayLackEntries => {
            "it may have lost entries, and another node may have them".into()
        }
        VoteRefusal::StandsItself => "it is campaigning itself".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_vote_is_explained_with_both_logs() {
        let names = Names::new(vec![(7, 1), (8, 2)]);
        let refused = |why| {
            let note = Note::VoteRefused { candidate: 7, term: 3, pre_vote: false, why };
            sentence("Node 3", &note, &names)
        };
        assert_eq!(
            refused(VoteRefusal::OlderLog { theirs: (2, 5), ours: (2, 7) }),
            "Node 3 denies node 1 its vote in term 3: node 1's log ends at index 5, its own at 7."
        );
        assert_eq!(
            refused(VoteRefusal::HasVoted { candidate: 8 }),
            "Node 3 denies node 1 its vote in term 3: it has already voted for node 2."
        );
    }
}
