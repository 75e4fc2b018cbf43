//! The frequent actions of a node, as a menu beside it.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, NodeNumber, NodeView};
use yew::prelude::*;

use crate::cluster_view::{ClusterView, Popover, ViewMsg, use_actions, use_view, use_view_control};
use crate::icon::{Icon, icon};
use crate::words::labels::node as text;
use crate::words::panels;

#[derive(Properties, PartialEq)]
pub struct Props {
    pub node: NodeNumber,
}

/// The node, and the ids of those [`roles`] that the step needs at once.
pub(crate) fn view(
    state: &ClusterView,
    node: &NodeNumber,
) -> Option<(NodeView, Vec<&'static str>)> {
    // The timer is omitted, because it changes with every frame. An arc on the ring shows it.
    let view = NodeView { election: None, ..state.node(*node)?.clone() };
    Some((view, [&state.presentation.offered[..], &["promote"]].concat()))
}

/// An action in the menu of a node.
pub(crate) struct Item {
    /// For tests.
    pub(crate) id: &'static str,
    icon: Icon,
    /// Its label and its explanation.
    pub(crate) words: (&'static str, &'static str),
    /// What it does, in a few words.
    about: &'static str,
    key: &'static str,
    pub(crate) action: Action,
}

#[component]
pub fn NodeActions(props: &Props) -> Html {
    let (control, actions) = (use_view_control(), use_actions());
    let (has_details, is_live) =
        use_view((), |state, ()| (state.popover == Popover::Details, state.live.is_some()));
    // The keys act only on a node that was selected with the keyboard.
    let has_keys = use_view((), |state, ()| state.is_keyed);
    let Some((view, wanted)) = use_view(props.node, view) else { return html! {} };
    let mut items = faults(&view);
    items.extend(roles(&view, |id| !is_live && wanted.contains(&id)));
    let item = |Item { id, icon: sign, words, about, key, action }: Item| {
        let onclick = actions.on(action);
        html! {
            <button data-testid={format!("action-{id}")} title={words.1} {onclick}>
                { icon(sign) }<span>{ words.0 }</span>
                if has_keys { <kbd aria-hidden="true">{ key }</kbd> }
                if !has_details { <small>{ about }</small> }
            </button>
        }
    };
    let extent = if has_details { Popover::Actions } else { Popover::Details };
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
                <p>{ panels::about_node(&view) }</p>
            }
        </div>
    }
}

fn is_down(view: &NodeView) -> bool {
    matches!(view.condition, Condition::Down | Condition::Stopped(_))
}

/// The actions that stop a node or cut it off, and those that undo a stop.
pub(crate) fn faults(view: &NodeView) -> Vec<Item> {
    use text::briefly;
    let node = view.id;
    let item = |id, icon, words, about, key, action| Item { id, icon, words, about, key, action };
    let restart = Action::Restart(node);
    let mut items = vec![match is_down(view) {
        true => item("restart", Icon::Power, text::RESTART, briefly::RESTART, "C", restart),
        false => item("crash", Icon::Power, text::CRASH, briefly::CRASH, "C", Action::Crash(node)),
    }];
    if view.condition == Condition::Paused {
        let resume = Action::Resume(node);
        items.push(item("resume", Icon::Play, text::RESUME, briefly::RESUME, "P", resume));
    } else if !is_down(view) {
        let pause = Action::Pause(node);
        items.push(item("pause", Icon::Pause, text::PAUSE, briefly::PAUSE, "P", pause));
    }
    let isolate = Action::Isolate(node);
    items.push(item("isolate", Icon::Cut, text::ISOLATE, briefly::ISOLATE, "I", isolate));
    items
}

/// The actions that give a node another role, as far as `is_wanted` selects their ids.
pub(crate) fn roles(view: &NodeView, is_wanted: impl Fn(&'static str) -> bool) -> Vec<Item> {
    use text::briefly;
    let node = view.id;
    let item =
        |id, words, about, key, action| Item { id, icon: Icon::Crown, words, about, key, action };
    let mut items = Vec::new();
    if !is_down(view) && view.role != Role::Leader {
        let transfer = Action::Transfer(node);
        items.push(item("elect", text::ELECT, briefly::ELECT, "E", Action::Elect(node)));
        items.push(item("transfer", text::TRANSFER, briefly::TRANSFER, "L", transfer));
    }
    if view.role == Role::Learner {
        let promote = item("promote", text::PROMOTE, briefly::PROMOTE, "V", Action::Promote(node));
        items.push(Item { icon: Icon::Check, ..promote });
    }
    items.retain(|item| is_wanted(item.id));
    items
}
