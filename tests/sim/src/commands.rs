//! etcdctl commands as a run's clients use them: each takes virtual time between its start and its
//! end.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_lab::protocol::{Nanos, NodeNumber, OutputStream, Report};
use prost::Message;

use crate::laboratory::Laboratory;

/// A command line, with its standard input if it reads any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Line {
    pub text: String,
    pub input: Option<Vec<String>>,
}

impl Line {
    pub fn new(text: impl Into<String>) -> Line {
        Line { text: text.into(), input: None }
    }
}

/// A command that is running or has ended.
#[derive(Clone, Debug, Default)]
pub struct Command {
    pub node: NodeNumber,
    /// How often the node's process had been started when this command started.
    pub starts: u64,
    pub started: Nanos,
    /// What the command printed to standard output, in the pieces in which it wrote them.
    pub pieces: Vec<Vec<u8>>,
    pub complaint: String,
    pub exit: Option<i32>,
}

impl Command {
    /// The last response that the command printed with `-w protobuf`, if it succeeded.
    pub fn reply<T: Message + Default>(&self) -> Option<T> {
        let piece = self.pieces.last().filter(|_| self.exit == Some(0))?;
        T::decode(Bytes::copy_from_slice(piece)).ok()
    }

    /// The whole standard output, if the command succeeded.
    pub fn text(&self) -> Option<String> {
        let whole = self.pieces.concat();
        (self.exit == Some(0)).then(|| String::from_utf8_lossy(&whole).into_owned())
    }
}

/// All running commands.
#[derive(Default)]
pub struct Commands {
    /// Flags for the user that are added to commands without `--user`.
    pub user: Option<&'static str>,
    pub(crate) running: BTreeMap<u64, Command>,
}

impl Commands {
    /// Starts a command at `node`; returns its number.
    pub fn begin(&mut self, lab: &mut Laboratory, node: NodeNumber, line: Line) -> u64 {
        let (starts, started) = (lab.starts(node), lab.conductor.now());
        let user = self.user.filter(|_| !line.text.contains("--user"));
        let text = format!("{} {}", line.text, user.unwrap_or_default());
        let id = lab.begin(&text, node, line.input);
        self.running.insert(id, Command { node, starts, started, ..Command::default() });
        id
    }

    /// Reads the laboratory's reports. Returns the commands that printed something or ended, each
    /// with its new output. Commands that have ended are removed.
    pub fn take(&mut self, lab: &mut Laboratory) -> Vec<(u64, Command)> {
        let mut heard = Vec::new();
        for report in lab.take_reports() {
            let (Report::Output { id, .. } | Report::Exit { id, .. }) = &report else { continue };
            let id = *id;
            let Some(command) = self.running.get_mut(&id) else { continue };
            match report {
                Report::Output { stream: OutputStream::Stdout, data, .. } => {
                    command.pieces.push(data)
                }
                Report::Output { data, .. } => {
                    command.complaint.push_str(&String::from_utf8_lossy(&data));
                }
                Report::Exit { code, .. } => command.exit = Some(code),
                _ => {}
            }
            if !heard.contains(&id) {
                heard.push(id);
            }
        }
        heard.into_iter().filter_map(|id| Some((id, self.news(id)?))).collect()
    }

    /// Takes the new output of a command. A command that is still running keeps none of it.
    fn news(&mut self, id: u64) -> Option<Command> {
        let command = self.running.get_mut(&id)?;
        if command.exit.is_some() {
            return self.running.remove(&id);
        }
        let rest = Command { pieces: Vec::new(), complaint: String::new(), ..command.clone() };
        Some(std::mem::replace(command, rest))
    }
}
