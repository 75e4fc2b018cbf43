//! Sends the same random requests to etcd and to Coracle; see [`coracle_tests::conformance`].
//!
//! | variable | effect |
//! |---|---|
//! | `CORACLE_LONG=1` | `same_responses_as_etcd` uses new seeds and longer sequences |
//! | `CORACLE_SEED=n` | that test runs the sequences of this seed and the next one |
//! | `CORACLE_OPS=n` | number of operations in a sequence; 5000 repeats one of the long run |
//! | `CORACLE_PARALLEL=n` | number of sequences that run at the same time |
//! | `CORACLE_KEEP_GOING=1` | continues after a mismatch and lists all mismatches |
//! | `CORACLE_SUBJECT=etcd` | compares etcd with itself, which checks the test |
//! | `CORACLE_SUBJECT=standby` | compares etcd with a standby of another etcd |

use std::env;
use std::time::Instant;

use anyhow::{Result, ensure};
use coracle_tests::conformance::coverage::Coverage;
use coracle_tests::conformance::operation::Operation;
use coracle_tests::conformance::subject::Subject;
use coracle_tests::conformance::{run_scenario, run_sequence, scenarios};
use coracle_tests::scale::FIXED_SEED;
use coracle_tests::scale::{env_number, is_long, seed};

/// The number of operations in a sequence of the default run, and of the long run.
const DEFAULT_RUN_OPERATIONS: usize = 600;
const LONG_RUN_OPERATIONS: usize = 5_000;
/// The long run is split into `SHARDS` tests of `SEQUENCES_PER_SHARD` sequences each, for a total
/// of 1,000,000 operations.
const SHARDS: u64 = 4;
const SEQUENCES_PER_SHARD: u64 = 50;
/// Number of sequences that run concurrently. Some wait for watches and processes while others use
/// the CPU.
const PARALLEL_SEQUENCES: usize = 4;
/// Minimum number of times that each KV, lease, watch and membership operation, option and error
/// must occur in a long run.
const COVERAGE_MIN: u64 = 1_000;
/// Minimum count for the operations and errors in [`RARE_CASES`]. Defragmentation blocks the
/// server, resets drop watchers, and CLI commands spawn processes, so sequences contain few of
/// them. Authenticated requests occur only in auth sessions, and some errors only once per session.
const RARE_COVERAGE_MIN: u64 = 20;
const RARE_CASES: [&str; 12] = [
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
/// The operations, other than those in `RARE_CASES`, that a long run must contain.
const FREQUENT_OPERATIONS: [&str; 24] = [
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
/// At most one in this many hashes may mismatch. etcd 3.5.1 itself returns an inconsistent hash
/// about once in a few hundred (DIFF-H1), so more mismatches indicate a bug in Coracle.
const HASHES_PER_MISMATCH: u64 = 10;
/// The lowest percentage of operations that must succeed.
const SUCCESS_PERCENT_MIN: u64 = 60;

fn server_under_test() -> Subject {
    match env::var("CORACLE_SUBJECT").as_deref() {
        Ok("etcd") => Subject::Etcd,
        Ok("standby") => Subject::StandbyOfEtcd,
        _ => Subject::Coracle,
    }
}

/// Runs two consecutive seeds, because only sequences with an even seed compare hashes.
#[test]
#[ignore = "needs etcd"]
fn same_responses_as_etcd() -> Result<()> {
    compare_two_sequences(server_under_test())
}

#[test]
#[ignore = "needs etcd"]
fn same_responses_through_a_standby_of_etcd() -> Result<()> {
    compare_two_sequences(Subject::StandbyOfEtcd)?;
    let operations = scenarios::lease_expiry();
    run_scenario(Subject::StandbyOfEtcd, "lease expiry", operations).map(drop)
}

fn compare_two_sequences(subject: Subject) -> Result<()> {
    let (seed, length) =
        (seed()?, if is_long() { LONG_RUN_OPERATIONS } else { DEFAULT_RUN_OPERATIONS });
    compare_sequences(subject, &[seed, seed + 1], length).map(drop)
}

/// Compares the responses to the operations of a scenario.
fn scenario(name: &str, operations: Vec<Operation>) {
    if let Err(error) = run_scenario(server_under_test(), name, operations) {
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

fn compare_sequences(subject: Subject, seeds: &[u64], operations: usize) -> Result<Coverage> {
    let operations = env_number("CORACLE_OPS")?.map_or(operations, |count| count as usize);
    println!("seeds {seeds:?}, CORACLE_OPS={operations}");
    let start = Instant::now();
    let coverage = run_sequences(subject, seeds, operations)?;
    println!("{coverage}in {:.1?}", start.elapsed());
    ensure!(
        coverage.success_percent() >= SUCCESS_PERCENT_MIN,
        "only {} % of the operations succeeded",
        coverage.success_percent()
    );
    let (equal, different) = coverage.hashes;
    ensure!(equal > 0, "no hashes were found equal; {different} differ");
    ensure!(
        different * HASHES_PER_MISMATCH <= equal + different,
        "{different} hashes differ, {equal} are equal"
    );
    Ok(coverage)
}

fn run_sequences(subject: Subject, seeds: &[u64], operations: usize) -> Result<Coverage> {
    let parallel =
        env_number("CORACLE_PARALLEL")?.map_or(PARALLEL_SEQUENCES, |count| count as usize);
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

fn ensure_full_coverage(coverage: &Coverage) -> Result<()> {
    let is_missing = |name: &&str| {
        !coverage.operations.contains_key(*name) && !coverage.errors.contains_key(*name)
    };
    let missing: Vec<_> =
        FREQUENT_OPERATIONS.into_iter().chain(RARE_CASES).filter(is_missing).collect();
    ensure!(missing.is_empty(), "never met: {missing:#?}");
    let rare: Vec<String> = [&coverage.operations, &coverage.options, &coverage.errors]
        .into_iter()
        .flatten()
        .filter(|(name, count)| **count < required_count(name) / SHARDS)
        .map(|(name, count)| format!("{name}: {count}"))
        .collect();
    ensure!(rare.is_empty(), "met less often than a long run has to: {rare:#?}");
    Ok(())
}

fn required_count(name: &str) -> u64 {
    let is_ctl_or_auth = ["ctl", "auth"].iter().any(|kind| name.starts_with(kind));
    if is_ctl_or_auth || RARE_CASES.contains(&name) { RARE_COVERAGE_MIN } else { COVERAGE_MIN }
}

/// Long-running tests, which send thousands of requests.
mod long {
    use super::*;

    /// Runs one shard of the long run, which must reach its share of the minimum coverage counts.
    fn run_shard(index: u64) -> Result<()> {
        let first = FIXED_SEED + index * SEQUENCES_PER_SHARD;
        let seeds = Vec::from_iter(first..first + SEQUENCES_PER_SHARD);
        ensure_full_coverage(&compare_sequences(server_under_test(), &seeds, LONG_RUN_OPERATIONS)?)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_1() -> Result<()> {
        run_shard(0)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_2() -> Result<()> {
        run_shard(1)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_3() -> Result<()> {
        run_shard(2)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn sequences_4() -> Result<()> {
        run_shard(3)
    }

    #[test]
    #[ignore = "needs --long and etcd"]
    fn watch_03_long_catch_up() {
        scenario("long catch-up", scenarios::long_catch_up());
    }
}
