//! Interrupted membership changes: a member fails right after one of the change's steps, or the
//! client cancels its request.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{Action, CLIENT, Lab, MILLISECOND, Nanos};

use super::Cluster;
use crate::fault::{Fault, FaultKind, Victim, log_uniform};
use crate::plan::round_trip_us;

/// The kinds of membership change, each with its number of steps. An addition, a promotion and a
/// removal take two entries each, and each entry has two steps: it is created and applied.
const MEMBERSHIP_CHANGES: [(FaultKind, u64); 4] = [
    (FaultKind::AddVoter, 4),
    (FaultKind::RemoveNode, 4),
    (FaultKind::AddNode, 8),
    (FaultKind::LoseDisk, 12),
];
const INTERRUPTING_FAULTS: [FaultKind; 6] = [
    FaultKind::Crash,
    FaultKind::Pause,
    FaultKind::Isolate,
    FaultKind::Mute,
    FaultKind::Deaf,
    FaultKind::HungDisk,
];
/// The next step of a membership change is expected within this many round trips of the previous
/// one.
const MAX_ROUND_TRIPS_PER_STEP: u64 = 20;

/// A pending fault that is injected at a given step of a membership change.
pub(super) struct Trigger {
    fault: Fault,
    /// The index of the triggering step among all membership change steps of the run.
    step: usize,
}

impl Cluster {
    /// Begins a [`FaultKind::FailedChange`] or a [`FaultKind::CancelledChange`], if any change is
    /// possible.
    pub(super) fn start_membership_change(&mut self, fault: Fault, state: &Lab) {
        let mut random = SplitMix64(fault.amount.into());
        let mut changes = MEMBERSHIP_CHANGES.to_vec();
        changes.retain(|(kind, _)| self.can_start_fault(*kind, state));
        if changes.is_empty() {
            return;
        }
        let (kind, steps) = changes[random.next_below(changes.len() as u64) as usize];
        let change = Fault { kind, victim: Victim::Node(random.next_below(9) as u8), ..fault };
        if fault.kind == FaultKind::CancelledChange {
            let round_trip = round_trip_us(&self.settings);
            let micros = log_uniform(&mut random, round_trip / 4 + 1, round_trip * 5) as u32;
            self.act([Action::CancelChanges(Some(micros))]);
            self.active_faults.push((fault, CLIENT));
        } else {
            let kind =
                INTERRUPTING_FAULTS[random.next_below(INTERRUPTING_FAULTS.len() as u64) as usize];
            self.arm_trigger(Fault { kind, ..fault }, random.next_below(steps) as usize);
        }
        self.start_fault(change);
    }

    /// Arms a trigger that skips `skipped` membership change steps, and starts `fault` after the
    /// next one.
    pub(super) fn arm_trigger(&mut self, fault: Fault, skipped: usize) {
        let step = self.membership.borrow().step_times.len() + skipped;
        self.trigger = Some(Trigger { fault, step });
    }

    /// The time of the next [`Cluster::check_trigger`] call: early enough that the fault starts
    /// before the messages of the triggering step get a response.
    pub fn next_trigger_check(&self) -> Option<Nanos> {
        let begin = self.trigger.as_ref()?.fault.begin * MILLISECOND;
        let last = self.membership.borrow().step_times.last().map_or(begin, |at| begin.max(*at));
        let now = self.lab.conductor.now();
        let is_expected =
            now < last + MAX_ROUND_TRIPS_PER_STEP * round_trip_us(&self.settings) * 1_000;
        is_expected.then_some(now + u64::from(self.settings.network.delay_us) * 1_500)
    }

    /// Starts the pending fault if its triggering step has occurred and the fault's end time has
    /// not passed.
    pub fn check_trigger(&mut self) {
        let steps = self.membership.borrow().step_times.len();
        if let Some(Trigger { fault, .. }) = self.trigger.take_if(|trigger| steps > trigger.step)
            && self.lab.conductor.now() / MILLISECOND < fault.end
        {
            self.start_fault(fault);
        }
    }
}
