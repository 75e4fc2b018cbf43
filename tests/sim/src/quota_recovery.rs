//! The operator's recovery from NOSPACE, following etcd's documentation: compact, defragment each
//! member, and disarm the alarm.

use coracle_lab::protocol::NodeNumber;

use crate::commands::{Command, CommandLine, Commands};
use crate::laboratory::Laboratory;

/// The error that a client receives when the quota is exhausted.
const NO_SPACE: &str = "database space exceeded";
/// A response may take longer than the default timeout, because the network may be slow.
const TIMEOUT_FLAG: &str = "--command-timeout=20s";

#[derive(Default)]
pub struct QuotaRecovery {
    /// Whether a client received [`NO_SPACE`] since the operator last freed space.
    is_exhausted: bool,
    /// The remaining steps; the next one is last.
    steps: Vec<(NodeNumber, String)>,
    /// The ID of the running command.
    command: Option<u64>,
}

impl QuotaRecovery {
    /// Checks the error output of a client's command.
    pub fn observe_stderr(&mut self, stderr: &str) {
        self.is_exhausted |= stderr.contains(NO_SPACE);
    }

    /// Schedules a recovery even if no client received the error.
    pub fn schedule(&mut self) {
        self.is_exhausted = true;
    }

    /// Whether no step remains and no command is running.
    pub fn is_idle(&self) -> bool {
        !self.is_exhausted && self.command.is_none()
    }

    /// Starts the next step on one of the running nodes `up`. `watched` is the revision up to which
    /// the watchers have received all changes. Returns the compaction revision, if this step
    /// compacts.
    pub fn tick(
        &mut self,
        lab: &mut Laboratory,
        commands: &mut Commands,
        up: &[NodeNumber],
        watched: i64,
    ) -> Option<i64> {
        if !self.is_exhausted || self.command.is_some() || up.is_empty() {
            return None;
        }
        let mut compacted = None;
        if self.steps.is_empty() {
            self.steps.push((up[0], format!("alarm disarm {TIMEOUT_FLAG}")));
            self.steps.extend(up.iter().map(|node| (*node, format!("defrag {TIMEOUT_FLAG}"))));
            if watched > 1 {
                self.steps.push((up[0], format!("compaction {watched} {TIMEOUT_FLAG}")));
                compacted = Some(watched);
            }
        }
        let (node, line) = self.steps.pop()?;
        self.command = Some(commands.start(lab, node, CommandLine::new(line)));
        compacted
    }

    /// Processes a command that has exited, and restarts the recovery if it failed. Returns `false`
    /// if the command is not part of the recovery.
    pub fn on_exit(&mut self, id: u64, command: &Command) -> bool {
        if self.command != Some(id) {
            return false;
        }
        self.command = None;
        let is_done = command.exit_code == Some(0) || command.stderr.contains("has been compacted");
        if !is_done {
            self.steps.clear();
        } else if self.steps.is_empty() {
            self.is_exhausted = false;
        }
        true
    }
}
