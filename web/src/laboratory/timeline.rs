//! The timeline, which shows elections, faults and commands, and selects earlier moments.

use coracle_lab::protocol::MILLISECOND;
use yew::prelude::*;

use super::icon::{Icon, icon};
use crate::dom;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::state::Msg;
use crate::state::feed::Topic;
use crate::words::timeline as text;

/// The interval in which the timeline advances, in milliseconds.
const STEP_MS: u64 = 200;
/// The events with marks, from the lowest mark to the highest one.
const MARKED: [Topic; 3] = [Topic::Client, Topic::Fault, Topic::Election];

#[component]
pub(crate) fn Timeline() -> Html {
    let visitor = use_visitor();
    let (begin, end, at) = use_slice((), |state, ()| {
        let end = state.present().time / MILLISECOND;
        let at = state.is_looking_back().then_some(state.lab.time / MILLISECOND);
        let begin = state.past.begin() / MILLISECOND;
        (begin - begin % STEP_MS, end.next_multiple_of(STEP_MS), at)
    });
    let oninput = {
        let visitor = visitor.clone();
        Callback::from(move |event: InputEvent| {
            let chosen = dom::number(&event).map(|millis| millis as u64);
            match chosen.filter(|millis| *millis < end) {
                Some(millis) => visitor.look_back(millis * MILLISECOND),
                None => visitor.dispatch(Msg::LookBack(None)),
            }
        })
    };
    let step_back = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.step_in_record(true))
    };
    let value = at.unwrap_or(end);
    html! {
        <div class="timeline" data-testid="timeline" role="group" aria-label={text::TITLE}>
            <button data-testid="step-back" onclick={step_back} title={text::BACK_HINT}
                aria-label={text::BACK}>{ icon(Icon::StepBack) }</button>
            <div class="timeline-track">
                <Marks {begin} {end} />
                <input type="range" data-testid="timeline-range" aria-label={text::TITLE}
                    aria-valuetext={text::seconds(value)} min={begin.to_string()}
                    max={end.to_string()} step={STEP_MS.to_string()} value={value.to_string()}
                    {oninput} />
            </div>
            if at.is_some() { { ways_on(&visitor) } }
        </div>
    }
}

/// Buttons for an earlier moment.
fn ways_on(visitor: &Visitor) -> Html {
    let now = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.dispatch(Msg::LookBack(None)))
    };
    let go_on = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.continue_from_here())
    };
    html! {
        <div class="timeline-past" role="status">
            <span>{ text::PAST }</span>
            <button class="primary" data-testid="to-now" onclick={now}>{ text::NOW }</button>
            <button data-testid="continue-here" title={text::CONTINUE_HINT} onclick={go_on}>
                { text::CONTINUE }
            </button>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct MarksProps {
    begin: u64,
    end: u64,
}

/// One mark for each event. The marks contain their times, so that only the visible section changes
/// while time advances.
#[component]
fn Marks(props: &MarksProps) -> Html {
    let MarksProps { begin, end } = *props;
    let strokes = use_slice((), |state, ()| {
        MARKED.map(|topic| {
            let times = state.feed.times(topic);
            times.map(|at| format!("M{} 0v1", at / MILLISECOND)).collect::<String>()
        })
    });
    html! {
        <svg class="timeline-marks" aria-hidden="true" preserveAspectRatio="none"
            viewBox={format!("{begin} 0 {} 1", (end - begin).max(1))}>
            { for MARKED.iter().zip(strokes).map(|(topic, d)| html! {
                <path class={format!("mark-{}", topic.id())} {d} />
            }) }
        </svg>
    }
}
