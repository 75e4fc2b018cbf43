//! How many round trips a client waits for puts and linearizable gets.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coracle_api::etcdserverpb::RangeRequest;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::{ANSWER_LIMIT, Column, put};
use crate::client::{Connection, Rpc, framed};
use crate::cluster::Cluster;
use crate::load::block_on;
use crate::report::two_digits;

/// Requests per second of [`Pace::Random`].
const RATE: f64 = 100.0;
const VALUE_BYTES: usize = 2000;

#[derive(Clone, Copy)]
enum Pace {
    /// Each request follows the answer to the last.
    InARow,
    /// Requests begin independently of each other and of answers (a Poisson process).
    Random,
}

/// Runs each load for `length`; returns the median and p99 in round trips.
pub(super) fn measure(cluster: &Cluster, round_trip: Duration, length: Duration) -> Result<Column> {
    let (endpoints, number) = (cluster.endpoints(), cluster.leader()?);
    let (at_leader, at_follower) = (endpoints[number], endpoints[(number + 1) % endpoints.len()]);
    let mut column = Column::new();
    for (name, endpoint, rpc, pace) in [
        ("sequential puts at the leader", at_leader, Rpc::Put, Pace::InARow),
        ("100 puts/s at the leader", at_leader, Rpc::Put, Pace::Random),
        ("100 gets/s at the leader", at_leader, Rpc::Range, Pace::Random),
        ("100 puts/s at a follower", at_follower, Rpc::Put, Pace::Random),
        ("100 gets/s at a follower", at_follower, Rpc::Range, Pace::Random),
    ] {
        let mut waits = block_on(run(endpoint, rpc, pace, length)).context(name)?;
        ensure!(cluster.leader()? == number, "the leader has changed during {name}");
        waits.sort();
        let figures = [50, 99].map(|percent| {
            two_digits(waits[waits.len() * percent / 100].div_duration_f64(round_trip))
        });
        eprintln!("    {name}: {}", figures.join(", p99 "));
        column.push((name, figures));
    }
    Ok(column)
}

async fn run(at: SocketAddr, rpc: Rpc, pace: Pace, length: Duration) -> Result<Vec<Duration>> {
    let connection = Connection::open(at).await?;
    let frame = match rpc {
        Rpc::Put => put(VALUE_BYTES),
        _ => framed(&RangeRequest { key: "none".into(), ..Default::default() }),
    };
    let call = || {
        // The wait counts from here and not from when it was due, because timers fire up to a
        // millisecond late. No answer delays a random request, so this hides no stall.
        let (caller, frame, began) = (connection.caller(rpc), frame.clone(), Instant::now());
        async move {
            timeout(ANSWER_LIMIT, caller?.call(frame)).await.context("no answer")??;
            anyhow::Ok(began.elapsed())
        }
    };
    // The first request may have to open a connection between members.
    call().await?;
    let start = Instant::now();
    match pace {
        Pace::InARow => {
            let mut waits = vec![call().await?];
            while start.elapsed() < length {
                waits.push(call().await?);
            }
            Ok(waits)
        }
        Pace::Random => {
            let (mut random, mut calls) = (StdRng::seed_from_u64(1), JoinSet::new());
            let mut due = start;
            while due < start + length {
                sleep_until(due).await;
                calls.spawn_local(call());
                due += Duration::from_secs_f64(-(1.0 - random.random::<f64>()).ln() / RATE);
            }
            calls.join_all().await.into_iter().collect()
        }
    }
}
