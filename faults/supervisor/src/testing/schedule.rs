//! `coracle test --faults`: runs a program through each fault in turn, and reports its bugs.

use std::future::pending;
use std::io::{self, Write};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use coracle_checks::history::History;
use coracle_checks::pluralize;
use coracle_checks::record::{EventKind, SECOND};
use coracle_checks::report::{Abort, NO_FAULT, Report, Setup};
use coracle_checks::rules::Severity;
use tokio::time::{Instant, sleep, timeout};

use super::copies::{ProgramCopies, ProgramCopy};
use super::hooks::HookResult;
use super::options::Options;
use super::report_files::ReportFiles;
use super::signals::{Signals, signal_exit_code};
use super::steps::{Skip, Step, StepRunner};
use super::{print_line, races, verdict_exit_code};
use crate::local_cluster::faults::FaultInjector;
use crate::local_cluster::recorder::{Recorder, wait_until};

/// A program that is still doing new things is starting. The warm-up lasts up to
/// `MAX_EXTRA_WARM_UP` longer, until it has done nothing new for `MAX_QUIET_TIME`.
const MAX_EXTRA_WARM_UP: Duration = Duration::from_secs(20);
const MAX_QUIET_TIME: Duration = Duration::from_secs(3);
/// How long `--ready` may keep failing, and the pause between two attempts.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
const READY_INTERVAL: Duration = Duration::from_millis(250);
/// Timeouts for a copy's first request: at the start, and after a restart.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the program runs undisturbed after each fault.
const RECOVERY_TIME: Duration = Duration::from_secs(2);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many lines of output are shown after a failed start, and how many go into the report files.
const SHOWN_OUTPUT_LINES: usize = 20;
const REPORTED_OUTPUT_LINES: usize = 200;

struct Schedule<'a> {
    runner: StepRunner<'a>,
    options: &'a Options,
    setup: Setup,
}

/// Runs the copies through `steps`, and prints and writes the report. Returns the run's exit code.
pub(super) async fn run(
    faults: &FaultInjector,
    copies: &ProgramCopies,
    steps: &[Step],
    options: &Options,
    files: &ReportFiles,
    signals: &mut Signals,
) -> Result<u8> {
    let cluster = &*faults.cluster;
    let traffic = &*cluster.clients()?.traffic;
    let recorder: &Recorder = &traffic.recorder;
    let setup = report_setup(options, recorder.unix_seconds);
    let runner = StepRunner { cluster, faults, traffic, recorder, copies: &copies.copies };
    let schedule = Schedule { runner, options, setup };
    print_line(&format!(
        "running {} on {} and {}",
        pluralize(steps.len(), "fault", "faults"),
        pluralize(options.copies, "copy", "copies"),
        pluralize(options.members, "member", "members")
    ));
    let mut received = None;
    let abort = tokio::select! {
        biased;
        signal = signals.next() => {
            received = Some(signal);
            Some(Abort::Interrupted)
        }
        problem = schedule.run(steps) => problem?.map(Abort::Broken),
        () = schedule.record_leader_changes() => pending().await,
        error = copies.keep_running() => return Err(error),
    };
    // After a signal, a fault may still be active, and the report must not wait for a leader.
    let revision = match received {
        Some(_) => recorder.with_history(History::revision),
        None => cluster.leader().await?.revision().await.context("the leader does not respond")?,
    };
    recorder.reach(revision).await;
    recorder.finish(revision)?;
    let output = copies.copies.iter().map(|copy| copy.last_lines(REPORTED_OUTPUT_LINES)).collect();
    let report = recorder.with_history(|it| Report::new(it, &schedule.setup, abort, output));
    let written = recorder.with_history(|history| files.write(&report, history));
    print_line(&format!(
        "\n{}",
        report.terminal(written.as_ref().ok().and_then(Option::as_deref)).trim()
    ));
    written.map(|_| received.map_or(verdict_exit_code(report.verdict), signal_exit_code))
}

/// Writes the report of a run that has ended before its program started.
pub(super) fn report_early_end(options: &Options, files: &ReportFiles, abort: Abort) -> Result<()> {
    let (history, setup) =
        (History::default(), report_setup(options, UNIX_EPOCH.elapsed()?.as_secs().cast_signed()));
    files.write(&Report::new(&history, &setup, Some(abort), Vec::new()), &history).map(drop)
}

fn report_setup(options: &Options, unix_seconds: i64) -> Setup {
    Setup {
        arguments: options.arguments.clone(),
        selected_faults: options.faults_value.clone(),
        copies: options.copies,
        members: options.members,
        is_strict: options.is_strict,
        ignores: options.ignore_rules.clone(),
        unix_seconds,
        is_scripted: false,
    }
}

impl Schedule<'_> {
    /// Runs the warm-up and all faults. Returns the reason if the program could not be tested.
    async fn run(&self, steps: &[Step]) -> Result<Option<String>> {
        let StepRunner { cluster, recorder, .. } = self.runner;
        let mut with_findings = Vec::new();
        let all = async {
            if let Some(problem) = self.warm_up().await? {
                return Ok(Some(problem));
            }
            self.judge().await?;
            if let Some(result) = self.worst_severity(NO_FAULT) {
                with_findings.push(NO_FAULT);
                print_line(&format!("{}{result}", progress_line("start", 0)));
            }
            for &step in steps {
                let has_finding = self.run_step(step).await?;
                with_findings.extend(has_finding.then(|| step.names().name));
            }
            anyhow::Ok(None)
        };
        let problem = tokio::select! {
            biased;
            () = races::race_reads(cluster, recorder, &self.setup.ignores) => pending().await,
            problem = all => problem?,
        };
        // Let pending checks finish without further provoked races: a program that polls needs time
        // to catch up.
        if problem.is_none() {
            recorder.await_verdict().await;
        }
        for fault in with_findings.into_iter().filter(|fault| self.worst_severity(fault).is_none())
        {
            let line = if fault == NO_FAULT { "start" } else { fault };
            print_line(&format!(
                "the finding at {line} is withdrawn: later requests have shown it to be harmless"
            ));
        }
        Ok(problem)
    }

    /// Waits until every copy has connected and warmed up; returns the reason if one fails to.
    /// Injecting faults would prove nothing about a program that already fails without them.
    async fn warm_up(&self) -> Result<Option<String>> {
        let StepRunner { copies, traffic, recorder, .. } = self.runner;
        let has_connected = |copy: &ProgramCopy| traffic.call_count(copy.index) > 0;
        let failed = || {
            copies.iter().find_map(|copy| {
                let status =
                    *copy.exits().iter().find(|it| !it.success() || !has_connected(copy))?;
                let when = if has_connected(copy) { "the first fault" } else { "it connected" };
                Some((copy, format!("exited before {when} ({status})")))
            })
        };
        let silent = || copies.iter().find(|copy| !has_connected(copy));
        let unready = tokio::select! {
            unready = self.first_unready() => unready?,
            true = wait_until(READY_TIMEOUT * 2, || failed().is_some()) => None,
        };
        if unready.is_some() {
            return Ok(unready);
        }
        if wait_until(CONNECT_TIMEOUT, || failed().is_some() || silent().is_none()).await {
            let warm_up = self.options.warm_up;
            wait_until(warm_up, || failed().is_some()).await;
            let is_warm = |history: &History| {
                u128::from(history.since_new_work()) >= warm_up.min(MAX_QUIET_TIME).as_micros()
            };
            wait_until(MAX_EXTRA_WARM_UP, || failed().is_some() || recorder.with_history(is_warm))
                .await;
        }
        let never = format!("never connected in {} s", CONNECT_TIMEOUT.as_secs());
        let Some((copy, what)) = failed().or(silent().map(|copy| (copy, never))) else {
            return Ok(None);
        };
        for line in
            copy.last_lines(SHOWN_OUTPUT_LINES).iter().filter(|_| !self.options.shows_output)
        {
            print_line(&format!("copy {} | {line}", copy.index + 1));
        }
        Ok(Some(format!(
            "copy {} {what}; the program must keep running, and take its endpoints from \
             ETCD_ENDPOINTS or {{endpoints}}",
            copy.index + 1
        )))
    }

    /// Waits until `--ready` has succeeded for each copy; returns the reason if it does not.
    async fn first_unready(&self) -> Result<Option<String>> {
        let Some(script) = &self.options.hooks.ready else { return Ok(None) };
        for copy in self.runner.copies {
            let mut last_line = String::new();
            let attempts = async {
                while let HookResult { failure: Some(status), mut output } =
                    copy.run_hook(script).await?
                {
                    last_line = output.pop().unwrap_or(status);
                    sleep(READY_INTERVAL).await;
                }
                anyhow::Ok(())
            };
            if timeout(READY_TIMEOUT, attempts).await.ok().transpose()?.is_none() {
                let (number, seconds) = (copy.index + 1, READY_TIMEOUT.as_secs());
                return Ok(Some(format!(
                    "--ready failed for copy {number} for {seconds} s: {last_line}"
                )));
            }
        }
        Ok(None)
    }

    /// Waits until no check is pending, because the next fault could mask a result. Then samples
    /// the connections, and runs `--check`.
    async fn judge(&self) -> Result<()> {
        let StepRunner { cluster, recorder, copies, .. } = self.runner;
        recorder.await_verdict().await;
        recorder.record(EventKind::Connections { counts: cluster.clients()?.connection_counts() });
        if let Some(script) = &self.options.hooks.check {
            let HookResult { failure, output } = copies[0].run_hook(script).await?;
            recorder.record(EventKind::Asserted { failure, output });
        }
        Ok(())
    }

    /// Runs one fault and prints its result. Returns whether it has led to a finding.
    async fn run_step(&self, step: Step) -> Result<bool> {
        let (recorder, names) = (self.runner.recorder, step.names());
        let line = progress_line(
            names.name,
            recorder.micros_since_start(Instant::now().into_std()) / SECOND,
        );
        // If the program's output is shown, print the progress line only after the fault, so that
        // the two do not interleave.
        let (before, after) = if self.options.shows_output { ("", &*line) } else { (&*line, "") };
        _ = write!(io::stdout(), "{before}").and_then(|()| io::stdout().flush());
        let [name, verb, object] = [names.name, names.verb, names.object].map(str::to_owned);
        recorder.record(EventKind::StepBegan { name, verb, object });
        let exits = || self.runner.copies.iter().map(|copy| copy.exits().len()).sum::<usize>();
        let exits_before = exits();
        let skipped =
            self.runner.run(step).await.inspect_err(|_| print_line(&format!("{after}failed")))?;
        if skipped.is_none() {
            sleep(RECOVERY_TIME).await;
        }
        wait_until(RECONNECT_TIMEOUT, || !recorder.with_history(History::is_any_copy_starting))
            .await;
        if exits() > exits_before
            && let Some(problem) = self.first_unready().await?
        {
            let (failure, output) = (Some(problem), Vec::new());
            recorder.record(EventKind::Asserted { failure, output });
        }
        self.judge().await?;
        let is_ineffective = matches!(skipped, Some(Skip::Ineffective(_)));
        let skipped = skipped.map(|(Skip::NotApplicable(it) | Skip::Ineffective(it))| it);
        recorder
            .record(EventKind::StepEnded { skipped: skipped.map(str::to_owned), is_ineffective });
        let result = self.worst_severity(names.name);
        match (result, skipped) {
            (None, Some(reason)) => print_line(&format!("{after}skipped: {reason}")),
            (result, _) => print_line(&format!("{after}{}", result.unwrap_or("ok"))),
        }
        Ok(result.is_some())
    }

    /// The severity of the worst finding for `fault` so far.
    fn worst_severity(&self, fault: &str) -> Option<&'static str> {
        let report = |history: &History| Report::new(history, &self.setup, None, Vec::new());
        let findings = self.runner.recorder.with_history(report).findings.into_iter();
        let worst = findings.filter(|it| it.fault == fault).map(|it| it.severity).min()?;
        Some(if worst == Severity::Error { "ERROR" } else { "warning" })
    }

    async fn record_leader_changes(&self) {
        let (StepRunner { cluster, recorder, .. }, mut known) = (self.runner, None);
        loop {
            let member = cluster.leader_with_quorum(&cluster.view().await);
            if std::mem::replace(&mut known, member) != member {
                recorder.record(EventKind::Leader { member });
            }
            sleep(LEADER_POLL_INTERVAL).await;
        }
    }
}

fn progress_line(name: &str, seconds: u64) -> String {
    format!("{seconds:>5} s  {:.<20} ", format!("{name} "))
}
