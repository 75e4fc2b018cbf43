//! The view "Charts": the members' last day on one time axis, with its events.

use std::rc::Rc;

use coracle_api::console::{GetTimeline, Occurrence};
use coracle_web::dom;
use yew::prelude::*;

use super::events::{self, EventList};
use super::plot::{Axis, Chart, time_axis};
use super::{DAY, MINUTE, answers, frame, missing, periods, seconds, series};
use crate::place::{Place, View};
use crate::poll::{Answer, use_follow};
use crate::words::activity as text;
use crate::{browser, parts};

const PERIODS: [u64; 5] = [180, 900, 3_600, 21_600, DAY];
const USUAL_SECONDS: u64 = 900;
const PAUSE_MS: u32 = 5_000;
/// The most events that get a line through the charts.
const RULED_MAX: usize = 60;
/// Members add to the current step once a second, so a step of this age has figures.
const SETTLED_MS: u64 = 2_000;

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) place: Place,
}

#[component]
pub(crate) fn Charts(Props { place }: &Props) -> Html {
    let request = GetTimeline { seconds: seconds(place, USUAL_SECONDS), until_ms: place.until_ms };
    let polled = use_follow(request, PAUSE_MS);
    let content = polled.value.as_deref().map(|answer| match Drawing::new(answer, place) {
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
    charts: Vec<Chart>,
    events: Rc<Vec<Occurrence>>,
    missing: Html,
    time_axis: Html,
}

impl Drawing {
    /// `None` if no member has sent figures.
    fn new(Answer { request, response }: &Answer<GetTimeline>, place: &Place) -> Option<Drawing> {
        let now_ms = response.now_ms;
        let step = answers(response).map(|it| it.step_ms).max().filter(|step| *step > 0)?;
        let length = request.seconds * 1_000;
        let until = request.until_ms.unwrap_or(now_ms).min(now_ms).max(length);
        let axis = Axis { from: until - length, until, step };
        let events = events::merged(response);
        let shown = events::of_chosen_kind(&events, place);
        let ruled = if shown.len() > RULED_MAX { &[][..] } else { &shown };
        let plots = series::plots(&response.members).into_iter();
        Some(Drawing {
            place: place.clone(),
            now_ms,
            axis,
            charts: plots.map(|plot| Chart::new(plot, axis, ruled)).collect(),
            missing: missing(response),
            time_axis: time_axis(axis, &shown),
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
    let chosen = axis.step_of(wanted.unwrap_or(axis.until - SETTLED_MS));
    let time_at = {
        let area = area.clone();
        move |event: MouseEvent| axis.step_at(browser::part_of_width(&area, &event))
    };
    let onclick = onchoose.reform(time_at.clone());
    let point = Callback::from(move |time| pointed.set(time));
    let onpointermove = point.reform(move |event: PointerEvent| Some(time_at(event.into())));
    let onpointerleave = point.reform(|_| None);
    let oninput = onchoose
        .reform(move |event: InputEvent| dom::number(&event).unwrap_or(0.0) as u64 * axis.step);
    let in_steps = |time: u64| (time / axis.step).to_string();
    let clock = text::clock(chosen);
    html! {
        <div class="activity has-plots">
            <section class="box" aria-label={text::CHARTS} data-testid="charts">
                { tools(drawing, chosen) }
                { drawing.missing.clone() }
                <div class="plot-head">
                    <p data-testid="chosen">{ text::VALUES_AT }<b>{ &clock }</b></p>
                    <input type="range" aria-label={text::SLIDER} aria-valuetext={clock} {oninput}
                        max={in_steps(axis.until)} min={in_steps(axis.from)}
                        value={in_steps(chosen)} />
                    { drawing.time_axis.clone() }
                </div>
                <div ref={area} {onclick} {onpointermove} {onpointerleave}>
                    { for drawing.charts.iter().map(|chart| chart.draw(axis, chosen)) }
                </div>
            </section>
            <EventList events={&drawing.events} place={drawing.place.clone()} {onchoose} />
        </div>
    }
}

fn tools(drawing: &Drawing, chosen: u64) -> Html {
    let Axis { from, until, step } = drawing.axis;
    let now = drawing.now_ms;
    let length = until - from;
    let seconds = length / 1_000;
    let to = |label: &str, end: u64, seconds: u64| {
        let until_ms = (end < now).then_some(end);
        parts::link(&Place { until_ms, seconds: Some(seconds), ..drawing.place.clone() }, label)
    };
    let clients = Place {
        seconds: Some((step / 1_000).max(MINUTE)),
        until_ms: Some(chosen + step),
        ..Place::new(View::Clients, b"")
    };
    let time = Some(((chosen + step).min(now) / 1_000) as i64);
    html! {
        <div class="actions">
            { periods(&drawing.place, &PERIODS, seconds) }
            <a href={clients.fragment()} data-testid="clients-then">{ text::CLIENTS_THEN }</a>
            { parts::link(&Place { time, ..Place::new(View::History, b"") }, text::CHANGES_THEN) }
            if let Some(closer) = PERIODS.into_iter().rfind(|period| *period < seconds) {
                { to(text::ZOOM_IN, chosen + closer * 1_000 / 2, closer) }
            }
            if from + DAY * 1_000 > now { { to(text::EARLIER, until - length / 2, seconds) } }
            if until < now {
                { to(text::LATER, until + length / 2, seconds) }
                { to(text::NOW, now, seconds) }
            }
        </div>
    }
}
