//! Directed runs whose last faults are replaced with a combination that rarely occurs by chance.
//!
//! These runs use their own random number generator, so that changing this module does not affect
//! other runs.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::NodeNumber;

use super::{DETECTION_WINDOW_MS, Plan, WARM_UP_MS, membership_change_ms};
use crate::fault::{Fault, FaultKind, UNTIL_HEALED, Victim, log_uniform};

/// The share of runs that are directed, in percent.
const DIRECTED_RUN_PERCENT: u64 = 24;
/// The milliseconds for which members must be connected before the leader accepts a membership
/// change.
const HEALTH_INTERVAL_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Situation {
    /// The leader still sends heartbeats but cannot serve, and may reach only some followers.
    UselessLeader,
    /// With pre-vote disabled, all links are cut until the members' terms and logs diverge. Only
    /// the links of a majority are then healed.
    DivergedTerms,
    /// The leader is killed between the two log entries of a member removal.
    HalfRemoval,
    /// Members are removed while all disks are slow, so that leases expire between the two log
    /// entries of a removal.
    SlowRemovals,
    /// A follower's disk is rolled back to an older copy. No election follows, so the leader still
    /// remembers the entries that the follower had acknowledged.
    OlderCopy,
    /// A follower repeatedly loses its power while it receives a snapshot.
    InterruptedSnapshots,
}

/// The situation of a directed run, and the random number generator for its details.
pub(super) struct DirectedRun {
    situation: Situation,
    random: SplitMix64,
}

impl DirectedRun {
    /// `None` if the run of `seed` is not directed.
    pub(super) fn draw(seed: u64) -> Option<DirectedRun> {
        use Situation::*;
        let all = [
            UselessLeader,
            DivergedTerms,
            HalfRemoval,
            SlowRemovals,
            OlderCopy,
            InterruptedSnapshots,
        ];
        let mut random = SplitMix64(seed ^ 0xddf8);
        let situation = all[random.next_below(all.len() as u64) as usize];
        random.chance(DIRECTED_RUN_PERCENT).then_some(DirectedRun { situation, random })
    }

    /// The number of nodes that suits the situation.
    pub(super) fn node_count(&mut self) -> NodeNumber {
        match self.situation {
            // With four nodes, a quorum of the three that remain after the removal is not a quorum
            // of the original four.
            Situation::HalfRemoval | Situation::SlowRemovals => 4,
            // With five nodes, two members of the healed majority can have stale logs and keep
            // raising each other's terms.
            Situation::DivergedTerms => 5,
            _ if self.random.chance(20) => 5,
            _ => 3,
        }
    }

    /// Changes `plan`, unless it has too few nodes or too little time.
    pub(super) fn apply(mut self, plan: &mut Plan) -> Option<()> {
        if plan.settings.nodes < 3 {
            return None;
        }
        let random = &mut self.random;
        let election = u64::from(plan.settings.election_ms);
        let follower = Victim::Follower(random.next_below(9) as u8);
        match self.situation {
            Situation::UselessLeader => {
                let begin = clear_final_faults(plan, log_uniform(random, 20, 2 * election))?;
                let kind =
                    if random.chance(50) { FaultKind::HungDisk } else { FaultKind::NotDialled };
                // Use low limits, because otherwise a member could apply this small load without
                // ever writing to its hung backend.
                plan.settings.tuning.low_limits |= kind == FaultKind::HungDisk;
                add_fault(plan, random, kind, Victim::Leader, begin, UNTIL_HEALED);
                if kind == FaultKind::NotDialled || random.chance(50) {
                    add_fault(
                        plan,
                        random,
                        FaultKind::HalfIsolate,
                        Victim::Leader,
                        begin,
                        UNTIL_HEALED,
                    );
                }
            }
            Situation::DivergedTerms => {
                let begin = clear_final_faults(plan, (2 + random.next_below(4)) * election)?;
                plan.settings.tuning.pre_vote = false;
                // Slow messages and syncs make elections overlap.
                let slow = plan.settings.election_ms * 1_000 / 8;
                (plan.settings.network.delay_us, plan.settings.disk_latency_us) = (slow, slow);
                add_fault(plan, random, FaultKind::Split, follower, begin, UNTIL_HEALED);
            }
            Situation::HalfRemoval => {
                let length = HEALTH_INTERVAL_MS + membership_change_ms(&plan.settings);
                let begin = clear_final_faults(plan, length)? + HEALTH_INTERVAL_MS;
                plan.faults.retain(|fault| !fault.kind.changes_members());
                add_fault(
                    plan,
                    random,
                    FaultKind::Crash,
                    Victim::ChangingLeader,
                    begin,
                    UNTIL_HEALED,
                );
                add_fault(plan, random, FaultKind::RemoveNode, follower, begin, begin);
            }
            Situation::SlowRemovals => add_slow_removals(plan, random),
            Situation::OlderCopy => {
                let begin = clear_final_faults(plan, DETECTION_WINDOW_MS + 10 * election)?;
                // Avoid snapshots, because installing one would restore the lost entries.
                plan.settings.snapshot_count = 5_000;
                add_fault(plan, random, FaultKind::PutBack, follower, begin, plan.duration_ms);
            }
            Situation::InterruptedSnapshots => interrupt_snapshots(plan, random, follower),
        }
        plan.set_situation(self.situation);
        Some(())
    }
}

fn add_slow_removals(plan: &mut Plan, random: &mut SplitMix64) {
    // With slow disks, the leader stays stable only if the election timeout is long.
    plan.settings.election_ms = plan.settings.election_ms.max(1_000);
    plan.think_time_ms = plan.think_time_ms.min(200);
    plan.faults.clear();
    let length = membership_change_ms(&plan.settings) / 2;
    let mut begin = WARM_UP_MS + HEALTH_INTERVAL_MS;
    while begin + 2 * length < plan.duration_ms {
        for index in 0..plan.settings.nodes {
            let (victim, amount) = (Victim::Node(index), 300 + random.next_below(1_200) as u32);
            let end = begin + length;
            plan.faults.push(Fault { kind: FaultKind::SlowDisk, begin, end, victim, amount });
        }
        // A member that loses its disk is replaced, so the number of voters is restored.
        let victim = Victim::Node(random.next_below(9) as u8);
        add_fault(plan, random, FaultKind::LoseDisk, victim, begin, begin);
        begin += 2 * length + HEALTH_INTERVAL_MS;
    }
}

fn interrupt_snapshots(plan: &mut Plan, random: &mut SplitMix64, victim: Victim) {
    // Other faults would delay the snapshots until the power losses are over.
    plan.faults.clear();
    plan.settings.tuning.pre_vote = true;
    // The leader's backoff doubles after each failed snapshot transfer. After 20 seconds of
    // failures it can exceed the liveness limit, but not the recovery timeout.
    plan.checks_liveness = false;
    let mut begin = plan.duration_ms - (plan.duration_ms / 2).min(20_000);
    plan.settings.snapshot_count = 1 + random.next_below(4) as u32;
    plan.settings.tuning.catchup_entries = Some(0);
    let length = 1_000 + u64::from(plan.settings.election_ms);
    while begin + 2 * length < plan.duration_ms {
        add_fault(plan, random, FaultKind::Isolate, victim, begin, begin + length);
        begin += length;
        let (end, amount) = (begin + length, random.next_below(30) as u32);
        plan.faults.push(Fault { kind: FaultKind::PowerLoss, begin, end, victim, amount });
        begin = end;
    }
}

/// Removes the faults in the last `length` milliseconds, and in a recovery period before them.
/// Returns the start of those last milliseconds, or `None` if the run is too short.
fn clear_final_faults(plan: &mut Plan, length: u64) -> Option<u64> {
    let begin = plan.duration_ms.checked_sub(length)?;
    let quiet_from = begin.checked_sub(membership_change_ms(&plan.settings))?;
    plan.faults.retain(|fault| fault.end < quiet_from);
    Some(begin)
}

fn add_fault(
    plan: &mut Plan,
    random: &mut SplitMix64,
    kind: FaultKind,
    victim: Victim,
    begin: u64,
    end: u64,
) {
    plan.faults.push(Fault { kind, begin, end, victim, amount: kind.draw_amount(random) });
}
