//! Words with explanations, which are shown for a pointer, the Tab key, or a finger.

use yew::prelude::*;

use crate::dom::bubble::{self, Mark};
use crate::words::glossary::{Piece, meaning, split};

/// The attribute of a word with an explanation.
const WORD: &str = "data-word";
/// The element with the explanation.
const BUBBLE: &str = "explanation";

/// A text whose explained words can be reached with the Tab key.
pub(crate) fn explained(text: &str) -> Html {
    pieces(text, |word| {
        html! {
            <button type="button" class="word" data-word={word.to_owned()}
                aria-describedby={BUBBLE}>
                { word }
            </button>
        }
    })
}

/// The same without the Tab key, for pages with many texts.
pub(crate) fn marked(text: &str) -> Html {
    pieces(text, mark)
}

/// One word that a pointer or a finger can select.
pub(crate) fn mark(word: &str) -> Html {
    html! { <span data-word={word.to_owned()}>{ word }</span> }
}

fn pieces(text: &str, word: impl Fn(&str) -> Html) -> Html {
    let piece = |piece: Piece| match piece {
        Piece::Plain(text) => html! { { text } },
        Piece::Word(text) => word(text),
    };
    split(text).into_iter().map(piece).collect()
}

/// Shows the explanation of the selected word beside it.
#[component]
pub(crate) fn Explanation() -> Html {
    let mark = use_state_eq(|| None::<Mark>);
    use_effect_with((), {
        let mark = mark.clone();
        move |()| {
            let listeners = bubble::on_mark(WORD, move |marked| mark.set(marked));
            move || drop(listeners)
        }
    });
    let meaning = mark.as_ref().and_then(|mark| meaning(&mark.word));
    let style = mark.as_ref().map(Mark::style);
    html! {
        <p id={BUBBLE} class="explanation" role="tooltip" data-testid="explanation" {style}
            hidden={meaning.is_none()}>{ meaning.unwrap_or_default() }</p>
    }
}
