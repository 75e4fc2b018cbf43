//! Tests the cluster version, protocol negotiation and version checks (CL-07, FS-01).

use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, RunOnCluster};
use super::requests::INTERNAL;
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::downgrade_request::DowngradeAction;
use crate::backend::{Backend, BackendOptions};
use crate::cluster::{ClusterVersion, Version};
use crate::platform::MemoryDisk;

fn version(minor: u64) -> Version {
    Version { major: 3, minor }
}

/// Waits until every node reports the cluster version `3.minor`.
fn wait_for_version(cluster: &Cluster, minor: u64) {
    cluster.eventually(&format!("version 3.{minor}"), || {
        let mut nodes = cluster.nodes.values();
        nodes.all(|node| node.reporter().cluster_version() == Some(version(minor))).then_some(())
    });
}

#[test]
fn cl_07_the_cluster_version_is_that_of_its_oldest_member() {
    let mut cluster = Cluster::unstarted(3);
    cluster.fake_release(3, Some("3.6.4"));
    for number in 1..=2 {
        cluster.try_start(number).expect("a node starts");
    }
    cluster.wait_for_leader();
    let early = cluster.nodes[&1].reporter().cluster_version();
    assert_ne!(early, Some(version(7)), "the third has not said what it speaks");
    // The third node must not become the leader, because it would use its own real version.
    cluster.config_hook = |config| config.election_timeout = Duration::from_secs(30);
    cluster.try_start(3).expect("a node starts");
    wait_for_version(&cluster, 6);
    let status = cluster.nodes[&1]
        .status(&INTERNAL, pb::StatusRequest {})
        .block_on(&cluster)
        .expect("status");
    assert_eq!(status.storage_version, "3.6.0");
    // The third node now reports the same release as the others.
    cluster.fake_release(3, None);
    wait_for_version(&cluster, 7);
}

#[test]
fn cl_07_the_cluster_has_the_oldest_version_until_all_members_respond() {
    let mut cluster = Cluster::unstarted(3);
    for number in 1..=2 {
        cluster.try_start(number).expect("a node starts");
    }
    wait_for_version(&cluster, 0);
    cluster.try_start(3).expect("a node starts");
    wait_for_version(&cluster, 7);
}

#[test]
fn mnt_09_a_downgrade_lowers_the_cluster_version_until_it_is_cancelled() {
    let cluster = Cluster::with_config(3, |config| {
        config.downgrade_check_time = Duration::ZERO;
    });
    wait_for_version(&cluster, 7);
    let leader = cluster.wait_for_leader();
    let node = &cluster.nodes[&leader];
    let enable =
        pb::DowngradeRequest { action: DowngradeAction::Enable as i32, version: "3.6".to_owned() };
    node.downgrade(&INTERNAL, enable).block_on(&cluster).expect("a downgrade");
    wait_for_version(&cluster, 6);
    assert!(node.reporter().downgrade_info().enabled, "this release still runs");
    let cancel = pb::DowngradeRequest { action: DowngradeAction::Cancel as i32, ..<_>::default() };
    node.downgrade(&INTERNAL, cancel).block_on(&cluster).expect("it is called off");
    wait_for_version(&cluster, 7);
}

#[test]
fn fs_01_the_data_of_a_newer_release_is_not_changed() {
    let mut cluster = Cluster::new(1);
    wait_for_version(&cluster, 7);
    cluster.stop(1);
    let disk: Arc<MemoryDisk> = cluster.disks[&1].clone();
    let backend = Arc::new(Backend::open(disk, BackendOptions::default()).expect("opens"));
    ClusterVersion::open(backend.clone()).expect("opens").set(version(8));
    backend.flush().expect("a flush");
    drop(backend);
    let error = cluster.try_start(1).expect_err("the data is newer").to_string();
    let expected = "invalid downgrade; server version is lower than determined cluster version";
    assert!(error.starts_with(expected), "{error}");
}

/// Waits until every node reports that the cluster uses `protocol`.
fn wait_for_protocol(cluster: &Cluster, protocol: u32) {
    cluster.eventually(&format!("protocol {protocol}"), || {
        cluster.nodes.values().all(|node| node.reporter().protocol() == protocol).then_some(())
    });
}

#[test]
fn a_cluster_upgrades_its_protocol_once_all_members_support_it() {
    let mut cluster = Cluster::unstarted(3);
    // The node with the older protocol must not become the leader, because it would never propose a
    // protocol upgrade.
    cluster.config_hook = |config| {
        config.election_timeout = Duration::from_secs(30);
        config.newest_protocol = 1;
    };
    cluster.try_start(1).expect("a node of this release");
    cluster.config_hook = |config| config.newest_protocol = 2;
    for number in 2..=3 {
        cluster.try_start(number).expect("a node of the next release");
    }
    wait_for_version(&cluster, 7);
    let polls = cluster.members_responses(1);
    cluster.eventually("the leader asks the first what it knows", || {
        (cluster.members_responses(1) > polls + 1).then_some(())
    });
    wait_for_protocol(&cluster, 1);
    cluster.stop(1);
    cluster.try_start(1).expect("it is upgraded");
    wait_for_protocol(&cluster, 2);
}
