//! The panel with a node's state and all its actions. In a lesson, it appears below the node's
//! menu.

use coracle_core::trace::Role;
use coracle_lab::protocol::{Action, Condition, FollowerView, NodeNumber, NodeView};
use yew::prelude::*;

use super::tooltips::with_tooltips;
use crate::cluster_view::cluster::drawn_role;
use crate::cluster_view::components::node_menu::{
    MenuItem, Props, fault_actions, menu_state, role_actions,
};
use crate::cluster_view::use_view;
use crate::control::{Controller, use_controller, use_slice};
use crate::state::State;
use crate::strings::labels::node as text;
use crate::strings::{self, panels};

/// At or above this fsync latency, the disk counts as slow, and the button offers to restore its
/// normal speed.
const SLOW_DISK_US: u32 = 50_000;

#[component]
pub(crate) fn NodePanel(props: &Props) -> Html {
    let control = use_controller();
    let is_full_panel = use_slice((), |state, ()| state.is_laboratory());
    let unreachable = use_slice(props.node, isolated_from);
    let successor = use_slice(props.node, transferee);
    let Some((view, in_menu)) = use_view(props.node, menu_state) else { return html! {} };
    let node = view.id;
    let item =
        |it: MenuItem| button(it.id, it.label_and_tooltip, control.action_callback(it.action));
    let reconnect = {
        let others = unreachable.clone();
        control.on(move |it| {
            others.iter().for_each(|other| it.cluster.act(Action::Mend(node, *other)))
        })
    };
    let process = fault_actions(&view, false).into_iter().map(|it| match it.action {
        Action::Isolate(_) if !unreachable.is_empty() => {
            button("reconnect", text::RECONNECT, reconnect.clone())
        }
        _ => item(it),
    });
    let transfer = successor.map(|to| control.action_callback(Action::Transfer(to)));
    let role = html! {
        <>
            { for transfer.map(|onclick|
                button("transfer-away", text::TRANSFER_FROM_LEADER, onclick)) }
            { for role_actions(&view, |id| is_full_panel || !in_menu.contains(&id))
                .into_iter().map(item) }
            { button("remove", text::REMOVE, control.action_callback(Action::RemoveNode(node))) }
        </>
    };
    let class = format!("is-{} is-{}", drawn_role(&view, true).name(), view.condition.name());
    let is_unusual = view.condition != Condition::Up || view.stall.is_some();
    html! {
        <div class="inspect" data-testid="node-panel" data-node={node.to_string()}>
            <h2 {class}>
                <span class="log-node" aria-hidden="true">{ node }</span>
                { strings::node_capitalized(node) }
                <small>{ strings::role_or_condition(&view) }</small>
                <code title={text::MEMBER}>{ format!("{:x}", view.member) }</code>
            </h2>
            { raft_variables(&view) }
            if is_unusual {
                <p>{ with_tooltips(&panels::describe_node(&view)) }</p>
            } else if view.role == Role::Leader {
                { follower_progress(&view.followers) }
            } else {
                { leader_and_votes(&view) }
            }
            <div class="faults">
                <h3>{ text::FAULTS }</h3>
                if is_full_panel { { button_row(text::PROCESS, process.collect()) } }
                { button_row(text::DISK, disk_buttons(&control, &view)) }
                { button_row(text::CLOCK, clock_buttons(&control, &view)) }
                { button_row(text::ROLE, role) }
            </div>
        </div>
    }
}

/// The best target for a leadership transfer: the running, reachable voter with the most entries.
fn transferee(state: &State, leader: &NodeNumber) -> Option<NodeNumber> {
    let can_lead = |it: &&FollowerView| {
        let node =
            state.view.node(it.node).filter(|_| !state.view.directed_link(*leader, it.node).cut);
        node.is_some_and(|node| node.condition == Condition::Up && node.role != Role::Learner)
    };
    let followers = state.view.node(*leader)?.followers.iter().filter(can_lead);
    followers.max_by_key(|it| it.matched).map(|it| it.node)
}

/// Returns all other nodes if this node is isolated from them, and otherwise an empty list.
fn isolated_from(state: &State, node: &NodeNumber) -> Vec<NodeNumber> {
    let mut others = state.view.ring();
    others.retain(|other| other != node);
    if others.iter().all(|other| state.view.directed_link(*node, *other).cut) {
        others
    } else {
        Vec::new()
    }
}

/// A button with a test ID, a label and a tooltip.
fn button(id: &str, words: (&'static str, &'static str), onclick: Callback<MouseEvent>) -> Html {
    let (label, title) = words;
    html! { <button data-testid={format!("action-{id}")} {title} {onclick}>{ label }</button> }
}

fn button_row(name: &'static str, buttons: Html) -> Html {
    html! { <><span>{ name }</span><div role="group" aria-label={name}>{ buttons }</div></> }
}

fn disk_buttons(control: &Controller, view: &NodeView) -> Html {
    let node = view.id;
    let fill = if view.disk_full { text::FREE_DISK } else { text::FILL_DISK };
    let actions = [
        match view.disk_latency_us < SLOW_DISK_US {
            true => ("slow-disk", text::SLOW_DISK, Action::SlowDisk(node, 80.0)),
            false => ("fast-disk", text::FAST_DISK, Action::SlowDisk(node, 0.5)),
        },
        ("fill-disk", fill, Action::FillDisk(node, !view.disk_full)),
        ("lose-disk", text::WIPE_DISK, Action::LoseDisk(node)),
        ("tear-log", text::TORN_WRITE, Action::TearLog(node)),
        ("corrupt-log", text::CORRUPT_LOG, Action::CorruptLog(node)),
        ("damage-disk", text::SELF_HEAL, Action::DamageDisk(node)),
    ];
    actions
        .into_iter()
        .map(|(id, words, it)| button(id, words, control.action_callback(it)))
        .collect()
}

fn clock_buttons(control: &Controller, view: &NodeView) -> Html {
    let choice = |(id, permille): (&str, u32)| {
        let (rate, is_chosen) = (f64::from(permille) / 1000.0, view.clock_permille == permille);
        html! {
            <button class={classes!("segment", is_chosen.then_some("is-chosen"))}
                data-testid={format!("action-clock-{id}")} aria-pressed={is_chosen.to_string()}
                onclick={control.action_callback(Action::SkewClock(view.id, rate))}>
                { format!("{rate}×") }
            </button>
        }
    };
    let rates = [("slow", 500), ("right", 1000), ("fast", 1500)];
    html! { <div class="segments">{ for rates.map(choice) }</div> }
}

fn variable_row(name: &'static str, value: String) -> Html {
    html! { <div><dt>{ with_tooltips(name) }</dt><dd>{ value }</dd></div> }
}

fn format_optional_node(node: Option<NodeNumber>) -> String {
    node.map_or_else(|| text::NONE.to_owned(), |node| node.to_string())
}

/// The variables of the Raft paper.
fn raft_variables(view: &NodeView) -> Html {
    html! {
        <dl class="variables">
            { variable_row(text::TERM, view.term.to_string()) }
            { variable_row(text::VOTED_FOR, format_optional_node(view.voted_for)) }
            { variable_row(text::COMMITTED, view.commit.to_string()) }
            { variable_row(text::APPLIED, view.applied.to_string()) }
        </dl>
    }
}

fn leader_and_votes(view: &NodeView) -> Html {
    let votes: Vec<_> = view.votes.iter().map(ToString::to_string).collect();
    html! {
        <dl class="variables is-secondary">
            { variable_row(text::LEADER, format_optional_node(view.leader)) }
            if !votes.is_empty() { { variable_row(text::VOTES_RECEIVED, votes.join(", ")) } }
        </dl>
    }
}

fn follower_progress(followers: &[FollowerView]) -> Html {
    let name = |it: &FollowerView| match followers.len() {
        ..=4 => strings::node_capitalized(it.node),
        _ => it.node.to_string(),
    };
    let heading = |it| html! { <th scope="col">{ name(it) }</th> };
    let row = |name: &'static str, value: fn(&FollowerView) -> u64| {
        html! {
            <tr>
                <th scope="row">{ with_tooltips(name) }</th>
                { for followers.iter().map(|it| html! { <td>{ value(it) }</td> }) }
            </tr>
        }
    };
    html! {
        if !followers.is_empty() {
            <table class="followers">
                <tr><td />{ for followers.iter().map(heading) }</tr>
                { row(text::NEXT_INDEX, |it| it.next) }
                { row(text::MATCH_INDEX, |it| it.matched) }
            </table>
        }
    }
}
