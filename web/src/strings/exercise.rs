//! The labels and sentences of programming exercises.

use coracle_lessons::exercise::{Failure, Fault, TEST_RUNS, Verdict};

pub(crate) const REFERENCE: &str = "Reference";
pub(crate) const SOLVED: &str = "✓ Solved";
pub(crate) const LOADING: &str = "Loading the editor…";
pub(crate) const TEST: &str = "Test my code";
pub(crate) const SHORTCUT: &str = "In the editor: Ctrl+Enter, or ⌘+Enter";
pub(crate) const STOP: &str = "Stop";
pub(crate) const PROGRESS_LABEL: &str = "Passed runs";
pub(crate) const RESET: &str = "Reset";
pub(crate) const RESET_TOOLTIP: &str =
    "Restores the starter code. You can undo this in the editor.";
pub(crate) const EDITED_SINCE_TEST: &str = "You have changed the code since this test.";
pub(crate) const NOT_STORED: &str = "Your code is not saved: it is too long, or the browser \
     blocks storage. Copy it before you leave.";
pub(crate) const REQUEST: &str = "request";
pub(crate) const RESPONSE: &str = "response";
pub(crate) const CALL: &str = "one call";
pub(crate) const EARLIER_EVENT: &str = "Earlier event";
pub(crate) const LATER_EVENT: &str = "Later";
pub(crate) const NOT_CHECKED: &str =
    "This check does not run code. Open the exercise, and test its starter code and your solution.";
pub(crate) const LOAD_FAILED: &str = "The editor and the checker could not be loaded. Check your \
                                     connection, or wait a moment, and reload the page.";
pub(crate) const TIMED_OUT: &str =
    "The code was stopped because one run took too long. Look for an infinite loop.";

pub(crate) fn checker_failed(reason: Option<String>) -> String {
    format!("The checker could not run: {}. Reload the page.", reason.unwrap_or_default())
}

/// Describes how the student's code will be tested: the number of runs and the injected faults.
pub(crate) fn test_plan(faults: &[Fault]) -> String {
    let name = |fault: &Fault| match fault {
        Fault::LostAnswers => "lost responses to writes",
        Fault::ClientCrashes => "client crashes",
        Fault::Pauses => "client pauses",
        Fault::Partitions => "partitions",
        Fault::NodeCrashes => "leader crashes",
        Fault::Compactions => "compactions while a client is isolated",
        Fault::Conflicts => "ten conflicts in a row",
        Fault::Restarts => "restarts before a lease expires",
    };
    let faults = match faults {
        [] => "none".to_owned(),
        _ => faults.iter().map(name).collect::<Vec<_>>().join(", "),
    };
    format!(
        "A test has {TEST_RUNS} runs. In each, two or three copies of your code use three real \
         nodes at the same time. Faults: {faults}."
    )
}

pub(crate) fn run_label(number: u32) -> String {
    format!("Run {number} of {TEST_RUNS}")
}

/// The label of the run that a verdict's diagram shows.
pub(crate) fn diagram_run_label(verdict: &Verdict) -> String {
    run_label(if verdict.failure.is_some() { verdict.runs } else { 1 })
}

pub(crate) fn verdict(verdict: &Verdict) -> String {
    match &verdict.failure {
        None => format!(
            "Your code has passed all {} runs. That is not a proof: other interleavings and other \
             faults are possible.",
            verdict.runs
        ),
        // Include the source line number only if there is no diagram to show it.
        Some(Failure { sentence, line: Some(line) }) if verdict.diagram.is_empty() => {
            format!("Line {line}: {sentence}")
        }
        Some(failure) => failure.sentence.clone(),
    }
}
