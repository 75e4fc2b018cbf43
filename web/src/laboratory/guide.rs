//! The panel of a running scenario: the current stop's text, and the navigation between stops.

use std::rc::Rc;
use std::slice;

use coracle_lessons::lesson::{Text, plain_text};
use yew::prelude::*;

use super::scenarios::{play, release};
use crate::components::output::Output;
use crate::components::progress;
use crate::components::tooltips::with_tooltips;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::guide::{GuideMsg, GuidePhase, ScenarioGuide};
use crate::state::runs::CommandRun;
use crate::state::{Msg, State};
use crate::strings::{self, scenarios as text};

/// The data that the scenario guide panel renders.
#[derive(Clone, PartialEq)]
struct GuidePanelState {
    guide: ScenarioGuide,
    /// The index of the visible stop, or of the next one.
    stop: usize,
    outputs: Vec<Rc<CommandRun>>,
}

fn panel_state(state: &State, (): &()) -> Option<GuidePanelState> {
    let guide = ScenarioGuide {
        is_collapsed: !state.shows_guide(),
        ..state.guide.clone().filter(|it| !it.is_figure)?
    };
    let is_past_it = guide.phase == GuidePhase::Stopped;
    let stop = state.visible_stop().unwrap_or(guide.stop_states.len() - usize::from(is_past_it));
    let mut outputs = state.shown_runs();
    let count = state.visible_step().and_then(|step| step.task.stop.as_ref()?.outputs).unwrap_or(0);
    outputs.drain(..outputs.len().saturating_sub(count));
    Some(GuidePanelState { guide, stop, outputs })
}

#[component]
pub(crate) fn GuidePanel() -> Html {
    let control = use_controller();
    let Some(shown) = use_slice((), panel_state) else { return html! {} };
    let (guide, stop, count) = (&shown.guide, shown.stop, shown.guide.story.steps.len());
    let unfold = control.on(move |it| {
        revisit_stop(it, stop);
        dom::after_rendering(|| dom::focus("guide-next"));
    });
    html! {
        <section class="guide" data-testid="guide" data-state={guide.phase.name()}
            data-stop={guide.stop_states.len().min(stop + 1).to_string()}
            aria-label={guide.story.title.clone()}>
            <div class="guide-head">
                <b>{ text::heading(&guide.story.title) }</b>
                <span>{ text::stop_position(count.min(stop + 1), count) }</span>
                { progress::bar(stop, count) }
                if guide.is_collapsed {
                    <button class="link-button" data-testid="guide-resume" onclick={unfold}>
                        { text::RESUME }
                    </button>
                }
            </div>
            if !guide.is_collapsed {
                <div class="guide-text" role="status" tabindex="0">{ stop_text(&shown) }</div>
                { navigation(&control, &shown) }
            }
        </section>
    }
}

fn paragraph(text: &Text) -> Html {
    match text {
        Text::Plain(text) => with_tooltips(text),
        Text::Element(tag, parts) if tag == "code" => html! { <code>{ plain_text(parts) }</code> },
        Text::Element(tag, parts) => html! {
            <@{tag.clone()}>{ for parts.iter().map(paragraph) }</@>
        },
        Text::Link(..) | Text::Image(..) | Text::Buttons(_) => {
            plain_text(slice::from_ref(text)).into()
        }
    }
}

fn stop_text(panel: &GuidePanelState) -> Html {
    let step = &panel.guide.story.steps[panel.stop];
    let output = |run: &Rc<CommandRun>| {
        html! {
            <div class="guide-output" data-testid="guide-output">
                <code>{ strings::command_line(&run.line) }</code>
                <pre><Output run={run.clone()} /></pre>
            </div>
        }
    };
    match panel.guide.phase {
        GuidePhase::Playing => html! { <p class="faint">{ text::PLAYING }</p> },
        GuidePhase::Failed => html! { <p>{ text::STOP_NOT_REACHED }</p> },
        GuidePhase::Stopped => html! {
            <>
                <h2>{ &step.title }</h2>
                { for step.text.iter().map(paragraph) }
                { for panel.outputs.iter().map(output) }
            </>
        },
    }
}

fn revisit_stop(control: &Controller, stop: usize) {
    control.playback.pause();
    control.dispatch(Msg::Guide(GuideMsg::Revisit(stop)));
}

/// The scenario's navigation buttons. "Back" and "Next" are never disabled, because they would lose
/// the focus.
fn navigation(control: &Controller, panel: &GuidePanelState) -> Html {
    let (guide, phase, stop) = (panel.guide.clone(), panel.guide.phase, panel.stop);
    let is_over = phase == GuidePhase::Failed
        || phase == GuidePhase::Stopped && stop + 1 == guide.story.steps.len();
    let has_back = stop > 0 && phase == GuidePhase::Stopped;
    let back = control.on(move |it| {
        if has_back {
            revisit_stop(it, stop - 1);
        }
    });
    let next = control.on(move |it| match phase {
        GuidePhase::Playing => {}
        _ if is_over => play(it, ScenarioGuide { stop_states: Vec::new(), ..guide.clone() }),
        _ if stop + 1 < guide.stop_states.len() => revisit_stop(it, stop + 1),
        _ => play(it, guide.clone()),
    });
    let try_it = control.on(release);
    html! {
        <nav aria-label={text::STOPS}>
            <button data-testid="guide-back" aria-disabled={(!has_back).to_string()} onclick={back}>
                { icon(Icon::Back) }{ text::BACK }
            </button>
            <button class="quiet" data-testid="guide-try" disabled={phase == GuidePhase::Playing}
                onclick={try_it}>{ text::TRY_IT_YOURSELF }</button>
            <button class="quiet" data-testid="guide-close"
                onclick={|_| dom::url::set_fragment("laboratory")}>{ text::CLOSE }</button>
            <button id="guide-next" class="primary" data-testid="guide-next" onclick={next}
                aria-disabled={(phase == GuidePhase::Playing).to_string()}>
                { if is_over { text::PLAY_AGAIN } else { text::NEXT } }
                { icon(if is_over { Icon::Restart } else { Icon::Forward }) }
            </button>
        </nav>
    }
}
