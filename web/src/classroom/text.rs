//! Converts a lesson's text to HTML elements. Only the elements in this file are possible;
//! everything else is text.

use coracle_lessons::lesson::{ELEMENTS, Text};
use yew::prelude::*;

use super::buttons::Buttons;
use super::terms::Terms;
use crate::cluster_view::components::node::term_class;
use crate::components::command::with_whole_flags;
use crate::library::load;
use crate::state::classroom::Open;
use crate::words::teachers as words;

/// Converts formatted text. Names of nodes in braces are replaced by their numbers.
pub(super) fn texts(texts: &[Text], open: &Open) -> Html {
    convert(texts, open, None)
}

/// The same, and marks the first occurrence of each term of the glossary.
pub(super) fn explained(texts: &[Text], open: &Open, terms: &Terms) -> Html {
    convert(texts, open, Some(terms))
}

fn convert(texts: &[Text], open: &Open, terms: Option<&Terms>) -> Html {
    texts.iter().map(|it| text(it, open, terms)).collect()
}

fn text(text: &Text, open: &Open, terms: Option<&Terms>) -> Html {
    match text {
        Text::Plain(text) => match (with_numbers(text, open), terms) {
            (text, Some(terms)) => terms.marked(&text),
            (text, None) => text.into(),
        },
        Text::Element(name, children) => {
            if let ("strong", [Text::Plain(words)]) = (name.as_str(), children.as_slice())
                && let Some(Ok(term)) = words.strip_prefix("Term ").map(str::parse)
            {
                let class = classes!("term-name", term_class(term, true));
                return html! { <strong {class}>{ words }</strong> };
            }
            let known = ELEMENTS.iter().find(|known| *known == name).copied().unwrap_or("span");
            let is_empty = children.is_empty();
            let terms = terms.filter(|_| !matches!(known, "code" | "pre"));
            let children = match (known, children.as_slice()) {
                ("code", [Text::Plain(code)]) => with_whole_flags(&with_numbers(code, open)),
                _ => convert(children, open, terms),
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
            html! { <a href={address.clone()} {target} {rel}>{ texts(children, open) }</a> }
        }
        // An `img` runs no script, not even one in an SVG.
        Text::Image(address, description) => match load::image(&open.name, address) {
            Some(src) => {
                html! { <img {src} alt={description.clone()} referrerpolicy="no-referrer" /> }
            }
            None => html! { <em>{ words::image_of_file(description) }</em> },
        },
        Text::Buttons(buttons) => html! { <Buttons buttons={buttons.clone()} /> },
    }
}

/// Replaces `{old-leader}` by the number of the node, and the details of an incident. Other names
/// can refer to different nodes during a step.
fn with_numbers(text: &str, open: &Open) -> String {
    let text = open.player.details.fill(text);
    match open.player.beginning.leader {
        Some(leader) => text.replace("{old-leader}", &leader.to_string()),
        None => text.replace("{old-leader}", "…"),
    }
}
