//! Runs the commands that were entered into the terminal sequentially.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use coracle_lab::protocol::{Nanos, NodeNumber};
use coracle_lab::shell::{
    self, COMMANDS_MAX, CommandKind, PutCommand, Sequencing, ShellCommand, TRANSACTION_PARTS,
};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::terminal_shell::{EXIT_BAD_ARGS, EXIT_INTERRUPTED, POLL_MS, Shell};
use crate::control::Controller;
use crate::state::runs::{CommandRun, OutputSource};
use crate::strings::labels::terminal as text;

/// The virtual time that a watch is given to reach its node, so that it sees the next command's
/// write.
const WATCH_HEAD_START: Nanos = 200_000_000;

/// A command that waits for input.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct StdinReader {
    pub(super) id: u64,
    /// For a transaction, how many of its input sections are complete.
    completed_sections: Option<usize>,
}

/// The newest running command that reads its standard input.
pub(super) fn stdin_reader(runs: &[Rc<CommandRun>]) -> Option<StdinReader> {
    let reads = |run: &Rc<CommandRun>| match CommandKind::classify(&run.line) {
        CommandKind::Transaction => {
            let parts = completed_sections(run);
            (parts < TRANSACTION_PARTS)
                .then_some(StdinReader { id: run.id, completed_sections: Some(parts) })
        }
        CommandKind::InteractiveWatch => Some(StdinReader { id: run.id, completed_sections: None }),
        CommandKind::Other => {
            awaits_value(run).then_some(StdinReader { id: run.id, completed_sections: None })
        }
        CommandKind::LongRunning => None,
    };
    runs.iter().rev().filter(|run| run.is_running()).find_map(reads)
}

/// Whether `run` is a `put` that is still reading its value from standard input.
pub(super) fn awaits_value(run: &CommandRun) -> bool {
    let is_end = |(source, data): &(OutputSource, Vec<u8>)| {
        *source == OutputSource::Stdin && (data.ends_with(b"^D\n") || data.ends_with(b"^C\n"))
    };
    let may_read = run.is_running() && run.line.contains("put") && !run.output.iter().any(is_end);
    may_read && PutCommand::parse(&run.line).is_some_and(|put| put.reads_value_from_stdin())
}

/// How many of a transaction's input sections have been terminated by an empty line.
fn completed_sections(run: &CommandRun) -> usize {
    let typed = run.output.iter().filter(|(source, _)| *source == OutputSource::Stdin);
    let lines = typed.flat_map(|(_, data)| data.split_inclusive(|byte| *byte == b'\n'));
    lines.filter(|line| line.trim_ascii().is_empty()).count()
}

/// Whether `line` is a `put` or `del` that was meant as input for a `txn` command that has already
/// failed.
fn is_stray_write(runs: &[Rc<CommandRun>], line: &str) -> bool {
    let has_failed = |run: &Rc<CommandRun>| {
        matches!(CommandKind::classify(&run.line), CommandKind::Transaction)
            && run.exit_code.is_some_and(|code| code != 0 && code != EXIT_INTERRUPTED)
            && completed_sections(run) < TRANSACTION_PARTS
    };
    matches!(line.split_whitespace().next(), Some("put" | "del"))
        && runs.last().is_some_and(has_failed)
}

#[derive(Clone)]
struct QueuedCommand {
    command: ShellCommand,
    sequencing: Sequencing,
    node: Option<NodeNumber>,
}

#[derive(Default)]
struct QueueState {
    waiting: VecDeque<QueuedCommand>,
    /// Incremented by each cancellation, so that a stale task does not continue with later
    /// commands.
    epoch: u32,
}

/// The commands that have not started yet.
#[derive(Clone)]
pub(super) struct CommandQueue {
    control: Controller,
    shared: Rc<RefCell<QueueState>>,
    shell: Shell,
    /// Receives the number of waiting commands.
    set_waiting_count: UseStateSetter<usize>,
}

impl PartialEq for CommandQueue {
    fn eq(&self, other: &CommandQueue) -> bool {
        Rc::ptr_eq(&self.shared, &other.shared)
    }
}

impl CommandQueue {
    pub(super) fn new(
        control: Controller,
        set_waiting_count: UseStateSetter<usize>,
    ) -> CommandQueue {
        CommandQueue {
            shell: Shell::new(control.clone()),
            control,
            shared: Rc::default(),
            set_waiting_count,
        }
    }

    /// Passes `entered` to the command that is waiting for input, if any, and runs the remainder as
    /// commands.
    pub(super) fn enter(&self, entered: &str, node: Option<NodeNumber>) {
        let lines = format!("{}\n", entered.strip_suffix('\n').unwrap_or(entered));
        let mut rest = lines.as_str();
        let reader = stdin_reader(&self.control.store.read().runs.all());
        let reader = reader.filter(|reader| !self.replaces_mistaken_put(reader.id, entered));
        if let Some(StdinReader { id, completed_sections }) = reader {
            let input = match completed_sections {
                Some(parts) => shell::take_transaction(&mut rest, parts),
                None => std::mem::take(&mut rest).lines().map(str::to_owned).collect(),
            };
            input.into_iter().for_each(|line| self.control.driver.send_input(id, Some(line)));
        }
        let rest = rest.strip_suffix('\n').unwrap_or(rest);
        let runs = self.control.store.read().runs.all();
        if is_stray_write(&runs, rest) {
            return self.shell.print_rejection(
                rest,
                &text::rejected(text::WRITE_AFTER_FAILED_TXN),
                EXIT_BAD_ARGS,
            );
        }
        match self.shell.parse(rest) {
            Ok(script) if script.is_empty() => {
                if reader.is_none() && !rest.trim().is_empty() {
                    self.shell.print_rejection(rest, text::NO_COMMAND, 0);
                }
            }
            Ok(script) => self.add(script, node, reader.map(|reader| reader.id), rest),
            Err(sentence) => {
                self.shell.print_rejection(rest, &text::rejected(&sentence), EXIT_BAD_ARGS)
            }
        }
    }

    /// Interrupts a mistyped `put x=1` that is waiting for its value on stdin, if `entered` is
    /// another `put`. That line is the correction that the hint suggests, not the value. Returns
    /// whether the command was interrupted.
    fn replaces_mistaken_put(&self, id: u64, entered: &str) -> bool {
        let waiting =
            self.control.store.read().runs.get(id).and_then(|run| PutCommand::parse(&run.line));
        let is_mistaken = waiting.is_some_and(|put| put.intended_key_value().is_some());
        let replaces = is_mistaken && entered.trim_start_matches("etcdctl ").starts_with("put ");
        if replaces {
            self.control.driver.interrupt(id);
        }
        replaces
    }

    /// Cancels the queued commands.
    pub(super) fn cancel(&self) {
        let mut shared = self.shared.borrow_mut();
        shared.waiting.clear();
        shared.epoch += 1;
        self.set_waiting_count.set(0);
    }

    fn add(
        &self,
        script: Vec<(ShellCommand, Sequencing)>,
        node: Option<NodeNumber>,
        after: Option<u64>,
        entered: &str,
    ) {
        let before = self.shared.borrow().waiting.len();
        match &script[..] {
            // A single command bypasses the queue, because the queued commands may be waiting for
            // it.
            [(command, _)] if after.is_none() => {
                let (shell, command) = (self.shell.clone(), command.clone());
                return spawn_local(async move { _ = shell.start(&command, node, true).await });
            }
            _ if before + script.len() > COMMANDS_MAX => {
                return self.shell.print_rejection(entered, text::QUEUE_FULL, EXIT_BAD_ARGS);
            }
            _ => {}
        }
        let waiting = script.into_iter().map(|(command, sequencing)| QueuedCommand {
            command,
            sequencing,
            node,
        });
        self.shared.borrow_mut().waiting.extend(waiting);
        self.set_waiting_count.set(self.shared.borrow().waiting.len());
        if before == 0 {
            spawn_local(self.clone().run(after));
        }
    }

    /// Runs the queued commands, once the command `after` has exited.
    async fn run(self, after: Option<u64>) {
        let (epoch, attempt) = (self.shared.borrow().epoch, self.control.store.read().attempt);
        let mut last = after.map(|id| (id, Sequencing::AfterExit, 0));
        while self.shared.borrow().epoch == epoch {
            let (run, time, is_over) = {
                let state = self.control.store.read();
                let run =
                    last.and_then(|(id, ..)| state.runs.get(id)).map(|run| run.with_pipeline());
                (run, state.view.lab.time, state.attempt != attempt || state.fatal_error.is_some())
            };
            let code = run.as_ref().map_or(Some(0), |run| run.exit_code);
            let (next, since) = last.map_or((Sequencing::AfterExit, 0), |(_, next, at)| (next, at));
            if is_over && self.control.store.read().classroom.lesson().is_none() {
                self.control.show_notice(&text::queue_dropped(self.shared.borrow().waiting.len()));
            }
            if is_over || code == Some(EXIT_INTERRUPTED) {
                return self.cancel();
            }
            if next == Sequencing::IfSucceeded && code.is_some_and(|code| code != 0) {
                self.control.show_notice(text::CHAIN_ABORTED);
                return self.cancel();
            }
            let is_due = code.is_some()
                || next == Sequencing::Immediately && time >= since + WATCH_HEAD_START;
            if !is_due || self.control.store.read().playback.is_rewound() {
                self.control.store.sleep(POLL_MS).await;
                continue;
            }
            // Keep the command in the queue until it has started, so that no second task is
            // spawned.
            let Some(first) = self.shared.borrow().waiting.front().cloned() else { return };
            let started = self.shell.start(&first.command, first.node, false).await;
            if self.shared.borrow().epoch != epoch {
                return;
            }
            let Ok(id) = started else { return self.cancel() };
            self.shared.borrow_mut().waiting.pop_front();
            last = id.map(|id| (id, first.sequencing, time));
            let left = self.shared.borrow().waiting.len();
            self.set_waiting_count.set(left);
            if left == 0 {
                return;
            }
        }
    }
}
