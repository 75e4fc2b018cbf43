//! In each round, one of three members is stopped, restarted, paused, replaced, or restored from an
//! old copy while clients write. It misses so many entries that it needs a Raft snapshot.
//!
//! After every round, all three members must run and have every acknowledged write. The laboratory
//! checks at all times that each term has one leader and that all nodes apply the same entries.

use std::collections::BTreeMap;

use coracle_core::trace::Role;
use coracle_lab::protocol::DiskImage;
use coracle_lab::protocol::{Action, Condition, Lab, NodeNumber, NodeView, Settings};
use coracle_tests::laboratory::{Laboratory, leader_of, settings};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// A Raft snapshot is taken after this many entries. The log then retains a fifth of this number
/// before the snapshot.
const SNAPSHOT_COUNT: u32 = 100;
/// The number of writes while the member is unavailable, which is more than the log keeps.
const WRITES_DURING_FAULT: usize = 150;
/// The number of concurrent writes.
const CONCURRENT_WRITES: usize = 25;
/// The virtual time in milliseconds within which all three members must have recovered.
const RECOVERY_DEADLINE_MS: u64 = 60_000;

/// The fault that is injected into the member in a round.
#[derive(Clone, Copy, Debug)]
enum MemberFault {
    /// The member is killed, and restarted after more writes have been committed.
    Stopped,
    /// The member is killed and restarted immediately, several times.
    Restarted,
    /// The member is paused and later resumed.
    Paused,
    /// The member loses its disk, and is removed and added again.
    Replaced,
    /// The member's disk is replaced by a copy from an earlier round. If the member stops because
    /// of that, it is removed and added again.
    RolledBack,
}

const FAULTS: [MemberFault; 5] = [
    MemberFault::Stopped,
    MemberFault::Restarted,
    MemberFault::Paused,
    MemberFault::Replaced,
    MemberFault::RolledBack,
];

struct RecoveryTest {
    lab: Laboratory,
    random: StdRng,
    /// Copies of the disks from earlier rounds, by node.
    disk_copies: BTreeMap<NodeNumber, DiskImage>,
}

impl RecoveryTest {
    fn new(seed: u64) -> RecoveryTest {
        let settings = Settings { snapshot_count: SNAPSHOT_COUNT, ..settings(3, seed) };
        let mut lab = Laboratory::new(settings);
        lab.leader();
        RecoveryTest { lab, random: StdRng::seed_from_u64(seed), disk_copies: BTreeMap::new() }
    }

    /// Puts `count` keys of this round concurrently; returns those that were acknowledged.
    fn write(&mut self, round: usize, part: &str, count: usize) -> Vec<String> {
        let mut acknowledged = Vec::new();
        let keys: Vec<String> = (0..count).map(|n| format!("{round}/{part}{n}")).collect();
        for keys in keys.chunks(CONCURRENT_WRITES) {
            let put = |key: &String| format!("put {key} {key} --command-timeout=30s");
            let started: Vec<u64> =
                keys.iter().map(|key| self.lab.start(&put(key), None, false)).collect();
            while started.iter().any(|command| self.lab.final_output(*command).is_none()) {
                self.lab.run(20);
            }
            let done = keys.iter().zip(started);
            let done = done.filter(|(_, command)| self.lab.output(*command).stdout == "OK\n");
            acknowledged.extend(done.map(|(key, _)| key.clone()));
            self.lab.clear_reports();
        }
        acknowledged
    }

    fn inject_fault(&mut self, round: usize, node: NodeNumber, fault: MemberFault) -> Vec<String> {
        match fault {
            MemberFault::Stopped => {
                self.lab.act(Action::Crash(node));
                let written = self.write(round, "a", WRITES_DURING_FAULT);
                self.lab.act(Action::Restart(node));
                written
            }
            MemberFault::Paused => {
                self.lab.act(Action::Pause(node));
                let written = self.write(round, "a", WRITES_DURING_FAULT);
                self.lab.act(Action::Resume(node));
                written
            }
            MemberFault::Restarted => {
                let mut written = Vec::new();
                for part in ["a", "b", "c"] {
                    self.lab.act(Action::Crash(node));
                    written.extend(self.write(round, part, WRITES_DURING_FAULT / 3));
                    self.lab.act(Action::Restart(node));
                    let pause = self.random.random_range(0..1_500);
                    self.lab.run(pause);
                }
                written
            }
            MemberFault::Replaced => {
                self.lab.act(Action::Crash(node));
                let written = self.write(round, "a", WRITES_DURING_FAULT);
                // This action removes the node, adds it again, and starts it on an empty disk.
                self.lab.act(Action::LoseDisk(node));
                written
            }
            MemberFault::RolledBack => {
                let Some(copy) = self.disk_copies.get(&node).cloned() else {
                    return self.inject_fault(round, node, MemberFault::Stopped);
                };
                self.lab.act(Action::Crash(node));
                let mut written = self.write(round, "a", WRITES_DURING_FAULT);
                self.lab.restore_disk(node, &copy);
                self.lab.act(Action::Restart(node));
                // If the current leader knows which entries the rolled-back member had
                // acknowledged, the member stops. A leader that was elected in the meantime just
                // replicates the missing entries.
                let context = format!("round {round}: node {node} stops or catches up");
                let lab = self.lab.run_until(RECOVERY_DEADLINE_MS, &context, |lab| {
                    is_stopped(lab, node) || have_all_recovered(lab)
                });
                if !is_stopped(&lab, node) {
                    return written;
                }
                written.extend(self.write(round, "b", CONCURRENT_WRITES));
                self.lab.act(Action::LoseDisk(node));
                written
            }
        }
    }

    fn run_round(&mut self, round: usize) {
        let node = self.random.random_range(1..=3);
        let fault = *FAULTS.choose(&mut self.random).expect("the list is not empty");
        let copy = self.lab.copy_disk(node);
        let written = self.inject_fault(round, node, fault);
        // A replaced node is a new member, so copies of the former member's disk must not be used.
        match fault {
            MemberFault::Replaced | MemberFault::RolledBack => drop(self.disk_copies.remove(&node)),
            _ => drop(self.disk_copies.insert(node, copy)),
        }
        let context = format!("round {round}: node {node}, {fault:?}: all members have recovered");
        let state = self.lab.run_until(RECOVERY_DEADLINE_MS, &context, have_all_recovered);
        assert_eq!(state.violations, [""; 0], "{context}");
        for node in 1..=3 {
            let read = format!("get {round}/ --prefix --keys-only --consistency=s");
            let keys = self.lab.exec(&read, Some(node)).stdout;
            let lost: Vec<&String> =
                written.iter().filter(|key| !keys.lines().any(|line| line == *key)).collect();
            assert!(lost.is_empty(), "{context}; node {node} lacks {lost:?}");
        }
        let keys = self.lab.exec(&format!("del {round}/ --prefix"), None);
        assert_eq!(keys.code, 0, "{context}: {keys:?}");
        let revision = self.lab.state().nodes[0].revision;
        let compacted = self.lab.exec(&format!("compact {revision}"), None);
        assert_eq!(compacted.code, 0, "{context}: {compacted:?}");
        self.lab.clear_reports();
    }
}

fn is_stopped(lab: &Lab, node: NodeNumber) -> bool {
    let has_stopped = |view: &NodeView| matches!(view.condition, Condition::Stopped(_));
    lab.nodes.iter().any(|view| view.id == node && has_stopped(view))
}

/// Whether all three are voters, know a leader, and have applied the same entries.
fn have_all_recovered(lab: &Lab) -> bool {
    let has_recovered = |node: &&NodeView| {
        node.condition == Condition::Up
            && node.role != Role::Learner
            && node.applied == lab.nodes[0].applied
    };
    leader_of(lab).is_some() && lab.nodes.iter().filter(has_recovered).count() == 3
}

#[test]
fn every_member_recovers_and_no_acknowledged_write_is_lost() {
    let (seeds, rounds) = match std::env::var_os("CORACLE_LONG") {
        Some(_) => (20, 50),
        None => (2, 5),
    };
    for seed in 0..seeds {
        let mut test = RecoveryTest::new(seed);
        for round in 0..rounds {
            test.run_round(round);
        }
    }
}
