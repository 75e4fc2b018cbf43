//! Combines all operations in one sequence: those of [`super::generate`], some of them as command
//! lines, watchers through the JSON gateway, and sessions with users and permissions.

use std::collections::VecDeque;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::*;

use super::auth::AuthGenerator;
use super::generate::Generator;
use super::model::Model;
use super::operation::Operation;
use super::rng::Rng;
use crate::cli::Program;
use crate::cli::generate::LineBuilder;

/// The percentage of operations that are sent as a command line, if one exists for them.
const LINES_PERCENT: usize = 3;
/// The percentage of an auth session's requests that are sent as a command line.
const AUTH_LINES_PERCENT: usize = 15;
/// The percentage of rounds that end with an auth session.
const SESSIONS_PERCENT: usize = 12;
/// The number of requests in a session.
const SESSION_REQUESTS: usize = 60;
/// The number of watches through the JSON gateway after each round.
const JSON_WATCHERS: usize = 2;

/// The programs that run a line against the reference and against Coracle: each server's own
/// client, the two swapped, and the same client for both.
const PROGRAMS: [[Program; 2]; 4] = [
    [Program::Etcdctl, Program::Coracle],
    [Program::Coracle, Program::Etcdctl],
    [Program::Etcdctl, Program::Etcdctl],
    [Program::Coracle, Program::Coracle],
];
/// The weight of each pair in the random choice.
const WEIGHTS: [usize; 4] = [50, 25, 20, 5];

/// A generator of operations of every kind.
pub struct MixedGenerator {
    rng: Rng,
    generator: Generator,
    line_builder: LineBuilder,
    auth: AuthGenerator,
    /// Queued operations, which are returned in order before any random one.
    queue: VecDeque<Operation>,
}

impl MixedGenerator {
    /// Creates a generator seeded with `seed`.
    pub fn new(seed: u64) -> MixedGenerator {
        let mut seeds = Rng::new(seed.rotate_left(16));
        MixedGenerator {
            rng: Rng::new(seeds.bits()),
            generator: Generator::new(seed),
            line_builder: LineBuilder::new(seeds.bits()),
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
                // The request is chosen only now, because the model is complete only after
                // settling.
                Operation::JsonWatch(_) => self.json_watch(model),
                operation => operation,
            };
        }
        match self.generator.next(model) {
            Operation::Settle => self.end_of_round(),
            operation => self.maybe_as_line(operation),
        }
    }

    /// The operations after a round: sometimes an auth session, then settling, then watchers of
    /// past revisions.
    fn end_of_round(&mut self) -> Operation {
        if self.rng.percent(SESSIONS_PERCENT) {
            for operation in self.auth.session(SESSION_REQUESTS) {
                let operation = self.maybe_as_auth_line(operation);
                self.queue.push_back(operation);
            }
            self.queue.push_back(read_revision());
        }
        self.queue.push_back(Operation::Settle);
        let watch = Operation::JsonWatch(WatchCreateRequest::default());
        self.queue.extend(vec![watch; JSON_WATCHERS]);
        self.queue.pop_front().unwrap_or(Operation::Settle)
    }

    /// Replaces some operations by command lines. A command does not print the revision reliably,
    /// so the next operation reads it.
    fn maybe_as_line(&mut self, operation: Operation) -> Operation {
        if !self.rng.percent(LINES_PERCENT) {
            return operation;
        }
        let Some((line, equivalent)) = self.line_builder.line(operation.clone()) else {
            return operation;
        };
        let programs = PROGRAMS[self.rng.weighted(&WEIGHTS)];
        self.queue.push_back(read_revision());
        Operation::Line { line, programs, equivalent: Box::new(equivalent) }
    }

    fn maybe_as_auth_line(&mut self, operation: Operation) -> Operation {
        let Operation::Auth { caller, call } = &operation else { return operation };
        if !self.rng.percent(AUTH_LINES_PERCENT) {
            return operation;
        }
        let Some(line) = self.line_builder.auth_line(caller, call) else { return operation };
        let programs = PROGRAMS[self.rng.weighted(&WEIGHTS)];
        Operation::Line { line, programs, equivalent: Box::new(operation) }
    }

    /// A watcher of past revisions with random options. It avoids deletions at the compacted
    /// revision (DIFF-W2) and negative start revisions (DIFF-W3).
    fn json_watch(&mut self, model: &Model) -> Operation {
        let mut request = self.generator.watch_request(model);
        let past = self.rng.between(1, model.revision);
        if request.start_revision < 0 || request.start_revision == model.compacted {
            request.start_revision = past;
        }
        if request.start_revision == model.compacted {
            request.start_revision += 1;
        }
        Operation::JsonWatch(request)
    }
}

/// A read whose response's header contains the current revision.
fn read_revision() -> Operation {
    let key = Bytes::from_static(b"a");
    Operation::Range(RangeRequest { key, count_only: true, ..Default::default() })
}
