//! Causes write conflicts: each write of a slow client is held back until a fast rival client has
//! completed a call.
//!
//! The fast client runs the student's code too. If the checker wrote the keys itself, it would
//! break correct solutions that protect them with a lock of their own.

use super::clients::ClientStage;
use super::outages::Transition;
use super::{HeldWrite, Run, ScheduledEvent};
use crate::Millis;
use crate::event::EventKind;
use crate::sandbox::Client;
use crate::schedule::RivalTiming;
use crate::scripts::CONFLICTS;

const SLOW_CLIENT: Client = Client(0);
const FAST_CLIENT: Client = Client(1);
/// The longest time that a write is held back, since the fast client may be waiting for the slow
/// one's lock. It is too short to cause a timeout.
const HOLD_TIME: Millis = 600;
/// The maximum number of held-back writes. An attempt can have several writes, and code that uses a
/// lock never conflicts.
const HOLDS_MAX: usize = 3 * CONFLICTS;

#[derive(Default)]
pub(super) struct RivalState {
    held_write: Option<HeldWrite>,
    holds: usize,
    conflicts: usize,
}

impl Run {
    /// How many calls a client makes on its own, rather than as a rival.
    pub(super) fn unprompted_rounds(&self, client: Client) -> usize {
        if self.schedule.rival.is_some() && client == FAST_CLIENT {
            0
        } else {
            self.schedule.rounds
        }
    }

    pub(super) fn waits_for_rival(&self, client: Client) -> bool {
        let RivalState { ref held_write, holds, conflicts } = self.rival_state;
        let needs_more_conflicts =
            conflicts < CONFLICTS && holds < HOLDS_MAX && held_write.is_none();
        self.schedule.rival == Some(RivalTiming::BeforeWrites)
            && client == SLOW_CLIENT
            && needs_more_conflicts
    }

    pub(super) fn hold_for_rival(&mut self, write: HeldWrite) {
        if self.rival_state.holds == 0 {
            self.record_client_action(SLOW_CLIENT, EventKind::Note, "is slow in this run");
        }
        self.rival_state.held_write = Some(write);
        self.rival_state.holds += 1;
        self.faults_end = self.faults_end.max(self.now + HOLD_TIME);
        self.schedule_in(
            HOLD_TIME,
            ScheduledEvent::Transition(Transition::EndHold(self.rival_state.holds)),
        );
        self.call_rival();
    }

    /// Makes the rival call the function, unless its last call is still running.
    pub(super) fn call_rival(&mut self) {
        if self.processes[FAST_CLIENT.0].stage != ClientStage::Calling {
            self.processes[FAST_CLIENT.0].rounds = self.processes[FAST_CLIENT.0].round + 1;
        }
        if self.processes[FAST_CLIENT.0].stage == ClientStage::Finished {
            self.call_next(FAST_CLIENT);
        }
    }

    /// Sends the held-back write, if it is still the `nth` one.
    pub(super) fn end_hold(&mut self, nth: usize) {
        let is_current = nth == self.rival_state.holds;
        if let Some(write) = self.rival_state.held_write.take_if(|_| is_current) {
            self.schedule_in(0, ScheduledEvent::Write(SLOW_CLIENT, write));
        }
    }

    pub(super) fn release_after_rival(&mut self, client: Client) {
        if client == FAST_CLIENT {
            self.end_hold(self.rival_state.holds);
        }
    }

    /// Called for each transaction whose comparisons fail.
    pub(super) fn record_conflict(&mut self, client: Client) {
        self.rival_state.conflicts += usize::from(client == SLOW_CLIENT);
    }
}
