//! Tests which member writes the backup and what it reports, in virtual time and with injected
//! faults.

mod cluster;
#[cfg(feature = "encodings")]
mod encodings;
mod lost_files;
mod markers;
mod retentions;
mod shared_destination;
mod shutdown;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::coraclepb::BackupMark;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::cluster::{Cluster, OPTIONS};
use super::Options;
use crate::catalog::{Catalog, is_before};
use crate::destination::memory::{Fault, MemoryDestination};
use crate::destination::{Address, Destination};
use crate::format::Generation;

const YEAR: Duration = Duration::from_hours(365 * 24);
const SHORT_RETENTION: Options = Options { retention: Duration::from_secs(300), ..OPTIONS };

/// Starts members that share one destination. Each has its own connection, which can fail
/// independently.
fn start(size: usize, options: Options) -> (Cluster, Vec<MemoryDestination>) {
    let shared = MemoryDestination::default();
    let links = Vec::from_iter((0..size).map(|_| shared.without_faults()));
    let destinations = links.iter().map(|link| Arc::new(link.clone()) as _).collect();
    (Cluster::new(destinations, options), links)
}

fn catalog(cluster: &Cluster, destination: &dyn Destination) -> Catalog {
    Catalog::read(destination, Generation(cluster.mark().generation)).unwrap()
}

/// Asserts that the backup can be restored at least up to the position that the members report as
/// saved.
fn assert_reported_is_restorable(cluster: &Cluster, destination: &dyn Destination) {
    let reach =
        catalog(cluster, destination).restorable_spans().last().map(|period| period.to.index);
    let saved = cluster.mark().saved.map(|saved| saved.index);
    assert!(saved <= reach, "{saved:?} is reported, {reach:?} can be restored");
}

/// Lets the writer finish, and checks that all writes are backed up. Returns the number of gaps.
fn settle_and_count_gaps(cluster: &mut Cluster, destination: &dyn Destination) -> usize {
    cluster.idle_for(45);
    let catalog = catalog(cluster, destination);
    let last = cluster.shared().applied.position;
    assert_eq!(catalog.restorable_spans().last().map(|period| period.to), Some(last));
    assert_eq!(catalog.problems(), []);
    let (status, _) = cluster.status(cluster.writer());
    assert_eq!((status.lag_ms, status.error), (0, None));
    catalog.restorable_spans().len() - 1
}

fn backup_error(cluster: &Cluster, member: usize) -> String {
    cluster.status(member).0.error.unwrap_or_default()
}

#[test]
fn an_idle_cluster_without_a_position_is_backed_up() {
    let (mut cluster, _) = start(1, OPTIONS);
    let destination = MemoryDestination::default();
    cluster.members[0].destination = Arc::new(destination.clone());
    cluster.shared().applied.mark = None;
    cluster.shared().lacks_position = true;
    cluster.start(0);
    assert_eq!(settle_and_count_gaps(&mut cluster, &destination), 0);
}

#[test]
fn random_faults_leave_no_gap_and_no_false_report() {
    const FAULTS: [Fault; 5] =
        [Fault::Down, Fault::Full, Fault::LosesResponses, Fault::WriteOnce, Fault::NoDeletions];
    let seeds = if std::env::var_os("CORACLE_LONG").is_some() { 400 } else { 12 };
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let (mut cluster, links) = start(3, SHORT_RETENTION);
        let files = links[0].without_faults();
        for _ in 0..25 {
            let member = if random.random() { cluster.writer() } else { random.random_range(0..3) };
            let fault = Some(FAULTS[random.random_range(0..FAULTS.len())]);
            let applied = cluster.shared().applied;
            match random.random_range(0..12) {
                0 => cluster.kill(member),
                1 | 2 => cluster.start(member),
                3 => cluster.members[member].is_paused ^= true,
                4 => cluster.shared().machines[member].frozen_state = Some(applied),
                5 => {
                    cluster.shared().machines[member].clock_skew = YEAR * random.random_range(0..2)
                }
                6 => links[member].set_fault(fault),
                7 => links.iter().for_each(|link| link.set_fault(fault)),
                8 | 9 => links.iter().for_each(|link| link.set_fault(None)),
                _ => cluster.shared().machines[member].frozen_state = None,
            }
            for _ in 0..random.random_range(1..6) {
                cluster.write_for(random.random_range(0..8));
                assert_reported_is_restorable(&cluster, &files);
            }
        }
        for (member, link) in links.iter().enumerate() {
            link.set_fault(None);
            cluster.shared().machines[member].frozen_state = None;
            if !std::mem::take(&mut cluster.members[member].is_paused) {
                cluster.start(member);
            }
        }
        cluster.write_for(45);
        assert!(cluster.status(cluster.writer()).0.lag_ms <= 10_000);
        assert_eq!(catalog(&cluster, &files).restorable_spans().len(), 1);
        assert_eq!(catalog(&cluster, &files).problems(), []);
        assert_eq!(settle_and_count_gaps(&mut cluster, &files), 0);
        assert_eq!(Catalog::read_all_with_data(&files).unwrap().len(), 1);
        assert_eq!(cluster.status(cluster.writer()).0.loss, None);
    }
}

#[test]
fn lag_stays_within_limit_after_any_writer_failure() {
    let stops: [fn(&mut Cluster, &MemoryDestination); 5] = [
        |cluster, _| cluster.kill(0),
        |cluster, _| cluster.members[0].is_paused = true,
        |cluster, _| {
            let mut shared = cluster.shared();
            shared.machines[0].frozen_state = Some(shared.applied);
        },
        |_, link| link.set_fault(Some(Fault::Down)),
        |_, link| link.set_fault(Some(Fault::Full)),
    ];
    for stop in stops {
        let (mut cluster, links) = start(3, OPTIONS);
        stop(&mut cluster, &links[0]);
        for _ in 0..30 {
            cluster.write_for(1);
            assert!(cluster.status(2).0.lag_ms <= 10_000);
        }
        assert_eq!(settle_and_count_gaps(&mut cluster, &links[1]), 0);
    }
}

#[test]
fn writer_loses_claim_if_first_snapshot_upload_fails() {
    let full = MemoryDestination::default();
    full.set_fault(Some(Fault::Full));
    let working = full.without_faults();
    let mut cluster = Cluster::new(vec![Arc::new(full), Arc::new(working.clone())], OPTIONS);
    settle_and_count_gaps(&mut cluster, &working);
}

#[test]
fn writer_with_purged_log_yields_to_a_peer() {
    for outage in [0, 100] {
        let (mut cluster, links) = start(3, OPTIONS);
        links.iter().for_each(|link| link.set_fault(Some(Fault::Down)));
        cluster.write_for(3);
        let last = cluster.shared().applied.position.index;
        cluster.shared().machines[0].purged_index = last;
        cluster.start(0);
        cluster.write_for(outage);
        links.iter().for_each(|link| link.set_fault(None));
        assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
        assert_ne!(cluster.writer(), 0);
    }
}

#[test]
fn backup_continues_with_a_gap_if_all_logs_are_purged() {
    let (mut cluster, links) = start(3, OPTIONS);
    links.iter().for_each(|link| link.set_fault(Some(Fault::Down)));
    cluster.write_for(30);
    let last = cluster.shared().applied.position.index;
    cluster.shared().machines.iter_mut().for_each(|machine| machine.purged_index = last);
    links.iter().for_each(|link| link.set_fault(None));
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 1);
}

#[test]
fn forward_clock_jump_deletes_no_retained_snapshot() {
    let (mut cluster, links) = start(1, SHORT_RETENTION);
    cluster.write_for(500);
    let before = catalog(&cluster, &links[0]).snapshots;
    assert!(before[0].index > 1, "the retention has not begun");
    cluster.shared().machines[0].clock_skew = YEAR;
    cluster.write_for(12);
    let after = catalog(&cluster, &links[0]).snapshots;
    assert!(before[before.len() - 5..].iter().all(|it| after.contains(it)), "{after:?}");
}

/// Creates a single-member cluster with as many snapshots as the retention keeps, plus one that
/// will soon expire.
fn cluster_with_expiring_snapshot() -> (Cluster, MemoryDestination) {
    let (mut cluster, mut links) = start(1, OPTIONS);
    let link = links.remove(0);
    while catalog(&cluster, &link).snapshots.len() < 7 {
        cluster.write_for(1);
    }
    cluster.write_for(10);
    // Restart with the short retention. A new process delays its first deletion, so the oldest
    // snapshot still exists afterwards.
    cluster.members[0].options = SHORT_RETENTION;
    cluster.start(0);
    cluster.write_for(10);
    (cluster, link)
}

#[test]
fn deletions_wait_until_the_end_marker_is_replaced() {
    let (mut cluster, link) = cluster_with_expiring_snapshot();
    let oldest = catalog(&cluster, &link).snapshots[0];
    link.set_fault(Some(Fault::WriteOnce));
    for _ in 0..40 {
        cluster.write_for(10);
        assert_eq!(catalog(&cluster, &link).problems(), []);
    }
    link.set_fault(None);
    assert_eq!(settle_and_count_gaps(&mut cluster, &link), 0);
    assert!(catalog(&cluster, &link).snapshots[0] > oldest);
}

#[test]
fn next_writer_drops_snapshots_deleted_to_free_space() {
    let (mut cluster, link) = cluster_with_expiring_snapshot();
    link.set_fault(Some(Fault::Full));
    cluster.write_for(200);
    assert_eq!(catalog(&cluster, &link).snapshots.len(), 6, "a full destination gets room");
    link.set_fault(None);
    cluster.start(0);
    cluster.write_for(5);
    assert_eq!(catalog(&cluster, &link).problems(), []);
}

#[test]
fn the_next_writer_still_lists_lost_snapshots() {
    /// A test case that deletes the files ending in `suffix` that are older than the snapshot at
    /// index `before_snapshot` in the catalog.
    struct FileLossCase {
        before_snapshot: usize,
        suffix: &'static str,
        options: Options,
    }
    // With these options, more snapshots remain than the retention keeps, but none has expired.
    let day = Duration::from_secs(24 * 3_600);
    let rare_snapshots = Options { retention: day, snapshot_interval: day, ..OPTIONS };
    for FileLossCase { before_snapshot, suffix, options } in [
        FileLossCase { before_snapshot: 1, suffix: ".db", options: SHORT_RETENTION },
        FileLossCase { before_snapshot: 3, suffix: "", options: SHORT_RETENTION },
        FileLossCase { before_snapshot: 2, suffix: "", options: rare_snapshots },
    ] {
        let (mut cluster, link) = cluster_with_expiring_snapshot();
        let whole = catalog(&cluster, &link);
        let index = whole.snapshots[before_snapshot].index;
        link.files.lock().retain(|name, _| !(is_before(name, index) && name.ends_with(suffix)));
        cluster.members[0].options = options;
        cluster.start(0);
        cluster.write_for(20);
        let problems = catalog(&cluster, &link).problems();
        let lost = whole.snapshots[..before_snapshot].iter().map(|it| whole.snapshot_name(*it));
        let reported = problems.iter().filter_map(|problem| problem.missing_file());
        assert_eq!(Vec::from_iter(reported), Vec::from_iter(lost));
    }
}

#[test]
fn credentials_without_delete_permission_fail_only_the_retention() {
    for options in [OPTIONS, SHORT_RETENTION] {
        let (mut cluster, links) = start(1, options);
        links[0].set_fault(Some(Fault::NoDeletions));
        cluster.start(0);
        cluster.write_for(500);
        cluster.idle_for(10);
        let (status, counts) = cluster.status(0);
        assert_eq!((status.lag_ms, catalog(&cluster, &links[0]).snapshots.len()), (0, 9));
        match options.retention.is_zero() {
            true => assert_eq!((status.error, counts.failures), (None, 0)),
            false => assert!(backup_error(&cluster, 0).contains("--backup-retention=0")),
        }
    }
}

#[test]
fn writes_are_reuploaded_to_emptied_or_rolled_back_destination() {
    for is_emptied in [false, true] {
        let (mut cluster, links) = start(1, OPTIONS);
        let earlier = links[0].files.lock().clone();
        cluster.write_for(20);
        *links[0].files.lock() = if is_emptied { Default::default() } else { earlier };
        cluster.write_for(5);
        assert_reported_is_restorable(&cluster, &links[0]);
        assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
    }
}

#[test]
fn temporarily_empty_listing_causes_no_gap() {
    let (mut cluster, links) = start(1, OPTIONS);
    cluster.write_for(20);
    let files = std::mem::take(&mut *links[0].files.lock());
    links[0].set_fault(Some(Fault::Full));
    cluster.write_for(30);
    let released = cluster.mark().keep_from;
    cluster.shared().machines[0].purged_index = released;
    *links[0].files.lock() = files;
    links[0].set_fault(None);
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
}

#[test]
fn a_lost_snapshot_counts_as_lag_until_it_is_replaced() {
    let (mut cluster, links) = start(1, OPTIONS);
    cluster.idle_for(10);
    links[0].files.lock().retain(|name, _| !name.ends_with(".db"));
    links[0].set_fault(Some(Fault::Full));
    cluster.idle_for(700);
    assert!(cluster.status(0).0.lag_ms > 60_000);
    links[0].set_fault(None);
    cluster.idle_for(45);
    assert_eq!(cluster.status(0).0.lag_ms, 0);
    assert_reported_is_restorable(&cluster, &links[0]);
}

/// `docs/backups.md` estimates the S3 cost from these request counts.
#[test]
fn cluster_makes_four_requests_per_log_and_few_while_idle() {
    let options = Options { snapshot_interval: YEAR, ..OPTIONS };
    let (mut cluster, links) = start(3, options);
    let take = || {
        let all = Vec::from_iter(links.iter().flat_map(|it| it.requests.lock().split_off(0)));
        ["PUT", "LIST", "GET"].map(|kind| all.iter().filter(|it| **it == kind).count())
    };
    take();
    cluster.write_for(500);
    // At one write per second, a log starts every 5 s. Other generations are listed every 32 s.
    assert_eq!(take(), [200, 100 + 15, 100]);
    cluster.idle_for(100);
    take();
    cluster.idle_for(320);
    assert_eq!(take(), [0, 10 + 10, 10]);
}

/// Applies the backup mark that `coracle ctl backup end` replicates.
fn end_backup(cluster: &Cluster) {
    let ended = cluster.shared().applied.mark.unwrap_or_default().end_generation(1);
    cluster.shared().applied.mark = Some(ended);
}

fn cluster_in_directory(path: &Path) -> (Cluster, Arc<dyn Destination>) {
    let dir = || Address::Directory(path.to_owned()).open(&[]).unwrap();
    (Cluster::new(vec![dir(), dir(), dir()], OPTIONS), dir())
}

#[test]
fn unmounted_destination_is_not_written_even_after_restart() {
    for below in ["mount", "mount/backups"] {
        let home = tempfile::tempdir().unwrap();
        let [mount, away] = ["mount", "away"].map(|name| home.path().join(name));
        let (mut cluster, dir) = cluster_in_directory(&home.path().join(below));
        fs::rename(&mount, &away).and_then(|()| fs::create_dir(&mount)).unwrap();
        cluster.write_for(30);
        (0..3).for_each(|member| cluster.start(member));
        cluster.write_for(70);
        for (status, counts) in (0..3).map(|member| cluster.status(member)) {
            assert!(status.lag_ms > 60_000 && counts.failures > 0);
            assert!(status.error.unwrap().contains("mount that again"));
        }
        // The rename fails if a member has written into the empty mount point.
        fs::rename(&away, &mount).unwrap();
        assert_eq!(settle_and_count_gaps(&mut cluster, &*dir), 0);
    }
}

#[test]
fn backup_end_recovers_from_a_lost_directory() {
    let home = tempfile::tempdir().unwrap();
    let (mut cluster, dir) = cluster_in_directory(&home.path().join("backups"));
    fs::remove_dir_all(home.path().join("backups")).unwrap();
    cluster.write_for(10);
    assert!(backup_error(&cluster, 0).contains("coracle ctl backup end"));
    end_backup(&cluster);
    settle_and_count_gaps(&mut cluster, &*dir);
}
