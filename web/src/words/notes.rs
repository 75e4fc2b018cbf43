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
                false => format!("{who} does not vote for {candidate} in term {term}"),
            };
            format!("{refuses}: {}.", refusal(why, &candidate, names))
        }
        Note::LeasesPassedOn { leases } => format!(
            "{who} now measures the time of {}. It does not know when they were last renewed, so \
             each of them gets its full time again.",
            plural(leases.len() as u64, "lease")
        ),
        Note::SelfHealing { text } => format!("{who} {text}."),
        Note::AskedToLead => format!("{who} is asked by the leader to take over."),
        // These notes are used only for the logs and the steps of requests.
        Note::LogOpened { .. }
        | Note::Logged { .. }
        | Note::LogDurable { .. }
        | Note::Entry { .. }
        | Note::Proposed { .. }
        | Note::Acknowledged { .. }
        | Note::Confirmed { .. } => String::new(),
    }
}

fn refusal(why: &VoteRefusal, candidate: &str, names: &Names) -> String {
    match why {
        VoteRefusal::OlderLog { theirs, ours } if theirs.0 == ours.0 => format!(
            "the log of {candidate} ends at entry {}, its own at entry {}, and a leader must have \
             all committed entries",
            theirs.1, ours.1
        ),
        VoteRefusal::OlderLog { theirs, ours } => format!(
            "the last entry of {candidate} is from term {}, its own from term {}, and a leader \
             must have all committed entries",
            theirs.0, ours.0
        ),
        VoteRefusal::HasVoted { candidate: other } => {
            format!("it has voted for {}, and has one vote in each term", names.member(*other))
        }
        VoteRefusal::OlderTerm { term } => format!("it is already in term {term}"),
        VoteRefusal::HearsLeader { leader } => {
            format!("it has just heard from the leader, {}", names.member(*leader))
        }
        VoteRefusal::KeepsPromise => {
            "it has just started, and may have promised a leader not to elect another one".into()
        }
        VoteRefusal::MayLackEntries => {
            "it may have lost entries, and another node may have them".into()
        }
        VoteRefusal::StandsItself => "it asks for votes itself".into(),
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
            "Node 3 does not vote for node 1 in term 3: the log of node 1 ends at entry 5, its own \
             at entry 7, and a leader must have all committed entries."
        );
        assert_eq!(
            refused(VoteRefusal::HasVoted { candidate: 8 }),
            "Node 3 does not vote for node 1 in term 3: it has voted for node 2, and has one vote \
             in each term."
        );
    }
}
