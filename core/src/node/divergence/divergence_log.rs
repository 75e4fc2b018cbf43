//! The divergence log: which peers have diverged, and whether a majority agrees with this member.
//!
//! The log reads no clock and sends no messages. It is stored in its own file, so that the member
//! still rejects clients after a restart. The database is left unmodified, to preserve the
//! evidence.

use std::collections::BTreeSet;
use std::io;

use crate::api::coraclepb::{DivergenceEvidence, LineageSummary};
use crate::api::etcdserverpb::Member;
use crate::lineage::compare::Agreement;
use crate::platform::Disk;
use crate::record_file;

/// The divergence log's two files in write order: a copy, then the main file. A crash can corrupt
/// only one of them.
pub const DIVERGENCE_LOG_FILES: [&str; 2] = ["differences.copy", "differences"];

#[derive(Clone, PartialEq, prost::Message)]
pub struct DivergenceLog {
    /// The ID of the member that owns this log.
    #[prost(uint64, tag = "1")]
    owner: u64,
    /// Identifies this member's copy of the data. It is sent in lineage summaries, and changes when
    /// the data is replaced.
    #[prost(fixed64, tag = "2")]
    pub(in crate::node) copy: u64,
    #[prost(message, repeated, tag = "3")]
    pub differences: Vec<Divergence>,
}

/// A peer whose data has diverged from this member's.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Divergence {
    /// The diverged peer. Only the ID is set until the peer has sent its member record.
    #[prost(message, required, tag = "1")]
    pub member: Member,
    #[prost(message, required, tag = "2")]
    pub finding: DivergenceEvidence,
    /// When the divergence was detected.
    #[prost(uint64, tag = "3")]
    pub unix_millis: u64,
    /// The peer's applied index when the divergence was detected.
    #[prost(uint64, tag = "4")]
    applied: u64,
    /// The other members that agree with this member at the point of divergence.
    #[prost(uint64, repeated, tag = "5")]
    pub agreeing: Vec<u64>,
    /// Whether a majority has agreed with this member rather than with the peer. Stays set when
    /// members are replaced.
    #[prost(bool, tag = "6")]
    pub is_outvoted: bool,
}

impl DivergenceLog {
    pub(in crate::node) fn new(owner: u64, copy: u64) -> DivergenceLog {
        DivergenceLog { owner, copy, differences: Vec::new() }
    }

    /// Loads the divergence log of member `owner` from `disk`; an empty one if there is none.
    pub fn load(disk: &dyn Disk, owner: u64) -> DivergenceLog {
        DivergenceLog::load_all(disk)
            .find(|it| it.owner == owner)
            .unwrap_or_else(|| DivergenceLog::new(owner, 0))
    }

    /// The divergence logs in the intact files, newest first.
    pub fn load_all(disk: &dyn Disk) -> impl Iterator<Item = DivergenceLog> {
        DIVERGENCE_LOG_FILES.into_iter().filter_map(|name| record_file::read(disk, name))
    }

    pub(in crate::node) fn store(&self, disk: &dyn Disk) -> io::Result<()> {
        DIVERGENCE_LOG_FILES.into_iter().try_for_each(|name| record_file::store(disk, name, self))
    }

    /// Whether this member has diverged from a voter, and no majority has agreed with it.
    pub fn is_disputed(&self) -> bool {
        self.differences.iter().any(|it| !it.is_outvoted && !it.member.is_learner)
    }

    pub(in crate::node) fn find(&self, member: u64) -> Option<&Divergence> {
        self.differences.iter().find(|it| it.member.id == member)
    }

    /// Whether this member and `member` each claim that a majority agrees with them. Some voter
    /// must then have been counted by both, so both must tally again.
    pub(super) fn has_conflicting_majority(&self, member: u64, summary: &LineageSummary) -> bool {
        summary.has_majority
            && summary.finding.is_some_and(|reported| reported.copy == self.copy)
            && self.find(member).is_some_and(|it| it.is_outvoted)
    }

    /// Records the result of comparing this member's lineage with the `summary` from `member`.
    pub(super) fn record_comparison(
        &mut self,
        member: u64,
        summary: &LineageSummary,
        compared: &Result<Agreement, DivergenceEvidence>,
        unix_millis: u64,
    ) {
        let covers =
            |finding: &DivergenceEvidence| compared.as_ref().is_ok_and(|it| it.covers(finding));
        self.differences.retain(|it| {
            let went_back = summary.applied < it.applied.min(it.finding.index);
            let is_over = summary.copy != it.finding.copy || went_back || covers(&it.finding);
            it.member.id != member || !is_over
        });
        if self.has_conflicting_majority(member, summary) {
            for divergence in self.differences.iter_mut().filter(|it| it.member.id == member) {
                divergence.is_outvoted = false;
                divergence.agreeing.clear();
            }
        }
        // Also accept the evidence that the peer reports, because a lagging member may be unable to
        // verify it.
        let reported =
            summary.finding.filter(|reported| reported.copy == self.copy && !covers(reported));
        match compared.as_ref().err().copied().or(reported) {
            Some(finding) => self.add(member, summary, finding, unix_millis),
            None => compared.iter().for_each(|agreement| self.record_agreement(member, agreement)),
        }
        assert!(compared.is_ok() || self.find(member).is_some(), "each difference is recorded");
        let is_witness = self.differences.iter().any(|it| it.agreeing.contains(&member));
        assert!(compared.is_ok() || !is_witness, "a member that differs counts for no majority");
    }

    /// Records that `member` has diverged, unless that is already known.
    pub(super) fn add(
        &mut self,
        member: u64,
        summary: &LineageSummary,
        finding: DivergenceEvidence,
        unix_millis: u64,
    ) {
        if self.find(member).is_none() {
            self.differences.push(Divergence {
                member: Member { id: member, ..Member::default() },
                finding: DivergenceEvidence { copy: summary.copy, ..finding },
                unix_millis,
                applied: summary.applied,
                agreeing: Vec::new(),
                is_outvoted: false,
            });
        }
        for divergence in &mut self.differences {
            divergence.agreeing.retain(|id| *id != member);
            if let Some(sender) = summary.sender.as_ref().filter(|it| it.id == divergence.member.id)
            {
                divergence.member.clone_from(sender);
            }
        }
    }

    pub(super) fn record_agreement(&mut self, member: u64, agreement: &Agreement) {
        if self.find(member).is_some() {
            return;
        }
        for divergence in &mut self.differences {
            if agreement.covers(&divergence.finding) && !divergence.agreeing.contains(&member) {
                divergence.agreeing.push(member);
            }
        }
    }

    /// Tallies the voters on each divergence, and returns whether this member must reject clients.
    ///
    /// `listed` is this member's member table. A diverged member that is not in it counts as a
    /// voter too, because the table of a wiped or rolled-back member may list only itself. The
    /// members in `ignored` do not count.
    pub(in crate::node) fn tally(&mut self, listed: &[Member], ignored: &BTreeSet<u64>) -> bool {
        let diverged = self.differences.iter().map(|it| &it.member);
        let unlisted = diverged.filter(|member| listed.iter().all(|it| it.id != member.id));
        let voters = listed.iter().chain(unlisted).filter(|member| !member.is_learner);
        let voters: BTreeSet<u64> = voters.map(|member| member.id).collect();
        let voters = &voters - ignored;
        let mut must_reject = false;
        for divergence in self.differences.iter_mut().filter(|it| voters.contains(&it.member.id)) {
            let side = divergence.agreeing.iter().chain([&self.owner]);
            divergence.is_outvoted |=
                side.filter(|id| voters.contains(id)).count() > voters.len() / 2;
            must_reject |= !divergence.is_outvoted;
        }
        must_reject
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::divergence_evidence::Kind;
    use crate::platform::MemoryDisk;

    fn summary(applied: u64) -> LineageSummary {
        LineageSummary { applied, ..LineageSummary::default() }
    }

    fn agreement_up_to(upto: u64) -> Result<Agreement, DivergenceEvidence> {
        Ok(Agreement { entries_match_index: Some(upto), ..Agreement::default() })
    }

    /// The divergence log of member 1 after it has detected that member 2, at applied index 12, has
    /// a different entry at index 10.
    fn divergence_log() -> DivergenceLog {
        let mut divergence_log = DivergenceLog::new(1, 0);
        divergence_log.record_comparison(
            2,
            &summary(12),
            &Err(DivergenceEvidence::new(Kind::Entries, 10)),
            0,
        );
        divergence_log
    }

    fn member_table(voters: &[u64], learners: &[u64]) -> Vec<Member> {
        let member =
            |id: &u64| Member { id: *id, is_learner: learners.contains(id), ..<_>::default() };
        voters.iter().chain(learners).map(member).collect()
    }

    #[test]
    fn a_member_serves_only_with_a_majority_of_the_voters() {
        for (case, listed, third_upto, ignored, must_reject) in [
            ("the third one agrees", member_table(&[1, 2, 3], &[]), 10, None, false),
            ("the third one lags", member_table(&[1, 2, 3], &[]), 9, None, true),
            ("two of four", member_table(&[1, 2, 3, 4], &[]), 10, None, true),
            ("a learner agrees", member_table(&[1, 2], &[3]), 10, None, true),
            ("a learner differs", member_table(&[1], &[2]), 0, None, false),
            ("this member is the learner", member_table(&[2], &[1]), 0, None, true),
            ("alone by its own table", member_table(&[1], &[]), 0, None, true),
            ("the other one is being removed", member_table(&[1, 2], &[]), 0, Some(2), false),
        ] {
            let mut ledger = divergence_log();
            ledger.record_comparison(3, &summary(third_upto), &agreement_up_to(third_upto), 0);
            let ignored = ignored.into_iter().collect();
            assert_eq!(ledger.tally(&listed, &ignored), must_reject, "{case}");
        }
    }

    #[test]
    fn a_divergence_is_cleared_only_when_the_peer_has_new_data() {
        for (case, summary, upto, is_over) in [
            ("it still has the entry", summary(12), 9, false),
            ("it agrees at the entry", summary(12), 10, true),
            ("it is an older copy now", summary(9), 9, true),
            ("it has taken the cluster's data", LineageSummary { copy: 7, ..summary(12) }, 9, true),
        ] {
            let mut ledger = divergence_log();
            ledger.record_comparison(2, &summary, &agreement_up_to(upto), 0);
            assert_eq!(ledger.differences.is_empty(), is_over, "{case}");
        }
    }

    #[test]
    fn divergence_reported_by_peer_is_recorded_unless_stale() {
        let finding = Some(DivergenceEvidence::new(Kind::Entries, 10));
        for (copy, upto, differences) in [(0, 9, 1), (0, 10, 0), (7, 9, 0)] {
            let mut divergence_log = DivergenceLog::new(1, copy);
            divergence_log.record_comparison(
                2,
                &LineageSummary { finding, ..summary(12) },
                &agreement_up_to(upto),
                0,
            );
            assert_eq!(divergence_log.differences.len(), differences, "{copy} {upto}");
        }
    }

    #[test]
    fn conflicting_majority_claims_reset_the_tally() {
        let (mut ledger, listed) = (divergence_log(), member_table(&[1, 2, 3], &[]));
        ledger.record_comparison(3, &summary(10), &agreement_up_to(10), 0);
        assert!(!ledger.tally(&listed, &BTreeSet::new()));
        let finding = DivergenceEvidence::new(Kind::Entries, 10);
        let rival = LineageSummary { finding: Some(finding), has_majority: true, ..summary(12) };
        ledger.record_comparison(2, &rival, &Err(finding), 0);
        assert!(ledger.tally(&listed, &BTreeSet::new()));
    }

    #[test]
    fn the_divergence_log_survives_the_loss_of_either_file() {
        for lost in DIVERGENCE_LOG_FILES {
            let disk = MemoryDisk::default();
            divergence_log().store(&disk).unwrap();
            disk.open(lost, false).unwrap().set_len(9).unwrap();
            assert_eq!(DivergenceLog::load(&disk, 1), divergence_log());
            assert_eq!(DivergenceLog::load(&disk, 2).differences, []);
        }
    }
}
