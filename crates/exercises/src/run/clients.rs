//! Starts the clients, calls the student's function, and handles what the code does.

use coracle_lessons::exercise::{EventKind, Failure};

use super::{Checked, Due, PATIENCE, Run, broken};
use crate::checkers::{Call, Calls};
use crate::cluster::NODES;
use crate::sandbox::{Client, Input, Limit, Output, Tool};
use crate::schedule::{Aim, Effect};
use crate::{Millis, describe};

/// The least time of a message between a client and a node. A client may need twice as long.
const DELAY: Millis = 10;
const DISK_TIME: Millis = 40;
const WORK_TIME: Millis = 200;
/// The outputs of all clients in a run. Each timer causes one.
const OUTPUTS_MAX: usize = 30_000;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Starting,
    Calling,
    Finished,
}

#[derive(Default)]
pub(super) struct Process {
    pub(super) stage: Stage,
    pub(super) round: usize,
    pub(super) delay: Millis,
    pub(super) is_up: bool,
    pub(super) is_cut: bool,
    pub(super) has_used_tool: bool,
    /// During a pause, the inputs that wait for its end.
    pub(super) held: Option<Vec<Input>>,
    timer: Option<Millis>,
}

impl Process {
    pub(super) fn runs(&self) -> bool {
        self.is_up && self.held.is_none()
    }

    pub(super) fn due(&self) -> Option<Millis> {
        self.timer.filter(|_| self.runs())
    }
}

impl Run {
    pub(super) fn add_clients(&mut self) {
        for client in (0..self.schedule.clients).map(Client) {
            let delay = DELAY + self.random_below(DELAY);
            self.processes.push(Process { delay, ..Process::default() });
            let wait = client.0 as Millis * self.random_below(DELAY);
            self.after(wait, Due::Start(client));
        }
    }

    pub(super) fn start(&mut self, client: Client) -> Checked {
        self.processes[client.0].is_up = true;
        self.show_state(client.number(), "", 0);
        let start = Input::Start {
            code: self.code.clone(),
            seed: self.random_below(u32::MAX),
            first_node: NODES[(client.0 + self.schedule.number as usize) % NODES.len()],
            withheld: self.plan.withheld,
        };
        self.deliver(client, start)?;
        self.call_next(client);
        Ok(())
    }

    fn call_of(&self, client: Client) -> Call {
        Call { client, round: self.processes[client.0].round }
    }

    fn call_next(&mut self, client: Client) {
        let call = self.call_of(client);
        let rounds = match self.plan.calls {
            Calls::Repeated | Calls::Abandoned => self.schedule.rounds,
            Calls::Worker | Calls::Service => 1,
        };
        if call.round >= rounds {
            self.processes[client.0].stage = Stage::Finished;
            return;
        }
        self.processes[client.0].stage = Stage::Calling;
        let name = self.plan.function;
        let given = self.checker.begin(call);
        self.note(&format!("{client} calls {}", describe::call(name, &given)));
        self.after(0, Due::Input(client, Input::Call { name, given }));
    }

    pub(super) fn deliver(&mut self, client: Client, input: Input) -> Checked {
        let process = &mut self.processes[client.0];
        if !process.runs() {
            if let Some(held) = &mut process.held {
                held.push(input);
            }
            return Ok(());
        }
        process.timer = None;
        if matches!(input, Input::ToolResult { .. }) {
            self.checker.tool_ended(client);
        }
        let outputs = self.sandboxes.deliver(client, self.now, &input).ok_or_else(|| {
            broken("The code has replaced a built-in function that the client needs.".to_owned())
        })?;
        self.counts.outputs += outputs.len();
        for output in outputs {
            self.take_output(client, output)?;
        }
        match self.counts.outputs > OUTPUTS_MAX {
            true => Err(stopped(Limit::Outputs, self.journal.last_line(client))),
            false => Ok(()),
        }
    }

    pub(super) fn take_output(&mut self, client: Client, output: Output) -> Checked {
        match output {
            Output::Request(request) => {
                let line = request.line;
                self.request(client, request).map_err(|sentence| Failure { sentence, line })?;
            }
            Output::Cancel { id } => self.cancel(client, id),
            Output::Tool { id, tool, line } => self.use_tool(client, id, tool, line)?,
            Output::Cache { change, line } => {
                let text = format!("{client}: {}", describe::cache_change(&change));
                self.journal.add(self.now, EventKind::Request, &text, line);
                self.checker.cached(client, change);
            }
            Output::Log { text, line } => {
                self.journal.add(self.now, EventKind::Log, &format!("{client} logs: {text}"), line);
            }
            Output::Rejected { text, line } => {
                self.journal.add(
                    self.now,
                    EventKind::Request,
                    &format!("{client} gets {text}"),
                    line,
                );
            }
            Output::Returned { value } => self.take_return(client, value)?,
            Output::Threw { text, line } => {
                let sentence = format!("{client} stops with an uncaught {text}");
                return Err(Failure { sentence, line });
            }
            Output::Stopped { limit, line } => return Err(stopped(limit, line)),
            Output::Waits { millis } => {
                self.processes[client.0].timer = millis.map(|it| self.now.saturating_add(it));
            }
        }
        Ok(())
    }

    fn take_return(&mut self, client: Client, value: Option<bool>) -> Checked {
        if self.processes[client.0].stage != Stage::Calling {
            return Ok(());
        }
        let shown = value.map(|value| format!(" {value}")).unwrap_or_default();
        self.note(&format!("{client}'s call returns{shown}"));
        self.checker.returned(self.call_of(client), value, &self.store).map_err(broken)?;
        self.processes[client.0].round += 1;
        self.call_next(client);
        Ok(())
    }

    fn use_tool(&mut self, client: Client, id: u32, tool: Tool, line: Option<u32>) -> Checked {
        if matches!(tool, Tool::Write { .. }) && self.pauses_before_write(client) {
            self.after(self.beyond_leases(), Due::Output(client, Output::Tool { id, tool, line }));
            return Ok(());
        }
        self.processes[client.0].has_used_tool = true;
        self.counts.tools += 1;
        let duration = match tool {
            Tool::Read { .. } | Tool::Write { .. } => DISK_TIME,
            _ if self.schedule.has_long_work && self.counts.tools == 1 => {
                // Code without leases may have a timeout of its own.
                let long = if self.longest_lease == 0 { PATIENCE } else { self.beyond_leases() };
                self.calm_from = self.calm_from.max(self.now + long);
                self.note(&format!("This time, {client} needs {long} ms"));
                long
            }
            _ => WORK_TIME,
        };
        let row = self.journal.begin(self.now, client, &describe::tool(&tool), line);
        let result = self.checker.tool(self.call_of(client), tool);
        let outcome = match &result {
            Ok(Ok(value)) => describe::quoted(value),
            Ok(Err(refusal)) => format!("refused: {refusal}"),
            Err(_) => "breaks the rule".to_owned(),
        };
        self.journal.end(Some(row), self.now + duration, &outcome);
        let result = result.map_err(|sentence| Failure { sentence, line })?;
        self.after(duration, Due::Input(client, Input::ToolResult { id, result }));
        if let Some(Effect::Outage(outage)) = self.schedule.take(&[Aim::Tool(self.counts.tools)]) {
            self.strike(client, outage);
        }
        Ok(())
    }
}

fn stopped(limit: Limit, line: Option<u32>) -> Failure {
    let reason = match limit {
        // QuickJS knows only the line of the last call before the interruption.
        Limit::Steps if line.is_some() => "it computes without end, in this line or a later one",
        Limit::Steps => "it computes without end. Look for a loop that never waits",
        Limit::Outputs => "it makes too many or too large requests, timers or lines of output",
        Limit::Memory => "it needs too much memory, or nests calls too deeply",
    };
    Failure { sentence: format!("The code was stopped, because {reason}."), line }
}
