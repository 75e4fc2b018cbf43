//! `coracle restore` with flags. `tests/machines` runs it with the settings of systemd.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::{commands, programs};

use crate::backup::{ctl, refused};
use crate::snapshots::{coracle_utl, run};

/// Runs `coracle restore` without a `systemctl` in the search path.
pub(super) fn restore(arguments: &str) -> Result<String> {
    let mut command = commands::isolated(programs::coracle()?);
    run(command.env("PATH", "").arg("restore").args(arguments.split_whitespace()))
}

/// The arguments of the command that `output` gives for the other members.
pub(super) fn printed_arguments(output: &str) -> Result<&str> {
    output.lines().find_map(|it| it.trim().strip_prefix("coracle restore ")).context("a command")
}

fn old_data(data_dir: &Path) -> Result<String> {
    let paths = fs::read_dir(data_dir)?.flatten().map(|entry| entry.path());
    let old = paths.filter(|path| !path.ends_with("member")).max().context("the old data")?;
    run(coracle_utl()?.arg("inspect").arg(old))
}

#[test]
fn a_restore_needs_a_stopped_member_and_its_settings_and_keeps_the_old_data() -> Result<()> {
    let mut cluster = Cluster::start(Kind::Coracle, 1)?;
    ctl(&cluster, "put a good; snapshot save saved.db; put a bad")?;
    let (file, data_dir) = (cluster.folder().join("saved.db"), cluster.data_dir(0));
    let source = format!("{} --data-dir={}", file.display(), data_dir.display());
    let own = format!("{source} --name=n1 --initial-cluster={}", cluster.initial_cluster());
    refused(restore(&own), "a member is running")?;
    for arguments in [&own, &file.display().to_string()] {
        ensure!(restore(&format!("{arguments} --dry-run"))?.contains("nothing was changed"));
    }
    cluster.stop(0)?;
    for (arguments, error) in [
        (file.display().to_string(), "pass --data-dir"),
        (format!("{source} --data-dir="), "--data-dir is empty"),
        (source.clone(), "do not list the members"),
        (format!("{source} --name=n1 --join=http://127.0.0.1:1"), "have --join"),
        (format!("{own} --name=other"), "not in --initial-cluster"),
        (format!("{own} --force-new-cluster"), "a cluster of its own"),
        (format!("{own} --time=10m"), "needs a backup"),
        (format!("{own} --rev=3"), "a snapshot of revision 2"),
        (own.replace("saved.db", "n1.log"), "not an intact snapshot"),
    ] {
        refused(restore(&arguments), error)?;
        ensure!(!data_dir.join("member/snap/from-backup.tmp").exists(), "{arguments}");
    }
    ensure!(fs::read_dir(&data_dir)?.count() == 1, "a failed restore has left files");

    let mut headers = Vec::new();
    for revision in ["2000000000", "4000000000"] {
        let id = format!("--restore-id={revision}");
        ensure!(restore(&format!("{own} {id}"))?.contains(&format!("bumped to {revision}")));
        ensure!(old_data(&data_dir)?.contains("keys:             1"));
        cluster.restart(0)?;
        cluster.wait_healthy()?;
        ensure!(ctl(&cluster, "get a")? == "a\ngood\n");
        let fields = ctl(&cluster, "put a bad -w=fields")?;
        headers.extend(fields.lines().find(|line| line.contains("ClusterID")).map(str::to_owned));
        cluster.stop(0)?;
        let again = format!("{own} --new-revision={revision}");
        refused(restore(&format!("{again} {id}")), "has run since it was restored")?;
        refused(restore(&again), "this member has served")?;
    }
    ensure!(headers[0] != headers[1], "both restores have {}", headers[0]);

    fs::rename(data_dir.join("member/wal"), cluster.folder().join("log"))?;
    refused(restore(&own), "specify the member's --wal-dir")?;
    Ok(())
}
