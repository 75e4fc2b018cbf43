//! Directed runs: their last faults are replaced with a combination that chance rarely produces.
//!
//! They have their own random numbers, so a change here does not affect the other runs.

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::NodeNumber;

use super::{CALM_START, Plan, RECOGNITION, change_time};
use crate::fault::{Fault, Kind, LASTING, Victim, logarithmic};

/// The share of runs that are directed, in percent.
const SHARE: u64 = 24;
/// The milliseconds for which members must be connected before the leader accepts a change.
const HEALTH_INTERVAL: u64 = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Situation {
    /// The leader still sends heartbeats but cannot serve, and may reach only some followers.
    UselessLeader,
    /// Without pre-votes, all links fail until the members' terms and logs differ. Only the
    /// links of a majority are mended.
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

/// The situation of a directed run, and the random numbers for its details.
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
        let situation = all[random.below(all.len() as u64) as usize];
        random.chance(SHARE).then_some(Directed { situation, random })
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
        let follower = Victim::Follower(random.below(9) as u8);
        match self.situation {
            Situation::UselessLeader => {
                let begin = clear_end(plan, logarithmic(random, 20, 2 * election))?;
                let kind = if random.chance(50) { Kind::HungDisk } else { Kind::NotDialled };
                // With the usual limits, a member applies the small load without its state's disk.
                plan.settings.tuning.low_limits |= kind == Kind::HungDisk;
                add(plan, random, kind, Victim::Leader, begin, LASTING);
                if kind == Kind::NotDialled || random.chance(50) {
                    add(plan, random, Kind::HalfIsolate, Victim::Leader, begin, LASTING);
                }
            }
            Situation::DivergedTerms => {
                let begin = clear_end(plan, (2 + random.below(4)) * election)?;
                plan.settings.tuning.pre_vote = false;
                // Slow messages and syncs make elections overlap.
                let slow = plan.settings.election_ms * 1_000 / 8;
                (plan.settings.network.delay_us, plan.settings.disk_latency_us) = (slow, slow);
                add(plan, random, Kind::Split, follower, begin, LASTING);
            }
            Situation::HalfRemoval => {
                let length = HEALTH_INTERVAL + change_time(&plan.settings);
                let begin = clear_end(plan, length)? + HEALTH_INTERVAL;
                plan.faults.retain(|fault| !fault.kind.changes_members());
                add(plan, random, Kind::Crash, Victim::ChangingLeader, begin, LASTING);
                add(plan, random, Kind::RemoveNode, follower, begin, begin);
            }
            Situation::SlowRemovals => slow_removals(plan, random),
            Situation::OlderCopy => {
                let begin = clear_end(plan, RECOGNITION + 10 * election)?;
                // A snapshot would bring the lost entries back.
                plan.settings.snapshot_count = 5_000;
                add(plan, random, Kind::PutBack, follower, begin, plan.millis);
            }
            Situation::InterruptedSnapshots => interrupt_snapshots(plan, random, follower),
        }
        plan.name_situation(self.situation);
        Some(())
    }
}

fn slow_removals(plan: &mut Plan, random: &mut SplitMix64) {
    // A leader keeps leading with slow disks only if its election timeout is long.
    plan.settings.election_ms = plan.settings.election_ms.max(1_000);
    plan.pause = plan.pause.min(200);
    plan.faults.clear();
    let length = change_time(&plan.settings) / 2;
    let mut begin = CALM_START + HEALTH_INTERVAL;
    while begin + 2 * length < plan.millis {
        for place in 0..plan.settings.nodes {
            let (victim, amount) = (Victim::Node(place), 300 + random.below(1_200) as u32);
            let end = begin + length;
            plan.faults.push(Fault { kind: Kind::SlowDisk, begin, end, victim, amount });
        }
        // A member that loses its disk is removed and replaced, so the number of voters returns.
        let victim = Victim::Node(random.below(9) as u8);
        add(plan, random, Kind::LoseDisk, victim, begin, begin);
        begin += 2 * length + HEALTH_INTERVAL;
    }
}

fn interrupt_snapshots(plan: &mut Plan, random: &mut SplitMix64, victim: Victim) {
    // Other faults would delay the snapshots until the power losses are over.
    plan.faults.clear();
    plan.settings.tuning.pre_vote = true;
    // The leader's pause after a failed transfer doubles. After 20 seconds of failures, it can be
    // longer than the limit for liveness, but not than that for recovery.
    plan.checks_liveness = false;
    let mut begin = plan.millis - (plan.millis / 2).min(20_000);
    plan.settings.snapshot_count = 1 + random.below(4) as u32;
    plan.settings.tuning.catchup_entries = Some(0);
    let length = 1_000 + u64::from(plan.settings.election_ms);
    while begin + 2 * length < plan.millis {
        add(plan, random, Kind::Isolate, victim, begin, begin + length);
        begin += length;
        let (end, amount) = (begin + length, random.below(30) as u32);
        plan.faults.push(Fault { kind: Kind::PowerLoss, begin, end, victim, amount });
        begin = end;
    }
}

/// Removes the faults of the last `length` milliseconds, and of a time before them in which the
/// cluster recovers. Returns when these milliseconds begin, or `None` if the run is too short.
fn clear_end(plan: &mut Plan, length: u64) -> Option<u64> {
    let begin = plan.millis.checked_sub(length)?;
    let calm = begin.checked_sub(change_time(&plan.settings))?;
    plan.faults.retain(|fault| fault.end < calm);
    Some(begin)
}

fn add(plan: &mut Plan, random: &mut SplitMix64, kind: Kind, victim: Victim, begin: u64, end: u64) {
    plan.faults.push(Fault { kind, begin, end, victim, amount: kind.draw_amount(random) });
}
