//! A client at each member renews its lease five times a second. The lease must never expire, and
//! while the leader stays, each renewal must succeed within a second.

use std::collections::BTreeMap;

use coracle_lab::protocol::{Condition, MILLISECOND, Nanos, NodeNumber};

use super::{Clients, World};
use crate::commands::{Command, Line};
use crate::load::granted_lease;
use crate::plan::backlog::FIRST;
use crate::plan::{Backlog, Plan};
use crate::violation::Property;

const TTL: u64 = 3;
const INTERVAL: Nanos = 200 * MILLISECOND;

pub(super) struct Holders {
    keeps_leader: bool,
    /// By the member at which each was granted.
    leases: BTreeMap<NodeNumber, i64>,
    calls: BTreeMap<u64, Call>,
    has_asked: bool,
    next: Nanos,
}

#[derive(Clone, Copy)]
enum Call {
    Grant,
    Renew(i64),
}

impl Holders {
    pub(super) fn new(plan: &Plan) -> Holders {
        Holders {
            keeps_leader: plan.backlog != Some(Backlog::SlowSuccessor),
            leases: BTreeMap::new(),
            calls: BTreeMap::new(),
            has_asked: false,
            next: (FIRST - 2_000) * MILLISECOND,
        }
    }
}

impl Clients for Holders {
    fn tend(&mut self, world: &mut World<'_>) {
        if !world.is_loaded || world.now() < self.next {
            return;
        }
        self.next = world.now() + INTERVAL;
        let nodes = world.cluster.state().nodes.into_iter();
        let up = Vec::from_iter(nodes.filter(|it| it.condition == Condition::Up).map(|it| it.id));
        if !std::mem::replace(&mut self.has_asked, true) {
            for node in &up {
                let id = world.begin(*node, Line::new(format!("lease grant {TTL}")));
                self.calls.insert(id, Call::Grant);
            }
        }
        for (home, &lease) in &self.leases {
            if world.has_ended(lease) {
                let detail = format!("lease {lease:x} has expired, although it is being renewed");
                return world.report(Property::RenewedLeases, detail);
            }
            let Some(node) = up.iter().find(|node| *node == home).or(up.first()) else { continue };
            let line = format!("lease keep-alive --once {lease:x} --command-timeout=1s");
            self.calls.insert(world.begin(*node, Line::new(line)), Call::Renew(lease));
        }
    }

    fn listen(&mut self, id: u64, command: &Command, world: &mut World<'_>) -> bool {
        let Some(&call) = self.calls.get(&id) else { return false };
        if command.exit.is_none() {
            return true;
        }
        self.calls.remove(&id);
        match call {
            Call::Grant => {
                let granted = command.text().as_deref().and_then(granted_lease);
                self.leases.extend(granted.map(|(lease, _)| (command.node, lease)));
            }
            Call::Renew(lease) => {
                let took = (world.now() - command.started) / MILLISECOND;
                if self.keeps_leader && (command.exit != Some(0) || took > 1_000) {
                    let Command { node, complaint, .. } = command;
                    let detail = format!(
                        "renewing lease {lease:x} at node {node} took {took} ms: {complaint}"
                    );
                    world.report(Property::PromptRenewals, detail);
                }
            }
        }
        true
    }
}
