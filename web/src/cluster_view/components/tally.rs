//! The tally: a box next to a leader that counts the replicas of its oldest uncommitted entry.

use coracle_lessons::symbol::Symbol;
use coracle_ring::plane::Rect;
use yew::prelude::*;

use super::node::term_class;
use crate::cluster_view::use_view;
use crate::model::logs::PendingEntry;
use crate::strings::raft as text;

/// The minimum box height for two lines. A smaller box shows only the count.
pub(super) const TWO_LINE_HEIGHT_MIN: f64 = 40.0;
const PADDING: f64 = 10.0;
/// The width of a character of the entry's label, and the spacing of the dots.
const CHAR_WIDTH: f64 = 7.3;
const DOT_SPACING: f64 = 11.0;
/// The maximum number of voters shown as dots. More would leave no space for the entry.
const DOTS_MAX: usize = 5;

#[component]
pub(super) fn Tallies() -> Html {
    let (pending, ring) =
        use_view((), |state, ()| (state.pending_entries(), state.geometry.clone()));
    let has_terms = use_view((), |state, ()| state.shows(Symbol::Terms));
    let placed =
        |entry: &PendingEntry| Some(tally(entry, ring.tally_area(entry.leader)?, has_terms));
    pending.iter().filter_map(placed).collect()
}

fn tally(entry: &PendingEntry, area: Rect, has_terms: bool) -> Html {
    let Rect { x, y, width, height } = area;
    let has_entry = height >= TWO_LINE_HEIGHT_MIN;
    // No dots for an entry from an earlier term: they would suggest that a majority commits it.
    let has_dots = has_entry && entry.voters <= DOTS_MAX && !entry.is_of_earlier_term;
    let dots = if has_dots { entry.voters } else { 0 };
    let letters = ((width - 2.0 * PADDING - dots as f64 * DOT_SPACING) / CHAR_WIDTH) as usize;
    let dot = |index: usize| {
        let cx = width - PADDING + 2.0 - DOT_SPACING * ((dots - index) as f64 - 0.5);
        html! {
            <circle class={classes!((index < entry.replicas).then_some("is-stored"))}
                cx={cx.to_string()} cy="14" r="3.5" />
        }
    };
    let line = |class: &'static str, y: f64, text: String| {
        html! { <text {class} x={PADDING.to_string()} y={y.to_string()}>{ text }{ " " }</text> }
    };
    html! {
        <g class={classes!("tally", term_class(entry.term, has_terms))} data-testid="tally"
            data-of={entry.leader.to_string()} transform={format!("translate({x} {y})")}>
            <rect width={width.to_string()} height={height.to_string()} rx="7" />
            if has_entry {
                if entry.is_of_earlier_term {
                    { line("tally-term", 14.0, text::earlier_term(entry.term)) }
                } else {
                    { line("tally-entry", 14.0, text::pending_entry_label(entry, letters)) }
                }
                { for (0..dots).map(dot) }
                { line("", height - 14.0, text::replica_count(entry)) }
            } else {
                { line("", height / 2.0, text::replica_count(entry)) }
            }
        </g>
    }
}
