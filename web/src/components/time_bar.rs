//! Time: pause, steps, speed, the virtual clock.

use coracle_lab::protocol::{Speed, Step};
use yew::prelude::*;

use super::icon::{Icon, icon};
use crate::classroom::state::View;
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::paint::CLOCK;
use crate::state::speed::SPEEDS;
use crate::words::labels::time as text;

/// The speeds that a lesson offers.
const FEW_SPEEDS: [&str; 3] = ["0.25", "1", "4"];

#[component]
pub(crate) fn TimeBar() -> Html {
    let visitor = use_visitor();
    let (speed, resume) = use_slice((), |state, ()| (state.speed, state.resume));
    html! {
        <div class={classes!("time", (speed == Speed::Paused).then_some("is-paused"))} role="group"
            aria-label={text::ALL}>
            { pause(&visitor, speed) }
            { step(&visitor, Step::Event) }
            { step(&visitor, Step::Message) }
            { speeds(&visitor, resume, |_| true) }
            { clock() }
        </div>
    }
}

fn clock() -> Html {
    html! {
        // Screen readers do not announce a running timer.
        <span class="clock" role="timer" title={text::CLOCK} id={CLOCK} data-testid="clock">
            { "0:00.000 000" }
        </span>
    }
}

/// The same while the tools are closed, with few speeds. Only the laboratory has the clock.
#[component]
pub(crate) fn SmallTimeBar() -> Html {
    let visitor = use_visitor();
    let (speed, resume, is_slow) =
        use_slice((), |state, ()| (state.speed, state.resume, state.slow_rate.is_some()));
    let has_clock = use_slice((), |state, ()| state.classroom.view == View::Closed);
    let is_paused = speed == Speed::Paused;
    html! {
        <div class={classes!("time", is_paused.then_some("is-paused"))} role="group"
            aria-label={text::ALL}>
            { pause(&visitor, speed) }
            { speeds(&visitor, resume, |id| FEW_SPEEDS.contains(&id)) }
            if is_paused { { step(&visitor, Step::Message) } }
            if has_clock { { clock() } }
            if is_slow { <span class="faint slow-note">{ text::SLOW_MOTION }</span> }
        </div>
    }
}

fn pause(visitor: &Visitor, speed: Speed) -> Html {
    let is_paused = speed == Speed::Paused;
    let (sign, label) = match is_paused {
        true => (Icon::Play, text::PLAY),
        false => (Icon::Pause, text::PAUSE),
    };
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.toggle_pause());
    html! {
        <button class="primary" data-testid="pause" data-paused={is_paused.to_string()} {onclick}
            title={label} aria-label={label}>{ icon(sign) }</button>
    }
}

fn step(visitor: &Visitor, step: Step) -> Html {
    let (id, sign, label, title) = match step {
        Step::Event => ("step-event", Icon::StepEvent, text::STEP_EVENT, text::STEP_EVENT_HINT),
        Step::Message => {
            ("step-message", Icon::StepMessage, text::STEP_MESSAGE, text::STEP_MESSAGE_HINT)
        }
    };
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.step(step));
    html! { <button data-testid={id} {onclick} {title} aria-label={label}>{ icon(sign) }</button> }
}

/// The speeds whose ids `is_offered` selects. `chosen` also stays marked during a pause.
fn speeds(visitor: &Visitor, chosen: Speed, is_offered: fn(&str) -> bool) -> Html {
    let choice = |(of, text, id): &(Speed, &'static str, &'static str)| {
        let (visitor, of) = (visitor.clone(), *of);
        let onclick = Callback::from(move |_| {
            visitor.let_time_run();
            visitor.speed(of);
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
            { for SPEEDS.iter().filter(|(.., id)| is_offered(id)).map(choice) }
        </div>
    }
}
