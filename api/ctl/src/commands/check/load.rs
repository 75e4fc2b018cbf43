//! A load generator: sends puts from many clients, at a fixed rate or as fast as possible, and
//! collects the results.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use coracle_api::etcdserverpb::PutRequest;
use futures_util::future::join_all;

use crate::client::Client;
use crate::commands::Context;
use crate::environment::Environment;

/// The number of random bytes in a key, after its prefix.
const KEY_BYTES: usize = 256;

/// The parameters of a put workload.
pub(super) struct Load {
    /// Time between two puts; zero for as fast as possible.
    interval: Duration,
    /// The run stops starting puts after this duration, or after `puts` puts.
    duration: Duration,
    puts: u64,
    value_bytes: usize,
}

/// The results of the puts.
#[derive(Default)]
pub(super) struct Report {
    /// How long each put took, in seconds.
    latencies: Vec<f64>,
    elapsed: Duration,
    /// How often each error occurred.
    pub(super) errors: BTreeMap<String, u64>,
}

impl Load {
    /// `rate` puts per second for `duration`.
    pub(super) fn at_rate(rate: u64, duration: Duration, value_bytes: usize) -> Load {
        let interval = Duration::from_secs(1) / u32::try_from(rate.max(1)).unwrap_or(u32::MAX);
        Load { interval, duration, puts: u64::MAX, value_bytes }
    }

    /// A load that sends `puts` puts as fast as possible.
    pub(super) fn with_count(puts: u64, value_bytes: usize) -> Load {
        Load { interval: Duration::ZERO, duration: Duration::MAX, puts, value_bytes }
    }

    /// Runs the load in a closed loop: each client waits for its response before it sends the next
    /// scheduled put.
    pub(super) async fn run(
        &self,
        context: &Context<'_>,
        clients: &[Box<dyn Client>],
        prefix: &str,
    ) -> Report {
        let environment = context.environment;
        let start = environment.now();
        let schedule = PutSchedule { load: self, environment, start, puts_started: Cell::new(0) };
        let keys = RefCell::new(KeyGenerator(start.as_nanos() as u64));
        let report = RefCell::new(Report::default());
        let value = Bytes::from(vec![0; self.value_bytes]);
        let work = clients.iter().map(async |client| {
            while schedule.next().await {
                let key = keys.borrow_mut().key(prefix);
                let value = value.clone();
                let sent = environment.now();
                let request = PutRequest { key, value, ..PutRequest::default() };
                let outcome = context.with_command_timeout(client.put(request)).await;
                let took = environment.now() - sent;
                let mut report = report.borrow_mut();
                match outcome {
                    Ok(_) => report.latencies.push(took.as_secs_f64()),
                    Err(error) => *report.errors.entry(error.message).or_default() += 1,
                }
            }
        });
        join_all(work).await;
        let mut report = report.into_inner();
        report.elapsed = environment.now() - start;
        report
    }
}

/// The schedule of the remaining puts, shared by all clients.
struct PutSchedule<'a> {
    load: &'a Load,
    environment: &'a dyn Environment,
    start: Duration,
    puts_started: Cell<u64>,
}

impl PutSchedule<'_> {
    /// Sleeps until the next put's scheduled time. Returns false if no puts remain.
    async fn next(&self) -> bool {
        let index = self.puts_started.get();
        let due = self.load.interval.as_secs_f64() * index as f64;
        let due = self.start.saturating_add(Duration::from_secs_f64(due));
        if index >= self.load.puts || due >= self.start.saturating_add(self.load.duration) {
            return false;
        }
        self.puts_started.set(index + 1);
        let wait = due.saturating_sub(self.environment.now());
        if !wait.is_zero() {
            self.environment.sleep(wait).await;
        }
        true
    }
}

impl Report {
    /// Puts per second.
    pub(super) fn throughput(&self) -> f64 {
        self.latencies.len() as f64 / self.elapsed.as_secs_f64()
    }

    /// The highest latency, in seconds.
    pub(super) fn max_latency(&self) -> f64 {
        self.latencies.iter().copied().fold(0.0, f64::max)
    }

    /// The standard deviation of the latencies, in seconds.
    pub(super) fn stddev(&self) -> f64 {
        let count = self.latencies.len().max(1) as f64;
        let mean = self.latencies.iter().sum::<f64>() / count;
        let squares = self.latencies.iter().map(|latency| (latency - mean).powi(2));
        (squares.sum::<f64>() / count).sqrt()
    }
}

/// Pseudo-random numbers (SplitMix64), which spread the keys over the whole range.
struct KeyGenerator(u64);

impl KeyGenerator {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    fn key(&mut self, prefix: &str) -> Bytes {
        let mut key = prefix.as_bytes().to_vec();
        for _ in 0..KEY_BYTES / 8 {
            key.extend_from_slice(&self.next().to_be_bytes());
        }
        key.into()
    }
}
