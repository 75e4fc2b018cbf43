//! Adding and removing members.

use std::time::Duration;

use futures_channel::oneshot;

use super::cluster::{Cluster, HEALTH_INTERVAL, url};
use crate::api::coraclepb::MemberAdd;
use crate::api::coraclepb::command::Request as CommandRequest;
use crate::api::coraclepb::peer_request::Request;
use crate::api::etcdserverpb as pb;
use crate::api::identity::Identity;
use crate::api::reply::Reply;
use crate::auth::Caller;
use crate::error::Error;
use crate::node::StopReason;
use crate::platform::step::Tag;

#[test]
fn cl_01_cl_03_membership_changes_are_rejected_until_peers_are_healthy() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    let node = cluster.nodes[&leader].clone();
    let change_membership = || {
        let (adding, removing) = (node.clone(), node.clone());
        let other = cluster.nodes[&cluster.others(leader)[0]].member_id();
        let add = pb::MemberAddRequest {
            peer_ur_ls: vec!["http://127.0.0.1:1".to_owned()],
            is_learner: true,
        };
        let remove = pb::MemberRemoveRequest { id: other };
        cluster.run_on(leader, async move {
            let removed = removing.member_remove(&Caller::Internal, remove).await.map(drop);
            (removed, adding.member_add(&Caller::Internal, add).await.map(drop))
        })
    };
    assert_eq!(change_membership(), (Err(Error::Unhealthy), Err(Error::Unhealthy)));
    cluster.run(HEALTH_INTERVAL);
    assert_eq!(change_membership(), (Ok(()), Ok(())));
}

#[test]
fn first_leader_records_all_initial_members_despite_timeouts() {
    let cluster = Cluster::new(3);
    let leader = cluster.leader();
    let unrecorded = || {
        cluster.nodes.values().map(|node| node.handles.state.members.unrecorded_seeds().len()).max()
    };
    assert_ne!(unrecorded(), Some(0));
    // Heartbeats still get through, so the leader is not replaced.
    cluster.drop_messages(move |sent| {
        matches!(sent.request, Request::AppendEntries(message) if !message.entries.is_empty())
    });
    cluster.run(Duration::from_secs(10));
    assert_ne!(unrecorded(), Some(0));
    cluster.heal();
    cluster.run_until("the log has all members", |_| unrecorded() == Some(0));
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn a_new_member_is_added_only_after_all_initial_members_are_in_the_log() {
    let cluster = Cluster::new(5);
    let leader = cluster.leader();
    let node = cluster.nodes[&leader].clone();
    assert!(node.handles.state.members.unrecorded_seeds().len() > 2);
    let member = pb::Member { id: 7, peer_ur_ls: vec![url(7)], is_learner: true, ..<_>::default() };
    let add = CommandRequest::MemberAdd(MemberAdd { member: Some(member), max_learners: None });
    let added = cluster.run_on(leader, async move {
        node.request_path.proposer.propose(&Identity::Internal, add).await
    });
    // The response lists the members as of this log entry.
    assert!(matches!(&added, Ok(Reply::Members(members)) if members.len() == 6), "{added:?}");
}

#[test]
fn cl_03_after_a_confirmed_removal_the_remaining_members_form_the_quorum() {
    for removes_leader in [false, true] {
        let mut cluster = Cluster::new(2);
        cluster.run(HEALTH_INTERVAL);
        let leader = cluster.leader();
        let follower = cluster.others(leader)[0];
        let (gone, stays) = if removes_leader { (leader, follower) } else { (follower, leader) };
        let id = cluster.nodes[&gone].member_id();
        let node = cluster.nodes[&stays].clone();
        let removed = cluster.run_on(stays, async move {
            node.member_remove(&Caller::Internal, pb::MemberRemoveRequest { id }).await.map(drop)
        });
        assert_eq!(removed, Ok(()));
        // Kill both members right after the removal, and restart only the remaining one.
        cluster.kill(gone);
        cluster.kill(stays);
        cluster.start(stays);
        cluster.put(stays, "k", "v");
    }
}

#[test]
fn cl_03_a_member_whose_removal_fails_votes_again() {
    let mut cluster = Cluster::new(4);
    cluster.run(HEALTH_INTERVAL);
    let leader = cluster.leader();
    let leaving = cluster.others(leader)[0];
    let id = cluster.nodes[&leaving].member_id();
    let node = cluster.nodes[&leader].clone();
    let _removal = cluster.spawn_on(leader, async move {
        node.member_remove(&Caller::Internal, pb::MemberRemoveRequest { id }).await
    });
    cluster.run_until("its vote ends", |nodes| {
        !nodes[&leaving].reporter().raft_voters().contains(&id)
    });
    cluster.kill(leader);
    cluster.run_until("it votes again", |nodes| {
        nodes[&leaving].reporter().raft_voters().contains(&id)
    });
    assert!(cluster.is_available(leaving));
}

/// Requests that `leader` add node `tag` as a voter, or remove it if it is a member.
fn change_membership(
    cluster: &Cluster,
    leader: Tag,
    tag: Tag,
) -> oneshot::Receiver<Result<(), Error>> {
    let (node, by) = (cluster.nodes[&leader].clone(), &Caller::Internal);
    let member = cluster.nodes.get(&tag).map(|member| member.member_id());
    let add = pb::MemberAddRequest { peer_ur_ls: vec![url(tag)], is_learner: false };
    cluster.spawn_on(leader, async move {
        match member {
            Some(id) => node.member_remove(by, pb::MemberRemoveRequest { id }).await.map(drop),
            None => node.member_add(by, add).await.map(drop),
        }
    })
}

#[test]
fn lease_revocation_waits_for_a_membership_change_in_progress() {
    let cluster = Cluster::new(4);
    cluster.run(HEALTH_INTERVAL);
    let leader = cluster.leader();
    let node = cluster.nodes[&leader].clone();
    let _removal = change_membership(&cluster, leader, cluster.others(leader)[0]);
    cluster.run_until("Raft has three voters", |_| node.reporter().raft_voters().len() == 3);
    let (revoked, listed) = cluster.run_on(leader, async move {
        let revoke = CommandRequest::LeaseRevoke(pb::LeaseRevokeRequest { id: 7 });
        let revoked = node
            .request_path
            .proposer
            .propose_as_leader(node.handles.leader_state.term(), revoke)
            .await;
        (revoked.map(drop), node.handles.state.members.list().len())
    });
    assert_eq!((revoked, listed), (Err(Error::LeaseNotFound), 3));
}

#[test]
fn cl_01_added_voter_counts_towards_quorum_before_it_starts() {
    let mut cluster = Cluster::new(1);
    cluster.run(HEALTH_INTERVAL);
    assert_eq!(cluster.wait(change_membership(&cluster, 1, 2)), Ok(()));
    assert!(!cluster.is_available(1));
    cluster.kill(1);
    cluster.start(1);
    assert!(!cluster.is_available(1));
    cluster.join(2);
    assert!(cluster.is_available(1) && cluster.is_available(2));
}

#[test]
fn cl_01_added_voter_can_vote_if_the_leader_failed_before_it_started() {
    for size in 2..=4 {
        let mut cluster = Cluster::new(size);
        cluster.run(HEALTH_INTERVAL);
        let leader = cluster.leader();
        assert_eq!(cluster.wait(change_membership(&cluster, leader, size + 1)), Ok(()));
        cluster.kill(leader);
        cluster.join(size + 1);
        assert!((0..3).any(|_| cluster.is_available(size + 1)), "{size} voters and a new one");
    }
}

#[test]
fn majority_stays_available_if_leader_fails_during_membership_change() {
    for (size, adds) in [(2, true), (3, true), (4, true), (3, false), (4, false), (5, false)] {
        for millis in 0..12 {
            let mut cluster = Cluster::new(size);
            cluster.run(HEALTH_INTERVAL);
            let leader = cluster.leader();
            let others = cluster.others(leader);
            let (stays, changed) = (others[0], if adds { size + 1 } else { others[1] });
            let _change = change_membership(&cluster, leader, changed);
            cluster.run(Duration::from_millis(millis));
            cluster.kill(leader);
            cluster.run(Duration::from_secs(1));
            let listed = cluster.nodes[&stays].handles.state.members.list().len();
            if listed > size as usize {
                cluster.join(changed);
            }
            // All listed voters are running, except the former leader.
            let is_majority = listed > 2;
            let serves = (0..3).any(|_| cluster.is_available(stays));
            assert_eq!(serves, is_majority, "{size} voters, {listed} after {millis} ms");
        }
    }
}

#[test]
fn cl_03_a_member_can_remove_itself() {
    for by_leader in [false, true] {
        let cluster = Cluster::new(3);
        cluster.run(HEALTH_INTERVAL);
        let leader = cluster.leader();
        let tag = if by_leader { leader } else { cluster.others(leader)[0] };
        let node = cluster.nodes[&tag].clone();
        let id = node.member_id();
        let removed = cluster.run_on(tag, async move {
            node.member_remove(&Caller::Internal, pb::MemberRemoveRequest { id }).await
        });
        let left: Vec<u64> = removed.expect("it is removed").members.iter().map(|m| m.id).collect();
        assert!(left.len() == 2 && !left.contains(&id), "{left:?}");
        cluster.run_until("it stops", |nodes| {
            nodes[&tag].handles.stop.reason() == Some(StopReason::Removed)
        });
    }
}
