//! The place of an open lesson in the header: the way to the course, its title, and its step.

use yew::prelude::*;

use crate::components::progress::{self, Progress};
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::classroom::{Classroom, View};
use crate::words::{classroom as words, ending};

#[derive(Clone, PartialEq)]
enum Position {
    Step {
        step: usize,
        steps: usize,
        is_story: bool,
    },
    /// For each step that counts, whether it is solved.
    Ending(Vec<bool>),
}

fn position(classroom: &Classroom) -> Option<Position> {
    if let View::Ending(open) = &classroom.view {
        return Some(Position::Ending(open.solved(&classroom.done)));
    }
    let (open, is_story) = (classroom.lesson()?, classroom.is_story());
    Some(Position::Step { step: open.step, steps: open.lesson.steps.len(), is_story })
}

#[component]
pub(crate) fn Crumbs() -> Html {
    let title = use_slice((), |state, ()| {
        state.classroom.lesson_or_ending().map(|open| open.lesson.title.clone())
    });
    let position = use_slice((), |state, ()| position(&state.classroom));
    html! {
        <>
            <nav class="crumbs" aria-label={words::WAYS}>
                // A lesson in a frame belongs to a course with its own list of lessons.
                if !dom::is_embedded() {
                    <a href="#course">{ words::COURSE }</a>{ icon(Icon::Right) }
                }
                <b>{ title }</b>
            </nav>
            <p class="position">{ for position.map(draw) }</p>
        </>
    }
}

fn draw(position: Position) -> Html {
    match position {
        Position::Step { step, steps, is_story } => html! {
            <>
                <span class="position-short">{ words::short_step(step + 1, steps) }</span>
                // A story has its bar below the text.
                if is_story {
                    <span>{ words::stop(step + 1, steps) }</span>
                } else {
                    <span>{ words::step(step + 1, steps) }</span>
                    { progress::bar(step, steps) }
                }
            </>
        },
        Position::Ending(solved) if solved.is_empty() => html! {},
        Position::Ending(solved) => {
            let part = |it: &bool| if *it { Progress::Reached } else { Progress::Open };
            html! {
                <>
                    <span>{ ending::solved(&solved) }</span>
                    { progress::bar_of(solved.iter().map(part)) }
                </>
            }
        }
    }
}
