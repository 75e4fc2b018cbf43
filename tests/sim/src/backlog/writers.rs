//! While backends are slow, clients write long entries, and then short ones that are committed one
//! by one. No member's backlog may grow far beyond the limit.

use std::collections::BTreeSet;
use std::ops::Range;

use coracle_lab::node::LOW_COMMIT_APPLY_GAP;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use super::{Clients, World};
use crate::commands::{Command, Line};
use crate::fault::Kind;
use crate::plan::{Backlog, Plan};
use crate::violation::Property;

/// Enough to keep a slow backend busy until its fault ends.
const LONG_ENTRIES: usize = 10;
/// The time between two short writes.
const SPACING: Nanos = 3 * MILLISECOND;
/// A follower's higher limit, and the writes that are under way when a limit is reached.
const SLACK: u64 = 150;
/// The clients do not wait, because their entries stay in the log anyway.
const IMPATIENT: &str = "--command-timeout=30ms";

pub(super) struct Writers {
    /// When backends are slow, the last period first.
    periods: Vec<Range<Nanos>>,
    has_short_writes: bool,
    has_long_entries: bool,
    short_writes: u64,
    next: Nanos,
    calls: BTreeSet<u64>,
}

impl Writers {
    pub(super) fn new(plan: &Plan) -> Writers {
        let slow = plan.faults.iter().rev().filter(|fault| fault.kind == Kind::SlowBackend);
        // The faults of one period begin in consecutive steps of the run.
        let mut periods =
            Vec::from_iter(slow.map(|it| (it.begin + 50) * MILLISECOND..it.end * MILLISECOND));
        periods.dedup();
        Writers {
            periods,
            has_short_writes: plan.backlog == Some(Backlog::QueuedWrites),
            has_long_entries: false,
            short_writes: 0,
            next: 0,
            calls: BTreeSet::new(),
        }
    }

    fn check_backlogs(world: &mut World<'_>) {
        for node in world.cluster.state().nodes {
            let backlog = node.commit.saturating_sub(node.applied);
            if backlog > LOW_COMMIT_APPLY_GAP + SLACK {
                let detail = format!("node {} has {backlog} entries left to apply", node.id);
                world.report(Property::BoundedBacklog, detail);
            }
        }
    }
}

impl Clients for Writers {
    fn tend(&mut self, world: &mut World<'_>) {
        let now = world.now();
        if self.periods.pop_if(|period| now >= period.end).is_some() {
            self.has_long_entries = false;
        }
        if !self.periods.last().is_some_and(|period| period.contains(&now)) || now < self.next {
            return;
        }
        if !std::mem::replace(&mut self.has_long_entries, true) {
            self.calls.extend((0..LONG_ENTRIES).map(|_| world.begin(1, long_entry())));
        }
        if self.has_short_writes {
            self.short_writes += 1;
            self.next = now + SPACING;
            let node = 1 + (self.short_writes % 3) as NodeNumber;
            self.calls.insert(world.begin(node, Line::new(format!("del none {IMPATIENT}"))));
            if self.short_writes.is_multiple_of(20) {
                Writers::check_backlogs(world);
            }
        }
    }

    fn listen(&mut self, id: u64, command: &Command, _: &mut World<'_>) -> bool {
        if command.exit.is_some() { self.calls.remove(&id) } else { self.calls.contains(&id) }
    }

    fn next(&self) -> Option<Nanos> {
        (self.has_long_entries && self.has_short_writes).then_some(self.next)
    }
}

/// A transaction with the work of four keys, none of which exists.
fn long_entry() -> Line {
    let deletions = (0..4).map(|number| format!("del none{number}"));
    let input = [String::new()].into_iter().chain(deletions).chain([String::new(), String::new()]);
    Line { text: format!("txn {IMPATIENT}"), input: Some(input.collect()) }
}
