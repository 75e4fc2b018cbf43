//! The command `floods`: a quiet client's latency while another client floods the cluster.

mod flood;
mod limits;
mod quiet;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::flood::Flood;
use crate::cluster::{self, Cluster, Cores, Programs, SYSTEMS, Setup, System};
use crate::{document, load, report};

/// The flood's source address, which differs from the quiet client's.
const FLOOD_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 7);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// How long each flood lasts.
    #[arg(long, default_value_t = 8)]
    seconds: u64,
    /// Measure only the rows whose names contain this, or `limits`, and write nothing.
    #[arg(long)]
    only: Option<String>,
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

/// Where a flood comes from, and where it goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    ToLeader,
    ToFollower,
    FromSameAddress,
}

struct FloodResult {
    quiet: quiet::QuietStats,
    flood_per_second: f64,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    options.programs.prepare()?;
    let is_wanted = |name: &str| options.only.as_ref().is_none_or(|only| name.contains(only));
    let mut text = format!("Each cell shows {} / Coracle.\n\n", System::Etcd);
    text += "| flood | operations/s | quiet client: p50, ms | p99, ms | failed requests ";
    text += "| lost leases |\n|---|--:|--:|--:|--:|--:|\n";
    let routes = [Route::ToFollower, Route::FromSameAddress].map(|route| (Flood::LargePuts, route));
    for (flood, route) in Flood::ALL.map(|flood| (flood, Route::ToLeader)).into_iter().chain(routes)
    {
        let name = match route {
            Route::ToLeader => flood.name(),
            Route::ToFollower => "the large puts, at a follower",
            Route::FromSameAddress => "the large puts, from the quiet client's address",
        };
        if is_wanted(name) {
            let [etcd, coracle] = SYSTEMS.map(|system| measure(options, system, flood, route));
            let line = row(name, &etcd?, &coracle?);
            print!("{line}");
            text += &line;
        }
    }
    let limits = if is_wanted("limits") { limits::measure(options)? } else { String::new() };
    println!("\n{limits}");
    if options.only.is_none() {
        document::write(&options.output, "floods", &text)?;
        document::write(&options.output, "limits", &limits)?;
    }
    Ok(())
}

fn start(programs: &Programs, system: System, members: usize, flags: &[String]) -> Result<Cluster> {
    let setup =
        Setup { cores: Cores::All, quota: cluster::QUOTA_BYTES, tls: false, flags: flags.into() };
    Cluster::start_with(programs, system, members, setup)
}

fn measure(options: &Options, system: System, flood: Flood, route: Route) -> Result<FloodResult> {
    // Sync first, so that the deletion of the previous cluster's files causes no disk I/O during
    // the measurement.
    rustix::fs::sync();
    let cluster = start(&options.programs, system, 3, &[])?;
    let leader = cluster.leader()?;
    let flooded = cluster.endpoints()[(leader + usize::from(route == Route::ToFollower)) % 3];
    let from = if route == Route::FromSameAddress { Ipv4Addr::LOCALHOST } else { FLOOD_ADDRESS };
    let length = Duration::from_secs(options.seconds);
    load::block_on(flood.prepare(flooded))?;
    let flooding = thread::spawn(move || load::block_on(flood.run(from, flooded, length)));
    let quiet = load::block_on(quiet::run(cluster.endpoints()[leader], length))?;
    let flood_per_second = flooding.join().map_err(|_| anyhow!("the flood has panicked"))??;
    Ok(FloodResult { quiet, flood_per_second })
}

fn row(name: &str, etcd: &FloodResult, coracle: &FloodResult) -> String {
    let both = |metric: fn(&FloodResult) -> f64| {
        [etcd, coracle].map(metric).map(report::two_digits).join(" / ")
    };
    let cells = [
        both(|it| it.flood_per_second),
        both(|it| it.quiet.p50_ms),
        both(|it| it.quiet.p99_ms),
        format!("{} / {}", etcd.quiet.failed, coracle.quiet.failed),
        format!("{} / {}", etcd.quiet.lost_leases, coracle.quiet.lost_leases),
    ];
    format!("| {name} | {} |\n", cells.join(" | "))
}
