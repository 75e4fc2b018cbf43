//! Requests to a cluster: replication, reads, members, leases and snapshots.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_channel::oneshot;

use super::cluster::{CLIENT_TAG, Cluster, HEALTH_INTERVAL, RunOnCluster, TestNode, url};
use crate::api::etcdserverpb as pb;
use crate::api::{authpb, coraclepb, mvccpb};
use crate::auth::{Caller, Credentials};
use crate::error::Error;
use crate::platform::step::Tag;
use crate::trace::{Event, Listener, Trace};

/// The caller of these tests, which needs no credentials.
pub(super) const INTERNAL: Caller = Caller::Internal;

pub(super) fn put(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.as_bytes().to_vec().into(),
        value: value.as_bytes().to_vec().into(),
        ..Default::default()
    }
}

pub(super) fn get(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { key: key.as_bytes().to_vec().into(), ..Default::default() }
}

fn read_value(cluster: &Cluster, node: &TestNode, key: &str) -> Option<String> {
    let response =
        node.range(&INTERNAL, get(key)).block_on(cluster).expect("a read on a healthy cluster");
    response.kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned())
}

fn hash(cluster: &Cluster, node: &TestNode) -> (u32, i64) {
    let response = node
        .hash_kv(&INTERNAL, pb::HashKvRequest { revision: 0 })
        .block_on(cluster)
        .expect("a hash");
    (response.hash, response.hash_revision)
}

/// Waits until all nodes of the cluster have the same state.
fn assert_converged(cluster: &Cluster) {
    let revision = {
        let mut revision = 0;
        for node in cluster.nodes.values() {
            revision = revision.max(node.info().revision);
        }
        revision
    };
    cluster.eventually("all nodes at one revision", || {
        cluster.nodes.values().all(|node| node.info().revision == revision).then_some(())
    });
    let mut hashes = Vec::new();
    for node in cluster.nodes.values() {
        hashes.push(hash(cluster, node));
    }
    assert!(hashes.windows(2).all(|pair| pair[0] == pair[1]), "hashes differ: {hashes:?}");
}

#[test]
fn kv_07_a_write_through_any_member_is_read_on_every_member() {
    let cluster = Cluster::new(3);
    cluster.wait_for_leader();
    for (number, node) in &cluster.nodes {
        let key = format!("key{number}");
        let response = node.put(&INTERNAL, put(&key, "value")).block_on(&cluster).expect("a put");
        assert_eq!(response.header.expect("a header").member_id, node.member_id());
        // The member that received the write has applied it itself.
        let local = node
            .range(&INTERNAL, pb::RangeRequest { serializable: true, ..get(&key) })
            .block_on(&cluster);
        assert_eq!(local.expect("a serializable read").kvs.len(), 1);
        for reader in cluster.nodes.values() {
            assert_eq!(read_value(&cluster, reader, &key).as_deref(), Some("value"));
        }
    }
    assert_converged(&cluster);
}

#[test]
fn a_stopped_leader_is_replaced_and_catches_up() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    cluster.nodes[&leader].put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
    cluster.stop(leader);
    let next = cluster.wait_for_leader();
    cluster.nodes[&next]
        .put(&INTERNAL, put("a", "2"))
        .block_on(&cluster)
        .expect("a put without the old leader");
    cluster.try_start(leader).expect("the old leader starts again");
    assert_eq!(read_value(&cluster, &cluster.nodes[&leader], "a").as_deref(), Some("2"));
    assert_converged(&cluster);
}

#[test]
fn kv_07_an_isolated_leader_serves_only_serializable_reads() {
    let cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    cluster.nodes[&leader].put(&INTERNAL, put("a", "old")).block_on(&cluster).expect("a put");
    let others: Vec<Tag> = cluster.nodes.keys().copied().filter(|n| *n != leader).collect();
    cluster.partition(&[leader], &others);
    let isolated = &cluster.nodes[&leader];
    cluster.eventually("the majority has its own leader", || {
        others.iter().find(|n| cluster.nodes[n].info().is_leader).copied()
    });
    cluster.nodes[&others[0]]
        .put(&INTERNAL, put("a", "new"))
        .block_on(&cluster)
        .expect("the majority writes");
    let stale = isolated
        .range(&INTERNAL, pb::RangeRequest { serializable: true, ..get("a") })
        .block_on(&cluster);
    assert_eq!(&stale.expect("a serializable read").kvs[0].value[..], b"old");
    assert_eq!(
        isolated.range(&INTERNAL, get("a")).block_on(&cluster).expect_err("no quorum"),
        Error::Timeout
    );
    cluster.heal();
    assert_eq!(read_value(&cluster, isolated, "a").as_deref(), Some("new"));
    assert_converged(&cluster);
}

/// Returns the leader, once no member has a pending proposal. Each member proposes its own name
/// when it starts.
fn idle_leader(cluster: &Cluster) -> Tag {
    let leader = cluster.wait_for_leader();
    for node in cluster.nodes.values() {
        node.wait_until_published().block_on(cluster);
        let quiet = || (node.info().proposals_pending == 0).then_some(());
        cluster.eventually("nothing is proposed", quiet);
    }
    leader
}

/// Sends a put to a leader that is isolated from the other members. Returns the leader, the others
/// and the pending put.
fn put_on_isolated_leader(cluster: &Cluster) -> (Tag, Vec<Tag>, oneshot::Receiver<Error>) {
    let leader = idle_leader(cluster);
    let others: Vec<Tag> = cluster.nodes.keys().copied().filter(|n| *n != leader).collect();
    cluster.partition(&[leader], &others);
    let isolated = cluster.nodes[&leader].clone();
    let pending = {
        let isolated = isolated.clone();
        cluster.spawn_on(CLIENT_TAG, async move {
            isolated.put(&INTERNAL, put("vain", "1")).await.expect_err("there is no quorum")
        })
    };
    cluster.eventually("the put is under way", || {
        (isolated.info().proposals_pending > 0).then_some(())
    });
    (leader, others, pending)
}

#[test]
fn a_write_that_was_lost_with_its_leader_fails() {
    let cluster = Cluster::new(3);
    let (leader, others, pending) = put_on_isolated_leader(&cluster);
    cluster.eventually("the majority has its own leader", || {
        others.iter().find(|n| cluster.nodes[n].info().is_leader).copied()
    });
    cluster.nodes[&others[0]]
        .put(&INTERNAL, put("a", "1"))
        .block_on(&cluster)
        .expect("the majority writes");
    cluster.heal();
    assert_eq!(pending.block_on(&cluster).expect("no panic"), Error::TimeoutDueToLeaderFail);
    assert_eq!(read_value(&cluster, &cluster.nodes[&leader], "vain"), None);
    assert_converged(&cluster);
}

#[test]
fn writes_wait_for_a_new_leader_when_the_old_one_has_lost_its_quorum() {
    let cluster = Cluster::new(5);
    let leader = idle_leader(&cluster);
    let mut others = cluster.nodes.keys().copied().filter(|n| *n != leader).collect::<Vec<_>>();
    let follower = others.remove(0);
    cluster.partition(&[leader, follower], &others);
    let mut pending = Vec::new();
    for number in [leader, follower] {
        let node = cluster.nodes[&number].clone();
        cluster.eventually("the leader is given up", || (!node.has_leader()).then_some(()));
        let key = format!("through {number}");
        pending.push(cluster.spawn_on(CLIENT_TAG, {
            let node = node.clone();
            async move { node.put(&INTERNAL, put(&key, "1")).await }
        }));
        cluster.eventually("the put waits", || (node.info().proposals_pending > 0).then_some(()));
    }
    let next = cluster.eventually("the majority has its own leader", || {
        others.iter().find(|n| cluster.nodes[n].info().is_leader).copied()
    });
    cluster.nodes[&next]
        .put(&INTERNAL, put("a", "1"))
        .block_on(&cluster)
        .expect("the majority writes");
    cluster.heal();
    for put in pending {
        put.block_on(&cluster).expect("no panic").expect("the next leader takes it");
    }
    assert_converged(&cluster);
}

/// The follower cannot know whether the put that it forwarded took effect, so it must return an
/// error.
#[test]
fn a_forwarded_write_that_was_lost_with_its_leader_fails() {
    let cluster = Cluster::new(5);
    let leader = idle_leader(&cluster);
    let mut others = cluster.nodes.keys().copied().filter(|n| *n != leader).collect::<Vec<_>>();
    let follower = others.remove(0);
    let node = cluster.nodes[&follower].clone();
    cluster.partition(&[leader, follower], &others);
    let before = cluster.nodes[&leader].progress().last_log_index;
    let pending =
        cluster.spawn_on(CLIENT_TAG, async move { node.put(&INTERNAL, put("vain", "1")).await });
    cluster.eventually("the leader has taken it", || {
        (cluster.nodes[&leader].progress().last_log_index > before).then_some(())
    });
    let next = cluster.eventually("the majority has its own leader", || {
        others.iter().find(|n| cluster.nodes[n].info().is_leader).copied()
    });
    cluster.nodes[&next]
        .put(&INTERNAL, put("a", "1"))
        .block_on(&cluster)
        .expect("the majority writes");
    cluster.heal();
    let error = pending.block_on(&cluster).expect("no panic").expect_err("it is in no log");
    assert_eq!(error, Error::TimeoutDueToLeaderFail);
    assert_converged(&cluster);
}

#[test]
fn a_pending_write_fails_when_its_member_stops() {
    let mut cluster = Cluster::new(3);
    let (leader, _, pending) = put_on_isolated_leader(&cluster);
    cluster.stop(leader);
    assert_eq!(pending.block_on(&cluster).expect("no panic"), Error::Stopped);
}

#[test]
fn cl_01_a_one_member_cluster_grows_before_the_new_process_runs() {
    let mut cluster = Cluster::new(1);
    cluster.wait_for_leader();
    let first = cluster.nodes[&1].clone();
    first.put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
    let add = pb::MemberAddRequest { peer_ur_ls: vec![url(2)], is_learner: false };
    let added = first.member_add(&INTERNAL, add.clone()).block_on(&cluster).expect("member add");
    assert_eq!(added.members.len(), 2);
    // Like etcd, the server checks whether enough members have started before it checks the new
    // one.
    let rejected =
        first.member_add(&INTERNAL, add).block_on(&cluster).expect_err("one has not started");
    assert_eq!(rejected.message(), Error::MemberNotEnoughStarted.message());
    cluster.join(2);
    let second = cluster.nodes[&2].clone();
    assert_eq!(read_value(&cluster, &second, "a").as_deref(), Some("1"));
    let both = cluster.eventually("both members published", || {
        let members = futures_util::FutureExt::now_or_never(
            first.member_list(&INTERNAL, pb::MemberListRequest { linearizable: false }),
        )?;
        let members = members.ok()?.members;
        members.iter().all(|member| !member.client_ur_ls.is_empty()).then_some(members)
    });
    assert_eq!(both.len(), 2);
    assert_converged(&cluster);
    cluster.run(HEALTH_INTERVAL * 2);
    let id = second.member_id();
    let left = first
        .member_remove(&INTERNAL, pb::MemberRemoveRequest { id })
        .block_on(&cluster)
        .expect("member remove");
    assert_eq!(left.members.len(), 1);
    let reason = second.stopped().block_on(&cluster);
    assert_eq!(reason, crate::node::StopReason::Removed);
    first.put(&INTERNAL, put("a", "2")).block_on(&cluster).expect("a put of the only member left");
}

#[test]
fn cl_04_a_learner_is_promoted_when_it_has_caught_up() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.nodes[&cluster.wait_for_leader()].clone();
    for number in 0..50 {
        leader.put(&INTERNAL, put(&format!("k{number}"), "v")).block_on(&cluster).expect("a put");
    }
    cluster.run(HEALTH_INTERVAL * 2);
    let add = pb::MemberAddRequest { peer_ur_ls: vec![url(4)], is_learner: true };
    let id = leader
        .member_add(&INTERNAL, add)
        .block_on(&cluster)
        .expect("add")
        .member
        .expect("a member")
        .id;
    let promote = pb::MemberPromoteRequest { id };
    assert_eq!(
        leader.member_promote(&INTERNAL, promote).block_on(&cluster).expect_err("down"),
        Error::LearnerNotReady
    );
    cluster.join(4);
    let learner = cluster.nodes[&4].clone();
    assert!(learner.info().is_learner);
    cluster.eventually("the learner has caught up", || {
        let promoted = leader.member_promote(&INTERNAL, promote).block_on(&cluster);
        promoted.inspect_err(|error| assert_eq!(*error, Error::LearnerNotReady)).ok()
    });
    cluster.eventually("it knows", || (!learner.info().is_learner).then_some(()));
    assert_converged(&cluster);
}

#[test]
fn lease_04_expiry_deletes_the_keys_everywhere_in_one_revision() {
    let cluster = Cluster::new(3);
    cluster.wait_for_leader();
    let node = cluster.nodes[&1].clone();
    let grant = pb::LeaseGrantRequest { ttl: 1, id: 77 };
    let lease = node.lease_grant(&INTERNAL, grant).block_on(&cluster).expect("a grant");
    for key in ["b", "a"] {
        let put = pb::PutRequest { lease: lease.id, ..put(key, "v") };
        node.put(&INTERNAL, put).block_on(&cluster).expect("a put with a lease");
    }
    let mut watch = cluster.nodes[&2].watch(INTERNAL).block_on(&cluster);
    let create = pb::WatchCreateRequest {
        key: b"\0".to_vec().into(),
        range_end: b"\0".to_vec().into(),
        start_revision: 4,
        ..Default::default()
    };
    watch.request(pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    });
    assert!(watch.next().block_on(&cluster).expect("created").created);
    let response = watch.next().block_on(&cluster);
    let events = response.expect("the lease expires").events;
    let deleted: Vec<&[u8]> =
        events.iter().map(|event| &event.kv.as_ref().expect("a kv").key[..]).collect();
    assert_eq!(deleted, [b"a", b"b"]);
    assert!(events.iter().all(|event| event.r#type() == mvccpb::event::EventType::Delete));
    let gone = node
        .lease_time_to_live(&INTERNAL, pb::LeaseTimeToLiveRequest { id: 77, keys: true })
        .block_on(&cluster);
    assert_eq!(gone.expect("no error").ttl, -1);
    assert_converged(&cluster);
}

#[test]
fn lease_09_existing_lease_renews_without_waiting_for_pending_entries() {
    for fast in [true, false] {
        let mut cluster = Cluster::unstarted(1);
        // Every entry counts as costly, so it is applied on the backend's worker.
        cluster.config_hook = |config| config.limits.step_keys = 0;
        if !fast {
            cluster.config_hook = |config| {
                config.limits.step_keys = 0;
                config.fast_lease_keep_alive = false;
            };
        }
        cluster.start_all();
        let node = cluster.nodes[&1].clone();
        let grant = pb::LeaseGrantRequest { id: 7, ttl: 60 };
        node.lease_grant(&INTERNAL, grant).block_on(&cluster).expect("a lease");
        node.wait_until_published().block_on(&cluster);
        cluster.slow_down(1, "backend", Duration::from_secs(3));
        let writer = node.clone();
        let write =
            cluster.spawn_on(CLIENT_TAG, async move { writer.put(&INTERNAL, put("a", "1")).await });
        cluster.eventually("an entry that is committed and not applied", || {
            let info = node.info();
            (info.committed > info.applied).then_some(())
        });
        let late = Err(Error::TimeoutWaitAppliedIndex);
        let renew = |id| {
            let request = pb::LeaseKeepAliveRequest { id };
            node.lease_keep_alive(&INTERNAL, request)
                .block_on(&cluster)
                .map(|response| response.ttl)
        };
        assert_eq!(renew(7), if fast { Ok(60) } else { late.clone() });
        assert_eq!(renew(8), late, "the entry might have granted it");
        cluster.slow_down(1, "backend", Duration::ZERO);
        write.block_on(&cluster).expect("no panic").expect("the put");
        assert_eq!(renew(7), Ok(60));
        assert_eq!(renew(8), Ok(0));
    }
}

#[test]
fn mnt_08_leadership_moves_to_the_requested_member() {
    let cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    let target = cluster.nodes.keys().copied().find(|number| *number != leader).expect("another");
    let target_id = cluster.nodes[&target].member_id();
    let request = pb::MoveLeaderRequest { target_id };
    let rejected = cluster.nodes[&target].move_leader(&INTERNAL, request).block_on(&cluster);
    assert_eq!(rejected.expect_err("not the leader"), Error::NotLeader);
    cluster.nodes[&leader].move_leader(&INTERNAL, request).block_on(&cluster).expect("moved");
    assert_eq!(cluster.wait_for_leader(), target);
    let unknown = pb::MoveLeaderRequest { target_id: 1 };
    let rejected = cluster.nodes[&target].move_leader(&INTERNAL, unknown).block_on(&cluster);
    assert_eq!(rejected.expect_err("unknown"), Error::BadLeaderTransferee);
}

#[test]
fn a_follower_that_lacks_purged_entries_gets_a_snapshot() {
    let mut cluster = Cluster::with_config(3, |config| {
        config.snapshot_count = 50;
        config.snapshot_catchup_entries = 10;
    });
    let leader = cluster.wait_for_leader();
    let lagging = cluster.nodes.keys().copied().find(|n| *n != leader).expect("another");
    cluster.stop(lagging);
    let node = cluster.nodes[&cluster.wait_for_leader()].clone();
    let grant =
        node.lease_grant(&INTERNAL, pb::LeaseGrantRequest { ttl: 600, id: 5 }).block_on(&cluster);
    grant.expect("a grant");
    for number in 0..400 {
        let request = pb::PutRequest { lease: 5, ..put(&format!("k{}", number % 37), "v") };
        node.put(&INTERNAL, request).block_on(&cluster).expect("a put");
    }
    cluster.try_start(lagging).expect("it starts again");
    assert_eq!(read_value(&cluster, &cluster.nodes[&lagging], "k1").as_deref(), Some("v"));
    assert_converged(&cluster);
    assert_eq!(cluster.nodes[&lagging].info().leases, 1);
    // The received state survives a restart of the node.
    cluster.stop(lagging);
    cluster.try_start(lagging).expect("it starts from the received state");
    assert_converged(&cluster);
}

/// Counts the Raft snapshots that a node builds.
#[derive(Default)]
struct SnapshotCounter(AtomicU64);

impl Listener for SnapshotCounter {
    fn event(&self, event: Event) {
        if let Event::SnapshotBuilt { .. } = event {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[test]
fn there_is_no_raft_snapshot_without_a_new_entry() {
    for snapshot_count in [0, 1] {
        let snapshots = Arc::new(SnapshotCounter::default());
        let mut cluster = Cluster::unstarted(1);
        cluster.trace = Trace::with_listener(snapshots.clone());
        cluster.config_hook = match snapshot_count {
            0 => |config| config.snapshot_count = 0,
            _ => |config| config.snapshot_count = 1,
        };
        cluster.start_all();
        let node = &cluster.nodes[&1];
        for _ in 0..100 {
            node.put(&INTERNAL, put("a", "1")).block_on(&cluster).expect("a put");
        }
        // These reads give Raft work but write no entries.
        for _ in 0..5_000 {
            assert_eq!(read_value(&cluster, node, "a").as_deref(), Some("1"));
        }
        // The first entry has index 0.
        let entries = node.info().committed + 1;
        let built = snapshots.0.load(Ordering::Relaxed);
        assert!((1..=entries).contains(&built), "{built} snapshots of {entries} entries");
    }
}

#[test]
fn mnt_07_an_unexpected_chunk_does_not_abort_a_snapshot_transfer() {
    let cluster = Cluster::new(1);
    let node = &cluster.nodes[&1];
    let chunk = |transfer, offset, data: &'static [u8]| {
        let chunk =
            coraclepb::SnapshotChunk { transfer, offset, data: data.into(), ..Default::default() };
        let request = Some(coraclepb::peer_request::Request::Snapshot(chunk));
        node.handle_peer(7, coraclepb::PeerRequest { request, ..Default::default() })
    };
    let is_accepted = |reply: coraclepb::PeerResponse| {
        matches!(reply.response, Some(coraclepb::peer_response::Response::Snapshot(_)))
    };
    // The start of a frame, which the next chunk continues.
    assert!(is_accepted(chunk(1, 0, b"\x10\0").block_on(&cluster)));
    // Unexpected chunks: from another transfer, beyond the window, and after a gap in the window.
    for (transfer, offset) in [(2, 2), (1, 1 << 30), (1, 5)] {
        assert!(!is_accepted(chunk(transfer, offset, b"stray").block_on(&cluster)));
    }
    assert!(is_accepted(chunk(1, 2, b"\0\0").block_on(&cluster)), "the transfer goes on");
    // A broken connection drops the request while its chunk is being written.
    cluster.slow_down(1, "backend", Duration::from_secs(1));
    let dropped =
        async { node.handles.runtime.timeout(Duration::from_millis(1), chunk(1, 4, b"\0")).await };
    assert!(dropped.block_on(&cluster).is_err());
    assert!(is_accepted(chunk(1, 5, b"\0").block_on(&cluster)), "the transfer goes on");
}

#[test]
fn kv_07_a_pending_read_fails_when_its_member_stops() {
    let cluster = Cluster::new(3);
    let leader = cluster.wait_for_leader();
    let others: Vec<Tag> = cluster.nodes.keys().copied().filter(|n| *n != leader).collect();
    // The leader cannot confirm that it still leads, so this read waits.
    cluster.partition(&[leader], &others);
    let node = cluster.nodes[&leader].clone();
    let waiting = cluster.spawn_on(CLIENT_TAG, {
        let node = node.clone();
        async move { node.range(&INTERNAL, get("a")).await }
    });
    node.shutdown().block_on(&cluster);
    let replies = [
        waiting.block_on(&cluster).expect("no panic"),
        node.range(&INTERNAL, get("a")).block_on(&cluster),
    ];
    for reply in replies {
        assert_eq!(reply.expect_err("it has stopped"), Error::Stopped);
    }
}

#[test]
fn auth_07_a_range_stream_fails_when_its_permissions_are_revoked() {
    let cluster = Cluster::with_config(1, |config| config.client_cert_auth = true);
    cluster.wait_for_leader();
    let node = cluster.nodes[&1].clone();
    // Each chunk of the response fits two of these values.
    let value = "v".repeat(900_000);
    for number in 0..6 {
        node.put(&INTERNAL, put(&format!("k{number}"), &value)).block_on(&cluster).expect("a put");
    }
    let text = str::to_owned;
    for name in ["root", "alice"] {
        let options = Some(authpb::UserAddOptions { no_password: true });
        let add = pb::AuthUserAddRequest { name: text(name), options, ..Default::default() };
        node.user_add(&INTERNAL, add).block_on(&cluster).expect("a user");
        let (user, role) = (text(name), text("root"));
        let grant = pb::AuthUserGrantRoleRequest { user, role };
        node.user_grant_role(&INTERNAL, grant).block_on(&cluster).expect("a role");
    }
    node.auth_enable(&INTERNAL, pb::AuthEnableRequest {}).block_on(&cluster).expect("enabled");
    let alice =
        Caller::Client(Credentials { common_name: Some(text("alice")), ..Credentials::default() });
    let all = pb::RangeRequest { range_end: "l".into(), ..get("k") };
    let mut stream = node.range_stream(&alice, all).block_on(&cluster).expect("a stream");
    stream.next().expect("a piece").expect("that she may read");
    let revoke = pb::AuthUserRevokeRoleRequest { name: text("alice"), role: text("root") };
    node.user_revoke_role(&INTERNAL, revoke).block_on(&cluster).expect("revoked");
    let next = stream.next().expect("an answer").map(drop);
    assert_eq!(next.expect_err("she may not read any more"), Error::AuthOldRevision);
}
