//! Directed runs in which one fault lasts on a follower, on the leader or on all members. No member
//! is healed, and the cluster must keep committing, as etcd's does.

use coracle_core::platform::SplitMix64;

use super::{Expected, Plan};
use crate::fault::{Fault, Kind, Victim, logarithmic};

/// The seeds with these remainders by 64 are such runs.
const REMAINDERS: [u64; 3] = [13, 28, 47];
const BEGIN: u64 = 6_000;
/// In a shorter run, the cluster may still be adapting when the fault ends.
const SHORTEST_RUN: u64 = 45_000;

#[derive(Clone, Copy, Debug)]
enum Degradation {
    SlowSyncs,
    SlowLinks,
    Starvation,
    LargeLoss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Follower,
    Leader,
    All,
    /// All members, and the leader is then killed.
    Survivors,
}

pub(super) fn is_selected(plan: &Plan) -> bool {
    REMAINDERS.contains(&(plan.seed % 64)) && plan.millis >= SHORTEST_RUN
}

/// Replaces the faults of `plan`, and the settings that the expectations depend on.
pub(super) fn apply(plan: &mut Plan) {
    use Degradation::*;
    let random = &mut SplitMix64(plan.seed ^ 0xde64);
    let places = [Place::Follower, Place::Leader, Place::All];
    let mut cases = vec![(SlowSyncs, Place::Survivors)];
    for degradation in [SlowSyncs, SlowLinks, Starvation, LargeLoss] {
        cases.extend(places.map(|place| (degradation, place)));
    }
    let (degradation, place) = cases[random.below(cases.len() as u64) as usize];
    plan.name_situation(format_args!("{degradation:?}On{place:?}"));
    prepare(plan, random);

    let (kind, amount) = match (degradation, place) {
        // An election takes several syncs.
        (SlowSyncs, Place::Survivors) => (Kind::SlowDisk, 500 + random.below(2_000)),
        (SlowSyncs, _) => (Kind::SlowDisk, 500 + random.below(6_000)),
        (SlowLinks, Place::All) => (Kind::SlowLinks, logarithmic(random, 100, 500)),
        (SlowLinks, _) => (Kind::SlowLinks, logarithmic(random, 100, 1_500)),
        (Starvation, _) => (Kind::Starved, 400 + random.below(2_100)),
        (LargeLoss, _) if random.chance(50) => (Kind::LosesLarge, 1_400),
        (LargeLoss, _) => (Kind::LosesLargeInbound, 1_400),
    };
    let (end, amount) = (plan.millis - 1_000, amount as u32);
    let fault = |victim| Fault { kind, victim, amount, begin: BEGIN, end };
    plan.faults = match place {
        Place::Follower => vec![fault(Victim::Follower(0))],
        Place::Leader => vec![fault(Victim::Leader)],
        Place::All | Place::Survivors => {
            (0..plan.settings.nodes).map(Victim::Node).map(fault).collect()
        }
    };
    if place == Place::Survivors {
        plan.faults.push(Fault { kind: Kind::Crash, begin: BEGIN + 500, ..fault(Victim::Leader) });
    }
    if let (LargeLoss, Place::All) = (degradation, place) {
        // TCP retransmits a lost message or breaks the connection. The simulated network does
        // neither, so the leader would wait for the message as if its link were very slow.
        let reconnect =
            |node| Fault { kind: Kind::Reconnect, begin: end, ..fault(Victim::Node(node)) };
        plan.faults.extend((0..plan.settings.nodes).map(reconnect));
    }
    plan.expects = match (degradation, place) {
        // No leader can replicate a large entry. The run checks safety and the later recovery.
        (LargeLoss, Place::All) => None,
        (_, Place::Follower) | (SlowSyncs, Place::All) => Some(Expected::SameLeaderCommits),
        (_, Place::Survivors) | (LargeLoss, Place::Leader) => Some(Expected::OtherLeaderCommits),
        // Rule 20 may find a member that reaches the others sooner.
        (_, Place::Leader | Place::All) => Some(Expected::AnyLeaderCommits),
    };
}

fn prepare(plan: &mut Plan, random: &mut SplitMix64) {
    let settings = &mut plan.settings;
    settings.nodes = if random.chance(30) { 5 } else { 3 };
    (settings.heartbeat_ms, settings.election_ms) = (100, 1_000);
    settings.network.delay_us = 1_000 + random.below(4_000) as u32;
    settings.network.jitter_us = settings.network.delay_us / 4;
    settings.disk_latency_us = 1_000;
    let tuning = &mut settings.tuning;
    (tuning.pre_vote, tuning.tolerates_slowness) = (true, true);
    (tuning.low_limits, tuning.quota_bytes) = (false, 0);
    // Few values are large, so a lossy link shows only with many writes.
    (plan.clients, plan.pause, plan.has_users) = (12, 100, false);
}
