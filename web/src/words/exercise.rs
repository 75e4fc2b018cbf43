//! The labels and sentences of programming exercises.

use coracle_lessons::exercise::{EventKind, Failure, Fault, RUNS, Verdict};

pub(crate) const REFERENCE: &str = "Reference for all exercises";
pub(crate) const SOLVED: &str = "✓ Solved";
pub(crate) const LOADING: &str = "Loading the editor…";
pub(crate) const TEST: &str = "Test my code";
pub(crate) const SHORTCUT: &str = "In the editor: Ctrl+Enter, or ⌘+Enter";
pub(crate) const STOP: &str = "Stop";
pub(crate) const TESTING: &str = "Passed runs";
pub(crate) const RESET: &str = "Reset code";
pub(crate) const RESET_ABOUT: &str = "Restores the starting code. The editor can undo this.";
pub(crate) const EDITED: &str = "You have changed the code since this test.";
pub(crate) const NOT_STORED: &str =
    "Your code is not saved: it is too long, or the browser refuses it. Copy it before you leave.";
pub(crate) const FAILED_RUN: &str = "The run that failed";
pub(crate) const FIRST_RUN: &str = "The first run";
pub(crate) const FIRST: &str = "First";
pub(crate) const EARLIER: &str = "Earlier";
pub(crate) const LATER: &str = "Later";
pub(crate) const DIAGRAM: &str = "The listed events as a space-time diagram";
pub(crate) const NOT_CHECKED: &str =
    "This check runs no code. Open the exercise, and test its starting code and your solution.";
pub(crate) const NOT_LOADED: &str = "The editor and the checker cannot be loaded. They need the \
    network once, and the demo builds them last. Reload the page to try again.";
pub(crate) const SILENT: &str =
    "The code was stopped, because one run took too long. Look for work that never ends.";

pub(crate) fn broken(reason: Option<String>) -> String {
    format!("The checker does not run: {}. Reload the page.", reason.unwrap_or_default())
}

/// What a test will do.
pub(crate) fn plan(faults: &[Fault]) -> String {
    let name = |fault: &Fault| match fault {
        Fault::LostAnswers => "writes without an answer",
        Fault::ClientCrashes => "crashes of clients",
        Fault::Pauses => "pauses of clients",
        Fault::Partitions => "partitions",
        Fault::NodeCrashes => "crashes of the leader",
        Fault::Compactions => "compactions while a client is cut off",
    };
    let faults = match faults {
        [] => "none".to_owned(),
        _ => faults.iter().map(name).collect::<Vec<_>>().join(", "),
    };
    format!(
        "A test has {RUNS} runs. In each, two or three copies of your code use three real nodes at \
         the same time. Faults: {faults}."
    )
}

pub(crate) fn progress(passed: u32) -> String {
    format!("Run {} of {RUNS}", passed + 1)
}

pub(crate) fn verdict(verdict: &Verdict) -> String {
    match &verdict.failure {
        None => format!("✓ Your code has passed all {} runs.", verdict.runs),
        Some(Failure { sentence, line: None }) => format!("✗ {sentence}"),
        Some(Failure { sentence, line: Some(line) }) => format!("✗ Line {line}: {sentence}"),
    }
}

pub(crate) fn details(verdict: &Verdict) -> String {
    if verdict.failure.is_none() {
        return "This is no proof: other orders of events and other faults are possible.".into();
    }
    // The last event is the failure itself.
    let Some((_, events @ [_, ..])) = verdict.events.split_last() else { return String::new() };
    let faults = events.iter().filter(|event| event.kind == EventKind::Fault);
    let faults: Vec<&str> = faults.map(|event| event.text.as_str()).collect();
    let faults = if faults.is_empty() { "no fault".to_owned() } else { faults.join("; ") };
    format!("Run {} of {RUNS}: {faults}. Select an event to see its line of code.", verdict.runs)
}

pub(crate) fn time(millis: u32) -> String {
    format!("{}.{:03} s", millis / 1000, millis % 1000)
}

pub(crate) fn line(line: u32) -> String {
    format!("line {line}")
}
