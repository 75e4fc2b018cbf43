//! The classroom: the front page, the list of lessons, and an open lesson, shown next to the
//! cluster.
//!
//! | module | holds |
//! |---|---|
//! | [`actions`] | the learner's actions |
//! | [`report`] | export and import of progress |
//! | [`reading`] | how far the visitor has read the lessons without tasks |
//! | [`lesson_file`] | opens a lesson from a file |
//! | [`homework`] | stores a student's answers for the homework page |
//! | [`check`] | plays an author's solutions and mistakes |
//! | [`breadcrumbs`] | the open lesson's position, in the header |
//! | [`story`], [`moves`] | a stop of a story; the buttons of a challenge |
//! | [`incident`] | steps whose cause is hidden |
//! | [`exercise`] | steps in which the learner writes code |
//! | [`discover`] | steps in which the learner varies a parameter |
//! | [`prediction`], [`predictions`] | a step's prediction and its outcome; the stored choices |
//! | [`ending`], [`sketches`] | the end of a lesson, and the drawings of its takeaways |
//! | [`tour`] | the tour on the front page |
//! | [`course`] | the list of lessons, and the view for teachers |
//! | [`comparison`] | compares etcd with ZooKeeper and Consul |
//! | [`server`] | how to run the native server |
//! | [`lesson`], [`pane`] | an open lesson, and the scrolling pane for its text |
//! | [`goals`] | the goals of a step, and feedback on an attempt |
//! | [`text`], [`buttons`] | a lesson's text, and its buttons |
//! | [`terms`] | glossary terms in a step's text |

pub(crate) mod actions;
pub(crate) mod breadcrumbs;
mod buttons;
pub(crate) mod check;
mod comparison;
pub(crate) mod course;
pub(crate) mod discover;
mod ending;
mod exercise;
pub(crate) mod goals;
pub(crate) mod homework;
pub(crate) mod incident;
mod lesson;
mod lesson_file;
pub(crate) mod moves;
mod pane;
mod prediction;
mod predictions;
mod reading;
pub(crate) mod report;
mod server;
mod sketches;
mod story;
mod terms;
mod text;
pub(crate) mod tour;

use yew::prelude::*;

use self::actions::use_classroom;
use self::check::CheckResults;
use self::comparison::Comparison;
use self::course::Course;
use self::lesson::Lesson;
use self::server::ServerInstructions;
use self::tour::TourPanel;
use crate::control::use_slice;
use crate::state::classroom::ClassroomView;
use crate::strings::classroom as strings;

#[component]
pub(crate) fn Classroom() -> Html {
    let control = use_classroom();
    use_effect_with((), move |()| {
        let listeners = control.follow_progress();
        move || drop(listeners)
    });
    let (view, attempt) =
        use_slice((), |state, ()| (state.classroom.view.clone(), state.classroom.attempt));
    let content = match &view {
        ClassroomView::Closed => return html! {},
        ClassroomView::Tour => html! { <TourPanel /> },
        ClassroomView::Course => html! { <Course /> },
        ClassroomView::Teach => html! { <course::teach::TeachersPage /> },
        ClassroomView::Comparison(open) => html! { <Comparison open={(**open).clone()} /> },
        ClassroomView::Server => html! { <ServerInstructions /> },
        ClassroomView::Loading => html! { <p class="faint" role="status">{ strings::LOADING }</p> },
        ClassroomView::Lesson(open) if open.task().stop.is_some() => {
            html! { <story::Story open={(**open).clone()} /> }
        }
        ClassroomView::Lesson(open) if open.task().exercise.is_some() => {
            html! { <exercise::ExerciseStep key={attempt} open={(**open).clone()} /> }
        }
        ClassroomView::Lesson(open) if open.task().discovery.is_some() => {
            html! { <discover::DiscoveryStep key={attempt} open={(**open).clone()} /> }
        }
        ClassroomView::Ending(open) => html! { <ending::Ending open={(**open).clone()} /> },
        ClassroomView::Lesson(open) => {
            // Undo starts a new attempt. Keep the component's key stable across it, so that the
            // Undo button is not recreated and keeps the focus.
            let key =
                if open.task().challenge.is_some() { open.step_key() } else { attempt.to_string() };
            html! { <Lesson {key} open={(**open).clone()} /> }
        }
        ClassroomView::LessonCheck(check) => html! { <CheckResults check={(**check).clone()} /> },
        ClassroomView::LoadFailed(problems) => html! {
            <article>
                { load_errors("h2", problems) }
                <p><a href="#course">{ strings::ALL_LESSONS }</a></p>
            </article>
        },
    };
    html! { <section class="classroom" aria-label={strings::TITLE}>{ content }</section> }
}

/// Lists the errors that prevent a lesson from being shown, below a `heading` element.
fn load_errors(heading: &'static str, problems: &[String]) -> Html {
    html! {
        <div class="lesson-trouble" role="alert" data-testid="lesson-trouble">
            <@{heading}>{ strings::LOAD_FAILED }</@>
            <ul class="bullets">{ for problems.iter().map(|it| html! { <li>{ it }</li> }) }</ul>
        </div>
    }
}
