//! Which messages the picture of the cluster has, and whether it shows a preparation.

use coracle_lab::protocol::{CLIENT, Flight, Lab, MessageKind, NodeNumber};
use coracle_lessons::symbol::Symbol;

use super::State;
use super::classroom::View;
use super::playback::flights::Dot;
use crate::cluster_view::Selection;
use crate::words::raft;

impl State {
    /// Whether the nodes in the picture are not yet in the state that the text describes.
    pub(crate) fn shows_set_up(&self) -> bool {
        let classroom = &self.classroom;
        let has_restarted = classroom.lesson().is_some_and(|open| open.direction.has_restarted);
        let continues = classroom.is_story() && !classroom.is_disturbed() && !has_restarted;
        let is_preparing = classroom.is_preparing() && !continues && self.playback.held.is_none();
        classroom.view == View::Loading || is_preparing
    }

    /// The messages that the picture has, oldest first.
    pub(crate) fn dots(&self) -> Vec<&Dot> {
        // A recording has chosen its messages already.
        let is_recorded = self.playback.clip().is_some();
        let mut dots: Vec<&Dot> =
            self.playback.flights.dots(self.playback.heartbeats || is_recorded).collect();
        if !is_recorded {
            let symbols = self.view.symbols();
            // The last frame of a preparation can arrive after its end.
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

/// Whether a picture with these symbols has this message. Messages of the set-up are in none.
pub(super) fn is_drawn(flight: &Flight, lab: &Lab, symbols: &[Symbol]) -> bool {
    let has = |symbol| symbols.contains(&symbol);
    let message = &flight.message;
    match message.kind {
        _ if message.is_probe() || flight.label == raft::SET_UP => false,
        MessageKind::Heartbeat => has(Symbol::Heartbeats) && !message.answer,
        MessageKind::PreVote | MessageKind::Vote | MessageKind::TransferLeader => {
            has(Symbol::Votes)
        }
        MessageKind::Append => {
            let leader = if message.answer { flight.to } else { flight.from };
            has(Symbol::Logs) && ends_visibly(lab, leader, has(Symbol::Indexes))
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

/// Whether the picture has the last entry of a node's log.
fn ends_visibly(lab: &Lab, node: NodeNumber, has_internal: bool) -> bool {
    lab.nodes.iter().find(|view| view.id == node).is_some_and(|view| {
        let is_write = view.tail.last().is_some_and(|label| !raft::is_internal(label));
        view.log.next() > lab.set_up && (has_internal || is_write)
    })
}
