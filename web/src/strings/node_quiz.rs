//! The strings for the "You are the node" quiz, with variable names from Raft's Figure 2.

use coracle_lab::protocol::FollowerView;
use coracle_lessons::decide::{
    Decision, Entry, Message, NODES, Question, QuizCase, Rule, Situation,
};

use super::node;

pub const TITLE: &str = "You are the node";
pub const ABOUT: &str = "Decide as a Raft node would, then see what the real node did.";
pub const QUESTIONS: &str = "Questions";
pub const SEARCHING: &str = "Running five real nodes with faults until a message arrives for you…";
pub const CLUSTER_PAUSED: &str = "A real cluster has been paused just as this message reaches you.";
pub const INDEX: &str = "Index";
pub const OWN_LOG: &str = "Your log";
pub const RESULTING_LOG: &str = "Your log afterwards";
pub const LAST_ENTRY: &str = "The candidate's last entry";
pub const SENT_ENTRIES: &str = "In the message";
pub const NEXT: &str = "Another situation";
pub const OPEN_IN_LABORATORY: &str = "Open this moment in the laboratory";
pub const PAPER: &str = "The Raft paper";
pub const DEVIATES_FROM_PAPER: &str = "Figure 2 gives a different answer here: the node applied \
                           one of Coracle's additional rules. This situation does not count.";

/// A variable of the node, or a field of the message.
pub struct Field {
    pub name: &'static str,
    pub value: String,
}

fn field(name: &'static str, value: impl ToString) -> Field {
    Field { name, value: value.to_string() }
}

pub fn question_topic(question: Question) -> &'static str {
    match question {
        Question::Vote => "Votes",
        Question::Append => "Entries",
        Question::Commit => "Commits",
    }
}

pub fn question(question: Question) -> &'static str {
    match question {
        Question::Vote => "Do you grant this vote?",
        Question::Append => "Do you accept this AppendEntries?",
        Question::Commit => "How far is your log committed now?",
    }
}

pub fn choice(question: Question, decision: Decision) -> String {
    match decision {
        Decision::Yes if question == Question::Vote => "Grant".into(),
        Decision::Yes => "Accept".into(),
        Decision::No => "Reject".into(),
        Decision::Commit(index) => format!("Up to {index}"),
    }
}

pub fn score(right: usize, answered: usize) -> String {
    format!("{right} of {answered} right")
}

pub fn no_situation_found(reason: &str) -> String {
    format!("The cluster did not produce a situation: {reason}.")
}

pub fn role_heading(situation: &Situation) -> String {
    format!("You: node {}, a {}", situation.node.id, situation.node.role.name())
}

pub fn variables(situation: &Situation) -> Vec<Field> {
    let own = &situation.node;
    let term = field("currentTerm", own.term);
    match situation.message {
        Message::RequestVote { .. } => {
            vec![term, field("votedFor", own.voted_for.map_or("none".into(), node))]
        }
        Message::AppendEntries { .. } => vec![term],
        Message::Stored { .. } => vec![term, field("commitIndex", own.commit)],
    }
}

pub fn message(situation: &Situation) -> String {
    let name = match situation.message {
        Message::RequestVote { .. } => "RequestVote",
        Message::AppendEntries { .. } => "AppendEntries",
        Message::Stored { .. } => "AppendEntries reply",
    };
    format!("{name} from node {}", situation.from)
}

pub fn fields(situation: &Situation) -> Vec<Field> {
    let term = field("term", situation.term);
    match &situation.message {
        Message::RequestVote { last } => {
            vec![term, field("lastLogIndex", last.index), field("lastLogTerm", last.term)]
        }
        Message::AppendEntries { previous, entries } => vec![
            term,
            field("prevLogIndex", previous.index),
            field("prevLogTerm", previous.term),
            field("entries", entries.len()),
        ],
        Message::Stored { index } => vec![field("success", true), field("up to index", index)],
    }
}

pub fn follower_match_index(follower: &FollowerView) -> String {
    format!("Node {}: matchIndex\u{a0}{}", follower.node, follower.matched)
}

pub fn caption(message: &Message) -> &'static str {
    match message {
        Message::RequestVote { .. } => "Each box is an entry, labelled with its term.",
        Message::AppendEntries { .. } => {
            "Each box is an entry, labelled with its term. The dashed one is prevLogIndex."
        }
        Message::Stored { .. } => {
            "Each box is an entry, labelled with its term. ● is a replica that you knew about \
             before this message."
        }
    }
}

/// Compares the learner's choice with the real node's.
pub fn verdict(question: Question, case: &QuizCase, chosen: Decision) -> String {
    let did = match case.decision {
        Decision::Yes if question == Question::Vote => "granted its vote".into(),
        Decision::Yes => "accepted the message".into(),
        Decision::No => "rejected it".into(),
        Decision::Commit(index) if index == case.situation.node.commit => {
            format!("left commitIndex at {index}")
        }
        Decision::Commit(index) => format!("committed up to {index}"),
    };
    match chosen == case.decision {
        true => format!("✓ Right. The real node {did}."),
        false => format!("✗ You chose “{}”. The real node {did}.", choice(question, chosen)),
    }
}

/// The section of the Raft paper that states a rule.
pub fn paper_reference(rule: Rule) -> String {
    use Rule::*;
    let place = match rule {
        StaleCandidate => "RequestVote, receiver's rule 1 (§5.1)",
        HasVoted => "RequestVote, receiver's rule 2 (§5.2)",
        OlderLastTerm | ShorterLog | NewerLastTerm | LogAtLeastAsLong => {
            "RequestVote, receiver's rule 2 (§5.4.1)"
        }
        StaleLeader => "AppendEntries, receiver's rule 1 (§5.1)",
        PrevEntryMissing | PrevTermMismatch => "AppendEntries, receiver's rule 2 (§5.3)",
        ReplacesConflicting => "AppendEntries, receiver's rule 3 (§5.3)",
        AppendsNewEntries | NoNewEntries => "AppendEntries, receiver's rule 4",
        Majority | NoMajority => "the last rule for leaders (§5.3)",
        EarlierTerm => "the last rule for leaders (§5.4.2)",
    };
    format!("Figure 2, {place}.")
}

/// Explains the applicable rule with the values from this situation.
pub fn reason(situation: &Situation) -> String {
    let Situation { term, node, message, .. } = situation;
    match message {
        _ if *term < node.term => format!(
            "The message's term {term} is lower than your term {}, so the logs do not matter.",
            node.term
        ),
        Message::RequestVote { last } => vote_reason(situation, *last),
        Message::AppendEntries { previous, .. } => append_reason(situation, *previous),
        Message::Stored { .. } => commit_reason(situation),
    }
}

fn vote_reason(situation: &Situation, theirs: Entry) -> String {
    let own = situation.last_entry();
    let term = situation.term;
    let logs = match theirs.term == own.term {
        true => format!(
            "Both logs end in term {}: the candidate's at index {}, and yours at {}.",
            own.term, theirs.index, own.index
        ),
        false => format!(
            "The candidate's log ends in term {}, and yours in term {}. The later term wins, \
             regardless of length.",
            theirs.term, own.term
        ),
    };
    match situation.rule() {
        Rule::HasVoted => format!("You have already cast your one vote in term {term}."),
        Rule::OlderLastTerm | Rule::ShorterLog => format!("{logs} Yours is more up to date."),
        _ if term > situation.node.term => format!(
            "The higher term {term} makes you a follower who can vote again (rules for all \
             servers). {logs} So its log is at least as up to date as yours."
        ),
        _ => format!(
            "You have not voted for another node in term {term}. {logs} So its log is at least as \
             up to date as yours."
        ),
    }
}

fn append_reason(situation: &Situation, Entry { index, term }: Entry) -> String {
    let matches = format!("Your entry {index} has term {term}, as the leader expects.");
    match situation.rule() {
        Rule::PrevEntryMissing => {
            format!("You have no entry {index}. The leader has to try an earlier index.")
        }
        Rule::PrevTermMismatch => format!(
            "Your entry {index} has term {}, and the leader's has term {term}. The leader has to \
             try an earlier index. Coracle truncates its log at that entry immediately; in the \
             paper, a node does so when the leader's entries arrive.",
            situation.node.log.term(index).unwrap_or(0)
        ),
        Rule::ReplacesConflicting => format!(
            "{matches} A later one conflicts with the leader's, so you truncate your log there \
             and append the leader's entries."
        ),
        Rule::AppendsNewEntries => {
            format!("{matches} You append the entries that you are missing.")
        }
        _ => format!("{matches} The message has no new entries, so your log stays the same."),
    }
}

fn commit_reason(situation: &Situation) -> String {
    let index = situation.quorum_index().max(situation.node.commit + 1);
    let count = situation.replica_count(index);
    let copies =
        format!("You now know that entry {index} is on {count} of {NODES} nodes, including you.");
    let term = situation.node.term;
    match situation.rule() {
        Rule::Majority => format!(
            "{copies} It is the last entry on a majority, and it is from your term, {term}. That \
             commits it and all earlier entries."
        ),
        Rule::EarlierTerm => format!(
            "{copies} But it is not from your term, {term}. A leader commits older entries only \
             along with one from its own term; Figure 8 shows why."
        ),
        _ => format!("{copies} A majority is {}.", NODES / 2 + 1),
    }
}
