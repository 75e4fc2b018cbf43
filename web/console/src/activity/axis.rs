//! The time axis of charts.

use yew::prelude::*;

use crate::browser;

/// The candidate intervals between labels, in minutes, and the maximum number of intervals.
const LABEL_INTERVALS: [u64; 9] = [1, 2, 5, 10, 15, 30, 60, 120, 240];
const INTERVALS_MAX: u64 = 8;
/// Members update the current time step once per second, so a step at least this old has data from
/// all of them.
const SETTLE_TIME_MS: u64 = 2_000;

/// A time axis, in milliseconds. Its length and its step are both nonzero.
#[derive(Clone, Copy)]
pub(crate) struct Axis {
    pub(crate) from: u64,
    pub(crate) until: u64,
    pub(crate) step: u64,
}

impl Axis {
    /// The start of the step that contains `time`.
    pub(super) fn step_start(self, time: u64) -> u64 {
        time / self.step * self.step
    }

    /// The start of the last step that is drawn. Totals for later steps could still lack some
    /// member's data.
    pub(super) fn last_step(self) -> u64 {
        self.step_start(self.until.saturating_sub(SETTLE_TIME_MS))
    }

    /// The start of the step at `fraction` of the width, from 0 to 1.
    pub(super) fn step_at(self, fraction: f64) -> u64 {
        self.step_start(self.from + (fraction * (self.until - self.from) as f64) as u64)
    }

    pub(super) fn contains(self, time: u64) -> bool {
        (self.step_start(self.from)..=self.until).contains(&time)
    }

    /// The distance of a time from the left edge, in percent.
    pub(super) fn x_percent(self, time: u64) -> f64 {
        let offset = time.clamp(self.from, self.until) - self.from;
        offset as f64 * 100.0 / (self.until - self.from) as f64
    }

    /// The distance from the left edge, in percent, of the middle of the step that starts at
    /// `time`.
    pub(super) fn center_percent(self, time: u64) -> f64 {
        self.x_percent(time + self.step / 2)
    }

    /// Renders ticks at round times, with labels. The style sheet hides a label that is too close
    /// to that of the `selected` step.
    pub(super) fn labels(self, selected: u64) -> Html {
        let length = self.until - self.from;
        let mut intervals = LABEL_INTERVALS.into_iter().map(|minutes| minutes * 60_000);
        let interval =
            intervals.find(|interval| interval * INTERVALS_MAX >= length).unwrap_or(length);
        let times = (self.from.next_multiple_of(interval)..=self.until).step_by(interval as usize);
        let label = |time| {
            let left = self.x_percent(time);
            let distance = (left - self.center_percent(selected)).abs();
            let style = format!("{};--distance:{distance:.2}cqw", left_style(left));
            html! { <time {style}>{ browser::format_hour_minute(time) }</time> }
        };
        let tick = |time| html! { <i style={left_style(self.x_percent(time))} /> };
        let labels = times.clone().map(label);
        times.map(tick).chain(labels).collect()
    }
}

/// The CSS that positions an element at this percentage of the width.
pub(super) fn left_style(percent: f64) -> String {
    format!("left:{percent:.2}%")
}
