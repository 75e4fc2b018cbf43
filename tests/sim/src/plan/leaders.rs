//! Directed runs for leader changes. They repeat one fault in an otherwise healthy cluster, so that
//! either the simulator knows which member must lead, or a deposed leader often receives reads.

use coracle_core::platform::SplitMix64;

use super::{ExpectedLeader, Plan};
use crate::fault::{Fault, FaultKind, Victim};

/// The percentage of the plans not yet claimed by another directed run whose faults this module
/// replaces.
const DIRECTED_RUN_PERCENT: u64 = 20;
/// When the first fault begins.
const FIRST_FAULT_MS: u64 = 8_000;

/// Scenarios with a predictable result: the leader either must change or must stay the same.
#[derive(Clone, Copy, Debug)]
enum PredictableLeader {
    EndedLeader,
    OneClosedLink,
    UnreachableSuccessor,
    SlowLeader,
    EquallyBadLinks,
}

/// Faults after which a leader does not know yet that it has been deposed. All but the first enable
/// lease-based reads.
#[derive(Clone, Copy, Debug)]
enum StaleLeader {
    /// The leader is partitioned into a minority, often together with one follower.
    LeaderInMinority,
    /// The voters have shorter election timeouts than the leader.
    ShorterPromises,
    /// The leader is isolated, and the voters restart immediately with shorter election timeouts.
    RestartedVoters,
    ClosedLeaderLinks,
    /// The leader is isolated at about the time that it starts a leadership transfer.
    InterruptedTransfer,
}

/// A fault, its victim and its amount, and when it begins and ends within each period.
type FaultTemplate = (FaultKind, Victim, u32, u64, u64);

/// Replaces the faults of some plans, and returns whether it did. `may_resize` allows it to change
/// the number of nodes.
pub(super) fn try_apply(plan: &mut Plan, may_resize: bool) -> bool {
    let random = &mut SplitMix64(plan.seed ^ 0x1ead);
    if !random.chance(DIRECTED_RUN_PERCENT) || !may_resize || plan.settings.nodes < 3 {
        return false;
    }
    let settings = &mut plan.settings;
    settings.nodes = if random.chance(30) { 5 } else { 3 };
    (settings.heartbeat_ms, settings.election_ms) = (100, 1_000);
    settings.network.delay_us = 1_000 + random.next_below(4_000) as u32;
    settings.network.jitter_us = settings.network.delay_us / 4;
    settings.disk_latency_us = 1_000;
    let tuning = &mut settings.tuning;
    (tuning.pre_vote, tuning.lease_reads, tuning.quota_bytes) = (true, false, 0);
    plan.think_time_ms = plan.think_time_ms.max(150);
    let (period, steps) = if random.chance(50) {
        predictable_leader_faults(plan, random)
    } else {
        stale_leader_faults(plan, random)
    };
    plan.faults.clear();
    for start in (FIRST_FAULT_MS..plan.duration_ms.saturating_sub(period)).step_by(period as usize)
    {
        for &(kind, victim, amount, begin, end) in &steps {
            plan.faults.push(Fault {
                kind,
                victim,
                amount,
                begin: start + begin,
                end: start + end,
            });
        }
    }
    true
}

/// Picks a `PredictableLeader` scenario. Returns its period in milliseconds, and the faults of one
/// period.
fn predictable_leader_faults(
    plan: &mut Plan,
    random: &mut SplitMix64,
) -> (u64, Vec<FaultTemplate>) {
    use {ExpectedLeader::*, FaultKind::*, PredictableLeader::*, Victim::*};
    let any = random.next_below(100) as u32;
    let all = [EndedLeader, OneClosedLink, UnreachableSuccessor, SlowLeader, EquallyBadLinks];
    let situation = all[random.next_below(all.len() as u64) as usize];
    plan.set_situation(situation);
    let (expected, period, steps) = match situation {
        // The leader's process exits, and a new leader must be elected within 100 ms plus six round
        // trips.
        EndedLeader => {
            (OtherLeader, 4_000, vec![(Exit, Leader, 0, 0, 100 + plan.round_trip_us() * 6 / 1_000)])
        }
        OneClosedLink => (SameLeader, 4_000, vec![(ClosedLink, Leader, any, 0, 3_000)]),
        UnreachableSuccessor => {
            let transfer = (Transfer, Follower(0), 0, 100, 9_000);
            (SameLeader, 12_000, vec![(Isolate, Follower(0), 0, 0, 9_000), transfer])
        }
        SlowLeader => (OtherLeader, 30_000, vec![(SlowLinks, Leader, 100 + 2 * any, 0, 12_000)]),
        EquallyBadLinks => {
            plan.settings.network.delay_us = 20_000 + 500 * any;
            let narrow = |index| (NarrowLinks, Node(index), 100_000, 0, 29_000);
            (SameLeader, 30_000, (0..plan.settings.nodes).map(narrow).collect())
        }
    };
    plan.expected_leader = Some(expected);
    (period, steps)
}

/// Picks a `StaleLeader` scenario. Returns its period in milliseconds, and the faults of one
/// period.
fn stale_leader_faults(plan: &mut Plan, random: &mut SplitMix64) -> (u64, Vec<FaultTemplate>) {
    use {FaultKind::*, StaleLeader::*, Victim::*};
    (plan.clients, plan.think_time_ms) = (10, 200);
    let all = [
        LeaderInMinority,
        ShorterPromises,
        RestartedVoters,
        ClosedLeaderLinks,
        InterruptedTransfer,
    ];
    let situation = all[random.next_below(all.len() as u64) as usize];
    plan.set_situation(situation);
    let settings = &mut plan.settings;
    if matches!(situation, LeaderInMinority) {
        settings.nodes = 5;
    } else {
        (settings.nodes, settings.election_ms, settings.tuning.lease_reads) = (3, 3_000, true);
    }
    let shorten = |index, at| (OtherTimeout, Follower(index), 150, at, at + 100);
    let isolate = |at| (Isolate, Leader, 0, at, at + 4_000);
    match situation {
        LeaderInMinority => (4_000, vec![(Partition, Leader, 2 << random.next_below(5), 0, 3_000)]),
        ShorterPromises => (12_000, vec![shorten(0, 0), shorten(1, 1_000), isolate(5_000)]),
        RestartedVoters => (8_000, vec![isolate(0), shorten(0, 1), shorten(1, 2)]),
        ClosedLeaderLinks => (8_000, vec![(ClosedLinks, Leader, 0, 0, 4_000)]),
        InterruptedTransfer => {
            let asked = u64::from(settings.network.delay_us) * 7 / 2_000;
            let fault = if random.chance(50) { Deaf } else { Mute };
            (6_000, vec![(Transfer, Follower(0), 0, 0, 0), (fault, Leader, 0, asked, 3_000)])
        }
    }
}
