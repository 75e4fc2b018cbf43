//! Tests with other clusters that use the same destination.

use super::cluster::{Machine, SharedState};
use super::*;
use crate::succession::{heads, raised_revision};

/// The time within which a writer notices another cluster.
const NOTICE_SECONDS: u64 = 40;

fn other_cluster(link: &MemoryDestination, revision_offset: i64) -> Cluster {
    let mut shared = SharedState::default();
    (shared.machines, shared.command_id_offset, shared.revision_offset) =
        (vec![Machine::default()], 1 << 40, revision_offset);
    Cluster::from(shared, vec![Arc::new(link.clone())], OPTIONS)
}

pub(super) fn restored(link: &MemoryDestination) -> Cluster {
    other_cluster(link, raised_revision(0))
}

fn copy_of(original: &Cluster, link: &MemoryDestination) -> Cluster {
    let mut shared = original.shared().clone();
    shared.command_id_offset = 1 << 40;
    Cluster::from(shared, vec![Arc::new(link.clone())], OPTIONS)
}

fn generation_name(cluster: &Cluster) -> String {
    Generation(cluster.mark().history).to_string()
}

fn has_no_warnings(cluster: &Cluster) -> bool {
    let (status, _) = cluster.status(cluster.writer());
    status.orphans.is_empty() && status.rivals.is_empty() && status.forked.is_none()
}

#[test]
fn a_returning_cluster_warns_until_the_other_clusters_generation_is_gone() {
    let (mut former, links) = start(1, OPTIONS);
    former.kill(0);
    let mut other = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    other.write_for(20);
    assert_eq!(other.status(0).0.rivals, [""; 0]);
    let generation = Generation(other.mark().history);
    former.start(0);
    former.write_for(20);
    assert_eq!(former.status(0).0.rivals, [generation.to_string()]);

    former.kill(0);
    other.start(0);
    other.write_for(20);
    assert_eq!(other.status(0).0.rivals, [Generation(former.mark().history).to_string()]);

    former.start(0);
    for (name, _) in links[0].list(&format!("{generation}/end")).unwrap() {
        links[0].remove(&generation.marker_path(&name)).unwrap();
    }
    former.write_for(20);
    assert_eq!(former.status(0).0.rivals, [""; 0]);
}

#[test]
fn an_idle_cluster_reports_a_restored_copy_that_claims_to_succeed_it() {
    let (mut original, links) = start(3, OPTIONS);
    // Create more generations than a single check rereads.
    for _ in 0..8 {
        end_backup(&original);
        original.write_for(15);
        assert!(has_no_warnings(&original));
    }
    original.idle_for(100);
    let copy = restored(&links[0]);
    original.idle_for(NOTICE_SECONDS);
    assert_eq!(original.status(original.writer()).0.rivals, [generation_name(&copy)]);
    links[0].files.lock().retain(|path, _| !path.starts_with(&generation_name(&copy)));
    original.idle_for(NOTICE_SECONDS);
    assert!(has_no_warnings(&original));
}

#[test]
fn a_copied_disk_is_reported_until_the_backup_is_ended() {
    let (mut original, links) = start(1, OPTIONS);
    let common = generation_name(&original);
    drop(copy_of(&original, &links[0]));
    original.idle_for(NOTICE_SECONDS);
    original.start(0);
    original.write_for(10);
    let (status, _) = original.status(0);
    assert_eq!((status.forked, status.orphans), (Some(common), Vec::new()));
    end_backup(&original);
    original.write_for(10);
    assert!(has_no_warnings(&original));
}

#[test]
fn after_a_fork_only_the_generation_of_the_copy_must_be_moved_away() {
    let (mut original, links) = start(1, OPTIONS);
    let mut copy = copy_of(&original, &links[0]);
    for _ in 0..10 {
        original.write_for(5);
        copy.write_for(5);
    }
    end_backup(&original);
    original.write_for(NOTICE_SECONDS);
    let (status, _) = original.status(0);
    assert_eq!((status.rivals, status.orphans), (vec![generation_name(&copy)], Vec::new()));
    links[0].files.lock().retain(|path, _| !path.starts_with(&generation_name(&copy)));
    original.write_for(NOTICE_SECONDS);
    assert!(has_no_warnings(&original));
    assert_eq!(heads(&Catalog::read_all_with_data(&links[0]).unwrap()).count(), 1);
}

#[test]
fn a_copy_that_continues_an_earlier_generation_or_starts_the_next_is_reported() {
    for is_copy_ended in [false, true] {
        let (mut original, links) = start(1, OPTIONS);
        original.idle_for(10);
        let mut shared = original.shared().clone();
        shared.command_id_offset = 1 << 40;
        if is_copy_ended {
            shared.applied.mark = Some(original.mark().end_generation(1));
        } else {
            end_backup(&original);
            original.write_for(30);
        }
        let copy = Cluster::from(shared, vec![Arc::new(links[0].clone())], OPTIONS);
        original.idle_for(NOTICE_SECONDS);
        assert_eq!(original.status(0).0.rivals, [generation_name(&copy)], "{is_copy_ended}");
    }
}

#[test]
fn two_clusters_that_only_share_the_destination_keep_their_own_chains() {
    let (mut first, links) = start(1, OPTIONS);
    let mut second = other_cluster(&links[0], 0);
    for _ in 0..5 {
        first.write_for(20);
        second.write_for(20);
        assert!(has_no_warnings(&first) && has_no_warnings(&second));
    }
    assert_eq!(first.status(0).0.sharers, [generation_name(&second)]);
    // Purge the first cluster's log, so that it no longer shows which commands were its own.
    let last = first.shared().applied.position.index;
    first.shared().machines[0].purged = last;
    end_backup(&first);
    first.write_for(20);
    let all = Catalog::read_all_with_data(&links[0]).unwrap();
    let mut newest = Vec::from_iter(heads(&all).map(|head| head.generation.to_string()));
    newest.sort_by_key(|generation| *generation != generation_name(&first));
    assert_eq!(newest, [generation_name(&first), generation_name(&second)]);
}

#[test]
fn an_isolated_writer_does_not_report_the_next_generation_of_its_cluster() {
    let (mut cluster, _) = start(3, OPTIONS);
    let applied = cluster.shared().applied;
    cluster.shared().machines[0].stale = Some(applied);
    end_backup(&cluster);
    cluster.write_for(2 * NOTICE_SECONDS);
    assert!(cluster.status(0).0.rivals.is_empty() && has_no_warnings(&cluster));
}

#[test]
fn an_earlier_generation_is_reported_once_its_successor_is_moved_away() {
    let (mut former, links) = start(1, OPTIONS);
    former.kill(0);
    let mut successor = restored(&links[0]);
    successor.write_for(20);
    successor.kill(0);
    let mut empty = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    empty.write_for(20);
    assert_eq!(empty.status(0).0.orphans, [generation_name(&successor)]);

    let generation = Generation(successor.mark().history);
    for dir in ["end", "snapshot", "log"] {
        for (file, _) in links[0].list(&format!("{generation}/{dir}")).unwrap() {
            links[0].remove(&format!("{generation}/{dir}/{file}")).unwrap();
        }
    }
    empty.write_for(NOTICE_SECONDS);
    assert_eq!(empty.status(0).0.orphans, [generation_name(&former)]);
}
