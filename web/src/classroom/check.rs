//! "Check this lesson": plays the solution and the mistake of each step, and lists the problems.
//!
//! No step is open during a check, so a check never changes the learner's progress.

use std::rc::Rc;

use coracle_lessons::lesson::Step;
use coracle_lessons::play::check::check;
use coracle_lessons::{Lesson, play};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::actions::{ClassroomControl, HEADING_ID, use_classroom};
use crate::control::{ScriptCluster, ScriptKind};
use crate::dom;
use crate::library::load::link;
use crate::state::classroom::{ClassroomMsg, ClassroomView, LessonCheck};
use crate::strings::teachers as strings;

/// The reserved step ID that selects the check in a URL. No step of a lesson can have this ID.
pub(super) const CHECK_STEP: &str = "_check";
/// The virtual time before each line of a solution, which simulates a learner's typing.
const TYPING_PAUSE_MS: u32 = 1_000;

impl ClassroomControl {
    pub(super) fn check_lesson(&self, name: String, lesson: Rc<Lesson>) {
        self.store.dispatch(ClassroomMsg::AbandonCluster);
        let cluster = ScriptCluster::new(&self.director, ScriptKind::Directed);
        let mut state =
            LessonCheck { name, lesson: lesson.clone(), problems: Vec::new(), is_running: true };
        self.show_check(state.clone());
        let control = self.clone();
        spawn_local(async move {
            for step in 0..lesson.steps.len() {
                let problems = check_last_step(&cluster, &lesson.steps[..=step]).await;
                if !cluster.is_current() {
                    return;
                }
                state.problems.push(problems);
                control.show_check(state.clone());
            }
            control.end_check(state);
        });
    }

    fn end_check(&self, check: LessonCheck) {
        self.replace_cluster();
        self.show_check(LessonCheck { is_running: false, ..check });
    }

    fn show_check(&self, check: LessonCheck) {
        self.store.dispatch(ClassroomMsg::View(ClassroomView::LessonCheck(check.into())));
    }
}

/// Checks the last of `steps`, and returns its problems.
async fn check_last_step(cluster: &ScriptCluster, steps: &[Step]) -> Vec<String> {
    let task = &steps[steps.len() - 1].task;
    let reason = match () {
        () if task.stop.is_some() => play::story::check(cluster, steps).await.err(),
        () if task.goals.is_empty() => play::prepare(cluster, task).await.err(),
        () => return check(cluster, task, TYPING_PAUSE_MS).await,
    };
    reason.iter().map(|it| crate::strings::classroom::preparation_failed(it)).collect()
}

#[derive(Properties, PartialEq)]
pub(super) struct Props {
    pub(super) check: LessonCheck,
}

#[component]
pub(super) fn CheckResults(props: &Props) -> Html {
    let control = use_classroom();
    let LessonCheck { name, lesson, problems, is_running } = &props.check;
    // The Cancel button disappears when the check ends, so move the focus to the heading.
    use_effect_with(*is_running, |_| dom::focus(HEADING_ID));
    let check = props.check.clone();
    let cancel = Callback::from(move |_| control.end_check(check.clone()));
    let step = |(index, step): (usize, &Step)| {
        let result = match problems.get(index).map(Vec::as_slice) {
            None => html! { <p class="faint">{ strings::NOT_CHECKED }</p> },
            Some([]) if step.task.exercise.is_some() => {
                html! { <p>{ crate::strings::exercise::NOT_CHECKED }</p> }
            }
            Some([]) if step.task.goals.is_empty() => {
                html! { <p>{ strings::PASSED_WITHOUT_GOAL }</p> }
            }
            Some([]) => html! { <p>{ strings::PASSED }</p> },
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
            <h2 id={HEADING_ID} tabindex="-1">{ strings::CHECK }</h2>
            <p>{ strings::CHECK_DESCRIPTION }</p>
            <p class="verdict-of" role="status">
                { strings::check_status(problems.len(), faulty, lesson.steps.len(), *is_running) }
            </p>
            if *is_running {
                <p class="actions">
                    <button onclick={cancel} data-testid="cancel-check">{ strings::CANCEL }</button>
                </p>
            }
            <ol class="commands">{ for lesson.steps.iter().enumerate().map(step) }</ol>
        </article>
    }
}
