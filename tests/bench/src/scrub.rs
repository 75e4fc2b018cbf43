//! The command `scrub`: what reading all files in the background costs a member.
//!
//! One member never scrubs, and another does so without a pause. As in `console.rs`, they get the
//! load by turns; the idle one is paused, so that its scrub does not slow the other.

use std::process::Command;
use std::thread;

use anyhow::{Result, ensure};

use crate::cluster::{self, Cluster, Cores, Setup, System};
use crate::console::{self, Options, ROUNDS_PER_START, SETTLE, mean, standard_error};
use crate::load::{self, Load};
use crate::{machine, report};

const LOAD: Load = Load { rate: None, ..console::LOAD };

pub(crate) fn main(options: &Options) -> Result<()> {
    let mut puts = [Vec::new(), Vec::new()];
    for _ in 0..options.rounds {
        let members = [start(options, "0")?, start(options, "1ms")?];
        for place in (0..ROUNDS_PER_START).flat_map(|round| [round % 2, 1 - round % 2]) {
            signal(&members[1 - place], "-STOP")?;
            let outcome = load::run(&LOAD, &members[place].endpoints(), &[]);
            thread::sleep(SETTLE);
            signal(&members[1 - place], "-CONT")?;
            puts[place].push(outcome?.operations as f64);
        }
    }
    let [without, with] = puts.each_ref().map(|puts| mean(puts));
    let fewer: Vec<f64> =
        puts[0].iter().zip(&puts[1]).map(|(off, on)| (off - on) / without * 100.0).collect();
    let (fewer, margin) = (mean(&fewer), 2.0 * standard_error(&fewer));
    let mut text = format!("- Machine: {}.\n\n", machine::description());
    text += "| scrub | puts a second | fewer than without | 95 % confidence |\n|---|--:|--:|--:|\n";
    text += &format!("| off | {without:.0} | | |\n");
    text += &format!("| running | {with:.0} | {fewer:.1} % | ± {margin:.1} % |\n");
    println!("\n{text}");
    report::write(&options.output, report::SCRUB, &text)
}

fn start(options: &Options, interval: &str) -> Result<Cluster> {
    let programs = options.programs.inside(interval);
    programs.prepare()?;
    let flags = vec![format!("--scrub-interval={interval}")];
    let setup = Setup { cores: Cores::All, quota: cluster::QUOTA, tls: false, flags };
    let cluster = Cluster::start_with(&programs, System::Coracle, 1, setup)?;
    load::preload(&LOAD, &cluster.endpoints())?;
    Ok(cluster)
}

fn signal(cluster: &Cluster, signal: &str) -> Result<()> {
    let ids = cluster.processes().into_iter().map(|id| id.to_string());
    ensure!(Command::new("kill").arg(signal).args(ids).status()?.success(), "kill has failed");
    Ok(())
}
