//! What is recorded of a run: the script that reproduces it, and the trace that identifies it.

mod history;
mod issued_ids;
mod trace;

use self::history::EventHistory;
use self::issued_ids::IssuedIds;
pub(crate) use self::issued_ids::{Grant, ISSUED_MAX};
use self::trace::Trace;
use crate::experiment::{Milestone, Script, Steering, Step};
use crate::network::VirtualNetwork;
use crate::protocol::queries::{Events, EventsQuery};
use crate::protocol::{Action, Nanos, NodeNumber, Record};

/// The run so far.
#[derive(Default)]
pub struct Recording {
    pub(crate) issued_ids: IssuedIds,
    script: Script,
    trace: Trace,
    history: EventHistory,
}

impl Recording {
    /// Appends a record to the trace and to the history.
    pub(crate) fn push(&mut self, record: Record) {
        self.history.push(&record);
        self.trace.push(record);
    }

    /// Adds an action to the script. Call this before the action changes `network`.
    pub(crate) fn on_action(&mut self, at: Nanos, action: &Action, network: &VirtualNetwork) {
        if let Action::DropMessage(id) | Action::DelayMessage(id, _) = action
            && let Some(packet) = network.packet(*id)
        {
            let (from, to, kind) = (packet.from, packet.to, packet.kind);
            self.on_milestone(at, Milestone::InFlight { from, to, kind });
        }
        self.script.push(at, Step::Act(action.clone()));
    }

    pub(crate) fn on_milestone(&mut self, at: Nanos, milestone: Milestone) {
        self.script.push(at, Step::Reached(milestone));
    }

    pub(crate) fn on_steering(&mut self, at: Nanos, steering: Steering) {
        self.script.push(at, Step::Steer(steering));
    }

    pub(crate) fn script(&self) -> &Script {
        &self.script
    }

    /// How many elections have had a winner.
    pub fn election_count(&self) -> usize {
        self.script.winners().count()
    }

    pub(crate) fn trace_hash(&self) -> String {
        self.trace.hash()
    }

    /// Whether the trace has recorded anything other than messages since the last frame.
    pub fn has_new_events(&self) -> bool {
        self.trace.has_events()
    }

    /// Takes the records since the last frame, oldest first, and how many were omitted.
    pub(crate) fn take_frame_records(&mut self) -> (Vec<Record>, u64) {
        self.trace.take()
    }

    /// Returns the selected events. `members` maps member IDs to nodes.
    pub(crate) fn events(&self, options: &EventsQuery, members: Vec<(u64, NodeNumber)>) -> Events {
        self.history.events(options, members)
    }
}
