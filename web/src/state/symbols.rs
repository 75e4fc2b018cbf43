//! Which symbols and messages the picture of the cluster has.

use coracle_lab::protocol::{CLIENT, Flight, Lab, MessageKind};
use coracle_lessons::symbol::{Focus, Symbol};

use super::classroom::View;
use super::playback::flights::Dot;
use super::{Selection, State, Tab};
use crate::model::logs;
use crate::pictures::scene::prepared_at;
use crate::words::raft;

/// For the cluster beside an article.
const BASIC: [Symbol; 9] = [
    Symbol::You,
    Symbol::Roles,
    Symbol::Timers,
    Symbol::Votes,
    Symbol::Heartbeats,
    Symbol::Terms,
    Symbol::Logs,
    Symbol::Commits,
    Symbol::Indexes,
];

/// The laboratory shows the nodes' revisions only beside their keys.
const LABORATORY: [Symbol; 10] = {
    let [a, b, c, d, e, f, g, h, i] = BASIC;
    [a, b, c, d, e, f, g, h, i, Symbol::Names]
};

impl State {
    pub(crate) fn symbols(&self) -> &[Symbol] {
        match &self.classroom.view {
            _ if self.is_laboratory() && self.tab() != Tab::Keys => &LABORATORY,
            _ if !self.is_focused() => &Symbol::ALL,
            _ if self.shows_set_up() => &[],
            View::Lesson(open) => open.lesson.symbols(open.step).unwrap_or(&Symbol::ALL),
            View::Tour => self.classroom.tour.symbols(),
            _ => &BASIC,
        }
    }

    /// Whether the nodes in the picture are not yet in the state that the text describes.
    pub(crate) fn shows_set_up(&self) -> bool {
        let classroom = &self.classroom;
        let has_restarted = classroom.lesson().is_some_and(|open| open.direction.has_restarted);
        let continues = classroom.is_story() && !classroom.is_disturbed() && !has_restarted;
        let is_preparing = classroom.is_preparing() && !continues && self.held.is_none();
        classroom.view == View::Loading || is_preparing
    }

    pub(crate) fn shows(&self, symbol: Symbol) -> bool {
        self.symbols().contains(&symbol)
    }

    /// The symbols that the open step adds to those of the lesson's earlier steps. A story explains
    /// them in its own sentences.
    pub(crate) fn new_symbols(&self) -> Vec<Symbol> {
        let has_key = self.is_focused() && !self.classroom.is_story() && !self.geometry.plan.is_row;
        let Some(open) = self.classroom.lesson().filter(|_| has_key) else { return Vec::new() };
        let of = |step| open.lesson.symbols(step).unwrap_or_default();
        let is_new = |symbol: &Symbol| !(0..open.step).any(|step| of(step).contains(symbol));
        of(open.step).iter().copied().filter(is_new).collect()
    }

    /// What the picture emphasises. A reader who has changed a story looks at something else.
    pub(crate) fn focus(&self) -> Focus {
        if let Some(told) = self.told() {
            return Focus { nodes: told.nodes.clone(), ..Focus::default() };
        }
        let applies = self.is_focused() && !self.classroom.is_disturbed();
        let open = self.classroom.lesson().filter(|_| applies);
        open.map(|open| open.task().focus.clone()).unwrap_or_default()
    }

    /// The messages that the picture has, oldest first.
    pub(crate) fn dots(&self) -> Vec<&Dot> {
        // A recording has chosen its messages already.
        let is_recorded = self.clip().is_some();
        let mut dots: Vec<&Dot> = self.flights.dots(self.heartbeats || is_recorded).collect();
        if !is_recorded {
            let symbols = self.symbols();
            // The last frame of a preparation can arrive after its end.
            dots.retain(|dot| dot.flight.arrives > prepared_at(self));
            let selected = match &self.selection {
                Some(Selection::Message(flight)) => Some(flight.id),
                _ => None,
            };
            dots.retain(|it| {
                Some(it.flight.id) == selected || is_drawn(&it.flight, &self.lab, symbols)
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
            has(Symbol::Logs) && logs::ends_visibly(lab, leader, has(Symbol::Indexes))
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
