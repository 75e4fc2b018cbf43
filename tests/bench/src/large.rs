//! Memory, restarts and lists of both systems with a million keys.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};
use prost::Message;

use crate::client::{Connection, Rpc, framed};
use crate::cluster::{Cluster, Cores, Programs, SYSTEMS};
use crate::load::{self, Load, Operation, block_on};
use crate::process;
use crate::report::{self, Comparison, Unit};

/// The keys of one page of a long list.
const PAGE: i64 = 1_000;
/// How often the page is read.
const PAGES: usize = 30;

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    #[command(flatten)]
    size: Size,
}

#[derive(clap::Args)]
pub(crate) struct Size {
    /// Keys that both systems hold.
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

/// Measures both systems alternately; returns one row per figure.
pub(crate) fn measure(programs: &Programs, size: &Size) -> Result<Vec<Comparison>> {
    let mut clusters = Vec::new();
    for system in SYSTEMS {
        clusters.push(Cluster::start(programs, system, 1, Cores::All)?);
    }
    let memory = |cluster: &mut Cluster| Ok(process::memory(&cluster.processes())? as f64);
    let keys = size.keys;
    let mut rows = vec![compare("memory, idle", Unit::Bytes, &mut clusters, memory)?];
    let load = load_of(size, Operation::Put);
    for cluster in &clusters {
        load::preload(&load, &cluster.endpoints())?;
    }
    let name = format!("memory with {keys} keys");
    rows.push(compare(&name, Unit::Bytes, &mut clusters, memory)?);
    let disk = |cluster: &mut Cluster| Ok(cluster.disk()? as f64);
    rows.push(compare(&format!("disk with {keys} keys"), Unit::Bytes, &mut clusters, disk)?);
    let page = |cluster: &mut Cluster| median_page(cluster.endpoints()[0]);
    let name = format!("range of {PAGE} of {keys} keys");
    rows.push(compare(&name, Unit::Time, &mut clusters, page)?);
    let mut times = [const { Vec::new() }; SYSTEMS.len()];
    for _ in 0..size.restarts {
        for (cluster, times) in clusters.iter_mut().zip(&mut times) {
            times.push(cluster.restart()?.as_secs_f64());
        }
    }
    let times = times.map(|mut all| load::median(&mut all));
    let name = format!("restart with {keys} keys, until the first response");
    rows.push(Comparison { name, unit: Unit::Time, figures: times });
    let use_it = |cluster: &mut Cluster| {
        for operation in [Operation::Put, Operation::Range] {
            let load = load_of(size, operation);
            load::run(&load, &cluster.endpoints(), &cluster.processes())?;
        }
        memory(cluster)
    };
    let name = format!("memory with {keys} keys, after a restart and use");
    rows.push(compare(&name, Unit::Bytes, &mut clusters, use_it)?);
    Ok(rows)
}

fn compare(
    name: &str,
    unit: Unit,
    clusters: &mut [Cluster],
    mut measure: impl FnMut(&mut Cluster) -> Result<f64>,
) -> Result<Comparison> {
    let [etcd, coracle] = clusters else { bail!("two systems are compared") };
    let figures = [measure(etcd)?, measure(coracle)?];
    let row = Comparison { name: name.into(), unit, figures };
    eprintln!("{row}");
    Ok(row)
}

/// The same number of operations for both systems: 5,000 a second on random keys.
fn load_of(size: &Size, operation: Operation) -> Load {
    Load {
        operation,
        clients: 100,
        connections: 10,
        rate: Some(5_000.0),
        warmup: Duration::ZERO,
        length: Duration::from_secs(5),
        keys: size.keys,
        value_size: size.value_size,
    }
}

/// How many seconds it takes to read the first [`PAGE`] keys of the store.
fn median_page(endpoint: SocketAddr) -> Result<f64> {
    let whole =
        || RangeRequest { key: vec![0].into(), range_end: vec![0].into(), ..Default::default() };
    let request = framed(&RangeRequest { limit: PAGE, ..whole() });
    block_on(async {
        let mut caller = Connection::open(endpoint).await?.caller(Rpc::Range)?;
        let mut times = Vec::new();
        for _ in 0..PAGES {
            let start = Instant::now();
            let answer = caller.call_for(request.clone()).await?;
            times.push(start.elapsed().as_secs_f64());
            let answer = RangeResponse::decode(answer).context("not a range response")?;
            if answer.kvs.len() as i64 != PAGE || !answer.more {
                bail!("the page has {} keys", answer.kvs.len());
            }
        }
        Ok(load::median(&mut times))
    })
}
