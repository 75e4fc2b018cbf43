//! Decides when a member that runs on a copy of its directory may take part in Raft (rule 25).
//!
//! The member may have acknowledged entries, and cast votes, after the copy was taken. Each was
//! part of a quorum. So if every quorum contains a *witness*, a voter with intact data that
//! responds, then rule 8 learns of all of them. The voters may have changed since the copy was
//! taken, so this must also hold for the membership of each responder with a newer log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::api::coraclepb::VoteResponse;
use crate::raft::timeouts::Timeouts;
use crate::raft::types::LogId;

/// How far a member has got with checking a copied directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyStatus {
    /// The directory is no copy, or the member has all committed entries again.
    Intact,
    /// The member takes part in Raft, and waits for a leader to replicate what it lacks.
    Witnessed,
    /// The member waits for these voters to respond.
    Awaiting(Vec<u64>),
    /// All voters respond, but too many of them are copies too.
    Unverifiable,
}

/// What a member on a copy has learned from the other voters.
#[derive(Default)]
pub(super) struct Witnesses {
    responses: BTreeMap<u64, VoterResponse>,
    /// Whether a leader has kept a quorum without this member.
    has_independent_leader: bool,
}

struct VoterResponse {
    at: Duration,
    is_copy: bool,
    last_log_id: Option<LogId>,
    voters: Vec<u64>,
}

impl Witnesses {
    pub(super) fn record_response(&mut self, voter: u64, response: &VoteResponse, now: Duration) {
        let response = VoterResponse {
            at: now,
            is_copy: response.is_copy,
            last_log_id: response.last_log_id.map(LogId::from),
            voters: response.voters.clone(),
        };
        self.responses.insert(voter, response);
    }

    pub(super) fn forget(&mut self, voter: u64) {
        self.responses.remove(&voter);
    }

    /// Records a message from a leader whose quorum last responded `silence` ago. If that was well
    /// after this member started, the quorum lacks this member, which has acknowledged nothing.
    pub(super) fn record_leader(&mut self, silence: Duration, uptime: Duration, of: &Timeouts) {
        self.has_independent_leader |= uptime > silence.saturating_add(of.response);
    }

    pub(super) fn has_independent_leader(&self) -> bool {
        self.has_independent_leader
    }

    /// The status of the member `own`, whose log ends at `last` and has these `voters`.
    pub(super) fn status(
        &self,
        own: u64,
        last: Option<LogId>,
        voters: &[u64],
        now: Duration,
        timeouts: &Timeouts,
    ) -> CopyStatus {
        let fresh = |id: &u64| self.responses.get(id).filter(|it| now < it.at + timeouts.response);
        let newer = self.responses.values().filter(|it| it.last_log_id > last);
        let (mut is_witnessed, mut silent) = (true, BTreeSet::new());
        for voters in newer.map(|it| &it.voters[..]).chain([voters]) {
            let witnesses = voters.iter().filter_map(fresh).filter(|it| !it.is_copy).count();
            let quorum = voters.len() / 2 + 1;
            if voters.len() - witnesses >= quorum {
                is_witnessed = false;
                silent
                    .extend(voters.iter().copied().filter(|id| *id != own && fresh(id).is_none()));
            }
        }
        if is_witnessed {
            CopyStatus::Witnessed
        } else if silent.is_empty() {
            CopyStatus::Unverifiable
        } else {
            CopyStatus::Awaiting(Vec::from_iter(silent))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CopyStatus::*;
    use super::*;

    /// The status of member 1 among `voters`, after the `intact` ones and the `copies` responded.
    fn status(voters: u64, intact: &[u64], copies: &[u64], seconds_later: u64) -> CopyStatus {
        let mut witnesses = Witnesses::default();
        for voter in intact.iter().chain(copies) {
            let response = VoteResponse { is_copy: copies.contains(voter), ..<_>::default() };
            witnesses.record_response(*voter, &response, Duration::ZERO);
        }
        let (voters, now) = (Vec::from_iter(1..=voters), Duration::from_secs(seconds_later));
        witnesses.status(1, None, &voters, now, &Timeouts::etcd_defaults())
    }

    #[test]
    fn every_quorum_needs_a_witness() {
        assert_eq!(status(2, &[2], &[], 1), Witnessed);
        assert_eq!(status(3, &[2], &[], 1), Awaiting(vec![3]));
        assert_eq!(status(3, &[2, 3], &[], 1), Witnessed);
        assert_eq!(status(3, &[2, 3], &[], 2), Awaiting(vec![2, 3]));
        assert_eq!(status(3, &[2], &[3], 1), Unverifiable);
        assert_eq!(status(4, &[2, 3], &[], 1), Witnessed);
        assert_eq!(status(5, &[2, 3], &[4], 1), Awaiting(vec![5]));
        assert_eq!(status(5, &[2, 3, 4], &[], 1), Witnessed);
    }

    #[test]
    fn a_leader_counts_only_if_its_quorum_responded_after_the_start() {
        let (mut witnesses, timeouts) = (Witnesses::default(), Timeouts::etcd_defaults());
        witnesses.record_leader(Duration::from_secs(2), Duration::from_secs(3), &timeouts);
        assert!(!witnesses.has_independent_leader());
        witnesses.record_leader(Duration::ZERO, Duration::from_secs(3), &timeouts);
        assert!(witnesses.has_independent_leader());
    }
}
