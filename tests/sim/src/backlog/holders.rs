//! A client at each member renews its lease five times per second. The lease must never expire, and
//! while the leader is stable, each renewal must succeed within a second.

use std::collections::BTreeMap;

use coracle_lab::protocol::{Condition, MILLISECOND, Nanos, NodeNumber};

use super::{ClientGroup, Context};
use crate::commands::{Command, CommandLine};
use crate::load::parse_lease_grant;
use crate::plan::backlog::FIRST_FAULT_MS;
use crate::plan::{Backlog, Plan};
use crate::violation::Property;

const TTL: u64 = 3;
const KEEP_ALIVE_INTERVAL: Nanos = 200 * MILLISECOND;

pub(super) struct LeaseHolders {
    has_stable_leader: bool,
    /// The lease IDs, by the member that granted each.
    leases: BTreeMap<NodeNumber, i64>,
    calls: BTreeMap<u64, Call>,
    has_requested_leases: bool,
    next_renewal_at: Nanos,
}

#[derive(Clone, Copy)]
enum Call {
    Grant,
    Renew(i64),
}

impl LeaseHolders {
    pub(super) fn new(plan: &Plan) -> LeaseHolders {
        LeaseHolders {
            has_stable_leader: plan.backlog != Some(Backlog::SlowSuccessor),
            leases: BTreeMap::new(),
            calls: BTreeMap::new(),
            has_requested_leases: false,
            next_renewal_at: (FIRST_FAULT_MS - 2_000) * MILLISECOND,
        }
    }
}

impl ClientGroup for LeaseHolders {
    fn tick(&mut self, context: &mut Context<'_>) {
        if !context.is_load_active || context.now() < self.next_renewal_at {
            return;
        }
        self.next_renewal_at = context.now() + KEEP_ALIVE_INTERVAL;
        let nodes = context.cluster.state().nodes.into_iter();
        let up = Vec::from_iter(nodes.filter(|it| it.condition == Condition::Up).map(|it| it.id));
        if !std::mem::replace(&mut self.has_requested_leases, true) {
            for node in &up {
                let id =
                    context.start_command(*node, CommandLine::new(format!("lease grant {TTL}")));
                self.calls.insert(id, Call::Grant);
            }
        }
        for (home, &lease) in &self.leases {
            if context.is_revoked(lease) {
                let detail = format!("lease {lease:x} has expired, although it is being renewed");
                return context.report(Property::RenewedLeases, detail);
            }
            let Some(node) = up.iter().find(|node| *node == home).or(up.first()) else { continue };
            let line = format!("lease keep-alive --once {lease:x} --command-timeout=1s");
            self.calls
                .insert(context.start_command(*node, CommandLine::new(line)), Call::Renew(lease));
        }
    }

    fn on_output(&mut self, id: u64, command: &Command, context: &mut Context<'_>) -> bool {
        let Some(&call) = self.calls.get(&id) else { return false };
        if command.exit_code.is_none() {
            return true;
        }
        self.calls.remove(&id);
        match call {
            Call::Grant => {
                let granted = command.stdout_text().as_deref().and_then(parse_lease_grant);
                self.leases.extend(granted.map(|(lease, _)| (command.node, lease)));
            }
            Call::Renew(lease) => {
                let took = (context.now() - command.started_at) / MILLISECOND;
                if self.has_stable_leader && (command.exit_code != Some(0) || took > 1_000) {
                    let Command { node, stderr, .. } = command;
                    let detail =
                        format!("renewing lease {lease:x} at node {node} took {took} ms: {stderr}");
                    context.report(Property::PromptRenewals, detail);
                }
            }
        }
        true
    }
}
