//! One run: advances virtual time from event to event, until a property breaks or the run ends.
//!
//! Every fault ends, and the clients then have a fixed time to finish. So code that does nothing
//! fails, although it breaks no other property.

mod clients;
mod outages;
mod record;
mod requests;
mod rival;

use std::collections::{BTreeMap, VecDeque};

use coracle_core::platform::SplitMix64;
use coracle_lessons::exercise::{CODE_BYTES_MAX, Exercise, Failure, Verdict};

use self::clients::{Process, Stage, ToolCall};
use self::outages::Change;
use self::requests::Connection;
use self::rival::Contest;
use crate::Millis;
use crate::checkers::{self, Calls, Checker, Flaw, Occasion, Plan};
use crate::cluster::{Cluster, Seen};
use crate::describe::clipped;
use crate::diagram::diagram;
use crate::event::LETTERS_MAX;
use crate::journal::Journal;
use crate::sandbox::{Client, Input, Sandboxes};
use crate::schedule::Schedule;
use crate::store::Store;

/// The time after the last fault in which all calls must return.
const PATIENCE: Millis = 20_000;
/// The time that a service gets after the last fault, besides that of its longest lease.
const RECOVERY: Millis = 4_000;
/// The time at the end in which the last writes arrive, and watches report them.
const LINGER: Millis = 600;
/// The time in which healthy nodes answer a request.
const ANSWER_TIME: Millis = 50;
const FIRST_ELECTION_MAX: Millis = 30_000;
/// Each revision is read whole, so the store must stay small.
const KEYS_MAX: usize = 100;
const STORE_BYTES_MAX: usize = 32 * 1024;

/// An error ends the run.
type Checked = Result<(), Failure>;

fn broken(sentence: String) -> Failure {
    Failure { sentence, line: None }
}

enum Due {
    Start(Client),
    Input(Client, Input),
    /// A write that was held back goes on its way.
    Write(Client, HeldWrite),
    Change(Change),
}

enum HeldWrite {
    Request(Connection),
    Disk(ToolCall),
}

/// What the clients have done so far, for aims and limits.
#[derive(Default)]
struct Counts {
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
    agenda: BTreeMap<Millis, VecDeque<Due>>,
    cluster: Cluster,
    store: Store,
    processes: Vec<Process>,
    /// By the number of their call at the node.
    connections: BTreeMap<u64, Connection>,
    /// The requests whose connections have ended, and which a node may still carry out.
    abandoned: BTreeMap<u64, Connection>,
    contest: Contest,
    counts: Counts,
    longest_lease: Millis,
    /// When the last fault so far ends.
    calm_from: Millis,
    /// When the clients start. The student sees times from then on.
    start: Millis,
    /// The client whose code is running, or has broken a property.
    acting: Option<Client>,
    /// The state of the resource that the journal has.
    resource: Vec<String>,
    journal: Journal,
}

impl Run {
    /// Elects a leader, and writes the exercise's first keys.
    pub(crate) fn new(
        exercise: &Exercise,
        code: &str,
        number: u32,
        sandboxes: Sandboxes,
    ) -> Result<Run, &'static str> {
        let mut checker = checkers::new(exercise);
        let plan = checker.plan();
        let schedule = Schedule::new(number, exercise, plan.aims);
        checker.prepare(&schedule);
        let mut run = Run {
            code: code.to_owned(),
            sandboxes,
            schedule,
            checker,
            plan,
            random: SplitMix64(number.into()),
            now: 0,
            agenda: BTreeMap::new(),
            cluster: Cluster::new(number.into()),
            store: Store::default(),
            processes: Vec::new(),
            connections: BTreeMap::new(),
            abandoned: BTreeMap::new(),
            contest: Contest::default(),
            counts: Counts::default(),
            longest_lease: 0,
            calm_from: 0,
            start: 0,
            acting: None,
            resource: Vec::new(),
            journal: Journal::default(),
        };
        while run.cluster.leader().is_none() {
            if run.now > FIRST_ELECTION_MAX {
                return Err("the nodes did not elect a leader");
            }
            run.let_nodes_answer();
        }
        run.let_nodes_answer();
        run.write(Occasion::Start);
        run.let_nodes_answer();
        // The picture shows all first keys in one revision.
        run.journal = Journal::default();
        let first = std::mem::take(&mut run.store);
        run.record_revision(first);
        run.record_resource();
        run.start = run.now;
        run.calm_from = run.now;
        Ok(run)
    }

    pub(crate) fn judge(mut self) -> Verdict {
        let mut failure = self.play().err();
        if let Some(Failure { sentence, line }) = &mut failure {
            *sentence = clipped(sentence, LETTERS_MAX);
            self.record_failure(*line);
            self.let_nodes_answer();
        }
        self.journal.shorten();
        Verdict {
            runs: self.schedule.number + 1,
            failure,
            diagram: diagram(&self.journal, &self.plan, self.schedule.clients, self.start),
        }
    }

    /// Runs the nodes without clients and checks, and records what open requests do.
    fn let_nodes_answer(&mut self) {
        let end = self.now + ANSWER_TIME;
        while self.cluster.due() <= end {
            self.now = self.cluster.due();
            for seen in self.cluster.advance(self.now) {
                self.record_seen(seen);
            }
        }
        self.now = end;
    }

    fn play(&mut self) -> Checked {
        if self.code.len() > CODE_BYTES_MAX {
            return Err(broken(format!("The code is longer than {CODE_BYTES_MAX} bytes.")));
        }
        self.add_clients();
        while self.now < self.end() {
            self.step(self.end())?;
        }
        if let Some(client) = self.unfinished().filter(|_| self.plan.calls != Calls::Service) {
            let sentence = format!(
                "No progress: {client}'s call of {} has not returned after {} s without a fault.",
                self.plan.function,
                PATIENCE / 1000
            );
            self.acting = Some(client);
            return Err(Failure { sentence, line: self.journal.last_line(client) });
        }
        self.schedule.strikes.clear();
        for connection in self.connections.values_mut() {
            connection.effect = None;
        }
        self.write(Occasion::End);
        let end = self.now + LINGER;
        while self.now < end {
            self.step(end)?;
        }
        self.checker.finish(&self.store).map_err(|Flaw { sentence, client, key }| {
            self.acting = client;
            key.inspect(|key| self.journal.suspect(key));
            broken(sentence)
        })
    }

    fn unfinished(&self) -> Option<Client> {
        self.processes.iter().position(|process| process.stage != Stage::Finished).map(Client)
    }

    /// When the clients' time is over, unless another fault comes first.
    fn end(&self) -> Millis {
        match self.plan.calls {
            Calls::Service => self.calm_from + self.longest_lease + RECOVERY,
            _ if self.unfinished().is_some() => self.calm_from + PATIENCE,
            _ => self.calm_from,
        }
    }

    /// Handles the next moment at which something is due, or advances to `limit`.
    fn step(&mut self, limit: Millis) -> Checked {
        let timers = self.processes.iter().filter_map(Process::due);
        let times = timers.chain(self.agenda.keys().next().copied());
        self.now = times.fold(limit.min(self.cluster.due()), Millis::min).max(self.now);
        let mut all = self.cluster.advance(self.now).into_iter();
        while let Some(seen) = all.next() {
            match seen {
                Seen::Revision(store) => {
                    if let Err(sentence) = self.take_revision(store) {
                        all.for_each(|seen| self.record_seen(seen));
                        return Err(broken(sentence));
                    }
                }
                Seen::Reply { call, data } => self.take_reply(call, &data),
                Seen::Error { call, code, message } => self.take_error(call, code, &message),
            }
        }
        while let Some(due) = self.agenda.get_mut(&self.now).and_then(VecDeque::pop_front) {
            match due {
                Due::Start(client) => self.start(client)?,
                Due::Input(client, input) => self.deliver(client, input)?,
                Due::Write(client, write) => self.release(client, write)?,
                Due::Change(change) => self.change(change),
            }
        }
        self.agenda.remove(&self.now);
        for client in (0..self.processes.len()).map(Client) {
            if self.processes[client.0].due().is_some_and(|due| due <= self.now) {
                self.deliver(client, Input::Timer)?;
            }
        }
        Ok(())
    }

    fn take_revision(&mut self, store: Store) -> Result<(), String> {
        self.record_revision(store);
        let checked =
            match self.store.entries.len() > KEYS_MAX || self.store.bytes() > STORE_BYTES_MAX {
                true => Err(format!(
                    "An exercise may store at most {KEYS_MAX} keys and {STORE_BYTES_MAX} bytes."
                )),
                false => self.checker.changed(&self.store),
            };
        checked.inspect_err(|_| self.journal.blame_last())
    }

    fn release(&mut self, client: Client, write: HeldWrite) -> Checked {
        match write {
            HeldWrite::Request(connection) => self.submit(connection),
            HeldWrite::Disk(call) => self.use_tool(client, call),
        }
    }

    fn write(&mut self, occasion: Occasion) {
        self.cluster.write(self.now, self.checker.writes(occasion));
    }

    fn after(&mut self, delay: Millis, due: Due) {
        self.agenda.entry(self.now + delay).or_default().push_back(due);
    }

    fn random_below(&mut self, bound: u32) -> u32 {
        self.random.below(bound.into()) as u32
    }
}
