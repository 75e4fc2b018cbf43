//! A challenge's moves as buttons, the count of moves made, and the options after solving it.

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::lesson::Move;
use coracle_lessons::play::challenge::move_names;
use coracle_lessons::script::Instruction;
use yew::prelude::*;

use super::actions::{ClassroomControl, use_classroom};
use super::text::render_texts;
use crate::cluster_view::Selection;
use crate::control::use_slice;
use crate::library::load::link;
use crate::state::classroom::{ClusterStatus, OpenLesson, ScriptPhase, ScriptState};
use crate::strings::stories;

fn move_label(it: &Move) -> String {
    format!("{} {}", it.say, it.choice).trim().to_owned()
}

/// The numbers of the nodes and clients that a move's script refers to.
fn target_nodes(it: &Move) -> Vec<NodeNumber> {
    let of = |instruction: &Instruction| match instruction {
        Instruction::Exec(command) => command.node.clone().unwrap_or_default(),
        // In scripts, node numbers are quoted strings, and other numbers are not.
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

/// The moves that apply to the selected node, link or client, for its popover.
#[component]
pub(crate) fn SelectionMoves(props: &Props) -> Html {
    let control = use_classroom();
    let moves = use_slice(props.selection.clone(), |state, selection| {
        let rules = state.classroom.lesson().and_then(|open| open.task().challenge.as_ref());
        let applies = |it: &&Move| match *selection {
            Selection::Node(one) | Selection::Client(one) => target_nodes(it).contains(&one),
            Selection::Link(a, b) => [a, b].iter().all(|end| target_nodes(it).contains(end)),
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
        html! {
            <button data-testid={format!("pick-{}", it.name)} {onclick}>
                { move_label(it) }
            </button>
        }
    };
    html! {
        <div class="picks">
            { for moves.iter().map(button) }
            if moves.is_empty() { <p>{ stories::NO_MOVES }</p> }
        </div>
    }
}

pub(super) fn move_buttons(control: &ClassroomControl, open: &OpenLesson) -> Html {
    let Some(rules) = &open.task().challenge else { return html! {} };
    let button = |it: &Move| {
        let (control, name) = (control.clone(), it.name.clone());
        let onclick = Callback::from(move |_| control.director.make_move(&name));
        // Use `aria-disabled`, because a disabled button would lose the focus.
        html! {
            <button data-testid={format!("move-{}", it.name)} aria-label={move_label(it)} {onclick}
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
        .script_state
        .moves
        .iter()
        .filter_map(|name| rules.moves.iter().find(|it| it.name == *name));
    let made: Vec<String> = made.map(move_label).collect();
    html! {
        <>
            <ul class="moves">{ for rows.map(row) }</ul>
            <p class="faint" data-testid="moves-made">
                { if made.is_empty() {
                    stories::move_instructions(rules.turn_ms)
                } else {
                    made.join(" → ")
                } }
            </p>
            if open.script_state.is_rule_enabled && open.script_state.phase == ScriptPhase::Stopped
                && !open.is_done() {
                <p class="hint is-revealed" data-testid="rule-why" role="status">
                    <strong>{ stories::FAILS_WITH_RULE }</strong>
                    { render_texts(&rules.rule_on, open) }
                </p>
            }
        </>
    }
}

pub(super) fn score_panel(control: &ClassroomControl, open: &OpenLesson) -> Html {
    let Some(rules) = &open.task().challenge else { return html! {} };
    let ScriptState { ref moves, is_rule_enabled, .. } = open.script_state;
    let replay =
        |id: &'static str, label: &'static str, moves: &[String], is_rule_enabled, is_shown| {
            let (control, moves) = (control.clone(), moves.to_vec());
            let onclick = Callback::from(move |_| {
                control.director.replay(moves.clone(), is_rule_enabled, is_shown)
            });
            html! { <button data-testid={id} {onclick}>{ label }</button> }
        };
    let best = move_names(&open.task().solution);
    let href = format!("{}&moves={}", link(&open.name, &open.step().id), moves.join(","));
    let switch = if is_rule_enabled { stories::DISABLE_RULE } else { stories::REPLAY_WITH_RULE };
    let begun = open.script_state.played_moves + usize::from(open.cluster == ClusterStatus::Ready);
    let waiting = moves.len().saturating_sub(begun);
    let undo = control.on(move |it| it.director.undo());
    html! {
        <p class="score">
            <b data-testid="score">
                { stories::score(moves.len(), best.len(), open.is_done()) }
                if waiting > 0 { <strong>{ stories::queued_moves(waiting) }</strong> }
            </b>
            <button data-testid="undo" onclick={undo}>{ stories::UNDO }</button>
            if open.is_done() {
                <a {href} data-testid="solution-link">{ stories::SOLUTION_LINK }</a>
            }
            if is_rule_enabled { <span>{ stories::RULE_ENABLED }</span> }
            if is_rule_enabled || open.is_done() && !rules.rule_off.is_empty() {
                { replay("rule", switch, moves, !is_rule_enabled, !is_rule_enabled) }
            }
            if open.is_solution_shown() {
                { replay("play-solution", stories::PLAY_SOLUTION, &best, false, true) }
            }
        </p>
    }
}
