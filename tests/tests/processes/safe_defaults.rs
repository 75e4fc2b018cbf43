//! Tests that an empty member, a missing mount or an isolated member never passes for good data.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir};
use coracle_tests::commands::{self, run};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::programs;
use coracle_tests::wait::{DEADLINE, eventually};
use tempfile::TempDir;

const HAS_BACKUP: &str = "has a backup. Is a disk not mounted?";
const AWAITS_MEMBERS: &str = "waits for the initial members";

fn configure(size: usize, backup: &Path) -> Result<Cluster> {
    let backup = format!("--backup-to={}", backup.display());
    let flags = [DEFAULT_ELECTION_TIMEOUT, "--backup-max-lag=1s", &backup];
    Cluster::new(ServerKind::Coracle, size, "http", &flags)
}

fn ctl(cluster: &Cluster, member: usize, line: &str) -> Result<Command> {
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", &cluster.endpoint(member)]).args(line.split(' '));
    command.current_dir(cluster.dir());
    Ok(command)
}

fn ctl_until_ok(cluster: &Cluster, member: usize, line: &str) -> Result<String> {
    eventually(line, || Ok(run(&mut ctl(cluster, member, line)?)))
}

fn wait_for_log(cluster: &Cluster, member: usize, text: &str) -> Result<()> {
    eventually(text, || Ok(cluster.log(member).contains(text)))
}

fn wait_for_backup(backup: &Path) -> Result<()> {
    let mut verify = commands::isolated(programs::coracle()?);
    verify.args(["utl", "backup", "verify"]).arg(backup);
    eventually("the backup", || Ok(run(&mut verify))).map(drop)
}

/// A destination with the backup of a cluster that no longer exists.
fn used_destination() -> Result<TempDir> {
    let backup = TempDir::new()?;
    let cluster = configure(1, backup.path())?.start_and_wait()?;
    ctl_until_ok(&cluster, 0, "put a lost")?;
    wait_for_backup(backup.path()).map(|()| backup)
}

/// Gives the members that start from now on a systemd socket, and returns it.
fn listen_as_systemd(cluster: &mut Cluster) -> Result<UnixDatagram> {
    let path = cluster.dir().join("notify");
    let systemd = UnixDatagram::bind(&path)?;
    systemd.set_read_timeout(Some(DEADLINE))?;
    cluster.set_wrapper(&["env", &format!("NOTIFY_SOCKET={}", path.display())]);
    Ok(systemd)
}

fn wait_for_status(systemd: &UnixDatagram, text: &str) -> Result<String> {
    let mut buffer = [0; 2048];
    eventually(text, || {
        let length = systemd.recv(&mut buffer)?;
        Ok(Some(String::from_utf8(buffer[..length].to_vec())?).filter(|it| it.contains(text)))
    })
}

#[test]
fn an_empty_member_waits_next_to_a_backup_until_it_is_forced() -> Result<()> {
    let backup = used_destination()?;
    for joins in [false, true] {
        let mut cluster = configure(1, backup.path())?;
        if joins {
            cluster.add_flags(&[&format!("--join={}", cluster.endpoints())]);
        }
        let systemd = listen_as_systemd(&mut cluster)?;
        cluster.restart(0)?;
        let status = wait_for_status(&systemd, HAS_BACKUP)?;
        ensure!(status.contains("`coracle restore /") && status.contains("--force-bootstrap"));
        ensure!(!cluster.log(0).contains("ready to serve"));
        cluster.kill(0)?;
        cluster.add_flags(&["--force-bootstrap"]);
        cluster.restart(0)?;
        ensure!(ctl_until_ok(&cluster, 0, "get a")?.is_empty());
    }
    Ok(())
}

#[test]
fn an_empty_member_waits_until_its_destination_is_readable() -> Result<()> {
    let home = TempDir::new()?;
    let blocker = home.path().join("file");
    fs::write(&blocker, "")?;
    let mut cluster = configure(1, &blocker.join("backup"))?.spawn_members()?;
    wait_for_log(&cluster, 0, "cannot tell whether")?;
    fs::remove_file(blocker)?;
    cluster.wait_healthy()
}

#[test]
fn a_member_that_was_restarted_before_the_bootstrap_reads_its_destination_again() -> Result<()> {
    let (used, home) = (used_destination()?, TempDir::new()?);
    let backup = home.path().join("backup");
    let mut cluster = configure(2, &backup)?;
    let systemd = listen_as_systemd(&mut cluster)?;
    cluster.restart(0)?;
    ensure!(wait_for_status(&systemd, AWAITS_MEMBERS)?.contains("--force-bootstrap"));
    cluster.kill(0)?;
    copy_dir(used.path(), &backup)?;
    cluster.restart(0)?;
    wait_for_status(&systemd, HAS_BACKUP)?;

    // The other member has its own, unused directory, but must not outvote this one.
    cluster.add_flags(&[&format!("--backup-to={}", home.path().join("other").display())]);
    cluster.restart(1)?;
    wait_for_status(&systemd, AWAITS_MEMBERS)?;
    drop(systemd);
    fs::remove_dir_all(&backup)?;
    cluster.wait_healthy()
}

#[test]
fn a_late_initial_member_follows_a_cluster_that_already_has_a_backup() -> Result<()> {
    for joins in [false, true] {
        let backup = TempDir::new()?;
        let mut cluster = configure(3, backup.path())?;
        if joins {
            cluster.add_flags(&[&format!("--join={}", cluster.endpoints())]);
        }
        // The absent member is the one that would bootstrap the cluster under `--join`.
        cluster.add_flags(&["--force-bootstrap"]);
        (1..3).try_for_each(|member| cluster.restart(member))?;
        ctl_until_ok(&cluster, 1, "put a 1")?;
        wait_for_backup(backup.path())?;
        cluster.add_flags(&["--force-bootstrap=false"]);
        cluster.restart(0)?;
        ensure!(ctl_until_ok(&cluster, 0, "get a")? == "a\n1\n");
    }
    Ok(())
}

#[test]
fn a_new_member_detects_that_the_backup_is_not_mounted() -> Result<()> {
    let (mounted, home) = (TempDir::new_in("/dev/shm")?, TempDir::new()?);
    let backup = home.path().join("backup");
    symlink(mounted.path(), &backup)?;
    let mut cluster = configure(1, &backup)?.start_and_wait()?;
    ctl_until_ok(&cluster, 0, "put a 1")?;
    wait_for_backup(&backup)?;
    cluster.stop(0)?;
    // Without this file, the member knows only what its cluster has replicated, as a new one does.
    _ = fs::remove_file(cluster.data_dir(0).join("member/backup-place"));
    fs::remove_file(&backup).and_then(|()| fs::create_dir(&backup))?;
    cluster.restart(0)?;
    ctl_until_ok(&cluster, 0, "put a 2")?;
    wait_for_log(&cluster, 0, "is a mounted file system on the backup's writer")?;
    ensure!(fs::read_dir(&backup)?.next().is_none());
    fs::write(backup.join("mounted"), "")?;
    wait_for_log(&cluster, 0, "beginning with a new snapshot")
}

#[test]
fn snapshot_save_needs_a_quorum_unless_it_may_be_stale() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 2, &[DEFAULT_ELECTION_TIMEOUT])?;
    let (file, part) = (cluster.dir().join("a.db"), cluster.dir().join("a.db.part"));
    fs::write(&part, "")?;
    fs::set_permissions(&part, fs::Permissions::from_mode(0o644))?;
    ctl_until_ok(&cluster, 0, "snapshot save a.db")?;
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);

    cluster.kill(1)?;
    // The leader's lease may outlast its quorum for a moment.
    let output = eventually("the failure", || {
        _ = fs::remove_file(&file);
        let output = ctl(&cluster, 0, "snapshot save a.db --command-timeout=1s")?.output()?;
        Ok(Some(output).filter(|it| !it.status.success()))
    })?;
    ensure!(String::from_utf8(output.stderr)?.contains("--consistency=s"));
    ensure!(output.status.code() == Some(5) && !file.exists() && !part.exists());
    run(&mut ctl(&cluster, 0, "snapshot save a.db --consistency=s")?)?;
    ensure!(file.exists());
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn snapshot_save_works_with_etcd_and_its_root_user() -> Result<()> {
    for kind in ServerKind::available_etcds() {
        let cluster = Cluster::start(kind, 1)?;
        for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
            run(&mut ctl(&cluster, 0, line)?)?;
        }
        run(&mut ctl(&cluster, 0, "snapshot save a.db --user=root:secret")?)?;
    }
    Ok(())
}

#[test]
fn a_forgotten_force_new_cluster_does_not_skip_the_wait_next_to_a_backup() -> Result<()> {
    let backup = used_destination()?;
    let mut cluster = configure(1, backup.path())?;
    cluster.add_flags(&["--force-new-cluster"]);
    cluster.restart(0)?;
    wait_for_log(&cluster, 0, HAS_BACKUP)
}
