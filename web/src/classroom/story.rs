//! A stop of a story: its sentences, and the ways forward and back.

use yew::prelude::*;

use super::actions::{HEADING, use_classroom};
use super::ending::END;
use super::lesson::{Props, check_link, cluster};
use super::reading::use_note_of_end;
use super::text::texts;
use crate::components::progress;
use crate::control::stops::go_to;
use crate::control::use_slice;
use crate::dom;
use crate::icon::{Icon, icon};
use crate::library::load::{is_foreign, link};
use crate::state::classroom::{Cluster, Open, Phase};
use crate::state::playback::clip::{ClipPlayer, Control};
use crate::words::{classroom, directed as words};

/// The number of positions of the slider after the first.
const POSITIONS: f64 = 100.0;

#[component]
pub(super) fn Story(props: &Props) -> Html {
    let (control, open) = (use_classroom(), &props.open);
    use_note_of_end(open);
    use_effect_with((), {
        let control = control.clone();
        move |()| {
            let listeners = dom::on_swipe(move |is_left| {
                // In the laboratory, a swipe draws a partition.
                if control.store.read().is_focused() {
                    control.director.turn_page(is_left);
                }
            });
            move || drop(listeners)
        }
    });
    let turn = |is_forward| control.on(move |it| it.director.turn_page(is_forward));
    let again = control.on_begin(open.step);
    let is_playing =
        use_slice((), |state, ()| state.playback.clip().is_some_and(ClipPlayer::is_playing));
    let is_awaited = use_slice((), |state, ()| state.playback.awaits_nodes());
    let is_recorded =
        use_slice((), |state, ()| state.playback.recording.is_some()) && !is_foreign(&open.name);
    let (state, note) = match open.direction.phase {
        _ if open.cluster == Cluster::Preparing => ("preparing", words::PREPARING),
        _ if is_awaited => ("catching-up", words::CATCHING_UP),
        _ if is_playing => ("moving", words::INTERFERE),
        Phase::Free => ("disturbed", words::DISTURBED),
        Phase::Moving => ("moving", words::INTERFERE),
        Phase::Stopped => ("ready", words::INTERFERE),
    };
    let (step, number, count) = (open.step(), open.step + 1, open.lesson.steps.len());
    html! {
        <article class="story" data-testid="story" data-step={step.id.clone()} data-state={state}>
            <div class="story-text" aria-live="polite">
                if open.step == 0 { { texts(&open.lesson.intro, open) } }
                <h2 id={HEADING} tabindex="-1">{ &step.title }</h2>
                { texts(&step.text, open) }{ texts(&step.after, open) }
                if matches!(open.cluster, Cluster::Failed(_)) { { cluster(&control, open) } }
            </div>
            <p class="story-note" role="status">{ note }{ " " }{ check_link(open) }</p>
            <nav aria-label={classroom::STEPS}>
                if is_recorded {
                    <Scrubber is_disabled={is_awaited} />
                } else {
                    <button class="square" data-testid="again" title={words::REPEAT}
                        aria-label={words::REPEAT} onclick={again}>{ icon(Icon::Again) }</button>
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
fn next(open: &Open, turn: Callback<MouseEvent>) -> Html {
    let ending = link(&open.name, END);
    let (label, sign, onclick) = match open.step + 1 == open.lesson.steps.len() {
        true => {
            (classroom::FINISH, Icon::Check, Callback::from(move |_| dom::address::go(&ending)))
        }
        false => (classroom::NEXT, Icon::Forward, turn),
    };
    html! { <button class="primary" data-testid="next" {onclick}>{ label }{ icon(sign) }</button> }
}

fn list_of_stops(open: &Open) -> Html {
    let steps = &open.lesson.steps;
    let option = |number: usize| {
        // Once the reader has chosen an option, the browser ignores its attribute `selected`.
        let is_open = number == open.step;
        html! {
            <option key={format!("{number} {is_open}")} value={number.to_string()}
                selected={is_open}>
                { words::stop(number + 1, steps.len(), &steps[number].title) }
            </option>
        }
    };
    let shown = open.clone();
    let onchange = Callback::from(move |event: Event| {
        go_to(&shown, dom::value(&event).parse().unwrap_or(shown.step));
    });
    html! {
        <select data-testid="stops" aria-label={words::STOPS} title={words::STOPS} {onchange}>
            { for (0..steps.len()).map(option) }
        </select>
    }
}

#[derive(Properties, PartialEq)]
struct ScrubberProps {
    is_disabled: bool,
}

/// Plays and pauses the movement of a recorded stop, and shows any moment of it.
#[component]
fn Scrubber(props: &ScrubberProps) -> Html {
    let control = use_classroom();
    let is_playing =
        use_slice((), |state, ()| state.playback.clip().is_some_and(ClipPlayer::is_playing));
    let position = use_slice((), |state, ()| (state.playback.stop_part * POSITIONS).round());
    let (sign, label) = match () {
        () if is_playing => (Icon::Pause, words::PAUSE),
        () if position < POSITIONS => (Icon::Play, words::CONTINUE),
        () => (Icon::Again, words::REPEAT),
    };
    let onclick = {
        let wanted = if is_playing { Control::Pause } else { Control::Play };
        control.on(move |it| it.director.control_stop(wanted))
    };
    let oninput = Callback::from(move |event: InputEvent| {
        control
            .director
            .control_stop(Control::Seek(dom::number(&event).unwrap_or(0.0) / POSITIONS));
    });
    // After a drag, the arrow keys turn the pages again.
    let onpointerup = Callback::from(|_| dom::blur());
    html! {
        <>
            <div class="scrubber">
                <span aria-hidden="true">{ words::SLIDER }</span>
                <input type="range" data-testid="scrubber" data-scrubs="" aria-label={words::MOMENT}
                    title={words::MOMENT} min="0" max={POSITIONS.to_string()} {oninput}
                    value={position.to_string()} {onpointerup} disabled={props.is_disabled} />
            </div>
            <button class="square" data-testid="again" title={label} aria-label={label} {onclick}
                disabled={props.is_disabled}>{ icon(sign) }</button>
        </>
    }
}
