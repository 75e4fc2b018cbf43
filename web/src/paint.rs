//! Draws the moving parts: messages, the arcs of the election timers, the clock, and the place of
//! the popover. This happens before each repaint and without Yew, which would compare the whole
//! page sixty times a second.

use coracle_lab::protocol::{MessageKind, NodeNumber, Speed};
use yew::platform::spawn_local;

use crate::components::popover::{POPOVER, Placer};
use crate::dom::canvas::{Canvas, Ink, Shape};
use crate::hooks::Visitor;
use crate::state::flights::{Dot, Moment, Placed};
use crate::state::geometry::{Geometry, Point};
use crate::state::{Selection, State};
use crate::words::raft;
use crate::{dom, shapes};

pub(crate) const CANVAS: &str = "message-canvas";
/// The element whose children show the messages with labels, and their number.
pub(crate) const TAGS: &str = "message-tags";
pub(crate) const TAGS_MAX: usize = 16;
pub(crate) const CLOCK: &str = "clock";
/// The minimum interval between two pictures at full speed, in milliseconds. Movements cannot be
/// followed then, and the cluster needs the processor.
const RACING_MS: f64 = 95.0;
/// The interval between two pictures while nothing moves, in milliseconds. They follow the system's
/// colours and the screen's resolution, which are not part of the state.
const STILL_MS: u32 = 500;
/// The length of a complete arc, in its own units.
pub(crate) const ARC_LENGTH: f64 = 1000.0;

/// The id of the arc around a node.
pub(crate) fn arc_id(node: NodeNumber) -> String {
    format!("arc-{node}")
}

/// A message on the canvas.
#[derive(PartialEq)]
struct Mark {
    placed: Placed,
    kind: MessageKind,
    is_answer: bool,
    is_picked: bool,
}

struct Painter {
    canvas: Option<Canvas>,
    /// In the order of [`shapes::KINDS`], like the colours.
    shapes: Vec<Option<Shape>>,
    cross: Option<Shape>,
    colors: Vec<String>,
    paper: String,
    lost: String,
    is_dark: Option<bool>,
    /// What the canvas shows, unless it must be drawn again.
    last: Option<Vec<Mark>>,
    /// The number of visible tags.
    tags: usize,
    placer: Placer,
    /// The time of the last picture, in real milliseconds.
    painted: f64,
}

/// Paints for as long as the page lives.
pub(crate) fn start(visitor: Visitor) {
    let mut painter = Painter {
        canvas: None,
        shapes: shapes::KINDS.map(|kind| Shape::new(shapes::message(kind))).into(),
        cross: Shape::new(shapes::CROSS),
        colors: Vec::new(),
        paper: String::new(),
        lost: String::new(),
        is_dark: None,
        last: None,
        tags: 0,
        placer: Placer::default(),
        painted: 0.0,
    };
    spawn_local(async move {
        loop {
            let _ = dom::animation_frame().await;
            let change = visitor.store.next_change();
            visitor.react();
            let is_moving = painter.repaint(&visitor.store.read());
            // Each animation frame costs processor time, even if it draws nothing.
            if !is_moving {
                dom::ends_within(STILL_MS, change).await;
            }
        }
    });
}

impl Painter {
    /// Returns whether the next picture may differ even if the state does not change.
    fn repaint(&mut self, state: &State) -> bool {
        let (now, is_racing) = (dom::now(), state.lab.speed == Speed::Full);
        if !is_racing || now - self.painted >= RACING_MS {
            self.painted = now;
            self.paint(state, now);
        }
        self.placer.place(state);
        let (now, soon) = (state.now(now), state.now(now + 1.0));
        let moves = |dot: &Dot| dot.place(now, &state.geometry) != dot.place(soon, &state.geometry);
        // A popover follows its element when the page scrolls.
        let has_popover = dom::element(POPOVER).is_some();
        let is_advancing = is_racing || now.time != soon.time;
        is_advancing || has_popover || state.flights.dots(state.heartbeats).any(moves)
    }

    fn paint(&mut self, state: &State, real: f64) {
        let now = state.now(real);
        dom::set_text(CLOCK, &format_clock(now.time / 1000));
        self.read_colors();
        arcs(state, now);
        if self.canvas.as_ref().is_none_or(|canvas| !canvas.is_shown()) {
            self.canvas = Canvas::find(CANVAS);
        }
        self.dots(state, now, &state.geometry);
    }

    fn read_colors(&mut self) {
        let is_dark = dom::is_dark();
        if self.is_dark == Some(is_dark) {
            return;
        }
        self.is_dark = Some(is_dark);
        let color = |kind| dom::css_variable(shapes::color(kind));
        self.colors = shapes::KINDS.map(color).into();
        self.paper = dom::css_variable("--panel");
        self.lost = dom::css_variable("--bad");
        self.last = None;
    }

    fn dots(&mut self, state: &State, now: Moment, ring: &Geometry) {
        let picked = match &state.selection {
            Some(Selection::Message(flight)) => Some(flight.id),
            _ => None,
        };
        let (mut marks, mut areas) = (Vec::new(), Vec::new());
        let mut tagged: Vec<(&Dot, Placed, String)> = Vec::new();
        for dot in state.flights.dots(state.heartbeats).rev() {
            let Some(placed) = dot.place(now, ring) else { continue };
            // Labels that overlap could not be read, so only the newest one of a lane is shown.
            let lane = |dot: &Dot| (dot.flight.from, dot.flight.to);
            let is_newest = tagged.iter().all(|(other, ..)| lane(other) != lane(dot));
            let has_room = is_newest && tagged.len() < TAGS_MAX && !placed.is_lost;
            if let Some(label) =
                raft::tag(&dot.flight, &state.lab).filter(|_| has_room && now.rate <= 1.0)
                && let Some(area) = ring.place_tag(placed.at, tag_size(&label), &areas)
            {
                let at = Point { x: area.x + area.width / 2.0, y: area.y + area.height / 2.0 };
                areas.push(area);
                tagged.push((dot, Placed { at, ..placed }, label));
            }
            let (message, is_picked) = (&dot.flight.message, picked == Some(dot.flight.id));
            marks.push(Mark { placed, kind: message.kind, is_answer: message.answer, is_picked });
        }
        tags(&tagged, self.tags, ring);
        self.tags = tagged.len();
        self.draw(marks, ring);
    }

    fn draw(&mut self, marks: Vec<Mark>, ring: &Geometry) {
        let Some(canvas) = &mut self.canvas else { return };
        let is_resized = canvas.resize((ring.width, ring.height), ring.zoom);
        // Any drawing makes the browser compose the whole stage again.
        if !is_resized && self.last.as_ref() == Some(&marks) {
            return;
        }
        canvas.clear();
        let size = (ring.radius / 7.5).clamp(4.0, 7.5);
        for mark in self.last.insert(marks) {
            let placed = mark.placed;
            let kind = shapes::KINDS.iter().position(|kind| *kind == mark.kind);
            let drawn = kind.and_then(|kind| self.shapes.get(kind).zip(self.colors.get(kind)));
            let Some((Some(shape), color)) = drawn else { continue };
            let is_heartbeat = mark.kind == MessageKind::Heartbeat;
            let size = if is_heartbeat { size * 0.8 } else { size };
            let alpha = placed.alpha * if is_heartbeat { 0.75 } else { 1.0 };
            let ink = Ink { color, paper: &self.paper, is_filled: !mark.is_answer, alpha };
            if placed.is_lost {
                let ink = Ink { color: &self.lost, ..ink };
                if let Some(cross) = &self.cross {
                    canvas.draw(cross, placed.at, size * 1.3, &ink);
                }
                continue;
            }
            let size = if mark.is_picked { size * 1.7 } else { size };
            canvas.draw(shape, placed.at, size, &ink);
        }
    }
}

fn arcs(state: &State, now: Moment) {
    for node in &state.lab.nodes {
        let part = node.election.map_or(0.0, |(heard, deadline)| {
            let total = deadline.saturating_sub(heard).max(1) as f64;
            (now.time.saturating_sub(heard) as f64 / total).clamp(0.0, 1.0)
        });
        if let Some(arc) = dom::element(&arc_id(node.id)) {
            let value = format!("{} {ARC_LENGTH}", (part * ARC_LENGTH) as u32);
            dom::update_attribute(&arc, "stroke-dasharray", &value);
        }
    }
}

/// The size of a label with the widest usual font (`www/styles/ring.css`).
fn tag_size(label: &str) -> (f64, f64) {
    let letters = label.lines().map(|line| line.chars().count()).max().unwrap_or(0);
    (letters as f64 * 7.4 + 26.0, label.lines().count() as f64 * 13.0 + 7.0)
}

/// Shows the messages with labels, and hides the rest of the `before` tags of the last picture.
fn tags(tagged: &[(&Dot, Placed, String)], before: usize, ring: &Geometry) {
    let first = dom::element(TAGS).and_then(|tags| tags.first_element_child());
    let elements = std::iter::successors(first, web_sys::Element::next_element_sibling);
    for (number, element) in elements.take(before.max(tagged.len())).enumerate() {
        let Some((dot, placed, label)) = tagged.get(number) else {
            dom::set_attribute(&element, "class", "");
            element.set_text_content(None);
            continue;
        };
        let Dot { flight, .. } = dot;
        let id = flight.id.to_string();
        if element.get_attribute("data-message") != Some(id.clone())
            || element.class_name().is_empty()
        {
            let answer = if flight.message.answer { " is-answer" } else { "" };
            let class = format!("tag is-{}{answer}", shapes::kind_id(flight.message.kind));
            dom::set_attribute(&element, "class", &class);
            dom::set_attribute(&element, "data-message", &id);
            element.set_text_content(Some(label));
        }
        let (x, y) = (placed.at.x * ring.zoom, placed.at.y * ring.zoom);
        let lane = ring.lane(flight.from, flight.to);
        let heading = lane.map_or(0.0, |(from, to)| (to.y - from.y).atan2(to.x - from.x));
        let style = format!("translate:{x:.1}px {y:.1}px;--heading:{heading:.2}rad");
        dom::update_attribute(&element, "style", &style);
    }
}

/// Formats virtual time: minutes, seconds, and groups of three digits.
pub(crate) fn format_clock(micros: u64) -> String {
    let (seconds, rest) = (micros / 1_000_000, micros % 1_000_000);
    format!("{}:{:02}.{:03} {:03}", seconds / 60, seconds % 60, rest / 1000, rest % 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_counts_microseconds() {
        assert_eq!(format_clock(0), "0:00.000 000");
        assert_eq!(format_clock(61_234_567), "1:01.234 567");
    }
}
