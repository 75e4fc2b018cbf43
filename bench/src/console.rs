//! The command `console`: what a closed and an open console cost a member under load.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_console::{GetChanges, GetCluster, GetUsage, ListKeys, PATH, Route};

use crate::cluster::{self, Cluster, Cores, Programs, Setup, System};
use crate::load::{self, Load, Operation};
use crate::{machine, meter, report};

const LOAD: Load = Load {
    operation: Operation::Put,
    clients: 200,
    connections: 10,
    rate: Some(10_000.0),
    warmup: Duration::from_secs(1),
    length: Duration::from_secs(10),
    keys: 100_000,
    value_size: 256,
};
/// How often the page asks for the members and for changes.
const POLL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    #[arg(long, default_value = "docs/benchmarks.md")]
    output: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Console {
    Off,
    Closed,
    Open,
}

const CONSOLES: [Console; 3] = [Console::Off, Console::Closed, Console::Open];

pub(crate) fn main(options: &Options) -> Result<()> {
    let mut costs = CONSOLES.map(|_| Vec::new());
    for _ in 0..options.rounds {
        for (console, costs) in CONSOLES.into_iter().zip(&mut costs) {
            let cost = cost(&options.programs, console)?;
            eprintln!("{console:?}: {cost:.2} µs per put");
            costs.push(cost);
        }
    }
    let mut text = format!("- Machine: {}.\n\n", machine::description());
    text += "| console | CPU per put | range | more than without |\n|---|--:|--:|--:|\n";
    let without = load::median(&mut costs[0]);
    for (console, costs) in CONSOLES.into_iter().zip(&mut costs) {
        let (name, median) = (format!("{console:?}").to_lowercase(), load::median(costs));
        let (low, high, more) = (costs[0], costs[costs.len() - 1], median / without - 1.0);
        let more = more * 100.0;
        text += &format!("| {name} | {median:.1} µs | {low:.1} to {high:.1} µs | {more:.1} % |\n");
    }
    println!("\n{text}");
    report::write(&options.output, report::CONSOLE, &text)
}

/// The processor time of a new member for each put, in microseconds.
fn cost(programs: &Programs, console: Console) -> Result<f64> {
    programs.prepare()?;
    let address = cluster::free_addresses(1)?[0];
    let listen = format!("--listen-console-urls=http://{address}");
    let flags = (console != Console::Off).then_some(listen).into_iter().collect();
    let setup = Setup { cores: Cores::All, quota: cluster::QUOTA, tls: false, flags };
    let cluster = Cluster::start_with(programs, System::Coracle, 1, setup)?;
    load::preload(&LOAD, &cluster.endpoints())?;
    let (shown, outcome) = meter::beside(
        |is_done| if console == Console::Open { show(address, is_done) } else { Ok(()) },
        || load::run(&LOAD, &cluster.endpoints(), &cluster.processes()),
    );
    shown.and(outcome).map(|outcome| outcome.server_cpu_per_operation())
}

/// Makes the requests of all the page's views at once.
fn show(address: SocketAddr, is_done: &AtomicBool) -> Result<()> {
    // The first scan must not fall into the time that is not measured.
    let (mut changes, mut scan_at) = (GetChanges::default(), Instant::now() + 2 * LOAD.warmup);
    for turn in (0..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        ask(address, &GetCluster::default())?;
        changes.after = Some(ask(address, &changes)?.revision);
        if turn % 2 == 0 {
            ensure!(!ask(address, &ListKeys::default())?.items.is_empty(), "no keys are listed");
        }
        if Instant::now() >= scan_at {
            let pause = ask(address, &GetUsage::default())?.refresh_after_ms;
            scan_at = Instant::now() + Duration::from_millis(pause);
        }
        thread::sleep(POLL);
    }
    Ok(())
}

fn ask<R: Route>(address: SocketAddr, request: &R) -> Result<R::Response> {
    let (name, body) = (R::NAME, serde_json::to_string(request)?);
    let request = format!(
        "POST {PATH}{name} HTTP/1.0\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    stream.write_all(request.as_bytes())?;
    stream.read_to_string(&mut response)?;
    let (head, body) = response.split_once("\r\n\r\n").context("the response has no body")?;
    ensure!(head.contains(" 200 "), "{name} has failed: {body}");
    Ok(serde_json::from_str(body)?)
}
