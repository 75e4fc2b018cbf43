//! Starts one terminal command: expands variables and `$(…)`, and pipes its output through the
//! commands after `|`. The engine receives only the plain command.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lab::protocol::{Condition, NodeNumber, OutputStream, Report};
use coracle_lab::shell::{self, CommandKind, Expansion, Sequencing, Variables};
use coracle_lab::{ShellCommand, split_words};
use wasm_bindgen_futures::spawn_local;

use crate::control::Controller;
use crate::dom;
use crate::state::Msg;
use crate::state::runs::PipeOutput;
use crate::strings::labels::terminal as text;

/// How often a task polls a command that it is waiting for.
pub(super) const POLL_MS: u32 = 20;
/// etcdctl's exit codes for invalid arguments and for Ctrl-C.
pub(super) const EXIT_BAD_ARGS: i32 = 128;
pub(super) const EXIT_INTERRUPTED: i32 = 130;
/// The maximum size of an expanded line. It exceeds the largest request that a node accepts.
const LINE_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Clone)]
pub(super) struct Shell {
    control: Controller,
    variables: Rc<RefCell<Variables>>,
}

impl Shell {
    pub(super) fn new(control: Controller) -> Shell {
        Shell { control, variables: Rc::default() }
    }

    pub(super) fn parse(&self, text: &str) -> Result<Vec<(ShellCommand, Sequencing)>, String> {
        shell::split_script(text, &self.variables.borrow())
    }

    /// Starts a command, and returns its ID if it has one. Errors are printed in the terminal. A
    /// plain variable assignment is echoed only if `is_sole_member`, that is, if it is the only
    /// command entered.
    pub(super) async fn start(
        &self,
        command: &ShellCommand,
        node: Option<NodeNumber>,
        is_alone: bool,
    ) -> Result<Option<u64>, String> {
        let started = self.try_start(command, node, is_alone).await;
        started.inspect_err(|sentence| {
            self.print_rejection(&command.line, &text::rejected(sentence), EXIT_BAD_ARGS)
        })
    }

    async fn try_start(
        &self,
        command: &ShellCommand,
        node: Option<NodeNumber>,
        is_alone: bool,
    ) -> Result<Option<u64>, String> {
        let line = self.expand(&command.line, false, node).await?;
        let (mut input, mut filters) = (command.input.clone().unwrap_or_default(), Vec::new());
        for line in input.iter_mut().filter(|_| !command.is_input_literal) {
            *line = self.expand(line, true, node).await?;
        }
        for filter in &command.filters {
            filters.push(split_words(&self.expand(filter, false, node).await?)?);
        }
        let words = split_words(&line)?;
        let id = match words.first().map_or("", String::as_str) {
            "clear" => {
                self.control.dispatch(Msg::ClearRuns);
                return Ok(None);
            }
            "echo" => self.print(&line, words[1..].join(" ") + "\n", 0),
            "export" | "unset" => {
                for word in &words[1..] {
                    let (name, value) = word.split_once('=').unzip();
                    self.variables.borrow_mut().assign(name.unwrap_or(word), value);
                }
                if !is_alone && line == command.line {
                    return Ok(None);
                }
                self.print(&line, String::new(), 0)
            }
            _ => {
                // A piped command that names one endpoint, as in a runbook, must produce a single
                // result, so send it to one running node.
                let needs_node = command.targets_one_node && !filters.is_empty();
                self.control.cluster.exec(
                    &line,
                    node.or(self.running_node().filter(|_| needs_node)),
                    &input,
                )
            }
        };
        // Close stdin, because `put` reads its value until EOF.
        if command.input.is_some() && CommandKind::classify(&line) == CommandKind::Other {
            self.control.driver.send_input(id, None);
        }
        if !filters.is_empty() {
            let piped =
                PipeOutput { filters: command.filters.join(" | "), ..PipeOutput::default() };
            self.control.dispatch(Msg::PipeOutput(id, piped.clone()));
            spawn_local(self.clone().pipe(id, filters, piped));
        }
        Ok(Some(id))
    }

    fn running_node(&self) -> Option<NodeNumber> {
        let state = self.control.store.read();
        state.view.lab.nodes.iter().find(|node| node.condition == Condition::Up).map(|node| node.id)
    }

    async fn expand(
        &self,
        line: &str,
        is_input: bool,
        node: Option<NodeNumber>,
    ) -> Result<String, String> {
        let mut expanded = String::new();
        for piece in shell::segments(line, is_input) {
            let value = match piece.expansion {
                Some(Expansion::Variable(name)) => self.variables.borrow().get(name),
                Some(Expansion::CommandOutput(inner)) => {
                    Some(Box::pin(self.substitute(inner, node)).await?)
                }
                None => None,
            };
            expanded += &match value {
                Some(value) if is_input => value,
                Some(value) => piece.escape(&value, line.starts_with("export ")),
                None => piece.text.to_owned(),
            };
            if expanded.len() > LINE_BYTES_MAX {
                return Err(text::TOO_LONG.into());
            }
        }
        Ok(expanded)
    }

    /// Runs the commands in a `$(…)` and returns their output. Unlike a shell, it stops if one of
    /// them fails.
    async fn substitute(&self, inner: &str, node: Option<NodeNumber>) -> Result<String, String> {
        let mut output = String::new();
        for (command, _) in self.parse(inner)? {
            let Some(id) = self.try_start(&command, node, false).await? else { continue };
            let run = loop {
                let run =
                    self.control.store.read().runs.get(id).ok_or(text::SUBSTITUTION_FAILED)?;
                if !run.with_pipeline().is_running() {
                    break run;
                }
                self.control.store.sleep(POLL_MS).await;
            };
            let whole = run.with_pipeline();
            // Accept a non-zero exit code if there is output, because `grep -c` prints 0 and exits
            // with an error.
            let has_failed = whole.exit_code != Some(0) && whole.stdout().is_empty();
            if run.is_truncated
                || has_failed
                || !matches!(run.exit_code, Some(0 | EXIT_INTERRUPTED) | None)
            {
                return Err(if run.is_truncated {
                    text::TOO_LONG
                } else {
                    text::SUBSTITUTION_FAILED
                }
                .into());
            }
            output += &whole.stdout();
        }
        Ok(output.trim_end_matches('\n').to_owned())
    }

    /// Pipes a command's output through `filters`, rerunning them on the whole output whenever it
    /// grows.
    async fn pipe(self, id: u64, filters: Vec<Vec<String>>, mut piped: PipeOutput) {
        let mut known = None;
        loop {
            let Some(run) = self.control.store.read().runs.get(id) else { return };
            let now = (run.stdout(), !run.is_running());
            if known.as_ref() != Some(&now) {
                let filtered = dom::filter(&filters, &now.0, now.1).await;
                let filtered = if run.is_truncated { Err(text::TOO_LONG.into()) } else { filtered };
                let filtered = filtered.unwrap_or_else(|sentence| dom::FilterOutput {
                    stdout: String::new(),
                    stderr: sentence + "\n",
                    code: Some(EXIT_BAD_ARGS),
                });
                piped.stdout = filtered.stdout;
                piped.stderr = filtered.stderr;
                piped.exit_code = filtered.code;
                self.control.dispatch(Msg::PipeOutput(id, piped.clone()));
                known = Some(now);
            }
            if piped.exit_code.is_some() {
                // The pipeline has exited, so interrupt its source, as when `head` ends a watch.
                return self.control.engine.send(coracle_lab::protocol::Request::Interrupt { id });
            }
            self.control.store.sleep(POLL_MS).await;
        }
    }

    /// Echoes rejected input in the terminal, with the reason for the rejection as its output.
    pub(super) fn print_rejection(&self, entered: &str, sentence: &str, code: i32) {
        if !self.control.driver.reject_if_rewound() {
            self.print(entered.trim(), format!("{sentence}\n"), code);
        }
    }

    /// Shows a shell built-in and its output in the terminal, without involving the engine.
    fn print(&self, entered: &str, output: String, code: i32) -> u64 {
        let id = self.control.engine.next_id();
        let line = entered.split_once('\n').map_or(entered.into(), |(it, _)| format!("{it} …"));
        let stream = if code == 0 { OutputStream::Stdout } else { OutputStream::Stderr };
        self.control.dispatch(Msg::CommandStarted { id, line, node: None });
        for report in
            [Report::Output { id, stream, data: output.into() }, Report::Exit { id, code }]
        {
            self.control.dispatch(Msg::EngineReport(report, dom::now()));
        }
        id
    }
}
