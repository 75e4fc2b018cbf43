//! Directed runs in which one fault persists on a follower, on the leader or on all members. No
//! member is healed, and the cluster must keep committing, as an etcd cluster does.

use coracle_core::platform::SplitMix64;

use super::{ExpectedLeader, Plan};
use crate::fault::{Fault, FaultKind, Victim, log_uniform};

/// A seed selects a degraded run if it has one of these remainders modulo 64.
const SEED_REMAINDERS: [u64; 3] = [13, 28, 47];
const FAULT_BEGIN_MS: u64 = 6_000;
/// The minimum duration of a degraded run. In a shorter one, the cluster may still be adapting when
/// the fault ends.
const MIN_DURATION_MS: u64 = 45_000;

#[derive(Clone, Copy, Debug)]
enum Degradation {
    SlowSyncs,
    SlowLinks,
    Starvation,
    LargeLoss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Follower,
    Leader,
    All,
    /// All members are degraded, and the leader is then killed, so that the remaining members must
    /// elect a new one.
    Survivors,
}

pub(super) fn is_selected(plan: &Plan) -> bool {
    SEED_REMAINDERS.contains(&(plan.seed % 64)) && plan.duration_ms >= MIN_DURATION_MS
}

/// Replaces the faults of `plan`, and the settings that the expectations depend on.
pub(super) fn apply(plan: &mut Plan) {
    use Degradation::*;
    let random = &mut SplitMix64(plan.seed ^ 0xde64);
    let targets = [Target::Follower, Target::Leader, Target::All];
    let mut cases = vec![(SlowSyncs, Target::Survivors)];
    for degradation in [SlowSyncs, SlowLinks, Starvation, LargeLoss] {
        cases.extend(targets.map(|target| (degradation, target)));
    }
    let (degradation, target) = cases[random.next_below(cases.len() as u64) as usize];
    plan.set_situation(format_args!("{degradation:?}On{target:?}"));
    configure(plan, random);

    let (kind, amount) = match (degradation, target) {
        // Limit the sync latency, because an election takes several syncs.
        (SlowSyncs, Target::Survivors) => (FaultKind::SlowDisk, 500 + random.next_below(2_000)),
        (SlowSyncs, _) => (FaultKind::SlowDisk, 500 + random.next_below(6_000)),
        (SlowLinks, Target::All) => (FaultKind::SlowLinks, log_uniform(random, 100, 500)),
        (SlowLinks, _) => (FaultKind::SlowLinks, log_uniform(random, 100, 1_500)),
        (Starvation, _) => (FaultKind::Starved, 400 + random.next_below(2_100)),
        (LargeLoss, _) if random.chance(50) => (FaultKind::LosesLarge, 1_400),
        (LargeLoss, _) => (FaultKind::LosesLargeInbound, 1_400),
    };
    let (end, amount) = (plan.duration_ms - 1_000, amount as u32);
    let fault = |victim| Fault { kind, victim, amount, begin: FAULT_BEGIN_MS, end };
    plan.faults = match target {
        Target::Follower => vec![fault(Victim::Follower(0))],
        Target::Leader => vec![fault(Victim::Leader)],
        Target::All | Target::Survivors => {
            (0..plan.settings.nodes).map(Victim::Node).map(fault).collect()
        }
    };
    if target == Target::Survivors {
        plan.faults.push(Fault {
            kind: FaultKind::Crash,
            begin: FAULT_BEGIN_MS + 500,
            ..fault(Victim::Leader)
        });
    }
    if let (LargeLoss, Target::All) = (degradation, target) {
        // Force reconnects when the fault ends. TCP would retransmit a lost message or break the
        // connection, but the simulated network does neither, so the leader would keep waiting as
        // if the link were very slow.
        let reconnect =
            |node| Fault { kind: FaultKind::Reconnect, begin: end, ..fault(Victim::Node(node)) };
        plan.faults.extend((0..plan.settings.nodes).map(reconnect));
    }
    plan.expected_leader = match (degradation, target) {
        // No leader can replicate a large entry. The run checks safety and the later recovery.
        (LargeLoss, Target::All) => None,
        (_, Target::Follower) | (SlowSyncs, Target::All) => Some(ExpectedLeader::SameLeaderCommits),
        (_, Target::Survivors) | (LargeLoss, Target::Leader) => {
            Some(ExpectedLeader::OtherLeaderCommits)
        }
        // The leader may transfer leadership to a member with faster links (rule 20 of
        // `coracle_core::raft`).
        (_, Target::Leader | Target::All) => Some(ExpectedLeader::AnyLeaderCommits),
    };
}

fn configure(plan: &mut Plan, random: &mut SplitMix64) {
    let settings = &mut plan.settings;
    settings.nodes = if random.chance(30) { 5 } else { 3 };
    (settings.heartbeat_ms, settings.election_ms) = (100, 1_000);
    settings.network.delay_us = 1_000 + random.next_below(4_000) as u32;
    settings.network.jitter_us = settings.network.delay_us / 4;
    settings.disk_latency_us = 1_000;
    let tuning = &mut settings.tuning;
    tuning.pre_vote = true;
    (tuning.low_limits, tuning.quota_bytes) = (false, 0);
    // Use many clients: few values are large, so it takes many writes to hit a link that drops
    // large messages.
    (plan.clients, plan.think_time_ms, plan.has_users) = (12, 100, false);
}
