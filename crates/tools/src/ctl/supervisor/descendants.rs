//! Finds and signals all processes that a command has started.
//!
//! A process group is not enough: `timeout` and shells with job control create their own. On Linux,
//! this process becomes a subreaper, adopting orphans, and finds its descendants in `/proc`. On
//! other systems it can signal only the command's process group.

use std::time::{Duration, Instant};

use rustix::process::{
    Pid, Signal, WaitOptions, kill_process, kill_process_group, test_kill_process_group, wait,
};

use crate::supervision::{Process, ProcessScope, descendants};

/// How long killed processes may take to exit, and how often that is checked.
const KILL_TIMEOUT: Duration = Duration::from_secs(2);
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A command, which leads a process group, and all other descendants of this process.
pub(super) struct ProcessTree {
    pub(super) leader: Pid,
    /// The leader's exit code, or the negative number of the signal that has killed it.
    exit_code: Option<i32>,
    /// Whether the process group still exists. Once it is empty, the kernel may reuse its ID.
    has_group: bool,
    /// Set when a child was suspended for using the terminal from the background.
    pub(super) wants_terminal: bool,
}

impl ProcessTree {
    pub(super) fn new(leader: Pid) -> ProcessTree {
        ProcessTree { leader, exit_code: None, has_group: true, wants_terminal: false }
    }

    /// Reaps all children that have exited. Returns the leader's code if it is among them.
    pub(super) fn reap(&mut self) -> Option<i32> {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            self.wants_terminal |=
                matches!(status.stopping_signal(), Some(libc::SIGTTIN | libc::SIGTTOU));
            if pid == self.leader && self.exit_code.is_none() {
                self.exit_code = status.exit_status().or(status.terminating_signal().map(|it| -it));
            }
        }
        self.has_group &= test_kill_process_group(self.leader) != Err(rustix::io::Errno::SRCH);
        self.exit_code
    }

    pub(super) fn is_running(&mut self, scope: ProcessScope) -> bool {
        self.reap();
        self.has_group || !descendants(scope).is_empty()
    }

    pub(super) fn signal(&mut self, scope: ProcessScope, signal: Signal) {
        self.reap();
        if self.has_group {
            _ = kill_process_group(self.leader, signal);
        }
        let is_elsewhere =
            |process: &&Process| !self.has_group || process.group != self.leader.as_raw_pid();
        for process in descendants(scope).iter().filter(is_elsewhere) {
            _ = kill_process(process.pid, signal);
        }
    }

    /// Sends `SIGKILL` repeatedly until no process is left, because a process may fork just before
    /// it is killed. The error names a survivor.
    pub(super) async fn kill(&mut self, scope: ProcessScope) -> Result<(), String> {
        let started = Instant::now();
        while self.is_running(scope) {
            if started.elapsed() > KILL_TIMEOUT {
                let pid = descendants(scope).first().map_or(self.leader, |process| process.pid);
                return Err(format!(
                    "process {} has survived SIGKILL; it belongs to another user, or hangs in I/O",
                    pid.as_raw_pid()
                ));
            }
            self.signal(scope, Signal::KILL);
            tokio::time::sleep(KILL_POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// Kills all descendants of this process.
pub(super) async fn kill_all() -> Result<(), String> {
    ProcessTree { has_group: false, ..ProcessTree::new(Pid::INIT) }.kill(ProcessScope::All).await
}
