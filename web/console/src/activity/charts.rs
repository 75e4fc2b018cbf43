//! The "Charts" view: the members' activity history and events on a shared time axis.

use std::rc::Rc;

use coracle_api::console::{GetTimeline, TimelineEvent};
use coracle_web::dom;
use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use super::axis::{Axis, left_style};
use super::events::{self, EventList};
use super::plot::{Chart, Size};
use super::series;
use super::{
    DAY_SECS, MINUTE_SECS, TimelineCache, markers, missing_members, period_links, responses,
    selected_period_secs, with_poll_status,
};
use crate::chart_data::Metric;
use crate::location::{Location, Tab, View};
use crate::poll::{Exchange, use_sticky_poll};
use crate::strings::activity::{NOW, format_time};
use crate::strings::charts as text;
use crate::{browser, widgets};

const PERIOD_OPTIONS_SECS: [u64; 5] = [180, 900, 3_600, 21_600, DAY_SECS];
pub(crate) const DEFAULT_PERIOD_SECS: u64 = 900;
const POLL_INTERVAL_MS: u32 = 5_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) location: Location,
    pub(crate) quota: Option<u64>,
    pub(crate) cache: TimelineCache,
}

#[component]
pub(crate) fn Charts(props: &Props) -> Html {
    let location = &props.location;
    let request = GetTimeline {
        seconds: selected_period_secs(location, DEFAULT_PERIOD_SECS),
        until_ms: location.until_ms,
    };
    let polled = use_sticky_poll(request, POLL_INTERVAL_MS);
    let content = polled.value.as_deref().map(|exchange| match ChartData::new(exchange, props) {
        Some(data) => html! { <Dashboard data={Rc::new(data)} /> },
        None => widgets::section("charts", text::CHARTS, missing_members(&exchange.response)),
    });
    with_poll_status(&polled, content)
}

/// The parts of the view that do not change when the pointer moves.
struct ChartData {
    location: Location,
    now_ms: u64,
    axis: Axis,
    rows: Vec<Row>,
    events: Rc<Vec<TimelineEvent>>,
    is_restricted: bool,
    missing_members: Html,
    markers: Html,
    /// The horizontal position of threshold labels, in percent, chosen to avoid the event markers'
    /// lines.
    limit_label_x: f64,
}

struct Row {
    metric: Metric,
    chart: Chart,
}

impl ChartData {
    /// Returns `None` if no member has sent a timeline.
    fn new(
        Exchange { request, response }: &Exchange<GetTimeline>,
        props: &Props,
    ) -> Option<ChartData> {
        let Props { location, quota, cache } = props;
        let response = &cache.merge(request, response);
        let now_ms = response.now_ms;
        let step = responses(response).map(|it| it.step_ms).max().filter(|step| *step > 0)?;
        let length = request.seconds * 1_000;
        let until = request.until_ms.unwrap_or(now_ms).min(now_ms).max(length);
        let axis = Axis { from: until - length, until, step };
        let events = events::merge_events(response);
        let filtered = events::filter_by_kind(&events, location);
        let row = |metric| {
            let plot = series::plot(metric, &response.members, *quota);
            Row { metric, chart: Chart::new(plot, axis, Size::Large) }
        };
        Some(ChartData {
            location: location.clone(),
            now_ms,
            axis,
            rows: series::tab_metrics(location.tab).map(row).into(),
            is_restricted: response.is_restricted,
            missing_members: missing_members(response),
            markers: markers::render(axis, &filtered),
            limit_label_x: markers::widest_gap_center(axis, &filtered),
            events: Rc::new(events),
        })
    }
}

#[derive(Properties)]
struct DashboardProps {
    data: Rc<ChartData>,
}

impl PartialEq for DashboardProps {
    fn eq(&self, other: &DashboardProps) -> bool {
        Rc::ptr_eq(&self.data, &other.data)
    }
}

/// The charts, with the values at the time under the pointer, or else at the selected time.
#[component]
fn Dashboard(DashboardProps { data }: &DashboardProps) -> Html {
    let hovered = use_state_eq(|| None::<u64>);
    let pinned = use_state_eq(|| None::<u64>);
    let area = use_node_ref();
    let onselect = use_callback((hovered.setter(), pinned.setter()), |time, (hovered, pinned)| {
        hovered.set(None);
        pinned.set(Some(time));
    });
    let axis = data.axis;
    let requested = [*hovered, *pinned].into_iter().flatten().find(|time| axis.contains(*time));
    let selected = axis.step_start(requested.unwrap_or(axis.until)).min(axis.last_step());
    let time_at = {
        let area = area.clone();
        move |event: MouseEvent| axis.step_at(browser::pointer_fraction(&area, &event))
    };
    let onclick = onselect.reform(time_at.clone());
    let hover = Callback::from(move |time| hovered.set(time));
    let onpointermove = hover.reform(move |event: PointerEvent| Some(time_at(event.into())));
    let onpointerleave = hover.reform(|_| None);
    let oninput = onselect.reform(move |event: InputEvent| {
        dom::input_number(&event).unwrap_or(0.0) as u64 * axis.step
    });
    let in_steps = |time: u64| (time / axis.step).to_string();
    let time_label = format_time(selected);
    let label_chars = data.rows.iter().map(|row| row.chart.longest_label_len()).max().unwrap_or(0);
    let style = format!("--letters:{label_chars};--clearing:{:.1}%", data.limit_label_x);
    let cursor_style = left_style(axis.center_percent(selected));
    html! {
        <div class="charts">
            { toolbar(data) }
            { data.missing_members.clone() }
            <section class="box board" aria-label={text::CHARTS} data-testid="charts">
                <div class="board-rows" {style}>
                    <p class="label">{ text::EVENTS }</p>
                    <>{ for data.rows.iter().map(|it| row(it, selected, &time_label)) }</>
                    <div class="board-area" ref={area} {onclick} {onpointermove} {onpointerleave}>
                        <i class="board-cursor" style={cursor_style.clone()} />
                        { data.markers.clone() }
                    </div>
                    <div class="board-times">
                        <input type="range" aria-label={text::SLIDER}
                            aria-valuetext={time_label.clone()} {oninput}
                            max={in_steps(axis.last_step())} min={in_steps(axis.from)}
                            value={in_steps(selected)} />
                        <div aria-hidden="true">{ axis.labels(selected) }</div>
                        <b data-testid="chosen" style={cursor_style}>{ &time_label }</b>
                    </div>
                </div>
                { footer(data, selected) }
            </section>
            <EventList events={&data.events} location={data.location.clone()}
                is_restricted={data.is_restricted} {onselect} />
        </div>
    }
}

fn row(Row { metric, chart }: &Row, selected: u64, time_label: &str) -> Html {
    let heading = text::metric_heading(*metric);
    html! {
        <div class="board-row" data-testid="chart">
            <div class="plot-legend" data-testid="legend">
                <h2>{ heading.title }</h2>
                <small>{ text::detail_at_time(&heading.detail, time_label) }</small>
                { chart.legend(selected) }
            </div>
            { chart.render(Some(selected)) }
        </div>
    }
}

impl ChartData {
    fn period_secs(&self) -> u64 {
        (self.axis.until - self.axis.from) / 1_000
    }

    /// The location of the same charts for a different period.
    fn location_for_period(&self, end_ms: u64, seconds: u64) -> Location {
        let until_ms = (end_ms < self.now_ms).then_some(end_ms);
        Location { until_ms, seconds: Some(seconds), ..self.location.clone() }
    }
}

fn toolbar(data: &ChartData) -> Html {
    let ChartData { location, now_ms, axis, .. } = data;
    let half = (axis.until - axis.from) / 2;
    let tab = |tab| {
        widgets::tab_link(
            &Location { tab, ..location.clone() },
            text::tab_title(tab),
            tab == location.tab,
        )
    };
    let step = |class: &'static str, label: &'static str, end_ms: Option<u64>| {
        let class = classes!("button", "square", class);
        let target = end_ms.map(|end_ms| data.location_for_period(end_ms, data.period_secs()));
        html! {
            <a {class} role="link" aria-label={label} title={label}
                aria-disabled={target.is_none().then_some("true")}
                href={target.as_ref().map(Location::fragment)}>{ icon(Icon::Right) }</a>
        }
    };
    let earlier = (axis.from + DAY_SECS * 1_000 > *now_ms).then_some(axis.until - half);
    let later = (axis.until < *now_ms).then_some(axis.until + half);
    html! {
        <div class="actions">
            <nav class="pills" aria-label={text::TABS}>{ for Tab::ALL.map(tab) }</nav>
            <div class="actions">
                { step("is-earlier", text::EARLIER, earlier) }
                { period_links(location, &PERIOD_OPTIONS_SECS, data.period_secs()) }
                { step("is-later", text::LATER, later) }
            </div>
        </div>
    }
}

fn footer(data: &ChartData, selected: u64) -> Html {
    let ChartData { now_ms, axis, .. } = *data;
    let clients = Location {
        seconds: Some((axis.step / 1_000).max(MINUTE_SECS)),
        until_ms: Some(selected + axis.step),
        ..Location::new(View::Clients, b"")
    };
    let time = Some(((selected + axis.step).min(now_ms) / 1_000) as i64);
    let changes = Location { time, ..Location::new(View::History, b"") };
    html! {
        <footer>
            <span>{ text::HOVER_HINT }</span>
            { widgets::arrow_link(&clients, text::CLIENTS_AT_TIME) }
            { widgets::arrow_link(&changes, text::CHANGES_AT_TIME) }
            if let Some(zoom) =
                PERIOD_OPTIONS_SECS.into_iter().rfind(|period| *period < data.period_secs())
            {
                { widgets::arrow_link(&data.location_for_period(selected + zoom * 500, zoom),
                    text::ZOOM_IN) }
            }
            if axis.until < now_ms {
                { widgets::arrow_link(&data.location_for_period(now_ms, data.period_secs()), NOW) }
            }
        </footer>
    }
}
