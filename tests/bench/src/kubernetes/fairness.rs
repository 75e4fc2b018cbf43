//! Measures whether large lists delay small requests, make leases expire or cause elections.
//!
//! The leader of three members serves the large requests and the [`Bystanders`], because it also
//! manages the leases and sends the heartbeats. Only one system runs at a time.

use std::cell::Cell;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::RangeResponse;
use futures_util::future::try_join_all;
use prost::Message;
use rustix::process::{Pid, Signal, kill_process};

use super::Sizes;
use super::bystanders::{BystanderStats, Bystanders};
use super::objects::{PODS_PREFIX, object_count_for, prefix_range};
use super::store::{Store, Target, setup};
use crate::client::{CALL_TIMEOUT, Rpc, framed};
use crate::cluster::{Programs, SYSTEMS};
use crate::load::{block_on, quantile};
use crate::meter::{self, memory_of};
use crate::report::Unit;

const LISTERS: usize = 10;
/// The maximum encoded size of a response header: its tag and length, and four numbers.
const MAX_HEADER_BYTES: usize = 2 + 4 * 11;
/// The delay before a client retries.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A pause that exceeds both an election timeout and the time that either system takes to flush
/// acknowledged writes.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The number and total duration of the large requests.
struct ListStats {
    completed: usize,
    failed: usize,
    time: Duration,
}

/// The results of the workload on one system.
struct FairnessResult {
    list_stats: ListStats,
    bystander_stats: BystanderStats,
    /// The peak memory of the member that served the requests.
    memory: u64,
    leader_outcome: LeaderOutcome,
}

enum LeaderOutcome {
    /// The leader exceeded the memory cap and was killed after this time.
    Killed(Duration),
    /// The leader survived, and the term grew by this number.
    Elections(u64),
}

/// Runs the lists on both systems; returns the table.
pub(super) fn measure(programs: &Programs, sizes: &Sizes) -> Result<String> {
    let Sizes { list_megabytes, list_seconds, .. } = sizes;
    let name = format!("{LISTERS} clients list {list_megabytes} MB for {list_seconds} s");
    let mut text = "\n| 3 members | system | large requests | small requests, p99 | longest | \
                    failed requests | expired leases | elections | the leader's memory |\n\
                    |---|---|--:|--:|--:|--:|--:|--:|--:|\n"
        .to_owned();
    for system in SYSTEMS {
        let outcome = run_lists(&mut Store::start(programs, system, 3, setup())?, sizes)
            .with_context(|| format!("{name}, against {system}"))?;
        let row = format!("| {name} | {system} | {} |\n", cells(&outcome, sizes).join(" | "));
        eprint!("{row}");
        text += &row;
    }
    Ok(text)
}

/// Formats the cells of a row. If the leader was killed, the latencies cover only the time until
/// then, and failures, expired leases and elections are omitted as meaningless.
fn cells(outcome: &FairnessResult, sizes: &Sizes) -> [String; 7] {
    let FairnessResult { list_stats, bystander_stats, memory, leader_outcome } = outcome;
    let seconds = |time: &Duration| Unit::Time.format(time.as_secs_f64());
    let [p99, longest] = [0.99, 1.0]
        .map(|fraction| Unit::Time.format(quantile(&bystander_stats.latency, fraction) / 1e3));
    let (time, counts, memory) = match leader_outcome {
        LeaderOutcome::Killed(time) => {
            let cap = sizes.cap_megabytes as f64 / 1e3;
            let memory = format!("over {cap} GB: killed after {}", seconds(time));
            (time, ["–"; 3].map(String::from), memory)
        }
        LeaderOutcome::Elections(elections) => {
            let failed = list_stats.failed + bystander_stats.failed;
            let counts = [failed as u64, bystander_stats.expired_leases as u64, *elections];
            (
                &list_stats.time,
                counts.map(|count| count.to_string()),
                Unit::Bytes.format(*memory as f64),
            )
        }
    };
    let [failed, expired, elections] = counts;
    let large = format!("{} in {}", list_stats.completed, seconds(time));
    [large, p99, longest, failed, expired, elections, memory]
}

fn run_lists(store: &mut Store, sizes: &Sizes) -> Result<FairnessResult> {
    store.fill(object_count_for(sizes.list_megabytes as f64 * 1e6))?;
    let kvs: Vec<_> = store.objects.values().cloned().collect();
    let length = RangeResponse { count: kvs.len() as i64, kvs, ..Default::default() }.encoded_len();
    run_with_bystanders(store, sizes.cap_megabytes * 1_000_000, |target, is_killed| {
        let (start, completed, failed) = (Instant::now(), Cell::new(0), Cell::new(0));
        let lister = async || {
            let mut rpc_client = target.connect().await?.unary_client(Rpc::Range)?;
            while start.elapsed().as_secs() < sizes.list_seconds && !is_killed() {
                let list = async {
                    rpc_client.send(framed(&prefix_range(PODS_PREFIX))).await?.discard().await
                };
                match tokio::time::timeout(CALL_TIMEOUT, list).await.context("a list hangs")? {
                    Ok(received) => {
                        let is_correct = (length..=length + MAX_HEADER_BYTES).contains(&received);
                        ensure!(
                            is_correct,
                            "a list has {received} bytes, and its objects {length}"
                        );
                        completed.update(|count| count + 1);
                    }
                    Err(_) => {
                        failed.update(|count| count + 1);
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
            Ok(())
        };
        block_on(try_join_all((0..LISTERS).map(|_| lister())))?;
        Ok(ListStats { completed: completed.get(), failed: failed.get(), time: start.elapsed() })
    })
}

/// Runs `work` against the leader, while the bystanders run, and kills the leader if its memory
/// exceeds `cap` bytes. `work` can ask whether this has happened.
fn run_with_bystanders(
    store: &mut Store,
    cap: u64,
    work: impl FnOnce(&Target, &dyn Fn() -> bool) -> Result<ListStats>,
) -> Result<FairnessResult> {
    thread::sleep(SETTLE_TIME);
    let leader = store.cluster.leader()?;
    let target = Target::plain(store.cluster.endpoints()[leader]);
    let process = store.cluster.process_ids()[leader];
    let id = Pid::from_raw(process.try_into()?).context("the leader has no process")?;
    let first_term = max_term(store)?;
    let bystanders = Bystanders::prepare(&target)?;
    let (start, killed) = (Instant::now(), OnceLock::new());
    let sample = || {
        let memory = memory_of(process);
        if memory > cap && killed.set(start.elapsed()).is_ok() {
            // This fails only if the process has already exited.
            let _ = kill_process(id, Signal::KILL);
        }
        memory
    };
    let (memory, (bystander_stats, work)) = meter::peak(sample, || {
        let is_killed = || killed.get().is_some();
        meter::with_background(|is_done| bystanders.run(is_done), || work(&target, &is_killed))
    });
    let leader_outcome = match killed.get() {
        Some(time) => LeaderOutcome::Killed(*time),
        None => {
            store.cluster.check_running()?;
            LeaderOutcome::Elections(max_term(store)? - first_term)
        }
    };
    Ok(FairnessResult {
        list_stats: work?,
        bystander_stats: bystander_stats?,
        memory,
        leader_outcome,
    })
}

/// The highest term of all members.
fn max_term(store: &Store) -> Result<u64> {
    let mut max = 0;
    for endpoint in store.cluster.endpoints() {
        max = max.max(Target::plain(endpoint).status()?.raft_term);
    }
    Ok(max)
}
