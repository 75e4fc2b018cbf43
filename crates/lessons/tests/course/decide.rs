//! "You are the node": compares the rule that the page names with what the real node did.

use std::collections::BTreeSet;
use std::env;

use coracle_core::trace::VoteRefusal;
use coracle_lessons::decide::{Case, Decision, Message, Question, Round, Rule, find};
use futures_util::FutureExt;

fn case(round: Round) -> Case {
    find(round).now_or_never().expect("nothing waits").expect("a situation occurs")
}

/// Whether the node's own reason, and the change of its log, are those of the rule.
fn has_its_effect(case: &Case) -> bool {
    let before = &case.situation.node.log;
    let after = &case.after.log;
    let keeps_all = (0..before.next()).all(|index| before.term(index) == after.term(index));
    let has_entries = match &case.situation.message {
        Message::AppendEntries { entries, .. } => {
            entries.iter().all(|entry| after.term(entry.index) == Some(entry.term))
        }
        _ => false,
    };
    match (case.situation.rule(), &case.refusal) {
        // The reply is the paper's. The page says that the node also deletes the wrong entry.
        (Rule::OtherPrevious, _) => matches!(case.situation.message,
            Message::AppendEntries { previous, .. } if after.next() == previous.index),
        (Rule::Replaces, _) => has_entries && !keeps_all,
        (Rule::Appends, _) => has_entries && keeps_all && after.next() > before.next(),
        (Rule::OlderLastTerm, Some(VoteRefusal::OlderLog { theirs, ours })) => theirs.0 < ours.0,
        (Rule::ShorterLog, Some(VoteRefusal::OlderLog { theirs, ours })) => theirs.0 == ours.0,
        (Rule::StaleCandidate, why) => matches!(why, Some(VoteRefusal::OlderTerm { .. })),
        (Rule::HasVoted, why) => matches!(why, Some(VoteRefusal::HasVoted { .. })),
        (Rule::NewerLastTerm | Rule::LongEnough, _) => {
            case.after.voted_for == Some(case.situation.from)
        }
        (Rule::OlderLastTerm | Rule::ShorterLog, _) => false,
        // A leader can append a waiting write in the same moment.
        (Rule::Majority | Rule::NoMajority | Rule::EarlierTerm, _) => keeps_all,
        _ => before.terms == after.terms,
    }
}

/// Goes through all rules three times. `CORACLE_LONG` selects a longer series.
fn agrees_with_the_node(question: Question) {
    let sample = 3 * question.rules().len() as u64;
    let rounds = if env::var_os("CORACLE_LONG").is_some() { 500 } else { sample };
    let mut refusals = 0;
    let mut faults = Vec::new();
    for number in 0..rounds {
        let round = Round { question, seed: 1, number };
        let case = Case { run: String::new(), ..case(round) };
        let situation = &case.situation;
        let rule = situation.rule();
        assert_eq!(rule, round.rule(), "{round:?}");
        assert!(situation.choices().contains(&case.decision), "{round:?}: {case:?}");
        if case.decision != situation.by_the_paper() || !has_its_effect(&case) {
            faults.push(format!("{round:?}, {rule:?}: {case:?}"));
        }
        let unchanged = [Decision::No, Decision::Commit(situation.node.commit)];
        refusals += u64::from(unchanged.contains(&case.decision));
    }
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
    assert!((rounds / 4..=rounds * 3 / 4).contains(&refusals), "one answer is too common");
}

#[test]
fn the_rules_for_votes_agree_with_the_node() {
    agrees_with_the_node(Question::Vote);
}

#[test]
fn the_rules_for_entries_agree_with_the_node() {
    agrees_with_the_node(Question::Append);
}

#[test]
fn the_rule_for_commits_agrees_with_the_node() {
    agrees_with_the_node(Question::Commit);
}

#[test]
fn a_seed_determines_its_situation() {
    let first = |seed| case(Round { question: Question::Vote, seed, number: 0 });
    assert_eq!(first(7), first(7));
    assert_ne!(first(7), first(8));
}

#[test]
fn a_series_asks_about_all_rules_before_it_begins_again_in_another_order() {
    for question in Question::ALL {
        let mut all = question.rules().to_vec();
        all.sort();
        let count = all.len() as u64;
        for seed in (0..100).chain([u64::MAX]) {
            let mut orders = BTreeSet::new();
            for first in (0..10).map(|pass| pass * count) {
                let rule = |number| Round { question, seed, number }.rule();
                let mut rules: Vec<Rule> = (first..first + count).map(rule).collect();
                orders.insert(rules.clone());
                rules.sort();
                assert_eq!(rules, all, "seed {seed}, from {first} on");
            }
            assert!(orders.len() > 1, "seed {seed} repeats its order");
        }
    }
}
