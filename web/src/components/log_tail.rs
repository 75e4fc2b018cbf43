//! The end of a node's log, beside the node. An entry is dashed until the node knows that it is
//! committed, and filled from then on.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use super::node::term_class;
use crate::hooks::use_slice;
use crate::state::geometry::{ROW, Rect};
use crate::state::logs::{Fate, Slot};
use crate::words::pictures::clipped;
use crate::words::raft as text;

/// The width of a character, and that of an entry's sign.
const LETTER: f64 = 6.65;
const SIGN: f64 = 14.0;
const PADDING: f64 = 4.0;
/// From this width on, an entry has room for its term and for an index of six digits.
const WIDE: f64 = 124.0;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) node: NodeNumber,
    pub(crate) area: Rect,
    /// Whether the step is about other nodes.
    pub(crate) is_receded: bool,
}

#[component]
pub(crate) fn LogTail(props: &Props) -> Html {
    let Props { node, area, is_receded } = *props;
    let rows = (area.height / ROW).round() as u64;
    let slots = use_slice((node, rows), |state, (node, rows)| state.tail(*node, *rows));
    let symbols = use_slice((), |state, ()| state.symbols().to_vec());
    let is_focused = use_slice((), |state, ()| state.is_focused());
    let empty = [Slot { index: 0, entry: None, label: text::EMPTY_LOG.to_owned() }];
    let drawn = if slots.is_empty() && is_focused { &empty[..] } else { &slots };
    html! {
        <g class={classes!("log-tail", is_receded.then_some("is-receded"))}
            data-testid={format!("tail-{node}")} role="img" aria-label={text::tail(node, &slots)}
            transform={format!("translate({} {})", area.x, area.y)}>
            { for drawn.iter().enumerate().map(|(row, it)| slot(it, row, area.width, &symbols)) }
        </g>
    }
}

/// The classes of a place in a log, the name of its state, and its sign.
pub(crate) fn marks(slot: &Slot, symbols: &[Symbol]) -> (Classes, &'static str, &'static str) {
    let (state, sign) = match slot.entry.map(|entry| entry.fate) {
        Some(_) if !symbols.contains(&Symbol::Commits) => ("stored", ""),
        Some(Fate::Applied | Fate::Committed) => ("committed", "✓"),
        Some(Fate::Waiting) => ("uncommitted", ""),
        Some(Fate::Overwritten) => ("overwritten", "✗"),
        None if slot.label == text::EMPTY_LOG => ("empty", ""),
        None => ("missing", ""),
    };
    let mut class = classes!("entry", format!("is-{state}"));
    class.extend(slot.entry.map(|entry| term_class(entry.term, symbols.contains(&Symbol::Terms))));
    class.extend(text::is_internal(&slot.label).then_some("is-internal"));
    (class, state, sign)
}

fn slot(slot: &Slot, row: usize, width: f64, symbols: &[Symbol]) -> Html {
    let (class, state, sign) = marks(slot, symbols);
    let has_index = symbols.contains(&Symbol::Indexes) && slot.label != text::EMPTY_LOG;
    let index = match slot.index {
        _ if !has_index => String::new(),
        10_000.. if width < WIDE => format!("…{:03}", slot.index % 1_000),
        1_000_000.. => format!("…{:05}", slot.index % 100_000),
        index => index.to_string(),
    };
    let term = slot.entry.filter(|_| has_index && width >= WIDE);
    let term = term.map(|it| text::short_term(it.term)).unwrap_or_default();
    let room = |text: &str| match text.chars().count() {
        0 => 2.0,
        count => LETTER * count as f64 + 5.0,
    };
    let left = PADDING + room(&index);
    let start = left + room(&term);
    let letters = ((width - start - SIGN) / LETTER) as usize;
    let label = (letters > 1).then(|| clipped(&text::entry(&slot.label, letters), letters));
    html! {
        <g key={slot.index} {class} data-state={state}
            transform={format!("translate(0 {})", row as f64 * ROW)}>
            <rect width={width.to_string()} height={(ROW - 3.0).to_string()} rx="4" />
            <text class="entry-index" x={PADDING.to_string()} y="13">{ index }</text>
            <text class="entry-term" x={left.to_string()} y="13">{ term }</text>
            <text class="entry-label" x={start.to_string()} y="13">{ label }</text>
            <text class="entry-sign" x={(width - 4.0).to_string()} y="13">{ sign }</text>
        </g>
    }
}
