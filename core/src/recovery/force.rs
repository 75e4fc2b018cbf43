//! Decides whether a member may continue alone, from what the other members report.

use crate::api::coraclepb::{LogId, MembersResponse};
use crate::api::etcdserverpb::Member;
use crate::cluster::{MemberIdentity, describe_member};

/// A stopped member from whose data the cluster is to continue.
#[derive(Clone, Copy)]
pub struct ForcedMember {
    pub identity: MemberIdentity,
    pub is_voter: bool,
    pub last_log_id: LogId,
}

/// What another member of its cluster has replied to the request for its member table.
pub struct PeerAnswer {
    pub member: Member,
    /// `None` if the member did not respond.
    pub response: Option<MembersResponse>,
}

/// Why continuing from one member would discard acknowledged writes, or split the cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForceRejection {
    #[error("{0} is running and has a leader, so the cluster has not lost its quorum")]
    HasLeader(String),
    #[error("{0} are running and are a majority, so the cluster has not lost its quorum")]
    HasMajority(String),
    #[error(
        "{member} is running and has a newer log (entry {} of term {}; this data ends at entry {} \
         of term {}), so continue from that member instead",
        theirs.index, theirs.term, ours.index, ours.term
    )]
    NewerLog { member: String, theirs: LogId, ours: LogId },
    #[error("{0} is running an earlier release, which does not report its log")]
    Unknown(String),
}

impl ForcedMember {
    /// Fails unless the `others`, which are all other members, allow this one to continue alone.
    pub fn check(&self, others: &[PeerAnswer]) -> Result<(), ForceRejection> {
        let position = |id: LogId| (id.term, id.index);
        let (mut newest, mut running_voters) = (None, Vec::new());
        for PeerAnswer { member, response } in others {
            let is_same_cluster = |it: &&MembersResponse| it.cluster_id == self.identity.cluster_id;
            let Some(response) = response.as_ref().filter(is_same_cluster) else { continue };
            let name = describe_member(member);
            let Some(raft) = response.raft else { return Err(ForceRejection::Unknown(name)) };
            // A peer keeps following this member for a moment after it has stopped.
            if raft.leader != 0 && raft.leader != self.identity.member_id {
                return Err(ForceRejection::HasLeader(name));
            }
            let theirs = raft.last_log_id.unwrap_or_default();
            if position(theirs) > position(newest.as_ref().map_or(self.last_log_id, |(it, _)| *it))
            {
                newest = Some((theirs, name.clone()));
            }
            // An emptied member cannot elect a leader.
            if !member.is_learner && theirs.term > 0 {
                running_voters.push(name);
            }
        }
        let other_voters = others.iter().filter(|it| !it.member.is_learner).count();
        if running_voters.len() > (other_voters + usize::from(self.is_voter)) / 2 {
            return Err(ForceRejection::HasMajority(running_voters.join(", ")));
        }
        newest.map_or(Ok(()), |(theirs, member)| {
            Err(ForceRejection::NewerLog { member, theirs, ours: self.last_log_id })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::RaftPosition;

    const CLUSTER: u64 = 77;

    fn log_id(term: u64, index: u64) -> LogId {
        LogId { term, index, node_id: 0 }
    }

    fn running(leader: u64, last: LogId) -> Option<MembersResponse> {
        let raft = Some(RaftPosition { member_id: 0, leader, last_log_id: Some(last) });
        Some(MembersResponse { cluster_id: CLUSTER, raft, ..MembersResponse::default() })
    }

    /// Forces member 1, whose log ends at entry 10 of term 2, and returns the rejection.
    fn rejection(responses: [Option<MembersResponse>; 2]) -> String {
        let identity = MemberIdentity { member_id: 1, cluster_id: CLUSTER };
        let own = ForcedMember { identity, is_voter: true, last_log_id: log_id(2, 10) };
        let answer = |(id, response)| PeerAnswer {
            member: Member { id, name: format!("n{id}"), ..Member::default() },
            response,
        };
        let others = Vec::from_iter((2..).zip(responses).map(answer));
        own.check(&others).err().map(|it| it.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_member_may_continue_alone_unless_a_peer_has_more() {
        let foreign = running(3, log_id(9, 9)).map(|it| MembersResponse { cluster_id: 1, ..it });
        let empty = || running(0, log_id(0, 0));
        for allowed in [
            [None, None],
            [running(0, log_id(2, 10)), None],
            [running(1, log_id(1, 50)), None],
            [empty(), empty()],
            [foreign, None],
        ] {
            assert_eq!(rejection(allowed), "");
        }
        let released = empty().map(|it| MembersResponse { raft: None, ..it });
        for (responses, expected) in [
            ([running(3, log_id(2, 10)), None], "has a leader"),
            ([running(0, log_id(2, 9)), running(0, log_id(2, 9))], "are a majority"),
            ([None, running(0, log_id(2, 11))], "n3 is running and has a newer log"),
            ([running(0, log_id(3, 5)), None], "n2 is running and has a newer log"),
            ([released, None], "an earlier release"),
        ] {
            let rejection = rejection(responses);
            assert!(rejection.contains(expected), "{rejection}");
        }
    }
}
