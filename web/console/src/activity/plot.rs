//! Renders one chart.
//!
//! Lines are SVG paths in a 100 by 100 view box that is stretched to fit. Labels and dots are HTML
//! elements positioned by percentage, so a chart fits any container without measuring it.

use std::fmt::Write;

use yew::prelude::*;

use super::axis::Axis;
use super::scale::Scale;
use super::series::Plot;
use crate::chart_data::{MissingReason, Series};
use crate::strings::charts as text;

/// The number of CSS classes `series-0`, `series-1` and so on. Each sets a colour and a dash style.
const SERIES_STYLES: usize = 7;
/// The height of a series label, as a percentage of the chart's height.
const LABEL_HEIGHT_PERCENT: f64 = 11.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Size {
    /// For a stat card in the overview. Too small for series labels.
    Small,
    Large,
}

pub(crate) struct Chart {
    plot: Plot,
    axis: Axis,
    scale: Scale,
    /// The markup that does not depend on the selected time.
    background: Html,
}

impl Chart {
    pub(crate) fn new(mut plot: Plot, axis: Axis, size: Size) -> Chart {
        for line in &mut plot.lines {
            line.values.retain(|time, _| axis.contains(*time) && *time <= axis.last_step());
        }
        let max_value = plot.lines.iter().map(Series::max_value).fold(0.0, f64::max);
        let limit = plot.limit.as_ref().map(|limit| limit.value);
        let scale = match size {
            Size::Small => Scale::new(plot.unit, max_value, limit, 2),
            Size::Large => Scale::uniform(plot.unit, max_value, limit, 4),
        };
        let mut chart = Chart { plot, axis, scale, background: Html::default() };
        chart.background = match chart.plot.lines.iter().all(|line| line.values.is_empty()) {
            true => html! { <p class="plot-empty">{ text::no_values(&chart.plot.lines) }</p> },
            false => {
                html! { <div aria-hidden="true">{ chart.paths() }{ chart.labels(size) }</div> }
            }
        };
        chart
    }

    /// Renders the chart, with a dot on each line at the step that starts at `selected`.
    pub(crate) fn render(&self, selected: Option<u64>) -> Html {
        let dot = |(index, line): (usize, &Series)| {
            let time = selected?;
            let y = self.scale.y_percent(*line.values.get(&time)?);
            let style = format!("left:{:.2}%;top:{y:.1}%", self.axis.center_percent(time));
            Some(html! { <i class={classes!("plot-dot", series_class(index))} {style} /> })
        };
        html! {
            <div class="plot">
                { self.background.clone() }
                <>{ for self.plot.lines.iter().enumerate().filter_map(dot) }</>
                if !self.plot.missing_members.is_empty() {
                    <p class="plot-partial">{ text::partial_note(&self.plot.missing_members) }</p>
                }
            </div>
        }
    }

    /// The number of characters in the longest series label.
    pub(super) fn longest_label_len(&self) -> usize {
        self.plot.lines.iter().map(|line| line.label.chars().count()).max().unwrap_or(0)
    }

    /// Renders the legend, with the values of the step that starts at `selected`.
    pub(super) fn legend(&self, selected: u64) -> Html {
        let item = |(index, line): (usize, &Series)| {
            let value = line.values.get(&selected).copied();
            let limit = self.plot.limit.as_ref();
            let is_over = value.zip(limit).is_some_and(|(value, limit)| value >= limit.value);
            html! {
                <li>
                    { svg_canvas(html! { <path class={line_class(index)} d="M0 50h100" /> }) }
                    <span>{ &line.name }{ " " }</span>
                    if let Some(value) = value {
                        <b class={classes!(is_over.then_some("is-bad"))}>
                            { self.plot.unit.format(value) }
                        </b>
                    } else {
                        <small>{ text::missing_reason(line.missing_reason) }</small>
                    }
                </li>
            }
        };
        html! { <ul>{ for self.plot.lines.iter().enumerate().map(item) }</ul> }
    }

    fn paths(&self) -> Html {
        let gridline = |value: f64| format!("M0 {:.1}h100", self.scale.y_percent(value));
        let limit = self.plot.limit.as_ref().map(|it| it.value).filter(|it| *it <= self.scale.top);
        let ticks = self.scale.ticks.iter().copied().filter(|tick| Some(*tick) != limit);
        let line = |(index, line): (usize, &Series)| {
            html! { <path class={line_class(index)} d={self.path(line, false)} /> }
        };
        svg_canvas(html! {
            <>
                <path class="plot-grid" d={ticks.map(gridline).collect::<String>()} />
                <path class="plot-zero" d={gridline(0.0)} />
                if let Some(limit) = limit { <path class="plot-limit" d={gridline(limit)} /> }
                if let [only] = &self.plot.lines[..] {
                    <path class="plot-area" d={self.path(only, true)} />
                }
                <>{ for self.plot.lines.iter().enumerate().map(line) }</>
            </>
        })
    }

    /// Builds the SVG path of a series. A step without a value is a gap, and an isolated value is a
    /// dot.
    fn path(&self, line: &Series, is_area: bool) -> String {
        let mut path = String::new();
        for (&time, &value) in &line.values {
            let x = self.axis.center_percent(time);
            let y = self.scale.y_percent(value);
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

    fn labels(&self, size: Size) -> Html {
        let positioned = |class: &'static str, percent: f64, text: &str| {
            html! { <span {class} style={format!("top:{percent:.1}%")}>{ text }</span> }
        };
        let tick = |&tick: &f64| {
            positioned(
                "plot-tick",
                self.scale.y_percent(tick),
                &self.plot.unit.label(tick, self.scale.top),
            )
        };
        let limit = self.plot.limit.as_ref().filter(|limit| limit.value <= self.scale.top);
        let end = |(index, line): (usize, &Series)| {
            let (time, value) = line.values.last_key_value()?;
            let ends_early = line.missing_reason == Some(MissingReason::NoResponse);
            let left = if ends_early { self.axis.center_percent(*time) } else { 100.0 };
            Some(LabelPosition {
                index,
                left_percent: left,
                top_percent: self.scale.y_percent(*value),
            })
        };
        let name =
            |LabelPosition { index, left_percent: left, top_percent: percent }: &LabelPosition| {
                let line = &self.plot.lines[*index];
                html! {
                    <span class={classes!("plot-name", series_class(*index))}
                        title={line.name.clone()}
                        style={format!("left:{left:.1}%;top:{percent:.1}%")}>{ &line.label }</span>
                }
            };
        // Series that are always zero get no label, as it would push other labels off their lines.
        let lines = self.plot.lines.iter().enumerate();
        let named = lines.filter(|(_, line)| size == Size::Large && line.max_value() > 0.0);
        let mut positions: Vec<_> = named.filter_map(end).collect();
        positions.sort_by(|one, other| one.top_percent.total_cmp(&other.top_percent));
        spread_labels(&mut positions);
        html! {
            <>
                <>{ for self.scale.ticks.iter().map(tick) }</>
                if let Some(limit) = limit {
                    { positioned("plot-limit-name", self.scale.y_percent(limit.value),
                        &limit.label) }
                }
                <>{ for positions.iter().map(name) }</>
            </>
        }
    }
}

/// The position of a series label, in percent from the left and top edges.
#[derive(Default)]
struct LabelPosition {
    /// The index of the series.
    index: usize,
    left_percent: f64,
    top_percent: f64,
}

/// Spreads out labels, sorted from top to bottom, so that they fit the chart without overlapping.
fn spread_labels(positions: &mut [LabelPosition]) {
    let gap = LABEL_HEIGHT_PERCENT.min(100.0 / positions.len() as f64);
    let mut highest = 0.0;
    for end in positions.iter_mut() {
        end.top_percent = end.top_percent.max(highest);
        highest = end.top_percent + gap;
    }
    let mut lowest = 100.0;
    for end in positions.iter_mut().rev() {
        end.top_percent = end.top_percent.min(lowest);
        lowest = end.top_percent - gap;
    }
}

fn svg_canvas(paths: Html) -> Html {
    html! {
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">{ paths }</svg>
    }
}

fn series_class(index: usize) -> String {
    format!("series-{}", index % SERIES_STYLES)
}

fn line_class(index: usize) -> Classes {
    classes!("plot-line", series_class(index))
}

#[cfg(test)]
mod tests {
    use super::super::scale::Unit;
    use super::*;

    #[test]
    fn a_step_without_a_value_is_a_gap_and_not_zero() {
        let values = [(0, 4.0), (10_000, 2.0), (30_000, 4.0)].into();
        let lines = vec![Series { values, ..Series::default() }];
        let plot = Plot { unit: Unit::Count, lines, limit: None, missing_members: Vec::new() };
        let chart = Chart::new(plot, Axis { from: 0, until: 50_000, step: 10_000 }, Size::Small);
        let path = |is_area| chart.path(&chart.plot.lines[0], is_area);
        assert_eq!(path(false), "M10.00 0.0h0.1L30.00 50.0M70.00 0.0h0.1");
        assert_eq!(path(true), "M10.00 100V0.0L30.00 50.0V100ZM70.00 100V0.0V100Z");
    }

    #[test]
    fn labels_of_lines_that_end_close_together_do_not_overlap() {
        let mut positions = [5.0, 99.0, 100.0]
            .map(|top_percent| LabelPosition { top_percent, ..LabelPosition::default() });
        spread_labels(&mut positions);
        assert_eq!(
            positions.map(|end| end.top_percent),
            [5.0, 100.0 - LABEL_HEIGHT_PERCENT, 100.0]
        );
    }
}
