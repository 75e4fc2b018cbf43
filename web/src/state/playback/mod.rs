//! Which moment the page shows: the present at some speed, or an earlier one.

pub(crate) mod clip;
pub(crate) mod flights;
pub(crate) mod held;
pub(crate) mod marks;
pub(crate) mod past;
pub(crate) mod speed;

use std::mem;
use std::rc::Rc;

use coracle_lab::protocol::{Flight, Lab, Nanos, Speed};

use self::flights::{Flights, Moment};
use super::runs::Run;
use super::{Popover, Selection, State};

/// How far the page may draw ahead of the last frame, in real milliseconds.
const AHEAD_MS: f64 = 17.0;

impl State {
    /// The current moment. It is slightly ahead of the last frame, so that dots move smoothly.
    pub(crate) fn now(&self, real: f64) -> Moment {
        let rate = match self.speed {
            Speed::Paused => 0.0,
            _ if self.lab.is_paused() => 0.0,
            Speed::Rate(rate) => self.slow_rate.unwrap_or(rate),
            Speed::Full => f64::INFINITY,
        };
        let ahead_ms = (real - self.frame_at).clamp(0.0, AHEAD_MS);
        let ahead = if rate.is_finite() && !self.is_waiting { ahead_ms * 1e6 * rate } else { 0.0 };
        Moment {
            time: self.lab.time + ahead as u64,
            real,
            rate,
            // A recording moves only when the reader asks for that.
            is_still: self.prefers_reduced_motion && self.held.is_none(),
        }
    }

    pub(super) fn choose_speed(&mut self, speed: Speed) {
        self.is_paused_for_message = false;
        self.speed = speed;
        if speed != Speed::Paused {
            self.resume = speed;
        }
    }

    /// The speed with which time must continue, if a message has paused it and its card is closed.
    pub(crate) fn speed_after_message(&self) -> Option<Speed> {
        let is_open = self.popover != Popover::Closed
            && matches!(self.selection, Some(Selection::Message(_)));
        (self.is_paused_for_message && !is_open && !self.is_looking_back()).then_some(self.resume)
    }

    /// The cluster in the present, even if an earlier moment is visible.
    pub(crate) fn present(&self) -> &Lab {
        self.present.as_ref().map_or(&self.lab, |(lab, _)| lab)
    }

    pub(crate) fn is_looking_back(&self) -> bool {
        self.present.is_some() && self.held.is_none()
    }

    pub(super) fn look_back(&mut self, time: Option<Nanos>) {
        if self.held.is_some() {
            return;
        }
        self.sought = None;
        match time.and_then(|time| self.past.at(time)) {
            Some(moment) => self.show_moment(moment.lab.clone(), &moment.flights),
            None => {
                if let Some((lab, flights)) = self.present.take() {
                    (self.lab, self.flights) = (lab, flights);
                }
            }
        }
    }

    pub(super) fn show_moment(&mut self, lab: Lab, flights: &[Flight]) {
        self.sought = None;
        let lab = mem::replace(&mut self.lab, lab);
        let flights = mem::replace(&mut self.flights, Flights::still(flights));
        self.present.get_or_insert((lab, flights));
    }

    /// Whether the picture shows the cause of an incident that is solved.
    pub(crate) fn is_revealing(&self) -> bool {
        self.is_looking_back() && self.found.is_some() && self.is_focused()
    }

    pub(super) fn reveal(&mut self) {
        if let Some(found) = &self.found {
            self.show_moment(Lab::clone(found), &[]);
        }
    }

    /// The commands in the terminal, at the moment that is shown.
    pub(crate) fn shown_runs(&self) -> Vec<Rc<Run>> {
        // The repair of an incident remains visible beside its cause.
        match self.is_looking_back() && !self.is_revealing() {
            true => self.runs.at(self.lab.time),
            false => self.runs.all(),
        }
    }
}
