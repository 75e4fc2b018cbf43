//! Tests `coracle restore` with explicit flags. `tests/machines` runs it with the settings of a
//! systemd unit.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::run;
use coracle_tests::{commands, programs};

use crate::backup::{ctl, expect_error};
use crate::snapshots::coracle_utl;

/// Runs `coracle restore` without `systemctl` in `PATH`.
pub(super) fn restore(arguments: &str) -> Result<String> {
    let mut command = commands::isolated(programs::coracle()?);
    run(command.env("PATH", "").arg("restore").args(arguments.split_whitespace()))
}

/// Extracts the arguments of the `coracle restore` command that `output` prints for the other
/// members.
pub(super) fn printed_arguments(output: &str) -> Result<&str> {
    output.lines().find_map(|it| it.trim().strip_prefix("coracle restore ")).context("a command")
}

fn inspect_old_data(data_dir: &Path) -> Result<String> {
    let paths = fs::read_dir(data_dir)?.flatten().map(|entry| entry.path());
    let old = paths.filter(|path| !path.ends_with("member")).max().context("the old data")?;
    run(coracle_utl()?.arg("inspect").arg(old))
}

#[test]
fn restore_checks_its_preconditions_and_keeps_the_old_data() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a good; snapshot save saved.db; put a bad")?;
    let (file, data_dir) = (cluster.dir().join("saved.db"), cluster.data_dir(0));
    let source = format!("{} --data-dir={}", file.display(), data_dir.display());
    let own = format!("{source} --name=n1 --initial-cluster={}", cluster.initial_cluster());
    expect_error(restore(&own), "a member is running")?;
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
        expect_error(restore(&arguments), error)?;
        ensure!(!data_dir.join("member/snap/from-backup.tmp").exists(), "{arguments}");
    }
    ensure!(fs::read_dir(&data_dir)?.count() == 1, "a failed restore has left files");

    let mut headers = Vec::new();
    for revision in ["2000000000", "4000000000"] {
        let id = format!("--restore-id={revision}");
        ensure!(restore(&format!("{own} {id}"))?.contains(&format!("bumped to {revision}")));
        ensure!(inspect_old_data(&data_dir)?.contains("keys:             1"));
        cluster.restart(0)?;
        cluster.wait_healthy()?;
        ensure!(ctl(&cluster, "get a")? == "a\ngood\n");
        let fields = ctl(&cluster, "put a bad -w=fields")?;
        headers.extend(fields.lines().find(|line| line.contains("ClusterID")).map(str::to_owned));
        cluster.stop(0)?;
        let again = format!("{own} --new-revision={revision}");
        expect_error(restore(&format!("{again} {id}")), "has run since it was restored")?;
        expect_error(restore(&again), "this member has served")?;
    }
    ensure!(headers[0] != headers[1], "both restores have {}", headers[0]);

    fs::rename(data_dir.join("member/wal"), cluster.dir().join("log"))?;
    expect_error(restore(&own), "specify the member's --wal-dir")?;
    Ok(())
}

/// Runs `coracle restore`, which must succeed, and returns its stderr followed by its stdout.
fn restore_with_warnings(arguments: &str) -> Result<String> {
    let mut command = commands::isolated(programs::coracle()?);
    let output = command.env("PATH", "").arg("restore").args(arguments.split(' ')).output()?;
    let text = String::from_utf8([output.stderr, output.stdout].concat())?;
    ensure!(output.status.success(), text);
    Ok(text)
}

#[test]
fn invalid_restore_sources_get_specific_errors() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("saved.db").display().to_string();
    for (start, cause) in [(&b"\x1f\x8b\x08"[..], "gzip -d"), (b"\x28\xb5\x2f\xfd", "zstd -d")] {
        fs::write(&file, start)?;
        expect_error(restore(&format!("{file} --dry-run")), cause)?;
    }
    for time in ["2027-01-31 14:05", "10 minutes ago"] {
        expect_error(restore(&format!("{file} --dry-run --time {time}")), "quote a time")?;
    }
    Ok(())
}

#[test]
fn restore_bumps_above_the_highest_known_revision_or_warns() -> Result<()> {
    const WARNING: &str = "nothing shows the cluster";
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    ctl(&cluster, "put a 1; snapshot save saved.db")?;
    cluster.stop(0)?;
    let (data_dir, backup) = (cluster.data_dir(0), cluster.dir().join("backup"));
    let own = format!(
        "{} --data-dir={} --name=n1 --initial-cluster={}",
        cluster.dir().join("saved.db").display(),
        data_dir.display(),
        cluster.initial_cluster()
    );
    let expect = |flags: &str, revision: &str, warning: &str| {
        let text = restore_with_warnings(&format!("{own} --dry-run{flags}"))?;
        ensure!(text.contains(&format!("bumped to {revision};")), "{text}");
        ensure!(text.contains(warning) && text.contains("Warning") != warning.is_empty(), "{text}");
        Ok(())
    };
    let to = format!(" --backup-to={}", backup.display());
    restore(&format!("{own} --restore-id=first"))?;
    cluster.add_flags(&[to.trim()]);
    cluster.restart(0)?;
    cluster.wait_healthy()?;
    crate::backup::wait_for_backup(&cluster, 0)?;
    cluster.stop(0)?;

    expect("", "4000000000", "")?;
    fs::remove_dir_all(data_dir.join("member/wal"))?;
    expect(&format!(" --wal-dir={}/member/wal", data_dir.display()), "4000000000", "")?;
    fs::rename(data_dir.join("member"), data_dir.join("old-1"))?;
    // The `old-1` directory is evidence of an earlier second restore, whose cluster would have
    // started at revision 4000000000, so the new revision must be higher.
    expect("", "6000000000", WARNING)?;
    fs::remove_dir_all(&data_dir)?;
    expect("", "2000000000", WARNING)?;
    expect(&to, "4000000000", "")?;
    expect(&format!("{to} --new-revision=77"), "77", "revisions will repeat")?;
    // Simulate a member that is restored after its peers have started.
    expect(&format!("{to} --restore-id=first"), "2000000000", "has already reached")?;
    expect(" --backup-to=/dev/null/lost", "2000000000", "unless you set --new-revision")
}
