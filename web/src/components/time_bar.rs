//! The playback controls in a lesson.

use coracle_lab::protocol::{Speed, StepUnit};
use coracle_lessons::lesson::Text;
use yew::prelude::*;

use crate::control::{Controller, use_controller, use_slice};
use crate::icon::{Icon, icon};
use crate::state::classroom::ClassroomMsg;
use crate::state::playback::speed::SPEEDS;
use crate::strings::labels::time as text;

/// The speeds that a lesson offers.
const LESSON_SPEEDS: [&str; 3] = ["0.25", "1", "4"];

#[component]
pub(crate) fn SmallTimeBar() -> Html {
    let control = use_controller();
    let (speed, resume, is_slow) = use_slice((), |state, ()| {
        (state.playback.speed, state.playback.resume_speed, state.playback.slow_rate.is_some())
    });
    let is_mentioned = use_slice((), |state, ()| {
        state.classroom.lesson().is_some_and(|open| {
            let mut texts = [&open.step().text].into_iter().chain(&open.task().hints);
            texts.any(|texts| mentions_speed(texts))
        })
    });
    let is_paused = speed == Speed::Paused;
    let has_speeds = is_mentioned || resume != Speed::Rate(1.0);
    let class =
        classes!("time", is_paused.then_some("is-paused"), has_speeds.then_some("has-speeds"));
    html! {
        <div {class} role="group" aria-label={text::CONTROLS_LABEL}>
            if is_paused {
                <button class="square" data-testid="step-message" title={text::STEP_MESSAGE}
                    aria-label={text::STEP_MESSAGE}
                    onclick={control.on(|it| it.playback.step(StepUnit::Message))}>
                    { icon(Icon::StepMessage) }
                </button>
            }
            { pause_button(&control, speed) }
            { speed_buttons(&control, resume) }
            if is_slow { <span class="slow-note">{ text::SLOW_MOTION }</span> }
        </div>
    }
}

/// Whether a text names a speed, as in `4×`.
fn mentions_speed(texts: &[Text]) -> bool {
    texts.iter().any(|text| match text {
        Text::Plain(text) => text.contains('×'),
        Text::Element(_, children) => mentions_speed(children),
        _ => false,
    })
}

pub(crate) fn pause_button(control: &Controller, speed: Speed) -> Html {
    let is_paused = speed == Speed::Paused;
    let (sign, label) =
        if is_paused { (Icon::Play, text::PLAY) } else { (Icon::Pause, text::PAUSE) };
    html! {
        <button class={classes!("square", is_paused.then_some("is-chosen"))} data-testid="pause"
            data-paused={is_paused.to_string()} title={label} aria-label={label}
            onclick={control.on(|it| it.playback.toggle_pause())}>
            { icon(sign) }
        </button>
    }
}

/// The speed buttons. `chosen` stays highlighted while time is paused.
fn speed_buttons(control: &Controller, chosen: Speed) -> Html {
    let choice = |(of, text, id): &(Speed, &'static str, &'static str)| {
        let (control, of) = (control.clone(), *of);
        let onclick = Callback::from(move |_| {
            control.dispatch(ClassroomMsg::LetTimeRun);
            control.playback.set_speed(of);
        });
        html! {
            <button class={classes!("segment", (chosen == of).then_some("is-chosen"))} {onclick}
                data-testid={format!("speed-{id}")} aria-pressed={(chosen == of).to_string()}>
                { *text }
            </button>
        }
    };
    html! {
        <div class="segments" role="group" aria-label={text::SPEED}>
            { for SPEEDS.iter().filter(|(.., id)| LESSON_SPEEDS.contains(id)).map(choice) }
        </div>
    }
}
