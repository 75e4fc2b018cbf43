//! Draws the moving parts: messages, the arcs of the election timers, the clock, and the place of
//! the popover. This happens before each repaint and without Yew, which would compare the whole
//! page sixty times a second.

use coracle_lab::protocol::{MessageKind, NodeNumber};
use yew::platform::spawn_local;

use crate::components::popover::{POPOVER, Placer};
use crate::dom::canvas::{Canvas, Ink, Shape};
use crate::hooks::Visitor;
use crate::state::flights::{Dot, Moment, Placed};
use crate::state::geometry::{Geometry, Point};
use crate::state::held::Hold;
use crate::state::playback::{Control, Playback};
use crate::state::{Msg, Selection, State};
use crate::tags::{self, Tag};
use crate::{dom, shapes};

pub(crate) const CANVAS: &str = "message-canvas";
pub(crate) const CLOCK: &str = "clock";
/// The minimum interval between two pictures at full speed, in milliseconds. Movements cannot be
/// followed then, and the cluster needs the processor.
const RACING_MS: f64 = 95.0;
/// The interval between two pictures while nothing moves, in milliseconds. They follow the system's
/// colours and the screen's resolution, which are not part of the state.
const STILL_MS: u32 = 500;
/// A recording advances by at most this between two pictures, so it waits while its tab is hidden.
const ADVANCE_MS_MAX: f64 = 100.0;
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
    /// The beginning of its way, and its direction in radians.
    start: Point,
    heading: f64,
    /// Whether a label stands for it. The canvas then has the way that it has come.
    has_tag: bool,
    /// Whether it is a heartbeat in a picture that omits their answers, and has room for more.
    is_pulse: bool,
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
            if visitor.store.read().playback().is_some_and(Playback::is_playing) {
                let passed = (dom::now() - painter.painted).min(ADVANCE_MS_MAX);
                visitor.store.dispatch_all([Msg::Hold(Hold::Control(Control::Advance(passed)))]);
            }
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
        let (now, is_racing) = (dom::now(), state.is_racing);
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
        is_advancing || has_popover || state.dots().into_iter().any(moves)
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
        let mut marks = Vec::new();
        let mut tagged: Vec<Tag> = Vec::new();
        for dot in state.dots().into_iter().rev() {
            let flight = &dot.flight;
            let Some(placed) = dot.place(now, ring) else { continue };
            let Some((start, end)) = ring.lane(flight.from, flight.to) else { continue };
            let tag = Tag::new(state, flight, placed, now, &tagged);
            let is_heartbeat = flight.message.kind == MessageKind::Heartbeat;
            marks.push(Mark {
                placed,
                kind: flight.message.kind,
                is_answer: flight.message.answer,
                is_picked: picked == Some(flight.id),
                start,
                heading: start.heading(end),
                // With all tools, each message has the shape that the legend shows.
                has_tag: tag.is_some() && !is_heartbeat && state.is_focused(),
                is_pulse: is_heartbeat && state.is_focused(),
            });
            tagged.extend(tag);
        }
        // Heartbeats would draw the eye away from a vote or an entry.
        let is_calm = !marks.iter().any(|mark| mark.has_tag);
        marks.retain(|mark| !mark.is_pulse || is_calm && !mark.placed.is_lost);
        tags::show(&tagged, self.tags, ring);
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
            let size = if mark.is_pulse { size.max(5.5) * 1.8 } else { size };
            let turn = if is_heartbeat { mark.heading } else { 0.0 };
            let alpha = placed.alpha * if is_heartbeat { 0.75 } else { 1.0 };
            let ink = Ink { color, paper: &self.paper, is_filled: !mark.is_answer, alpha };
            if mark.has_tag {
                canvas.trail(mark.start, placed.at, color);
            }
            if placed.is_lost {
                let ink = Ink { color: &self.lost, ..ink };
                if let Some(cross) = &self.cross {
                    canvas.draw(cross, placed.at, size * 1.3, 0.0, &ink);
                }
                continue;
            }
            let size = if mark.is_picked { size * 1.7 } else { size };
            if !mark.has_tag || mark.is_picked {
                canvas.draw(shape, placed.at, size, turn, &ink);
            }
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
