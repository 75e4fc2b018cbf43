//! The place of an open lesson in the header: the way to the course, its title, and its steps.

use coracle_lessons::lesson::Step;
use yew::prelude::*;

use crate::components::progress::{self, Progress};
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::link;
use crate::state::classroom::{Classroom, View};
use crate::widgets::dropdown::Dropdown;
use crate::words::{classroom as words, ending};

#[derive(Clone, PartialEq)]
enum Position {
    Step {
        step: usize,
        steps: Vec<StepLink>,
        is_story: bool,
    },
    /// For each step that counts, whether it is solved.
    Ending(Vec<bool>),
}

#[derive(Clone, PartialEq)]
struct StepLink {
    title: String,
    address: String,
}

fn position(classroom: &Classroom) -> Option<Position> {
    if let View::Ending(open) = &classroom.view {
        return Some(Position::Ending(open.solved(&classroom.done)));
    }
    let (open, is_story) = (classroom.lesson()?, classroom.is_story());
    let step = |it: &Step| StepLink { title: it.title.clone(), address: link(&open.name, &it.id) };
    let steps = open.lesson.steps.iter().map(step).collect();
    Some(Position::Step { step: open.step, steps, is_story })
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
            <div class="position">{ for position.map(draw) }</div>
        </>
    }
}

fn draw(position: Position) -> Html {
    match position {
        // A story has its bar and its list below the text.
        Position::Step { step, steps, is_story: true } => html! {
            <>
                <span class="position-short">{ words::short_step(step + 1, steps.len()) }</span>
                <span>{ words::stop(step + 1, steps.len()) }</span>
            </>
        },
        Position::Step { step, steps, is_story: false } => list(step, &steps),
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

/// The open step, as a button that lists all steps.
fn list(open: usize, steps: &[StepLink]) -> Html {
    let label = html! {
        <>
            <span class="position-short">{ words::short_step(open + 1, steps.len()) }</span>
            <span>{ words::step(open + 1, steps.len()) }</span>
            { progress::bar(open, steps.len()) }{ icon(Icon::Right) }
        </>
    };
    let row = |(at, step): (usize, &StepLink)| {
        html! {
            <li>
                <a href={step.address.clone()} aria-current={(at == open).then_some("step")}>
                    { &step.title }
                </a>
            </li>
        }
    };
    html! {
        <Dropdown id="lesson-steps" {label}>
            <ol class="step-list">{ for steps.iter().enumerate().map(row) }</ol>
        </Dropdown>
    }
}
