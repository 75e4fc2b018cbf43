//! The latency, in round trips, of puts and linearizable gets.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::RangeRequest;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{Column, RESPONSE_TIMEOUT, put_frame};
use crate::client::{Connection, Rpc, framed};
use crate::cluster::Cluster;
use crate::load::block_on;
use crate::report::two_digits;

/// Requests per second of [`Arrivals::Poisson`].
const REQUESTS_PER_SECOND: f64 = 100.0;
const VALUE_BYTES: usize = 2000;

#[derive(Clone, Copy)]
enum Arrivals {
    /// Each request is sent when the previous response arrives.
    Sequential,
    /// Requests are sent independently of each other and of responses (a Poisson process).
    Poisson,
}

/// Runs each workload for `length`; returns the median and p99 in round trips.
pub(super) fn measure(cluster: &Cluster, round_trip: Duration, length: Duration) -> Result<Column> {
    let (endpoints, leader) = (cluster.endpoints(), cluster.leader()?);
    let (at_leader, at_follower) = (endpoints[leader], endpoints[(leader + 1) % endpoints.len()]);
    let mut column = Column::new();
    for (name, endpoint, rpc, arrivals) in [
        ("sequential puts at the leader", at_leader, Rpc::Put, Arrivals::Sequential),
        ("100 puts/s at the leader", at_leader, Rpc::Put, Arrivals::Poisson),
        ("100 gets/s at the leader", at_leader, Rpc::Range, Arrivals::Poisson),
        ("100 puts/s at a follower", at_follower, Rpc::Put, Arrivals::Poisson),
        ("100 gets/s at a follower", at_follower, Rpc::Range, Arrivals::Poisson),
    ] {
        let mut latencies = block_on(run(endpoint, rpc, arrivals, length)).context(name)?;
        ensure!(cluster.leader()? == leader, "the leader has changed during {name}");
        latencies.sort();
        let metrics = [50, 99].map(|percent| {
            two_digits(latencies[latencies.len() * percent / 100].div_duration_f64(round_trip))
        });
        eprintln!("    {name}: {}", metrics.join(", p99 "));
        column.push((name, metrics));
    }
    Ok(column)
}

async fn run(
    endpoint: SocketAddr,
    rpc: Rpc,
    arrivals: Arrivals,
    length: Duration,
) -> Result<Vec<Duration>> {
    let connection = Connection::open(endpoint).await?;
    let frame = match rpc {
        Rpc::Put => put_frame(VALUE_BYTES),
        _ => framed(&RangeRequest { key: "none".into(), ..Default::default() }),
    };
    let call = || {
        // Latency is measured from here and not from the scheduled time, because timers fire up to
        // a millisecond late. Poisson arrivals never wait for a response, so this causes no
        // coordinated omission.
        let (rpc_client, frame, started) =
            (connection.unary_client(rpc), frame.clone(), Instant::now());
        async move {
            timeout(RESPONSE_TIMEOUT, rpc_client?.call(frame)).await.context("no response")??;
            anyhow::Ok(started.elapsed())
        }
    };
    // Discard a warm-up request, which may have to open a connection between members.
    call().await?;
    let start = Instant::now();
    match arrivals {
        Arrivals::Sequential => {
            let mut latencies = vec![call().await?];
            while start.elapsed() < length {
                latencies.push(call().await?);
            }
            Ok(latencies)
        }
        Arrivals::Poisson => {
            let (mut random, mut calls) = (StdRng::seed_from_u64(1), JoinSet::new());
            let mut due = start;
            while due < start + length {
                sleep_until(due).await;
                calls.spawn_local(call());
                due += Duration::from_secs_f64(
                    -(1.0 - random.random::<f64>()).ln() / REQUESTS_PER_SECOND,
                );
            }
            calls.join_all().await.into_iter().collect()
        }
    }
}
