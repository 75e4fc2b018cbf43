//! Members whose data differs: after wipes, rollbacks, and entries that had another effect.

use std::time::Duration;

use super::cluster::{Cluster, HEALTH_INTERVAL, On};
use super::lost_logs::{Files, files, put_back};
use crate::api::coraclepb::finding::Kind;
use crate::api::coraclepb::peer_request::Request;
use crate::api::coraclepb::{FetchState, PeerRequest};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::auth::Caller;
use crate::backend::Bucket;
use crate::backend::applied::{applied_record, load_state};
use crate::error::{Code, Error};
use crate::node::{InitialClusterState, NodeConfig, REPLACE_FILE, StopReason};
use crate::platform::Disk;
use crate::platform::step::Tag;

const SECOND: Duration = Duration::from_secs(1);
/// Three heartbeats.
const SOON: Duration = Duration::from_millis(30);

pub(super) fn healing(config: &mut NodeConfig) {
    config.self_healing = true;
    config.bootstrap_patience = SECOND;
}

/// A member that misses 30 writes needs a snapshot.
pub(super) fn with_snapshots(config: &mut NodeConfig) {
    healing(config);
    config.snapshot_count = 5;
    config.snapshot_catchup_entries = 1;
}

/// Three members with the leader first.
pub(super) fn three(adjust: fn(&mut NodeConfig)) -> (Cluster, [Tag; 3]) {
    let cluster = Cluster::with(3, adjust);
    let leader = cluster.leader();
    fill(&cluster, leader, "first", 3);
    let others = cluster.others(leader);
    (cluster, [leader, others[0], others[1]])
}

pub(super) fn fill(cluster: &Cluster, tag: Tag, prefix: &str, count: usize) {
    (0..count).for_each(|number| cluster.put(tag, format!("{prefix}/{number}"), "v"));
    cluster.run(SECOND / 2);
}

pub(super) fn count(
    cluster: &Cluster,
    tag: Tag,
    prefix: &str,
    serializable: bool,
) -> Result<i64, Error> {
    let request = pb::RangeRequest {
        key: format!("{prefix}/").into(),
        range_end: format!("{prefix}0").into(),
        serializable,
        ..Default::default()
    };
    Ok(cluster.nodes[&tag].range(&Caller::anonymous(), request).on(cluster)?.count)
}

/// The keys in the member's store, whether it serves or not.
pub(super) fn stored_keys(cluster: &Cluster, tag: Tag) -> u64 {
    cluster.nodes[&tag].info().keys
}

#[track_caller]
pub(super) fn assert_refuses(cluster: &Cluster, tag: Tag, kind: Kind) {
    let node = &cluster.nodes[&tag];
    for serializable in [false, true] {
        let refused = count(cluster, tag, "first", serializable).unwrap_err();
        assert!(refused.code() == Code::Unavailable && refused.message().contains("differs"));
    }
    let put = pb::PutRequest { key: "refused".into(), ..Default::default() };
    assert_eq!(node.put(&Caller::anonymous(), put).on(cluster).err(), node.refusal());
    assert!(node.status(&Caller::anonymous(), Default::default()).on(cluster).is_ok());
    assert_eq!(node.reporter().standing().differences[0].finding.kind(), kind);
    assert_eq!(node.info().alarms, []);
}

#[track_caller]
fn assert_no_differences(cluster: &Cluster) {
    cluster.run(SECOND);
    for (tag, node) in &cluster.nodes {
        assert_eq!(node.reporter().standing().differences, [], "{tag}");
        assert!(cluster.serves(*tag), "{tag}");
    }
}

/// The next entry seems to put one more key on this member.
fn misapply(cluster: &Cluster, tag: Tag) {
    let mut txn = cluster.nodes[&tag].handles.state.store.write();
    txn.put("stray".into(), "".into(), 0);
    cluster.nodes[&tag].handles.state.hub.reset(txn.commit().revision);
}

fn copy_all(cluster: &Cluster, tags: &[Tag]) -> Vec<(Tag, Files)> {
    tags.iter().map(|tag| (*tag, files(cluster.disk(*tag)))).collect()
}

pub(super) fn roll_back(cluster: &mut Cluster, copies: &[(Tag, Files)]) {
    for (tag, copy) in copies {
        cluster.kill(*tag);
        put_back(cluster.disk(*tag), copy, "");
    }
}

/// Returns whether the repair has succeeded.
pub(super) fn repair(cluster: &mut Cluster, tag: Tag) -> bool {
    let repaired = cluster.begin_repair(tag).is_some_and(|repair| cluster.wait(repair));
    if repaired {
        cluster.start(tag);
    }
    repaired
}

fn destroy(cluster: &Cluster, tag: Tag, prefix: &str) {
    for name in cluster.disk(tag).list().unwrap().iter().filter(|it| it.starts_with(prefix)) {
        cluster.disk(tag).open(name, false).unwrap().set_len(0).unwrap();
    }
}

/// `c` is down, and has 20 committed writes that the rolled-back `a` and `b` lack.
pub(super) fn with_only_copy(
    adjust: fn(&mut NodeConfig),
    later_writes: usize,
) -> (Cluster, [Tag; 3]) {
    let (mut cluster, [a, b, c]) = three(adjust);
    let copies = copy_all(&cluster, &[a, b]);
    fill(&cluster, a, "precious", 20);
    cluster.kill(c);
    roll_back(&mut cluster, &copies);
    cluster.start(a);
    cluster.start(b);
    fill(&cluster, a, "later", later_writes);
    (cluster, [a, b, c])
}

#[test]
fn a_member_with_other_commits_refuses_and_keeps_them() {
    // The leader's log ends before the member's, after it, and has been purged.
    for (adjust, writes) in [(healing as fn(&mut _), 2), (healing, 40), (with_snapshots, 60)] {
        let (mut cluster, [a, b, c]) = with_only_copy(adjust, writes);
        cluster.start(c);
        assert_refuses(&cluster, c, Kind::Entries);
        assert!(cluster.serves(a) && cluster.serves(b));
        cluster.run(SECOND);
        cluster.kill(c);
        // A restart does not end the refusal, even without a member that could tell it again.
        cluster.partition(&[a, b], &[c]);
        cluster.start(c);
        assert_refuses(&cluster, c, Kind::Entries);
        assert_eq!(stored_keys(&cluster, c), 23);
    }
}

#[test]
fn a_term_with_a_second_leader_is_told_apart() {
    let (mut cluster, [a, b, c]) = three(with_snapshots);
    let copies = copy_all(&cluster, &[a, b]);
    let mut terms = Vec::new();
    for prefix in ["precious", "later"] {
        roll_back(&mut cluster, &copies);
        cluster.partition(&[c], if terms.is_empty() { &[] } else { &[1, 2, 3] });
        cluster.start(a);
        cluster.start(b);
        fill(&cluster, a, prefix, 10 + 50 * terms.len());
        terms.push(cluster.nodes[&a].handles.state.lineage.state().last().term);
    }
    assert_eq!(terms[0], terms[1]);
    cluster.heal();
    cluster.run(SECOND);
    assert_refuses(&cluster, c, Kind::Entries);
    assert_eq!(stored_keys(&cluster, c), 13);
}

#[test]
fn clusters_that_began_separately_are_told_apart() {
    let (mut cluster, [a, b, c]) = three(healing);
    let id = cluster.nodes[&c].cluster_id();
    cluster.kill(c);
    roll_back(&mut cluster, &[(a, Files::new()), (b, Files::new())]);
    cluster.start(a);
    cluster.start(b);
    fill(&cluster, a, "later", 30);
    cluster.start(c);
    assert_refuses(&cluster, c, Kind::Origin);
    assert_eq!((cluster.nodes[&a].cluster_id(), stored_keys(&cluster, c)), (id, 3));
}

#[test]
fn an_entry_with_another_effect_is_found_within_heartbeats_on_any_member() {
    for place in 0..2 {
        let (cluster, tags) = three(healing);
        let (wrong, right) = (tags[place], tags[2]);
        let mut watch = cluster.nodes[&wrong].watch(Caller::anonymous()).on(&cluster);
        let create = pb::WatchCreateRequest { key: "none".into(), ..Default::default() };
        watch
            .request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
        assert!(watch.next().on(&cluster).unwrap().created);
        misapply(&cluster, wrong);
        cluster.put(right, "next", "");
        cluster.run(SOON);
        assert!(cluster.nodes[&wrong].handles.comparison.is_refusing());
        assert_eq!(count(&cluster, right, "first", false), Ok(3));
        assert_eq!(watch.next().on(&cluster), None);
        assert_refuses(&cluster, wrong, Kind::Changes);
        let found = cluster.nodes[&right].reporter().standing();
        assert!(!found.is_refusing && found.differences[0].is_outvoted);
    }
}

#[test]
fn without_a_majority_both_sides_refuse_until_a_third_member_agrees() {
    let (mut cluster, [a, b, c]) = three(healing);
    cluster.kill(c);
    let lease = pb::LeaseGrantRequest { id: 1, ttl: 1 };
    cluster.nodes[&a].lease_grant(&Caller::Internal, lease).on(&cluster).unwrap();
    cluster.run(SOON);
    misapply(&cluster, b);
    cluster.put(a, "next", "");
    cluster.run(SECOND * 3);
    assert_refuses(&cluster, a, Kind::Changes);
    assert_refuses(&cluster, b, Kind::Changes);
    cluster.start(c);
    cluster.run(SECOND * 3);
    assert_eq!(count(&cluster, a, "first", false), Ok(3));
    assert_refuses(&cluster, b, Kind::Changes);
}

#[test]
fn stored_data_is_compared_regularly() {
    for bucket in [Bucket::Key, Bucket::AuthRoles] {
        let (cluster, [a, b, _]) = three(|config| {
            config.revision_times = true;
            config.compare_interval = SECOND * 10;
        });
        cluster.run(SECOND * 12);
        assert!(cluster.nodes[&a].handles.state.lineage.state().stored.is_some());
        assert_no_differences(&cluster);
        let backend = &cluster.nodes[&a].handles.state.backend;
        match bucket {
            Bucket::Key => {
                let all = crate::backend::Contents::all(&**backend, bucket).unwrap();
                backend.put(bucket, all[0].0.clone(), all[1].1.clone());
            }
            _ => backend.put(bucket, "role".into(), "".into()),
        }
        backend.changes.take();
        cluster.run(SECOND * 12);
        assert_refuses(&cluster, a, Kind::Stored);
        assert!(cluster.serves(b));
    }
}

/// Rewrites the applied state as an older release does.
fn downgrade_and_upgrade(cluster: &mut Cluster, tag: Tag) {
    cluster.run(SECOND / 2);
    let backend = cluster.nodes[&tag].handles.state.backend.clone();
    let state = load_state(&backend).unwrap();
    let (key, record) =
        applied_record(&crate::api::coraclepb::AppliedState { lineage: None, ..state });
    backend.put(Bucket::Meta, key, record);
    backend.delete(Bucket::Meta, "lineage".into());
    backend.flush().unwrap();
    cluster.kill(tag);
    cluster.start(tag);
}

#[test]
fn upgraded_members_get_one_origin_and_a_common_digest() {
    let (mut cluster, tags) = three(healing);
    let lineage = |cluster: &Cluster, tag| {
        let lineage = cluster.nodes[&tag].handles.state.lineage.state();
        (lineage.record.origin, lineage.digest_start)
    };
    let (origin, _) = lineage(&cluster, tags[0]);
    downgrade_and_upgrade(&mut cluster, tags[1]);
    assert_eq!(lineage(&cluster, tags[1]), (0, None));
    assert_no_differences(&cluster);
    assert_eq!(lineage(&cluster, tags[1]), (origin, lineage(&cluster, tags[0]).1));

    cluster.partition(&tags, &tags);
    tags.iter().for_each(|tag| downgrade_and_upgrade(&mut cluster, *tag));
    cluster.partition(&tags[..2], &tags[2..]);
    cluster.run(SECOND * 3);
    assert!(matches!(lineage(&cluster, tags[0]), (0, Some(_))), "the third one may have an origin");
    cluster.heal();
    assert_no_differences(&cluster);
    let all = tags.map(|tag| lineage(&cluster, tag));
    assert!(all[0].0 != 0 && all == [all[0]; 3], "{all:?}");
    let applied = cluster.nodes[&tags[0]].progress().applied;
    cluster.run(SECOND * 10);
    assert_eq!(cluster.nodes[&tags[0]].progress().applied, applied, "no further marks");
}

#[test]
fn the_operator_makes_a_member_set_its_files_aside() {
    for adjust in [healing as fn(&mut _), |_| ()] {
        let (mut cluster, [.., c]) = with_only_copy(adjust, 2);
        cluster.start(c);
        assert_refuses(&cluster, c, Kind::Entries);
        cluster.disk(c).open(REPLACE_FILE, true).unwrap();
        assert!(matches!(cluster.nodes[&c].stopped().on(&cluster), StopReason::Damaged(_)));
        cluster.stop(c);
        assert!(repair(&mut cluster, c));
        assert_no_differences(&cluster);
        assert_eq!(count(&cluster, c, "later", false), Ok(2));
        let kept = files(cluster.disk(c));
        let has_key = |bytes: &[u8]| bytes.windows(11).any(|it| it == b"precious/19");
        assert!(has_key(&kept["damaged-db-0000000000000001"]));
        assert!(!kept.contains_key(REPLACE_FILE) && !kept.contains_key("damaged-continued"));
    }
}

#[test]
fn a_repair_takes_no_state_that_lacks_committed_writes() {
    for damaged in ["wal-", "db-"] {
        for writes in [2, 40] {
            let (mut cluster, [.., c]) = with_only_copy(healing, writes);
            destroy(&cluster, c, damaged);
            let names = cluster.disk(c).list().unwrap();
            assert!(!repair(&mut cluster, c), "{damaged} {writes}");
            assert_eq!(cluster.disk(c).list().unwrap(), names);
        }
    }
}

#[test]
fn a_member_that_differs_is_not_repaired_when_its_files_are_damaged_too() {
    let (mut cluster, [.., c]) = with_only_copy(healing, 40);
    cluster.start(c);
    cluster.run(SECOND);
    cluster.kill(c);
    destroy(&cluster, c, "wal-");
    destroy(&cluster, c, "db-");
    assert!(cluster.begin_repair(c).is_none());
}

#[test]
fn a_fetched_state_comes_with_all_terms_whatever_the_asker_has_told() {
    let (cluster, [leader, asker, _]) = three(healing);
    let leader = &cluster.nodes[&leader];
    let asker = &cluster.nodes[&asker];
    let past = Some(asker.handles.comparison.past_for(leader.member_id()));
    let fetch =
        Request::FetchState(FetchState { transfer: 1, chunk: 0, oldest: Some(0), bytes: 0 });
    let request = PeerRequest { past, ..PeerRequest::of(fetch) };
    let past = leader.handle_peer(asker.member_id(), request).on(&cluster).past.unwrap();
    assert!(past.terms.len() > 1 && !past.omits_earlier_terms, "{past:?}");
}

#[test]
fn a_member_that_cannot_read_its_past_needs_a_second_opinion() {
    let (mut cluster, [a, b, c]) = three(healing);
    cluster.kill(c);
    destroy(&cluster, c, "wal-");
    destroy(&cluster, c, "db-");
    cluster.partition(&[b], &[c]);
    assert!(!repair(&mut cluster, c) && cluster.serves(a));
    cluster.heal();
    assert!(repair(&mut cluster, c));
    assert_no_differences(&cluster);
}

/// Members 2 and 3 have joined member 1. While they were down, it has lost its data, or returned to
/// the time before they joined, and has served alone.
pub(super) fn grown_and_rolled_back(is_wiped: bool) -> Cluster {
    let mut cluster = Cluster::with(1, healing);
    fill(&cluster, 1, "first", 3);
    let copy = if is_wiped { vec![(1, Files::new())] } else { copy_all(&cluster, &[1]) };
    for tag in [2, 3] {
        cluster.add_learner(tag, 1);
        cluster.run(HEALTH_INTERVAL * 2);
        let promote = pb::MemberPromoteRequest { id: cluster.nodes[&tag].member_id() };
        cluster.nodes[&1].member_promote(&Caller::Internal, promote).on(&cluster).unwrap();
    }
    fill(&cluster, 1, "later", 5);
    cluster.kill(2);
    cluster.kill(3);
    roll_back(&mut cluster, &copy);
    cluster.start(1);
    fill(&cluster, 1, "alone", 20);
    cluster.start(2);
    cluster.start(3);
    cluster
}

#[test]
fn a_member_that_is_alone_by_its_own_table_neither_serves_nor_blocks_the_others() {
    for (is_wiped, kind) in [(true, Kind::Origin), (false, Kind::Entries)] {
        let mut cluster = grown_and_rolled_back(is_wiped);
        cluster.run(SECOND);
        assert_refuses(&cluster, 1, kind);
        assert_eq!(count(&cluster, 2, "later", false), Ok(5));
        // Only the differences tell it who its peers are.
        cluster.kill(1);
        cluster.disk(1).open(REPLACE_FILE, true).unwrap();
        assert!(repair(&mut cluster, 1));
        assert_no_differences(&cluster);
    }
}

#[test]
fn an_idle_majority_that_has_forgotten_the_end_of_its_term_is_found() {
    let (mut cluster, [a, b, c]) = three(healing);
    let copies = copy_all(&cluster, &[a, b]);
    for tag in [a, b, c] {
        cluster.kill(tag);
    }
    for tag in [a, b] {
        cluster.start(tag);
    }
    cluster.run(SECOND * 2);
    cluster.start(c);
    fill(&cluster, a, "precious", 5);
    cluster.kill(c);
    roll_back(&mut cluster, &copies);
    for tag in [a, b] {
        cluster.start(tag);
    }
    cluster.run(SECOND * 2);
    cluster.start(c);
    cluster.run(SECOND * 2);
    assert_refuses(&cluster, c, Kind::Entries);
}

#[test]
fn removed_members_do_not_outvote_the_one_that_was_forced() {
    let (mut cluster, [a, b, c]) = with_only_copy(healing, 2);
    cluster.start(c);
    assert_refuses(&cluster, c, Kind::Entries);
    cluster.kill(c);
    cluster.start_with(c, |config| config.force_new_cluster = true).unwrap();
    cluster.run(SECOND * 3);
    assert_eq!(count(&cluster, c, "precious", false), Ok(20));
    for tag in [a, b] {
        assert_eq!(cluster.nodes[&tag].stopped().on(&cluster), StopReason::Removed);
    }
}

#[test]
fn a_wiped_member_returns_by_a_repair_and_elects_no_leader_before() {
    for state in [InitialClusterState::Existing, InitialClusterState::New] {
        let (mut cluster, [a, b, c]) = three(healing);
        cluster.partition(&[a, b], &[c]);
        fill(&cluster, a, "acknowledged", 5);
        roll_back(&mut cluster, &[(b, Files::new())]);
        cluster.partition(&[a], &[c]);
        if state == InitialClusterState::New {
            // No member answers the question at its start.
            cluster.start_with(b, |config| config.self_healing = true).unwrap();
            assert!(matches!(cluster.nodes[&b].stopped().on(&cluster), StopReason::Damaged(_)));
            cluster.stop(b);
        }
        cluster.adjust = |config| {
            healing(config);
            config.initial_cluster_state = InitialClusterState::Existing;
        };
        assert!(!repair(&mut cluster, b), "the others are no majority");
        assert!(state == InitialClusterState::New || files(cluster.disk(b)).is_empty());
        cluster.heal();
        assert!(repair(&mut cluster, b));
        assert_eq!(count(&cluster, b, "acknowledged", false), Ok(5));
        assert_no_differences(&cluster);
    }
}

#[test]
fn a_rolled_back_member_acknowledges_no_leader_that_it_has_deposed() {
    let (mut cluster, [a, b, c]) = three(|config| config.election_timeout = SECOND);
    let copy = copy_all(&cluster, &[b]);
    cluster.partition(&[a], &[b, c]);
    cluster.run(SECOND + SOON);
    cluster.nodes[&c].campaign().on(&cluster);
    cluster.until("a new leader", |_| cluster.leader() != a);
    cluster.put(c, "acknowledged/0", "");
    roll_back(&mut cluster, &copy);
    // The new leader sends nothing, but still answers.
    cluster.lose(move |sent| (sent.from == c && !sent.is_answer) || [sent.from, sent.to] == [a, c]);
    assert!(cluster.nodes[&a].handles.leadership.role().is_leader);
    let committed = cluster.nodes[&a].progress().committed;
    let deposed = cluster.nodes[&a].clone();
    let put = pb::PutRequest { key: "lost".into(), ..Default::default() };
    drop(cluster.spawn_on(a, async move { deposed.put(&Caller::Internal, put).await }));
    cluster.start(b);
    cluster.run(SECOND / 2);
    assert_eq!(cluster.nodes[&a].progress().committed, committed);
}

#[test]
fn a_refused_start_changes_no_identity_and_leaves_an_empty_directory_empty() {
    let (mut cluster, [a, b, _]) = three(healing);
    cluster.stop(a);
    cluster.stop(b);
    put_back(cluster.disk(b), &files(cluster.disk(a)), "");
    assert!(cluster.try_start(b).unwrap_err().to_string().contains("not of the same member"));
    cluster.start_with(b, |config| config.force_new_cluster = true).unwrap();
    assert_eq!(count(&cluster, b, "first", false), Ok(3));

    put_back(cluster.disk(a), &Files::new(), "");
    cluster.start_with(a, |config| config.initial_cluster.clear()).unwrap_err();
    assert_eq!(files(cluster.disk(a)), Files::new());
}
