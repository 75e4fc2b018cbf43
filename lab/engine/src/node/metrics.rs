//! Renders a node's key operational metrics, with etcd's names, in Prometheus' text format.

use std::time::Duration;

use super::LabNode;

pub(super) fn render(node: &LabNode, sync_time: Duration) -> String {
    let info = node.info();
    let unsigned = |number: i64| u64::try_from(number).unwrap_or(0);
    let numbers = [
        ("server_has_leader", u64::from(info.leader != 0)),
        ("server_is_leader", u64::from(info.is_leader)),
        ("server_is_learner", u64::from(info.is_learner)),
        ("server_leader_changes_seen_total", info.leader_changes_seen),
        ("server_proposals_committed_total", info.committed),
        ("server_proposals_applied_total", info.applied),
        ("server_proposals_pending", info.proposals_pending),
        ("server_proposals_failed_total", info.proposals_failed),
        ("server_quota_backend_bytes", unsigned(info.db_quota)),
        ("mvcc_db_total_size_in_bytes", info.db_size),
        ("mvcc_db_total_size_in_use_in_bytes", info.db_size_in_use),
        ("debugging_mvcc_keys_total", info.keys),
        ("debugging_mvcc_current_revision", unsigned(info.revision)),
        ("debugging_mvcc_compact_revision", unsigned(info.compact_revision)),
        ("debugging_mvcc_watcher_total", info.watchers),
        ("disk_wal_fsync_duration_seconds_count", info.wal_fsync.count),
    ];
    let mut text: String = numbers.map(|(name, value)| format!("etcd_{name} {value}\n")).concat();
    let seconds = sync_time.as_secs_f64();
    text += &format!("etcd_disk_wal_fsync_duration_seconds_sum {seconds:.3}\n");
    for id in node.peer_ids() {
        let failures = node.metrics().peer(id).send_failures.get();
        text += &format!("etcd_network_peer_sent_failures_total{{To=\"{id:x}\"}} {failures}\n");
    }
    text
}
