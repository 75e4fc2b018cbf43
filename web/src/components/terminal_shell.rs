//! Begins one command of the terminal: inserts variables and the output of `$(…)`, and passes its
//! own output through the commands after `|`. The engine gets only the plain command.

use std::cell::RefCell;
use std::rc::Rc;

use coracle_lab::protocol::{Condition, NodeNumber, Report, Stream};
use coracle_lab::shell::{self, Insertion, Kind, Next, Variables};
use coracle_lab::{ShellCommand, split_words};
use wasm_bindgen_futures::spawn_local;

use crate::control::Controller;
use crate::dom;
use crate::state::Msg;
use crate::state::runs::Piped;
use crate::words::labels::terminal as text;

/// How often a task looks at a command that it waits for.
pub(super) const POLL_MS: u32 = 20;
/// etcdctl's exit codes for wrong arguments and for Ctrl-C.
pub(super) const REFUSED: i32 = 128;
pub(super) const INTERRUPTED: i32 = 130;
/// Larger than the largest request that a node accepts.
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

    pub(super) fn parse(&self, text: &str) -> Result<Vec<(ShellCommand, Next)>, String> {
        shell::split_script(text, &self.variables.borrow())
    }

    /// Returns the number of the command, if it has one. The terminal shows an error, and a plain
    /// assignment only if it `is_alone`.
    pub(super) async fn begin(
        &self,
        command: &ShellCommand,
        node: Option<NodeNumber>,
        is_alone: bool,
    ) -> Result<Option<u64>, String> {
        let begun = self.try_begin(command, node, is_alone).await;
        begun.inspect_err(|sentence| self.answer(&command.line, &text::refused(sentence), REFUSED))
    }

    async fn try_begin(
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
                // A runbook that names one endpoint expects one result in its pipe.
                let needs_node = command.is_for_one_node && !filters.is_empty();
                self.control.cluster.exec(
                    &line,
                    node.or(self.running_node().filter(|_| needs_node)),
                    &input,
                )
            }
        };
        // `put` reads its value up to the end of the input.
        if command.input.is_some() && Kind::of(&line) == Kind::Other {
            self.control.driver.input(id, None);
        }
        if !filters.is_empty() {
            let piped = Piped { filters: command.filters.join(" | "), ..Piped::default() };
            self.control.dispatch(Msg::Piped(id, piped.clone()));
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
        for piece in shell::pieces(line, is_input) {
            let value = match piece.inserts {
                Some(Insertion::Variable(name)) => self.variables.borrow().get(name),
                Some(Insertion::Output(inner)) => Some(Box::pin(self.output(inner, node)).await?),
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

    /// Runs the commands of a `$(…)`. Unlike a shell, it does not continue if one of them fails.
    async fn output(&self, inner: &str, node: Option<NodeNumber>) -> Result<String, String> {
        let mut output = String::new();
        for (command, _) in self.parse(inner)? {
            let Some(id) = self.try_begin(&command, node, false).await? else { continue };
            let run = loop {
                let run = self.control.store.read().runs.get(id).ok_or(text::INNER_FAILED)?;
                if !run.through_pipe().is_running() {
                    break run;
                }
                self.control.store.rest(POLL_MS).await;
            };
            let whole = run.through_pipe();
            // `grep -c` prints 0 and fails.
            let has_failed = whole.code != Some(0) && whole.stdout().is_empty();
            if run.is_truncated || has_failed || !matches!(run.code, Some(0 | INTERRUPTED) | None) {
                return Err(
                    if run.is_truncated { text::TOO_LONG } else { text::INNER_FAILED }.into()
                );
            }
            output += &whole.stdout();
        }
        Ok(output.trim_end_matches('\n').to_owned())
    }

    /// Filters the whole output again whenever it has grown.
    async fn pipe(self, id: u64, filters: Vec<Vec<String>>, mut piped: Piped) {
        let mut known = None;
        loop {
            let Some(run) = self.control.store.read().runs.get(id) else { return };
            let now = (run.stdout(), !run.is_running());
            if known.as_ref() != Some(&now) {
                let answer = dom::filter(&filters, &now.0, now.1).await;
                let answer = if run.is_truncated { Err(text::TOO_LONG.into()) } else { answer };
                let answer = answer.unwrap_or_else(|sentence| dom::Filtered {
                    stdout: String::new(),
                    stderr: sentence + "\n",
                    code: Some(REFUSED),
                });
                piped.stdout = answer.stdout;
                piped.stderr = answer.stderr;
                piped.code = answer.code;
                self.control.dispatch(Msg::Piped(id, piped.clone()));
                known = Some(now);
            }
            if piped.code.is_some() {
                // `head` ends a watch.
                return self.control.engine.send(coracle_lab::protocol::Request::Interrupt { id });
            }
            self.control.store.rest(POLL_MS).await;
        }
    }

    /// Shows the first line of a text that is not run, with the reason as its output.
    pub(super) fn answer(&self, entered: &str, sentence: &str, code: i32) {
        if !self.control.driver.refuses_in_past() {
            self.print(entered.trim(), format!("{sentence}\n"), code);
        }
    }

    /// Shows a command that the page has carried out itself.
    fn print(&self, entered: &str, output: String, code: i32) -> u64 {
        let id = self.control.engine.next_id();
        let line = entered.split_once('\n').map_or(entered.into(), |(it, _)| format!("{it} …"));
        let stream = if code == 0 { Stream::Stdout } else { Stream::Stderr };
        self.control.dispatch(Msg::Began { id, line, node: None });
        for report in
            [Report::Output { id, stream, data: output.into() }, Report::Exit { id, code }]
        {
            self.control.dispatch(Msg::Reported(report, dom::now()));
        }
        id
    }
}
