//! Puts and ranges from many clients, and the command `load`, which runs one such workload.
//!
//! All clients are tasks of one current-thread runtime. They are spread over the connections, and
//! the connections over the members. A workload warms up and then measures for a fixed time. A
//! closed loop counts the requests that completed in that time, an open loop those that were due in
//! it; the servers' CPU time is measured over the same time. A failed call fails the workload,
//! because a server that returns errors quickly must not look fast.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use clap::ValueEnum;
use coracle_api::etcdserverpb::{PutRequest, RangeRequest};
use hdrhistogram::Histogram;
use rand::RngExt;
use tokio::task::{JoinHandle, LocalSet};

use crate::client::{Connection, Rpc, UnaryClient, framed};
use crate::process;
use crate::schedule::Schedule;

/// How long after the measurement window its outstanding requests may still take.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Values are slices of a pool of this many random bytes. Random data cannot be compressed by the
/// server, and the pool is generated once so that generation adds no cost to a request.
const VALUE_POOL_BYTES: usize = 1 << 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Operation {
    /// Put a random key of the key space.
    Put,
    /// Read a random key, linearizable.
    Range,
    /// Read a random key, serializable.
    SerializableRange,
}

#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) operation: Operation,
    pub(crate) clients: usize,
    pub(crate) connections: usize,
    /// Requests per second of an open loop; `None` is a closed loop.
    pub(crate) rate: Option<f64>,
    pub(crate) warmup: Duration,
    pub(crate) duration: Duration,
    pub(crate) keys: u64,
    /// Bytes per value.
    pub(crate) value_size: usize,
}

/// The measurements of one run of a workload.
pub(crate) struct RunResult {
    pub(crate) operations: u64,
    pub(crate) duration: Duration,
    /// CPU time of the servers over `duration`.
    pub(crate) server_cpu: Duration,
    /// CPU time of this process over `duration`.
    pub(crate) client_cpu: Duration,
    /// Request latencies, in nanoseconds.
    pub(crate) latency: Histogram<u64>,
}

impl RunResult {
    /// Adds the measurements of another round of the same workload.
    pub(crate) fn add(&mut self, other: &RunResult) -> Result<()> {
        self.operations += other.operations;
        self.duration += other.duration;
        self.server_cpu += other.server_cpu;
        self.client_cpu += other.client_cpu;
        Ok(self.latency.add(&other.latency)?)
    }

    pub(crate) fn per_second(&self) -> f64 {
        self.operations as f64 / self.duration.as_secs_f64()
    }

    /// Microseconds of server CPU per operation.
    pub(crate) fn server_cpu_per_operation(&self) -> f64 {
        self.server_cpu.as_secs_f64() * 1e6 / self.operations as f64
    }

    fn client_cpu_per_operation(&self) -> f64 {
        self.client_cpu.as_secs_f64() * 1e6 / self.operations as f64
    }
}

/// An empty histogram for nanoseconds, with three significant digits.
pub(crate) fn histogram() -> Result<Histogram<u64>> {
    Ok(Histogram::new(3)?)
}

/// A quantile of this histogram in milliseconds.
pub(crate) fn quantile(latency: &Histogram<u64>, quantile: f64) -> f64 {
    latency.value_at_quantile(quantile) as f64 / 1e6
}

/// The median of `samples`, which are sorted in place.
pub(crate) fn median(samples: &mut [f64]) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples.get(samples.len() / 2).copied().unwrap_or(f64::NAN)
}

/// The options of the command `load`, which prints the results of one workload.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[arg(value_enum)]
    operation: Operation,
    /// Client addresses of the members.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379")]
    endpoints: Vec<SocketAddr>,
    #[arg(long, default_value_t = 100)]
    clients: usize,
    /// Connections, shared by the clients.
    #[arg(long, default_value_t = 8)]
    conns: usize,
    /// Requests per second of an open loop. Without it, the loop is closed.
    #[arg(long)]
    rate: Option<f64>,
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    #[arg(long, default_value_t = 1.0)]
    warmup: f64,
    /// Number of different keys.
    #[arg(long, default_value_t = 10_000)]
    keys: u64,
    /// Bytes per value.
    #[arg(long, default_value_t = 256)]
    value_size: usize,
    /// PIDs of the servers, to measure their CPU time.
    #[arg(long, value_delimiter = ',')]
    processes: Vec<u32>,
}

/// Runs one workload against running members.
pub(crate) fn main(options: &Options) -> Result<()> {
    let load = Workload {
        operation: options.operation,
        clients: options.clients,
        connections: options.conns,
        rate: options.rate,
        warmup: Duration::try_from_secs_f64(options.warmup)?,
        duration: Duration::try_from_secs_f64(options.seconds)?,
        keys: options.keys,
        value_size: options.value_size,
    };
    if options.operation != Operation::Put {
        preload(&load, &options.endpoints)?;
    }
    let outcome = run(&load, &options.endpoints, &options.processes)?;
    println!("requests per second  {:>10.0}", outcome.per_second());
    for (name, fraction) in
        [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)]
    {
        println!("latency {name:<5} (ms)   {:>10.3}", quantile(&outcome.latency, fraction));
    }
    println!("client CPU per request (us) {:>7.1}", outcome.client_cpu_per_operation());
    if !options.processes.is_empty() {
        println!("server CPU per request (us) {:>7.1}", outcome.server_cpu_per_operation());
    }
    Ok(())
}

/// Runs a future to completion on a new runtime that uses only this thread.
pub(crate) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, future)
}

/// Runs one workload. `servers` are the processes whose CPU time is measured.
pub(crate) fn run(load: &Workload, endpoints: &[SocketAddr], servers: &[u32]) -> Result<RunResult> {
    block_on(run_async(load, endpoints, servers))
}

async fn run_async(
    load: &Workload,
    endpoints: &[SocketAddr],
    servers: &[u32],
) -> Result<RunResult> {
    let connections = connect(endpoints, load.connections).await?;
    let start = Instant::now();
    let measured_from = start + load.warmup;
    let end = measured_from + load.duration;
    let shared = Rc::new(SharedState {
        requests: RequestGenerator::new(load),
        schedule: Schedule::new(load.rate, start, load.warmup + load.duration),
        window: match load.rate {
            Some(_) => MeasurementWindow::Scheduled(measured_from, end),
            None => MeasurementWindow::Completed(Cell::new(false)),
        },
        latency: RefCell::new(histogram()?),
    });
    let clients: Vec<JoinHandle<Result<()>>> = (0..load.clients)
        .map(|number| {
            let rpc_client =
                connections[number % connections.len()].unary_client(shared.requests.rpc())?;
            Ok(tokio::task::spawn_local(client(shared.clone(), rpc_client)))
        })
        .collect::<Result<_>>()?;

    let own_pid = [std::process::id()];
    tokio::time::sleep_until(measured_from.into()).await;
    let (server_before, client_before) = (process::cpu(servers)?, process::cpu(&own_pid)?);
    let started = Instant::now();
    shared.set_window_open(true);
    tokio::time::sleep_until(end.into()).await;
    shared.set_window_open(false);
    let duration = if load.rate.is_some() { load.duration } else { started.elapsed() };
    let (server_after, client_after) = (process::cpu(servers)?, process::cpu(&own_pid)?);
    if load.rate.is_none() {
        shared.schedule.stop();
    }
    let finished = tokio::time::timeout(GRACE_PERIOD, async {
        for client in clients {
            client.await??;
        }
        anyhow::Ok(())
    });
    finished.await.context("the server falls behind: requests are due and have no response")??;
    shared.schedule.stop();

    let latency = shared.latency.borrow().clone();
    ensure!(!latency.is_empty(), "no request completed in the measurement window");
    Ok(RunResult {
        operations: latency.len(),
        duration,
        server_cpu: server_after.saturating_sub(server_before),
        client_cpu: client_after.saturating_sub(client_before),
        latency,
    })
}

/// Opens the connections, spread evenly over the endpoints.
pub(crate) async fn connect(endpoints: &[SocketAddr], number: usize) -> Result<Vec<Connection>> {
    let mut connections = Vec::with_capacity(number);
    for index in 0..number.max(1) {
        let endpoint = endpoints.get(index % endpoints.len().max(1)).context("no endpoint")?;
        connections.push(Connection::open(*endpoint).await?);
    }
    Ok(connections)
}

/// The state shared by the clients of a workload.
struct SharedState {
    requests: RequestGenerator,
    schedule: Schedule,
    window: MeasurementWindow,
    latency: RefCell<Histogram<u64>>,
}

/// Determines which requests fall into the measurement window.
enum MeasurementWindow {
    /// An open loop: requests scheduled in this interval, however late they complete.
    Scheduled(Instant, Instant),
    /// A closed loop: requests that complete while this flag is set.
    Completed(Cell<bool>),
}

impl SharedState {
    /// Opens or closes the measurement window of a closed loop.
    fn set_window_open(&self, open: bool) {
        if let MeasurementWindow::Completed(is_open) = &self.window {
            is_open.set(open);
        }
    }

    fn record(&self, due: Instant, completed: Instant) -> Result<()> {
        let counts = match &self.window {
            MeasurementWindow::Scheduled(from, end) => (*from..*end).contains(&due),
            MeasurementWindow::Completed(is_open) => is_open.get(),
        };
        if counts {
            let nanoseconds = completed.duration_since(due).as_nanos() as u64;
            self.latency.borrow_mut().record(nanoseconds.max(1))?;
        }
        Ok(())
    }
}

async fn client(shared: Rc<SharedState>, mut rpc_client: UnaryClient) -> Result<()> {
    while let Some(due) = shared.schedule.next().await {
        let length = rpc_client.call(shared.requests.next_frame()).await?;
        shared.record(due, Instant::now())?;
        shared.requests.check(length)?;
    }
    Ok(())
}

/// Generates the requests of a workload.
struct RequestGenerator {
    operation: Operation,
    keys: u64,
    value_size: usize,
    pool: Bytes,
}

impl RequestGenerator {
    fn new(load: &Workload) -> RequestGenerator {
        let mut pool = vec![0; VALUE_POOL_BYTES + load.value_size];
        rand::rng().fill(pool.as_mut_slice());
        RequestGenerator {
            operation: load.operation,
            keys: load.keys.max(1),
            value_size: load.value_size,
            pool: pool.into(),
        }
    }

    fn rpc(&self) -> Rpc {
        if self.operation == Operation::Put { Rpc::Put } else { Rpc::Range }
    }

    fn next_frame(&self) -> Bytes {
        let key = key(rand::rng().random_range(0..self.keys));
        match self.operation {
            Operation::Put => self.put(key),
            Operation::Range => framed(&RangeRequest { key, ..Default::default() }),
            Operation::SerializableRange => {
                framed(&RangeRequest { key, serializable: true, ..Default::default() })
            }
        }
    }

    fn put(&self, key: Bytes) -> Bytes {
        let from = rand::rng().random_range(0..VALUE_POOL_BYTES);
        let value = self.pool.slice(from..from + self.value_size);
        framed(&PutRequest { key, value, ..Default::default() })
    }

    /// Checks that a range returned the value, so that a fast but empty response does not count as
    /// a success.
    fn check(&self, length: usize) -> Result<()> {
        if self.operation != Operation::Put && length < self.value_size {
            bail!("a range of a key that was put returned {length} bytes");
        }
        Ok(())
    }
}

/// Keys of eight bytes, as in etcd's own benchmark.
fn key(number: u64) -> Bytes {
    format!("{number:08}").into()
}

/// Puts every key of the workload's key space once.
pub(crate) fn preload(load: &Workload, endpoints: &[SocketAddr]) -> Result<()> {
    let requests = RequestGenerator::new(load);
    call_all(endpoints, Rpc::Put, (0..load.keys).map(move |number| requests.put(key(number))))
}

/// Sends each of the framed `requests` once, with 64 clients.
pub(crate) fn call_all(
    endpoints: &[SocketAddr],
    rpc: Rpc,
    requests: impl Iterator<Item = Bytes> + 'static,
) -> Result<()> {
    block_on(async {
        let connections = connect(endpoints, 8).await?;
        let requests = Rc::new(RefCell::new(requests));
        let mut clients = Vec::new();
        for number in 0..64 {
            let mut rpc_client = connections[number % connections.len()].unary_client(rpc)?;
            let requests = requests.clone();
            clients.push(tokio::task::spawn_local(async move {
                loop {
                    let Some(request) = requests.borrow_mut().next() else {
                        return anyhow::Ok(());
                    };
                    rpc_client.call(request).await?;
                }
            }));
        }
        for client in clients {
            client.await??;
        }
        Ok(())
    })
}
