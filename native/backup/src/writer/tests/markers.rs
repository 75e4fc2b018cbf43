//! Tests the rotation of end marker names in a versioned bucket.

use super::*;

fn count_markers(link: &MemoryDestination) -> usize {
    link.files.lock().keys().filter(|name| name.contains("/end/")).count()
}

fn max_object_versions(link: &MemoryDestination) -> usize {
    link.write_counts.lock().values().copied().max().unwrap()
}

#[test]
fn marker_rotation_limits_objects_to_100_versions() {
    let hours = if std::env::var_os("CORACLE_LONG").is_some() { 24 } else { 1 };
    let hour = Duration::from_secs(3_600);
    let options = Options { snapshot_interval: hour, retention: hour, ..OPTIONS };
    let (mut cluster, links) = start(1, options);
    cluster.write_for(hours * 3_600);
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
    assert!(links[0].write_counts.lock().len() as u64 > hours * 700);
    assert!(max_object_versions(&links[0]) <= 100);
    assert_eq!(count_markers(&links[0]), 1);
}

#[test]
fn marker_name_rotation_pauses_while_deletions_fail() {
    let (mut cluster, links) = start(1, OPTIONS);
    links[0].set_fault(Some(Fault::NoDeletions));
    cluster.write_for(1_000);
    assert_eq!((count_markers(&links[0]), backup_error(&cluster, 0)), (2, String::new()));
    links[0].set_fault(None);
    links[0].write_counts.lock().clear();
    cluster.write_for(1_000);
    assert!(max_object_versions(&links[0]) <= 100);
    assert_eq!((count_markers(&links[0]), settle_and_count_gaps(&mut cluster, &links[0])), (1, 0));
}

#[test]
fn alternating_writers_also_rotate_their_marker_names() {
    let (mut cluster, links) = start(2, OPTIONS);
    for _ in 0..60 {
        let writer = cluster.writer();
        cluster.members[writer].is_paused = true;
        cluster.write_for(25);
        cluster.members[writer].is_paused = false;
    }
    assert!(links.iter().all(|link| max_object_versions(link) <= 100));
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
}
