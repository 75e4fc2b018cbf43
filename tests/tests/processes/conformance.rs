//! Sends the same random requests to etcd and to Coracle; see [`coracle_tests::conformance`].
//!
//! | variable | effect |
//! |---|---|
//! | `CORACLE_LONG=1` | 1,000,000 operations; each option and error must occur often enough |
//! | `CORACLE_SEED=n` | runs the sequence of this seed; a long run begins with it |
//! | `CORACLE_OPS=n` | number of operations in a sequence |
//! | `CORACLE_SEQUENCES=n` | number of sequences in a long run |
//! | `CORACLE_PARALLEL=n` | number of sequences that run at the same time |
//! | `CORACLE_KEEP_GOING=1` | continues after a difference and lists all of them |
//! | `CORACLE_SUBJECT=etcd` | compares etcd with itself, which checks the test |

use std::env;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::Kind;
use coracle_tests::conformance::coverage::Coverage;
use coracle_tests::conformance::operation::Operation;
use coracle_tests::conformance::{run_scenario, run_sequence, scenarios};
use coracle_tests::extent::FIXED_SEED;

/// The seed that is part of every run.
const FIXED_SEED: u64 = 20_260_801;
/// The number of operations in a sequence, unless the environment sets another.
const OPERATIONS: usize = 5_000;
/// The number of operations in the short run's other sequences. The one with a new seed may find
/// differences before the next long run.
const FRESH_OPERATIONS: usize = 500;
/// The number of sequences in a long run; together they have 1,000,000 operations.
const LONG_SEQUENCES: u64 = 200;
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

fn number(name: &str) -> Result<Option<u64>> {
    match env::var(name) {
        Ok(text) => Ok(Some(text.parse().with_context(|| format!("{name} must be a number"))?)),
        Err(_) => Ok(None),
    }
}

fn subject() -> Kind {
    match env::var("CORACLE_SUBJECT").as_deref() {
        Ok("etcd") => Kind::Etcd,
        _ => Kind::Coracle,
    }
}

/// The seeds of a short run: two fixed ones, and one from the current time. Only sequences of even
/// seeds compare hashes.
fn short_seeds() -> Vec<u64> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    vec![FIXED_SEED, FIXED_SEED + 1, now.as_millis() as u64]
}

#[test]
#[ignore = "needs etcd"]
fn same_answers_as_etcd() {
    if let Err(error) = compare() {
        panic!("{error:#}");
    }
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

#[test]
#[ignore = "needs etcd"]
fn watch_03_long_catch_up() {
    scenario("long catch-up", scenarios::long_catch_up());
}

fn compare() -> Result<()> {
    let long = number("CORACLE_LONG")?.is_some_and(|value| value > 0);
    let operations = number("CORACLE_OPS")?.map_or(OPERATIONS, |count| count as usize);
    let sequences = number("CORACLE_SEQUENCES")?.unwrap_or(LONG_SEQUENCES);
    let seeds = match (number("CORACLE_SEED")?, long) {
        (Some(seed), false) => vec![seed],
        (None, false) => short_seeds(),
        (seed, true) => (seed.unwrap_or(FIXED_SEED)..).take(sequences as usize).collect(),
    };
    let whole = long || seeds.len() == 1;
    let fresh = if whole { operations } else { operations.min(FRESH_OPERATIONS) };
    println!("seeds {seeds:?}, {operations} operations of the first, {fresh} of the others");
    let start = Instant::now();
    let coverage = run_all(&seeds, operations, fresh)?;
    println!("{coverage}in {:.1?}", start.elapsed());
    ensure!(
        coverage.success_percent() >= LEAST_SUCCESS,
        "only {} % of the operations succeeded",
        coverage.success_percent()
    );
    let (equal, different) = coverage.hashes;
    // A sequence that is repeated alone may be one that compares no hashes.
    ensure!(equal > 0 || seeds.len() == 1, "no hashes were found equal; {different} differ");
    ensure!(
        different * HASHES_PER_DIFFERENT_ONE <= equal + different,
        "{different} hashes differ, {equal} are equal"
    );
    if long && sequences >= LONG_SEQUENCES {
        ensure_everything_met(&coverage)?;
    }
    Ok(())
}

fn run_all(seeds: &[u64], operations: usize, fresh: usize) -> Result<Coverage> {
    let subject = subject();
    let parallel = number("CORACLE_PARALLEL")?.map_or(PARALLEL, |count| count as usize);
    let length = |seed: u64| if seed == seeds[0] { operations } else { fresh };
    let mut total = Coverage::default();
    let results = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..parallel)
            .map(|worker| {
                scope.spawn(move || {
                    let mine = seeds.iter().skip(worker).step_by(parallel);
                    mine.map(|seed| {
                        let result = run_sequence(subject, *seed, length(*seed));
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
        .filter(|(name, count)| **count < least_of(name))
        .map(|(name, count)| format!("{name}: {count}"))
        .collect();
    ensure!(rare.is_empty(), "met less often than a long run has to: {rare:#?}");
    Ok(())
}

fn least_of(name: &str) -> u64 {
    let by_people_or_process = ["ctl", "auth"].iter().any(|kind| name.starts_with(kind));
    if by_people_or_process || RARE.contains(&name) { LONG_MINIMUM_OF_RARE } else { LONG_MINIMUM }
}
