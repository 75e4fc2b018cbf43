//! A transaction: each comparison with its result, and the branch that it has taken.

use std::cmp::Ordering;

use coracle_lab::protocol::queries::Key;
use coracle_lab::protocol::queries::activity::{Comparison, Operand, Operator, Transaction};
use coracle_lab::shell::CommandPurpose;
use coracle_lessons::script::Command;
use yew::prelude::*;

use super::contents::{COMPARISONS_MAX, latest_transaction};
use super::scene::Scene;
use super::{RenderedPicture, code, group, span};
use crate::strings::pictures::{self as text, transaction as strings};

/// The maximum number of operations in a branch, and of earlier transactions, that are shown.
const OPERATIONS_MAX: usize = 4;
const EARLIER_TXNS_MAX: usize = 3;

/// A transaction as it is drawn.
#[derive(Default)]
struct TxnOutline {
    /// Each comparison, whether it held, and the actual value.
    comparisons: Vec<(String, Option<bool>, String)>,
    branches: [Vec<String>; 2],
    /// Whether all comparisons held.
    succeeded: Option<bool>,
}

pub(super) fn draw(scene: &Scene) -> RenderedPicture {
    let all = &scene.activity.transactions;
    let Some(transaction) = latest_transaction(all) else {
        let offered = scene.button_command(CommandPurpose::Transaction);
        let caption = if offered.is_some() { strings::NOT_RUN } else { strings::NONE };
        return (caption.to_owned(), chart(&offered.map(from_button).unwrap_or_default()));
    };
    let error = transaction.reply.as_ref().filter(|reply| reply.is_error);
    let results = all.iter().filter(|it| it.origin.command.is_some());
    let results: Vec<_> = results.filter_map(|it| it.reply.as_ref()).collect();
    let latest = &results[results.len().saturating_sub(EARLIER_TXNS_MAX)..];
    let outline = outline(scene, transaction);
    let content = html! {
        <>
            { chart(&outline) }
            if let Some(error) = error { { span("problem", &error.label) } }
            if results.len() > 1 {
                { span("note detail", strings::results(latest)) }
            }
        </>
    };
    (strings::caption(outline.succeeded, error.is_some()).to_owned(), content)
}

/// Parses the transaction that a button would run. Its input has three sections, each terminated by
/// an empty line.
fn from_button(command: &Command) -> TxnOutline {
    let mut parts = command.input.split(String::is_empty).map(<[String]>::to_vec);
    let mut part = || parts.next().unwrap_or_default();
    let comparisons = part().into_iter().map(|line| (line, None, String::new())).collect();
    TxnOutline { comparisons, branches: [part(), part()], succeeded: None }
}

fn outline(scene: &Scene, transaction: &Transaction) -> TxnOutline {
    let has_response = transaction.reply.as_ref().is_some_and(|reply| !reply.is_error);
    let succeeded = has_response.then_some(transaction.succeeded);
    let judge = |comparison: &Comparison| {
        let wanted = (&comparison.key, transaction.compared_at);
        let observed =
            scene.compared_keys.iter().find(|(key, revision, _)| (key, *revision) == wanted);
        match observed.filter(|_| has_response) {
            Some((_, _, key)) => {
                let actual = compared_field(key.as_ref(), &comparison.operand);
                let holds =
                    actual.as_ref().is_some_and(|actual| comparison_holds(comparison, actual));
                (
                    strings::comparison(comparison),
                    Some(holds),
                    strings::actual_value(actual.as_ref(), key.is_some()),
                )
            }
            // The actual value is unknown: the revision may have been compacted by now.
            None => (strings::comparison(comparison), succeeded.filter(|all| *all), String::new()),
        }
    };
    TxnOutline {
        comparisons: transaction.comparisons.iter().map(judge).collect(),
        branches: [transaction.success.clone(), transaction.failure.clone()],
        succeeded,
    }
}

/// The field of a key that a comparison reads. As in etcd, a missing key has version, revisions and
/// lease 0, and every comparison of its value fails.
fn compared_field(key: Option<&Key>, of: &Operand) -> Option<Operand> {
    let number = |field: fn(&Key) -> i64| key.map_or(0, field);
    Some(match of {
        Operand::Value(_) => Operand::Value(key?.value.clone()),
        Operand::Version(_) => Operand::Version(number(|key| key.version)),
        Operand::Create(_) => Operand::Create(number(|key| key.create_revision)),
        Operand::Mod(_) => Operand::Mod(number(|key| key.mod_revision)),
        Operand::Lease(_) => Operand::Lease(number(|key| key.lease)),
    })
}

fn comparison_holds(comparison: &Comparison, actual: &Operand) -> bool {
    let order = actual.cmp(&comparison.operand);
    match comparison.operator {
        Operator::Equal => order == Ordering::Equal,
        Operator::NotEqual => order != Ordering::Equal,
        Operator::Less => order == Ordering::Less,
        Operator::Greater => order == Ordering::Greater,
    }
}

fn chart(outline: &TxnOutline) -> Html {
    let comparison = |(line, holds, actual): &(String, Option<bool>, String)| {
        let (class, sign) = match holds {
            Some(true) => ("is-true", strings::TRUE),
            Some(false) => ("is-false", strings::FALSE),
            None => ("", "?"),
        };
        let parts = [code(line), span("verdict", sign), span("note", actual)];
        group(classes!("comparison", class), parts)
    };
    let mut test = vec![span("card-title", strings::IF)];
    test.extend(outline.comparisons.iter().take(COMPARISONS_MAX).map(comparison));
    test.extend(outline.comparisons.is_empty().then(|| span("note", strings::NO_COMPARISON)));
    test.extend(overflow_note(outline.comparisons.len(), COMPARISONS_MAX));
    let branch = |(is_success, operations): (bool, &Vec<String>)| {
        let is_taken = outline.succeeded.map(|succeeded| succeeded == is_success);
        let mut parts = vec![span("card-title", strings::branch(is_success, is_taken))];
        parts.extend(operations.iter().take(OPERATIONS_MAX).map(|line| code(line)));
        parts.extend(operations.is_empty().then(|| span("note", strings::EMPTY_BRANCH)));
        parts.extend(overflow_note(operations.len(), OPERATIONS_MAX));
        let state = is_taken.map(|is_taken| if is_taken { "is-taken" } else { "is-skipped" });
        group(classes!("card", "branch", state, (!is_success).then_some("is-failure")), parts)
    };
    let branches = [true, false].into_iter().zip(&outline.branches).map(branch);
    group("chart", [group("card test", test), group("branches", branches)])
}

fn overflow_note(count: usize, shown: usize) -> Option<Html> {
    (count > shown).then(|| span("note", text::overflow_label(count - shown)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_follow_the_rules_of_etcd() {
        let key = Key { value: b"b".into(), mod_revision: 10, ..Key::default() };
        let result = |key: Option<&Key>, operator, operand: Operand| {
            let actual = compared_field(key, &operand);
            actual.is_some_and(|it| {
                comparison_holds(&Comparison { key: Vec::new(), operator, operand }, &it)
            })
        };
        assert!(result(Some(&key), Operator::Greater, Operand::Mod(9)));
        assert!(result(Some(&key), Operator::Less, Operand::Value(b"c".into())));
        assert!(result(None, Operator::Equal, Operand::Create(0)));
        assert!(!result(None, Operator::NotEqual, Operand::Value(b"c".into())));
    }
}
