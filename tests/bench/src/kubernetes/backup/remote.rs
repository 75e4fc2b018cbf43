//! Measures restore and verification times from a real S3 server with a 50 ms round trip.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use coracle_harness::commands::run;
use coracle_harness::relay::{Relay, RoundTrip};
use coracle_harness::subprocess::{ChildGuard, free_address};

use super::super::maintenance::run_utility;
use super::{
    KEY_FILE, Options, STEADY_PUTS, compress_and_encrypt_flags, setup, wait_for_backup, wait_until,
};
use crate::cluster::{Cluster, Setup, System};
use crate::load::{self, Workload};
use crate::report::Unit;

const ROUND_TRIP: Duration = Duration::from_millis(50);
/// With the default flags, a cluster writes at most this many backup log files in six hours, and in
/// a week.
const LOGS_PER_SIX_HOURS: f64 = 5_400.0;
const LOGS_PER_WEEK: f64 = 151_200.0;
const S3_CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")];

pub(super) fn table(options: &Options) -> Result<String> {
    let dir = options.programs.prepare()?;
    write_logs(options, &dir.join("backup"))?;
    let (_server, address) = start_server(options)?;
    let logs = upload(&dir.join("backup"), address)?;
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let relay_address = listener.local_addr()?;
    let _relay = Relay::start(listener, address, RoundTrip(ROUND_TRIP))?;
    let mut text = format!(
        "| command | {logs} logs | per log | extrapolated | memory |\n|---|--:|--:|--:|--:|\n"
    );
    let snapshot = format!("--snapshot={}", dir.join("restored.db").display());
    for (arguments, count, period) in [
        (vec!["restore", &snapshot], LOGS_PER_SIX_HOURS, "six hours"),
        (vec!["verify"], LOGS_PER_WEEK, "a week"),
    ] {
        let mut command = options.programs.utl_command(System::Coracle);
        command.arg("backup").args(&arguments).args(["s3://backups", "--identity", KEY_FILE]);
        command
            .envs(S3_CREDENTIALS)
            .env("AWS_ENDPOINT_URL", format!("http://{relay_address}"))
            .env("NO_PROXY", "*");
        let usage = run_utility(&mut command, &dir.join("utility.log"))?;
        let per_log = usage.mean_time() / logs as f64;
        let [all, per_log, projected] =
            [usage.mean_time(), per_log, per_log * count].map(|seconds| Unit::Time.format(seconds));
        let memory = Unit::Bytes.format(usage.memory as f64);
        text += &format!(
            "| `{}` | {all} | {per_log} | {projected} for {period} | {memory} |\n",
            arguments[0]
        );
    }
    Ok(text)
}

/// Writes the backup's log files. With the smallest `--backup-max-lag`, a member writes about two
/// per second.
fn write_logs(options: &Options, backup: &Path) -> Result<()> {
    let mut flags = compress_and_encrypt_flags()?;
    flags.extend([format!("--backup-to={}", backup.display()), "--backup-max-lag=1s".to_owned()]);
    let cluster =
        Cluster::start_with(&options.programs, System::Coracle, 1, Setup { flags, ..setup() })?;
    let duration = Duration::from_millis(options.logs * 500);
    let load = Workload { rate: Some(50.0), clients: 1, connections: 1, duration, ..STEADY_PUTS };
    load::run(&load, &cluster.endpoints(), &[])?;
    wait_for_backup(&cluster)
}

fn start_server(options: &Options) -> Result<(ChildGuard, SocketAddr)> {
    let dir = options.programs.dir().join("s3");
    fs::create_dir(&dir)?;
    let mut command = Command::new(&options.seaweedfs);
    command.current_dir(&dir).envs(S3_CREDENTIALS).env("NO_PROXY", "*");
    command.args([
        "server",
        "-s3",
        "-ip=127.0.0.1",
        "-dir=.",
        "-volume.max=50",
        "-s3.port.iceberg=0",
    ]);
    let addresses = (0..8).map(|_| free_address()).collect::<Result<Vec<_>>>()?;
    for (service, pair) in ["s3", "master", "volume", "filer"].iter().zip(addresses.chunks(2)) {
        command.arg(format!("-{service}.port={}", pair[0].port()));
        command.arg(format!("-{service}.port.grpc={}", pair[1].port()));
    }
    let log = File::create(dir.with_extension("log"))?;
    let server = ChildGuard(command.stdout(log.try_clone()?).stderr(log).spawn()?);
    let bucket = format!("http://{}/backups", addresses[0]);
    wait_until("the S3 server", || run(curl().args(["-X", "PUT", &bucket])).is_ok())?;
    Ok((server, addresses[0]))
}

fn curl() -> Command {
    let mut command = Command::new("curl");
    command.args(["-sSf", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3"]);
    command.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--user", "bench:bench"]);
    command
}

/// Copies the directory `backup` to the bucket. Returns the number of logs.
fn upload(backup: &Path, server: SocketAddr) -> Result<usize> {
    let names = run(Command::new("find").arg(backup).args(["-type", "f", "-printf", "%P\n"]))?;
    for name in names.lines() {
        run(curl()
            .arg("-T")
            .arg(backup.join(name))
            .arg(format!("http://{server}/backups/{name}")))?;
    }
    Ok(names.matches("/log/").count())
}
