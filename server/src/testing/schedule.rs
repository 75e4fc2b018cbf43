//! `coracle test --faults`: takes the copies of a long-lived program through each fault in turn,
//! and reports what they did wrong.

use std::future::pending;
use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use coracle_checks::count;
use coracle_checks::history::History;
use coracle_checks::record::{Kind, SECOND};
use coracle_checks::report::{NO_FAULT, Report, Setup};
use coracle_checks::rules::{Severity, judge};
use tokio::time::{Instant, sleep};

use super::copies::{Copies, Copy};
use super::options::Options;
use super::report_files::ReportFiles;
use super::steps::{Injector, Step, wait_until};
use super::{races, say};
use crate::local_cluster::LocalCluster;
use crate::local_cluster::recorder::Recorder;

/// How long a copy may take to send its first request, and to do so after a restart.
const CONNECT_LIMIT: Duration = Duration::from_secs(60);
const RECONNECT_LIMIT: Duration = Duration::from_secs(10);
/// How long the program runs without a fault after each one.
const RECOVERY: Duration = Duration::from_secs(2);
/// Longer than any rule waits for a copy.
const VERDICT_LIMIT: Duration = Duration::from_secs(20);
const CHECK_LEADER_EVERY: Duration = Duration::from_millis(100);
/// The lines of output that explain a failed start, and those in the report's files.
const SHOWN_LINES: usize = 20;
const REPORTED_LINES: usize = 200;

struct Schedule<'a> {
    injector: Injector<'a>,
    options: &'a Options,
    setup: Setup,
}

/// Returns the run's exit code.
pub(super) async fn run(
    cluster: &LocalCluster,
    recorder: &Recorder,
    copies: &Copies,
    steps: &[Step],
    options: &Options,
) -> Result<u8> {
    let files = ReportFiles::prepare(&options.report)?;
    let traffic = &*cluster.clients.as_ref().context("the cluster has no clients")?.traffic;
    let setup = Setup {
        arguments: options.arguments.clone(),
        selection: options.selection.clone(),
        copies: options.copies,
        members: options.members,
        is_strict: options.is_strict,
        ignores: options.ignores.clone(),
        unix_seconds: SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() as i64,
    };
    let injector = Injector { cluster, traffic, recorder, copies: &copies.all };
    let schedule = Schedule { injector, options, setup };
    say(&format!(
        "running {} on {} and {}",
        count(steps.len(), "fault", "faults"),
        count(options.copies, "copy", "copies"),
        count(options.members, "member", "members")
    ));
    let problem = tokio::select! {
        biased;
        problem = schedule.run(steps) => problem?,
        () = schedule.follow_leader() => pending().await,
        error = copies.keep_running() => return Err(error),
    };
    let revision = races::recorded_revision(cluster.leader().await?, recorder).await;
    recorder.finish(revision.context("the leader does not respond")?)?;
    let output = copies.all.iter().map(|copy| copy.last_lines(REPORTED_LINES)).collect();
    let report = recorder.ask(|history| Report::new(history, &schedule.setup, problem, output));
    let written = files.write(&report);
    say(&format!("\n{}", report.terminal(written.as_ref().ok().and_then(Option::as_deref)).trim()));
    written.map(|_| u8::from(!report.passed))
}

impl Schedule<'_> {
    /// Returns why the program could not be tested, if that is so.
    async fn run(&self, steps: &[Step]) -> Result<Option<String>> {
        let Injector { cluster, recorder, .. } = self.injector;
        let mut accused = Vec::new();
        let all = async {
            if let Some(problem) = self.warm_up().await {
                return Ok(Some(problem));
            }
            self.await_verdict().await;
            if let Some(result) = self.result_of(NO_FAULT) {
                accused.push(NO_FAULT);
                say(&format!("{}{result}", progress("start", 0)));
            }
            for &step in steps {
                let has_finding = self.step(step).await?;
                accused.extend(has_finding.then(|| step.names().name));
            }
            anyhow::Ok(None)
        };
        let problem = tokio::select! {
            biased;
            () = races::race_watches(cluster, recorder) => pending().await,
            problem = all => problem?,
        };
        // A program that polls needs a moment without new races.
        if problem.is_none() {
            self.await_verdict().await;
        }
        for fault in accused.into_iter().filter(|fault| self.result_of(fault).is_none()) {
            let line = if fault == NO_FAULT { "start" } else { fault };
            say(&format!("the finding at {line} is withdrawn: the program has caught up since"));
        }
        Ok(problem)
    }

    /// Waits until the program works. Faults would prove nothing about one that does not.
    async fn warm_up(&self) -> Option<String> {
        let Injector { copies, traffic, .. } = self.injector;
        let has_connected = |copy: &Copy| traffic.calls_of(copy.index) > 0;
        let failed = || {
            copies.iter().find_map(|copy| {
                let status =
                    *copy.exits().iter().find(|it| !it.success() || !has_connected(copy))?;
                let when = if has_connected(copy) { "the first fault" } else { "it connected" };
                Some((copy, format!("exited before {when} ({status})")))
            })
        };
        let silent = || copies.iter().find(|copy| !has_connected(copy));
        if wait_until(CONNECT_LIMIT, || failed().is_some() || silent().is_none()).await {
            wait_until(self.options.warm_up, || failed().is_some()).await;
        }
        let never = format!("never connected in {} s", CONNECT_LIMIT.as_secs());
        let (copy, what) = failed().or(silent().map(|copy| (copy, never)))?;
        for line in copy.last_lines(SHOWN_LINES).iter().filter(|_| !self.options.shows_output) {
            say(&format!("copy {} | {line}", copy.index + 1));
        }
        Some(format!(
            "copy {} {what}; the program must keep running, and take its endpoints from \
             ETCD_ENDPOINTS or {{endpoints}}",
            copy.index + 1
        ))
    }

    /// Returns whether the fault has led to a finding.
    async fn step(&self, step: Step) -> Result<bool> {
        let (recorder, names) = (self.injector.recorder, step.names());
        let line = progress(names.name, recorder.time_of(Instant::now().into_std()) / SECOND);
        // The program's output would end up within the line.
        let (before, after) = if self.options.shows_output { ("", &*line) } else { (&*line, "") };
        _ = write!(io::stdout(), "{before}").and_then(|()| io::stdout().flush());
        let [name, verb, object] = [names.name, names.verb, names.object].map(str::to_owned);
        recorder.record(Kind::StepBegan { name, verb, object });
        let skipped =
            self.injector.run(step).await.inspect_err(|_| say(&format!("{after}failed")))?;
        if skipped.is_none() {
            sleep(RECOVERY).await;
        }
        wait_until(RECONNECT_LIMIT, || !recorder.ask(History::is_any_copy_starting)).await;
        self.await_verdict().await;
        recorder.record(Kind::StepEnded { skipped: skipped.map(str::to_owned) });
        let result = self.result_of(names.name);
        match (result, skipped) {
            (None, Some(reason)) => say(&format!("{after}skipped: {reason}")),
            (result, _) => say(&format!("{after}{}", result.unwrap_or("ok"))),
        }
        Ok(result.is_some())
    }

    /// Waits while a copy can still avoid a finding, which the next fault might hide.
    async fn await_verdict(&self) {
        let is_decided = |history: &History| judge(history).iter().all(|check| !check.is_pending);
        wait_until(VERDICT_LIMIT, || self.injector.recorder.ask(is_decided)).await;
    }

    /// The worst finding of a fault so far.
    fn result_of(&self, fault: &str) -> Option<&'static str> {
        let report = |history: &History| Report::new(history, &self.setup, None, Vec::new());
        let findings = self.injector.recorder.ask(report).findings.into_iter();
        let worst = findings.filter(|it| it.fault == fault).map(|it| it.severity).min()?;
        Some(if worst == Severity::Error { "ERROR" } else { "warning" })
    }

    async fn follow_leader(&self) {
        let (Injector { cluster, recorder, .. }, mut known) = (self.injector, None);
        loop {
            let member = cluster.working_leader(&cluster.view().await);
            if std::mem::replace(&mut known, member) != member {
                recorder.record(Kind::Leader { member });
            }
            sleep(CHECK_LEADER_EVERY).await;
        }
    }
}

fn progress(name: &str, seconds: u64) -> String {
    format!("{seconds:>5} s  {:.<20} ", format!("{name} "))
}
