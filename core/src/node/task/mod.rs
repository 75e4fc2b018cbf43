//! The tasks that a node runs beside its requests. Each ends when the node stops.

pub(super) mod auto_compaction;
pub(super) mod commit_stall;
mod compaction;
mod corruption;
mod flush;
mod initial_members;
pub(super) mod leader_link;
mod leases;
mod membership;
mod probe;
mod protocol;
mod publish;
mod role;
mod tokens;
pub(super) mod version;

use std::future::Future;
use std::sync::Arc;

use futures_util::future::{BoxFuture, select};

use super::Node;
use super::comparison::{Marks, Survey};
use super::healing::{Healer, MemberFileKeeper, Scrubber};

impl Node {
    /// Starts all tasks on the calling runtime.
    pub(in crate::node) fn spawn_tasks(self: &Arc<Self>) {
        self.spawn(|node| async move { node.follow_role().await });
        self.spawn(|node| async move {
            node.consensus.lead(&|| node.take_role(node.consensus.role())).await
        });
        self.spawn(|node| async move {
            node.consensus.hold_elections(&|| node.platform.random()).await
        });
        self.spawn(|node| async move { node.consensus.compare_logs().await });
        self.spawn(|node| async move { node.consensus.purge_log(&|| node.backup_backlog()).await });
        self.spawn(|node| async move { node.check_leader_link().await });
        self.spawn(|node| async move { node.expire_leases().await });
        self.spawn(|node| async move { node.flush_backend().await });
        self.spawn(|node| async move { node.compact_physically().await });
        self.spawn(|node| async move { node.confirm_reads().await });
        self.spawn(|node| async move { node.forward_batches().await });
        self.spawn(|node| async move { node.watch_quota().await });
        self.spawn(|node| async move { node.reconcile_membership().await });
        self.spawn(|node| async move { node.publish().await });
        self.spawn(|node| async move { node.expire_tokens().await });
        self.spawn(|node| async move { node.compact_automatically().await });
        self.spawn(|node| async move { node.check_corruption_periodically().await });
        self.spawn(|node| async move { node.check_compact_hashes().await });
        self.spawn(|node| async move { node.follow_versions().await });
        self.spawn(|node| async move { node.finish_downgrades().await });
        self.spawn(|node| async move { node.raise_protocol().await });
        self.spawn(|node| async move { node.probe_peers().await });
        self.spawn(|node| async move { node.watch_commits().await });
        if self.config.self_healing {
            self.spawn_healing();
        }
        self.spawn_comparison();
    }

    fn spawn_healing(self: &Arc<Self>) {
        let member_file = MemberFileKeeper {
            runtime: self.runtime,
            identity: self.identity,
            backend: self.state.backend.clone(),
            members: self.state.members.clone(),
            worker: self.shared.worker.clone(),
            healing: self.healing.clone(),
            interval: self.config.election_timeout,
        };
        let healer = Healer {
            runtime: self.runtime,
            healing: self.healing.clone(),
            member_file: member_file.clone(),
            defragmenter: self.space.defragmenter.clone(),
            hand_over: self.hand_over.clone(),
            log: self.log.clone(),
            config: self.config.clone(),
        };
        let scrubber = Scrubber {
            runtime: self.runtime,
            healing: self.healing.clone(),
            backend: self.state.backend.clone(),
            log: self.log.clone(),
            worker: self.shared.worker.clone(),
            config: self.config.clone(),
        };
        self.spawn(|_| async move { healer.run().await });
        self.spawn(|_| async move { scrubber.run().await });
        self.spawn(|_| async move { member_file.run().await });
        self.spawn(|node| async move { node.space.defragment_when_due().await });
        self.spawn(|node| async move { node.space.disarm_no_space(&*node).await });
    }

    fn spawn_comparison(self: &Arc<Self>) {
        let survey = Survey {
            runtime: self.runtime,
            comparison: self.comparison.clone(),
            transport: self.transport.clone(),
            backend: self.state.backend.clone(),
            worker: self.shared.worker.clone(),
            log: self.log.clone(),
            hub: self.state.hub.clone(),
            stop: self.stop.clone(),
            election_timeout: self.config.election_timeout,
        };
        let marks = Arc::new(Marks {
            runtime: self.runtime,
            comparison: self.comparison.clone(),
            leadership: self.leadership.clone(),
            healing: self.healing.clone(),
            store: self.state.store.clone(),
            worker: self.shared.worker.clone(),
            election_timeout: self.config.election_timeout,
            interval: self.config.compare_interval,
        });
        let hashed = marks.clone();
        self.spawn(|node| async move { node.fail(survey.run().await) });
        self.spawn(|node| async move { marks.propose(&*node).await });
        self.spawn(|_| async move { hashed.hash().await });
    }

    pub(in crate::node) fn spawn<F>(self: &Arc<Self>, task: impl FnOnce(Arc<Self>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(Box::pin(task(self.clone())));
    }

    /// All tasks have one type here, so that the runtime's code for a task is compiled once.
    fn spawn_boxed(self: &Arc<Self>, work: BoxFuture<'static, ()>) {
        let node = self.clone();
        let until_stopped = async move {
            let stopped = Box::pin(node.stop.wait());
            select(work, stopped).await;
        };
        self.runtime.spawn(until_stopped);
    }
}
