//! A directed run whose faults disrupt the first election, as an overloaded machine does. All other
//! runs start without faults.

use coracle_core::platform::SplitMix64;

use super::{Plan, log_uniform};
use crate::fault::{Fault, FaultKind, Victim};

/// The run is selected if the seed modulo `SEED_MODULUS` is `SEED_REMAINDER`.
const SEED_MODULUS: u64 = 64;
const SEED_REMAINDER: u64 = 58;
const FAULT_KINDS: [FaultKind; 9] = [
    FaultKind::Crash,
    FaultKind::Pause,
    FaultKind::Pause,
    FaultKind::SlowDisk,
    FaultKind::SlowLinks,
    FaultKind::Reconnect,
    FaultKind::Mute,
    FaultKind::Deaf,
    FaultKind::NotDialled,
];

#[derive(Debug)]
struct DisturbedBootstrap;

pub(super) fn is_selected(seed: u64) -> bool {
    seed % SEED_MODULUS == SEED_REMAINDER
}

/// Replaces the faults of `plan`.
pub(super) fn apply(plan: &mut Plan) {
    let random = &mut SplitMix64(plan.seed ^ 0xb007);
    plan.set_situation(DisturbedBootstrap);
    plan.checks_liveness = false;
    plan.has_users = false;
    let election = u64::from(plan.settings.election_ms);
    let fault = |_| {
        let kind = FAULT_KINDS[random.next_below(FAULT_KINDS.len() as u64) as usize];
        let begin = log_uniform(random, 1, 3 * election);
        let end = begin + log_uniform(random, election / 20, 3 * election);
        let victim = Victim::Node(random.next_below(9) as u8);
        Fault { kind, begin, end, victim, amount: kind.draw_amount(random) }
    };
    plan.faults = (0..4 * plan.settings.nodes).map(fault).collect();
    plan.faults.sort_by_key(|fault| fault.begin);
}
