//! Fits the text of a step into its pane, and shows when it has to be scrolled.

use yew::prelude::*;

use super::actions::PANE;
use crate::control::use_slice;
use crate::dom::{self, layout};
use crate::icon::{Icon, icon};
use crate::words::classroom as words;

/// The classes that make a step need less room: a folded introduction, and smaller gaps.
pub(super) const SAVINGS: [&str; 2] = ["is-folded", "is-dense"];

/// A saving can remove the scroll bar, which widens the pane by at most this many `rem`.
const SCROLL_BAR_MAX: f64 = 1.5;

/// A button at the end of the pane, while more text follows. Phones hide their scroll bars.
#[component]
pub(super) fn MoreBelow() -> Html {
    const LINE: i32 = 24;
    let has_more = use_state_eq(|| false);
    let look = {
        let setter = has_more.setter();
        move || setter.set(dom::element(PANE).is_some_and(|pane| !dom::is_at_end(&pane)))
    };
    // The text changes with the learner's progress, and its room with the terminal's output.
    use_slice((), |state, ()| state.classroom.lesson().cloned());
    use_effect(look.clone());
    use_effect_with((), move |()| {
        let listeners =
            (dom::on_scroll(PANE, look.clone()), dom::SizeWatch::new(PANE, move |_, _| look()));
        move || drop(listeners)
    });
    let onclick = Callback::from(|_| {
        if let Some(pane) = dom::element(PANE) {
            pane.set_scroll_top(pane.scroll_top() + pane.client_height() - 2 * LINE);
        }
    });
    html! {
        <div class="more-below">
            if *has_more {
                <button data-testid="more-below" aria-label={words::MORE} title={words::MORE}
                    {onclick}>
                    { icon(Icon::Down) }
                </button>
            }
        </div>
    }
}

/// The width of the lesson's text in `rem`, so that it also changes for a projector. The component
/// is rendered again when it changes.
#[hook]
pub(super) fn use_pane_width() -> f64 {
    let width = use_state_eq(|| 0.0);
    use_effect_with((), {
        let setter = width.setter();
        move |()| {
            let watch =
                dom::SizeWatch::new(PANE, move |width, _| setter.set(width / layout::rem()));
            move || drop(watch)
        }
    });
    *width
}

/// How many of [`SAVINGS`] the step needs, so that its text and buttons fit without scrolling.
/// They are taken back only for another width, because the text would move while the learner works.
#[hook]
pub(super) fn use_savings(is_untouched: bool, width: f64) -> usize {
    let found = use_state_eq(|| Savings { width, count: 0 });
    let is_outdated = is_untouched && (found.width - width).abs() > SCROLL_BAR_MAX;
    let count = if is_outdated { 0 } else { found.count };
    use_effect_with((count, is_untouched, width), {
        let setter = found.setter();
        move |&(count, is_untouched, width)| {
            let overflows = dom::element(PANE).is_some_and(|pane| layout::overflows(&pane));
            if is_untouched && (overflows || is_outdated) {
                let count = (count + usize::from(overflows)).min(SAVINGS.len());
                setter.set(Savings { width, count });
            }
        }
    });
    count
}

/// The number of savings that a pane of this width needs.
#[derive(PartialEq)]
struct Savings {
    width: f64,
    count: usize,
}
