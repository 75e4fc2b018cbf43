//! Time: pause, steps, speed, the virtual clock.

use coracle_lab::protocol::{Speed, Step};
use coracle_lessons::lesson::Text;
use yew::prelude::*;

use super::icon::{Icon, icon};
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::paint::CLOCK;
use crate::state::speed::SPEEDS;
use crate::words::labels::time as text;

/// The speeds that a lesson offers.
const FEW_SPEEDS: [&str; 3] = ["0.25", "1", "4"];

/// Whether a button has a word after its icon.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Icon,
    Word,
}

#[component]
pub(crate) fn TimeBar() -> Html {
    let visitor = use_visitor();
    let (speed, resume) = use_slice((), |state, ()| (state.speed, state.resume));
    html! {
        <div class={classes!("time", (speed == Speed::Paused).then_some("is-paused"))} role="group"
            aria-label={text::ALL}>
            { pause(&visitor, speed, Form::Icon) }
            { step(&visitor, Step::Event, Form::Icon) }
            { step(&visitor, Step::Message, Form::Icon) }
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

/// The same in a lesson, with few speeds.
#[component]
pub(crate) fn SmallTimeBar() -> Html {
    let visitor = use_visitor();
    let (speed, resume, is_slow) =
        use_slice((), |state, ()| (state.speed, state.resume, state.slow_rate.is_some()));
    let is_named = use_slice((), |state, ()| {
        state.classroom.lesson().is_some_and(|open| {
            let mut texts = [&open.step().text].into_iter().chain(&open.task().hints);
            texts.any(|texts| names_speed(texts))
        })
    });
    let is_paused = speed == Speed::Paused;
    let has_speeds = is_named || resume != Speed::Rate(1.0);
    let class =
        classes!("time", is_paused.then_some("is-paused"), has_speeds.then_some("has-speeds"));
    html! {
        <div {class} role="group" aria-label={text::ALL}>
            if is_paused { { step(&visitor, Step::Message, Form::Icon) } }
            { pause(&visitor, speed, Form::Icon) }
            { speeds(&visitor, resume, |id| FEW_SPEEDS.contains(&id)) }
            if is_slow { <span class="slow-note">{ text::SLOW_MOTION }</span> }
        </div>
    }
}

/// Whether a text names a speed, as in `4×`.
fn names_speed(texts: &[Text]) -> bool {
    texts.iter().any(|text| match text {
        Text::Plain(text) => text.contains('×'),
        Text::Element(_, children) => names_speed(children),
        _ => false,
    })
}

/// The same in the laboratory while its tools are closed.
#[component]
pub(super) fn DockTimeBar() -> Html {
    let visitor = use_visitor();
    let (speed, resume) = use_slice((), |state, ()| (state.speed, state.resume));
    let is_slow = use_slice((), |state, ()| state.slow_rate.is_some());
    html! {
        <div class="time" role="group" aria-label={text::ALL}>
            { pause(&visitor, speed, Form::Word) }
            { step(&visitor, Step::Message, Form::Word) }
            { speeds(&visitor, resume, |id| FEW_SPEEDS.contains(&id)) }
            { clock() }
            if is_slow { <span class="slow-note">{ text::SLOW_MOTION }</span> }
        </div>
    }
}

fn pause(visitor: &Visitor, speed: Speed, form: Form) -> Html {
    let is_paused = speed == Speed::Paused;
    let (sign, label, word) = match is_paused {
        true => (Icon::Play, text::PLAY, text::PLAY_WORD),
        false => (Icon::Pause, text::PAUSE, text::PAUSE_WORD),
    };
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.toggle_pause());
    let class =
        classes!((form == Form::Icon).then_some("square"), is_paused.then_some("is-chosen"));
    html! {
        <button {class} data-testid="pause" data-paused={is_paused.to_string()} {onclick}
            title={label} aria-label={label}>
            { icon(sign) }
            if form == Form::Word { <span>{ word }</span> }
        </button>
    }
}

fn step(visitor: &Visitor, step: Step, form: Form) -> Html {
    let (id, sign, label, title) = match step {
        Step::Event => ("step-event", Icon::StepEvent, text::STEP_EVENT, text::STEP_EVENT_HINT),
        Step::Message => {
            ("step-message", Icon::StepMessage, text::STEP_MESSAGE, text::STEP_MESSAGE_HINT)
        }
    };
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.step(step));
    html! {
        if form == Form::Word {
            <button data-testid={id} {onclick} {title} aria-label={text::STEP_WORD}>
                { icon(Icon::StepEvent) }<span>{ text::STEP_WORD }</span>
            </button>
        } else {
            <button class="square" data-testid={id} {onclick} {title} aria-label={label}>
                { icon(sign) }
            </button>
        }
    }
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
