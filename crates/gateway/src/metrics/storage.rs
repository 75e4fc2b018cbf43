//! `etcd_disk_*`, `etcd_snap_*`, `etcd_mvcc_*`: files and the store.

use coracle_core::journal::{Action, Journal};
use coracle_core::meters::{Distribution, Histogram, Meters};
use coracle_core::node::{NodeInfo, Standing};

use super::page::Page;

pub(super) fn write(page: &mut Page, info: &NodeInfo, meters: &Meters) {
    disk(page, info, meters);
    snapshots(page, meters);
    store(page, info);
    watchers(page, info);
    compaction(page, info, meters);
    absent(page);
}

pub(super) fn self_healing(page: &mut Page, journal: &Journal) {
    let name = "coracle_self_healing_total";
    page.family(name, "counter", "Self-healing actions taken by this member.");
    for action in Action::ALL.into_iter().filter(|action| *action != Action::Backup) {
        page.sample(name, &[("action", action.name())], journal.count(action));
    }
}

pub(super) fn comparison(page: &mut Page, standing: &Standing) {
    let help = "Whether this member rejects clients because no majority agrees with its data.";
    page.gauge("coracle_member_differs", u64::from(standing.is_refusing), help);
    let help = "Number of peers whose data has diverged from this member's.";
    page.gauge("coracle_differing_peers", standing.differences.len() as u64, help);
}

fn disk(page: &mut Page, info: &NodeInfo, meters: &Meters) {
    for (name, histogram, help) in [
        ("wal_fsync_duration_seconds", &info.wal_fsync, "WAL fsync latency."),
        ("wal_write_duration_seconds", &info.wal_write, "WAL write latency."),
    ] {
        page.durations(&format!("etcd_disk_{name}"), histogram, help);
    }
    let help = "Bytes written to the WAL.";
    page.gauge("etcd_disk_wal_write_bytes_total", info.wal_bytes_written, help);
    let commit = meters.backend_commit.histogram();
    for (name, histogram, help) in [
        ("commit", &commit, "Backend commit latency."),
        ("snapshot", &meters.backend_snapshot.histogram(), "Duration of client snapshots."),
        ("defrag", &meters.backend_defrag.histogram(), "Defragmentation duration."),
    ] {
        page.durations(&format!("etcd_disk_backend_{name}_duration_seconds"), histogram, help);
    }
    let inflight = meters.defrag_inflight.get();
    page.gauge("etcd_disk_defrag_inflight", inflight, "Whether defragmentation is in progress.");
    let help = "Size of the database files on disk.";
    page.gauge("coracle_disk_db_bytes", info.db_disk_bytes, help);
    if let Some(free) = info.disk_free_bytes {
        page.gauge("coracle_disk_free_bytes", free, "Free bytes on the database's disk.");
    }
    // A commit of redb has no phases before writing, so this is the whole commit.
    let name = "etcd_debugging_disk_backend_commit_write_duration_seconds";
    page.durations(name, &commit, "Write latency of backend commits.");
}

fn snapshots(page: &mut Page, meters: &Meters) {
    let name = "etcd_snap_db_save_total_duration_seconds";
    let saved = meters.snapshot_db_save.histogram();
    page.durations(name, &saved, "Time taken to install received snapshots.");
}

fn store(page: &mut Page, info: &NodeInfo) {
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

fn watchers(page: &mut Page, info: &NodeInfo) {
    for (name, value, help) in [
        ("watcher_total", info.watchers, "Total number of watchers."),
        ("watch_stream_total", info.watch_streams, "Total number of watch streams."),
        ("slow_watcher_total", info.slow_watchers, "Watchers that are catching up."),
        // A watcher reads events with a cursor, so none are pending in queues.
        ("pending_events_total", 0, "Events pending in watcher queues."),
    ] {
        page.gauge(&format!("etcd_debugging_mvcc_{name}"), value, help);
    }
    let name = "etcd_debugging_mvcc_events_total";
    page.counter(name, info.watch_events, "Events sent to watchers.");
}

fn compaction(page: &mut Page, info: &NodeInfo, meters: &Meters) {
    let keys = info.compacted_keys;
    let name = "etcd_debugging_mvcc_db_compaction_keys_total";
    page.counter(name, keys, "Revisions removed by compaction.");
    let last = meters.compaction_last.get();
    let name = "etcd_debugging_mvcc_db_compaction_last";
    page.gauge(name, last, "Time of the last compaction, in Unix seconds.");
    // A step compacts index and backend together, so both pauses are as long as the step. etcd's
    // histogram for the index has one smaller bucket.
    let fine = meters.compaction_pause.histogram();
    let pause = Histogram { buckets: fine.buckets[1..].to_vec(), ..fine.clone() };
    for (name, histogram, help) in [
        ("db_compaction_total", &meters.compaction_total.histogram(), "Compaction duration."),
        ("db_compaction_pause", &pause, "Duration of compaction batches."),
        ("index_compaction_pause", &fine, "Duration of compaction batches."),
    ] {
        let name = format!("etcd_debugging_mvcc_{name}_duration_milliseconds");
        page.durations(&name, histogram, help);
    }
    for (name, histogram, help) in [
        ("hash", meters.hash.histogram(), "Time taken to hash the backend."),
        ("hash_rev", meters.hash_kv.histogram(), "Time taken to hash the key space."),
    ] {
        page.durations(&format!("etcd_mvcc_{name}_duration_seconds"), &histogram, help);
    }
}

/// Metrics for parts that this server does not have. They never change.
fn absent(page: &mut Page) {
    let never =
        |first_bound, bounds| -> Histogram { Distribution::new(first_bound, bounds).histogram() };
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
