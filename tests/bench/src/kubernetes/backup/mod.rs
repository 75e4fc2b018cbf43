//! The command `backup`: the overhead of a continuous backup on three members, its size, and how
//! long restores take.

mod remote;
mod size;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use super::growth::evict;
use super::maintenance::run_utility;
use super::objects::object_count_for;
use super::store::{Store, UpdateOptions, setup};
use crate::cluster::{self, Cluster, Programs, Setup, System};
use crate::load::{self, Operation, Workload};
use crate::overhead::{self, Variant};
use crate::report::{self, Unit};
use crate::{document, meter, process};

const STEADY_PUTS: Workload = Workload {
    operation: Operation::Put,
    clients: 200,
    connections: 10,
    rate: Some(10_000.0),
    warmup: Duration::ZERO,
    duration: Duration::from_secs(1),
    keys: 100_000,
    value_size: 256,
};
/// How long to wait after a workload, so that a member can flush its state.
const SETTLE_TIME: Duration = Duration::from_millis(200);
/// The measured workload. Each run covers two uploads, the second of which happens after the
/// workload.
const MEASURED_WORKLOAD: Workload =
    Workload { rate: None, duration: Duration::from_millis(7_500), ..STEADY_PUTS };
const DEFAULT_GIGABYTES: [f64; 2] = [1.0, 10.0];
const KEY_FILE: &str = "tests/data/backups/format-2.key";

#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    Cost,
    Size,
    Restores,
    Distance,
}

#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    programs: Programs,
    /// The S3 server `weed`.
    #[arg(long)]
    seaweedfs: PathBuf,
    /// The directory with the Kubernetes binaries.
    #[arg(long)]
    kubernetes: PathBuf,
    /// The tables to measure.
    #[arg(long, value_delimiter = ',', default_value = "cost,size,restores,distance")]
    only: Vec<Part>,
    /// The number of rounds, each with a new cluster per variant.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u8).range(2..))]
    rounds: u8,
    /// The total size of the values in each restored store.
    #[arg(long, value_delimiter = ',', default_values_t = DEFAULT_GIGABYTES)]
    gigabytes: Vec<f64>,
    /// About how many logs are restored from remote storage. Writing each takes half a second.
    #[arg(long, default_value_t = 600)]
    logs: u64,
    /// The file to which the report is written if the sizes are the default.
    #[arg(long, default_value = "docs/results/benchmarks.md")]
    output: PathBuf,
}

pub(crate) fn main(options: &Options) -> Result<()> {
    for part in &options.only {
        let (name, table) = match part {
            Part::Cost => ("cost", overhead_table(options)?),
            Part::Size => ("size", size::table(options)?),
            Part::Restores => ("restores", restore_table(options)?),
            Part::Distance => ("distance", remote::table(options)?),
        };
        document::print(&table);
        if options.gigabytes == DEFAULT_GIGABYTES {
            document::write(
                &options.output,
                &format!("{}-{name}", report::BACKUP_SECTION_PREFIX),
                &table,
            )?;
        }
    }
    options.programs.prepare().map(drop)
}

fn wait_until(what: &str, condition: impl Fn() -> bool) -> Result<()> {
    let started = Instant::now();
    while !condition() {
        ensure!(started.elapsed() < Duration::from_secs(600), "timed out waiting for {what}");
        thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

/// The flags for a compressed and encrypted backup.
fn compress_and_encrypt_flags() -> Result<Vec<String>> {
    let text = fs::read_to_string(KEY_FILE).context(KEY_FILE)?;
    let key =
        text.lines().find_map(|line| line.strip_prefix("# public key: ")).context(KEY_FILE)?;
    Ok(vec!["--backup-compress".to_owned(), format!("--backup-encrypt-to={key}")])
}

fn overhead_table(options: &Options) -> Result<String> {
    let to = format!("--backup-to={}/backup", options.programs.dir().display());
    let variants = [
        Variant { name: "none", settings: Vec::new() },
        Variant { name: "plain", settings: vec![to.clone()] },
        Variant {
            name: "compressed and encrypted",
            settings: [vec![to], compress_and_encrypt_flags()?].concat(),
        },
    ];
    overhead::table("backup", &variants, options.rounds, |flags| {
        options.programs.prepare()?;
        let cluster =
            Cluster::start_with(&options.programs, System::Coracle, 3, Setup { flags, ..setup() })?;
        load::run(&STEADY_PUTS, &cluster.endpoints(), &[])?;
        // Wait until the first writes are backed up. The pause is fixed, so that it is the same for
        // every variant.
        thread::sleep(Duration::from_millis(3_500));
        let before = process::cpu(&cluster.process_ids())?;
        let mut outcome = load::run(&MEASURED_WORKLOAD, &cluster.endpoints(), &[])?;
        thread::sleep(SETTLE_TIME * 5);
        wait_for_backup(&cluster)?;
        outcome.server_cpu = process::cpu(&cluster.process_ids())? - before;
        Ok(outcome)
    })
}

fn restore_table(options: &Options) -> Result<String> {
    let mut text = "| store | restore | per GB | CPU per GB | memory | member's memory |\n\
                    |--:|--:|--:|--:|--:|--:|\n"
        .to_owned();
    for gigabytes in &options.gigabytes {
        text += &restore(&options.programs, *gigabytes)?;
    }
    Ok(text)
}

/// Restores a snapshot and a log that updates a tenth of its objects, and checks each object.
fn restore(programs: &Programs, gigabytes: f64) -> Result<String> {
    let (backup, objects) = (programs.prepare()?.join("backup"), object_count_for(gigabytes * 1e9));
    // Put a regular file at the backup directory's path, so that the first snapshot cannot be
    // written until the store is filled.
    fs::write(&backup, "")?;
    let flags = vec![
        format!("--backup-to={}", backup.display()),
        format!("--backup-log-bytes={}", cluster::QUOTA_BYTES),
    ];
    let quota = cluster::QUOTA_BYTES.max((gigabytes * 3e9) as u64);
    let mut store = Store::start(programs, System::Coracle, 1, Setup { flags, quota, ..setup() })?;
    let member = meter::measure(&store.cluster.pids(), SETTLE_TIME, || store.fill(objects))?;
    fs::remove_file(&backup)?;
    wait_for_backup(&store.cluster)?;
    store.update(objects.div_ceil(10), UpdateOptions::FAST)?;
    wait_for_backup(&store.cluster)?;
    store.cluster.stop_all(Signal::KILL)?;
    fs::remove_dir_all(store.cluster.data_dir())?;
    evict(&backup)?;
    let mut command = programs.utl_command(System::Coracle);
    command.args(["backup", "restore", "--name=m0", "--initial-cluster=m0=http://localhost:2380"]);
    command.arg(&backup).arg("--data-dir").arg(store.cluster.data_dir());
    let usage = run_utility(&mut command, &programs.dir().join("restore.log"))?;
    // Block the backup directory again: the restored member does not need to be backed up.
    fs::remove_dir_all(&backup).and_then(|()| fs::write(&backup, ""))?;
    store.cluster.start_all()?;
    store.list(500)?;
    let times = [usage.mean_time(), usage.mean_time() / gigabytes, usage.mean_cpu() / gigabytes];
    let times = times.map(|seconds| Unit::Time.format(seconds)).join(" | ");
    let memory =
        [usage.memory, member.memory].map(|bytes| Unit::Bytes.format(bytes as f64)).join(" | ");
    Ok(format!("| {gigabytes} GB | {times} | {memory} |\n"))
}

fn wait_for_backup(cluster: &Cluster) -> Result<()> {
    let started = Instant::now();
    loop {
        let (mut stream, mut metrics) =
            (TcpStream::connect(cluster.endpoints()[0])?, String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut metrics)?;
        if metrics
            .lines()
            .filter_map(|it| it.strip_prefix("coracle_backup_lag_seconds "))
            .all(|lag| lag == "0")
        {
            return Ok(());
        }
        ensure!(started.elapsed() < Duration::from_secs(3_600), "the backup does not catch up");
        thread::sleep(SETTLE_TIME);
    }
}
