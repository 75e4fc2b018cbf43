//! Tests catch-up after an outage: from the log while that is cheaper, otherwise by snapshot.

use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, RunOnCluster};
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::node::NodeConfig;
use crate::platform::step::Tag;
use crate::sync::Mutex;

const AMPLE_FREE_BYTES: u64 = 1 << 40;
const CHUNK_BYTES: usize = 10_000;
/// The number of keys in the store, each with a value the size of one chunk.
const STORED_KEYS: usize = 200;
/// The number of writes that the offline member misses: far more than the log usually keeps.
const MISSED_WRITES: usize = 600;

fn short_log(config: &mut NodeConfig) {
    config.snapshot_count = 20;
    config.snapshot_catchup_entries = 5;
    config.limits.snapshot_chunk_bytes = CHUNK_BYTES;
}

fn retain_log_for_lagging(config: &mut NodeConfig) {
    short_log(config);
    config.keeps_log_for_lagging = true;
}

/// A cluster with 2 MB of data, one of whose members is down.
struct Outage {
    cluster: Cluster,
    offline_member: Tag,
}

#[derive(Clone, Copy, Debug)]
enum OfflineRole {
    Follower,
    Leader,
}

#[derive(Debug, PartialEq)]
enum CatchUpSource {
    Log,
    Snapshot,
}

/// Statistics of the snapshot chunks sent to the offline member.
#[derive(Default)]
struct ChunkStats {
    sent: usize,
    in_flight: usize,
    max_in_flight: usize,
    transfers: usize,
    retransmissions: usize,
}

impl Outage {
    fn begin(adjust: fn(&mut NodeConfig), free_bytes: Option<u64>, absent: OfflineRole) -> Outage {
        let mut cluster = Cluster::with_config(3, adjust);
        cluster.disks.values().for_each(|disk| disk.set_free_bytes(free_bytes));
        let leader = cluster.leader();
        for number in 0..STORED_KEYS {
            cluster.put(leader, format!("stored{number}"), vec![1; CHUNK_BYTES]);
        }
        cluster.run(Duration::from_secs(1));
        let absent = match absent {
            OfflineRole::Follower => cluster.others(leader)[0],
            OfflineRole::Leader => leader,
        };
        cluster.kill(absent);
        Outage { cluster, offline_member: absent }
    }

    /// Overwrites one key, whose history is compacted, so that only the log grows.
    fn write(&self, count: usize, bytes: usize) {
        let leader = self.cluster.wait_for_leader();
        let node = &self.cluster.nodes[&leader];
        let store = &node.handles.state.store;
        for _ in 0..count {
            self.cluster.put(leader, "missed", vec![2; bytes]);
            if store.current_revision() % 50 == 0 {
                let request =
                    pb::CompactionRequest { revision: store.current_revision(), physical: false };
                node.compact(&Caller::Internal, request).block_on(&self.cluster).unwrap();
            }
        }
        self.cluster.run(Duration::from_secs(1));
    }

    fn log_length(&self, tag: Tag) -> u64 {
        self.cluster.raft(tag).log_length()
    }

    /// Restarts the offline member. `delay` returns the extra latency of the nth snapshot chunk.
    fn resume(&mut self, delay: fn(usize) -> Duration) -> Arc<Mutex<ChunkStats>> {
        let chunks = Arc::new(Mutex::new(ChunkStats::default()));
        let counted = chunks.clone();
        self.cluster.set_routing_hook(move |sent, _| {
            let (Request::Snapshot(chunk), mut chunks) = (sent.request, counted.lock()) else {
                return Some(Duration::ZERO);
            };
            if sent.is_response {
                chunks.in_flight -= 1;
                return Some(Duration::ZERO);
            }
            chunks.sent += 1;
            chunks.in_flight += 1;
            chunks.max_in_flight = chunks.max_in_flight.max(chunks.in_flight);
            chunks.transfers += usize::from(chunk.offset == 0 && !chunk.again);
            chunks.retransmissions += usize::from(chunk.again);
            Some(delay(chunks.sent))
        });
        self.cluster.start(self.offline_member);
        chunks
    }

    fn await_catch_up(&self) {
        let leader = self.cluster.wait_for_leader();
        self.cluster.run_until("the member catches up", |nodes| {
            nodes[&self.offline_member].progress().applied == nodes[&leader].progress().applied
        });
        let hash = |tag| self.cluster.nodes[&tag].handles.state.store.hash_kv(0).unwrap().unwrap();
        assert_eq!(hash(self.offline_member), hash(leader));
    }

    fn catch_up(&mut self) -> CatchUpSource {
        let chunks = self.resume(|_| Duration::ZERO);
        self.await_catch_up();
        if chunks.lock().sent == 0 { CatchUpSource::Log } else { CatchUpSource::Snapshot }
    }
}

#[test]
fn offline_member_catches_up_from_the_log_which_is_then_purged() {
    for absent in [OfflineRole::Follower, OfflineRole::Leader] {
        let mut outage = Outage::begin(retain_log_for_lagging, Some(AMPLE_FREE_BYTES), absent);
        outage.write(MISSED_WRITES, 100);
        assert_eq!(outage.catch_up(), CatchUpSource::Log, "{absent:?}");
        outage.write(1, 100);
        for tag in 1..=3 {
            assert!(outage.log_length(tag) < 60, "{absent:?}: {}", outage.log_length(tag));
        }
    }
}

#[test]
fn log_retained_for_an_offline_member_survives_a_leader_change() {
    let mut outage =
        Outage::begin(retain_log_for_lagging, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, 100);
    let leader = outage.cluster.wait_for_leader();
    outage.cluster.kill(leader);
    assert_eq!(outage.catch_up(), CatchUpSource::Log);
}

#[test]
fn log_retained_for_an_offline_member_survives_peer_restarts() {
    let mut outage =
        Outage::begin(retain_log_for_lagging, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, 100);
    for tag in outage.cluster.others(outage.offline_member) {
        outage.cluster.stop(tag);
        outage.cluster.start(tag);
        outage.write(30, 100);
    }
    assert_eq!(outage.catch_up(), CatchUpSource::Log);
}

#[test]
fn the_log_is_not_kept_if_applying_it_at_once_could_exceed_the_quota() {
    let with_small_quota = |config: &mut NodeConfig| {
        retain_log_for_lagging(config);
        config.quota_backend_bytes = 4 << 20;
    };
    let mut outage = Outage::begin(with_small_quota, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, 2_500);
    assert_eq!(outage.catch_up(), CatchUpSource::Snapshot);
}

#[test]
fn followers_retain_no_extra_log_under_a_leader_with_a_fixed_retention() {
    let mut cluster = Cluster::with_config(3, retain_log_for_lagging);
    cluster.disks.values().for_each(|disk| disk.set_free_bytes(Some(AMPLE_FREE_BYTES)));
    let former = cluster.leader();
    let fixed = cluster.others(former)[0];
    cluster.stop(fixed);
    cluster.start_with(fixed, short_log).unwrap();
    cluster.put(former, "stored", vec![1; 100 * CHUNK_BYTES]);
    cluster.run(Duration::from_secs(1));
    let request = pb::MoveLeaderRequest { target_id: cluster.nodes[&fixed].member_id() };
    cluster.nodes[&former].move_leader(&Caller::Internal, request).block_on(&cluster).unwrap();
    (0..MISSED_WRITES).for_each(|_| cluster.put(fixed, "key", ""));
    cluster.run(Duration::from_secs(1));
    assert!(cluster.raft(former).log_length() < 60, "{}", cluster.raft(former).log_length());
}

#[test]
fn slow_reads_of_the_log_for_a_lagging_member_delay_no_write() {
    let with_small_cache = |config: &mut NodeConfig| {
        retain_log_for_lagging(config);
        config.limits.log_cache_bytes = 1_000;
    };
    let mut outage = Outage::begin(with_small_cache, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, 100);
    let leader = outage.cluster.wait_for_leader();
    outage.cluster.slow_down(leader, "wal-reader", Duration::from_secs(5));
    outage.resume(|_| Duration::ZERO);
    outage.cluster.run(Duration::from_secs(1));
    assert!(outage.cluster.is_available(leader));
    let applied = |tag| outage.cluster.nodes[&tag].progress().applied;
    assert!(
        applied(outage.offline_member) + MISSED_WRITES as u64 <= applied(leader),
        "the read is in progress"
    );
    outage.await_catch_up();
}

#[test]
fn the_log_is_not_kept_once_a_snapshot_is_smaller() {
    let mut outage =
        Outage::begin(retain_log_for_lagging, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, CHUNK_BYTES);
    for tag in outage.cluster.others(outage.offline_member) {
        assert!(outage.log_length(tag) < 60, "{}", outage.log_length(tag));
    }
    assert_eq!(outage.catch_up(), CatchUpSource::Snapshot);
}

#[test]
fn the_log_is_not_kept_unless_the_database_has_room_to_reach_its_quota() {
    for free_bytes in [None, Some(1 << 30)] {
        let mut outage = Outage::begin(retain_log_for_lagging, free_bytes, OfflineRole::Follower);
        outage.write(MISSED_WRITES, 100);
        assert_eq!(outage.catch_up(), CatchUpSource::Snapshot, "{free_bytes:?}");
    }
}

#[test]
fn the_log_is_purged_when_another_program_fills_the_disk() {
    let outage =
        Outage::begin(retain_log_for_lagging, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, 100);
    // Checks the follower first, because it retains no more log than the leader.
    let leader = outage.cluster.wait_for_leader();
    for tag in [outage.cluster.others(leader)[0], leader] {
        assert!(outage.log_length(tag) > MISSED_WRITES as u64);
        outage.cluster.disk(tag).set_free_bytes(Some(1 << 30));
        outage.cluster.run(Duration::from_secs(1));
        assert!(outage.log_length(tag) < 60, "{}", outage.log_length(tag));
    }
}

#[test]
fn fixed_log_retention_ignores_offline_members() {
    let mut outage = Outage::begin(short_log, Some(AMPLE_FREE_BYTES), OfflineRole::Follower);
    outage.write(MISSED_WRITES, 100);
    assert_eq!(outage.catch_up(), CatchUpSource::Snapshot);
}

#[test]
fn chunks_are_pipelined_on_a_high_latency_link_and_may_be_reordered() {
    let mut outage = Outage::begin(short_log, None, OfflineRole::Follower);
    outage.write(60, 100);
    let chunks =
        outage.resume(|number| Duration::from_millis(if number % 3 == 0 { 15 } else { 5 }));
    outage.await_catch_up();
    let chunks = chunks.lock();
    assert!(chunks.max_in_flight > 16, "{}", chunks.max_in_flight);
    assert_eq!((chunks.transfers, chunks.retransmissions), (1, 0));
}

#[test]
fn a_congested_link_gets_one_chunk_at_a_time() {
    let mut outage = Outage::begin(short_log, None, OfflineRole::Follower);
    outage.write(60, 100);
    let chunks = outage.resume(|_| Duration::from_millis(200));
    outage.await_catch_up();
    assert_eq!(chunks.lock().max_in_flight, 1);
}

#[test]
fn a_transfer_is_aborted_when_the_entries_after_its_snapshot_are_purged() {
    let with_small_quota = |config: &mut NodeConfig| {
        short_log(config);
        // The log retained for a transfer is limited to the quota plus two segments.
        config.quota_backend_bytes = 16 << 20;
    };
    let mut outage = Outage::begin(with_small_quota, None, OfflineRole::Follower);
    outage.write(60, 100);
    let chunks = outage.resume(|_| Duration::ZERO);
    // The first chunk is still being written when the transfer has to be aborted.
    outage.cluster.slow_down(outage.offline_member, "backend", Duration::from_secs(20));
    outage.cluster.eventually("the transfer begins", || (chunks.lock().sent > 0).then_some(()));
    // Deletions of a missing key enlarge only the log.
    let leader = &outage.cluster.nodes[&outage.cluster.wait_for_leader()];
    for _ in 0..100 {
        let request = pb::DeleteRangeRequest { key: vec![1; 250_000].into(), ..Default::default() };
        leader.delete_range(&Caller::Internal, request).block_on(&outage.cluster).unwrap();
    }
    outage.cluster.run(Duration::from_secs(2));
    assert_eq!(chunks.lock().transfers, 2);
    outage.cluster.slow_down(outage.offline_member, "backend", Duration::ZERO);
    outage.await_catch_up();
}
