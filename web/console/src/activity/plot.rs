//! Draws one chart.
//!
//! Its lines are paths in a square of 100 by 100 that is stretched. Its texts and dots are HTML at
//! percentages of that square, so a chart fits any room without being measured.

use std::fmt::Write;

use yew::prelude::*;

use super::axis::Axis;
use super::scale::Scale;
use super::series::{Absence, Plot, Series};
use crate::words::charts as text;

/// The number of the classes `series-0` and so on, each with a colour and its dashes.
const STYLES: usize = 7;
/// The percentage of a chart's height that the name of a line needs.
const NAME_PERCENT: f64 = 11.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Size {
    /// Below a figure of the first screen. It has no room for the names of lines.
    Small,
    Large,
}

pub(crate) struct Chart {
    plot: Plot,
    axis: Axis,
    scale: Scale,
    /// All that does not depend on the chosen time.
    picture: Html,
}

impl Chart {
    pub(crate) fn new(mut plot: Plot, axis: Axis, size: Size) -> Chart {
        for line in &mut plot.lines {
            line.values.retain(|time, _| axis.contains(*time) && *time <= axis.last_step());
        }
        let most = plot.lines.iter().map(Series::most).fold(0.0, f64::max);
        let limit = plot.limit.as_ref().map(|limit| limit.value);
        let scale = match size {
            Size::Small => Scale::new(plot.unit, most, limit, 2),
            Size::Large => Scale::even(plot.unit, most, limit, 4),
        };
        let mut chart = Chart { plot, axis, scale, picture: Html::default() };
        chart.picture = match chart.plot.lines.iter().all(|line| line.values.is_empty()) {
            true => html! { <p class="plot-empty">{ text::no_values(&chart.plot.lines) }</p> },
            false => html! { <div aria-hidden="true">{ chart.paths() }{ chart.texts(size) }</div> },
        };
        chart
    }

    /// The lines have dots at the step that begins at `chosen`.
    pub(crate) fn draw(&self, chosen: Option<u64>) -> Html {
        let dot = |(place, line): (usize, &Series)| {
            let time = chosen?;
            let y = self.scale.percent(*line.values.get(&time)?);
            let style = format!("left:{:.2}%;top:{y:.1}%", self.axis.middle(time));
            Some(html! { <i class={classes!("plot-dot", series_class(place))} {style} /> })
        };
        html! {
            <div class="plot">
                { self.picture.clone() }
                <>{ for self.plot.lines.iter().enumerate().filter_map(dot) }</>
                if !self.plot.without.is_empty() {
                    <p class="plot-partial">{ text::without(&self.plot.without) }</p>
                }
            </div>
        }
    }

    /// The number of characters in the longest name at the end of a line.
    pub(super) fn longest_label(&self) -> usize {
        self.plot.lines.iter().map(|line| line.label.chars().count()).max().unwrap_or(0)
    }

    /// Has the values of the step that begins at `chosen`.
    pub(super) fn legend(&self, chosen: u64) -> Html {
        let item = |(place, line): (usize, &Series)| {
            let value = line.values.get(&chosen).copied();
            let limit = self.plot.limit.as_ref();
            let is_over = value.zip(limit).is_some_and(|(value, limit)| value >= limit.value);
            html! {
                <li>
                    { canvas(html! { <path class={line_class(place)} d="M0 50h100" /> }) }
                    <span>{ &line.name }{ " " }</span>
                    if let Some(value) = value {
                        <b class={classes!(is_over.then_some("is-bad"))}>
                            { self.plot.unit.format(value) }
                        </b>
                    } else {
                        <small>{ text::absence(line.absence) }</small>
                    }
                </li>
            }
        };
        html! { <ul>{ for self.plot.lines.iter().enumerate().map(item) }</ul> }
    }

    fn paths(&self) -> Html {
        let level = |value: f64| format!("M0 {:.1}h100", self.scale.percent(value));
        let limit = self.plot.limit.as_ref().map(|it| it.value).filter(|it| *it <= self.scale.top);
        let ticks = self.scale.ticks.iter().copied().filter(|tick| Some(*tick) != limit);
        let line = |(place, line): (usize, &Series)| {
            html! { <path class={line_class(place)} d={self.path(line, false)} /> }
        };
        canvas(html! {
            <>
                <path class="plot-grid" d={ticks.map(level).collect::<String>()} />
                <path class="plot-zero" d={level(0.0)} />
                if let Some(limit) = limit { <path class="plot-limit" d={level(limit)} /> }
                if let [only] = &self.plot.lines[..] {
                    <path class="plot-area" d={self.path(only, true)} />
                }
                <>{ for self.plot.lines.iter().enumerate().map(line) }</>
            </>
        })
    }

    /// A step without a value is a gap, and a single value is a dot.
    fn path(&self, line: &Series, is_area: bool) -> String {
        let mut path = String::new();
        for (&time, &value) in &line.values {
            let x = self.axis.middle(time);
            let y = self.scale.percent(value);
            let has_value =
                |time: Option<u64>| time.is_some_and(|it| line.values.contains_key(&it));
            _ = match has_value(time.checked_sub(self.axis.step)) {
                true => write!(path, "L{x:.2} {y:.1}"),
                false if is_area => write!(path, "M{x:.2} 100V{y:.1}"),
                false => write!(path, "M{x:.2} {y:.1}h0.1"),
            };
            if is_area && !has_value(time.checked_add(self.axis.step)) {
                path += "V100Z";
            }
        }
        path
    }

    fn texts(&self, size: Size) -> Html {
        let at = |class: &'static str, percent: f64, text: &str| {
            html! { <span {class} style={format!("top:{percent:.1}%")}>{ text }</span> }
        };
        let tick = |&tick: &f64| {
            at("plot-tick", self.scale.percent(tick), &self.plot.unit.label(tick, self.scale.top))
        };
        let limit = self.plot.limit.as_ref().filter(|limit| limit.value <= self.scale.top);
        let end = |(place, line): (usize, &Series)| {
            let (time, value) = line.values.last_key_value()?;
            let is_cut_short = line.absence == Some(Absence::NoAnswer);
            let left = if is_cut_short { self.axis.middle(*time) } else { 100.0 };
            Some(End { place, left, percent: self.scale.percent(*value) })
        };
        let name = |End { place, left, percent }: &End| {
            let line = &self.plot.lines[*place];
            html! {
                <span class={classes!("plot-name", series_class(*place))} title={line.name.clone()}
                    style={format!("left:{left:.1}%;top:{percent:.1}%")}>{ &line.label }</span>
            }
        };
        // The names of lines that are always zero would push the others away from their lines.
        let lines = self.plot.lines.iter().enumerate();
        let named = lines.filter(|(_, line)| size == Size::Large && line.most() > 0.0);
        let mut ends: Vec<_> = named.filter_map(end).collect();
        ends.sort_by(|one, other| one.percent.total_cmp(&other.percent));
        separate(&mut ends);
        html! {
            <>
                <>{ for self.scale.ticks.iter().map(tick) }</>
                if let Some(limit) = limit {
                    { at("plot-limit-name", self.scale.percent(limit.value), &limit.label) }
                }
                <>{ for ends.iter().map(name) }</>
            </>
        }
    }
}

/// Where the name of a line stands, in percent from the left and from the upper edge.
#[derive(Default)]
struct End {
    /// The index of the line.
    place: usize,
    left: f64,
    percent: f64,
}

/// Moves the sorted names apart, within the chart's height.
fn separate(ends: &mut [End]) {
    let gap = NAME_PERCENT.min(100.0 / ends.len() as f64);
    let mut highest = 0.0;
    for end in ends.iter_mut() {
        end.percent = end.percent.max(highest);
        highest = end.percent + gap;
    }
    let mut lowest = 100.0;
    for end in ends.iter_mut().rev() {
        end.percent = end.percent.min(lowest);
        lowest = end.percent - gap;
    }
}

fn canvas(paths: Html) -> Html {
    html! {
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">{ paths }</svg>
    }
}

fn series_class(place: usize) -> String {
    format!("series-{}", place % STYLES)
}

fn line_class(place: usize) -> Classes {
    classes!("plot-line", series_class(place))
}

#[cfg(test)]
mod tests {
    use super::super::scale::Unit;
    use super::*;

    #[test]
    fn a_step_without_a_value_is_a_gap_and_not_zero() {
        let values = [(0, 4.0), (10_000, 2.0), (30_000, 4.0)].into();
        let lines = vec![Series { values, ..Series::default() }];
        let plot = Plot { unit: Unit::Count, lines, limit: None, without: Vec::new() };
        let chart = Chart::new(plot, Axis { from: 0, until: 50_000, step: 10_000 }, Size::Small);
        let path = |is_area| chart.path(&chart.plot.lines[0], is_area);
        assert_eq!(path(false), "M10.00 0.0h0.1L30.00 50.0M70.00 0.0h0.1");
        assert_eq!(path(true), "M10.00 100V0.0L30.00 50.0V100ZM70.00 100V0.0V100Z");
    }

    #[test]
    fn the_names_of_lines_that_end_together_are_apart() {
        let mut ends = [5.0, 99.0, 100.0].map(|percent| End { percent, ..End::default() });
        separate(&mut ends);
        assert_eq!(ends.map(|end| end.percent), [5.0, 100.0 - NAME_PERCENT, 100.0]);
    }
}
