//! The commands that were run, with their output.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use coracle_lab::availability::{Isolation, default_node, isolation};
use coracle_lab::protocol::{Body, Lab, Nanos, NodeNumber, OutputStream, REPLAYED_ID_BASE};
use coracle_lab::shell::CommandPurpose;
use coracle_lessons::play::Transcript;
use serde::{Deserialize, Serialize};

use crate::strings::labels::terminal::CANCELLED;

/// The maximum number of stored commands.
const RUNS_MAX: usize = 100;
/// The maximum size of a command's stored output, because a watch can print indefinitely.
const OUTPUT_BYTES_MAX: usize = 128 * 1024;
/// The maximum number of output checkpoints kept for a long-running command.
const CHECKPOINTS_MAX: usize = 500;
/// Substrings of the errors that an isolated node causes.
const ISOLATION_ERRORS: [&str; 4] =
    ["deadline exceeded", "timed out", "no leader", "leader changed"];

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CommandRun {
    pub(crate) id: u64,
    pub(crate) line: String,
    pub(crate) purpose: CommandPurpose,
    /// The node that receives the requests. `None` means all nodes, as for a client with several
    /// endpoints.
    pub(crate) node: Option<NodeNumber>,
    /// The output and the input, in order.
    pub(crate) output: Vec<(OutputSource, Vec<u8>)>,
    pub(crate) is_truncated: bool,
    pub(crate) exit_code: Option<i32>,
    /// The command's requests and responses. They are recorded only in a lesson.
    pub(crate) transcript: Rc<Transcript>,
    pub(crate) pipe_output: Option<PipeOutput>,
    /// For a serializable read, how many revisions its node lagged behind the most up-to-date node.
    pub(crate) revisions_behind: u64,
    /// The node's isolation, if it was isolated while the command ran.
    isolated_node: Option<IsolatedNode>,
    /// The total number of bytes printed, including those that were truncated.
    bytes_printed: usize,
    /// The command's progress over virtual time, oldest first, for rewinding.
    checkpoints: Vec<OutputCheckpoint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IsolatedNode {
    pub(crate) node: NodeNumber,
    pub(crate) isolation: Isolation,
}

/// The commands after a `|`, and their result so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PipeOutput {
    pub(crate) filters: String,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) exit_code: Option<i32>,
}

/// A command's output length and exit code at one virtual time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OutputCheckpoint {
    at: Nanos,
    bytes_printed: usize,
    exit_code: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum OutputSource {
    Stdout,
    Stderr,
    Stdin,
}

impl From<OutputStream> for OutputSource {
    fn from(stream: OutputStream) -> OutputSource {
        match stream {
            OutputStream::Stdout => OutputSource::Stdout,
            OutputStream::Stderr => OutputSource::Stderr,
        }
    }
}

impl CommandRun {
    fn push(&mut self, source: OutputSource, data: &[u8]) {
        self.bytes_printed += data.len();
        match self.output.last_mut() {
            // Merge adjacent chunks, because a UTF-8 character may be split between them.
            Some((last, bytes)) if *last == source => bytes.extend_from_slice(data),
            _ => self.output.push((source, data.to_vec())),
        }
        let size: usize = self.output.iter().map(|(_, bytes)| bytes.len()).sum();
        let mut excess = size.saturating_sub(OUTPUT_BYTES_MAX);
        self.is_truncated |= excess > 0;
        while excess > 0 && !self.output.is_empty() {
            let cut = excess.min(self.output[0].1.len());
            self.output[0].1.drain(..cut);
            excess -= cut;
            if self.output[0].1.is_empty() {
                self.output.remove(0);
            }
        }
    }

    /// Records the command's progress at the virtual time `at`.
    fn checkpoint(&mut self, at: Nanos) {
        let checkpoint =
            OutputCheckpoint { at, bytes_printed: self.bytes_printed, exit_code: self.exit_code };
        match self.checkpoints.last_mut() {
            Some(last) if *last == OutputCheckpoint { at: last.at, ..checkpoint } => {}
            Some(last) if last.at == at => *last = checkpoint,
            _ => self.checkpoints.push(checkpoint),
        }
        if self.checkpoints.len() > CHECKPOINTS_MAX {
            // Downsample the older half of the checkpoints, but keep the first.
            let mut number = 0;
            self.checkpoints.retain(|_| {
                number += 1;
                number > CHECKPOINTS_MAX / 2 || number % 2 == 1
            });
        }
    }

    /// The command as it was at an earlier time, or `None` if it had not started.
    fn at(&self, time: Nanos) -> Option<CommandRun> {
        let after = self.checkpoints.partition_point(|checkpoint| checkpoint.at <= time);
        let OutputCheckpoint { bytes_printed, exit_code, .. } =
            *self.checkpoints.get(after.checked_sub(1)?)?;
        let kept: usize = self.output.iter().map(|(_, bytes)| bytes.len()).sum();
        let mut left = bytes_printed.saturating_sub(self.bytes_printed - kept);
        let mut output = Vec::new();
        for (source, bytes) in &self.output {
            let shown = left.min(bytes.len());
            left -= shown;
            if shown > 0 {
                output.push((*source, bytes[..shown].to_vec()));
            }
        }
        let mut run = CommandRun { output, exit_code, ..self.clone() };
        if run.is_running() {
            run.revisions_behind = 0;
            // A pipeline's output has no checkpoints, and most of it follows the command's exit.
            let filters = run.pipe_output.take().map(|piped| piped.filters);
            run.pipe_output =
                filters.map(|filters| PipeOutput { filters, ..PipeOutput::default() });
        }
        Some(run)
    }

    /// The command with its pipeline's output and exit code instead of its own. Goals see the
    /// unpiped command.
    pub(crate) fn with_pipeline(self: &Rc<CommandRun>) -> Rc<CommandRun> {
        let Some(PipeOutput { filters, stdout, stderr, exit_code }) = self.pipe_output.clone()
        else {
            return self.clone();
        };
        let mut output = self.output.clone();
        output.retain(|(source, _)| *source != OutputSource::Stdout);
        output
            .extend([(OutputSource::Stdout, stdout.into()), (OutputSource::Stderr, stderr.into())]);
        Rc::new(CommandRun {
            line: format!("{} | {filters}", self.line),
            output,
            exit_code,
            ..CommandRun::clone(self)
        })
    }

    pub(crate) fn stdout(&self) -> String {
        let pieces = self.output.iter().filter(|(source, _)| *source == OutputSource::Stdout);
        pieces.map(|(_, data)| String::from_utf8_lossy(data)).collect()
    }

    /// The isolation that explains why the command has failed.
    pub(crate) fn failure_cause(&self) -> Option<IsolatedNode> {
        let isolated =
            self.isolated_node.filter(|_| self.exit_code.is_some_and(|code| code != 0))?;
        let errors = self.output.iter().filter(|(source, _)| *source == OutputSource::Stderr);
        let errors: String = errors.map(|(_, data)| String::from_utf8_lossy(data)).collect();
        ISOLATION_ERRORS.iter().any(|part| errors.contains(part)).then_some(isolated)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.exit_code.is_none()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct CommandRuns {
    all: VecDeque<Rc<CommandRun>>,
    /// The IDs of the commands that have changed since the last frame.
    changed: BTreeSet<u64>,
    /// The commands from before a reload. They precede the run, whose replay does not show them.
    earlier: BTreeSet<u64>,
}

impl CommandRuns {
    pub(crate) fn begin(&mut self, id: u64, line: String, node: Option<NodeNumber>) {
        self.changed.insert(id);
        self.all.push_back(Rc::new(CommandRun {
            id,
            purpose: CommandPurpose::classify(&line),
            line,
            node,
            output: Vec::new(),
            is_truncated: false,
            exit_code: None,
            transcript: Rc::default(),
            pipe_output: None,
            revisions_behind: 0,
            isolated_node: None,
            bytes_printed: 0,
            checkpoints: Vec::new(),
        }));
        while self.all.len() > RUNS_MAX {
            // Evict a running command only if no finished one remains.
            let ended = self.all.iter().position(|run| !run.is_running()).unwrap_or(0);
            self.all.remove(ended);
        }
    }

    pub(crate) fn push(&mut self, id: u64, source: OutputSource, data: &[u8]) {
        if let Some(run) = self.find(id) {
            run.push(source, data);
        }
    }

    pub(crate) fn record_packet(&mut self, id: u64, node: NodeNumber, at: Nanos, body: &Body) {
        if let Some(run) = self.find(id) {
            Rc::make_mut(&mut run.transcript).push(node, at, body);
        }
    }

    pub(crate) fn pipe(&mut self, id: u64, piped: PipeOutput) {
        if let Some(run) = self.find(id) {
            run.pipe_output = Some(piped);
        }
    }

    pub(crate) fn record_exit(&mut self, id: u64, code: i32) {
        if let Some(run) = self.find(id) {
            run.exit_code = Some(code);
            Rc::make_mut(&mut run.transcript).record_exit(code);
        }
    }

    /// Records the lag of the node that has just served a command, if that was a serializable read.
    pub(crate) fn record_lag(&mut self, id: u64, lab: &Lab) {
        let run = self.find(id).filter(|run| run.purpose == CommandPurpose::SerializableRead);
        let Some(run) = run.filter(|run| run.exit_code == Some(0)) else { return };
        let newest = lab.nodes.iter().map(|node| node.revision).max().unwrap_or(0);
        let own = lab.nodes.iter().find(|node| Some(node.id) == run.node);
        run.revisions_behind = own.map_or(0, |node| newest.abs_diff(node.revision));
    }

    /// Records, for each command that has run since the last frame, whether its node is isolated.
    /// Call this before [`CommandRuns::checkpoint`].
    pub(crate) fn record_isolation(&mut self, lab: &Lab) {
        let has_run =
            |run: &&mut Rc<CommandRun>| run.is_running() || self.changed.contains(&run.id);
        for run in self.all.iter_mut().filter(has_run).filter(|run| run.isolated_node.is_none()) {
            let Some(node) = run.node.or_else(|| Some(default_node(lab)?.id)) else { continue };
            if let Some(how) = isolation(lab, node) {
                Rc::make_mut(run).isolated_node = Some(IsolatedNode { node, isolation: how });
            }
        }
    }

    /// Cancels all running commands, because their cluster no longer exists.
    pub(crate) fn cancel_running(&mut self) {
        for run in self.all.iter_mut().filter(|run| run.is_running()) {
            let run = Rc::make_mut(run);
            run.push(OutputSource::Stderr, CANCELLED.as_bytes());
            run.exit_code = Some(130);
        }
    }

    /// Stamps all output that has no time yet with the virtual time `at`.
    pub(crate) fn stamp(&mut self, at: Nanos) {
        for run in self.all.iter_mut().filter(|run| self.changed.contains(&run.id)) {
            Rc::make_mut(run).checkpoint(at);
        }
    }

    /// Like [`CommandRuns::stamp`], at the end of a frame.
    pub(crate) fn checkpoint(&mut self, at: Nanos) {
        self.stamp(at);
        self.changed.clear();
    }

    /// Resets the checkpoints for a new run, so that existing output counts as printed at time 0. A
    /// command that started since the last frame may belong to the new run, and is skipped.
    pub(crate) fn reset_checkpoints(&mut self) {
        for run in self.all.iter_mut().filter(|run| !run.checkpoints.is_empty()) {
            let run = Rc::make_mut(run);
            run.checkpoints.clear();
            run.checkpoint(0);
        }
    }

    /// The commands as they were at an earlier time.
    pub(crate) fn at(&self, time: Nanos) -> Vec<Rc<CommandRun>> {
        self.all.iter().filter_map(|run| run.at(time)).map(Rc::new).collect()
    }

    pub(crate) fn prepend(&mut self, mut earlier: CommandRuns) {
        self.earlier = earlier.all.iter().map(|run| run.id).collect();
        earlier.all.append(&mut self.all);
        self.all = earlier.all;
    }

    /// Removes the commands that have exited, except those that precede the run.
    pub(crate) fn clear_run(&mut self) {
        self.all.retain(|run| run.is_running() || self.earlier.contains(&run.id));
    }

    /// Removes the oldest commands.
    pub(crate) fn drop_oldest(&mut self, count: usize) {
        self.all.drain(..count.min(self.all.len()));
    }

    /// Removes the commands that a replay has started.
    pub(crate) fn drop_replayed(&mut self) {
        self.all.retain(|run| run.id < REPLAYED_ID_BASE);
    }

    /// Removes all commands that have exited.
    pub(crate) fn clear(&mut self) {
        self.all.retain(|run| run.is_running());
    }

    pub(crate) fn all(&self) -> Vec<Rc<CommandRun>> {
        self.all.iter().cloned().collect()
    }

    /// The ID of the latest command, or 0 if there is none.
    pub(crate) fn newest_id(&self) -> u64 {
        self.all.back().map_or(0, |run| run.id)
    }

    pub(crate) fn get(&self, id: u64) -> Option<Rc<CommandRun>> {
        self.all.iter().find(|run| run.id == id).cloned()
    }

    fn find(&mut self, id: u64) -> Option<&mut CommandRun> {
        self.changed.insert(id);
        self.all.iter_mut().find(|run| run.id == id).map(Rc::make_mut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_keeps_order_and_merges_adjacent_chunks() {
        let mut runs = CommandRuns::default();
        runs.begin(7, "get a".into(), Some(1));
        runs.push(7, OutputSource::Stdout, "ü".as_bytes().split_at(1).0);
        runs.push(7, OutputSource::Stdout, "ü".as_bytes().split_at(1).1);
        runs.push(7, OutputSource::Stderr, b"no");
        runs.record_exit(7, 1);
        let run = runs.get(7).unwrap();
        assert_eq!(run.output[0], (OutputSource::Stdout, "ü".as_bytes().to_vec()));
        assert_eq!(run.output.len(), 2);
        assert_eq!(run.exit_code, Some(1));
    }

    #[test]
    fn rewinding_shows_the_output_at_that_time() {
        let mut runs = CommandRuns::default();
        runs.begin(1, "watch a".into(), None);
        runs.checkpoint(10);
        runs.push(1, OutputSource::Stdout, b"one\n");
        runs.checkpoint(20);
        runs.push(1, OutputSource::Stdout, b"two\n");
        runs.record_exit(1, 130);
        runs.checkpoint(30);
        let at = |runs: &CommandRuns, time| {
            let run = runs.at(time).first().cloned()?;
            let bytes: Vec<u8> = run.output.iter().flat_map(|(_, it)| it.clone()).collect();
            Some((String::from_utf8(bytes).unwrap(), run.exit_code))
        };
        let text = |text: &str| text.to_owned();
        assert_eq!(at(&runs, 9), None);
        assert_eq!(at(&runs, 10), Some((text(""), None)));
        assert_eq!(at(&runs, 29), Some((text("one\n"), None)));
        assert_eq!(at(&runs, 30), Some((text("one\ntwo\n"), Some(130))));
        runs.reset_checkpoints();
        assert_eq!(at(&runs, 0), Some((text("one\ntwo\n"), Some(130))));
    }

    #[test]
    fn output_of_endless_watch_is_bounded() {
        let mut runs = CommandRuns::default();
        runs.begin(1, "watch a".into(), None);
        for _ in 0..300 {
            runs.push(1, OutputSource::Stdout, &[b'x'; 1024]);
        }
        let run = runs.get(1).unwrap();
        let size: usize = run.output.iter().map(|(_, bytes)| bytes.len()).sum();
        assert_eq!(size, OUTPUT_BYTES_MAX);
        assert!(run.is_truncated);
    }

    #[test]
    fn finished_commands_are_evicted_before_running_ones() {
        let mut runs = CommandRuns::default();
        runs.begin(0, "watch a".into(), None);
        for id in 1..=150 {
            runs.begin(id, "get a".into(), None);
            runs.record_exit(id, 0);
        }
        assert_eq!(runs.all().len(), RUNS_MAX);
        assert!(runs.get(0).is_some());
        runs.clear();
        assert_eq!(runs.all().len(), 1);
    }
}
