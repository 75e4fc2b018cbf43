//! Tests divergence detection on the lineages of short logs.

use super::compare::{Agreement, compare};
use super::*;
use crate::api::coraclepb::DivergenceEvidence;
use crate::api::coraclepb::divergence_evidence::Kind;
use crate::platform::SplitMix64;

/// Applies entries such as `2` (Raft's own entry in term 2), `2a` (the command with the ID `a`),
/// `2a!` (the same with another effect) and `2m` (a hash checkpoint with origin 7). The ID `o`
/// means a command written before 0.4.0.
fn apply(mut lineage: LineageState, log: &str) -> LineageState {
    for entry in log.split_whitespace() {
        let (term, rest) = entry.split_at(1);
        let index = if lineage.record.terms.is_empty() { 0 } else { lineage.applied + 1 };
        let command = rest.bytes().next().map(|id| AppliedCommand {
            id: id.into(),
            unix_millis: 0,
            offers_origin: id != b'o',
            checkpoint: (id == b'm').then_some(pb::ComparisonMark { origin: 7, unix_millis: 0 }),
        });
        let log_id = pb::LogId { term: term.parse().unwrap(), index, node_id: 0 };
        lineage.advance(log_id, command, rest.ends_with('!').into());
    }
    lineage
}

fn lineage_of(log: &str) -> LineageState {
    apply(LineageState::empty(), log)
}

/// The lineage of an upgraded member: the entries up to `index` in `term` were applied before
/// 0.4.0, and this release then applied `log`.
fn upgraded_lineage(term: u64, index: u64, log: &str) -> LineageState {
    apply(LineageState::from_last_entry(pb::LogId { term, index, node_id: 0 }), log)
}

/// Compares two lineages in both directions, and asserts that the results are equal.
fn compare_both_ways(
    one: &LineageState,
    other: &LineageState,
) -> Result<Agreement, DivergenceEvidence> {
    let found = compare(one, &other.summary_for(one.applied));
    assert_eq!(found, compare(other, &one.summary_for(other.applied)));
    found
}

#[test]
fn new_member_of_upgraded_cluster_gets_origin_at_hash_checkpoint() {
    let leader = upgraded_lineage(1, 3, "1m 1b");
    for (log, has_same_origin) in [("0 1 1o 1a", false), ("0 1 1o 1a 1m", true)] {
        assert_eq!(
            compare_both_ways(&leader, &lineage_of(log)).unwrap().has_same_origin,
            has_same_origin,
            "{log}"
        );
    }
}

#[test]
fn members_diverge_only_in_entries_that_both_have_applied() {
    let diverges = |kind, index| Err(DivergenceEvidence::new(kind, index));
    let own = lineage_of("0 1 1a 1b 2 2c 2d");
    for (case, other, expected) in [
        ("equal", lineage_of("0 1 1a 1b 2 2c 2d"), Ok(Some(6))),
        ("behind", lineage_of("0 1 1a"), Ok(Some(2))),
        ("before the first command of a term", lineage_of("0 1 1a 1b 2"), Ok(Some(4))),
        ("empty", lineage_of(""), Ok(None)),
        ("ahead", lineage_of("0 1 1a 1b 2 2c 2d 3 3e"), Ok(Some(6))),
        (
            "were bootstrapped separately",
            lineage_of("0 1 1x 1b 2 2c 2d"),
            diverges(Kind::Origin, 1),
        ),
        ("a longer term", lineage_of("0 1 1a 1b 1x"), diverges(Kind::Entries, 4)),
        ("a term with two leaders", lineage_of("0 1 1a 1b 2 2x"), diverges(Kind::Entries, 5)),
        ("one leader that went back", lineage_of("0 1 1a 1b 2 2c 2x"), diverges(Kind::Changes, 6)),
        ("another effect", lineage_of("0 1 1a 1b! 2 2c 2d 2e"), diverges(Kind::Changes, 6)),
        ("upgraded", upgraded_lineage(2, 5, "2d"), Ok(Some(6))),
        ("upgraded later", upgraded_lineage(3, 9, ""), Ok(None)),
        ("upgraded with another log", upgraded_lineage(1, 5, ""), diverges(Kind::Entries, 5)),
        (
            "a later entry of an earlier term",
            upgraded_lineage(1, 9, ""),
            diverges(Kind::Entries, 6),
        ),
    ] {
        assert_eq!(
            compare_both_ways(&own, &other).map(|agreement| agreement.entries_match_index),
            expected,
            "{case}"
        );
    }
}

#[test]
fn a_hash_checkpoint_gives_upgraded_members_an_origin_and_a_common_digest() {
    let one = upgraded_lineage(2, 5, "2a 2m 2b");
    let agreement = compare_both_ways(&one, &upgraded_lineage(2, 6, "2m 2b 2c")).unwrap();
    assert_eq!((one.record.origin, agreement.matching_digest_range), (7, Some(8..=8)));
    assert_eq!(
        compare_both_ways(&one, &upgraded_lineage(2, 6, "2m 2b!")),
        Err(DivergenceEvidence::new(Kind::Changes, 8))
    );
    assert_eq!(lineage_of("0 1 1a 1m").record.origin, u64::from(b'a'), "a known origin stays");
    assert_eq!(upgraded_lineage(0, 3, "4 4a").record.origin, u64::from(b'a'), "a restored cluster");
    assert_eq!(upgraded_lineage(2, 3, "4 4a").record.origin, 0);
}

#[test]
fn a_lagging_member_confirms_neither_side_of_a_divergence() {
    let (own, other) = (lineage_of("0 1 1a 1b 1c"), lineage_of("0 1 1a 1b 2"));
    let finding = compare_both_ways(&own, &other).unwrap_err();
    assert!(!compare_both_ways(&own, &lineage_of("0 1 1a 1b")).unwrap().covers(&finding));
    assert!(compare_both_ways(&own, &lineage_of("0 1 1a 1b 1c")).unwrap().covers(&finding));
    // Matching digests that start after the divergence are no evidence for either side.
    let later =
        compare_both_ways(&lineage_of("0 1 1a 1m 1b"), &lineage_of("0 1 1a! 1m 1b")).unwrap();
    assert!(!later.covers(&DivergenceEvidence::new(Kind::Changes, 2)));
}

#[test]
fn keys_are_compared_only_at_equal_compact_revisions() {
    let hashed = |compact_revision, keys, others| LineageState {
        stored_hash: Some(pb::StoredHash { index: 3, compact_revision, keys, others }),
        ..lineage_of("0 1 1a 1m")
    };
    let stored = |other| {
        compare_both_ways(&hashed(5, 1, 1), &other).map(|agreement| agreement.stored_hash_index)
    };
    assert_eq!(stored(hashed(5, 1, 1)), Ok(Some(3)));
    assert_eq!(stored(hashed(6, 2, 1)), Ok(None));
    assert_eq!(stored(hashed(5, 2, 1)), Err(DivergenceEvidence::new(Kind::Stored, 3)));
    assert_eq!(stored(hashed(6, 1, 2)), Err(DivergenceEvidence::new(Kind::Stored, 3)));
}

/// A peer can send arbitrary numbers, which must not trip an assertion.
#[test]
fn an_invalid_lineage_summary_is_compared_without_a_panic() {
    let own = lineage_of("0 1 1a 1b 2 2m 2d");
    let random = &mut SplitMix64(1);
    let mut number = || [0, 1, 2, 3, 5, 6, 7, u64::MAX][random.next_below(8) as usize];
    let mut agreements = 0;
    for _ in 0..20_000 {
        let mut summary = own.summary_for(number());
        summary.applied = number();
        for start in &mut summary.terms {
            match number() {
                0 => start.term = number(),
                1 => start.index = number(),
                2 => start.command_index = number(),
                _ => {}
            }
        }
        summary.earlier_digest = Some(Digest { start: number(), index: number(), value: number() });
        agreements += usize::from(compare(&own, &summary).is_ok());
        drop(compare(&LineageState::from_summary(&summary), &own.summary_for(number())));
    }
    assert!((1_000..19_000).contains(&agreements), "{agreements} of these agree");
}

#[test]
#[should_panic = "entries have no gaps"]
fn a_skipped_entry_panics() {
    lineage_of("0 1 1a").advance(pb::LogId { term: 1, index: 4, node_id: 0 }, None, 0);
}

#[test]
fn term_and_digest_history_is_bounded() {
    let mut lineage = lineage_of("0 1 1a");
    for index in 3..=2 * LINEAGE_DIGESTS as u64 {
        lineage.advance(pb::LogId { term: index, index, node_id: 0 }, None, 0);
    }
    assert_eq!(lineage.record.terms.len(), LINEAGE_TERMS);
    assert_eq!(lineage.digests.len(), LINEAGE_DIGESTS);
    assert_eq!(
        compare_both_ways(&lineage, &lineage_of("0 1 1x")),
        Err(DivergenceEvidence::new(Kind::Origin, 1))
    );
}

#[test]
fn digest_is_stable_across_releases() {
    assert_eq!(lineage_of("0 1 1a 2 2b!").digest_at(4).unwrap().value, 3456740289978136433);
}
