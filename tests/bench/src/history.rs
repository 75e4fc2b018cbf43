//! The command `history`: what a member's history and its counts by client cost.
//!
//! Two members, with and without them, get the load by turns, as in [`crate::console`].

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::thread;

use anyhow::{Result, ensure};
use base64::prelude::*;
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

use crate::cluster::{self, Cluster, Cores, Programs, Setup, System};
use crate::console::{LOAD, Options, ROUNDS_PER_START, SETTLE, mean, standard_error};
use crate::{load, machine, process, report};

/// More than a member's tables hold.
const CALLERS: u32 = 10_000;

pub(crate) fn main(options: &Options) -> Result<()> {
    let (mut costs, mut memory) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for _ in 0..options.rounds {
        let members = [start(&options.programs, false)?, start(&options.programs, true)?];
        for (member, memory) in members.iter().zip(&mut memory) {
            // Before the puts, whose memory varies by more than the history takes.
            fill_tables(member.endpoints()[0])?;
            memory.push(process::anonymous_memory(member.processes()[0])? as f64 / 1e6);
            load::preload(&LOAD, &member.endpoints())?;
        }
        for round in 0..ROUNDS_PER_START {
            for place in [round % 2, (round + 1) % 2] {
                costs[place].push(turn(&members[place])?);
            }
        }
    }
    let ([off, on], [less, more]) =
        (costs.each_ref().map(|it| mean(it)), memory.map(|it| mean(&it)));
    let percent = |(without, with): (&f64, &f64)| (with - without) / off * 100.0;
    let added: Vec<f64> = costs[0].iter().zip(&costs[1]).map(percent).collect();
    let (added, margin) = (mean(&added), 2.0 * standard_error(&added));
    let mut text = format!("- Machine: {}.\n\n", machine::description());
    text += "| history | CPU per put | memory |\n|---|--:|--:|\n";
    text += &format!("| off | {off:.1} µs | {less:.1} MB |\n");
    text += &format!("| on | {on:.1} µs | {more:.1} MB |\n");
    text += &format!("| difference | {added:.1} % ± {margin:.1} % | {:.1} MB |\n", more - less);
    println!("\n{text}");
    report::write(&options.output, report::HISTORY, &text)
}

fn start(programs: &Programs, is_on: bool) -> Result<Cluster> {
    let programs = programs.inside(&format!("history-{is_on}"));
    programs.prepare()?;
    let flags = vec![format!("--activity-history={is_on}")];
    let setup = Setup { cores: Cores::All, quota: cluster::QUOTA, tls: false, flags };
    Cluster::start_with(&programs, System::Coracle, 1, setup)
}

/// Each caller has a loopback address, a long prefix and a lease of its own.
fn fill_tables(member: SocketAddr) -> Result<()> {
    for number in 0..CALLERS {
        let from = Ipv4Addr::from_bits(Ipv4Addr::new(127, 1, 0, 1).to_bits() + number);
        let key = BASE64_STANDARD.encode(format!("/callers/{number:0100}/key"));
        post(from, member, "kv/range", &json!({ "key": key }))?;
        post(from, member, "lease/grant", &json!({ "TTL": 3_600 }))?;
    }
    Ok(())
}

pub(crate) fn post(from: Ipv4Addr, to: SocketAddr, path: &str, body: &Value) -> Result<()> {
    let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from((from, 0)).into())?;
    socket.connect(&to.into())?;
    let (length, mut response) = (body.to_string().len(), String::new());
    let request = format!("POST /v3/{path} HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes())?;
    socket.read_to_string(&mut response)?;
    ensure!(response.contains(" 200 "), "{path} has failed: {response}");
    Ok(())
}

/// Runs the load, and returns the processor time for each put, in microseconds.
fn turn(member: &Cluster) -> Result<f64> {
    let before = process::cpu(&member.processes())?;
    let outcome = load::run(&LOAD, &member.endpoints(), &[])?;
    thread::sleep(SETTLE);
    let cpu = process::cpu(&member.processes())? - before;
    Ok(cpu.as_secs_f64() * 1e6 / outcome.operations as f64)
}
