//! Memory, restarts and lists of both systems with a million keys.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};
use prost::Message;

use crate::client::{Connection, Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, SYSTEMS};
use crate::load::{self, Operation, Workload, block_on};
use crate::process;
use crate::report::{self, Comparison, Unit};

/// The number of keys in one page of a long list.
const PAGE_KEYS: i64 = 1_000;
/// The number of times that the page is read.
const PAGE_READS: usize = 30;

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    #[command(flatten)]
    size: Size,
}

#[derive(clap::Args)]
pub(crate) struct Size {
    /// The number of keys in each system.
    #[arg(long, default_value_t = 1_000_000)]
    pub(crate) keys: u64,
    /// Bytes per value.
    #[arg(long, default_value_t = 256)]
    pub(crate) value_size: usize,
    /// How often each system restarts.
    #[arg(long, default_value_t = 3)]
    pub(crate) restarts: usize,
}

/// Measures both systems and prints the table.
pub(crate) fn main(options: &Options) -> Result<()> {
    options.programs.prepare()?;
    println!("{}", report::comparisons(&measure(&options.programs, &options.size)?));
    Ok(())
}

/// Measures both systems alternately; returns one row per metric.
pub(crate) fn measure(programs: &Programs, size: &Size) -> Result<Vec<Comparison>> {
    let mut clusters = Vec::new();
    for system in SYSTEMS {
        clusters.push(Cluster::start(programs, system, 1, Cores::All)?);
    }
    let memory = |cluster: &mut Cluster| Ok(process::memory(&cluster.process_ids())? as f64);
    let keys = size.keys;
    let mut rows = vec![compare("memory, idle", Unit::Bytes, &mut clusters, memory)?];
    let load = workload(size, Operation::Put);
    for cluster in &clusters {
        load::preload(&load, &cluster.endpoints())?;
    }
    let name = format!("memory with {keys} keys");
    rows.push(compare(&name, Unit::Bytes, &mut clusters, memory)?);
    let disk = |cluster: &mut Cluster| Ok(cluster.disk_usage()? as f64);
    rows.push(compare(&format!("disk with {keys} keys"), Unit::Bytes, &mut clusters, disk)?);
    let page = |cluster: &mut Cluster| median_page_latency(cluster.endpoints()[0]);
    let name = format!("range of {PAGE_KEYS} of {keys} keys");
    rows.push(compare(&name, Unit::Time, &mut clusters, page)?);
    let mut times = [const { Vec::new() }; SYSTEMS.len()];
    for _ in 0..size.restarts {
        for (cluster, times) in clusters.iter_mut().zip(&mut times) {
            times.push(cluster.restart()?.as_secs_f64());
        }
    }
    let times = times.map(|mut all| load::median(&mut all));
    let name = format!("restart with {keys} keys, until the first response");
    rows.push(Comparison { name, unit: Unit::Time, metrics: times });
    let memory_after_load = |cluster: &mut Cluster| {
        for operation in [Operation::Put, Operation::Range] {
            let load = workload(size, operation);
            load::run(&load, &cluster.endpoints(), &cluster.process_ids())?;
        }
        memory(cluster)
    };
    let name = format!("memory with {keys} keys, after a restart and use");
    rows.push(compare(&name, Unit::Bytes, &mut clusters, memory_after_load)?);
    Ok(rows)
}

fn compare(
    name: &str,
    unit: Unit,
    clusters: &mut [Cluster],
    mut measure: impl FnMut(&mut Cluster) -> Result<f64>,
) -> Result<Comparison> {
    let [etcd, coracle] = clusters else { bail!("two systems are compared") };
    let metrics = [measure(etcd)?, measure(coracle)?];
    let row = Comparison { name: name.into(), unit, metrics };
    eprintln!("{row}");
    Ok(row)
}

/// The same number of operations for both systems: 5,000 per second on random keys.
fn workload(size: &Size, operation: Operation) -> Workload {
    Workload {
        operation,
        clients: 100,
        connections: 10,
        rate: Some(5_000.0),
        warmup: Duration::ZERO,
        duration: Duration::from_secs(5),
        keys: size.keys,
        value_size: size.value_size,
    }
}

/// The median time in seconds to read the first [`PAGE_KEYS`] keys of the store.
fn median_page_latency(endpoint: SocketAddr) -> Result<f64> {
    let all_keys =
        || RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let request = framed(&RangeRequest { limit: PAGE_KEYS, ..all_keys() });
    block_on(async {
        let mut rpc_client = Connection::open(endpoint).await?.unary_client(Rpc::Range)?;
        let mut times = Vec::new();
        for _ in 0..PAGE_READS {
            let start = Instant::now();
            let response = rpc_client.call_for_message(request.clone()).await?;
            times.push(start.elapsed().as_secs_f64());
            let response = RangeResponse::decode(response).context("not a range response")?;
            if response.kvs.len() as i64 != PAGE_KEYS || !response.more {
                bail!("the page has {} keys", response.kvs.len());
            }
        }
        Ok(load::median(&mut times))
    })
}
