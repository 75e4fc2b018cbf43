//! "Check this lesson": plays the solution and the mistake of each step, and lists the problems.
//!
//! No step is open during a check, so it cannot add to the progress.

use std::rc::Rc;

use coracle_lessons::lesson::Step;
use coracle_lessons::play::check::check;
use coracle_lessons::{Lesson, play};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::actions::{ClassroomControl, HEADING, use_classroom};
use crate::control::{Bench, Script};
use crate::dom;
use crate::library::load::link;
use crate::state::classroom::{Change, Check, View};
use crate::words::teachers as words;

/// The step in the address of a check. No step of a lesson can have this name.
pub(super) const CHECK: &str = "_check";
/// The virtual time that a learner needs before each line of a solution.
const PAUSE_MS: u32 = 1_000;

impl ClassroomControl {
    pub(super) fn check_lesson(&self, name: String, lesson: Rc<Lesson>) {
        self.store.dispatch(Change::Borrowed);
        self.store.dispatch(Change::Left);
        let bench = Bench::new(&self.director, Script::Directed);
        let mut state =
            Check { name, lesson: lesson.clone(), problems: Vec::new(), is_running: true };
        self.show_check(state.clone());
        let control = self.clone();
        spawn_local(async move {
            for step in 0..lesson.steps.len() {
                let problems = problems(&bench, &lesson.steps[..=step]).await;
                if !bench.is_current() {
                    return;
                }
                state.problems.push(problems);
                control.show_check(state.clone());
            }
            control.end_check(state);
        });
    }

    fn end_check(&self, check: Check) {
        self.leave_lesson();
        self.show_check(Check { is_running: false, ..check });
    }

    fn show_check(&self, check: Check) {
        self.store.dispatch(Change::View(View::Check(check.into())));
    }
}

/// The problems of the last one of these steps.
async fn problems(bench: &Bench, steps: &[Step]) -> Vec<String> {
    let task = &steps[steps.len() - 1].task;
    let reason = match () {
        () if task.stop.is_some() => play::story::check(bench, steps).await.err(),
        () if task.goals.is_empty() => play::prepare(bench, task).await.err(),
        () => return check(bench, task, PAUSE_MS).await,
    };
    reason.iter().map(|it| crate::words::classroom::not_prepared(it)).collect()
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) check: Check,
}

#[component]
pub(super) fn Results(props: &Props) -> Html {
    let control = use_classroom();
    let Check { name, lesson, problems, is_running } = &props.check;
    // At the end, the heading gets the focus of the button that cancels.
    use_effect_with(*is_running, |_| dom::focus(HEADING));
    let check = props.check.clone();
    let cancel = Callback::from(move |_| control.end_check(check.clone()));
    let step = |(index, step): (usize, &Step)| {
        let result = match problems.get(index).map(Vec::as_slice) {
            None => html! { <p class="faint">{ words::NOT_CHECKED }</p> },
            Some([]) if step.task.exercise.is_some() => {
                html! { <p>{ crate::words::exercise::NOT_CHECKED }</p> }
            }
            Some([]) if step.task.goals.is_empty() => html! { <p>{ words::PREPARED }</p> },
            Some([]) => html! { <p>{ words::PASSED }</p> },
            Some(found) => {
                found.iter().map(|it| html! { <p class="err">{ "✗ " }{ it }</p> }).collect()
            }
        };
        html! {
            <li data-testid="checked-step">
                <a href={link(name, &step.id)}>{ &step.title }</a>
                { result }
            </li>
        }
    };
    let faulty = problems.iter().filter(|found| !found.is_empty()).count();
    html! {
        <article data-testid="check" data-state={if *is_running { "running" } else { "ended" }}>
            <p class="lesson-nav"><a href={link(name, "")}>{ "← " }{ &lesson.title }</a></p>
            <h2 id={HEADING} tabindex="-1">{ words::CHECK }</h2>
            <p>{ words::CHECK_ABOUT }</p>
            <p class="verdict-of" role="status">
                { words::checked(problems.len(), faulty, lesson.steps.len(), *is_running) }
            </p>
            if *is_running {
                <p class="actions">
                    <button onclick={cancel} data-testid="cancel-check">{ words::CANCEL }</button>
                </p>
            }
            <ol class="commands">{ for lesson.steps.iter().enumerate().map(step) }</ol>
        </article>
    }
}
