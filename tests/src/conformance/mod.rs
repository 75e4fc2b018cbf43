//! Differential conformance tests: send the same random requests in the same order to etcd and to
//! Coracle, and compare every response field by field.
//!
//! A *sequence* is determined by its seed: two new servers with one member each, and a number of
//! operations through gRPC, through the JSON gateway, and as command lines of `etcdctl` and
//! `coracle ctl`; some sequences include sessions with authentication. [`mixed`] combines the
//! operations that [`generate`] and [`auth`] choose, [`server`] executes them, and
//! [`mod@normalise`] removes the permitted differences. The first difference ends the sequence with
//! a report that contains the seed, the operation and both responses. Watch events are compared
//! when the sequence *settles*, that is, waits for all watchers to catch up. The [`event_log`], a
//! watcher of all keys, determines how many events each other watcher must receive.
//!
//! The reference is etcd 3.5.1. Where Coracle deliberately behaves like a newer release, the
//! difference is listed in `docs/differences.md` and handled in [`mod@normalise`] or
//! [`documented`].

pub mod auth;
pub mod coverage;
pub mod documented;
pub mod event_log;
pub mod gateways;
pub mod generate;
pub mod json;
pub mod leases;
pub mod mixed;
pub mod model;
pub mod normalise;
pub mod operation;
pub mod ranges;
pub mod rng;
pub mod scenarios;
pub mod server;
pub mod subject;
pub mod watch;

use std::collections::VecDeque;
use std::env;
use std::fmt::Write as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use crate::cli::Program;
use crate::cluster::{Cluster, ServerKind};
use crate::member::LONG_ELECTION_TIMEOUT;
use coverage::Coverage;
use event_log::{EventLog, LOG_STREAM};
use generate::{STREAMS, hashes_comparable};
use mixed::MixedGenerator;
use model::Model;
use normalise::normalise;
use operation::{Operation, Outcome};
use rng::Rng;
use server::Server;
use subject::Subject;

/// Flags of the servers in a sequence. The long election timeout raises the minimum TTL of a lease
/// to 8 s, so that no lease expires between two operations.
const FLAGS: [&str; 5] = [
    "--unsafe-no-fsync",
    "--heartbeat-interval=100",
    LONG_ELECTION_TIMEOUT,
    "--log-level=error",
    "--max-txn-ops=128",
];
/// If this environment variable is set, a sequence continues after a difference and prints all of
/// them. Later differences may be consequences of the first one.
const KEEP_GOING_ENV_VAR: &str = "CORACLE_KEEP_GOING";
/// The maximum number of times that etcd's hash is read while it differs from Coracle's.
const HASH_ATTEMPTS: u32 = 20;
const HASH_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The number of preceding operations that are included in the report of a difference.
const REPORT_CONTEXT_OPERATIONS: usize = 12;

/// The percentage of requests that are sent as JSON.
const JSON_PERCENT: usize = 30;

/// The protocol of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Grpc,
    /// JSON, except for requests without a path in etcd's gateway.
    Json,
}

/// Runs the sequence of `seed` against new servers; returns its statistics.
///
/// # Errors
/// At the first difference between etcd and `subject`, with everything that is needed to reproduce
/// it.
pub fn run_sequence(subject: Subject, seed: u64, operations: usize) -> Result<Coverage> {
    let mut generator = MixedGenerator::new(seed);
    let mut left = operations;
    let protocols = Some(Rng::new(seed.rotate_left(32)));
    compare(subject, protocols, &format!("seed {seed}"), hashes_comparable(seed), |model| {
        if left == 0 && generator.may_end() {
            return None;
        }
        left = left.saturating_sub(1);
        Some(generator.next(model))
    })
}

/// Runs fixed operations, for cases that random ones reach too rarely.
///
/// # Errors
/// Like [`run_sequence`].
pub fn run_scenario(subject: Subject, name: &str, operations: Vec<Operation>) -> Result<Coverage> {
    let mut operations = operations.into_iter();
    compare(subject, None, name, false, |_| operations.next())
}

/// Executes the operations that `next` generates on two fresh servers. If `protocols` is set, it
/// randomly selects operations to send as JSON.
fn compare(
    subject: Subject,
    protocol_rng: Option<Rng>,
    name: &str,
    hashes_comparable: bool,
    mut next: impl FnMut(&Model) -> Option<Operation>,
) -> Result<Coverage> {
    let (reference, subject_cluster) = thread::scope(|scope| {
        let reference = scope.spawn(|| Cluster::start_with(ServerKind::Etcd, 1, &FLAGS));
        let subject = subject.start(&FLAGS);
        (reference.join().expect("starting a cluster does not panic"), subject)
    });
    let (reference, running) = (reference?, subject_cluster?);
    let subject_cluster = &running.cluster;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut comparison = Comparison {
            reference: Server::connect("etcd", &reference, STREAMS + 1).await?,
            subject: Server::connect("the subject", subject_cluster, STREAMS + 1).await?,
            subject_kind: subject,
            model: Model::new(),
            event_log: EventLog::new(),
            coverage: Coverage::default(),
            recent_operations: VecDeque::new(),
            protocol_rng,
            hashes_comparable,
            differences: 0,
        };
        comparison.run(name, &mut next).await
    });
    result.with_context(|| {
        format!("logs:\n{}\n{}", reference.log_tails(), subject_cluster.log_tails())
    })
}

/// Two servers that receive the same operations.
struct Comparison {
    reference: Server,
    subject: Server,
    subject_kind: Subject,
    model: Model,
    event_log: EventLog,
    coverage: Coverage,
    /// The most recent operations, each with its index and the reference's response.
    recent_operations: VecDeque<(usize, Operation, Outcome)>,
    /// Chooses between gRPC and JSON; `None` for gRPC only.
    protocol_rng: Option<Rng>,
    hashes_comparable: bool,
    /// The number of differences that were printed without ending the sequence
    /// ([`KEEP_GOING_ENV_VAR`]).
    differences: usize,
}

impl Comparison {
    async fn run(
        &mut self,
        name: &str,
        next: &mut impl FnMut(&Model) -> Option<Operation>,
    ) -> Result<Coverage> {
        self.event_log.start(&mut self.reference, &mut self.subject).await?;
        let mut index = 0;
        while let Some(operation) = next(&self.model) {
            self.step(index, operation).await.with_context(|| self.report(name, index))?;
            index += 1;
        }
        // A sequence ends by waiting for all watchers to catch up, so that all events are compared.
        self.step(index, Operation::Settle).await.with_context(|| self.report(name, index))?;
        ensure!(self.differences == 0, "{} differences (printed above)", self.differences);
        Ok(std::mem::take(&mut self.coverage))
    }

    async fn step(&mut self, index: usize, operation: Operation) -> Result<()> {
        let in_json = self.protocol_rng.as_mut().is_some_and(|rng| rng.percent(JSON_PERCENT));
        let protocol = if in_json { Protocol::Json } else { Protocol::Grpc };
        let known = documented::response(&operation, self.model.revision);
        if known.is_some() && self.subject_kind == Subject::Etcd {
            return Ok(());
        }
        // A standby's alarms are its own, and do not stop the writes that it forwards.
        let effect = match &operation {
            Operation::Line { equivalent, .. } => equivalent,
            operation => operation,
        };
        if matches!(effect, Operation::Alarm { .. }) && self.subject_kind == Subject::StandbyOfEtcd
        {
            return Ok(());
        }
        let (mut expected, mut actual) = match known {
            Some(known) => (known, self.subject.execute(&operation, protocol).await?),
            None => self.execute_on_both(&operation, protocol).await?,
        };
        if protocol == Protocol::Json {
            self.coverage.count_json();
        }
        self.alias_lease(&mut expected, &mut actual, &operation);
        if self.hashes_comparable && matches!(operation, Operation::HashKv(_)) {
            self.compare_hashes(index, &operation, &mut expected, &actual).await?;
        }
        normalise(&operation, &mut expected);
        normalise(&operation, &mut actual);
        if expected != actual {
            let [expected, actual] = format_around_difference(&expected, &actual);
            let request = truncated(&format!("{operation:?}"));
            let difference =
                format!("  etcd answers    {expected}\n  subject answers {actual}\n  to {request}");
            ensure!(env::var_os(KEEP_GOING_ENV_VAR).is_some(), "{difference}");
            eprintln!("operation {index}: {difference}");
            self.differences += 1;
        }
        self.coverage.count(&operation, &expected);
        self.event_log.track(&operation, &expected, &self.model);
        if matches!(operation, Operation::WatchReset { stream: LOG_STREAM }) {
            self.event_log.start(&mut self.reference, &mut self.subject).await?;
        }
        self.observe(&operation, &mut expected);
        self.recent_operations.push_back((index, operation, expected));
        if self.recent_operations.len() > REPORT_CONTEXT_OPERATIONS {
            self.recent_operations.pop_front();
        }
        Ok(())
    }

    /// Records in the coverage whether the hashes match. etcd deletes compacted revisions in the
    /// background, and until then its hash may still cover them, so the request to etcd is retried
    /// on a mismatch.
    async fn compare_hashes(
        &mut self,
        index: usize,
        operation: &Operation,
        expected: &mut Outcome,
        actual: &Outcome,
    ) -> Result<()> {
        for attempt in 1..=HASH_ATTEMPTS {
            let (Outcome::HashKv(one), Outcome::HashKv(other)) = (&*expected, actual) else {
                break;
            };
            if one.hash == other.hash {
                self.coverage.hashes.0 += 1;
                break;
            }
            if attempt == HASH_ATTEMPTS {
                eprintln!("operation {index}: hashes differ at {operation:?}: {one:?}, {other:?}");
                self.coverage.hashes.1 += 1;
                break;
            }
            sleep(HASH_RETRY_DELAY).await;
            *expected = self.reference.execute(operation, Protocol::Grpc).await?;
        }
        Ok(())
    }

    /// Executes `operation` on both servers; returns the reference's response and the subject's.
    async fn execute_on_both(
        &mut self,
        operation: &Operation,
        protocol: Protocol,
    ) -> Result<(Outcome, Outcome)> {
        let (reference, subject) = (&mut self.reference, &mut self.subject);
        match operation {
            Operation::Settle => self.event_log.settle(reference, subject, &self.model).await,
            Operation::JsonWatch(request) => {
                let expectation = self.event_log.expectation(request, &self.model);
                let (one, other) = tokio::join!(
                    reference.json_watch(request.clone(), expectation),
                    subject.json_watch(request.clone(), expectation)
                );
                let to_text = |server: &Server, (created, received)| {
                    let mut events = Outcome::Settled(vec![received]);
                    server.leases.from_server(&mut events);
                    normalise(operation, &mut events);
                    let mut created = Outcome::Watch(created);
                    normalise(operation, &mut created);
                    Outcome::Text(format!("{created:?} {events:?}"))
                };
                let mut one = one?;
                self.event_log.fill_prev_kvs(request, &self.model, &mut one.1);
                Ok((to_text(reference, one), to_text(subject, other?)))
            }
            Operation::Line { line, programs, equivalent } => {
                let outcomes = thread::scope(|scope| {
                    let expected = scope.spawn(|| reference.run(programs[0], line, equivalent));
                    let actual = subject.run(programs[1], line, equivalent);
                    (expected.join().expect("a line does not panic"), actual)
                });
                let outcomes = [outcomes.0?, outcomes.1?];
                // Where etcdctl itself crashes there is nothing to compare.
                let crashed = |(program, outcome): (&Program, &Outcome)| {
                    *program == Program::Etcdctl && has_crashed(outcome)
                };
                match programs.iter().zip(&outcomes).any(crashed) {
                    true => Ok((Outcome::Done, Outcome::Done)),
                    false => Ok(outcomes.into()),
                }
            }
            operation => {
                let (expected, actual) = tokio::join!(
                    reference.execute(operation, protocol),
                    subject.execute(operation, protocol)
                );
                Ok((
                    expected.with_context(|| format!("etcd failed at {operation:?}"))?,
                    actual.with_context(|| format!("the subject failed at {operation:?}"))?,
                ))
            }
        }
    }

    /// Updates the model. For a command line, only its success or failure is used.
    fn observe(&mut self, operation: &Operation, outcome: &mut Outcome) {
        match operation {
            Operation::Line { equivalent, .. } if outcome.is_ok() => {
                self.model.observe(equivalent, &mut Outcome::Done);
            }
            Operation::Line { .. } => {}
            operation => self.model.observe(operation, outcome),
        }
    }

    /// Assigns an alias to a lease whose id the servers have just chosen.
    fn alias_lease(&mut self, expected: &mut Outcome, actual: &mut Outcome, operation: &Operation) {
        let name = self.model.next_lease_alias;
        match (operation, expected, actual) {
            (
                Operation::LeaseGrant(request),
                Outcome::LeaseGrant(one),
                Outcome::LeaseGrant(other),
            ) if request.id == 0 => {
                for (server, id) in [(&mut self.reference, one), (&mut self.subject, other)] {
                    server.leases.register(name, id.id);
                    server.shell.register_lease(id.id);
                    id.id = name;
                }
            }
            (Operation::Line { line, .. }, expected, actual)
                if line.captures.is_some() && expected.is_ok() && actual.is_ok() =>
            {
                for server in [&mut self.reference, &mut self.subject] {
                    server.leases.register(name, server.shell.last_lease().unwrap_or_default());
                }
            }
            _ => {}
        }
    }

    fn report(&self, name: &str, index: usize) -> String {
        let mut report = format!(
            "operation {index} of {name} differs (store at revision {}, compacted at {})\n\
             before it:\n",
            self.model.revision, self.model.compacted
        );
        for (index, operation, outcome) in &self.recent_operations {
            let _ = writeln!(report, "  {index}: {}", truncated(&format!("{operation:?}")));
            let _ = writeln!(report, "      → {}", truncated(&format!("{outcome:?}")));
        }
        report
    }
}

/// Whether a Go program printed a panic.
fn has_crashed(outcome: &Outcome) -> bool {
    let Outcome::CommandOutput(lines) = outcome else { return false };
    lines.iter().any(|line| line.starts_with("panic: "))
}

/// Truncates long strings; some values are several megabytes long.
fn truncated(text: &str) -> String {
    const MAX_CHARS: usize = 4_000;
    match text.char_indices().nth(MAX_CHARS) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None => text.to_string(),
    }
}

/// Formats both responses. Long ones are trimmed to start shortly before their first difference.
fn format_around_difference(expected: &Outcome, actual: &Outcome) -> [String; 2] {
    const CONTEXT_CHARS: usize = 2_000;
    let texts = [expected, actual].map(|outcome| format!("{outcome:?}"));
    let equal = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
    let skipped = equal.saturating_sub(CONTEXT_CHARS);
    let mark = if skipped > 0 { "…" } else { "" };
    texts.map(|text| format!("{mark}{}", truncated(&String::from_iter(text.chars().skip(skipped)))))
}
