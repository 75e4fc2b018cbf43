//! The terminal: the client process that runs the user's commands, and the IDs of those commands.
//!
//! A run numbers its commands itself, so that its script does not depend on the web UI's IDs.
//! Reports carry the web UI's.

use std::collections::BTreeMap;

use super::lesson_calls::LessonCalls;
use crate::client::ClientProcess;
use crate::protocol::{Action, Body, Nanos, NodeNumber, REPLAYED_ID_BASE, Report};

pub(crate) struct Terminal {
    /// Runs the commands, and the membership changes.
    pub(crate) process: ClientProcess,
    /// The web UI's IDs for the running commands, by the run's IDs.
    command_ids: BTreeMap<u64, u64>,
    /// The same for the commands that have exited.
    exited_command_ids: BTreeMap<u64, u64>,
    next_command: u64,
    /// Whether the packets of commands are reported, as they are in a lesson.
    reports_packets: bool,
    lesson_calls: LessonCalls,
    reports: Vec<Report>,
}

impl Terminal {
    pub(super) fn new(seed: u64) -> Terminal {
        Terminal {
            process: ClientProcess::new(seed),
            command_ids: BTreeMap::new(),
            exited_command_ids: BTreeMap::new(),
            next_command: 1,
            reports_packets: false,
            lesson_calls: LessonCalls::default(),
            reports: Vec::new(),
        }
    }

    /// The ID that [`Terminal::add_command`] assigns next.
    pub(crate) fn next_command(&self) -> u64 {
        self.next_command
    }

    pub(crate) fn add_command(&mut self, ui_id: u64) {
        self.command_ids.insert(self.next_command, ui_id);
        self.next_command += 1;
    }

    /// Reserves the ID of a command that a replay skips, because it stays in the script.
    pub(crate) fn skip(&mut self, action: &Action) {
        if let Action::Exec { id, .. } = action {
            self.next_command = self.next_command.max(id + 1);
        }
    }

    /// Shows a replayed command or input.
    pub(crate) fn echo(&mut self, action: &Action, now: Nanos) {
        let report = match action {
            Action::Exec { id, line, node, .. } => {
                self.next_command = id + 1;
                self.command_ids.insert(*id, REPLAYED_ID_BASE + id);
                Report::Began { id: REPLAYED_ID_BASE + id, line: line.clone(), node: *node }
            }
            Action::Input { id, line } => {
                let text = line.as_ref().map_or("^D\n".to_owned(), |line| format!("{line}\n"));
                Report::Typed { id: REPLAYED_ID_BASE + id, text }
            }
            Action::Interrupt { id } => {
                Report::Typed { id: REPLAYED_ID_BASE + id, text: "^C\n".to_owned() }
            }
            Action::Burst(actions) => return actions.iter().for_each(|it| self.echo(it, now)),
            _ => return,
        };
        self.reports.extend([report, Report::CommandsAt(now)]);
    }

    pub(crate) fn on_command_exit(&mut self, id: u64) {
        self.exited_command_ids.extend(self.command_ids.remove_entry(&id));
    }

    /// The run's ID for the web UI's command, if it is running.
    pub(crate) fn running_command(&self, ui_id: u64) -> Option<u64> {
        let (&id, _) = self.command_ids.iter().find(|(_, it)| **it == ui_id)?;
        self.process.is_running(id).then_some(id)
    }

    /// The web UI's IDs for the commands that have not exited.
    pub(crate) fn open_ui_ids(&self) -> impl Iterator<Item = u64> {
        self.command_ids.values().copied()
    }

    /// The web UI's IDs for all commands so far, by the run's IDs.
    pub(crate) fn all_ui_ids(&self) -> BTreeMap<u64, u64> {
        let mut ids = self.exited_command_ids.clone();
        ids.extend(&self.command_ids);
        ids
    }

    /// The web UI's ID for the command that made the open call `call`.
    pub(crate) fn ui_id_of_call(&self, call: u64) -> Option<u64> {
        self.command_ids.get(&self.process.command_of(call)?).copied()
    }

    pub(crate) fn set_reports_packets(&mut self, is_enabled: bool) {
        self.reports_packets = is_enabled;
    }

    /// Notes a packet that the terminal sends to `node`, or has received from it.
    pub(crate) fn on_packet(&mut self, at: Nanos, node: NodeNumber, body: &Body) {
        if self.reports_packets {
            let command_of = |call| self.command_ids.get(&self.process.command_of(call)?).copied();
            self.reports.extend(self.lesson_calls.on_packet(at, node, body, command_of));
        }
    }

    /// Whether a command is waiting for a response, in which case a lesson must not pause time.
    pub(crate) fn awaits_response(&self) -> bool {
        self.process.open_calls().iter().any(|(_, call)| !self.lesson_calls.is_long_lived(*call))
    }

    /// Reports the output, files and exit codes of the commands.
    pub(crate) fn flush_output(&mut self, now: Nanos) {
        let reported = self.reports.len();
        for report in self.process.take_reports() {
            let ui_id = |id: &u64| self.command_ids.get(id).copied();
            let translated = match report {
                Report::Output { id, stream, data } => {
                    ui_id(&id).map(|id| Report::Output { id, stream, data })
                }
                Report::File { id, name, data } => {
                    ui_id(&id).map(|id| Report::File { id, name, data })
                }
                Report::Exit { id, code } => ui_id(&id).map(|id| Report::Exit { id, code }),
                other => Some(other),
            };
            self.reports.extend(translated);
        }
        if self.reports.len() > reported {
            self.reports.push(Report::CommandsAt(now));
        }
    }

    pub(crate) fn take_reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }
}
