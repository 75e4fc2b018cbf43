//! The tasks that a node runs beside its requests. Each ends when the node stops.

pub(super) mod auto_compaction;
pub(super) mod commit_stall;
mod corruption;
pub(super) mod leader_link;
mod leases;
mod membership;
mod probe;
mod protocol;
mod role;
pub(super) mod space;
mod space_compaction;
mod upkeep;
pub(super) mod version;

use std::future::Future;
use std::sync::Arc;

use futures_util::future::{BoxFuture, select};

use super::Node;
use crate::raft::types::AsyncRuntime;

impl<R: AsyncRuntime> Node<R> {
    /// Starts all tasks on the calling runtime.
    pub(in crate::node) fn spawn_tasks(self: &Arc<Self>) {
        self.spawn(|node| async move { node.follow_role().await });
        self.spawn(|node| async move {
            node.consensus.lead(&|| node.take_role(node.consensus.watch_role().role())).await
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
            self.spawn(|node| async move { node.heal().await });
            self.spawn(|node| async move { node.scrub_regularly().await });
            self.spawn(|node| async move { node.keep_member_file().await });
            self.spawn(|node| async move { node.defragment_when_due().await });
            self.spawn(|node| async move { node.disarm_no_space().await });
        }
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
        drop(R::spawn(until_stopped));
    }
}
