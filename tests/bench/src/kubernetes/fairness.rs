//! Whether large lists delay small requests, end leases or cause elections.
//!
//! The leader of three members serves the large requests and the [`Bystanders`], because it also
//! keeps the leases and sends the heartbeats. Only one system runs at a time.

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
use super::bystanders::{Bystanders, Experience};
use super::objects::{PODS, below, count_for};
use super::store::{Store, Target, setup};
use crate::client::{CALL_LIMIT, Rpc, framed};
use crate::cluster::{Programs, SYSTEMS};
use crate::load::{block_on, quantile};
use crate::meter::{self, memory_of};
use crate::report::Unit;

const LISTERS: usize = 10;
/// The most bytes that the header of a response takes: its tag and length, and four numbers.
const HEADER_MAX: usize = 2 + 4 * 11;
/// The pause of a client before it tries again.
const RETRY: Duration = Duration::from_millis(100);
/// Longer than an election timeout, and than both systems take to write what they have confirmed.
const PAUSE: Duration = Duration::from_secs(2);

/// The large requests of a load.
struct Work {
    completed: usize,
    failed: usize,
    time: Duration,
}

/// One load on one system.
struct Outcome {
    work: Work,
    experience: Experience,
    /// The highest memory of the member that served the requests.
    memory: u64,
    end: End,
}

enum End {
    /// The member passed the cap after this time.
    Killed(Duration),
    /// The term grew by this number.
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
        let outcome = lists(&mut Store::start(programs, system, 3, setup())?, sizes)
            .with_context(|| format!("{name}, against {system}"))?;
        let row = format!("| {name} | {system} | {} |\n", cells(&outcome, sizes).join(" | "));
        eprint!("{row}");
        text += &row;
    }
    Ok(text)
}

/// After a kill, the latencies are those until then, and failures, leases and elections say nothing
/// about the server.
fn cells(outcome: &Outcome, sizes: &Sizes) -> [String; 7] {
    let Outcome { work, experience, memory, end } = outcome;
    let seconds = |time: &Duration| Unit::Time.show(time.as_secs_f64());
    let [p99, longest] =
        [0.99, 1.0].map(|share| Unit::Time.show(quantile(&experience.latency, share) / 1e3));
    let (time, counts, memory) = match end {
        End::Killed(time) => {
            let cap = sizes.cap_megabytes as f64 / 1e3;
            let memory = format!("over {cap} GB: killed after {}", seconds(time));
            (time, ["–"; 3].map(String::from), memory)
        }
        End::Elections(elections) => {
            let failed = work.failed + experience.failed;
            let counts = [failed as u64, experience.expired_leases as u64, *elections];
            (&work.time, counts.map(|count| count.to_string()), Unit::Bytes.show(*memory as f64))
        }
    };
    let [failed, expired, elections] = counts;
    let large = format!("{} in {}", work.completed, seconds(time));
    [large, p99, longest, failed, expired, elections, memory]
}

fn lists(store: &mut Store, sizes: &Sizes) -> Result<Outcome> {
    store.fill(count_for(sizes.list_megabytes as f64 * 1e6))?;
    let kvs: Vec<_> = store.objects.values().cloned().collect();
    let length = RangeResponse { count: kvs.len() as i64, kvs, ..Default::default() }.encoded_len();
    observe(store, sizes.cap_megabytes * 1_000_000, |target, is_killed| {
        let (start, completed, failed) = (Instant::now(), Cell::new(0), Cell::new(0));
        let lister = async || {
            let mut caller = target.connect().await?.caller(Rpc::Range)?;
            while start.elapsed().as_secs() < sizes.list_seconds && !is_killed() {
                let list = async { caller.send(framed(&below(PODS))).await?.discard().await };
                match tokio::time::timeout(CALL_LIMIT, list).await.context("a list hangs")? {
                    Ok(received) => {
                        let is_right = (length..=length + HEADER_MAX).contains(&received);
                        ensure!(is_right, "a list has {received} bytes, and its objects {length}");
                        completed.update(|count| count + 1);
                    }
                    Err(_) => {
                        failed.update(|count| count + 1);
                        tokio::time::sleep(RETRY).await;
                    }
                }
            }
            Ok(())
        };
        block_on(try_join_all((0..LISTERS).map(|_| lister())))?;
        Ok(Work { completed: completed.get(), failed: failed.get(), time: start.elapsed() })
    })
}

/// Runs `work` against the leader, beside the bystanders, and kills the leader if its memory passes
/// `cap` bytes. `work` can ask whether this has happened.
fn observe(
    store: &mut Store,
    cap: u64,
    work: impl FnOnce(&Target, &dyn Fn() -> bool) -> Result<Work>,
) -> Result<Outcome> {
    thread::sleep(PAUSE);
    let leader = store.cluster.leader()?;
    let target = Target::plain(store.cluster.endpoints()[leader]);
    let process = store.cluster.processes()[leader];
    let id = Pid::from_raw(process.try_into()?).context("the leader has no process")?;
    let first_term = term(store)?;
    let bystanders = Bystanders::prepare(&target)?;
    let (start, killed) = (Instant::now(), OnceLock::new());
    let sample = || {
        let memory = memory_of(process);
        if memory > cap && killed.set(start.elapsed()).is_ok() {
            // This fails only if the process has already ended.
            let _ = kill_process(id, Signal::KILL);
        }
        memory
    };
    let (memory, (experience, work)) = meter::highest(sample, || {
        let is_killed = || killed.get().is_some();
        meter::beside(|is_done| bystanders.run(is_done), || work(&target, &is_killed))
    });
    let end = match killed.get() {
        Some(time) => End::Killed(*time),
        None => {
            store.cluster.check_running()?;
            End::Elections(term(store)? - first_term)
        }
    };
    Ok(Outcome { work: work?, experience: experience?, memory, end })
}

/// The highest term of all members.
fn term(store: &Store) -> Result<u64> {
    let mut highest = 0;
    for endpoint in store.cluster.endpoints() {
        highest = highest.max(Target::plain(endpoint).status()?.raft_term);
    }
    Ok(highest)
}
