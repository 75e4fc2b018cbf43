//! Chaos tests that kill and pause the members of a three-member cluster under load. No
//! acknowledged write may be lost, linearizable reads must not be stale, watchers must receive each
//! event exactly once, and writes must resume quickly. The same must hold while members are
//! replaced or restored from an old copy of their data.
//!
//! | variable | effect |
//! |---|---|
//! | `CORACLE_LONG=1` | 20 longer rounds of faults instead of 1 to 3, and a new seed |
//! | `CHAOS_TARGET=etcd` | the members run etcd, which checks the test itself |
//! | `CORACLE_SEED` | repeats the run that printed this seed; the timing still varies |
//!
//! The long run also measures failover time, so no other test should run concurrently with it.

use std::env;
use std::fmt::Write as _;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use coracle_core::api::etcdserverpb::{MemberAddRequest, MemberListRequest, MemberRemoveRequest};
use coracle_tests::chaos::{Load, LoadOptions, wait_for_leader};
use coracle_tests::check::check;
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir};
use coracle_tests::grpc::ClusterClient;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::scale::is_long;
use coracle_tests::scale::seed;
use coracle_tests::wait::eventually;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

/// Maximum failover time after the leader is killed. Only the long run checks it, because the short
/// run must also pass on slow or busy machines.
const FAILOVER_LIMIT: Duration = Duration::from_secs(3);
/// Maximum failover time after the leader is paused. A paused leader keeps its connections open, so
/// followers notice only the missing heartbeats. Sometimes two members campaign at the same time,
/// repeatedly.
const PAUSE_FAILOVER_LIMIT: Duration = Duration::from_secs(5);
/// How long the leader is paused. Exceeds etcd's default election timeout of 1 s, so that the
/// followers elect a new leader.
const PAUSE_DURATION: Duration = Duration::from_millis(2500);

#[test]
fn kill_leader_under_load() -> Result<()> {
    run_scenario("kill the leader", FAILOVER_LIMIT, |cluster, load, random| {
        let leader = wait_for_leader(load, cluster)?;
        cluster.kill(leader)?;
        let resumed = load.wait_for_write()?;
        load.record_member_exit(leader);
        std::thread::sleep(random.random_range(Duration::ZERO..Duration::from_millis(500)));
        cluster.restart(leader)?;
        cluster.wait_healthy()?;
        Ok(resumed)
    })
}

#[test]
fn kill_all_members_at_once() -> Result<()> {
    run_scenario("kill all members", FAILOVER_LIMIT, |cluster, load, _| {
        for index in 0..cluster.size() {
            cluster.kill(index)?;
            load.record_member_exit(index);
        }
        for index in 0..cluster.size() {
            cluster.restart(index)?;
        }
        let resumed = load.wait_for_write()?;
        cluster.wait_healthy()?;
        Ok(resumed)
    })
}

#[test]
fn pause_leader_under_load() -> Result<()> {
    // The old leader resumes believing that it is still leader, with requests queued in its
    // sockets.
    run_scenario("pause the leader", PAUSE_FAILOVER_LIMIT, |cluster, load, _| {
        let leader = wait_for_leader(load, cluster)?;
        cluster.pause(leader)?;
        let paused = Instant::now();
        let resumed = load.wait_for_write();
        std::thread::sleep(PAUSE_DURATION.saturating_sub(paused.elapsed()));
        cluster.resume(leader)?;
        cluster.wait_healthy()?;
        resumed
    })
}

#[test]
fn members_are_stopped_replaced_and_restored_from_old_copies() -> Result<()> {
    // After each snapshot the log keeps so few entries that a stopped member needs a snapshot.
    let flags = ["--snapshot-count=100", "--snapshot-catchup-entries=10"];
    let copies = TempDir::new()?;
    // The first rounds copy, restore and replace the data of one member; later ones are random.
    let mut first_rounds = [(0, 0), (0, 1), (0, 2)].into_iter();
    run_scenario_with("replace members", &flags, 3, FAILOVER_LIMIT, |cluster, load, random| {
        let drawn = (random.random_range(0..cluster.size()), random.random_range(0..3));
        let (index, action) = first_rounds.next().unwrap_or(drawn);
        let copy = copies.path().join(cluster.name(index));
        cluster.kill(index)?;
        load.record_member_exit(index);
        let resumed = load.wait_for_write()?;
        match action {
            0 => {
                if !copy.exists() {
                    copy_dir(&cluster.data_dir(index), &copy)?;
                }
                load.wait_for_operations(operations_per_round())?;
                cluster.restart(index)?;
            }
            1 if copy.exists() => {
                fs::remove_dir_all(cluster.data_dir(index))?;
                fs::rename(&copy, cluster.data_dir(index))?;
                cluster.restart(index)?;
                // If the current leader knows what this member had acknowledged, it stops the
                // member. A leader elected in the meantime just replicates the missing entries.
                if let Err(error) = cluster.wait_healthy() {
                    ensure!(cluster.has_exited(index)?, error);
                    replace_member(cluster, load, index)?;
                }
            }
            _ => {
                load.wait_for_operations(operations_per_round())?;
                replace_member(cluster, load, index)?;
                // Deletes the old copy of the data directory, because it belonged to the member
                // that was just replaced.
                if copy.exists() {
                    fs::remove_dir_all(&copy)?;
                }
            }
        }
        cluster.wait_healthy()?;
        Ok(resumed)
    })
}

/// Removes member `index` from the cluster, adds it again with the same peer URL, and starts it
/// with an empty data directory.
fn replace_member(cluster: &mut Cluster, load: &Load, index: usize) -> Result<()> {
    let endpoint = cluster.endpoint((index + 1) % cluster.size());
    let url = format!("http://{}", cluster.peer_address(index));
    // Like etcd, Coracle rejects a membership change until the other members have been connected
    // for 5 s.
    eventually("the replacement", || Ok(load.block_on(remove_and_add_member(&endpoint, &url))))?;
    cluster.restart_with_empty_data_dir(index)
}

/// Removes the member with peer URL `url`, if it is still in the cluster, and adds a new member
/// with that URL.
async fn remove_and_add_member(endpoint: &str, url: &str) -> Result<()> {
    let mut client = ClusterClient::connect(endpoint.to_owned()).await?;
    let members = client.member_list(MemberListRequest { linearizable: true }).await?;
    let members = members.into_inner().members;
    let peer_ur_ls = vec![url.to_owned()];
    if let Some(old) = members.iter().find(|member| member.peer_ur_ls == peer_ur_ls) {
        client.member_remove(MemberRemoveRequest { id: old.id }).await?;
    }
    client.member_add(MemberAddRequest { peer_ur_ls, is_learner: false }).await?;
    Ok(())
}

/// Runs several rounds of `inject_fault`, which returns how long writes were unavailable, and then
/// checks the operation history.
fn run_scenario(
    name: &str,
    limit: Duration,
    inject_fault: impl FnMut(&mut Cluster, &Load, &mut StdRng) -> Result<Duration>,
) -> Result<()> {
    run_scenario_with(name, &[], 1, limit, inject_fault)
}

/// Like [`run_scenario`], with extra member flags. `rounds` is the number of rounds in the default
/// (short) run.
fn run_scenario_with(
    name: &str,
    flags: &[&str],
    rounds: usize,
    limit: Duration,
    mut inject_fault: impl FnMut(&mut Cluster, &Load, &mut StdRng) -> Result<Duration>,
) -> Result<()> {
    let seed = seed()?;
    let rounds = if is_long() { 20 } else { rounds };
    println!("{name}: {rounds} rounds, seed {seed}");
    let kind = server_under_test()?;
    let mut cluster = Cluster::start_with(kind, 3, &[&[DEFAULT_ELECTION_TIMEOUT], flags].concat())?;
    let load = Load::start(&cluster, LoadOptions::new(seed, kind))?;
    let mut random = StdRng::seed_from_u64(seed);
    let mut gaps = Vec::new();
    for round in 1..=rounds {
        let gap = load
            .wait_for_operations(operations_per_round())
            .and_then(|()| inject_fault(&mut cluster, &load, &mut random))
            .with_context(|| format!("round {round} of seed {seed}\n{}", cluster.log_tails()))?;
        println!("round {round}: writes resumed after {gap:?}");
        gaps.push(gap);
    }
    load.wait_for_operations(operations_per_round())?;
    let (history, statistics) = load.finish().with_context(|| cluster.log_tails())?;
    println!("{statistics}");
    match check(&history) {
        Ok(report) => println!("{report}"),
        Err(violations) => {
            let mut text = format!("{name}, seed {seed}: the history is not correct\n");
            for violation in violations {
                writeln!(text, "{violation}")?;
            }
            bail!("{text}{}", cluster.log_tails());
        }
    }
    let unexpected = statistics.unexpected_failures();
    ensure!(unexpected.is_empty(), "calls failed in ways that no crash explains: {unexpected:?}");
    let longest = gaps.into_iter().max().unwrap_or_default();
    println!("{name}: writes resumed after at most {longest:?}");
    ensure!(longest < limit || !is_long(), "writes resumed only after {longest:?}, seed {seed}");
    Ok(())
}

fn operations_per_round() -> usize {
    if is_long() { 1_000 } else { 300 }
}

fn server_under_test() -> Result<ServerKind> {
    match env::var("CHAOS_TARGET").as_deref() {
        Err(_) | Ok("coracle") => Ok(ServerKind::Coracle),
        Ok("etcd") => Ok(ServerKind::Etcd),
        Ok(other) => bail!("CHAOS_TARGET is `etcd` or `coracle`, not `{other}`"),
    }
}
