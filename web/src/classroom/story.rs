//! A stop of a story: its text, and the buttons to go forward and back.

use yew::prelude::*;

use super::actions::{HEADING_ID, use_classroom};
use super::ending::ENDING_STEP;
use super::lesson::{Props, check_link, cluster};
use super::reading::use_mark_as_read;
use super::text::texts;
use crate::components::progress;
use crate::control::stops::go_to_step;
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::{is_external, link};
use crate::state::classroom::{ClusterStatus, OpenLesson, ScriptPhase};
use crate::state::playback::clip::{ClipCommand, ClipPlayer};
use crate::strings::{classroom, directed as strings};

/// The slider's maximum value.
const SLIDER_MAX: f64 = 100.0;

#[component]
pub(super) fn Story(props: &Props) -> Html {
    let (control, open) = (use_classroom(), &props.open);
    use_mark_as_read(open);
    use_effect_with((), {
        let control = control.clone();
        move |()| {
            let listeners = dom::on_swipe(move |is_left| {
                // In the laboratory, a swipe draws a partition.
                if control.store.read().is_focused() {
                    control.director.switch_stop(is_left);
                }
            });
            move || drop(listeners)
        }
    });
    let turn = |is_forward| control.on(move |it| it.director.switch_stop(is_forward));
    let again = control.on_begin(open.step);
    let is_playing =
        use_slice((), |state, ()| state.playback.clip().is_some_and(ClipPlayer::is_playing));
    let is_awaited = use_slice((), |state, ()| state.playback.awaits_nodes());
    let is_recorded =
        use_slice((), |state, ()| state.playback.recording.is_some()) && !is_external(&open.name);
    let (state, note) = match open.script_state.phase {
        _ if open.cluster == ClusterStatus::Preparing => ("preparing", strings::PREPARING),
        _ if is_awaited => ("catching-up", strings::CATCHING_UP),
        _ if is_playing => ("moving", strings::CLICK_A_NODE),
        ScriptPhase::Interactive => ("disturbed", strings::CLUSTER_MODIFIED),
        ScriptPhase::Playing => ("moving", strings::CLICK_A_NODE),
        ScriptPhase::Stopped => ("ready", strings::CLICK_A_NODE),
    };
    let (step, number, count) = (open.step(), open.step + 1, open.lesson.steps.len());
    html! {
        <article class="story" data-testid="story" data-step={step.id.clone()} data-state={state}>
            <div class="story-text" aria-live="polite">
                if open.step == 0 { { texts(&open.lesson.intro, open) } }
                <h2 id={HEADING_ID} tabindex="-1">{ &step.title }</h2>
                { texts(&step.text, open) }{ texts(&step.after, open) }
                if matches!(open.cluster, ClusterStatus::Failed(_)) { { cluster(&control, open) } }
            </div>
            <p class="story-note" role="status">{ note }{ " " }{ check_link(open) }</p>
            <nav aria-label={classroom::STEPS}>
                if is_recorded {
                    <Scrubber is_disabled={is_awaited} />
                } else {
                    <button class="square" data-testid="again" title={strings::REPLAY}
                        aria-label={strings::REPLAY} onclick={again}>
                        { icon(Icon::Restart) }
                    </button>
                }
                <button data-testid="back" disabled={number == 1} onclick={turn(false)}>
                    { icon(Icon::Back) }{ classroom::BACK }
                </button>
                { next(open, turn(true)) }
            </nav>
            <div class="story-stops">
                { progress::bar(open.step, count) }{ list_of_stops(open) }
            </div>
        </article>
    }
}

/// The button that leads to the next stop, or from the last one to the lesson's ending.
fn next(open: &OpenLesson, turn: Callback<MouseEvent>) -> Html {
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

fn list_of_stops(open: &OpenLesson) -> Html {
    let steps = &open.lesson.steps;
    let option = |number: usize| {
        // Key by selection: once the reader has chosen an option, the browser ignores `selected`.
        let is_open = number == open.step;
        html! {
            <option key={format!("{number} {is_open}")} value={number.to_string()}
                selected={is_open}>
                { strings::stop(number + 1, steps.len(), &steps[number].title) }
            </option>
        }
    };
    let shown = open.clone();
    let onchange = Callback::from(move |event: Event| {
        go_to_step(&shown, dom::input_value(&event).parse().unwrap_or(shown.step));
    });
    html! {
        <select data-testid="stops" aria-label={strings::STOPS} title={strings::STOPS} {onchange}>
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
        () if is_playing => (Icon::Pause, strings::PAUSE),
        () if position < SLIDER_MAX => (Icon::Play, strings::CONTINUE),
        () => (Icon::Restart, strings::REPLAY),
    };
    let onclick = {
        let wanted = if is_playing { ClipCommand::Pause } else { ClipCommand::Play };
        control.on(move |it| it.director.control_stop(wanted))
    };
    let oninput = Callback::from(move |event: InputEvent| {
        control
            .director
            .control_stop(ClipCommand::Seek(dom::input_number(&event).unwrap_or(0.0) / SLIDER_MAX));
    });
    // Drop the focus after a drag, so that the arrow keys switch stops again.
    let onpointerup = Callback::from(|_| dom::blur());
    html! {
        <>
            <div class="scrubber">
                <span aria-hidden="true">{ strings::SLIDER }</span>
                <input type="range" data-testid="scrubber" data-scrubs=""
                    aria-label={strings::POSITION}
                    title={strings::POSITION} min="0" max={SLIDER_MAX.to_string()} {oninput}
                    value={position.to_string()} {onpointerup} disabled={props.is_disabled} />
            </div>
            <button class="square" data-testid="again" title={label} aria-label={label} {onclick}
                disabled={props.is_disabled}>{ icon(sign) }</button>
        </>
    }
}
