//! The timeline: marks for elections, faults and writes, and a slider that selects earlier moments.
//!
//! Its span grows in steps, so that the run fills at least half of it and the marks seldom move.
//! The slider covers the part that has run, so a pixel is the same time for the pointer and for the
//! marks.

use std::rc::Rc;

use coracle_lab::protocol::{MILLISECOND, Nanos};
use yew::prelude::*;

use crate::cluster_view::components::node::term_class;
use crate::control::{use_controller, use_slice};
use crate::dom::{self, layout};
use crate::state::PlaybackMsg;
use crate::state::playback::marks::{self, Kind, Mark, Placed};
use crate::words::timeline as text;

pub(super) const RANGE: &str = "timeline-range";
const TRACK: &str = "timeline-track";
/// The number of intervals between the times below the track.
const INTERVALS: u64 = 3;
/// The lengths of such an interval, in milliseconds. After the last one, it doubles.
const INTERVALS_MS: [u64; 9] = [100, 200, 300, 500, 1_000, 2_000, 3_000, 5_000, 10_000];

/// The shortest span that contains a run of this length, in milliseconds.
fn span_for(end: u64) -> u64 {
    let spans = INTERVALS_MS.map(|interval| interval * INTERVALS);
    let longest = spans[spans.len() - 1];
    let doubled = end.div_ceil(longest).next_power_of_two() * longest;
    spans.into_iter().find(|span| *span >= end).unwrap_or(doubled)
}

/// The interval in which the timeline advances, in milliseconds.
fn step_for(end: u64) -> u64 {
    if end <= 1_500 { 10 } else { 100 }
}

#[component]
pub(super) fn Timeline() -> Html {
    let control = use_controller();
    let (end, at) = use_slice((), |state, ()| {
        let now = state.present().time / MILLISECOND;
        let end = now.next_multiple_of(step_for(now));
        let at = state
            .playback
            .sought
            .or(state.playback.is_looking_back().then_some(state.view.lab.time));
        (end, at.map_or(end, |at| at / MILLISECOND))
    });
    // The last frame before the pause must not change the scale under the pointer.
    let held = use_state_eq(|| None::<u64>);
    let span = held.unwrap_or(span_for(end));
    let onpointerdown = {
        let held = held.setter();
        control.on(move |it| {
            held.set(Some(span));
            it.playback.pause();
        })
    };
    let release = held.setter().to_callback().reform(|_: PointerEvent| None);
    let oninput = {
        let control = control.clone();
        Callback::from(move |event: InputEvent| {
            match dom::number(&event).map(|millis| millis as u64).filter(|millis| *millis < end) {
                Some(millis) => control.playback.seek(millis * MILLISECOND),
                None => control.dispatch(PlaybackMsg::LookBack(None)),
            }
        })
    };
    let tick = |part: u64| html! { <span>{ text::tick(span * part / INTERVALS) }</span> };
    html! {
        <div id={TRACK} class="timeline" data-testid="timeline"
            style={format!("--span:{span};--end:{end};--at:{at}")}>
            // The space-time diagram sets the range of this band.
            <div id="timeline-window" />
            <div class="timeline-rail" />
            <Marks span={span * MILLISECOND} />
            <div class="timeline-scale" aria-hidden="true">{ for (0..=INTERVALS).map(tick) }</div>
            <input type="range" id={RANGE} data-testid={RANGE} aria-label={text::TITLE}
                aria-valuetext={text::seconds(at)} min="0" max={end.to_string()}
                step={step_for(end).to_string()} value={at.to_string()} {oninput}
                {onpointerdown} onpointerup={release.clone()} onpointercancel={release} />
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct MarksProps {
    span: Nanos,
}

#[component]
fn Marks(props: &MarksProps) -> Html {
    let all: Rc<Vec<Mark>> = use_slice((), |state, ()| state.playback.marks.all.clone());
    let width = use_state_eq(|| 0.0);
    use_effect_with((), {
        let setter = width.setter();
        move |()| {
            let watch =
                dom::SizeWatch::new(TRACK, move |width, _| setter.set(width / layout::rem()));
            move || drop(watch)
        }
    });
    let draw = |Placed { mark, label }: Placed| {
        let (kind, colour) = match mark.kind {
            Kind::Write => ("write", None),
            Kind::Repair => ("repair", None),
            Kind::Fault => ("fault", None),
            Kind::Election { term } => ("election", Some(term_class(term, true))),
        };
        html! {
            <span class={classes!("timeline-mark", colour)} data-testid="mark" data-kind={kind}
                style={format!("left:{:.2}%", mark.at as f64 / props.span as f64 * 100.0)}>
                if let Some(shift) = label {
                    <span style={format!("left:{shift:.2}rem")}>{ &mark.label }</span>
                }
            </span>
        }
    };
    let placed = marks::place(&all, props.span, *width);
    // The most important mark is drawn last, on top.
    html! { <div aria-hidden="true">{ for placed.into_iter().rev().map(draw) }</div> }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_fills_at_least_half_of_the_span() {
        for end in (150..4_000_000).step_by(10) {
            assert!((end..=2 * end).contains(&span_for(end)), "{end} ms");
        }
        assert_eq!([0, 25_430].map(span_for), [300, 30_000]);
    }
}
