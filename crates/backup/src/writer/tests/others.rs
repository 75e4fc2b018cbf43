//! Other clusters that use the same destination.

use super::cluster::{Machine, Shared};
use super::*;
use crate::succession::{heads, raised_revision};

/// The time within which a writer notices another cluster.
const NOTICE_SECONDS: u64 = 40;

fn other_cluster(link: &Memory, raised: i64) -> Cluster {
    let mut shared = Shared::default();
    (shared.machines, shared.salt, shared.raised) = (vec![Machine::default()], 1 << 40, raised);
    Cluster::from(shared, vec![Arc::new(link.clone())], OPTIONS)
}

pub(super) fn restored(link: &Memory) -> Cluster {
    other_cluster(link, raised_revision(0))
}

fn copy_of(original: &Cluster, link: &Memory) -> Cluster {
    let mut shared = original.shared().clone();
    shared.salt = 1 << 40;
    Cluster::from(shared, vec![Arc::new(link.clone())], OPTIONS)
}

fn name(cluster: &Cluster) -> String {
    History(cluster.mark().history).to_string()
}

fn is_quiet(cluster: &Cluster) -> bool {
    let (status, _) = cluster.status(cluster.writer());
    status.orphans.is_empty() && status.rivals.is_empty() && status.forked.is_none()
}

#[test]
fn a_cluster_that_returns_after_another_one_has_written_warns_until_that_history_is_gone() {
    let (mut former, links) = start(1, OPTIONS);
    former.kill(0);
    let mut other = Cluster::new(vec![Arc::new(links[0].clone())], OPTIONS);
    other.write_for(20);
    assert_eq!(other.status(0).0.rivals, [""; 0]);
    let history = History(other.mark().history);
    former.start(0);
    former.write_for(20);
    assert_eq!(former.status(0).0.rivals, [history.to_string()]);

    former.kill(0);
    other.start(0);
    other.write_for(20);
    assert_eq!(other.status(0).0.rivals, [History(former.mark().history).to_string()]);

    former.start(0);
    for (name, _) in links[0].list(&format!("{history}/end")).unwrap() {
        links[0].remove(&history.end(&name)).unwrap();
    }
    former.write_for(20);
    assert_eq!(former.status(0).0.rivals, [""; 0]);
}

#[test]
fn an_idle_cluster_reports_a_restored_copy_that_claims_to_succeed_it() {
    let (mut original, links) = start(3, OPTIONS);
    // Each check reads only some of these.
    for _ in 0..8 {
        end_backup(&original);
        original.write_for(15);
        assert!(is_quiet(&original));
    }
    original.idle_for(100);
    let copy = restored(&links[0]);
    original.idle_for(NOTICE_SECONDS);
    assert_eq!(original.status(original.writer()).0.rivals, [name(&copy)]);
    links[0].files.lock().retain(|path, _| !path.starts_with(&name(&copy)));
    original.idle_for(NOTICE_SECONDS);
    assert!(is_quiet(&original));
}

#[test]
fn a_copied_disk_is_reported_until_the_backup_is_ended() {
    let (mut original, links) = start(1, OPTIONS);
    let common = name(&original);
    drop(copy_of(&original, &links[0]));
    original.idle_for(NOTICE_SECONDS);
    original.start(0);
    original.write_for(10);
    let (status, _) = original.status(0);
    assert_eq!((status.forked, status.orphans), (Some(common), Vec::new()));
    end_backup(&original);
    original.write_for(10);
    assert!(is_quiet(&original));
}

#[test]
fn after_a_fork_only_the_history_of_the_copy_must_be_moved_away() {
    let (mut original, links) = start(1, OPTIONS);
    let mut copy = copy_of(&original, &links[0]);
    for _ in 0..10 {
        original.write_for(5);
        copy.write_for(5);
    }
    end_backup(&original);
    original.write_for(NOTICE_SECONDS);
    let (status, _) = original.status(0);
    assert_eq!((status.rivals, status.orphans), (vec![name(&copy)], Vec::new()));
    links[0].files.lock().retain(|path, _| !path.starts_with(&name(&copy)));
    original.write_for(NOTICE_SECONDS);
    assert!(is_quiet(&original));
    assert_eq!(heads(&Catalog::all(&links[0]).unwrap()).count(), 1);
}

#[test]
fn a_copy_that_goes_on_with_an_earlier_history_or_a_next_one_is_reported() {
    for is_copy_ended in [false, true] {
        let (mut original, links) = start(1, OPTIONS);
        original.idle_for(10);
        let mut shared = original.shared().clone();
        shared.salt = 1 << 40;
        if is_copy_ended {
            shared.applied.mark = Some(original.mark().ended(1));
        } else {
            end_backup(&original);
            original.write_for(30);
        }
        let copy = Cluster::from(shared, vec![Arc::new(links[0].clone())], OPTIONS);
        original.idle_for(NOTICE_SECONDS);
        assert_eq!(original.status(0).0.rivals, [name(&copy)], "{is_copy_ended}");
    }
}

#[test]
fn two_clusters_that_only_share_the_destination_keep_their_own_chains() {
    let (mut first, links) = start(1, OPTIONS);
    let mut second = other_cluster(&links[0], 0);
    for _ in 0..5 {
        first.write_for(20);
        second.write_for(20);
        assert!(is_quiet(&first) && is_quiet(&second));
    }
    assert_eq!(first.status(0).0.sharers, [name(&second)]);
    // Its log no longer tells which commands were its own.
    let last = first.shared().applied.position.index;
    first.shared().machines[0].purged = last;
    end_backup(&first);
    first.write_for(20);
    let all = Catalog::all(&links[0]).unwrap();
    let mut newest = Vec::from_iter(heads(&all).map(|head| head.history.to_string()));
    newest.sort_by_key(|history| *history != name(&first));
    assert_eq!(newest, [name(&first), name(&second)]);
}

#[test]
fn a_writer_that_is_cut_off_does_not_report_the_next_history_of_its_cluster() {
    let (mut cluster, _) = start(3, OPTIONS);
    let applied = cluster.shared().applied;
    cluster.shared().machines[0].stale = Some(applied);
    end_backup(&cluster);
    cluster.write_for(2 * NOTICE_SECONDS);
    assert!(cluster.status(0).0.rivals.is_empty() && is_quiet(&cluster));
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
    assert_eq!(empty.status(0).0.orphans, [name(&successor)]);

    let history = History(successor.mark().history);
    for folder in ["end", "snapshot", "log"] {
        for (file, _) in links[0].list(&format!("{history}/{folder}")).unwrap() {
            links[0].remove(&format!("{history}/{folder}/{file}")).unwrap();
        }
    }
    empty.write_for(NOTICE_SECONDS);
    assert_eq!(empty.status(0).0.orphans, [name(&former)]);
}
