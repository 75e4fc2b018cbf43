//! The page that lists all questions by topic. `www/question-index.js` filters it.

use coracle_lessons::question::Topic;

use super::html::{CHEVRON, escape, fill_template, render_text};
use super::{INDEX_PAGE, Page, PageMetadata, Site};

pub(super) fn render_page(site: &Site) -> String {
    let of = |topic: Topic| site.pages.iter().filter(move |page| page.question.topic == topic);
    let jump = |topic: Topic| {
        let (id, name, count) = (topic.id(), topic.name(), of(topic).count());
        format!(r##"<a href="#{id}">{name} <span>{count}</span></a>"##)
    };
    let searchable = |page: &Page| {
        let (name, keywords) = (&page.name, escape(&page.question.keywords));
        format!(
            "<li data-name=\"{name}\" data-keywords=\"{keywords}\">{}</li>\n",
            render_link(page)
        )
    };
    let section = |topic: Topic| {
        let rows: String = of(topic).map(searchable).collect();
        let (id, name, about) = (topic.id(), topic.name(), topic.description());
        format!(
            "<section class=\"topic\" id=\"{id}\"><header><h2>{name}</h2><p>{about}</p>\
             <svg viewBox=\"-16 -11 152 112\" aria-hidden=\"true\"><use href=\"#of-{id}\"/></svg>\
             </header>\n<ul class=\"asked\">\n{rows}</ul></section>\n"
        )
    };
    let values = [
        ("count", &*site.pages.len().to_string()),
        ("jumps", &Topic::ALL.map(jump).concat()),
        ("topics", &Topic::ALL.map(section).concat()),
    ];
    let head = PageMetadata {
        name: INDEX_PAGE,
        title: "Questions about Raft and etcd",
        description: "Short answers about elections, logs, partitions, reads, leases and locks, \
                      each shown on a live cluster.",
        asset_name: "question-index",
    };
    site.render_document(&head, &fill_template(include_str!("index.html"), &values))
}

/// Renders a link to a question, including its short answer.
pub(super) fn render_link(page: &Page) -> String {
    let (title, answer) = (escape(&page.question.title), render_text(&page.question.answer, &[]));
    format!(r#"<a href="{}.html"><h3>{title}</h3><p>{answer}</p>{CHEVRON}</a>"#, page.name)
}
