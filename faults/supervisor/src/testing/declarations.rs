//! The output lines with which a copy declares that it holds a name, such as a leadership:
//! `coracle: holds NAME`, `coracle: holds NAME while PID` and `coracle: releases NAME`.

use std::fs;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use coracle_checks::record::EventKind;
use coracle_core::sync::Mutex;

use crate::local_cluster::recorder::Recorder;

const MARKER: &str = "coracle: ";
const PROCESS_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Further holds of a copy end with the copy, whichever process they name.
const MAX_WATCHED_PROCESSES: usize = 64;

#[derive(Debug, PartialEq, Eq)]
enum Declaration<'a> {
    Holds { name: &'a str, process: Option<u32> },
    Releases { name: &'a str },
}

impl Declaration<'_> {
    /// A logger may have put anything before the marker, and the message in quotes.
    fn parse(line: &str) -> Option<Declaration<'_>> {
        let (before, text) = line.split_once(MARKER)?;
        // A shell's trace of the command that prints the line.
        (!before.starts_with('+')).then_some(())?;
        let mut words = text.split(['"', '\'']).next()?.split_whitespace();
        match (words.next()?, words.next()?) {
            ("holds", name) => {
                let process = (words.next() == Some("while")).then(|| words.next()?.parse().ok());
                Some(Declaration::Holds { name, process: process.flatten() })
            }
            ("releases", name) => Some(Declaration::Releases { name }),
            _ => None,
        }
    }
}

/// A hold that lasts as long as a process.
#[derive(Clone, PartialEq, Eq)]
struct ProcessHold {
    name: String,
    process: u32,
}

/// Records the declarations of one copy.
pub(super) struct Declarations {
    copy: usize,
    recorder: Arc<Recorder>,
    watched: Mutex<Vec<ProcessHold>>,
}

impl Declarations {
    pub(super) fn new(copy: usize, recorder: Arc<Recorder>) -> Arc<Declarations> {
        Arc::new(Declarations { copy, recorder, watched: Mutex::default() })
    }

    pub(super) fn record_line(self: &Arc<Self>, line: &str) {
        let Some(declaration) = Declaration::parse(line) else { return };
        // The previous process may have exited just now, and its release must not end this hold.
        self.release_exited();
        let copy = self.copy;
        self.recorder.record(match declaration {
            Declaration::Releases { name } => EventKind::Releases { copy, name: name.to_owned() },
            Declaration::Holds { name, process } => {
                let hold = process.map(|process| ProcessHold { name: name.to_owned(), process });
                let names_process = hold.is_some_and(|hold| self.watch(hold));
                EventKind::Holds { copy, name: name.to_owned(), names_process }
            }
        });
    }

    /// Returns whether the hold will be released when its process exits.
    fn watch(self: &Arc<Self>, hold: ProcessHold) -> bool {
        let mut watched = self.watched.lock();
        if watched.contains(&hold) || watched.len() == MAX_WATCHED_PROCESSES {
            return watched.contains(&hold);
        }
        let (this, own) = (self.clone(), hold.clone());
        let poll = move || {
            while this.watched.lock().contains(&own) {
                thread::sleep(PROCESS_POLL_INTERVAL);
                this.release_exited();
            }
        };
        let is_watched = thread::Builder::new().spawn(poll).is_ok();
        watched.extend(is_watched.then_some(hold));
        is_watched
    }

    fn release_exited(&self) {
        let mut watched = self.watched.lock();
        for ProcessHold { name, .. } in watched.extract_if(.., |hold| !is_running(hold.process)) {
            self.recorder.record(EventKind::Releases { copy: self.copy, name });
        }
    }
}

fn is_running(process: u32) -> bool {
    let id = i32::try_from(process).ok().and_then(rustix::process::Pid::from_raw);
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    id.is_some_and(|id| rustix::process::test_kill_process(id).is_ok())
        && !status.contains("(zombie)")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declaration_may_be_part_of_a_log_line() {
        let holds = |process| Some(Declaration::Holds { name: "jobs/a", process });
        for (line, expected) in [
            ("coracle: holds jobs/a", holds(None)),
            ("12:00:01 INFO coracle: holds jobs/a while 42", holds(Some(42))),
            (r#"{"level":"info","msg":"coracle: holds jobs/a"}"#, holds(None)),
            ("coracle: releases jobs/a", Some(Declaration::Releases { name: "jobs/a" })),
            ("+ echo coracle: holds jobs/a", None),
            ("coracle: command not found", None),
        ] {
            assert_eq!(Declaration::parse(line), expected, "{line}");
        }
    }
}
