//! Tests members that stop gracefully and upload their last commands without a claim.

use super::shared_destination::restored_cluster;
use super::*;

fn last_restorable_index(cluster: &Cluster, link: &MemoryDestination) -> u64 {
    let catalog = catalog(cluster, link);
    assert_eq!(catalog.problems(), []);
    catalog.restorable_spans().last().unwrap().to.index
}

#[test]
fn members_that_stop_in_any_order_leave_the_backup_complete() {
    for order in [[0, 1, 2], [1, 0, 2], [2, 1, 0]] {
        let (mut cluster, links) = start(3, OPTIONS);
        let snapshots = catalog(&cluster, &links[0]).snapshots;
        for member in order {
            cluster.shared().write();
            cluster.stop(member).unwrap();
            let last = cluster.shared().applied.position;
            assert_eq!(last_restorable_index(&cluster, &links[0]), last.index);
        }
        assert_eq!(catalog(&cluster, &links[0]).snapshots, snapshots);
        (0..3).for_each(|member| cluster.start(member));
        cluster.write_for(5);
        assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
        assert_eq!(Catalog::read_all_with_data(&links[0]).unwrap().len(), 1);
    }
}

#[test]
fn rolling_restarts_start_no_generation_and_leave_one_marker() {
    let (mut cluster, links) = start(3, SHORT_RETENTION);
    for round in 0..60 {
        let (member, behind) = (round as usize % 3, cluster.shared().applied);
        cluster.write_for(round % 7);
        cluster.shared().machines[member].frozen_state = (round % 4 == 0).then_some(behind);
        cluster.stop(member).unwrap();
        cluster.write_for(round % 11);
        cluster.start(member);
    }
    cluster.write_for(5);
    assert_eq!(settle_and_count_gaps(&mut cluster, &links[0]), 0);
    assert_eq!(Catalog::read_all_with_data(&links[0]).unwrap().len(), 1);
    assert_eq!(links[0].files.lock().keys().filter(|name| name.contains("/end/")).count(), 1);
}

#[test]
fn failed_final_flush_reports_the_reason() {
    type SetupFn = fn(&mut Cluster, &MemoryDestination);
    let cases: [(&str, SetupFn); 6] = [
        ("down", |_, link| link.set_fault(Some(Fault::Down))),
        ("no longer has them", |cluster, _| cluster.shared().machines[1].purged_index = u64::MAX),
        ("diverged", |cluster, _| cluster.shared().machines[1].has_diverged = true),
        ("no generation has started", |cluster, _| end_backup(cluster)),
        ("a later generation", |_, link| drop(restored_cluster(link))),
        ("is encrypted", |cluster, _| {
            let mark = BackupMark { keys: 7, ..cluster.mark() };
            cluster.shared().applied.mark = Some(mark);
        }),
    ];
    for (reason, prepare) in cases {
        let (mut cluster, links) = start(2, OPTIONS);
        cluster.shared().write();
        prepare(&mut cluster, &links[1]);
        let files = links[0].files.lock().clone();
        let error = format!("{:#}", cluster.stop(1).unwrap_err());
        assert!(error.contains(reason), "{error}");
        assert!(*links[0].files.lock() == files, "{reason}");
    }
}

#[test]
fn a_former_writer_does_not_extend_a_generation_that_was_replaced() {
    let (mut cluster, links) = start(2, OPTIONS);
    cluster.shared().write();
    drop(restored_cluster(&links[0]));
    let error = format!("{:#}", cluster.stop(0).unwrap_err());
    assert!(error.contains("a later generation"), "{error}");
}

#[test]
fn writer_detects_final_flush_of_a_cluster_copy() {
    let (mut original, _) = start(2, OPTIONS);
    let (generation, shared) = (original.mark().generation, original.shared().clone());
    original.shared().command_id_offset = 1 << 40;
    original.shared().write();
    original.stop(1).unwrap();
    *original.shared() = shared;
    original.write_for(20);
    assert_eq!(original.status(0).0.forked, Some(Generation(generation).to_string()));
}
