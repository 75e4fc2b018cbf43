//! In each round, one of three members is stopped, restarted, paused, replaced, or restored from an
//! old copy while clients write. It misses so many entries that it needs a Raft snapshot.
//!
//! After every round, all three members must run and have every acknowledged write. The laboratory
//! checks at all times that each term has one leader and that all nodes apply the same entries.

use std::collections::BTreeMap;

use coracle_core::trace::Role;
use coracle_lab::conductor::DiskImage;
use coracle_lab::protocol::{Action, Condition, Lab, NodeNumber, NodeView, Settings};
use coracle_tests::laboratory::{Laboratory, leader_of, settings};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

/// A Raft snapshot is made after this many entries; the log then keeps a fifth as many before it.
const SNAPSHOT_COUNT: u32 = 100;
/// The number of writes while the member is away, which is more than the log keeps.
const WRITES: usize = 150;
/// The number of concurrent writes.
const CLIENTS: usize = 25;
/// The virtual time in milliseconds in which all three members must be back.
const PATIENCE: u64 = 60_000;

/// What happens to the member in a round.
#[derive(Clone, Copy, Debug)]
enum Fate {
    /// It is killed, and started after the others have continued to write.
    Stopped,
    /// It is killed and started immediately, several times.
    Restarted,
    /// It is paused and continues.
    Paused,
    /// It loses its disk, and is removed and added again.
    Replaced,
    /// Its disk is replaced by a copy from an earlier round. If the member stops because of that,
    /// it is replaced.
    PutBack,
}

const FATES: [Fate; 5] =
    [Fate::Stopped, Fate::Restarted, Fate::Paused, Fate::Replaced, Fate::PutBack];

struct Rounds {
    lab: Laboratory,
    random: StdRng,
    /// Copies of the disks from earlier rounds, by node.
    copies: BTreeMap<NodeNumber, DiskImage>,
}

impl Rounds {
    fn new(seed: u64) -> Rounds {
        let settings = Settings { snapshot_count: SNAPSHOT_COUNT, ..settings(3, seed) };
        let mut lab = Laboratory::new(settings);
        lab.leader();
        Rounds { lab, random: StdRng::seed_from_u64(seed), copies: BTreeMap::new() }
    }

    /// Puts `count` keys of this round concurrently; returns those that were acknowledged.
    fn write(&mut self, round: usize, part: &str, count: usize) -> Vec<String> {
        let mut acknowledged = Vec::new();
        let keys: Vec<String> = (0..count).map(|n| format!("{round}/{part}{n}")).collect();
        for keys in keys.chunks(CLIENTS) {
            let put = |key: &String| format!("put {key} {key} --command-timeout=30s");
            let started: Vec<u64> =
                keys.iter().map(|key| self.lab.start(&put(key), None, false)).collect();
            while started.iter().any(|command| self.lab.finished(*command).is_none()) {
                self.lab.run(20);
            }
            let done = keys.iter().zip(started);
            let done = done.filter(|(_, command)| self.lab.output(*command).stdout == "OK\n");
            acknowledged.extend(done.map(|(key, _)| key.clone()));
            self.lab.forget_reports();
        }
        acknowledged
    }

    fn suffer(&mut self, round: usize, node: NodeNumber, fate: Fate) -> Vec<String> {
        match fate {
            Fate::Stopped => {
                self.lab.act(Action::Crash(node));
                let written = self.write(round, "a", WRITES);
                self.lab.act(Action::Restart(node));
                written
            }
            Fate::Paused => {
                self.lab.act(Action::Pause(node));
                let written = self.write(round, "a", WRITES);
                self.lab.act(Action::Resume(node));
                written
            }
            Fate::Restarted => {
                let mut written = Vec::new();
                for part in ["a", "b", "c"] {
                    self.lab.act(Action::Crash(node));
                    written.extend(self.write(round, part, WRITES / 3));
                    self.lab.act(Action::Restart(node));
                    let pause = self.random.random_range(0..1_500);
                    self.lab.run(pause);
                }
                written
            }
            Fate::Replaced => {
                self.lab.act(Action::Crash(node));
                let written = self.write(round, "a", WRITES);
                // This action removes the node, adds it again, and starts it on an empty disk.
                self.lab.act(Action::LoseDisk(node));
                written
            }
            Fate::PutBack => {
                let Some(copy) = self.copies.get(&node).cloned() else {
                    return self.suffer(round, node, Fate::Stopped);
                };
                self.lab.act(Action::Crash(node));
                let mut written = self.write(round, "a", WRITES);
                self.lab.put_back(node, &copy);
                self.lab.act(Action::Restart(node));
                // If the current leader knows what this member had acknowledged, the member stops.
                // A leader that was elected in the meantime sends it everything that it lacks.
                let what = format!("round {round}: node {node} stops or catches up");
                let lab = self
                    .lab
                    .run_until(PATIENCE, &what, |lab| is_stopped(lab, node) || are_all_back(lab));
                if !is_stopped(&lab, node) {
                    return written;
                }
                written.extend(self.write(round, "b", CLIENTS));
                self.lab.act(Action::LoseDisk(node));
                written
            }
        }
    }

    fn round(&mut self, round: usize) {
        let node = self.random.random_range(1..=3);
        let fate = *FATES.choose(&mut self.random).expect("there are fates");
        let copy = self.lab.copy_disk(node);
        let written = self.suffer(round, node, fate);
        // A replaced node is a new member, so copies of the former member's disk must not be used.
        match fate {
            Fate::Replaced | Fate::PutBack => drop(self.copies.remove(&node)),
            _ => drop(self.copies.insert(node, copy)),
        }
        let what = format!("round {round}: node {node}, {fate:?}: all members are back");
        let state = self.lab.run_until(PATIENCE, &what, are_all_back);
        assert_eq!(state.violations, [""; 0], "{what}");
        for node in 1..=3 {
            let read = format!("get {round}/ --prefix --keys-only --consistency=s");
            let keys = self.lab.exec(&read, Some(node)).stdout;
            let lost: Vec<&String> =
                written.iter().filter(|key| !keys.lines().any(|line| line == *key)).collect();
            assert!(lost.is_empty(), "{what}; node {node} lacks {lost:?}");
        }
        let keys = self.lab.exec(&format!("del {round}/ --prefix"), None);
        assert_eq!(keys.code, 0, "{what}: {keys:?}");
        let revision = self.lab.state().nodes[0].revision;
        let compacted = self.lab.exec(&format!("compact {revision}"), None);
        assert_eq!(compacted.code, 0, "{what}: {compacted:?}");
        self.lab.forget_reports();
    }
}

fn is_stopped(lab: &Lab, node: NodeNumber) -> bool {
    let is_so = |view: &NodeView| matches!(view.condition, Condition::Stopped(_));
    lab.nodes.iter().any(|view| view.id == node && is_so(view))
}

/// Whether all three are voters, know a leader, and have applied the same entries.
fn are_all_back(lab: &Lab) -> bool {
    let is_back = |node: &&NodeView| {
        node.condition == Condition::Up
            && node.role != Role::Learner
            && node.applied == lab.nodes[0].applied
    };
    leader_of(lab).is_some() && lab.nodes.iter().filter(is_back).count() == 3
}

#[test]
fn every_member_recovers_and_no_acknowledged_write_is_lost() {
    let (seeds, rounds) = match std::env::var_os("CORACLE_LONG") {
        Some(_) => (20, 50),
        None => (2, 5),
    };
    for seed in 0..seeds {
        let mut course = Rounds::new(seed);
        for round in 0..rounds {
            course.round(round);
        }
    }
}
