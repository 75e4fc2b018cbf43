//! Tests the times of revisions while a clock is wrong.

use std::time::Duration;

use coracle_api::moment::MomentRequest;

use super::cluster::{Cluster, On};
use crate::auth::Caller;

const YEAR: u64 = 365 * 86_400_000;

#[test]
fn a_leader_whose_clock_is_a_year_ahead_uses_the_time_of_its_peers() {
    let cluster = Cluster::with(3, |config| config.revision_times = true);
    let leader = cluster.leader();
    cluster.set_clock(leader, YEAR);
    cluster.put(leader, "k", "v");
    let time = cluster.nodes[&leader].time_of(2).expect("a time");
    assert!(time.abs_diff(cluster.executor.now().as_millis() as u64) < 1_000, "{time}");
}

#[test]
fn a_time_is_refused_if_a_clock_was_ahead_then() {
    let cluster = Cluster::with(1, |config| config.revision_times = true);
    for ahead in [0, 0, YEAR, 0] {
        cluster.run(Duration::from_secs(1));
        cluster.set_clock(1, ahead);
        cluster.put(1, "k", "v");
    }
    let node = &cluster.nodes[&1];
    assert_eq!(node.time_of(5), node.time_of(4));
    let revision_at = |unix_millis| {
        let request = MomentRequest { revision: 0, unix_millis, serializable: true };
        node.moment(&Caller::Internal, request).on(&cluster).map(|moment| moment.revision)
    };
    assert_eq!(revision_at(node.time_of(2).ok()), Ok(2));
    let error = revision_at(Some(node.cluster_time())).expect_err("the time is unknown");
    assert!(error.message().contains("a clock was ahead"));
}
