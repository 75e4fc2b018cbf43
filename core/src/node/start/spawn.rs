//! Spawns the node's background tasks.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::node::Node;
use crate::node::divergence::{DivergenceResolver, HashScheduler};
use crate::node::handles::Handles;
use crate::node::peers::leader_reachability::LeaderLinkChecker;
use crate::node::repair::{MemberFileUpdater, OnlineRepair, Scrubber};
use crate::node::request_path::propose::Proposer;
use crate::node::task::auto_compaction::AutoCompactor;
use crate::node::task::flush::BackendFlusher;
use crate::node::task::log_space::LogSpaceGauge;
use crate::node::task::membership::MembershipReconciler;
use crate::node::task::protocol::ProtocolUpgrader;
use crate::node::task::recovery::RevisionRaiser;
use crate::node::task::removal::RemovalChecker;
use crate::node::task::startup_wait::StartupWaiter;
use crate::node::task::tokens::TokenExpirer;
use crate::node::task::watch_rechecks::wake_after_access_changes;

/// Starts all tasks on the calling runtime.
pub(super) fn spawn_all(node: &Node) {
    let Node { handles, request_path, .. } = node;
    let spawner = &handles.spawner;
    spawner.spawn(node.role_monitor.clone().follow_role());
    spawn_raft(node);
    let link_checker = LeaderLinkChecker::new(
        handles,
        &request_path.leader,
        &request_path.peers,
        &request_path.leader_link,
    );
    spawner.spawn(link_checker.clone().run());
    spawner.spawn(link_checker.check_large_requests());
    spawner.spawn(node.lease_expirer.clone().run());
    spawner.spawn(BackendFlusher::new(handles, &node.snapshot_receiver).run());
    spawner.spawn(node.compactor.clone().run());
    spawner.spawn(request_path.read_index.clone().confirm_reads());
    spawner.spawn(request_path.forwarder.clone().forward_batches());
    spawner.spawn(node.quota_guard.clone().watch_quota());
    spawner.spawn(MembershipReconciler::new(handles, request_path).run());
    spawner.spawn(node.publisher.clone().run());
    spawner.spawn(TokenExpirer::new(handles).run());
    spawner.spawn(wake_after_access_changes(handles.state.hub.clone(), handles.runtime));
    spawner.spawn(AutoCompactor::new(handles, request_path).run());
    let checker = &node.corruption_checker;
    spawner.spawn(checker.clone().check_corruption_periodically());
    spawner.spawn(checker.clone().check_compact_hashes());
    spawner.spawn(node.version_monitor.clone().monitor_versions());
    spawner.spawn(node.version_monitor.clone().finish_downgrades());
    spawner.spawn(ProtocolUpgrader::new(handles, request_path).run());
    spawner.spawn(request_path.prober.clone().run());
    spawner.spawn(node.commit_monitor.clone().run());
    if handles.config.self_healing {
        spawn_self_healing(handles, request_path.proposer.clone());
    }
    spawn_divergence_tasks(handles, request_path.proposer.clone());
}

/// Starts the tasks that keep a member from serving, or losing, the wrong data after a restart.
pub(super) fn spawn_recovery_tasks(node: &Node, initial_voters: BTreeSet<u64>) {
    let Node { handles, request_path, .. } = node;
    let Handles { spawner, runtime, config, .. } = handles;
    spawner.spawn(StartupWaiter::new(handles, request_path).run(initial_voters));
    spawner.spawn(RevisionRaiser::new(handles, request_path).run());
    if let Ok(link) = node.router.link() {
        spawner.spawn(link.clone().run());
    }
    spawner.spawn(RemovalChecker::new(handles, request_path).run());
    let (lineage, worker) = (handles.state.lineage.clone(), handles.shared.worker.clone());
    let (runtime, interval) = (*runtime, config.heartbeat_interval);
    spawner.spawn_on(&handles.overwritten, |overwritten| async move {
        overwritten.settle(&lineage, &worker, runtime, interval).await;
    });
}

fn spawn_raft(node: &Node) {
    let roles = node.role_monitor.clone();
    let Handles { consensus, spawner, .. } = &node.handles;
    let (platform, backup) = (node.handles.platform.clone(), node.backup.clone());
    spawner
        .spawn_on(consensus, |it| async move { it.lead(&|| roles.update_role(it.role())).await });
    spawner.spawn_on(consensus, |it| async move { it.run_election_timer(&*platform).await });
    spawner.spawn_on(consensus, |it| async move { it.compare_logs().await });
    let log_space = LogSpaceGauge::new(&node.handles);
    spawner.spawn_on(consensus, |it| async move {
        it.purge_log(&|| backup.backup_backlog(), &|| log_space.measure()).await;
    });
}

fn spawn_self_healing(handles: &Handles, proposer: Arc<Proposer>) {
    let member_file = MemberFileUpdater {
        runtime: handles.runtime,
        identity: handles.identity,
        backend: handles.state.backend.clone(),
        members: handles.state.members.clone(),
        worker: handles.shared.worker.clone(),
        failure_policy: handles.failure_policy.clone(),
        interval: handles.config.election_timeout,
    };
    let online_repair = OnlineRepair {
        runtime: handles.runtime,
        failure_policy: handles.failure_policy.clone(),
        member_file: member_file.clone(),
        defragmenter: handles.space.defragmenter.clone(),
        leader_transfer: handles.leader_transfer.clone(),
        log: handles.log.clone(),
        config: handles.config.clone(),
    };
    let scrubber = Scrubber {
        runtime: handles.runtime,
        failure_policy: handles.failure_policy.clone(),
        backend: handles.state.backend.clone(),
        log: handles.log.clone(),
        worker: handles.shared.worker.clone(),
        config: handles.config.clone(),
    };
    let spawner = &handles.spawner;
    spawner.spawn(async move { online_repair.run().await });
    spawner.spawn(async move { scrubber.run().await });
    spawner.spawn(async move { member_file.run().await });
    spawner.spawn_on(&handles.space, |it| async move { it.run_auto_defragment().await });
    spawner.spawn_on(&handles.space, |it| async move { it.disarm_no_space(&*proposer).await });
}

fn spawn_divergence_tasks(handles: &Handles, proposer: Arc<Proposer>) {
    let resolver = DivergenceResolver {
        runtime: handles.runtime,
        detector: handles.divergence.clone(),
        transport: handles.transport.clone(),
        backend: handles.state.backend.clone(),
        worker: handles.shared.worker.clone(),
        log: handles.log.clone(),
        hub: handles.state.hub.clone(),
        stop: handles.stop.clone(),
        removal_notices: handles.removal_notices.clone(),
        election_timeout: handles.config.election_timeout,
    };
    let hash_scheduler = Arc::new(HashScheduler {
        runtime: handles.runtime,
        detector: handles.divergence.clone(),
        leader_state: handles.leader_state.clone(),
        failure_policy: handles.failure_policy.clone(),
        store: handles.state.store.clone(),
        worker: handles.shared.worker.clone(),
        election_timeout: handles.config.election_timeout,
        interval: handles.config.compare_interval,
    });
    let spawner = &handles.spawner;
    spawner.spawn_on(&handles.failure_policy, |failure_policy| async move {
        failure_policy.fail(resolver.run().await)
    });
    spawner.spawn_on(&hash_scheduler, |it| async move { it.propose_checkpoints(&*proposer).await });
    spawner.spawn(async move { hash_scheduler.hash_at_checkpoints().await });
}
