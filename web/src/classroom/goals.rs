//! The goals of a step, and the feedback on the learner's latest attempt.

use coracle_lessons::lesson::Goal;
use coracle_lessons::play::goals::StuckReason;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use super::text::render_texts;
use crate::components::progress::{self, StepProgress};
use crate::control::use_slice;
use crate::state::classroom::{ClassroomMsg, OpenLesson};
use crate::strings::classroom as strings;

/// The bar that shows a step's goal while its cluster is open in the laboratory.
#[component]
pub(crate) fn GoalBar() -> Html {
    let control = use_classroom();
    let open = use_slice((), |state, ()| state.classroom.lesson().cloned());
    let Some(open) = open.filter(OpenLesson::has_goals) else { return html! {} };
    html! {
        <section class="goal-bar" data-testid="goal-bar" aria-label={open.step().title.clone()}>
            { goals(&control, &open) }
            <div>{ super::moves::move_buttons(&control, &open) }</div>
        </section>
    }
}

pub(super) fn goals(control: &ClassroomControl, open: &OpenLesson) -> Html {
    let count = open.task().goals.len();
    // Usually only the current goal is visible. A challenge shows all of them.
    let current = open.progress.open_goals(open.task()).first().copied().unwrap_or(count);
    let goal = |(index, goal): (usize, &Goal)| {
        let is_reached = open.progress.reached.get(index) == Some(&true);
        let is_current = index + 1 == current;
        let class =
            classes!(is_reached.then_some("is-reached"), is_current.then_some("is-current"));
        html! {
            <li {class} data-testid="goal">
                <span class="goal-number">
                    if is_reached { { progress::step_marker(StepProgress::Reached) } }
                    { strings::goal(index + 1, count) }{ " " }
                </span>
                <span>{ render_texts(&goal.say, open) }</span>
            </li>
        }
    };
    html! {
        <div class="goals" role="status">
            <ol>{ for open.task().goals.iter().enumerate().map(goal) }</ol>
            if let Some(stuck) = open.progress.stuck {
                { stuck_notice(control, open, stuck) }
            } else {
                { attempt_feedback(open, current) }
            }
            if open.pauses_time() { { time_paused_notice(control) } }
            { super::moves::score_panel(control, open) }
        </div>
    }
}

/// Feedback on the latest attempt: what it did, and what is still missing for goal number `goal`.
fn attempt_feedback(open: &OpenLesson, goal: usize) -> Html {
    let (task, progress) = (open.task(), &open.progress);
    let advice = progress.advice.and_then(|index| task.advice.get(index));
    let goal = goal.checked_sub(1).and_then(|index| task.goals.get(index));
    let missing = match (advice, &progress.mismatch_reason, goal) {
        (Some(advice), ..) => render_texts(&advice.say, open),
        _ if progress.attempt_description.is_none() || task.challenge.is_some() => return html! {},
        (_, Some(sentence), _) => sentence.clone().into(),
        (.., Some(goal)) => {
            html! { <>{ strings::REMAINING_GOALS }{ render_texts(&goal.say, open) }</> }
        }
        _ => return html! {},
    };
    html! {
        <p class="advice" data-testid="advice">
            if let Some(did) = &progress.attempt_description { { did }{ " " } }
            { missing }
        </p>
    }
}

fn stuck_notice(control: &ClassroomControl, open: &OpenLesson, stuck: StuckReason) -> Html {
    let reason = match stuck {
        StuckReason::Condition(index) => render_texts(&open.task().stuck[index].say, open),
        StuckReason::DisksLost => strings::DISKS_LOST.into(),
    };
    let onclick = control.begin_step_callback(open.step);
    html! {
        <p class="advice" data-testid="advice" data-stuck="true">
            <strong>{ strings::STEP_UNSOLVABLE }</strong>{ reason }{ " " }
            <button class="link-button" data-testid="go-back" {onclick}>
                { strings::RESTART_STUCK_STEP }
            </button>
        </p>
    }
}

fn time_paused_notice(control: &ClassroomControl) -> Html {
    let onclick = control.on(move |it| it.store.dispatch(ClassroomMsg::LetTimeRun));
    html! {
        <p class="time-waits" data-testid="time-waits">
            { strings::TIME_PAUSED }{ " " }
            <button class="link-button" data-testid="let-time-run" {onclick}>
                { strings::LET_TIME_RUN }
            </button>
        </p>
    }
}
