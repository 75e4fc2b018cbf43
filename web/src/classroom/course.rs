//! The list of lessons.

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::homework::PAGE;
use super::load::link;
use super::report::{self, OpenedReport};
use crate::dom;
use crate::hooks::{use_slice, use_visitor};
use crate::words::{classroom as words, decide, homework};

#[component]
pub(super) fn Course() -> Html {
    let visitor = use_visitor();
    let (course, done) =
        use_slice((), |state, ()| (state.classroom.course.clone(), state.classroom.done.clone()));
    let entry = |entry: &Entry| {
        let is_done = |(step, _): &&(String, String)| {
            done.iter().any(|solved| solved.lesson_and_step() == (&entry.id, step))
        };
        let count = entry.steps.iter().filter(is_done).count();
        // Continues with the first step that is not done.
        let next = entry.steps.iter().find(|step| !is_done(step)).filter(|_| count > 0);
        let href = link(&entry.id, next.map_or("", |step| &step.0));
        html! {
            <li key={entry.id.clone()}>
                <a {href} data-testid="lesson-link" title={entry.about.clone()}>
                    { &entry.title }
                </a>
                <span class="faint">
                    { words::progress(count, entry.steps.len(), entry.minutes) }
                </span>
            </li>
        }
    };
    // The lessons are numbered through all parts.
    let mut before = 0;
    let part = |name: &str| {
        let entries: Vec<&Entry> = course.iter().filter(|entry| entry.part == name).collect();
        let style = format!("counter-reset: lesson {before}");
        before += entries.len();
        html! {
            if !entries.is_empty() {
                if !name.is_empty() { <h3>{ name }</h3> }
                <ol class="course" {style}>{ for entries.into_iter().map(entry) }</ol>
            }
        }
    };
    let parts: Html = parts(&course).into_iter().map(part).collect();
    let progress = report::buttons(&visitor, !done.is_empty());
    let open = Callback::from(move |event: Event| {
        let visitor = visitor.clone();
        spawn_local(async move {
            match dom::chosen_file(event).await {
                Some(text) => visitor.open_file(text),
                None => visitor.notice(words::UNREADABLE),
            }
        });
    });
    html! {
        <>
            <h2>{ words::FRONT_TITLE }</h2>
            <p>{ words::FRONT }</p>
            { parts }
            <p>
                <a href={format!("{PAGE}#node=vote")}>{ decide::TITLE }</a>{ ": " }{ decide::ABOUT }
            </p>
            <p class="actions">
                <a class="button" href="#compare" title={words::COMPARISON}>
                    { words::COMPARE }
                </a>
                <label class="button">
                    { words::OPEN_FILE }
                    <input class="hidden" type="file" accept=".md,text/markdown" onchange={open}
                        data-testid="lesson-file" />
                </label>
                { progress }
                <a class="button" href={PAGE}>{ homework::SET }</a>
            </p>
            <OpenedReport />
        </>
    }
}

/// The names of the parts in their order. Other names than the usual ones follow those.
fn parts(course: &[Entry]) -> Vec<&str> {
    let mut names = words::PARTS.to_vec();
    for entry in course {
        if !names.contains(&entry.part.as_str()) {
            names.push(&entry.part);
        }
    }
    names
}
