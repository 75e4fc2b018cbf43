//! A node on the ring. Its outline and its fill show its role, and an arc its election timer.
//!
//! The site's `paint` module updates the length of the arc, which changes with every frame.

use std::rc::Rc;

use coracle_core::trace::Role;
use coracle_lab::availability;
use coracle_lab::protocol::{Condition, NodeNumber, NodeView};
use coracle_lessons::symbol::{FocusPart, Symbol};
use coracle_ring::face::{VALUE_RADIUS_MIN, ValueFace, number_size};
use coracle_ring::geometry::{Geometry, NodeSlot, RequestSpace};
use yew::prelude::*;

use super::node_label::{NodeLabels, NodeNote, NoteKind};
use super::tally::TWO_LINE_HEIGHT_MIN;
use crate::cluster_view::cluster::drawn_role;
use crate::cluster_view::live::MemberLabel;
use crate::cluster_view::{ClusterView, Selection, use_view, use_view_control};
use crate::model::logs::PendingEntry;
use crate::shapes;
use crate::strings::{self, panels, raft};

/// The length of a full arc, in `pathLength` units.
pub(crate) const ARC_LENGTH: f64 = 1000.0;
/// The number of colours for terms. They repeat.
const TERM_COLORS: u64 = 4;
/// Below this node radius, the word "term" is abbreviated.
const FULL_TERM_RADIUS_MIN: f64 = 30.0;
/// The SVG path of the badge for a real member whose state is unknown.
const QUESTION_MARK_PATH: &str = "M-.55 -.5A.55 .55 0 1 1 0 .05V.3M0 .95V1";
const SERVER_ICON_PATH: &str = "M-1 -.9H1V.9H-1zM-1 0H1M-.55 -.45h.2M-.55 .45h.2";
const ALERT_ICON_PATH: &str = "M0 -.9V.25M0 .8V.85";

#[derive(Properties, PartialEq)]
pub(crate) struct Props {
    pub(crate) seat: NodeSlot,
    /// Whether the node is dimmed because the step focuses on other nodes.
    pub(crate) is_receded: bool,
}

/// The CSS class for a term's colour. A picture without terms uses a single colour.
pub(crate) fn term_class(term: u64, has_terms: bool) -> String {
    if has_terms { format!("term-{}", term % TERM_COLORS) } else { "term-none".to_owned() }
}

/// The displayed properties of a node.
#[derive(Clone, PartialEq, Default)]
struct NodeDisplay {
    /// The node's state without its election timer, which changes with every frame.
    view: NodeView,
    voters: usize,
    is_selected: bool,
    is_prompted: bool,
    symbols: Vec<Symbol>,
    is_timer_focused: bool,
    /// Whether to show why the election timer is stalled. Stories hide the reason, because they do
    /// not explain it.
    shows_stalls: bool,
    pending_entry: Option<PendingEntry>,
    geometry: Rc<Geometry>,
    /// The label of a real cluster member, as shown in the console. `None` in the laboratory.
    member_label: Option<MemberLabel>,
}

impl NodeDisplay {
    fn shows(&self, symbol: Symbol) -> bool {
        self.symbols.contains(&symbol)
    }

    fn node_labels(&self) -> NodeLabels {
        let view = &self.view;
        let is_running = matches!(view.condition, Condition::Up | Condition::Paused);
        let has_full_term = self.geometry.plan.is_row
            || self.geometry.radius >= FULL_TERM_RADIUS_MIN
                && self.geometry.plan.request_space != RequestSpace::Omitted;
        let term = if has_full_term { panels::term } else { raft::short_term };
        if let Some(MemberLabel { short_name, is_unhealthy, .. }) = &self.member_label {
            let name = Some(short_name.clone());
            return match is_unhealthy {
                true => {
                    let note = name.map(|text| NodeNote { kind: NoteKind::Fault, text });
                    NodeLabels { name: None, term: None, note }
                }
                false => NodeLabels { name, term: None, note: None },
            };
        }
        let has_status = self.shows(Symbol::Roles) || view.condition != Condition::Up;
        let status = has_status.then(|| strings::role_or_condition(view).to_owned());
        NodeLabels {
            name: status,
            term: (self.shows(Symbol::Terms) && is_running).then(|| term(view.term)),
            note: self.note(),
        }
    }

    /// The last write that the node has applied, truncated to fit inside it.
    fn last_write(&self) -> Option<String> {
        let radius = self.geometry.radius;
        let has_writes = [Symbol::Logs, Symbol::Revisions].iter().any(|it| self.shows(*it));
        let is_running = matches!(self.view.condition, Condition::Up | Condition::Paused);
        if !(has_writes && is_running) || radius < VALUE_RADIUS_MIN || self.member_label.is_some() {
            return None;
        }
        match &self.view.last_write {
            Some(write) => Some(raft::last_write(write, (radius / 4.3) as usize)),
            None => (self.view.revision <= 1).then(|| raft::EMPTY.to_owned()),
        }
    }

    /// The part of a leader's replica count that does not fit into its box, or all of it if there
    /// is no box.
    fn tally_overflow(&self) -> Option<String> {
        let entry = self.pending_entry.as_ref()?;
        match (self.geometry.tally_area(entry.leader), entry.is_of_earlier_term) {
            (None, false) => Some(raft::brief_replica_count(entry)),
            (None, true) => Some(raft::earlier_term_replicas(entry)),
            (Some(area), true) if area.height < TWO_LINE_HEIGHT_MIN => {
                Some(raft::earlier_term(entry.term))
            }
            (Some(_), _) => None,
        }
    }

    /// The most important note to show after the role and the term.
    fn note(&self) -> Option<NodeNote> {
        let view = &self.view;
        let note = |kind, text| Some(NodeNote { kind, text });
        let troubles = panels::faults(view);
        let is_counting = view.role == Role::Candidate && view.condition == Condition::Up;
        match () {
            () if is_counting && !view.votes.is_empty() && self.shows(Symbol::Votes) => {
                note(NoteKind::Votes, raft::votes(view.votes.len(), self.voters))
            }
            () if !troubles.is_empty() => note(NoteKind::Fault, troubles),
            () if let Some(text) = self.tally_overflow() => note(NoteKind::Progress, text),
            () if let Some(stall) = view.stall.filter(|_| self.shows_stalls) => {
                note(NoteKind::Info, raft::stall_reason(stall).to_owned())
            }
            () if self.shows(Symbol::Revisions) => note(NoteKind::Info, panels::revision(view)),
            () if self.is_timer_focused => note(NoteKind::Info, raft::TIMER_RUNNING.to_owned()),
            () => None,
        }
    }
}

fn node_display(state: &ClusterView, node: &NodeNumber) -> NodeDisplay {
    let Some(view) = state.node(*node) else { return NodeDisplay::default() };
    NodeDisplay {
        view: NodeView { election: None, ..view.clone() },
        voters: availability::voters(&state.lab).nodes.len(),
        is_selected: state.selection == Some(Selection::Node(*node)),
        is_prompted: state.prompted_node() == Some(*node),
        symbols: state.symbols().to_vec(),
        is_timer_focused: state.presentation.focus.part == Some(FocusPart::Timers)
            && view.election.is_some()
            && view.condition == Condition::Up,
        shows_stalls: state.shows(Symbol::Timers) && !state.presentation.is_narrated,
        pending_entry: state.pending_entries().into_iter().find(|entry| entry.leader == *node),
        geometry: state.geometry.clone(),
        member_label: state.label(*node).cloned(),
    }
}

#[component]
pub(crate) fn NodeShape(props: &Props) -> Html {
    let control = use_view_control();
    let NodeSlot { node, at, .. } = props.seat;
    let face = use_view(node, node_display);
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
        face.is_prompted.then_some("is-inviting"),
    );
    let onkeydown = Callback::from(move |event: KeyboardEvent| {
        if event.key() == "Enter" {
            control.open_actions(Selection::Node(node));
        }
    });
    let texts = face.node_labels();
    let radius = face.geometry.radius;
    let timer = face.geometry.timer_radius().to_string();
    let is_leader = role == Role::Leader;
    let has_timer = face.shows(Symbol::Timers) && view.condition != Condition::Down && !is_leader;
    let value = face.last_write();
    let term = is_leader.then(|| raft::short_term(view.term));
    let spoken = match &face.member_label {
        Some(label) => member_aria_label(label, term.as_deref()),
        None => texts.aria_label(node, value.as_deref(), face.geometry.labels),
    };
    let badge = match &face.member_label {
        Some(label) if label.is_unknown => badge_shape(QUESTION_MARK_PATH, radius),
        Some(label) if label.has_warning && view.condition == Condition::Up => {
            badge_shape(ALERT_ICON_PATH, radius)
        }
        _ => badge(&view.condition, radius),
    };
    html! {
        <g {class} transform={format!("translate({} {})", at.x, at.y)} role="button" tabindex="0"
            aria-label={spoken}
            aria-pressed={face.is_selected.to_string()}
            {onkeydown} data-testid={format!("node-{node}")} data-node={node.to_string()}
            data-role={view.role.name()} data-condition={condition}
            data-term={view.term.to_string()}>
            { texts.hit_area(&face.geometry, props.seat) }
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
            } else if face.member_label.is_none() {
                { number(node, radius, is_leader) }
            }
            { texts.draw(&face.geometry, props.seat) }
            if face.member_label.is_some() { { member_icon(term, radius) } }
            { badge }
        </g>
    }
}

/// The accessible name of a real member. It starts with the visible text, so that voice control can
/// select the member.
fn member_aria_label(
    MemberLabel { name, short_name, status, .. }: &MemberLabel,
    term: Option<&str>,
) -> String {
    let whole = (name != short_name).then_some(name.as_str());
    let parts = [Some(short_name.as_str()), term, Some(status.as_str()), whole];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Draws the inside of a real member's node, which has no number: a leader's crown and term, or
/// else a server icon.
fn member_icon(term: Option<String>, radius: f64) -> Html {
    let crown = format!("translate(0 {}) scale({})", -radius * 0.36, radius * 0.26);
    html! {
        <g class="node-member">
            if let Some(term) = term {
                <path class="node-crown" d={shapes::CROWN} transform={crown} />
                <text class="node-number" y={(radius * 0.3).to_string()} font-size="12">
                    { term }
                </text>
            } else {
                <path class="node-server" d={SERVER_ICON_PATH}
                    transform={format!("scale({})", radius * 0.4)} />
            }
        </g>
    }
}

/// Draws a node's number, below a crown if it is the leader.
fn number(node: NodeNumber, radius: f64, is_leader: bool) -> Html {
    let y = if is_leader { (radius * 0.2).max(4.0) } else { 0.0 };
    let crown = format!("translate(0 {}) scale({})", -radius * 0.43 - 1.0, radius * 0.24);
    html! {
        <>
            if is_leader { <path class="node-crown" d={shapes::CROWN} transform={crown} /> }
            <text class="node-number" y={y.to_string()}
                font-size={number_size(radius).to_string()}>{ node }{ " " }</text>
        </>
    }
}

/// Draws a node's number after a leader's crown, and its last write below them.
fn number_and_value(view: &NodeView, value: String, radius: f64, is_leader: bool) -> Html {
    let ValueFace { number_size: size, number_y: y, value_y } = ValueFace::new(radius);
    let x = if is_leader { size * 0.45 } else { 0.0 };
    let crown = format!("translate({} {y}) scale({})", -size * 0.45, size * 0.31);
    let class = classes!("node-value", view.last_write.is_none().then_some("is-empty"));
    html! {
        <>
            if is_leader { <path class="node-crown" d={shapes::CROWN} transform={crown} /> }
            <text class="node-number" x={x.to_string()} y={y.to_string()}
                font-size={size.to_string()}>{ view.id }{ " " }</text>
            <text {class} data-testid="node-value" y={value_y.to_string()}>
                { value }{ " " }
            </text>
        </>
    }
}

/// The status badge of a node that is not running.
pub(super) fn badge(condition: &Condition, radius: f64) -> Html {
    let path = match condition {
        Condition::Up | Condition::Removed => return html! {},
        Condition::Down => shapes::CROSS,
        Condition::Paused => "M-.5 -.8V.8M.5 -.8V.8",
        Condition::Stopped(_) => ALERT_ICON_PATH,
        Condition::Starting => "M.7 -.5A.85 .85 0 1 0 .85 .2",
    };
    badge_shape(path, radius)
}

fn badge_shape(path: &'static str, radius: f64) -> Html {
    let size = (radius / 3.0).clamp(6.5, 11.0) / 9.0;
    // On a small node, move the badge further out, away from the number.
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
