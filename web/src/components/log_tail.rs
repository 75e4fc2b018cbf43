//! The end of a node's log, beside the node. An entry is dashed until the node knows that it is
//! committed, and filled from then on.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::node::TERM_COLORS;
use crate::hooks::use_slice;
use crate::state::geometry::{ROW, Rect};
use crate::state::logs::{Fate, Slot};
use crate::words::pictures::clipped;
use crate::words::raft as text;

/// The width of a character of a label, and that of an entry's index and sign.
const LETTER: f64 = 6.05;
const INDEX: f64 = 19.0;
const SIGN: f64 = 12.0;
/// The width of each digit of an index after the second one.
const DIGIT: f64 = 5.4;
/// From this width on, an entry has room for an index of six digits.
const WIDE: f64 = 124.0;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) node: NodeNumber,
    pub(crate) area: Rect,
}

#[component]
pub(crate) fn LogTail(props: &Props) -> Html {
    let Props { node, area } = *props;
    let rows = (area.height / ROW).round() as u64;
    let slots = use_slice((node, rows), |state, (node, rows)| state.tail(*node, *rows));
    html! {
        <g class="log-tail" data-testid={format!("tail-{node}")} role="img"
            aria-label={text::tail(node, &slots)}
            transform={format!("translate({} {})", area.x, area.y)}>
            { for slots.iter().enumerate().map(|(row, it)| slot(it, row, area.width)) }
        </g>
    }
}

/// The classes of a place in a log, the name of its state, and its sign.
pub(crate) fn marks(slot: &Slot) -> (Classes, &'static str, &'static str) {
    let (state, sign) = match slot.entry.map(|entry| entry.fate) {
        Some(Fate::Applied | Fate::Committed) => ("committed", "✓"),
        Some(Fate::Waiting) => ("uncommitted", ""),
        Some(Fate::Overwritten) => ("overwritten", "✗"),
        None => ("missing", ""),
    };
    let mut class = classes!("entry", format!("is-{state}"));
    class.extend(slot.entry.map(|entry| format!("term-{}", entry.term % TERM_COLORS)));
    class.extend(text::is_internal(&slot.label).then_some("is-internal"));
    (class, state, sign)
}

fn slot(slot: &Slot, row: usize, width: f64) -> Html {
    let (class, state, sign) = marks(slot);
    let index = match slot.index {
        index @ 1.. if slot.label == text::SET_UP => format!("0–{index}"),
        10_000.. if width < WIDE => format!("…{:03}", slot.index % 1_000),
        1_000_000.. => format!("…{:05}", slot.index % 100_000),
        index => index.to_string(),
    };
    let left = INDEX + DIGIT * index.chars().count().saturating_sub(2) as f64;

    let term = slot
        .entry
        .filter(|_| slot.label != text::SET_UP)
        .map(|it| format!("t{}", it.term))
        .unwrap_or_default();
    let start = left + DIGIT * term.len() as f64 + 3.0;
    let letter = if text::is_internal(&slot.label) { DIGIT } else { LETTER };
    let letters = ((width - start - SIGN) / letter) as usize;
    let label = (letters > 1).then(|| clipped(&text::entry(&slot.label, letters), letters));
    html! {
        <g key={slot.index} {class} data-state={state}
            transform={format!("translate(0 {})", row as f64 * ROW)}>
            <rect width={width.to_string()} height={(ROW - 3.0).to_string()} rx="4" />
            <text class="entry-index" x={(left - 4.0).to_string()} y="13">{ index }</text>
            <text class="entry-term" x={left.to_string()} y="13">{ term }</text>
            <text class="entry-label" x={start.to_string()} y="13">{ label }</text>
            <text class="entry-sign" x={(width - 4.0).to_string()} y="13">{ sign }</text>
        </g>
    }
}
