//! The client's buttons above the terminal, and the bar of frequent actions in a compact window.

use coracle_lab::protocol::NodeNumber;
use yew::prelude::*;

use super::NeedsCluster;
use super::forms::GROUPS;
use super::network::PartitionAndHeal;
use crate::control::{Controller, use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::model::Tab;
use crate::state::command::CommandLine;
use crate::state::workspace::{RequestDraft, WorkspaceMsg};
use crate::strings::labels::client as text;
use crate::strings::panels;
use crate::strings::pictures::ellipsize;
use crate::widgets::dropdown::{Dropdown, dropdown_label, heading, hint, option};

fn write(control: &Controller) {
    let (RequestDraft { key, value }, node) =
        control.store.get(|it| (it.workspace.draft.clone(), it.target_node()));
    if control.driver.reject_if_rewound() {
        return;
    }
    control.cluster.exec(
        &CommandLine::new("put").argument(&key).argument(&value).finish(),
        node,
        &[],
    );
    // Increment the value, so that the next write is distinguishable in the logs.
    if let Ok(number) = value.parse::<u32>() {
        control.change_workspace(WorkspaceMsg::Draft(RequestDraft {
            key,
            value: (u64::from(number) + 1).to_string(),
        }));
    }
}

/// Does a serializable read from the node `serializable_from`, or else a linearizable read.
fn read(control: &Controller, serializable_from: Option<NodeNumber>) {
    let (key, node, is_compact) = {
        let state = control.store.read();
        let node = serializable_from.or(state.target_node());
        (state.workspace.draft.key.clone(), node, state.is_compact())
    };
    let line = CommandLine::new("get")
        .flag("consistency", serializable_from.map_or("", |_| "s"))
        .argument(&key);
    control.cluster.exec(&line.finish(), node, &[]);
    if is_compact {
        control.change_workspace(WorkspaceMsg::Tab(Tab::Client));
    }
}

#[component]
pub(crate) fn ClientBar() -> Html {
    let control = use_controller();
    let draft = use_slice((), |state, ()| state.workspace.draft.clone());
    let is_compact = use_slice((), |state, ()| state.is_compact());
    let field =
        |id: &'static str, label: &'static str, value: &str, set: fn(&mut RequestDraft, String)| {
            let control = control.clone();
            let oninput = Callback::from(move |event: InputEvent| {
                let mut draft = control.store.read().workspace.draft.clone();
                set(&mut draft, dom::input_value(&event));
                control.change_workspace(WorkspaceMsg::Draft(draft));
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
    let request = |group: &super::forms::FormGroup| {
        let first = group.operations[0];
        let onclick = control.on(move |it| it.open_form(first));
        option(&format!("request-{}", first.id()), group.name, hint(group.description), onclick)
    };
    let more = html! { <>{ icon(Icon::More) }{ dropdown_label(text::MORE) }</> };
    html! {
        <form class="client-bar" {onsubmit} autocomplete="off">
            { field("client-key", text::KEY_FIELD, &draft.key, |it, key| it.key = key) }
            { field("client-value", text::VALUE_FIELD, &draft.value, |it, value| it.value = value) }
            if !is_compact {
                <button class="primary" type="submit" data-testid="write">
                    { icon(Icon::Write) }{ text::WRITE }
                </button>
                <ReadButton />
            }
            <Dropdown id="more-requests" class="opens-up" label={more} name={text::MORE}>
                { for GROUPS.iter().map(request) }
            </Dropdown>
        </form>
    }
}

#[component]
fn ReadButton() -> Html {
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
    let latest = hint(text::LATEST);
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
    let Some(RequestDraft { key, value }) = draft else { return html! {} };
    html! {
        <section class="action-bar" aria-label={text::FREQUENT_ACTIONS}>
            <NeedsCluster>
                <button class="primary" data-testid="write" onclick={control.on(write)}>
                    { text::WRITE }<code>{ ellipsize(&format!("{key}={value}"), 5) }</code>
                </button>
                <ReadButton />
                <PartitionAndHeal />
            </NeedsCluster>
        </section>
    }
}
