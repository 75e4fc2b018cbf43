//! Failover time: how long writes are unavailable when the leader fails or stops.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};

use super::{Column, RESPONSE_TIMEOUT, put_frame};
use crate::client::{Connection, Rpc};
use crate::cluster::Cluster;
use crate::load::{block_on, median};
use crate::report::Unit;

const FAULTS: [(&str, Signal); 3] =
    [("kill -9", Signal::KILL), ("a power loss", Signal::STOP), ("a planned stop", Signal::TERM)];
/// The number of log entries written before the first fault, with `FILL_CONCURRENCY` puts in
/// flight.
const PREFILL_ENTRIES: usize = 5000;
const FILL_CONCURRENCY: usize = 1000;
const VALUE_BYTES: usize = 100;
/// The time between the starts of two puts, which is the resolution of the measurement.
const PUT_INTERVAL: Duration = Duration::from_millis(5);
/// How long puts run before a fault: an election timeout, plus a random fraction of a heartbeat
/// interval.
const WARMUP_MILLIS: std::ops::Range<u64> = 1000..1100;

/// Injects each fault `repetitions` times; returns the median and maximum failover time.
pub(super) fn measure(cluster: &mut Cluster, repetitions: usize) -> Result<Column> {
    let endpoint = cluster.endpoints()[cluster.leader()?];
    block_on(fill_log(endpoint))?;
    let (mut random, mut column) = (StdRng::seed_from_u64(1), Column::new());
    for (name, signal) in FAULTS {
        let mut outages = Vec::new();
        for _ in 0..repetitions {
            let leader = cluster.leader()?;
            let warmup = Duration::from_millis(random.random_range(WARMUP_MILLIS));
            let outage = block_on(measure_outage(cluster, leader, signal, warmup)).context(name)?;
            eprintln!("    {name}: {}", Unit::Time.format(outage.as_secs_f64()));
            outages.push(outage.as_secs_f64());
            cluster.restart_member(leader)?;
        }
        let metrics = [median(&mut outages), outages.into_iter().fold(0.0, f64::max)];
        column.push((name, metrics.map(|seconds| Unit::Time.format(seconds))));
    }
    Ok(column)
}

/// Prefills the log, so that the results reveal whether a new leader has to search for the end of
/// each follower's log.
async fn fill_log(endpoint: SocketAddr) -> Result<()> {
    let connection = Connection::open(endpoint).await?;
    let call = async |_| connection.unary_client(Rpc::Put)?.call(put_frame(VALUE_BYTES)).await;
    for _ in 0..PREFILL_ENTRIES / FILL_CONCURRENCY {
        let puts = try_join_all((0..FILL_CONCURRENCY).map(call));
        timeout(RESPONSE_TIMEOUT, puts).await.context("no response to a put")??;
    }
    Ok(())
}

/// Sends `signal` to the leader after `warmup`; returns how long writes were unavailable.
async fn measure_outage(
    cluster: &mut Cluster,
    leader: usize,
    signal: Signal,
    warmup: Duration,
) -> Result<Duration> {
    let mut survivors = cluster.endpoints();
    survivors.remove(leader);
    let mut puts = PutStream::connect(survivors).await?;
    let last_before = puts.run_until_acknowledged(Instant::now() + warmup).await?;
    cluster.signal(leader, signal)?;
    let fault = Instant::now();
    if signal != Signal::TERM {
        return Ok(puts.run_until_acknowledged(fault).await? - fault);
    }
    // A stopping leader still commits for a while, so the outage can begin at any time.
    while !cluster.has_exited(leader)? {
        ensure!(fault.elapsed() < RESPONSE_TIMEOUT, "the leader does not stop");
        puts.send_next().await?;
    }
    puts.run_until_acknowledged(Instant::now()).await?;
    let mut times: Vec<_> = puts.acknowledged.iter().map(|put| put.completed).collect();
    times.retain(|time| *time >= last_before);
    times.sort();
    times
        .array_windows()
        .map(|&[before, after]| after - before)
        .max()
        .context("no acknowledgements")
}

struct AcknowledgedPut {
    started: Instant,
    completed: Instant,
}

/// Sends puts at a fixed rate, round-robin to several members. No put waits for another, and none
/// is retried.
struct PutStream {
    connections: Vec<Connection>,
    timer: Interval,
    in_flight: JoinSet<Option<AcknowledgedPut>>,
    acknowledged: Vec<AcknowledgedPut>,
}

impl PutStream {
    async fn connect(endpoints: Vec<SocketAddr>) -> Result<PutStream> {
        let connections = try_join_all(endpoints.into_iter().map(Connection::open)).await?;
        let mut timer = interval(PUT_INTERVAL);
        timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Ok(PutStream { connections, timer, in_flight: JoinSet::new(), acknowledged: Vec::new() })
    }

    /// Sends the next put when it is due, and collects those that have completed.
    async fn send_next(&mut self) -> Result<()> {
        self.timer.tick().await;
        self.connections.rotate_left(1);
        let mut rpc_client = self.connections[0].unary_client(Rpc::Put)?;
        self.in_flight.spawn_local(async move {
            let started = Instant::now();
            // Puts may fail while there is no leader.
            rpc_client.call(put_frame(VALUE_BYTES)).await.ok()?;
            Some(AcknowledgedPut { started, completed: Instant::now() })
        });
        while let Some(outcome) = self.in_flight.try_join_next() {
            self.acknowledged.extend(outcome?);
        }
        Ok(())
    }

    /// Continues until a put that began after `time` is acknowledged; returns the time of the
    /// acknowledgement.
    async fn run_until_acknowledged(&mut self, time: Instant) -> Result<Instant> {
        loop {
            ensure!(time.elapsed() < RESPONSE_TIMEOUT, "no put succeeds for {RESPONSE_TIMEOUT:?}");
            self.send_next().await?;
            let later = self.acknowledged.iter().filter(|put| put.started >= time);
            if let Some(first) = later.map(|put| put.completed).min() {
                return Ok(first);
            }
        }
    }
}
