//! Tags: the labels that travel with messages. Each is a pill with an arrow in the direction of
//! travel.

use coracle_lab::protocol::{CLIENT, Flight, LinkView, MessageKind};
use coracle_lessons::symbol::Symbol;
use coracle_ring::geometry::{CHAR_WIDTH, Geometry};
use coracle_ring::plane::{Point, Rect};

use crate::cluster_view::components::node::term_class;
use crate::cluster_view::components::ring::{MESSAGE_LABELS_ID, MESSAGE_LABELS_MAX};
use crate::state::State;
use crate::state::playback::flights::{self, DotPosition, FrameTime};
use crate::strings::raft;
use crate::{dom, shapes};

/// The maximum distance between a label and its message.
const LABEL_DISTANCE_MAX: u32 = 140;
/// The space reserved for a message's dot.
const DOT_SIZE: f64 = 14.0;
/// The margin that a label keeps from the start of its path, and from the end, where its arrow is.
const MARGIN_BEHIND: f64 = 5.0;
const MARGIN_AHEAD: f64 = 12.0;
/// How far a label may shift along its path to avoid an obstacle.
const SHIFT_MAX: u32 = 60;

/// A width and a height.
type Size = (f64, f64);

pub(crate) struct MessageTag<'a> {
    flight: &'a Flight,
    label: String,
    class: String,
    area: Rect,
    /// The point of the message's path on which, or next to which, the label is drawn.
    pub(crate) at: Point,
}

impl<'a> MessageTag<'a> {
    /// Lays out a message's label. `None` if the message has no label, or if the `newer` labels
    /// leave no space for it.
    pub(crate) fn new(
        state: &State,
        flight: &'a Flight,
        placed: DotPosition,
        now: FrameTime,
        newer: &[MessageTag],
        obstacles: &[Rect],
    ) -> Option<MessageTag<'a>> {
        let has_lane =
            |tag: &MessageTag| tag.flight.from == flight.from && tag.flight.to == flight.to;
        // In a recording, a lost message stays visible at the point where it was lost.
        let is_gone = placed.is_lost && state.playback.clip().is_none();
        if newer.len() == MESSAGE_LABELS_MAX
            || newer.iter().any(has_lane)
            || is_gone
            || now.rate > 1.0
        {
            return None;
        }
        let is_heartbeat = flight.message.kind == MessageKind::Heartbeat;
        // In the laboratory, an entry's colour identifies it, so omit the RPC name.
        let is_append = flight.message.kind == MessageKind::Append;
        let has_names = state.view.shows(Symbol::Names) && !(is_append && state.is_laboratory());
        let label = match is_heartbeat && state.playback.clip().is_some() {
            true => raft::HEARTBEAT.to_owned(),
            false => raft::message_tag(flight, &state.view.lab, has_names)?,
        };
        // The laboratory's ring does not draw the terminal, so label these messages as from or to
        // the client.
        let label = match state.is_laboratory() {
            true if flight.from == CLIENT => raft::client_request_label(&label),
            true if flight.to == CLIENT => raft::client_response_label(&label),
            _ => label,
        };
        let label = if placed.is_lost { raft::lost_label(&label) } else { label };
        let (width, height) = label_size(&label);
        let is_entry = is_append && !flight.message.answer;
        let mut others: Vec<Rect> = newer.iter().map(|tag| tag.area).collect();
        others.extend(obstacles);
        let at = if is_heartbeat || placed.is_lost {
            // Keep a heartbeat's dot and a lost message's cross visible next to their labels.
            others.push(Rect::centred(placed.at, DOT_SIZE, DOT_SIZE));
            placed.at
        } else {
            let (start, end) = state.view.geometry.message_path(flight.from, flight.to)?;
            let lane =
                (start, start.lerp(end, flights::travel_fraction(flight, &state.view.geometry)));
            // In a crowded ring, a message whose label does not fit stays a dot.
            let is_crowded =
                state.view.geometry.is_crowded() || flight.lost && state.is_laboratory();
            let middle = (!is_crowded).then(|| lane.0.lerp(lane.1, 0.5));
            position_on_path(&state.view.geometry, lane, placed.at, (width, height), &others)
                .or(middle)?
        };
        let wanted = Rect::centred(at, width, height);
        let area = state.view.geometry.free_area_near(wanted, LABEL_DISTANCE_MAX, &others)?;
        let style = match state.view.node(flight.from) {
            _ if placed.is_lost => "is-lost".to_owned(),
            Some(leader) if is_entry => {
                format!("is-entry {}", term_class(leader.term, state.view.shows(Symbol::Terms)))
            }
            _ if flight.message.answer => "is-answer".to_owned(),
            _ => String::new(),
        };
        let class = format!("tag is-{} {style}", shapes::kind_id(flight.message.kind));
        Some(MessageTag { flight, label, class, area, at })
    }
}

/// The bounding boxes of the ring's transient labels: leaders' replica counts and link labels.
pub(crate) fn obstacles(state: &State) -> Vec<Rect> {
    let ring = &state.view.geometry;
    let label = |link: &LinkView| {
        let text = link.own.and_then(|own| raft::link_quality_label(own.delay_us, own.loss_ppm))?;
        let middle = ring.position(link.from)?.lerp(ring.position(link.to)?, 0.5);
        Some(Rect::centred(middle, text.len() as f64 * CHAR_WIDTH, 12.0))
    };
    let tallies =
        state.view.pending_entries().into_iter().filter_map(|entry| ring.tally_area(entry.leader));
    tallies.chain(state.view.lab.links.iter().filter_map(label)).collect()
}

/// The distance from the centre of a label to its edge in a direction.
fn edge_distance((width, height): Size, heading: f64) -> f64 {
    (width / 2.0 / heading.cos().abs()).min(height / 2.0 / heading.sin().abs())
}

/// The point on a message's path nearest to `at` where a label and its arrow are clear of all nodes
/// and of the `others`.
fn position_on_path(
    ring: &Geometry,
    lane: (Point, Point),
    at: Point,
    size: Size,
    others: &[Rect],
) -> Option<Point> {
    let (start, end) = lane;
    let heading = start.heading(end);
    let edge = edge_distance(size, heading);
    let (first, last) = (edge + MARGIN_BEHIND, start.distance(end) - edge - MARGIN_AHEAD);
    // On a long path, keep the label further from the nodes.
    let spare = (last - first).max(0.0) / 6.0;
    let (first, last) = (first + spare, last - spare);
    let shifts = (0..=SHIFT_MAX).step_by(5).flat_map(|by| [f64::from(by), -f64::from(by)]);
    let wanted = start.distance(at).min(last).max(first);
    let places = shifts.map(|by| wanted + by).filter(|way| (first..=last).contains(way));
    let is_clear = |at: &Point| {
        let area = Rect::centred(*at, size.0 + 2.0 * MARGIN_BEHIND, size.1 + 2.0 * MARGIN_BEHIND);
        ring.free_area_near(area, 0, others).is_some()
    };
    places.map(|way| start.moved_towards(heading, way)).find(is_clear)
}

/// The size of a label in `www/styles/ring.css`, which uses a monospace font.
fn label_size(label: &str) -> Size {
    let letters = label.lines().map(|line| line.chars().count()).max().unwrap_or(0);
    (letters as f64 * 7.25 + 16.0, label.lines().count() as f64 * 14.0 + 6.0)
}

/// Shows the labels, and hides any that are left over from the last repaint, which showed `before`
/// labels.
pub(crate) fn show(tags: &[MessageTag], before: usize, ring: &Geometry) {
    let first = dom::element(MESSAGE_LABELS_ID).and_then(|tags| tags.first_element_child());
    let elements = std::iter::successors(first, web_sys::Element::next_element_sibling);
    for (number, element) in elements.take(before.max(tags.len())).enumerate() {
        let Some(MessageTag { flight, label, class, area, .. }) = tags.get(number) else {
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
        let heading =
            ring.message_path(flight.from, flight.to).map_or(0.0, |(from, to)| from.heading(to));
        let tip = (edge_distance((area.width, area.height), heading) + 2.5) * ring.zoom;
        let style =
            format!("translate:{x:.1}px {y:.1}px;--heading:{heading:.2}rad;--tip:{tip:.1}px");
        dom::update_attribute(&element, "style", &style);
    }
}
