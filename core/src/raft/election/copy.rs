//! Decides when a member that runs on a copy of its directory may take part in Raft (rule 25).
//!
//! The member may have acknowledged entries, and cast votes, after the copy was taken. Each was
//! part of a quorum. So if every quorum contains a *witness*, a voter with intact data that
//! responds, then rule 8 learns of all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::raft::timeouts::Timeouts;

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
}

impl Witnesses {
    pub(super) fn record_response(&mut self, voter: u64, is_copy: bool, now: Duration) {
        self.responses.insert(voter, VoterResponse { at: now, is_copy });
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

    /// The status among `voter_count` voters, of which `others` are not this member.
    pub(super) fn status(
        &self,
        others: &[u64],
        voter_count: usize,
        now: Duration,
        timeouts: &Timeouts,
    ) -> CopyStatus {
        let fresh = |id: &u64| self.responses.get(id).filter(|it| now < it.at + timeouts.response);
        let witnesses = others.iter().filter_map(fresh).filter(|it| !it.is_copy).count();
        let quorum = voter_count / 2 + 1;
        let silent = Vec::from_iter(others.iter().filter(|id| fresh(id).is_none()).copied());
        if voter_count.saturating_sub(witnesses) < quorum {
            CopyStatus::Witnessed
        } else if silent.is_empty() {
            CopyStatus::Unverifiable
        } else {
            CopyStatus::Awaiting(silent)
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
            witnesses.record_response(*voter, copies.contains(voter), Duration::ZERO);
        }
        let (others, now) = (Vec::from_iter(2..=voters), Duration::from_secs(seconds_later));
        witnesses.status(&others, voters as usize, now, &Timeouts::etcd_defaults())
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
