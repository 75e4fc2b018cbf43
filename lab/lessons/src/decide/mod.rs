//! The "You are the node" quiz: the student decides how a node handles an incoming message.
//!
//! | module | holds |
//! |---|---|
//! | this file | a situation, and what the real node did in it |
//! | [`rule`] | the rule of the Raft paper's Figure 2 that applies |
//! | [`search`] | runs a cluster until a situation occurs |
//! | [`faults`] | the writes and faults of that run |

mod faults;
mod rule;
mod search;

use std::ops::RangeInclusive;

use coracle_core::trace::VoteRejection;
use coracle_lab::protocol::{NodeNumber, NodeView};
use serde::{Deserialize, Serialize};

pub use self::rule::Rule;
pub use self::search::find;

pub const NODES: NodeNumber = 5;
/// The number of log entries that fit side by side on a phone screen.
const VISIBLE_ENTRIES: u64 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    Vote,
    Append,
    Commit,
}

impl Question {
    pub const ALL: [Question; 3] = [Question::Vote, Question::Append, Question::Commit];
}

/// Identifies one situation in a quiz series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuizRound {
    pub question: Question,
    /// The seed that determines the whole series.
    pub seed: u64,
    /// The position in the series, counted from 0.
    pub number: u64,
}

/// Identifies a log entry. Of two logs, the one with the greater last entry is more up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entry {
    pub term: u64,
    pub index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    RequestVote {
        last: Entry,
    },
    AppendEntries {
        previous: Entry,
        entries: Vec<Entry>,
    },
    /// A follower has accepted AppendEntries, so its log matches the leader's up to this index.
    Stored {
        index: u64,
    },
}

/// A quiz question's input: the node's state and the incoming message, as shown to the student.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Situation {
    /// The receiver, just before the message arrives.
    pub node: NodeView,
    pub from: NodeNumber,
    /// The term in the message.
    pub term: u64,
    pub message: Message,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decision {
    Yes,
    No,
    /// The leader's commit index after it has handled the message.
    Commit(u64),
}

/// A situation, and what the real node did in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuizCase {
    pub situation: Situation,
    pub decision: Decision,
    /// The reason that the node gave, if it rejected the vote request.
    pub refusal: Option<VoteRejection>,
    pub after: NodeView,
    /// The run up to the message's arrival, encoded as the URL fragment of a share link.
    pub run: String,
}

impl Situation {
    /// The receiver's last log entry.
    pub fn last_entry(&self) -> Entry {
        let index = self.node.log.next_index().saturating_sub(1);
        Entry { index, term: self.node.log.term(index).unwrap_or(0) }
    }

    pub fn choices(&self) -> Vec<Decision> {
        match self.message {
            Message::Stored { .. } => {
                (self.node.commit..=self.last_entry().index).map(Decision::Commit).collect()
            }
            _ => vec![Decision::Yes, Decision::No],
        }
    }

    /// The log indexes that the decision depends on.
    fn relevant_indexes(&self) -> RangeInclusive<u64> {
        let own = self.last_entry().index;
        match &self.message {
            Message::RequestVote { last } => own.min(last.index)..=own.max(last.index),
            Message::AppendEntries { previous, entries } => {
                own.min(previous.index)..=own.max(entries.last().unwrap_or(previous).index)
            }
            Message::Stored { .. } => self.node.commit..=own,
        }
    }

    /// The log indexes that the web UI shows.
    pub fn visible_indexes(&self) -> RangeInclusive<u64> {
        let end = *self.relevant_indexes().end();
        end.saturating_sub(VISIBLE_ENTRIES - 1).max(1)..=end
    }
}
