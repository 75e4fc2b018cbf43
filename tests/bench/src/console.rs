//! The command `console`: what a closed and an open console cost a member under load.
//!
//! A machine's speed changes by more than a console costs. So three members get the load by turns,
//! for a second each, and each second is compared with that of the same round without a console.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use coracle_api::console::{GetChanges, GetCluster, GetDeletions, GetUsage, ListKeys, PATH, Route};
use coracle_harness::running::free_address;

use crate::cluster::{self, Cluster, Cores, Programs, Setup, System};
use crate::load::{self, Load, Operation};
use crate::{machine, process, report};

pub(crate) const LOAD: Load = Load {
    operation: Operation::Put,
    clients: 200,
    connections: 10,
    rate: Some(10_000.0),
    warmup: Duration::ZERO,
    length: Duration::from_secs(1),
    keys: 100_000,
    value_size: 256,
};
/// How often the page asks for the members and for changes.
const POLL: Duration = Duration::from_millis(500);
/// A turn includes this time after its load, in which the member writes its state.
pub(crate) const SETTLE: Duration = Duration::from_millis(200);
/// The rounds after which the members are replaced, because one process can be faster than another.
pub(crate) const ROUNDS_PER_START: usize = 15;

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) programs: Programs,
    /// How often three new members are started.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pub(crate) rounds: u8,
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    pub(crate) output: PathBuf,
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
        let start = |console| Member::start(&options.programs, console);
        let mut members = CONSOLES.into_iter().map(start).collect::<Result<Vec<_>>>()?;
        for round in 0..ROUNDS_PER_START {
            for place in (round..).take(CONSOLES.len()).map(|turn| turn % CONSOLES.len()) {
                costs[place].push(members[place].turn()?);
            }
        }
        eprintln!("{CONSOLES:?}: {:.1?} µs per put", costs.each_ref().map(|costs| mean(costs)));
    }
    let mut text = format!("- Machine: {}.\n\n", machine::description());
    text += "| console | CPU per put | more than without | 95 % confidence |\n|---|--:|--:|--:|\n";
    let without = mean(&costs[0]);
    text += &format!("| off | {without:.1} µs | | |\n");
    for (console, own) in CONSOLES.into_iter().zip(&costs).skip(1) {
        let percent = |(own, off): (&f64, &f64)| (own - off) / without * 100.0;
        let more: Vec<f64> = own.iter().zip(&costs[0]).map(percent).collect();
        let (name, margin) = (format!("{console:?}").to_lowercase(), 2.0 * standard_error(&more));
        let (cost, more) = (mean(own), mean(&more));
        text += &format!("| {name} | {cost:.1} µs | {more:.1} % | ± {margin:.1} % |\n");
    }
    println!("\n{text}");
    report::write(&options.output, report::CONSOLE, &text)
}

pub(crate) fn mean(samples: &[f64]) -> f64 {
    samples.iter().sum::<f64>() / samples.len() as f64
}

pub(crate) fn standard_error(samples: &[f64]) -> f64 {
    let middle = mean(samples);
    let squares: Vec<f64> = samples.iter().map(|sample| (sample - middle).powi(2)).collect();
    (mean(&squares) / (samples.len() - 1) as f64).sqrt()
}

struct Member {
    cluster: Cluster,
    page: Option<Page>,
}

impl Member {
    fn start(programs: &Programs, console: Console) -> Result<Member> {
        let programs = programs.inside(&format!("{console:?}"));
        programs.prepare()?;
        let address = free_address()?;
        let listen = format!("--listen-console-urls=http://{address}");
        let flags = (console != Console::Off).then_some(listen).into_iter().collect();
        let setup = Setup { cores: Cores::All, quota: cluster::QUOTA, tls: false, flags };
        let cluster = Cluster::start_with(&programs, System::Coracle, 1, setup)?;
        load::preload(&LOAD, &cluster.endpoints())?;
        let page = Page { address, changes: GetChanges::default(), scan_in: Duration::ZERO };
        Ok(Member { cluster, page: (console == Console::Open).then_some(page) })
    }

    /// Runs the load, and returns the processor time for each put, in microseconds.
    fn turn(&mut self) -> Result<f64> {
        let processes = self.cluster.processes();
        let before = process::cpu(&processes)?;
        let outcome = thread::scope(|scope| {
            let shown = scope.spawn(|| self.page.as_mut().map_or(Ok(()), Page::show));
            let outcome = load::run(&LOAD, &self.cluster.endpoints(), &[]);
            shown.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(outcome)
        })?;
        thread::sleep(SETTLE);
        let cpu = process::cpu(&processes)? - before;
        Ok(cpu.as_secs_f64() * 1e6 / outcome.operations as f64)
    }
}

/// An open page, whose time passes only during its member's turns.
struct Page {
    address: SocketAddr,
    changes: GetChanges,
    scan_in: Duration,
}

impl Page {
    /// Makes the requests that all the page's views make in one second.
    fn show(&mut self) -> Result<()> {
        let began = Instant::now();
        // Each request has load before and after it.
        for due in [POLL / 2, POLL + POLL / 2] {
            thread::sleep(due.saturating_sub(began.elapsed()));
            ask(self.address, &GetCluster::default())?;
            self.changes.after = Some(ask(self.address, &self.changes)?.revision);
            if self.scan_in.is_zero() {
                let pause = ask(self.address, &GetUsage::default())?.refresh_after_ms;
                let other = ask(self.address, &GetDeletions::default())?.refresh_after_ms;
                self.scan_in = Duration::from_millis(pause.midpoint(other));
            }
            self.scan_in = self.scan_in.saturating_sub(POLL);
        }
        ensure!(!ask(self.address, &ListKeys::default())?.items.is_empty(), "no keys are listed");
        Ok(())
    }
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
