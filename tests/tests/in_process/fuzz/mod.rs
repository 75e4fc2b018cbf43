//! Fuzzes the decoders with mutated input. They must not panic, and must stay within a [`Cost`].
//!
//! Each target starts with valid input, changes it with the [`Mutator`], and recomputes its
//! checksums, so that the mutation gets past checksum validation. The tests after each target are
//! regression tests for the bugs that it found. `docs/internals/testing.md` explains how to
//! reproduce a failed case.
//!
//! The cost does not include what the C libraries for zstd and signatures allocate.

#![allow(clippy::unwrap_used, reason = "a failure to make valid input fails the test")]

mod backups;
mod certificates;
mod frames;
mod lessons;
mod links;
mod log;
mod meter;
mod mutator;
mod peers;
mod plans;

use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{env, thread};

use coracle_core::sync::Mutex;
use coracle_tests::scale;
use coracle_tests::wait::DEADLINE;

use self::meter::Cost;
use self::mutator::Mutator;

/// How long each target is fuzzed with `--long`.
const LONG_RUN_DURATION: Duration = Duration::from_secs(60);
/// The environment variable that is set in the process that [`in_subprocess`] starts.
const SUBPROCESS_VARIABLE: &str = "CORACLE_FUZZ_ALONE";
/// The prefix of the output lines that [`in_subprocess`] forwards. The decoders print many other
/// lines.
const REPORT_PREFIX: &str = "fuzz:";
const MB: usize = 1 << 20;

/// The panics of all threads since the last case. A hook collects them here, because in a server a
/// panic aborts only its own task and would go unnoticed.
static PANICS: Mutex<Vec<Failure>> = Mutex::new(Vec::new());

struct Failure {
    /// The location of the failure, by which failures are deduplicated.
    location: String,
    message: String,
}

/// Runs the calling test in its own process, so that its cost excludes other tests' allocations,
/// and an abort or a stack overflow fails only this test.
fn in_subprocess(test: impl FnOnce()) {
    if env::var_os(SUBPROCESS_VARIABLE).is_some() {
        return test();
    }
    let mut command = Command::new(env::current_exe().expect("the test binary"));
    command.args([thread::current().name().expect("the test's name"), "--exact", "--nocapture"]);
    command.env(SUBPROCESS_VARIABLE, "1").env("RUST_LIB_BACKTRACE", "0");
    let output = command.output().expect("the test binary starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let is_shown = |line: &&str| line.contains(REPORT_PREFIX) || line.contains("CORACLE_SEED");
    stdout.lines().filter(is_shown).for_each(|line| println!("{line}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    let end = &stderr[stderr.floor_char_boundary(stderr.len().saturating_sub(2_000))..];
    assert!(output.status.success(), "{}: {end}", output.status);
    assert!(stdout.contains(" 1 passed"), "the test did not run: {stdout}");
}

/// Runs `work` within [`in_subprocess`], and fails if it costs more than `limit`.
fn run_with_limit<T>(limit: Cost, work: impl FnOnce() -> T) -> T {
    let (result, cost) = meter::measure(limit, 0, work);
    assert!(cost.fits(limit), "{cost:?} is more than {limit:?}");
    result
}

struct Fuzzer {
    /// The number of cases in the default run.
    cases: u64,
    /// The maximum memory and allocations for one case.
    limit: Cost,
}

impl Fuzzer {
    /// Passes the inputs from `make` to `decode`, which returns whether it accepted the input.
    /// Continues after a failure, and reports the first case for each location.
    fn run<T>(&self, mut make: impl FnMut(&mut Mutator) -> T, mut decode: impl FnMut(T) -> bool) {
        assert!(decode(make(&mut Mutator::disabled())), "the input is rejected without a mutation");
        let seed = scale::seed().expect("a seed");
        let only = scale::env_number("CORACLE_CASE").expect("a case");
        let started = Instant::now();
        let should_run = |case: &u64| match only {
            Some(only) => *case == only,
            None if scale::is_long() => started.elapsed() < LONG_RUN_DURATION,
            None => *case < self.cases,
        };
        let mut failures = BTreeMap::new();
        let mut highest = Cost::default();
        let mut accepted = 0;
        let mut count = 0;
        let watchdog = watchdog();
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(record_panic));
        for case in (only.unwrap_or(0)..).take_while(should_run) {
            watchdog.send(case).expect("the watchdog runs");
            let input = make(&mut Mutator::new(seed, case));
            let attempt = || panic::catch_unwind(AssertUnwindSafe(|| decode(input)));
            let (result, cost) = meter::measure(self.limit, case, attempt);
            let mut found = std::mem::take(&mut *PANICS.lock());
            if !cost.fits(self.limit) {
                found.push(Failure {
                    location: "the limit".to_owned(),
                    message: format!("{cost:?}"),
                });
            }
            if let Some(Failure { location, message: text }) = found.into_iter().next() {
                failures.entry(location).or_insert_with_key(|location| {
                    println!(
                        "{REPORT_PREFIX} CORACLE_CASE={case} fails at {location}: {text:.400}"
                    );
                });
            }
            highest = highest.max(cost);
            accepted += u64::from(matches!(result, Ok(true)));
            count += 1;
        }
        panic::set_hook(previous_hook);
        println!("{REPORT_PREFIX} {accepted} of {count} inputs accepted; the highest {highest:?}");
        assert!(failures.is_empty(), "failures at {:?}", failures.keys());
        // If all inputs have the same result, either the mutations have no effect or the decoder's
        // first check rejects them all.
        assert!(count < 50 || (1..count).contains(&accepted), "all inputs have the same result");
    }
}

/// Starts a watchdog thread, which receives the number of each case and aborts the process if a
/// case hangs. This catches hangs that do not allocate.
fn watchdog() -> mpsc::Sender<u64> {
    let (sender, cases) = mpsc::channel();
    thread::spawn(move || {
        let mut case = 0;
        loop {
            match cases.recv_timeout(DEADLINE) {
                Ok(next) => case = next,
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {
                    eprintln!("CORACLE_CASE={case} does not end");
                    std::process::abort();
                }
            }
        }
    });
    sender
}

fn record_panic(info: &panic::PanicHookInfo<'_>) {
    let location = info.location().map(ToString::to_string).unwrap_or_default();
    let message = info.payload_as_str().unwrap_or_default().replace('\n', " ");
    PANICS.lock().push(Failure { location, message });
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}
