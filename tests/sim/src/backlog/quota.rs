//! A follower returns after clients have written and compacted several times the quota. Its
//! database must stay within the quota while it catches up, and no member may raise NOSPACE.

use coracle_lab::protocol::{MILLISECOND, Nanos, NodeView, PutRejection};

use super::{ClientGroup, Context};
use crate::commands::Command;
use crate::violation::Property;

/// Polling is enough, because only a defragmentation shrinks a database.
const TICK_INTERVAL: Nanos = 20 * MILLISECOND;

/// Starts no commands: the run's regular clients write and compact.
#[derive(Default)]
pub(super) struct QuotaMonitor {
    next_tick_at: Nanos,
}

impl ClientGroup for QuotaMonitor {
    fn tick(&mut self, context: &mut Context<'_>) {
        if context.now() < self.next_tick_at {
            return;
        }
        self.next_tick_at = context.now() + TICK_INTERVAL;
        // A member reports this both for the alarm and for its own size. The size matters too,
        // because a member raises no alarm while it catches up.
        let is_full = |node: &&NodeView| node.refusal == Some(PutRejection::NoSpace);
        let nodes = context.cluster.state().nodes;
        if let Some(NodeView { id, applied, .. }) = nodes.iter().find(is_full) {
            let commit = nodes.iter().map(|node| node.commit).max().unwrap_or(0);
            let detail = format!(
                "node {id} has reached its quota or has NOSPACE raised at entry {applied} of \
                 {commit}, although clients keep compacting"
            );
            context.report(Property::CatchUpWithinQuota, detail);
        }
    }

    fn on_output(&mut self, _: u64, _: &Command, _: &mut Context<'_>) -> bool {
        false
    }
}
