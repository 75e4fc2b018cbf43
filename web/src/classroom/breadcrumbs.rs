//! The header's breadcrumbs for an open lesson: a link to the course, the lesson's title, and its
//! steps.

use coracle_lessons::lesson::Step;
use yew::prelude::*;

use crate::components::progress::{self, StepProgress};
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::link;
use crate::state::classroom::{Classroom, ClassroomView};
use crate::strings::{classroom as strings, lesson_end};
use crate::widgets::dropdown::Dropdown;

#[derive(Clone, PartialEq)]
enum LessonPosition {
    Step {
        step: usize,
        steps: Vec<StepLink>,
        is_story: bool,
    },
    /// The lesson's ending: for each step that counts towards progress, whether it is solved.
    Ending(Vec<bool>),
}

#[derive(Clone, PartialEq)]
struct StepLink {
    title: String,
    address: String,
    /// `None` if the step has no task.
    is_solved: Option<bool>,
}

fn position(classroom: &Classroom) -> Option<LessonPosition> {
    let done = classroom.credited_steps();
    if let ClassroomView::Ending(open) = &classroom.view {
        return Some(LessonPosition::Ending(open.solved_flags(done)));
    }
    let (open, is_story) = (classroom.lesson()?, classroom.is_story());
    let step = |it: &Step| StepLink {
        title: it.title.clone(),
        address: link(&open.name, &it.id),
        is_solved: it.task.is_solvable().then(|| open.has_solved(it, done)),
    };
    let steps = open.lesson.steps.iter().map(step).collect();
    Some(LessonPosition::Step { step: open.step, steps, is_story })
}

#[component]
pub(crate) fn Breadcrumbs() -> Html {
    let title = use_slice((), |state, ()| {
        state.classroom.lesson_or_ending().map(|open| open.lesson.title.clone())
    });
    let position = use_slice((), |state, ()| position(&state.classroom));
    html! {
        <>
            <nav class="crumbs" aria-label={strings::NAV_LABEL}>
                // An embedded lesson belongs to an external course with its own list of lessons.
                if !dom::is_embedded() {
                    <a href="#course">{ strings::COURSE }</a>{ icon(Icon::Right) }
                }
                <b>{ title }</b>
            </nav>
            <div class="position">{ for position.map(draw) }</div>
        </>
    }
}

fn draw(position: LessonPosition) -> Html {
    match position {
        // A story shows its progress bar and its list of stops below the text instead.
        LessonPosition::Step { step, steps, is_story: true } => html! {
            <>
                <span class="position-short">{ strings::short_step(step + 1, steps.len()) }</span>
                <span>{ strings::stop_position(step + 1, steps.len()) }</span>
            </>
        },
        LessonPosition::Step { step, steps, is_story: false } => step_dropdown(step, &steps),
        LessonPosition::Ending(solved) if solved.is_empty() => html! {},
        LessonPosition::Ending(solved) => {
            html! {
                <>
                    <span>{ lesson_end::remaining_steps(&solved) }</span>
                    { progress::segmented_bar(solved.iter().map(|it| StepProgress::for_task(*it))) }
                </>
            }
        }
    }
}

/// Renders the open step as a dropdown that lists all steps, and marks those that are solved.
fn step_dropdown(open: usize, steps: &[StepLink]) -> Html {
    let segment = |(at, step): (usize, &StepLink)| match step.is_solved {
        Some(false) if at == open => StepProgress::Current,
        Some(is_solved) => StepProgress::for_task(is_solved),
        None => StepProgress::for_step(at, open),
    };
    let label = html! {
        <>
            <span class="position-short">{ strings::short_step(open + 1, steps.len()) }</span>
            <span>{ strings::step(open + 1, steps.len()) }</span>
            { progress::segmented_bar(steps.iter().enumerate().map(segment)) }{ icon(Icon::Right) }
        </>
    };
    let row = |(at, step): (usize, &StepLink)| {
        html! {
            <li>
                <a href={step.address.clone()} aria-current={(at == open).then_some("step")}>
                    { &step.title }{ for step.is_solved.map(progress::task_marker) }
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
