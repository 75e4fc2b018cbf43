//! The simulated clients that a lesson or a script has added: each one's status and output, and
//! buttons to pause, crash and disconnect it.

use coracle_lab::protocol::{Action, ClientView, Condition, NodeNumber};
use yew::prelude::*;

use crate::control::{use_controller, use_slice};
use crate::state::State;
use crate::strings::classroom as strings;
use crate::strings::labels::client::{REMOVE, REPAIR};
use crate::strings::labels::node::{CRASH, ISOLATE, PAUSE, RESTART, RESUME};

/// How many of a client's latest lines are shown.
const LINES_SHOWN: usize = 4;

/// The list of all clients.
#[component]
pub(crate) fn Clients() -> Html {
    let clients = use_slice((), |state, ()| state.view.lab.clients.clone());
    if clients.is_empty() {
        return html! {};
    }
    html! {
        <ul class="programs" aria-label={strings::CLIENTS}>
            { for clients.iter().map(|client| html! {
                <ClientItem key={client.id} client={client.clone()} is_selected=false />
            }) }
        </ul>
    }
}

#[derive(Properties, PartialEq)]
pub(crate) struct ClientDetailsProps {
    pub(crate) id: NodeNumber,
}

/// The panel of a client that was selected in the picture.
#[component]
pub(crate) fn ClientDetails(props: &ClientDetailsProps) -> Html {
    let client = use_slice(props.id, |state, id| {
        state.view.lab.clients.iter().find(|it| it.id == *id).cloned()
    });
    let Some(client) = client else { return html! {} };
    html! {
        <div class="inspect" data-testid="client-details">
            <ul class="programs" aria-label={strings::CLIENTS}>
                <ClientItem {client} is_selected=true />
            </ul>
        </div>
    }
}

#[derive(Properties, PartialEq)]
struct Props {
    client: ClientView,
    /// Whether this is the selected client's panel, which has space for more buttons.
    is_selected: bool,
}

#[component]
fn ClientItem(Props { client, is_selected }: &Props) -> Html {
    let control = use_controller();
    let id = client.id;
    let cut = use_slice(id, |state, id| cut_links(state, *id));
    let mut buttons = match client.condition {
        Condition::Up => {
            vec![(PAUSE.0, vec![Action::Pause(id)]), (CRASH.0, vec![Action::Crash(id)])]
        }
        Condition::Paused => vec![(RESUME.0, vec![Action::Resume(id)])],
        Condition::Down => vec![(RESTART.0, vec![Action::Restart(id)])],
        _ => Vec::new(),
    };
    if *is_selected {
        buttons.push(match cut.is_empty() {
            true => (ISOLATE.0, vec![Action::Isolate(id)]),
            false => (REPAIR, cut.iter().map(|node| Action::Mend(id, *node)).collect()),
        });
        buttons.push((REMOVE, vec![Action::RemoveClient(id)]));
    }
    let button = |(label, actions): (&'static str, Vec<Action>)| {
        let onclick = control.on(move |it| actions.iter().for_each(|a| it.cluster.act(a.clone())));
        let name = format!("{label} {}", client.name);
        html! { <button {onclick} aria-label={name}>{ label }</button> }
    };
    let lines = client.lines.iter().skip(client.lines.len().saturating_sub(LINES_SHOWN));
    html! {
        <li data-testid={format!("program-{id}")}>
            <div class="program-head">
                <b>{ &client.name }</b>
                <span class="faint">{ strings::client_status(client) }</span>
                { for buttons.into_iter().map(button) }
            </div>
            <ul class="program-lines">{ for lines.map(|line| html! { <li>{ line }</li> }) }</ul>
        </li>
    }
}

/// The nodes from which the client is disconnected.
fn cut_links(state: &State, client: NodeNumber) -> Vec<NodeNumber> {
    let mut nodes = state.view.ring();
    nodes.retain(|node| {
        state.view.directed_link(client, *node).cut || state.view.directed_link(*node, client).cut
    });
    nodes
}
