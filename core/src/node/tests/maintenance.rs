//! Tests automatic maintenance (compaction, corruption checks), and disaster recovery with
//! `--force-new-cluster`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;

use super::cluster::{Cluster, RunOnCluster, TestNode, url};
use super::requests::{INTERNAL, get, put};
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::AlarmType;
use crate::api::mvccpb::KeyValue;
use crate::backend::{Backend, BackendOptions, Bucket, Contents};
use crate::error::Error;
use crate::node::{AutoCompaction, NodeConfig};
use crate::platform::MemoryDisk;
use crate::platform::step::Tag;
use crate::snapshot::{Import, NewCluster};

/// Changes the value of the oldest key on the disk, as a broken disk or a bug might.
fn corrupt(disk: &MemoryDisk) {
    let backend = Backend::open(Arc::new(disk.clone()), BackendOptions::default()).expect("opens");
    let (key, stored) = backend.all_entries(Bucket::Key).expect("a scan").remove(0);
    let kv = KeyValue::decode(stored).expect("a key-value");
    let changed = KeyValue { value: b"corrupt".to_vec().into(), ..kv };
    backend.put(Bucket::Key, key, changed.encode_to_vec().into());
    backend.flush().expect("a flush");
}

fn corrupt_alarms(node: &TestNode) -> Vec<u64> {
    let alarms = node.info().alarms.into_iter();
    alarms.filter(|alarm| alarm.alarm() == AlarmType::Corrupt).map(|a| a.member_id).collect()
}

/// Starts a cluster of three with a few keys, and stops a follower; returns the cluster and the
/// follower's tag.
fn cluster_with_stopped_follower(adjust: fn(&mut NodeConfig)) -> (Cluster, Tag) {
    let mut cluster = Cluster::with_config(3, adjust);
    let leader = cluster.wait_for_leader();
    for key in ["a", "b", "c"] {
        cluster.nodes[&leader].put(&INTERNAL, put(key, "value")).block_on(&cluster).expect("a put");
    }
    let follower = *cluster.nodes.keys().find(|number| **number != leader).expect("a follower");
    let revision = cluster.nodes[&leader].info().revision;
    cluster.eventually("the follower has all keys", || {
        (cluster.nodes[&follower].info().revision == revision).then_some(())
    });
    cluster.stop(follower);
    (cluster, follower)
}

#[test]
fn cmp_06_the_leader_compacts_automatically() {
    let periodic = |config: &mut NodeConfig| {
        config.auto_compaction = Some(AutoCompaction::Periodic(Duration::from_millis(500)));
    };
    let cluster = Cluster::with_config(3, periodic);
    let leader = cluster.wait_for_leader();
    for round in 0..3 {
        cluster.nodes[&leader]
            .put(&INTERNAL, put("a", &round.to_string()))
            .block_on(&cluster)
            .expect("a put");
    }
    cluster.eventually("all members have compacted", || {
        let mut nodes = cluster.nodes.values();
        nodes.all(|node| node.info().compact_revision == 4).then_some(())
    });
    let old = pb::RangeRequest { revision: 2, ..get("a") };
    let error = cluster.nodes[&leader]
        .range(&INTERNAL, old)
        .block_on(&cluster)
        .expect_err("it is compacted");
    assert_eq!(error, Error::Compacted);
}

#[test]
fn mnt_03_the_periodic_check_raises_the_alarm_for_the_corrupt_member() {
    let (mut cluster, follower) = cluster_with_stopped_follower(|config| {
        config.corrupt_check_time = Duration::from_millis(300);
    });
    let leader = cluster.wait_for_leader();
    assert!(corrupt_alarms(&cluster.nodes[&leader]).is_empty());
    corrupt(cluster.disk(follower));
    cluster.try_start(follower).expect("it starts without a check");
    let corrupt = cluster.nodes[&follower].member_id();
    for node in cluster.nodes.values() {
        cluster.eventually("the alarm", || (corrupt_alarms(node) == [corrupt]).then_some(()));
        assert_eq!(
            node.put(&INTERNAL, put("a", "x")).block_on(&cluster).expect_err("no writes"),
            Error::Corrupt
        );
        node.range(&INTERNAL, get("a")).block_on(&cluster).expect("reads are answered");
    }
}

#[test]
fn mnt_03_the_compact_check_reports_the_minority() {
    let (mut cluster, follower) = cluster_with_stopped_follower(|config| {
        config.compact_hash_check = Some(Duration::from_millis(300));
    });
    corrupt(cluster.disk(follower));
    cluster.try_start(follower).expect("it starts without a check");
    let leader = cluster.wait_for_leader();
    let compact = pb::CompactionRequest { revision: 4, physical: false };
    cluster.nodes[&leader].compact(&INTERNAL, compact).block_on(&cluster).expect("a compaction");
    let corrupt = cluster.nodes[&follower].member_id();
    let node = &cluster.nodes[&leader];
    cluster.eventually("the alarm", || (corrupt_alarms(node) == [corrupt]).then_some(()));
}

#[test]
fn mnt_03_the_initial_check_keeps_a_corrupt_member_from_starting() {
    let (mut cluster, follower) =
        cluster_with_stopped_follower(|config| config.initial_corrupt_check = true);
    corrupt(cluster.disk(follower));
    let error = cluster.try_start(follower).expect_err("it is corrupt").to_string();
    assert!(error.ends_with(" found data inconsistency with peers"), "{error}");
}

#[test]
fn mnt_03_the_initial_check_passes_on_a_healthy_member() {
    let (mut cluster, follower) =
        cluster_with_stopped_follower(|config| config.initial_corrupt_check = true);
    cluster.try_start(follower).expect("it is sound");
}

#[test]
fn mnt_02_small_quota_works_as_in_etcd() {
    let cluster = Cluster::with_config(1, |config| config.quota_backend_bytes = 53_248);
    let node = &cluster.nodes[&1];
    node.put(&INTERNAL, put("first", "small")).block_on(&cluster).expect("a small put");
    let chunk = "b".repeat(4096);
    cluster.eventually("the quota is reached", || {
        (node.put(&INTERNAL, put("second", &chunk)).block_on(&cluster) == Err(Error::NoSpace))
            .then_some(())
    });
    let revision = node.info().revision;
    let compact = pb::CompactionRequest { revision, physical: true };
    node.compact(&INTERNAL, compact).block_on(&cluster).expect("a compaction");
    node.defragment(&INTERNAL, pb::DefragmentRequest {})
        .block_on(&cluster)
        .expect("a defragmentation");
    let disarm = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Deactivate as i32,
        member_id: node.member_id(),
        alarm: AlarmType::Nospace as i32,
    };
    node.alarm(&INTERNAL, disarm).block_on(&cluster).expect("the alarm ends");
    node.put(&INTERNAL, put("third", "small")).block_on(&cluster).expect("there is room again");
}

#[test]
fn mnt_02_a_member_checks_its_own_quota_for_forwarded_writes() {
    let adjust = |config: &mut NodeConfig| {
        if config.name == "n1" {
            config.quota_backend_bytes = 65_536;
        }
    };
    let cluster = Cluster::with_config(2, adjust);
    let [small, large] = [1, 2].map(|number| cluster.nodes[&number].clone());
    small.put(&INTERNAL, put("k", &"v".repeat(1024))).block_on(&cluster).expect("a small put");
    large
        .put(&INTERNAL, put("k", &"v".repeat(65_536)))
        .block_on(&cluster)
        .expect("member 2 has room for it");
    cluster.eventually("member 1 raises the alarm", || {
        let alarms = large.info().alarms;
        let raised = alarms.iter().any(|alarm| alarm.alarm() == AlarmType::Nospace);
        raised.then(|| assert_eq!(alarms[0].member_id, small.member_id()))
    });
    assert_eq!(large.put(&INTERNAL, put("k", "v")).block_on(&cluster), Err(Error::NoSpace));
    large.range(&INTERNAL, get("k")).block_on(&cluster).expect("reads go on");
}

/// Makes a compaction remove one revision, and then pause for longer than any test runs.
fn pause_compactions(config: &mut NodeConfig) {
    config.compaction_batch_limit = 1;
    config.compaction_sleep_interval = Some(Duration::from_secs(3600));
}

/// Starts a member with 4 MiB of earlier revisions of one key, whose compaction has only begun.
fn cluster_mid_compaction() -> Cluster {
    let cluster = Cluster::with_config(1, pause_compactions);
    let node = &cluster.nodes[&1];
    let chunk = "b".repeat(64 * 1024);
    for _ in 0..64 {
        node.put(&INTERNAL, put("a", &chunk)).block_on(&cluster).expect("a put");
    }
    cluster
        .eventually("all is written", || (node.info().db_size > UNCOMPACTED_BYTES).then_some(()));
    let compact = pb::CompactionRequest { revision: node.info().revision, physical: false };
    node.compact(&INTERNAL, compact).block_on(&cluster).expect("a compaction");
    cluster
}

/// A lower bound on the backend size of [`cluster_mid_compaction`] while it still contains the
/// earlier revisions.
const UNCOMPACTED_BYTES: u64 = 2 << 20;

#[test]
fn mnt_05_a_defragmentation_after_a_compaction_frees_its_space() {
    let cluster = cluster_mid_compaction();
    let node = &cluster.nodes[&1];
    node.defragment(&INTERNAL, pb::DefragmentRequest {})
        .block_on(&cluster)
        .expect("a defragmentation");
    assert!(node.info().db_size < UNCOMPACTED_BYTES, "{}", node.info().db_size);
}

#[test]
fn cfg_01_a_backend_with_much_unused_space_is_defragmented_at_the_start() {
    let mut cluster = cluster_mid_compaction();
    for smaller in [false, true] {
        cluster.stop(1);
        cluster.config_hook = match smaller {
            false => |config| {
                pause_compactions(config);
                config.bootstrap_defrag_threshold = 1 << 30;
            },
            true => |config| config.bootstrap_defrag_threshold = 1 << 20,
        };
        cluster.try_start(1).expect("it starts");
        let size = cluster.nodes[&1].info().db_size;
        assert_eq!(size < UNCOMPACTED_BYTES, smaller, "{size}");
    }
    let kvs = cluster.nodes[&1].range(&INTERNAL, get("a")).block_on(&cluster).expect("a read").kvs;
    assert_eq!(kvs[0].value.len(), 64 * 1024);
}

#[test]
fn fs_04_force_new_cluster_keeps_the_data() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    cluster.nodes[&leader].put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
    for number in 1..=3 {
        cluster.stop(number);
    }
    assert_recovers_alone(&mut cluster, leader);
}

#[test]
fn fs_04_force_new_cluster_works_for_a_member_missing_from_its_own_table() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    for node in cluster.nodes.values() {
        node.wait_until_published().block_on(&cluster);
    }
    cluster.nodes[&leader].put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
    let id = cluster.nodes[&leader].member_id();
    for number in 1..=3 {
        cluster.stop(number);
    }
    // The member now looks as if its log had not yet contained its own addition.
    forget_member(cluster.disk(leader), id);
    assert_recovers_alone(&mut cluster, leader);
}

#[test]
fn fs_04_initial_members_that_were_never_logged_are_removed() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    for node in cluster.nodes.values() {
        node.wait_until_published().block_on(&cluster);
    }
    cluster.nodes[&leader].put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
    let ids: Vec<u64> = cluster.nodes.values().map(|node| node.member_id()).collect();
    for number in 1..=3 {
        cluster.stop(number);
    }
    for id in ids {
        forget_member(cluster.disk(leader), id);
    }
    assert_recovers_alone(&mut cluster, leader);
}

#[test]
fn fs_04_force_new_cluster_promotes_a_learner() {
    let mut cluster = Cluster::new(1);
    cluster.nodes[&1].put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
    let urls = vec![url(2)];
    let add = pb::MemberAddRequest { peer_ur_ls: urls, is_learner: true };
    cluster.nodes[&1].member_add(&INTERNAL, add).block_on(&cluster).expect("member add");
    cluster.join(2);
    let revision = cluster.nodes[&1].info().revision;
    cluster.eventually("the learner has the key and its own record", || {
        let node = &cluster.nodes[&2];
        (node.info().revision == revision && node.reporter().is_learner()).then_some(())
    });
    cluster.stop(1);
    cluster.stop(2);
    assert_recovers_alone(&mut cluster, 2);
}

#[test]
fn fs_04_force_new_cluster_works_for_a_restored_member() {
    let mut cluster = Cluster::new(3);
    for number in 1..=3 {
        cluster.stop(number);
    }
    let initial: Vec<_> = (1..=3).map(|number| (format!("n{number}"), url(number))).collect();
    let new = NewCluster::new(&initial, "etcd-cluster", "n2", &[url(2)]).expect("a cluster");
    let disk = MemoryDisk::default();
    let mut import = Import::create(Arc::new(disk.clone()), 100).expect("an empty disk");
    let revision = Bytes::from_static(b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0");
    let kv = KeyValue {
        key: b"a".to_vec().into(),
        value: b"1".to_vec().into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        lease: 0,
    };
    import.add_entry("key", revision, kv.encode_to_vec().into()).expect("an entry");
    import.finish(&new).expect("a member");
    cluster.disks.insert(2, Arc::new(disk));
    assert_recovers_alone(&mut cluster, 2);
}

/// Removes member `id` from the stored member list of the stopped node.
fn forget_member(disk: &MemoryDisk, id: u64) {
    let backend = Backend::open(Arc::new(disk.clone()), BackendOptions::default()).expect("opens");
    backend.delete(Bucket::Members, Bytes::copy_from_slice(&id.to_be_bytes()));
    backend.flush().expect("a flush");
}

/// Restarts the stopped node `number` with `--force-new-cluster`, and then again without the flag.
/// The node must have the value `1` for the key `a`.
fn assert_recovers_alone(cluster: &mut Cluster, number: Tag) {
    cluster.config_hook = |config| config.force_new_cluster = true;
    cluster.try_start(number).expect("it starts alone");
    let node = cluster.nodes[&number].clone();
    let kvs =
        node.range(&INTERNAL, get("a")).block_on(cluster).expect("a read without the others").kvs;
    assert_eq!(&kvs[0].value[..], b"1");
    node.put(&INTERNAL, put("a", "2")).block_on(cluster).expect("a write without the others");
    node.wait_until_published().block_on(cluster);
    let alone = |members: Vec<pb::Member>| {
        let [own] = &members[..] else { return None };
        assert_eq!(own.id, node.member_id());
        // Client URLs are published only through the log. Without them, the member list may still
        // be the one seeded from the flags.
        let is_recorded = !own.client_ur_ls.is_empty();
        (is_recorded && own.name == format!("n{number}") && !own.is_learner).then_some(())
    };
    cluster.eventually("it is alone", || {
        let list = pb::MemberListRequest { linearizable: true };
        alone(node.member_list(&INTERNAL, list).block_on(cluster).expect("the members").members)
    });

    // Starts the member without the flag, and adds a member.
    cluster.stop(number);
    cluster.config_hook = |_| ();
    cluster.try_start(number).expect("it starts as ever");
    let node = cluster.nodes[&number].clone();
    assert_eq!(
        &node.range(&INTERNAL, get("a")).block_on(cluster).expect("a read").kvs[0].value[..],
        b"2"
    );
    let urls = vec!["http://127.0.0.1:10009".to_owned()];
    let add = pb::MemberAddRequest { peer_ur_ls: urls, is_learner: false };
    let members = node.member_add(&INTERNAL, add).block_on(cluster).expect("member add").members;
    assert_eq!(members.len(), 2, "{members:?}");
    assert!(members.iter().any(|member| member.id == node.member_id()), "{members:?}");
}

#[test]
fn small_writes_share_flushes_and_survive_a_crash_before_a_flush() {
    let mut cluster =
        Cluster::with_config(1, |it| it.small_flush_interval = Duration::from_secs(3));
    let only = cluster.wait_for_leader();
    let flushes_for = |puts: usize, size: usize| {
        let flushes = || cluster.nodes[&only].metrics().backend_commit.histogram().count;
        let before = flushes();
        for _ in 0..puts {
            cluster.put(only, "a", vec![0; size]);
            cluster.run(Duration::from_millis(250));
        }
        flushes() - before
    };
    cluster.run(Duration::from_secs(30));
    assert_eq!(flushes_for(6, 700), 6, "the first ones after a pause");
    assert_eq!(flushes_for(120, 700), 10);
    assert_eq!(flushes_for(2, 600_000), 2);
    assert_eq!(flushes_for(1, 700), 0);
    cluster.kill(only);
    cluster.start(only);
    cluster.wait_for_leader();
    let found =
        cluster.nodes[&only].range(&INTERNAL, get("a")).block_on(&cluster).expect("a range");
    assert_eq!(found.kvs[0].version, 129);
}

#[test]
fn killed_member_replays_unflushed_writes_without_a_leader() {
    let mut cluster =
        Cluster::with_config(3, |it| it.small_flush_interval = Duration::from_secs(60));
    let leader = cluster.leader();
    for _ in 0..20 {
        cluster.put(leader, "a", vec![0]);
        cluster.run(Duration::from_millis(250));
    }
    for tag in cluster.others(leader).into_iter().chain([leader]) {
        cluster.kill(tag);
    }
    cluster.start(leader);
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.nodes[&leader].progress().revision, 21);
}
