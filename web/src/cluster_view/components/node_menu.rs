//! The menu with a node's most common actions.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, NodeNumber, NodeView};
use yew::prelude::*;

use crate::cluster_view::{
    ClusterView, PopoverMode, ViewMsg, use_actions, use_view, use_view_control,
};
use crate::icon::{Icon, icon};
use crate::strings::labels::node as text;
use crate::strings::panels;

#[derive(Properties, PartialEq)]
pub struct Props {
    pub node: NodeNumber,
}

/// The node's state, and the IDs of the role actions that its menu shows before "More" is expanded.
pub(crate) fn menu_state(
    state: &ClusterView,
    node: &NodeNumber,
) -> Option<(NodeView, Vec<&'static str>)> {
    // The timer is omitted, because it changes with every frame. An arc on the ring shows it.
    let view = NodeView { election: None, ..state.node(*node)?.clone() };
    Some((view, [&state.presentation.featured_actions[..], &["promote"]].concat()))
}

/// An action in the menu of a node.
pub(crate) struct MenuItem {
    /// The action's ID, for tests.
    pub(crate) id: &'static str,
    icon: Icon,
    /// The action's label and tooltip.
    pub(crate) label_and_tooltip: (&'static str, &'static str),
    /// A short description of the action.
    description: &'static str,
    key: &'static str,
    pub(crate) action: Action,
}

#[component]
pub fn NodeActions(props: &Props) -> Html {
    let (control, actions) = (use_view_control(), use_actions());
    let (has_details, is_live) =
        use_view((), |state, ()| (state.popover == PopoverMode::Details, state.live.is_some()));
    // Shortcuts apply only to a node that was selected with the keyboard.
    let has_keys = use_view((), |state, ()| state.is_keyboard_selection);
    let Some((view, wanted)) = use_view(props.node, menu_state) else { return html! {} };
    let mut items = fault_actions(&view, is_live);
    items.extend(role_actions(&view, |id| !is_live && wanted.contains(&id)));
    let item =
        |MenuItem { id, icon: sign, label_and_tooltip, description, key, action }: MenuItem| {
            let onclick = actions.on(action);
            html! {
                <button data-testid={format!("action-{id}")} title={label_and_tooltip.1} {onclick}>
                    { icon(sign) }<span>{ label_and_tooltip.0 }</span>
                    if has_keys { <kbd aria-hidden="true">{ key }</kbd> }
                    if !has_details { <small>{ description }</small> }
                </button>
            }
        };
    let extent = if has_details { PopoverMode::Actions } else { PopoverMode::Details };
    let onclick = control.on(ViewMsg::Popover(extent));
    html! {
        <div class="menu" data-testid="quick-actions" data-of={view.id.to_string()}>
            { for items.into_iter().map(item) }
            if !is_live {
                <button class="menu-more" data-testid="more" {onclick}
                    aria-expanded={has_details.to_string()}>
                    { icon(Icon::More) }<span>{ text::MORE }</span>{ icon(Icon::Right) }
                </button>
            }
            if matches!(view.condition, Condition::Stopped(_)) && !has_details {
                <p>{ panels::describe_node(&view) }</p>
            }
        </div>
    }
}

fn is_down(view: &NodeView) -> bool {
    matches!(view.condition, Condition::Down | Condition::Stopped(_))
}

/// The actions that crash, pause or isolate a node, and those that restart or resume it. A real
/// member's machine keeps running, so it has only one way to crash.
pub(crate) fn fault_actions(view: &NodeView, is_live: bool) -> Vec<MenuItem> {
    use text::menu_hints;
    let node = view.id;
    let item = |id, icon, label_and_tooltip, description, key, action| MenuItem {
        id,
        icon,
        label_and_tooltip,
        description,
        key,
        action,
    };
    let crash = |hint| item("crash", Icon::Power, text::CRASH, hint, "Alt+C", Action::Crash(node));
    let mut items = if is_down(view) {
        let restart = Action::Restart(node);
        vec![item("restart", Icon::Power, text::RESTART, menu_hints::RESTART, "Alt+C", restart)]
    } else if is_live {
        vec![crash(menu_hints::CRASH)]
    } else {
        let kill =
            item("kill", Icon::Close, text::KILL, menu_hints::KILL, "Alt+K", Action::Kill(node));
        vec![crash(menu_hints::POWER_LOSS), kill]
    };
    if view.condition == Condition::Paused {
        let resume = Action::Resume(node);
        items.push(item("resume", Icon::Play, text::RESUME, menu_hints::RESUME, "Alt+P", resume));
    } else if !is_down(view) {
        let pause = Action::Pause(node);
        items.push(item("pause", Icon::Pause, text::PAUSE, menu_hints::PAUSE, "Alt+P", pause));
    }
    let isolate = Action::Isolate(node);
    items.push(item("isolate", Icon::Cut, text::ISOLATE, menu_hints::ISOLATE, "Alt+I", isolate));
    items
}

/// The actions that change a node's role, filtered by `is_wanted` on their IDs.
pub(crate) fn role_actions(
    view: &NodeView,
    is_wanted: impl Fn(&'static str) -> bool,
) -> Vec<MenuItem> {
    use text::menu_hints;
    let node = view.id;
    let item = |id, label_and_tooltip, description, key, action| MenuItem {
        id,
        icon: Icon::Crown,
        label_and_tooltip,
        description,
        key,
        action,
    };
    let mut items = Vec::new();
    if !is_down(view) && view.role != Role::Leader {
        let transfer = Action::Transfer(node);
        items.push(item("elect", text::ELECT, menu_hints::ELECT, "Alt+A", Action::Elect(node)));
        items.push(item("transfer", text::TRANSFER, menu_hints::TRANSFER, "Alt+L", transfer));
    }
    if view.role == Role::Learner {
        let promote =
            item("promote", text::PROMOTE, menu_hints::PROMOTE, "Alt+V", Action::Promote(node));
        items.push(MenuItem { icon: Icon::Check, ..promote });
    }
    items.retain(|item| is_wanted(item.id));
    items
}
