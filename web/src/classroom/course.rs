//! The list of lessons.

use coracle_lessons::lesson::Entry;
use yew::platform::spawn_local;
use yew::prelude::*;

use super::load::link;
use crate::dom;
use crate::hooks::{use_slice, use_visitor};
use crate::words::classroom as words;

#[component]
pub(super) fn Course() -> Html {
    let visitor = use_visitor();
    let (course, done) =
        use_slice((), |state, ()| (state.classroom.course.clone(), state.classroom.done.clone()));
    let entry = |entry: &Entry| {
        let is_done = |step: &&(String, String)| done.contains(&format!("{}/{}", entry.id, step.0));
        let count = entry.steps.iter().filter(is_done).count();
        // Continues with the first step that is not done.
        let next = entry.steps.iter().find(|step| !is_done(step)).or(entry.steps.first());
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
            <ol class="course" aria-label={words::TITLE}>{ for course.iter().map(entry) }</ol>
            <p class="actions">
                <a class="button" href="#compare" title={words::COMPARISON}>
                    { words::COMPARE }
                </a>
                <label class="button">
                    { words::OPEN_FILE }
                    <input class="hidden" type="file" accept=".md,text/markdown" onchange={open}
                        data-testid="lesson-file" />
                </label>
            </p>
        </>
    }
}
