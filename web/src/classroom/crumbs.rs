//! The place of an open lesson in the header: the way to the course, its title, and its step.

use yew::prelude::*;

use crate::components::icon::{Icon, icon};
use crate::components::progress;
use crate::dom;
use crate::hooks::use_slice;
use crate::words::classroom as words;

#[derive(Clone, PartialEq)]
struct Position {
    title: String,
    step: usize,
    steps: usize,
    is_story: bool,
}

#[component]
pub(crate) fn Crumbs() -> Html {
    let position = use_slice((), |state, ()| {
        state.classroom.lesson().map(|open| Position {
            title: open.lesson.title.clone(),
            step: open.step,
            steps: open.lesson.steps.len(),
            is_story: state.classroom.is_story(),
        })
    });
    html! {
        <>
            <nav class="crumbs" aria-label={words::WAYS}>
                // A lesson in a frame belongs to a course with its own list of lessons.
                if !dom::is_embedded() {
                    <a href="#course">{ words::COURSE }</a>{ icon(Icon::Right) }
                }
                <b>{ for position.iter().map(|it| &it.title) }</b>
            </nav>
            <p class="position">
                if let Some(Position { step, steps, is_story, .. }) = position {
                    <span class="position-short">{ words::short_step(step + 1, steps) }</span>
                    // A story has its bar below the text.
                    if is_story {
                        <span>{ words::stop(step + 1, steps) }</span>
                    } else {
                        <span>{ words::step(step + 1, steps) }</span>
                        { progress::bar(step, steps) }
                    }
                }
            </p>
        </>
    }
}
