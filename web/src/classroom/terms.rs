//! Glossary terms in the text of a step. The first occurrence of each gets a tooltip.

use std::cell::RefCell;

use yew::prelude::*;

use crate::components::tooltips::glossary_term;
use crate::strings::glossary::{self, TextSegment};
use crate::strings::teachers as strings;

/// The glossary terms that have occurred in a step's text so far, in canonical form.
#[derive(Default)]
pub(super) struct GlossaryTerms(RefCell<Vec<&'static str>>);

impl GlossaryTerms {
    /// Renders `text`, and highlights the glossary terms that have not occurred before.
    pub(super) fn highlight(&self, text: &str) -> Html {
        let is_new = |term: &str| !self.0.borrow().contains(&term);
        let piece = |piece| match piece {
            TextSegment::Plain(text) => html! { { text } },
            TextSegment::Term(word) => {
                self.0.borrow_mut().extend(glossary::entry(word).map(|(term, _)| term));
                glossary_term(word)
            }
        };
        glossary::split_filtered(text, &is_new).into_iter().map(piece).collect()
    }

    /// Tells keyboard users where to find the definitions. The terms are not tab stops, because the
    /// learner would have to tab through all of them to reach the step's buttons.
    pub(super) fn keyboard_hint(&self) -> Html {
        html! {
            if !self.0.borrow().is_empty() {
                <p class="faint lesson-terms">{ strings::GLOSSARY_HINT }</p>
            }
        }
    }
}
