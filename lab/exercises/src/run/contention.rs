//! Forces write conflicts: a slow client's writes wait until a fast client completes a call.
//!
//! The fast client runs the student's code too. If the checker wrote the keys itself, it would
//! break correct solutions that protect them with a lock of their own.

use super::clients::ClientStage;
use super::outages::FaultTransition;
use super::{HeldWrite, Run, ScheduledEvent};
use crate::Millis;
use crate::event::EventKind;
use crate::sandbox::Client;
use crate::schedule::ContentionTiming;
use crate::scripts::CONSECUTIVE_CONFLICTS;

const SLOW_CLIENT: Client = Client(0);
const FAST_CLIENT: Client = Client(1);
/// The timeout for holding a write back, needed because the fast client may be waiting for the slow
/// client's lock. The delay is too short to make a request time out.
const MAX_HOLD_TIME: Millis = 600;
/// The maximum number of held-back writes. It exceeds `CONSECUTIVE_CONFLICTS` because one attempt
/// can make several writes, and is needed because code that uses a lock never conflicts.
const MAX_HELD_WRITES: usize = 3 * CONSECUTIVE_CONFLICTS;

#[derive(Default)]
pub(super) struct ContentionState {
    held_write: Option<HeldWrite>,
    held_write_count: usize,
    conflicts: usize,
}

impl Run {
    /// How many calls a client starts by itself. This is zero for the fast client in a contention
    /// run, which calls only on demand.
    pub(super) fn initial_rounds(&self, client: Client) -> usize {
        if self.schedule.contention.is_some() && client == FAST_CLIENT {
            0
        } else {
            self.schedule.rounds
        }
    }

    pub(super) fn should_hold_write(&self, client: Client) -> bool {
        let ContentionState { ref held_write, held_write_count, conflicts } = self.contention;
        let needs_more_conflicts = conflicts < CONSECUTIVE_CONFLICTS
            && held_write_count < MAX_HELD_WRITES
            && held_write.is_none();
        self.schedule.contention == Some(ContentionTiming::BeforeWrites)
            && client == SLOW_CLIENT
            && needs_more_conflicts
    }

    pub(super) fn hold_write(&mut self, write: HeldWrite) {
        if self.contention.held_write_count == 0 {
            self.record_client_action(SLOW_CLIENT, EventKind::Note, "is slow in this run");
        }
        self.contention.held_write = Some(write);
        self.contention.held_write_count += 1;
        self.faults_end_time = self.faults_end_time.max(self.now + MAX_HOLD_TIME);
        self.schedule_in(
            MAX_HOLD_TIME,
            ScheduledEvent::Transition(FaultTransition::ReleaseHeldWrite(
                self.contention.held_write_count,
            )),
        );
        self.start_competing_call();
    }

    /// Makes the fast client call the student's function, unless its last call is still running.
    pub(super) fn start_competing_call(&mut self) {
        if self.processes[FAST_CLIENT.0].stage != ClientStage::Calling {
            self.processes[FAST_CLIENT.0].rounds = self.processes[FAST_CLIENT.0].round + 1;
        }
        if self.processes[FAST_CLIENT.0].stage == ClientStage::Finished {
            self.start_next_call(FAST_CLIENT);
        }
    }

    /// Sends the `nth` held-back write, unless it has already been sent.
    pub(super) fn release_nth_write(&mut self, nth: usize) {
        let is_current = nth == self.contention.held_write_count;
        if let Some(write) = self.contention.held_write.take_if(|_| is_current) {
            self.schedule_in(0, ScheduledEvent::Write(SLOW_CLIENT, write));
        }
    }

    pub(super) fn release_after_competing_call(&mut self, client: Client) {
        if client == FAST_CLIENT {
            self.release_nth_write(self.contention.held_write_count);
        }
    }

    /// Called for each transaction whose comparisons fail.
    pub(super) fn record_conflict(&mut self, client: Client) {
        self.contention.conflicts += usize::from(client == SLOW_CLIENT);
    }
}
