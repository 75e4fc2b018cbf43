//! Interrupted membership changes: a member fails right after one of the change's steps, or the
//! client cancels its request.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Action, CLIENT, Lab, MILLISECOND, Nanos};

use super::Cluster;
use crate::fault::{Fault, FaultKind, Victim, log_uniform};
use crate::plan::round_trip_us;

/// The kinds of membership change, each with its number of steps. An addition, a promotion and a
/// removal take two entries each, and each entry has two steps: it is created and applied.
const CHANGES: [(FaultKind, u64); 4] = [
    (FaultKind::AddVoter, 4),
    (FaultKind::RemoveNode, 4),
    (FaultKind::AddNode, 8),
    (FaultKind::LoseDisk, 12),
];
const FAILURES: [FaultKind; 6] = [
    FaultKind::Crash,
    FaultKind::Pause,
    FaultKind::Isolate,
    FaultKind::Mute,
    FaultKind::Deaf,
    FaultKind::HungDisk,
];
/// The next step of a change is expected within this many round trips of the previous one.
const STEP_ROUND_TRIPS: u64 = 20;

/// A fault that waits for a step of a change.
pub(super) struct Trigger {
    fault: Fault,
    /// The position of the step among all steps of the run.
    step: usize,
}

impl Cluster {
    /// Begins a [`FaultKind::FailedChange`] or a [`FaultKind::CancelledChange`], if any change is
    /// possible.
    pub(super) fn begin_change(&mut self, fault: Fault, state: &Lab) {
        let mut random = SplitMix64(fault.amount.into());
        let mut changes = CHANGES.to_vec();
        changes.retain(|(kind, _)| self.may_begin(*kind, state));
        if changes.is_empty() {
            return;
        }
        let (kind, steps) = changes[random.next_below(changes.len() as u64) as usize];
        let change = Fault { kind, victim: Victim::Node(random.next_below(9) as u8), ..fault };
        if fault.kind == FaultKind::CancelledChange {
            let round_trip = round_trip_us(&self.settings);
            let micros = log_uniform(&mut random, round_trip / 4 + 1, round_trip * 5) as u32;
            self.act([Action::CancelChanges(Some(micros))]);
            self.active.push((fault, CLIENT));
        } else {
            let kind = FAILURES[random.next_below(FAILURES.len() as u64) as usize];
            self.await_step(Fault { kind, ..fault }, random.next_below(steps) as usize);
        }
        self.begin(change);
    }

    /// Lets `skipped` steps pass, and begins `fault` after the next one.
    pub(super) fn await_step(&mut self, fault: Fault, skipped: usize) {
        let step = self.membership.borrow().steps.len() + skipped;
        self.trigger = Some(Trigger { fault, step });
    }

    /// When [`Cluster::check_trigger`] must be called, so that a fault begins before the messages
    /// of its step get a response.
    pub fn next_trigger_check(&self) -> Option<Nanos> {
        let begin = self.trigger.as_ref()?.fault.begin * MILLISECOND;
        let last = self.membership.borrow().steps.last().map_or(begin, |at| begin.max(*at));
        let now = self.lab.conductor.now();
        let is_expected = now < last + STEP_ROUND_TRIPS * round_trip_us(&self.settings) * 1_000;
        is_expected.then_some(now + u64::from(self.settings.network.delay_us) * 1_500)
    }

    /// Begins the waiting fault if its step has taken place before the fault's end.
    pub fn check_trigger(&mut self) {
        let steps = self.membership.borrow().steps.len();
        if let Some(Trigger { fault, .. }) = self.trigger.take_if(|trigger| steps > trigger.step)
            && self.lab.conductor.now() / MILLISECOND < fault.end
        {
            self.begin(fault);
        }
    }
}
