//! Tests leases across leader changes and in large numbers.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join_all;

use super::cluster::{Cluster, TestNode};
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::auth::Caller;
use crate::error::Error;
use crate::node::KeepAliveStep;
use crate::platform::step::Tag;

const LEASE: i64 = 7;
const TTL: i64 = 20;

fn grant(cluster: &Cluster, tag: Tag) {
    let node = cluster.nodes[&tag].clone();
    let request = pb::LeaseGrantRequest { ttl: TTL, id: LEASE };
    let granted =
        cluster.run_on(tag, async move { node.lease_grant(&Caller::Internal, request).await });
    granted.expect("a grant on a healthy cluster");
}

/// The lease's remaining TTL in seconds, according to the leader `node`.
fn remaining_ttl(cluster: &Cluster, node: &TestNode) -> i64 {
    let lease = node.handles.state.lessor.time_to_live(LEASE, cluster.executor.now());
    lease.expect("the lease exists").remaining
}

#[test]
fn lease_10_deposed_leader_does_not_revoke_renewed_leases() {
    // With this timeout, the lease expires before the leader steps down.
    let cluster =
        Cluster::with_config(3, |config| config.election_timeout = Duration::from_secs(2));
    let deposed = cluster.leader();
    grant(&cluster, deposed);
    cluster.run(Duration::from_secs(TTL as u64 - 1));
    // The lease expires while the leader is isolated.
    cluster.drop_messages(move |sent| sent.from == deposed || sent.to == deposed);
    cluster.run_until("the others have a leader", |nodes| {
        nodes
            .iter()
            .any(|(tag, node)| *tag != deposed && node.handles.leader_state.role().is_leader)
    });
    let next = cluster.leader();
    assert_ne!(next, deposed);
    // The old leader finds the lease expired, and tries to confirm its leadership.
    cluster.run(Duration::from_secs(2));
    assert_eq!(cluster.nodes[&deposed].metrics().leases_expired.get(), 1);
    cluster.heal();
    cluster.run_until("the old leader follows", |nodes| {
        nodes[&deposed].handles.leader_state.role().leader
            == nodes[&next].handles.leader_state.role().leader
    });
    cluster.run(Duration::from_secs(5));
    assert!(
        cluster.nodes[&next].handles.state.lessor.exists(LEASE),
        "its time began anew with the next leader"
    );
    assert!(remaining_ttl(&cluster, &cluster.nodes[&next]) > 0);
}

#[test]
fn lease_06_new_lease_reports_its_ttl_minus_one_second() {
    let cluster = Cluster::new(1);
    let leader = cluster.leader();
    grant(&cluster, leader);
    let node = cluster.nodes[&leader].clone();
    let request = pb::LeaseTimeToLiveRequest { id: LEASE, keys: false };
    let query = async move { node.lease_time_to_live(&Caller::Internal, request).await };
    let shown = cluster.run_on(leader, query).expect("an answer");
    assert_eq!((shown.ttl, shown.granted_ttl), (TTL - 1, TTL));
}

#[test]
fn lease_09_new_leader_does_not_renew_a_lease_revoked_in_its_log() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.leader();
    grant(&cluster, leader);
    cluster.run(Duration::from_secs(1));
    // The followers log the revocation, but do not learn that it is committed.
    let known = cluster.nodes[&leader].progress().applied;
    cluster.drop_messages(move |sent| {
        let Request::AppendEntries(append) = sent.request else { return false };
        sent.from == leader && append.leader_commit.is_some_and(|commit| commit.index > known)
    });
    let node = cluster.nodes[&leader].clone();
    let revoke = pb::LeaseRevokeRequest { id: LEASE };
    let revoked =
        cluster.run_on(leader, async move { node.lease_revoke(&Caller::Internal, revoke).await });
    revoked.expect("a quorum has the entry");
    let others = cluster.others(leader);
    assert!(others.iter().all(|other| cluster.nodes[other].handles.state.lessor.exists(LEASE)));
    cluster.kill(leader);
    // These renewals wait for the next leader, which responds as early as it can.
    let renewals: Vec<_> = others
        .into_iter()
        .map(|other| {
            let node = cluster.nodes[&other].clone();
            let request = pb::LeaseKeepAliveRequest { id: LEASE };
            cluster.spawn_on(other, async move {
                node.lease_keep_alive(&Caller::Internal, request).await
            })
        })
        .collect();
    for renewal in renewals {
        assert_eq!(cluster.wait(renewal).expect("there is a leader").ttl, 0);
    }
}

#[test]
fn lease_10_a_leader_without_a_quorum_renews_nothing() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    grant(&cluster, leader);
    cluster.run(Duration::from_secs(5));
    cluster.drop_messages(move |sent| sent.from == leader || sent.to == leader);
    let node = cluster.nodes[&leader].clone();
    let request = pb::LeaseKeepAliveRequest { id: LEASE };
    let isolated = node.clone();
    let renewed = cluster
        .run_on(leader, async move { isolated.lease_keep_alive(&Caller::Internal, request).await });
    assert_eq!(renewed, Err(Error::NoLeader), "a member without a quorum does not lead");
    assert_eq!(node.metrics().leases_renewed.get(), 0);
}

#[test]
fn a_renewal_sent_to_an_unresponsive_leader_is_retried_on_the_next_leader() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    grant(&cluster, leader);
    cluster.drop_messages(move |sent| sent.from == leader || sent.to == leader);
    let through = cluster.others(leader)[0];
    let (node, request) =
        (cluster.nodes[&through].clone(), pb::LeaseKeepAliveRequest { id: LEASE });
    let renew = async move { node.lease_keep_alive(&Caller::Internal, request).await };
    let started = cluster.executor.now();
    assert_eq!(cluster.run_on(through, renew).map(|renewed| renewed.ttl), Ok(TTL));
    assert!(cluster.executor.now() - started < Duration::from_secs(1));
}

#[test]
fn lease_08_a_leader_whose_term_changed_restarts_the_lease_clock() {
    let cluster = Cluster::new(1);
    let node = cluster.nodes[&1].clone();
    grant(&cluster, 1);
    cluster.run(Duration::from_secs(15));
    assert!(remaining_ttl(&cluster, &node) <= 5);
    // Simulates that another member led briefly, unnoticed by this one.
    let mut role = node.handles.leader_state.role();
    role.term += 2;
    let again = node.clone();
    cluster.run_on(1, async move { again.role_monitor.update_role(role) });
    assert!(!node.handles.state.lessor.is_primary(), "it has applied no entry of that term");
    node.request_path.primary_lessor.start_lease_clock(role.term);
    assert_eq!(remaining_ttl(&cluster, &node), TTL);
    // A change of role within a term does not restart the clock.
    cluster.run(Duration::from_secs(5));
    role.leader = None;
    let again = node.clone();
    cluster.run_on(1, async move { again.role_monitor.update_role(role) });
    assert!(remaining_ttl(&cluster, &node) <= TTL - 4);
}

#[test]
fn lease_10_follower_does_not_forward_leader_only_commands() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    grant(&cluster, leader);
    let follower = cluster.others(leader)[0];
    cluster.drop_messages(|sent| {
        assert!(!matches!(sent.request, Request::Propose(_)), "it is not forwarded");
        false
    });
    for (tag, terms_ago) in [(follower, 0), (leader, 1)] {
        let node = cluster.nodes[&tag].clone();
        let term = node.handles.leader_state.role().term - terms_ago;
        let revoke = pb::LeaseRevokeRequest { id: LEASE };
        let revoke = crate::api::coraclepb::command::Request::LeaseRevoke(revoke);
        let result = cluster.run_on(tag, async move {
            node.request_path.proposer.propose_as_leader(term, revoke).await
        });
        assert_eq!(result, Err(Error::NotLeader));
    }
    assert!(cluster.nodes[&leader].handles.state.lessor.exists(LEASE));
}

fn grant_many(cluster: &Cluster, tag: Tag, ids: std::ops::Range<i64>, ttl: i64) {
    let node = cluster.nodes[&tag].clone();
    cluster.run_on(tag, async move {
        let grant = |id| node.lease_grant(&Caller::Internal, pb::LeaseGrantRequest { ttl, id });
        try_join_all(ids.map(grant)).await.expect("grants on a healthy cluster");
    });
}

/// Renews `ids` on one stream, which then ends with the error `last`, if any. Returns the responses
/// and the stream's result.
async fn renew_all(
    node: Arc<TestNode>,
    ids: Vec<i64>,
    last: Option<Error>,
) -> (Vec<pb::LeaseKeepAliveResponse>, Result<(), Error>) {
    let mut renewals = node.keep_alive(&Caller::Internal);
    let requests = ids.into_iter().map(|id| Ok(pb::LeaseKeepAliveRequest { id }));
    let mut requests = requests.chain(last.map(Err));
    let mut responses = Vec::new();
    loop {
        match renewals.next(async { requests.next() }).await {
            Ok(KeepAliveStep::RequestRead) => {}
            Ok(KeepAliveStep::Respond(response)) => responses.push(response),
            ended => return (responses, ended.map(drop)),
        }
    }
}

#[test]
fn lease_05_stream_renewals_run_concurrently_and_complete_in_order() {
    let cluster = Cluster::with_config(3, |config| config.limits.max_in_flight_renewals = 100);
    let leader = cluster.leader();
    grant_many(&cluster, leader, 1..300, TTL);
    cluster.set_delay(Duration::from_millis(10));
    for (tag, last) in [(leader, None), (cluster.others(leader)[0], Some(Error::Canceled))] {
        let (node, started) = (cluster.nodes[&tag].clone(), cluster.executor.now());
        let ids = Vec::from_iter((1..=300).rev());
        let (responses, end) = cluster.run_on(tag, renew_all(node, ids.clone(), last.clone()));
        assert!(responses.iter().map(|response| response.id).eq(ids));
        assert!(responses.iter().all(|it| it.ttl == if it.id == 300 { 0 } else { TTL }));
        assert_eq!(end.err(), last);
        let round_trips = (cluster.executor.now() - started).as_millis() / 20;
        assert!((3..15).contains(&round_trips), "{round_trips}");
    }
}

#[test]
fn lease_09_a_renewal_that_waits_for_the_log_does_not_block_later_renewals() {
    let cluster = Cluster::with_config(1, |config| config.limits.step_keys = 0);
    grant(&cluster, 1);
    cluster.slow_down(1, "backend", Duration::from_millis(800));
    let node = cluster.nodes[&1].clone();
    let (writer, put) = (node.clone(), pb::PutRequest { key: "a".into(), ..Default::default() });
    let _write = cluster.spawn_on(1, async move { writer.put(&Caller::Internal, put).await });
    cluster
        .run_until("an entry waits", |nodes| nodes[&1].info().committed > nodes[&1].info().applied);
    let mut renewed = cluster.spawn_on(1, renew_all(node.clone(), vec![8, LEASE], None));
    cluster.run(Duration::from_millis(100));
    assert_eq!(node.metrics().leases_renewed.get(), 1);
    assert!(renewed.try_recv().unwrap().is_none());
}

#[test]
fn lease_03_thousands_of_expired_leases_are_revoked_at_once() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    grant_many(&cluster, leader, 100..4_100, 2);
    cluster.set_delay(Duration::from_millis(10));
    cluster.run(Duration::from_millis(3_500));
    assert_eq!(cluster.nodes[&leader].handles.state.lessor.count(), 0);
    assert_eq!(cluster.nodes[&leader].metrics().leases_expired.get(), 4_000);
}

#[test]
fn keep_alive_streams_opened_in_sequence_stay_within_the_renewal_limit() {
    let cluster = Cluster::with_config(3, |config| config.limits.max_in_flight_renewals = 100);
    let leader = cluster.leader();
    grant(&cluster, leader);
    let sent = Arc::new(AtomicUsize::new(0));
    let counted = sent.clone();
    cluster.drop_messages(move |sent| {
        let is_renewal = matches!(sent.request, Request::LeaseKeepAlive(_));
        counted.fetch_add(usize::from(is_renewal && !sent.is_response), Ordering::Relaxed);
        is_renewal
    });
    let tag = cluster.others(leader)[0];
    let stream =
        |_| cluster.spawn_on(tag, renew_all(cluster.nodes[&tag].clone(), vec![LEASE; 200], None));
    let _streams = Vec::from_iter((0..5).map(stream));
    cluster.run(Duration::from_millis(15));
    assert_eq!(sent.load(Ordering::Relaxed), 100 + 4);
}
