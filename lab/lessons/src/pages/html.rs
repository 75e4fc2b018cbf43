//! HTML helpers: escaping, template substitution and rendering of formatted text.

use coracle_lessons::lesson::{Text, plain_text};
use coracle_lessons::question::still::Entry;

pub(super) const CHEVRON: &str =
    r#"<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d="M9 6l6 6-6 6"/></svg>"#;

pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Replaces each `{{name}}` in a template by HTML, and removes the template's indentation.
pub(super) fn fill_template(template: &str, values: &[(&str, &str)]) -> String {
    let template: String = template.lines().flat_map(|line| [line.trim_start(), "\n"]).collect();
    let part = |part: &str| match part.split_once("}}") {
        Some((name, rest)) => {
            let value = values.iter().find(|(known, _)| *known == name);
            value.expect("the caller knows its template").1.to_owned() + rest
        }
        None => part.to_owned(),
    };
    template.split("{{").map(part).collect()
}

/// The CSS class that gives a Raft term its colours.
pub(super) fn term_class(term: u64) -> String {
    format!("term-{}", term % 4)
}

/// Renders formatted text as HTML. Inline code that matches the label of one of `entries` gets the
/// colour of that entry's term.
pub(super) fn render_text(texts: &[Text], entries: &[&Entry]) -> String {
    let one = |text: &Text| match text {
        Text::Plain(text) => colour_terms(&escape(text)),
        Text::Element(tag, parts) if tag == "code" => {
            let code = plain_text(parts);
            let entry = entries.iter().find(|entry| entry.label == code);
            let class = entry.map(|it| format!(r#" class="{}""#, term_class(it.term)));
            format!("<code{}>{}</code>", class.unwrap_or_default(), escape(&code))
        }
        Text::Element(tag, parts) => format!("<{tag}>{}</{tag}>", render_text(parts, entries)),
        Text::Link(address, parts) => {
            let site = if address.starts_with('#') { "../" } else { "" };
            format!(r#"<a href="{site}{}">{}</a>"#, escape(address), render_text(parts, entries))
        }
        Text::Image(_, description) => escape(description),
        Text::Buttons(_) => String::new(),
    };
    texts.iter().map(one).collect()
}

/// Gives words such as "term 2" the colour of their term.
fn colour_terms(text: &str) -> String {
    let mut parts = text.split("term ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |before, part| {
        let rest = part.trim_start_matches(|letter: char| letter.is_ascii_digit());
        before
            + &match part[..part.len() - rest.len()].parse() {
                Ok(term) => {
                    format!(r#"<b class="word {}">term {term}</b>{rest}"#, term_class(term))
                }
                Err(_) => format!("term {part}"),
            }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_and_terms_are_coloured() {
        let text = [Text::Plain("<i>{{a}} a term of term 6.".to_owned())];
        assert_eq!(
            fill_template("  <p>{{a}}</p>", &[("a", &render_text(&text, &[]))]),
            "<p>&lt;i&gt;{{a}} a term of <b class=\"word term-2\">term 6</b>.</p>\n"
        );
    }
}
