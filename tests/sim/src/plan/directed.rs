//! Directed runs whose last faults are replaced with a combination that rarely occurs by chance.
//!
//! They use their own random number generator, so a change here does not affect the other runs.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::NodeNumber;

use super::{DETECTION_MS, Plan, WARM_UP_MS, membership_change_ms};
use crate::fault::{Fault, FaultKind, LASTING, Victim, log_uniform};

/// The share of runs that are directed, in percent.
const SHARE_PERCENT: u64 = 24;
/// The milliseconds for which members must be connected before the leader accepts a membership
/// change.
const HEALTH_INTERVAL: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Situation {
    /// The leader still sends heartbeats but cannot serve, and may reach only some followers.
    UselessLeader,
    /// With pre-vote disabled, all links are cut until the members' terms and logs diverge. Only
    /// the links of a majority are then healed.
    DivergedTerms,
    /// The leader is killed between the two entries of a removal.
    HalfRemoval,
    /// Members are removed while all disks are slow, so leases expire between the two entries.
    SlowRemovals,
    /// A member gets an older copy of its disk, and no later election makes the leader forget what
    /// the member has acknowledged.
    OlderCopy,
    /// A follower repeatedly loses its power while it receives a snapshot.
    InterruptedSnapshots,
}

/// The situation of a directed run, and the random number generator for its details.
pub(super) struct Directed {
    situation: Situation,
    random: SplitMix64,
}

impl Directed {
    /// `None` if the run of `seed` is not directed.
    pub(super) fn draw(seed: u64) -> Option<Directed> {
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
        random.chance(SHARE_PERCENT).then_some(Directed { situation, random })
    }

    /// The number of nodes that suits the situation.
    pub(super) fn nodes(&mut self) -> NodeNumber {
        match self.situation {
            // A majority of the three that remain is not a majority of the four.
            Situation::HalfRemoval | Situation::SlowRemovals => 4,
            // Two members of the healed majority can lack entries, and raise each other's terms.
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
                // With the usual limits, a member can apply this small load without writing to its
                // backend.
                plan.settings.tuning.low_limits |= kind == FaultKind::HungDisk;
                add(plan, random, kind, Victim::Leader, begin, LASTING);
                if kind == FaultKind::NotDialled || random.chance(50) {
                    add(plan, random, FaultKind::HalfIsolate, Victim::Leader, begin, LASTING);
                }
            }
            Situation::DivergedTerms => {
                let begin = clear_final_faults(plan, (2 + random.next_below(4)) * election)?;
                plan.settings.tuning.pre_vote = false;
                // Slow messages and syncs make elections overlap.
                let slow = plan.settings.election_ms * 1_000 / 8;
                (plan.settings.network.delay_us, plan.settings.disk_latency_us) = (slow, slow);
                add(plan, random, FaultKind::Split, follower, begin, LASTING);
            }
            Situation::HalfRemoval => {
                let length = HEALTH_INTERVAL + membership_change_ms(&plan.settings);
                let begin = clear_final_faults(plan, length)? + HEALTH_INTERVAL;
                plan.faults.retain(|fault| !fault.kind.changes_members());
                add(plan, random, FaultKind::Crash, Victim::ChangingLeader, begin, LASTING);
                add(plan, random, FaultKind::RemoveNode, follower, begin, begin);
            }
            Situation::SlowRemovals => slow_removals(plan, random),
            Situation::OlderCopy => {
                let begin = clear_final_faults(plan, DETECTION_MS + 10 * election)?;
                // A snapshot would bring the lost entries back.
                plan.settings.snapshot_count = 5_000;
                add(plan, random, FaultKind::PutBack, follower, begin, plan.duration_ms);
            }
            Situation::InterruptedSnapshots => interrupt_snapshots(plan, random, follower),
        }
        plan.set_situation(self.situation);
        Some(())
    }
}

fn slow_removals(plan: &mut Plan, random: &mut SplitMix64) {
    // A leader keeps leading with slow disks only if its election timeout is long.
    plan.settings.election_ms = plan.settings.election_ms.max(1_000);
    plan.think_time_ms = plan.think_time_ms.min(200);
    plan.faults.clear();
    let length = membership_change_ms(&plan.settings) / 2;
    let mut begin = WARM_UP_MS + HEALTH_INTERVAL;
    while begin + 2 * length < plan.duration_ms {
        for index in 0..plan.settings.nodes {
            let (victim, amount) = (Victim::Node(index), 300 + random.next_below(1_200) as u32);
            let end = begin + length;
            plan.faults.push(Fault { kind: FaultKind::SlowDisk, begin, end, victim, amount });
        }
        // A member that loses its disk is replaced, so the number of voters is restored.
        let victim = Victim::Node(random.next_below(9) as u8);
        add(plan, random, FaultKind::LoseDisk, victim, begin, begin);
        begin += 2 * length + HEALTH_INTERVAL;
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
        add(plan, random, FaultKind::Isolate, victim, begin, begin + length);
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

fn add(
    plan: &mut Plan,
    random: &mut SplitMix64,
    kind: FaultKind,
    victim: Victim,
    begin: u64,
    end: u64,
) {
    plan.faults.push(Fault { kind, begin, end, victim, amount: kind.draw_amount(random) });
}
