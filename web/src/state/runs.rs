//! The commands that were run, with their output.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use coracle_lab::outlook::{Isolation, default_node, isolation};
use coracle_lab::protocol::{Body, Lab, Nanos, NodeNumber, Stream};
use coracle_lab::shell::Purpose;
use coracle_lessons::play::Transcript;

use crate::words::labels::terminal::ABANDONED;

/// The maximum number of stored commands.
const RUNS_MAX: usize = 100;
/// The maximum size of a stored output, because a watch can run without end.
const OUTPUT_BYTES_MAX: usize = 128 * 1024;
/// Of a command that prints for long, so many moments are remembered.
const MARKS_MAX: usize = 500;
/// Parts of the errors that the isolation of a node causes.
const UNAVAILABLE: [&str; 4] = ["deadline exceeded", "timed out", "no leader", "leader changed"];

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Run {
    pub(crate) id: u64,
    pub(crate) line: String,
    pub(crate) purpose: Purpose,
    /// The node for the requests. `None` means all of them, as for a client with several endpoints.
    pub(crate) node: Option<NodeNumber>,
    /// The output and the input, in order.
    pub(crate) output: Vec<(Source, Vec<u8>)>,
    pub(crate) is_truncated: bool,
    pub(crate) code: Option<i32>,
    /// Its requests and responses. Only a lesson gets them.
    pub(crate) transcript: Rc<Transcript>,
    pub(crate) piped: Option<Piped>,
    /// For a serializable read: how far its node lagged behind the most recent store.
    pub(crate) revisions_behind: u64,
    /// The state of its node, if that was isolated while the command ran.
    isolated: Option<Isolated>,
    /// So many bytes were printed, those included that are no longer kept.
    printed: usize,
    /// How far the command was when, oldest first.
    marks: Vec<Mark>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Isolated {
    pub(crate) node: NodeNumber,
    pub(crate) how: Isolation,
}

/// The commands after a `|`, and their result so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Piped {
    pub(crate) filters: String,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    pub(crate) code: Option<i32>,
}

/// A command at a moment of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    at: Nanos,
    printed: usize,
    code: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Stdout,
    Stderr,
    Typed,
}

impl From<Stream> for Source {
    fn from(stream: Stream) -> Source {
        match stream {
            Stream::Stdout => Source::Stdout,
            Stream::Stderr => Source::Stderr,
        }
    }
}

impl Run {
    fn push(&mut self, source: Source, data: &[u8]) {
        self.printed += data.len();
        match self.output.last_mut() {
            // A character may be split between two pieces, so they are joined.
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

    /// Remembers how far the command is at this moment.
    fn mark(&mut self, at: Nanos) {
        let mark = Mark { at, printed: self.printed, code: self.code };
        match self.marks.last_mut() {
            Some(last) if last.at == at => *last = mark,
            _ => self.marks.push(mark),
        }
        if self.marks.len() > MARKS_MAX {
            // The older half becomes coarser; the beginning stays.
            let mut number = 0;
            self.marks.retain(|_| {
                number += 1;
                number > MARKS_MAX / 2 || number % 2 == 1
            });
        }
    }

    /// The command as it was at an earlier moment, if it had begun.
    fn at(&self, time: Nanos) -> Option<Run> {
        let after = self.marks.partition_point(|mark| mark.at <= time);
        let Mark { printed, code, .. } = *self.marks.get(after.checked_sub(1)?)?;
        let kept: usize = self.output.iter().map(|(_, bytes)| bytes.len()).sum();
        let mut left = printed.saturating_sub(self.printed - kept);
        let mut output = Vec::new();
        for (source, bytes) in &self.output {
            let shown = left.min(bytes.len());
            left -= shown;
            if shown > 0 {
                output.push((*source, bytes[..shown].to_vec()));
            }
        }
        Some(Run { output, code, ..self.clone() })
    }

    /// The command together with its pipe. Goals see it without.
    pub(crate) fn through_pipe(self: &Rc<Run>) -> Rc<Run> {
        let Some(Piped { filters, stdout, stderr, code }) = self.piped.clone() else {
            return self.clone();
        };
        let mut output = self.output.clone();
        output.retain(|(source, _)| *source != Source::Stdout);
        output.extend([(Source::Stdout, stdout.into()), (Source::Stderr, stderr.into())]);
        Rc::new(Run {
            line: format!("{} | {filters}", self.line),
            output,
            code,
            ..Run::clone(self)
        })
    }

    pub(crate) fn stdout(&self) -> String {
        let pieces = self.output.iter().filter(|(source, _)| *source == Source::Stdout);
        pieces.map(|(_, data)| String::from_utf8_lossy(data)).collect()
    }

    /// The isolation that explains why the command has failed.
    pub(crate) fn failed_by(&self) -> Option<Isolated> {
        let isolated = self.isolated.filter(|_| self.code.is_some_and(|code| code != 0))?;
        let errors = self.output.iter().filter(|(source, _)| *source == Source::Stderr);
        let errors: String = errors.map(|(_, data)| String::from_utf8_lossy(data)).collect();
        UNAVAILABLE.iter().any(|part| errors.contains(part)).then_some(isolated)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.code.is_none()
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Runs {
    all: VecDeque<Rc<Run>>,
    /// Those that have changed since the last frame.
    changed: BTreeSet<u64>,
}

impl Runs {
    pub(crate) fn begin(&mut self, id: u64, line: String, node: Option<NodeNumber>) {
        self.changed.insert(id);
        self.all.push_back(Rc::new(Run {
            id,
            purpose: Purpose::of(&line),
            line,
            node,
            output: Vec::new(),
            is_truncated: false,
            code: None,
            transcript: Rc::default(),
            piped: None,
            revisions_behind: 0,
            isolated: None,
            printed: 0,
            marks: Vec::new(),
        }));
        while self.all.len() > RUNS_MAX {
            // A running command is removed only if no ended one remains.
            let ended = self.all.iter().position(|run| !run.is_running()).unwrap_or(0);
            self.all.remove(ended);
        }
    }

    pub(crate) fn push(&mut self, id: u64, source: Source, data: &[u8]) {
        if let Some(run) = self.find(id) {
            run.push(source, data);
        }
    }

    pub(crate) fn packet(&mut self, id: u64, node: NodeNumber, at: Nanos, body: &Body) {
        if let Some(run) = self.find(id) {
            Rc::make_mut(&mut run.transcript).push(node, at, body);
        }
    }

    pub(crate) fn pipe(&mut self, id: u64, piped: Piped) {
        if let Some(run) = self.find(id) {
            run.piped = Some(piped);
        }
    }

    pub(crate) fn end(&mut self, id: u64, code: i32) {
        if let Some(run) = self.find(id) {
            run.code = Some(code);
            Rc::make_mut(&mut run.transcript).end(code);
        }
    }

    /// Notes the lag of the node that has just answered a command, if that was a serializable read.
    pub(crate) fn note_lag(&mut self, id: u64, lab: &Lab) {
        let run = self.find(id).filter(|run| run.purpose == Purpose::SerializableRead);
        let Some(run) = run.filter(|run| run.code == Some(0)) else { return };
        let newest = lab.nodes.iter().map(|node| node.revision).max().unwrap_or(0);
        let own = lab.nodes.iter().find(|node| Some(node.id) == run.node);
        run.revisions_behind = own.map_or(0, |node| newest.abs_diff(node.revision));
    }

    /// Notes for each command that has run since the last frame whether its node is isolated. Call
    /// it before [`Runs::mark`].
    pub(crate) fn note_isolation(&mut self, lab: &Lab) {
        let has_run = |run: &&mut Rc<Run>| run.is_running() || self.changed.contains(&run.id);
        for run in self.all.iter_mut().filter(has_run).filter(|run| run.isolated.is_none()) {
            let Some(node) = run.node.or_else(|| Some(default_node(lab)?.id)) else { continue };
            if let Some(how) = isolation(lab, node) {
                Rc::make_mut(run).isolated = Some(Isolated { node, how });
            }
        }
    }

    /// Ends all running commands, because their cluster no longer exists.
    pub(crate) fn abandon(&mut self) {
        for run in self.all.iter_mut().filter(|run| run.is_running()) {
            let run = Rc::make_mut(run);
            run.push(Source::Stderr, ABANDONED.as_bytes());
            run.code = Some(130);
        }
    }

    /// The cluster is at this moment: what was printed until now was printed by then.
    pub(crate) fn mark(&mut self, at: Nanos) {
        for id in std::mem::take(&mut self.changed) {
            if let Some(run) = self.find(id) {
                run.mark(at);
            }
        }
        self.changed.clear();
    }

    /// Time begins again: what has been shown was there before. A command that has begun since the
    /// last frame may belong to the new run.
    pub(crate) fn begin_anew(&mut self) {
        for run in self.all.iter_mut().filter(|run| !run.marks.is_empty()) {
            let run = Rc::make_mut(run);
            run.marks.clear();
            run.mark(0);
        }
    }

    /// The commands as they were at an earlier moment.
    pub(crate) fn at(&self, time: Nanos) -> Vec<Rc<Run>> {
        self.all.iter().filter_map(|run| run.at(time)).map(Rc::new).collect()
    }

    /// Removes the oldest commands.
    pub(crate) fn forget(&mut self, count: usize) {
        self.all.drain(..count.min(self.all.len()));
    }

    /// Removes all commands that have ended.
    pub(crate) fn clear(&mut self) {
        self.all.retain(|run| run.is_running());
    }

    pub(crate) fn all(&self) -> Vec<Rc<Run>> {
        self.all.iter().cloned().collect()
    }

    /// The number of the latest command; 0 if there is none.
    pub(crate) fn newest(&self) -> u64 {
        self.all.back().map_or(0, |run| run.id)
    }

    pub(crate) fn get(&self, id: u64) -> Option<Rc<Run>> {
        self.all.iter().find(|run| run.id == id).cloned()
    }

    fn find(&mut self, id: u64) -> Option<&mut Run> {
        self.changed.insert(id);
        self.all.iter_mut().find(|run| run.id == id).map(Rc::make_mut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_keeps_its_order_and_adjacent_pieces_are_joined() {
        let mut runs = Runs::default();
        runs.begin(7, "get a".into(), Some(1));
        runs.push(7, Source::Stdout, "ü".as_bytes().split_at(1).0);
        runs.push(7, Source::Stdout, "ü".as_bytes().split_at(1).1);
        runs.push(7, Source::Stderr, b"no");
        runs.end(7, 1);
        let run = runs.get(7).unwrap();
        assert_eq!(run.output[0], (Source::Stdout, "ü".as_bytes().to_vec()));
        assert_eq!(run.output.len(), 2);
        assert_eq!(run.code, Some(1));
    }

    #[test]
    fn a_command_is_shown_as_it_was() {
        let mut runs = Runs::default();
        runs.begin(1, "watch a".into(), None);
        runs.mark(10);
        runs.push(1, Source::Stdout, b"one\n");
        runs.mark(20);
        runs.push(1, Source::Stdout, b"two\n");
        runs.end(1, 130);
        runs.mark(30);
        let at = |runs: &Runs, time| {
            let run = runs.at(time).first().cloned()?;
            let bytes: Vec<u8> = run.output.iter().flat_map(|(_, it)| it.clone()).collect();
            Some((String::from_utf8(bytes).unwrap(), run.code))
        };
        let text = |text: &str| text.to_owned();
        assert_eq!(at(&runs, 9), None);
        assert_eq!(at(&runs, 10), Some((text(""), None)));
        assert_eq!(at(&runs, 29), Some((text("one\n"), None)));
        assert_eq!(at(&runs, 30), Some((text("one\ntwo\n"), Some(130))));
        runs.begin_anew();
        assert_eq!(at(&runs, 0), Some((text("one\ntwo\n"), Some(130))));
    }

    #[test]
    fn a_watch_that_never_ends_is_bounded() {
        let mut runs = Runs::default();
        runs.begin(1, "watch a".into(), None);
        for _ in 0..300 {
            runs.push(1, Source::Stdout, &[b'x'; 1024]);
        }
        let run = runs.get(1).unwrap();
        let size: usize = run.output.iter().map(|(_, bytes)| bytes.len()).sum();
        assert_eq!(size, OUTPUT_BYTES_MAX);
        assert!(run.is_truncated);
    }

    #[test]
    fn ended_commands_are_removed_before_running_ones() {
        let mut runs = Runs::default();
        runs.begin(0, "watch a".into(), None);
        for id in 1..=150 {
            runs.begin(id, "get a".into(), None);
            runs.end(id, 0);
        }
        assert_eq!(runs.all().len(), RUNS_MAX);
        assert!(runs.get(0).is_some());
        runs.clear();
        assert_eq!(runs.all().len(), 1);
    }
}
