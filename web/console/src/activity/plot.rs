//! Draws one chart, and the time axis that all charts share.

use std::fmt::Write;

use coracle_api::console::Occurrence;
use yew::prelude::*;

use super::events::{sign, sign_class};
use super::series::{Plot, Series};
use crate::browser;
use crate::words::activity as text;

/// The number of colours (`--series-0` and so on). Lines also differ in their dashes.
const COLOURS: usize = 7;
const DASHES: [&str; 3] = ["none", "7 3", "2 3"];
/// The possible minutes between two labels of the axis, and the most such gaps on it.
const GAPS: [u64; 8] = [1, 2, 5, 15, 30, 60, 120, 360];
const GAPS_MAX: u64 = 5;

/// In milliseconds. Neither its length nor its step is 0.
#[derive(Clone, Copy)]
pub(super) struct Axis {
    pub(super) from: u64,
    pub(super) until: u64,
    pub(super) step: u64,
}

impl Axis {
    /// The beginning of the step that contains `time`.
    pub(super) fn step_of(self, time: u64) -> u64 {
        time / self.step * self.step
    }

    /// The beginning of the step at a part of the width, from 0 to 1.
    pub(super) fn step_at(self, part: f64) -> u64 {
        self.step_of(self.from + (part * (self.until - self.from) as f64) as u64)
    }

    pub(super) fn contains(self, time: u64) -> bool {
        (self.step_of(self.from)..=self.until).contains(&time)
    }

    fn percent(self, time: u64) -> f64 {
        let offset = time.clamp(self.from, self.until) - self.from;
        offset as f64 * 100.0 / (self.until - self.from) as f64
    }

    /// The path of a vertical line.
    fn rule(self, time: u64) -> String {
        format!("M{:.2} 0v100", self.percent(time))
    }
}

/// A plot with its paths, in a square of 100 by 100.
pub(super) struct Chart {
    plot: Plot,
    most: f64,
    paths: Vec<AttrValue>,
    rules: AttrValue,
}

impl Chart {
    pub(super) fn new(plot: Plot, axis: Axis, events: &[&Occurrence]) -> Chart {
        let values = plot.lines.iter().flat_map(|line| line.values.values());
        let most = values.copied().fold(0.0, f64::max);
        let paths = plot.lines.iter().map(|line| path(line, axis, most).into()).collect();
        let rules: String = events.iter().map(|event| axis.rule(event.at_ms)).collect();
        Chart { plot, most, paths, rules: rules.into() }
    }

    /// The legend has the values of the step that begins at `chosen`.
    pub(super) fn draw(&self, axis: Axis, chosen: u64) -> Html {
        let Plot { title, format, lines } = &self.plot;
        let legend = lines.iter().enumerate().map(|(place, line)| {
            let value = line.values.get(&chosen).map_or_else(|| "–".into(), |it| format(*it));
            let sample = canvas(stroke(place, "M0 50h100".into()));
            html! { <li>{ sample }{ format!("{} ", line.name) }<b>{ value }</b></li> }
        });
        let paths = html! {
            <>
                <path class="plot-events" d={&self.rules} />
                <path class="plot-cursor" d={axis.rule(chosen + axis.step / 2)} />
                { for self.paths.iter().enumerate().map(|(place, it)| stroke(place, it.clone())) }
            </>
        };
        html! {
            <div class="plot" data-testid="chart">
                <h2>{ *title }<small>{ text::scale(&format(self.most)) }</small></h2>
                <ul>{ for legend }</ul>
                { canvas(paths) }
            </div>
        }
    }
}

/// A step without a value is a gap, and a single value is a dot.
fn path(line: &Series, axis: Axis, most: f64) -> String {
    let mut path = String::new();
    let mut next_step = None;
    for (&time, value) in &line.values {
        let x = axis.percent(time + axis.step / 2);
        // A margin of 3 keeps the stroke inside the picture.
        let y = 97.0 - if most > 0.0 { value / most * 94.0 } else { 0.0 };
        _ = match next_step == Some(time) {
            true => write!(path, "L{x:.2} {y:.1}"),
            false => write!(path, "M{x:.2} {y:.1}h0.1"),
        };
        next_step = Some(time + axis.step);
    }
    path
}

fn canvas(paths: Html) -> Html {
    html! {
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">{ paths }</svg>
    }
}

fn stroke(place: usize, path: AttrValue) -> Html {
    let stroke = format!("var(--series-{})", place % COLOURS);
    html! { <path d={path} {stroke} stroke-dasharray={DASHES[place % DASHES.len()]} /> }
}

pub(super) fn time_axis(axis: Axis, events: &[&Occurrence]) -> Html {
    let left = |time| format!("left:{:.2}%", axis.percent(time));
    let length = axis.until - axis.from;
    let mut gaps = GAPS.into_iter().map(|minutes| minutes * 60_000);
    let gap = gaps.find(|gap| gap * GAPS_MAX >= length).unwrap_or(length);
    let labels = (axis.from.next_multiple_of(gap)..=axis.until).step_by(gap as usize).map(|time| {
        html! { <time style={left(time)}>{ browser::local_minute(time) }</time> }
    });
    let signs = events.iter().map(|Occurrence { kind, text, at_ms, .. }| {
        let class = sign_class(kind);
        html! { <span {class} title={text.clone()} style={left(*at_ms)}>{ sign(kind) }</span> }
    });
    html! { <div class="plot-axis" aria-hidden="true">{ for labels }{ for signs }</div> }
}
