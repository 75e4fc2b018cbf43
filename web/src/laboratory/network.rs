//! The buttons below the ring: partitions, the settings of all links, and the number of nodes.

use coracle_lab::availability;
use coracle_lab::protocol::{Action, MAX_NODES, NetworkChange, NodeNumber};
use yew::prelude::*;

use super::NeedsCluster;
use crate::cluster_view::cluster::leader;
use crate::components::slider::Slider;
use crate::control::{Controller, use_controller, use_slice};
use crate::icon::{Icon, icon};
use crate::strings::labels::faults as text;
use crate::strings::{node_capitalized, panels};
use crate::widgets::dropdown::{Dropdown, dropdown_label, heading, option, shortcut};

#[component]
pub(crate) fn NetworkBar() -> Html {
    let control = use_controller();
    let count = use_slice((), |state, ()| state.view.ring().len());
    let network = html! { <>{ icon(Icon::Tools) }{ dropdown_label(text::NETWORK) }</> };
    html! {
        <div class="network-bar">
            <NeedsCluster>
                <PartitionAndHeal />
                <Dropdown id="network" class="opens-up opens-right" label={network}
                    name={text::NETWORK}>
                    <NetworkOptions />
                </Dropdown>
                <div class="joined node-count">
                    <button data-testid="remove-node" aria-label={text::REMOVE_NODE}
                        title={text::REMOVE_NODE} disabled={count < 2}
                        onclick={control.on(remove_last_node)}>{ icon(Icon::Minus) }</button>
                    <span>{ panels::node_count(count) }</span>
                    <Dropdown id="add" class="opens-up" label={icon(Icon::Plus)} button=""
                        name={text::ADD} disabled={count >= MAX_NODES.into()}>
                        <AddNode />
                    </Dropdown>
                </div>
            </NeedsCluster>
        </div>
    }
}

pub(super) fn remove_last_node(control: &Controller) {
    let last = control.store.read().view.ring().pop();
    last.into_iter().for_each(|node| control.cluster.act(Action::RemoveNode(node)));
}

#[component]
pub(super) fn AddNode() -> Html {
    let control = use_controller();
    let [voter, learner] = [Action::AddNode(true), Action::AddLearner(true)];
    html! {
        <>
            { option("add-node", text::ADD_NODE, shortcut("Alt+N"),
                control.action_callback(voter)) }
            { option("add-learner", text::ADD_LEARNER, html! {}, control.action_callback(learner)) }
        </>
    }
}

#[component]
pub(super) fn PartitionAndHeal() -> Html {
    let control = use_controller();
    let disabled = use_slice((), |state, ()| state.view.ring().len() < 2);
    let label = html! { <>{ icon(Icon::Cut) }{ text::PARTITION }</> };
    html! {
        <>
            <Dropdown id="partition" class="opens-up opens-right" button="" {label} {disabled}>
                <Partitions />
            </Dropdown>
            <button data-testid="heal-network" title={text::HEAL_NETWORK_HINT}
                onclick={control.action_callback(Action::HealNetwork(true))}>
                { icon(Icon::Heal) }{ text::HEAL_NETWORK }
            </button>
        </>
    }
}

/// The menu that partitions the network without drawing a line.
#[component]
fn Partitions() -> Html {
    let control = use_controller();
    let (nodes, leader) = use_slice((), |state, ()| (state.view.ring(), leader(&state.view.lab)));
    let voters: Vec<NodeNumber> = use_slice((), |state, ()| {
        availability::voters(&state.view.lab).nodes.iter().map(|it| it.id).collect()
    });
    let chosen = use_state(Vec::<NodeNumber>::new);
    let partition = |group: &[NodeNumber]| {
        let (group, rest) = nodes.iter().partition(|node| group.contains(node));
        control.action_callback(Action::Partition(vec![rest, group]))
    };
    let toggle = |node: &NodeNumber| {
        let is_chosen = chosen.contains(node);
        let mut next = (*chosen).clone();
        next.retain(|other| other != node);
        next.extend((!is_chosen).then_some(*node));
        html! {
            <button class={classes!(is_chosen.then_some("is-chosen"))} data-stays=""
                data-testid={format!("partition-{node}")} aria-label={node_capitalized(*node)}
                aria-pressed={is_chosen.to_string()}
                onclick={chosen.setter().to_callback().reform(move |_| next.clone())}>
                { node }
            </button>
        }
    };
    let first = voters.iter().position(|node| Some(*node) == leader).unwrap_or(0);
    let size = voters.len().saturating_sub(1) / 2;
    let with_leader = partition(&neighbours(&voters, first, size));
    let without = partition(&neighbours(&voters, first + voters.len() - size, size));
    html! {
        <>
            // Offer this partition only if a minority exists, which is not the case with two
            // voters.
            if leader.is_some() && size > 0 {
                { option("partition-leader", text::LEADER_IN_MINORITY, html! {}, with_leader) }
                { option("partition-followers", text::LEADER_IN_MAJORITY, html! {}, without) }
                <hr />
            }
            { heading(text::CHOOSE_GROUP) }
            <div class="option node-choices">
                { for nodes.iter().map(toggle) }
                <button data-testid="partition-chosen" onclick={partition(&chosen)}
                    disabled={chosen.is_empty() || chosen.len() == nodes.len()}>
                    { text::APPLY_PARTITION }
                </button>
            </div>
            <hr />
            <p class="options-note">{ text::DRAW_HINT }</p>
        </>
    }
}

/// Consecutive nodes of the ring, so that a line can separate them from the rest.
fn neighbours(nodes: &[NodeNumber], first: usize, count: usize) -> Vec<NodeNumber> {
    nodes.iter().cycle().skip(first).take(count).copied().collect()
}

#[component]
pub(super) fn NetworkOptions() -> Html {
    let control = use_controller();
    let network = use_slice((), |state, ()| state.view.lab.network);
    let change = |make: fn(f64) -> NetworkChange| {
        let control = control.clone();
        Callback::from(move |value| control.cluster.act(Action::Network(make(value))))
    };
    let millis = |micros: u32| f64::from(micros) / 1000.0;
    let percent = |ppm: u32| f64::from(ppm) / 10_000.0;
    html! {
        <>
            <Slider label={text::DELAY} unit="ms" id="network-delay" max={200.0}
                value={millis(network.delay_us)} onchange={change(|value| NetworkChange {
                    delay_ms: Some(value), ..NetworkChange::default() })} />
            <Slider label={text::JITTER} unit="ms" id="network-jitter" max={200.0}
                value={millis(network.jitter_us)} onchange={change(|value| NetworkChange {
                    jitter_ms: Some(value), ..NetworkChange::default() })} />
            <Slider label={text::LOSS} unit="%" id="network-loss" max={100.0}
                value={percent(network.loss_ppm)} onchange={change(|value| NetworkChange {
                    loss: Some(value / 100.0), ..NetworkChange::default() })} />
            <Slider label={text::DUPLICATE} unit="%" id="network-duplicate" max={100.0}
                value={percent(network.duplicate_ppm)} onchange={change(|value| NetworkChange {
                    duplicate: Some(value / 100.0), ..NetworkChange::default() })} />
            <hr />
            { option("heal", text::HEAL, shortcut("Alt+H"),
                control.action_callback(Action::Heal(true))) }
        </>
    }
}
