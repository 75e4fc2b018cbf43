//! Differential conformance tests: send the same random requests in the same order to etcd and to
//! Coracle, and compare every response field by field.
//!
//! A *sequence* is determined by its seed: two new servers with one member each, and a number of
//! operations through gRPC, through the JSON gateway, and as command lines of `etcdctl` and
//! `coracle ctl`; some sequences include sessions with authentication. [`everything`] combines the
//! operations that [`generate`] and [`auth`] choose, [`server`] carries them out, and
//! [`mod@normalise`] removes what may differ. The first difference ends the sequence with a report
//! that contains the seed, the operation and both responses. Watch events are compared when the
//! sequence *settles*: a *tape*, which is a watcher of all keys, shows how many events each other
//! watcher must receive.
//!
//! The reference is etcd 3.5.1. Where Coracle deliberately behaves like a newer release, the
//! difference is listed in `docs/differences.md` and handled in [`mod@normalise`] or
//! [`documented`].

pub mod auth;
pub mod coverage;
pub mod dice;
pub mod documented;
pub mod everything;
pub mod gateways;
pub mod generate;
pub mod json;
pub mod leases;
pub mod model;
pub mod normalise;
pub mod operation;
pub mod ranges;
pub mod scenarios;
pub mod server;
pub mod tape;
pub mod watch;

use std::collections::VecDeque;
use std::env;
use std::fmt::Write as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::sleep;

use crate::cli::Program;
use crate::cluster::{Cluster, Kind};
use crate::member::LONG_ELECTIONS;
use coverage::Coverage;
use dice::Dice;
use everything::Everything;
use generate::{STREAMS, hashes_comparable};
use model::Model;
use normalise::normalise;
use operation::{Answer, Operation};
use server::Server;
use tape::Tape;

/// Flags of the servers in a sequence. The long election timeout raises the minimum TTL of a lease
/// to 8 s, so that no lease expires between two operations.
const FLAGS: [&str; 5] = [
    "--unsafe-no-fsync",
    "--heartbeat-interval=100",
    LONG_ELECTIONS,
    "--log-level=error",
    "--max-txn-ops=128",
];
/// If this environment variable is set, a sequence continues after a difference and prints all of
/// them. Later differences may be consequences of the first one.
const KEEP_GOING: &str = "CORACLE_KEEP_GOING";
/// How often etcd's hash is read again if it differs from Coracle's, and the pause between the
/// attempts.
const HASH_ATTEMPTS: u32 = 20;
const HASH_PAUSE: Duration = Duration::from_millis(100);
/// The number of earlier operations in the report of a difference.
const CONTEXT: usize = 12;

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
/// At the first difference between etcd and `subject`, with everything that is needed to repeat it.
pub fn run_sequence(subject: Kind, seed: u64, operations: usize) -> Result<Coverage> {
    let mut generator = Everything::new(seed);
    let mut left = operations;
    let protocols = Some(Dice::new(seed.rotate_left(32)));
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
pub fn run_scenario(subject: Kind, name: &str, operations: Vec<Operation>) -> Result<Coverage> {
    let mut operations = operations.into_iter();
    compare(subject, None, name, false, |_| operations.next())
}

/// Carries out the operations that `next` chooses on new servers. With `protocols`, some of them
/// are sent as JSON.
fn compare(
    subject: Kind,
    protocols: Option<Dice>,
    name: &str,
    hashes_comparable: bool,
    mut next: impl FnMut(&Model) -> Option<Operation>,
) -> Result<Coverage> {
    let (reference, subject_cluster) = thread::scope(|scope| {
        let reference = scope.spawn(|| Cluster::start_with(Kind::Etcd, 1, &FLAGS));
        let subject = Cluster::start_with(subject, 1, &FLAGS);
        (reference.join().expect("starting a cluster does not panic"), subject)
    });
    let (reference, subject_cluster) = (reference?, subject_cluster?);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let mut comparison = Comparison {
            reference: Server::connect("etcd", &reference, STREAMS + 1).await?,
            subject: Server::connect("the subject", &subject_cluster, STREAMS + 1).await?,
            subject_kind: subject,
            model: Model::new(),
            tape: Tape::new(),
            coverage: Coverage::default(),
            recent: VecDeque::new(),
            protocols,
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
    subject_kind: Kind,
    model: Model,
    tape: Tape,
    coverage: Coverage,
    /// The last operations, with the reference's responses.
    recent: VecDeque<(usize, Operation, Answer)>,
    /// Chooses between gRPC and JSON; `None` for gRPC only.
    protocols: Option<Dice>,
    hashes_comparable: bool,
    /// The number of differences that were printed without ending the sequence ([`KEEP_GOING`]).
    differences: usize,
}

impl Comparison {
    async fn run(
        &mut self,
        name: &str,
        next: &mut impl FnMut(&Model) -> Option<Operation>,
    ) -> Result<Coverage> {
        self.tape.start(&mut self.reference, &mut self.subject).await?;
        let mut index = 0;
        while let Some(operation) = next(&self.model) {
            self.step(index, operation).await.with_context(|| self.report(name, index))?;
            index += 1;
        }
        // A sequence ends with settling, so that all events are compared.
        self.step(index, Operation::Settle).await.with_context(|| self.report(name, index))?;
        ensure!(self.differences == 0, "{} differences (printed above)", self.differences);
        Ok(std::mem::take(&mut self.coverage))
    }

    async fn step(&mut self, index: usize, operation: Operation) -> Result<()> {
        let in_json = self.protocols.as_mut().is_some_and(|dice| dice.percent(JSON_PERCENT));
        let protocol = if in_json { Protocol::Json } else { Protocol::Grpc };
        let known = documented::answer(&operation, self.model.revision);
        if known.is_some() && self.subject_kind == Kind::Etcd {
            return Ok(());
        }
        let (mut expected, mut actual) = match known {
            Some(known) => (known, self.subject.execute(&operation, protocol).await?),
            None => self.both(&operation, protocol).await?,
        };
        if protocol == Protocol::Json {
            self.coverage.in_json();
        }
        self.name_lease(&mut expected, &mut actual, &operation);
        if self.hashes_comparable && matches!(operation, Operation::HashKv(_)) {
            self.compare_hashes(index, &operation, &mut expected, &actual).await?;
        }
        normalise(&operation, &mut expected);
        normalise(&operation, &mut actual);
        if expected != actual {
            let [expected, actual] = around_difference(&expected, &actual);
            let request = shortened(&format!("{operation:?}"));
            let difference =
                format!("  etcd answers    {expected}\n  subject answers {actual}\n  to {request}");
            if env::var_os(KEEP_GOING).is_none() {
                bail!("{difference}");
            }
            eprintln!("operation {index}: {difference}");
            self.differences += 1;
        }
        self.coverage.count(&operation, &expected);
        self.tape.follow(&operation, &expected, &self.model);
        self.observe(&operation, &mut expected);
        self.recent.push_back((index, operation, expected));
        if self.recent.len() > CONTEXT {
            self.recent.pop_front();
        }
        Ok(())
    }

    /// Counts whether the hashes are equal. etcd deletes compacted revisions in the background, and
    /// until then its hash may cover revisions that no longer exist, so its hash is read
    /// repeatedly.
    async fn compare_hashes(
        &mut self,
        index: usize,
        operation: &Operation,
        expected: &mut Answer,
        actual: &Answer,
    ) -> Result<()> {
        for attempt in 1..=HASH_ATTEMPTS {
            let (Answer::HashKv(one), Answer::HashKv(other)) = (&*expected, actual) else { break };
            if one.hash == other.hash {
                self.coverage.hashes.0 += 1;
                break;
            }
            if attempt == HASH_ATTEMPTS {
                eprintln!("operation {index}: hashes differ at {operation:?}: {one:?}, {other:?}");
                self.coverage.hashes.1 += 1;
                break;
            }
            sleep(HASH_PAUSE).await;
            *expected = self.reference.execute(operation, Protocol::Grpc).await?;
        }
        Ok(())
    }

    /// The responses of both servers.
    async fn both(
        &mut self,
        operation: &Operation,
        protocol: Protocol,
    ) -> Result<(Answer, Answer)> {
        let (reference, subject) = (&mut self.reference, &mut self.subject);
        match operation {
            Operation::Settle => self.tape.settle(reference, subject, &self.model).await,
            Operation::WatchInJson(request) => {
                let due = self.tape.due(request, &self.model);
                let (one, other) = tokio::join!(
                    reference.watch_in_json(request.clone(), due),
                    subject.watch_in_json(request.clone(), due)
                );
                let told = |server: &Server, (created, received)| {
                    let mut events = Answer::Settled(vec![received]);
                    server.leases.from_server(&mut events);
                    normalise(operation, &mut events);
                    let mut created = Answer::Watch(created);
                    normalise(operation, &mut created);
                    Answer::Told(format!("{created:?} {events:?}"))
                };
                let mut one = one?;
                self.tape.correct(request, &self.model, &mut one.1);
                Ok((told(reference, one), told(subject, other?)))
            }
            Operation::Line { line, programs, says } => {
                let answers = thread::scope(|scope| {
                    let expected = scope.spawn(|| reference.run(programs[0], line, says));
                    let actual = subject.run(programs[1], line, says);
                    (expected.join().expect("a line does not panic"), actual)
                });
                let answers = [answers.0?, answers.1?];
                // Where etcdctl itself crashes there is nothing to compare.
                let crashed = |(program, answer): (&Program, &Answer)| {
                    *program == Program::Etcdctl && has_crashed(answer)
                };
                match programs.iter().zip(&answers).any(crashed) {
                    true => Ok((Answer::Done, Answer::Done)),
                    false => Ok(answers.into()),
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

    /// Updates the model. From the output of commands it only learns whether they succeeded.
    fn observe(&mut self, operation: &Operation, answer: &mut Answer) {
        match operation {
            Operation::Line { says, .. } if answer.is_ok() => {
                self.model.observe(says, &mut Answer::Done);
            }
            Operation::Line { .. } => {}
            operation => self.model.observe(operation, answer),
        }
    }

    /// Names a lease whose id the servers have just chosen.
    fn name_lease(&mut self, expected: &mut Answer, actual: &mut Answer, operation: &Operation) {
        let name = self.model.next_lease_name;
        match (operation, expected, actual) {
            (
                Operation::LeaseGrant(request),
                Answer::LeaseGrant(one),
                Answer::LeaseGrant(other),
            ) if request.id == 0 => {
                for (server, id) in [(&mut self.reference, one), (&mut self.subject, other)] {
                    server.leases.learn(name, id.id);
                    server.shell.learn_lease(id.id);
                    id.id = name;
                }
            }
            (Operation::Line { line, .. }, expected, actual)
                if line.captures.is_some() && expected.is_ok() && actual.is_ok() =>
            {
                for server in [&mut self.reference, &mut self.subject] {
                    server.leases.learn(name, server.shell.last_lease().unwrap_or_default());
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
        for (index, operation, answer) in &self.recent {
            let _ = writeln!(report, "  {index}: {}", shortened(&format!("{operation:?}")));
            let _ = writeln!(report, "      → {}", shortened(&format!("{answer:?}")));
        }
        report
    }
}

/// Whether a Go program printed a panic.
fn has_crashed(answer: &Answer) -> bool {
    matches!(answer, Answer::Printed(lines) if lines.iter().any(|line| line.starts_with("panic: ")))
}

/// Shortens long texts; some values have several megabytes.
fn shortened(text: &str) -> String {
    const LONGEST: usize = 4_000;
    match text.char_indices().nth(LONGEST) {
        Some((cut, _)) => format!("{}…", &text[..cut]),
        None => text.to_string(),
    }
}

/// Both answers as text. Long ones begin shortly before their first difference.
fn around_difference(expected: &Answer, actual: &Answer) -> [String; 2] {
    const BEFORE: usize = 2_000;
    let texts = [expected, actual].map(|answer| format!("{answer:?}"));
    let equal = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
    let skipped = equal.saturating_sub(BEFORE);
    let mark = if skipped > 0 { "…" } else { "" };
    texts.map(|text| format!("{mark}{}", shortened(&String::from_iter(text.chars().skip(skipped)))))
}
