//! The messages animated on the canvas: those in flight, just delivered or just lost.
//!
//! The position of a dot depends on virtual time. If a message arrives too fast to be seen, its dot
//! takes [`VISIBLE_MS_MIN`] of wall-clock time instead, and remains visible after the arrival.
//! Heartbeats at that speed would clutter the picture, so only one round of them, a pulse, is drawn
//! per [`PULSE_EVERY_MS`].

use std::collections::BTreeMap;

use coracle_lab::protocol::{Flight, Frame, LinkView, MILLISECOND, MessageKind, Nanos, PacketId};
use coracle_ring::geometry::Geometry;
use coracle_ring::plane::Point;

/// The minimum time for which a message is drawn, in wall-clock milliseconds.
pub(crate) const VISIBLE_MS_MIN: f64 = 320.0;
/// How long a round of heartbeats travels, and the interval between rounds, in wall-clock
/// milliseconds.
const PULSE_MS: f64 = 900.0;
const PULSE_EVERY_MS: f64 = 1_600.0;
/// How long the cross that marks a lost message takes to fade out, in wall-clock milliseconds.
const FADE_MS: f64 = 900.0;
/// The maximum number of message dots. More would be unreadable and slow to render.
const DOTS_MAX: usize = 400;
/// The fraction of its path at which a lost message stops, unless it crosses a partition line.
const LOST_FRACTION: f64 = 0.5;

/// The time of a repaint: the virtual time, the wall-clock time in milliseconds, and the speed in
/// virtual seconds per real second (0 while paused, infinite at full speed).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct FrameTime {
    pub(crate) time: Nanos,
    pub(crate) wall_ms: f64,
    pub(crate) rate: f64,
    /// Whether messages are drawn motionless at the middle of their paths, for visitors who prefer
    /// reduced motion.
    pub(crate) is_motion_reduced: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MessageDot {
    pub(crate) flight: Flight,
    /// When the network lost the message, in virtual time.
    lost_at: Option<Nanos>,
    /// When the UI learned of the message, and when it arrived or was lost, in wall-clock
    /// milliseconds.
    received_ms: f64,
    finished_ms: Option<f64>,
    /// Whether the message was sent in slow motion.
    is_slow_motion: bool,
    /// Whether the message is part of a round of heartbeats that is drawn at any speed.
    is_pulse: bool,
    /// Whether the message's link was cut in the last frame.
    is_cut: bool,
}

/// The position and style of a dot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct DotPosition {
    pub(crate) at: Point,
    /// The fraction of its path that the message has travelled, from 0 to 1.
    pub(crate) fraction: f64,
    pub(crate) alpha: f64,
    /// Whether to draw the cross that marks a lost message.
    pub(crate) is_lost: bool,
}

impl MessageDot {
    fn new(flight: &Flight) -> MessageDot {
        let flight = flight.clone();
        MessageDot {
            flight,
            lost_at: None,
            received_ms: 0.0,
            finished_ms: None,
            is_slow_motion: false,
            is_pulse: false,
            is_cut: false,
        }
    }

    fn is_in_pulse(&self, real: f64) -> bool {
        self.is_pulse && real - self.received_ms < PULSE_EVERY_MS
    }

    fn progress(&self, time: Nanos) -> f64 {
        let Flight { sent, arrives, .. } = self.flight;
        let total = arrives.saturating_sub(sent).max(1) as f64;
        (time.saturating_sub(sent) as f64 / total).clamp(0.0, 1.0)
    }

    fn is_in_flight(&self, time: Nanos) -> bool {
        self.lost_at.is_none() && time < self.flight.arrives
    }

    /// The dot's position at time `now`, or `None` if the message is not visible.
    pub(crate) fn position(&self, now: FrameTime, ring: &Geometry) -> Option<DotPosition> {
        let (start, end) = ring.message_path(self.flight.from, self.flight.to)?;
        let last = travel_fraction(&self.flight, ring);
        let seen = |fraction: f64| {
            let fraction = if now.is_motion_reduced { last.min(0.5) } else { fraction.min(last) };
            DotPosition { at: start.lerp(end, fraction), fraction, alpha: 1.0, is_lost: false }
        };
        let duration_ms = self.flight.arrives.saturating_sub(self.flight.sent) as f64
            / MILLISECOND as f64
            / now.rate.max(1e-9);
        let stretched = ((now.wall_ms - self.received_ms) / VISIBLE_MS_MIN).max(0.0);
        // Do not stretch a message sent in slow motion, or it would be animated again when normal
        // speed resumes.
        let is_stretched = duration_ms < VISIBLE_MS_MIN && !self.is_slow_motion;
        if is_stretched && is_heartbeat(&self.flight) {
            let fraction = (now.wall_ms - self.received_ms) / PULSE_MS;
            return (self.is_pulse && fraction < last).then(|| seen(fraction.max(0.0)));
        }
        if let Some(lost) = self.lost_at.or_else(|| {
            let over = self.flight.lost && now.time >= self.flight.arrives;
            over.then_some(self.flight.arrives)
        }) {
            let fraction = self.progress(lost) * last;
            if is_stretched && stretched < fraction {
                return Some(seen(stretched));
            }
            let since = now.wall_ms - self.finished_ms.unwrap_or(now.wall_ms);
            let alpha = 1.0 - (since / FADE_MS).clamp(0.0, 1.0);
            return Some(DotPosition { alpha, is_lost: true, ..seen(fraction) });
        }
        if is_stretched {
            return (stretched < 1.0).then(|| seen(stretched));
        }
        let shown = now.time >= self.flight.sent && now.time < self.flight.arrives;
        shown.then(|| seen(self.progress(now.time) * last))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct InFlightMessages(BTreeMap<PacketId, MessageDot>);

impl InFlightMessages {
    /// Adds the messages of a frame that arrived at the wall-clock time `real`, in milliseconds.
    pub(crate) fn ingest(&mut self, frame: &Frame, real: f64) {
        for flight in &frame.sent {
            let is_slow_motion = frame.slow_rate.is_some_and(|rate| {
                (flight.arrives - flight.sent) as f64 / rate >= VISIBLE_MS_MIN * MILLISECOND as f64
            });
            let pulse = self.pulse_start(flight, real);
            let received_ms = pulse.unwrap_or(real);
            let dot = MessageDot {
                received_ms,
                is_slow_motion,
                is_pulse: pulse.is_some(),
                ..MessageDot::new(flight)
            };
            self.0.insert(flight.id, dot);
        }
        for (id, arrives) in &frame.delayed {
            if let Some(dot) = self.0.get_mut(id) {
                dot.flight.arrives = *arrives;
            }
        }
        for (id, at) in &frame.lost {
            if let Some(dot) = self.0.get_mut(id) {
                dot.lost_at = Some(*at);
            }
        }
        for dot in self.0.values_mut() {
            // Loss is decided on arrival, so cutting or repairing a link affects messages in
            // flight.
            let is_its_link = |it: &LinkView| (it.from, it.to) == (dot.flight.from, dot.flight.to);
            let is_cut = frame.lab.links.iter().any(|link| link.cut && is_its_link(link));
            if dot.finished_ms.is_none() && is_cut != dot.is_cut {
                (dot.is_cut, dot.flight.lost) = (is_cut, is_cut);
            }
            if dot.finished_ms.is_none() && !dot.is_in_flight(frame.lab.time) {
                dot.finished_ms = Some(real);
            }
        }
        self.0.retain(|_, dot| {
            dot.is_in_pulse(real) || dot.finished_ms.is_none_or(|ended| real - ended < FADE_MS)
        });
        while self.0.len() > DOTS_MAX {
            self.0.pop_first();
        }
    }

    /// When the current pulse (the drawn round of heartbeats) started, if `flight` belongs to it.
    fn pulse_start(&self, flight: &Flight, real: f64) -> Option<f64> {
        if !is_heartbeat(flight) || flight.message.answer {
            return None;
        }
        let is_of_round =
            |dot: &&MessageDot| dot.is_in_pulse(real) && dot.flight.from == flight.from;
        let mut round = self.0.values().filter(is_of_round).peekable();
        let start = round.peek().map_or(real, |dot| dot.received_ms);
        round.all(|dot| dot.flight.to != flight.to).then_some(start)
    }

    /// Motionless dots for the messages of a recorded state.
    pub(crate) fn from_recorded(flights: &[Flight]) -> InFlightMessages {
        InFlightMessages(
            flights.iter().map(|flight| (flight.id, MessageDot::new(flight))).collect(),
        )
    }

    /// Removes the messages that have already arrived or were lost.
    pub(crate) fn remove_finished(&mut self) {
        self.0.retain(|_, dot| dot.finished_ms.is_none());
    }

    /// Draws all messages at their true positions, however fast time runs, and omits the nodes'
    /// probes.
    pub(crate) fn use_exact_positions(&mut self) {
        self.0.retain(|_, dot| !dot.flight.message.is_probe());
        self.0.values_mut().for_each(|dot| dot.is_slow_motion = true);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn get(&self, id: PacketId) -> Option<&Flight> {
        self.0.get(&id).map(|dot| &dot.flight)
    }

    /// Where a message is drawn, if it is visible.
    pub(crate) fn position(&self, id: PacketId, now: FrameTime, ring: &Geometry) -> Option<Point> {
        Some(self.0.get(&id)?.position(now, ring)?.at)
    }

    /// All message dots. Heartbeats are included only if `heartbeats` is set.
    pub(crate) fn dots(&self, heartbeats: bool) -> impl DoubleEndedIterator<Item = &MessageDot> {
        let wanted = move |dot: &&MessageDot| heartbeats || !is_heartbeat(&dot.flight);
        self.0.values().filter(wanted)
    }

    /// The messages in flight, in order of arrival.
    pub(crate) fn in_flight(&self, time: Nanos, heartbeats: bool) -> Vec<Flight> {
        let flying = self.dots(heartbeats).filter(|dot| dot.is_in_flight(time));
        let mut flights: Vec<_> = flying.map(|dot| dot.flight.clone()).collect();
        flights.sort_unstable_by_key(|flight| (flight.arrives, flight.id));
        flights
    }
}

/// Hit test: the message whose dot is closest to `point`, within a radius that depends on the
/// pointer type.
pub(crate) fn nearest_message(
    dots: &[&MessageDot],
    point: Point,
    hit_radius: f64,
    now: FrameTime,
    ring: &Geometry,
) -> Option<PacketId> {
    // Ignore heartbeats unless time is paused: they cover the leader's links and would intercept
    // clicks on them.
    let clickable = dots.iter().filter(|dot| now.rate == 0.0 || !is_heartbeat(&dot.flight));
    let near = clickable.filter_map(|dot| {
        let placed = dot.position(now, ring).filter(|placed| !placed.is_lost)?;
        Some((dot.flight.id, placed.at.distance(point)))
    });
    let nearest = near.min_by(|one, other| one.1.total_cmp(&other.1));
    nearest.filter(|(_, distance)| *distance <= hit_radius).map(|(id, _)| id)
}

/// The fraction of its path that a message travels before it arrives or is lost.
pub(crate) fn travel_fraction(flight: &Flight, ring: &Geometry) -> f64 {
    if !flight.lost {
        return 1.0;
    }
    let lane = ring.message_path(flight.from, flight.to);
    lane.and_then(|(start, end)| ring.partition_crossing(start, end)).unwrap_or(LOST_FRACTION)
}

fn is_heartbeat(flight: &Flight) -> bool {
    flight.message.kind == MessageKind::Heartbeat
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{Lab, Message};
    use coracle_ring::geometry::LayoutPlan;
    use coracle_ring::plane::Viewport;

    use super::*;

    fn flight(id: PacketId, kind: MessageKind, lost: bool) -> Flight {
        let message = Message { kind, answer: false, fields: Vec::new() };
        let (arrives, label) = (10 * MILLISECOND, String::new());
        Flight { id, from: 1, to: 2, sent: 0, arrives, message, raft: None, label, lost }
    }

    fn frame(time: Nanos, sent: Vec<Flight>) -> Frame {
        Frame { lab: Lab { time, ..Lab::default() }, sent, ..Frame::default() }
    }

    fn ring() -> Geometry {
        let viewport = Viewport { width: 800.0, height: 600.0, rem: 16.0 };
        Geometry::new(LayoutPlan { viewport, nodes: vec![1, 2], ..LayoutPlan::default() })
    }

    #[test]
    fn slow_message_position_follows_virtual_time() {
        let mut flights = InFlightMessages::default();
        flights.ingest(&frame(0, vec![flight(1, MessageKind::Vote, false)]), 0.0);
        let now = FrameTime {
            time: 5 * MILLISECOND,
            wall_ms: 500.0,
            rate: 0.01,
            is_motion_reduced: false,
        };
        let placed = flights.dots(true).next().unwrap().position(now, &ring()).unwrap();
        let (start, end) = ring().message_path(1, 2).unwrap();
        assert!((placed.at.x - (start.x + end.x) / 2.0).abs() < 1e-6);
        let dots: Vec<&MessageDot> = flights.dots(true).collect();
        assert_eq!(nearest_message(&dots, placed.at, 5.0, now, &ring()), Some(1));
    }

    #[test]
    fn heartbeat_animation_is_throttled_to_one_pulse() {
        let mut flights = InFlightMessages::default();
        let mut drawn = Vec::new();
        for id in 0..30 {
            let now = FrameTime {
                time: 0,
                wall_ms: id as f64 * 100.0,
                rate: 1.0,
                is_motion_reduced: false,
            };
            flights.ingest(&frame(0, vec![flight(id, MessageKind::Heartbeat, false)]), now.wall_ms);
            let visible = flights.dots(true).filter(|dot| dot.position(now, &ring()).is_some());
            drawn.extend(visible.map(|dot| dot.flight.id));
        }
        drawn.dedup();
        assert_eq!(drawn, [0, 16]);
    }

    #[test]
    fn fast_message_stays_visible_for_minimum_time() {
        let mut flights = InFlightMessages::default();
        flights.ingest(&frame(0, vec![flight(1, MessageKind::Vote, false)]), 0.0);
        let time = 100 * MILLISECOND;
        let dot = flights.dots(true).next().unwrap();
        assert!(
            dot.position(
                FrameTime { time, wall_ms: 100.0, rate: 1.0, is_motion_reduced: false },
                &ring()
            )
            .is_some()
        );
        assert!(
            dot.position(
                FrameTime { time, wall_ms: 400.0, rate: 1.0, is_motion_reduced: false },
                &ring()
            )
            .is_none()
        );
        flights.ingest(&frame(time, vec![]), 100.0);
        flights.ingest(&frame(time, vec![]), 2000.0);
        assert_eq!(flights, InFlightMessages::default());
    }

    #[test]
    fn lost_message_is_drawn_as_cross_at_midpoint() {
        let mut flights = InFlightMessages::default();
        flights.ingest(&frame(0, vec![flight(1, MessageKind::Append, true)]), 0.0);
        flights.ingest(&frame(10 * MILLISECOND, vec![]), 1000.0);
        let now = FrameTime {
            time: 10 * MILLISECOND,
            wall_ms: 1100.0,
            rate: 0.01,
            is_motion_reduced: false,
        };
        let placed = flights.dots(true).next().unwrap().position(now, &ring()).unwrap();
        assert!(placed.is_lost && placed.alpha < 1.0 && placed.alpha > 0.5);
        assert!((placed.at.x - ring().width / 2.0).abs() < 1.0);
    }

    #[test]
    fn in_flight_message_is_lost_only_while_link_is_cut() {
        let mut flights = InFlightMessages::default();
        flights.ingest(&frame(0, vec![flight(1, MessageKind::Append, false)]), 0.0);
        let mut cut = frame(MILLISECOND, vec![]);
        cut.lab.links.push(LinkView { from: 1, to: 2, cut: true, own: None });
        flights.ingest(&cut, 10.0);
        assert!(flights.get(1).unwrap().lost);
        flights.ingest(&frame(2 * MILLISECOND, vec![]), 20.0);
        assert!(!flights.get(1).unwrap().lost);
    }

    #[test]
    fn only_messages_in_flight_are_listed() {
        let mut flights = InFlightMessages::default();
        let sent =
            vec![flight(1, MessageKind::Heartbeat, false), flight(2, MessageKind::Vote, false)];
        flights.ingest(&frame(0, sent), 0.0);
        assert_eq!(flights.in_flight(0, true).len(), 2);
        assert_eq!(flights.in_flight(0, false)[0].id, 2);
        let delayed = vec![(2, 30 * MILLISECOND)];
        let later = Frame { delayed, ..frame(20 * MILLISECOND, vec![]) };
        flights.ingest(&later, 10.0);
        assert_eq!(flights.in_flight(20 * MILLISECOND, true)[0].id, 2);
        let lost = Frame { lost: vec![(2, 0)], ..frame(21 * MILLISECOND, vec![]) };
        flights.ingest(&lost, 11.0);
        assert!(flights.in_flight(21 * MILLISECOND, true).is_empty());
    }
}
