//! Series of faults, with suitable settings, for situations that independent faults rarely produce.

use coracle_core::platform::SplitMix64;

use super::{Plan, WARM_UP_MS, membership_change_ms};
use crate::fault::{Fault, FaultKind, Victim};

#[derive(Clone, Copy, Debug)]
enum Situation {
    /// The leader is killed while it revokes a lease, and a client renews the lease at the new
    /// leader. With a slow disk, the new leader confirms its leadership well before it applies the
    /// revocation.
    KilledRevoker,
    /// The other members commit a leader's entry without the leader learning of it. The old leader
    /// then receives a snapshot in place of the entry, while the client is still waiting.
    DeafLeader,
    /// Clients write and leases expire between the two entries of a membership change.
    FailedChanges,
}

/// Adds a scenario to some of the plans that have at least three nodes and no silent data loss.
pub(super) fn add_scenario(plan: &mut Plan, random: &mut SplitMix64) {
    if plan.settings.nodes < 3 || plan.faults.iter().any(|fault| fault.kind.loses_data_silently()) {
        return;
    }
    let election = u64::from(plan.settings.election_ms);
    let situation = match random.next_below(100) {
        0..12 => Situation::KilledRevoker,
        12..30 if election <= 1_200 => Situation::DeafLeader,
        30..40 => Situation::FailedChanges,
        _ => return,
    };
    plan.set_situation(situation);
    match situation {
        Situation::KilledRevoker => {
            plan.settings.disk_latency_us = plan.settings.election_ms * 100;
            repeat_fault(
                plan,
                random,
                FaultKind::Crash,
                Victim::RevokingLeader,
                2_000 + 4 * election,
            );
        }
        Situation::DeafLeader => {
            plan.settings.snapshot_count = 1 + random.next_below(4) as u32;
            plan.settings.tuning.catchup_entries = Some(0);
            repeat_fault(plan, random, FaultKind::Deaf, Victim::Leader, 500 + 3 * election);
        }
        Situation::FailedChanges => {
            let length = membership_change_ms(&plan.settings);
            repeat_fault(plan, random, FaultKind::FailedChange, Victim::Leader, length);
        }
    }
}

/// Adds faults of `length` milliseconds, with time for recovery between them.
fn repeat_fault(
    plan: &mut Plan,
    random: &mut SplitMix64,
    kind: FaultKind,
    victim: Victim,
    length: u64,
) {
    let pause = 1_000 + 2 * u64::from(plan.settings.election_ms);
    let mut begin = WARM_UP_MS + random.next_below(pause);
    while begin + length < plan.duration_ms {
        let amount = kind.draw_amount(random);
        plan.faults.push(Fault { kind, begin, end: begin + length, victim, amount });
        begin += length + pause + random.next_below(pause);
    }
    plan.faults.sort_by_key(|fault| fault.begin);
}
