//! Lets the members of some plans heal themselves, and damages their files among the other faults.
//!
//! This has its own random numbers, so a change here does not affect the other runs.

use coracle_core::platform::SplitMix64;

use super::{CALM_START, Plan, draw_victim};
use crate::fault::{Fault, Kind, Victim, logarithmic};

#[derive(Debug)]
enum Situation {
    OneOfTwoCopies,
}

pub(super) fn add(plan: &mut Plan) {
    let random = &mut SplitMix64(plan.seed ^ 0x4ea1);
    plan.self_healing = random.chance(50) && plan.settings.nodes >= 3;
    if !plan.self_healing || plan.faults.iter().any(|fault| fault.kind.deceives()) {
        return;
    }
    if plan.settings.nodes == 3 && random.chance(15) {
        return lose_one_of_two_copies(plan);
    }
    for _ in 0..logarithmic(random, 3, 30) {
        let kind = if random.chance(20) { Kind::DamageLog } else { Kind::Damage };
        let (begin, victim) = (CALM_START + random.below(plan.millis), draw_victim(40, random));
        if begin < plan.millis {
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

/// Only the leader and one follower have the latest writes. The follower loses its log, and the
/// leader stops. The two followers must then not elect one of them.
fn lose_one_of_two_copies(plan: &mut Plan) {
    let pause = 3_000 + 6 * u64::from(plan.settings.election_ms);
    let fault = |kind, victim, begin, end| Fault { kind, victim, begin, end, amount: 0 };
    plan.faults.clear();
    plan.name_situation(Situation::OneOfTwoCopies);
    for at in (pause..plan.millis.saturating_sub(pause)).step_by(2 * pause as usize) {
        plan.faults.extend([
            fault(Kind::Isolate, Victim::Follower(0), at - 1_000, at + 500),
            fault(Kind::DamageLog, Victim::Follower(1), at, at),
            fault(Kind::Crash, Victim::Leader, at + 1, at + pause),
        ]);
    }
}
