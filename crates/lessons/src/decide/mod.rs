//! "You are the node": a message arrives at a node, and the learner decides what the node does.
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

use coracle_core::trace::VoteRefusal;
use coracle_lab::protocol::{NodeNumber, NodeView};
use serde::{Deserialize, Serialize};

pub use self::rule::Rule;
pub use self::search::find;

pub const NODES: NodeNumber = 5;
/// The number of entries that fit side by side on a phone.
const COLUMNS: u64 = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Question {
    Vote,
    Append,
    Commit,
}

impl Question {
    pub const ALL: [Question; 3] = [Question::Vote, Question::Append, Question::Commit];
}

/// One situation of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    pub question: Question,
    /// It determines the whole series.
    pub seed: u64,
    /// How many situations of the series come before this one.
    pub number: u64,
}

/// Identifies an entry. Of two logs, that with the greater last entry is more up to date.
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

/// What the learner sees before deciding.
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
    /// The commit index afterwards.
    Commit(u64),
}

/// A situation, and what the real node did in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Case {
    pub situation: Situation,
    pub decision: Decision,
    /// The node's own reason, if it has refused its vote.
    pub refusal: Option<VoteRefusal>,
    pub after: NodeView,
    /// The run up to the arrival, for a link.
    pub run: String,
}

impl Situation {
    /// The last entry of the receiver.
    pub fn last(&self) -> Entry {
        let index = self.node.log.next().saturating_sub(1);
        Entry { index, term: self.node.log.term(index).unwrap_or(0) }
    }

    pub fn choices(&self) -> Vec<Decision> {
        match self.message {
            Message::Stored { .. } => {
                (self.node.commit..=self.last().index).map(Decision::Commit).collect()
            }
            _ => vec![Decision::Yes, Decision::No],
        }
    }

    /// The indexes that the decision depends on.
    fn needed(&self) -> RangeInclusive<u64> {
        let own = self.last().index;
        match &self.message {
            Message::RequestVote { last } => own.min(last.index)..=own.max(last.index),
            Message::AppendEntries { previous, entries } => {
                own.min(previous.index)..=own.max(entries.last().unwrap_or(previous).index)
            }
            Message::Stored { .. } => self.node.commit..=own,
        }
    }

    /// The indexes that the page shows.
    pub fn columns(&self) -> RangeInclusive<u64> {
        let end = *self.needed().end();
        end.saturating_sub(COLUMNS - 1).max(1)..=end
    }
}
