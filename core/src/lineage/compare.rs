//! Divergence detection: compares a member's own lineage with a peer's lineage summary
//! ([`LineageSummary`]).
//!
//! Only entries that both members have applied are compared, so a lagging member does not count as
//! divergent. Anything that one side does not know counts as neither equal nor divergent.

use std::ops::RangeInclusive;

use super::LineageState;
use crate::api::coraclepb::divergence_evidence::Kind;
use crate::api::coraclepb::{DivergenceEvidence, LineageSummary, TermStart};

/// The extent to which two members' states are known to match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Agreement {
    pub has_same_origin: bool,
    /// Both members have applied the same entries up to this index.
    pub entries_match_index: Option<u64>,
    /// The entries in this range changed the data of both members in the same way.
    pub matching_digest_range: Option<RangeInclusive<u64>>,
    /// Both members had the same stored data at this index.
    pub stored_hash_index: Option<u64>,
}

impl Agreement {
    /// Whether the two members are known to agree at the index of `finding`. This excludes a member
    /// that has not reached that index, which would appear to agree with both sides of the
    /// divergence.
    pub(crate) fn covers(&self, finding: &DivergenceEvidence) -> bool {
        let reaches = |index: Option<u64>| index >= Some(finding.index);
        match finding.kind() {
            Kind::Origin => self.has_same_origin,
            Kind::Entries => reaches(self.entries_match_index),
            Kind::Changes => {
                self.matching_digest_range
                    .as_ref()
                    .is_some_and(|entries| entries.contains(&finding.index))
                    || reaches(self.stored_hash_index)
            }
            Kind::Stored => reaches(self.stored_hash_index),
        }
    }
}

impl DivergenceEvidence {
    pub(crate) fn new(kind: Kind, index: u64) -> DivergenceEvidence {
        DivergenceEvidence { kind: kind as i32, index, copy: 0 }
    }

    /// Describes the divergence between two members, for the operator.
    pub fn describe(&self) -> String {
        let index = self.index;
        match self.kind() {
            Kind::Origin => "their clusters were bootstrapped separately".to_owned(),
            Kind::Entries => format!("they have committed different entries at index {index}"),
            Kind::Changes => format!("the entries up to index {index} had different effects"),
            Kind::Stored => format!("their stored data is different at index {index}"),
        }
    }
}

/// Compares `own` with a peer's lineage summary. If they diverge, returns the first mismatch in
/// this order: origin, entries, digest, stored hash.
pub(crate) fn compare(
    own: &LineageState,
    theirs: &LineageSummary,
) -> Result<Agreement, DivergenceEvidence> {
    let has_origins = own.record.origin != 0 && theirs.origin != 0;
    if has_origins && own.record.origin != theirs.origin {
        return Err(DivergenceEvidence::new(Kind::Origin, 1));
    }
    let entries_match_index =
        compare_entries(own, theirs).map_err(|at| DivergenceEvidence::new(Kind::Entries, at))?;
    let mut agreement =
        Agreement { has_same_origin: has_origins, entries_match_index, ..Agreement::default() };
    for their in [theirs.earlier_digest, theirs.digest].into_iter().flatten() {
        match own.digest_at(their.index).filter(|ours| ours.start == their.start) {
            Some(ours) if ours == their => {
                agreement.matching_digest_range = Some(their.start + 1..=their.index)
            }
            Some(_) => return Err(DivergenceEvidence::new(Kind::Changes, their.index)),
            None => {}
        }
    }
    if let Some((ours, their)) = own.stored_hash.zip(theirs.stored)
        && ours.index == their.index
    {
        let are_keys_comparable = ours.compact_revision == their.compact_revision;
        if ours.others != their.others || (are_keys_comparable && ours.keys != their.keys) {
            return Err(DivergenceEvidence::new(Kind::Stored, ours.index));
        }
        agreement.stored_hash_index = are_keys_comparable.then_some(ours.index);
    }
    // These invariants hold for any input from the peer.
    let both_applied = Some(own.applied.min(theirs.applied));
    assert!(
        agreement.entries_match_index <= both_applied,
        "only what both have applied is compared"
    );
    let changed_upto = agreement.matching_digest_range.as_ref().map(|entries| *entries.end());
    assert!(changed_upto <= Some(own.applied), "only applied entries have a digest");
    Ok(agreement)
}

/// Returns the last entry that both members are known to have applied. The error is the index at
/// which their entries diverge.
fn compare_entries(own: &LineageState, theirs: &LineageSummary) -> Result<Option<u64>, u64> {
    let (ours, their) = (&own.record.terms[..], &theirs.terms[..]);
    let (Some(our_first), Some(their_first)) = (ours.first(), their.first()) else {
        return Ok(None);
    };
    let common = our_first.index.max(their_first.index)..=own.applied.min(theirs.applied);
    if common.is_empty() {
        // The known ranges do not overlap: one member's entries end before the other's first
        // recorded term. Terms never decrease, so only a last term that is too high reveals a
        // divergence.
        let (behind, first) =
            if own.applied < theirs.applied { (ours, their_first) } else { (their, our_first) };
        let is_too_high = |last: &TermStart| {
            last.term > first.term || (last.term == first.term && !first.is_partial)
        };
        return if behind.last().is_some_and(is_too_high) { Err(*common.end()) } else { Ok(None) };
    }
    let starts = ours.iter().chain(their).map(|start| start.index);
    let term_mismatches = starts.filter(|at| term_at(ours, *at) != term_at(their, *at));
    let command_mismatches = their.iter().filter_map(|their| {
        let position = ours.binary_search_by_key(&their.term, |start| start.term).ok()?;
        first_command_mismatch(&ours[position], their)
    });
    match term_mismatches.chain(command_mismatches).filter(|at| common.contains(at)).min() {
        Some(index) => Err(index),
        None => Ok(Some(*common.end())),
    }
}

/// Compares two records of the same term. Returns the index at which one has a first command that
/// the other lacks.
fn first_command_mismatch(one: &TermStart, other: &TermStart) -> Option<u64> {
    if one.is_partial || other.is_partial || one == other {
        return None;
    }
    [one.command_index, other.command_index].into_iter().filter(|index| *index != 0).min()
}

/// Returns the term of entry `index`, which must have been applied.
pub(crate) fn term_at(terms: &[TermStart], index: u64) -> Option<u64> {
    let after = terms.partition_point(|start| start.index <= index);
    Some(terms[after.checked_sub(1)?].term)
}
