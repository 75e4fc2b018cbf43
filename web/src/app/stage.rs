//! The stage, the site's main drawing area: the selected pictures, the cluster's caption, and the
//! controls below them.

use coracle_lab::availability::{WritePrediction, predict_write};
use coracle_lab::protocol::{Action, NetworkChange, Request};
use coracle_lessons::lesson::Picture;
use coracle_lessons::symbol::Symbol;
use yew::prelude::*;

use crate::classroom::incident::{Applications, CauseToggle};
use crate::classroom::moves::SelectionMoves;
use crate::cluster_view::components::link_panel::LinkPanel;
use crate::cluster_view::components::node_menu::NodeActions;
use crate::cluster_view::components::popover::Popover;
use crate::cluster_view::components::ring::{RingArea, StageClick};
use crate::cluster_view::{PopoverMode as Extent, Selection};
use crate::components::banners::Violations;
use crate::components::clients::ClientDetails;
use crate::components::logs::Logs;
use crate::components::message_panel::MessagePanel;
use crate::components::node_panel::NodePanel;
use crate::components::slider::Slider;
use crate::components::symbol_legend::SymbolLegend;
use crate::components::time_bar::SmallTimeBar;
use crate::components::tooltips::with_tooltips;
use crate::control::{use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::laboratory::network::NetworkBar;
use crate::model::logs;
use crate::pictures::{ConceptDiagrams, full_width_picture, is_concept_diagram};
use crate::state::State;
use crate::state::playback::flights;
use crate::strings::labels::{faults, stage as text};
use crate::strings::{raft, situation};

#[component]
pub(crate) fn Stage() -> Html {
    let control = use_controller();
    let (pictures, is_focused, nodes) =
        use_slice((), |state, ()| (state.pictures(), state.is_focused(), state.view.ring().len()));
    // Taking over the disks from another tab creates a new engine, which needs these settings
    // again.
    let slow_motion = use_slice((), |state, ()| (state.slow_motion(), state.attempt));
    let lesson = use_slice((), |state, ()| state.classroom.mode());
    use_effect_with((slow_motion, lesson), move |((mode, _), lesson)| {
        control.engine.send(Request::SlowMotion(*mode));
        control.engine.send(Request::Lesson(*lesson));
    });
    let has_logs = use_slice((), |state, ()| has_logs(state));
    let is_compact = use_slice((), |state, ()| state.is_compact());
    let is_racing = use_slice((), |state, ()| state.playback.is_fast_forward);
    let is_set_up = use_slice((), |state, ()| state.shows_preparation());
    let is_revealed = use_slice((), |state, ()| state.classroom.incident_start.is_some());
    let is_concealed = use_slice((), |state, ()| state.classroom.is_incident_hidden());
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
                <Ring />
                if !is_compact { <NetworkBar /> }
            </section>
        };
    }
    let has_ring = pictures.contains(&Picture::Cluster);
    let has_ideas = pictures.iter().any(is_concept_diagram);
    let form = if has_ring { "is-ring" } else { "is-row" };
    let class = classes!("cluster", form, has_logs.then_some("has-logs"));
    html! {
        <section class={classes!("stage", pace)} aria-label={text::TITLE}>
            <div class="pictures" data-testid="pictures" style={format!("--nodes:{nodes}")}>
                <Violations is_in_picture=true />
                <div class={classes!("pictures-above", has_ring.then_some("has-ring"))}>
                    if has_ideas { <ConceptDiagrams /> }
                    <div {class}>
                        <div class="cluster-parts">
                            <Caption />
                            <Ring />
                            if has_logs && has_ring { <Logs /> }
                            <SymbolLegend />
                        </div>
                    </div>
                </div>
                if has_logs && !has_ring { <Logs /> }
                { full_width_picture(&pictures) }
            </div>
            if is_revealed { <CauseToggle /> } else { <StepControls /> }
        </section>
    }
}

fn caption(state: &State) -> String {
    if state.fatal_error.is_some() {
        return text::STOPPED.to_owned();
    }
    if let Some(node) = state.view.lab.nodes.iter().find(|node| node.is_joining) {
        return raft::joining(node.id);
    }
    // At normal speed, a caption about an entry would disappear before it can be read.
    let is_slow = state.now(0.0).rate < 0.1 && !state.view.geometry.plan.is_row;
    let describes_entry = is_slow && state.is_focused() && state.view.shows(Symbol::Commits);
    let is_drawn = |entry: &logs::ReplicationStatus| {
        state.view.shows(Symbol::Indexes) || !raft::is_internal(&entry.label)
    };
    match logs::replication_status(&state.view.lab)
        .filter(|entry| describes_entry && is_drawn(entry))
    {
        _ if state.shows_preparation() => situation::STARTING.to_owned(),
        Some(entry) => raft::replication(&entry),
        None if state.is_laboratory() => situation::brief_caption(&state.view.lab),
        None if !state.view.shows(Symbol::Roles) => {
            situation::caption_without_roles(&state.view.lab)
        }
        None if !state.view.shows(Symbol::Terms) => {
            situation::caption_without_terms(&state.view.lab)
        }
        None => situation::status_caption(&state.view.lab),
    }
}

/// The status indicator before the caption, which shows whether writes succeed.
fn caption_status(state: &State) -> &'static str {
    match predict_write(&state.view.lab) {
        _ if state.fatal_error.is_some() => "bad",
        _ if state.shows_preparation() || situation::is_starting(&state.view.lab) => "waiting",
        WritePrediction::Commits { .. } => "good",
        WritePrediction::AwaitsElection => "waiting",
        WritePrediction::Uncertain { .. }
        | WritePrediction::Rejected { .. }
        | WritePrediction::NoQuorum { .. } => "bad",
    }
}

#[component]
fn Caption() -> Html {
    let (caption, invited) =
        use_slice((), |state, ()| (caption(state), state.view.prompted_node()));
    let tone = use_slice((), |state, ()| caption_status(state));
    let is_laboratory = use_slice((), |state, ()| state.is_laboratory());
    let (verdict, reason) = situation::split_verdict(&caption);
    // Only the laboratory gets glossary tooltips. A lesson explains the terms in its own text.
    let words = |text: &str| if is_laboratory { with_tooltips(text) } else { text.into() };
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

/// The controls that the current lesson step needs.
#[component]
fn StepControls() -> Html {
    let control = use_controller();
    let (controls, delay_us) =
        use_slice((), |state, ()| (state.controls(), state.view.lab.network.delay_us));
    if !(controls.has_time_controls || controls.has_repair_control || controls.has_delay_control) {
        return html! {};
    }
    let heal = control.action_callback(Action::Heal(true));
    let onchange = Callback::from(move |delay| {
        let change = NetworkChange { delay_ms: Some(delay), ..NetworkChange::default() };
        control.cluster.act(Action::Network(change));
    });
    html! {
        <footer class="step-controls">
            if controls.has_time_controls { <SmallTimeBar /> }
            if controls.has_repair_control {
                <button data-testid="heal" onclick={heal} title={faults::HEAL_HINT}>
                    { icon(Icon::Heal) }{ faults::HEAL }
                </button>
            }
            if controls.has_delay_control {
                <Slider label={faults::DELAY} unit="ms" id="network-delay" max={1000.0}
                    value={f64::from(delay_us) / 1000.0} {onchange} />
            }
        </footer>
    }
}

/// Whether the stage includes the log table. Its space stays reserved while a step is being
/// prepared.
fn has_logs(state: &State) -> bool {
    let pictures = state.pictures();
    let open = state.classroom.lesson();
    let symbols = open.and_then(|open| open.lesson.symbols(open.step));
    let has_symbol = symbols.is_none_or(|symbols| symbols.contains(&Symbol::Logs));
    pictures.contains(&Picture::Logs) || pictures.contains(&Picture::Cluster) && has_symbol
}

#[component]
fn Ring() -> Html {
    let control = use_controller();
    let intercept = use_callback((), move |StageClick { event, at, hit_radius }, ()| {
        let tagged = dom::closest_attribute(&event, "data-message").and_then(|id| id.parse().ok());
        let message = tagged.or_else(|| {
            let state = control.store.read();
            flights::nearest_message(
                &state.message_dots(),
                at,
                hit_radius,
                state.now(dom::now()),
                &state.view.geometry,
            )
        });
        match message {
            Some(message) => control.playback.select_message(message),
            None if dom::closest_attribute(&event, "data-terminal").is_some() => {
                control.focus_terminal()
            }
            None => return false,
        }
        true
    });
    html! { <RingArea {intercept} /> }
}

/// The popover with the actions for the selected node, link, client or message.
#[component]
pub(super) fn SelectionPopover() -> Html {
    let (disabled, has_moves, has_details) = use_slice((), |state, ()| {
        (
            state.fatal_error.is_some(),
            state.classroom.only_accepts_moves(),
            state.view.popover == Extent::Details,
        )
    });
    let content = move |selection| match selection {
        Selection::Message(flight) => html! { <MessagePanel {flight} /> },
        Selection::Command(_) => html! {},
        selection if has_moves => html! { <SelectionMoves {selection} /> },
        Selection::Node(node) => html! {
            <><NodeActions {node} />if has_details { <NodePanel {node} /> }</>
        },
        Selection::Link(a, b) => html! { <LinkPanel {a} {b} /> },
        Selection::Client(id) => html! { <ClientDetails {id} /> },
    };
    html! { <Popover {content} {disabled} /> }
}
