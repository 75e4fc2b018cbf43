//! Sends the same random requests to etcd and to Coracle; see [`coracle_tests::conformance`].
//!
//! | variable | effect |
//! |---|---|
//! | `CORACLE_LONG=1` | `same_answers_as_etcd` has new seeds and longer sequences |
//! | `CORACLE_SEED=n` | it runs the sequences of this seed and the next one |
//! | `CORACLE_OPS=n` | number of operations in a sequence; 5000 repeats one of the long run |
//! | `CORACLE_PARALLEL=n` | number of sequences that run at the same time |
//! | `CORACLE_KEEP_GOING=1` | continues after a difference and lists all of them |
//! | `CORACLE_SUBJECT=etcd` | compares etcd with itself, which checks the test |

use std::env;
use std::time::Instant;

use anyhow::{Result, ensure};
use coracle_tests::cluster::Kind;
use coracle_tests::conformance::coverage::Coverage;
use coracle_tests::conformance::operation::Operation;
use coracle_tests::conformance::{run_scenario, run_sequence, scenarios};
use coracle_tests::extent::FIXED_SEED;
use coracle_tests::extent::{is_long, number, seed};

/// The number of operations in a sequence of the default run, and of the long run.
const SHORT_OPERATIONS: usize = 600;
const OPERATIONS: usize = 5_000;
/// The parts of the long run, and the sequences in each; together they have 1,000,000 operations.
const PARTS: u64 = 4;
const SEQUENCES_PER_PART: u64 = 50;
/// How many sequences run at the same time. Some wait for watches and processes while others
/// compute.
const PARALLEL: usize = 4;
/// How often each operation, option and error of keys, leases, watches and members must occur in a
/// long run.
const LONG_MINIMUM: u64 = 1_000;
/// How often the operations and errors in [`RARE`] must occur. Defragmentations stop the server,
/// resets drop watchers, and commands are processes, so sequences contain few of them. Requests of
/// users occur only in sessions, and some errors only once per session.
const LONG_MINIMUM_OF_RARE: u64 = 20;
const RARE: [&str; 12] = [
    "Defragment",
    "watch reset",
    "2 auth: authentication failed, password was given for no password user",
    "3 etcdserver: invalid auth management",
    "3 etcdserver: permission not given",
    "3 etcdserver: role name is empty",
    "9 etcdserver: permission is not granted to the role",
    "9 etcdserver: role is not granted to the user",
    "9 etcdserver: role name already exists",
    "9 etcdserver: root user does not exist",
    "9 etcdserver: root user does not have root role",
    "9 etcdserver: user name not found",
];
/// The other operations that a long run must contain.
const FREQUENT: [&str; 24] = [
    "Range",
    "Put",
    "DeleteRange",
    "Txn",
    "Compact",
    "LeaseGrant",
    "LeaseRevoke",
    "LeaseKeepAlive",
    "LeaseTimeToLive",
    "LeaseLeases",
    "HashKV",
    "Status",
    "MemberList",
    "MemberAdd",
    "MemberRemove",
    "MemberUpdate",
    "MemberPromote",
    "MoveLeader",
    "Alarm",
    "watch create",
    "watch cancel",
    "watch progress",
    "watch settle",
    "watch in JSON",
];
/// Among some hundred hashes, etcd 3.5.1 disagrees with itself about one (DIFF-H1). More
/// differences would be Coracle's.
const HASHES_PER_DIFFERENT_ONE: u64 = 10;
/// The lowest percentage of operations that must succeed.
const LEAST_SUCCESS: u64 = 60;

fn subject() -> Kind {
    match env::var("CORACLE_SUBJECT").as_deref() {
        Ok("etcd") => Kind::Etcd,
        _ => Kind::Coracle,
    }
}

/// Only sequences of even seeds compare hashes, so there are two.
#[test]
#[ignore = "needs etcd"]
fn same_answers_as_etcd() -> Result<()> {
    let seed = seed()?;
    compare(&[seed, seed + 1], if is_long() { OPERATIONS } else { SHORT_OPERATIONS }).map(drop)
}

/// Compares the responses to the operations of a scenario.
fn scenario(name: &str, operations: Vec<Operation>) {
    if let Err(error) = run_scenario(subject(), name, operations) {
        panic!("{error:#}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn watch_08_large_responses() {
    scenario("large watch responses", scenarios::large_watch_responses());
}

#[test]
#[ignore = "needs etcd"]
fn lease_04_expiry() {
    scenario("lease expiry", scenarios::lease_expiry());
}

fn compare(seeds: &[u64], operations: usize) -> Result<Coverage> {
    let operations = number("CORACLE_OPS")?.map_or(operations, |count| count as usize);
    println!("seeds {seeds:?}, CORACLE_OPS={operations}");
    let start = Instant::now();
    let coverage = run_all(seeds, operations)?;
    println!("{coverage}in {:.1?}", start.elapsed());
    ensure!(
        coverage.success_percent() >= LEAST_SUCCESS,
        "only {} % of the operations succeeded",
        coverage.success_percent()
    );
    let (equal, different) = coverage.hashes;
    ensure!(equal > 0, "no hashes were found equal; {different} differ");
    ensure!(
        different * HASHES_PER_DIFFERENT_ONE <= equal + different,
        "{different} hashes differ, {equal} are equal"
    );
    Ok(coverage)
}

fn run_all(seeds: &[u64], operations: usize) -> Result<Coverage> {
    let subject = subject();
    let parallel = number("CORACLE_PARALLEL")?.map_or(PARALLEL, |count| count as usize);
    let mut total = Coverage::default();
    let results = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..parallel)
            .map(|worker| {
                scope.spawn(move || {
                    let mine = seeds.iter().skip(worker).step_by(parallel);
                    mine.map(|seed| {
                        let result = run_sequence(subject, *seed, operations);
                        println!(
                            "seed {seed}: {}",
                            if result.is_ok() { "equal" } else { "DIFFERENT" }
                        );
                        result
                    })
                    .collect::<Vec<_>>()
                })
            })
            .collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("no panic")).collect::<Vec<_>>()
    });
    let mut differences = Vec::new();
    for result in results {
        match result {
            Ok(coverage) => total.add(&coverage),
            Err(error) => differences.push(format!("{error:#}")),
        }
    }
    ensure!(
        differences.is_empty(),
        "{total}{} sequences differ:\n{}",
        differences.len(),
        differences.join("\n\n")
    );
    Ok(total)
}

fn ensure_everything_met(coverage: &Coverage) -> Result<()> {
    let is_missing = |name: &&str| {
        !coverage.operations.contains_key(*name) && !coverage.errors.contains_key(*name)
    };
    let missing: Vec<_> = FREQUENT.into_iter().chain(RARE).filter(is_missing).collect();
    ensure!(missing.is_empty(), "never met: {missing:#?}");
    let rare: Vec<String> = [&coverage.operations, &coverage.options, &coverage.errors]
        .into_iter()
        .flatten()
        .filter(|(name, count)| **count < least_of(name) / PARTS)
        .map(|(name, count)| format!("{name}: {count}"))
        .collect();
    ensure!(rare.is_empty(), "met less often than a long run has to: {rare:#?}");
    Ok(())
}

fn least_of(name: &str) -> u64 {
    let by_people_or_process = ["ctl", "auth"].iter().any(|kind| name.starts_with(kind));
    if by_people_or_process || RARE.contains(&name) { LONG_MINIMUM_OF_RARE } else { LONG_MINIMUM }
}

/// These send thousands of requests.
mod long {
    use super::*;

    /// Each part must reach its share of the minimum counts.
    fn part(index: u64) -> Result<()> {
        let first = FIXED_SEED + index * SEQUENCES_PER_PART;
        let seeds = Vec::from_iter(first..first + SEQUENCES_PER_PART);
        ensure_everything_met(&compare(&seeds, OPERATIONS)?)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_1() -> Result<()> {
        part(0)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_2() -> Result<()> {
        part(1)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_3() -> Result<()> {
        part(2)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_4() -> Result<()> {
        part(3)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn watch_03_long_catch_up() {
        scenario("long catch-up", scenarios::long_catch_up());
    }
}
