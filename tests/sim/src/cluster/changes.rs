//! Membership changes that are disturbed: a member fails right after one of their steps, or their
//! client gives up.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Action, CLIENT, Lab, MILLISECOND, Nanos};

use super::Cluster;
use crate::fault::{Fault, Kind, Victim, logarithmic};
use crate::plan::round_trip_us;

/// The changes, each with its number of steps. An addition, a promotion and a removal have two
/// entries each, which are created and applied.
const CHANGES: [(Kind, u64); 4] =
    [(Kind::AddVoter, 4), (Kind::RemoveNode, 4), (Kind::AddNode, 8), (Kind::LoseDisk, 12)];
const FAILURES: [Kind; 6] =
    [Kind::Crash, Kind::Pause, Kind::Isolate, Kind::Mute, Kind::Deaf, Kind::HungDisk];
/// For this many round trips after a step, the next one is expected.
const STEP_ROUND_TRIPS: u64 = 20;

/// A fault that waits for a step of a change.
pub(super) struct Trigger {
    fault: Fault,
    /// The position of the step among all steps of the run.
    step: usize,
}

impl Cluster {
    /// Begins a [`Kind::FailedChange`] or a [`Kind::CancelledChange`], if any change is possible.
    pub(super) fn begin_change(&mut self, fault: Fault, state: &Lab) {
        let mut random = SplitMix64(fault.amount.into());
        let mut changes = CHANGES.to_vec();
        changes.retain(|(kind, _)| self.may_begin(*kind, state));
        if changes.is_empty() {
            return;
        }
        let (kind, steps) = changes[random.below(changes.len() as u64) as usize];
        let change = Fault { kind, victim: Victim::Node(random.below(9) as u8), ..fault };
        if fault.kind == Kind::CancelledChange {
            let round_trip = round_trip_us(&self.settings);
            let micros = logarithmic(&mut random, round_trip / 4 + 1, round_trip * 5) as u32;
            self.act([Action::CancelChanges(Some(micros))]);
            self.active.push((fault, CLIENT));
        } else {
            let kind = FAILURES[random.below(FAILURES.len() as u64) as usize];
            self.await_step(Fault { kind, ..fault }, random.below(steps) as usize);
        }
        self.begin(change);
    }

    /// Lets `skipped` steps pass, and begins `fault` after the next one.
    pub(super) fn await_step(&mut self, fault: Fault, skipped: usize) {
        let step = self.membership.borrow().steps.len() + skipped;
        self.trigger = Some(Trigger { fault, step });
    }

    /// When [`Cluster::check_trigger`] must be called, so that a fault begins before the messages
    /// of its step are answered.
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
