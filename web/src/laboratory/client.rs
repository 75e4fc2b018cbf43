//! The client's buttons above the terminal, and the bar of frequent actions in a compact window.

use coracle_lab::outlook::better_node;
use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::NeedsCluster;
use super::forms::GROUPS;
use super::network::PartitionAndHeal;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::model::Tab;
use crate::state::State;
use crate::state::command::Line;
use crate::state::workspace::{Change, Draft};
use crate::widgets::dropdown::{Dropdown, heading, opener, option, remark};
use crate::words::labels::client as text;
use crate::words::panels;
use crate::words::pictures::clipped;

/// The chosen node. With "Any node", it is one that can serve the request. The command records it,
/// so that a replay asks the same node.
fn node_to_ask(state: &State) -> Option<NodeNumber> {
    state.target().or_else(|| better_node(state.present()))
}

fn write(control: &Controller) {
    let (Draft { key, value }, node) =
        control.store.get(|it| (it.workspace.draft.clone(), node_to_ask(it)));
    if control.driver.refuses_in_past() {
        return;
    }
    control.cluster.exec(&Line::new("put").argument(&key).argument(&value).finish(), node, &[]);
    // The next write then differs from this one in the logs.
    if let Ok(number) = value.parse::<u32>() {
        control.arrange(Change::Draft(Draft { key, value: (u64::from(number) + 1).to_string() }));
    }
}

/// Reads the copy of one node, or else linearizably.
fn read(control: &Controller, copy_of: Option<NodeNumber>) {
    let (key, node, is_compact) = {
        let state = control.store.read();
        let node = copy_of.or_else(|| node_to_ask(&state));
        (state.workspace.draft.key.clone(), node, state.is_compact())
    };
    let line = Line::new("get").flag("consistency", copy_of.map_or("", |_| "s")).argument(&key);
    control.cluster.exec(&line.finish(), node, &[]);
    if is_compact {
        control.arrange(Change::Tab(Tab::Client));
    }
}

#[component]
pub(crate) fn ClientBar() -> Html {
    let control = use_controller();
    let draft = use_slice((), |state, ()| state.workspace.draft.clone());
    let is_compact = use_slice((), |state, ()| state.is_compact());
    let field =
        |id: &'static str, label: &'static str, value: &str, set: fn(&mut Draft, String)| {
            let control = control.clone();
            let oninput = Callback::from(move |event: InputEvent| {
                let mut draft = control.store.read().workspace.draft.clone();
                set(&mut draft, dom::value(&event));
                control.arrange(Change::Draft(draft));
            });
            html! {
                <label class="client-field">
                    { label }
                    <input data-testid={id} value={value.to_owned()} {oninput} spellcheck="false"
                        autocapitalize="off" />
                </label>
            }
        };
    let onsubmit = control.on(write).reform(|event: SubmitEvent| event.prevent_default());
    let request = |group: &super::forms::Group| {
        let first = group.operations[0];
        let onclick = control.on(move |it| it.open_form(first));
        option(&format!("request-{}", first.id()), group.name, remark(group.about), onclick)
    };
    let more = html! { <>{ icon(Icon::More) }{ opener(text::MORE) }</> };
    html! {
        <form class="client-bar" {onsubmit} autocomplete="off">
            { field("client-key", text::KEY_FIELD, &draft.key, |it, key| it.key = key) }
            { field("client-value", text::VALUE_FIELD, &draft.value, |it, value| it.value = value) }
            if !is_compact {
                <button class="primary" type="submit" data-testid="write">
                    { icon(Icon::Write) }{ text::WRITE }
                </button>
                <Read />
            }
            <Dropdown id="more-requests" class="opens-up" label={more} name={text::MORE}>
                { for GROUPS.iter().map(request) }
            </Dropdown>
        </form>
    }
}

#[component]
fn Read() -> Html {
    let control = use_controller();
    let nodes = use_slice((), |state, ()| state.view.ring());
    let from = |node: &NodeNumber| {
        let node = *node;
        html! {
            <button type="button" data-testid={format!("read-serializable-{node}")}
                aria-label={panels::serializable_read(node)}
                onclick={control.on(move |it| read(it, Some(node)))}>{ node }</button>
        }
    };
    let latest = remark(text::LATEST);
    let linearizable = control.on(|it| read(it, None));
    html! {
        <div class="joined read">
            <button type="button" data-testid="read" onclick={linearizable.clone()}>
                { icon(Icon::Read) }{ text::READ }
            </button>
            <Dropdown id="read-options" class="opens-up" button="" label={icon(Icon::Down)}
                name={text::READ_OPTIONS}>
                { option("read-linearizable", text::LINEARIZABLE_READ, latest, linearizable) }
                <hr />
                { heading(text::SERIALIZABLE_READ) }
                <div class="option node-choices">{ for nodes.iter().map(from) }</div>
                <p class="options-note">{ text::MAY_BE_STALE }</p>
            </Dropdown>
        </div>
    }
}

#[component]
pub(crate) fn ActionBar() -> Html {
    let control = use_controller();
    let draft =
        use_slice((), |state, ()| state.is_compact().then(|| state.workspace.draft.clone()));
    let Some(Draft { key, value }) = draft else { return html! {} };
    html! {
        <section class="action-bar" aria-label={text::FREQUENT}>
            <NeedsCluster>
                <button class="primary" data-testid="write" onclick={control.on(write)}>
                    { text::WRITE }<code>{ clipped(&format!("{key}={value}"), 5) }</code>
                </button>
                <Read />
                <PartitionAndHeal />
            </NeedsCluster>
        </section>
    }
}
