//! Tests how the writer reports files that were deleted externally.

use super::*;

/// The time between two audits, and a little more.
const AUDIT_SECONDS: u64 = 610;
const HOUR_RETENTION: Options = Options { retention: Duration::from_secs(3_600), ..OPTIONS };

fn lost_files(cluster: &Cluster) -> u64 {
    cluster.status(cluster.writer()).0.lost_files
}

#[test]
fn each_kind_of_loss_before_the_newest_snapshot_is_reported_until_the_files_are_back() {
    for suffix in ["", ".db", ".log"] {
        let (mut cluster, links) = start(3, HOUR_RETENTION);
        cluster.write_for(200);
        assert_eq!(lost_files(&cluster), 0);
        let newest = catalog(&cluster, &links[0]).snapshots.pop().unwrap().index;
        let is_lost = |name: &String, _: &mut _| is_before(name, newest) && name.ends_with(suffix);
        let lost = Vec::from_iter(links[0].files.lock().extract_if(.., is_lost));
        cluster.idle_for(AUDIT_SECONDS);
        assert!(lost_files(&cluster) > 0, "{suffix}");
        cluster.kill(cluster.writer());
        cluster.write_for(15);
        assert!(lost_files(&cluster) > 0, "the next writer reports it too");
        links[0].files.lock().extend(lost);
        cluster.idle_for(AUDIT_SECONDS);
        assert_eq!(lost_files(&cluster), 0);
    }
}

#[test]
fn an_emptied_destination_is_reported_until_its_files_would_have_expired() {
    let (mut cluster, links) = start(1, SHORT_RETENTION);
    cluster.write_for(100);
    links[0].files.lock().clear();
    cluster.write_for(10);
    cluster.start(0);
    cluster.write_for(10);
    assert!(cluster.status(0).0.loss.unwrap().contains("have disappeared"));
    cluster.write_for(AUDIT_SECONDS);
    assert_eq!(lost_files(&cluster), 0);
}

#[test]
fn a_lost_marker_is_reported_until_it_is_back() {
    let (mut cluster, links) = start(1, HOUR_RETENTION);
    cluster.write_for(100);
    cluster.kill(0);
    let lost = Vec::from_iter(links[0].files.lock().extract_if(.., |it, _| it.contains("/end/")));
    cluster.start(0);
    cluster.write_for(10);
    assert!(cluster.status(0).0.loss.unwrap().contains("may be lost too"));
    links[0].files.lock().extend(lost);
    cluster.write_for(10);
    assert_eq!(lost_files(&cluster), 0);
}

#[test]
fn a_member_with_its_own_directory_reports_no_loss() {
    let dirs = (0..3).map(|_| Arc::new(MemoryDestination::default()) as _).collect();
    let mut cluster = Cluster::new(dirs, HOUR_RETENTION);
    cluster.kill(0);
    cluster.write_for(30);
    assert_eq!((lost_files(&cluster), cluster.status(cluster.writer()).0.error), (0, None));
}
