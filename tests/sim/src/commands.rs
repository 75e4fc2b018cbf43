//! The etcdctl commands that a run's clients execute asynchronously, in virtual time.

use std::collections::BTreeMap;

use bytes::Bytes;
use coracle_lab::protocol::{Nanos, NodeNumber, OutputStream, Report};
use prost::Message;

use crate::laboratory::Laboratory;

/// A command line, with its standard input if it reads any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandLine {
    pub text: String,
    pub input: Option<Vec<String>>,
}

impl CommandLine {
    pub fn new(text: impl Into<String>) -> CommandLine {
        CommandLine { text: text.into(), input: None }
    }
}

/// A command that is running or has exited.
#[derive(Clone, Debug, Default)]
pub struct Command {
    pub node: NodeNumber,
    /// The start count of the node's process when this command started, used to detect restarts.
    pub process_start_count: u64,
    pub started_at: Nanos,
    /// What the command printed to standard output, one chunk per write.
    pub stdout_chunks: Vec<Vec<u8>>,
    pub stderr: String,
    pub exit_code: Option<i32>,
}

impl Command {
    /// The last response that the command printed with `-w protobuf`, if it succeeded.
    pub fn reply<T: Message + Default>(&self) -> Option<T> {
        let chunk = self.stdout_chunks.last().filter(|_| self.exit_code == Some(0))?;
        T::decode(Bytes::copy_from_slice(chunk)).ok()
    }

    /// The whole standard output, if the command succeeded.
    pub fn stdout_text(&self) -> Option<String> {
        let whole = self.stdout_chunks.concat();
        (self.exit_code == Some(0)).then(|| String::from_utf8_lossy(&whole).into_owned())
    }
}

/// All running commands.
#[derive(Default)]
pub struct Commands {
    /// The `--user` flag that is added to commands that have none.
    pub user: Option<&'static str>,
    pub(crate) running: BTreeMap<u64, Command>,
}

impl Commands {
    /// Starts a command at `node` and returns its ID.
    pub fn start(&mut self, lab: &mut Laboratory, node: NodeNumber, line: CommandLine) -> u64 {
        let (process_start_count, started_at) = (lab.start_count(node), lab.conductor.now());
        let user = self.user.filter(|_| !line.text.contains("--user"));
        let text = format!("{} {}", line.text, user.unwrap_or_default());
        let id = lab.start_with_input(&text, node, line.input);
        self.running
            .insert(id, Command { node, process_start_count, started_at, ..Command::default() });
        id
    }

    /// Reads the laboratory's reports. Returns the commands that printed something or exited, each
    /// with its new output. Commands that have exited are removed.
    pub fn take_updates(&mut self, lab: &mut Laboratory) -> Vec<(u64, Command)> {
        let mut updated = Vec::new();
        for report in lab.take_reports() {
            let (Report::Output { id, .. } | Report::Exit { id, .. }) = &report else { continue };
            let id = *id;
            let Some(command) = self.running.get_mut(&id) else { continue };
            match report {
                Report::Output { stream: OutputStream::Stdout, data, .. } => {
                    command.stdout_chunks.push(data)
                }
                Report::Output { data, .. } => {
                    command.stderr.push_str(&String::from_utf8_lossy(&data));
                }
                Report::Exit { code, .. } => command.exit_code = Some(code),
                _ => {}
            }
            if !updated.contains(&id) {
                updated.push(id);
            }
        }
        updated.into_iter().filter_map(|id| Some((id, self.take_new_output(id)?))).collect()
    }

    /// Returns a command with its output since the last call, and clears the buffered output if the
    /// command is still running.
    fn take_new_output(&mut self, id: u64) -> Option<Command> {
        let command = self.running.get_mut(&id)?;
        if command.exit_code.is_some() {
            return self.running.remove(&id);
        }
        let rest = Command { stdout_chunks: Vec::new(), stderr: String::new(), ..command.clone() };
        Some(std::mem::replace(command, rest))
    }
}
