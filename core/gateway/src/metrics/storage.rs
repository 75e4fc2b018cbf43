//! `etcd_disk_*`, `etcd_snap_*`, `etcd_mvcc_*`: files and the store.

use coracle_core::metrics::{ExponentialHistogram, Histogram, NodeMetrics};
use coracle_core::node::{DivergenceStatus, NodeInfo};
use coracle_core::platform::journal::{Action, Journal};

use super::page::MetricsPage;

pub(super) fn write(page: &mut MetricsPage, info: &NodeInfo, meters: &NodeMetrics) {
    write_disk(page, info, meters);
    write_snapshots(page, meters);
    write_store(page, info);
    write_watchers(page, info);
    write_compaction(page, info, meters);
    write_placeholders(page);
}

pub(super) fn write_self_healing(page: &mut MetricsPage, journal: &Journal) {
    let name = "coracle_self_healing_total";
    page.family(name, "counter", "Self-healing actions taken by this member.");
    for action in Action::ALL.into_iter().filter(|action| *action != Action::Backup) {
        page.sample(name, &[("action", action.name())], journal.count(action));
    }
}

pub(super) fn write_divergence(page: &mut MetricsPage, status: &DivergenceStatus) {
    let help = "Whether this member rejects clients because no majority agrees with its data.";
    page.gauge("coracle_member_differs", u64::from(status.is_rejecting), help);
    let help = "Number of peers whose data has diverged from this member's.";
    page.gauge("coracle_differing_peers", status.divergences.len() as u64, help);
}

fn write_disk(page: &mut MetricsPage, info: &NodeInfo, meters: &NodeMetrics) {
    for (name, histogram, help) in [
        ("wal_fsync_duration_seconds", &info.wal_fsync, "WAL fsync latency."),
        ("wal_write_duration_seconds", &info.wal_write, "WAL write latency."),
    ] {
        page.duration_histogram(&format!("etcd_disk_{name}"), histogram, help);
    }
    let help = "Bytes written to the WAL.";
    page.gauge("etcd_disk_wal_write_bytes_total", info.wal_bytes_written, help);
    let commit = meters.backend_commit.histogram();
    for (name, histogram, help) in [
        ("commit", &commit, "Backend commit latency."),
        ("snapshot", &meters.backend_snapshot.histogram(), "Duration of client snapshots."),
        ("defrag", &meters.backend_defrag.histogram(), "Defragmentation duration."),
    ] {
        page.duration_histogram(
            &format!("etcd_disk_backend_{name}_duration_seconds"),
            histogram,
            help,
        );
    }
    let inflight = meters.defrag_inflight.get();
    page.gauge("etcd_disk_defrag_inflight", inflight, "Whether defragmentation is in progress.");
    let help = "Size of the database files on disk.";
    page.gauge("coracle_disk_db_bytes", info.db_disk_bytes, help);
    if let Some(free) = info.disk_free_bytes {
        page.gauge("coracle_disk_free_bytes", free, "Free bytes on the database's disk.");
    }
    // Unlike bbolt, redb has no separate commit phases before the write, so this metric covers the
    // whole commit.
    let name = "etcd_debugging_disk_backend_commit_write_duration_seconds";
    page.duration_histogram(name, &commit, "Write latency of backend commits.");
}

fn write_snapshots(page: &mut MetricsPage, meters: &NodeMetrics) {
    let name = "etcd_snap_db_save_total_duration_seconds";
    let saved = meters.snapshot_db_save.histogram();
    page.duration_histogram(name, &saved, "Time taken to install received snapshots.");
}

fn write_store(page: &mut MetricsPage, info: &NodeInfo) {
    for (name, value, help) in [
        ("db_total_size_in_bytes", info.db_size, "Bytes allocated by the database."),
        ("db_total_size_in_use_in_bytes", info.db_size_in_use, "Database bytes in use."),
        ("db_open_read_transactions", info.open_reads, "Open read transactions."),
    ] {
        page.gauge(&format!("etcd_mvcc_{name}"), value, help);
    }
    for (name, value) in [
        ("etcd_mvcc_put_total", info.puts),
        ("etcd_mvcc_range_total", info.ranges),
        ("etcd_debugging_mvcc_range_total", info.ranges),
        ("etcd_mvcc_delete_total", info.deletes),
        ("etcd_mvcc_txn_total", info.txns),
    ] {
        page.counter(name, value, "Operations seen by this member.");
    }
    let revisions = [
        ("current_revision", info.revision, "The current revision of the store."),
        ("compact_revision", info.compact_revision, "The revision of the last compaction."),
    ];
    for (name, value, help) in revisions {
        page.gauge(&format!("etcd_debugging_mvcc_{name}"), value, help);
    }
    for (name, value, help) in [
        ("keys_total", info.keys, "Total number of keys."),
        ("total_put_size_in_bytes", info.put_bytes, "Bytes of keys and values that were put."),
    ] {
        page.gauge(&format!("etcd_debugging_mvcc_{name}"), value, help);
    }
}

fn write_watchers(page: &mut MetricsPage, info: &NodeInfo) {
    for (name, value, help) in [
        ("watcher_total", info.watchers, "Total number of watchers."),
        ("watch_stream_total", info.watch_streams, "Total number of watch streams."),
        ("slow_watcher_total", info.slow_watchers, "Watchers that are catching up."),
        // Always zero: watchers read events through a cursor, and have no queues.
        ("pending_events_total", 0, "Events pending in watcher queues."),
    ] {
        page.gauge(&format!("etcd_debugging_mvcc_{name}"), value, help);
    }
    let name = "etcd_debugging_mvcc_events_total";
    page.counter(name, info.watch_events, "Events sent to watchers.");
}

fn write_compaction(page: &mut MetricsPage, info: &NodeInfo, meters: &NodeMetrics) {
    let keys = info.compacted_keys;
    let name = "etcd_debugging_mvcc_db_compaction_keys_total";
    page.counter(name, keys, "Revisions removed by compaction.");
    let last = meters.compaction_last.get();
    let name = "etcd_debugging_mvcc_db_compaction_last";
    page.gauge(name, last, "Time of the last compaction, in Unix seconds.");
    // One compaction step covers both the key index and the backend, so both pauses equal the
    // step's duration. etcd's histogram for the index has one additional, smaller bucket.
    let fine = meters.compaction_pause.histogram();
    let pause = Histogram { buckets: fine.buckets[1..].to_vec(), ..fine.clone() };
    for (name, histogram, help) in [
        ("db_compaction_total", &meters.compaction_total.histogram(), "Compaction duration."),
        ("db_compaction_pause", &pause, "Duration of compaction batches."),
        ("index_compaction_pause", &fine, "Duration of compaction batches."),
    ] {
        let name = format!("etcd_debugging_mvcc_{name}_duration_milliseconds");
        page.duration_histogram(&name, histogram, help);
    }
    for (name, histogram, help) in [
        ("hash", meters.hash.histogram(), "Time taken to hash the backend."),
        ("hash_rev", meters.hash_kv.histogram(), "Time taken to hash the key space."),
    ] {
        page.duration_histogram(&format!("etcd_mvcc_{name}_duration_seconds"), &histogram, help);
    }
}

/// Writes constant metrics for the etcd components that this server does not have.
fn write_placeholders(page: &mut MetricsPage) {
    let never = |first_bound, bounds| -> Histogram {
        ExponentialHistogram::new(first_bound, bounds).histogram()
    };
    for (name, help) in [
        ("etcd_snap_fsync_duration_seconds", "Syncs of .snap files: there are none."),
        ("etcd_snap_db_fsync_duration_seconds", "Counted with the saving of a snapshot."),
        ("etcd_debugging_snap_save_total_duration_seconds", "There are no .snap files."),
        ("etcd_debugging_snap_save_marshalling_duration_seconds", "There are no .snap files."),
        (
            "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
            "A phase of bbolt's commits.",
        ),
        (
            "etcd_debugging_disk_backend_commit_spill_duration_seconds",
            "A phase of bbolt's commits.",
        ),
    ] {
        page.histogram(name, &never(0.001, 14), help);
    }
    let help = "There is no v2 store.";
    for (name, action) in [("reads_total", "get"), ("writes_total", "set")] {
        let name = format!("etcd_debugging_store_{name}");
        page.family(&name, "counter", help);
        page.sample(&name, &[("action", action)], 0);
    }
    page.counter("etcd_debugging_store_expires_total", 0, help);
    page.counter("etcd_debugging_store_watch_requests_total", 0, help);
    page.gauge("etcd_debugging_store_watchers", 0, help);
}
