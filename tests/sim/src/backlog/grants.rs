//! Clients at all members grant short leases as fast as they can, and abandon them. Expiry must not
//! fall further and further behind.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use super::{ClientGroup, Context};
use crate::commands::{Command, CommandLine};
use crate::load::parse_lease_grant;
use crate::plan::Plan;
use crate::plan::backlog::FIRST_FAULT_MS;
use crate::violation::Property;

/// The number of concurrent clients: twice the maximum size of a revocation batch.
const CLIENTS: usize = 24;
const TTL: u64 = 2;
/// How long after its deadline a lease may still exist. Grant throttling starts only once the first
/// leases are overdue, and the leader needs this long to revoke the leases granted before that.
const MAX_OVERDUE: Nanos = 8_000 * MILLISECOND;

pub(super) struct GrantStorm {
    active_period: Range<Nanos>,
    pending_calls: BTreeSet<u64>,
    started_count: u64,
    /// The leases that have not expired yet, oldest first.
    live_leases: VecDeque<GrantedLease>,
}

struct GrantedLease {
    lease: i64,
    deadline: Nanos,
}

impl GrantStorm {
    pub(super) fn new(plan: &Plan) -> GrantStorm {
        let active_period = FIRST_FAULT_MS * MILLISECOND..plan.duration_ms * 2 / 3 * MILLISECOND;
        GrantStorm {
            active_period,
            pending_calls: BTreeSet::new(),
            started_count: 0,
            live_leases: VecDeque::new(),
        }
    }
}

impl ClientGroup for GrantStorm {
    fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        while self.active_period.contains(&now) && self.pending_calls.len() < CLIENTS {
            self.started_count += 1;
            let node = 1 + (self.started_count % 3) as NodeNumber;
            self.pending_calls.insert(
                context.start_command(node, CommandLine::new(format!("lease grant {TTL}"))),
            );
        }
        while self.live_leases.pop_front_if(|first| context.is_revoked(first.lease)).is_some() {}
        if let Some(GrantedLease { lease, deadline }) = self.live_leases.front()
            && now > deadline + MAX_OVERDUE
        {
            let late = (now - deadline) / MILLISECOND;
            let detail = format!("the abandoned lease {lease:x} is {late} ms overdue");
            context.report(Property::TimelyExpiry, detail);
        }
    }

    fn on_output(&mut self, id: u64, command: &Command, context: &mut Context<'_>) -> bool {
        if command.exit_code.is_none() {
            return self.pending_calls.contains(&id);
        }
        let is_own = self.pending_calls.remove(&id);
        let granted =
            command.stdout_text().filter(|_| is_own).as_deref().and_then(parse_lease_grant);
        if let Some((lease, ttl)) = granted {
            let deadline = context.now() + ttl * 1_000 * MILLISECOND;
            self.live_leases.push_back(GrantedLease { lease, deadline });
        }
        is_own
    }
}
