//! The record of a run: the user's actions, and the events that they may have depended on.
//!
//! The same release reproduces a run from its seed and its actions. Another release sends other
//! messages at other times, so it also needs the [`Milestone`]s; see [`crate::replay`].

use serde::{Deserialize, Serialize};

use crate::protocol::{Action, MessageKind, Nanos, NodeNumber};

/// An event that a replay waits for, because later actions may depend on it. The names are stored
/// data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Milestone {
    /// This node won an election.
    Elected(NodeNumber),
    /// The terminal command with this ID exited.
    Exited(u64),
    /// The last membership change in progress finished.
    MembersSettled,
    /// Describes the message that the next action drops or delays, because message IDs differ
    /// between releases.
    InFlight { from: NodeNumber, to: NodeNumber, kind: MessageKind },
}

/// How a replay intervened to give an election its recorded winner. The names are stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Steering {
    /// Only this node may campaign when its election timeout expires.
    Only(NodeNumber),
    /// All nodes may campaign again.
    Release,
    /// The leader transfers its leadership to this node.
    TransferTo(NodeNumber),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Actions are stored in their own list.
    #[serde(skip)]
    Act(Action),
    Reached(Milestone),
    Steer(Steering),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TimedStep {
    pub(crate) at: Nanos,
    pub(crate) step: Step,
}

/// A step other than an action, as it is stored alongside the list of actions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Note {
    /// How many actions precede the step.
    pub(crate) after: usize,
    pub(crate) at: Nanos,
    #[serde(flatten)]
    pub(crate) step: Step,
}

/// The steps of a run, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Script(pub(crate) Vec<TimedStep>);

impl Script {
    /// Merges the two stored lists. The notes must be sorted.
    pub(crate) fn merge(actions: &[(Nanos, Action)], notes: &[Note]) -> Script {
        let mut notes = notes.iter().peekable();
        let mut steps = Vec::new();
        for index in 0..=actions.len() {
            while let Some(Note { at, step, .. }) = notes.next_if(|note| note.after <= index) {
                steps.push(TimedStep { at: *at, step: step.clone() });
            }
            if let Some((at, action)) = actions.get(index) {
                steps.push(TimedStep { at: *at, step: Step::Act(action.clone()) });
            }
        }
        Script(steps)
    }

    /// Adds a step after all steps that are not later. Events within a round arrive out of order.
    pub(crate) fn push(&mut self, at: Nanos, step: Step) {
        let index = self.0.partition_point(|other| other.at <= at);
        self.0.insert(index, TimedStep { at, step });
    }

    /// The steps up to and including `time`.
    pub(crate) fn until(&self, time: Nanos) -> Script {
        Script(self.0.iter().take_while(|it| it.at <= time).cloned().collect())
    }

    pub(crate) fn actions(&self) -> Vec<(Nanos, Action)> {
        let action = |TimedStep { at, step }: &TimedStep| match step {
            Step::Act(action) => Some((*at, action.clone())),
            _ => None,
        };
        self.0.iter().filter_map(action).collect()
    }

    /// The steps other than actions.
    pub(crate) fn notes(&self) -> Vec<Note> {
        let (mut notes, mut after) = (Vec::new(), 0);
        for TimedStep { at, step } in &self.0 {
            match step {
                Step::Act(_) => after += 1,
                step => notes.push(Note { after, at: *at, step: step.clone() }),
            }
        }
        notes
    }

    /// The winners of the elections so far, the latest first.
    pub(crate) fn winners(&self) -> impl Iterator<Item = (Nanos, NodeNumber)> {
        self.0.iter().rev().filter_map(|it| match it.step {
            Step::Reached(Milestone::Elected(node)) => Some((it.at, node)),
            _ => None,
        })
    }
}
