//! Writes a failed run to files: a readable trace, and an experiment for the laboratory.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use coracle_lab::protocol::{MessageKind, Record, Request, TraceEventKind};

use crate::laboratory::Laboratory;
use crate::plan::Plan;
use crate::recoveries::RecoveryPlan;
use crate::run::Run;
use crate::standby::StandbyPlan;

/// Replays `plan` and writes its trace and its experiment to `directory`. Returns the paths of both
/// files.
///
/// # Errors
/// Fails if a file cannot be written.
pub fn write(plan: &Plan, directory: &Path) -> std::io::Result<(PathBuf, PathBuf)> {
    let (text, saved) = replay(plan);
    fs::create_dir_all(directory)?;
    let trace = directory.join(format!("seed-{}.txt", plan.seed));
    let experiment = directory.join(format!("seed-{}.json", plan.seed));
    fs::write(&trace, text)?;
    fs::write(&experiment, saved)?;
    Ok((trace, experiment))
}

/// Replays a recovery run, writes its trace to `directory`, and returns the file's path.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_recovery(plan: &RecoveryPlan, directory: &Path) -> std::io::Result<PathBuf> {
    let outcome = plan.run();
    let violation = outcome.violation.map(|it| format!("\n{it}\n")).unwrap_or_default();
    fs::create_dir_all(directory)?;
    let path = directory.join(format!("seed-{}-recovery.txt", plan.seed));
    fs::write(&path, format!("{plan:?}\n{}{violation}", outcome.trace))?;
    Ok(path)
}

/// Like [`write_recovery`], for a standby run.
///
/// # Errors
/// Fails if the file cannot be written.
pub fn write_standby(plan: &StandbyPlan, directory: &Path) -> std::io::Result<PathBuf> {
    let outcome = plan.run();
    let violation = outcome.violation.map(|it| format!("\n{it}\n")).unwrap_or_default();
    fs::create_dir_all(directory)?;
    let path = directory.join(format!("seed-{}-standby.txt", plan.seed));
    fs::write(&path, format!("{plan:?}\n{}{violation}", outcome.trace))?;
    Ok(path)
}

/// Replays `plan`. Returns the readable trace and the experiment.
pub fn replay(plan: &Plan) -> (String, String) {
    let mut text = String::new();
    let mut run = Run::new(plan).with_hook(Box::new(|lab: &mut Laboratory| {
        let frame = lab.frame();
        if frame.omitted > 0 {
            // Writing to a string does not fail.
            let _ = writeln!(text, "({} lines are left out)", frame.omitted);
        }
        for record in frame.records.iter().filter(|record| !is_routine(record)) {
            let at = record.at as f64 / 1e9;
            let _ = writeln!(text, "{at:11.6} {} {}", record.node, describe(&record.what));
        }
    }));
    let outcome = run.run_to_completion();
    let saved = run.cluster.lab.request_string(|id| Request::Save { id });
    drop(run);
    for violation in &outcome.violations {
        let _ = writeln!(text, "\n{violation}");
    }
    (text, saved)
}

/// Whether the trace record is a frequent event that is only noise when debugging a failure.
fn is_routine(record: &Record) -> bool {
    match &record.what {
        TraceEventKind::Sent { message, .. } => message.kind == MessageKind::Heartbeat,
        TraceEventKind::Delivered { .. } => true,
        _ => false,
    }
}

fn describe(what: &TraceEventKind) -> String {
    match what {
        TraceEventKind::Node(event) => format!("{event:?}"),
        TraceEventKind::Sent { id, to, message } => {
            let fields = message.fields.iter().map(|(name, value)| format!(" {name} {value}"));
            let answer = if message.answer { " answer" } else { "" };
            let fields: String = fields.collect();
            format!("-> {to} {:?}{answer}{fields} (message {id})", message.kind)
        }
        TraceEventKind::Lost { id, to, why } => format!("-> {to} message {id} is lost: {why:?}"),
        TraceEventKind::Delivered { id, from } => format!("<- {from} message {id}"),
        TraceEventKind::Acted(action) => format!("ACTION {action:?}"),
        TraceEventKind::Failed(reason) => format!("FAILED {reason}"),
        TraceEventKind::Violation(sentence) => format!("VIOLATION {sentence}"),
    }
}
