//! The members from which this one differs, and whether a majority agrees with it.
//!
//! The ledger reads no clock and sends no message. It is kept in a file of its own, so that a
//! restart does not end a refusal. The database is not changed, because it is the evidence.

use std::collections::BTreeSet;
use std::io;

use crate::api::coraclepb::{Finding, Past};
use crate::api::etcdserverpb::Member;
use crate::lineage::compare::Agreement;
use crate::platform::Disk;
use crate::record_file;

/// The ledger's file, and a copy of it that is written first. A crash can destroy only one.
pub const DIFFERENCES_FILES: [&str; 2] = ["differences.copy", "differences"];

#[derive(Clone, PartialEq, prost::Message)]
pub struct Ledger {
    /// The member whose ledger this is.
    #[prost(uint64, tag = "1")]
    owner: u64,
    /// This member's [`Past::copy`].
    #[prost(fixed64, tag = "2")]
    pub(in crate::node) copy: u64,
    #[prost(message, repeated, tag = "3")]
    pub differences: Vec<Difference>,
}

/// Another member whose data differs from this one's.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Difference {
    /// Only the ID is set until that member has sent its record.
    #[prost(message, required, tag = "1")]
    pub member: Member,
    #[prost(message, required, tag = "2")]
    pub finding: Finding,
    /// When it was found.
    #[prost(uint64, tag = "3")]
    pub unix_millis: u64,
    /// What that member had applied then.
    #[prost(uint64, tag = "4")]
    applied: u64,
    /// The other members that are equal to this one in the place of the finding.
    #[prost(uint64, repeated, tag = "5")]
    pub agreeing: Vec<u64>,
    /// Whether a majority has agreed with this member. That stays so when members are replaced.
    #[prost(bool, tag = "6")]
    pub is_outvoted: bool,
}

impl Ledger {
    pub(in crate::node) fn new(owner: u64, copy: u64) -> Ledger {
        Ledger { owner, copy, differences: Vec::new() }
    }

    /// The ledger of member `owner` on `disk`; an empty one if there is none.
    pub fn load(disk: &dyn Disk, owner: u64) -> Ledger {
        Ledger::stored(disk).find(|it| it.owner == owner).unwrap_or_else(|| Ledger::new(owner, 0))
    }

    /// The ledgers in the files that are intact, the newer one first.
    pub fn stored(disk: &dyn Disk) -> impl Iterator<Item = Ledger> {
        DIFFERENCES_FILES.into_iter().filter_map(|name| record_file::read(disk, name))
    }

    pub(in crate::node) fn store(&self, disk: &dyn Disk) -> io::Result<()> {
        DIFFERENCES_FILES.into_iter().try_for_each(|name| record_file::store(disk, name, self))
    }

    /// Whether this member differs from a voter, and no majority has agreed with it.
    pub fn is_disputed(&self) -> bool {
        self.differences.iter().any(|it| !it.is_outvoted && !it.member.is_learner)
    }

    pub(in crate::node) fn of(&self, member: u64) -> Option<&Difference> {
        self.differences.iter().find(|it| it.member.id == member)
    }

    /// Whether both this member and `member` have found a majority against each other. One of the
    /// majorities then has a member that has changed sides since, so both must count again.
    pub(super) fn has_rival_majority(&self, member: u64, past: &Past) -> bool {
        past.has_majority
            && past.finding.is_some_and(|told| told.copy == self.copy)
            && self.of(member).is_some_and(|it| it.is_outvoted)
    }

    /// Takes the result of comparing this member with the `past` of `member`.
    pub(super) fn hear(
        &mut self,
        member: u64,
        past: &Past,
        compared: &Result<Agreement, Finding>,
        unix_millis: u64,
    ) {
        let covers = |finding: &Finding| compared.as_ref().is_ok_and(|it| it.covers(finding));
        self.differences.retain(|it| {
            let went_back = past.applied < it.applied.min(it.finding.index);
            let is_over = past.copy != it.finding.copy || went_back || covers(&it.finding);
            it.member.id != member || !is_over
        });
        if self.has_rival_majority(member, past) {
            for difference in self.differences.iter_mut().filter(|it| it.member.id == member) {
                difference.is_outvoted = false;
                difference.agreeing.clear();
            }
        }
        // The member that is behind may be unable to check the other one's finding.
        let told = past.finding.filter(|told| told.copy == self.copy && !covers(told));
        match compared.as_ref().err().copied().or(told) {
            Some(finding) => self.add(member, past, finding, unix_millis),
            None => compared.iter().for_each(|agreement| self.note_agreement(member, agreement)),
        }
        assert!(compared.is_ok() || self.of(member).is_some(), "each difference is recorded");
        let is_witness = self.differences.iter().any(|it| it.agreeing.contains(&member));
        assert!(compared.is_ok() || !is_witness, "a member that differs counts for no majority");
    }

    /// Records that `member` differs, unless that is known.
    pub(super) fn add(&mut self, member: u64, past: &Past, finding: Finding, unix_millis: u64) {
        if self.of(member).is_none() {
            self.differences.push(Difference {
                member: Member { id: member, ..Member::default() },
                finding: Finding { copy: past.copy, ..finding },
                unix_millis,
                applied: past.applied,
                agreeing: Vec::new(),
                is_outvoted: false,
            });
        }
        for difference in &mut self.differences {
            difference.agreeing.retain(|id| *id != member);
            if let Some(sender) = past.sender.as_ref().filter(|it| it.id == difference.member.id) {
                difference.member.clone_from(sender);
            }
        }
    }

    pub(super) fn note_agreement(&mut self, member: u64, agreement: &Agreement) {
        if self.of(member).is_some() {
            return;
        }
        for difference in &mut self.differences {
            if agreement.covers(&difference.finding) && !difference.agreeing.contains(&member) {
                difference.agreeing.push(member);
            }
        }
    }

    /// Counts the voters for each difference, and returns whether this member must refuse clients.
    ///
    /// `listed` is this member's table. A differing member that it lacks counts too: the table of a
    /// wiped or rolled-back member may list only itself. The members in `ignored` do not count.
    pub(in crate::node) fn judge(&mut self, listed: &[Member], ignored: &BTreeSet<u64>) -> bool {
        let differing = self.differences.iter().map(|it| &it.member);
        let unlisted = differing.filter(|member| listed.iter().all(|it| it.id != member.id));
        let voters = listed.iter().chain(unlisted).filter(|member| !member.is_learner);
        let voters: BTreeSet<u64> = voters.map(|member| member.id).collect();
        let voters = &voters - ignored;
        let mut must_refuse = false;
        for difference in self.differences.iter_mut().filter(|it| voters.contains(&it.member.id)) {
            let side = difference.agreeing.iter().chain([&self.owner]);
            difference.is_outvoted |=
                side.filter(|id| voters.contains(id)).count() > voters.len() / 2;
            must_refuse |= !difference.is_outvoted;
        }
        must_refuse
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::coraclepb::finding::Kind;
    use crate::platform::MemoryDisk;

    fn past(applied: u64) -> Past {
        Past { applied, ..Past::default() }
    }

    fn agrees(upto: u64) -> Result<Agreement, Finding> {
        Ok(Agreement { entries: Some(upto), ..Agreement::default() })
    }

    /// Member 1 has found that member 2, which had applied entry 12, has another entry 10.
    fn ledger() -> Ledger {
        let mut ledger = Ledger::new(1, 0);
        ledger.hear(2, &past(12), &Err(Finding::new(Kind::Entries, 10)), 0);
        ledger
    }

    fn table(voters: &[u64], learners: &[u64]) -> Vec<Member> {
        let member =
            |id: &u64| Member { id: *id, is_learner: learners.contains(id), ..<_>::default() };
        voters.iter().chain(learners).map(member).collect()
    }

    #[test]
    fn a_member_serves_only_with_a_majority_of_the_voters() {
        for (case, listed, third_upto, ignored, must_refuse) in [
            ("the third one agrees", table(&[1, 2, 3], &[]), 10, None, false),
            ("the third one lags", table(&[1, 2, 3], &[]), 9, None, true),
            ("two of four", table(&[1, 2, 3, 4], &[]), 10, None, true),
            ("a learner agrees", table(&[1, 2], &[3]), 10, None, true),
            ("a learner differs", table(&[1], &[2]), 0, None, false),
            ("this member is the learner", table(&[2], &[1]), 0, None, true),
            ("alone by its own table", table(&[1], &[]), 0, None, true),
            ("the other one is being removed", table(&[1, 2], &[]), 0, Some(2), false),
        ] {
            let mut ledger = ledger();
            ledger.hear(3, &past(third_upto), &agrees(third_upto), 0);
            let ignored = ignored.into_iter().collect();
            assert_eq!(ledger.judge(&listed, &ignored), must_refuse, "{case}");
        }
    }

    #[test]
    fn a_difference_ends_only_when_the_other_member_has_other_data() {
        for (case, past, upto, is_over) in [
            ("it still has the entry", past(12), 9, false),
            ("it agrees at the entry", past(12), 10, true),
            ("it is an older copy now", past(9), 9, true),
            ("it has taken the cluster's data", Past { copy: 7, ..past(12) }, 9, true),
        ] {
            let mut ledger = ledger();
            ledger.hear(2, &past, &agrees(upto), 0);
            assert_eq!(ledger.differences.is_empty(), is_over, "{case}");
        }
    }

    #[test]
    fn a_finding_of_the_other_member_counts_unless_it_is_outdated() {
        let finding = Some(Finding::new(Kind::Entries, 10));
        for (copy, upto, differences) in [(0, 9, 1), (0, 10, 0), (7, 9, 0)] {
            let mut ledger = Ledger::new(1, copy);
            ledger.hear(2, &Past { finding, ..past(12) }, &agrees(upto), 0);
            assert_eq!(ledger.differences.len(), differences, "{copy} {upto}");
        }
    }

    #[test]
    fn two_members_that_both_claim_a_majority_count_again() {
        let (mut ledger, listed) = (ledger(), table(&[1, 2, 3], &[]));
        ledger.hear(3, &past(10), &agrees(10), 0);
        assert!(!ledger.judge(&listed, &BTreeSet::new()));
        let finding = Finding::new(Kind::Entries, 10);
        let rival = Past { finding: Some(finding), has_majority: true, ..past(12) };
        ledger.hear(2, &rival, &Err(finding), 0);
        assert!(ledger.judge(&listed, &BTreeSet::new()));
    }

    #[test]
    fn the_ledger_survives_the_loss_of_either_file() {
        for lost in DIFFERENCES_FILES {
            let disk = MemoryDisk::default();
            ledger().store(&disk).unwrap();
            disk.open(lost, false).unwrap().set_len(9).unwrap();
            assert_eq!(Ledger::load(&disk, 1), ledger());
            assert_eq!(Ledger::load(&disk, 2).differences, []);
        }
    }
}
