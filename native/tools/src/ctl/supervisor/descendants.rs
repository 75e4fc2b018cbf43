//! Finds and signals all processes that a command has started.
//!
//! A process group cannot identify them: the command shares that of `ctl`, and `timeout` and shells
//! with job control create their own. On Linux, this process becomes a subreaper, adopting orphans,
//! and finds its descendants in `/proc`. On other systems it can signal only the command itself.

use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};

use crate::supervision::{Process, descendants, session};

/// How long killed processes may take to exit, and how often that is checked.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A command, and all other descendants of this process.
pub(super) struct ProcessTree {
    command: Pid,
    /// The command's exit code, or the negative number of the signal that has killed it.
    exit_code: Option<i32>,
    /// The process group and the session in which the command started.
    group: i32,
    session: i32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessScope {
    All,
    /// Excludes processes that have daemonised by moving to another session.
    ExceptDaemons,
}

impl ProcessTree {
    /// This process must still be in the command's process group and session.
    pub(super) fn new(command: Pid) -> ProcessTree {
        // SAFETY: the call has no preconditions. libc is used because rustix rejects the ID 0,
        // which stands for a group in another PID namespace.
        let group = unsafe { libc::getpgrp() };
        ProcessTree { command, exit_code: None, group, session: session() }
    }

    /// Reaps all children that have exited. Returns the command's code once it has exited.
    pub(super) fn reap(&mut self) -> Option<i32> {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if pid == self.command && self.exit_code.is_none() {
                self.exit_code = status.exit_status().or(status.terminating_signal().map(|it| -it));
            }
        }
        self.exit_code
    }

    /// The command, unless it has exited, and the other descendants that match.
    fn select(&mut self, matches: impl Fn(&Process) -> bool) -> Vec<Pid> {
        let command = self.reap().is_none().then_some(self.command);
        let others = descendants().into_iter().filter(matches).map(|it| it.pid);
        command.into_iter().chain(others.filter(|pid| Some(*pid) != command)).collect()
    }

    fn in_scope(&mut self, scope: ProcessScope) -> Vec<Pid> {
        let session = self.session;
        self.select(|process| scope == ProcessScope::All || process.session == session)
    }

    pub(super) fn is_running(&mut self, scope: ProcessScope) -> bool {
        self.reap().is_none() || !self.in_scope(scope).is_empty()
    }

    pub(super) fn signal(&mut self, scope: ProcessScope, signal: Signal) {
        send(&self.in_scope(scope), signal);
    }

    /// Sends a signal that `ctl` has received to the processes that have not received it too.
    pub(super) fn forward(&mut self, number: i32, has_reached_group: bool) {
        let Some(signal) = Signal::from_named_raw(number) else { return };
        let group = self.group;
        // SAFETY: the call takes only an integer.
        let is_in_group = unsafe { libc::getpgid(self.command.as_raw_pid()) } == group;
        if has_reached_group && is_in_group {
            return;
        }
        // The others often ask for a reload or for progress, and would kill the command's workers.
        let is_for_group =
            !has_reached_group && [Signal::INT, Signal::QUIT, Signal::TERM].contains(&signal);
        send(&self.select(|process| is_for_group && process.group == group), signal);
    }

    /// Sends `SIGKILL` repeatedly until no process is left, because a process may fork just before
    /// it is killed. The error names a survivor.
    pub(super) async fn kill(&mut self, scope: ProcessScope) -> Result<(), String> {
        let started = Instant::now();
        loop {
            let left = self.in_scope(scope);
            let Some(survivor) = left.first() else { return Ok(()) };
            if started.elapsed() > KILL_TIMEOUT {
                return Err(format!(
                    "process {} has survived SIGKILL; it belongs to another user, or hangs in I/O",
                    survivor.as_raw_pid()
                ));
            }
            send(&left, Signal::KILL);
            tokio::time::sleep(KILL_POLL_INTERVAL).await;
        }
    }
}

/// Also resumes the processes, because a suspended one handles no signal.
fn send(processes: &[Pid], signal: Signal) {
    for signal in [signal, Signal::CONT] {
        for process in processes {
            _ = kill_process(*process, signal);
        }
    }
}

/// Kills all descendants of this process.
pub(super) async fn kill_all() -> Result<(), String> {
    ProcessTree { exit_code: Some(0), ..ProcessTree::new(Pid::INIT) }.kill(ProcessScope::All).await
}
