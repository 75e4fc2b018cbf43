//! `etcd_server_*`: the member, its proposals, its leases.

use coracle_core::api::etcdserverpb::AlarmType;
use coracle_core::cluster::Version;
use coracle_core::metrics::NodeMetrics;
use coracle_core::node::{ETCD_VERSION, NodeInfo};

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, info: &NodeInfo, meters: &NodeMetrics) {
    write_identity(page, info);
    write_raft_status(page, info);
    write_counters(page, info, meters);
    write_leases(page, meters);
    write_alarms(page, info);
    if page.can_measure_durations() {
        write_durations(page, info, meters);
    }
}

/// Writes the cluster version metric. It has no sample until the first leader has recorded a
/// version.
pub(super) fn write_cluster_version(page: &mut MetricsPage, version: Option<Version>) {
    let name = "etcd_cluster_version";
    page.family(name, "gauge", "Always 1; the label holds the cluster version.");
    if let Some(version) = version {
        page.sample(name, &[("cluster_version", &version.to_string())], 1);
    }
}

fn write_identity(page: &mut MetricsPage, info: &NodeInfo) {
    let id = format!("{:x}", info.member_id);
    // Report the minimum supported Rust version in place of Go's version.
    let toolchain = concat!("rust", env!("CARGO_PKG_RUST_VERSION"));
    for (name, label, value) in [
        ("etcd_server_id", "server_id", id.as_str()),
        ("etcd_server_version", "server_version", ETCD_VERSION),
        ("etcd_server_go_version", "server_go_version", toolchain),
    ] {
        page.family(name, "gauge", "Always 1; see the label.");
        page.sample(name, &[(label, value)], 1);
    }
}

fn write_raft_status(page: &mut MetricsPage, info: &NodeInfo) {
    let yes = u64::from;
    for (name, value, help) in [
        ("has_leader", yes(info.leader != 0), "Whether or not a leader exists."),
        ("is_leader", yes(info.is_leader), "Whether or not this member is a leader."),
        ("is_learner", yes(info.is_learner), "Whether or not this member is a learner."),
        ("proposals_committed_total", info.committed, "Consensus proposals committed."),
        ("proposals_applied_total", info.applied, "Consensus proposals applied."),
        ("proposals_pending", info.proposals_pending, "Pending proposals to commit."),
    ] {
        page.gauge(&format!("etcd_server_{name}"), value, help);
    }
    let name = "etcd_server_quota_backend_bytes";
    page.gauge(name, info.db_quota, "Backend storage quota in bytes.");
    let name = "etcd_debugging_auth_revision";
    page.gauge(name, info.auth_revision, "The current auth store revision.");
}

fn write_counters(page: &mut MetricsPage, info: &NodeInfo, meters: &NodeMetrics) {
    for (name, value, help) in [
        ("leader_changes_seen_total", info.leader_changes_seen, "Leader changes seen."),
        ("proposals_failed_total", info.proposals_failed, "Failed proposals seen."),
        ("slow_read_indexes_total", meters.read_indexes_slow.get(), "Slow read index requests."),
        (
            "read_indexes_failed_total",
            meters.read_indexes_failed.get(),
            "Failed read index requests.",
        ),
        (
            "heartbeat_send_failures_total",
            meters.heartbeat_send_failures.get(),
            "Heartbeats that this leader sent too late.",
        ),
        (
            "learner_promote_successes",
            meters.learner_promotions.get(),
            "Learners promoted while this member was leader.",
        ),
    ] {
        page.counter(&format!("etcd_server_{name}"), value, help);
    }
    let name = "etcd_server_learner_promote_failures";
    page.family(name, "counter", "Promotions rejected while this member was leader.");
    let rejected = meters.learner_promotions_failed.get();
    page.sample(name, &[("Reason", "learner not ready")], rejected);
    let name = "etcd_server_snapshot_apply_in_progress_total";
    let applying = meters.snapshot_apply_in_progress.get();
    page.gauge(name, applying, "1 while a received snapshot replaces this member's state.");
}

fn write_leases(page: &mut MetricsPage, meters: &NodeMetrics) {
    for (name, value, help) in [
        ("lease_granted_total", meters.leases_granted.get(), "Leases granted."),
        ("lease_revoked_total", meters.leases_revoked.get(), "Leases revoked or expired."),
        ("lease_renewed_total", meters.leases_renewed.get(), "Leases renewed by this leader."),
        ("server_lease_expired_total", meters.leases_expired.get(), "Leases expired."),
    ] {
        page.counter(&format!("etcd_debugging_{name}"), value, help);
    }
    let ttl = meters.lease_ttl.histogram();
    page.histogram("etcd_debugging_lease_ttl_total", &ttl, "Lease TTLs, in seconds.");
}

fn write_alarms(page: &mut MetricsPage, info: &NodeInfo) {
    let name = "etcd_debugging_server_alarms";
    page.family(name, "gauge", "1 for each active alarm.");
    for alarm in &info.alarms {
        let id = format!("{:x}", alarm.member_id);
        let kind = match alarm.alarm() {
            AlarmType::Nospace => "NOSPACE",
            AlarmType::Corrupt => "CORRUPT",
            AlarmType::None => "NONE",
        };
        page.sample(name, &[("alarm_type", kind), ("server_id", &id)], 1);
    }
}

fn write_durations(page: &mut MetricsPage, info: &NodeInfo, meters: &NodeMetrics) {
    let slow = info.slow_applies;
    page.counter("etcd_server_slow_apply_total", slow, "Slow applies.");
    let name = "etcd_server_apply_duration_seconds";
    page.family(name, "histogram", "Apply latency.");
    for (operation, success, took) in meters.apply_histograms() {
        let success = if success { "true" } else { "false" };
        let labels = [("op", operation), ("success", success), ("version", "v3")];
        page.histogram_samples(name, &labels, &took);
    }
    let name = "etcd_server_range_duration_seconds";
    page.family(name, "histogram", "Range latency.");
    for (success, label) in [(true, "true"), (false, "false")] {
        page.histogram_samples(name, &[("success", label)], &meters.range_histogram(success));
    }
}
