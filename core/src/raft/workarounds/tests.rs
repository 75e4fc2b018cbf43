//! Each test first shows openraft's own behaviour, and then what the workaround does.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use openraft::raft::AppendEntriesRequest;

use super::*;
use crate::api::coraclepb::peer_request::Request;
use crate::node::tests::cluster::{Cluster, RunOnCluster};
use crate::platform::step::{StepRuntime, Tag};
use crate::sync::Mutex;

fn workarounds(cluster: &Cluster, tag: Tag) -> &Workarounds<StepRuntime> {
    &cluster.raft(tag).handles.workarounds
}

/// Returns a cluster, one of its followers, and the vote and last log ID of an up-to-date
/// candidate.
fn follower_and_candidate() -> (Cluster, u32, Vote, Option<LogId>) {
    let cluster = Cluster::new(3);
    cluster.run(Duration::from_secs(1));
    let follower = cluster.others(cluster.leader())[0];
    let raft = workarounds(&cluster, follower);
    let (vote, last) = (Vote::new(raft.status.term() + 1, 7), raft.context.log.hard_state().1);
    (cluster, follower, vote, last)
}

#[test]
fn only_leadership_transfer_bypasses_lease_for_votes() {
    let (cluster, follower, vote, last) = follower_and_candidate();
    let voter = workarounds(&cluster, follower);
    assert!(
        !voter.raft.vote(VoteRequest::new(vote, last)).block_on(&cluster).unwrap().vote_granted
    );
    assert!(!voter.vote_ignoring_lease(vote, None).block_on(&cluster).unwrap().vote_granted);
    assert!(voter.vote_ignoring_lease(vote, last).block_on(&cluster).unwrap().vote_granted);
}

#[test]
fn openraft_rejects_all_pre_votes_during_leader_lease() {
    let (cluster, follower, vote, last) = follower_and_candidate();
    let voter = workarounds(&cluster, follower);
    let leadership_transfer_from = voter.context.log.hard_state().0;
    let transfer = VoteRequest { vote, last_log_id: last, leadership_transfer_from };
    assert!(!voter.raft.pre_vote(transfer).block_on(&cluster).unwrap().vote_granted);
    assert!(!voter.pre_vote_ignoring_lease(vote, None).block_on(&cluster).unwrap().vote_granted);
    assert!(voter.pre_vote_ignoring_lease(vote, last).block_on(&cluster).unwrap().vote_granted);
}

#[test]
fn openraft_requests_pre_votes_only_after_lease_ends() {
    let (cluster, follower, ..) = follower_and_candidate();
    let candidate = workarounds(&cluster, follower);
    cluster.drop_messages(|_| true);
    let sends_pre_vote = || {
        candidate.raft.trigger().elect(true).block_on(&cluster).unwrap();
        cluster.run(Duration::from_millis(5));
        candidate.context.state().ballot.is_pre_vote()
    };
    assert!(!sends_pre_vote());
    candidate.end_lease().block_on(&cluster).unwrap();
    assert!(sends_pre_vote());
}

#[test]
fn openraft_advances_term_only_on_granted_vote() {
    let (cluster, _, vote, _) = follower_and_candidate();
    let (leader, term) = (workarounds(&cluster, cluster.leader()), vote.leader_id.term);
    leader.vote_ignoring_lease(vote, None).block_on(&cluster).unwrap();
    assert_eq!((leader.status.term(), leader.status.is_active_leader()), (term - 1, true));
    leader.enter_term_without_voting(term).block_on(&cluster);
    assert_eq!((leader.status.term(), leader.status.is_active_leader()), (term, false));
    assert_eq!(leader.status.current_vote().node_id, NO_MEMBER);
}

#[test]
fn entering_term_succeeds_despite_queued_leader_heartbeat() {
    let (cluster, follower, vote, last) = follower_and_candidate();
    let (member, term) = (workarounds(&cluster, follower), vote.leader_id.term);
    cluster.drop_messages(|_| true);
    let heartbeat_of = |term| {
        let vote = Vote::new_committed(term, 7);
        let entries = Vec::new();
        let request =
            AppendEntriesRequest { vote, prev_log_id: last, entries, leader_commit: None };
        member.raft.append_entries(request)
    };
    let once = member.vote_ignoring_lease(Vote::new(term + 1, 8), last);
    let (_, response) = join(heartbeat_of(term), once).block_on(&cluster);
    assert!(!response.unwrap().vote_granted);
    let entered = member.enter_term_without_voting(term + 2);
    let (heartbeat, ()) = join(heartbeat_of(term + 1), entered).block_on(&cluster);
    assert_eq!(heartbeat.unwrap(), Ok(last));
    assert_eq!(member.context.log.term(), term + 2);
}

#[test]
fn unconfirmed_read_index_needs_no_heartbeat_round() {
    let (cluster, follower, _, last) = follower_and_candidate();
    let leader = workarounds(&cluster, cluster.leader());
    cluster.drop_messages(|_| true);
    assert_eq!(leader.unconfirmed_read_index().block_on(&cluster).ok(), last);
    let rejected = workarounds(&cluster, follower).unconfirmed_read_index().block_on(&cluster);
    assert_eq!(rejected, Err(ProposeError::NotAccepted));
    let fresh_only = LinearizerOption::new(Some(Duration::ZERO), true);
    assert!(leader.raft.get_read_log_id(fresh_only).block_on(&cluster).is_err());
}

#[test]
fn new_leader_searches_log_only_if_follower_rejects_tail() {
    let mut cluster = Cluster::with_config(5, |config| config.limits.max_payload_entries = 4);
    let former = cluster.leader();
    let lagging = cluster.others(former)[0];
    (0..200).for_each(|_| cluster.put(former, "a", "1"));
    cluster.kill(lagging);
    cluster.put(former, "a", "2");
    cluster.run(Duration::from_secs(1));
    cluster.kill(former);
    // Collects the sender of each response to a message with entries.
    let responders = Arc::new(Mutex::new(Vec::new()));
    let seen = responders.clone();
    cluster.drop_messages(move |sent| {
        if matches!(sent.request, Request::AppendEntries(it) if !it.entries.is_empty()) {
            seen.lock().extend(sent.is_response.then_some(sent.from));
        }
        false
    });
    cluster.run(Duration::from_secs(1));
    assert_eq!(responders.lock().len(), 2, "one message for each follower");
    cluster.start(lagging);
    cluster.run(Duration::from_secs(1));
    assert!(
        responders.lock().iter().filter(|from| **from == lagging).count() > 5,
        "openraft searches"
    );
}
