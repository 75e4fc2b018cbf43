//! The messages on the canvas: those that have not arrived, and for a moment those that have
//! arrived or were lost.
//!
//! The position of a dot depends on virtual time. If a message arrives too fast to be seen, its dot
//! takes [`SHOWN_MS`] of real time instead, and remains visible after the arrival. Heartbeats
//! that fast would be a swarm, so only one round of them is drawn in each [`PULSE_EVERY_MS`].

use std::collections::BTreeMap;

use coracle_lab::protocol::{Flight, Frame, LinkView, MILLISECOND, MessageKind, Nanos, PacketId};

use crate::cluster_view::layout::geometry::Geometry;
use crate::model::Point;

/// The shortest time for which a flight is drawn, in real milliseconds.
pub(crate) const SHOWN_MS: f64 = 320.0;
/// How long a round of heartbeats travels, and the time between two, in real milliseconds.
const PULSE_MS: f64 = 900.0;
const PULSE_EVERY_MS: f64 = 1_600.0;
/// How long a lost message's cross fades, in real milliseconds.
const FADE_MS: f64 = 900.0;
/// The maximum number of dots. More would not be readable, and would take time.
const DOTS_MAX: usize = 400;
/// The part of the way after which lost messages stop, unless they meet the line of a partition.
const LOST_AT: f64 = 0.5;

/// A moment: the virtual time, the real time in milliseconds, and the speed in virtual seconds per
/// real second (0 while paused, infinite at full speed).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Moment {
    pub(crate) time: Nanos,
    pub(crate) real: f64,
    pub(crate) rate: f64,
    /// Whether messages stand in the middle of their ways, for visitors who prefer reduced motion.
    pub(crate) is_still: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Dot {
    pub(crate) flight: Flight,
    /// When the network lost it.
    lost: Option<Nanos>,
    /// When the page received the message, and its end, in real milliseconds.
    seen: f64,
    ended: Option<f64>,
    /// Whether it was sent in slow motion.
    is_slow: bool,
    /// Whether it is a heartbeat that is drawn at any speed.
    is_pulse: bool,
    /// Whether its link was cut in the last frame.
    is_cut: bool,
}

/// The position and style of a dot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Placed {
    pub(crate) at: Point,
    /// How much of its way it has travelled, from 0 to 1.
    pub(crate) part: f64,
    pub(crate) alpha: f64,
    /// Draw the cross of a lost message.
    pub(crate) is_lost: bool,
}

impl Dot {
    fn new(flight: &Flight) -> Dot {
        let flight = flight.clone();
        Dot {
            flight,
            lost: None,
            seen: 0.0,
            ended: None,
            is_slow: false,
            is_pulse: false,
            is_cut: false,
        }
    }

    fn is_in_pulse(&self, real: f64) -> bool {
        self.is_pulse && real - self.seen < PULSE_EVERY_MS
    }

    fn progress(&self, time: Nanos) -> f64 {
        let Flight { sent, arrives, .. } = self.flight;
        let total = arrives.saturating_sub(sent).max(1) as f64;
        (time.saturating_sub(sent) as f64 / total).clamp(0.0, 1.0)
    }

    fn is_under_way(&self, time: Nanos) -> bool {
        self.lost.is_none() && time < self.flight.arrives
    }

    /// The position at this moment, or `None` if the message is not visible.
    pub(crate) fn place(&self, now: Moment, ring: &Geometry) -> Option<Placed> {
        let (start, end) = ring.lane(self.flight.from, self.flight.to)?;
        let last = reach(&self.flight, ring);
        let seen = |part: f64| {
            let part = if now.is_still { last.min(0.5) } else { part.min(last) };
            Placed { at: start.towards(end, part), part, alpha: 1.0, is_lost: false }
        };
        let duration_ms = self.flight.arrives.saturating_sub(self.flight.sent) as f64
            / MILLISECOND as f64
            / now.rate.max(1e-9);
        let stretched = ((now.real - self.seen) / SHOWN_MS).max(0.0);
        // A message that has arrived in slow motion must not travel again at the normal speed.
        let is_stretched = duration_ms < SHOWN_MS && !self.is_slow;
        if is_stretched && is_heartbeat(&self.flight) {
            let part = (now.real - self.seen) / PULSE_MS;
            return (self.is_pulse && part < last).then(|| seen(part.max(0.0)));
        }
        if let Some(lost) = self.lost.or_else(|| {
            let over = self.flight.lost && now.time >= self.flight.arrives;
            over.then_some(self.flight.arrives)
        }) {
            let part = self.progress(lost) * last;
            if is_stretched && stretched < part {
                return Some(seen(stretched));
            }
            let since = now.real - self.ended.unwrap_or(now.real);
            let alpha = 1.0 - (since / FADE_MS).clamp(0.0, 1.0);
            return Some(Placed { alpha, is_lost: true, ..seen(part) });
        }
        if is_stretched {
            return (stretched < 1.0).then(|| seen(stretched));
        }
        let shown = now.time >= self.flight.sent && now.time < self.flight.arrives;
        shown.then(|| seen(self.progress(now.time) * last))
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Flights(BTreeMap<PacketId, Dot>);

impl Flights {
    /// Adds the messages of a frame that arrived at `real` milliseconds.
    pub(crate) fn absorb(&mut self, frame: &Frame, real: f64) {
        for flight in &frame.sent {
            let is_slow = frame.slow_rate.is_some_and(|rate| {
                (flight.arrives - flight.sent) as f64 / rate >= SHOWN_MS * MILLISECOND as f64
            });
            let pulse = self.pulse_for(flight, real);
            let seen = pulse.unwrap_or(real);
            let dot = Dot { seen, is_slow, is_pulse: pulse.is_some(), ..Dot::new(flight) };
            self.0.insert(flight.id, dot);
        }
        for (id, arrives) in &frame.delayed {
            if let Some(dot) = self.0.get_mut(id) {
                dot.flight.arrives = *arrives;
            }
        }
        for (id, at) in &frame.lost {
            if let Some(dot) = self.0.get_mut(id) {
                dot.lost = Some(*at);
            }
        }
        for dot in self.0.values_mut() {
            // The network decides on arrival, so a cut or a repair changes a message's fate.
            let is_its_link = |it: &LinkView| (it.from, it.to) == (dot.flight.from, dot.flight.to);
            let is_cut = frame.lab.links.iter().any(|link| link.cut && is_its_link(link));
            if dot.ended.is_none() && is_cut != dot.is_cut {
                (dot.is_cut, dot.flight.lost) = (is_cut, is_cut);
            }
            if dot.ended.is_none() && !dot.is_under_way(frame.lab.time) {
                dot.ended = Some(real);
            }
        }
        self.0.retain(|_, dot| {
            dot.is_in_pulse(real) || dot.ended.is_none_or(|ended| real - ended < FADE_MS)
        });
        while self.0.len() > DOTS_MAX {
            self.0.pop_first();
        }
    }

    /// If the message belongs to the round of heartbeats that is drawn: when that has begun.
    fn pulse_for(&self, flight: &Flight, real: f64) -> Option<f64> {
        if !is_heartbeat(flight) || flight.message.answer {
            return None;
        }
        let is_of_round = |dot: &&Dot| dot.is_in_pulse(real) && dot.flight.from == flight.from;
        let mut round = self.0.values().filter(is_of_round).peekable();
        let begun = round.peek().map_or(real, |dot| dot.seen);
        round.all(|dot| dot.flight.to != flight.to).then_some(begun)
    }

    /// The messages of an earlier moment, which do not move.
    pub(crate) fn still(flights: &[Flight]) -> Flights {
        Flights(flights.iter().map(|flight| (flight.id, Dot::new(flight))).collect())
    }

    /// Removes the messages that are only drawn after their end.
    pub(crate) fn settle(&mut self) {
        self.0.retain(|_, dot| dot.ended.is_none());
    }

    /// Draws all messages where they are, however fast time runs, and omits the nodes' probes.
    pub(crate) fn draw_exactly(&mut self) {
        self.0.retain(|_, dot| !dot.flight.message.is_probe());
        self.0.values_mut().for_each(|dot| dot.is_slow = true);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn get(&self, id: PacketId) -> Option<&Flight> {
        self.0.get(&id).map(|dot| &dot.flight)
    }

    /// Where a message is drawn, if it is visible.
    pub(crate) fn place(&self, id: PacketId, now: Moment, ring: &Geometry) -> Option<Point> {
        Some(self.0.get(&id)?.place(now, ring)?.at)
    }

    /// All dots. Heartbeats can be omitted.
    pub(crate) fn dots(&self, heartbeats: bool) -> impl DoubleEndedIterator<Item = &Dot> {
        let wanted = move |dot: &&Dot| heartbeats || !is_heartbeat(&dot.flight);
        self.0.values().filter(wanted)
    }

    /// The messages that have not arrived, in the order of their arrival.
    pub(crate) fn under_way(&self, time: Nanos, heartbeats: bool) -> Vec<Flight> {
        let flying = self.dots(heartbeats).filter(|dot| dot.is_under_way(time));
        let mut flights: Vec<_> = flying.map(|dot| dot.flight.clone()).collect();
        flights.sort_unstable_by_key(|flight| (flight.arrives, flight.id));
        flights
    }
}

/// The message with the dot closest to a point, within a distance that depends on the pointer.
pub(crate) fn nearest(
    dots: &[&Dot],
    point: Point,
    reach: f64,
    now: Moment,
    ring: &Geometry,
) -> Option<PacketId> {
    // While time runs, heartbeats cover a leader's links, which could then not be clicked.
    let clickable = dots.iter().filter(|dot| now.rate == 0.0 || !is_heartbeat(&dot.flight));
    let near = clickable.filter_map(|dot| {
        let placed = dot.place(now, ring).filter(|placed| !placed.is_lost)?;
        Some((dot.flight.id, placed.at.distance(point)))
    });
    let nearest = near.min_by(|one, other| one.1.total_cmp(&other.1));
    nearest.filter(|(_, distance)| *distance <= reach).map(|(id, _)| id)
}

/// The part of its way that a message travels.
pub(crate) fn reach(flight: &Flight, ring: &Geometry) -> f64 {
    if !flight.lost {
        return 1.0;
    }
    let lane = ring.lane(flight.from, flight.to);
    lane.and_then(|(start, end)| ring.crossing(start, end)).unwrap_or(LOST_AT)
}

fn is_heartbeat(flight: &Flight) -> bool {
    flight.message.kind == MessageKind::Heartbeat
}

#[cfg(test)]
mod tests {
    use coracle_lab::protocol::{Lab, Message};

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
        crate::cluster_view::layout::geometry::ring((800.0, 600.0), 2, &[])
    }

    #[test]
    fn a_slow_dot_follows_virtual_time() {
        let mut flights = Flights::default();
        flights.absorb(&frame(0, vec![flight(1, MessageKind::Vote, false)]), 0.0);
        let now = Moment { time: 5 * MILLISECOND, real: 500.0, rate: 0.01, is_still: false };
        let placed = flights.dots(true).next().unwrap().place(now, &ring()).unwrap();
        let (start, end) = ring().lane(1, 2).unwrap();
        assert!((placed.at.x - (start.x + end.x) / 2.0).abs() < 1e-6);
        let dots: Vec<&Dot> = flights.dots(true).collect();
        assert_eq!(nearest(&dots, placed.at, 5.0, now, &ring()), Some(1));
    }

    #[test]
    fn ten_heartbeats_a_second_are_one_pulse_at_a_time() {
        let mut flights = Flights::default();
        let mut drawn = Vec::new();
        for id in 0..30 {
            let now = Moment { time: 0, real: id as f64 * 100.0, rate: 1.0, is_still: false };
            flights.absorb(&frame(0, vec![flight(id, MessageKind::Heartbeat, false)]), now.real);
            let visible = flights.dots(true).filter(|dot| dot.place(now, &ring()).is_some());
            drawn.extend(visible.map(|dot| dot.flight.id));
        }
        drawn.dedup();
        assert_eq!(drawn, [0, 16]);
    }

    #[test]
    fn a_fast_dot_remains_visible_for_a_moment() {
        let mut flights = Flights::default();
        flights.absorb(&frame(0, vec![flight(1, MessageKind::Vote, false)]), 0.0);
        let time = 100 * MILLISECOND;
        let dot = flights.dots(true).next().unwrap();
        assert!(
            dot.place(Moment { time, real: 100.0, rate: 1.0, is_still: false }, &ring()).is_some()
        );
        assert!(
            dot.place(Moment { time, real: 400.0, rate: 1.0, is_still: false }, &ring()).is_none()
        );
        flights.absorb(&frame(time, vec![]), 100.0);
        flights.absorb(&frame(time, vec![]), 2000.0);
        assert_eq!(flights, Flights::default());
    }

    #[test]
    fn a_lost_message_ends_in_a_cross_half_way() {
        let mut flights = Flights::default();
        flights.absorb(&frame(0, vec![flight(1, MessageKind::Append, true)]), 0.0);
        flights.absorb(&frame(10 * MILLISECOND, vec![]), 1000.0);
        let now = Moment { time: 10 * MILLISECOND, real: 1100.0, rate: 0.01, is_still: false };
        let placed = flights.dots(true).next().unwrap().place(now, &ring()).unwrap();
        assert!(placed.is_lost && placed.alpha < 1.0 && placed.alpha > 0.5);
        assert!((placed.at.x - ring().width / 2.0).abs() < 1.0);
    }

    #[test]
    fn a_cut_stops_a_message_in_flight_and_a_repair_lets_it_arrive() {
        let mut flights = Flights::default();
        flights.absorb(&frame(0, vec![flight(1, MessageKind::Append, false)]), 0.0);
        let mut cut = frame(MILLISECOND, vec![]);
        cut.lab.links.push(LinkView { from: 1, to: 2, cut: true, own: None });
        flights.absorb(&cut, 10.0);
        assert!(flights.get(1).unwrap().lost);
        flights.absorb(&frame(2 * MILLISECOND, vec![]), 20.0);
        assert!(!flights.get(1).unwrap().lost);
    }

    #[test]
    fn only_messages_that_have_not_arrived_are_listed() {
        let mut flights = Flights::default();
        let sent =
            vec![flight(1, MessageKind::Heartbeat, false), flight(2, MessageKind::Vote, false)];
        flights.absorb(&frame(0, sent), 0.0);
        assert_eq!(flights.under_way(0, true).len(), 2);
        assert_eq!(flights.under_way(0, false)[0].id, 2);
        let delayed = vec![(2, 30 * MILLISECOND)];
        let later = Frame { delayed, ..frame(20 * MILLISECOND, vec![]) };
        flights.absorb(&later, 10.0);
        assert_eq!(flights.under_way(20 * MILLISECOND, true)[0].id, 2);
        let lost = Frame { lost: vec![(2, 0)], ..frame(21 * MILLISECOND, vec![]) };
        flights.absorb(&lost, 11.0);
        assert!(flights.under_way(21 * MILLISECOND, true).is_empty());
    }
}
