//! What the operator does when the quota is exhausted, according to etcd's documentation: compact,
//! defragment each member, and disarm the alarm.

use coracle_lab::protocol::NodeNumber;

use crate::commands::{Command, Commands, Line};
use crate::laboratory::Laboratory;

/// The error that a client receives.
const REFUSAL: &str = "database space exceeded";
/// An answer may take longer than the default, because the network may be slow.
const ANSWER_TIME: &str = "--command-timeout=20s";

#[derive(Default)]
pub struct Space {
    /// Whether a client received that error since the operator last freed space.
    is_exhausted: bool,
    /// The remaining steps; the next one is last.
    steps: Vec<(NodeNumber, String)>,
    /// The number of the running command.
    command: Option<u64>,
}

impl Space {
    /// Checks the error output of a client's command.
    pub fn look_at(&mut self, complaint: &str) {
        self.is_exhausted |= complaint.contains(REFUSAL);
    }

    /// Frees space even if no client received the error.
    pub fn make(&mut self) {
        self.is_exhausted = true;
    }

    /// Whether no step remains and no command is running.
    pub fn is_idle(&self) -> bool {
        !self.is_exhausted && self.command.is_none()
    }

    /// Starts the next step on one of the running nodes `up`. `told` is the newest revision up to
    /// which a watcher has received all changes. Returns the revision that is compacted, if this
    /// step compacts.
    pub fn tend(
        &mut self,
        lab: &mut Laboratory,
        commands: &mut Commands,
        up: &[NodeNumber],
        told: i64,
    ) -> Option<i64> {
        if !self.is_exhausted || self.command.is_some() || up.is_empty() {
            return None;
        }
        let mut compacted = None;
        if self.steps.is_empty() {
            self.steps.push((up[0], format!("alarm disarm {ANSWER_TIME}")));
            self.steps.extend(up.iter().map(|node| (*node, format!("defrag {ANSWER_TIME}"))));
            if told > 1 {
                self.steps.push((up[0], format!("compaction {told} {ANSWER_TIME}")));
                compacted = Some(told);
            }
        }
        let (node, line) = self.steps.pop()?;
        self.command = Some(commands.begin(lab, node, Line::new(line)));
        compacted
    }

    /// Processes a command that has ended. Returns `false` if the operator did not start it here.
    /// If it failed, all steps are repeated.
    pub fn ended(&mut self, id: u64, command: &Command) -> bool {
        if self.command != Some(id) {
            return false;
        }
        self.command = None;
        let is_done = command.exit == Some(0) || command.complaint.contains("has been compacted");
        if !is_done {
            self.steps.clear();
        } else if self.steps.is_empty() {
            self.is_exhausted = false;
        }
        true
    }
}
