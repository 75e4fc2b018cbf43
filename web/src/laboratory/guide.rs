//! The scenario that plays: the text of its stop, and the ways to the other stops.

use std::rc::Rc;

use yew::prelude::*;

use crate::components::explained::explained;
use crate::components::output::Output;
use crate::components::progress;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::runs::Run;
use crate::state::scenarios::{Change, Phase, Scenario};
use crate::state::{Msg, State};
use crate::words::{self, scenarios as text};

/// What the panel shows.
#[derive(Clone, PartialEq)]
struct Shown {
    scenario: &'static Scenario,
    phase: Phase,
    is_folded: bool,
    /// The index of the visible stop, or of the next one.
    stop: usize,
    reached: usize,
    title: String,
    text: String,
    outputs: Vec<Rc<Run>>,
}

fn shown(state: &State, (): &()) -> Option<Shown> {
    let guide = state.guide.as_ref()?;
    let is_past_it = guide.phase == Phase::Stopped;
    let stop = state.stop().unwrap_or(guide.told.len() - usize::from(is_past_it));
    let mut outputs = state.shown_runs();
    let count = state.stop().map_or(0, |stop| guide.scenario.stops[stop].outputs);
    outputs.drain(..outputs.len().saturating_sub(count));
    Some(Shown {
        scenario: guide.scenario,
        phase: guide.phase,
        is_folded: !state.shows_guide(),
        stop,
        reached: guide.told.len(),
        title: state.told().map(|told| told.title.clone()).unwrap_or_default(),
        text: state.told().map(|told| told.text.clone()).unwrap_or_default(),
        outputs,
    })
}

#[component]
pub(crate) fn GuidePanel() -> Html {
    let control = use_controller();
    let Some(shown) = use_slice((), shown) else { return html! {} };
    let (count, stop) = (shown.scenario.stops.len(), shown.stop);
    let state = match shown.phase {
        Phase::Moving => "moving",
        Phase::Stopped => "stopped",
        Phase::Lost => "lost",
    };
    let unfold = control.on(move |it| {
        revisit(it, stop);
        dom::after_rendering(|| dom::focus("guide-next"));
    });
    html! {
        <section class="guide" data-testid="guide" data-state={state}
            data-stop={shown.reached.min(stop + 1).to_string()} aria-label={shown.scenario.title}>
            <div class="guide-head">
                <b>{ text::heading(shown.scenario.title) }</b>
                <span>{ text::stop(count.min(stop + 1), count) }</span>
                { progress::bar(stop, count) }
                if shown.is_folded {
                    <button class="link-button" data-testid="guide-resume" onclick={unfold}>
                        { text::RESUME }
                    </button>
                }
            </div>
            if !shown.is_folded {
                <div class="guide-text" role="status" tabindex="0">{ said(&shown) }</div>
                { ways(&control, &shown) }
            }
        </section>
    }
}

fn said(shown: &Shown) -> Html {
    let piece = |(index, piece): (usize, &str)| match index % 2 {
        0 => explained(piece),
        _ => html! { <code>{ piece }</code> },
    };
    let output = |run: &Rc<Run>| {
        html! {
            <div class="guide-output" data-testid="guide-output">
                <code>{ words::command_line(&run.line) }</code>
                <pre><Output run={run.clone()} /></pre>
            </div>
        }
    };
    match shown.phase {
        Phase::Moving => html! { <p class="faint">{ text::MOVING }</p> },
        Phase::Lost => html! { <p>{ text::LOST }</p> },
        Phase::Stopped => html! {
            <>
                <h2>{ &shown.title }</h2>
                <p>{ for shown.text.split('`').enumerate().map(piece) }</p>
                { for shown.outputs.iter().map(output) }
            </>
        },
    }
}

fn revisit(control: &Controller, stop: usize) {
    control.pause();
    control.dispatch(Msg::Scenario(Change::Revisited(stop)));
}

/// "Back" and "Next" are never disabled, because they would lose the focus.
fn ways(control: &Controller, shown: &Shown) -> Html {
    let Shown { scenario, phase, stop, reached, .. } = *shown;
    let is_over =
        phase == Phase::Lost || phase == Phase::Stopped && stop + 1 == scenario.stops.len();
    let has_back = stop > 0 && phase == Phase::Stopped;
    let back = control.on(move |it| {
        if has_back {
            revisit(it, stop - 1);
        }
    });
    let next = control.on(move |it| match phase {
        Phase::Moving => {}
        _ if is_over => it.begin_scenario(scenario),
        _ if stop + 1 < reached => revisit(it, stop + 1),
        _ => it.next_stop(),
    });
    let try_it = control.on(|it| {
        it.focus_terminal();
        let resume = it.store.read().resume;
        it.speed(resume);
        dom::after_rendering(|| dom::focus(crate::components::terminal::INPUT));
    });
    html! {
        <nav aria-label={text::STOPS}>
            <button data-testid="guide-back" aria-disabled={(!has_back).to_string()} onclick={back}>
                { icon(Icon::Back) }{ text::BACK }
            </button>
            <button class="quiet" data-testid="guide-try" disabled={phase == Phase::Moving}
                onclick={try_it}>{ text::TRY }</button>
            <button class="quiet" data-testid="guide-close"
                onclick={|_| dom::address::go("laboratory")}>{ text::CLOSE }</button>
            <button id="guide-next" class="primary" data-testid="guide-next" onclick={next}
                aria-disabled={(phase == Phase::Moving).to_string()}>
                { if is_over { text::AGAIN } else { text::NEXT } }
                { icon(if is_over { Icon::Again } else { Icon::Forward }) }
            </button>
        </nav>
    }
}
