//! Tests continuous backups, point-in-time recovery, revision timestamps and `undo` with real
//! members.

mod bucket;
mod encrypted;
mod failover;
mod files;
mod generations;
mod long;
mod operator_errors;
mod rejected;
mod revisions;
mod s3;
mod shared_destination;
mod shutdown;
mod systemd_units;
mod undo;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::next_release::wait_for_newest_protocol;
use coracle_tests::wait::eventually;
use coracle_tests::{commands, programs};
use serde_json::Value;
use tempfile::TempDir;

/// Flags that keep the Raft log short, so that the backup depends on the backlog that members
/// retain for it.
const SHORT_LOG_FLAGS: [&str; 2] = ["--snapshot-count=50", "--snapshot-catchup-entries=5"];

/// Runs `command` and returns its stdout, or its stderr as the error if it fails.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Checks that `result` is an error that contains `text`; returns its message.
pub(crate) fn expect_error(result: Result<String>, text: &str) -> Result<String> {
    let error = result.err().with_context(|| format!("no error with {text:?}"))?.to_string();
    ensure!(error.contains(text), "{text:?} is not in: {error}");
    Ok(error)
}

fn running_members(cluster: &Cluster) -> impl Iterator<Item = usize> {
    (0..cluster.size()).filter(|index| cluster.process_id(*index).is_some())
}

/// Runs the `;`-separated `ctl` commands in `lines`, in the cluster's directory.
pub(crate) fn ctl(cluster: &Cluster, lines: &str) -> Result<String> {
    ctl_at(cluster, running_members(cluster).next().context("no member runs")?, lines)
}

pub(crate) fn ctl_at(cluster: &Cluster, member: usize, lines: &str) -> Result<String> {
    let each = lines.split(';').map(|line| {
        let mut command = commands::coracle_ctl()?;
        command.current_dir(cluster.dir()).arg("--endpoints").arg(cluster.endpoint(member));
        run(command.args(line.split_whitespace()))
    });
    each.collect()
}

pub(crate) fn revision(cluster: &Cluster) -> Result<i64> {
    let response: Value = serde_json::from_str(&ctl(cluster, "get x -w json")?)?;
    response["header"]["revision"].as_i64().context("a revision")
}

/// Checks that the cluster is above the revision `seen`, and that a watcher of the former cluster
/// cannot resume after it. Returns the current revision.
pub(crate) fn expect_raised(cluster: &Cluster, seen: i64) -> Result<i64> {
    let current = revision(cluster)?;
    ensure!(current > seen + 1, "revision {current} is not above {seen}");
    // Read first, because a watch that is not cancelled would never return.
    for command in ["get", "watch"] {
        expect_error(ctl(cluster, &format!("{command} a --rev={}", seen + 1)), "compacted")?;
    }
    Ok(current)
}

pub(crate) fn metric(cluster: &Cluster, member: usize, name: &str) -> Result<f64> {
    let page = http_get(&cluster.client_address(member), "/metrics")?;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("no metric {name}"))?.parse()?)
}

/// Returns the output of `diagnose`, whether or not it has findings.
fn diagnose(cluster: &Cluster) -> Result<String> {
    let mut command = commands::coracle_ctl()?;
    let found = command.args(["diagnose", "--endpoints", &cluster.endpoints()]).output()?;
    Ok(String::from_utf8(found.stdout)?)
}

/// Waits for a running member whose metric `name` is 1, and returns its index.
pub(crate) fn member_with_metric(cluster: &Cluster, name: &str) -> Result<usize> {
    eventually(name, || {
        Ok(running_members(cluster).find(|it| metric(cluster, *it, name).is_ok_and(|it| it == 1.0)))
    })
}

/// Waits until the backup contains everything that `member` has applied.
pub(crate) fn wait_for_backup(cluster: &Cluster, member: usize) -> Result<()> {
    let read = |name| metric(cluster, member, name);
    eventually("the backup", || {
        Ok(read("coracle_backup_lag_seconds")? == 0.0
            && read("coracle_backup_revision")? == read("etcd_debugging_mvcc_current_revision")?)
    })
    .with_context(|| cluster.log_tails())
}

/// Returns all files under `dir`, sorted.
pub(crate) fn files_in(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        files.extend(if path.is_dir() { files_in(&path)? } else { vec![path] });
    }
    files.sort();
    Ok(files)
}

/// A backup destination in a temporary directory.
pub(crate) struct Backup {
    dir: TempDir,
    address: String,
    /// Environment variables (`NAME=VALUE`) for the processes that access this destination.
    env_vars: Vec<String>,
}

impl Backup {
    /// Creates a destination whose address is a symlink to `files`, so that it can be made
    /// unreachable atomically.
    pub(crate) fn new() -> Result<Backup> {
        let dir = TempDir::new()?;
        let address = dir.path().join("link").display().to_string();
        let backup = Backup { dir, address, env_vars: Vec::new() };
        fs::create_dir(backup.files_dir())?;
        backup.set_reachable(true).map(|()| backup)
    }

    fn files_dir(&self) -> PathBuf {
        self.dir.path().join("files")
    }

    fn set_reachable(&self, is_reachable: bool) -> Result<()> {
        let new = self.dir.path().join("new");
        std::os::unix::fs::symlink(if is_reachable { "files" } else { "/dev/null" }, &new)?;
        Ok(fs::rename(new, &self.address)?)
    }

    /// Makes the members of `cluster` back up to this destination from their next start.
    pub(crate) fn attach(&self, cluster: &mut Cluster) {
        let to = format!("ETCD_BACKUP_TO={}", self.address);
        let words = ["env", &to, "ETCD_BACKUP_MAX_LAG=1s"].into_iter();
        cluster.set_wrapper(&Vec::from_iter(words.chain(self.env_vars.iter().map(String::as_str))));
    }

    fn start_cluster(&self, size: usize, flags: &[&str]) -> Result<Cluster> {
        let cluster = Cluster::new(ServerKind::Coracle, size, "http", flags)?;
        let cluster = self.attach_and_start(cluster)?;
        // A later protocol upgrade would add a log entry to the backup of an idle cluster.
        wait_for_newest_protocol(&cluster).map(|()| cluster)
    }

    fn attach_and_start(&self, mut cluster: Cluster) -> Result<Cluster> {
        self.attach(&mut cluster);
        let cluster = cluster.start_and_wait()?;
        wait_for_backup(&cluster, 0).map(|()| cluster)
    }

    /// Runs `coracle utl backup`.
    pub(crate) fn utl(&self, line: &str) -> Result<String> {
        run(&mut self.command(line)?)
    }

    fn command(&self, line: &str) -> Result<Command> {
        let mut command = commands::isolated("env");
        command.args(&self.env_vars).arg(programs::coracle()?).current_dir(self.dir.path());
        command.args(["utl", "backup"]).args(line.split_whitespace()).arg(&self.address);
        Ok(command)
    }

    fn generations(&self) -> Result<Vec<Value>> {
        Ok(serde_json::from_str(&self.utl("list -w json")?)?)
    }

    /// Returns the first and last revision of each restorable range in the backup's only
    /// generation.
    pub(crate) fn restorable_ranges(&self) -> Result<Vec<[i64; 2]>> {
        let [generation] =
            <[Value; 1]>::try_from(self.generations()?).map_err(|all| anyhow!("{all:?}"))?;
        let ends = |period: &Value| {
            ["from", "to"].map(|end| period[end]["revision"].as_i64().unwrap_or(0))
        };
        Ok(generation["periods"].as_array().into_iter().flatten().map(ends).collect())
    }

    /// Restores the backup into a new cluster, without starting it. For etcd, it writes a snapshot
    /// and restores that with etcdutl.
    pub(crate) fn restore(&self, kind: ServerKind, size: usize, flags: &str) -> Result<Cluster> {
        let cluster = Cluster::new(kind, size, "http", &[])?;
        for index in 0..size {
            let (dir, name, peer) = (
                cluster.data_dir(index).display().to_string(),
                cluster.name(index),
                cluster.peer_address(index),
            );
            let member = format!(
                "--data-dir={dir} --name={name} --initial-advertise-peer-urls=http://{peer} \
                 --initial-cluster={} --initial-cluster-token=restored",
                cluster.initial_cluster()
            );
            if kind == ServerKind::Coracle {
                self.utl(&format!("restore {flags} {member}"))?;
            } else {
                self.utl(&format!("restore {flags} --snapshot={dir}.db"))?;
                let line = format!("snapshot restore {dir}.db {member}");
                run(Command::new(programs::etcdutl()?).args(line.split(' ')))?;
            }
        }
        Ok(cluster)
    }
}
