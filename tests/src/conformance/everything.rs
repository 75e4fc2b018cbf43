//! Combines all operations in one sequence: those of [`super::generate`], some of them as command
//! lines, watchers through the JSON gateway, and sessions with users and permissions.

use std::collections::VecDeque;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;

use super::auth::AuthGenerator;
use super::dice::Dice;
use super::generate::Generator;
use super::model::Model;
use super::operation::Operation;
use crate::cli::Program;
use crate::cli::generate::Writer;

/// The percentage of command lines among the operations that have one.
const LINES_PERCENT: usize = 3;
/// The same for the requests of a session with users.
const LINES_OF_PEOPLE_PERCENT: usize = 15;
/// The percentage of rounds that end with such a session.
const SESSIONS_PERCENT: usize = 12;
/// The number of requests in a session.
const SESSION: usize = 60;
/// The number of watchers in JSON after a round.
const WATCHERS_IN_JSON: usize = 2;

/// The pairs of programs that run a line at the reference and at Coracle: the servers' own ones,
/// both exchanged, and one program at both.
const PROGRAMS: [[Program; 2]; 4] = [
    [Program::Etcdctl, Program::Coracle],
    [Program::Coracle, Program::Etcdctl],
    [Program::Etcdctl, Program::Etcdctl],
    [Program::Coracle, Program::Coracle],
];
/// The weight of each pair in the random choice.
const WEIGHTS: [usize; 4] = [50, 25, 20, 5];

/// A source of operations of every kind.
pub struct Everything {
    dice: Dice,
    generator: Generator,
    writer: Writer,
    auth: AuthGenerator,
    /// Operations that follow in this order, without a random choice.
    queue: VecDeque<Operation>,
}

impl Everything {
    /// The source whose random choices follow from `seed`.
    pub fn new(seed: u64) -> Everything {
        let mut seeds = Dice::new(seed.rotate_left(16));
        Everything {
            dice: Dice::new(seeds.bits()),
            generator: Generator::new(seed),
            writer: Writer::new(seeds.bits()),
            auth: AuthGenerator::new(seeds.bits()),
            queue: VecDeque::new(),
        }
    }

    /// Whether the sequence can end here. It cannot during a session, because settling needs access
    /// without a token.
    pub fn may_end(&self) -> bool {
        self.queue.is_empty()
    }

    /// The next operation of a sequence whose operations so far led to `model`.
    pub fn next(&mut self, model: &Model) -> Operation {
        if let Some(operation) = self.queue.pop_front() {
            return match operation {
                // The request is chosen only now, because the model of the past is complete after
                // settling.
                Operation::WatchInJson(_) => self.watch_in_json(model),
                operation => operation,
            };
        }
        match self.generator.next(model) {
            Operation::Settle => self.end_of_round(),
            operation => self.perhaps_as_line(operation),
        }
    }

    /// The operations after a round: perhaps a session, then settling, then watchers of past
    /// revisions.
    fn end_of_round(&mut self) -> Operation {
        if self.dice.percent(SESSIONS_PERCENT) {
            for operation in self.auth.session(SESSION) {
                let operation = self.perhaps_asked_by_line(operation);
                self.queue.push_back(operation);
            }
            self.queue.push_back(look_at_revision());
        }
        self.queue.push_back(Operation::Settle);
        let watch = Operation::WatchInJson(WatchCreateRequest::default());
        self.queue.extend(vec![watch; WATCHERS_IN_JSON]);
        self.queue.pop_front().unwrap_or(Operation::Settle)
    }

    /// Replaces some operations by command lines. A command does not print the revision reliably,
    /// so the next operation reads it.
    fn perhaps_as_line(&mut self, operation: Operation) -> Operation {
        if !self.dice.percent(LINES_PERCENT) {
            return operation;
        }
        let Some((line, says)) = self.writer.line(operation.clone()) else { return operation };
        let programs = PROGRAMS[self.dice.weighted(&WEIGHTS)];
        self.queue.push_back(look_at_revision());
        Operation::Line { line, programs, says: Box::new(says) }
    }

    fn perhaps_asked_by_line(&mut self, operation: Operation) -> Operation {
        let Operation::Ask { asker, ask } = &operation else { return operation };
        if !self.dice.percent(LINES_OF_PEOPLE_PERCENT) {
            return operation;
        }
        let Some(line) = self.writer.line_of(asker, ask) else { return operation };
        let programs = PROGRAMS[self.dice.weighted(&WEIGHTS)];
        Operation::Line { line, programs, says: Box::new(operation) }
    }

    /// A watcher of past revisions with random options. It avoids deletions at the compacted
    /// revision (DIFF-W2) and negative start revisions (DIFF-W3).
    fn watch_in_json(&mut self, model: &Model) -> Operation {
        let mut request = self.generator.watch_request(model);
        let past = self.dice.between(1, model.revision);
        if request.start_revision < 0 || request.start_revision == model.compacted {
            request.start_revision = past;
        }
        if request.start_revision == model.compacted {
            request.start_revision += 1;
        }
        Operation::WatchInJson(request)
    }
}

/// A read whose response's header contains the current revision.
fn look_at_revision() -> Operation {
    let key = Bytes::from_static(b"a");
    Operation::Range(RangeRequest { key, count_only: true, ..Default::default() })
}
