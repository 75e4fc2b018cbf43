//! Checks that the rules cited by the "You are the node" quiz match the real node's behaviour.

use std::collections::BTreeSet;
use std::env;

use coracle_core::trace::VoteRejection;
use coracle_lessons::decide::{Decision, Message, Question, QuizCase, QuizRound, Rule, find};
use futures_util::FutureExt;

fn find_quiz_case(round: QuizRound) -> QuizCase {
    find(round).now_or_never().expect("nothing waits").expect("a situation occurs")
}

/// Whether the node's stated reason and the change to its log match the rule.
fn effect_matches_rule(case: &QuizCase) -> bool {
    let before = &case.situation.node.log;
    let after = &case.after.log;
    let keeps_all = (0..before.next_index()).all(|index| before.term(index) == after.term(index));
    let has_entries = match &case.situation.message {
        Message::AppendEntries { entries, .. } => {
            entries.iter().all(|entry| after.term(entry.index) == Some(entry.term))
        }
        _ => false,
    };
    match (case.situation.rule(), &case.refusal) {
        // The node rejects the request, as in the Raft paper. The quiz also states that the node
        // truncates its log at the conflicting entry, so check that.
        (Rule::PrevTermMismatch, _) => matches!(case.situation.message,
            Message::AppendEntries { previous, .. } if after.next_index() == previous.index),
        (Rule::ReplacesConflicting, _) => has_entries && !keeps_all,
        (Rule::AppendsNewEntries, _) => {
            has_entries && keeps_all && after.next_index() > before.next_index()
        }
        (Rule::OlderLastTerm, Some(VoteRejection::OlderLog { theirs, ours })) => theirs.0 < ours.0,
        (Rule::ShorterLog, Some(VoteRejection::OlderLog { theirs, ours })) => theirs.0 == ours.0,
        (Rule::StaleCandidate, why) => matches!(why, Some(VoteRejection::OlderTerm { .. })),
        (Rule::HasVoted, why) => matches!(why, Some(VoteRejection::HasVoted { .. })),
        (Rule::NewerLastTerm | Rule::LogAtLeastAsLong, _) => {
            case.after.voted_for == Some(case.situation.from)
        }
        (Rule::OlderLastTerm | Rule::ShorterLog, _) => false,
        // Only check that existing entries are kept, because a leader may also append a pending
        // write.
        (Rule::Majority | Rule::NoMajority | Rule::EarlierTerm, _) => keeps_all,
        _ => before.terms == after.terms,
    }
}

/// Covers all rules three times. `CORACLE_LONG` selects a longer series.
fn assert_rules_match_node(question: Question) {
    let sample = 3 * question.rules().len() as u64;
    let rounds = if env::var_os("CORACLE_LONG").is_some() { 500 } else { sample };
    let mut rejections = 0;
    let mut failures = Vec::new();
    for number in 0..rounds {
        let round = QuizRound { question, seed: 1, number };
        let case = QuizCase { run: String::new(), ..find_quiz_case(round) };
        let situation = &case.situation;
        let rule = situation.rule();
        assert_eq!(rule, round.rule(), "{round:?}");
        assert!(situation.choices().contains(&case.decision), "{round:?}: {case:?}");
        if case.decision != situation.paper_decision() || !effect_matches_rule(&case) {
            failures.push(format!("{round:?}, {rule:?}: {case:?}"));
        }
        let unchanged = [Decision::No, Decision::Commit(situation.node.commit)];
        rejections += u64::from(unchanged.contains(&case.decision));
    }
    assert!(failures.is_empty(), "{} faults:\n{}", failures.len(), failures.join("\n"));
    assert!((rounds / 4..=rounds * 3 / 4).contains(&rejections), "one answer is too common");
}

#[test]
fn quiz_vote_rules_match_node_behaviour() {
    assert_rules_match_node(Question::Vote);
}

#[test]
fn quiz_append_rules_match_node_behaviour() {
    assert_rules_match_node(Question::Append);
}

#[test]
fn quiz_commit_rule_matches_node_behaviour() {
    assert_rules_match_node(Question::Commit);
}

#[test]
fn quiz_case_is_deterministic_for_a_seed() {
    let first = |seed| find_quiz_case(QuizRound { question: Question::Vote, seed, number: 0 });
    assert_eq!(first(7), first(7));
    assert_ne!(first(7), first(8));
}

#[test]
fn quiz_series_covers_all_rules_before_reshuffling() {
    for question in Question::ALL {
        let mut all = question.rules().to_vec();
        all.sort();
        let count = all.len() as u64;
        for seed in (0..100).chain([u64::MAX]) {
            let mut orders = BTreeSet::new();
            for first in (0..10).map(|pass| pass * count) {
                let rule = |number| QuizRound { question, seed, number }.rule();
                let mut rules: Vec<Rule> = (first..first + count).map(rule).collect();
                orders.insert(rules.clone());
                rules.sort();
                assert_eq!(rules, all, "seed {seed}, from {first} on");
            }
            assert!(orders.len() > 1, "seed {seed} repeats its order");
        }
    }
}
