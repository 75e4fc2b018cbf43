//! A directed run whose faults disturb the first election, as a busy machine does. All other runs
//! begin calmly.

use coracle_core::platform::SplitMix64;

use super::{Plan, logarithmic};
use crate::fault::{Fault, Kind, Victim};

/// Among this many consecutive seeds, the one with this remainder is such a run.
const SEEDS: u64 = 64;
const REMAINDER: u64 = 58;
const KINDS: [Kind; 9] = [
    Kind::Crash,
    Kind::Pause,
    Kind::Pause,
    Kind::SlowDisk,
    Kind::SlowLinks,
    Kind::Reconnect,
    Kind::Mute,
    Kind::Deaf,
    Kind::NotDialled,
];

#[derive(Debug)]
struct DisturbedBootstrap;

pub(super) fn is_disturbed(seed: u64) -> bool {
    seed % SEEDS == REMAINDER
}

/// Replaces the faults of `plan`.
pub(super) fn disturb(plan: &mut Plan) {
    let random = &mut SplitMix64(plan.seed ^ 0xb007);
    plan.name_situation(DisturbedBootstrap);
    plan.checks_liveness = false;
    plan.has_users = false;
    let election = u64::from(plan.settings.election_ms);
    let fault = |_| {
        let kind = KINDS[random.below(KINDS.len() as u64) as usize];
        let begin = logarithmic(random, 1, 3 * election);
        let end = begin + logarithmic(random, election / 20, 3 * election);
        let victim = Victim::Node(random.below(9) as u8);
        Fault { kind, begin, end, victim, amount: kind.draw_amount(random) }
    };
    plan.faults = (0..4 * plan.settings.nodes).map(fault).collect();
    plan.faults.sort_by_key(|fault| fault.begin);
}
