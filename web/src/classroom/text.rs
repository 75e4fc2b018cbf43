//! Renders a lesson's text as HTML. Only the elements listed in this file are allowed; everything
//! else becomes plain text.

use coracle_lessons::lesson::{ALLOWED_ELEMENTS, Text};
use yew::prelude::*;

use super::buttons::Buttons;
use super::terms::GlossaryTerms;
use crate::cluster_view::components::node::term_class;
use crate::components::command::with_unbroken_flags;
use crate::library::load;
use crate::state::classroom::OpenLesson;
use crate::strings::teachers as strings;

/// Renders formatted text. Node names in braces are replaced with node numbers.
pub(super) fn render_texts(texts: &[Text], open: &OpenLesson) -> Html {
    render_elements(texts, open, None)
}

/// Renders formatted text, and highlights the first occurrence of each glossary term.
pub(super) fn render_with_glossary(
    texts: &[Text],
    open: &OpenLesson,
    terms: &GlossaryTerms,
) -> Html {
    render_elements(texts, open, Some(terms))
}

fn render_elements(texts: &[Text], open: &OpenLesson, terms: Option<&GlossaryTerms>) -> Html {
    texts.iter().map(|it| render_element(it, open, terms)).collect()
}

fn render_element(text: &Text, open: &OpenLesson, terms: Option<&GlossaryTerms>) -> Html {
    match text {
        Text::Plain(text) => match (expand_placeholders(text, open), terms) {
            (text, Some(terms)) => terms.highlight(&text),
            (text, None) => text.into(),
        },
        Text::Element(name, children) => {
            if let ("strong", [Text::Plain(words)]) = (name.as_str(), children.as_slice())
                && let Some(Ok(term)) = words.strip_prefix("Term ").map(str::parse)
            {
                let class = classes!("term-name", term_class(term, true));
                return html! { <strong {class}>{ words }</strong> };
            }
            let known =
                ALLOWED_ELEMENTS.iter().find(|known| *known == name).copied().unwrap_or("span");
            let is_empty = children.is_empty();
            let terms = terms.filter(|_| !matches!(known, "code" | "pre"));
            let children = match (known, children.as_slice()) {
                ("code", [Text::Plain(code)]) => {
                    with_unbroken_flags(&expand_placeholders(code, open))
                }
                _ => render_elements(children, open, terms),
            };
            match known {
                // A wide table can be scrolled. It must be focusable for scrolling with the
                // keyboard.
                "table" => html! {
                    <div class="scroll" tabindex="0"><table>{ children }</table></div>
                },
                "pre" => html! { <pre tabindex="0">{ children }</pre> },
                "br" | "hr" => html! { <@{known} /> },
                // An empty header cell would be announced by screen readers.
                "th" if is_empty => html! { <td /> },
                known => html! { <@{known}>{ children }</@> },
            }
        }
        Text::Link(address, children) => {
            let is_here = address.starts_with('#');
            let target = (!is_here).then_some("_blank");
            let rel = (!is_here).then_some("noopener noreferrer");
            html! { <a href={address.clone()} {target} {rel}>{ render_texts(children, open) }</a> }
        }
        // Safe: an `img` never runs scripts, not even those in an SVG.
        Text::Image(address, description) => match load::image_url(&open.name, address) {
            Some(src) => {
                html! { <img {src} alt={description.clone()} referrerpolicy="no-referrer" /> }
            }
            None => html! { <em>{ strings::image_placeholder(description) }</em> },
        },
        Text::Buttons(buttons) => html! { <Buttons buttons={buttons.clone()} /> },
    }
}

/// Expands `{old-leader}` and an incident's placeholders. Other node names are not expanded,
/// because they can refer to different nodes during a step.
fn expand_placeholders(text: &str, open: &OpenLesson) -> String {
    let text = open.player.placeholders.expand(text);
    match open.player.step_start.leader {
        Some(leader) => text.replace("{old-leader}", &leader.to_string()),
        None => text.replace("{old-leader}", "…"),
    }
}
