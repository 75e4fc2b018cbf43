//! The scenario that plays: the text of its stop, and the ways to the other stops.

use std::rc::Rc;
use std::slice;

use coracle_lessons::lesson::{Text, plain};
use yew::prelude::*;

use super::scenarios::play;
use crate::components::explained::explained;
use crate::components::output::Output;
use crate::components::progress;
use crate::control::{Controller, INPUT, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::guide::{Guide, GuideMsg, Phase};
use crate::state::runs::Run;
use crate::state::{Msg, State};
use crate::words::{self, scenarios as text};

/// What the panel shows.
#[derive(Clone, PartialEq)]
struct Shown {
    guide: Guide,
    /// The index of the visible stop, or of the next one.
    stop: usize,
    outputs: Vec<Rc<Run>>,
}

fn shown(state: &State, (): &()) -> Option<Shown> {
    let guide = Guide {
        is_folded: !state.shows_guide(),
        ..state.guide.clone().filter(|it| !it.is_figure)?
    };
    let is_past_it = guide.phase == Phase::Stopped;
    let stop = state.stop().unwrap_or(guide.told.len() - usize::from(is_past_it));
    let mut outputs = state.shown_runs();
    let count = state.told().and_then(|step| step.task.stop.as_ref()?.outputs).unwrap_or(0);
    outputs.drain(..outputs.len().saturating_sub(count));
    Some(Shown { guide, stop, outputs })
}

#[component]
pub(crate) fn GuidePanel() -> Html {
    let control = use_controller();
    let Some(shown) = use_slice((), shown) else { return html! {} };
    let (guide, stop, count) = (&shown.guide, shown.stop, shown.guide.story.steps.len());
    let unfold = control.on(move |it| {
        revisit(it, stop);
        dom::after_rendering(|| dom::focus("guide-next"));
    });
    html! {
        <section class="guide" data-testid="guide" data-state={guide.phase.name()}
            data-stop={guide.told.len().min(stop + 1).to_string()}
            aria-label={guide.story.title.clone()}>
            <div class="guide-head">
                <b>{ text::heading(&guide.story.title) }</b>
                <span>{ text::stop(count.min(stop + 1), count) }</span>
                { progress::bar(stop, count) }
                if guide.is_folded {
                    <button class="link-button" data-testid="guide-resume" onclick={unfold}>
                        { text::RESUME }
                    </button>
                }
            </div>
            if !guide.is_folded {
                <div class="guide-text" role="status" tabindex="0">{ said(&shown) }</div>
                { ways(&control, &shown) }
            }
        </section>
    }
}

fn paragraph(text: &Text) -> Html {
    match text {
        Text::Plain(text) => explained(text),
        Text::Element(tag, parts) if tag == "code" => html! { <code>{ plain(parts) }</code> },
        Text::Element(tag, parts) => html! {
            <@{tag.clone()}>{ for parts.iter().map(paragraph) }</@>
        },
        Text::Link(..) | Text::Image(..) | Text::Buttons(_) => plain(slice::from_ref(text)).into(),
    }
}

fn said(shown: &Shown) -> Html {
    let step = &shown.guide.story.steps[shown.stop];
    let output = |run: &Rc<Run>| {
        html! {
            <div class="guide-output" data-testid="guide-output">
                <code>{ words::command_line(&run.line) }</code>
                <pre><Output run={run.clone()} /></pre>
            </div>
        }
    };
    match shown.guide.phase {
        Phase::Moving => html! { <p class="faint">{ text::MOVING }</p> },
        Phase::Lost => html! { <p>{ text::LOST }</p> },
        Phase::Stopped => html! {
            <>
                <h2>{ &step.title }</h2>
                { for step.text.iter().map(paragraph) }
                { for shown.outputs.iter().map(output) }
            </>
        },
    }
}

fn revisit(control: &Controller, stop: usize) {
    control.playback.pause();
    control.dispatch(Msg::Guide(GuideMsg::Revisited(stop)));
}

/// "Back" and "Next" are never disabled, because they would lose the focus.
fn ways(control: &Controller, shown: &Shown) -> Html {
    let (guide, phase, stop) = (shown.guide.clone(), shown.guide.phase, shown.stop);
    let is_over =
        phase == Phase::Lost || phase == Phase::Stopped && stop + 1 == guide.story.steps.len();
    let has_back = stop > 0 && phase == Phase::Stopped;
    let back = control.on(move |it| {
        if has_back {
            revisit(it, stop - 1);
        }
    });
    let next = control.on(move |it| match phase {
        Phase::Moving => {}
        _ if is_over => play(it, Guide { told: Vec::new(), ..guide.clone() }),
        _ if stop + 1 < guide.told.len() => revisit(it, stop + 1),
        _ => play(it, guide.clone()),
    });
    let try_it = control.on(|it| {
        it.focus_terminal();
        let resume = it.store.read().playback.resume;
        it.playback.speed(resume);
        dom::after_rendering(|| dom::focus(INPUT));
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
