//! The classroom: the front page, the list of lessons, and an open lesson, beside the cluster.
//!
//! | module | holds |
//! |---|---|
//! | [`actions`] | the learner's actions |
//! | [`report`] | the progress as a file |
//! | [`reading`] | the lessons without tasks that the visitor has finished |
//! | [`homework`] | stores a student's answers for the homework page |
//! | [`check`] | plays an author's solutions and mistakes |
//! | [`crumbs`] | the open lesson in the head of the page |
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
//! | [`lesson`], [`pane`] | an open lesson, and the room for its text |
//! | [`goals`] | the goals of a step, and the answer to an attempt |
//! | [`text`], [`buttons`] | a lesson's text, and its buttons |
//! | [`terms`] | the glossary in a step's text |

pub(crate) mod actions;
mod buttons;
pub(crate) mod check;
mod comparison;
pub(crate) mod course;
pub(crate) mod crumbs;
pub(crate) mod discover;
mod ending;
mod exercise;
pub(crate) mod goals;
pub(crate) mod homework;
pub(crate) mod incident;
mod lesson;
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
use self::check::Results;
use self::comparison::Comparison;
use self::course::Course;
use self::lesson::Lesson;
use self::server::Server;
use self::tour::TourPanel;
use crate::control::use_slice;
use crate::state::classroom::View;
use crate::words::classroom as words;

#[component]
pub(crate) fn Classroom() -> Html {
    let control = use_classroom();
    use_effect_with((), move |()| {
        let listener = control.follow_address();
        move || drop(listener)
    });
    let (view, attempt) =
        use_slice((), |state, ()| (state.classroom.view.clone(), state.classroom.attempt));
    let content = match &view {
        View::Closed => return html! {},
        View::Tour => html! { <TourPanel /> },
        View::Course => html! { <Course /> },
        View::Teach => html! { <course::teach::Teach /> },
        View::Comparison(open) => html! { <Comparison open={(**open).clone()} /> },
        View::Server => html! { <Server /> },
        View::Loading => html! { <p class="faint" role="status">{ words::LOADING }</p> },
        View::Lesson(open) if open.task().stop.is_some() => {
            html! { <story::Story open={(**open).clone()} /> }
        }
        View::Lesson(open) if open.task().exercise.is_some() => {
            html! { <exercise::ExerciseStep key={attempt} open={(**open).clone()} /> }
        }
        View::Lesson(open) if open.task().discovery.is_some() => {
            html! { <discover::DiscoveryStep key={attempt} open={(**open).clone()} /> }
        }
        View::Ending(open) => html! { <ending::Ending open={(**open).clone()} /> },
        View::Lesson(open) => {
            // Undoing a move is a new attempt, in which its button keeps the focus.
            let key =
                if open.task().challenge.is_some() { open.place() } else { attempt.to_string() };
            html! { <Lesson {key} open={(**open).clone()} /> }
        }
        View::Check(check) => html! { <Results check={(**check).clone()} /> },
        View::Trouble(problems) => trouble(problems),
    };
    html! { <section class="classroom" aria-label={words::TITLE}>{ content }</section> }
}

/// Shows why a lesson cannot be shown.
fn trouble(problems: &[String]) -> Html {
    html! {
        <div role="alert" data-testid="lesson-trouble">
            <h2>{ words::TROUBLE }</h2>
            <ul class="bullets">{ for problems.iter().map(|it| html! { <li>{ it }</li> }) }</ul>
            <p><a href="#course">{ words::ALL_LESSONS }</a></p>
        </div>
    }
}
