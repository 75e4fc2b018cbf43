//! Tests that a cluster continues from an older state only with a raised revision, or not at all.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, HEALTH_INTERVAL, RunOnCluster, url};
use super::divergence::{count_keys, put_keys, with_self_healing};
use super::lost_logs::{Files, files, restore_files};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::mvccpb::KeyValue;
use crate::auth::Caller;
use crate::error::Error;
use crate::node::{NodeConfig, StartError, StartupWait, StopReason};
use crate::platform::step::Tag;
use crate::platform::{Disk, MemoryDisk};
use crate::recovery::{ForceRejection, RecoveryCause};

const SECOND: Duration = Duration::from_secs(1);
/// The test clocks start in 1970, so each raise goes at least this far.
const RAISED: i64 = 2_000_000_000;

/// A cluster whose disks have file identities, and its tags with the leader first.
fn start<const N: usize>() -> (Cluster, [Tag; N]) {
    let mut cluster = Cluster::unstarted(N as Tag);
    cluster.config_hook = with_self_healing;
    (1..=N as Tag).for_each(|tag| replace_disk(&mut cluster, tag, &Files::new()));
    cluster.start_all();
    let leader = cluster.leader();
    put_keys(&cluster, leader, "first", 3);
    let tags = Vec::from_iter([leader].into_iter().chain(cluster.others(leader)));
    (cluster, tags.try_into().expect("all members run"))
}

/// Kills the member, and gives it a new disk with copies of `files`.
fn replace_disk(cluster: &mut Cluster, tag: Tag, files: &Files) {
    cluster.kill(tag);
    let disk = MemoryDisk::with_identities(cluster.executor.now().as_micros() as u64 * 1_000);
    restore_files(&disk, files, "");
    cluster.disks.insert(tag, Arc::new(disk));
}

fn start_with(
    cluster: &mut Cluster,
    tag: Tag,
    adjust: impl FnOnce(&mut NodeConfig),
) -> Result<(), StartError> {
    cluster.start_with(tag, |config| {
        with_self_healing(config);
        adjust(config);
    })
}

fn force(cluster: &mut Cluster, tag: Tag) -> Result<(), StartError> {
    start_with(cluster, tag, |config| config.force_new_cluster = true)
}

fn get(cluster: &Cluster, tag: Tag, key: &'static str) -> Result<pb::RangeResponse, Error> {
    let request = pb::RangeRequest { key: key.into(), ..Default::default() };
    cluster.nodes[&tag].range(&Caller::anonymous(), request).block_on(cluster)
}

/// Waits until the member serves, and returns its revision.
fn served_revision(cluster: &Cluster, tag: Tag) -> i64 {
    let response = (0..20).find_map(|_| get(cluster, tag, "any").ok());
    response.and_then(|it| it.header).expect("the member serves").revision
}

fn key(cluster: &Cluster, tag: Tag, key: &'static str) -> KeyValue {
    get(cluster, tag, key).expect("a read").kvs.pop().expect("the key exists")
}

/// Puts the key "paid" as a client.
fn pay(cluster: &Cluster, tag: Tag) {
    let put = pb::PutRequest { key: "paid".into(), value: "yes".into(), ..Default::default() };
    cluster.nodes[&tag].put(&Caller::anonymous(), put).block_on(cluster).expect("a put");
}

#[track_caller]
fn assert_serves_nothing(cluster: &Cluster, tag: Tag) {
    for serializable in [false, true] {
        assert!(count_keys(cluster, tag, "first", serializable).is_err());
    }
}

fn last_cause(cluster: &Cluster, tag: Tag) -> Option<RecoveryCause> {
    cluster.nodes[&tag].reporter().recovery_status().last.map(|raise| raise.cause())
}

/// A cluster in which `a` and `c` are down, `b` is down with an older copy of its directory, and
/// only `a` has the acknowledged key "paid".
fn cluster_with_copied_member() -> (Cluster, [Tag; 3]) {
    let (mut cluster, [a, b, c]) = start();
    let copy = files(cluster.disk(b));
    cluster.kill(c);
    pay(&cluster, a);
    cluster.kill(a);
    replace_disk(&mut cluster, b, &copy);
    (cluster, [a, b, c])
}

#[test]
fn forcing_a_lagging_member_raises_the_revision_and_cancels_resumed_watches() {
    let (mut cluster, [a, b, c]) = start();
    cluster.kill(c);
    put_keys(&cluster, a, "lost", 5);
    let seen = served_revision(&cluster, a);
    cluster.kill(a);
    cluster.kill(b);
    force(&mut cluster, c).unwrap();
    assert!(served_revision(&cluster, c) >= RAISED);
    assert_eq!(key(&cluster, c, "first/0").mod_revision, 2, "committed keys keep their revisions");

    let mut watch = cluster.nodes[&c].watch(Caller::anonymous()).block_on(&cluster);
    let create =
        pb::WatchCreateRequest { key: "a".into(), start_revision: seen + 1, ..Default::default() };
    watch.request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(watch.next().block_on(&cluster).unwrap().created);
    assert!(watch.next().block_on(&cluster).unwrap().compact_revision >= RAISED);
    drop(watch);

    // A member that replays the log reaches the same state, and a restart keeps the revision.
    cluster.disks.remove(&a);
    cluster.add_learner(a, c);
    put_keys(&cluster, c, "later", 1);
    let revision = served_revision(&cluster, c);
    assert_eq!(cluster.nodes[&a].info().revision, revision);
    assert_eq!(cluster.nodes[&a].reporter().divergence_status().divergences, []);
    cluster.kill(c);
    cluster.start(c);
    assert_eq!(served_revision(&cluster, c), revision);
}

#[test]
fn uncommitted_writes_of_a_forced_leader_get_new_revisions_in_order() {
    let (mut cluster, [a, b, c]) = start();
    cluster.partition(&[a], &[b, c]);
    for name in ["lock/2", "lock/1", "first/0"] {
        let (node, put) =
            (cluster.nodes[&a].clone(), pb::PutRequest { key: name.into(), ..<_>::default() });
        drop(cluster.spawn_on(a, async move { node.put(&Caller::Internal, put).await }));
        cluster.run(Duration::from_millis(5));
    }
    cluster.run(SECOND);
    put_keys(&cluster, b, "other", 3);
    [a, b, c].into_iter().for_each(|tag| cluster.kill(tag));
    force(&mut cluster, a).unwrap();
    served_revision(&cluster, a);
    let [earlier, later, updated] = ["lock/2", "lock/1", "first/0"].map(|it| key(&cluster, a, it));
    assert!(RAISED < earlier.create_revision && earlier.create_revision < later.create_revision);
    assert!(updated.create_revision == 2 && updated.mod_revision > later.mod_revision);
    assert_eq!(key(&cluster, a, "first/1").mod_revision, 3);
}

#[test]
fn force_is_rejected_beside_a_leader_or_a_newer_log() {
    let (mut cluster, [a, b, c]) = start();
    cluster.kill(c);
    put_keys(&cluster, a, "newer", 1);
    let rejection = |cluster: &mut Cluster| match force(cluster, c) {
        Err(StartError::ForceRejected(rejection)) => rejection,
        other => panic!("{other:?}"),
    };
    assert_matches!(rejection(&mut cluster), ForceRejection::HasLeader(_));
    assert!(cluster.is_available(b));
    cluster.kill(a);
    assert_matches!(rejection(&mut cluster), ForceRejection::NewerLog { .. });
    // The rejected starts have changed nothing.
    cluster.start(c);
    assert!(served_revision(&cluster, c) < RAISED);
    assert_eq!(count_keys(&cluster, c, "newer", false), Ok(1));
}

#[test]
fn an_interrupted_force_is_completed_without_the_flag() {
    let (mut cluster, [a, b, c]) = start();
    [a, b, c].into_iter().for_each(|tag| cluster.kill(tag));
    cluster.slow_down(c, "wal", Duration::from_millis(20));
    force(&mut cluster, c).unwrap();
    assert_eq!(cluster.nodes[&c].reporter().startup_wait(), Some(StartupWait::Recovery));
    cluster.kill(c);
    cluster.start(c);
    assert!(served_revision(&cluster, c) >= RAISED);
    assert!(cluster.nodes[&c].peer_ids().is_empty());
}

#[test]
fn a_forced_copy_at_other_peer_urls_gets_a_new_cluster_id() {
    let (mut cluster, [a, b, _]) = start();
    let (copy, former) = (files(cluster.disk(b)), cluster.nodes[&a].cluster_id());
    replace_disk(&mut cluster, 4, &copy);
    force(&mut cluster, 4).unwrap();
    assert!(served_revision(&cluster, 4) >= RAISED);
    let id = cluster.nodes[&4].cluster_id();
    assert_ne!(id, former);
    cluster.kill(4);
    cluster.start(4);
    assert_eq!(
        (count_keys(&cluster, 4, "first", false), cluster.nodes[&4].cluster_id()),
        (Ok(3), id)
    );
    assert!(cluster.is_available(b) && served_revision(&cluster, a) < RAISED);
}

#[test]
fn an_only_voter_that_is_forced_on_its_own_directory_keeps_its_history() {
    let (mut cluster, [a]) = start();
    let (revision, id) = (served_revision(&cluster, a), cluster.nodes[&a].cluster_id());
    cluster.kill(a);
    start_with(&mut cluster, a, |config| {
        (config.force_new_cluster, config.advertise_peer_urls) = (true, vec![url(9)]);
    })
    .unwrap();
    assert_eq!((served_revision(&cluster, a), cluster.nodes[&a].cluster_id()), (revision, id));
    assert_eq!(last_cause(&cluster, a), None);
}

#[test]
fn a_working_quorum_reports_a_forced_member_and_keeps_serving() {
    let (mut cluster, [a, b, c]) = start();
    let forced = cluster.nodes[&c].member_id();
    cluster.kill(c);
    cluster.partition(&[a, b], &[c]);
    force(&mut cluster, c).unwrap();
    served_revision(&cluster, c);
    cluster.heal();
    cluster.run(SECOND * 2);
    assert_eq!(cluster.nodes[&a].reporter().recovery_status().outsiders, [forced]);
    // The quorum also survives a restart, when the member has no leader to ask.
    cluster.stop(a);
    cluster.start(a);
    cluster.run(SECOND * 2);
    assert!(cluster.is_available(a) && cluster.is_available(b));
}

#[test]
fn lost_members_that_return_together_stop() {
    let (mut cluster, [a, b, c]) = start();
    [a, b, c].into_iter().for_each(|tag| cluster.kill(tag));
    force(&mut cluster, c).unwrap();
    served_revision(&cluster, c);
    cluster.start(a);
    cluster.start(b);
    for tag in [a, b] {
        assert_eq!(cluster.nodes[&tag].stopped().block_on(&cluster), StopReason::Removed);
    }
}

#[test]
fn a_copy_waits_for_the_voter_that_has_the_acknowledged_write() {
    let (mut cluster, [a, b, c]) = cluster_with_copied_member();
    cluster.start(c);
    // The second start shows that the member remembers.
    for _ in 0..2 {
        cluster.kill(b);
        cluster.start(b);
        cluster.run(SECOND * 3);
        assert!(get(&cluster, c, "paid").is_err());
        assert_serves_nothing(&cluster, b);
        let wait = cluster.nodes[&b].reporter().startup_wait();
        assert_eq!(wait, Some(StartupWait::Copy(vec![format!("n{a}")])));
    }
    cluster.start(a);
    assert!(served_revision(&cluster, b) < RAISED);
    assert_eq!(key(&cluster, b, "paid").value, "yes");

    // The directory is now the member's own, so two of three recover from a power failure.
    cluster.run(SECOND);
    [a, b, c].into_iter().for_each(|tag| cluster.kill(tag));
    cluster.start(b);
    cluster.start(c);
    assert!(served_revision(&cluster, b) < RAISED);
}

#[test]
fn accepting_the_loss_raises_the_revision_and_sets_the_write_aside() {
    let (mut cluster, [a, b, c]) = cluster_with_copied_member();
    cluster.start(c);
    // A write and a watch that wait on the other member must not see the old revisions again.
    let (node, put) =
        (cluster.nodes[&c].clone(), pb::PutRequest { key: "new".into(), ..<_>::default() });
    let put = cluster.spawn_on(c, async move { node.put(&Caller::anonymous(), put).await });
    let mut watch = cluster.nodes[&c].watch(Caller::anonymous()).block_on(&cluster);
    start_with(&mut cluster, b, |config| config.accept_data_loss = true).unwrap();
    assert_eq!(cluster.wait(put), Err(Error::TimeoutDueToLeaderFail));
    assert!(served_revision(&cluster, c) >= RAISED);
    assert_eq!(watch.next().block_on(&cluster), None);
    assert_eq!(last_cause(&cluster, c), Some(RecoveryCause::Copy));

    cluster.start(a);
    let overwritten = || cluster.nodes[&a].reporter().recovery_status().overwritten.pop();
    let path = cluster.eventually("the report", overwritten);
    let name = path.rsplit('/').next().unwrap();
    let text = String::from_utf8(files(cluster.disk(a))[name].clone()).unwrap();
    assert!(text.contains(r#"key: b"paid", value: b"yes""#), "{text}");
}

#[test]
fn committed_entries_are_not_set_aside_after_a_crash() {
    let (mut cluster, [a, _, _]) = start();
    pay(&cluster, a);
    cluster.kill(a);
    cluster.start(a);
    let has_copy = || cluster.disk(a).list().unwrap().iter().any(|it| it.contains("-entries"));
    assert!(has_copy());
    cluster.run(SECOND * 2);
    assert!(!has_copy());
}

#[test]
fn a_copy_follows_a_leader_that_has_a_quorum_without_it() {
    let (mut cluster, [a, b, c]) = start();
    let copy = files(cluster.disk(b));
    replace_disk(&mut cluster, b, &copy);
    cluster.partition(&[b], &[c]);
    cluster.start(b);
    put_keys(&cluster, a, "later", 1);
    assert!(served_revision(&cluster, b) < RAISED);
}

#[test]
fn members_that_are_all_copies_raise_the_revision_once() {
    let (mut cluster, tags) = start::<3>();
    let copies = tags.map(|tag| files(cluster.disk(tag)));
    put_keys(&cluster, tags[0], "lost", 2);
    tags.iter().zip(&copies).for_each(|(tag, copy)| replace_disk(&mut cluster, *tag, copy));
    tags.into_iter().for_each(|tag| cluster.start(tag));
    served_revision(&cluster, tags[0]);
    cluster.run(SECOND);
    assert_eq!(tags.map(|tag| served_revision(&cluster, tag)), [RAISED; 3]);
}

#[test]
fn an_only_voter_on_a_copy_raises_the_revision() {
    // A copy that is written over the directory keeps the identities of the files.
    for is_in_place in [false, true] {
        let (mut cluster, [a]) = start();
        let copy = files(cluster.disk(a));
        put_keys(&cluster, a, "lost", 2);
        cluster.stop(a);
        match is_in_place {
            true => copy.iter().for_each(|(name, bytes)| {
                cluster.disk(a).open(name, true).unwrap().write_at(0, bytes).unwrap();
            }),
            false => replace_disk(&mut cluster, a, &copy),
        }
        for _ in 0..2 {
            cluster.start(a);
            assert_eq!(served_revision(&cluster, a), RAISED);
            assert_eq!(last_cause(&cluster, a), Some(RecoveryCause::Copy));
            cluster.kill(a);
        }
    }
}

#[test]
fn an_only_voter_that_has_lost_synced_records_starts_only_if_forced() {
    let (mut cluster, [a]) = start();
    let older = files(cluster.disk(a));
    pay(&cluster, a);
    cluster.kill(a);
    restore_files(cluster.disk(a), &older, "wal-");
    for _ in 0..2 {
        let error = cluster.try_start(a).unwrap_err().to_string();
        assert!(error.contains("coracle restore") && error.contains("--force-new-cluster"));
    }
    force(&mut cluster, a).unwrap();
    assert_eq!(served_revision(&cluster, a), RAISED);
    cluster.kill(a);
    cluster.start(a);
    assert_eq!(served_revision(&cluster, a), RAISED);
}

#[test]
fn an_only_member_without_its_database_and_log_does_not_start_empty() {
    let (mut cluster, [a]) = start();
    cluster.stop(a);
    let mut kept = files(cluster.disk(a));
    kept.retain(|name, _| name == "members");
    replace_disk(&mut cluster, a, &kept);
    assert!(cluster.try_start(a).unwrap_err().to_string().contains("are missing"));
}

#[test]
fn emptied_members_wait_for_the_one_that_has_the_data() {
    let (mut cluster, [a, b, c]) = start();
    cluster.kill(a);
    [b, c].into_iter().for_each(|tag| replace_disk(&mut cluster, tag, &Files::new()));
    for _ in 0..2 {
        [b, c].into_iter().for_each(|tag| cluster.kill(tag));
        [b, c].into_iter().for_each(|tag| cluster.start(tag));
        cluster.run(SECOND * 3);
        assert_serves_nothing(&cluster, b);
        let wait = cluster.nodes[&c].reporter().startup_wait();
        assert_eq!(wait, Some(StartupWait::Empty(vec![format!("n{a}")])));
    }
    cluster.start(a);
    for tag in [b, c] {
        assert_matches!(cluster.nodes[&tag].stopped().block_on(&cluster), StopReason::Corrupt(_));
    }
    assert_eq!(count_keys(&cluster, a, "first", true), Ok(3));
}

#[test]
fn one_member_with_force_bootstrap_starts_a_cluster_without_the_third() {
    let mut cluster = Cluster::unstarted(3);
    cluster.config_hook = with_self_healing;
    cluster.start(1);
    start_with(&mut cluster, 2, |config| config.force_bootstrap = true).unwrap();
    assert_eq!(served_revision(&cluster, 1), 1);
    cluster.start(3);
    assert_eq!(served_revision(&cluster, 3), 1);
}

#[test]
fn the_term_rises_above_those_of_the_lost_history() {
    const WEEK_IN_SECONDS: u64 = 7 * 24 * 60 * 60;
    const START_OF_2027_IN_SECONDS: u64 = 1_798_761_600;
    let (mut cluster, tags) = start::<3>();
    let copies = tags.map(|tag| files(cluster.disk(tag)));
    let mut seen = WEEK_IN_SECONDS;
    for _ in 0..2 {
        for (tag, copy) in tags.into_iter().zip(&copies) {
            replace_disk(&mut cluster, tag, copy);
            cluster.set_clock(tag, (START_OF_2027_IN_SECONDS + WEEK_IN_SECONDS) * 1_000);
        }
        tags.into_iter().for_each(|tag| start_with(&mut cluster, tag, |_| ()).unwrap());
        assert!(served_revision(&cluster, tags[0]) >= RAISED);
        let term = get(&cluster, tags[0], "any").unwrap().header.unwrap().raft_term;
        assert!(term > seen, "{term} after {seen}");
        // Longer than five more elections would take.
        cluster.run(SECOND * 10);
        seen = term + 5;
    }
}

fn add_learner(cluster: &mut Cluster, tag: Tag, leader: Tag) {
    cluster.run(HEALTH_INTERVAL * 2);
    cluster.add_learner(tag, leader);
    cluster.run(HEALTH_INTERVAL * 2);
}

fn add_voter(cluster: &mut Cluster, tag: Tag, leader: Tag) {
    add_learner(cluster, tag, leader);
    let promote = pb::MemberPromoteRequest { id: cluster.nodes[&tag].member_id() };
    cluster.nodes[&leader].member_promote(&Caller::Internal, promote).block_on(cluster).unwrap();
}

#[test]
fn a_copy_waits_for_the_voters_that_were_added_after_it_was_taken() {
    let (mut cluster, [a, b, c]) = start();
    let copy = files(cluster.disk(a));
    [4, 5].into_iter().for_each(|tag| add_voter(&mut cluster, tag, a));
    cluster.run(SECOND);
    [b, c].into_iter().for_each(|tag| cluster.kill(tag));
    pay(&cluster, a);
    [4, 5].into_iter().for_each(|tag| cluster.kill(tag));
    replace_disk(&mut cluster, a, &copy);
    [a, b, c].into_iter().for_each(|tag| cluster.start(tag));
    cluster.run(SECOND * 10);
    assert!(get(&cluster, b, "paid").is_err());
    let wait = cluster.nodes[&a].reporter().startup_wait();
    assert_matches!(wait, Some(StartupWait::Copy(voters)) if voters.len() == 2);
    [4, 5].into_iter().for_each(|tag| cluster.start(tag));
    assert!(served_revision(&cluster, b) < RAISED);
    assert_eq!(key(&cluster, b, "paid").value, "yes");
}

#[test]
fn a_copy_from_before_the_cluster_grew_serves_nothing_beside_it() {
    let (mut cluster, [a]) = start();
    let copy = files(cluster.disk(a));
    [2, 3].into_iter().for_each(|tag| add_voter(&mut cluster, tag, a));
    pay(&cluster, a);
    replace_disk(&mut cluster, a, &copy);
    cluster.wait_for_leader();
    cluster.start(a);
    assert_serves_nothing(&cluster, a);
    assert_eq!(key(&cluster, 2, "paid").value, "yes");
}

#[test]
fn an_only_voter_is_not_forced_beside_a_learner_with_a_newer_log() {
    let (mut cluster, [a]) = start();
    add_learner(&mut cluster, 2, a);
    let copy = files(cluster.disk(a));
    pay(&cluster, a);
    cluster.run(SECOND);
    replace_disk(&mut cluster, a, &copy);
    let forced = force(&mut cluster, a);
    assert_matches!(forced, Err(StartError::ForceRejected(ForceRejection::NewerLog { .. })));
}

#[test]
fn an_outdated_peer_url_does_not_make_a_forced_member_a_copy() {
    let (mut cluster, [_, _, c]) = start();
    cluster.kill(c);
    let forced = start_with(&mut cluster, c, |config| {
        (config.force_new_cluster, config.advertise_peer_urls) = (true, vec![url(9)]);
    });
    assert_matches!(forced, Err(StartError::ForceRejected(ForceRejection::HasLeader(_))));
}
