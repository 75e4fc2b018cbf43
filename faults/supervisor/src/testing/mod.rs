//! `coracle test` and `coracle fault`: a temporary cluster with fault injection, for client tests.
//!
//! ```text
//! launcher ──► supervisor ──┬─► members
//!                           └─► the command, or its copies ──► `coracle fault` ──► supervisor
//! ```
//!
//! The user starts the launcher. The launcher and the supervisor monitor each other, and the
//! survivor removes all processes and files, so a `kill -9` leaves nothing behind.

mod cleanup;
mod copies;
mod declarations;
pub mod fault_command;
mod hooks;
mod launcher;
pub mod options;
mod pauses;
mod program;
mod races;
mod report_files;
mod schedule;
mod sentinel;
mod signals;
mod steps;
mod supervisor;

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use anyhow::Result;
use coracle_checks::report::Verdict;

use self::options::Options;

/// The hidden subcommands with which the launcher starts its processes.
pub const SUPERVISOR_COMMAND: &str = "test-supervisor";
pub const SENTINEL_COMMAND: &str = "test-witness";
const DIRECTORY_VARIABLE: &str = "CORACLE_COPY_DIR";
/// The environment variable that names a file in which to record the events of `--faults`. The
/// checker rules are tested on such recordings.
const RECORD_VARIABLE: &str = "CORACLE_TEST_RECORD";
const URL_VARIABLE: &str = "CORACLE_FAULT_URL";
const TOKEN_VARIABLE: &str = "CORACLE_FAULT_TOKEN";

const EXIT_USAGE_ERROR: u8 = 2;
const EXIT_INCONCLUSIVE: u8 = 3;
/// The exit codes of `coracle test` itself. As in `env` and `timeout`, they are 125 to 127, so that
/// they do not clash with the tested command's usual codes.
const EXIT_INTERNAL_FAILURE: u8 = 125;
const EXIT_CANNOT_EXECUTE: u8 = 126;
const EXIT_NOT_FOUND: u8 = 127;

/// Runs `coracle test` with these arguments.
pub fn run(arguments: &[OsString]) -> ExitCode {
    match Options::parse(arguments) {
        Ok(Some(options)) => block_on(launcher::run(&options, arguments)),
        Ok(None) => {
            print_line(options::usage().trim_end());
            ExitCode::SUCCESS
        }
        Err(error) => {
            warn(&format!("Error: {error}"));
            ExitCode::from(EXIT_USAGE_ERROR)
        }
    }
}

/// Runs [`SUPERVISOR_COMMAND`].
pub fn supervise(arguments: &[OsString]) -> ExitCode {
    block_on(supervisor::run(arguments))
}

/// Runs [`SENTINEL_COMMAND`].
pub fn run_sentinel() -> ExitCode {
    sentinel::run().map_or(ExitCode::from(EXIT_INTERNAL_FAILURE), |()| ExitCode::SUCCESS)
}

fn block_on(work: impl Future<Output = Result<u8>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(Box::pin(work))) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            warn(&format!("Error: {error:#}"));
            ExitCode::from(EXIT_INTERNAL_FAILURE)
        }
    }
}

fn verdict_exit_code(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Passed => 0,
        Verdict::Failed => 1,
        Verdict::Inconclusive => EXIT_INCONCLUSIVE,
    }
}

/// The code that a shell reports for `status`.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| code.try_into().ok()).unwrap_or(EXIT_INTERNAL_FAILURE)
}

/// Prints a line, and ignores a closed pipe, because the cluster must still be stopped later.
fn print_line(text: &str) {
    _ = writeln!(std::io::stdout(), "{text}");
}

fn warn(text: &str) {
    _ = writeln!(std::io::stderr(), "{text}");
}
