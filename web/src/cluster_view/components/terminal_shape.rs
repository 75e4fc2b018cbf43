//! The terminal as a client in the picture: its latest call, the node that it has asked, and the
//! answer.

use coracle_lab::looks::activity::Call;
use coracle_lab::protocol::CLIENT;
use coracle_lessons::play::recording::LatestCall;
use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use crate::cluster_view::layout::geometry::Point;
use crate::control::use_slice;
use crate::pictures::scene::prepared_at;
use crate::state::State;
use crate::state::classroom::View;
use crate::words::pictures::clipped;
use crate::words::raft as text;

/// The width of a character of the labels.
const LETTER: f64 = 7.25;

/// The latest call at the visible moment.
fn latest(state: &State, (): &()) -> Option<LatestCall> {
    if let Some(held) = &state.held {
        return held.call.clone();
    }
    let until = if state.is_looking_back() { state.lab.time } else { u64::MAX };
    let period = prepared_at(state)..=until;
    let run_of = |call: &Call| state.runs.get(call.origin.command?);
    let mut calls =
        state.contents.activity.calls.iter().filter(|it| period.contains(&it.origin.at));
    let mut call = calls.rfind(|call| run_of(call).is_some())?.clone();
    let is_later = call.reply.take_if(|reply| reply.at > until).is_some();
    let is_running = is_later || run_of(&call)?.is_running();
    Some(LatestCall { call, is_running })
}

/// Both ends of the line from the terminal to the node that it has asked last.
pub(super) fn call_line(state: &State, (): &()) -> Option<(Point, Point)> {
    state.geometry.stand(CLIENT)?;
    state.geometry.lane(CLIENT, latest(state, &())?.call.origin.node)
}

#[component]
pub(crate) fn TerminalShape() -> Html {
    let (ring, call) = use_slice((), |state, ()| (state.geometry.clone(), latest(state, &())));
    let is_shown = use_slice((), |state, ()| {
        let may_write = state.controls().terminal
            || state.classroom.is_directed()
            || state.classroom.view == View::Tour;
        state.shows(Symbol::You) && may_write
    });
    // The line shows which node has answered, and only a lesson asks how long that took.
    let has_source = use_slice((), |state, ()| state.controls().terminal);
    let (top, line_height) = if has_source { (-60, 16) } else { (-53, 20) };
    // A story introduces the reader in its first stop, and later draws them only with a call.
    let needs_call = use_slice((), |state, ()| {
        let is_later = state.classroom.lesson().is_some_and(|open| open.step > 0);
        state.classroom.is_story() && is_later
    });
    let is_shown = is_shown && (call.is_some() || !needs_call);
    let Some(stand) = ring.stand(CLIENT).filter(|_| is_shown) else { return html! {} };
    let letters = (stand.area.width / LETTER) as usize;
    let line = call.as_ref().and_then(|it| ring.lane(CLIENT, it.call.origin.node));
    let line = line.map(|(from, to)| arrow(from, to.ahead(to.heading(from), 4.0)));
    let is_error = call.as_ref().is_some_and(|LatestCall { call, is_running }| {
        call.reply.as_ref().map_or(!is_running, |reply| reply.is_error)
    });
    let lines = call.map(|it| text::call(&it.call, it.is_running)).unwrap_or_default();
    let [request, answer, source] = lines.map(|line| clipped(&line, letters));
    html! {
        <>
            if let Some(d) = line { <path class="call-line" {d} /> }
            <g class="client" data-testid="you" data-terminal=""
                transform={format!("translate({} {})", stand.at.x, stand.at.y)}>
                if stand.has_details {
                    <rect x="-28" y="-17" width="56" height="34" rx="9" />
                } else {
                    <rect x="-21" y="-12" width="42" height="24" rx="7" />
                }
                <text class="client-name">{ text::YOU }{ " " }</text>
                if stand.has_details {
                    <text class="call" y={top.to_string()}>{ request }{ " " }</text>
                    <text class={classes!("call", "is-answer", is_error.then_some("is-error"))}
                        y={(top + line_height).to_string()}>
                        { answer }{ " " }
                    </text>
                    if has_source { <text y="-29">{ source }</text> }
                }
            </g>
        </>
    }
}

/// The path of a line with a tip.
fn arrow(from: Point, to: Point) -> String {
    let [left, right] = [-0.6, 0.6].map(|turn| to.ahead(to.heading(from) + turn, 7.0));
    let point = |point: Point| format!("{} {}", point.x, point.y);
    format!("M{}L{}M{}L{}L{}", point(from), point(to), point(left), point(to), point(right))
}
