//! The actions of a node: the frequent ones for its popover, and the others with its state.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, NodeNumber, NodeView};
use yew::prelude::*;

use super::explained::explained;
use super::icon::{Icon, icon};
use crate::hooks::{Visitor, use_slice, use_visitor};
use crate::state::display::solution_uses;
use crate::state::{Msg, Popover, Selection, State};
use crate::words::{self, labels::node as text, panels};

#[derive(Properties, PartialEq)]
pub struct Props {
    pub node: NodeNumber,
}

/// The node, and the ids of those [`roles`] that the step needs at once.
fn view(state: &State, node: &NodeNumber) -> Option<(NodeView, Vec<&'static str>)> {
    // The timer is omitted, because it changes with every frame. An arc on the ring shows it.
    let view = NodeView { election: None, ..state.node(*node)?.clone() };
    let is_used =
        |id: &&str| state.classroom.lesson().is_some_and(|it| solution_uses(it.task(), id));
    Some((view, ["elect", "transfer"].into_iter().filter(is_used).chain(["promote"]).collect()))
}

#[component]
pub(crate) fn NodePanel(props: &Props) -> Html {
    let visitor = use_visitor();
    let nodes = use_slice((), |state, ()| state.ring());
    let Some((view, wanted)) = use_slice(props.node, view) else { return html! {} };
    let role = |it: Item| button(&visitor, it.id, it.words, it.action);
    html! {
        <div class="inspect" data-testid="node-panel" data-node={view.id.to_string()}>
            <h2>{ words::node_first(view.id) }
                <span class={classes!("role", format!("is-{}", view.condition.name()))}>
                    { words::role_or_condition(&view) }
                </span>
            </h2>
            <p>{ explained(&panels::about_node(&view)) }</p>
            <div class="actions">
                { for roles(&view, |id| !wanted.contains(&id)).into_iter().map(role) }
                { button(&visitor, "remove", text::REMOVE, Action::RemoveNode(view.id)) }
            </div>
            { facts(&view) }
            { disk_and_clock(&visitor, &view) }
            { links(&visitor, view.id, &nodes) }
        </div>
    }
}

/// A button for an action, with its id for tests, its label and its explanation.
fn button(
    visitor: &Visitor,
    id: &'static str,
    words: (&'static str, &'static str),
    act: Action,
) -> Html {
    let (label, title) = words;
    let visitor = visitor.clone();
    let onclick = Callback::from(move |_| visitor.act(act.clone()));
    html! { <button data-testid={format!("action-{id}")} {title} {onclick}>{ label }</button> }
}

/// An action in the menu of a node.
struct Item {
    /// For tests.
    id: &'static str,
    icon: Icon,
    /// Its label and its explanation.
    words: (&'static str, &'static str),
    /// What it does, in a few words.
    about: &'static str,
    key: &'static str,
    action: Action,
}

#[component]
pub fn NodeActions(props: &Props) -> Html {
    let visitor = use_visitor();
    let (has_details, is_live) =
        use_slice((), |state, ()| (state.popover == Popover::Details, state.live.is_some()));
    // The keys act only on a node that was selected with the keyboard.
    let has_keys = use_slice((), |state, ()| state.is_keyed);
    let Some((view, wanted)) = use_slice(props.node, view) else { return html! {} };
    let mut items = faults(&view);
    items.extend(roles(&view, |id| !is_live && wanted.contains(&id)));
    let item = |Item { id, icon: sign, words, about, key, action }: Item| {
        let visitor = visitor.clone();
        let onclick = Callback::from(move |_| visitor.act(action.clone()));
        html! {
            <button data-testid={format!("action-{id}")} title={words.1} {onclick}>
                { icon(sign) }<span>{ words.0 }</span>
                if has_keys { <kbd aria-hidden="true">{ key }</kbd> }
                if !has_details { <small>{ about }</small> }
            </button>
        }
    };
    let onclick = {
        let extent = if has_details { Popover::Actions } else { Popover::Details };
        let visitor = visitor.clone();
        Callback::from(move |_| visitor.dispatch(Msg::Popover(extent)))
    };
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
fn faults(view: &NodeView) -> Vec<Item> {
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
fn roles(view: &NodeView, is_wanted: impl Fn(&'static str) -> bool) -> Vec<Item> {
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

fn disk_and_clock(visitor: &Visitor, view: &NodeView) -> Html {
    let node = view.id;
    let one = |id, words, action| button(visitor, id, words, action);
    let fill = if view.disk_full { text::FREE_DISK } else { text::FILL_DISK };
    html! {
        <>
            <h3>{ text::DISK_AND_CLOCK }</h3>
            <div class="actions">
                { one("lose-disk", text::LOSE_DISK, Action::LoseDisk(node)) }
                { one("tear-log", text::TEAR_LOG, Action::TearLog(node)) }
                { one("corrupt-log", text::CORRUPT_LOG, Action::CorruptLog(node)) }
                { one("damage-disk", text::DAMAGE_DISK, Action::DamageDisk(node)) }
                { one("fill-disk", fill, Action::FillDisk(node, !view.disk_full)) }
                if view.disk_latency_us < 50_000 {
                    { one("slow-disk", text::SLOW_DISK, Action::SlowDisk(node, 80.0)) }
                } else {
                    { one("fast-disk", text::FAST_DISK, Action::SlowDisk(node, 0.5)) }
                }
                { one("clock-fast", text::CLOCK_FAST, Action::SkewClock(node, 1.5)) }
                { one("clock-slow", text::CLOCK_SLOW, Action::SkewClock(node, 0.5)) }
                if view.clock_permille != 1000 {
                    { one("clock-right", text::CLOCK_RIGHT, Action::SkewClock(node, 1.0)) }
                }
            </div>
        </>
    }
}

fn facts(view: &NodeView) -> Html {
    let row = |name: &'static str, value: String| {
        html! { <><dt>{ explained(name) }</dt><dd>{ value }</dd></> }
    };
    let none = || text::NONE.to_string();
    let votes: Vec<_> = view.votes.iter().map(ToString::to_string).collect();
    html! {
        <>
            <h3>{ text::KNOWS }</h3>
            <dl class="facts">
                { row(text::TERM, view.term.to_string()) }
                { row(text::LEADER, view.leader.map_or_else(none, words::node)) }
                { row(text::VOTED_FOR, view.voted_for.map_or_else(none, words::node)) }
                if !votes.is_empty() { { row(text::VOTES_FROM, votes.join(", ")) } }
                { row(text::LAST_ENTRY, view.last_index.to_string()) }
                { row(text::COMMITTED, view.commit.to_string()) }
                { row(text::APPLIED, view.applied.to_string()) }
                { row(text::REVISION, view.revision.to_string()) }
                <dt class="is-long">{ explained(text::MEMBER) }</dt>
                <dd class="is-long">{ format!("{:x}", view.member) }</dd>
            </dl>
        </>
    }
}

/// Buttons that select the links of a node, for visitors without a pointer.
fn links(visitor: &Visitor, node: NodeNumber, nodes: &[NodeNumber]) -> Html {
    let others = nodes.iter().filter(|other| **other != node);
    let link = |other: &NodeNumber| {
        let (visitor, a, b) = (visitor.clone(), node.min(*other), node.max(*other));
        let onclick = Callback::from(move |_| visitor.open_actions(Selection::Link(a, b)));
        html! { <button {onclick}>{ panels::link_to(*other) }</button> }
    };
    html! {
        <>
            <h3>{ text::LINKS }</h3>
            <div class="actions">{ for others.map(link) }</div>
        </>
    }
}
