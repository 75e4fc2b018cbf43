//! Wipes and rolls back members in some plans, in addition to their other faults.
//!
//! This module uses its own random number generator, so that changing it does not affect other
//! runs.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::NodeNumber;

use super::{Plan, WARM_UP_MS, draw_victim};
use crate::fault::{Fault, FaultKind, UNTIL_HEALED, Victim, log_uniform};

/// The percentage of the plans not claimed by a directed run that get data loss faults.
const DATA_LOSS_RUN_PERCENT: u64 = 35;
/// Bit masks for a fault's `amount`, which extend the fault to all nodes or to the second node.
const ALL_NODES: u32 = !1;
const SECOND_NODE: u32 = 1 << 2;
/// The three nodes of the directed scenarios, called A, B and C in the comments below. A is the
/// initial leader.
const NODE_A: Victim = Victim::Node(0);
const NODE_B: Victim = Victim::Node(1);
const NODE_C: Victim = Victim::Node(2);

/// Each situation is described at the function of the same name.
#[derive(Clone, Copy, Debug)]
enum Situation {
    RandomLosses,
    OnlyCopy,
    DeposedLeader,
    WipedVoter,
    OldFirstMember,
    AlteredValue,
}

/// Adds data loss faults to some of the plans. If `nodes` is set, the plan must keep that number of
/// nodes.
pub(super) fn add_faults(plan: &mut Plan, nodes: Option<NodeNumber>) {
    let random = &mut SplitMix64(plan.seed ^ 0x1055);
    if !random.chance(DATA_LOSS_RUN_PERCENT) || plan.settings.nodes < 3 || plan.duration_ms < 40_000
    {
        return;
    }
    plan.self_healing = true;
    plan.checks_liveness = false;
    plan.has_users = false;
    plan.settings.tuning.quota_bytes = 0;
    plan.faults.retain(|fault| fault.end != UNTIL_HEALED && !fault.kind.loses_data_silently());
    let situation = match random.next_below(if nodes.is_some() { 1 } else { 12 }) {
        0..6 => Situation::RandomLosses,
        6 | 7 => Situation::OnlyCopy,
        8 => Situation::DeposedLeader,
        9 => Situation::WipedVoter,
        10 => Situation::OldFirstMember,
        _ => Situation::AlteredValue,
    };
    plan.set_situation(situation);
    match situation {
        Situation::RandomLosses => random_losses(plan, random),
        Situation::OnlyCopy => only_copy(plan, random),
        Situation::DeposedLeader => deposed_leader(plan),
        Situation::WipedVoter => wiped_voter(plan),
        Situation::OldFirstMember => old_first_member(plan, random),
        Situation::AlteredValue => altered_value(plan, random),
    }
    plan.faults.sort_by_key(|fault| fault.begin);
}

fn random_losses(plan: &mut Plan, random: &mut SplitMix64) {
    let is_single = random.chance(50);
    for _ in 0..log_uniform(random, 1, 6) {
        let copied = WARM_UP_MS + random.next_below(plan.duration_ms / 2);
        let begin = copied + log_uniform(random, 100, plan.duration_ms / 3);
        let end = begin + log_uniform(random, 20, 5_000);
        let kind = if random.chance(60) { FaultKind::RollBack } else { FaultKind::Wipe };
        let amount = random.next_u64() as u32 & if is_single { 1 } else { u32::MAX };
        let victim = draw_victim(40, random);
        plan.faults.extend([
            Fault {
                kind: FaultKind::CopyDisks,
                begin: copied,
                end: copied,
                victim,
                amount: ALL_NODES,
            },
            Fault { kind, begin, end, victim, amount },
        ]);
    }
}

/// Replaces all faults by `faults`, in a cluster of three whose election timeout is 2 seconds.
fn replace_faults(plan: &mut Plan, faults: &[Fault]) {
    plan.settings.nodes = 3;
    plan.settings.heartbeat_ms = 100;
    plan.settings.election_ms = 2_000;
    plan.settings.network.delay_us = 2_000;
    plan.settings.network.jitter_us = 1_000;
    plan.settings.disk_latency_us = 1_000;
    plan.settings.tuning.lease_reads = false;
    plan.settings.tuning.batch_interval_ms = 100;
    plan.clients = 6;
    plan.think_time_ms = 100;
    plan.faults = [&[fault(FaultKind::Transfer, NODE_A, 9_000..9_000, 0)], faults].concat();
}

fn fault(kind: FaultKind, victim: Victim, period: std::ops::Range<u64>, amount: u32) -> Fault {
    Fault { kind, victim, begin: period.start, end: period.end, amount }
}

/// While C is down, A and B lose writes and continue. C then returns, in some runs with a corrupt
/// file, and is sent entries, a snapshot, or a peer's state for its repair.
fn only_copy(plan: &mut Plan, random: &mut SplitMix64) {
    let loss = match random.chance(70) {
        true => fault(FaultKind::RollBack, NODE_A, 12_500..12_600, SECOND_NODE),
        false => fault(FaultKind::Wipe, NODE_A, 12_500..12_600, SECOND_NODE | 1),
    };
    let copy = fault(FaultKind::CopyDisks, NODE_A, 10_000..10_000, SECOND_NODE);
    replace_faults(plan, &[copy, fault(FaultKind::Crash, NODE_C, 12_400..30_000, 0), loss]);
    plan.settings.snapshot_count = if random.chance(50) { 5 } else { 5_000 };
    plan.settings.tuning.catchup_entries = Some(plan.settings.snapshot_count / 5);
    if random.chance(40) {
        plan.faults.push(fault(
            FaultKind::LateDamage,
            NODE_C,
            29_000..29_000,
            random.next_u64() as u32,
        ));
    }
}

/// B votes for C while A is isolated. B is then rolled back, forgetting its vote, and A reaches it
/// before C does.
fn deposed_leader(plan: &mut Plan) {
    replace_faults(
        plan,
        &[
            fault(FaultKind::CopyDisks, NODE_B, 10_000..10_000, 0),
            fault(FaultKind::HalfIsolate, NODE_B, 10_000..12_500, 0),
            fault(FaultKind::HalfIsolate, NODE_C, 10_000..20_000, 0),
            fault(FaultKind::Elect, NODE_C, 12_100..12_100, 0),
            fault(FaultKind::NotDialling, NODE_C, 12_400..14_000, 0),
            fault(FaultKind::RollBack, NODE_B, 12_400..12_500, 0),
        ],
    );
}

/// Only A and B have the latest writes. B is wiped, and C, which cannot reach A, needs its vote.
fn wiped_voter(plan: &mut Plan) {
    replace_faults(
        plan,
        &[
            fault(FaultKind::HalfIsolate, NODE_C, 10_000..38_000, 0),
            fault(FaultKind::HalfIsolate, NODE_B, 10_000..12_000, 1),
            // By the time B restarts, A has stepped down, so A does not remind B of the entries
            // that B had acknowledged.
            fault(FaultKind::Wipe, NODE_B, 12_000..19_000, 0),
        ],
    );
}

/// A cluster grows from one member. While the others are down, that member is wiped or rolled back
/// to when it was the only member, and elects itself.
fn old_first_member(plan: &mut Plan, random: &mut SplitMix64) {
    let loss = if random.chance(50) { FaultKind::RollBack } else { FaultKind::Wipe };
    replace_faults(
        plan,
        &[
            fault(FaultKind::CopyDisks, NODE_A, 4_000..4_000, 0),
            fault(FaultKind::AddNode, NODE_A, 6_000..6_000, 0),
            fault(FaultKind::AddNode, NODE_A, 14_000..14_000, 0),
            fault(FaultKind::Crash, NODE_B, 28_000..34_000, 0),
            fault(FaultKind::Crash, NODE_C, 28_000..34_000, 0),
            fault(loss, NODE_A, 28_100..28_200, 1),
        ],
    );
    plan.settings.nodes = 1;
}

/// Silently alters one member's stored data. In half of these runs, hash checkpoints are disabled,
/// so only the running digest can detect the change.
fn altered_value(plan: &mut Plan, random: &mut SplitMix64) {
    let begin = plan.duration_ms - log_uniform(random, 100, 20_000);
    let is_dropped = random.chance(50);
    if is_dropped {
        plan.settings.tuning.compare_seconds = None;
    }
    plan.faults.push(fault(
        FaultKind::AlterValue,
        draw_victim(40, random),
        begin..begin,
        is_dropped.into(),
    ));
}
