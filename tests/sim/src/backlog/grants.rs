//! Clients at all members grant short leases as fast as they can, and abandon them. Expiry must not
//! fall further and further behind.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use super::{Clients, World};
use crate::commands::{Command, Line};
use crate::load::granted_lease;
use crate::plan::Plan;
use crate::plan::backlog::FIRST;
use crate::violation::Property;

/// Twice the largest batch of revocations.
const CLIENTS: usize = 24;
const TTL: u64 = 2;
/// The throttle starts only when the first leases are overdue, and the leader needs this long to
/// revoke those that it has granted until then.
const LATEST: Nanos = 8_000 * MILLISECOND;

pub(super) struct Storm {
    period: Range<Nanos>,
    calls: BTreeSet<u64>,
    started: u64,
    /// The leases that have not ended, the oldest first.
    granted: VecDeque<Granted>,
}

struct Granted {
    lease: i64,
    deadline: Nanos,
}

impl Storm {
    pub(super) fn new(plan: &Plan) -> Storm {
        let period = FIRST * MILLISECOND..plan.millis * 2 / 3 * MILLISECOND;
        Storm { period, calls: BTreeSet::new(), started: 0, granted: VecDeque::new() }
    }
}

impl Clients for Storm {
    fn tend(&mut self, world: &mut World<'_>) {
        let now = world.now();
        while self.period.contains(&now) && self.calls.len() < CLIENTS {
            self.started += 1;
            let node = 1 + (self.started % 3) as NodeNumber;
            self.calls.insert(world.begin(node, Line::new(format!("lease grant {TTL}"))));
        }
        while self.granted.pop_front_if(|first| world.has_ended(first.lease)).is_some() {}
        if let Some(Granted { lease, deadline }) = self.granted.front()
            && now > deadline + LATEST
        {
            let late = (now - deadline) / MILLISECOND;
            let detail = format!("the abandoned lease {lease:x} is {late} ms overdue");
            world.report(Property::TimelyExpiry, detail);
        }
    }

    fn listen(&mut self, id: u64, command: &Command, world: &mut World<'_>) -> bool {
        if command.exit.is_none() {
            return self.calls.contains(&id);
        }
        let is_own = self.calls.remove(&id);
        let granted = command.text().filter(|_| is_own).as_deref().and_then(granted_lease);
        if let Some((lease, ttl)) = granted {
            let deadline = world.now() + ttl * 1_000 * MILLISECOND;
            self.granted.push_back(Granted { lease, deadline });
        }
        is_own
    }
}
