//! Sentences for trace notes, which give the reasons for events.

use coracle_core::trace::{Note, VoteRejection};

use super::{MemberNames, plural};

/// The sentence for a note. `who` is the name of a node at the beginning of a sentence.
pub(super) fn describe_note(who: &str, note: &Note, names: &MemberNames) -> String {
    match note {
        Note::VoteRefused { candidate, term, pre_vote, why } => {
            let candidate = names.member(*candidate);
            let rejects = match pre_vote {
                true => format!("{who} would not vote for {candidate} in term {term}"),
                false => format!("{who} denies {candidate} its vote in term {term}"),
            };
            format!("{rejects}: {}.", rejection_reason(why, &candidate, names))
        }
        Note::LeasesPassedOn { leases } => format!(
            "{who} takes over {}. It does not know when they were last renewed, so it resets \
             their TTLs.",
            plural(leases.len() as u64, "lease")
        ),
        Note::SelfHealing { text } => format!("{who} {text}."),
        Note::AskedToLead => format!("{who} is told to take over as leader."),
        Note::LeaderExited => format!("{who} finds the leader's port closed."),
        // These notes have no sentence: only the log table, a request's step list and the simulator
        // use them.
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

fn rejection_reason(why: &VoteRejection, candidate: &str, names: &MemberNames) -> String {
    match why {
        VoteRejection::OlderLog { theirs, ours } if theirs.0 == ours.0 => {
            format!("{candidate}'s log ends at index {}, its own at {}", theirs.1, ours.1)
        }
        VoteRejection::OlderLog { theirs, ours } => {
            format!("{candidate}'s log ends in term {}, its own in term {}", theirs.0, ours.0)
        }
        VoteRejection::HasVoted { candidate: other } => {
            format!("it has already voted for {}", names.member(*other))
        }
        VoteRejection::OlderTerm { term } => format!("it is already in term {term}"),
        VoteRejection::HearsLeader { leader } => {
            format!("it has just heard from the leader, {}", names.member(*leader))
        }
        VoteRejection::KeepsPromise => {
            "it has just started, and a leader's lease may still rely on it".into()
        }
        VoteRejection::MayLackEntries => {
            "it may have lost entries, and another node may have them".into()
        }
        VoteRejection::StandsItself => "it is campaigning itself".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_vote_is_explained_with_both_logs() {
        let names = MemberNames::new(vec![(7, 1), (8, 2)]);
        let rejected = |why| {
            let note = Note::VoteRefused { candidate: 7, term: 3, pre_vote: false, why };
            describe_note("Node 3", &note, &names)
        };
        assert_eq!(
            rejected(VoteRejection::OlderLog { theirs: (2, 5), ours: (2, 7) }),
            "Node 3 denies node 1 its vote in term 3: node 1's log ends at index 5, its own at 7."
        );
        assert_eq!(
            rejected(VoteRejection::HasVoted { candidate: 8 }),
            "Node 3 denies node 1 its vote in term 3: it has already voted for node 2."
        );
    }
}
