//! Starts the clients, calls the student's function, and handles what the code does.

use std::collections::BTreeMap;

use coracle_lessons::exercise::Failure;

use super::{Checked, Due, HeldWrite, PATIENCE, Run, broken};
use crate::checkers::{Call, Calls};
use crate::cluster::NODES;
use crate::event::{Course, Kind, Lane, Words};
use crate::sandbox::{Client, Input, Limit, Output, Tool};
use crate::schedule::{Aim, Effect, Outage};
use crate::{Millis, describe, label};

/// The least time of a message between a client and a node. A client may need twice as long.
const DELAY: Millis = 10;
/// The time between the starts of clients in a script. It is enough for two requests.
const STAGGER: Millis = 100;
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
    /// The number of its calls in this run.
    pub(super) rounds: usize,
    pub(super) writes: usize,
    pub(super) delay: Millis,
    pub(super) is_up: bool,
    pub(super) has_crashed: bool,
    pub(super) is_cut: bool,
    /// The calls of tools whose answers are not recorded yet, by their IDs.
    pub(super) tools: BTreeMap<u32, Pending>,
    pub(super) has_used_tool: bool,
    /// During a pause, the inputs that wait for its end.
    pub(super) held: Option<Vec<Input>>,
    timer: Option<Millis>,
}

pub(super) struct ToolCall {
    id: u32,
    tool: Tool,
    line: Option<u32>,
}

pub(super) struct Pending {
    answer: Words,
    line: Option<u32>,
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
            let rounds = match self.plan.calls {
                Calls::Repeated | Calls::Abandoned => self.own_rounds(client),
                Calls::Worker | Calls::Service => 1,
            };
            self.processes.push(Process { delay, rounds, ..Process::default() });
            let gap = if self.schedule.is_staggered { STAGGER } else { self.random_below(DELAY) };
            self.after(client.0 as Millis * gap, Due::Start(client));
        }
    }

    pub(super) fn start(&mut self, client: Client) -> Checked {
        self.processes[client.0].is_up = true;
        if self.processes[client.0].has_crashed {
            self.tell(client, Kind::Recovery, "restarts");
        }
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

    pub(super) fn call_next(&mut self, client: Client) {
        let call = self.call_of(client);
        if call.round >= self.processes[client.0].rounds {
            self.processes[client.0].stage = Stage::Finished;
            return;
        }
        self.processes[client.0].stage = Stage::Calling;
        let name = self.plan.function;
        let given = self.checker.begin(call);
        let words = describe::call(client, name, &given, self.plan.subject);
        self.record_of(client, Kind::Call, words, None);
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
        self.acting = Some(client);
        if let Input::ToolResult { id, .. } = input {
            self.record_tool_answer(client, id);
            self.checker.tool_ended(client);
            self.record_resource();
        }
        let outputs = self.sandboxes.deliver(client, self.now, &input).ok_or_else(|| {
            broken("The code has replaced a built-in function that the client needs.".to_owned())
        })?;
        self.counts.outputs += outputs.len();
        for output in outputs {
            self.take_output(client, output)?;
        }
        if self.counts.outputs > OUTPUTS_MAX {
            return Err(stopped(Limit::Outputs, self.journal.last_line(client)));
        }
        self.acting = None;
        Ok(())
    }

    fn take_output(&mut self, client: Client, output: Output) -> Checked {
        match output {
            Output::Request(request) => self.request(client, &request)?,
            Output::Cancel { id } => self.cancel(client, id),
            Output::Tool { id, tool, line } => {
                let call = ToolCall { id, tool, line };
                let aim = Aim::BeforeDiskWriteOf(client);
                match matches!(call.tool, Tool::Write { .. }) && self.pauses_before(client, aim) {
                    true => {
                        self.after(self.beyond_leases(), Due::Write(client, HeldWrite::Disk(call)))
                    }
                    false => self.use_tool(client, call)?,
                }
            }
            Output::Cache { change, line } => {
                let words = describe::cache_change(&change, self.plan.subject).sent_by(client);
                self.record_of(client, Kind::Cache, words, line);
                self.checker.cached(client, change);
            }
            Output::Log { text, line } => {
                let words = Words::about(client, &format!("logs: {text}"));
                self.record_of(client, Kind::Log, words, line);
            }
            Output::Rejected { text, line } => {
                let words = Words::new(&format!("{client} gets {text}"), &text);
                self.record_of(client, Kind::Error, words, line);
            }
            Output::Locked { token, line } => {
                let words = Words::about(client, &format!("has the lock, token {token}"));
                self.record_of(client, Kind::Note, words, line);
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
        let text = format!("{client}'s call returns{shown}");
        let words = Words::new(&text, &format!("the call returns{shown}"));
        self.record_of(client, Kind::Return, words, None);
        if let Err(sentence) = self.checker.returned(self.call_of(client), value, &self.store) {
            if let [only] = self.plan.shown {
                self.journal.suspect(only);
            }
            return Err(broken(sentence));
        }
        self.processes[client.0].round += 1;
        self.note_return(client);
        self.call_next(client);
        Ok(())
    }

    pub(super) fn use_tool(&mut self, client: Client, call: ToolCall) -> Checked {
        let ToolCall { id, tool, line } = call;
        self.processes[client.0].has_used_tool = true;
        self.counts.tools += 1;
        let effect = self.schedule.take(&[Aim::Tool(self.counts.tools)]);
        let is_disk = matches!(tool, Tool::Read { .. } | Tool::Write { .. });
        let duration = if is_disk { DISK_TIME } else { self.work_time(client, effect) };
        let is_write = matches!(tool, Tool::Write { .. });
        let text = describe::tool(&tool);
        let kind = Kind::Request { to: Lane::Resource, course: Course::Direct };
        self.record_of(client, kind, Words::new(&text, &label::tool(&tool)).sent_by(client), line);
        let result = self.checker.tool(self.call_of(client), tool);
        self.record_resource();
        let result = result.inspect_err(|_| self.journal.blame_last());
        let result = result.map_err(|sentence| Failure { sentence, line })?;
        let answer = Words::same(&match &result {
            Ok(_) if is_write => "OK".to_owned(),
            Ok(value) => describe::quoted(value),
            Err(refusal) => format!("refused: {refusal}"),
        });
        let answer = answer.answering(client, &text);
        self.processes[client.0].tools.insert(id, Pending { answer, line });
        // The disk acts at once, and its answer must not stand below a later state of it.
        if is_disk {
            self.record_tool_answer(client, id);
        }
        let (duration, outage) = match effect {
            Some(Effect::Outage(outage)) => (duration, Some(outage)),
            Some(Effect::NoticedPause) => (duration + self.beyond_leases(), Some(Outage::Pause)),
            _ => (duration, None),
        };
        self.after(duration, Due::Input(client, Input::ToolResult { id, result }));
        if let Some(outage) = outage {
            self.strike(client, outage);
        }
        Ok(())
    }

    fn work_time(&mut self, client: Client, effect: Option<Effect>) -> Millis {
        let long = match effect {
            Some(Effect::Lasts(time)) => time,
            _ if !self.schedule.has_long_work || self.counts.tools > 1 => return WORK_TIME,
            // Code without leases may have a timeout of its own.
            _ if self.longest_lease == 0 => PATIENCE,
            _ => self.beyond_leases(),
        };
        self.calm_from = self.calm_from.max(self.now + long);
        self.tell(client, Kind::Note, &format!("needs {} s this time", long / 1000));
        long
    }

    fn record_tool_answer(&mut self, client: Client, id: u32) {
        if let Some(Pending { answer, line }) = self.processes[client.0].tools.remove(&id) {
            let kind = Kind::Answer { from: Lane::Resource, is_lost: false };
            self.record_of(client, kind, answer, line);
        }
    }
}

fn stopped(limit: Limit, line: Option<u32>) -> Failure {
    let reason = match limit {
        // QuickJS knows only the line of the last call before the interruption.
        Limit::Steps if line.is_some() => {
            "it is stuck in an infinite loop, on this line or a later one"
        }
        Limit::Steps => "it is stuck in an infinite loop. Look for a loop that never awaits",
        Limit::Outputs => "it makes too many or too large requests, timers or lines of output",
        Limit::Memory => "it needs too much memory, or nests calls too deeply",
    };
    Failure { sentence: format!("The code was stopped because {reason}."), line }
}
