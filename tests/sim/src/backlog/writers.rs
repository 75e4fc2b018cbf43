//! While backends are slow, clients write expensive entries, and then cheap ones that are committed
//! one at a time. No member's apply backlog may grow far beyond the limit.

use std::collections::BTreeSet;
use std::ops::Range;

use coracle_lab::node::LOW_COMMIT_APPLY_GAP;
use coracle_lab::protocol::{MILLISECOND, Nanos, NodeNumber};

use super::{ClientGroup, Context};
use crate::commands::{Command, CommandLine};
use crate::fault::FaultKind;
use crate::plan::{Backlog, Plan};
use crate::violation::Property;

/// The number of expensive entries, enough to keep a slow backend busy until its fault ends.
const EXPENSIVE_ENTRIES: usize = 10;
/// The time between two cheap writes.
const WRITE_INTERVAL: Nanos = 3 * MILLISECOND;
/// By how many entries the apply backlog may exceed its limit. This allows for a follower's higher
/// limit, and for the writes in flight when a limit is reached.
const BACKLOG_SLACK_ENTRIES: u64 = 150;
/// A short client timeout. The clients need not wait for responses, because their entries stay in
/// the log anyway.
const SHORT_TIMEOUT: &str = "--command-timeout=30ms";

#[derive(Default)]
pub(super) struct Writers {
    /// The periods in which backends are slow, latest first.
    slow_periods: Vec<Range<Nanos>>,
    has_cheap_writes: bool,
    has_expensive_entries: bool,
    cheap_writes: u64,
    next_write_at: Nanos,
    calls: BTreeSet<u64>,
}

impl Writers {
    pub(super) fn new(plan: &Plan) -> Writers {
        let slow = plan.faults.iter().rev().filter(|fault| fault.kind == FaultKind::SlowBackend);
        // Start each period 50 ms late, because its faults are injected in consecutive simulator
        // steps.
        let mut slow_periods =
            Vec::from_iter(slow.map(|it| (it.begin + 50) * MILLISECOND..it.end * MILLISECOND));
        slow_periods.dedup();
        Writers {
            slow_periods,
            has_cheap_writes: plan.backlog == Some(Backlog::QueuedWrites),
            ..Writers::default()
        }
    }

    fn check_backlogs(context: &mut Context<'_>) {
        for node in context.cluster.state().nodes {
            let backlog = node.commit.saturating_sub(node.applied);
            if backlog > LOW_COMMIT_APPLY_GAP + BACKLOG_SLACK_ENTRIES {
                let detail = format!("node {} has {backlog} entries left to apply", node.id);
                context.report(Property::BoundedBacklog, detail);
            }
        }
    }
}

impl ClientGroup for Writers {
    fn tick(&mut self, context: &mut Context<'_>) {
        let now = context.now();
        if self.slow_periods.pop_if(|period| now >= period.end).is_some() {
            self.has_expensive_entries = false;
        }
        if !self.slow_periods.last().is_some_and(|period| period.contains(&now))
            || now < self.next_write_at
        {
            return;
        }
        if !std::mem::replace(&mut self.has_expensive_entries, true) {
            self.calls.extend(
                (0..EXPENSIVE_ENTRIES).map(|_| context.start_command(1, expensive_entry())),
            );
        }
        if self.has_cheap_writes {
            self.cheap_writes += 1;
            self.next_write_at = now + WRITE_INTERVAL;
            let node = 1 + (self.cheap_writes % 3) as NodeNumber;
            self.calls.insert(
                context.start_command(node, CommandLine::new(format!("del none {SHORT_TIMEOUT}"))),
            );
            if self.cheap_writes.is_multiple_of(20) {
                Writers::check_backlogs(context);
            }
        }
    }

    fn on_output(&mut self, id: u64, command: &Command, _: &mut Context<'_>) -> bool {
        if command.exit_code.is_some() { self.calls.remove(&id) } else { self.calls.contains(&id) }
    }

    fn next_tick(&self) -> Option<Nanos> {
        (self.has_expensive_entries && self.has_cheap_writes).then_some(self.next_write_at)
    }
}

/// A transaction that deletes four keys, none of which exists.
fn expensive_entry() -> CommandLine {
    let deletions = (0..4).map(|number| format!("del none{number}"));
    let input = [String::new()].into_iter().chain(deletions).chain([String::new(), String::new()]);
    CommandLine { text: format!("txn {SHORT_TIMEOUT}"), input: Some(input.collect()) }
}
