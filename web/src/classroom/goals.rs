//! The goals of a step, and the answer to the learner's latest attempt.

use coracle_lessons::lesson::Goal;
use coracle_lessons::play::goals::Stuck;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use super::text::texts;
use crate::components::progress::{self, Progress};
use crate::control::use_slice;
use crate::state::classroom::{Change, Open};
use crate::words::classroom as words;

/// The step and its goal, while its cluster is shown in the laboratory.
#[component]
pub(crate) fn GoalBar() -> Html {
    let control = use_classroom();
    let open = use_slice((), |state, ()| state.classroom.lesson().cloned());
    let Some(open) = open.filter(Open::has_goals) else { return html! {} };
    html! {
        <section class="goal-bar" data-testid="goal-bar" aria-label={open.step().title.clone()}>
            { goals(&control, &open) }
            <div>{ super::moves::buttons(&control, &open) }</div>
        </section>
    }
}

pub(super) fn goals(control: &ClassroomControl, open: &Open) -> Html {
    let count = open.task().goals.len();
    // Only a challenge shows the other goals too.
    let current = open.progress.open(open.task()).first().copied().unwrap_or(count);
    let goal = |(index, goal): (usize, &Goal)| {
        let is_reached = open.progress.reached.get(index) == Some(&true);
        let is_current = index + 1 == current;
        let class =
            classes!(is_reached.then_some("is-reached"), is_current.then_some("is-current"));
        html! {
            <li {class} data-testid="goal">
                <span class="goal-number">
                    if is_reached { { progress::mark(Progress::Reached) } }
                    { words::goal(index + 1, count) }{ " " }
                </span>
                <span>{ texts(&goal.say, open) }</span>
            </li>
        }
    };
    html! {
        <div class="goals" role="status">
            <ol>{ for open.task().goals.iter().enumerate().map(goal) }</ol>
            if let Some(stuck) = open.progress.stuck {
                { dead_end(control, open, stuck) }
            } else {
                { advice(open, current) }
            }
            if open.waits() { { waiting(control) } }
            { super::moves::score(control, open) }
        </div>
    }
}

/// What the latest attempt did, and what is missing for the goal with this number.
fn advice(open: &Open, goal: usize) -> Html {
    let (task, progress) = (open.task(), &open.progress);
    let advice = progress.advice.and_then(|index| task.advice.get(index));
    let goal = goal.checked_sub(1).and_then(|index| task.goals.get(index));
    let missing = match (advice, &progress.missing, goal) {
        (Some(advice), ..) => texts(&advice.say, open),
        _ if progress.did.is_none() || task.challenge.is_some() => return html! {},
        (_, Some(sentence), _) => sentence.clone().into(),
        (.., Some(goal)) => html! { <>{ words::STILL_OPEN }{ texts(&goal.say, open) }</> },
        _ => return html! {},
    };
    html! {
        <p class="advice" data-testid="advice">
            if let Some(did) = &progress.did { { did }{ " " } }
            { missing }
        </p>
    }
}

fn dead_end(control: &ClassroomControl, open: &Open, stuck: Stuck) -> Html {
    let reason = match stuck {
        Stuck::Author(index) => texts(&open.task().stuck[index].say, open),
        Stuck::DisksLost => words::DISKS_LOST.into(),
    };
    let onclick = control.on_begin(open.step);
    html! {
        <p class="advice" data-testid="advice" data-stuck="true">
            <strong>{ words::STUCK }</strong>{ reason }{ " " }
            <button class="link-button" data-testid="go-back" {onclick}>{ words::GO_BACK }</button>
        </p>
    }
}

fn waiting(control: &ClassroomControl) -> Html {
    let onclick = control.on(move |it| it.store.dispatch(Change::Hurry));
    html! {
        <p class="time-waits" data-testid="time-waits">
            { words::TIME_WAITS }{ " " }
            <button class="link-button" data-testid="let-time-run" {onclick}>
                { words::LET_TIME_RUN }
            </button>
        </p>
    }
}
