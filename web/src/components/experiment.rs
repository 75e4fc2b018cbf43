//! The settings of the experiment: seed, size and disks; starting again, saving and loading.

use coracle_lab::protocol::{MAX_NODES, StorageKind, StorageReason};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::icon::{Icon, icon};
use crate::dom;
use crate::hooks::{Visitor, seed_of, use_slice, use_visitor};
use crate::state::Beginning;
use crate::words::labels::experiment as text;
use crate::words::moments;

#[component]
pub(crate) fn Experiment() -> Html {
    let visitor = use_visitor();
    let (seed, count, kind, is_alive) = use_slice((), |state, ()| {
        let kind = state.storage.as_ref().map(StorageReason::kind);
        (state.lab.seed, state.ring().len() as u8, kind, state.is_alive)
    });
    // The number of nodes for the next experiment. Without a choice, it does not change.
    let nodes = use_state(|| None::<u8>);
    let typed = use_state(|| None::<String>);
    let storage = use_state(|| None::<StorageKind>);
    let begin = {
        let nodes = (*nodes).unwrap_or(count.max(1));
        let storage = (*storage).or(kind).unwrap_or_default();
        let (visitor, typed) = (visitor.clone(), typed.clone());
        move |seed: u64| {
            typed.set(None);
            visitor.begin_if_allowed(Beginning::New { seed, nodes, storage });
        }
    };
    let same = {
        let (begin, typed) = (begin.clone(), typed.clone());
        Callback::from(move |_| begin(typed.as_ref().map_or(seed, |text| seed_of(text))))
    };
    let fresh = Callback::from(move |_| begin(dom::random_seed()));
    let type_seed = {
        let typed = typed.clone();
        Callback::from(move |event: InputEvent| typed.set(Some(dom::value(&event))))
    };
    let choose_nodes = {
        let nodes = nodes.clone();
        Callback::from(move |event: Event| nodes.set(dom::value(&event).parse().ok()))
    };
    let choose_storage = {
        let storage = storage.clone();
        Callback::from(move |event: Event| storage.set(storage_of(&dom::value(&event))))
    };
    let chosen_nodes = (*nodes).unwrap_or(count.max(1));
    let in_memory = (*storage).or(kind) == Some(StorageKind::Memory);
    let seed_text = (*typed).clone().unwrap_or_else(|| seed.to_string());
    html! {
        <details class="experiment">
            <summary data-testid="experiment">
                { text::TITLE }{ " " }
                if is_alive { <b data-testid="seed">{ seed }</b> }
            </summary>
            <div class="experiment-fields">
                <label title={text::SEED_HINT}>{ text::SEED }
                    <input data-testid="seed-input" value={seed_text} oninput={type_seed} />
                </label>
                <label>{ text::NODES }
                    <select data-testid="node-count" onchange={choose_nodes}>
                        { for (1..=MAX_NODES).map(|n| number_option(n, chosen_nodes == n)) }
                    </select>
                </label>
                <label>{ text::DISKS }
                    <select data-testid="storage-kind" onchange={choose_storage}>
                        <option value="browser" selected={!in_memory}>
                            { text::IN_BROWSER }
                        </option>
                        <option value="memory" selected={in_memory}>{ text::IN_MEMORY }</option>
                    </select>
                </label>
                { beginnings(same, fresh) }
                { files(&visitor) }
            </div>
        </details>
    }
}

fn storage_of(value: &str) -> Option<StorageKind> {
    Some(if value == "memory" { StorageKind::Memory } else { StorageKind::Browser })
}

/// The two buttons for starting again.
fn beginnings(same: Callback<MouseEvent>, fresh: Callback<MouseEvent>) -> Html {
    html! {
        <>
            <button data-testid="restart-same" onclick={same}
                title={text::AGAIN_HINT}>
                { icon(Icon::Again) }{ text::AGAIN }
            </button>
            <button data-testid="restart-new" onclick={fresh}
                title={text::NEW_SEED_HINT}>
                { icon(Icon::Dice) }{ text::NEW_SEED }
            </button>
        </>
    }
}

fn number_option(number: u8, selected: bool) -> Html {
    html! { <option value={number.to_string()} {selected}>{ number }</option> }
}

/// Saving and loading an experiment.
fn files(visitor: &Visitor) -> Html {
    let save = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.save())
    };
    let link = {
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.copy_link())
    };
    let visitor = visitor.clone();
    let load = Callback::from(move |event: Event| {
        let visitor = visitor.clone();
        spawn_local(async move {
            match dom::chosen_file(event).await {
                Some(text) => visitor.begin_if_allowed(Beginning::Saved(text)),
                None => visitor.notice(text::UNREADABLE),
            }
        });
    });
    html! {
        <>
            <button data-testid="copy-link" onclick={link} title={moments::LINK_HINT}>
                { moments::LINK }
            </button>
            <button data-testid="save" onclick={save} title={text::SAVE_HINT}>
                { icon(Icon::Save) }{ text::SAVE }
            </button>
            <label class="button" title={text::LOAD_HINT}>
                { icon(Icon::Open) }{ text::LOAD }
                <input class="hidden" type="file" accept=".json,application/json"
                    data-testid="load" onchange={load} />
            </label>
        </>
    }
}
