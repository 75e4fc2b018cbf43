//! Liveness under lasting faults: a healed majority must serve while all other faults and the load
//! continue. This follows TigerBeetle's "Simulation Testing For Liveness".
//!
//! The plan's time limit suffices only because the simulator's snapshots are small: a leader
//! resends a lost 1 MiB chunk only after 32 seconds. The check makes these allowances:
//!
//! - The healed members are a majority of every member list that one of them has, because members
//!   learn of a change at different times.
//! - A leader outside the healed majority that still commits with its own quorum is healed too.
//!   etcd does not replace such a leader either, and does not route requests around a faulty link.
//! - A lease's TTL is longer if the leader's clock runs fast, because only that clock measures it.
//! - A request is retried if the permissions changed while it ran, as in etcd's client.
//! - With low internal limits, clients start at most one command per round trip. A leader then
//!   replicates only three entries per round trip, so no member could catch up with more load.

use std::collections::BTreeMap;

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber, NodeView};

use super::{Run, TICK_INTERVAL};
use crate::probes::{Probe, Probes};
use crate::violation::{Property, Violation};

/// The healed voters.
struct Majority {
    random: SplitMix64,
    nodes: Vec<NodeNumber>,
    /// When the set of healed voters last changed.
    changed_at: Nanos,
}

impl Run<'_> {
    /// Heals a majority, and probes it until a round of probes passes. A round that begins after
    /// the plan's liveness timeout must pass.
    pub(super) fn check_liveness(&mut self) {
        if self.plan.settings.tuning.low_limits {
            self.load.throttle();
        }
        let entries = self.cluster.state().nodes.iter().map(|node| node.last_index).max();
        let limit = self.plan.liveness_timeout(entries.unwrap_or_default()) * MILLISECOND;
        let random = SplitMix64(self.plan.seed ^ 0x11fe);
        let mut majority = Majority { random, nodes: Vec::new(), changed_at: self.now() };
        while !self.has_failed() {
            self.update_majority(&mut majority);
            let (begun, before) = (self.now(), self.cluster.leader_behind_faulty_link());
            let Err(failure) = self.probe(&mut majority) else { return };
            if let Some((before, after)) = before.zip(self.cluster.leader_behind_faulty_link())
                && before.term == after.term
                && before.applied < after.applied
            {
                // Heal this leader too, because Raft does not replace a leader that still commits
                // with its own quorum.
                self.cluster.heal(after.id);
            } else if begun > majority.changed_at + limit {
                let violation = self.liveness_violation(&majority, &failure);
                self.cluster.violations.push(violation);
            }
        }
    }

    /// Heals more members if the member lists have changed, which restarts the time limit.
    fn update_majority(&mut self, majority: &mut Majority) {
        let has_healed = self.cluster.heal_majority(&mut majority.random);
        let nodes = self.cluster.healed_voters();
        if has_healed || nodes != majority.nodes {
            majority.nodes = nodes;
            majority.changed_at = self.now();
        }
    }

    /// Runs one round of probes, and waits for all its commands. Returns the first failure.
    fn probe(&mut self, majority: &mut Majority) -> Result<(), String> {
        let mut probes = Probes::new(self.plan, majority.nodes.clone(), &self.cluster.state());
        let mut running: BTreeMap<u64, Probe> = BTreeMap::new();
        let mut next_update = 0;
        while !self.has_failed() {
            self.step();
            let now = self.now();
            if now >= next_update {
                next_update = now + TICK_INTERVAL;
                self.update_majority(majority);
            }
            while let Some((id, command)) = self.finished.pop_first() {
                let Some(probe) = running.remove(&id) else { continue };
                probes.on_exit(&probe, &command, now);
                if let Some(request) = probe.request {
                    let client = format!("the probe of node {}", probe.node);
                    self.load.record(client, request, &command, now, false);
                }
            }
            while let Some(probe) = probes.next_probe(now) {
                let id = self.commands.start(&mut self.cluster.lab, probe.node, probe.line.clone());
                running.insert(id, probe);
            }
            if running.is_empty() && (probes.have_passed() || probes.failure.is_some()) {
                break;
            }
        }
        probes.failure.map_or(Ok(()), Err)
    }

    fn liveness_violation(&self, majority: &Majority, failure: &str) -> Violation {
        let line = |view: &NodeView| {
            let NodeView { id, condition, role, term, last_index, commit, applied, .. } = view;
            format!(
                "  node {id}: {condition:?}, {role:?} in term {term}, {} voters, last entry \
                 {last_index}, committed {commit}, applied {applied}",
                view.voters.len()
            )
        };
        let lines: Vec<String> = self.cluster.state().nodes.iter().map(line).collect();
        let detail = format!(
            "nodes {:?} were healed at {:.3} s and do not serve at {:.3} s: {failure}\n{}",
            majority.nodes,
            majority.changed_at as f64 / 1e9,
            self.now() as f64 / 1e9,
            lines.join("\n")
        );
        Violation::new(Property::Liveness, detail)
    }
}
