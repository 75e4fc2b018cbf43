//! The view "Charts": the members' last day on one time axis, with its events.

use std::rc::Rc;

use coracle_api::console::{GetTimeline, TimelineEvent};
use coracle_web::dom;
use coracle_web::icon::{Icon, icon};
use yew::prelude::*;

use super::axis::{Axis, left};
use super::events::{self, EventList};
use super::plot::{Chart, Size};
use super::series::{self, Measure};
use super::{Archive, DAY, MINUTE, answers, frame, markers, missing, periods, seconds};
use crate::place::{Place, Tab, View};
use crate::poll::{Answer, use_follow};
use crate::words::activity::{NOW, clock};
use crate::words::charts as text;
use crate::{browser, parts};

const PERIODS: [u64; 5] = [180, 900, 3_600, 21_600, DAY];
const USUAL_SECONDS: u64 = 900;
const PAUSE_MS: u32 = 5_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) place: Place,
    pub(crate) quota: Option<u64>,
    pub(crate) archive: Archive,
}

#[component]
pub(crate) fn Charts(props: &Props) -> Html {
    let place = &props.place;
    let request = GetTimeline { seconds: seconds(place, USUAL_SECONDS), until_ms: place.until_ms };
    let polled = use_follow(request, PAUSE_MS);
    let content = polled.value.as_deref().map(|answer| match Drawing::new(answer, props) {
        Some(drawing) => html! { <Board drawing={Rc::new(drawing)} /> },
        None => parts::section("charts", text::CHARTS, missing(&answer.response)),
    });
    frame(&polled, content)
}

/// The parts of the view that do not change when the pointer moves.
struct Drawing {
    place: Place,
    now_ms: u64,
    axis: Axis,
    rows: Vec<Row>,
    events: Rc<Vec<TimelineEvent>>,
    is_restricted: bool,
    missing: Html,
    markers: Html,
    /// Where the label of a limit avoids the markers' lines, in percent.
    clearing: f64,
}

struct Row {
    measure: Measure,
    chart: Chart,
}

impl Drawing {
    /// `None` if no member has sent figures.
    fn new(Answer { request, response }: &Answer<GetTimeline>, props: &Props) -> Option<Drawing> {
        let Props { place, quota, archive } = props;
        let response = &archive.complete(request, response);
        let now_ms = response.now_ms;
        let step = answers(response).map(|it| it.step_ms).max().filter(|step| *step > 0)?;
        let length = request.seconds * 1_000;
        let until = request.until_ms.unwrap_or(now_ms).min(now_ms).max(length);
        let axis = Axis { from: until - length, until, step };
        let events = events::merged(response);
        let marked = events::of_chosen_kind(&events, place);
        let row = |measure| {
            let plot = series::plot(measure, &response.members, *quota);
            Row { measure, chart: Chart::new(plot, axis, Size::Large) }
        };
        Some(Drawing {
            place: place.clone(),
            now_ms,
            axis,
            rows: series::measures(place.tab).map(row).into(),
            is_restricted: response.is_restricted,
            missing: missing(response),
            markers: markers::draw(axis, &marked),
            clearing: markers::clearing(axis, &marked),
            events: Rc::new(events),
        })
    }
}

#[derive(Properties)]
struct BoardProps {
    drawing: Rc<Drawing>,
}

impl PartialEq for BoardProps {
    fn eq(&self, other: &BoardProps) -> bool {
        Rc::ptr_eq(&self.drawing, &other.drawing)
    }
}

/// Shows the values at the time under the pointer, or else at the time that the user has chosen.
#[component]
fn Board(BoardProps { drawing }: &BoardProps) -> Html {
    let pointed = use_state_eq(|| None::<u64>);
    let pinned = use_state_eq(|| None::<u64>);
    let area = use_node_ref();
    let onchoose = use_callback((pointed.setter(), pinned.setter()), |time, (pointed, pinned)| {
        pointed.set(None);
        pinned.set(Some(time));
    });
    let axis = drawing.axis;
    let wanted = [*pointed, *pinned].into_iter().flatten().find(|time| axis.contains(*time));
    let chosen = axis.step_of(wanted.unwrap_or(axis.until)).min(axis.last_step());
    let time_at = {
        let area = area.clone();
        move |event: MouseEvent| axis.step_at(browser::part_of_width(&area, &event))
    };
    let onclick = onchoose.reform(time_at.clone());
    let point = Callback::from(move |time| pointed.set(time));
    let onpointermove = point.reform(move |event: PointerEvent| Some(time_at(event.into())));
    let onpointerleave = point.reform(|_| None);
    let oninput = onchoose.reform(move |event: InputEvent| {
        dom::input_number(&event).unwrap_or(0.0) as u64 * axis.step
    });
    let in_steps = |time: u64| (time / axis.step).to_string();
    let clock = clock(chosen);
    let letters = drawing.rows.iter().map(|row| row.chart.longest_label()).max().unwrap_or(0);
    let style = format!("--letters:{letters};--clearing:{:.1}%", drawing.clearing);
    let at_chosen = left(axis.middle(chosen));
    html! {
        <div class="charts">
            { tools(drawing) }
            { drawing.missing.clone() }
            <section class="box board" aria-label={text::CHARTS} data-testid="charts">
                <div class="board-rows" {style}>
                    <p class="label">{ text::EVENTS }</p>
                    <>{ for drawing.rows.iter().map(|it| row(it, chosen, &clock)) }</>
                    <div class="board-area" ref={area} {onclick} {onpointermove} {onpointerleave}>
                        <i class="board-cursor" style={at_chosen.clone()} />
                        { drawing.markers.clone() }
                    </div>
                    <div class="board-times">
                        <input type="range" aria-label={text::SLIDER} aria-valuetext={clock.clone()}
                            {oninput} max={in_steps(axis.last_step())} min={in_steps(axis.from)}
                            value={in_steps(chosen)} />
                        <div aria-hidden="true">{ axis.labels(chosen) }</div>
                        <b data-testid="chosen" style={at_chosen}>{ &clock }</b>
                    </div>
                </div>
                { footer(drawing, chosen) }
            </section>
            <EventList events={&drawing.events} place={drawing.place.clone()}
                is_restricted={drawing.is_restricted} {onchoose} />
        </div>
    }
}

fn row(Row { measure, chart }: &Row, chosen: u64, clock: &str) -> Html {
    let heading = text::measure(*measure);
    html! {
        <div class="board-row" data-testid="chart">
            <div class="plot-legend" data-testid="legend">
                <h2>{ heading.title }</h2>
                <small>{ text::at(&heading.detail, clock) }</small>
                { chart.legend(chosen) }
            </div>
            { chart.draw(Some(chosen)) }
        </div>
    }
}

impl Drawing {
    fn seconds(&self) -> u64 {
        (self.axis.until - self.axis.from) / 1_000
    }

    /// The same charts for another period.
    fn period(&self, end_ms: u64, seconds: u64) -> Place {
        let until_ms = (end_ms < self.now_ms).then_some(end_ms);
        Place { until_ms, seconds: Some(seconds), ..self.place.clone() }
    }
}

fn tools(drawing: &Drawing) -> Html {
    let Drawing { place, now_ms, axis, .. } = drawing;
    let half = (axis.until - axis.from) / 2;
    let tab =
        |tab| parts::choice(&Place { tab, ..place.clone() }, text::tab(tab), tab == place.tab);
    let step = |class: &'static str, label: &'static str, end_ms: Option<u64>| {
        let class = classes!("button", "square", class);
        let target = end_ms.map(|end_ms| drawing.period(end_ms, drawing.seconds()));
        html! {
            <a {class} role="link" aria-label={label} title={label}
                aria-disabled={target.is_none().then_some("true")}
                href={target.as_ref().map(Place::fragment)}>{ icon(Icon::Right) }</a>
        }
    };
    let earlier = (axis.from + DAY * 1_000 > *now_ms).then_some(axis.until - half);
    let later = (axis.until < *now_ms).then_some(axis.until + half);
    html! {
        <div class="actions">
            <nav class="pills" aria-label={text::TABS}>{ for Tab::ALL.map(tab) }</nav>
            <div class="actions">
                { step("is-earlier", text::EARLIER, earlier) }
                { periods(place, &PERIODS, drawing.seconds()) }
                { step("is-later", text::LATER, later) }
            </div>
        </div>
    }
}

fn footer(drawing: &Drawing, chosen: u64) -> Html {
    let Drawing { now_ms, axis, .. } = *drawing;
    let clients = Place {
        seconds: Some((axis.step / 1_000).max(MINUTE)),
        until_ms: Some(chosen + axis.step),
        ..Place::new(View::Clients, b"")
    };
    let time = Some(((chosen + axis.step).min(now_ms) / 1_000) as i64);
    let changes = Place { time, ..Place::new(View::History, b"") };
    html! {
        <footer>
            <span>{ text::HINT }</span>
            { parts::onward(&clients, text::CLIENTS_THEN) }
            { parts::onward(&changes, text::CHANGES_THEN) }
            if let Some(closer) = PERIODS.into_iter().rfind(|period| *period < drawing.seconds()) {
                { parts::onward(&drawing.period(chosen + closer * 500, closer), text::ZOOM_IN) }
            }
            if axis.until < now_ms {
                { parts::onward(&drawing.period(now_ms, drawing.seconds()), NOW) }
            }
        </footer>
    }
}
