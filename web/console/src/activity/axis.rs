//! The time axis of charts.

use yew::prelude::*;

use crate::browser;

/// The possible minutes between two labels, and the most such gaps on the axis.
const GAPS: [u64; 9] = [1, 2, 5, 10, 15, 30, 60, 120, 240];
const GAPS_MAX: u64 = 8;
/// Members add to the current step once a second, so a step of this age has the figures of all.
const SETTLED_MS: u64 = 2_000;
/// The label of the chosen time hides those within this percentage of the width.
const NEAR_PERCENT: f64 = 6.0;

/// In milliseconds. Neither its length nor its step is 0.
#[derive(Clone, Copy)]
pub(crate) struct Axis {
    pub(crate) from: u64,
    pub(crate) until: u64,
    pub(crate) step: u64,
}

impl Axis {
    /// The beginning of the step that contains `time`.
    pub(super) fn step_of(self, time: u64) -> u64 {
        time / self.step * self.step
    }

    /// The beginning of the last step that is drawn. A sum of a later one could lack a member.
    pub(super) fn last_step(self) -> u64 {
        self.step_of(self.until.saturating_sub(SETTLED_MS))
    }

    /// The beginning of the step at a part of the width, from 0 to 1.
    pub(super) fn step_at(self, part: f64) -> u64 {
        self.step_of(self.from + (part * (self.until - self.from) as f64) as u64)
    }

    pub(super) fn contains(self, time: u64) -> bool {
        (self.step_of(self.from)..=self.until).contains(&time)
    }

    /// The distance of a time from the left edge, in percent.
    pub(super) fn percent(self, time: u64) -> f64 {
        let offset = time.clamp(self.from, self.until) - self.from;
        offset as f64 * 100.0 / (self.until - self.from) as f64
    }

    /// The same for the middle of the step that begins at `time`.
    pub(super) fn middle(self, time: u64) -> f64 {
        self.percent(time + self.step / 2)
    }

    /// Ticks at round times. They have labels, except near the `chosen` step.
    pub(super) fn labels(self, chosen: u64) -> Html {
        let length = self.until - self.from;
        let mut gaps = GAPS.into_iter().map(|minutes| minutes * 60_000);
        let gap = gaps.find(|gap| gap * GAPS_MAX >= length).unwrap_or(length);
        let times = (self.from.next_multiple_of(gap)..=self.until).step_by(gap as usize);
        let is_clear =
            |time: &u64| (self.percent(*time) - self.middle(chosen)).abs() > NEAR_PERCENT;
        let label = |time| {
            html! { <time style={left(self.percent(time))}>{ browser::local_minute(time) }</time> }
        };
        let tick = |time| html! { <i style={left(self.percent(time))} /> };
        let labels = times.clone().filter(is_clear).map(label);
        times.map(tick).chain(labels).collect()
    }
}

/// The style of an element at this percentage of the width.
pub(super) fn left(percent: f64) -> String {
    format!("left:{percent:.2}%")
}
