//! The cards of the overview's four statistics, each with a chart of its recent history.

use std::collections::BTreeMap;

use coracle_api::console::{MemberResponses, Timeline};
use coracle_ctl::findings::observation::Observation;
use yew::prelude::*;

use super::stats::{self, Stat};
use crate::activity::axis::Axis;
use crate::activity::plot::{Chart, Size};
use crate::activity::responses;
use crate::activity::scale::Unit;
use crate::activity::series::{self, Limit, Plot};
use crate::browser::format_hour_minute;
use crate::chart_data::{Metric, Series};
use crate::location::{Location, Tab, View};
use crate::strings::overview as text;
use crate::strings::warnings::newest_backup;
use crate::widgets;

/// The period that the charts cover. It is shorter if the cluster has less history.
pub(super) const CHART_PERIOD_SECS: u64 = 3_600;
const PERIOD_MIN_MS: u64 = 120_000;
/// The step and the maximum period of the backup lag chart.
const LAG_STEP_MS: u64 = 3_000;
const LAG_WINDOW_MS: u64 = 900_000;

/// The history of the backup lag since the page was opened. Members do not record it.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct BackupLagHistory {
    opened_ms: u64,
    /// The maximum lag in each step, keyed by the start of the step.
    values: BTreeMap<u64, f64>,
}

impl BackupLagHistory {
    pub(crate) fn record(&mut self, observation: &Observation) {
        let Some(backup) = newest_backup(observation) else { return };
        let step = observation.cluster.now_ms / LAG_STEP_MS * LAG_STEP_MS;
        self.values.retain(|time, _| step.abs_diff(*time) < LAG_WINDOW_MS);
        if self.opened_ms == 0 {
            self.opened_ms = step;
        }
        let largest = self.values.entry(step).or_default();
        *largest = largest.max(backup.lag_ms as f64);
    }

    fn chart(&self, observation: &Observation) -> Html {
        let first = self.values.first_key_value().map(|(time, _)| *time);
        let Some((backup, from)) = newest_backup(observation).zip(first) else {
            return empty_chart(html! { <>{ text::BACKUP_HINT }<code>{ "--backup-to" }</code></> });
        };
        let until = observation.cluster.now_ms.max(from + 2 * LAG_STEP_MS);
        let plot = Plot {
            unit: Unit::Millis,
            lines: vec![Series { values: self.values.clone(), ..Series::default() }],
            limit: Some(Limit {
                value: backup.max_lag_ms as f64,
                label: text::MAX_LAG_LABEL.into(),
            }),
            missing_members: Vec::new(),
        };
        let start = format_hour_minute(from)
            + if from == self.opened_ms { text::PAGE_OPENED_SUFFIX } else { "" };
        let end = match until - from {
            length @ ..60_000 => text::seconds_later(length / 1_000),
            _ => format_hour_minute(until),
        };
        let axis = Axis { from: from + LAG_STEP_MS / 2, until, step: LAG_STEP_MS };
        chart(plot, axis, &[start, end])
    }
}

/// The charts of the members' activity history. They are updated less often than the statistics.
pub(super) struct HistoryCharts {
    requests: Html,
    latency: Html,
    size: Html,
}

impl HistoryCharts {
    /// Shows `message` in place of each chart.
    pub(super) fn placeholder(message: &str) -> HistoryCharts {
        let chart = empty_chart(message.into());
        HistoryCharts { requests: chart.clone(), latency: chart.clone(), size: chart }
    }

    pub(super) fn new(
        all: &MemberResponses<Timeline>,
        quota: Option<u64>,
        slowest: Option<&str>,
    ) -> HistoryCharts {
        let Some(step) = responses(all).map(|it| it.step_ms).max().filter(|step| *step > 0) else {
            return HistoryCharts::placeholder(text::NO_HISTORY);
        };
        let until = all.now_ms.max(CHART_PERIOD_SECS * 1_000);
        let first = all.members.iter().flat_map(series::samples).map(|it| it.at_ms).min();
        let from =
            first.unwrap_or(until).clamp(until - CHART_PERIOD_SECS * 1_000, until - PERIOD_MIN_MS);
        let times = [from, from.midpoint(until), until].map(format_hour_minute);
        let plot = |metric| series::plot(metric, &all.members, quota);
        let render = |plot| chart(plot, Axis { from, until, step }, &times);
        let mut time = plot(Metric::P99Latency);
        let legend = highlight_slowest(&mut time.lines, slowest);
        HistoryCharts {
            requests: render(plot(Metric::AllRequests)),
            latency: html! { <>{ legend }{ render(time) }</> },
            size: render(plot(Metric::LargestSize)),
        }
    }
}

/// Moves the series of the `slowest` member, or else the one with the highest peak, to the end,
/// where the style sheet highlights it. Returns the legend.
fn highlight_slowest(lines: &mut Vec<Series>, slowest: Option<&str>) -> Html {
    lines.retain(|line| !line.values.is_empty());
    lines.sort_by(|one, other| one.max_value().total_cmp(&other.max_value()));
    lines.sort_by_key(|line| Some(line.name.as_str()) == slowest);
    html! {
        if let Some((highlighted, others)) = lines.split_last() {
            <p class="figure-legend" aria-hidden="true">
                <b>{ &highlighted.name }</b>
                if !others.is_empty() { <span>{ text::OTHER_MEMBERS }</span> }
            </p>
        }
    }
}

fn chart(plot: Plot, axis: Axis, times: &[String]) -> Html {
    html! {
        <>
            { Chart::new(plot, axis, Size::Small).render(None) }
            <p class="figure-times" aria-hidden="true">
                { for times.iter().map(|time| html! { <span>{ time }</span> }) }
            </p>
        </>
    }
}

fn empty_chart(message: Html) -> Html {
    html! { <div class="figure-empty"><p>{ message }</p></div> }
}

pub(super) fn cards(
    observation: &Observation,
    charts: &HistoryCharts,
    backup_lag: &BackupLagHistory,
) -> Html {
    let link =
        |tab, title| widgets::link(&Location { tab, ..Location::new(View::Charts, b"") }, title);
    let requests = link(Tab::Requests, text::REQUESTS);
    let time = link(Tab::Overview, text::REQUEST_LATENCY);
    let lag_chart = backup_lag.chart(observation);
    html! {
        <div class="figure-cards">
            { card("requests", requests, stats::request_rate_stat(observation), &charts.requests) }
            { card("time", time, stats::request_latency_stat(observation), &charts.latency) }
            { card("size", link(Tab::Store, text::SIZE), stats::db_size_stat(observation),
                &charts.size) }
            { card("backup", text::BACKUP.into(), stats::backup_lag_stat(observation), &lag_chart) }
        </div>
    }
}

fn card(id: &str, title: Html, Stat { value, note, is_warning }: Stat, chart: &Html) -> Html {
    html! {
        <div class="box figure" data-testid={format!("figure-{id}")}>
            <h2>{ title }</h2>
            <p class="figure-value">
                if let Some(value) = value {
                    <b class={classes!(is_warning.then_some("is-bad"))}>{ value }</b>{ " " }
                    <small title={note.clone()}>{ note }</small>
                } else {
                    <span>{ note }</span>
                }
            </p>
            { chart.clone() }
        </div>
    }
}
