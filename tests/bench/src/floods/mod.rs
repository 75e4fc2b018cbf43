//! The command `floods`: how a quiet client fares beside one that floods the cluster.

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
use crate::{load, machine, report};

/// The flood's address.
const OTHER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 7);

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
enum Way {
    ToLeader,
    ToFollower,
    FromSameAddress,
}

struct Figures {
    quiet: quiet::Figures,
    flood_per_second: f64,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    options.programs.prepare()?;
    let is_wanted = |name: &str| options.only.as_ref().is_none_or(|only| name.contains(only));
    let mut text = format!("- Machine: {}.\n\n", machine::description());
    text += &format!("Each cell shows {} / Coracle.\n\n", System::Etcd);
    text += "| flood | operations/s | quiet client: p50, ms | p99, ms | failed requests ";
    text += "| lost leases |\n|---|--:|--:|--:|--:|--:|\n";
    let ways = [Way::ToFollower, Way::FromSameAddress].map(|way| (Flood::LargePuts, way));
    for (flood, way) in Flood::ALL.map(|flood| (flood, Way::ToLeader)).into_iter().chain(ways) {
        let name = match way {
            Way::ToLeader => flood.name(),
            Way::ToFollower => "the large puts, at a follower",
            Way::FromSameAddress => "the large puts, from the quiet client's address",
        };
        if is_wanted(name) {
            let [etcd, coracle] = SYSTEMS.map(|system| measure(options, system, flood, way));
            let line = row(name, &etcd?, &coracle?);
            print!("{line}");
            text += &line;
        }
    }
    let limits = if is_wanted("limits") { limits::measure(options)? } else { String::new() };
    println!("\n{limits}");
    if options.only.is_none() {
        report::write(&options.output, "floods", &text)?;
        report::write(&options.output, "limits", &limits)?;
    }
    Ok(())
}

fn start(programs: &Programs, system: System, members: usize, flags: &[String]) -> Result<Cluster> {
    let setup = Setup { cores: Cores::All, quota: cluster::QUOTA, tls: false, flags: flags.into() };
    Cluster::start_with(programs, system, members, setup)
}

fn measure(options: &Options, system: System, flood: Flood, way: Way) -> Result<Figures> {
    // Deleting the last cluster's files keeps the disk busy.
    rustix::fs::sync();
    let cluster = start(&options.programs, system, 3, &[])?;
    let leader = cluster.leader()?;
    let flooded = cluster.endpoints()[(leader + usize::from(way == Way::ToFollower)) % 3];
    let from = if way == Way::FromSameAddress { Ipv4Addr::LOCALHOST } else { OTHER };
    let length = Duration::from_secs(options.seconds);
    load::block_on(flood.prepare(flooded))?;
    let flooding = thread::spawn(move || load::block_on(flood.run(from, flooded, length)));
    let quiet = load::block_on(quiet::run(cluster.endpoints()[leader], length))?;
    let flood_per_second = flooding.join().map_err(|_| anyhow!("the flood has panicked"))??;
    Ok(Figures { quiet, flood_per_second })
}

fn row(name: &str, etcd: &Figures, coracle: &Figures) -> String {
    let both = |figure: fn(&Figures) -> f64| {
        [etcd, coracle].map(figure).map(report::two_digits).join(" / ")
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
