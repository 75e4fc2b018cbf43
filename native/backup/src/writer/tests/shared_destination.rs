//! Tests with other clusters that use the same destination.

use coracle_core::recovery::{RecoverySource, RevisionRaise};

use super::cluster::{CLUSTER_ID, Machine, SharedState};
use super::*;
use crate::succession::heads;

/// The time within which a writer detects another cluster's generation.
const DETECTION_SECONDS: u64 = 40;
const RAISED_REVISION: i64 = 60_000_000_000;

fn other_state() -> SharedState {
    let mut shared = SharedState::default();
    (shared.machines, shared.command_id_offset) = (vec![Machine::default()], 1 << 40);
    shared.cluster_id = CLUSTER_ID;
    shared
}

fn restored_state() -> SharedState {
    let source = Some(RecoverySource { generation: 0, cluster_id: CLUSTER_ID });
    let mut shared = other_state();
    (shared.cluster_id, shared.revision_offset) = (CLUSTER_ID + 1, RAISED_REVISION);
    shared.recovery = Some(RevisionRaise { revision: RAISED_REVISION, source, ..<_>::default() });
    shared
}

fn start_with(shared: SharedState, link: &MemoryDestination) -> Cluster {
    Cluster::with_state(shared, vec![Arc::new(link.clone())], OPTIONS)
}

pub(super) fn restored_cluster(link: &MemoryDestination) -> Cluster {
    start_with(restored_state(), link)
}

fn head_count(link: &MemoryDestination) -> usize {
    heads(&Catalog::read_all_with_data(link).unwrap()).count()
}

fn copy_cluster(original: &Cluster, link: &MemoryDestination) -> Cluster {
    let mut shared = original.shared().clone();
    shared.command_id_offset = 1 << 40;
    Cluster::with_state(shared, vec![Arc::new(link.clone())], OPTIONS)
}

fn generation_name(cluster: &Cluster) -> String {
    Generation(cluster.mark().generation).to_string()
}

fn has_no_warnings(cluster: &Cluster) -> bool {
    let (status, _) = cluster.status(cluster.writer());
    status.orphans.is_empty() && status.rivals.is_empty() && status.forked.is_none()
}

#[test]
fn restarted_cluster_warns_until_rival_generation_is_removed() {
    let (mut former, links) = start(1, OPTIONS);
    former.kill(0);
    let mut other = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    other.write_for(20);
    assert_eq!(other.status(0).0.rivals, [""; 0]);
    let generation = Generation(other.mark().generation);
    former.start(0);
    former.write_for(20);
    assert_eq!(former.status(0).0.rivals, [generation.to_string()]);

    former.kill(0);
    other.start(0);
    other.write_for(20);
    assert_eq!(other.status(0).0.rivals, [Generation(former.mark().generation).to_string()]);

    former.start(0);
    for (name, _) in links[0].list(&format!("{generation}/end")).unwrap() {
        links[0].remove(&generation.marker_path(&name)).unwrap();
    }
    former.write_for(20);
    assert_eq!(former.status(0).0.rivals, [""; 0]);
}

#[test]
fn idle_cluster_reports_its_restored_copy_as_rival() {
    let (mut original, links) = start(3, OPTIONS);
    // Create more generations than a single check rereads.
    for _ in 0..8 {
        end_backup(&original);
        original.write_for(15);
        assert!(has_no_warnings(&original));
    }
    original.idle_for(100);
    let copy = restored_cluster(&links[0]);
    original.idle_for(DETECTION_SECONDS);
    assert_eq!(original.status(original.writer()).0.rivals, [generation_name(&copy)]);
    links[0].files.lock().retain(|path, _| !path.starts_with(&generation_name(&copy)));
    original.idle_for(DETECTION_SECONDS);
    assert!(has_no_warnings(&original));
}

#[test]
fn a_rehearsal_does_not_replace_the_generation_of_an_idle_cluster() {
    let (mut original, links) = start(3, OPTIONS);
    original.idle_for(100);
    drop(restored_cluster(&links[0]));
    assert_eq!(head_count(&links[0]), 1, "the original cluster looks dead");
    original.idle_for(2 * DETECTION_SECONDS);
    assert_eq!(head_count(&links[0]), 2);
    let position = original.shared().applied.position;
    original.idle_for(4 * DETECTION_SECONDS);
    assert_eq!(original.shared().applied.position, position, "one write is enough");
    original.shared().write();
    original.stop(0).expect("its last writes are still backed up");
}

#[test]
fn no_generation_begins_before_the_revision_is_raised() {
    let (mut original, links) = start(1, OPTIONS);
    original.kill(0);
    let files = links[0].files.lock().clone();
    let mut marked = restored_state();
    let raise = marked.recovery.take();
    marked.is_recovering = true;
    let mut restored = start_with(marked, &links[0]);
    assert!(*links[0].files.lock() == files);
    restored.shared().recovery = raise;
    restored.shared().is_recovering = false;
    restored.write_for(20);
    assert!(*links[0].files.lock() != files && has_no_warnings(&restored));
    assert_eq!(head_count(&links[0]), 1);
}

#[test]
fn a_forced_copy_leaves_the_original_generation_alone() {
    let (mut original, links) = start(1, OPTIONS);
    original.idle_for(10);
    let generation = generation_name(&original);
    let mut shared = original.shared().clone();
    (shared.command_id_offset, shared.cluster_id) = (1 << 40, CLUSTER_ID + 1);
    let copy = start_with(shared, &links[0]);
    assert_ne!(generation_name(&copy), generation);
    assert_eq!(head_count(&links[0]), 1, "the copy replaces a cluster that is lost");
    original.write_for(DETECTION_SECONDS);
    assert_eq!(generation_name(&original), generation);
    assert_eq!((original.status(0).0.forked, head_count(&links[0])), (None, 2));
}

#[test]
fn a_copied_disk_is_reported_until_the_backup_is_ended() {
    let (mut original, links) = start(1, OPTIONS);
    let common = generation_name(&original);
    drop(copy_cluster(&original, &links[0]));
    original.idle_for(DETECTION_SECONDS);
    original.start(0);
    original.write_for(10);
    let (status, _) = original.status(0);
    assert_eq!((status.forked, status.orphans), (Some(common), Vec::new()));
    end_backup(&original);
    original.write_for(10);
    assert!(has_no_warnings(&original));
}

#[test]
fn removing_the_copys_generation_clears_fork_warnings() {
    let (mut original, links) = start(1, OPTIONS);
    let mut copy = copy_cluster(&original, &links[0]);
    for _ in 0..10 {
        original.write_for(5);
        copy.write_for(5);
    }
    end_backup(&original);
    original.write_for(DETECTION_SECONDS);
    let (status, _) = original.status(0);
    assert_eq!((status.rivals, status.orphans), (vec![generation_name(&copy)], Vec::new()));
    links[0].files.lock().retain(|path, _| !path.starts_with(&generation_name(&copy)));
    original.write_for(DETECTION_SECONDS);
    assert!(has_no_warnings(&original));
    assert_eq!(heads(&Catalog::read_all_with_data(&links[0]).unwrap()).count(), 1);
}

#[test]
fn copy_writing_an_earlier_or_later_generation_is_reported() {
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
        let copy = Cluster::with_state(shared, vec![Arc::new(links[0].clone())], OPTIONS);
        original.idle_for(DETECTION_SECONDS);
        assert_eq!(original.status(0).0.rivals, [generation_name(&copy)], "{is_copy_ended}");
    }
}

#[test]
fn unrelated_clusters_keep_separate_generation_chains() {
    let (mut first, links) = start(1, OPTIONS);
    let mut second = start_with(other_state(), &links[0]);
    for _ in 0..5 {
        first.write_for(20);
        second.write_for(20);
        assert!(has_no_warnings(&first) && has_no_warnings(&second));
    }
    assert_eq!(first.status(0).0.sharers, [generation_name(&second)]);
    // Purge the first cluster's log, so that it no longer shows which commands were its own.
    let last = first.shared().applied.position.index;
    first.shared().machines[0].purged_index = last;
    end_backup(&first);
    first.write_for(20);
    let all = Catalog::read_all_with_data(&links[0]).unwrap();
    let mut newest = Vec::from_iter(heads(&all).map(|head| head.generation.to_string()));
    newest.sort_by_key(|generation| *generation != generation_name(&first));
    assert_eq!(newest, [generation_name(&first), generation_name(&second)]);
}

#[test]
fn isolated_writer_ignores_own_clusters_next_generation() {
    let (mut cluster, _) = start(3, OPTIONS);
    let applied = cluster.shared().applied;
    cluster.shared().machines[0].frozen_state = Some(applied);
    end_backup(&cluster);
    cluster.write_for(2 * DETECTION_SECONDS);
    assert!(cluster.status(0).0.rivals.is_empty() && has_no_warnings(&cluster));
}

#[test]
fn earlier_generation_is_reported_after_successor_is_removed() {
    let (mut former, links) = start(1, OPTIONS);
    former.kill(0);
    let mut successor = restored_cluster(&links[0]);
    successor.write_for(20);
    successor.kill(0);
    let mut empty = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    empty.write_for(20);
    assert_eq!(empty.status(0).0.orphans, [generation_name(&successor)]);

    let generation = Generation(successor.mark().generation);
    for dir in ["end", "snapshot", "log"] {
        for (file, _) in links[0].list(&format!("{generation}/{dir}")).unwrap() {
            links[0].remove(&format!("{generation}/{dir}/{file}")).unwrap();
        }
    }
    empty.write_for(DETECTION_SECONDS);
    assert_eq!(empty.status(0).0.orphans, [generation_name(&former)]);
}
