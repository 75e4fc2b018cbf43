//! Runs the commands of a text that was entered into the terminal, one after the other.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use coracle_lab::protocol::{Nanos, NodeNumber};
use coracle_lab::shell::{self, COMMANDS_MAX, Kind, Next, Put, ShellCommand, TRANSACTION_PARTS};
use yew::platform::spawn_local;
use yew::prelude::*;

use super::terminal_shell::{INTERRUPTED, POLL_MS, REFUSED, Shell};
use crate::control::Controller;
use crate::state::runs::{Run, Source};
use crate::words::labels::terminal as text;

/// The virtual time in which a watch reaches its node, so that it sees the next command's write.
const HEAD_START: Nanos = 200_000_000;

/// A command that waits for input.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Reader {
    pub(super) id: u64,
    /// For a transaction, the number of its complete parts.
    parts: Option<usize>,
}

/// The newest running command that reads its standard input.
pub(super) fn reader(runs: &[Rc<Run>]) -> Option<Reader> {
    let reads = |run: &Rc<Run>| match Kind::of(&run.line) {
        Kind::Transaction => {
            let parts = complete_parts(run);
            (parts < TRANSACTION_PARTS).then_some(Reader { id: run.id, parts: Some(parts) })
        }
        Kind::InteractiveWatch => Some(Reader { id: run.id, parts: None }),
        Kind::Other => awaits_value(run).then_some(Reader { id: run.id, parts: None }),
        Kind::Endless => None,
    };
    runs.iter().rev().filter(|run| run.is_running()).find_map(reads)
}

/// Whether it is a `put` that is still reading its value.
pub(super) fn awaits_value(run: &Run) -> bool {
    let is_end = |(source, data): &(Source, Vec<u8>)| {
        *source == Source::Typed && (data.ends_with(b"^D\n") || data.ends_with(b"^C\n"))
    };
    let may_read = run.is_running() && run.line.contains("put") && !run.output.iter().any(is_end);
    may_read && Put::of(&run.line).is_some_and(|put| put.reads_value())
}

/// The number of a transaction's parts that an empty line has ended.
fn complete_parts(run: &Run) -> usize {
    let typed = run.output.iter().filter(|(source, _)| *source == Source::Typed);
    let lines = typed.flat_map(|(_, data)| data.split_inclusive(|byte| *byte == b'\n'));
    lines.filter(|line| line.trim_ascii().is_empty()).count()
}

/// Whether a line is a write that was meant for a transaction which has failed while it was typed.
fn is_stray_write(runs: &[Rc<Run>], line: &str) -> bool {
    let has_failed = |run: &Rc<Run>| {
        matches!(Kind::of(&run.line), Kind::Transaction)
            && run.code.is_some_and(|code| code != 0 && code != INTERRUPTED)
            && complete_parts(run) < TRANSACTION_PARTS
    };
    matches!(line.split_whitespace().next(), Some("put" | "del"))
        && runs.last().is_some_and(has_failed)
}

#[derive(Clone)]
struct Waiting {
    command: ShellCommand,
    next: Next,
    node: Option<NodeNumber>,
}

#[derive(Default)]
struct Shared {
    waiting: VecDeque<Waiting>,
    /// Counts the cancellations, so that a task does not continue with later commands.
    round: u32,
}

/// The commands that have not begun yet.
#[derive(Clone)]
pub(super) struct Queue {
    control: Controller,
    shared: Rc<RefCell<Shared>>,
    shell: Shell,
    /// Receives the number of waiting commands.
    count: UseStateSetter<usize>,
}

impl PartialEq for Queue {
    fn eq(&self, other: &Queue) -> bool {
        Rc::ptr_eq(&self.shared, &other.shared)
    }
}

impl Queue {
    pub(super) fn new(control: Controller, count: UseStateSetter<usize>) -> Queue {
        Queue { shell: Shell::new(control.clone()), control, shared: Rc::default(), count }
    }

    /// Passes `entered` to the command that waits for input, and runs the rest of it.
    pub(super) fn enter(&self, entered: &str, node: Option<NodeNumber>) {
        let lines = format!("{}\n", entered.strip_suffix('\n').unwrap_or(entered));
        let mut rest = lines.as_str();
        let reader = reader(&self.control.store.read().runs.all());
        let reader = reader.filter(|reader| !self.replaces_mistaken_put(reader.id, entered));
        if let Some(Reader { id, parts }) = reader {
            let input = match parts {
                Some(parts) => shell::take_transaction(&mut rest, parts),
                None => std::mem::take(&mut rest).lines().map(str::to_owned).collect(),
            };
            input.into_iter().for_each(|line| self.control.driver.input(id, Some(line)));
        }
        let rest = rest.strip_suffix('\n').unwrap_or(rest);
        let runs = self.control.store.read().runs.all();
        if is_stray_write(&runs, rest) {
            return self.shell.answer(rest, &text::refused(text::STRAY_WRITE), REFUSED);
        }
        match self.shell.parse(rest) {
            Ok(script) if script.is_empty() => {
                if reader.is_none() && !rest.trim().is_empty() {
                    self.shell.answer(rest, text::NO_COMMAND, 0);
                }
            }
            Ok(script) => self.add(script, node, reader.map(|reader| reader.id), rest),
            Err(sentence) => self.shell.answer(rest, &text::refused(&sentence), REFUSED),
        }
    }

    /// After `put x=1`, another `put` is the correction that the hint suggests, and not the value.
    fn replaces_mistaken_put(&self, id: u64, entered: &str) -> bool {
        let waiting = self.control.store.read().runs.get(id).and_then(|run| Put::of(&run.line));
        let is_mistaken = waiting.is_some_and(|put| put.meant().is_some());
        let replaces = is_mistaken && entered.trim_start_matches("etcdctl ").starts_with("put ");
        if replaces {
            self.control.driver.interrupt(id);
        }
        replaces
    }

    /// Forgets the waiting commands.
    pub(super) fn cancel(&self) {
        let mut shared = self.shared.borrow_mut();
        shared.waiting.clear();
        shared.round += 1;
        self.count.set(0);
    }

    fn add(
        &self,
        script: Vec<(ShellCommand, Next)>,
        node: Option<NodeNumber>,
        after: Option<u64>,
        entered: &str,
    ) {
        let before = self.shared.borrow().waiting.len();
        match &script[..] {
            // A single command does not wait, because it may be what the waiting ones need.
            [(command, _)] if after.is_none() => {
                let (shell, command) = (self.shell.clone(), command.clone());
                return spawn_local(async move { _ = shell.begin(&command, node, true).await });
            }
            _ if before + script.len() > COMMANDS_MAX => {
                return self.shell.answer(entered, text::QUEUE_FULL, REFUSED);
            }
            _ => {}
        }
        let waiting = script.into_iter().map(|(command, next)| Waiting { command, next, node });
        self.shared.borrow_mut().waiting.extend(waiting);
        self.count.set(self.shared.borrow().waiting.len());
        if before == 0 {
            spawn_local(self.clone().run(after));
        }
    }

    /// Runs the waiting commands, when the command `after` has ended.
    async fn run(self, after: Option<u64>) {
        let (round, attempt) = (self.shared.borrow().round, self.control.store.read().attempt);
        let mut last = after.map(|id| (id, Next::AfterEnd, 0));
        while self.shared.borrow().round == round {
            let (run, time, is_over) = {
                let state = self.control.store.read();
                let run =
                    last.and_then(|(id, ..)| state.runs.get(id)).map(|run| run.through_pipe());
                (run, state.view.lab.time, state.attempt != attempt || state.fatal.is_some())
            };
            let code = run.as_ref().map_or(Some(0), |run| run.code);
            let (next, since) = last.map_or((Next::AfterEnd, 0), |(_, next, at)| (next, at));
            if is_over || code == Some(INTERRUPTED) {
                return self.cancel();
            }
            if next == Next::IfSucceeded && code.is_some_and(|code| code != 0) {
                self.control.notice(text::NOT_CONTINUED);
                return self.cancel();
            }
            let is_due = code.is_some() || next == Next::AtOnce && time >= since + HEAD_START;
            if !is_due || self.control.store.read().playback.is_looking_back() {
                self.control.store.rest(POLL_MS).await;
                continue;
            }
            // The command stays in the queue until it has begun, so that no second task starts.
            let Some(first) = self.shared.borrow().waiting.front().cloned() else { return };
            let begun = self.shell.begin(&first.command, first.node, false).await;
            if self.shared.borrow().round != round {
                return;
            }
            let Ok(id) = begun else { return self.cancel() };
            self.shared.borrow_mut().waiting.pop_front();
            last = id.map(|id| (id, first.next, time));
            let left = self.shared.borrow().waiting.len();
            self.count.set(left);
            if left == 0 {
                return;
            }
        }
    }
}
