//! The bar at the bottom of the laboratory: steps, speed, the timeline, the clock, and Events.

use coracle_lab::protocol::{Speed, StepUnit};
use yew::prelude::*;

use super::NeedsCluster;
use super::messages::MessageList;
use super::timeline::{TIMELINE_SLIDER_ID, Timeline};
use crate::components::time_bar::pause_button;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::paint::CLOCK_ID;
use crate::state::playback::speed::{self, SPEEDS};
use crate::state::workspace::WorkspaceMsg;
use crate::state::{PlaybackMsg, classroom};
use crate::strings::labels::{feed, time as text};
use crate::strings::timeline as past;
use crate::widgets::dropdown::{Dropdown, checkbox, dropdown_label, hint, option, shortcut};

#[component]
pub(crate) fn TimeBar() -> Html {
    let control = use_controller();
    let (speed, resume) =
        use_slice((), |state, ()| (state.playback.speed, state.playback.resume_speed));
    let (is_compact, has_panel) =
        use_slice((), |state, ()| (state.is_compact(), state.has_side_panel()));
    let step = |id: &'static str, sign, label: &'static str, onclick: Callback<MouseEvent>| {
        html! {
            <button data-testid={id} aria-label={label} title={label} {onclick}>
                { icon(sign) }
            </button>
        }
    };
    let back = control.on(|it| it.playback.step_recorded(true));
    let forward = control.on(|it| it.playback.step(StepUnit::Event));
    let events = control.on(move |it| it.change_workspace(WorkspaceMsg::SidePanel(!has_panel)));
    html! {
        <section class="time-bar" aria-label={text::CONTROLS_LABEL}>
            <NeedsCluster>
                <div class="joined">
                    if !is_compact { { step("step-back", Icon::StepBack, text::STEP_BACK, back) } }
                    { pause_button(&control, speed) }
                    { step("step-event", Icon::StepEvent, text::STEP_EVENT, forward) }
                </div>
                if !is_compact {
                    <Dropdown id="speed" class="opens-up opens-right" label={speed_label(resume)}>
                        <SpeedOptions />
                    </Dropdown>
                }
            </NeedsCluster>
            <Timeline />
            <Clock />
            if !is_compact {
                <button id="events" class={classes!(has_panel.then_some("is-chosen"))}
                    data-testid="events" aria-expanded={has_panel.to_string()} onclick={events}>
                    { icon(Icon::List) }{ feed::TITLE }
                </button>
            }
        </section>
    }
}

fn speed_label(speed: Speed) -> Html {
    html! {
        <>
            <span class="hidden">{ text::SPEED }{ " " }</span>
            { dropdown_label(speed::label(speed)) }
        </>
    }
}

#[component]
fn Clock() -> Html {
    let control = use_controller();
    let status = use_slice((), |state, ()| match state.playback.speed {
        _ if state.playback.is_rewound() => None,
        Speed::Paused => Some(text::PAUSED),
        _ if state.playback.slow_rate.is_some() => Some(text::SLOW_MOTION),
        _ => Some(text::RUNNING),
    });
    // These actions remove the menu, so move the focus to the timeline.
    let leave = |action: fn(&Controller)| {
        control.on(move |it| {
            action(it);
            dom::after_rendering(|| dom::focus(TIMELINE_SLIDER_ID));
        })
    };
    let now = leave(|it| it.dispatch(PlaybackMsg::Rewind(None)));
    let continue_here = leave(|it| it.playback.continue_from_here());
    html! {
        <div class="clock">
            // The `timer` role keeps screen readers from announcing every tick of the clock.
            <span role="timer" title={text::CLOCK} id={CLOCK_ID} data-testid="clock">
                { "0:00.000" }
            </span>
            if let Some(status) = status {
                <small data-testid="time-status">{ status }</small>
            } else {
                <Dropdown id="past" class="opens-up" button="link-button"
                    label={dropdown_label(past::IN_THE_PAST)}>
                    { option("to-now", past::NOW, html! {}, now) }
                    { option("continue-here", past::CONTINUE, hint(past::CONTINUE_WARNING),
                        continue_here) }
                </Dropdown>
            }
        </div>
    }
}

#[component]
pub(super) fn SpeedOptions() -> Html {
    let control = use_controller();
    let resume = use_slice((), |state, ()| state.playback.resume_speed);
    let (is_slow, has_beats) = use_slice((), |state, ()| {
        (state.playback.wants_slow_motion, state.playback.shows_heartbeats)
    });
    let set = |make: fn(bool) -> PlaybackMsg| {
        let control = control.clone();
        Callback::from(move |is_on| control.dispatch(make(is_on)))
    };
    let step = control.on(|it| it.playback.step(StepUnit::Message));
    let oninput = {
        let control = control.clone();
        Callback::from(move |event: InputEvent| {
            if let Some((speed, ..)) =
                dom::input_number(&event).and_then(|it| SPEEDS.get(it as usize))
            {
                control.dispatch(classroom::ClassroomMsg::LetTimeRun);
                control.playback.set_speed(*speed);
            }
        })
    };
    html! {
        <>
            <label class="slider"
                style={format!("--filled:{}%", speed::position(resume) * 100 / (SPEEDS.len() - 1))}>
                <span>{ text::SPEED }</span>
                <input type="range" data-testid="speed-range" max={(SPEEDS.len() - 1).to_string()}
                    value={speed::position(resume).to_string()}
                    aria-valuetext={speed::label(resume)} {oninput} />
                <output>{ speed::label(resume) }</output>
            </label>
            { checkbox("slow-motion", text::SLOW_DOWN, is_slow, set(PlaybackMsg::SlowMotion)) }
            { checkbox("heartbeats", text::HEARTBEATS, has_beats, set(PlaybackMsg::Heartbeats)) }
            <hr />
            <button class="option" data-testid="step-message" data-stays="" onclick={step}>
                <span>{ text::STEP_MESSAGE }</span>{ shortcut(",") }
            </button>
            <MessageList />
        </>
    }
}
