//! Mixes [`super::generate`]'s operations with CLI commands, JSON watches and auth sessions.

use std::collections::VecDeque;

use bytes::Bytes;
use coracle_core::api::etcdserverpb::watch_create_request::FilterType;
use coracle_core::api::etcdserverpb::*;

use super::auth::AuthGenerator;
use super::event_log::LOG_STREAM;
use super::generate::Generator;
use super::model::Model;
use super::operation::Operation;
use super::rng::Rng;
use crate::cli::Program;
use crate::cli::generate::LineBuilder;

/// The percentage of operations that are sent as a command line, if one exists for them.
const CLI_PERCENT: usize = 3;
/// The percentage of an auth session's requests that are sent as a command line.
const AUTH_CLI_PERCENT: usize = 15;
/// The percentage of rounds that end with an auth session.
const AUTH_SESSION_PERCENT: usize = 12;
/// The number of requests in an auth session.
const SESSION_REQUESTS: usize = 60;
/// The number of watches through the JSON gateway after each round.
const JSON_WATCHERS: usize = 2;

/// The pairs of CLIs that run a command line against the reference and against Coracle: each
/// server's own CLI, the two swapped, and the same CLI for both.
const PROGRAM_PAIRS: [[Program; 2]; 4] = [
    [Program::Etcdctl, Program::Coracle],
    [Program::Coracle, Program::Etcdctl],
    [Program::Etcdctl, Program::Etcdctl],
    [Program::Coracle, Program::Coracle],
];
/// The weight of each of the `PROGRAM_PAIRS` in the random choice.
const PROGRAM_PAIR_WEIGHTS: [usize; 4] = [50, 25, 20, 5];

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
            rng: Rng::new(seeds.next_u64()),
            generator: Generator::new(seed),
            line_builder: LineBuilder::new(seeds.next_u64()),
            auth: AuthGenerator::new(seeds.next_u64()),
            queue: VecDeque::new(),
        }
    }

    /// Whether the sequence can end here. It cannot during an auth session, because the final
    /// `Operation::Settle` needs unauthenticated access.
    pub fn may_end(&self) -> bool {
        self.queue.is_empty()
    }

    /// Generates the next operation; `model` is the state after the operations so far.
    pub fn next(&mut self, model: &Model) -> Operation {
        if let Some(operation) = self.queue.pop_front() {
            return match operation {
                // The queued request is a placeholder. The real one is generated now, because the
                // model is up to date only after `Operation::Settle`.
                Operation::JsonWatch(_) => self.json_watch(model),
                operation => operation,
            };
        }
        match self.generator.next(model) {
            Operation::Settle => self.end_of_round(),
            operation => self.maybe_as_command_line(operation),
        }
    }

    /// Queues the operations that end a round: sometimes an auth session, then `Operation::Settle`,
    /// then watches of past revisions.
    fn end_of_round(&mut self) -> Operation {
        if self.rng.percent(AUTH_SESSION_PERCENT) {
            // Unlike etcd, Coracle cancels anonymous watchers when authentication is enabled, so
            // their events are compared first, and the streams are reopened afterwards.
            self.queue.push_back(Operation::Settle);
            for operation in self.auth.session(SESSION_REQUESTS) {
                let operation = self.maybe_as_auth_command_line(operation);
                self.queue.push_back(operation);
            }
            self.queue.extend((0..=LOG_STREAM).map(|stream| Operation::WatchReset { stream }));
            self.queue.push_back(read_revision());
        }
        self.queue.push_back(Operation::Settle);
        let watch = Operation::JsonWatch(WatchCreateRequest::default());
        self.queue.extend(vec![watch; JSON_WATCHERS]);
        self.queue.pop_front().unwrap_or(Operation::Settle)
    }

    /// Randomly replaces an operation with its command line. A command does not print the revision
    /// reliably, so a read of the revision is queued after it.
    fn maybe_as_command_line(&mut self, operation: Operation) -> Operation {
        if !self.rng.percent(CLI_PERCENT) {
            return operation;
        }
        let Some((line, equivalent)) = self.line_builder.line(operation.clone()) else {
            return operation;
        };
        let programs = PROGRAM_PAIRS[self.rng.weighted(&PROGRAM_PAIR_WEIGHTS)];
        self.queue.push_back(read_revision());
        Operation::Line { line, programs, equivalent: Box::new(equivalent) }
    }

    fn maybe_as_auth_command_line(&mut self, operation: Operation) -> Operation {
        let Operation::Auth { caller, call } = &operation else { return operation };
        if !self.rng.percent(AUTH_CLI_PERCENT) {
            return operation;
        }
        let Some(line) = self.line_builder.auth_line(caller, call) else { return operation };
        let programs = PROGRAM_PAIRS[self.rng.weighted(&PROGRAM_PAIR_WEIGHTS)];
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
        // Coracle's gateway rejects unknown enum numbers.
        request.filters.retain(|&filter| FilterType::try_from(filter).is_ok());
        Operation::JsonWatch(request)
    }
}

/// A read that is sent only to get the current revision from the response header.
fn read_revision() -> Operation {
    let key = Bytes::from_static(b"a");
    Operation::Range(RangeRequest { key, count_only: true, ..Default::default() })
}
