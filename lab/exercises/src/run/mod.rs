//! One run: advances virtual time event by event, until it ends or violates an invariant.
//!
//! All faults are temporary, and the clients then have a fixed time to finish. This liveness check
//! rejects code that does nothing, which would satisfy every safety invariant.

mod clients;
mod contention;
mod outages;
mod record;
mod requests;

use std::collections::{BTreeMap, VecDeque};

use coracle_core::humanize::truncated;
use coracle_core::platform::SplitMix64;
use coracle_lessons::exercise::{CODE_BYTES_MAX, Exercise, Failure, Verdict};

use self::clients::{ClientProcess, ClientStage, ToolCall};
use self::contention::ContentionState;
use self::outages::FaultTransition;
use self::requests::Connection;
use crate::Millis;
use crate::checkers::{self, CallMode, Checker, Plan, Violation, WritePoint};
use crate::cluster::{Cluster, ClusterEvent};
use crate::diagram::diagram;
use crate::event::TEXT_CHARS_MAX;
use crate::journal::Journal;
use crate::sandbox::{Client, Input, Sandboxes};
use crate::schedule::Schedule;
use crate::store::StoreState;

/// The time after the last fault in which all calls must return.
const PROGRESS_TIMEOUT: Millis = 20_000;
/// How long a service gets to recover after the last fault, in addition to its longest lease TTL.
const RECOVERY_TIME: Millis = 4_000;
/// How long the run continues at the end, so that the last writes arrive and watches report them.
const DRAIN_TIME: Millis = 600;
/// The time within which healthy nodes respond to a request.
const RESPONSE_TIME: Millis = 50;
const FIRST_ELECTION_TIMEOUT: Millis = 30_000;
/// All keys are read at every revision, so the store must stay small.
const KEYS_MAX: usize = 100;
const STORE_BYTES_MAX: usize = 32 * 1024;

/// The result of a step of the run. An error ends the run.
type RunResult = Result<(), Failure>;

fn failure(sentence: String) -> Failure {
    Failure { sentence, line: None }
}

enum ScheduledEvent {
    Start(Client),
    Input(Client, Input),
    /// Sends a write that was held back.
    Write(Client, HeldWrite),
    Transition(FaultTransition),
}

enum HeldWrite {
    Request(Connection),
    Disk(ToolCall),
}

/// Counts of the clients' actions so far, for fault triggers and limits.
#[derive(Default)]
struct ActionCounts {
    connections: u64,
    requests: usize,
    writes: usize,
    tools: usize,
    outputs: usize,
}

pub(crate) struct Run {
    code: String,
    sandboxes: Sandboxes,
    checker: Box<dyn Checker>,
    plan: Plan,
    schedule: Schedule,
    random: SplitMix64,
    now: Millis,
    event_queue: BTreeMap<Millis, VecDeque<ScheduledEvent>>,
    cluster: Cluster,
    store: StoreState,
    processes: Vec<ClientProcess>,
    /// The open connections, by call ID.
    connections: BTreeMap<u64, Connection>,
    /// Requests whose connections have closed, but which a node may still execute.
    closed_connections: BTreeMap<u64, Connection>,
    contention: ContentionState,
    counts: ActionCounts,
    longest_lease_ttl: Millis,
    /// When the last of the faults injected so far ends.
    faults_end_time: Millis,
    /// When the clients start. Times shown to the student are relative to this.
    start_time: Millis,
    /// The client whose code is running, or has violated an invariant.
    active_client: Option<Client>,
    /// The state of the external resource, as last recorded in the journal.
    last_resource_state: Vec<String>,
    journal: Journal,
}

impl Run {
    /// Elects a leader, and writes the exercise's initial keys.
    pub(crate) fn new(
        exercise: &Exercise,
        code: &str,
        number: u32,
        sandboxes: Sandboxes,
    ) -> Result<Run, &'static str> {
        let mut checker = checkers::new(exercise);
        let plan = checker.plan();
        let schedule = Schedule::new(number, exercise, plan.triggers);
        checker.prepare(&schedule);
        let mut run = Run {
            code: code.to_owned(),
            sandboxes,
            schedule,
            checker,
            plan,
            random: SplitMix64(number.into()),
            now: 0,
            event_queue: BTreeMap::new(),
            cluster: Cluster::new(number.into()),
            store: StoreState::default(),
            processes: Vec::new(),
            connections: BTreeMap::new(),
            closed_connections: BTreeMap::new(),
            contention: ContentionState::default(),
            counts: ActionCounts::default(),
            longest_lease_ttl: 0,
            faults_end_time: 0,
            start_time: 0,
            active_client: None,
            last_resource_state: Vec::new(),
            journal: Journal::default(),
        };
        while run.cluster.leader().is_none() {
            if run.now > FIRST_ELECTION_TIMEOUT {
                return Err("the nodes did not elect a leader");
            }
            run.drain_cluster();
        }
        run.drain_cluster();
        run.write_as_exercise(WritePoint::Start);
        run.drain_cluster();
        // The diagram shows all initial keys as one revision.
        run.journal = Journal::default();
        let first = std::mem::take(&mut run.store);
        run.record_revision(first);
        run.record_resource();
        run.start_time = run.now;
        run.faults_end_time = run.now;
        Ok(run)
    }

    pub(crate) fn evaluate(mut self) -> Verdict {
        let mut failure = self.execute().err();
        if let Some(Failure { sentence, line }) = &mut failure {
            *sentence = truncated(sentence, TEXT_CHARS_MAX);
            self.record_failure(*line);
            self.drain_cluster();
        }
        self.journal.shorten();
        Verdict {
            runs: self.schedule.number + 1,
            failure,
            diagram: diagram(&self.journal, &self.plan, self.schedule.clients, self.start_time),
        }
    }

    /// Runs the nodes without clients or checks, and records the effects of in-flight requests.
    fn drain_cluster(&mut self) {
        let end = self.now + RESPONSE_TIME;
        while self.cluster.next_deadline() <= end {
            self.now = self.cluster.next_deadline();
            for cluster_event in self.cluster.advance(self.now) {
                self.record_cluster_event(cluster_event);
            }
        }
        self.now = end;
    }

    fn execute(&mut self) -> RunResult {
        if self.code.len() > CODE_BYTES_MAX {
            return Err(failure(format!("The code is longer than {CODE_BYTES_MAX} bytes.")));
        }
        self.add_clients();
        while self.now < self.deadline() {
            self.step(self.deadline())?;
        }
        if let Some(client) =
            self.unfinished_client().filter(|_| self.plan.call_mode != CallMode::Service)
        {
            let message = format!(
                "No progress: {client}'s call of {} has not returned after {} s without a fault.",
                self.plan.function,
                PROGRESS_TIMEOUT / 1000
            );
            self.active_client = Some(client);
            return Err(Failure { sentence: message, line: self.journal.last_source_line(client) });
        }
        self.schedule.injections.clear();
        for connection in self.connections.values_mut() {
            connection.effect = None;
        }
        self.write_as_exercise(WritePoint::End);
        let end = self.now + DRAIN_TIME;
        while self.now < end {
            self.step(end)?;
        }
        self.checker.check_final_state(&self.store).map_err(|Violation { message, client, key }| {
            self.active_client = client;
            key.inspect(|key| self.journal.mark_suspect(key));
            failure(message)
        })
    }

    fn unfinished_client(&self) -> Option<Client> {
        self.processes.iter().position(|process| process.stage != ClientStage::Finished).map(Client)
    }

    /// The time by which the clients must finish or recover. Each new fault extends it.
    fn deadline(&self) -> Millis {
        match self.plan.call_mode {
            CallMode::Service => self.faults_end_time + self.longest_lease_ttl + RECOVERY_TIME,
            _ if self.unfinished_client().is_some() => self.faults_end_time + PROGRESS_TIMEOUT,
            _ => self.faults_end_time,
        }
    }

    /// Handles the next events that are due, or advances time to `limit`.
    fn step(&mut self, limit: Millis) -> RunResult {
        let timers = self.processes.iter().filter_map(ClientProcess::next_deadline);
        let times = timers.chain(self.event_queue.keys().next().copied());
        self.now = times.fold(limit.min(self.cluster.next_deadline()), Millis::min).max(self.now);
        let mut all = self.cluster.advance(self.now).into_iter();
        while let Some(cluster_event) = all.next() {
            match cluster_event {
                ClusterEvent::Revision(store) => {
                    if let Err(sentence) = self.handle_revision(store) {
                        all.for_each(|cluster_event| self.record_cluster_event(cluster_event));
                        return Err(failure(sentence));
                    }
                }
                ClusterEvent::Reply { call, data } => self.handle_reply(call, &data),
                ClusterEvent::Error { call, code, message } => {
                    self.handle_error(call, code, &message)
                }
            }
        }
        while let Some(due) = self.event_queue.get_mut(&self.now).and_then(VecDeque::pop_front) {
            match due {
                ScheduledEvent::Start(client) => self.start(client)?,
                ScheduledEvent::Input(client, input) => self.deliver(client, input)?,
                ScheduledEvent::Write(client, write) => self.release_write(client, write)?,
                ScheduledEvent::Transition(change) => self.apply_transition(change),
            }
        }
        self.event_queue.remove(&self.now);
        for client in (0..self.processes.len()).map(Client) {
            if self.processes[client.0].next_deadline().is_some_and(|due| due <= self.now) {
                self.deliver(client, Input::Timer)?;
            }
        }
        Ok(())
    }

    fn handle_revision(&mut self, store: StoreState) -> Result<(), String> {
        self.record_revision(store);
        let checked = match self.store.entries.len() > KEYS_MAX
            || self.store.size_in_bytes() > STORE_BYTES_MAX
        {
            true => Err(format!(
                "An exercise may store at most {KEYS_MAX} keys and {STORE_BYTES_MAX} bytes."
            )),
            false => self.checker.on_revision(&self.store),
        };
        checked.inspect_err(|_| self.journal.mark_last_as_failing())
    }

    fn release_write(&mut self, client: Client, write: HeldWrite) -> RunResult {
        match write {
            HeldWrite::Request(connection) => self.submit(connection),
            HeldWrite::Disk(call) => self.call_tool(client, call),
        }
    }

    fn write_as_exercise(&mut self, write_point: WritePoint) {
        self.cluster.write(self.now, self.checker.writes_at(write_point));
    }

    fn schedule_in(&mut self, delay: Millis, due: ScheduledEvent) {
        self.event_queue.entry(self.now + delay).or_default().push_back(due);
    }

    fn random_below(&mut self, bound: u32) -> u32 {
        self.random.next_below(bound.into()) as u32
    }
}
