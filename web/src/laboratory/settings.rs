//! The Settings menu: the next experiment, appearance, and controls that a small window omits.

use coracle_lab::protocol::{MAX_NODES, NodeNumber, StorageKind, StorageReason};
use yew::prelude::*;

use super::NeedsCluster;
use super::network::{AddNode, NetworkOptions, remove_last_node};
use super::time_bar::SpeedOptions;
use crate::cluster_view::ViewMsg;
use crate::components::nav_links::NavLinks;
use crate::control::{Controller, ExperimentStart, use_controller, use_slice};
use crate::dom::{self, Theme};
use crate::state::Msg;
use crate::strings::engine;
use crate::strings::labels::{experiment as text, faults, header, time};
use crate::widgets::dropdown::{option, row, shortcut};

#[component]
pub(super) fn Settings() -> Html {
    let control = use_controller();
    let (theme, is_projected) =
        use_slice((), |state, ()| (state.view.theme, state.is_projector_mode));
    let is_compact = use_slice((), |state, ()| state.is_compact());
    let themes =
        [(Theme::Auto, header::SYSTEM), (Theme::Light, header::LIGHT), (Theme::Dark, header::DARK)];
    let set_theme = {
        let control = control.clone();
        Callback::from(move |theme| control.dispatch(ViewMsg::Theme(theme)))
    };
    let project = control.on(move |it| it.dispatch(Msg::ProjectorMode(!is_projected)));
    let projector = if is_projected { header::EXIT_PROJECTOR } else { header::PROJECTOR };
    let help = control.on(|it| it.dispatch(Msg::Help(true)));
    let remove = option("remove-node", faults::REMOVE_NODE, html! {}, control.on(remove_last_node));
    let back = control.on(|it| it.playback.step_recorded(true));
    html! {
        <>
            if is_compact && !dom::is_embedded() { <NavLinks /><hr /> }
            <NeedsCluster>
                if is_compact {
                    <SpeedOptions />{ option("step-back", time::STEP_BACK, html! {}, back) }<hr />
                    <NetworkOptions /><hr />
                    <AddNode />{ remove }<hr />
                }
                <ExperimentSettings />
            </NeedsCluster>
            <hr />
            { select_field("theme", header::THEME, themes.to_vec(), theme, set_theme) }
            { option("projector", projector, shortcut("Alt+X"), project) }
            { option("help-button", header::HELP, shortcut("?"), help) }
        </>
    }
}

/// The settings for the next experiment. They take effect when the visitor starts over.
#[component]
fn ExperimentSettings() -> Html {
    let control = use_controller();
    let reason = use_slice((), |state, ()| state.storage.clone());
    let is_guest = use_slice((), |state, ()| state.clusters.is_guest());
    let kind = reason.as_ref().map(StorageReason::kind).unwrap_or_default();
    let seed = use_state(|| control.store.read().view.lab.seed.to_string());
    let nodes = use_state(|| control.store.read().view.ring().len().max(1) as NodeNumber);
    let chosen = use_state(|| None::<StorageKind>);
    let storage = chosen.unwrap_or(kind);
    let begin = {
        let nodes = *nodes;
        move |it: &Controller, seed| {
            it.cluster.confirm_and_start(ExperimentStart::New { seed, nodes, storage })
        }
    };
    let typed = parse_seed(&seed);
    let buttons = html! {
        <>
            <button data-testid="restart-same" onclick={control.on(move |it| begin(it, typed))}>
                { text::SAME_SEED }
            </button>
            <button data-testid="restart-new"
                onclick={control.on(move |it| begin(it, dom::random_seed()))}>
                { text::NEW_SEED }
            </button>
        </>
    };
    let oninput = seed.setter().to_callback().reform(|event: InputEvent| dom::input_value(&event));
    let counts = (1..=MAX_NODES).map(|count| (count, count.to_string())).collect();
    let kinds =
        vec![(StorageKind::Browser, text::IN_BROWSER), (StorageKind::Memory, text::IN_MEMORY)];
    let choose = chosen.setter().to_callback().reform(Some);
    html! {
        <>
            { row(text::START_OVER, buttons) }
            <label class="option" title={text::SEED_HINT}>
                <span>{ text::SEED }</span>
                <input data-testid="seed-input" value={(*seed).clone()} {oninput} />
            </label>
            { select_field("node-count", text::NODES, counts, *nodes,
                nodes.setter().to_callback()) }
            if !is_guest { { select_field("storage-kind", text::DISKS, kinds, storage, choose) } }
            if let Some(reason) = reason {
                <p class="options-note" data-testid="storage"
                    data-kind={if kind == StorageKind::Browser { "browser" } else { "memory" }}>
                    if is_guest {
                        { engine::GUEST_NOT_SAVED }
                    } else {
                        { engine::storage(&reason) }
                    }
                </p>
            }
        </>
    }
}

fn select_field<T: Copy + PartialEq + 'static>(
    id: &'static str,
    label: &'static str,
    choices: Vec<(T, impl ToString)>,
    chosen: T,
    set: Callback<T>,
) -> Html {
    let choices: Vec<_> = choices.into_iter().map(|(it, name)| (it, name.to_string())).collect();
    let options: Html = choices
        .iter()
        .map(|(it, name)| html! { <option selected={*it == chosen}>{ name }</option> })
        .collect();
    let onchange = set.filter_reform(move |event: Event| {
        choices.iter().find(|(_, name)| *name == dom::input_value(&event)).map(|(it, _)| *it)
    });
    html! {
        <label class="option">
            <span>{ label }</span>
            <select data-testid={id} onchange={move |event| _ = onchange.emit(event)}>
                { options }
            </select>
        </label>
    }
}

/// The seed from a visitor's input: a number, or the hash of any other text.
fn parse_seed(text: &str) -> u64 {
    let hash = |text: &str| {
        // FNV-1a, so that a text gives the same seed in every browser.
        text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
        })
    };
    text.trim().parse().unwrap_or_else(|_| hash(text.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seed_is_parsed_as_a_number_or_hashed_from_text() {
        assert_eq!(parse_seed(" 42 "), 42);
        assert_eq!(parse_seed("coracle"), parse_seed("coracle "));
        assert_ne!(parse_seed("coracle"), parse_seed("Coracle"));
    }
}
