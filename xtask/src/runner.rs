//! Runs tests, each in a process of its own, and reports all failures and the slowest tests.
//!
//! `cargo nextest` works in the same way. It is not used, because a new machine would have to
//! compile it first, and because it cannot schedule the browser's tests and the simulator.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::run::BackgroundProcess;

/// How many of the slowest tests the report lists.
const SLOWEST_SHOWN: usize = 20;
/// The report shows this many of the last lines of a failed test's output.
const SHOWN_LINES: usize = 200;

/// A command that runs one test, or one file of tests.
pub(crate) struct Test {
    pub(crate) name: String,
    pub(crate) command: Command,
    pub(crate) load: Load,
    pub(crate) format: Format,
    /// Whether a plain `cargo test --workspace` also runs this test.
    pub(crate) needs_only_rust: bool,
}

/// How a test uses the machine, which determines how many run at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    /// The test keeps a core busy. One runs per core.
    CpuBound,
    /// The test mostly waits for other processes. Two run per core alongside the CPU-bound ones,
    /// and three once those are done.
    IoBound,
    /// The test measures recovery time, or needs all cores for a long time. It runs alone after all
    /// others, and its output is shown.
    Exclusive,
}

/// The format of a test's output, which is checked in addition to its exit status.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Plain,
    /// The output of Rust's test harness, which must report one passed test.
    Libtest,
    /// The result of each test in the file, in the Test Anything Protocol.
    Tap,
}

struct Outcome {
    name: String,
    duration: Duration,
    /// The tail of the output, if the test failed.
    failure: Option<String>,
}

/// The queued tests, and the results so far.
pub(crate) struct Runner {
    /// The queued tests, each with the command that reruns its part of the test suite.
    queued: Vec<(Test, String)>,
    /// The directory for the output of each test.
    logs: PathBuf,
    /// The time after which a test is considered hung and is killed.
    timeout: Duration,
    durations: Vec<(Duration, String)>,
    passed: usize,
    /// The tests that this machine cannot run, each with the reason.
    skipped: Vec<String>,
    /// Each failure's output, and the command that reproduces it.
    failures: Vec<(String, String)>,
}

impl Runner {
    pub(crate) fn new(logs: PathBuf, timeout: Duration) -> Runner {
        let (queued, durations, skipped, failures) = Default::default();
        Runner { queued, logs, timeout, durations, passed: 0, skipped, failures }
    }

    /// Queues `test`. The command `part`, followed by `--only` and the test's name, must rerun it.
    pub(crate) fn add(&mut self, test: Test, part: &str) {
        self.queued.push((test, part.to_owned()));
    }

    /// Reports `test` as not run.
    pub(crate) fn skip(&mut self, test: &Test, reason: &str) {
        self.skipped.push(format!("{} ({reason})", test.name));
    }

    /// Whether a test with this name is queued.
    pub(crate) fn is_queued(&self, name: &str) -> bool {
        self.queued.iter().any(|(test, _)| test.name == name)
    }

    /// Records the result of a check or a build that the caller has run itself.
    pub(crate) fn record(&mut self, result: Result<()>, rerun_command: String) {
        match result {
            Ok(()) => self.passed += 1,
            Err(error) => self.failures.push((format!("{error:#}"), rerun_command)),
        }
    }

    /// Runs the queued tests, and prints a line for each.
    pub(crate) fn run(&mut self) -> Result<()> {
        fs::create_dir_all(&self.logs)?;
        let cores = thread::available_parallelism()?.get();
        self.run_concurrently(&[(Load::CpuBound, cores), (Load::IoBound, 2 * cores)]);
        self.run_concurrently(&[(Load::Exclusive, 1)]);
        Ok(())
    }

    /// Runs the queued tests of each listed [`Load`] concurrently, with the given number of
    /// workers. A worker that finds no more CPU-bound tests continues with I/O-bound ones.
    fn run_concurrently(&mut self, loads: &[(Load, usize)]) {
        let queued = Mutex::new(std::mem::take(&mut self.queued));
        let next = |load| {
            let mut queued = queued.lock().unwrap_or_else(PoisonError::into_inner);
            let first = |load| queued.iter().position(|(test, _)| test.load == load);
            let index = match load {
                Load::CpuBound => first(load).or_else(|| first(Load::IoBound)),
                Load::IoBound | Load::Exclusive => first(load),
            }?;
            Some(queued.remove(index))
        };
        let (logs, timeout) = (&self.logs.clone(), self.timeout);
        thread::scope(|scope| {
            let (sender, results) = mpsc::channel();
            for load in loads.iter().flat_map(|(load, count)| vec![*load; *count]) {
                let sender = sender.clone();
                scope.spawn(move || {
                    while let Some((test, part)) = next(load) {
                        sender.send((test.run(logs, timeout), part)).expect("the loop below waits");
                    }
                });
            }
            drop(sender);
            for (outcomes, part) in results {
                outcomes.into_iter().for_each(|outcome| self.record_outcome(outcome, &part));
            }
        });
        self.queued = queued.into_inner().unwrap_or_else(PoisonError::into_inner);
    }

    fn record_outcome(&mut self, Outcome { name, duration, failure }: Outcome, part: &str) {
        println!("test {name} ... {}", if failure.is_none() { "ok" } else { "FAILED" });
        match failure {
            None => self.passed += 1,
            Some(output) => {
                let quoted = name.replace('\'', r"'\''");
                let seed = find_seed(&output).map(|seed| format!("{seed} ")).unwrap_or_default();
                self.failures.push((output, format!("{seed}{part} --only '{quoted}'")));
            }
        }
        self.durations.push((duration, name));
    }

    /// Prints the report. Fails if a test has failed, or none has run.
    pub(crate) fn finish(mut self) -> Result<()> {
        self.durations.sort_by(|one, other| other.cmp(one));
        if self.durations.len() > 1 {
            println!("\nThe slowest tests:");
            for (duration, name) in self.durations.iter().take(SLOWEST_SHOWN) {
                println!("  {:>7.1} s  {name}", duration.as_secs_f64());
            }
        }
        for (output, rerun_command) in &self.failures {
            println!("\n---- {rerun_command} ----\n{output}");
        }
        let (passed, failed, ignored) = (self.passed, self.failures.len(), self.skipped.len());
        if ignored > 0 {
            println!("\nThis machine cannot run:\n  {}", self.skipped.join("\n  "));
        }
        ensure!(passed + failed > 0, "no test of these parts has such a name and can run here");
        let verdict = if failed == 0 { "ok" } else { "FAILED" };
        println!("\ntest result: {verdict}. {passed} passed; {failed} failed; {ignored} ignored");
        let rerun_commands: Vec<&str> =
            self.failures.iter().map(|(_, rerun_command)| rerun_command.as_str()).collect();
        ensure!(
            failed == 0,
            "each of these reproduces a failure:\n  {}",
            rerun_commands.join("\n  ")
        );
        Ok(())
    }
}

impl Test {
    /// A test that needs more than Rust, and whose exit status is its result.
    pub(crate) fn plain(name: String, command: Command, load: Load) -> Test {
        Test { name, command, load, format: Format::Plain, needs_only_rust: false }
    }

    fn run(self, logs: &Path, timeout: Duration) -> Vec<Outcome> {
        let log = logs.join(format!("{}.log", self.name.replace("::", "-")));
        let start = Instant::now();
        let result = BackgroundProcess::start(self.command, &log)
            .and_then(|test| test.wait_or_kill(timeout));
        let duration = start.elapsed();
        let output = String::from_utf8_lossy(&fs::read(&log).unwrap_or_default()).into_owned();
        let result = result.and_then(|()| {
            let has_run = self.format != Format::Libtest || output.contains("ok. 1 passed");
            ensure!(has_run, "the harness has not run the test");
            Ok(())
        });
        let lines: Vec<&str> = output.lines().collect();
        let tail = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
        if self.load == Load::Exclusive && result.is_ok() {
            println!("{tail}");
        }
        let seed = find_seed(&output).unwrap_or_default();
        let failure =
            result.err().map(|error| format!("{seed}\n{tail}\n{error:#}\nSee {}", log.display()));
        let mut outcomes = match self.format {
            Format::Tap => parse_tap(&self.name, &output),
            _ => Vec::new(),
        };
        // A test file can fail even though none of its individual tests did.
        let is_unexplained = failure.is_some() && outcomes.iter().all(|it| it.failure.is_none());
        if self.format != Format::Tap || is_unexplained {
            outcomes.push(Outcome { name: self.name, duration, failure });
        }
        outcomes
    }
}

/// Finds the `CORACLE_SEED=…` assignment that a test prints after choosing its seed.
fn find_seed(output: &str) -> Option<&str> {
    output.split_whitespace().find(|word| word.starts_with("CORACLE_SEED="))
}

/// Parses the results of the top-level tests from Node's TAP output, omitting skipped ones.
fn parse_tap(file: &str, output: &str) -> Vec<Outcome> {
    let read = |block: &str| {
        let result = block.lines().find(|it| it.starts_with("ok ") || it.starts_with("not ok "))?;
        let name = block.lines().next()?.replace(r"\#", "#");
        let millis = block.lines().find_map(|line| line.strip_prefix("  duration_ms: "))?;
        // Node reports a file that does not load, or runs no test, as a test with the file's path.
        (!result.contains(" # SKIP") && !name.ends_with(".mjs")).then(|| Outcome {
            name: format!("{file}::{name}"),
            duration: Duration::from_secs_f64(millis.parse::<f64>().unwrap_or_default() / 1000.0),
            failure: result.starts_with("not").then(|| block.to_owned()),
        })
    };
    output.split("\n# Subtest: ").skip(1).filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs shell scripts as tests. Returns how many passed, and the commands that rerun the
    /// others.
    fn run(timeout: Duration, scripts: &[(&str, Load, Format, &str)]) -> (usize, Vec<String>) {
        let logs = tempfile::tempdir().unwrap();
        let mut runner = Runner::new(logs.path().to_owned(), timeout);
        for &(name, load, format, script) in scripts {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            runner.add(
                Test { name: name.to_owned(), command, load, format, needs_only_rust: false },
                "part",
            );
        }
        runner.run().unwrap();
        let mut rerun_commands: Vec<String> =
            runner.failures.iter().map(|it| it.1.clone()).collect();
        rerun_commands.sort();
        let passed = runner.passed;
        assert_eq!(runner.finish().is_ok(), passed > 0 && rerun_commands.is_empty());
        (passed, rerun_commands)
    }

    #[test]
    fn a_failure_does_not_abort_the_run() {
        let scripts = [
            ("a", Load::CpuBound, Format::Plain, "echo CORACLE_SEED=7; seq 1000; exit 1"),
            ("b", Load::IoBound, Format::Libtest, "echo ok. 0 passed"),
            ("c", Load::Exclusive, Format::Libtest, "echo ok. 1 passed"),
        ];
        let (passed, rerun_commands) = run(Duration::MAX, &scripts);
        assert_eq!(passed, 1);
        assert_eq!(rerun_commands, ["CORACLE_SEED=7 part --only 'a'", "part --only 'b'"]);
    }

    #[test]
    fn a_cpu_worker_continues_with_io_bound_tests_but_not_exclusive_ones() {
        let logs = tempfile::tempdir().unwrap();
        let mut runner = Runner::new(logs.path().to_owned(), Duration::MAX);
        for (name, load) in
            [("exclusive", Load::Exclusive), ("io", Load::IoBound), ("cpu", Load::CpuBound)]
        {
            let (name, command, format) = (name.to_owned(), Command::new("true"), Format::Plain);
            runner.add(Test { name, command, load, format, needs_only_rust: false }, "part");
        }
        runner.run_concurrently(&[(Load::CpuBound, 1)]);
        let order: Vec<&str> = runner.durations.iter().map(|(_, name)| name.as_str()).collect();
        assert_eq!(order, ["cpu", "io"]);
        assert!(runner.is_queued("exclusive"));
    }

    #[test]
    fn a_run_without_tests_fails() {
        assert_eq!(run(Duration::MAX, &[]).0, 0);
    }

    #[test]
    fn a_test_that_hangs_fails() {
        let scripts = [("a", Load::IoBound, Format::Plain, "exec sleep 100000")];
        assert_eq!(run(Duration::ZERO, &scripts).1, ["part --only 'a'"]);
    }

    #[test]
    fn tap_output_is_reported_per_test() {
        let three = "echo \"TAP version 13\n\
            # Subtest: one\nok 1 - one\n  duration_ms: 1.5\n\
            # Subtest: it's\n    ok 1 - inner\nnot ok 2 - it's\n  duration_ms: 2\n\
            # Subtest: long\nok 3 - long # SKIP\n  duration_ms: 0\"; exit 1";
        let scripts =
            [("a", Load::IoBound, Format::Tap, three), ("b", Load::IoBound, Format::Tap, "exit 1")];
        let (passed, rerun_commands) = run(Duration::MAX, &scripts);
        assert_eq!(passed, 1);
        assert_eq!(rerun_commands, [r"part --only 'a::it'\''s'", "part --only 'b'"]);
    }
}
