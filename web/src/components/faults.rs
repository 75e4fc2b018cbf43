//! Settings of the whole network: its behaviour, scenarios, more nodes, and healing.

use coracle_lab::protocol::{Action, MAX_NODES, Network, NetworkChange};
use yew::prelude::*;

use super::icon::{Icon, icon};
use super::slider::Slider;
use crate::hooks::{SCENARIO, Visitor, use_slice, use_visitor};
use crate::state::presets::Preset;
use crate::state::scenarios::Scenario;
use crate::words::labels::faults as text;
use crate::words::scenarios as explanations;

#[component]
pub(crate) fn Faults() -> Html {
    let visitor = use_visitor();
    let (count, playing, network) = use_slice((), |state, ()| {
        let playing = state.playing.as_ref().map(|playing| playing.preset);
        (state.ring().len(), playing, state.lab.network)
    });
    html! {
        <div class="inspect">
            { members(&visitor, count >= usize::from(MAX_NODES)) }
            { scenarios() }
            { presets(&visitor, playing) }
            { sliders(&visitor, network) }
        </div>
    }
}

fn members(visitor: &Visitor, is_full: bool) -> Html {
    let act = |action: Action| {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.act(action.clone()))
    };
    html! {
        <div class="actions">
            <button data-testid="heal" onclick={act(Action::Heal(true))}
                title={text::HEAL_HINT}>
                { icon(Icon::Heal) }{ text::HEAL }
            </button>
            <button data-testid="add-node" disabled={is_full} onclick={act(Action::AddNode(true))}
                title={text::ADD_NODE_HINT}>
                { icon(Icon::Plus) }{ text::ADD_NODE }
            </button>
            <button data-testid="add-learner" disabled={is_full}
                onclick={act(Action::AddLearner(true))} title={text::ADD_LEARNER_HINT}>
                { icon(Icon::Plus) }{ text::ADD_LEARNER }
            </button>
        </div>
    }
}

/// Links to the scenarios that play on clusters of their own.
fn scenarios() -> Html {
    let link = |scenario: &'static Scenario| {
        html! {
            <li>
                <a class="button" href={format!("{SCENARIO}{}", scenario.id)}
                    data-testid={format!("scenario-{}", scenario.id)}>
                    { icon(Icon::Play) }{ scenario.title }
                </a>
                <span class="faint">{ scenario.about }</span>
            </li>
        }
    };
    html! {
        <>
            <h2 class="section">{ explanations::HEADING }</h2>
            <p class="faint">{ explanations::ABOUT }</p>
            <ul class="presets">{ for explanations::ALL.into_iter().map(link) }</ul>
        </>
    }
}

fn presets(visitor: &Visitor, playing: Option<Preset>) -> Html {
    let button = |preset: Preset| {
        let (visitor, is_playing) = (visitor.clone(), playing == Some(preset));
        let next = (!is_playing).then_some(preset);
        let onclick = Callback::from(move |_| visitor.play(next));
        html! {
            <li>
                <button data-testid={format!("preset-{}", preset.id())} {onclick}
                    class={classes!(is_playing.then_some("is-chosen"))}
                    aria-pressed={is_playing.to_string()}>
                    { icon(if is_playing { Icon::Pause } else { Icon::Play }) }
                    { if is_playing { text::STOP } else { preset.words().0 } }
                </button>
                <span class="faint">{ preset.words().1 }</span>
            </li>
        }
    };
    html! {
        <>
            <h2 class="section">{ text::SCENARIOS }</h2>
            <ul class="presets">{ for Preset::ALL.into_iter().map(button) }</ul>
        </>
    }
}

fn sliders(visitor: &Visitor, network: Network) -> Html {
    let change = |make: fn(f64) -> NetworkChange| {
        let visitor = visitor.clone();
        Callback::from(move |value| visitor.act(Action::Network(make(value))))
    };
    let millis = |micros: u32| f64::from(micros) / 1000.0;
    let percent = |ppm: u32| f64::from(ppm) / 10_000.0;
    html! {
        <>
            <h2 class="section">{ text::ALL_LINKS }</h2>
            <Slider label={text::DELAY} unit="ms" id="network-delay" max={200.0}
                value={millis(network.delay_us)} onchange={change(|value| NetworkChange {
                    delay_ms: Some(value), ..NetworkChange::default() })} />
            <Slider label={text::JITTER} unit="ms" id="network-jitter" max={200.0}
                value={millis(network.jitter_us)} onchange={change(|value| NetworkChange {
                    jitter_ms: Some(value), ..NetworkChange::default() })} />
            <Slider label={text::LOSS} unit="%" id="network-loss" max={100.0}
                value={percent(network.loss_ppm)} onchange={change(|value| NetworkChange {
                    loss: Some(value / 100.0), ..NetworkChange::default() })} />
            <Slider label={text::DUPLICATE} unit="%" id="network-duplicate" max={100.0}
                value={percent(network.duplicate_ppm)} onchange={change(|value| NetworkChange {
                    duplicate: Some(value / 100.0), ..NetworkChange::default() })} />
        </>
    }
}
