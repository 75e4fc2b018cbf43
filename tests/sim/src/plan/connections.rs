//! Adds closed connections and mismatched election timeouts to half of the plans.
//!
//! This module uses its own random number generator, so that changing it does not affect other
//! runs.

use coracle_core::platform::SplitMix64;

use super::{Plan, WARM_UP_MS, draw_victim};
use crate::fault::{Fault, FaultKind, log_uniform};

pub(super) fn add_faults(plan: &mut Plan) {
    use FaultKind::*;
    let random = &mut SplitMix64(plan.seed ^ 0xc105);
    if random.chance(50) || plan.settings.nodes < 3 {
        return;
    }
    for fault in &mut plan.faults {
        match fault.kind {
            Crash if random.chance(70) => fault.kind = Exit,
            Isolate if random.chance(50) => fault.kind = ClosedLinks,
            _ => {}
        }
    }
    if plan.faults.iter().any(|fault| fault.kind.loses_data_silently()) {
        return;
    }
    let kinds = [Exit, ClosedLink, ClosedLinks, Reconnect, Reconnect, OtherTimeout];
    for _ in 0..log_uniform(random, 2, 20) {
        let kind = kinds[random.next_below(kinds.len() as u64) as usize];
        let begin = WARM_UP_MS + random.next_below(plan.duration_ms);
        let (end, victim) = (begin + log_uniform(random, 20, 3_000), draw_victim(60, random));
        if end < plan.duration_ms {
            plan.faults.push(Fault { kind, begin, end, victim, amount: kind.draw_amount(random) });
        }
    }
    plan.faults.sort_by_key(|fault| fault.begin);
}
