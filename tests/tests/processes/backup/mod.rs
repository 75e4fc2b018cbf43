//! Tests continuous backups, restores, times and `undo` with real members.

mod bucket;
mod encrypted;
mod failover;
mod files;
mod generations;
mod histories;
mod long;
mod s3;
mod slips;
mod stops;
mod undo;
mod units;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow, ensure};
use coracle_tests::cluster::{Cluster, Kind, http_get};
use coracle_tests::wait::eventually;
use coracle_tests::{commands, programs};
use serde_json::Value;
use tempfile::TempDir;

/// A log of few entries, so that the backup depends on the backlog that members keep for it.
const SHORT_LOG: [&str; 2] = ["--snapshot-count=50", "--snapshot-catchup-entries=5"];

/// The standard output, or standard error as the error.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Checks that `result` is an error that contains `text`; returns its message.
pub(crate) fn refused(result: Result<String>, text: &str) -> Result<String> {
    let error = result.err().with_context(|| format!("no error with {text:?}"))?.to_string();
    ensure!(error.contains(text), "{text:?} is not in: {error}");
    Ok(error)
}

fn running(cluster: &Cluster) -> impl Iterator<Item = usize> {
    (0..cluster.size()).filter(|index| cluster.process_id(*index).is_some())
}

/// Runs the commands in `lines`, which `;` separates, in the cluster's folder.
pub(crate) fn ctl(cluster: &Cluster, lines: &str) -> Result<String> {
    ctl_at(cluster, running(cluster).next().context("no member runs")?, lines)
}

fn ctl_at(cluster: &Cluster, member: usize, lines: &str) -> Result<String> {
    let each = lines.split(';').map(|line| {
        let mut command = commands::coracle_ctl()?;
        command.current_dir(cluster.folder()).arg("--endpoints").arg(cluster.endpoint(member));
        run(command.args(line.split_whitespace()))
    });
    each.collect()
}

fn revision(cluster: &Cluster) -> Result<i64> {
    let response: Value = serde_json::from_str(&ctl(cluster, "get x -w json")?)?;
    response["header"]["revision"].as_i64().context("a revision")
}

pub(crate) fn metric(cluster: &Cluster, member: usize, name: &str) -> Result<f64> {
    let page = http_get(&cluster.client_address(member), "/metrics")?;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("no metric {name}"))?.parse()?)
}

/// What `diagnose` prints, whether or not it finds anything.
fn diagnose(cluster: &Cluster) -> Result<String> {
    let mut command = commands::coracle_ctl()?;
    let found = command.args(["diagnose", "--endpoints", &cluster.endpoints()]).output()?;
    Ok(String::from_utf8(found.stdout)?)
}

/// A running member whose metric `name` is 1.
pub(crate) fn member_with(cluster: &Cluster, name: &str) -> Result<usize> {
    eventually(name, || {
        Ok(running(cluster).find(|it| metric(cluster, *it, name).is_ok_and(|it| it == 1.0)))
    })
}

/// Waits until the backup has all that `member` has applied.
pub(crate) fn backed_up(cluster: &Cluster, member: usize) -> Result<()> {
    let read = |name| metric(cluster, member, name);
    eventually("the backup", || {
        Ok(read("coracle_backup_lag_seconds")? == 0.0
            && read("coracle_backup_revision")? == read("etcd_debugging_mvcc_current_revision")?)
    })
    .with_context(|| cluster.log_tails())
}

/// All files below `folder`, in order.
fn files_in(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        files.extend(if path.is_dir() { files_in(&path)? } else { vec![path] });
    }
    files.sort();
    Ok(files)
}

/// A destination.
pub(crate) struct Backup {
    folder: TempDir,
    address: String,
    /// `NAME=VALUE` for the programs that use it.
    variables: Vec<String>,
}

impl Backup {
    /// The address is a link to `files`, so that the folder can be taken away in one step.
    pub(crate) fn new() -> Result<Backup> {
        let folder = TempDir::new()?;
        let address = folder.path().join("link").display().to_string();
        let backup = Backup { folder, address, variables: Vec::new() };
        fs::create_dir(backup.files())?;
        backup.set_reachable(true).map(|()| backup)
    }

    fn files(&self) -> PathBuf {
        self.folder.path().join("files")
    }

    fn set_reachable(&self, is_reachable: bool) -> Result<()> {
        let new = self.folder.path().join("new");
        std::os::unix::fs::symlink(if is_reachable { "files" } else { "/dev/null" }, &new)?;
        Ok(fs::rename(new, &self.address)?)
    }

    /// Has the members of `cluster` back up here from their next start on. Variables set this,
    /// because released versions ignore them.
    pub(crate) fn attach(&self, cluster: &mut Cluster) {
        let to = format!("ETCD_BACKUP_TO={}", self.address);
        let words = ["env", &to, "ETCD_BACKUP_MAX_LAG=1s"].into_iter();
        cluster.wrap(&Vec::from_iter(words.chain(self.variables.iter().map(String::as_str))));
    }

    fn start(&self, size: usize, flags: &[&str]) -> Result<Cluster> {
        self.run(Cluster::new(Kind::Coracle, size, "http", flags)?)
    }

    fn run(&self, mut cluster: Cluster) -> Result<Cluster> {
        self.attach(&mut cluster);
        let cluster = cluster.started()?;
        backed_up(&cluster, 0).map(|()| cluster)
    }

    /// Runs `coracle utl backup`.
    pub(crate) fn utl(&self, line: &str) -> Result<String> {
        run(&mut self.command(line)?)
    }

    fn command(&self, line: &str) -> Result<Command> {
        let mut command = commands::isolated("env");
        command.args(&self.variables).arg(programs::coracle()?).current_dir(self.folder.path());
        command.args(["utl", "backup"]).args(line.split_whitespace()).arg(&self.address);
        Ok(command)
    }

    fn histories(&self) -> Result<Vec<Value>> {
        Ok(serde_json::from_str(&self.utl("list -w json")?)?)
    }

    /// The first and the last revision of each period of the only history.
    pub(crate) fn periods(&self) -> Result<Vec<[i64; 2]>> {
        let [history] =
            <[Value; 1]>::try_from(self.histories()?).map_err(|all| anyhow!("{all:?}"))?;
        let ends = |period: &Value| {
            ["from", "to"].map(|end| period[end]["revision"].as_i64().unwrap_or(0))
        };
        Ok(history["periods"].as_array().into_iter().flatten().map(ends).collect())
    }

    /// A restored cluster that does not run yet. etcd gets a snapshot, which its own tool restores.
    pub(crate) fn restore(&self, kind: Kind, size: usize, flags: &str) -> Result<Cluster> {
        let cluster = Cluster::new(kind, size, "http", &[])?;
        for index in 0..size {
            let (folder, name, peer) = (
                cluster.data_dir(index).display().to_string(),
                cluster.name(index),
                cluster.peer_address(index),
            );
            let member = format!(
                "--data-dir={folder} --name={name} --initial-advertise-peer-urls=http://{peer} \
                 --initial-cluster={} --initial-cluster-token=restored",
                cluster.initial_cluster()
            );
            if kind == Kind::Coracle {
                self.utl(&format!("restore {flags} {member}"))?;
            } else {
                self.utl(&format!("restore {flags} --snapshot={folder}.db"))?;
                let line = format!("snapshot restore {folder}.db {member}");
                run(Command::new(programs::etcdutl()?).args(line.split(' ')))?;
            }
        }
        Ok(cluster)
    }
}
