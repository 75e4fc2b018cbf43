//! Decides which messages the cluster picture draws, and whether a step is still being set up.

use coracle_lab::protocol::{CLIENT, Flight, Lab, MessageKind, NodeNumber};
use coracle_lessons::symbol::Symbol;

use super::State;
use super::classroom::ClassroomView;
use super::playback::flights::MessageDot;
use crate::cluster_view::Selection;
use crate::strings::raft;

impl State {
    /// Whether the lesson step is still being set up, so that the picture does not match its text
    /// yet.
    pub(crate) fn shows_preparation(&self) -> bool {
        let classroom = &self.classroom;
        let has_restarted = classroom.lesson().is_some_and(|open| open.script_state.has_restarted);
        let continues = classroom.is_story() && !classroom.is_story_modified() && !has_restarted;
        let is_preparing = classroom.is_preparing() && !continues && self.playback.pinned.is_none();
        classroom.view == ClassroomView::Loading || is_preparing
    }

    /// The messages to draw, oldest first.
    pub(crate) fn message_dots(&self) -> Vec<&MessageDot> {
        // A recording's messages are already filtered.
        let is_recorded = self.playback.clip().is_some();
        let mut dots: Vec<&MessageDot> =
            self.playback.flights.dots(self.playback.shows_heartbeats || is_recorded).collect();
        if !is_recorded {
            let symbols = self.view.symbols();
            // Filter out the messages from the step's setup, whose last frame can arrive after the
            // setup has finished.
            dots.retain(|dot| dot.flight.arrives > self.classroom.prepared_at());
            let selected = match &self.view.selection {
                Some(Selection::Message(flight)) => Some(flight.id),
                _ => None,
            };
            dots.retain(|it| {
                Some(it.flight.id) == selected || is_drawn(&it.flight, &self.view.lab, symbols)
            });
        }
        dots
    }
}

/// Whether a picture with these symbols draws this message.
pub(super) fn is_drawn(flight: &Flight, lab: &Lab, symbols: &[Symbol]) -> bool {
    let has = |symbol| symbols.contains(&symbol);
    let message = &flight.message;
    match message.kind {
        _ if message.is_probe() => false,
        MessageKind::Heartbeat => has(Symbol::Heartbeats) && !message.answer,
        MessageKind::PreVote | MessageKind::Vote | MessageKind::TransferLeader => {
            has(Symbol::Votes)
        }
        MessageKind::Append => {
            let leader = if message.answer { flight.to } else { flight.from };
            has(Symbol::Logs) && is_last_entry_visible(lab, leader, has(Symbol::Indexes))
        }
        MessageKind::Propose => has(Symbol::Logs) && !flight.label.is_empty(),
        MessageKind::Snapshot => has(Symbol::Logs),
        MessageKind::ReadIndex => has(Symbol::Indexes),
        MessageKind::Client if flight.from.min(flight.to) == CLIENT => {
            has(Symbol::You) && !flight.label.is_empty()
        }
        MessageKind::Client => has(Symbol::You),
        MessageKind::Other => false,
    }
}

/// Whether the last entry of a node's log is visible in the picture.
fn is_last_entry_visible(lab: &Lab, node: NodeNumber, has_internal: bool) -> bool {
    lab.nodes.iter().find(|view| view.id == node).is_some_and(|view| {
        let is_write = view.tail.last().is_some_and(|label| !raft::is_internal(label));
        has_internal || is_write
    })
}
