//! Fits a step's text into the lesson pane, and shows a scroll hint if it overflows.

use yew::prelude::*;

use super::actions::PANE_ID;
use crate::control::use_slice;
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::strings::classroom as strings;

/// The CSS classes that make a step take less space: a collapsed introduction, then smaller gaps.
pub(super) const COMPACT_CLASSES: [&str; 2] = ["is-folded", "is-dense"];

/// The maximum width of a scroll bar, in `rem`. A denser layout can remove the bar, which widens
/// the pane.
const SCROLL_BAR_WIDTH_MAX: f64 = 1.5;

/// A scroll button at the bottom of the pane, shown while more text follows. Phones hide their
/// scroll bars.
#[component]
pub(super) fn ScrollHint() -> Html {
    const LINE_HEIGHT: i32 = 24;
    let has_more = use_state_eq(|| false);
    let update = {
        let setter = has_more.setter();
        move || {
            setter.set(dom::element(PANE_ID).is_some_and(|pane| !dom::is_scrolled_to_end(&pane)))
        }
    };
    // Re-render when the learner's progress changes the text. Terminal output can also resize the
    // pane.
    use_slice((), |state, ()| state.classroom.lesson().cloned());
    use_effect(update.clone());
    use_effect_with((), move |()| {
        let listeners = (
            dom::on_scroll(PANE_ID, update.clone()),
            dom::SizeObserver::new(PANE_ID, move |_, _| update()),
        );
        move || drop(listeners)
    });
    let onclick = Callback::from(|_| {
        if let Some(pane) = dom::element(PANE_ID) {
            pane.set_scroll_top(pane.scroll_top() + pane.client_height() - 2 * LINE_HEIGHT);
        }
    });
    html! {
        <div class="more-below">
            if *has_more {
                <button data-testid="more-below" aria-label={strings::SCROLL_DOWN}
                    title={strings::SCROLL_DOWN} {onclick}>
                    { icon(Icon::Down) }
                </button>
            }
        </div>
    }
}

/// The width of the lesson pane. It is in `rem`, so that it also reflects projector mode's larger
/// font. The component re-renders when the width changes.
#[hook]
pub(super) fn use_pane_width() -> f64 {
    let width = use_state_eq(|| 0.0);
    use_effect_with((), {
        let setter = width.setter();
        move |()| {
            let watch =
                dom::SizeObserver::new(PANE_ID, move |width, _| setter.set(width / layout::rem()));
            move || drop(watch)
        }
    });
    *width
}

/// How many of [`COMPACT_CLASSES`] the step needs to fit without scrolling. The count is reset only
/// when the width changes, because the text would otherwise move while the learner works.
#[hook]
pub(super) fn use_compactness(is_untouched: bool, width: f64) -> usize {
    let found = use_state_eq(|| Compactness { width, count: 0 });
    let is_outdated = is_untouched && (found.width - width).abs() > SCROLL_BAR_WIDTH_MAX;
    let count = if is_outdated { 0 } else { found.count };
    use_effect_with((count, is_untouched, width), {
        let setter = found.setter();
        move |&(count, is_untouched, width)| {
            let overflows = dom::element(PANE_ID).is_some_and(|pane| layout::overflows(&pane));
            if is_untouched && (overflows || is_outdated) {
                let count = (count + usize::from(overflows)).min(COMPACT_CLASSES.len());
                setter.set(Compactness { width, count });
            }
        }
    });
    count
}

/// How many of the compact classes a pane of this width needs.
#[derive(PartialEq)]
struct Compactness {
    width: f64,
    count: usize,
}
