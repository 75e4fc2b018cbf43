//! The texts of a node, outside of the ring: its role, its term, and a note.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use crate::cluster_view::layout::geometry::{Geometry, LETTER, Labels, ROLE_LINE, Seat, Side};
use crate::model::Point;
use crate::words;

/// The room between the role and the term.
const GAP: f64 = 6.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NoteKind {
    Fact,
    Trouble,
    Votes,
    Progress,
}

pub(super) struct Note {
    pub(super) kind: NoteKind,
    pub(super) text: String,
}

pub(super) struct Texts {
    /// Its role or its condition, or the name of a real member.
    pub(super) name: Option<String>,
    pub(super) term: Option<String>,
    pub(super) note: Option<Note>,
}

impl Texts {
    /// The node's name for screen readers. It has the order of the picture, so that people can
    /// select the node by voice.
    pub(super) fn spoken(&self, node: NodeNumber, value: Option<&str>, labels: Labels) -> String {
        let name = self.name.as_ref();
        let term = self.term.as_ref();
        let note = self.note.as_ref().map(|note| &note.text);
        let parts = match labels {
            Labels::Brief if self.has_urgent_note() => [note, name, term],
            Labels::Brief => [term, name, note],
            Labels::Full | Labels::None => [name, term, note],
        };
        let parts = value.into_iter().chain(parts.into_iter().flatten().map(String::as_str));
        parts.fold(words::node_first(node), |label, part| format!("{label} {part}"))
    }

    /// Whether a brief label has the note in place of the term.
    fn has_urgent_note(&self) -> bool {
        self.note.as_ref().is_some_and(|note| note.kind != NoteKind::Fact)
    }

    /// An invisible band from the node to its texts, so that a click between them selects the node.
    pub(super) fn bridge(&self, ring: &Geometry, seat: Seat) -> Html {
        let has_texts = self.name.is_some() || self.term.is_some() || self.note.is_some();
        let Point { x, y } = ring.label(seat.side).centre();
        html! {
            if has_texts && ring.labels != Labels::None {
                <path class="node-bridge" d={format!("M0 0L{x} {y}")} />
            }
        }
    }

    pub(super) fn draw(&self, ring: &Geometry, seat: Seat) -> Html {
        let area = ring.label(seat.side);
        let Point { x, y } = area.centre();
        let note = |y: f64| self.note.as_ref().map(|it| note(it, ring, seat, Point { x, y }));
        let first = area.y + ROLE_LINE / 2.0;
        match (ring.labels, seat.side) {
            (Labels::None, _) => html! {},
            _ if ring.plan.is_live => html! { <>{ self.line(Point { x, y }) }{ for note(y) }</> },
            (Labels::Brief, _) if self.has_urgent_note() => html! { { for note(y) } },
            (Labels::Brief, _) => {
                html! { { for self.term.iter().map(|it| term(it, Point { x, y })) } }
            }
            (Labels::Full, Side::Above) => {
                let last = area.bottom() - ROLE_LINE / 2.0;
                html! { <>{ self.line(Point { x, y: last }) }{ for note(first - 3.0) }</> }
            }
            (Labels::Full, Side::Below | Side::UpperRight) => {
                let line = self.line(Point { x, y: first });
                html! { <>{ line }{ for note(area.bottom() - 6.0) }</> }
            }
            (Labels::Full, Side::Left | Side::Right) => {
                // Without a term, the role is level with the node.
                let lines = if self.term.is_some() { 1.0 } else { 0.5 };
                let name_at = Point { x, y: first + (1.0 - lines) * ROLE_LINE };
                let term_at = Point { x, y: first + ROLE_LINE };
                html! {
                    <>
                        { for self.name.iter().map(|it| name(it, name_at, "middle")) }
                        { for self.term.iter().map(|it| term(it, term_at)) }
                        { for note(first + (lines + 0.9) * ROLE_LINE + (1.0 - lines) * 2.0) }
                    </>
                }
            }
        }
    }

    /// The role and the term side by side.
    fn line(&self, centre: Point) -> Html {
        let Point { x, y } = centre;
        match (&self.name, &self.term) {
            (Some(role), Some(text)) => {
                let end = x + (role.chars().count() as f64 * 6.5 - GAP - term_width(text)) / 2.0;
                let badge = Point { x: end + GAP + term_width(text) / 2.0, y };
                html! { <>{ name(role, Point { x: end, y }, "end") }{ term(text, badge) }</> }
            }
            (Some(role), None) => name(role, centre, "middle"),
            (None, Some(text)) => term(text, centre),
            (None, None) => html! {},
        }
    }
}

fn name(text: &str, at: Point, anchor: &str) -> Html {
    html! {
        <text class="node-role" x={at.x.to_string()} y={at.y.to_string()}
            style={format!("text-anchor:{anchor}")}>{ text }{ " " }</text>
    }
}

fn term_width(text: &str) -> f64 {
    text.chars().count() as f64 * LETTER + 14.0
}

fn term(text: &str, at: Point) -> Html {
    let width = term_width(text);
    html! {
        <g class="node-term" transform={format!("translate({} {})", at.x, at.y)}>
            <rect x={(-width / 2.0).to_string()} y="-9.5" width={width.to_string()} height="19"
                rx="9.5" />
            <text>{ text }{ " " }</text>
        </g>
    }
}

fn note(note: &Note, ring: &Geometry, seat: Seat, at: Point) -> Html {
    let kind = match note.kind {
        NoteKind::Fact => "node-facts",
        NoteKind::Trouble => "node-troubles",
        NoteKind::Votes | NoteKind::Progress => "node-votes",
    };
    // A long note beside a node grows away from it.
    let room = ring.label(seat.side).width + 10.0;
    let excess = (note.text.chars().count() as f64 * LETTER - room).max(0.0) / 2.0;
    let x = match seat.side {
        Side::Left => at.x - excess,
        Side::Right => at.x + excess,
        Side::UpperRight if excess > 0.0 => at.x + excess + 6.0,
        Side::Above | Side::Below | Side::UpperRight => at.x,
    };
    let x = x + ring.inset(seat.at.x + x, &note.text);
    html! {
        <text class={classes!("node-note", kind)} x={x.to_string()} y={at.y.to_string()}
            data-testid={(note.kind == NoteKind::Votes).then_some("votes")}>
            { &note.text }{ " " }
        </text>
    }
}
