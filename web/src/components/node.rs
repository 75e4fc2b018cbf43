//! A node on the ring. Its shape shows its role, its colour the term, and an arc the election
//! timer.
//!
//! [`crate::paint`] draws the length of the arc, which changes with every frame.

use coracle_core::trace::Role;
use coracle_lab::outlook;
use coracle_lab::protocol::{Condition, NodeNumber, NodeView};
use yew::prelude::*;

use crate::hooks::{use_slice, use_visitor};
use crate::paint::{ARC_LENGTH, arc_id};
use crate::shapes;
use crate::state::geometry::Point;
use crate::state::live::Label;
use crate::state::{Selection, State};
use crate::words::{self, panels, raft};

/// The number of colours for terms. They repeat.
pub(super) const TERM_COLORS: u64 = 7;
/// The sign of a real member whose state is unknown.
const QUESTION: &str = "M-.55 -.5A.55 .55 0 1 1 0 .05V.3M0 .95V1";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) node: NodeNumber,
    pub(crate) at: Point,
    pub(crate) radius: f64,
    pub(crate) is_dense: bool,
    pub(crate) is_crowded: bool,
}

/// The displayed properties of a node.
#[derive(Clone, PartialEq, Default)]
struct Face {
    /// Without the timer, which changes with every frame.
    view: NodeView,
    voters: Vec<NodeNumber>,
    is_selected: bool,
    is_inviting: bool,
    is_focused: bool,
    is_small: bool,
    /// A story omits the revision, which it does not explain.
    has_facts: bool,
    /// Only for a real member.
    live: Option<Label>,
}

fn face(state: &State, node: &NodeNumber) -> Face {
    let Some(view) = state.node(*node) else { return Face::default() };
    Face {
        view: NodeView { election: None, ..view.clone() },
        voters: outlook::voters(&state.lab).nodes.iter().map(|voter| voter.id).collect(),
        is_selected: state.selection == Some(Selection::Node(*node)),
        is_inviting: state.invited() == Some(*node),
        is_focused: state.is_focused(),
        is_small: state.geometry.plan.is_row,
        has_facts: !state.classroom.is_story() || !panels::troubles(view).is_empty(),
        live: state.label(*node).cloned(),
    }
}

#[component]
pub(crate) fn NodeShape(props: &Props) -> Html {
    let visitor = use_visitor();
    let Props { node, at, radius, .. } = *props;
    let face = use_slice(node, face);
    let view = &face.view;
    let (role, condition) = (view.role.name(), view.condition.name());
    let is_unknown = face.live.as_ref().is_some_and(|label| label.is_unknown);
    let mut class = classes!(
        "node",
        format!("is-{role}"),
        format!("is-{condition}"),
        format!("term-{}", view.term % TERM_COLORS),
    );
    class.extend(face.is_selected.then_some("is-selected"));
    class.extend(face.is_inviting.then_some("is-inviting"));
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        if event.key() == "Enter" {
            visitor.open_actions(Selection::Node(node));
        }
    });
    let ring = (radius + if face.is_small { 4.0 } else { 7.0 }).to_string();
    let is_short = props.is_dense || face.is_focused;
    let votes = tally(&face).filter(|_| !props.is_crowded);
    let label = match &face.live {
        Some(label) => words::live::node_label(view, label),
        None => {
            let facts = if face.has_facts { panels::facts(view, is_short) } else { String::new() };
            format!("{} {facts} {}", panels::node_label(view), votes.clone().unwrap_or_default())
        }
    };
    let is_crowned = view.role == Role::Leader && view.condition == Condition::Up;
    let crown = if face.is_small { (12.0, 6.5) } else { (16.0, 10.0) };
    let badge = if is_unknown { sign(QUESTION, radius) } else { badge(&view.condition, radius) };
    let halo = radius + if face.is_small { 8.0 } else { 13.0 };
    let above = -radius - if is_crowned { 27.0 } else { 16.0 };
    html! {
        <g {class} transform={format!("translate({} {})", at.x, at.y)} role="button" tabindex="0"
            aria-label={label} aria-pressed={face.is_selected.to_string()}
            {onkeydown} data-testid={format!("node-{node}")} data-node={node.to_string()}
            data-role={role} data-condition={condition} data-term={view.term.to_string()}>
            <circle class="node-halo" r={halo.to_string()} />
            <circle class="node-track" r={ring.clone()} />
            <circle class="node-arc" id={arc_id(node)} r={ring} transform="rotate(-90)"
                pathLength={ARC_LENGTH.to_string()} stroke-dasharray={format!("0 {ARC_LENGTH}")} />
            <path class="node-body" d={shapes::role(view.role)}
                transform={format!("scale({radius})")} />
            if is_crowned {
                <path class="node-crown" d={shapes::CROWN}
                    transform={format!("translate(0 {}) scale({})", -radius - crown.0, crown.1)} />
            }
            if face.is_small {
                <text class="node-number" font-size={radius.to_string()}>{ node }</text>
            } else {
                <text class="node-number" y={(-radius * 0.1).to_string()}
                    font-size={(radius * 0.62).to_string()}>{ node }{ " " }</text>
                <text class="node-term" y={(radius * 0.5).to_string()}
                    font-size={(radius * 0.29).clamp(8.5, 18.0).to_string()}>
                    { panels::term(view.term) }{ " " }
                </text>
                { pips(&face, radius) }
                { labels(&face, props, is_short) }
            }
            { badge }
            if let Some(votes) = votes {
                <text class="node-votes" data-testid="votes" y={above.to_string()}>{ votes }</text>
            }
        </g>
    }
}

/// The votes of a candidate, and of a leader that was elected without some of the nodes.
fn tally(face: &Face) -> Option<String> {
    let Face { view, voters, .. } = face;
    let is_counting = view.role == Role::Candidate
        || (view.role == Role::Leader && voters.iter().any(|node| !view.votes.contains(node)));
    let is_shown = is_counting && !view.votes.is_empty() && view.condition == Condition::Up;
    is_shown.then(|| raft::votes(view.votes.len(), voters.len()))
}

/// One dot for each voter of a candidate, filled for those that have voted for it.
fn pips(face: &Face, radius: f64) -> Html {
    let Face { view, voters, .. } = face;
    if tally(face).is_none() {
        return html! {};
    }
    let gap = (radius * 1.25 / voters.len().max(4) as f64).min(11.0);
    let first = -gap * (voters.len() as f64 - 1.0) / 2.0;
    let pip = |(index, voter): (usize, &NodeNumber)| {
        let class = classes!("pip", view.votes.contains(voter).then_some("is-given"));
        let cx = (first + gap * index as f64).to_string();
        let (cy, r) = ((-radius * 0.66).to_string(), (gap * 0.32).to_string());
        html! { <circle {class} {cx} {cy} {r} /> }
    };
    html! { <g class="pips">{ for voters.iter().enumerate().map(pip) }</g> }
}

/// A sign beside a node that does not run.
pub(super) fn badge(condition: &Condition, radius: f64) -> Html {
    let path = match condition {
        Condition::Up | Condition::Removed => return html! {},
        Condition::Down => shapes::CROSS,
        Condition::Paused => "M-.5 -.8V.8M.5 -.8V.8",
        Condition::Stopped(_) => "M0 -.9V.25M0 .8V.85",
        Condition::Starting => "M.7 -.5A.85 .85 0 1 0 .85 .2",
    };
    sign(path, radius)
}

fn sign(path: &'static str, radius: f64) -> Html {
    let place = format!("translate({} {})", radius * 0.78, -radius * 0.78);
    html! {
        <g class="node-badge" transform={place}>
            <circle r="11" /><path d={path} transform="scale(5.5)" />
        </g>
    }
}

fn labels(face: &Face, props: &Props, is_short: bool) -> Html {
    let view = &face.view;
    let (first, second, has_troubles) = match &face.live {
        Some(label) => (label.short_name(), label.status.clone(), label.is_trouble),
        None => (
            words::role_or_condition(view).to_owned(),
            panels::facts(view, is_short),
            !panels::troubles(view).is_empty(),
        ),
    };
    let class = if has_troubles { "node-troubles" } else { "node-facts" };
    let y = props.radius + 24.0;
    html! {
        <>
            <text class="node-role" y={y.to_string()}>{ first }{ " " }</text>
            if has_troubles || face.has_facts && !props.is_crowded {
                <text {class} y={(y + 14.0).to_string()}>{ second }{ " " }</text>
            }
        </>
    }
}
