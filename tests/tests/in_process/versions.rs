//! Tests the cluster's version, which is that of its oldest member, and the rejection of members
//! that are too old (CL-07, FS-01). The members also agree on a protocol in this way.

use std::sync::Arc;
use std::time::Duration;

use coracle_core::api::etcdserverpb as pb;
use coracle_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use coracle_core::auth::Caller;
use coracle_core::backend::{Backend, BackendOptions};
use coracle_core::cluster::{ClusterVersion, Version};
use coracle_core::platform::MemoryDisk;
use coracle_tests::local_cluster::{LocalCluster, eventually, peer_url};

const INTERNAL: Caller = Caller::Internal;

fn version(minor: u64) -> Version {
    Version { major: 3, minor }
}

/// Waits until every node reports the cluster version `3.minor`.
async fn speaks(cluster: &LocalCluster, minor: u64) {
    eventually(&format!("version 3.{minor}"), || {
        let mut nodes = cluster.nodes.values();
        nodes.all(|node| node.cluster_version() == Some(version(minor))).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cl_07_the_cluster_version_is_that_of_its_oldest_member() {
    let mut cluster = LocalCluster::new(3);
    cluster.board.pretend(&peer_url(3), Some("3.6.4"));
    for number in 1..=2 {
        cluster.start_node(number).await.expect("a node starts");
    }
    cluster.leader().await;
    let early = cluster.nodes[&1].cluster_version();
    assert_ne!(early, Some(version(7)), "the third has not said what it speaks");
    // The third node must not become the leader, because it would use its own real version.
    cluster.adjust = Some(|config| config.election_timeout = Duration::from_secs(30));
    cluster.start_node(3).await.expect("a node starts");
    speaks(&cluster, 6).await;
    let status = cluster.nodes[&1].status(&INTERNAL, pb::StatusRequest {}).await.expect("status");
    assert_eq!(status.storage_version, "3.6.0");
    // The third node now reports the same release as the others.
    cluster.board.pretend(&peer_url(3), None);
    speaks(&cluster, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cl_07_the_cluster_has_the_oldest_version_until_all_members_respond() {
    let mut cluster = LocalCluster::new(3);
    for number in 1..=2 {
        cluster.start_node(number).await.expect("a node starts");
    }
    speaks(&cluster, 0).await;
    cluster.start_node(3).await.expect("a node starts");
    speaks(&cluster, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mnt_09_a_downgrade_lowers_the_cluster_version_until_it_is_cancelled() {
    let cluster = LocalCluster::start_with(3, |config| {
        config.downgrade_check_time = Duration::ZERO;
    })
    .await;
    speaks(&cluster, 7).await;
    let leader = cluster.leader().await;
    let node = &cluster.nodes[&leader];
    let enable =
        pb::DowngradeRequest { action: DowngradeAction::Enable as i32, version: "3.6".to_owned() };
    node.downgrade(&INTERNAL, enable).await.expect("a downgrade");
    speaks(&cluster, 6).await;
    assert!(node.downgrade_info().enabled, "this release still runs");
    let cancel = pb::DowngradeRequest { action: DowngradeAction::Cancel as i32, ..<_>::default() };
    node.downgrade(&INTERNAL, cancel).await.expect("it is called off");
    speaks(&cluster, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fs_01_the_data_of_a_newer_release_is_not_changed() {
    let mut cluster = LocalCluster::start(1).await;
    speaks(&cluster, 7).await;
    cluster.stop_node(1).await;
    let disk: Arc<MemoryDisk> = Arc::new(cluster.disks[&1].clone());
    let backend = Arc::new(Backend::open(disk, BackendOptions::default()).expect("opens"));
    ClusterVersion::open(backend.clone()).expect("opens").set(version(8));
    backend.flush().expect("a flush");
    drop(backend);
    let refused = cluster.start_node(1).await.expect_err("the data is newer").to_string();
    let expected = "invalid downgrade; server version is lower than determined cluster version";
    assert!(refused.starts_with(expected), "{refused}");
}

/// Waits until every node reports that the cluster uses `protocol`.
async fn uses_protocol(cluster: &LocalCluster, protocol: u32) {
    eventually(&format!("protocol {protocol}"), || {
        cluster.nodes.values().all(|node| node.protocol() == protocol).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_uses_a_newer_protocol_when_its_last_member_knows_it() {
    let mut cluster = LocalCluster::new(3);
    // The node with the older protocol must not become the leader, because it would not look for a
    // newer one.
    cluster.adjust = Some(|config| config.election_timeout = Duration::from_secs(30));
    cluster.start_node(1).await.expect("a node of this release");
    cluster.adjust = Some(|config| config.newest_protocol = 2);
    for number in 2..=3 {
        cluster.start_node(number).await.expect("a node of the next release");
    }
    speaks(&cluster, 7).await;
    let introductions = cluster.board.introductions(&peer_url(1));
    eventually("the leader asks the first what it knows", || {
        (cluster.board.introductions(&peer_url(1)) > introductions + 1).then_some(())
    })
    .await;
    uses_protocol(&cluster, 1).await;
    cluster.stop_node(1).await;
    cluster.start_node(1).await.expect("it is upgraded");
    uses_protocol(&cluster, 2).await;
}
