//! A node's labels, drawn outside the ring: its role, its term, and a note.

use coracle_lab::protocol::NodeNumber;
use coracle_ring::geometry::{
    CHAR_WIDTH, Geometry, LabelDetail, LabelSide, NodeSlot, ROLE_LINE_HEIGHT,
};
use coracle_ring::plane::Point;
use yew::prelude::*;

use crate::strings;

/// The gap between the role and the term.
const GAP: f64 = 6.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NoteKind {
    Info,
    Fault,
    Votes,
    Progress,
}

pub(super) struct NodeNote {
    pub(super) kind: NoteKind,
    pub(super) text: String,
}

pub(super) struct NodeLabels {
    /// The node's role or condition, or the name of a real member.
    pub(super) name: Option<String>,
    pub(super) term: Option<String>,
    pub(super) note: Option<NodeNote>,
}

impl NodeLabels {
    /// The node's accessible name. It follows the order of the visible text, so that voice control
    /// can select the node.
    pub(super) fn aria_label(
        &self,
        node: NodeNumber,
        value: Option<&str>,
        labels: LabelDetail,
    ) -> String {
        let name = self.name.as_ref();
        let term = self.term.as_ref();
        let note = self.note.as_ref().map(|note| &note.text);
        let parts = match labels {
            LabelDetail::Brief if self.has_urgent_note() => [note, name, term],
            LabelDetail::Brief => [term, name, note],
            LabelDetail::Full | LabelDetail::None => [name, term, note],
        };
        let parts = value.into_iter().chain(parts.into_iter().flatten().map(String::as_str));
        parts.fold(strings::node_capitalized(node), |label, part| format!("{label} {part}"))
    }

    /// Whether a brief label shows the note instead of the term.
    fn has_urgent_note(&self) -> bool {
        self.note.as_ref().is_some_and(|note| note.kind != NoteKind::Info)
    }

    /// An invisible hit area between the node and its labels, so that a click there selects the
    /// node.
    pub(super) fn hit_area(&self, ring: &Geometry, slot: NodeSlot) -> Html {
        let has_texts = self.name.is_some() || self.term.is_some() || self.note.is_some();
        let Point { x, y } = ring.label_box(slot.side).centre();
        html! {
            if has_texts && ring.labels != LabelDetail::None {
                <path class="node-bridge" d={format!("M0 0L{x} {y}")} />
            }
        }
    }

    pub(super) fn draw(&self, ring: &Geometry, slot: NodeSlot) -> Html {
        let area = ring.label_box(slot.side);
        let Point { x, y } = area.centre();
        let note = |y: f64| self.note.as_ref().map(|it| draw_note(it, ring, slot, Point { x, y }));
        let first = area.y + ROLE_LINE_HEIGHT / 2.0;
        match (ring.labels, slot.side) {
            (LabelDetail::None, _) => html! {},
            _ if ring.plan.is_live => {
                html! { <>{ self.role_and_term(Point { x, y }) }{ for note(y) }</> }
            }
            (LabelDetail::Brief, _) if self.has_urgent_note() => html! { { for note(y) } },
            (LabelDetail::Brief, _) => {
                html! { { for self.term.iter().map(|it| draw_term(it, Point { x, y })) } }
            }
            (LabelDetail::Full, LabelSide::Above) => {
                let last = area.bottom() - ROLE_LINE_HEIGHT / 2.0;
                html! { <>{ self.role_and_term(Point { x, y: last }) }{ for note(first - 3.0) }</> }
            }
            (LabelDetail::Full, LabelSide::Below | LabelSide::UpperRight) => {
                let line = self.role_and_term(Point { x, y: first });
                html! { <>{ line }{ for note(area.bottom() - 6.0) }</> }
            }
            (LabelDetail::Full, LabelSide::Left | LabelSide::Right) => {
                // Without a term, the role is vertically centred on the node.
                let lines = if self.term.is_some() { 1.0 } else { 0.5 };
                let name_at = Point { x, y: first + (1.0 - lines) * ROLE_LINE_HEIGHT };
                let term_at = Point { x, y: first + ROLE_LINE_HEIGHT };
                html! {
                    <>
                        { for self.name.iter().map(|it| draw_name(it, name_at, "middle")) }
                        { for self.term.iter().map(|it| draw_term(it, term_at)) }
                        { for note(first + (lines + 0.9) * ROLE_LINE_HEIGHT + (1.0 - lines) * 2.0) }
                    </>
                }
            }
        }
    }

    /// Draws the role and the term side by side.
    fn role_and_term(&self, centre: Point) -> Html {
        let Point { x, y } = centre;
        match (&self.name, &self.term) {
            (Some(role), Some(text)) => {
                let end = x + (role.chars().count() as f64 * 6.5 - GAP - term_width(text)) / 2.0;
                let badge = Point { x: end + GAP + term_width(text) / 2.0, y };
                html! {
                    <>{ draw_name(role, Point { x: end, y }, "end") }{ draw_term(text, badge) }</>
                }
            }
            (Some(role), None) => draw_name(role, centre, "middle"),
            (None, Some(text)) => draw_term(text, centre),
            (None, None) => html! {},
        }
    }
}

fn draw_name(text: &str, at: Point, anchor: &str) -> Html {
    html! {
        <text class="node-role" x={at.x.to_string()} y={at.y.to_string()}
            style={format!("text-anchor:{anchor}")}>{ text }{ " " }</text>
    }
}

fn term_width(text: &str) -> f64 {
    text.chars().count() as f64 * CHAR_WIDTH + 14.0
}

fn draw_term(text: &str, at: Point) -> Html {
    let width = term_width(text);
    html! {
        <g class="node-term" transform={format!("translate({} {})", at.x, at.y)}>
            <rect x={(-width / 2.0).to_string()} y="-9.5" width={width.to_string()} height="19"
                rx="9.5" />
            <text>{ text }{ " " }</text>
        </g>
    }
}

fn draw_note(note: &NodeNote, ring: &Geometry, slot: NodeSlot, at: Point) -> Html {
    let kind = match note.kind {
        NoteKind::Info => "node-facts",
        NoteKind::Fault => "node-troubles",
        NoteKind::Votes | NoteKind::Progress => "node-votes",
    };
    // A long note at the side of a node extends away from the node.
    let room = ring.label_box(slot.side).width + 10.0;
    let excess = (note.text.chars().count() as f64 * CHAR_WIDTH - room).max(0.0) / 2.0;
    let x = match slot.side {
        LabelSide::Left => at.x - excess,
        LabelSide::Right => at.x + excess,
        LabelSide::UpperRight if excess > 0.0 => at.x + excess + 6.0,
        LabelSide::Above | LabelSide::Below | LabelSide::UpperRight => at.x,
    };
    let x = x + ring.text_shift_to_fit(slot.at.x + x, &note.text);
    html! {
        <text class={classes!("node-note", kind)} x={x.to_string()} y={at.y.to_string()}
            data-testid={(note.kind == NoteKind::Votes).then_some("votes")}>
            { &note.text }{ " " }
        </text>
    }
}
