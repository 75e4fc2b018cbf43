//! A node on the ring. Its outline and its fill show its role, and an arc its election timer.
//!
//! The site's `paint` draws the length of the arc, which changes with every frame.

use std::rc::Rc;

use coracle_core::trace::Role;
use coracle_lab::outlook;
use coracle_lab::protocol::{Condition, NodeNumber, NodeView};
use coracle_lessons::symbol::{Part, Symbol};
use yew::prelude::*;

use super::node_label::{Note, NoteKind, Texts};
use super::tally::TWO_LINES_MIN;
use crate::cluster_view::cluster::drawn_role;
use crate::cluster_view::layout::geometry::{Call, Geometry, Seat};
use crate::cluster_view::live::Label;
use crate::cluster_view::{ClusterView, Selection, use_view, use_view_control};
use crate::model::logs::Pending;
use crate::shapes;
use crate::words::{self, panels, raft};

/// The length of a complete arc, in its own units.
pub(crate) const ARC_LENGTH: f64 = 1000.0;
/// The number of colours for terms. They repeat.
const TERM_COLORS: u64 = 4;
/// Beside a smaller node, the word "term" is shortened.
const WORDY_RADIUS: f64 = 30.0;
/// A smaller node has no room for its value.
const VALUE_RADIUS: f64 = 20.0;
/// The sign of a real member whose state is unknown.
const QUESTION: &str = "M-.55 -.5A.55 .55 0 1 1 0 .05V.3M0 .95V1";
const SERVER: &str = "M-1 -.9H1V.9H-1zM-1 0H1M-.55 -.45h.2M-.55 .45h.2";
const ALERT: &str = "M0 -.9V.25M0 .8V.85";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) seat: Seat,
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
    voters: usize,
    is_selected: bool,
    is_inviting: bool,
    symbols: Vec<Symbol>,
    is_about_timer: bool,
    /// A story has not introduced the reasons why a timer stalls.
    has_stalls: bool,
    pending: Option<Pending>,
    geometry: Rc<Geometry>,
    /// Only for a real member.
    live: Option<Label>,
}

impl Face {
    fn shows(&self, symbol: Symbol) -> bool {
        self.symbols.contains(&symbol)
    }

    fn texts(&self) -> Texts {
        let view = &self.view;
        let is_running = matches!(view.condition, Condition::Up | Condition::Paused);
        let is_wordy = self.geometry.plan.is_row
            || self.geometry.radius >= WORDY_RADIUS && self.geometry.plan.call != Call::Omitted;
        let term = if is_wordy { panels::term } else { raft::short_term };
        if let Some(Label { short_name, is_trouble, .. }) = &self.live {
            let name = Some(short_name.clone());
            return match is_trouble {
                true => {
                    let note = name.map(|text| Note { kind: NoteKind::Trouble, text });
                    Texts { name: None, term: None, note }
                }
                false => Texts { name, term: None, note: None },
            };
        }
        let has_status = self.shows(Symbol::Roles) || view.condition != Condition::Up;
        let status = has_status.then(|| words::role_or_condition(view).to_owned());
        Texts {
            name: status,
            term: (self.shows(Symbol::Terms) && is_running).then(|| term(view.term)),
            note: self.note(),
        }
    }

    /// The last write that it has applied, as far as it fits into the node.
    fn value(&self) -> Option<String> {
        let radius = self.geometry.radius;
        let has_writes = [Symbol::Logs, Symbol::Revisions].iter().any(|it| self.shows(*it));
        let is_running = matches!(self.view.condition, Condition::Up | Condition::Paused);
        if !(has_writes && is_running) || radius < VALUE_RADIUS || self.live.is_some() {
            return None;
        }
        match &self.view.last_write {
            Some(write) => Some(raft::last_write(write, (radius / 4.3) as usize)),
            None => (self.view.revision <= 1).then(|| raft::EMPTY.to_owned()),
        }
    }

    /// What a leader's box with the count of copies has no room for.
    fn rest_of_tally(&self) -> Option<String> {
        let entry = self.pending.as_ref()?;
        match (self.geometry.tally(entry.leader), entry.is_of_earlier_term) {
            (None, false) => Some(raft::stored_briefly(entry)),
            (None, true) => Some(raft::stored_of_earlier_term(entry)),
            (Some(area), true) if area.height < TWO_LINES_MIN => {
                Some(raft::earlier_term(entry.term))
            }
            (Some(_), _) => None,
        }
    }

    /// The most important of what can stand after the role and the term.
    fn note(&self) -> Option<Note> {
        let view = &self.view;
        let note = |kind, text| Some(Note { kind, text });
        let troubles = panels::troubles(view);
        let is_counting = view.role == Role::Candidate && view.condition == Condition::Up;
        match () {
            () if is_counting && !view.votes.is_empty() && self.shows(Symbol::Votes) => {
                note(NoteKind::Votes, raft::votes(view.votes.len(), self.voters))
            }
            () if !troubles.is_empty() => note(NoteKind::Trouble, troubles),
            () if let Some(text) = self.rest_of_tally() => note(NoteKind::Progress, text),
            () if let Some(stall) = view.stall.filter(|_| self.has_stalls) => {
                note(NoteKind::Fact, raft::stall(stall).to_owned())
            }
            () if self.shows(Symbol::Revisions) => note(NoteKind::Fact, panels::revision(view)),
            () if self.is_about_timer => note(NoteKind::Fact, raft::TIMER_RUNS.to_owned()),
            () => None,
        }
    }
}

fn face(state: &ClusterView, node: &NodeNumber) -> Face {
    let Some(view) = state.node(*node) else { return Face::default() };
    Face {
        view: NodeView { election: None, ..view.clone() },
        voters: outlook::voters(&state.lab).nodes.len(),
        is_selected: state.selection == Some(Selection::Node(*node)),
        is_inviting: state.invited() == Some(*node),
        symbols: state.symbols().to_vec(),
        is_about_timer: state.presentation.focus.part == Some(Part::Timers)
            && view.election.is_some()
            && view.condition == Condition::Up,
        has_stalls: state.shows(Symbol::Timers) && !state.presentation.is_narrated,
        pending: state.pending().into_iter().find(|entry| entry.leader == *node),
        geometry: state.geometry.clone(),
        live: state.label(*node).cloned(),
    }
}

#[component]
pub(crate) fn NodeShape(props: &Props) -> Html {
    let control = use_view_control();
    let Seat { node, at, .. } = props.seat;
    let face = use_view(node, face);
    let view = &face.view;
    let role = drawn_role(view, face.shows(Symbol::Roles));
    let condition = view.condition.name();
    let class = classes!(
        "node",
        format!("is-{}", role.name()),
        format!("is-{condition}"),
        term_class(view.term, face.shows(Symbol::Terms)),
        props.is_receded.then_some("is-receded"),
        face.is_selected.then_some("is-selected"),
        face.is_inviting.then_some("is-inviting"),
    );
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        if event.key() == "Enter" {
            control.open_actions(Selection::Node(node));
        }
    });
    let texts = face.texts();
    let radius = face.geometry.radius;
    let timer = face.geometry.timer_radius().to_string();
    let is_leader = role == Role::Leader;
    let has_timer = face.shows(Symbol::Timers) && view.condition != Condition::Down && !is_leader;
    let value = face.value();
    let term = is_leader.then(|| raft::short_term(view.term));
    let spoken = match &face.live {
        Some(label) => spoken_member(label, term.as_deref()),
        None => texts.spoken(node, value.as_deref(), face.geometry.labels),
    };
    let badge = match &face.live {
        Some(label) if label.is_unknown => sign(QUESTION, radius),
        Some(label) if label.has_warning && view.condition == Condition::Up => sign(ALERT, radius),
        _ => badge(&view.condition, radius),
    };
    html! {
        <g {class} transform={format!("translate({} {})", at.x, at.y)} role="button" tabindex="0"
            aria-label={spoken}
            aria-pressed={face.is_selected.to_string()}
            {onkeydown} data-testid={format!("node-{node}")} data-node={node.to_string()}
            data-role={view.role.name()} data-condition={condition}
            data-term={view.term.to_string()}>
            { texts.bridge(&face.geometry, props.seat) }
            <circle class="node-halo" r={timer.clone()} />
            if has_timer {
                <circle class="node-track" r={timer.clone()} />
                <circle class="node-arc" id={arc_id(node)} r={timer} transform="rotate(-90)"
                    pathLength={ARC_LENGTH.to_string()}
                    stroke-dasharray={format!("0 {ARC_LENGTH}")} />
            }
            <circle class="node-body" r={radius.to_string()} />
            if let Some(value) = value {
                { number_and_value(view, value, radius, is_leader) }
            } else if face.live.is_none() {
                { number(node, radius, is_leader) }
            }
            { texts.draw(&face.geometry, props.seat) }
            if face.live.is_some() { { member(term, radius) } }
            { badge }
        </g>
    }
}

/// The name of a real member for screen readers. It begins with the visible texts, so that people
/// can select the member by voice.
fn spoken_member(Label { name, short_name, status, .. }: &Label, term: Option<&str>) -> String {
    let whole = (name != short_name).then_some(name.as_str());
    let parts = [Some(short_name.as_str()), term, Some(status.as_str()), whole];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// The inside of a real member, which has a name instead of a number: a leader's crown and term, or
/// else a server.
fn member(term: Option<String>, radius: f64) -> Html {
    let crown = format!("translate(0 {}) scale({})", -radius * 0.36, radius * 0.26);
    html! {
        <g class="node-member">
            if let Some(term) = term {
                <path class="node-crown" d={shapes::CROWN} transform={crown} />
                <text class="node-number" y={(radius * 0.3).to_string()} font-size="12">
                    { term }
                </text>
            } else {
                <path class="node-server" d={SERVER}
                    transform={format!("scale({})", radius * 0.4)} />
            }
        </g>
    }
}

/// The number of a node, below its crown if it leads.
fn number(node: NodeNumber, radius: f64, is_leader: bool) -> Html {
    let y = if is_leader { (radius * 0.2).max(4.0) } else { 0.0 };
    let crown = format!("translate(0 {}) scale({})", -radius * 0.43 - 1.0, radius * 0.24);
    html! {
        <>
            if is_leader { <path class="node-crown" d={shapes::CROWN} transform={crown} /> }
            <text class="node-number" y={y.to_string()}
                font-size={(radius * 0.71).max(13.0).to_string()}>{ node }{ " " }</text>
        </>
    }
}

/// The number of a node after its crown, and its value below them.
fn number_and_value(view: &NodeView, value: String, radius: f64, is_leader: bool) -> Html {
    let size = (radius * 0.58).max(14.0);
    let (y, x) = (-radius * 0.15 - 4.0, if is_leader { size * 0.45 } else { 0.0 });
    let crown = format!("translate({} {y}) scale({})", -size * 0.45, size * 0.31);
    let class = classes!("node-value", view.last_write.is_none().then_some("is-empty"));
    html! {
        <>
            if is_leader { <path class="node-crown" d={shapes::CROWN} transform={crown} /> }
            <text class="node-number" x={x.to_string()} y={y.to_string()}
                font-size={size.to_string()}>{ view.id }{ " " }</text>
            <text {class} data-testid="node-value" y={(radius * 0.3 + 1.5).to_string()}>
                { value }{ " " }
            </text>
        </>
    }
}

/// A sign beside a node that does not run.
pub(super) fn badge(condition: &Condition, radius: f64) -> Html {
    let path = match condition {
        Condition::Up | Condition::Removed => return html! {},
        Condition::Down => shapes::CROSS,
        Condition::Paused => "M-.5 -.8V.8M.5 -.8V.8",
        Condition::Stopped(_) => ALERT,
        Condition::Starting => "M.7 -.5A.85 .85 0 1 0 .85 .2",
    };
    sign(path, radius)
}

fn sign(path: &'static str, radius: f64) -> Html {
    let size = (radius / 3.0).clamp(6.5, 11.0) / 9.0;
    // On a small node, it stands further out, away from the number.
    let offset = (radius * 0.74).max(radius * 0.5 + 5.0);
    let place = format!("translate({offset} -{offset}) scale({size})");
    html! {
        <g class="node-badge" transform={place}>
            <circle r="9" /><path d={path} transform="scale(4)" />
        </g>
    }
}

/// The id of the arc around a node.
pub(crate) fn arc_id(node: NodeNumber) -> String {
    format!("arc-{node}")
}
