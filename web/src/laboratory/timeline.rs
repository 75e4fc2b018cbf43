//! The timeline: marks for elections, faults and writes, and a slider for rewinding.
//!
//! Its span grows in steps, so that the run fills at least half of it and the marks seldom move.
//! The slider covers only the elapsed part, so the pointer and the marks use the same scale.

use std::rc::Rc;

use coracle_lab::protocol::{MILLISECOND, Nanos};
use yew::prelude::*;

use crate::cluster_view::components::node::term_class;
use crate::control::{use_controller, use_slice};
use crate::dom::{self, layout};
use crate::state::PlaybackMsg;
use crate::state::playback::marks::{self, MarkKind, PlacedMark, TimelineMark};
use crate::strings::timeline as text;

pub(super) const TIMELINE_SLIDER_ID: &str = "timeline-range";
const TRACK_ID: &str = "timeline-track";
/// The number of intervals between the tick labels below the track.
const TICK_INTERVALS: u64 = 3;
/// The possible lengths of a tick interval, in milliseconds. Beyond the last one, the length
/// doubles.
const INTERVALS_MS: [u64; 9] = [100, 200, 300, 500, 1_000, 2_000, 3_000, 5_000, 10_000];

/// The shortest span that contains a run of this length, in milliseconds.
fn span_for(end: u64) -> u64 {
    let spans = INTERVALS_MS.map(|interval| interval * TICK_INTERVALS);
    let longest = spans[spans.len() - 1];
    let doubled = end.div_ceil(longest).next_power_of_two() * longest;
    spans.into_iter().find(|span| *span >= end).unwrap_or(doubled)
}

/// The slider's granularity for a run of this length, in milliseconds.
fn step_for(end: u64) -> u64 {
    if end <= 1_500 { 10 } else { 100 }
}

#[component]
pub(super) fn Timeline() -> Html {
    let control = use_controller();
    let (end, at) = use_slice((), |state, ()| {
        let now = state.current_lab().time / MILLISECOND;
        let end = now.next_multiple_of(step_for(now));
        let at =
            state.playback.seek_time.or(state.playback.is_rewound().then_some(state.view.lab.time));
        (end, at.map_or(end, |at| at / MILLISECOND))
    });
    // Freeze the span during a drag: a late frame must not change the scale under the pointer.
    let frozen_span = use_state_eq(|| None::<u64>);
    let span = frozen_span.unwrap_or(span_for(end));
    let onpointerdown = {
        let frozen_span = frozen_span.setter();
        control.on(move |it| {
            frozen_span.set(Some(span));
            it.playback.pause();
        })
    };
    let release = frozen_span.setter().to_callback().reform(|_: PointerEvent| None);
    let oninput = {
        let control = control.clone();
        Callback::from(move |event: InputEvent| {
            match dom::input_number(&event)
                .map(|millis| millis as u64)
                .filter(|millis| *millis < end)
            {
                Some(millis) => control.playback.seek(millis * MILLISECOND),
                None => control.dispatch(PlaybackMsg::Rewind(None)),
            }
        })
    };
    let tick = |part: u64| html! { <span>{ text::tick(span * part / TICK_INTERVALS) }</span> };
    html! {
        <div id={TRACK_ID} class="timeline" data-testid="timeline"
            style={format!("--span:{span};--end:{end};--at:{at}")}>
            // The space-time diagram sets the range of this band.
            <div id="timeline-window" />
            <div class="timeline-rail" />
            <Marks span={span * MILLISECOND} />
            <div class="timeline-scale" aria-hidden="true">
                { for (0..=TICK_INTERVALS).map(tick) }
            </div>
            <input type="range" id={TIMELINE_SLIDER_ID} data-testid={TIMELINE_SLIDER_ID}
                aria-label={text::TITLE}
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
    let all: Rc<Vec<TimelineMark>> = use_slice((), |state, ()| state.playback.marks.all.clone());
    let width = use_state_eq(|| 0.0);
    use_effect_with((), {
        let setter = width.setter();
        move |()| {
            let watch =
                dom::SizeObserver::new(TRACK_ID, move |width, _| setter.set(width / layout::rem()));
            move || drop(watch)
        }
    });
    let draw = |PlacedMark { mark, label_offset }: PlacedMark| {
        let (kind, colour) = match mark.kind {
            MarkKind::Write => ("write", None),
            MarkKind::Repair => ("repair", None),
            MarkKind::Fault => ("fault", None),
            MarkKind::Election { term } => ("election", Some(term_class(term, true))),
        };
        html! {
            <span class={classes!("timeline-mark", colour)} data-testid="mark" data-kind={kind}
                style={format!("left:{:.2}%", mark.at as f64 / props.span as f64 * 100.0)}>
                if let Some(shift) = label_offset {
                    <span style={format!("left:{shift:.2}rem")}>{ &mark.label }</span>
                }
            </span>
        }
    };
    let placed = marks::lay_out(&all, props.span, *width);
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
