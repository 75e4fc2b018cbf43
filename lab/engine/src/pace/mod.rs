//! Decides how far virtual time may advance.

mod slow_motion;

use std::collections::BTreeSet;

pub(crate) use self::slow_motion::MessageTransit;
use self::slow_motion::Slowdown;
use crate::protocol::{LessonMode, MILLISECOND, Nanos, SETTLE_MS, SlowMotion, Speed, StepUnit};

/// How far virtual time may advance at full speed before the conductor checks the limit again.
const FULL_SPEED_STRIDE: Nanos = 100 * MILLISECOND;
/// The maximum lag, in milliseconds of real time, that virtual time makes up after a stall.
const LAG_MS_MAX: f64 = 100.0;
/// The most virtual time that is fast-forwarded at startup. A new cluster with the default settings
/// starts its first election at about this time.
const HEAD_START_MAX: Nanos = 350 * MILLISECOND;
const RATE_MIN: f64 = 0.001;
const RATE_MAX: f64 = 4.0;

/// A pending request to advance time.
#[derive(Clone, Copy)]
pub(crate) struct RequestedRun {
    pub(crate) id: u64,
    pub(crate) end: Nanos,
}

/// Paces virtual time against real time and the pending requests.
#[derive(Default)]
pub(crate) struct Pacer {
    speed: Speed,
    is_tab_hidden: bool,
    last_tick_ms: Option<f64>,
    /// The limit on virtual time while it is paced by real time.
    real_time_limit: Nanos,
    /// The virtual time up to which the run is fast-forwarded at startup. Setting a speed cancels
    /// the fast-forward.
    head_start: Nanos,
    run: Option<RequestedRun>,
    /// Whether the requested run is paced at the chosen speed, rather than at full speed.
    is_paced: bool,
    /// The IDs of the terminal commands that advance virtual time even while the run is paused.
    advancing_commands: BTreeSet<u64>,
    step: Option<StepUnit>,
    slowdown: Slowdown,
    lesson: LessonMode,
    /// The time at which a lesson pauses to wait for the student.
    settle_until: Nanos,
}

impl Pacer {
    pub(crate) fn new(speed: Speed) -> Pacer {
        Pacer { speed, ..Pacer::default() }
    }

    /// The pacer of the next experiment, which keeps the modes of slow motion and the lesson.
    pub(crate) fn successor(&self, speed: Speed) -> Pacer {
        let slowdown = Slowdown::new(self.slowdown.mode);
        Pacer { slowdown, lesson: self.lesson.min(LessonMode::Running), ..Pacer::new(speed) }
    }

    pub(crate) fn speed(&self) -> Speed {
        self.speed
    }

    pub(crate) fn set_speed(&mut self, speed: Speed, now: Nanos) {
        self.speed = match speed {
            Speed::Rate(rate) => Speed::Rate(rate.clamp(RATE_MIN, RATE_MAX)),
            other => other,
        };
        self.real_time_limit = now;
        self.last_tick_ms = None;
        self.step = None;
        self.head_start = 0;
    }

    pub(crate) fn set_head_start(&mut self, real_ms: f64) {
        self.head_start = ((real_ms * MILLISECOND as f64) as Nanos).min(HEAD_START_MAX);
    }

    pub(crate) fn set_visible(&mut self, visible: bool, now: Nanos) {
        self.is_tab_hidden = !visible;
        self.real_time_limit = now;
        self.last_tick_ms = None;
    }

    pub(crate) fn set_slow_motion(&mut self, mode: SlowMotion) {
        self.slowdown = Slowdown::new(mode);
    }

    pub(crate) fn set_lesson(&mut self, mode: LessonMode) {
        self.lesson = mode;
    }

    pub(crate) fn is_in_lesson(&self) -> bool {
        self.lesson != LessonMode::Off
    }

    /// Pauses time, except for one step.
    pub(crate) fn begin_step(&mut self, unit: StepUnit, now: Nanos) {
        self.set_speed(Speed::Paused, now);
        self.step = Some(unit);
    }

    pub(crate) fn is_stepping(&self) -> bool {
        self.step.is_some()
    }

    /// Ends the single step, if the round that has just ended completes it.
    pub(crate) fn on_round_end(&mut self, has_delivered_packet: bool) {
        self.step.take_if(|unit| *unit == StepUnit::Event || has_delivered_packet);
    }

    pub(crate) fn cancel_step(&mut self) {
        self.step = None;
    }

    /// Notes the start of a command. If it `advances`, even paused time runs until it exits.
    pub(crate) fn on_command_start(&mut self, id: u64, advances: bool, now: Nanos) {
        if !advances {
            self.expect_request(now);
        } else if self.is_paused() {
            self.advancing_commands.insert(id);
        }
    }

    pub(crate) fn on_command_exit(&mut self, id: u64, now: Nanos) {
        self.advancing_commands.remove(&id);
        if self.advancing_commands.is_empty() && self.is_paused() {
            self.set_speed(Speed::Paused, now);
        }
    }

    /// Prepares to show the effects of an action in slow motion. `election_timeout` is set if the
    /// action disables the leader.
    pub(crate) fn expect_effects(&mut self, election_timeout: Option<Nanos>, now: Nanos) {
        self.slowdown.renew_budget();
        if let Some(timeout) = election_timeout {
            self.slowdown.expect_election(now, timeout);
        }
    }

    pub(crate) fn run(&self) -> Option<RequestedRun> {
        self.run
    }

    /// Runs at full speed to the end of `run`, and then pauses. Returns the ID of the request that
    /// it replaces.
    pub(crate) fn begin_run(&mut self, run: RequestedRun, now: Nanos) -> Option<u64> {
        self.set_speed(Speed::Paused, now);
        let replaced = self.end_run(now);
        self.run = Some(run);
        replaced
    }

    /// Paces the requested run at this speed.
    pub(crate) fn pace_run(&mut self, speed: Speed, now: Nanos) {
        self.is_paced = self.run.is_some();
        self.set_speed(speed, now);
    }

    /// Changes the speed of the paced run, if there is one.
    pub(crate) fn set_paced_speed(&mut self, speed: Speed, now: Nanos) {
        if self.is_paced {
            self.set_speed(speed, now);
        }
    }

    /// Stops pacing the requested run, which then finishes at full speed.
    pub(crate) fn fast_forward(&mut self, now: Nanos) {
        if std::mem::take(&mut self.is_paced) {
            self.set_speed(Speed::Paused, now);
        }
    }

    /// Ends the requested run, which leaves time paused. Returns the ID of its request.
    pub(crate) fn end_run(&mut self, now: Nanos) -> Option<u64> {
        self.fast_forward(now);
        self.run.take().map(|run| run.id)
    }

    /// Advances the virtual time limit by the elapsed real time. The limit stays within a bounded
    /// distance of `now`, in case the nodes cannot keep up.
    pub(crate) fn tick(&mut self, real_ms: f64, now: Nanos) {
        let passed = self.last_tick_ms.map_or(0.0, |last| (real_ms - last).max(0.0));
        self.last_tick_ms = Some(real_ms);
        let Speed::Rate(rate) = self.speed else { return };
        let rate = self.slow_rate(now).unwrap_or(rate);
        let stride = |millis: f64| (millis * rate * MILLISECOND as f64) as Nanos;
        self.real_time_limit =
            (self.real_time_limit.max(now) + stride(passed)).min(now + stride(LAG_MS_MAX));
    }

    /// The slow-motion rate, if slow motion is active. A speed above real time overrides slow
    /// motion.
    pub(crate) fn slow_rate(&self, now: Nanos) -> Option<f64> {
        let Speed::Rate(rate) = self.speed else { return None };
        self.slowdown.rate(now).filter(|slow| rate <= 1.0 && *slow < rate && !self.is_tab_hidden)
    }

    /// Starts slow motion early, because a terminal command may be about to send a request.
    pub(crate) fn expect_request(&mut self, now: Nanos) {
        self.change_slow_motion(now, |slow| slow.expect_request(now));
    }

    /// Slows time down for a message, if the user should be able to follow it.
    pub(crate) fn slow_down_for(&mut self, message: &MessageTransit, now: Nanos) {
        self.change_slow_motion(now, |slow| slow.slow_down_for(message));
    }

    fn change_slow_motion(&mut self, now: Nanos, change: impl FnOnce(&mut Slowdown)) {
        let before = self.slow_rate(now).unwrap_or(f64::MAX);
        change(&mut self.slowdown);
        // Revoke the virtual time that the last tick granted at the faster rate. Otherwise the
        // message would arrive before slow motion took effect.
        if self.slow_rate(now).is_some_and(|rate| rate < before / 2.0) {
            self.real_time_limit = now;
        }
    }

    /// If `is_requested`, skips the current slow motion by advancing the limit to the arrival of
    /// its messages. Returns whether those messages are still in flight.
    pub(crate) fn skip_slow_motion(&mut self, is_requested: bool, now: Nanos) -> bool {
        let is_slow = is_requested && self.run.is_none() && self.slow_rate(now).is_some();
        let arrival = self.slowdown.arrival_time(now).filter(|_| is_slow);
        self.real_time_limit = self.real_time_limit.max(arrival.unwrap_or(0));
        self.settle_until = self.settle_until.max(arrival.unwrap_or(0));
        self.slowdown.is_skipped |= arrival.is_some();
        arrival.is_some()
    }

    /// Lets time run long enough after `at` for an event to take effect, even if a lesson is
    /// waiting for the student.
    pub(crate) fn settle_after(&mut self, at: Nanos) {
        self.settle_until = self.settle_until.max(at + Nanos::from(SETTLE_MS) * MILLISECOND);
    }

    /// The time at which a lesson pauses to wait for the student, unless a request advances time.
    pub(crate) fn lesson_pause_time(&self) -> Option<Nanos> {
        let is_asked = self.run.is_some() || self.has_advance_request();
        (self.lesson == LessonMode::Waiting && !is_asked).then_some(self.settle_until)
    }

    fn is_paused(&self) -> bool {
        self.speed == Speed::Paused
    }

    /// The time up to which virtual time may advance.
    pub(crate) fn limit(&self, now: Nanos) -> Nanos {
        let end = self.run.map_or(Nanos::MAX, |run| run.end);
        if self.run.is_some() && !self.is_paced {
            return end;
        }
        let limit = match self.speed {
            _ if self.step.is_some() || !self.advancing_commands.is_empty() => Nanos::MAX,
            _ if self.is_tab_hidden => now,
            Speed::Paused => now,
            Speed::Rate(_) => self.real_time_limit.max(self.head_start).max(now),
            Speed::Full => now + FULL_SPEED_STRIDE,
        };
        limit.min(end)
    }

    /// Whether virtual time can advance without waiting for real time.
    pub(crate) fn is_busy(&self) -> bool {
        self.has_advance_request() || (self.is_free_running() && !self.is_tab_hidden)
    }

    /// Whether time runs at full speed without a known end.
    pub(crate) fn is_free_running(&self) -> bool {
        self.speed == Speed::Full
            && !self.has_advance_request()
            && self.lesson != LessonMode::Waiting
    }

    fn has_advance_request(&self) -> bool {
        let is_run = self.run.is_some() && !self.is_paced;
        is_run || self.step.is_some() || !self.advancing_commands.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtual_time_follows_real_time_at_the_chosen_rate() {
        let mut pace = Pacer::new(Speed::Rate(0.5));
        pace.tick(1000.0, 0);
        assert_eq!(pace.limit(0), 0);
        pace.tick(1010.0, 0);
        assert_eq!(pace.limit(0), 5 * MILLISECOND);
        pace.tick(9000.0, 0);
        assert_eq!(pace.limit(0), 50 * MILLISECOND, "a tab that slept does not race");
    }

    #[test]
    fn head_start_is_capped_and_cancelled_by_setting_a_speed() {
        let mut pace = Pacer::new(Speed::Rate(1.0));
        pace.set_head_start(9000.0);
        pace.tick(9000.0, 0);
        assert_eq!(pace.limit(0), HEAD_START_MAX);
        pace.set_speed(Speed::Rate(0.1), 7);
        assert_eq!(pace.limit(7), 7);
    }

    #[test]
    fn a_hidden_tab_is_paused_but_completes_requests() {
        let mut pace = Pacer::new(Speed::Full);
        pace.set_visible(false, 7);
        assert_eq!((pace.limit(7), pace.is_busy()), (7, false));
        pace.run = Some(RequestedRun { id: 1, end: 99 });
        assert_eq!((pace.limit(7), pace.is_busy()), (99, true));
    }

    #[test]
    fn a_paced_run_uses_the_chosen_speed_and_stops_at_its_end() {
        let mut pace = Pacer::new(Speed::Paused);
        pace.run = Some(RequestedRun { id: 1, end: 12 * MILLISECOND });
        pace.pace_run(Speed::Rate(1.0), 0);
        pace.tick(1000.0, 0);
        pace.tick(1010.0, 0);
        assert_eq!((pace.limit(0), pace.is_busy()), (10 * MILLISECOND, false));
        pace.tick(1020.0, 10 * MILLISECOND);
        assert_eq!(pace.limit(10 * MILLISECOND), 12 * MILLISECOND);
        assert_eq!((pace.end_run(12 * MILLISECOND), pace.is_paused()), (Some(1), true));
    }

    #[test]
    fn setting_the_speed_of_a_finished_run_leaves_time_paused() {
        let mut pace = Pacer::new(Speed::Paused);
        pace.run = Some(RequestedRun { id: 1, end: MILLISECOND });
        pace.pace_run(Speed::Rate(1.0), 0);
        pace.set_paced_speed(Speed::Rate(2.0), 0);
        assert_eq!(pace.speed, Speed::Rate(2.0));
        pace.end_run(MILLISECOND);
        pace.set_paced_speed(Speed::Full, MILLISECOND);
        assert!(pace.is_paused());
    }

    #[test]
    fn speed_is_clamped_to_the_maximum_rate() {
        let mut pace = Pacer::new(Speed::Paused);
        pace.set_speed(Speed::Rate(1000.0), 0);
        assert_eq!(pace.speed, Speed::Rate(4.0));
    }
}
