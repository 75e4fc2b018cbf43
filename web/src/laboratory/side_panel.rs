//! The side panel: the selection's details or a form, and the event feed.

use yew::prelude::*;

use super::NeedsCluster;
use super::feed::FeedPanel;
use super::forms::Forms;
use crate::cluster_view::{DETAILS_ID, Selection};
use crate::components::clients::ClientDetails;
use crate::components::command_trace::CommandPanel;
use crate::components::message_panel::MessageFields;
use crate::components::node_panel::NodePanel;
use crate::control::{use_controller, use_slice};
use crate::dom;
use crate::icon::{Icon, icon};
use crate::state::workspace::{SidePanelContent, WorkspaceMsg};
use crate::strings::labels::{CLOSE, side_panel as text};

#[component]
pub(crate) fn SidePanel() -> Html {
    let control = use_controller();
    let (is_open, is_compact) =
        use_slice((), |state, ()| (state.has_side_panel(), state.is_compact()));
    let details = use_slice((), |state, ()| state.details().cloned());
    // Restore the focus when the focused button is removed, either by its own action or because the
    // panel closes.
    let subject = use_slice((), |state, ()| match state.details() {
        Some(SidePanelContent::Selected(Selection::Node(node))) => {
            state.view.node(*node).map(|it| (it.role, it.condition.clone()))
        }
        _ => None,
    });
    let was_open = use_mut_ref(|| false);
    use_effect_with((details.is_some(), subject), move |&(has_details, _)| {
        if was_open.replace(has_details) && dom::focus_matches("body") {
            dom::focus(if has_details { DETAILS_ID } else { "events" });
        }
    });
    if !is_open {
        return html! {};
    }
    let node = match details {
        Some(SidePanelContent::Selected(Selection::Node(node))) => Some(node),
        _ => None,
    };
    let close = control.on(|it| {
        if !it.view.return_focus(".side-panel *") {
            dom::focus("events");
        }
        it.change_workspace(WorkspaceMsg::SidePanel(false));
    });
    html! {
        <section class="side-panel" data-testid="side-panel" aria-label={text::TITLE}>
            if let Some(details) = details {
                <div id={DETAILS_ID} class="details" tabindex="-1">
                    <NeedsCluster>{ content(details) }</NeedsCluster>
                </div>
            }
            <button class="quiet side-close" data-testid="side-close" aria-label={CLOSE}
                onclick={close}>{ icon(Icon::Close) }</button>
            if !is_compact { <FeedPanel {node} /> }
        </section>
    }
}

fn content(details: SidePanelContent) -> Html {
    match details {
        SidePanelContent::Selected(Selection::Node(node)) => html! { <NodePanel {node} /> },
        SidePanelContent::Selected(Selection::Client(id)) => html! { <ClientDetails {id} /> },
        SidePanelContent::Selected(Selection::Command(command)) => {
            html! { <CommandPanel {command} /> }
        }
        SidePanelContent::Selected(Selection::Message(flight)) => {
            html! { <MessageFields {flight} /> }
        }
        SidePanelContent::Selected(Selection::Link(..)) => html! {},
        SidePanelContent::Form(operation) => html! { <Forms {operation} /> },
    }
}
