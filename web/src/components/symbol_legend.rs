//! The legend that explains the symbols of a step.

use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use crate::control::use_slice;
use crate::state::State;
use crate::strings::symbols;

/// Explains the symbols that are new in the step.
#[component]
pub(crate) fn SymbolLegend() -> Html {
    let new = use_slice((), |state, ()| new_symbols(state));
    let sentences: Vec<&str> = new.into_iter().filter_map(symbols::legend_text).collect();
    html! {
        if !sentences.is_empty() {
            <p class="symbol-key" data-testid="symbol-key">{ sentences.join(" ") }</p>
        }
    }
}

/// The symbols that the open step uses for the first time in its lesson. Empty for a story, which
/// explains them in its text.
fn new_symbols(state: &State) -> Vec<Symbol> {
    let has_key =
        state.is_focused() && !state.classroom.is_story() && !state.view.geometry.plan.is_row;
    let Some(open) = state.classroom.lesson().filter(|_| has_key) else { return Vec::new() };
    let of = |step| open.lesson.symbols(step).unwrap_or_default();
    let is_new = |symbol: &Symbol| !(0..open.step).any(|step| of(step).contains(symbol));
    of(open.step).iter().copied().filter(is_new).collect()
}
