//! `coracle test --faults`: runs a program through each fault in turn, and reports its bugs.

use std::future::pending;
use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use coracle_checks::history::History;
use coracle_checks::pluralize;
use coracle_checks::record::{EventKind, SECOND};
use coracle_checks::report::{NO_FAULT, Report, Setup};
use coracle_checks::rules::{Severity, run_checks};
use tokio::time::{Instant, sleep};

use super::copies::{ProgramCopies, ProgramCopy};
use super::options::Options;
use super::report_files::ReportFiles;
use super::steps::{FaultInjector, Step, wait_until};
use super::{print_line, races};
use crate::local_cluster::LocalCluster;
use crate::local_cluster::recorder::Recorder;

/// Timeouts for a copy's first request: at the start, and after a restart.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the program runs undisturbed after each fault.
const RECOVERY_TIME: Duration = Duration::from_secs(2);
/// Timeout for pending checks to be decided. It is longer than any rule waits for a copy.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(20);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How many lines of output are shown after a failed start, and how many go into the report files.
const SHOWN_OUTPUT_LINES: usize = 20;
const REPORTED_OUTPUT_LINES: usize = 200;

struct Schedule<'a> {
    injector: FaultInjector<'a>,
    options: &'a Options,
    setup: Setup,
}

/// Runs the copies through `steps`, and prints and writes the report. Returns the run's exit code.
pub(super) async fn run(
    cluster: &LocalCluster,
    recorder: &Recorder,
    copies: &ProgramCopies,
    steps: &[Step],
    options: &Options,
) -> Result<u8> {
    let files = ReportFiles::prepare(&options.report_name)?;
    let traffic = &*cluster.clients.as_ref().context("the cluster has no clients")?.traffic;
    let setup = Setup {
        arguments: options.arguments.clone(),
        selected_faults: options.faults_value.clone(),
        copies: options.copies,
        members: options.members,
        is_strict: options.is_strict,
        ignores: options.ignore_rules.clone(),
        unix_seconds: SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() as i64,
    };
    let injector = FaultInjector { cluster, traffic, recorder, copies: &copies.copies };
    let schedule = Schedule { injector, options, setup };
    print_line(&format!(
        "running {} on {} and {}",
        pluralize(steps.len(), "fault", "faults"),
        pluralize(options.copies, "copy", "copies"),
        pluralize(options.members, "member", "members")
    ));
    let problem = tokio::select! {
        biased;
        problem = schedule.run(steps) => problem?,
        () = schedule.record_leader_changes() => pending().await,
        error = copies.keep_running() => return Err(error),
    };
    let revision = races::recorded_revision(cluster.leader().await?, recorder).await;
    recorder.finish(revision.context("the leader does not respond")?)?;
    let output = copies.copies.iter().map(|copy| copy.last_lines(REPORTED_OUTPUT_LINES)).collect();
    let report =
        recorder.with_history(|history| Report::new(history, &schedule.setup, problem, output));
    let written = files.write(&report);
    print_line(&format!(
        "\n{}",
        report.terminal(written.as_ref().ok().and_then(Option::as_deref)).trim()
    ));
    written.map(|_| u8::from(!report.passed))
}

impl Schedule<'_> {
    /// Runs the warm-up and all faults. Returns the reason if the program could not be tested.
    async fn run(&self, steps: &[Step]) -> Result<Option<String>> {
        let FaultInjector { cluster, recorder, .. } = self.injector;
        let mut with_findings = Vec::new();
        let all = async {
            if let Some(problem) = self.warm_up().await {
                return Ok(Some(problem));
            }
            self.await_verdict().await;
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
            () = races::race_watches(cluster, recorder) => pending().await,
            problem = all => problem?,
        };
        // Let pending checks finish without further provoked races: a program that polls needs time
        // to catch up.
        if problem.is_none() {
            self.await_verdict().await;
        }
        for fault in with_findings.into_iter().filter(|fault| self.worst_severity(fault).is_none())
        {
            let line = if fault == NO_FAULT { "start" } else { fault };
            print_line(&format!(
                "the finding at {line} is withdrawn: the program has caught up since"
            ));
        }
        Ok(problem)
    }

    /// Waits until every copy has connected and warmed up; returns the reason if one fails to.
    /// Injecting faults would prove nothing about a program that already fails without them.
    async fn warm_up(&self) -> Option<String> {
        let FaultInjector { copies, traffic, .. } = self.injector;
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
        if wait_until(CONNECT_TIMEOUT, || failed().is_some() || silent().is_none()).await {
            wait_until(self.options.warm_up, || failed().is_some()).await;
        }
        let never = format!("never connected in {} s", CONNECT_TIMEOUT.as_secs());
        let (copy, what) = failed().or(silent().map(|copy| (copy, never)))?;
        for line in
            copy.last_lines(SHOWN_OUTPUT_LINES).iter().filter(|_| !self.options.shows_output)
        {
            print_line(&format!("copy {} | {line}", copy.index + 1));
        }
        Some(format!(
            "copy {} {what}; the program must keep running, and take its endpoints from \
             ETCD_ENDPOINTS or {{endpoints}}",
            copy.index + 1
        ))
    }

    /// Runs one fault and prints its result. Returns whether it has led to a finding.
    async fn run_step(&self, step: Step) -> Result<bool> {
        let (recorder, names) = (self.injector.recorder, step.names());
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
        let skipped =
            self.injector.run(step).await.inspect_err(|_| print_line(&format!("{after}failed")))?;
        if skipped.is_none() {
            sleep(RECOVERY_TIME).await;
        }
        wait_until(RECONNECT_TIMEOUT, || !recorder.with_history(History::is_any_copy_starting))
            .await;
        self.await_verdict().await;
        recorder.record(EventKind::StepEnded { skipped: skipped.map(str::to_owned) });
        let result = self.worst_severity(names.name);
        match (result, skipped) {
            (None, Some(reason)) => print_line(&format!("{after}skipped: {reason}")),
            (result, _) => print_line(&format!("{after}{}", result.unwrap_or("ok"))),
        }
        Ok(result.is_some())
    }

    /// Waits until no check is pending. A copy may still recover in time to pass a check, and
    /// injecting the next fault now could mask the result.
    async fn await_verdict(&self) {
        let is_decided =
            |history: &History| run_checks(history).iter().all(|check| !check.is_pending);
        wait_until(VERDICT_TIMEOUT, || self.injector.recorder.with_history(is_decided)).await;
    }

    /// The severity of the worst finding for `fault` so far.
    fn worst_severity(&self, fault: &str) -> Option<&'static str> {
        let report = |history: &History| Report::new(history, &self.setup, None, Vec::new());
        let findings = self.injector.recorder.with_history(report).findings.into_iter();
        let worst = findings.filter(|it| it.fault == fault).map(|it| it.severity).min()?;
        Some(if worst == Severity::Error { "ERROR" } else { "warning" })
    }

    async fn record_leader_changes(&self) {
        let (FaultInjector { cluster, recorder, .. }, mut known) = (self.injector, None);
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
