//! Starts the clients, calls the student's function, and handles the sandboxes' outputs.

use std::collections::BTreeMap;

use coracle_lessons::exercise::Failure;

use super::{HeldWrite, PROGRESS_TIMEOUT, Run, RunResult, ScheduledEvent, failure};
use crate::checkers::{Call, CallMode};
use crate::cluster::NODES;
use crate::event::{Delivery, EventKind, EventText, Lane};
use crate::sandbox::{Client, Input, Output, SandboxLimit, Tool};
use crate::schedule::{FaultEffect, Outage, Trigger};
use crate::{Millis, describe, label};

/// The minimum one-way latency between a client and a node. A client's latency can be up to twice
/// this.
const NETWORK_DELAY: Millis = 10;
/// The interval between client starts in a scripted run, long enough for two requests.
const START_STAGGER: Millis = 100;
const DISK_LATENCY: Millis = 40;
const WORK_DURATION: Millis = 200;
/// The maximum number of sandbox outputs from all clients in a run. Each timer counts as one
/// output.
const OUTPUTS_MAX: usize = 30_000;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ClientStage {
    #[default]
    Starting,
    Calling,
    Finished,
}

#[derive(Default)]
pub(super) struct ClientProcess {
    pub(super) stage: ClientStage,
    pub(super) round: usize,
    /// How many times the client calls the function in this run.
    pub(super) rounds: usize,
    pub(super) writes: usize,
    pub(super) network_delay: Millis,
    pub(super) is_up: bool,
    pub(super) has_crashed: bool,
    pub(super) is_isolated: bool,
    /// The tool calls whose responses are not yet recorded, by ID.
    pub(super) pending_tools: BTreeMap<u32, PendingToolResponse>,
    pub(super) has_used_tool: bool,
    /// While the client is paused, the inputs to deliver when it resumes.
    pub(super) buffered_inputs: Option<Vec<Input>>,
    timer: Option<Millis>,
}

pub(super) struct ToolCall {
    id: u32,
    tool: Tool,
    line: Option<u32>,
}

pub(super) struct PendingToolResponse {
    response: EventText,
    line: Option<u32>,
}

impl ClientProcess {
    pub(super) fn is_running(&self) -> bool {
        self.is_up && self.buffered_inputs.is_none()
    }

    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.timer.filter(|_| self.is_running())
    }
}

impl Run {
    pub(super) fn add_clients(&mut self) {
        for client in (0..self.schedule.clients).map(Client) {
            let network_delay = NETWORK_DELAY + self.random_below(NETWORK_DELAY);
            let rounds = match self.plan.call_mode {
                CallMode::RetriedAfterCrash | CallMode::SkippedAfterCrash => {
                    self.initial_rounds(client)
                }
                CallMode::Worker | CallMode::Service => 1,
            };
            self.processes.push(ClientProcess {
                network_delay,
                rounds,
                ..ClientProcess::default()
            });
            let gap = if self.schedule.is_staggered {
                START_STAGGER
            } else {
                self.random_below(NETWORK_DELAY)
            };
            self.schedule_in(client.0 as Millis * gap, ScheduledEvent::Start(client));
        }
    }

    pub(super) fn start(&mut self, client: Client) -> RunResult {
        self.processes[client.0].is_up = true;
        if self.processes[client.0].has_crashed {
            self.record_client_action(client, EventKind::Recovery, "restarts");
        }
        let start = Input::Start {
            code: self.code.clone(),
            seed: self.random_below(u32::MAX),
            first_node: NODES[(client.0 + self.schedule.number as usize) % NODES.len()],
            withheld: self.plan.disabled_methods,
        };
        self.deliver(client, start)?;
        self.start_next_call(client);
        Ok(())
    }

    fn current_call(&self, client: Client) -> Call {
        Call { client, round: self.processes[client.0].round }
    }

    pub(super) fn start_next_call(&mut self, client: Client) {
        let call = self.current_call(client);
        if call.round >= self.processes[client.0].rounds {
            self.processes[client.0].stage = ClientStage::Finished;
            return;
        }
        self.processes[client.0].stage = ClientStage::Calling;
        let name = self.plan.function;
        let arguments = self.checker.begin_call(call);
        let words = describe::call(client, name, &arguments, self.plan.main_key);
        self.record_for_client(client, EventKind::Call, words, None);
        self.schedule_in(0, ScheduledEvent::Input(client, Input::Call { name, given: arguments }));
    }

    pub(super) fn deliver(&mut self, client: Client, input: Input) -> RunResult {
        let process = &mut self.processes[client.0];
        if !process.is_running() {
            if let Some(held) = &mut process.buffered_inputs {
                held.push(input);
            }
            return Ok(());
        }
        process.timer = None;
        self.active_client = Some(client);
        if let Input::ToolResult { id, .. } = input {
            self.record_tool_response(client, id);
            self.checker.on_tool_end(client);
            self.record_resource();
        }
        let outputs = self.sandboxes.deliver(client, self.now, &input).ok_or_else(|| {
            failure("The code has replaced a built-in function that the client needs.".to_owned())
        })?;
        self.counts.outputs += outputs.len();
        for output in outputs {
            self.handle_output(client, output)?;
        }
        if self.counts.outputs > OUTPUTS_MAX {
            return Err(limit_failure(
                SandboxLimit::Outputs,
                self.journal.last_source_line(client),
            ));
        }
        self.active_client = None;
        Ok(())
    }

    fn handle_output(&mut self, client: Client, output: Output) -> RunResult {
        match output {
            Output::Request(request) => self.handle_request(client, &request)?,
            Output::Cancel { id } => self.cancel(client, id),
            Output::Tool { id, tool, line } => {
                let call = ToolCall { id, tool, line };
                let trigger = Trigger::BeforeDiskWriteOf(client);
                match matches!(call.tool, Tool::Write { .. })
                    && self.pause_if_triggered(client, trigger)
                {
                    true => self.schedule_in(
                        self.lease_expiry_time(),
                        ScheduledEvent::Write(client, HeldWrite::Disk(call)),
                    ),
                    false => self.call_tool(client, call)?,
                }
            }
            Output::Cache { change, line } => {
                let words = describe::cache_change(&change, self.plan.main_key).sent_by(client);
                self.record_for_client(client, EventKind::Cache, words, line);
                self.checker.on_cache_change(client, change);
            }
            Output::Log { text, line } => {
                let words = EventText::with_subject(client, &format!("logs: {text}"));
                self.record_for_client(client, EventKind::Log, words, line);
            }
            Output::Rejected { text, line } => {
                let words = EventText::new(&format!("{client} gets {text}"), &text);
                self.record_for_client(client, EventKind::Error, words, line);
            }
            Output::Locked { token, line } => {
                let words =
                    EventText::with_subject(client, &format!("has the lock, token {token}"));
                self.record_for_client(client, EventKind::Note, words, line);
            }
            Output::Returned { value } => self.handle_return(client, value)?,
            Output::Threw { text, line } => {
                let sentence = format!("{client} stops with an uncaught {text}");
                return Err(Failure { sentence, line });
            }
            Output::Stopped { limit, line } => return Err(limit_failure(limit, line)),
            Output::Waits { millis } => {
                self.processes[client.0].timer = millis.map(|it| self.now.saturating_add(it));
            }
        }
        Ok(())
    }

    fn handle_return(&mut self, client: Client, value: Option<bool>) -> RunResult {
        if self.processes[client.0].stage != ClientStage::Calling {
            return Ok(());
        }
        let shown = value.map(|value| format!(" {value}")).unwrap_or_default();
        let text = format!("{client}'s call returns{shown}");
        let words = EventText::new(&text, &format!("the call returns{shown}"));
        self.record_for_client(client, EventKind::Return, words, None);
        if let Err(sentence) = self.checker.on_return(self.current_call(client), value, &self.store)
        {
            if let [only] = self.plan.shown_keys {
                self.journal.mark_suspect(only);
            }
            return Err(failure(sentence));
        }
        self.processes[client.0].round += 1;
        self.release_after_competing_call(client);
        self.start_next_call(client);
        Ok(())
    }

    pub(super) fn call_tool(&mut self, client: Client, call: ToolCall) -> RunResult {
        let ToolCall { id, tool, line } = call;
        self.processes[client.0].has_used_tool = true;
        self.counts.tools += 1;
        let effect = self.schedule.take_triggered(&[Trigger::Tool(self.counts.tools)]);
        let is_disk = matches!(tool, Tool::Read { .. } | Tool::Write { .. });
        let duration = if is_disk { DISK_LATENCY } else { self.work_duration(client, effect) };
        let is_write = matches!(tool, Tool::Write { .. });
        let text = describe::tool(&tool);
        let kind = EventKind::Request { to: Lane::Resource, course: Delivery::Direct };
        self.record_for_client(
            client,
            kind,
            EventText::new(&text, &label::tool(&tool)).sent_by(client),
            line,
        );
        let result = self.checker.call_tool(self.current_call(client), tool);
        self.record_resource();
        let result = result.inspect_err(|_| self.journal.mark_last_as_failing());
        let result = result.map_err(|sentence| Failure { sentence, line })?;
        let response = EventText::with_same_label(&match &result {
            Ok(_) if is_write => "OK".to_owned(),
            Ok(value) => describe::quoted(value),
            Err(rejection) => format!("refused: {rejection}"),
        });
        let response = response.as_response_to(client, &text);
        self.processes[client.0].pending_tools.insert(id, PendingToolResponse { response, line });
        // A disk call takes effect immediately, so record its response before any later disk state.
        if is_disk {
            self.record_tool_response(client, id);
        }
        let (duration, outage) = match effect {
            Some(FaultEffect::Outage(outage)) => (duration, Some(outage)),
            Some(FaultEffect::DetectablePause) => {
                (duration + self.lease_expiry_time(), Some(Outage::Pause))
            }
            _ => (duration, None),
        };
        self.schedule_in(duration, ScheduledEvent::Input(client, Input::ToolResult { id, result }));
        if let Some(outage) = outage {
            self.schedule_outage(client, outage);
        }
        Ok(())
    }

    fn work_duration(&mut self, client: Client, effect: Option<FaultEffect>) -> Millis {
        let long = match effect {
            Some(FaultEffect::WorkDuration(time)) => time,
            _ if !self.schedule.has_long_work || self.counts.tools > 1 => return WORK_DURATION,
            // Code without leases may rely on its own timeout instead, so make the work long enough
            // to exceed that timeout.
            _ if self.longest_lease_ttl == 0 => PROGRESS_TIMEOUT,
            _ => self.lease_expiry_time(),
        };
        self.faults_end_time = self.faults_end_time.max(self.now + long);
        self.record_client_action(
            client,
            EventKind::Note,
            &format!("needs {} s this time", long / 1000),
        );
        long
    }

    fn record_tool_response(&mut self, client: Client, id: u32) {
        if let Some(PendingToolResponse { response, line }) =
            self.processes[client.0].pending_tools.remove(&id)
        {
            let kind = EventKind::Answer { from: Lane::Resource, is_lost: false };
            self.record_for_client(client, kind, response, line);
        }
    }
}

fn limit_failure(limit: SandboxLimit, line: Option<u32>) -> Failure {
    let reason = match limit {
        // QuickJS reports only the line of the last function call before the interrupt, so the loop
        // may be on a later line.
        SandboxLimit::Steps if line.is_some() => {
            "it is stuck in an infinite loop, on this line or a later one"
        }
        SandboxLimit::Steps => "it is stuck in an infinite loop. Look for a loop that never awaits",
        SandboxLimit::Outputs => {
            "it makes too many or too large requests, timers or lines of output"
        }
        SandboxLimit::Memory => "it needs too much memory, or nests calls too deeply",
    };
    Failure { sentence: format!("The code was stopped because {reason}."), line }
}
