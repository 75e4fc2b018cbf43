//! Reconstructs a node's election timer from its events and messages, for display only.

use std::time::Duration;

use coracle_core::trace::{Event, Role};

use super::clock::Clock;
use crate::protocol::{ElectionStall, Nanos};

/// A node notices an expired timer only at its next poll, so a timer gets a grace period of its
/// duration divided by this number. A timer that is overdue by more is assumed not to be running.
const GRACE_DIVISOR: u64 = 10;

#[derive(Default)]
pub(crate) struct ElectionTimer {
    /// When the node last heard from its leader or granted a vote.
    restarted_at: Option<Nanos>,
    /// Whether a message has restarted the timer since the node's last campaign.
    is_reset: bool,
    timeout: Duration,
    role: Role,
    term: u64,
    stall: Option<ElectionStall>,
}

impl ElectionTimer {
    pub(super) fn on_event(&mut self, event: &Event, now: Nanos) {
        match *event {
            Event::ElectionTimeout { millis } => {
                self.timeout = Duration::from_millis(millis);
                // The node draws a new timeout some time after the message that reset its timer.
                if !self.is_reset {
                    self.start(now);
                }
            }
            Event::Role { role, term, .. } => {
                let has_led =
                    self.role == Role::Leader || self.stall == Some(ElectionStall::SteppedDown);
                let has_stepped_down = has_led && role == Role::Follower && term == self.term;
                self.stall = has_stepped_down.then_some(ElectionStall::SteppedDown);
                if has_led {
                    self.restarted_at = Some(now);
                }
                // No timer runs while a candidate waits for votes.
                if role == Role::Candidate {
                    self.restarted_at = None;
                }
                self.is_reset &= role == Role::Follower;
                (self.role, self.term) = (role, term);
            }
            _ => {}
        }
    }

    /// Records a message that restarts the timer.
    pub(super) fn restart(&mut self, now: Nanos) {
        self.is_reset = true;
        self.start(now);
    }

    fn start(&mut self, now: Nanos) {
        self.restarted_at = Some(now);
        self.stall.take_if(|stall| *stall == ElectionStall::PreVote);
    }

    /// Records that the node has requested pre-votes in order to campaign.
    pub(super) fn on_pre_votes_requested(&mut self) {
        self.is_reset = false;
        if self.role != Role::Leader {
            self.stall.get_or_insert(ElectionStall::PreVote);
        }
    }

    pub(super) fn stall(&self) -> Option<ElectionStall> {
        self.stall
    }

    /// When the timer was restarted and when it expires, if it is running.
    pub(super) fn start_and_deadline(&self, clock: &Clock, now: Nanos) -> Option<(Nanos, Nanos)> {
        if matches!(self.role, Role::Leader | Role::Learner) || self.stall.is_some() {
            return None;
        }
        let start = self.restarted_at?;
        let end = clock.to_virtual(clock.to_local(start) + self.timeout);
        (now <= end + end.saturating_sub(start) / GRACE_DIVISOR).then_some((start, end))
    }
}
