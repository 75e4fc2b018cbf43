//! Spawns the node's background tasks.

use std::sync::Arc;

use crate::node::Node;
use crate::node::divergence::{Marks, Survey};
use crate::node::handles::Handles;
use crate::node::peers::leader_reachability::LeaderLinkChecker;
use crate::node::repair::{Healer, MemberFileKeeper, Scrubber};
use crate::node::request_path::propose::Proposer;
use crate::node::task::auto_compaction::AutoCompactor;
use crate::node::task::flush::BackendFlusher;
use crate::node::task::log_room::LogRoomGauge;
use crate::node::task::membership::MembershipReconciler;
use crate::node::task::protocol::ProtocolUpgrader;
use crate::node::task::tokens::TokenExpirer;

/// Starts all tasks on the calling runtime. Their order is part of the behaviour: on the step
/// executor it decides which task runs first, and so the outcome of a stored seed.
pub(super) fn spawn_all(node: &Node) {
    let Node { handles, path, .. } = node;
    let spawner = &handles.spawner;
    spawner.spawn(node.role_monitor.clone().follow_role());
    spawn_raft(node);
    let link_checker =
        LeaderLinkChecker::new(handles, &path.leader, &path.peers, &path.leader_link);
    spawner.spawn(link_checker.clone().run());
    if handles.config.tolerates_slowness {
        spawner.spawn(link_checker.check_large_requests());
    }
    spawner.spawn(node.lease_expirer.clone().run());
    spawner.spawn(BackendFlusher::new(handles, &node.snapshot_receiver).run());
    spawner.spawn(node.compactor.clone().run());
    spawner.spawn(path.reader.clone().confirm_reads());
    spawner.spawn(path.forwarder.clone().forward_batches());
    spawner.spawn(node.quota_guard.clone().watch_quota());
    spawner.spawn(MembershipReconciler::new(handles, path).run());
    spawner.spawn(node.publisher.clone().run());
    spawner.spawn(TokenExpirer::new(handles).run());
    spawner.spawn(AutoCompactor::new(handles, path).run());
    let checker = &node.corruption_checker;
    spawner.spawn(checker.clone().check_corruption_periodically());
    spawner.spawn(checker.clone().check_compact_hashes());
    spawner.spawn(node.versions.clone().follow_versions());
    spawner.spawn(node.versions.clone().finish_downgrades());
    spawner.spawn(ProtocolUpgrader::new(handles, path).run());
    spawner.spawn(path.prober.clone().run());
    spawner.spawn(node.commit_monitor.clone().run());
    if handles.config.self_healing {
        spawn_healing(handles, path.proposer.clone());
    }
    spawn_comparison(handles, path.proposer.clone());
}

fn spawn_raft(node: &Node) {
    let roles = node.role_monitor.clone();
    let Handles { consensus, spawner, .. } = &node.handles;
    let (platform, backup) = (node.handles.platform.clone(), node.backup.clone());
    spawner.spawn_on(consensus, |it| async move { it.lead(&|| roles.take_role(it.role())).await });
    spawner.spawn_on(consensus, |it| async move { it.hold_elections(&|| platform.random()).await });
    spawner.spawn_on(consensus, |it| async move { it.compare_logs().await });
    let room = LogRoomGauge::new(&node.handles);
    spawner.spawn_on(consensus, |it| async move {
        it.purge_log(&|| backup.backup_backlog(), &|| room.measure()).await;
    });
}

fn spawn_healing(handles: &Handles, proposer: Arc<Proposer>) {
    let member_file = MemberFileKeeper {
        runtime: handles.runtime,
        identity: handles.identity,
        backend: handles.state.backend.clone(),
        members: handles.state.members.clone(),
        worker: handles.shared.worker.clone(),
        healing: handles.healing.clone(),
        interval: handles.config.election_timeout,
    };
    let healer = Healer {
        runtime: handles.runtime,
        healing: handles.healing.clone(),
        member_file: member_file.clone(),
        defragmenter: handles.space.defragmenter.clone(),
        hand_over: handles.hand_over.clone(),
        log: handles.log.clone(),
        config: handles.config.clone(),
    };
    let scrubber = Scrubber {
        runtime: handles.runtime,
        healing: handles.healing.clone(),
        backend: handles.state.backend.clone(),
        log: handles.log.clone(),
        worker: handles.shared.worker.clone(),
        config: handles.config.clone(),
    };
    let spawner = &handles.spawner;
    spawner.spawn(async move { healer.run().await });
    spawner.spawn(async move { scrubber.run().await });
    spawner.spawn(async move { member_file.run().await });
    spawner.spawn_on(&handles.space, |it| async move { it.defragment_when_due().await });
    spawner.spawn_on(&handles.space, |it| async move { it.disarm_no_space(&*proposer).await });
}

fn spawn_comparison(handles: &Handles, proposer: Arc<Proposer>) {
    let survey = Survey {
        runtime: handles.runtime,
        comparison: handles.comparison.clone(),
        transport: handles.transport.clone(),
        backend: handles.state.backend.clone(),
        worker: handles.shared.worker.clone(),
        log: handles.log.clone(),
        hub: handles.state.hub.clone(),
        stop: handles.stop.clone(),
        election_timeout: handles.config.election_timeout,
    };
    let marks = Arc::new(Marks {
        runtime: handles.runtime,
        comparison: handles.comparison.clone(),
        leadership: handles.leadership.clone(),
        healing: handles.healing.clone(),
        store: handles.state.store.clone(),
        worker: handles.shared.worker.clone(),
        election_timeout: handles.config.election_timeout,
        interval: handles.config.compare_interval,
    });
    let spawner = &handles.spawner;
    spawner.spawn_on(&handles.healing, |healing| async move { healing.fail(survey.run().await) });
    spawner.spawn_on(&marks, |it| async move { it.propose(&*proposer).await });
    spawner.spawn(async move { marks.hash().await });
}
