//! The cards of the four figures, each with the chart of its recent past.

use std::collections::BTreeMap;

use coracle_api::console::{MemberResponses, Timeline};
use coracle_ctl::findings::observation::Observation;
use yew::prelude::*;

use super::figures::{self, Figure};
use crate::activity::answers;
use crate::activity::axis::Axis;
use crate::activity::plot::{Chart, Size};
use crate::activity::scale::Unit;
use crate::activity::series::{self, Limit, Measure, Plot, Series};
use crate::browser::local_minute;
use crate::parts;
use crate::place::{Place, Tab, View};
use crate::words::overview as text;
use crate::words::warnings::newest_backup;

/// The period of the charts. It is shorter for a cluster that has recorded less.
pub(super) const SECONDS: u64 = 3_600;
const SHORTEST_MS: u64 = 120_000;
/// The step and the longest period of the backup's chart.
const LAG_STEP_MS: u64 = 3_000;
const LAGS_MS: u64 = 900_000;
/// A line joins two reports of the lag that are at most this far apart.
const JOINED_MS: u64 = 30_000;

/// The backup's lag since the page was opened. Members do not record it.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Lags {
    opened_ms: u64,
    /// The largest one in each step, by its beginning.
    values: BTreeMap<u64, f64>,
}

impl Lags {
    pub(crate) fn note(&mut self, seen: &Observation) {
        let Some(backup) = newest_backup(seen) else { return };
        let step = seen.cluster.now_ms / LAG_STEP_MS * LAG_STEP_MS;
        self.values.retain(|time, _| step.abs_diff(*time) < LAGS_MS);
        if self.opened_ms == 0 {
            self.opened_ms = step;
        }
        self.add(step, backup.lag_ms as f64);
    }

    /// A busy page misses steps, which would break the line into dots.
    fn add(&mut self, step: u64, lag: f64) {
        if let Some((&last, &before)) = self.values.last_key_value()
            && (last..=last + JOINED_MS).contains(&step)
        {
            for time in (last + LAG_STEP_MS..step).step_by(LAG_STEP_MS as usize) {
                let part = (time - last) as f64 / (step - last) as f64;
                self.values.insert(time, before + (lag - before) * part);
            }
        }
        let largest = self.values.entry(step).or_default();
        *largest = largest.max(lag);
    }

    fn chart(&self, seen: &Observation) -> Html {
        let first = self.values.first_key_value().map(|(time, _)| *time);
        let Some((backup, from)) = newest_backup(seen).zip(first) else {
            return empty(html! { <>{ text::BACKUP_HINT }<code>{ "--backup-to" }</code></> });
        };
        let until = seen.cluster.now_ms.max(from + 2 * LAG_STEP_MS);
        let plot = Plot {
            unit: Unit::Millis,
            lines: vec![Series { values: self.values.clone(), ..Series::default() }],
            limit: Some(Limit { value: backup.max_lag_ms as f64, label: text::ALLOWED.into() }),
            without: Vec::new(),
        };
        let start =
            local_minute(from) + if from == self.opened_ms { text::PAGE_OPENED } else { "" };
        let end = match until - from {
            length @ ..60_000 => text::later(length / 1_000),
            _ => local_minute(until),
        };
        let axis = Axis { from: from + LAG_STEP_MS / 2, until, step: LAG_STEP_MS };
        chart(plot, axis, &[start, end])
    }
}

/// The charts from the members' records. They change less often than the figures.
pub(super) struct Past {
    requests: Html,
    time: Html,
    size: Html,
}

impl Past {
    /// `instead` is shown in place of each chart.
    pub(super) fn absent(instead: &str) -> Past {
        let chart = empty(instead.into());
        Past { requests: chart.clone(), time: chart.clone(), size: chart }
    }

    pub(super) fn new(
        all: &MemberResponses<Timeline>,
        quota: Option<u64>,
        slowest: Option<&str>,
    ) -> Past {
        let Some(step) = answers(all).map(|it| it.step_ms).max().filter(|step| *step > 0) else {
            return Past::absent(text::NO_HISTORY);
        };
        let until = all.now_ms.max(SECONDS * 1_000);
        let first = all.members.iter().flat_map(series::samples).map(|it| it.at_ms).min();
        let from = first.unwrap_or(until).clamp(until - SECONDS * 1_000, until - SHORTEST_MS);
        let times = [from, from.midpoint(until), until].map(local_minute);
        let plot = |measure| series::plot(measure, &all.members, quota);
        let draw = |plot| chart(plot, Axis { from, until, step }, &times);
        let mut time = plot(Measure::P99);
        let legend = single_out(&mut time.lines, slowest);
        Past {
            requests: draw(plot(Measure::AllRequests)),
            time: html! { <>{ legend }{ draw(time) }</> },
            size: draw(plot(Measure::LargestSize)),
        }
    }
}

/// Moves the line of the `slowest` member, or else the highest one, to the end, where the style
/// sheet draws it strongly. Returns the legend.
fn single_out(lines: &mut Vec<Series>, slowest: Option<&str>) -> Html {
    lines.retain(|line| !line.values.is_empty());
    lines.sort_by(|one, other| one.most().total_cmp(&other.most()));
    lines.sort_by_key(|line| Some(line.name.as_str()) == slowest);
    html! {
        if let Some((strong, others)) = lines.split_last() {
            <p class="figure-legend" aria-hidden="true">
                <b>{ &strong.name }</b>
                if !others.is_empty() { <span>{ text::OTHERS }</span> }
            </p>
        }
    }
}

fn chart(plot: Plot, axis: Axis, times: &[String]) -> Html {
    html! {
        <>
            { Chart::new(plot, axis, Size::Small).draw(None) }
            <p class="figure-times" aria-hidden="true">
                { for times.iter().map(|time| html! { <span>{ time }</span> }) }
            </p>
        </>
    }
}

fn empty(sentence: Html) -> Html {
    html! { <div class="figure-empty"><p>{ sentence }</p></div> }
}

pub(super) fn cards(seen: &Observation, past: &Past, lags: &Lags) -> Html {
    let link = |tab, title| parts::link(&Place { tab, ..Place::new(View::Charts, b"") }, title);
    let requests = link(Tab::Requests, text::REQUESTS);
    let time = link(Tab::Overview, text::REQUEST_TIME);
    html! {
        <div class="figure-cards">
            { card("requests", requests, figures::requests(seen), &past.requests) }
            { card("time", time, figures::request_time(seen), &past.time) }
            { card("size", link(Tab::Store, text::SIZE), figures::size(seen), &past.size) }
            { card("backup", text::BACKUP.into(), figures::backup(seen), &lags.chart(seen)) }
        </div>
    }
}

fn card(id: &str, title: Html, Figure { value, note, is_bad }: Figure, chart: &Html) -> Html {
    html! {
        <div class="box figure" data-testid={format!("figure-{id}")}>
            <h2>{ title }</h2>
            <p class="figure-value">
                if let Some(value) = value {
                    <b class={classes!(is_bad.then_some("is-bad"))}>{ value }</b>{ " " }
                    <small title={note.clone()}>{ note }</small>
                } else {
                    <span>{ note }</span>
                }
            </p>
            { chart.clone() }
        </div>
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_reports_of_the_lag_are_joined_and_a_long_pause_is_a_gap() {
        let mut lags = Lags::default();
        for (step, lag) in [(0, 2.0), (6_000, 4.0), (60_000, 1.0)] {
            lags.add(step, lag);
        }
        let wanted = [(0, 2.0), (3_000, 3.0), (6_000, 4.0), (60_000, 1.0)];
        assert_eq!(lags.values, BTreeMap::from(wanted));
    }
}
