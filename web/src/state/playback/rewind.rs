//! A buffer of earlier cluster states, so that the visitor can rewind without querying the engine.
//! Its size is bounded: in a long run, older states are thinned out.

use std::collections::VecDeque;
use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, MILLISECOND, Nanos};

const STATES_MAX: usize = 2_000;
/// The sampling interval while no event occurs.
const SAMPLE_INTERVAL: Nanos = 100 * MILLISECOND;

/// The cluster's state at one point in virtual time.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct RecordedState {
    pub(crate) lab: Lab,
    /// The messages in flight.
    pub(crate) flights: Vec<Flight>,
    /// Whether an event that the timeline shows occurred at this time.
    is_event: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RewindBuffer(VecDeque<Rc<RecordedState>>);

impl RewindBuffer {
    /// Stores a state if it has an event, or if enough time has passed since the last one.
    /// `flights` is called only then.
    pub(crate) fn record(
        &mut self,
        lab: &Lab,
        is_event: bool,
        flights: impl FnOnce() -> Vec<Flight>,
    ) {
        let mut is_event = is_event;
        if let Some(last) = self.0.back() {
            let passed = lab.time.saturating_sub(last.lab.time);
            if passed == 0 {
                // The time has not advanced, so this state replaces the earlier one with the same
                // timestamp.
                is_event |= last.is_event;
                self.0.pop_back();
            } else if !is_event && passed < SAMPLE_INTERVAL {
                return;
            }
        }
        self.0.push_back(Rc::new(RecordedState { lab: lab.clone(), flights: flights(), is_event }));
        if self.0.len() > STATES_MAX {
            self.downsample();
        }
    }

    /// Removes every second state of the older half, preferring those without an event.
    fn downsample(&mut self) {
        let half = self.0.len() / 2;
        let has_quiet = self.0.iter().take(half).any(|state| !state.is_event);
        let mut number = 0;
        let mut is_odd = false;
        self.0.retain(|state| {
            number += 1;
            if number > half || number == 1 || (has_quiet && state.is_event) {
                return true;
            }
            is_odd = !is_odd;
            !is_odd
        });
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// The last state at or before `time`, or else the first state.
    pub(crate) fn at(&self, time: Nanos) -> Option<Rc<RecordedState>> {
        let after = self.0.partition_point(|state| state.lab.time <= time);
        self.0.get(after.saturating_sub(1)).cloned()
    }

    /// The time of the event before or after `time`.
    pub(crate) fn adjacent_event(&self, time: Nanos, is_back: bool) -> Option<Nanos> {
        let mut events = self.0.iter().filter(|state| state.is_event).map(|it| it.lab.time);
        match is_back {
            true => events.rfind(|at| *at < time),
            false => events.find(|at| *at > time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(buffer: &mut RewindBuffer, millis: u64, is_event: bool) {
        let lab = Lab { time: millis * MILLISECOND, ..Lab::default() };
        buffer.record(&lab, is_event, Vec::new);
    }

    fn at(buffer: &RewindBuffer, millis: u64) -> Option<u64> {
        buffer.at(millis * MILLISECOND).map(|state| state.lab.time / MILLISECOND)
    }

    #[test]
    fn looks_up_states_and_adjacent_events_by_time() {
        let mut buffer = RewindBuffer::default();
        assert_eq!(at(&buffer, 5), None);
        for (millis, is_event) in [(10, false), (20, false), (35, true), (50, false), (135, false)]
        {
            record(&mut buffer, millis, is_event);
        }
        assert_eq!([5, 34, 35, 134, 900].map(|it| at(&buffer, it).unwrap()), [10, 10, 35, 35, 135]);
        let adjacent = |millis: u64, is_back| {
            buffer.adjacent_event(millis * MILLISECOND, is_back).map(|at| at / MILLISECOND)
        };
        assert_eq!(
            [adjacent(35, true), adjacent(36, true), adjacent(10, false)],
            [None, Some(35), Some(35)]
        );
        record(&mut buffer, 135, true);
        assert_eq!(buffer.adjacent_event(900 * MILLISECOND, true), Some(135 * MILLISECOND));
    }

    #[test]
    fn buffer_is_bounded_and_keeps_first_state() {
        let mut buffer = RewindBuffer::default();
        for tenth in 0..20_000 {
            record(&mut buffer, tenth * 100, tenth % 50 == 0);
        }
        assert!(buffer.0.len() <= STATES_MAX, "{}", buffer.0.len());
        assert_eq!(at(&buffer, 0), Some(0));
        assert!(buffer.adjacent_event(600 * 1_000 * MILLISECOND, false).is_some());
        // A buffer that contains only events is bounded too.
        for tenth in 20_000..40_000 {
            record(&mut buffer, tenth * 100, true);
        }
        assert!(buffer.0.len() <= STATES_MAX);
    }
}
