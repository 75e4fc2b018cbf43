//! Tests that batching under a steady load saves messages, and delays no waiting client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::cluster::{Cluster, RunOnCluster};
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::auth::Caller;
use crate::limits::{LAZY_REPLICATION_DELAY, MAX_PACING_INTERVAL};
use crate::mvcc::HashKvSteps;
use crate::node::NodeConfig;
use crate::platform::step::Tag;
use crate::sync::Mutex;

const ROUND_TRIP: Duration = Duration::from_millis(2);
/// How much further from the leader the spare is.
const DETOUR: Duration = Duration::from_micros(300);

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn native_timing(config: &mut NodeConfig) {
    (config.heartbeat_interval, config.election_timeout) = (millis(100), millis(1_000));
    config.lazy_replication_delay = LAZY_REPLICATION_DELAY;
    config.max_pacing_interval = MAX_PACING_INTERVAL;
}

/// Three members, of which one is slightly further from the leader.
struct Trio {
    cluster: Cluster,
    leader: Tag,
    near: Tag,
    spare: Tag,
    /// How many messages with entries each follower was sent.
    appends: Arc<Mutex<BTreeMap<Tag, u32>>>,
}

struct Write {
    revision: i64,
    latency: Duration,
}

impl Trio {
    fn new() -> Trio {
        let cluster = Cluster::with_config(3, native_timing);
        let leader = cluster.leader();
        let [near, spare] = cluster.others(leader)[..] else { panic!("two followers") };
        // The followers have forwarded their attributes, as they would a client's write.
        cluster.run(millis(3_000));
        let trio = Trio { cluster, leader, near, spare, appends: Arc::default() };
        trio.route(None);
        trio
    }

    /// Counts the messages from now on, and drops those for `stalled`.
    fn route(&self, stalled: Option<Tag>) {
        let (appends, spare) = (self.appends.clone(), self.spare);
        appends.lock().clear();
        self.cluster.set_routing_hook(move |sent, _| {
            if let Request::AppendEntries(append) = sent.request
                && !append.entries.is_empty()
            {
                *appends.lock().entry(sent.to).or_default() += 1;
            }
            (Some(sent.to) != stalled).then_some(DETOUR * u32::from(sent.to == spare))
        });
    }

    fn appends_to(&self, tag: Tag) -> u32 {
        self.appends.lock()[&tag]
    }

    /// Sends `count` puts to the leader, one per `gap`, without waiting for their responses.
    fn write(&self, count: u32, gap: Duration) -> Vec<Write> {
        let cluster = &self.cluster;
        let pending = Vec::from_iter((0..count).map(|_| {
            cluster.run(gap);
            let (node, executor) = (cluster.nodes[&self.leader].clone(), cluster.executor.clone());
            cluster.spawn_on(self.leader, async move {
                let (put, began) =
                    (pb::PutRequest { key: "k".into(), ..Default::default() }, executor.now());
                let header = node.put(&Caller::Internal, put).await.unwrap().header.unwrap();
                Write { revision: header.revision, latency: executor.now() - began }
            })
        }));
        join_all(pending).block_on(cluster).into_iter().map(Result::unwrap).collect()
    }

    fn revision_of(&self, tag: Tag) -> i64 {
        self.cluster.nodes[&tag].progress().revision
    }
}

fn longest(writes: &[Write]) -> Duration {
    writes.iter().map(|write| write.latency).max().unwrap()
}

#[test]
fn a_steady_load_takes_fewer_rounds_and_keeps_its_order() {
    let trio = Trio::new();
    let writes = trio.write(4_000, Duration::from_micros(500));
    assert!(trio.appends_to(trio.near) < 1_200, "{:?}", trio.appends.lock());
    assert!(longest(&writes) <= ROUND_TRIP * 2 + MAX_PACING_INTERVAL, "{:?}", longest(&writes));
    assert!(writes.is_sorted_by_key(|write| write.revision));
    // The load is still considered steady, but this write overlaps with no other.
    assert_eq!(longest(&trio.write(1, Duration::ZERO)), ROUND_TRIP);
}

#[test]
fn the_spare_gets_fewer_messages_and_all_entries() {
    let trio = Trio::new();
    let writes = trio.write(400, Duration::from_micros(2_500));
    assert_eq!(longest(&writes), ROUND_TRIP);
    assert_eq!(trio.appends_to(trio.near), 400);
    assert!(trio.appends_to(trio.spare) <= 110, "{:?}", trio.appends.lock());
    trio.cluster.run(LAZY_REPLICATION_DELAY * 2 + ROUND_TRIP);
    assert_eq!(trio.revision_of(trio.spare), trio.revision_of(trio.leader));
}

#[test]
fn the_spare_replaces_a_stalled_follower_after_one_delay() {
    let (trio, gap) = (Trio::new(), Duration::from_micros(2_500));
    trio.write(100, gap);
    trio.route(Some(trio.near));
    let writes = trio.write(100, gap);
    assert!(longest(&writes) <= LAZY_REPLICATION_DELAY + ROUND_TRIP + DETOUR);
    assert_eq!(longest(&writes[10..]), ROUND_TRIP + DETOUR);
}

#[test]
fn a_read_at_the_spare_does_not_wait_for_the_delay() {
    let trio = Trio::new();
    let written = trio.write(102, Duration::from_micros(2_500)).pop().unwrap().revision;
    assert!(trio.revision_of(trio.spare) < written);
    let (node, began) = (&trio.cluster.nodes[&trio.spare], trio.cluster.executor.now());
    node.request_path.read_index.linearize().block_on(&trio.cluster).unwrap();
    let took = trio.cluster.executor.now() - began;
    assert!(took <= ROUND_TRIP + DETOUR, "{took:?}");
    assert_eq!(trio.revision_of(trio.spare), written);
}

#[test]
fn a_member_with_watchers_is_no_spare() {
    let trio = Trio::new();
    let node = &trio.cluster.nodes[&trio.spare];
    let mut watch = node.watch(Caller::Internal).block_on(&trio.cluster);
    let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
    watch.request(pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) });
    assert!(watch.next().block_on(&trio.cluster).unwrap().created);
    trio.cluster.run(millis(3_000));
    trio.write(100, Duration::from_micros(2_500));
    assert_eq!(trio.appends_to(trio.spare), 100);
}

#[test]
fn a_hash_that_delays_a_compaction_delays_no_write() {
    let cluster = Cluster::with_config(3, |config| {
        native_timing(config);
        config.quota_backend_bytes = 40_000_000;
    });
    let leader = cluster.leader();
    let store = |tag| &cluster.nodes[&tag].handles.state.store;
    while cluster.nodes[&leader].handles.state.backend.size() < 36_500_000 {
        cluster.put(leader, "filler", vec![1; 500_000]);
        cluster.run(millis(200));
    }
    cluster.run(millis(3_000));
    let _hashes = [1, 2, 3].map(|tag| {
        cluster.slow_down(tag, "backend", millis(500));
        let mut hash = HashKvSteps::new(0);
        assert!(hash.step(store(tag)).unwrap().is_none());
        hash
    });
    let compact =
        pb::CompactionRequest { revision: store(leader).current_revision(), physical: false };
    let node = cluster.nodes[&leader].clone();
    let _compacted =
        cluster.spawn_on(leader, async move { node.compact(&Caller::Internal, compact).await });
    cluster.run(millis(10));
    let began = cluster.executor.now();
    (1..=3).for_each(|tag| cluster.put(tag, "more", vec![1; 500_000]));
    assert!(cluster.executor.now() - began < millis(50), "{:?}", cluster.executor.now() - began);
    assert!([1, 2, 3].into_iter().all(|tag| store(tag).compaction_pending()));
}

#[test]
fn the_spare_does_not_count_as_catching_up() {
    let trio = Trio::new();
    let headroom = &trio.cluster.nodes[&trio.spare].handles.shared.headroom;
    let before = headroom.catch_up_end();
    trio.write(400, Duration::from_micros(2_500));
    assert_eq!(headroom.catch_up_end(), before);
}
