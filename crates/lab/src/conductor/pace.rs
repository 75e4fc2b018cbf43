//! Decides how far virtual time may advance.

use std::collections::BTreeSet;

use super::slow_motion::{Slowdown, Transit};
use crate::protocol::{LessonMode, MILLISECOND, Nanos, SETTLE_MS, Speed, Step};

/// How far time may advance at full speed before the conductor asks again.
const FULL_STRIDE: Nanos = 100 * MILLISECOND;
/// After a delay, virtual time catches up with at most this much real time, in milliseconds.
const MOST_LAG_MS: f64 = 100.0;
/// The longest head start. A new cluster with the usual settings asks for votes at about this time.
const HEAD_START_MAX: Nanos = 350 * MILLISECOND;
const SLOWEST: f64 = 0.001;
const FASTEST: f64 = 4.0;

/// The limits of virtual time.
pub(super) struct Pace {
    pub(super) speed: Speed,
    hidden: bool,
    last_tick_ms: Option<f64>,
    /// The limit while time follows the real time.
    real: Nanos,
    /// Until then, time does not wait for the real time. Choosing a speed ends this.
    head_start: Nanos,
    /// The request that advances time, and its end.
    pub(super) run: Option<(u64, Nanos)>,
    /// Whether this run goes at the chosen speed, and not as fast as it can.
    is_shown: bool,
    /// The commands that advance time while it is paused.
    pub(super) advancing: BTreeSet<u64>,
    pub(super) step: Option<Step>,
    pub(super) slow: Slowdown,
    pub(super) lesson: LessonMode,
    /// Time that waits for the learner stops here.
    settled: Nanos,
}

impl Pace {
    pub(super) fn new(speed: Speed) -> Pace {
        Pace {
            speed,
            hidden: false,
            last_tick_ms: None,
            real: 0,
            head_start: 0,
            run: None,
            is_shown: false,
            advancing: BTreeSet::new(),
            step: None,
            slow: Slowdown::default(),
            lesson: LessonMode::Off,
            settled: 0,
        }
    }

    pub(super) fn set_speed(&mut self, speed: Speed, now: Nanos) {
        self.speed = match speed {
            Speed::Rate(rate) => Speed::Rate(rate.clamp(SLOWEST, FASTEST)),
            other => other,
        };
        self.real = now;
        self.last_tick_ms = None;
        self.step = None;
        self.head_start = 0;
    }

    pub(super) fn set_head_start(&mut self, real_ms: f64) {
        self.head_start = ((real_ms * MILLISECOND as f64) as Nanos).min(HEAD_START_MAX);
    }

    pub(super) fn set_visible(&mut self, visible: bool, now: Nanos) {
        self.hidden = !visible;
        self.real = now;
        self.last_tick_ms = None;
    }

    /// Lets the run that was asked for go at this speed.
    pub(super) fn show(&mut self, speed: Speed, now: Nanos) {
        self.is_shown = self.run.is_some();
        self.set_speed(speed, now);
    }

    /// Changes the speed of the run that is shown, if there is one.
    pub(super) fn set_shown_speed(&mut self, speed: Speed, now: Nanos) {
        if self.is_shown {
            self.set_speed(speed, now);
        }
    }

    /// Stops showing the run, which then goes to its end at full speed.
    pub(super) fn hurry(&mut self, now: Nanos) {
        if std::mem::take(&mut self.is_shown) {
            self.set_speed(Speed::Paused, now);
        }
    }

    /// Ends the run that was asked for; time stands still then. Returns its request.
    pub(super) fn end_run(&mut self, now: Nanos) -> Option<u64> {
        self.hurry(now);
        self.run.take().map(|(id, _)| id)
    }

    /// Advances the limit with the real time, unless the nodes are too slow.
    pub(super) fn tick(&mut self, real_ms: f64, now: Nanos) {
        let passed = self.last_tick_ms.map_or(0.0, |last| (real_ms - last).max(0.0));
        self.last_tick_ms = Some(real_ms);
        let Speed::Rate(rate) = self.speed else { return };
        let rate = self.slow_rate(now).unwrap_or(rate);
        let stride = |millis: f64| (millis * rate * MILLISECOND as f64) as Nanos;
        self.real = (self.real.max(now) + stride(passed)).min(now + stride(MOST_LAG_MS));
    }

    /// The rate of slow motion, if it applies now. A speed above real time overrides it.
    pub(super) fn slow_rate(&self, now: Nanos) -> Option<f64> {
        let Speed::Rate(rate) = self.speed else { return None };
        self.slow.rate(now).filter(|slow| rate <= 1.0 && *slow < rate && !self.hidden)
    }

    /// Prepares slow motion for a request that a command may send now.
    pub(super) fn expect_request(&mut self, now: Nanos) {
        self.change_slow_motion(now, |slow| slow.expect_request(now));
    }

    /// Slows time down for a message, if it is of interest.
    pub(super) fn follow(&mut self, message: &Transit, now: Nanos) {
        self.change_slow_motion(now, |slow| slow.follow(message));
    }

    fn change_slow_motion(&mut self, now: Nanos, change: impl FnOnce(&mut Slowdown)) {
        let before = self.slow_rate(now).unwrap_or(f64::MAX);
        change(&mut self.slow);
        // The last tick has granted time at the former rate, in which a message would arrive.
        if self.slow_rate(now).is_some_and(|rate| rate < before / 2.0) {
            self.real = now;
        }
    }

    /// If `is_wanted`, advances the limit to the arrival of the messages in slow motion. Returns
    /// whether they are still on their way.
    pub(super) fn catch_up(&mut self, is_wanted: bool, now: Nanos) -> bool {
        let is_slow = is_wanted && self.run.is_none() && self.slow_rate(now).is_some();
        let arrival = self.slow.arrival(now).filter(|_| is_slow);
        self.real = self.real.max(arrival.unwrap_or(0));
        self.settled = self.settled.max(arrival.unwrap_or(0));
        self.slow.is_skipped |= arrival.is_some();
        arrival.is_some()
    }

    /// Lets the effects of what happened `at` arrive, also if time waits for the learner.
    pub(super) fn settle_after(&mut self, at: Nanos) {
        self.settled = self.settled.max(at + Nanos::from(SETTLE_MS) * MILLISECOND);
    }

    /// The time at which to stop and wait for the learner, unless a request advances time.
    pub(super) fn standstill(&self) -> Option<Nanos> {
        let is_asked = self.run.is_some() || self.is_asked();
        (self.lesson == LessonMode::Waiting && !is_asked).then_some(self.settled)
    }

    pub(super) fn paused(&self) -> bool {
        self.speed == Speed::Paused
    }

    /// The time up to which virtual time may advance.
    pub(super) fn limit(&self, now: Nanos) -> Nanos {
        let end = self.run.map_or(Nanos::MAX, |(_, end)| end);
        if self.run.is_some() && !self.is_shown {
            return end;
        }
        let limit = match self.speed {
            _ if self.step.is_some() || !self.advancing.is_empty() => Nanos::MAX,
            _ if self.hidden => now,
            Speed::Paused => now,
            Speed::Rate(_) => self.real.max(self.head_start).max(now),
            Speed::Full => now + FULL_STRIDE,
        };
        limit.min(end)
    }

    /// Whether virtual time can advance without waiting for real time.
    pub(super) fn is_busy(&self) -> bool {
        self.is_asked() || (self.is_racing() && !self.hidden)
    }

    /// Whether time runs at full speed without a known end.
    pub(super) fn is_racing(&self) -> bool {
        self.speed == Speed::Full && !self.is_asked() && self.lesson != LessonMode::Waiting
    }

    fn is_asked(&self) -> bool {
        let is_run = self.run.is_some() && !self.is_shown;
        is_run || self.step.is_some() || !self.advancing.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_follows_the_clock_at_the_rate() {
        let mut pace = Pace::new(Speed::Rate(0.5));
        pace.tick(1000.0, 0);
        assert_eq!(pace.limit(0), 0);
        pace.tick(1010.0, 0);
        assert_eq!(pace.limit(0), 5 * MILLISECOND);
        pace.tick(9000.0, 0);
        assert_eq!(pace.limit(0), 50 * MILLISECOND, "a tab that slept does not race");
    }

    #[test]
    fn a_head_start_has_a_bound_and_ends_when_a_speed_is_chosen() {
        let mut pace = Pace::new(Speed::Rate(1.0));
        pace.set_head_start(9000.0);
        pace.tick(9000.0, 0);
        assert_eq!(pace.limit(0), HEAD_START_MAX);
        pace.set_speed(Speed::Rate(0.1), 7);
        assert_eq!(pace.limit(7), 7);
    }

    #[test]
    fn a_hidden_tab_is_paused_but_completes_requests() {
        let mut pace = Pace::new(Speed::Full);
        pace.set_visible(false, 7);
        assert_eq!((pace.limit(7), pace.is_busy()), (7, false));
        pace.run = Some((1, 99));
        assert_eq!((pace.limit(7), pace.is_busy()), (99, true));
    }

    #[test]
    fn a_run_that_is_shown_goes_at_the_chosen_speed_and_no_further_than_its_end() {
        let mut pace = Pace::new(Speed::Paused);
        pace.run = Some((1, 12 * MILLISECOND));
        pace.show(Speed::Rate(1.0), 0);
        pace.tick(1000.0, 0);
        pace.tick(1010.0, 0);
        assert_eq!((pace.limit(0), pace.is_busy()), (10 * MILLISECOND, false));
        pace.tick(1020.0, 10 * MILLISECOND);
        assert_eq!(pace.limit(10 * MILLISECOND), 12 * MILLISECOND);
        assert_eq!((pace.end_run(12 * MILLISECOND), pace.paused()), (Some(1), true));
    }

    #[test]
    fn a_speed_for_a_run_that_has_ended_leaves_time_paused() {
        let mut pace = Pace::new(Speed::Paused);
        pace.run = Some((1, MILLISECOND));
        pace.show(Speed::Rate(1.0), 0);
        pace.set_shown_speed(Speed::Rate(2.0), 0);
        assert_eq!(pace.speed, Speed::Rate(2.0));
        pace.end_run(MILLISECOND);
        pace.set_shown_speed(Speed::Full, MILLISECOND);
        assert!(pace.paused());
    }

    #[test]
    fn speeds_have_bounds() {
        let mut pace = Pace::new(Speed::Paused);
        pace.set_speed(Speed::Rate(1000.0), 0);
        assert_eq!(pace.speed, Speed::Rate(4.0));
    }
}
