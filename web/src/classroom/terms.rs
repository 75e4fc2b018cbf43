//! The glossary's terms in the text of a step. The first occurrence of each explains itself.

use std::cell::RefCell;

use yew::prelude::*;

use crate::components::explained::mark;
use crate::words::glossary::{self, Piece};
use crate::words::teachers as words;

/// The terms that the text of a step has contained so far, in their first forms.
#[derive(Default)]
pub(super) struct Terms(RefCell<Vec<&'static str>>);

impl Terms {
    /// Marks the terms that no earlier text has contained.
    pub(super) fn marked(&self, text: &str) -> Html {
        let is_new = |term: &str| !self.0.borrow().contains(&term);
        let piece = |piece| match piece {
            Piece::Plain(text) => html! { { text } },
            Piece::Word(word) => {
                self.0.borrow_mut().extend(glossary::entry(word).map(|(term, _)| term));
                mark(word)
            }
        };
        glossary::split_at(text, &is_new).into_iter().map(piece).collect()
    }

    /// Tells users of a keyboard where the meanings are. The terms are no stops for the Tab key,
    /// because each would stand between the learner and the step's buttons.
    pub(super) fn key(&self) -> Html {
        html! {
            if !self.0.borrow().is_empty() { <p class="faint lesson-terms">{ words::MEANINGS }</p> }
        }
    }
}
