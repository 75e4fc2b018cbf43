//! Enables self-healing in some plans, and adds file corruption to their faults.
//!
//! This module uses its own random number generator, so that changing it does not affect other
//! runs.

use coracle_core::platform::SplitMix64;

use super::{Plan, WARM_UP_MS, draw_victim};
use crate::fault::{Fault, FaultKind, Victim, log_uniform};

#[derive(Debug)]
enum Situation {
    OneOfTwoCopies,
}

pub(super) fn add_faults(plan: &mut Plan) {
    let random = &mut SplitMix64(plan.seed ^ 0x4ea1);
    plan.self_healing = random.chance(50) && plan.settings.nodes >= 3;
    if !plan.self_healing || plan.faults.iter().any(|fault| fault.kind.loses_data_silently()) {
        return;
    }
    if plan.settings.nodes == 3 && random.chance(15) {
        return lose_one_of_two_copies(plan);
    }
    for _ in 0..log_uniform(random, 3, 30) {
        let kind = if random.chance(20) { FaultKind::DamageLog } else { FaultKind::Damage };
        let (begin, victim) =
            (WARM_UP_MS + random.next_below(plan.duration_ms), draw_victim(40, random));
        if begin < plan.duration_ms {
            plan.faults.push(Fault {
                kind,
                begin,
                end: begin,
                victim,
                amount: kind.draw_amount(random),
            });
        }
    }
    plan.faults.sort_by_key(|fault| fault.begin);
}

/// Only the leader and one follower have the latest writes. That follower loses its log, and the
/// leader crashes. Neither follower may then be elected.
fn lose_one_of_two_copies(plan: &mut Plan) {
    let pause = 3_000 + 6 * u64::from(plan.settings.election_ms);
    let fault = |kind, victim, begin, end| Fault { kind, victim, begin, end, amount: 0 };
    plan.faults.clear();
    plan.set_situation(Situation::OneOfTwoCopies);
    for at in (pause..plan.duration_ms.saturating_sub(pause)).step_by(2 * pause as usize) {
        plan.faults.extend([
            fault(FaultKind::Isolate, Victim::Follower(0), at - 1_000, at + 500),
            fault(FaultKind::DamageLog, Victim::Follower(1), at, at),
            fault(FaultKind::Crash, Victim::Leader, at + 1, at + pause),
        ]);
    }
}
