//! The experiment on majorities: the learner picks two groups of nodes, and tries to keep them
//! disjoint.

use std::rc::Rc;

use coracle_lab::protocol::NodeNumber;
use coracle_lessons::discover::majorities::{CLUSTER_SIZES, GroupId, Puzzle, Verdict};
use yew::prelude::*;

use super::{ExperimentProps, prediction};
use crate::icon::{Icon, icon};
use crate::strings::discover::majorities as strings;

#[derive(Clone, PartialEq)]
struct Puzzles {
    by_cluster: [Puzzle; CLUSTER_SIZES.len()],
    /// The index of the cluster that is shown.
    shown_index: usize,
}

#[derive(Clone, Copy)]
enum PuzzleMsg {
    Show(usize),
    Resize(NodeNumber),
    Toggle(GroupId, NodeNumber),
    Answer,
}

impl Reducible for Puzzles {
    type Action = PuzzleMsg;

    fn reduce(mut self: Rc<Self>, change: PuzzleMsg) -> Rc<Self> {
        let Puzzles { by_cluster, shown_index } = Rc::make_mut(&mut self);
        match change {
            PuzzleMsg::Show(cluster) => *shown_index = cluster,
            PuzzleMsg::Resize(size) => by_cluster[*shown_index].resize(size),
            PuzzleMsg::Toggle(side, node) => by_cluster[*shown_index].toggle(side, node),
            PuzzleMsg::Answer => by_cluster[*shown_index].submit(),
        }
        self
    }
}

/// Creates a click handler that dispatches the given message.
type ClickHandler<'a> = &'a dyn Fn(PuzzleMsg) -> Callback<MouseEvent>;

#[component]
pub(super) fn Majorities(props: &ExperimentProps) -> Html {
    let puzzles =
        use_reducer(|| Puzzles { by_cluster: CLUSTER_SIZES.map(Puzzle::new), shown_index: 0 });
    let puzzle = &puzzles.by_cluster[puzzles.shown_index];
    let solved = (puzzle.verdict == Some(Verdict::Right)).then_some(puzzles.shown_index);
    use_effect_with((solved, props.on_goal.clone()), |(solved, on_goal)| {
        solved.iter().for_each(|goal| on_goal.emit(*goal));
    });
    let on = |change: PuzzleMsg| {
        let changes = puzzles.dispatcher();
        Callback::from(move |_| changes.dispatch(change))
    };
    let segment = |label: String, id: String, is_chosen: bool, change| {
        html! {
            <button class={classes!("segment", is_chosen.then_some("is-chosen"))} data-testid={id}
                aria-pressed={is_chosen.to_string()} onclick={on(change)}>{ label }</button>
        }
    };
    let clusters = CLUSTER_SIZES.iter().enumerate().map(|(place, nodes)| {
        let id = format!("cluster-{nodes}");
        segment(
            strings::node_count(*nodes),
            id,
            place == puzzles.shown_index,
            PuzzleMsg::Show(place),
        )
    });
    let sizes = (1..=puzzle.cluster_size).map(|size| {
        segment(
            size.to_string(),
            format!("size-{size}"),
            size == puzzle.group_size,
            PuzzleMsg::Resize(size),
        )
    });
    let choice = |title: &'static str, segments: Html| {
        html! {
            <div role="group" aria-label={title}>
                <h3>{ title }</h3><div class="segments">{ segments }</div>
            </div>
        }
    };
    html! {
        <div class="wide-scene majorities">
            <section class="card experiment-card group-settings">
                { choice(strings::CLUSTER, clusters.collect()) }
                { choice(strings::SIZE, sizes.collect()) }
            </section>
            <section class="card experiment-card">
                <h3>{ strings::heading(puzzle) }</h3>
                <p>{ strings::HOW_TO_PICK }</p>
                { group_picker(puzzle, &on) }
                <p class="overlap" role="status" data-testid="overlap">
                    { strings::overlap(puzzle) }
                </p>
            </section>
            <section class="card experiment-card">
                <h3>{ strings::BEST_ATTEMPTS }</h3>
                <p>{ strings::BEST_ATTEMPTS_CAPTION }</p>
                { smallest_overlaps(puzzle) }
                { answer_controls(&puzzles, &on) }
            </section>
        </div>
    }
}

/// The nodes in a row, with the toggle buttons for group A above them and for group B below.
fn group_picker(puzzle: &Puzzle, on: ClickHandler) -> Html {
    let shared = puzzle.overlap();
    let seats = |side: GroupId| {
        let seat = |node: NodeNumber| {
            let is_in = puzzle.group(side).contains(&node);
            html! {
                <button aria-pressed={is_in.to_string()}
                    aria-label={strings::toggle_label(side, node)}
                    data-testid={format!("seat-{}{node}", strings::group_letter(side))}
                    onclick={on(PuzzleMsg::Toggle(side, node))}>
                    { icon(if is_in { Icon::Check } else { Icon::Plus }) }
                </button>
            }
        };
        html! {
            <div class={classes!("seats", if side == GroupId::A { "is-a" } else { "is-b" })}>
                <b>
                    { strings::group(side) }
                    <small>{ strings::selection_count(puzzle, side) }</small>
                </b>
                { for (1..=puzzle.cluster_size).map(seat) }
            </div>
        }
    };
    let node = |node: NodeNumber| {
        let class = classes!(
            puzzle.group(GroupId::A).contains(&node).then_some("in-a"),
            puzzle.group(GroupId::B).contains(&node).then_some("in-b"),
            shared.contains(&node).then_some("is-shared"),
        );
        html! { <span {class}><i>{ node }</i></span> }
    };
    html! {
        <div class="two-groups" style={format!("--nodes:{}", puzzle.cluster_size)}>
            { seats(GroupId::A) }
            <div class="grouped-nodes" aria-hidden="true">
                <b />{ for (1..=puzzle.cluster_size).map(node) }
            </div>
            { seats(GroupId::B) }
        </div>
    }
}

fn smallest_overlaps(puzzle: &Puzzle) -> Html {
    let row = |size: NodeNumber| {
        let fewest = puzzle.min_overlap_by_size.get(&size).copied();
        html! {
            <li class={classes!(fewest.is_none().then_some("is-absent"))}>
                <b>{ strings::group_size_label(size) }</b>{ " " }
                <span>{ strings::smallest_overlap(fewest) }</span>
            </li>
        }
    };
    html! {
        <ol class="overlaps" data-testid="findings">
            { for (1..=puzzle.cluster_size).map(row) }
        </ol>
    }
}

fn answer_controls(puzzles: &Puzzles, on: ClickHandler) -> Html {
    let puzzle = &puzzles.by_cluster[puzzles.shown_index];
    let next = CLUSTER_SIZES
        .get(puzzles.shown_index + 1)
        .filter(|_| puzzle.verdict == Some(Verdict::Right));
    let (label, change) = match next {
        Some(nodes) => (strings::try_cluster(*nodes), PuzzleMsg::Show(puzzles.shown_index + 1)),
        None => (strings::submit_answer_label(puzzle.group_size), PuzzleMsg::Answer),
    };
    html! {
        <div class="claim">
            <div role="status" data-testid="verdict">
                if let Some(verdict) = puzzle.verdict {
                    <p class="outcome-row">
                        { prediction::correctness_icon(verdict == Verdict::Right) }
                        <span>{ strings::verdict(puzzle, verdict) }</span>
                    </p>
                }
            </div>
            <button data-testid="claim" onclick={on(change)}>{ label }</button>
        </div>
    }
}
