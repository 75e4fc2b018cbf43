//! A watcher at the first member reads slowly, while that member is compacted and defragmented.
//! Without a quota, it must never be cancelled. With one, it must never cause NOSPACE.

use std::collections::BTreeSet;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::WatchResponse;
use coracle_lab::protocol::{Action, MILLISECOND, Nanos, NodeNumber};
use prost::Message;

use super::{Clients, World};
use crate::commands::{Command, Line};
use crate::plan::Plan;
use crate::plan::backlog::FIRST;
use crate::violation::Property;

const NODE: NodeNumber = 1;
const ROUND: Nanos = 100 * MILLISECOND;
/// The member is defragmented in one of this many rounds.
const DEFRAG_ROUNDS: u64 = 20;

pub(super) struct Readers {
    has_quota: bool,
    watch: Option<u64>,
    /// Whether new watch streams are slow. That lasts one round, so that it rarely affects others.
    is_opening: bool,
    defrags: BTreeSet<u64>,
    rounds: u64,
    next: Nanos,
}

impl Readers {
    pub(super) fn new(plan: &Plan) -> Readers {
        Readers {
            has_quota: plan.settings.tuning.quota_bytes > 0,
            watch: None,
            is_opening: false,
            defrags: BTreeSet::new(),
            rounds: 0,
            next: FIRST * MILLISECOND,
        }
    }
}

impl Clients for Readers {
    fn tend(&mut self, world: &mut World<'_>) {
        if world.now() < self.next {
            return;
        }
        self.next = world.now() + ROUND;
        self.rounds += 1;
        if std::mem::take(&mut self.is_opening) {
            world.cluster.lab.act(Action::SlowWatchers(NODE, 0));
        }
        if !world.is_loaded {
            return self.watch.into_iter().for_each(|id| world.cluster.lab.interrupt(id));
        }
        if self.watch.is_none() {
            // After 20 s without a read, a watcher no longer holds history.
            let pause = if self.has_quota { 19_000 } else { 700 };
            world.cluster.lab.act(Action::SlowWatchers(NODE, pause));
            self.watch = Some(world.begin(NODE, Line::new("watch k l --prev-kv -w protobuf")));
            self.is_opening = true;
        }
        if !self.has_quota && self.rounds.is_multiple_of(DEFRAG_ROUNDS) {
            self.defrags.insert(world.begin(NODE, Line::new("defrag")));
        }
        if world.cluster.state().nodes.iter().any(|node| node.refusal.is_some()) {
            let detail = "NOSPACE is raised, although clients keep compacting".to_owned();
            world.report(Property::WatchersWithinQuota, detail);
        }
    }

    fn listen(&mut self, id: u64, command: &Command, world: &mut World<'_>) -> bool {
        if self.watch != Some(id) {
            return self.defrags.contains(&id);
        }
        let decode = |piece: &Vec<u8>| WatchResponse::decode(Bytes::copy_from_slice(piece)).ok();
        let cancelled = command.pieces.iter().filter_map(decode).find(|reply| reply.canceled);
        if let Some(reply) = cancelled.filter(|_| !self.has_quota) {
            let detail = format!("a reading watcher was cancelled at {}", reply.compact_revision);
            world.report(Property::ReadingWatchers, detail);
        }
        self.watch = self.watch.filter(|_| command.exit.is_none());
        true
    }
}
