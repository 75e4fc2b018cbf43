//! The record of a run: the user's actions, and the events that they may have depended on.
//!
//! The same release reproduces a run from its seed and its actions. Another release sends other
//! messages at other times, so it also needs the [`Milestone`]s; see [`super::replay`].

use serde::{Deserialize, Serialize};

use super::Conductor;
use crate::protocol::{Action, Input, MessageKind, Nanos, NodeNumber};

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
pub(super) struct TimedStep {
    pub(super) at: Nanos,
    pub(super) step: Step,
}

/// A step other than an action, as it is stored alongside the list of actions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Note {
    /// How many actions precede the step.
    pub(super) after: usize,
    pub(super) at: Nanos,
    #[serde(flatten)]
    pub(super) step: Step,
}

/// The steps of a run, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Script(pub(super) Vec<TimedStep>);

impl Script {
    /// Merges the two stored lists. The notes must be sorted.
    pub(super) fn merge(actions: &[(Nanos, Action)], notes: &[Note]) -> Script {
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
    pub(super) fn push(&mut self, at: Nanos, step: Step) {
        let index = self.0.partition_point(|other| other.at <= at);
        self.0.insert(index, TimedStep { at, step });
    }

    /// The steps up to and including `time`.
    pub(super) fn until(&self, time: Nanos) -> Script {
        Script(self.0.iter().take_while(|it| it.at <= time).cloned().collect())
    }

    pub(super) fn actions(&self) -> Vec<(Nanos, Action)> {
        let action = |TimedStep { at, step }: &TimedStep| match step {
            Step::Act(action) => Some((*at, action.clone())),
            _ => None,
        };
        self.0.iter().filter_map(action).collect()
    }

    /// The steps other than actions.
    pub(super) fn notes(&self) -> Vec<Note> {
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
    pub(super) fn winners(&self) -> impl Iterator<Item = (Nanos, NodeNumber)> {
        self.0.iter().rev().filter_map(|it| match it.step {
            Step::Reached(Milestone::Elected(node)) => Some((it.at, node)),
            _ => None,
        })
    }
}

impl Conductor {
    /// Adds an action to the script, before it is executed.
    pub(super) fn record_action(&mut self, action: &Action) {
        if let Action::DropMessage(id) | Action::DelayMessage(id, _) = action
            && let Some(arrival) = self.arrival_times.get(id)
            && let Some(packet) = self.packets_in_flight.get(&(*arrival, *id))
        {
            let message =
                Milestone::InFlight { from: packet.from, to: packet.to, kind: packet.kind };
            self.script.push(self.now, Step::Reached(message));
        }
        self.script.push(self.now, Step::Act(action.clone()));
        self.unreproduced.take_if(|_| self.replay.is_none());
    }

    /// Applies and records an intervention, so that the steered run can be replayed exactly.
    pub(super) fn steer(&mut self, steering: Steering) {
        self.script.push(self.now, Step::Steer(steering));
        self.only_candidate = match steering {
            Steering::Only(node) => Some(node),
            Steering::Release => None,
            Steering::TransferTo(node) => return self.transfer_leadership(node),
        };
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            let is_held_back = self.only_candidate.is_some_and(|candidate| candidate != node);
            self.queue_input(node, Input::HoldBack(is_held_back));
        }
    }
}
