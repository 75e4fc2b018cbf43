//! The stage: the chosen pictures, the caption of the cluster, and the controls below them.

use coracle_lab::outlook::{Outlook, outlook};
use coracle_lab::protocol::{Action, NetworkChange, Request};
use coracle_lessons::lesson::Picture;
use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use crate::classroom::incident::{Applications, Reveal};
use crate::cluster_view::components::log_table::LogTable;
use crate::cluster_view::components::ring::RingArea;
use crate::components::banners::Violations;
use crate::components::explained::explained;
use crate::components::slider::Slider;
use crate::components::time_bar::SmallTimeBar;
use crate::control::{use_controller, use_slice};
use crate::icon::{Icon, icon};
use crate::laboratory::network::NetworkBar;
use crate::model::logs;
use crate::pictures::{Ideas, is_idea, wide};
use crate::state::State;
use crate::words::labels::{faults, stage as text};
use crate::words::{raft, situation, symbols};

#[component]
pub(crate) fn Stage() -> Html {
    let control = use_controller();
    let (pictures, is_focused, nodes) =
        use_slice((), |state, ()| (state.pictures(), state.is_focused(), state.ring().len()));
    // Taking over the disks from another tab creates a new engine, which must be told again.
    let slow_motion = use_slice((), |state, ()| (state.slow_motion(), state.attempt));
    let lesson = use_slice((), |state, ()| state.classroom.mode());
    use_effect_with((slow_motion, lesson), move |((mode, _), lesson)| {
        control.engine().send(Request::SlowMotion(*mode));
        control.engine().send(Request::Lesson(*lesson));
    });
    let has_logs = use_slice((), |state, ()| state.has_logs());
    let is_compact = use_slice((), |state, ()| state.is_compact());
    let is_racing = use_slice((), |state, ()| state.is_racing);
    let is_set_up = use_slice((), |state, ()| state.shows_set_up());
    let (is_concealed, is_revealed) =
        use_slice((), |state, ()| (state.is_concealed(), state.found.is_some()));
    if is_concealed {
        return html! {
            <section class="stage is-concealed" aria-label={text::TITLE}>
                <Applications /><StepControls />
            </section>
        };
    }
    let pace = classes!(is_racing.then_some("is-racing"), is_set_up.then_some("is-set-up"));
    if !is_focused {
        return html! {
            <section class={classes!("stage", pace)} aria-label={text::TITLE}>
                <Caption />
                <RingArea />
                if !is_compact { <NetworkBar /> }
            </section>
        };
    }
    let has_ring = pictures.contains(&Picture::Cluster);
    let has_ideas = pictures.iter().any(is_idea);
    let form = if has_ring { "is-ring" } else { "is-row" };
    let class = classes!("cluster", form, has_logs.then_some("has-logs"));
    html! {
        <section class={classes!("stage", pace)} aria-label={text::TITLE}>
            <div class="pictures" data-testid="pictures" style={format!("--nodes:{nodes}")}>
                <Violations is_in_picture=true />
                <div class={classes!("pictures-above", has_ring.then_some("has-ring"))}>
                    if has_ideas { <Ideas /> }
                    <div {class}>
                        <div class="cluster-parts">
                            <Caption />
                            <RingArea />
                            if has_logs && has_ring { <LogTable /> }
                            <SymbolKey />
                        </div>
                    </div>
                </div>
                if has_logs && !has_ring { <LogTable /> }
                { wide(&pictures) }
            </div>
            if is_revealed { <Reveal /> } else { <StepControls /> }
        </section>
    }
}

fn caption(state: &State) -> String {
    if state.fatal.is_some() {
        return text::STOPPED.to_owned();
    }
    if let Some(node) = state.lab.nodes.iter().find(|node| node.is_joining) {
        return raft::joining(node.id);
    }
    // At normal speed, a sentence about an entry would be gone before it is read.
    let is_slow = state.now(0.0).rate < 0.1 && !state.geometry.plan.is_row;
    let tells_entry = is_slow && state.is_focused() && state.shows(Symbol::Commits);
    let is_drawn = |entry: &logs::Replication| {
        state.shows(Symbol::Indexes) || !raft::is_internal(&entry.label)
    };
    match logs::replication(&state.lab).filter(|entry| tells_entry && is_drawn(entry)) {
        _ if state.shows_set_up() => situation::STARTING.to_owned(),
        Some(entry) => raft::replication(&entry),
        None if state.is_laboratory() => situation::brief(&state.lab),
        None if !state.shows(Symbol::Roles) => situation::without_roles(&state.lab),
        None if !state.shows(Symbol::Terms) => situation::without_terms(&state.lab),
        None => situation::situation(&state.lab),
    }
}

/// Whether writes work, for the sign before the caption.
fn tone(state: &State) -> &'static str {
    match outlook(&state.lab) {
        _ if state.fatal.is_some() => "bad",
        _ if state.shows_set_up() || situation::is_starting(&state.lab) => "waiting",
        Outlook::Commits { .. } => "good",
        Outlook::Waits => "waiting",
        Outlook::Uncertain { .. } | Outlook::Refused { .. } | Outlook::Blocked { .. } => "bad",
    }
}

/// Explains the symbols that are new in the step.
#[component]
pub(crate) fn SymbolKey() -> Html {
    let new = use_slice((), |state, ()| state.new_symbols());
    let sentences: Vec<&str> = new.into_iter().filter_map(symbols::sentence).collect();
    html! {
        if !sentences.is_empty() {
            <p class="symbol-key" data-testid="symbol-key">{ sentences.join(" ") }</p>
        }
    }
}

#[component]
fn Caption() -> Html {
    let (caption, invited) = use_slice((), |state, ()| (caption(state), state.invited()));
    let tone = use_slice((), |state, ()| tone(state));
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    let (verdict, reason) = situation::split(&caption);
    // A lesson explains the words in its own text.
    let words = |text: &str| if is_laboratory { explained(text) } else { text.into() };
    html! {
        <p class="situation" data-testid="situation" data-tone={tone} aria-live="polite">
            <span>
                <b>{ words(verdict) }</b>{ words(reason) }
                if let Some(leader) = invited {
                    <strong class="invitation" data-testid="leader-hint"
                        data-node={leader.to_string()}>{ text::CLICK_THE_LEADER }</strong>
                }
            </span>
        </p>
    }
}

/// The controls that the step of a lesson needs.
#[component]
fn StepControls() -> Html {
    let control = use_controller();
    let (controls, delay_us) =
        use_slice((), |state, ()| (state.controls(), state.lab.network.delay_us));
    if !(controls.time || controls.repair || controls.delay) {
        return html! {};
    }
    let heal = {
        let control = control.clone();
        Callback::from(move |_| control.act(Action::Heal(true)))
    };
    let onchange = Callback::from(move |delay| {
        let change = NetworkChange { delay_ms: Some(delay), ..NetworkChange::default() };
        control.act(Action::Network(change));
    });
    html! {
        <footer class="step-controls">
            if controls.time { <SmallTimeBar /> }
            if controls.repair {
                <button data-testid="heal" onclick={heal} title={faults::HEAL_HINT}>
                    { icon(Icon::Heal) }{ faults::HEAL }
                </button>
            }
            if controls.delay {
                <Slider label={faults::DELAY} unit="ms" id="network-delay" max={1000.0}
                    value={f64::from(delay_us) / 1000.0} {onchange} />
            }
        </footer>
    }
}
