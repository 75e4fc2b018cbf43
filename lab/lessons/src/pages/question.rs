//! Renders the page of one question. The page works without `www/question.js`, which adds the live
//! cluster.

use std::slice;

use coracle_lessons::lesson::{Step, Text, plain_text};
use coracle_lessons::question::Section;
use coracle_lessons::question::still::Entry;

use super::html::{CHEVRON, escape, fill_template, render_text};
use super::{Page, PageMetadata, Site, index, still};

pub(super) fn render_page(site: &Site, page: &Page) -> Result<String, String> {
    let Page { name, question, .. } = page;
    let lesson = site.course.iter().find(|lesson| lesson.id == question.lesson);
    let lesson = lesson.ok_or_else(|| format!("{name}: there is no lesson {}", question.lesson))?;
    let related = |other: &String| match site.pages.iter().find(|page| page.name == *other) {
        Some(page) => Ok(format!("<li>{}</li>\n", index::render_link(page))),
        None => Err(format!("{name}: there is no question {other}")),
    };
    let entries: Vec<&Entry> =
        page.still.nodes.iter().flat_map(|node| node.entries.iter().flatten()).collect();
    let steps = || question.story.steps.iter().enumerate();
    let current =
        |at: usize| if at == question.still_step_index { r#" aria-current="step""# } else { "" };
    let button = |(at, step): (usize, &Step)| {
        let (current, number, title) = (current(at), at + 1, escape(&step.title));
        format!(r#"<button type="button"{current}>{number} <span>{title}</span></button>"#)
    };
    let caption = |(at, step): (usize, &Step)| {
        let (title, text) = (escape(&step.title), render_text(&step.text, &entries));
        format!("<li{}><b>{title}</b>{text}</li>\n", current(at))
    };
    let sections = question.sections.iter().map(|it| render_section(it, &entries));
    let values = [
        ("name", &**name),
        ("chevron", CHEVRON),
        ("topic_id", question.topic.id()),
        ("topic", question.topic.name()),
        ("title", &escape(&question.title)),
        ("lead", &render_text(&question.lead_paragraph, &[])),
        ("moment", &render_text(&question.caption, &entries)),
        ("decisive", &(question.still_step_index + 1).to_string()),
        ("still", &still::draw(&page.still, question)),
        ("buttons", &steps().map(button).collect::<String>()),
        ("captions", &steps().map(caption).collect::<String>()),
        ("sections", &sections.collect::<String>()),
        ("lesson_id", &lesson.id),
        ("minutes", &lesson.minutes.to_string()),
        ("lesson", &escape(&lesson.title)),
        ("about", &escape(&lesson.about.replace('`', ""))),
        ("count", &site.pages.len().to_string()),
        ("related", &question.related.iter().map(related).collect::<Result<String, _>>()?),
    ];
    let description = plain_text(&question.answer);
    let head = PageMetadata {
        name,
        title: &question.title,
        description: &description,
        asset_name: "question",
    };
    Ok(site.render_document(&head, &fill_template(include_str!("question.html"), &values)))
}

/// Renders a section of the explanation. A section that consists only of a list becomes a box of
/// notes.
fn render_section(section: &Section, entries: &[&Entry]) -> String {
    let is = |text: &Text, name: &str| matches!(text, Text::Element(tag, _) if tag == name);
    let title = escape(&section.title);
    let block = |text: &Text| match text {
        Text::Element(_, parts) if is(text, "blockquote") => {
            format!(r#"<div class="source">{}</div>"#, render_text(parts, &[]))
        }
        _ if is(text, "table") => format!(
            r#"<div class="table" role="group" aria-label="{title}" tabindex="0">{}</div>"#,
            render_text(slice::from_ref(text), entries)
        ),
        _ => render_text(slice::from_ref(text), entries),
    };
    let passage = |texts: &[Text]| {
        format!("<div class=\"passage\">{}</div>\n", texts.iter().map(block).collect::<String>())
    };
    let passages = section.text.chunk_by(|_, next| is(next, "blockquote"));
    let is_notes = section.text.iter().all(|text| is(text, "ul") || is(text, "blockquote"));
    let class = if is_notes { "notes" } else { "explanation" };
    let passages: String = passages.map(passage).collect();
    format!("<section class=\"{class}\"><h2>{title}</h2>\n{passages}</section>\n")
}
