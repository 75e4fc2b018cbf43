//! The record of earlier moments, so that a visitor can look back without a request to the engine.
//! Its size is limited: in a long run, older moments have longer intervals.

use std::collections::VecDeque;
use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, MILLISECOND, Nanos};

const MOMENTS_MAX: usize = 2_000;
/// The interval between moments without an event.
const STRIDE: Nanos = 100 * MILLISECOND;

/// The cluster at one moment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Moment {
    pub(crate) lab: Lab,
    /// The messages that had not arrived.
    pub(crate) flights: Vec<Flight>,
    /// Whether the moment has an event that the timeline shows.
    is_event: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Past(VecDeque<Rc<Moment>>);

impl Past {
    /// Stores a moment if it has an event, or if enough time has passed since the last one.
    /// `flights` is called only then.
    pub(crate) fn keep(
        &mut self,
        lab: &Lab,
        is_event: bool,
        flights: impl FnOnce() -> Vec<Flight>,
    ) {
        let mut is_event = is_event;
        if let Some(last) = self.0.back() {
            let passed = lab.time.saturating_sub(last.lab.time);
            if passed == 0 {
                // Time is paused. The last state at this time replaces the earlier ones.
                is_event |= last.is_event;
                self.0.pop_back();
            } else if !is_event && passed < STRIDE {
                return;
            }
        }
        self.0.push_back(Rc::new(Moment { lab: lab.clone(), flights: flights(), is_event }));
        if self.0.len() > MOMENTS_MAX {
            self.thin_out();
        }
    }

    /// Removes every second moment of the older half, first those without an event.
    fn thin_out(&mut self) {
        let half = self.0.len() / 2;
        let has_quiet = self.0.iter().take(half).any(|moment| !moment.is_event);
        let mut number = 0;
        let mut is_odd = false;
        self.0.retain(|moment| {
            number += 1;
            if number > half || number == 1 || (has_quiet && moment.is_event) {
                return true;
            }
            is_odd = !is_odd;
            !is_odd
        });
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The last moment up to `time`, or the first one.
    pub(crate) fn at(&self, time: Nanos) -> Option<Rc<Moment>> {
        let after = self.0.partition_point(|moment| moment.lab.time <= time);
        self.0.get(after.saturating_sub(1)).cloned()
    }

    /// The time of the event before or after `time`.
    pub(crate) fn event_beside(&self, time: Nanos, is_back: bool) -> Option<Nanos> {
        let mut events = self.0.iter().filter(|moment| moment.is_event).map(|it| it.lab.time);
        match is_back {
            true => events.rfind(|at| *at < time),
            false => events.find(|at| *at > time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep(past: &mut Past, millis: u64, is_event: bool) {
        let lab = Lab { time: millis * MILLISECOND, ..Lab::default() };
        past.keep(&lab, is_event, Vec::new);
    }

    fn at(past: &Past, millis: u64) -> Option<u64> {
        past.at(millis * MILLISECOND).map(|moment| moment.lab.time / MILLISECOND)
    }

    #[test]
    fn events_and_moments_between_them_are_found() {
        let mut past = Past::default();
        assert_eq!(at(&past, 5), None);
        for (millis, is_event) in [(10, false), (20, false), (35, true), (50, false), (135, false)]
        {
            keep(&mut past, millis, is_event);
        }
        assert_eq!([5, 34, 35, 134, 900].map(|it| at(&past, it).unwrap()), [10, 10, 35, 35, 135]);
        let beside = |millis: u64, is_back| {
            past.event_beside(millis * MILLISECOND, is_back).map(|at| at / MILLISECOND)
        };
        assert_eq!(
            [beside(35, true), beside(36, true), beside(10, false)],
            [None, Some(35), Some(35)]
        );
        keep(&mut past, 135, true);
        assert_eq!(past.event_beside(900 * MILLISECOND, true), Some(135 * MILLISECOND));
    }

    #[test]
    fn a_long_run_stays_within_the_limit_and_keeps_its_beginning() {
        let mut past = Past::default();
        for tenth in 0..20_000 {
            keep(&mut past, tenth * 100, tenth % 50 == 0);
        }
        assert!(past.0.len() <= MOMENTS_MAX, "{}", past.0.len());
        assert_eq!(at(&past, 0), Some(0));
        assert!(past.event_beside(600 * 1_000 * MILLISECOND, false).is_some());
        // A record that consists only of events is limited too.
        for tenth in 20_000..40_000 {
            keep(&mut past, tenth * 100, true);
        }
        assert!(past.0.len() <= MOMENTS_MAX);
    }
}
