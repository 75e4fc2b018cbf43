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

/// Twice the largest batch of revocations.
const CLIENTS: usize = 24;
const TTL: u64 = 2;
/// The throttle starts only when the first leases are overdue, and the leader needs this long to
/// revoke those that it has granted until then.
const MAX_OVERDUE: Nanos = 8_000 * MILLISECOND;

pub(super) struct GrantStorm {
    period: Range<Nanos>,
    calls: BTreeSet<u64>,
    started: u64,
    /// The leases that have not expired yet, oldest first.
    granted: VecDeque<Granted>,
}

struct Granted {
    lease: i64,
    deadline: Nanos,
}

impl GrantStorm {
    pub(super) fn new(plan: &Plan) -> GrantStorm {
        let period = FIRST_FAULT_MS * MILLISECOND..plan.duration_ms * 2 / 3 * MILLISECOND;
        GrantStorm { period, calls: BTreeSet::new(), started: 0, granted: VecDeque::new() }
    }
}

impl ClientGroup for GrantStorm {
    fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        while self.period.contains(&now) && self.calls.len() < CLIENTS {
            self.started += 1;
            let node = 1 + (self.started % 3) as NodeNumber;
            self.calls.insert(context.begin(node, CommandLine::new(format!("lease grant {TTL}"))));
        }
        while self.granted.pop_front_if(|first| context.is_revoked(first.lease)).is_some() {}
        if let Some(Granted { lease, deadline }) = self.granted.front()
            && now > deadline + MAX_OVERDUE
        {
            let late = (now - deadline) / MILLISECOND;
            let detail = format!("the abandoned lease {lease:x} is {late} ms overdue");
            context.report(Property::TimelyExpiry, detail);
        }
    }

    fn on_output(&mut self, id: u64, command: &Command, context: &mut Context<'_>) -> bool {
        if command.exit_code.is_none() {
            return self.calls.contains(&id);
        }
        let is_own = self.calls.remove(&id);
        let granted = command.text().filter(|_| is_own).as_deref().and_then(parse_lease_grant);
        if let Some((lease, ttl)) = granted {
            let deadline = context.now() + ttl * 1_000 * MILLISECOND;
            self.granted.push_back(Granted { lease, deadline });
        }
        is_own
    }
}
