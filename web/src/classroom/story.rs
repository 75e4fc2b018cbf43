//! Renders one stop (step) of a story: its text and its navigation buttons.

use yew::prelude::*;

use super::actions::{HEADING_ID, use_classroom};
use super::ending::ENDING_STEP;
use super::lesson::{Props, check_link, cluster_status_notice};
use super::reading::use_reading_progress;
use super::text::render_texts;
use crate::components::progress;
use crate::control::stops::go_to_step;
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::{is_external, link};
use crate::state::classroom::{ClusterStatus, OpenLesson, ScriptPhase};
use crate::state::playback::clip::{ClipCommand, ClipPlayer};
use crate::strings::{classroom, stories};

/// The slider's maximum value.
const SLIDER_MAX: f64 = 100.0;

#[component]
pub(super) fn Story(props: &Props) -> Html {
    let (control, open) = (use_classroom(), &props.open);
    use_reading_progress(open);
    use_effect_with((), {
        let control = control.clone();
        move |()| {
            let listeners = dom::on_swipe(move |is_left| {
                // Swipes navigate only in the lesson view. In the laboratory, a swipe draws a
                // partition instead.
                if control.store.read().is_focused() {
                    control.director.switch_stop(is_left);
                }
            });
            move || drop(listeners)
        }
    });
    let turn = |is_forward| control.on(move |it| it.director.switch_stop(is_forward));
    let again = control.begin_step_callback(open.step);
    let is_playing =
        use_slice((), |state, ()| state.playback.clip().is_some_and(ClipPlayer::is_playing));
    let is_awaited = use_slice((), |state, ()| state.playback.has_deferred_action());
    let is_recorded =
        use_slice((), |state, ()| state.playback.recording.is_some()) && !is_external(&open.name);
    let (state, note) = match open.script_state.phase {
        _ if open.cluster == ClusterStatus::Preparing => ("preparing", stories::PREPARING),
        _ if is_awaited => ("catching-up", stories::CATCHING_UP),
        _ if is_playing => ("moving", stories::CLICK_A_NODE),
        ScriptPhase::Interactive => ("disturbed", stories::CLUSTER_MODIFIED),
        ScriptPhase::Playing => ("moving", stories::CLICK_A_NODE),
        ScriptPhase::Stopped => ("ready", stories::CLICK_A_NODE),
    };
    let (step, number, count) = (open.step(), open.step + 1, open.lesson.steps.len());
    html! {
        <article class="story" data-testid="story" data-step={step.id.clone()} data-state={state}>
            <div class="story-text" aria-live="polite">
                if open.step == 0 { { render_texts(&open.lesson.intro, open) } }
                <h2 id={HEADING_ID} tabindex="-1">{ &step.title }</h2>
                { render_texts(&step.text, open) }{ render_texts(&step.after, open) }
                if matches!(open.cluster, ClusterStatus::Failed(_)) {
                    { cluster_status_notice(&control, open) }
                }
            </div>
            <p class="story-note" role="status">{ note }{ " " }{ check_link(open) }</p>
            <nav aria-label={classroom::STEPS}>
                if is_recorded {
                    <Scrubber is_disabled={is_awaited} />
                } else {
                    <button class="square" data-testid="again" title={stories::REPLAY_STOP}
                        aria-label={stories::REPLAY_STOP} onclick={again}>
                        { icon(Icon::Restart) }
                    </button>
                }
                <button class="back" data-testid="back" disabled={number == 1}
                    onclick={turn(false)}>
                    { icon(Icon::Back) }<span>{ classroom::BACK }</span>
                </button>
                { next_button(open, turn(true)) }
            </nav>
            <div class="story-stops">
                { progress::bar(open.step, count) }{ stop_dropdown(open) }
            </div>
        </article>
    }
}

/// The button that leads to the next stop, or from the last one to the lesson's ending.
fn next_button(open: &OpenLesson, turn: Callback<MouseEvent>) -> Html {
    let ending = link(&open.name, ENDING_STEP);
    let (label, sign, onclick) = match open.step + 1 == open.lesson.steps.len() {
        true => (
            classroom::FINISH,
            Icon::Check,
            Callback::from(move |_| dom::url::set_fragment(&ending)),
        ),
        false => (classroom::NEXT, Icon::Forward, turn),
    };
    html! { <button class="primary" data-testid="next" {onclick}>{ label }{ icon(sign) }</button> }
}

fn stop_dropdown(open: &OpenLesson) -> Html {
    let steps = &open.lesson.steps;
    let option = |number: usize| {
        // Include `is_open` in the key, so that the option is recreated: once the reader has chosen
        // an option, the browser ignores changes to `selected`.
        let is_open = number == open.step;
        html! {
            <option key={format!("{number} {is_open}")} value={number.to_string()}
                selected={is_open}>
                { stories::stop_label(number + 1, steps.len(), &steps[number].title) }
            </option>
        }
    };
    let shown = open.clone();
    let onchange = Callback::from(move |event: Event| {
        go_to_step(&shown, dom::input_value(&event).parse().unwrap_or(shown.step));
    });
    html! {
        <select data-testid="stops" aria-label={stories::GO_TO_STOP}
            title={stories::GO_TO_STOP} {onchange}>
            { for (0..steps.len()).map(option) }
        </select>
    }
}

#[derive(Properties, PartialEq)]
struct ScrubberProps {
    is_disabled: bool,
}

/// Plays, pauses and seeks the animation of a recorded stop.
#[component]
fn Scrubber(props: &ScrubberProps) -> Html {
    let control = use_classroom();
    let is_playing =
        use_slice((), |state, ()| state.playback.clip().is_some_and(ClipPlayer::is_playing));
    let position = use_slice((), |state, ()| (state.playback.stop_position * SLIDER_MAX).round());
    let (sign, label) = match () {
        () if is_playing => (Icon::Pause, stories::PAUSE),
        () if position < SLIDER_MAX => (Icon::Play, stories::CONTINUE),
        () => (Icon::Restart, stories::REPLAY_STOP),
    };
    let onclick = {
        let wanted = if is_playing { ClipCommand::Pause } else { ClipCommand::Play };
        control.on(move |it| it.director.control_recording(wanted))
    };
    let oninput = Callback::from(move |event: InputEvent| {
        control.director.control_recording(ClipCommand::Seek(
            dom::input_number(&event).unwrap_or(0.0) / SLIDER_MAX,
        ));
    });
    // Drop the focus after a drag, so that the arrow keys switch stops again.
    let onpointerup = Callback::from(|_| dom::blur());
    html! {
        <>
            <div class="scrubber">
                <span aria-hidden="true">{ stories::SLIDER_LABEL }</span>
                <input type="range" data-testid="scrubber" data-scrubs=""
                    aria-label={stories::POSITION}
                    title={stories::POSITION} min="0" max={SLIDER_MAX.to_string()} {oninput}
                    value={position.to_string()} {onpointerup} disabled={props.is_disabled} />
            </div>
            <button class="square" data-testid="again" title={label} aria-label={label} {onclick}
                disabled={props.is_disabled}>{ icon(sign) }</button>
        </>
    }
}
