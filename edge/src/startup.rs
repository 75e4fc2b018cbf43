//! Starts a member's node when it is first needed, with the metadata that it stored earlier.

use std::sync::Arc;

use coracle_core::cluster::MemberIdentity;
use coracle_core::node::{NodeConfig, StopReason};
use futures_channel::oneshot;

use crate::context::Context;
use crate::node::{EdgeNode, NODE_TAG};
use crate::platform::EdgePlatform;
use crate::settings::node_config;
use crate::{cluster_token, compaction, hibernation, metadata, quota};

/// Starts the node, passes it to the tasks that wait for it, and returns why it has stopped.
pub(crate) async fn run(
    context: Arc<Context>,
    own: oneshot::Sender<MemberIdentity>,
    started: oneshot::Sender<Arc<EdgeNode>>,
) -> Result<String, String> {
    context
        .memory
        .isolate
        .wait_for_allowance(context.memory.claim_for(metadata::estimate_memory(&context)))
        .await;
    let edge = EdgePlatform {
        executor: context.executor.clone(),
        disk: context.disk.clone(),
        peers: context.peers.clone(),
        start_millis: context.start_millis,
    };
    let initial_cluster_token = cluster_token::agree_on_token(&context).await;
    let quota = quota::at_start(&context);
    let config = NodeConfig {
        initial_cluster_token,
        quota_backend_bytes: quota.unwrap_or_default(),
        ..node_config(&context.settings)
    };
    let node =
        coracle_step_node::start(config, Arc::new(edge)).await.map_err(|it| it.to_string())?;
    if quota.is_none() {
        quota::choose_by_size(&context, &node);
    }
    // Clients will see the raised revision, and a second raise would choose another one.
    if node.reporter().startup_wait().is_some() {
        context.disk.stop_deferring();
    }
    let identity = MemberIdentity { member_id: node.member_id(), cluster_id: node.cluster_id() };
    // Sending fails if the object has just been replaced.
    let _ = own.send(identity);
    if context.settings.members == 1 {
        let deadlines = metadata::lease_deadlines(&context);
        let earliest = deadlines.values().min().copied();
        node.hibernation().resume_leases(deadlines).await.map_err(|it| it.to_string())?;
        // Leases that have already expired are now revoked. Clients can see the resulting
        // revisions, so these writes must not be deferred.
        if earliest.is_some_and(|deadline| deadline <= context.now()) {
            context.disk.stop_deferring();
        }
        context.log_index_at_start.get_or_init(|| hibernation::last_log_index(&node));
    } else {
        node.lessor().start_tracking_renewals(metadata::lease_renewals(context.disk.rows()));
    }
    metadata::restore_tokens(&context, &node);
    let _ = started.send(node.clone());
    if let Some(retention) = context.settings.retention {
        context.executor.spawn(NODE_TAG, compaction::run(context.clone(), node.clone(), retention));
    }
    let (checked, served) = (context.clone(), node.clone());
    context.executor.spawn(NODE_TAG, async move {
        // Resolve the shared future, so that `peek` returns the node, and initialise the metrics
        // before the first request.
        let _ = checked.node().await;
        checked.health.initialize(&served).await;
    });
    Ok(match node.stopped().await {
        StopReason::Fatal(reason) | StopReason::Corrupt(reason) => reason,
        StopReason::Removed => "the member was removed from its cluster".to_owned(),
        StopReason::Shutdown => "the member was shut down".to_owned(),
    })
}
