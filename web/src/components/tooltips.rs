//! Glossary tooltips, which are shown on hover, keyboard focus or touch.

use yew::prelude::*;

use crate::dom::tooltip::{self, TooltipAnchor};
use crate::strings::glossary::{TextSegment, definition, split};

/// The attribute that marks a glossary term.
const TERM_ATTRIBUTE: &str = "data-word";
/// The element ID of the tooltip.
const TOOLTIP_ID: &str = "explanation";

/// Renders a text with tooltips on its glossary terms, which are also tab stops.
pub(crate) fn with_tooltips(text: &str) -> Html {
    render_segments(text, |word| {
        html! {
            <button type="button" class="word" data-word={word.to_owned()}
                aria-describedby={TOOLTIP_ID}>
                { word }
            </button>
        }
    })
}

/// Renders a text with tooltips on its glossary terms, but without tab stops, for views that would
/// otherwise have too many.
pub(crate) fn with_hover_tips(text: &str) -> Html {
    render_segments(text, glossary_term)
}

/// Renders one glossary term, whose tooltip opens on hover or touch.
pub(crate) fn glossary_term(word: &str) -> Html {
    html! { <span data-word={word.to_owned()}>{ word }</span> }
}

fn render_segments(text: &str, word: impl Fn(&str) -> Html) -> Html {
    let piece = |piece: TextSegment| match piece {
        TextSegment::Plain(text) => html! { { text } },
        TextSegment::Term(text) => word(text),
    };
    split(text).into_iter().map(piece).collect()
}

/// The tooltip that shows the definition of the selected glossary term.
#[component]
pub(crate) fn GlossaryTooltip() -> Html {
    let mark = use_state_eq(|| None::<TooltipAnchor>);
    use_effect_with((), {
        let mark = mark.clone();
        move |()| {
            let listeners =
                tooltip::on_anchor_change(TERM_ATTRIBUTE, move |marked| mark.set(marked));
            move || drop(listeners)
        }
    });
    let meaning = mark.as_ref().and_then(|mark| definition(&mark.term));
    let style = mark.as_ref().map(TooltipAnchor::style);
    html! {
        <p id={TOOLTIP_ID} class="explanation" role="tooltip" data-testid="explanation" {style}
            hidden={meaning.is_none()}>{ meaning.unwrap_or_default() }</p>
    }
}
