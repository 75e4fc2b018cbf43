//! Progress through steps: a bar for all of them, and a circle for one.

use std::cmp::Ordering;

use yew::prelude::*;

use crate::icon::{Icon, icon};
use crate::words::classroom::{NOT_REACHED, REACHED};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Reached,
    Current,
    Open,
}

impl Progress {
    /// The progress of a step while the reader is at the step `current`.
    pub(crate) fn of(step: usize, current: usize) -> Progress {
        match step.cmp(&current) {
            Ordering::Less => Progress::Reached,
            Ordering::Equal => Progress::Current,
            Ordering::Greater => Progress::Open,
        }
    }

    pub(crate) fn class(self) -> Option<&'static str> {
        match self {
            Progress::Reached => Some("is-reached"),
            Progress::Current => Some("is-current"),
            Progress::Open => None,
        }
    }
}

/// A bar with one part for each step. A text beside it must say the same.
pub(crate) fn bar(current: usize, steps: usize) -> Html {
    bar_of((0..steps).map(|step| Progress::of(step, current)))
}

pub(crate) fn bar_of(steps: impl Iterator<Item = Progress>) -> Html {
    let part = |step: Progress| html! { <span class={step.class()} /> };
    html! { <span class="progress-bar" aria-hidden="true">{ for steps.map(part) }</span> }
}

pub(crate) fn mark(progress: Progress) -> Html {
    let is_reached = progress == Progress::Reached;
    html! {
        <span class={classes!("mark", progress.class())} role="img"
            aria-label={if is_reached { REACHED } else { NOT_REACHED }}>
            if is_reached { { icon(Icon::Check) } }
        </span>
    }
}
