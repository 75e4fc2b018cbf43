//! The experiment on election timeouts: a slider, and the elections that run for its position.

use coracle_lessons::discover::election::{SPLIT_VOTES_GOAL, SPREAD_MAX_MS, TRIALS};
use yew::prelude::*;

use super::trials::{Change, Trials};
use super::{ExperimentProps, lanes, plot};
use crate::dom;
use crate::dom::jobs::Jobs;
use crate::words::discover::timeouts as words;

const STEP_MS: u32 = 5;
const MARKS_APART_MS: usize = 25;
/// The first goal is reached once this many elections without randomness are on screen.
const GLIMPSE: usize = TRIALS / 10;

#[component]
pub(super) fn Timeouts(props: &ExperimentProps) -> Html {
    let trials = use_reducer(Trials::default);
    use_effect_with((trials.spread_ms, trials.is_complete()), {
        let (jobs, changes) = (trials.jobs(), trials.dispatcher());
        move |&(spread_ms, is_complete)| {
            let report = move |text| changes.dispatch(Change::Result { spread_ms, text });
            let running = (!is_complete).then(|| Jobs::start(jobs, report.clone()).map_err(report));
            move || drop(running)
        }
    });
    let reached = [
        trials.spread_ms == 0 && trials.current().len() >= GLIMPSE,
        trials.is_complete() && trials.with_split_votes() < SPLIT_VOTES_GOAL,
    ];
    use_effect_with((reached, props.on_goal.clone()), |(reached, on_goal)| {
        (0..reached.len()).filter(|goal| reached[*goal]).for_each(|goal| on_goal.emit(goal));
    });
    let changes = trials.dispatcher();
    let change = Callback::from(move |change| changes.dispatch(change));
    let count = trials.current().len();
    html! {
        <div class="wide-scene timeouts">
            <Knob spread_ms={trials.spread_ms} onchange={change.reform(Change::Spread)} />
            <section class="card experiment-card" data-testid="elections"
                data-count={count.to_string()}>
                <h3>{ words::heading(count, trials.spread_ms) }</h3>
                if let Some(reason) = &trials.problem {
                    <p role="alert">{ words::failed(reason) }</p>
                } else {
                    <p>{ words::HOW_TO_READ }</p>
                }
                <p class="hidden" role="status">
                    if trials.is_complete() { { words::summary(trials.with_split_votes()) } }
                </p>
                { plot::draw(&trials, &change.reform(Change::Pick)) }
            </section>
            <section class="card experiment-card" data-testid="election">
                if let Some(election) = trials.shown() {
                    { lanes::draw(election) }
                } else {
                    <p>{ words::STARTING }</p>
                }
            </section>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct KnobProps {
    spread_ms: u32,
    onchange: Callback<u32>,
}

/// The label follows the thumb, but elections start only when the learner lets go.
#[component]
fn Knob(props: &KnobProps) -> Html {
    let dragged = use_state_eq(|| None);
    let value = |event: &Event| dom::number(event).unwrap_or(0.0) as u32;
    let oninput = {
        let dragged = dragged.setter();
        move |event: InputEvent| dragged.set(Some(value(&event)))
    };
    let shown = dragged.unwrap_or(props.spread_ms);
    let onchange = props.onchange.reform(move |event: Event| {
        dragged.set(None);
        value(&event)
    });
    let at = |millis: u32| format!("--at:{:.4}", f64::from(millis) / f64::from(SPREAD_MAX_MS));
    let marks = (0..=SPREAD_MAX_MS).step_by(MARKS_APART_MS);
    let mark = |millis: u32| html! { <span style={at(millis)}>{ millis }</span> };
    html! {
        <section class="card experiment-card knob">
            <div><h3>{ words::RANDOMNESS }</h3><p>{ words::range(shown) }</p></div>
            <div class="knob-track" style={at(shown)}>
                <b aria-hidden="true">{ words::millis(shown) }</b>
                <input type="range" min="0" max={SPREAD_MAX_MS.to_string()}
                    step={STEP_MS.to_string()} value={shown.to_string()} {oninput} {onchange}
                    aria-label={words::RANDOMNESS} aria-valuetext={words::millis(shown)}
                    data-testid="spread" data-scrubs="" />
                <p aria-hidden="true">{ for marks.map(mark) }</p>
            </div>
        </section>
    }
}
