//! One run: advances virtual time from event to event, until a property breaks or the run ends.
//!
//! Every fault ends, and the clients then have a fixed time to finish. So code that does nothing
//! fails, although it breaks no other property.

mod clients;
mod outages;
mod requests;

use std::collections::{BTreeMap, VecDeque};

use coracle_core::platform::SplitMix64;
use coracle_lab::protocol::NodeNumber;
use coracle_lessons::exercise::{CODE_BYTES_MAX, EventKind, Exercise, Failure, Verdict};

use self::clients::{Process, Stage};
use self::outages::Change;
use self::requests::Connection;
use crate::Millis;
use crate::checkers::{self, Calls, Checker, Occasion, Plan};
use crate::cluster::{Cluster, Seen};
use crate::describe::clipped;
use crate::diagram::diagram;
use crate::journal::{Journal, LETTERS_MAX, State};
use crate::sandbox::{Client, Input, Output, Sandboxes};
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
    /// A write that a pause has held back.
    Output(Client, Output),
    Change(Change),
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
    counts: Counts,
    longest_lease: Millis,
    /// When the last fault so far ends.
    calm_from: Millis,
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
        let checker = checkers::new(exercise.checker, number);
        let plan = checker.plan();
        let mut run = Run {
            code: code.to_owned(),
            sandboxes,
            schedule: Schedule::new(number, &exercise.faults, plan.aims),
            checker,
            plan,
            random: SplitMix64(number.into()),
            now: 0,
            agenda: BTreeMap::new(),
            cluster: Cluster::new(number.into()),
            store: Store::default(),
            processes: Vec::new(),
            connections: BTreeMap::new(),
            counts: Counts::default(),
            longest_lease: 0,
            calm_from: 0,
            journal: Journal::default(),
        };
        while run.cluster.leader().is_none() {
            if run.now > FIRST_ELECTION_MAX {
                return Err("the nodes elect no leader");
            }
            run.let_nodes_answer();
        }
        run.let_nodes_answer();
        run.write(Occasion::Start);
        run.let_nodes_answer();
        run.journal.start = run.now;
        run.calm_from = run.now;
        Ok(run)
    }

    pub(crate) fn judge(mut self) -> Verdict {
        let mut failure = self.play().err();
        if let Some(Failure { sentence, line }) = &mut failure {
            *sentence = clipped(sentence, LETTERS_MAX);
            self.journal.add(self.now, EventKind::Fault, "The check fails", *line);
            self.let_nodes_answer();
        }
        self.journal.shorten();
        Verdict {
            runs: self.schedule.number + 1,
            failure,
            events: self.journal.events(),
            diagram: diagram(&self.journal, self.schedule.clients),
        }
    }

    /// Runs the nodes without clients and checks, and records the results of open requests.
    fn let_nodes_answer(&mut self) {
        let end = self.now + ANSWER_TIME;
        while self.cluster.due() <= end {
            self.now = self.cluster.due();
            for seen in self.cluster.advance(self.now) {
                match seen {
                    Seen::Revision(store) => self.store = store,
                    Seen::Role { node, role, term } => self.show_state(node, role.name(), term),
                    Seen::Reply { call, data } => self.record_reply(call, &data),
                    Seen::Error { .. } => {}
                }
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
        self.checker.finish(&self.store).map_err(broken)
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
        for seen in self.cluster.advance(self.now) {
            match seen {
                Seen::Revision(store) => self.take_revision(store).map_err(broken)?,
                Seen::Role { node, role, term } => self.show_state(node, role.name(), term),
                Seen::Reply { call, data } => self.take_reply(call, &data),
                Seen::Error { call, code, message } => self.take_error(call, code, &message),
            }
        }
        while let Some(due) = self.agenda.get_mut(&self.now).and_then(VecDeque::pop_front) {
            match due {
                Due::Start(client) => self.start(client)?,
                Due::Input(client, input) => self.deliver(client, input)?,
                Due::Output(client, output) => self.take_output(client, output)?,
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
        self.note(&format!("Revision {}: {}", store.revision, store.changes(&self.store)));
        self.store = store;
        if self.store.entries.len() > KEYS_MAX || self.store.bytes() > STORE_BYTES_MAX {
            return Err(format!(
                "The store may have {KEYS_MAX} keys and {STORE_BYTES_MAX} bytes in an exercise."
            ));
        }
        self.checker.changed(&self.store)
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

    fn note(&mut self, text: &str) {
        self.journal.add(self.now, EventKind::Note, text, None);
    }

    fn show_state(&mut self, id: NodeNumber, name: &'static str, term: u64) {
        self.journal.states.push(State { time: self.now, id, name, term });
    }
}
