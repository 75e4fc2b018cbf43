//! Fills a store, and updates its keys in an open loop while something else is measured.

use std::cell::{Cell, RefCell};
use std::future::ready;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use coracle_api::etcdserverpb::{CompactionRequest, CompactionResponse, TxnResponse};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep_until};

use crate::client::{Connection, Rpc};
use crate::kubernetes::objects::Generator;
use crate::kubernetes::store::{Target, guarded_put, puts, transact};
use crate::load::{block_on, connect};
use crate::meter;

/// The maximum number of keys and bytes per transaction when filling the store.
const BATCH_KEYS: usize = 125;
const BATCH_BYTES: usize = 1_000_000;
/// The maximum number of updates in flight, by count and by size. Further updates are queued, and
/// the wait counts towards their latency.
const MAX_IN_FLIGHT: usize = 2_000;
const MAX_IN_FLIGHT_BYTES: usize = 20_000_000;
const CONNECTIONS: usize = 4;

/// A set of 36-byte keys with fixed-size values. Consecutive indexes are scattered across the key
/// space.
#[derive(Clone, Copy)]
pub(super) struct Keys {
    /// The key prefix, of 28 bytes.
    pub(super) prefix: &'static str,
    pub(super) count: usize,
    pub(super) value_bytes: usize,
}

impl Keys {
    pub(super) fn leases(nodes: usize) -> Keys {
        Keys { prefix: "/registry/leases/nodes/node-", count: nodes, value_bytes: 500 }
    }

    pub(super) fn pods(count: usize, value_bytes: usize) -> Keys {
        Keys { prefix: "/registry/pods/default/webs-", count, value_bytes }
    }

    pub(super) fn key(&self, number: usize) -> Bytes {
        format!("{}{:08x}", self.prefix, (number as u32).wrapping_mul(0x9e37_79b1)).into()
    }

    /// The bytes of one key and its value.
    pub(super) fn pair_bytes(&self) -> usize {
        self.key(0).len() + self.value_bytes
    }

    /// Puts each key `rounds` times, and returns the last revision of each.
    pub(super) fn fill(&self, endpoint: SocketAddr, rounds: usize) -> Result<Vec<i64>> {
        let batch = (BATCH_BYTES / self.value_bytes).clamp(1, BATCH_KEYS);
        let (mut generator, mut revisions) = (Generator::new(), Vec::new());
        block_on(async {
            let connection = Connection::open(endpoint).await?;
            for _ in 0..rounds {
                let requests = (0..self.count).step_by(batch).map(|first| {
                    let numbers = first..self.count.min(first + batch);
                    puts(numbers.map(|it| (self.key(it), generator.value(Some(self.value_bytes)))))
                });
                revisions = transact(&connection, requests, 8, None).await?;
            }
            Ok((0..self.count).map(|number| revisions[number / batch]).collect())
        })
    }
}

/// Updates keys round-robin, one per request.
pub(super) struct Writer {
    pub(super) endpoint: SocketAddr,
    pub(super) keys: Keys,
    pub(super) per_second: f64,
    /// Each key's mod revision, if updates use compare-and-swap as Kubernetes does.
    pub(super) revisions: Option<Vec<i64>>,
}

/// The statistics of a [`Writer`]'s run.
#[derive(Default)]
pub(super) struct WriterStats {
    pub(super) acknowledged: u64,
    pub(super) failed: u64,
    pub(super) first_error: Option<String>,
    /// The maximum latency, measured from each request's scheduled time.
    pub(super) max_latency: Duration,
    pub(super) elapsed: Duration,
}

impl WriterStats {
    pub(super) fn per_second(&self) -> f64 {
        self.acknowledged as f64 / self.elapsed.as_secs_f64()
    }
}

impl Writer {
    /// Writes while `work` runs, which can read the newest acknowledged revision.
    pub(super) fn run_during<T>(
        self,
        work: impl FnOnce(&AtomicI64) -> Result<T>,
    ) -> Result<(WriterStats, T)> {
        let newest = AtomicI64::new(crate::cluster::revision(self.endpoint)?);
        let write = |is_done: &AtomicBool| block_on(self.run(is_done, &newest));
        let (written, outcome) = meter::with_background(write, || work(&newest));
        Ok((written?, outcome?))
    }

    async fn run(mut self, is_done: &AtomicBool, newest: &AtomicI64) -> Result<WriterStats> {
        let Writer { keys, per_second, .. } = self;
        let connections = connect(&[self.endpoint], CONNECTIONS).await?;
        let revisions = self.revisions.as_deref_mut();
        let revisions = revisions.map(|all| Cell::from_mut(all).as_slice_of_cells());
        let (generator, written) =
            (RefCell::new(Generator::new()), RefCell::new(WriterStats::default()));
        let start = Instant::now();
        let due = |number: usize| start + Duration::from_secs_f64(number as f64 / per_second);
        let update = async |number: usize| {
            let (key, known) =
                (keys.key(number % keys.count), revisions.map(|it| &it[number % keys.count]));
            let value = generator.borrow_mut().value(Some(keys.value_bytes));
            let request = match known {
                Some(revision) => guarded_put(&key, &value, revision.get()),
                None => puts([(key, value)]),
            };
            let connection = &connections[number % connections.len()];
            let outcome = connection.unary(Rpc::Txn, &request).await.and_then(revision_of);
            let mut written = written.borrow_mut();
            written.max_latency = written.max_latency.max(due(number).elapsed());
            match outcome {
                Ok(revision) => {
                    known.inspect(|known| known.set(revision));
                    newest.fetch_max(revision, Ordering::Relaxed);
                    written.acknowledged += 1;
                }
                Err(error) => {
                    written.first_error.get_or_insert_with(|| format!("{error:#}"));
                    written.failed += 1;
                }
            }
        };
        let wait = async |number: usize| {
            if due(number) > Instant::now() {
                sleep_until(due(number)).await;
            }
            number
        };
        let concurrency = MAX_IN_FLIGHT.min(MAX_IN_FLIGHT_BYTES / keys.value_bytes).min(keys.count);
        let numbers = stream::iter(0..).take_while(|_| ready(!is_done.load(Ordering::Relaxed)));
        numbers.then(wait).for_each_concurrent(concurrency, update).await;
        Ok(WriterStats { elapsed: start.elapsed(), ..written.into_inner() })
    }
}

pub(super) fn revision_of(response: TxnResponse) -> Result<i64> {
    anyhow::ensure!(response.succeeded, "a key does not have the revision of its last update");
    Ok(response.header.context("a response without header")?.revision)
}

/// Compacts, and waits until this member has removed the old revisions if `physical` is set.
pub(super) fn compact(endpoint: SocketAddr, revision: i64, physical: bool) -> Result<()> {
    let request = CompactionRequest { revision, physical };
    Target::plain(endpoint).unary::<CompactionResponse>(Rpc::Compact, &request).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_36_bytes() {
        for keys in [Keys::leases(1), Keys::pods(1, 1)] {
            assert_eq!([keys.key(0).len(), keys.key(9_999_999).len()], [36, 36]);
        }
    }
}
