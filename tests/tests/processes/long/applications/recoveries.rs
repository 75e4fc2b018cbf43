//! Takes a cluster back to an older state, in each of the ways in which operators recover one.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use coracle_tests::cluster::{Cluster, ServerKind, copy_dir};
use coracle_tests::commands::{self, run};
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::programs;

#[derive(Clone, Copy, Debug)]
pub(super) enum Recovery {
    /// Every member starts on an older copy of its directory.
    CopiedDirectories,
    /// `etcdutl snapshot restore` on every member.
    Snapshot,
    /// `--force-new-cluster` on the first member, which lags.
    ForcedSurvivor,
    /// `coracle restore` of the first member's directory, which lags.
    RestoredSurvivor,
    /// `coracle restore` of the continuous backup at the saved revision.
    Backup,
}

impl Recovery {
    pub(super) const ALL: [Recovery; 5] = [
        Recovery::CopiedDirectories,
        Recovery::Snapshot,
        Recovery::ForcedSurvivor,
        Recovery::RestoredSurvivor,
        Recovery::Backup,
    ];

    pub(super) fn start_cluster(self) -> Result<Cluster> {
        let size = if matches!(self, Recovery::Backup) { 1 } else { 3 };
        let mut cluster =
            Cluster::new(ServerKind::Coracle, size, "http", &[DEFAULT_ELECTION_TIMEOUT])?;
        if matches!(self, Recovery::Backup) {
            cluster.add_flags(&[&format!("--backup-to={}", backup_dir(&cluster).display())]);
        }
        cluster.start_and_wait()
    }

    /// Runs `lost`, and then recovers the cluster to its state before that. The lost history also
    /// has later terms.
    pub(super) fn lose(
        self,
        cluster: &mut Cluster,
        lost: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let snapshot = cluster.dir().join("saved.db");
        let mut save = commands::coracle_ctl()?;
        run(save.args(["--endpoints", &cluster.endpoint(0), "snapshot", "save"]).arg(&snapshot))?;
        let revision = revision(cluster)?;
        stop(cluster)?;
        let members = 0..cluster.size();
        members.clone().try_for_each(|it| copy_dir(&cluster.data_dir(it), &copy(cluster, it)))?;
        let lags = matches!(self, Recovery::ForcedSurvivor | Recovery::RestoredSurvivor);
        for _ in 0..3 {
            stop(cluster)?;
            members.clone().skip(usize::from(lags)).try_for_each(|it| cluster.restart(it))?;
            cluster.wait_healthy()?;
        }
        lost()?;
        stop(cluster)?;
        for member in if lags { 0..1 } else { members } {
            let data_dir = cluster.data_dir(member);
            match self {
                Recovery::CopiedDirectories => {
                    fs::remove_dir_all(&data_dir)?;
                    fs::rename(copy(cluster, member), data_dir)?;
                }
                Recovery::Snapshot => {
                    fs::remove_dir_all(data_dir)?;
                    let command = format!("utl snapshot restore {}", snapshot.display());
                    restore(cluster, member, &command, cluster.initial_cluster())?;
                }
                Recovery::ForcedSurvivor => cluster.add_flags(&["--force-new-cluster"]),
                Recovery::RestoredSurvivor => {
                    let command = format!("restore --unit= {}", data_dir.display());
                    let alone = format!("{}=http://{}", cluster.name(0), cluster.peer_address(0));
                    restore(cluster, member, &command, &alone)?;
                }
                Recovery::Backup => {
                    let backup = backup_dir(cluster);
                    let command = format!("restore --unit= --rev={revision} {}", backup.display());
                    restore(cluster, member, &command, cluster.initial_cluster())?;
                }
            }
            cluster.restart(member)?;
        }
        cluster.wait_healthy()
    }
}

fn backup_dir(cluster: &Cluster) -> PathBuf {
    cluster.dir().join("backup")
}

fn copy(cluster: &Cluster, member: usize) -> PathBuf {
    cluster.dir().join(format!("copy-{member}"))
}

fn revision(cluster: &Cluster) -> Result<serde_json::Value> {
    let mut get = commands::coracle_ctl()?;
    let response = run(get.args(["--endpoints", &cluster.endpoint(0), "get", "a", "-wjson"]))?;
    Ok(serde_json::from_str::<serde_json::Value>(&response)?["header"]["revision"].take())
}

fn stop(cluster: &mut Cluster) -> Result<()> {
    for member in 0..cluster.size() {
        if cluster.process_id(member).is_some() {
            cluster.stop(member)?;
        }
    }
    Ok(())
}

fn restore(cluster: &Cluster, member: usize, command: &str, members: &str) -> Result<()> {
    let mut restore = commands::isolated(programs::coracle()?);
    restore.args(command.split(' ')).arg("--data-dir").arg(cluster.data_dir(member)).args([
        format!("--name={}", cluster.name(member)),
        format!("--initial-cluster={members}"),
        format!("--initial-advertise-peer-urls=http://{}", cluster.peer_address(member)),
    ]);
    run(&mut restore).map(drop)
}
