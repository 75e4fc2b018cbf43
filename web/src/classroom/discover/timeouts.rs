//! The experiment on election timeouts: a slider for their spread, and the elections that run with
//! that spread.

use coracle_lessons::discover::election::{SPLIT_VOTES_GOAL, SPREAD_MAX_MS, TRIALS};
use yew::prelude::*;

use super::trials::{Trials, TrialsMsg};
use super::{ExperimentProps, lanes, plot};
use crate::dom;
use crate::dom::jobs::WorkerJobs;
use crate::strings::discover::timeouts as strings;

const SLIDER_STEP_MS: u32 = 5;
const TICK_INTERVAL_MS: usize = 25;
/// The first goal is reached once this many elections with non-randomised timeouts are on screen.
const FIRST_GOAL_TRIALS: usize = TRIALS / 10;

#[component]
pub(super) fn Timeouts(props: &ExperimentProps) -> Html {
    let trials = use_reducer(Trials::default);
    use_effect_with((trials.spread_ms, trials.is_complete()), {
        let (jobs, changes) = (trials.jobs(), trials.dispatcher());
        move |&(spread_ms, is_complete)| {
            let report = move |text| changes.dispatch(TrialsMsg::Result { spread_ms, text });
            let running =
                (!is_complete).then(|| WorkerJobs::start(jobs, report.clone()).map_err(report));
            move || drop(running)
        }
    });
    let reached = [
        trials.spread_ms == 0 && trials.current().len() >= FIRST_GOAL_TRIALS,
        trials.is_complete() && trials.count_with_split_votes() < SPLIT_VOTES_GOAL,
    ];
    use_effect_with((reached, props.on_goal.clone()), |(reached, on_goal)| {
        (0..reached.len()).filter(|goal| reached[*goal]).for_each(|goal| on_goal.emit(goal));
    });
    let changes = trials.dispatcher();
    let change = Callback::from(move |change| changes.dispatch(change));
    let count = trials.current().len();
    html! {
        <div class="wide-scene timeouts">
            <SpreadSlider spread_ms={trials.spread_ms}
                onchange={change.reform(TrialsMsg::Spread)} />
            <section class="card experiment-card" data-testid="elections"
                data-count={count.to_string()}>
                <h3>{ strings::heading(count, trials.spread_ms) }</h3>
                if let Some(reason) = &trials.error {
                    <p role="alert">{ strings::election_failed(reason) }</p>
                } else {
                    <p>{ strings::HOW_TO_READ }</p>
                }
                <p class="hidden" role="status">
                    if trials.is_complete() {
                        { strings::summary(trials.count_with_split_votes()) }
                    }
                </p>
                { plot::draw(&trials, &change.reform(TrialsMsg::Pick)) }
            </section>
            <section class="card experiment-card" data-testid="election">
                if let Some(election) = trials.selected_election() {
                    { lanes::draw(election) }
                } else {
                    <p>{ strings::STARTING }</p>
                }
            </section>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct SpreadSliderProps {
    spread_ms: u32,
    onchange: Callback<u32>,
}

/// The slider for the spread. Its label follows the thumb, but elections start only when it is
/// released.
#[component]
fn SpreadSlider(props: &SpreadSliderProps) -> Html {
    let dragged = use_state_eq(|| None);
    let value = |event: &Event| dom::input_number(event).unwrap_or(0.0) as u32;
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
    let marks = (0..=SPREAD_MAX_MS).step_by(TICK_INTERVAL_MS);
    let mark = |millis: u32| html! { <span style={at(millis)}>{ millis }</span> };
    html! {
        <section class="card experiment-card knob">
            <div><h3>{ strings::RANDOMNESS }</h3><p>{ strings::timeout_range(shown) }</p></div>
            <div class="knob-track" style={at(shown)}>
                <b aria-hidden="true">{ strings::millis(shown) }</b>
                <input type="range" min="0" max={SPREAD_MAX_MS.to_string()}
                    step={SLIDER_STEP_MS.to_string()} value={shown.to_string()} {oninput} {onchange}
                    aria-label={strings::RANDOMNESS} aria-valuetext={strings::millis(shown)}
                    data-testid="spread" data-scrubs="" />
                <p aria-hidden="true">{ for marks.map(mark) }</p>
            </div>
        </section>
    }
}
