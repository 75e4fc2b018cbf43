//! Draws the moving parts: messages, the arcs of the election timers, the clock, and the place of
//! the popover. This happens before each repaint and without Yew, which would compare the whole
//! page sixty times a second.

pub(crate) mod tags;

use coracle_lab::protocol::{Condition, MessageKind};
use yew::platform::spawn_local;

use self::tags::Tag;
use crate::cluster_view::Selection;
use crate::cluster_view::components::node::{ARC_LENGTH, arc_id};
use crate::cluster_view::components::popover::{POPOVER, Placer};
use crate::cluster_view::components::ring::CANVAS;
use crate::cluster_view::layout::geometry::Geometry;
use crate::control::Controller;
use crate::dom::canvas::{Canvas, Ink, Shape};
use crate::model::Point;
use crate::state::State;
use crate::state::playback::clip::{ClipPlayer, Control};
use crate::state::playback::flights::{Dot, Moment, Placed};
use crate::state::playback::held::Hold;
use crate::words::timeline::format_clock;
use crate::{dom, shapes};

pub(crate) const CLOCK: &str = "clock";
/// The minimum interval between two pictures at full speed, in milliseconds. Movements cannot be
/// followed then, and the cluster needs the processor.
const RACING_MS: f64 = 95.0;
/// The interval between two pictures while nothing moves, in milliseconds. They follow the system's
/// colours and the screen's resolution, which are not part of the state.
const STILL_MS: u32 = 500;
/// A recording advances by at most this between two pictures, so it waits while its tab is hidden.
const ADVANCE_MS_MAX: f64 = 100.0;
/// A message on the canvas.
#[derive(PartialEq)]
struct Mark {
    placed: Placed,
    is_heartbeat: bool,
    is_answer: bool,
    is_picked: bool,
    /// The beginning of its way, unless that is a terminal outside of the picture.
    start: Option<Point>,
    /// Whether a label stands for it. The canvas then has the way that it has come.
    has_tag: bool,
    /// Whether it is a heartbeat that is omitted beside other messages.
    is_pulse: bool,
}

/// The values of the style sheet's variables, which a canvas cannot use by their names.
#[derive(Default)]
struct Colors {
    heartbeat: String,
    message: String,
    paper: String,
    lost: String,
}

struct Painter {
    canvas: Option<Canvas>,
    dot: Option<Shape>,
    cross: Option<Shape>,
    colors: Colors,
    is_dark: Option<bool>,
    /// What the canvas shows, unless it must be drawn again.
    last: Option<Vec<Mark>>,
    /// The number of visible tags.
    tags: usize,
    placer: Placer,
    /// The time of the last picture, in real milliseconds.
    painted: f64,
}

/// Paints for as long as the page lives, and calls `react` before each picture.
pub(crate) fn start(control: Controller, react: impl Fn() + 'static) {
    let mut painter = Painter {
        canvas: None,
        dot: Shape::new(shapes::DOT),
        cross: Shape::new(shapes::CROSS),
        colors: Colors::default(),
        is_dark: None,
        last: None,
        tags: 0,
        placer: Placer::default(),
        painted: 0.0,
    };
    spawn_local(async move {
        loop {
            let _ = dom::animation_frame().await;
            let change = control.store.next_change();
            react();
            if control.store.read().playback.clip().is_some_and(ClipPlayer::is_playing) {
                let passed = (dom::now() - painter.painted).min(ADVANCE_MS_MAX);
                control.store.dispatch_all([Hold::Control(Control::Advance(passed)).into()]);
            }
            let is_moving = painter.repaint(&control.store.read());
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
        let (now, is_racing) = (dom::now(), state.playback.is_racing);
        if !is_racing || now - self.painted >= RACING_MS {
            self.painted = now;
            self.paint(state, now);
        }
        let (now, soon) = (state.now(now), state.now(now + 1.0));
        let message = match &state.view.selection {
            Some(Selection::Message(it)) => {
                state.playback.flights.place(it.id, now, &state.view.geometry)
            }
            _ => None,
        };
        self.placer.place(&state.view, message);
        let moves = |dot: &Dot| {
            dot.place(now, &state.view.geometry) != dot.place(soon, &state.view.geometry)
        };
        // A popover follows its element when the page scrolls.
        let has_popover = dom::element(POPOVER).is_some();
        let is_advancing = is_racing || now.time != soon.time;
        is_advancing || has_popover || state.dots().into_iter().any(moves)
    }

    fn paint(&mut self, state: &State, real: f64) {
        let now = state.now(real);
        let clock = format_clock(now.time);
        let hidden = if state.is_compact() { "00".len() } else { 0 };
        dom::set_text(CLOCK, &clock[..clock.len() - hidden]);
        self.read_colors();
        arcs(state, now);
        if self.canvas.as_ref().is_none_or(|canvas| !canvas.is_shown()) {
            self.canvas = Canvas::find(CANVAS);
        }
        self.dots(state, now, &state.view.geometry);
    }

    fn read_colors(&mut self) {
        let is_dark = dom::is_dark();
        if self.is_dark == Some(is_dark) {
            return;
        }
        self.is_dark = Some(is_dark);
        self.colors = Colors {
            heartbeat: dom::css_variable("--edge"),
            message: dom::css_variable("--soft"),
            paper: dom::css_variable("--panel"),
            lost: dom::css_variable("--bad"),
        };
        self.last = None;
    }

    fn dots(&mut self, state: &State, now: Moment, ring: &Geometry) {
        let picked = match &state.view.selection {
            Some(Selection::Message(flight)) => Some(flight.id),
            _ => None,
        };
        let mut marks = Vec::new();
        let mut tagged: Vec<Tag> = Vec::new();
        let texts = tags::texts(state);
        for dot in state.dots().into_iter().rev() {
            let flight = &dot.flight;
            let Some(placed) = dot.place(now, ring) else { continue };
            let Some((start, _)) = ring.lane(flight.from, flight.to) else { continue };
            let tag = Tag::new(state, flight, placed, now, &tagged, &texts);
            let is_heartbeat = flight.message.kind == MessageKind::Heartbeat;
            let has_tag = tag.is_some() && !is_heartbeat;
            // A crashed node has its own cross, and needs none for each message that it misses.
            let is_down =
                state.view.node(flight.to).is_some_and(|it| it.condition == Condition::Down);
            if placed.is_lost && is_down && tag.is_none() {
                continue;
            }
            let label = tag.as_ref().filter(|_| has_tag);
            marks.push(Mark {
                placed: Placed { at: label.map_or(placed.at, |label| label.at), ..placed },
                is_heartbeat,
                is_answer: flight.message.answer,
                is_picked: picked == Some(flight.id),
                start: ring.place(flight.from).and(ring.place(flight.to)).map(|_| start),
                has_tag,
                is_pulse: is_heartbeat && picked != Some(flight.id),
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
        let size = (ring.radius / 8.0).clamp(3.5, 4.2);
        let Colors { heartbeat, message, paper, lost } = &self.colors;
        let Some((dot, cross)) = self.dot.as_ref().zip(self.cross.as_ref()) else { return };
        for mark in self.last.insert(marks) {
            let Placed { at, alpha, is_lost, .. } = mark.placed;
            let color = if mark.is_heartbeat { heartbeat } else { message };
            let ink = Ink { color, paper, is_filled: !mark.is_answer, alpha };
            if let Some(start) = mark.start.filter(|_| mark.has_tag) {
                canvas.trail(start, at, heartbeat);
            }
            if is_lost {
                canvas.draw(cross, at, size * 1.5, &Ink { color: lost, ..ink });
            } else if mark.is_picked {
                canvas.draw(dot, at, size * 1.7, &ink);
            } else if !mark.has_tag {
                canvas.draw(dot, at, size, &ink);
            }
        }
    }
}

fn arcs(state: &State, now: Moment) {
    for node in &state.view.lab.nodes {
        let timer = node.election.filter(|_| node.condition == Condition::Up);
        let part = timer.map_or(0.0, |(heard, deadline)| {
            let total = deadline.saturating_sub(heard).max(1) as f64;
            (now.time.saturating_sub(heard) as f64 / total).clamp(0.0, 1.0)
        });
        if let Some(arc) = dom::element(&arc_id(node.id)) {
            let value = format!("{} {ARC_LENGTH}", (part * ARC_LENGTH) as u32);
            dom::update_attribute(&arc, "stroke-dasharray", &value);
        }
    }
}
