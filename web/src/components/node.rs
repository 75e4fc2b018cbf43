//! A node on the ring. Its shape shows its role, its colour the term, and an arc the election
//! timer.
//!
//! [`crate::paint`] draws the length of the arc, which changes with every frame.

use std::rc::Rc;

use coracle_core::trace::Role;
use coracle_lab::outlook;
use coracle_lab::protocol::{Condition, NodeNumber, NodeView};
use coracle_lessons::symbol::{Part, Symbol};
use yew::prelude::*;

use crate::hooks::{use_slice, use_visitor};
use crate::paint::{ARC_LENGTH, arc_id};
use crate::shapes;
use crate::state::geometry::{Geometry, Point};
use crate::state::live::Label;
use crate::state::{Selection, State};
use crate::words::{self, panels, raft};

/// The number of colours for terms. They repeat.
pub(super) const TERM_COLORS: u64 = 7;
/// A smaller node has no room for the word "term".
const WORDY_RADIUS: f64 = 28.0;
/// The sign of a real member whose state is unknown.
const QUESTION: &str = "M-.55 -.5A.55 .55 0 1 1 0 .05V.3M0 .95V1";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) node: NodeNumber,
    pub(crate) at: Point,
    pub(crate) radius: f64,
    pub(crate) is_dense: bool,
    pub(crate) is_crowded: bool,
    /// Whether the step is about other nodes.
    pub(crate) is_receded: bool,
}

/// The class with the colour of a term. A picture without terms has one colour.
pub(crate) fn term_class(term: u64, has_terms: bool) -> String {
    if has_terms { format!("term-{}", term % TERM_COLORS) } else { "term-none".to_owned() }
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
    symbols: Vec<Symbol>,
    is_about_timer: bool,
    geometry: Rc<Geometry>,
    /// Only for a real member.
    live: Option<Label>,
}

impl Face {
    fn shows(&self, symbol: Symbol) -> bool {
        self.symbols.contains(&symbol)
    }

    /// The role whose shape it has.
    fn role(&self) -> Role {
        let is_running = matches!(self.view.condition, Condition::Up | Condition::Paused);
        let is_known = is_running || self.view.role == Role::Learner;
        if self.shows(Symbol::Roles) && is_known { self.view.role } else { Role::Follower }
    }

    fn term(&self, radius: f64) -> Option<String> {
        let is_running = matches!(self.view.condition, Condition::Up | Condition::Paused);
        let is_short = radius < WORDY_RADIUS && !self.is_small && self.live.is_none();
        let text = if is_short { raft::short_term } else { panels::term };
        (self.shows(Symbol::Terms) && is_running).then(|| text(self.view.term))
    }

    /// The first line below it.
    fn status(&self) -> Option<String> {
        let is_shown = self.shows(Symbol::Roles) || self.view.condition != Condition::Up;
        is_shown.then(|| words::role_or_condition(&self.view).to_owned())
    }

    /// The second line below it.
    fn facts(&self, is_dense: bool) -> Option<String> {
        let is_shown = self.shows(Symbol::Revisions) || !panels::troubles(&self.view).is_empty();
        let facts = is_shown.then(|| panels::facts(&self.view, is_dense || self.is_focused));
        facts.or_else(|| self.is_about_timer.then(|| raft::TIMER_RUNS.to_owned()))
    }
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
        symbols: state.symbols().to_vec(),
        is_about_timer: state.focus().part == Some(Part::Timers)
            && view.election.is_some()
            && view.condition == Condition::Up,
        geometry: state.geometry.clone(),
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
        format!("is-{}", face.role().name()),
        format!("is-{condition}"),
        term_class(view.term, face.shows(Symbol::Terms)),
        props.is_receded.then_some("is-receded"),
    );
    class.extend(face.is_selected.then_some("is-selected"));
    class.extend(face.is_inviting.then_some("is-inviting"));
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        if event.key() == "Enter" {
            visitor.open_actions(Selection::Node(node));
        }
    });
    let ring = (radius + if face.is_small { 4.0 } else { 7.0 }).to_string();
    let votes = tally(&face).filter(|_| !props.is_crowded);
    let label = match &face.live {
        Some(label) => words::live::node_label(view, label),
        None => {
            // In the order of the picture, so that people can select the node by voice.
            let parts = [face.term(radius), face.status(), face.facts(props.is_dense)];
            let parts = parts.into_iter().flatten().chain(votes.clone());
            parts.fold(words::node_first(node), |label, part| format!("{label} {part}"))
        }
    };
    let is_crowned = face.role() == Role::Leader && view.condition == Condition::Up;
    let has_timer = face.shows(Symbol::Timers) && view.condition != Condition::Down && !is_crowned;
    let crown = if face.is_small { (12.0, 6.5) } else { (16.0, 10.0) };
    let badge = if is_unknown { sign(QUESTION, radius) } else { badge(&view.condition, radius) };
    let halo = radius + if face.is_small { 8.0 } else { 13.0 };
    let above = -radius - 16.0;
    html! {
        <g {class} transform={format!("translate({} {})", at.x, at.y)} role="button" tabindex="0"
            aria-label={label} aria-pressed={face.is_selected.to_string()}
            {onkeydown} data-testid={format!("node-{node}")} data-node={node.to_string()}
            data-role={role} data-condition={condition} data-term={view.term.to_string()}>
            <circle class="node-halo" r={halo.to_string()} />
            if has_timer {
                <circle class="node-track" r={ring.clone()} />
                <circle class="node-arc" id={arc_id(node)} r={ring} transform="rotate(-90)"
                    pathLength={ARC_LENGTH.to_string()}
                    stroke-dasharray={format!("0 {ARC_LENGTH}")} />
            }
            <path class="node-body" d={shapes::role(face.role())}
                transform={format!("scale({radius})")} />
            if is_crowned {
                <path class="node-crown" d={shapes::CROWN}
                    transform={format!("translate(0 {}) scale({})", -radius - crown.0, crown.1)} />
            }
            if face.is_small {
                <text class="node-number" font-size={radius.max(13.0).to_string()}>{ node }</text>
            } else {
                { number_and_term(&face, radius) }
                { labels(&face, props) }
            }
            { badge }
            if let Some(votes) = votes {
                <text class="node-votes" data-testid="votes" y={above.to_string()}
                    x={face.geometry.inset(at, &votes).to_string()}>{ &votes }</text>
            }
        </g>
    }
}

fn number_and_term(face: &Face, radius: f64) -> Html {
    let term = face.term(radius);
    let y = if term.is_some() { -5.0 } else { radius * 0.05 };
    html! {
        <>
            <text class="node-number" y={y.to_string()}
                font-size={(radius * 0.62).max(13.0).to_string()}>{ face.view.id }{ " " }</text>
            if let Some(term) = term {
                <text class="node-term" y={(radius * 0.3 + 7.5).to_string()}
                    font-size={(radius * 0.29).max(12.0).to_string()}>{ term }{ " " }</text>
            }
        </>
    }
}

/// The votes of a candidate.
fn tally(face: &Face) -> Option<String> {
    let Face { view, voters, .. } = face;
    let is_counting = view.role == Role::Candidate && view.condition == Condition::Up;
    let is_shown = is_counting && !view.votes.is_empty() && face.shows(Symbol::Votes);
    is_shown.then(|| raft::votes(view.votes.len(), voters.len()))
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

fn labels(face: &Face, props: &Props) -> Html {
    let (first, second, has_troubles) = match &face.live {
        Some(label) => (Some(label.short_name()), Some(label.status.clone()), label.is_trouble),
        None => {
            (face.status(), face.facts(props.is_dense), !panels::troubles(&face.view).is_empty())
        }
    };
    let class = if has_troubles { "node-troubles" } else { "node-facts" };
    let x = face.geometry.inset(props.at, second.as_deref().unwrap_or_default());
    let y = props.radius + 24.0;
    html! {
        <>
            <text class="node-role" y={y.to_string()}>{ first }{ " " }</text>
            if has_troubles || second.is_some() && !props.is_crowded {
                <text {class} x={x.to_string()} y={(y + 15.0).to_string()}>{ second }{ " " }</text>
            }
        </>
    }
}
