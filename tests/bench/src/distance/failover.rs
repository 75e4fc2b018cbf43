//! How long a cluster acknowledges no writes when its leader ends.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::{ANSWER_LIMIT, Column, put};
use crate::client::{Connection, Rpc};
use crate::cluster::Cluster;
use crate::load::{block_on, median};
use crate::report::Unit;

const FAULTS: [(&str, Signal); 3] =
    [("kill -9", Signal::KILL), ("a power loss", Signal::STOP), ("a planned stop", Signal::TERM)];
/// Entries in the log before the first fault, and how many of them are put at once.
const ENTRIES: usize = 5000;
const AT_ONCE: usize = 1000;
const VALUE_BYTES: usize = 100;
/// The time between the beginnings of two puts, which is the resolution of the figures.
const PUT_INTERVAL: Duration = Duration::from_millis(5);
/// How long puts run before a fault: an election timeout, and a random part of a heartbeat.
const CALM_MILLIS: std::ops::Range<u64> = 1000..1100;

/// Causes each fault so many times; returns the median and the longest time without writes.
pub(super) fn measure(cluster: &mut Cluster, repetitions: usize) -> Result<Column> {
    let endpoint = cluster.endpoints()[cluster.leader()?];
    block_on(fill_log(endpoint))?;
    let (mut random, mut column) = (StdRng::seed_from_u64(1), Column::new());
    for (name, signal) in FAULTS {
        let mut pauses = Vec::new();
        for _ in 0..repetitions {
            let number = cluster.leader()?;
            let calm = Duration::from_millis(random.random_range(CALM_MILLIS));
            let pause = block_on(pause(cluster, number, signal, calm)).context(name)?;
            eprintln!("    {name}: {}", Unit::Time.show(pause.as_secs_f64()));
            pauses.push(pause.as_secs_f64());
            cluster.restart_member(number)?;
        }
        let figures = [median(&mut pauses), pauses.into_iter().fold(0.0, f64::max)];
        column.push((name, figures.map(|seconds| Unit::Time.show(seconds))));
    }
    Ok(column)
}

/// Makes the log long, so that it shows if a new leader has to search for its followers' ends.
async fn fill_log(endpoint: SocketAddr) -> Result<()> {
    let connection = Connection::open(endpoint).await?;
    let call = async |_| connection.caller(Rpc::Put)?.call(put(VALUE_BYTES)).await;
    for _ in 0..ENTRIES / AT_ONCE {
        let puts = try_join_all((0..AT_ONCE).map(call));
        timeout(ANSWER_LIMIT, puts).await.context("no answer to a put")??;
    }
    Ok(())
}

/// Sends `signal` to the leader after the time `calm`; returns the time without writes.
async fn pause(
    cluster: &mut Cluster,
    leader: usize,
    signal: Signal,
    calm: Duration,
) -> Result<Duration> {
    let mut survivors = cluster.endpoints();
    survivors.remove(leader);
    let mut puts = Puts::to(survivors).await?;
    let last_before = puts.until_acknowledged(Instant::now() + calm).await?;
    cluster.signal(leader, signal)?;
    let fault = Instant::now();
    if signal != Signal::TERM {
        return Ok(puts.until_acknowledged(fault).await? - fault);
    }
    // A stopping leader still commits for a while, so the pause can begin at any time.
    while !cluster.has_ended(leader)? {
        ensure!(fault.elapsed() < ANSWER_LIMIT, "the leader does not stop");
        puts.begin_next().await?;
    }
    puts.until_acknowledged(Instant::now()).await?;
    let mut times: Vec<_> = puts.acknowledged.iter().map(|put| put.ended).collect();
    times.retain(|time| *time >= last_before);
    times.sort();
    times.windows(2).map(|pair| pair[1] - pair[0]).max().context("no acknowledgements")
}

struct Acknowledged {
    began: Instant,
    ended: Instant,
}

/// Puts at a fixed rate, at several members by turns. None waits for another or is repeated.
struct Puts {
    connections: Vec<Connection>,
    timer: Interval,
    running: JoinSet<Option<Acknowledged>>,
    acknowledged: Vec<Acknowledged>,
}

impl Puts {
    async fn to(endpoints: Vec<SocketAddr>) -> Result<Puts> {
        let connections = try_join_all(endpoints.into_iter().map(Connection::open)).await?;
        let mut timer = interval(PUT_INTERVAL);
        timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Ok(Puts { connections, timer, running: JoinSet::new(), acknowledged: Vec::new() })
    }

    /// Begins a put when it is due, and collects those that have ended.
    async fn begin_next(&mut self) -> Result<()> {
        self.timer.tick().await;
        self.connections.rotate_left(1);
        let mut caller = self.connections[0].caller(Rpc::Put)?;
        self.running.spawn_local(async move {
            let began = Instant::now();
            // Puts may fail while there is no leader.
            caller.call(put(VALUE_BYTES)).await.ok()?;
            Some(Acknowledged { began, ended: Instant::now() })
        });
        while let Some(outcome) = self.running.try_join_next() {
            self.acknowledged.extend(outcome?);
        }
        Ok(())
    }

    /// Continues until a put that began after `time` is acknowledged; returns when that was.
    async fn until_acknowledged(&mut self, time: Instant) -> Result<Instant> {
        loop {
            ensure!(time.elapsed() < ANSWER_LIMIT, "no put succeeds for {ANSWER_LIMIT:?}");
            self.begin_next().await?;
            let later = self.acknowledged.iter().filter(|put| put.began >= time);
            if let Some(first) = later.map(|put| put.ended).min() {
                return Ok(first);
            }
        }
    }
}
