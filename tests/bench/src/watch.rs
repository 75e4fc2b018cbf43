//! Watch fan-out: many watchers of one key, and puts to that key at a fixed rate.
//!
//! Each put causes one event per watcher. The rate is fixed, so that both systems do the same work.
//! The workload measures the server's CPU per event, and the latency of each event from the time
//! its put was due until the watcher received it. Each watcher must receive each event exactly
//! once; otherwise the workload fails.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use coracle_api::etcdserverpb::watch_request::RequestUnion;
use coracle_api::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use futures_util::future::select_all;
use h2::SendStream;
use hdrhistogram::Histogram;
use prost::Message;
use tokio::sync::Notify;

use crate::client::{Connection, ResponseStream, Rpc, framed};
use crate::load::{RunResult, block_on, connect, histogram};
use crate::process;
use crate::schedule::Schedule;

/// How long the last events may take after the last put.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct WatchWorkload {
    pub(crate) connections: usize,
    /// Watch RPCs, spread over the connections.
    pub(crate) streams: usize,
    /// Watchers, spread over the streams.
    pub(crate) watchers: usize,
    /// Puts per second.
    pub(crate) rate: f64,
    pub(crate) duration: Duration,
    /// Bytes per value, at least the 8 that carry the put's number.
    pub(crate) value_size: usize,
}

/// Runs one watch workload; each event counts as one operation.
pub(crate) fn run(
    load: &WatchWorkload,
    endpoints: &[SocketAddr],
    servers: &[u32],
) -> Result<RunResult> {
    block_on(run_async(load, endpoints, servers))
}

async fn run_async(
    load: &WatchWorkload,
    endpoints: &[SocketAddr],
    servers: &[u32],
) -> Result<RunResult> {
    let puts = (load.rate * load.duration.as_secs_f64()) as u64;
    // A key that only this run uses, so that it receives no events of an earlier run.
    let key: Bytes = format!("watched-{:016x}", rand::random::<u64>()).into();
    let tracker = Rc::new(EventTracker {
        pending_events: Cell::new(puts * load.watchers as u64),
        scheduled_at: RefCell::new(Vec::with_capacity(puts as usize)),
        latency: RefCell::new(histogram()?),
        done: Notify::new(),
    });
    let connections = connect(endpoints, load.connections).await?;
    let mut readers = Vec::new();
    // The sending halves stay open, because closing one cancels its watches.
    let mut senders = Vec::new();
    for number in 0..load.streams {
        let watchers = watchers_of_stream(load, number);
        let connection = &connections[number % connections.len()];
        let (sender, messages) = open_stream(connection, &key, watchers).await?;
        senders.push(sender);
        readers.push(tokio::task::spawn_local(read(messages, tracker.clone())));
    }

    let own_pid = [std::process::id()];
    let (server_before, client_before) = (process::cpu(servers)?, process::cpu(&own_pid)?);
    let start = Instant::now();
    let writing = write(load, &key, puts, &tracker, &connections[0]);
    tokio::time::timeout(load.duration + GRACE_PERIOD, async {
        writing.await?;
        while tracker.pending_events.get() > 0 {
            tokio::select! {
                            () = tracker.done.notified() => {}
                            // A reader exits only with an error.
            (ended, ..) = select_all(&mut readers) => return ended?,
                        }
        }
        anyhow::Ok(())
    })
    .await
    .with_context(|| format!("{} events have not arrived", tracker.pending_events.get()))??;
    let duration = start.elapsed();
    let (server_after, client_after) = (process::cpu(servers)?, process::cpu(&own_pid)?);

    let latency = tracker.latency.borrow().clone();
    Ok(RunResult {
        operations: latency.len(),
        duration,
        server_cpu: server_after.saturating_sub(server_before),
        client_cpu: client_after.saturating_sub(client_before),
        latency,
    })
}

fn watchers_of_stream(load: &WatchWorkload, stream: usize) -> usize {
    (load.watchers + load.streams - 1 - stream) / load.streams
}

/// Tracks the events that the watchers have received, and their latencies.
struct EventTracker {
    /// The number of events still expected.
    pending_events: Cell<u64>,
    /// The scheduled time of each put, indexed by its sequence number.
    scheduled_at: RefCell<Vec<Instant>>,
    latency: RefCell<Histogram<u64>>,
    done: Notify,
}

impl EventTracker {
    fn record(&self, value: &[u8], arrived: Instant) -> Result<()> {
        let number = value.first_chunk::<8>().context("an event of another put")?;
        let number = u64::from_be_bytes(*number) as usize;
        let due = *self
            .scheduled_at
            .borrow()
            .get(number)
            .context("an event of a put that was not made")?;
        self.latency.borrow_mut().record(arrived.duration_since(due).as_nanos() as u64)?;
        let missing = self.pending_events.get().checked_sub(1).context("more events than puts")?;
        self.pending_events.set(missing);
        if missing == 0 {
            self.done.notify_one();
        }
        Ok(())
    }
}

/// Opens a stream and creates its watchers; returns when the server has confirmed all of them.
async fn open_stream(
    connection: &Connection,
    key: &Bytes,
    watchers: usize,
) -> Result<(SendStream<Bytes>, ResponseStream)> {
    let create = framed(&WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
            key: key.clone(),
            ..Default::default()
        })),
    });
    let (mut sender, mut messages) = connection.stream(Rpc::Watch, create.clone()).await?;
    for _ in 1..watchers {
        sender.send_data(create.clone(), false)?;
    }
    for _ in 0..watchers {
        let message = messages.next().await?.context("the watch ended at its creation")?;
        let response = WatchResponse::decode(message)?;
        if !response.created || response.canceled {
            bail!("a watch was not created: {}", response.cancel_reason);
        }
    }
    Ok((sender, messages))
}

async fn read(mut messages: ResponseStream, tracker: Rc<EventTracker>) -> Result<()> {
    while let Some(message) = messages.next().await? {
        let arrived = Instant::now();
        let response = WatchResponse::decode(message)?;
        ensure!(!response.canceled, "a watch was cancelled: {}", response.cancel_reason);
        for event in response.events {
            tracker.record(&event.kv.context("an event without a key")?.value, arrived)?;
        }
    }
    bail!("the server ended a watch stream")
}

/// Sends the puts, each in its own task, so that a slow one does not delay those after it.
async fn write(
    load: &WatchWorkload,
    key: &Bytes,
    puts: u64,
    tracker: &EventTracker,
    connection: &Connection,
) -> Result<()> {
    let schedule = Schedule::new(Some(load.rate), Instant::now(), load.duration);
    let mut calls = Vec::with_capacity(puts as usize);
    while let Some(due) = schedule.next().await {
        let number = tracker.scheduled_at.borrow().len() as u64;
        tracker.scheduled_at.borrow_mut().push(due);
        let mut value = number.to_be_bytes().to_vec();
        value.resize(load.value_size.max(8), b'.');
        let put = PutRequest { key: key.clone(), value: value.into(), ..Default::default() };
        let mut rpc_client = connection.unary_client(Rpc::Put)?;
        calls.push(tokio::task::spawn_local(async move { rpc_client.call(framed(&put)).await }));
    }
    for call in calls {
        call.await??;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchers_are_spread_over_all_streams() {
        for (watchers, streams) in [(1000, 100), (7, 3), (3, 3)] {
            let duration = Duration::ZERO;
            let load = WatchWorkload {
                connections: 1,
                streams,
                watchers,
                rate: 1.0,
                duration,
                value_size: 8,
            };
            let spread: Vec<usize> =
                (0..streams).map(|stream| watchers_of_stream(&load, stream)).collect();
            assert_eq!(spread.iter().sum::<usize>(), watchers, "{spread:?}");
            assert!(spread.iter().all(|number| *number > 0), "{spread:?}");
        }
    }
}
