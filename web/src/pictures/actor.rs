//! Draws a client or a terminal command in a picture. Clicking a client opens its actions.

use coracle_lab::protocol::queries::activity::RequestOrigin;
use coracle_lab::protocol::{ClientView, Condition, NodeNumber};
use yew::prelude::*;

use super::scene::Scene;
use super::{group, span};
use crate::cluster_view::Selection;
use crate::components::command::with_unbroken_flags;
use crate::control::{use_controller, use_slice};
use crate::strings::labels::terminal::STOP;
use crate::strings::{classroom, pictures as text};

/// Renders the client or the command that sent a request.
pub(super) fn for_origin(scene: &Scene, origin: RequestOrigin) -> Html {
    match (scene.client(origin), scene.command(origin)) {
        (Some(view), _) => client(view),
        (None, Some(typed)) => {
            let (id, line) = (typed.id, text::abbreviate(typed.line.as_bytes()));
            html! { <CommandActor {id} {line} is_running={typed.code.is_none()} /> }
        }
        (None, None) => group("actor is-ended", [span("actor-name", text::FORMER_CLIENT)]),
    }
}

/// Whether the client or the command that sent a request is running.
pub(super) fn is_running(scene: &Scene, origin: RequestOrigin) -> bool {
    scene.client(origin).is_some_and(|client| client.condition == Condition::Up)
        || scene.command(origin).is_some_and(|typed| typed.code.is_none())
}

pub(super) fn client(view: &ClientView) -> Html {
    let (name, doing) = (text::abbreviate(view.name.as_bytes()), classroom::client_status(view));
    html! { <ClientActor id={view.id} {name} {doing} condition={view.condition.name()} /> }
}

#[derive(Properties, PartialEq)]
struct ClientProps {
    id: NodeNumber,
    name: String,
    doing: &'static str,
    condition: &'static str,
}

#[component]
fn ClientActor(props: &ClientProps) -> Html {
    let control = use_controller();
    let ClientProps { id, ref name, doing, condition } = *props;
    // Set the test ID only in the row layout: the full cluster picture draws the client too.
    let is_only_view = use_slice((), |state, ()| state.view.geometry.plan.is_row);
    let onclick = Callback::from(move |event: MouseEvent| {
        // A click triggered from the keyboard has a click count of 0.
        match event.detail() {
            0 => control.view.open_actions(Selection::Client(id)),
            _ => control.view.select(Some(Selection::Client(id))),
        }
    });
    html! {
        <button class={classes!("actor", format!("is-{condition}"))} {onclick}
            data-client={id.to_string()} data-condition={condition}
            data-testid={is_only_view.then(|| format!("client-{id}"))}>
            { span("actor-name", name) }{ span("actor-state", doing) }
        </button>
    }
}

#[derive(Properties, PartialEq)]
struct CommandProps {
    id: u64,
    line: String,
    is_running: bool,
}

#[component]
fn CommandActor(props: &CommandProps) -> Html {
    let control = use_controller();
    let CommandProps { id, ref line, is_running } = *props;
    let onclick = Callback::from(move |_| control.driver.interrupt(id));
    html! {
        <div class={classes!("actor", (!is_running).then_some("is-ended"))}>
            <code class={classes!("actor-command", (line.len() > 30).then_some("is-long"))}>
                { with_unbroken_flags(line) }
            </code>
            if is_running {
                <button data-testid="picture-stop" aria-label={format!("{STOP} {line}")} {onclick}>
                    { STOP }
                </button>
            } else {
                { span("actor-state", text::EXITED) }
            }
        </div>
    }
}
