//! "You are the node": compares the rule that the page names with what the real node did.

use std::collections::BTreeMap;
use std::env;

use coracle_core::trace::VoteRefusal;
use coracle_lessons::decide::{Case, Decision, Message, Question, Rule, find};
use futures_util::FutureExt;

fn case(question: Question, seed: u64) -> Case {
    find(question, seed).now_or_never().expect("nothing waits").expect("a situation occurs")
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

/// `CORACLE_LONG` selects more seeds.
fn agrees_with_the_node(question: Question) {
    let seeds = if env::var_os("CORACLE_LONG").is_some() { 500 } else { 40 };
    let mut counts = BTreeMap::new();
    let mut refusals = 0;
    let mut faults = Vec::new();
    for seed in 1..=seeds {
        let case = Case { run: String::new(), ..case(question, seed) };
        let situation = &case.situation;
        let rule = situation.rule();
        assert!(situation.choices().contains(&case.decision), "seed {seed}: {case:?}");
        if case.decision != situation.by_the_paper() || !has_its_effect(&case) {
            faults.push(format!("seed {seed}, {rule:?}: {case:?}"));
        }
        *counts.entry(rule).or_insert(0) += 1;
        let unchanged = [Decision::No, Decision::Commit(situation.node.commit)];
        refusals += u64::from(unchanged.contains(&case.decision));
    }
    println!("{counts:?}");
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
    assert!(question.rules().iter().all(|rule| counts.contains_key(rule)), "{counts:?}");
    assert!((seeds / 4..=seeds * 3 / 4).contains(&refusals), "one answer is too common");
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
    assert_eq!(case(Question::Vote, 7), case(Question::Vote, 7));
    assert_ne!(case(Question::Vote, 7), case(Question::Vote, 8));
}
