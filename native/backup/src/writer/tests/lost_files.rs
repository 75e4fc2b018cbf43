//! Tests how the writer reports files that were deleted externally.

use super::*;

/// Slightly more than the audit interval.
const AUDIT_SECONDS: u64 = 610;
const HOUR_RETENTION: Options = Options { retention: Duration::from_secs(3_600), ..OPTIONS };

fn lost_file_count(cluster: &Cluster) -> u64 {
    cluster.status(cluster.writer()).0.lost_files
}

#[test]
fn lost_older_files_are_reported_until_they_reappear() {
    for suffix in ["", ".db", ".log"] {
        let (mut cluster, links) = start(3, HOUR_RETENTION);
        cluster.write_for(200);
        assert_eq!(lost_file_count(&cluster), 0);
        let newest = catalog(&cluster, &links[0]).snapshots.pop().unwrap().index;
        let is_lost = |name: &String, _: &mut _| is_before(name, newest) && name.ends_with(suffix);
        let lost = Vec::from_iter(links[0].files.lock().extract_if(.., is_lost));
        cluster.idle_for(AUDIT_SECONDS);
        assert!(lost_file_count(&cluster) > 0, "{suffix}");
        cluster.kill(cluster.writer());
        cluster.write_for(15);
        assert!(lost_file_count(&cluster) > 0, "the next writer reports it too");
        links[0].files.lock().extend(lost);
        cluster.idle_for(AUDIT_SECONDS);
        assert_eq!(lost_file_count(&cluster), 0);
    }
}

#[test]
fn emptied_destination_is_reported_for_the_retention_period() {
    let (mut cluster, links) = start(1, SHORT_RETENTION);
    cluster.write_for(100);
    links[0].files.lock().clear();
    cluster.write_for(10);
    cluster.start(0);
    cluster.write_for(10);
    assert!(cluster.status(0).0.loss.unwrap().contains("have disappeared"));
    cluster.write_for(AUDIT_SECONDS);
    assert_eq!(lost_file_count(&cluster), 0);
}

#[test]
fn lost_end_marker_is_reported_until_it_reappears() {
    let (mut cluster, links) = start(1, HOUR_RETENTION);
    cluster.write_for(100);
    cluster.kill(0);
    let lost = Vec::from_iter(links[0].files.lock().extract_if(.., |it, _| it.contains("/end/")));
    cluster.start(0);
    cluster.write_for(10);
    assert!(cluster.status(0).0.loss.unwrap().contains("may be lost too"));
    links[0].files.lock().extend(lost);
    cluster.write_for(10);
    assert_eq!(lost_file_count(&cluster), 0);
}

#[test]
fn failover_between_local_directories_reports_no_lost_files() {
    let dirs = (0..3).map(|_| Arc::new(MemoryDestination::default()) as _).collect();
    let mut cluster = Cluster::new(dirs, HOUR_RETENTION);
    cluster.kill(0);
    cluster.write_for(30);
    assert_eq!((lost_file_count(&cluster), cluster.status(cluster.writer()).0.error), (0, None));
}
