//! Tests revision timestamps while a clock is wrong.

use std::time::Duration;

use coracle_api::moment::MomentRequest;

use super::cluster::{Cluster, RunOnCluster};
use crate::auth::Caller;
use crate::error::Error;

const YEAR_MILLIS: u64 = 365 * 86_400_000;

#[test]
fn a_leader_whose_clock_is_a_year_ahead_uses_the_time_of_its_peers() {
    let cluster = Cluster::with_config(3, |config| config.revision_times = true);
    let leader = cluster.leader();
    cluster.set_clock(leader, YEAR_MILLIS);
    cluster.put(leader, "k", "v");
    let time = cluster.nodes[&leader].cluster_clock().revision_time(2).expect("a time");
    assert!(time.abs_diff(cluster.executor.now().as_millis() as u64) < 1_000, "{time}");
}

#[test]
fn probes_find_a_wrong_clock_and_a_dead_link_between_followers() {
    let cluster = Cluster::with_config(3, |config| {
        config.revision_times = true;
        config.probe_interval = Duration::from_secs(4);
    });
    let leader = cluster.leader();
    let [one, other] = cluster.others(leader).try_into().unwrap();
    let heard_by =
        |tag| cluster.nodes[&tag].reporter().contact(cluster.nodes[&other].member_id()).unwrap();
    cluster.set_clock(other, 600_000);
    cluster.run(Duration::from_secs(10));
    assert!(heard_by(one).clock_ahead_ms.unwrap().abs_diff(600_000) < 100);
    cluster.partition(&[one], &[other]);
    cluster.run(Duration::from_secs(10));
    assert!(heard_by(one).is_unresponsive && heard_by(one).silent_for >= Duration::from_secs(10));
    assert!(!heard_by(leader).is_unresponsive);
    cluster.heal();
    cluster.run(Duration::from_secs(3));
    assert!(!heard_by(one).is_unresponsive);
}

fn revision_at(cluster: &Cluster, unix_millis: u64) -> Result<i64, Error> {
    let request = MomentRequest { revision: 0, unix_millis: Some(unix_millis), serializable: true };
    cluster.nodes[&1]
        .inspector()
        .moment(&Caller::Internal, request)
        .block_on(cluster)
        .map(|it| it.revision)
}

/// Sets the clock of the single member `ahead_millis` ahead, writes once, and runs for a second.
fn write_with_clock(cluster: &Cluster, ahead_millis: u64) {
    cluster.set_clock(1, ahead_millis);
    cluster.put(1, "k", "v");
    cluster.run(Duration::from_secs(1));
}

fn single_member() -> Cluster {
    let cluster = Cluster::with_config(1, |config| config.revision_times = true);
    cluster.run(Duration::from_secs(1));
    cluster
}

#[test]
fn only_writes_during_a_short_clock_jump_lack_timestamps() {
    let cluster = single_member();
    for ahead in [0, YEAR_MILLIS, 0, 0] {
        write_with_clock(&cluster, ahead);
    }
    let node = &cluster.nodes[&1];
    assert!(
        node.cluster_clock()
            .revision_time(3)
            .expect_err("no time")
            .message()
            .contains("had just jumped")
    );
    let time = node.cluster_clock().revision_time(4).expect("a time");
    assert!(time < YEAR_MILLIS);
    assert_eq!(revision_at(&cluster, time + 500), Ok(4));
    assert_eq!(revision_at(&cluster, node.cluster_clock().cluster_time()), Ok(5));
    revision_at(&cluster, time - 500).expect_err("revision 3 may be before or after it");
}

#[test]
fn lasting_clock_jump_is_accepted_and_its_correction_fails_time_lookups() {
    let cluster = single_member();
    write_with_clock(&cluster, 0);
    for ahead in [YEAR_MILLIS, 0] {
        write_with_clock(&cluster, ahead);
        cluster.run(Duration::from_secs(300));
        write_with_clock(&cluster, ahead);
    }
    let node = &cluster.nodes[&1];
    assert!(
        node.cluster_clock().revision_time(3).is_err()
            && node.cluster_clock().revision_time(5).is_err()
    );
    assert!(node.cluster_clock().revision_time(4).expect("a time") > YEAR_MILLIS);
    assert_eq!(node.cluster_clock().revision_time(6), node.cluster_clock().revision_time(4));
    revision_at(&cluster, node.cluster_clock().cluster_time()).expect_err("the time is unknown");
}

#[test]
fn member_ignores_its_clock_if_it_is_a_year_ahead_at_startup() {
    let mut cluster = single_member();
    write_with_clock(&cluster, 0);
    cluster.stop(1);
    cluster.set_clock(1, YEAR_MILLIS);
    cluster.start(1);
    write_with_clock(&cluster, YEAR_MILLIS);
    write_with_clock(&cluster, 0);
    assert!(cluster.nodes[&1].cluster_clock().revision_time(4).expect("a time") < YEAR_MILLIS);
}
