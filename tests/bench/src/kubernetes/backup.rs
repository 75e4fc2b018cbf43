//! The command `backup`: what a continuous backup costs three members, and how restores grow.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Result, ensure};
use rustix::process::Signal;

use super::growth::evict;
use super::maintenance::run_utility;
use super::objects::count_for;
use super::store::{Store, Updates, setup};
use crate::cluster::{self, Cluster, Programs, Setup, System};
use crate::console::{self, SETTLE, mean, standard_error};
use crate::load::{self, Load};
use crate::report::{self, Unit};
use crate::{machine, meter, process};

/// A turn has two uploads, of which the second follows the load.
const LOAD: Load = Load { rate: None, length: Duration::from_millis(7_500), ..console::LOAD };
const DEFAULT: [f64; 2] = [1.0, 10.0];

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// How often a new cluster with a backup and one without get the load.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u8).range(2..))]
    rounds: u8,
    /// The size of all values of each restored store.
    #[arg(long, value_delimiter = ',', default_values_t = DEFAULT)]
    gigabytes: Vec<f64>,
    /// The file that receives the report if the sizes are the default.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    let mut text = format!("- Machine: {}.\n\n{}\n", machine::description(), cost(options)?);
    eprint!("{text}");
    text += "| store | restore | per GB | CPU per GB | memory | memory of the member |\n";
    text += "|--:|--:|--:|--:|--:|--:|\n";
    for gigabytes in &options.gigabytes {
        text += &restore(&options.programs, *gigabytes)?;
    }
    options.programs.prepare()?;
    println!("\n{text}");
    if options.gigabytes == DEFAULT {
        report::write(&options.output, report::BACKUP, &text)
    } else {
        Ok(())
    }
}

fn cost(options: &Options) -> Result<String> {
    let (mut puts, mut cpu) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for place in (0..usize::from(options.rounds)).flat_map(|round| [round % 2, 1 - round % 2]) {
        let to = format!("--backup-to={}/backup", options.programs.prepare()?.display());
        let flags = Vec::from_iter((place == 1).then_some(to));
        let cluster =
            Cluster::start_with(&options.programs, System::Coracle, 3, Setup { flags, ..setup() })?;
        load::run(&console::LOAD, &cluster.endpoints(), &[])?;
        // The first writes are backed up by then, and both clusters have had the same pause.
        thread::sleep(Duration::from_millis(3_500));
        let before = process::cpu(&cluster.processes())?;
        let outcome = load::run(&LOAD, &cluster.endpoints(), &[])?;
        thread::sleep(SETTLE * 5);
        wait_for_backup(&cluster)?;
        let used = process::cpu(&cluster.processes())? - before;
        puts[place].push(outcome.per_second());
        cpu[place].push(used.as_secs_f64() * 1e6 / outcome.operations as f64);
    }
    let mut text =
        "| | no backup | backup | difference | 95 % confidence |\n|---|--:|--:|--:|--:|\n"
            .to_owned();
    for (name, [off, on]) in [("puts a second", puts), ("µs of CPU per put", cpu)] {
        let (without, with) = (mean(&off), mean(&on));
        let more: Vec<f64> =
            off.iter().zip(&on).map(|(off, on)| (on - off) / without * 100.0).collect();
        let (more, margin) = (mean(&more), 2.0 * standard_error(&more));
        text +=
            &format!("| {name} | {without:.1} | {with:.1} | {more:+.1} % | ± {margin:.1} % |\n");
    }
    Ok(text)
}

/// Restores a snapshot and a log that updates a tenth of its objects, and checks each object.
fn restore(programs: &Programs, gigabytes: f64) -> Result<String> {
    let (backup, objects) = (programs.prepare()?.join("backup"), count_for(gigabytes * 1e9));
    // A file in place of the folder delays the first snapshot until the store is filled.
    fs::write(&backup, "")?;
    let flags = vec![
        format!("--backup-to={}", backup.display()),
        format!("--backup-log-bytes={}", cluster::QUOTA),
    ];
    let quota = cluster::QUOTA.max((gigabytes * 3e9) as u64);
    let mut store = Store::start(programs, System::Coracle, 1, Setup { flags, quota, ..setup() })?;
    let member = meter::measure(&store.cluster.roster(), SETTLE, || store.fill(objects))?;
    fs::remove_file(&backup)?;
    wait_for_backup(&store.cluster)?;
    store.update(objects.div_ceil(10), Updates::FAST)?;
    wait_for_backup(&store.cluster)?;
    store.cluster.end(Signal::KILL)?;
    fs::remove_dir_all(store.cluster.data_dir())?;
    evict(&backup)?;
    let mut command = programs.utility(System::Coracle);
    command.args(["backup", "restore", "--name=m0", "--initial-cluster=m0=http://localhost:2380"]);
    command.arg(&backup).arg("--data-dir").arg(store.cluster.data_dir());
    let usage = run_utility(&mut command, &programs.folder().join("restore.log"))?;
    // The restored member needs no backup of its own.
    fs::remove_dir_all(&backup).and_then(|()| fs::write(&backup, ""))?;
    store.cluster.resume()?;
    store.list(500)?;
    let times = [usage.mean_time(), usage.mean_time() / gigabytes, usage.mean_cpu() / gigabytes];
    let times = times.map(|seconds| Unit::Time.show(seconds)).join(" | ");
    let memory =
        [usage.memory, member.memory].map(|bytes| Unit::Bytes.show(bytes as f64)).join(" | ");
    Ok(format!("| {gigabytes} GB | {times} | {memory} |\n"))
}

fn wait_for_backup(cluster: &Cluster) -> Result<()> {
    let began = Instant::now();
    loop {
        let (mut stream, mut page) = (TcpStream::connect(cluster.endpoints()[0])?, String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)?;
        if page
            .lines()
            .filter_map(|it| it.strip_prefix("coracle_backup_lag_seconds "))
            .all(|lag| lag == "0")
        {
            return Ok(());
        }
        ensure!(began.elapsed() < Duration::from_secs(3_600), "the backup does not catch up");
        thread::sleep(SETTLE);
    }
}
