//! A watcher at the first member reads slowly, while that member is compacted and defragmented.
//! Without a quota, it must never be cancelled. With one, it must never cause NOSPACE.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::WatchResponse;
use coracle_lab::protocol::{Action, MILLISECOND, Nanos, NodeNumber};
use prost::Message;

use super::{ClientGroup, Context};
use crate::commands::{Command, CommandLine};
use crate::plan::Plan;
use crate::plan::backlog::FIRST_FAULT_MS;
use crate::violation::Property;

const NODE: NodeNumber = 1;
const TICK_INTERVAL: Nanos = 100 * MILLISECOND;
/// The member is defragmented once in this many ticks.
const DEFRAG_TICKS: u64 = 20;

#[derive(Default)]
pub(super) struct SlowReaders {
    has_quota: bool,
    watch: Option<u64>,
    /// Whether the slow watch is being opened. While it is, every new watch stream on the member is
    /// slow, so this lasts only one tick to avoid affecting other watchers.
    is_opening_watch: bool,
    defrags: BTreeSet<u64>,
    ticks: u64,
    next_tick_at: Nanos,
}

impl SlowReaders {
    pub(super) fn new(plan: &Plan) -> SlowReaders {
        SlowReaders {
            has_quota: plan.settings.tuning.quota_bytes > 0,
            next_tick_at: FIRST_FAULT_MS * MILLISECOND,
            ..SlowReaders::default()
        }
    }
}

impl ClientGroup for SlowReaders {
    fn tick(&mut self, context: &mut Context<'_>) {
        if context.now() < self.next_tick_at {
            return;
        }
        self.next_tick_at = context.now() + TICK_INTERVAL;
        self.ticks += 1;
        if std::mem::take(&mut self.is_opening_watch) {
            context.cluster.lab.act(Action::SlowWatchers(NODE, 0));
        }
        if !context.is_load_active {
            return self.watch.into_iter().for_each(|id| context.cluster.lab.interrupt(id));
        }
        if self.watch.is_none() {
            // A watcher that has not read for 20 s stops pinning compacted history, so the pause
            // stays below that.
            let pause = if self.has_quota { 19_000 } else { 700 };
            context.cluster.lab.act(Action::SlowWatchers(NODE, pause));
            self.watch = Some(
                context.start_command(NODE, CommandLine::new("watch k l --prev-kv -w protobuf")),
            );
            self.is_opening_watch = true;
        }
        if !self.has_quota && self.ticks.is_multiple_of(DEFRAG_TICKS) {
            self.defrags.insert(context.start_command(NODE, CommandLine::new("defrag")));
        }
        if context.cluster.state().nodes.iter().any(|node| node.refusal.is_some()) {
            let detail = "NOSPACE is raised, although clients keep compacting".to_owned();
            context.report(Property::WatchersWithinQuota, detail);
        }
    }

    fn on_output(&mut self, id: u64, command: &Command, context: &mut Context<'_>) -> bool {
        if self.watch != Some(id) {
            return self.defrags.contains(&id);
        }
        let decode = |chunk: &Vec<u8>| WatchResponse::decode(Bytes::copy_from_slice(chunk)).ok();
        let cancelled =
            command.stdout_chunks.iter().filter_map(decode).find(|reply| reply.canceled);
        if let Some(reply) = cancelled.filter(|_| !self.has_quota) {
            let detail = format!("a reading watcher was cancelled at {}", reply.compact_revision);
            context.report(Property::ReadingWatchers, detail);
        }
        self.watch = self.watch.filter(|_| command.exit_code.is_none());
        true
    }
}
