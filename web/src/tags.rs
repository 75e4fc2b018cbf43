//! The messages that travel with a label. An entry travels from one log to the other.

use coracle_lab::protocol::{Flight, MessageKind, NodeNumber};
use coracle_lessons::symbol::Symbol;

use crate::components::node::term_class;
use crate::state::State;
use crate::state::flights::{Moment, Placed};
use crate::state::geometry::{Geometry, Point, ROW, Rect};
use crate::state::playback::Playback;
use crate::words::raft;
use crate::{dom, shapes};

/// The element whose children show the labels, and their number.
pub(crate) const TAGS: &str = "message-tags";
pub(crate) const TAGS_MAX: usize = 16;
/// The part of its time in which an entry moves from a log to the link, or from there to a log.
const RAMP: f64 = 0.25;
/// The room for the shape of a message.
const SHAPE: f64 = 22.0;

pub(crate) struct Tag<'a> {
    flight: &'a Flight,
    label: String,
    class: String,
    area: Rect,
}

impl<'a> Tag<'a> {
    /// Returns `None` if the message has no label, or if the `newer` ones leave no room for it.
    pub(crate) fn new(
        state: &State,
        flight: &'a Flight,
        placed: Placed,
        now: Moment,
        newer: &[Tag],
    ) -> Option<Tag<'a>> {
        let has_lane = |tag: &Tag| tag.flight.from == flight.from && tag.flight.to == flight.to;
        // In a recording, a lost message stays where it has ended.
        let is_gone = placed.is_lost && state.playback().is_none();
        if newer.len() == TAGS_MAX || newer.iter().any(has_lane) || is_gone || now.rate > 1.0 {
            return None;
        }
        let is_heartbeat = flight.message.kind == MessageKind::Heartbeat;
        let label = match is_heartbeat && state.playback().is_some() {
            true => raft::HEARTBEAT.to_owned(),
            false => raft::tag(flight, &state.lab, state.shows(Symbol::Names))?,
        };
        let label = if placed.is_lost { raft::lost(&label) } else { label };
        let (width, height) = size(&label);
        let is_entry = flight.message.kind == MessageKind::Append && !flight.message.answer;
        let is_moving = now.rate > 0.0 && !now.is_still
            || state.playback().map(Playback::part).is_some_and(|part| part < 1.0);
        let area = match (is_entry && is_moving).then(|| on_ramp(state, flight, placed)).flatten() {
            Some(at) => Rect { x: at.x - width / 2.0, y: at.y - height / 2.0, width, height },
            None => {
                let mut others: Vec<Rect> = newer.iter().map(|tag| tag.area).collect();
                // The pulse and the cross stay visible beside their labels.
                let Point { x, y } = placed.at;
                let own =
                    Rect { x: x - SHAPE / 2.0, y: y - SHAPE / 2.0, width: SHAPE, height: SHAPE };
                others.extend((is_heartbeat || placed.is_lost).then_some(own));
                state.geometry.place_tag(placed.at, (width, height), &others)?
            }
        };
        let look = match state.node(flight.from) {
            _ if placed.is_lost => "is-lost".to_owned(),
            Some(leader) if is_entry => {
                format!("is-entry {}", term_class(leader.term, state.shows(Symbol::Terms)))
            }
            _ if flight.message.answer => "is-answer".to_owned(),
            _ => String::new(),
        };
        let class = format!("tag is-{} {look}", shapes::kind_id(flight.message.kind));
        Some(Tag { flight, label, class, area })
    }
}

/// The place of an entry that is between a log and the link.
fn on_ramp(state: &State, flight: &Flight, placed: Placed) -> Option<Point> {
    let (start, end) = state.geometry.lane(flight.from, flight.to)?;
    let between = |node, link: Point, part: f64| Some(last_row(state, node)?.towards(link, part));
    match placed.part {
        part if part < RAMP => between(flight.from, start.towards(end, RAMP), part / RAMP),
        part if part > 1.0 - RAMP => {
            between(flight.to, end.towards(start, RAMP), (1.0 - part) / RAMP)
        }
        _ => None,
    }
}

/// The middle of the last place in a node's log. A follower's is empty until the entry arrives.
fn last_row(state: &State, node: NodeNumber) -> Option<Point> {
    let (_, log) = state.geometry.logs.iter().find(|(number, _)| *number == node)?;
    let used = state.tail(node, (log.height / ROW).round() as u64).len().max(1);
    Some(Point { y: log.y + (used as f64 - 0.5) * ROW, ..log.centre() })
}

/// The size of a label with the widest usual font (`www/styles/ring.css`).
fn size(label: &str) -> (f64, f64) {
    let letters = label.lines().map(|line| line.chars().count()).max().unwrap_or(0);
    (letters as f64 * 7.6 + 30.0, label.lines().count() as f64 * 14.0 + 7.0)
}

/// Shows the labels, and hides the rest of the `before` ones of the last picture.
pub(crate) fn show(tags: &[Tag], before: usize, ring: &Geometry) {
    let first = dom::element(TAGS).and_then(|tags| tags.first_element_child());
    let elements = std::iter::successors(first, web_sys::Element::next_element_sibling);
    for (number, element) in elements.take(before.max(tags.len())).enumerate() {
        let Some(Tag { flight, label, class, area }) = tags.get(number) else {
            dom::set_attribute(&element, "class", "");
            element.set_text_content(None);
            continue;
        };
        dom::update_attribute(&element, "class", class);
        dom::update_attribute(&element, "data-message", &flight.id.to_string());
        if element.text_content().as_ref() != Some(label) {
            element.set_text_content(Some(label));
        }
        let x = area.centre().x * ring.zoom;
        let y = area.centre().y * ring.zoom;
        let heading = ring.lane(flight.from, flight.to).map_or(0.0, |(from, to)| from.heading(to));
        let style = format!("translate:{x:.1}px {y:.1}px;--heading:{heading:.2}rad");
        dom::update_attribute(&element, "style", &style);
    }
}
