//! Progress indicators: a bar for a sequence of steps, and a circle for a single step.

use std::cmp::Ordering;

use yew::prelude::*;

use crate::icon::{Icon, icon};
use crate::strings::classroom::{GOAL_NOT_REACHED, GOAL_REACHED, NOT_SOLVED, SOLVED};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepProgress {
    Reached,
    Current,
    Pending,
}

impl StepProgress {
    /// The progress of a step while the reader is at the step `current`.
    pub(crate) fn for_step(step: usize, current: usize) -> StepProgress {
        match step.cmp(&current) {
            Ordering::Less => StepProgress::Reached,
            Ordering::Equal => StepProgress::Current,
            Ordering::Greater => StepProgress::Pending,
        }
    }

    pub(crate) fn for_task(is_solved: bool) -> StepProgress {
        if is_solved { StepProgress::Reached } else { StepProgress::Pending }
    }

    pub(crate) fn class(self) -> Option<&'static str> {
        match self {
            StepProgress::Reached => Some("is-reached"),
            StepProgress::Current => Some("is-current"),
            StepProgress::Pending => None,
        }
    }
}

/// A bar with one segment per step. It is hidden from screen readers, so adjacent text must also
/// state the progress.
pub(crate) fn bar(current: usize, steps: usize) -> Html {
    segmented_bar((0..steps).map(|step| StepProgress::for_step(step, current)))
}

pub(crate) fn segmented_bar(steps: impl Iterator<Item = StepProgress>) -> Html {
    let part = |step: StepProgress| html! { <span class={step.class()} /> };
    html! { <span class="progress-bar" aria-hidden="true">{ for steps.map(part) }</span> }
}

pub(crate) fn step_marker(progress: StepProgress) -> Html {
    let is_reached = progress == StepProgress::Reached;
    marker(progress, if is_reached { GOAL_REACHED } else { GOAL_NOT_REACHED })
}

/// The marker of a lesson's step that has a task.
pub(crate) fn task_marker(is_solved: bool) -> Html {
    marker(StepProgress::for_task(is_solved), if is_solved { SOLVED } else { NOT_SOLVED })
}

fn marker(progress: StepProgress, label: &'static str) -> Html {
    html! {
        <span class={classes!("mark", progress.class())} role="img" aria-label={label}>
            if progress == StepProgress::Reached { { icon(Icon::Check) } }
        </span>
    }
}
