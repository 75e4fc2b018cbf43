//! Draws the animated parts: messages, the arcs of the election timers, the clock, and the
//! popover's position. This runs before each repaint and bypasses Yew, which would diff the whole
//! page sixty times a second.

pub(crate) mod tags;

use coracle_lab::protocol::{Condition, MessageKind};
use coracle_ring::geometry::Geometry;
use coracle_ring::plane::Point;
use yew::platform::spawn_local;

use self::tags::MessageTag;
use crate::cluster_view::Selection;
use crate::cluster_view::components::node::{ARC_LENGTH, arc_id};
use crate::cluster_view::components::popover::{POPOVER_ID, PopoverPlacer};
use crate::cluster_view::components::ring::MESSAGE_CANVAS_ID;
use crate::control::Controller;
use crate::dom::canvas::{Canvas, Shape, ShapeStyle};
use crate::state::State;
use crate::state::playback::clip::{ClipCommand, ClipPlayer};
use crate::state::playback::flights::{DotPosition, FrameTime, MessageDot};
use crate::state::playback::pinned::PinMsg;
use crate::strings::timeline::format_clock;
use crate::{dom, shapes};

pub(crate) const CLOCK_ID: &str = "clock";
/// The minimum interval between repaints at full speed, in milliseconds. The animation is too fast
/// to follow then, and the cluster needs the CPU.
const FAST_FORWARD_FRAME_MS: f64 = 95.0;
/// The interval between repaints while nothing moves, in milliseconds. They pick up changes of the
/// system's colours and the screen's resolution, which are not part of the state.
const IDLE_FRAME_MS: u32 = 500;
/// The maximum time by which a recording advances per repaint, so that it does not jump ahead after
/// its tab was hidden.
const ADVANCE_MS_MAX: f64 = 100.0;
/// A message on the canvas.
#[derive(PartialEq)]
struct MessageSprite {
    position: DotPosition,
    is_heartbeat: bool,
    is_response: bool,
    is_selected: bool,
    /// The start of the message's path. `None` if its sender or receiver is the terminal and the
    /// terminal is not drawn.
    start: Option<Point>,
    /// Whether a label represents the message. The canvas then draws only its trail.
    has_tag: bool,
    /// Whether the message is an unselected heartbeat, which is hidden while labelled messages are
    /// visible.
    is_hideable_heartbeat: bool,
}

/// The resolved values of CSS variables, which a canvas cannot reference by name.
#[derive(Default)]
struct Colors {
    heartbeat: String,
    message: String,
    background: String,
    lost: String,
}

struct Painter {
    canvas: Option<Canvas>,
    dot: Option<Shape>,
    cross: Option<Shape>,
    colors: Colors,
    is_dark: Option<bool>,
    /// What the canvas currently shows, or `None` to force a redraw.
    last_drawn: Option<Vec<MessageSprite>>,
    /// The number of visible message labels.
    visible_tags: usize,
    placer: PopoverPlacer,
    /// The time of the last repaint, in wall-clock milliseconds.
    last_paint_ms: f64,
}

/// Starts the paint loop, which runs until the tab is closed and calls `poll` before each repaint.
pub(crate) fn start(control: Controller, poll: impl Fn() + 'static) {
    let mut painter = Painter {
        canvas: None,
        dot: Shape::new(shapes::DOT),
        cross: Shape::new(shapes::CROSS),
        colors: Colors::default(),
        is_dark: None,
        last_drawn: None,
        visible_tags: 0,
        placer: PopoverPlacer::default(),
        last_paint_ms: 0.0,
    };
    spawn_local(async move {
        loop {
            let _ = dom::animation_frame().await;
            let change = control.store.next_change();
            poll();
            if control.store.read().playback.clip().is_some_and(ClipPlayer::is_playing) {
                let passed = (dom::now() - painter.last_paint_ms).min(ADVANCE_MS_MAX);
                control.store.dispatch_all([PinMsg::Clip(ClipCommand::Advance(passed)).into()]);
            }
            let is_moving = control.store.is_drawing() && painter.repaint(&control.store.read());
            // Sleep while idle: each animation frame costs CPU time, even if it draws nothing.
            if !is_moving {
                dom::completes_within(IDLE_FRAME_MS, change).await;
            }
        }
    });
}

impl Painter {
    /// Repaints. Returns whether an animation is running, so that the next repaint may differ even
    /// if the state does not change.
    fn repaint(&mut self, state: &State) -> bool {
        let (now, is_fast_forward) = (dom::now(), state.playback.is_fast_forward);
        if !is_fast_forward || now - self.last_paint_ms >= FAST_FORWARD_FRAME_MS {
            self.last_paint_ms = now;
            self.paint(state, now);
        }
        let (now, soon) = (state.now(now), state.now(now + 1.0));
        let message = match &state.view.selection {
            Some(Selection::Message(it)) => {
                state.playback.flights.position(it.id, now, &state.view.geometry)
            }
            _ => None,
        };
        self.placer.update(&state.view, message);
        let moves = |dot: &MessageDot| {
            dot.position(now, &state.view.geometry) != dot.position(soon, &state.view.geometry)
        };
        // A popover follows its element when the page scrolls.
        let has_popover = dom::element(POPOVER_ID).is_some();
        let is_advancing = is_fast_forward || now.time != soon.time;
        is_advancing || has_popover || state.message_dots().into_iter().any(moves)
    }

    fn paint(&mut self, state: &State, real: f64) {
        let now = state.now(real);
        let clock = format_clock(now.time);
        let hidden = if state.is_compact() { "00".len() } else { 0 };
        dom::set_text(CLOCK_ID, &clock[..clock.len() - hidden]);
        self.read_colors();
        paint_timer_arcs(state, now);
        if self.canvas.as_ref().is_none_or(|canvas| !canvas.is_attached()) {
            self.canvas = Canvas::find(MESSAGE_CANVAS_ID);
        }
        self.paint_messages(state, now, &state.view.geometry);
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
            background: dom::css_variable("--panel"),
            lost: dom::css_variable("--bad"),
        };
        self.last_drawn = None;
    }

    fn paint_messages(&mut self, state: &State, now: FrameTime, ring: &Geometry) {
        let picked = match &state.view.selection {
            Some(Selection::Message(flight)) => Some(flight.id),
            _ => None,
        };
        let mut sprites = Vec::new();
        let mut tagged: Vec<MessageTag> = Vec::new();
        let texts = tags::obstacles(state);
        for dot in state.message_dots().into_iter().rev() {
            let flight = &dot.flight;
            let Some(placed) = dot.position(now, ring) else { continue };
            let Some((start, _)) = ring.message_path(flight.from, flight.to) else { continue };
            let tag = MessageTag::new(state, flight, placed, now, &tagged, &texts);
            let is_heartbeat = flight.message.kind == MessageKind::Heartbeat;
            let has_tag = tag.is_some() && !is_heartbeat;
            // A crashed node is already marked with a cross, so do not draw another for each
            // message that is lost on its way there.
            let is_down =
                state.view.node(flight.to).is_some_and(|it| it.condition == Condition::Down);
            if placed.is_lost && is_down && tag.is_none() {
                continue;
            }
            let label = tag.as_ref().filter(|_| has_tag);
            sprites.push(MessageSprite {
                position: DotPosition { at: label.map_or(placed.at, |label| label.at), ..placed },
                is_heartbeat,
                is_response: flight.message.answer,
                is_selected: picked == Some(flight.id),
                start: ring.position(flight.from).and(ring.position(flight.to)).map(|_| start),
                has_tag,
                is_hideable_heartbeat: is_heartbeat && picked != Some(flight.id),
            });
            tagged.extend(tag);
        }
        // Hide heartbeats while they would distract from a vote or an entry.
        let is_calm = !sprites.iter().any(|sprite| sprite.has_tag);
        sprites
            .retain(|sprite| !sprite.is_hideable_heartbeat || is_calm && !sprite.position.is_lost);
        tags::show(&tagged, self.visible_tags, ring);
        self.visible_tags = tagged.len();
        self.draw(sprites, ring);
    }

    fn draw(&mut self, sprites: Vec<MessageSprite>, ring: &Geometry) {
        let Some(canvas) = &mut self.canvas else { return };
        let is_resized = canvas.resize((ring.width, ring.height), ring.zoom);
        // Skip redundant drawing, which makes the browser composite the whole stage again.
        if !is_resized && self.last_drawn.as_ref() == Some(&sprites) {
            return;
        }
        canvas.clear();
        let size = (ring.radius / 8.0).clamp(3.5, 4.2);
        let Colors { heartbeat, message, background, lost } = &self.colors;
        let Some((dot, cross)) = self.dot.as_ref().zip(self.cross.as_ref()) else { return };
        for sprite in self.last_drawn.insert(sprites) {
            let DotPosition { at, alpha, is_lost, .. } = sprite.position;
            let color = if sprite.is_heartbeat { heartbeat } else { message };
            let ink = ShapeStyle { color, background, is_filled: !sprite.is_response, alpha };
            if let Some(start) = sprite.start.filter(|_| sprite.has_tag) {
                canvas.draw_trail(start, at, heartbeat);
            }
            if is_lost {
                canvas.draw(cross, at, size * 1.5, &ShapeStyle { color: lost, ..ink });
            } else if sprite.is_selected {
                canvas.draw(dot, at, size * 1.7, &ink);
            } else if !sprite.has_tag {
                canvas.draw(dot, at, size, &ink);
            }
        }
    }
}

fn paint_timer_arcs(state: &State, now: FrameTime) {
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
