//! The moves of a challenge as buttons, the count of those that were made, and the ways on from a
//! solution.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::lesson::Move;
use coracle_lessons::play::challenge::names;
use coracle_lessons::script::Instruction;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use super::text::texts;
use crate::cluster_view::Selection;
use crate::control::use_slice;
use crate::library::load::link;
use crate::state::classroom::{Cluster, Direction, Open, Phase};
use crate::words::directed as words;

fn label(it: &Move) -> String {
    format!("{} {}", it.say, it.choice).trim().to_owned()
}

/// The nodes and clients that the script of a move names by their numbers.
fn targets(it: &Move) -> Vec<NodeNumber> {
    let of = |instruction: &Instruction| match instruction {
        Instruction::Exec(command) => command.node.clone().unwrap_or_default(),
        // Scripts have nodes as texts, and other numbers without quotes.
        Instruction::Act(action) => action.clone(),
        Instruction::Acts(actions) => actions.concat(),
        _ => String::new(),
    };
    let texts: Vec<String> = it.script.iter().map(of).collect();
    texts.iter().flat_map(|text| text.split('"')).filter_map(|word| word.parse().ok()).collect()
}

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) selection: Selection,
}

/// The moves of a node, link or client, for its popover.
#[component]
pub(crate) fn MovesOf(props: &Props) -> Html {
    let control = use_classroom();
    let moves = use_slice(props.selection.clone(), |state, selection| {
        let rules = state.classroom.lesson().and_then(|open| open.task().challenge.as_ref());
        let applies = |it: &&Move| match *selection {
            Selection::Node(one) | Selection::Client(one) => targets(it).contains(&one),
            Selection::Link(a, b) => [a, b].iter().all(|end| targets(it).contains(end)),
            _ => false,
        };
        rules.iter().flat_map(|rules| &rules.moves).filter(applies).cloned().collect::<Vec<_>>()
    });
    let button = |it: &Move| {
        let control = control.clone();
        let name = it.name.clone();
        let onclick = Callback::from(move |_| {
            control.store.view_control().close_popover();
            control.director.make_move(&name);
        });
        html! { <button data-testid={format!("pick-{}", it.name)} {onclick}>{ label(it) }</button> }
    };
    html! {
        <div class="picks">
            { for moves.iter().map(button) }
            if moves.is_empty() { <p>{ words::NO_MOVES }</p> }
        </div>
    }
}

pub(super) fn buttons(control: &ClassroomControl, open: &Open) -> Html {
    let Some(rules) = &open.task().challenge else { return html! {} };
    let button = |it: &Move| {
        let (control, name) = (control.clone(), it.name.clone());
        let onclick = Callback::from(move |_| control.director.make_move(&name));
        // A disabled button would lose the focus.
        html! {
            <button data-testid={format!("move-{}", it.name)} aria-label={label(it)} {onclick}
                aria-disabled={open.is_over().to_string()}>
                { if it.choice.is_empty() { &it.say } else { &it.choice } }
            </button>
        }
    };
    let row = |moves: &[Move]| {
        html! {
            <li>
                if !moves[0].choice.is_empty() { <span>{ &moves[0].say }</span> }
                { for moves.iter().map(button) }
            </li>
        }
    };
    let rows =
        rules.moves.chunk_by(|a, b| a.say == b.say || a.choice.is_empty() && b.choice.is_empty());
    let made = open
        .direction
        .moves
        .iter()
        .filter_map(|name| rules.moves.iter().find(|it| it.name == *name));
    let made: Vec<String> = made.map(label).collect();
    html! {
        <>
            <ul class="moves">{ for rows.map(row) }</ul>
            <p class="faint" data-testid="moves-made">
                { if made.is_empty() { words::turn(rules.turn_ms) } else { made.join(" → ") } }
            </p>
            if open.direction.has_rule && open.direction.phase == Phase::Stopped
                && !open.is_done() {
                <p class="hint is-revealed" data-testid="rule-why" role="status">
                    <strong>{ words::FAILS_WITH_RULE }</strong>{ texts(&rules.rule_on, open) }
                </p>
            }
        </>
    }
}

pub(super) fn score(control: &ClassroomControl, open: &Open) -> Html {
    let Some(rules) = &open.task().challenge else { return html! {} };
    let Direction { ref moves, has_rule, .. } = open.direction;
    let replay = |id: &'static str, label: &'static str, moves: &[String], has_rule, is_shown| {
        let (control, moves) = (control.clone(), moves.to_vec());
        let onclick =
            Callback::from(move |_| control.director.replay(moves.clone(), has_rule, is_shown));
        html! { <button data-testid={id} {onclick}>{ label }</button> }
    };
    let best = names(&open.task().solution);
    let href = format!("{}&moves={}", link(&open.name, &open.step().id), moves.join(","));
    let switch = if has_rule { words::RULE_OFF } else { words::RULE_ON };
    let begun = open.direction.played + usize::from(open.cluster == Cluster::Ready);
    let waiting = moves.len().saturating_sub(begun);
    let undo = control.on(move |it| it.director.undo());
    html! {
        <p class="score">
            <b data-testid="score">
                { words::score(moves.len(), best.len(), open.is_done()) }
                if waiting > 0 { <strong>{ words::waiting(waiting) }</strong> }
            </b>
            <button data-testid="undo" onclick={undo}>{ words::UNDO }</button>
            if open.is_done() { <a {href} data-testid="solution-link">{ words::LINK }</a> }
            if has_rule { <span>{ words::HAS_RULE }</span> }
            if has_rule || open.is_done() && !rules.rule_off.is_empty() {
                { replay("rule", switch, moves, !has_rule, !has_rule) }
            }
            if open.is_solution_shown() {
                { replay("play-solution", words::PLAY_SOLUTION, &best, false, true) }
            }
        </p>
    }
}
