//! Starts a new experiment, and discards the previous experiment's state.

use std::rc::Rc;

use super::State;
use crate::model::TourStep;

impl State {
    pub(super) fn start_experiment(&mut self) {
        self.runs.cancel_running();
        self.clear_run_data();
        self.classroom.incident_start = None;
        // Keep the selection while the view is pinned to a saved state: the visitor may be choosing
        // an action for it.
        self.view.selection.take_if(|_| self.playback.pinned.is_none());
        self.workspace.details = None;
        self.running_preset = None;
        self.guide = None;
        self.attempt += 1;
        self.fatal_error = None;
        self.confirmation = None;
        // Drop the persistent warnings, which are about the previously loaded experiment.
        self.view.notices.retain(|notice| notice.expires);
    }

    pub(super) fn reset(&mut self) {
        let old = std::mem::take(self);
        self.view.lab = old.current_lab().clone();
        (self.has_frame, self.storage, self.fatal_error) =
            (old.has_frame, old.storage, old.fatal_error);
        // Bump the counters, so that tasks that are still running see that they are stale.
        (self.attempt, self.classroom.attempt) = (old.attempt + 1, old.classroom.attempt + 1);
        self.view.last_notice_id = old.view.last_notice_id;
        (self.scenarios, self.clusters) = (old.scenarios, old.clusters);
        self.clusters.forget_writes();
    }

    /// Removes the data of the previous run.
    pub(super) fn clear_run_data(&mut self) {
        if let (Some(_), Some((_, flights))) =
            (&self.playback.pinned, &mut self.playback.stashed_present)
        {
            flights.clear();
        } else {
            self.playback.flights.clear();
            self.playback.stashed_present = None;
        }
        self.feed.clear();
        self.playback.rewind_buffer.clear();
        (self.playback.marks, self.playback.seek_time) = Default::default();
        self.runs.reset_checkpoints();
        self.contents = Rc::default();
        (self.action_count, self.has_broken_rule) = (0, false);
        self.classroom.tour = TourStep::default();
    }
}
