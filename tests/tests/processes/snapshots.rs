//! Restores etcd's snapshots into Coracle, and Coracle's into etcd.
//!
//! The etcd side of each direction uses the real etcd, `etcdctl` and `etcdutl`. What clients see
//! afterwards (keys at earlier revisions, leases, hashes) must be the same as before.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind, wait_for_membership_change};
use coracle_tests::commands::{self, run};
use coracle_tests::member::LONG_ELECTION_TIMEOUT;
use coracle_tests::next_release::wait_for_newest_protocol;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::visible_state::{Member, VisibleState};
use coracle_tests::wait::eventually;
use regex::Regex;
use tempfile::TempDir;

/// The program that restores a snapshot.
#[derive(Clone, Copy, Debug)]
enum Restorer {
    Coracle,
    /// `etcdutl` 3.5.
    Etcdutl,
    /// `etcdctl snapshot restore` of 3.4.
    Etcdctl34,
}

/// Makes a restore keep the history, which these tests compare.
const KEEP_HISTORY: &str = "--bump-revision=0";

impl Restorer {
    fn is_available(self) -> bool {
        !matches!(self, Restorer::Etcdctl34) || programs::has_etcd34()
    }

    fn command(self) -> Result<Command> {
        Ok(match self {
            Restorer::Coracle => coracle_utl()?,
            Restorer::Etcdutl => Command::new(programs::etcdutl()?),
            Restorer::Etcdctl34 => commands::etcdctl(EtcdctlRelease::V34)?,
        })
    }
}

pub(crate) fn coracle_utl() -> Result<Command> {
    let mut command = Command::new(programs::coracle()?);
    command.arg("utl");
    Ok(command)
}

/// Saves a snapshot of the first member with etcdctl.
fn save_snapshot(cluster: &Cluster, release: EtcdctlRelease, path: &Path) -> Result<()> {
    let mut command = commands::etcdctl(release)?;
    command.args(["--endpoints", &cluster.endpoint(0)]);
    run(command.args(["snapshot", "save"]).arg(path)).map(drop)
}

/// Starts a cluster of `kind` whose members are restored from `snapshot`.
fn start_restored(
    kind: ServerKind,
    size: usize,
    restorer: Restorer,
    snapshot: &Path,
    flags: &[&str],
) -> Result<Cluster> {
    Cluster::start_prepared(kind, size, &[], |cluster, index| {
        let mut command = restorer.command()?;
        command.args(["snapshot", "restore"]).arg(snapshot).args(flags);
        command.args(["--name", cluster.name(index), "--data-dir"]).arg(cluster.data_dir(index));
        command.args(["--initial-cluster", cluster.initial_cluster()]);
        let peer = format!("http://{}", cluster.peer_address(index));
        run(command.args(["--initial-advertise-peer-urls", &peer])).map(drop)
    })
}

/// Runs etcdctl against the first member.
pub(crate) fn etcdctl(cluster: &Cluster, line: &str) -> Result<String> {
    let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
    command.args(["--endpoints", &cluster.endpoint(0)]);
    run(command.args(line.split_whitespace()))
}

/// Adds users, roles and permissions, which a snapshot must keep. Authentication remains disabled.
pub(crate) fn add_users(cluster: &Cluster) -> Result<()> {
    for line in [
        "role add root",
        "role add reader",
        "role grant-permission reader read /key/ --prefix=true",
        "role grant-permission reader readwrite /own",
        "user add root:secret",
        "user add eve:password",
        "user grant-role root root",
        "user grant-role eve reader",
    ] {
        etcdctl(cluster, line)?;
    }
    Ok(())
}

/// Checks the users' roles, passwords and permissions; leaves authentication enabled.
pub(crate) fn check_users(cluster: &Cluster) -> Result<()> {
    ensure!(etcdctl(cluster, "user list")? == "eve\nroot\n");
    ensure!(etcdctl(cluster, "user get eve")? == "User: eve\nRoles: reader\n");
    let role = etcdctl(cluster, "role get reader")?;
    ensure!(role.contains("[/key/, /key0) (prefix /key/)") && role.contains("/own"), "{role}");
    etcdctl(cluster, "auth enable")?;
    etcdctl(cluster, "--user eve:password put /own x")?;
    etcdctl(cluster, "--user eve:password get /key/5")?;
    for line in ["--user eve:password put /key/5 x", "--user eve:wrong get /key/5", "get /key/5"] {
        ensure!(etcdctl(cluster, line).is_err(), "{line}");
    }
    Ok(())
}

pub(crate) async fn connect_member(cluster: &Cluster, index: usize) -> Result<Member> {
    Member::connect(cluster.endpoint(index)).await
}

/// Checks that every member has the state `expected`.
pub(crate) async fn check_state(cluster: &Cluster, expected: &VisibleState) -> Result<()> {
    for index in 0..cluster.size() {
        let found =
            connect_member(cluster, index).await?.visible_state(&expected.revisions()).await?;
        ensure!(found.revision == expected.revision, "revision {}", found.revision);
        ensure!(found.hashes == expected.hashes, "hashes {:?}", found.hashes);
        ensure!(found.leases == expected.leases, "leases {:?}", found.leases);
        ensure!(found == *expected, "the ranges of member {index} differ");
    }
    Ok(())
}

/// Returns the output of `snapshot status` in every format. `coracle utl` must print the same as
/// etcdutl, except that it counts only the live `keys` and adds a storage version field.
fn compare_snapshot_status(path: &Path, keys: usize) -> Result<String> {
    // For each format: a regex for the part that differs in etcdutl 3.5, and its replacement.
    let formats = [
        ("simple", r"^(\w+, \d+), \d+,", format!("$1, {keys},")),
        ("json", r#"Key":\d+,(.*)\}"#, format!(r#"Key":{keys},$1,"version":""}}"#)),
        ("fields", r#"Keys" : \d+\n(.*)"#, format!("Keys\" : {keys}\n$1\n\"Version\" : ")),
        ("table", r"[ \d]{10}( \|[^|]+B \|)", format!("{keys:>10}$1")),
    ];
    let of = |mut command: Command, format| {
        run(command.args(["snapshot", "status", "-w", format]).arg(path))
    };
    let mut all = String::new();
    for (format, part, replacement) in formats {
        let real = of(Command::new(programs::etcdutl()?), format)?;
        let real = Regex::new(part)?.replace(&real, replacement.as_str()).into_owned();
        let ours = of(coracle_utl()?, format)?;
        ensure!(ours == real, "-w {format}: {ours} instead of {real}");
        all += &ours;
    }
    Ok(all)
}

fn snapshot_path(dir: &TempDir) -> PathBuf {
    dir.path().join("snapshot.db")
}

/// Restores an etcd snapshot into a three-member Coracle cluster, and adds a fourth member.
async fn check_restore_from_etcd(kind: ServerKind, release: EtcdctlRelease) -> Result<()> {
    let dir = TempDir::new()?;
    let path = snapshot_path(&dir);
    let etcd = Cluster::start(kind, 1)?;
    let expected = connect_member(&etcd, 0).await?.populate().await?;
    add_users(&etcd)?;
    save_snapshot(&etcd, release, &path)?;
    drop(etcd);
    compare_snapshot_status(&path, expected.ranges[&0].len())?;
    let mut cluster =
        start_restored(ServerKind::Coracle, 3, Restorer::Coracle, &path, &[KEEP_HISTORY])?;
    check_state(&cluster, &expected).await?;
    let revision = connect_member(&cluster, 1).await?.put("/after", b"1", 77).await?;
    ensure!(revision == expected.revision + 1, "the next revision is {revision}");
    let announced = cluster.endpoint(0);
    cluster.join(|peer_url| {
        let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
        command.args(["--endpoints", &announced, "member", "add", "n4"]);
        command.args(["--peer-urls", peer_url]);
        eventually("the addition of a member", || match run(&mut command) {
            // Retry: `member add` is rejected until the members have been connected for five
            // seconds.
            Err(error) if error.to_string().contains("unhealthy cluster") => Ok(false),
            added => added.map(|_| true),
        })
    })?;
    cluster.wait_healthy()?;
    let expected = connect_member(&cluster, 0).await?.visible_state(&expected.revisions()).await?;
    check_state(&cluster, &expected).await?;
    check_users(&cluster)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_07_an_etcd_3_5_snapshot_restores_into_coracle() -> Result<()> {
    check_restore_from_etcd(ServerKind::Etcd, EtcdctlRelease::V35).await
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_07_an_etcd_3_4_snapshot_restores_into_coracle() -> Result<()> {
    check_restore_from_etcd(ServerKind::Etcd34, EtcdctlRelease::V34).await
}

/// Restores a snapshot of Coracle into etcd 3.5 and 3.4, and into Coracle.
#[tokio::test]
#[ignore = "needs etcd's tools"]
async fn mnt_07_a_coracle_snapshot_restores_into_etcd() -> Result<()> {
    let dir = TempDir::new()?;
    let path = snapshot_path(&dir);
    let coracle = Cluster::start(ServerKind::Coracle, 1)?;
    let expected = connect_member(&coracle, 0).await?.populate().await?;
    add_users(&coracle)?;
    wait_for_newest_protocol(&coracle)?;
    for &release in EtcdctlRelease::available() {
        save_snapshot(&coracle, release, &path)?;
    }
    let saved = std::fs::read(&path)?;
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", &coracle.endpoint(0), "snapshot", "save"]);
    run(command.arg(&path))?;
    ensure!(std::fs::read(&path)? == saved, "one state, two different snapshots");
    drop(coracle);
    let status = compare_snapshot_status(&path, expected.ranges[&0].len())?;
    let revision = format!(", {}, ", expected.revision);
    ensure!(status.contains(&revision), "{status}");
    for (kind, size, restorer) in [
        (ServerKind::Etcd, 1, Restorer::Etcdutl),
        (ServerKind::Etcd34, 1, Restorer::Etcdctl34),
        (ServerKind::Etcd, 3, Restorer::Etcdutl),
        (ServerKind::Coracle, 1, Restorer::Coracle),
    ] {
        if !restorer.is_available() {
            continue;
        }
        let flags: &[&str] = if kind == ServerKind::Coracle { &[KEEP_HISTORY] } else { &[] };
        let cluster = start_restored(kind, size, restorer, &path, flags)?;
        check_state(&cluster, &expected)
            .await
            .with_context(|| format!("{kind:?} by {restorer:?}"))?;
        let revision = connect_member(&cluster, 0).await?.put("/after", b"1", 77).await?;
        ensure!(revision == expected.revision + 1, "the next revision is {revision}");
        check_users(&cluster)?;
    }
    Ok(())
}

/// With `--wal-dir`, the restored member's WAL is in a separate directory.
#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_07_a_member_is_restored_with_a_separate_wal_directory() -> Result<()> {
    let dir = TempDir::new()?;
    let path = snapshot_path(&dir);
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let expected = connect_member(&etcd, 0).await?.populate().await?;
    save_snapshot(&etcd, EtcdctlRelease::V35, &path)?;
    drop(etcd);
    let wal = dir.path().join("wal");
    let flag = format!("--wal-dir={}", wal.display());
    let restore = |cluster: &Cluster| -> Result<String> {
        let mut command = coracle_utl()?;
        command.args(["snapshot", "restore"]).arg(&path).args([&flag, KEEP_HISTORY, "--name"]);
        command.arg(cluster.name(0)).arg("--data-dir").arg(cluster.data_dir(0));
        command.args(["--initial-cluster", cluster.initial_cluster()]);
        let peer = format!("http://{}", cluster.peer_address(0));
        run(command.args(["--initial-advertise-peer-urls", &peer]))
    };
    let cluster = Cluster::start_prepared(ServerKind::Coracle, 1, &[&flag], |cluster, _| {
        restore(cluster).map(drop)
    })?;
    check_state(&cluster, &expected).await?;
    ensure!(std::fs::read_dir(&wal)?.next().is_some(), "the log is in its folder");
    ensure!(!cluster.data_dir(0).join("member/wal").exists(), "and in no other");
    std::fs::remove_dir_all(cluster.data_dir(0))?;
    let rejected = restore(&cluster).expect_err("the directory exists").to_string();
    ensure!(rejected.contains("wal-dir") && rejected.contains("exists"), "{rejected}");
    Ok(())
}

/// With `--bump-revision` and `--mark-compacted`, watchers of the old cluster receive an error and
/// must start over.
#[tokio::test]
#[ignore = "needs etcd's tools"]
async fn mnt_07_a_bumped_revision_cancels_old_watches() -> Result<()> {
    let dir = TempDir::new()?;
    let path = snapshot_path(&dir);
    let coracle = Cluster::start(ServerKind::Coracle, 1)?;
    let before = connect_member(&coracle, 0).await?.populate().await?;
    save_snapshot(&coracle, EtcdctlRelease::V35, &path)?;
    drop(coracle);
    let flags = ["--bump-revision", "1000000", "--mark-compacted"];
    let cluster = start_restored(ServerKind::Coracle, 1, Restorer::Coracle, &path, &flags)?;
    let bumped = before.revision + 1_000_000;
    let mut client = connect_member(&cluster, 0).await?;
    let found = client.visible_state(&[]).await?;
    ensure!(found.revision == bumped, "the revision is {}", found.revision);
    ensure!(found.ranges[&0] == before.ranges[&0] && found.leases == before.leases);
    let error = client.range_all(before.revision).await.err().context("history is gone")?;
    ensure!(error.to_string().contains("has been compacted"), "{error}");
    let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
    command.args(["--endpoints", &cluster.endpoint(0), "watch", "/", "--prefix", "--rev"]);
    let watch = command.arg(before.revision.to_string()).output()?;
    let stderr = String::from_utf8_lossy(&watch.stderr).into_owned();
    ensure!(stderr.contains("required revision has been compacted"), "{stderr}");
    // Check that etcd, restored from a snapshot of this member, has the same state.
    let after = client.put("/after", b"1", 77).await?;
    ensure!(after == bumped + 1, "the next revision is {after}");
    save_snapshot(&cluster, EtcdctlRelease::V35, &path)?;
    let expected = client.visible_state(&[after]).await?;
    drop(cluster);
    check_state(&start_restored(ServerKind::Etcd, 1, Restorer::Etcdutl, &path, &[])?, &expected)
        .await
}

/// Imports the database of a stopped etcd, and runs `hashkv` on it offline.
#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_a_data_directory_of_etcd_is_imported() -> Result<()> {
    let mut etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let expected = connect_member(&etcd, 0).await?.populate().await?;
    etcd.stop(0)?;
    let database = etcd.data_dir(0).join("member/snap/db");
    let rejected = coracle_utl()?
        .args(["snapshot", "restore", "--data-dir"])
        .arg(etcd.dir().join("refused"))
        .arg(&database)
        .output()?;
    ensure!(rejected.status.code() == Some(1), "{rejected:?}");
    let stderr = String::from_utf8_lossy(&rejected.stderr).into_owned();
    ensure!(stderr == "Error: snapshot missing hash but --skip-hash-check=false\n", "{stderr}");
    for (revision, (hash, compacted)) in &expected.hashes {
        let mut command = coracle_utl()?;
        command.args(["hashkv", "--rev", &revision.to_string()]).arg(&database);
        let found = run(&mut command)?;
        ensure!(found == format!("{hash}, {revision}, {compacted}\n"), "{found}");
    }
    let flags = ["--skip-hash-check", KEEP_HISTORY];
    let mut cluster = start_restored(ServerKind::Coracle, 1, Restorer::Coracle, &database, &flags)?;
    check_state(&cluster, &expected).await?;
    // `hashkv` and `defrag` also work on a Coracle data directory.
    cluster.stop(0)?;
    let dir = cluster.data_dir(0);
    run(coracle_utl()?.arg("defrag").arg("--data-dir").arg(&dir))?;
    let (revision, (hash, compacted)) = expected.hashes.last_key_value().context("hashes")?;
    let found = run(coracle_utl()?.args(["hashkv", "-w", "json"]).arg(&dir))?;
    let wanted = format!(
        "{{\"hash\":{hash},\"hashRevision\":{revision},\"compactRevision\":{compacted}}}\n"
    );
    ensure!(found == wanted, "{found} instead of {wanted}");
    cluster.restart(0)?;
    cluster.wait_healthy()?;
    check_state(&cluster, &expected).await
}

/// Coracle starts in place of etcd on a directory that etcd's own tools restored.
#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_data_restored_by_etcds_tools_is_imported_on_startup() -> Result<()> {
    let dir = TempDir::new()?;
    let path = dir.path().join("s.db");
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let expected = connect_member(&etcd, 0).await?.populate().await?;
    add_users(&etcd)?;
    save_snapshot(&etcd, EtcdctlRelease::V35, &path)?;
    for (size, restorer) in
        [(1, Restorer::Etcdutl), (3, Restorer::Etcdutl), (1, Restorer::Etcdctl34)]
    {
        if !restorer.is_available() {
            continue;
        }
        let mut cluster = start_restored(ServerKind::Coracle, size, restorer, &path, &[])?;
        check_state(&cluster, &expected)
            .await
            .with_context(|| format!("{size} by {restorer:?}"))?;
        connect_member(&cluster, 0).await?.put("/after", b"1", 77).await?;
        check_users(&cluster)?;
        // Coracle now uses its own files, and has kept etcd's.
        cluster.stop(0)?;
        ensure!(cluster.data_dir(0).join("member/former-etcd-1/former.db.old").exists());
        run(coracle_utl()?.arg("defrag").arg("--data-dir").arg(cluster.data_dir(0)))?;
        cluster.restart(0)?;
        cluster.wait_healthy()?;
        let found = etcdctl(&cluster, "--user root:secret get /after --print-value-only")?;
        ensure!(found == "1\n", "{found}");
    }
    Ok(())
}

/// Starts Coracle on a copy of the data directory of a stopped single-member etcd.
fn start_on_etcd_data(dir: &Path) -> Result<Cluster> {
    Cluster::start_prepared(ServerKind::Coracle, 1, &[], |cluster, _| {
        run(Command::new("cp").arg("-r").arg(dir).arg(cluster.data_dir(0))).map(drop)
    })
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_coracle_starts_on_the_data_of_a_stopped_etcd() -> Result<()> {
    let mut etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let expected = connect_member(&etcd, 0).await?.populate().await?;
    etcd.stop(0)?;
    check_state(&start_on_etcd_data(&etcd.data_dir(0))?, &expected).await
}

/// kubeadm adds members as learners. Until 3.5.19, etcd does not write their promotion into its
/// database.
#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_a_voter_that_was_once_a_learner_remains_a_voter() -> Result<()> {
    let mut etcd = Cluster::start_with(
        ServerKind::Etcd,
        1,
        &["--strict-reconfig-check=false", LONG_ELECTION_TIMEOUT],
    )?;
    let first = etcd.endpoint(0);
    let ctl = |endpoint: &str, words: &str| {
        let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
        run(command.args(["--endpoints", endpoint]).args(words.split_whitespace()))
    };
    let ids = |words: &str| -> Result<Vec<String>> {
        let list = ctl(&first, words)?;
        Ok(list.lines().filter_map(|line| Some(line.split_once(',')?.0.to_owned())).collect())
    };
    let removed = ids("member list")?.remove(0);
    let learner = etcd
        .join(|url| ctl(&first, &format!("member add n2 --learner --peer-urls={url}")).map(drop))?;
    ctl(&first, "put a before")?;
    let promoted = ids("member list")?.into_iter().find(|id| *id != removed).context("two")?;
    // The promotion is rejected until the learner has caught up.
    eventually("the promotion", || Ok(ctl(&first, &format!("member promote {promoted}"))))?;
    let second = etcd.endpoint(learner);
    ctl(&first, &format!("move-leader {promoted}"))?;
    wait_for_membership_change(&etcd.client_address(learner))?;
    ctl(&second, &format!("member remove {removed}"))?;
    ctl(&second, "put a after")?;
    etcd.stop(learner)?;
    let coracle = start_on_etcd_data(&etcd.data_dir(learner))?;
    let found = ctl(&coracle.endpoint(0), "get a --print-value-only")?;
    ensure!(found == "after\n", "{found}");
    ensure!(!ctl(&coracle.endpoint(0), "member list")?.contains("true"), "it is no learner");
    Ok(())
}

/// A killed etcd may have entries only in its log. Coracle must not ignore them silently.
#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_entries_only_in_etcds_wal_are_replayed() -> Result<()> {
    let flags = ["--backend-batch-interval=1h", "--backend-batch-limit=100000"];
    let mut etcd = Cluster::start_with(ServerKind::Etcd, 1, &flags)?;
    connect_member(&etcd, 0).await?.put("a", b"1", 0).await?;
    // A single-member etcd 3.5.1 acknowledges a write before it is in the WAL, so add one more
    // write, which may be lost.
    etcdctl(&etcd, "put last write")?;
    etcd.kill(0)?;
    etcd.migrate_to(ServerKind::Coracle)?;
    ensure!(etcdctl(&etcd, "get a")? == "a\n1\n");
    Ok(())
}

/// Compares the errors for invalid command lines with those of etcdutl.
#[tokio::test]
#[ignore = "needs etcd"]
async fn ctl_02_errors_and_exit_codes_match_etcdutl() -> Result<()> {
    let dir = TempDir::new()?;
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
    connect_member(&etcd, 0).await?.put("a", b"1", 0).await?;
    save_snapshot(&etcd, EtcdctlRelease::V35, &dir.path().join("s.db"))?;
    let bytes = std::fs::read(dir.path().join("s.db"))?;
    let mut flipped = bytes.clone();
    flipped[9_000] ^= 1;
    for (name, bytes) in [("short.db", &bytes[..5_000]), ("tiny.db", &bytes[..70])] {
        std::fs::write(dir.path().join(name), bytes)?;
    }
    std::fs::write(dir.path().join("flipped.db"), &flipped)?;
    std::fs::write(dir.path().join("plain.db"), &bytes[..bytes.len() - 32])?;
    std::fs::create_dir_all(dir.path().join("full/member"))?;
    for line in [
        "bogus",
        "version --help",
        "snapshot",
        "snapshot --help",
        "snapshot status",
        "snapshot status --help",
        "snapshot status nothing.db",
        "snapshot status short.db",
        "snapshot status tiny.db",
        "snapshot status s.db -w bogus",
        "snapshot status s.db -wprotobuf",
        "snapshot status s.db --bogus",
        "snap stat s.db",
        "snapshot save x",
        "snapshot restore s.db --data-dir full",
        "snapshot restore plain.db --data-dir new",
        "snapshot restore s.db --data-dir new --name x",
        "snapshot restore s.db --data-dir new --initial-cluster default=bogus",
        "snapshot restore flipped.db --data-dir new2",
        "snapshot restore s.db x --data-dir new3",
        "defrag",
        "defrag --help",
    ] {
        let words = || line.split_whitespace();
        let run_in_dir = |mut command: Command| command.args(words()).current_dir(&dir).output();
        let mut real = run_in_dir(Command::new(programs::etcdutl()?))?;
        if line == "snap stat s.db" {
            // etcdutl 3.5 counts all records in the file; Coracle counts only the one live key.
            let mut cells: Vec<&str> = std::str::from_utf8(&real.stdout)?.split(", ").collect();
            cells[2] = "1";
            real.stdout = cells.join(", ").into_bytes();
        }
        // Deletes the files that etcdutl leaves after an error.
        _ = std::fs::remove_dir_all(dir.path().join("new"));
        _ = std::fs::remove_dir_all(dir.path().join("new2"));
        let mut as_etcdutl = Command::new(programs::coracle()?);
        as_etcdutl.arg0("etcdutl");
        let ours = run_in_dir(as_etcdutl)?;
        ensure!(
            normalized_output(&ours) == normalized_output(&real),
            "{line}:\n{ours:#?}\n{real:#?}"
        );
        _ = std::fs::remove_dir_all(dir.path().join("new"));
    }
    let lone = coracle_utl()?
        .args(["snapshot", "restore", "s.db", "--data-dir", "n"])
        .arg("--mark-compacted")
        .output()?;
    ensure!(lone.status.code() == Some(128), "{lone:?}");
    Ok(())
}

/// Tests a corrupt snapshot in which two branch entries point to the same page.
#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_07_a_corrupt_snapshot_causes_etcdutls_error() -> Result<()> {
    const PAGE_SIZE: usize = 4096;
    /// The offsets of the first and second child page IDs in a bbolt branch page.
    const CHILD_ID_OFFSETS: [usize; 2] = [16 + 8, 16 + 16 + 8];
    let dir = TempDir::new()?;
    let path = snapshot_path(&dir);
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let mut client = connect_member(&etcd, 0).await?;
    for number in 0..40 {
        client.put(&format!("/{number}"), &[b'x'; 1000], 0).await?;
    }
    save_snapshot(&etcd, EtcdctlRelease::V35, &path)?;
    let mut bytes = std::fs::read(&path)?;
    let [first, second] = CHILD_ID_OFFSETS.map(|at| at..at + 8);
    // Corrupt every branch page: one is in use, and the rest may be left over from earlier commits.
    for branch in
        bytes.as_chunks_mut::<PAGE_SIZE>().0.iter_mut().filter(|page| page[8..10] == [1, 0])
    {
        branch.copy_within(first.clone(), second.start);
    }
    std::fs::write(&path, bytes)?;
    // etcdutl is not run here: it prints the same message or panics, because two of its checks
    // race.
    let output = coracle_utl()?.args(["snapshot", "status"]).arg(&path).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    let summary = "Error: snapshot file integrity check failed. 1 errors found.\npage ";
    ensure!(output.status.code() == Some(1), "{output:?}");
    ensure!(
        stderr.starts_with(summary) && stderr.ends_with(": two other pages point to it\n"),
        "{stderr}"
    );
    Ok(())
}

/// Returns the exit code, stdout and stderr, without log lines (they have timestamps), the
/// `--timeout` flag that etcdutl added in 3.7, and the help for Coracle-only commands.
fn normalized_output(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        let lines = text.lines();
        let skipped = ["\tinfo\t", "--timeout ", "(not in etcd)"];
        let lines = lines.filter(|line| !skipped.iter().any(|part| line.contains(part)));
        lines.collect::<Vec<_>>().join("\n")
    };
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}
