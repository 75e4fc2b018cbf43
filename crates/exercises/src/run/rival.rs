//! Causes conflicts: each write of a slow client waits until a fast one has made a whole call.
//!
//! The fast client runs the student's code too. If the checker wrote the keys itself, it would
//! break right solutions that protect them with a lock of their own.

use super::clients::Stage;
use super::outages::Change;
use super::{Due, HeldWrite, Run};
use crate::Millis;
use crate::event::Kind;
use crate::sandbox::Client;
use crate::schedule::Rival;
use crate::scripts::CONFLICTS;

const SLOW: Client = Client(0);
const FAST: Client = Client(1);
/// The fast client may wait for a lock of the slow one. This time is too short for a timeout.
const HOLD_TIME: Millis = 600;
/// An attempt can have several writes, and code with a lock has no conflicts.
const HOLDS_MAX: usize = 3 * CONFLICTS;

#[derive(Default)]
pub(super) struct Contest {
    held: Option<HeldWrite>,
    holds: usize,
    conflicts: usize,
}

impl Run {
    /// How many calls a client makes by itself.
    pub(super) fn own_rounds(&self, client: Client) -> usize {
        if self.schedule.rival.is_some() && client == FAST { 0 } else { self.schedule.rounds }
    }

    pub(super) fn waits_for_rival(&self, client: Client) -> bool {
        let Contest { ref held, holds, conflicts } = self.contest;
        let goes_on = conflicts < CONFLICTS && holds < HOLDS_MAX && held.is_none();
        self.schedule.rival == Some(Rival::BeforeWrites) && client == SLOW && goes_on
    }

    pub(super) fn hold_for_rival(&mut self, write: HeldWrite) {
        if self.contest.holds == 0 {
            self.tell(SLOW, Kind::Note, "is slow in this run");
        }
        self.contest.held = Some(write);
        self.contest.holds += 1;
        self.calm_from = self.calm_from.max(self.now + HOLD_TIME);
        self.after(HOLD_TIME, Due::Change(Change::EndHold(self.contest.holds)));
        self.call_rival();
    }

    /// Does nothing while the rival's last call goes on.
    pub(super) fn call_rival(&mut self) {
        if self.processes[FAST.0].stage != Stage::Calling {
            self.processes[FAST.0].rounds = self.processes[FAST.0].round + 1;
        }
        if self.processes[FAST.0].stage == Stage::Finished {
            self.call_next(FAST);
        }
    }

    /// Sends the write, if it is still the one that was held as the `nth`.
    pub(super) fn end_hold(&mut self, nth: usize) {
        let is_current = nth == self.contest.holds;
        if let Some(write) = self.contest.held.take_if(|_| is_current) {
            self.after(0, Due::Write(SLOW, write));
        }
    }

    pub(super) fn note_return(&mut self, client: Client) {
        if client == FAST {
            self.end_hold(self.contest.holds);
        }
    }

    /// Is called for each transaction whose comparisons fail.
    pub(super) fn note_conflict(&mut self, client: Client) {
        self.contest.conflicts += usize::from(client == SLOW);
    }
}
