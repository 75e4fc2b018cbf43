//! Tests automatic compaction, defragmentation and disarming of NOSPACE.

use std::time::Duration;

use super::cluster::{Cluster, RunOnCluster};
use super::self_healing::journal_count;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller::Internal;
use crate::error::Error;
use crate::node::{AutoCompaction, NodeConfig};
use crate::platform::Disk;
use crate::platform::journal::Action;
use crate::platform::step::Tag;

const SECOND: Duration = Duration::from_secs(1);

fn small_quota(config: &mut NodeConfig) {
    (config.self_healing, config.quota_backend_bytes) = (true, 1_000_000);
}

fn put(cluster: &Cluster, tag: Tag) -> Result<i64, Error> {
    let request =
        pb::PutRequest { key: "key".into(), value: vec![1; 10_000].into(), ..Default::default() };
    Ok(cluster.nodes[&tag].put(&Internal, request).block_on(cluster)?.header.unwrap().revision)
}

fn compact(cluster: &Cluster, tag: Tag) {
    let request =
        pb::CompactionRequest { revision: cluster.nodes[&tag].info().revision, physical: false };
    cluster.nodes[&tag].compact(&Internal, request).block_on(cluster).unwrap();
}

fn fill_to_quota(cluster: &Cluster) {
    while put(cluster, 1).is_ok() {
        cluster.run(SECOND / 20);
    }
    cluster.run(SECOND);
    assert_eq!(put(cluster, 2), Err(Error::NoSpace));
}

#[test]
fn compaction_triggers_rolling_defragmentation_and_writes_resume() {
    let mut cluster =
        Cluster::with_config(3, |config| config.limits.large_value_bytes = usize::MAX);
    (1..=3).for_each(|tag| cluster.stop(tag));
    cluster.config_hook = small_quota;
    cluster.start_all();
    fill_to_quota(&cluster);
    (1..=3).for_each(|tag| cluster.slow_down(tag, "backend", SECOND / 50));
    let before = [1, 2, 3].map(|tag| (tag, journal_count(&cluster, tag, Action::Defragment)));
    compact(&cluster, 1);
    cluster.run_until("no alarm", |nodes| {
        assert!(nodes.values().map(|node| node.metrics().defrag_inflight.get()).sum::<u64>() <= 1);
        nodes.values().all(|node| node.info().alarms.is_empty())
    });
    for (tag, before) in before {
        put(&cluster, tag).unwrap();
        assert_eq!(journal_count(&cluster, tag, Action::Defragment), before + 1);
        assert!(!cluster.disk(tag).list().unwrap().iter().any(|name| name.starts_with("values-")));
    }
}

#[test]
fn a_returning_member_compacts_before_it_applies_more() {
    let mut cluster = Cluster::with_config(3, |config| config.quota_backend_bytes = 1_000_000);
    put(&cluster, 1).unwrap();
    cluster.stop(3);
    cluster.run(SECOND * 5);
    for _ in 0..8 {
        (0..50).for_each(|_| _ = put(&cluster, 1).unwrap());
        compact(&cluster, 1);
        cluster.run(SECOND);
    }
    cluster.start(3);
    let revision = put(&cluster, 1).unwrap();
    cluster.run_until("the catch-up", |nodes| nodes[&3].info().revision == revision);
    cluster.run(SECOND * 5);
    let size = |tag| cluster.nodes[&tag].handles.state.backend.size();
    assert!(size(3) <= size(1) * 11 / 10, "{} and {}", size(3), size(1));
    assert!(cluster.nodes.values().all(|node| node.info().alarms.is_empty()));
}

#[test]
fn a_returning_member_raises_no_alarm_for_a_size_that_the_cluster_has_left_behind() {
    let mut cluster = Cluster::with_config(3, small_quota);
    cluster.stop(3);
    cluster.run(SECOND * 5);
    fill_to_quota(&cluster);
    compact(&cluster, 1);
    cluster.run_until("no alarm", |nodes| nodes[&1].info().alarms.is_empty());
    let revision = put(&cluster, 1).unwrap();
    let smaller = |config: &mut NodeConfig| {
        (config.self_healing, config.quota_backend_bytes) = (true, 800_000);
    };
    cluster.start_with(3, smaller).unwrap();
    for _ in 0..1_000 {
        cluster.run(SECOND / 50);
        assert!(cluster.nodes[&1].info().alarms.is_empty());
    }
    assert_eq!(put(&cluster, 3), Ok(revision + 1));
}

#[test]
fn majority_disarms_nospace_and_a_rejoining_full_member_raises_it() {
    let mut cluster = Cluster::with_config(3, small_quota);
    fill_to_quota(&cluster);
    cluster.stop(3);
    compact(&cluster, 1);
    cluster.run_until("no alarm", |nodes| nodes[&1].info().alarms.is_empty());
    cluster.start_with(3, |config| config.quota_backend_bytes = 500_000).unwrap();
    put(&cluster, 1).unwrap();
    cluster.run(SECOND * 2);
    assert_eq!(put(&cluster, 1), Err(Error::NoSpace));
}

#[test]
fn an_alarm_raised_by_a_client_is_not_disarmed() {
    let cluster = Cluster::with_config(1, small_quota);
    let raise = pb::AlarmRequest { action: 1, member_id: 1, alarm: pb::AlarmType::Nospace as i32 };
    cluster.nodes[&1]
        .alarm(&crate::auth::Caller::Client(Default::default()), raise)
        .block_on(&cluster)
        .unwrap();
    cluster.run(SECOND);
    assert_eq!(put(&cluster, 1), Err(Error::NoSpace));
}

#[test]
fn space_compaction_keeps_history_within_quota_and_retention() {
    let cluster = Cluster::with_config(3, |config| {
        small_quota(config);
        config.auto_compaction = Some(AutoCompaction::Space(SECOND));
    });
    let mut written = Vec::new();
    for number in 0..400 {
        let started = cluster.executor.now();
        written.push((put(&cluster, 1 + number % 3).unwrap(), started));
        // The last 200 puts are sent without pauses, at more than a quota's worth per second, and
        // so are throttled.
        if number < 200 {
            cluster.run(SECOND / 10);
        }
        let info = cluster.nodes[&1].info();
        assert!(number >= 200 || info.revision - info.compact_revision >= info.revision.min(35));
        let mut young = written.iter().filter(|(_, at)| *at + SECOND > cluster.executor.now());
        assert!(young.all(|(revision, _)| *revision > info.compact_revision));
    }
}

#[test]
fn retained_history_above_the_quota_raises_the_alarm_until_it_ages_out() {
    let cluster = Cluster::with_config(2, |config| {
        small_quota(config);
        config.auto_compaction = Some(AutoCompaction::Space(SECOND * 15));
    });
    fill_to_quota(&cluster);
    cluster.run_until("no alarm", |nodes| nodes[&1].info().alarms.is_empty());
    put(&cluster, 1).unwrap();
}
