//! Runs several copies of the tested program, and restarts each one when it exits.
//!
//! Each copy has its own process group and no standard input, so that it can be paused together
//! with its children.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, PipeReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Error, Result};
use coracle_api::hidden::escape_hidden;
use coracle_checks::record::EventKind;
use coracle_core::sync::Mutex;
use coracle_tools::supervision::die_with_parent;
use futures_util::FutureExt;
use futures_util::future::{join_all, select_all};
use rustix::process::Signal;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::declarations::Declarations;
use super::hooks::{HookResult, run_hook};
use super::options::Options;
use super::program::{CopyEnvironment, SpawnError};
use super::warn;
use crate::children::{Child, ChildState, Children};
use crate::local_cluster::recorder::Recorder;

/// The restart backoff doubles from the initial to the maximum value, and is reset by a run that
/// lasts longer than the maximum.
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(4);
/// How long a copy gets between `SIGTERM` and `SIGKILL`.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the rest of the output after a copy exits. A detached daemon can keep the
/// pipe open.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
/// How many lines of a copy's output are kept. A line longer than `MAX_LINE_BYTES` is split.
const MAX_OUTPUT_LINES: usize = 200;
/// How many lines of output an `exit` finding shows.
const EXIT_OUTPUT_LINES: usize = 8;
const MAX_LINE_BYTES: u64 = 2_000;

pub(super) struct ProgramCopies {
    pub(super) copies: Vec<ProgramCopy>,
}

pub(super) struct ProgramCopy {
    pub(super) index: usize,
    environment: CopyEnvironment,
    argv: Vec<OsString>,
    children: Children,
    recorder: Arc<Recorder>,
    child: Mutex<Option<Child>>,
    exits: Mutex<Vec<ExitStatus>>,
    /// While this is true, the copy is not restarted, and its remaining processes keep running.
    is_killed: watch::Sender<bool>,
    output: Arc<OutputTail>,
}

/// The last lines of a copy's standard output and error.
struct OutputTail {
    lines: Mutex<VecDeque<String>>,
    /// Printed before each line, if the output is shown.
    prefix: Option<String>,
    declarations: Arc<Declarations>,
}

impl ProgramCopies {
    pub(super) fn new(
        options: &Options,
        environments: Vec<CopyEnvironment>,
        children: &Children,
        recorder: &Arc<Recorder>,
    ) -> ProgramCopies {
        let copy = |(index, environment)| ProgramCopy {
            index,
            environment,
            argv: options.command.clone(),
            children: children.clone(),
            recorder: recorder.clone(),
            child: Mutex::default(),
            exits: Mutex::default(),
            is_killed: watch::Sender::new(false),
            output: Arc::new(OutputTail {
                lines: Mutex::default(),
                prefix: options.shows_output.then(|| format!("copy {} | ", index + 1)),
                declarations: Declarations::new(index, recorder.clone()),
            }),
        };
        ProgramCopies { copies: environments.into_iter().enumerate().map(copy).collect() }
    }

    /// Runs the copies, and restarts those that exit. Returns only if a copy cannot be started.
    pub(super) async fn keep_running(&self) -> Error {
        select_all(self.copies.iter().map(|copy| copy.keep_running().boxed_local())).await.0
    }

    pub(super) async fn stop(&self) {
        join_all(self.copies.iter().map(ProgramCopy::stop)).await;
    }
}

impl ProgramCopy {
    async fn keep_running(&self) -> Error {
        let mut backoff = INITIAL_BACKOFF;
        loop {
            let began = Instant::now();
            if let Err(error) = self.run_once().await {
                return error;
            }
            if began.elapsed() > MAX_BACKOFF {
                backoff = INITIAL_BACKOFF;
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(backoff * 2);
        }
    }

    async fn run_once(&self) -> Result<()> {
        let (reader, writer) = io::pipe()?;
        self.recorder.record(EventKind::Started { copy: self.index });
        let child = {
            let mut command = self.environment.command(&self.argv);
            // Python would otherwise buffer its output, and so delay its declarations.
            command.env("PYTHONUNBUFFERED", "1");
            command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
            die_with_parent(command.process_group(0));
            self.children.spawn(&mut command).map_err(|cause| SpawnError::new(&command, cause))?
        };
        *self.child.lock() = Some(child.clone());
        let (output, (reading, read)) = (self.output.clone(), oneshot::channel::<()>());
        thread::Builder::new().spawn(move || {
            output.read(reader);
            drop(reading);
        })?;
        let status = child.wait_for_exit().await;
        let record_exit = || {
            let (status, output) = (status.to_string(), self.last_lines(EXIT_OUTPUT_LINES));
            self.recorder.record(EventKind::Exited { copy: self.index, status, output });
        };
        let was_killed = *self.is_killed.borrow();
        if was_killed {
            record_exit();
            // This cannot fail, because `self` holds the sender.
            _ = self.is_killed.subscribe().wait_for(|is_killed| !is_killed).await;
        }
        // Kill the copy's children, which would otherwise keep its ports and leases.
        child.signal_group(Signal::KILL);
        *self.child.lock() = None;
        _ = timeout(OUTPUT_DRAIN_TIMEOUT, read).await;
        self.exits.lock().push(status);
        if !was_killed {
            record_exit();
        }
        Ok(())
    }

    /// Kills only the main process, as the OOM killer would. The copy stays down until
    /// [`ProgramCopy::allow_restart`].
    pub(super) async fn kill(&self) {
        let Some(child) = self.child.lock().clone() else { return };
        self.is_killed.send_replace(true);
        self.recorder.record(EventKind::Killing { copy: self.index });
        child.signal(Signal::KILL);
        child.wait_for_exit().await;
    }

    pub(super) fn kill_children(&self) {
        self.child.lock().iter().for_each(|child| child.signal_group(Signal::KILL));
    }

    pub(super) fn allow_restart(&self) {
        self.is_killed.send_replace(false);
    }

    /// Runs a shell command with this copy's placeholders and variables.
    pub(super) async fn run_hook(&self, script: &str) -> Result<HookResult> {
        run_hook(script, &self.environment, &self.children).await
    }

    pub(super) fn exits(&self) -> Vec<ExitStatus> {
        self.exits.lock().clone()
    }

    pub(super) fn last_lines(&self, count: usize) -> Vec<String> {
        let lines = self.output.lines.lock();
        lines.iter().skip(lines.len().saturating_sub(count)).cloned().collect()
    }

    /// Pauses or resumes the copy and its children, if it is running.
    pub(super) async fn set_paused(&self, is_paused: bool) {
        let Some(child) = self.child.lock().clone() else { return };
        child.signal_group(if is_paused { Signal::STOP } else { Signal::CONT });
        child
            .wait_for_state(if is_paused { ChildState::Stopped } else { ChildState::Running })
            .await;
    }

    async fn stop(&self) {
        let Some(child) = self.child.lock().take() else { return };
        child.signal_group(Signal::CONT);
        child.signal_group(Signal::TERM);
        // Kill the group only if its leader ignores `SIGTERM`. If the leader exits, the run's
        // cleanup terminates the remaining children after their own grace period.
        if timeout(STOP_TIMEOUT, child.wait_for_exit()).await.is_err() {
            child.signal_group(Signal::KILL);
        }
    }
}

impl OutputTail {
    fn read(&self, pipe: PipeReader) {
        let (mut pipe, mut line) = (BufReader::new(pipe), Vec::new());
        while (&mut pipe).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).is_ok_and(|it| it > 0) {
            let text = sanitize_line(&line);
            line.clear();
            self.declarations.record_line(&text);
            self.prefix.iter().for_each(|prefix| warn(&format!("{prefix}{text}")));
            let mut lines = self.lines.lock();
            if lines.len() == MAX_OUTPUT_LINES {
                lines.pop_front();
            }
            lines.push_back(text);
        }
    }
}

/// A line of output without its colours, and with all other control characters escaped.
pub(super) fn sanitize_line(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line.trim_ascii_end()).replace('\t', "  ");
    let mut parts = line.split("\x1b[");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';').strip_prefix('m')
        {
            Some(rest) => text += rest,
            None => text += &format!("\x1b[{part}"),
        }
    }
    escape_hidden(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitize_line_strips_colours_and_escapes_control_characters() {
        assert_eq!(sanitize_line(b"\x1b[1;34mINFO\x1b[0m a\x1b[2J\r\n"), "INFO a\\u001b[2J");
    }
}
