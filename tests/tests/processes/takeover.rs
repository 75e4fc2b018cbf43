//! Tests migration between etcd and Coracle, which run alternately on the same data directories.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use coracle_core::api::etcdserverpb::StatusRequest;
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::commands::{self, run};
use coracle_tests::http::HttpClient;
use coracle_tests::programs::EtcdctlRelease;
use coracle_tests::raw::{RawClient, leader_index};
use coracle_tests::wait::{eventually, eventually_async};
use futures_util::future::try_join_all;
use http::Method;
use serde_json::json;

use crate::snapshots::{add_users, check_state, check_users, connect_member, coracle_utl, etcdctl};

/// Copies the content of a directory, as sparse files because most of etcd's WAL is zeros.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<()> {
    run(Command::new("cp").args(["-aT", "--sparse=always"]).arg(from).arg(to)).map(drop)
}

/// Restarts the only member as `kind`. Returns its log if it refuses to start, and `None` if it
/// becomes healthy.
pub(crate) fn startup_failure(cluster: &mut Cluster, kind: ServerKind) -> Result<Option<String>> {
    let before = cluster.log(0).len();
    cluster.replace_program(0, kind);
    cluster.restart(0)?;
    match cluster.wait_healthy() {
        Ok(()) => Ok(None),
        Err(_) if cluster.has_exited(0)? => Ok(Some(cluster.log(0).split_off(before))),
        Err(error) => Err(error),
    }
}

/// The sequence of starts on one data directory so far, and the values written during them.
#[derive(Clone, Debug, Default)]
struct StartSequence {
    /// The server of each start and whether it was killed; `None` if it refused to start.
    starts: Vec<(ServerKind, Option<bool>)>,
    keys: String,
}

/// Tries every possible next start on the member's current data directory, and recurses up to a
/// depth of `starts`.
fn explore_start_sequences(
    cluster: &mut Cluster,
    history: &StartSequence,
    starts: usize,
) -> Result<()> {
    let depth = history.starts.len();
    if depth == starts {
        return Ok(());
    }
    let (data, saved) = (cluster.data_dir(0), cluster.dir().join(format!("saved-{depth}")));
    fs::rename(&data, &saved)?;
    let last = history.starts.iter().rev().find(|(_, end)| end.is_some());
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        // At the last start, it makes no difference whether the member is killed or stopped.
        for is_killed in [true, false].into_iter().take(if depth + 1 == starts { 1 } else { 2 }) {
            copy(&saved, &data)?;
            let rejected = startup_failure(cluster, kind)?;
            let mut next = history.clone();
            next.starts.push((kind, rejected.is_none().then_some(is_killed)));
            if let Some(log) = &rejected {
                let may_fail =
                    matches!((last, kind), (Some((ServerKind::Coracle, _)), ServerKind::Etcd));
                ensure!(may_fail, "{next:?}: {log}");
            } else {
                let found = etcdctl(cluster, "get key --prefix --print-value-only")?;
                ensure!(found == history.keys, "{next:?} has {found:?}");
                etcdctl(cluster, &format!("put key{depth} {depth}"))?;
                next.keys += &format!("{depth}\n");
                if kind == ServerKind::Etcd {
                    // A single-member etcd 3.5.1 acknowledges a write before it is in the WAL, so
                    // add one more write, which may be lost.
                    etcdctl(cluster, "put last write")?;
                }
                match is_killed {
                    true => cluster.kill(0)?,
                    false => _ = cluster.stop(0)?,
                }
            }
            explore_start_sequences(cluster, &next, starts)?;
            fs::remove_dir_all(&data)?;
            if rejected.is_some() {
                break;
            }
        }
    }
    Ok(fs::rename(&saved, &data)?)
}

#[test]
#[ignore = "needs etcd"]
fn fs_01_no_sequence_of_two_starts_loses_a_write() -> Result<()> {
    check_all_start_sequences(2)
}

fn check_all_start_sequences(starts: usize) -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    cluster.kill(0)?;
    fs::remove_dir_all(cluster.data_dir(0))?;
    fs::create_dir(cluster.data_dir(0))?;
    explore_start_sequences(&mut cluster, &StartSequence::default(), starts)
}

/// Returns the values that clients may cache: the cluster and member IDs, which must not change,
/// and the term, Raft index and revision, which must not decrease.
async fn ids_and_counters(cluster: &Cluster) -> Result<([u64; 2], [u64; 3])> {
    let mut client = connect_member(cluster, 0).await?;
    let status = client.maintenance.status(StatusRequest {}).await?.into_inner();
    let header = status.header.context("a header")?;
    let numbers = [header.raft_term, status.raft_index, header.revision as u64];
    Ok(([header.cluster_id, header.member_id], numbers))
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_ids_and_counters_survive_migration_and_rollback() -> Result<()> {
    for etcd in ServerKind::available_etcds() {
        let dir = tempfile::tempdir()?;
        let wal_dir = format!("--wal-dir={}/wal", dir.path().display());
        let mut cluster = Cluster::start_with(etcd, 1, &[&wal_dir])?;
        let expected = connect_member(&cluster, 0).await?.populate().await?;
        add_users(&cluster)?;
        for kind in [etcd, etcd, ServerKind::Coracle, etcd, ServerKind::Coracle, etcd, etcd] {
            let before = ids_and_counters(&cluster).await?;
            cluster.migrate_to(kind)?;
            let after = ids_and_counters(&cluster).await?;
            let has_grown = before.1.iter().zip(after.1).all(|(old, new)| *old <= new);
            ensure!(before.0 == after.0 && has_grown, "{kind:?}: {before:?}, then {after:?}");
            check_state(&cluster, &expected).await.with_context(|| format!("{kind:?}"))?;
        }
        check_users(&cluster)?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_members_killed_under_load_roll_back_to_etcd_with_all_writes() -> Result<()> {
    for size in [1, 3] {
        let mut cluster = Cluster::start(ServerKind::Coracle, size)?;
        let mut writers = Vec::new();
        for writer in 0..12 {
            let mut client = connect_member(&cluster, writer % size).await?;
            client.put("first", b"", 0).await?;
            writers.push(tokio::spawn(async move {
                let mut revisions = Vec::new();
                loop {
                    let key = format!("{writer}/{}", revisions.len());
                    let Ok(revision) = client.put(&key, b"v", 0).await else { return revisions };
                    revisions.push((key, revision));
                }
            }));
        }
        let mut reader = connect_member(&cluster, 0).await?;
        eventually_async("300 keys", async || Ok(reader.range_all(0).await?.count >= 300)).await?;
        (0..size).try_for_each(|index| cluster.kill(index))?;
        let mut acknowledged = Vec::new();
        for writer in writers {
            acknowledged.extend(writer.await?);
        }
        cluster.migrate_to(ServerKind::Etcd)?;
        let mut client = connect_member(&cluster, 0).await?;
        let newest = client.put("after", b"", 0).await?;
        let state = client.visible_state(&[newest]).await?;
        for (key, revision) in acknowledged {
            let found = state.ranges[&0].iter().find(|kv| kv.key == key);
            ensure!(found.is_some_and(|kv| kv.mod_revision == revision), "{key}: {found:?}");
        }
        check_state(&cluster, &state).await?;
    }
    Ok(())
}

/// The leader's log ends with uncommitted transactions that Coracle rejects when it applies them.
/// Unless the conversion accounts for that, etcd 3.5.1 applies the first and crashes on the second.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd"]
async fn fs_01_uncommitted_entries_have_the_same_result_after_rollback() -> Result<()> {
    // A leader without a quorum accepts requests for about one election timeout.
    let mut cluster = Cluster::start(ServerKind::Coracle, 3)?;
    add_users(&cluster)?;
    etcdctl(&cluster, "put /own before")?;
    let clients = (0..3).map(|index| RawClient::connect(cluster.endpoint(index)));
    let leader = leader_index(&try_join_all(clients).await?).await?;
    etcdctl(&cluster, "auth enable")?;
    let address = cluster.client_address(leader);
    let log_in = async |name: &str, password: &str| {
        let login = json!({ "name": name, "password": password }).to_string();
        let reply = HttpClient::new(&address).post("/v3/auth/authenticate", &login).await?;
        reply.json()["token"].as_str().map(str::to_owned).context("a token")
    };
    let (eve, root) = (log_in("eve", "password").await?, log_in("root", "secret").await?);
    // Wait until the followers have applied and persisted the auth changes; otherwise they cannot
    // be converted.
    cluster.wait_healthy()?;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.stop(others[0])?;
    cluster.kill(others[1])?;

    let (own, other) = (STANDARD.encode("/own"), STANDARD.encode("/other"));
    let denied = json!([{ "requestTxn": { "success": [{ "requestPut": { "key": other } }] } }]);
    let without_key = json!([
        { "requestDeleteRange": { "key": own, "range_end": STANDARD.encode("\0") } },
        { "requestPut": { "key": own, "ignore_value": true } },
    ]);
    let permitted = json!([{ "requestPut": { "key": own, "value": STANDARD.encode("after") } }]);
    for (token, success) in [(&eve, denied), (&root, without_key), (&eve, permitted)] {
        let (mut client, token) = (HttpClient::new(&address), token.to_owned());
        tokio::spawn(async move {
            let (headers, body) = ([("authorization", &*token)], json!({ "success": success }));
            client.send(Method::POST, "/v3/kv/txn", &headers, body.to_string()).await
        });
    }
    let is_pending = |metrics: String| metrics.contains("etcd_server_proposals_pending 3\n");
    eventually("three proposals", || Ok(http_get(&address, "/metrics").is_ok_and(is_pending)))?;
    cluster.stop(leader)?;

    let mut check = coracle_utl()?;
    check.args(["to-etcd", "--dry-run", "--data-dir"]).arg(cluster.data_dir(leader));
    ensure!(run(&mut check)?.contains("can become"));
    ensure!(
        fs::read_to_string(cluster.data_dir(leader).join("member/snap/db"))?
            .contains("placeholder")
    );
    // Of the two restarted members, only the former leader can be elected, because its log is
    // longer.
    for index in [leader, others[0]] {
        cluster.convert_to_etcd(index)?;
        cluster.replace_program(index, ServerKind::Etcd);
        cluster.restart(index)?;
    }
    cluster.wait_healthy().with_context(|| cluster.log_tails())?;
    let mut get = commands::etcdctl(EtcdctlRelease::V35)?;
    get.args(["--endpoints", &address, "--user=root:secret", "get", "/", "--prefix"]);
    let found = run(&mut get)?;
    ensure!(found == "/own\nafter\n", "{found}");
    Ok(())
}

/// Saves a snapshot of the only member and replaces its data directory with the restored snapshot.
fn restore_own_snapshot(cluster: &mut Cluster) -> Result<()> {
    let (file, data) = (cluster.dir().join("s.db"), cluster.data_dir(0));
    etcdctl(cluster, &format!("snapshot save {}", file.display()))?;
    cluster.stop(0)?;
    fs::remove_dir_all(&data)?;
    let mut restore = coracle_utl()?;
    restore.args(["snapshot", "restore"]).arg(file).arg("--data-dir").arg(data);
    restore.args(["--name=n1", "--initial-cluster", cluster.initial_cluster()]);
    restore.arg(format!("--initial-advertise-peer-urls=http://{}", cluster.peer_address(0)));
    run(&mut restore).map(drop)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_07_each_migration_by_snapshot_gets_a_new_cluster_id() -> Result<()> {
    for etcd in ServerKind::available_etcds() {
        let mut cluster = Cluster::start(etcd, 1)?;
        let mut ids = vec![ids_and_counters(&cluster).await?.0[0]];
        for _ in 0..2 {
            restore_own_snapshot(&mut cluster)?;
            cluster.migrate_to(ServerKind::Coracle)?;
            let id = ids_and_counters(&cluster).await?.0[0];
            ensure!(!ids.contains(&id), "{etcd:?}: {id:x} is used again");
            ids.push(id);
            cluster.migrate_to(etcd)?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn mnt_07_the_term_increases_after_a_migration_by_snapshot() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    (0..3).try_for_each(|_| cluster.migrate_to(ServerKind::Etcd))?;
    etcdctl(&cluster, "put a 1")?;
    let term = ids_and_counters(&cluster).await?.1[0];
    restore_own_snapshot(&mut cluster)?;
    ensure!(
        startup_failure(&mut cluster, ServerKind::Etcd)?.is_some(),
        "etcd starts on a restored directory"
    );
    cluster.migrate_to(ServerKind::Coracle)?;
    ensure!(ids_and_counters(&cluster).await?.1[0] > term);
    Ok(())
}

#[test]
fn fs_01_placeholder_files_exist_but_cannot_be_restored() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    cluster.stop(0)?;
    let data = cluster.data_dir(0);
    let placeholders = [data.join("member/snap/db"), data.join("member/wal/coracle.wal")];
    // Data directories written before 0.3.0 lack the placeholder files.
    placeholders.iter().try_for_each(fs::remove_file)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    cluster.stop(0)?;
    ensure!(placeholders.iter().all(|path| path.is_file()));
    fs::write(&placeholders[0], "damaged")?;
    cluster.migrate_to(ServerKind::Coracle)?;
    cluster.stop(0)?;
    let backup = cluster.dir().join("backup");
    fs::copy(&placeholders[0], &backup)?;
    fs::remove_dir_all(&data)?;
    let mut restore = coracle_utl()?;
    restore.args(["snapshot", "restore", "--skip-hash-check", "--data-dir"]).arg(&data);
    let error = run(restore.arg(&backup)).err().context("it is restored")?;
    ensure!(error.to_string().contains("contains no data"), "{error}");
    fs::create_dir_all(data.join("member/snap"))?;
    fs::copy(&backup, &placeholders[0])?;
    let log =
        startup_failure(&mut cluster, ServerKind::Coracle)?.context("it starts without data")?;
    ensure!(log.contains("is only a placeholder"), "{log}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_a_member_that_etcd_has_removed_stays_removed() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 2, &["--strict-reconfig-check=false"])?;
    let header =
        connect_member(&cluster, 1).await?.range_all(0).await?.header.context("a header")?;
    etcdctl(&cluster, &format!("member remove {:x}", header.member_id))?;
    cluster.wait_for_exit(1)?;
    cluster.wait_healthy()?;
    cluster.stop(0)?;
    cluster.replace_program(1, ServerKind::Coracle);
    cluster.restart(1)?;
    ensure!(cluster.wait_healthy().is_err(), "the removed member serves");
    ensure!(cluster.log(1).contains("cannot be migrated"), "{}", cluster.log(1));
    // `--initial-cluster` still lists both members.
    ensure!(startup_failure(&mut cluster, ServerKind::Coracle)?.is_none(), "{}", cluster.log(0));
    etcdctl(&cluster, "put a 1")?;
    ensure!(etcdctl(&cluster, "member list")?.lines().count() == 1);
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn fs_01_a_stale_etcd_wal_is_rejected() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    cluster.stop(0)?;
    let (wal, old) = (cluster.data_dir(0).join("member/wal"), cluster.dir().join("old"));
    copy(&wal, &old)?;
    cluster.migrate_to(ServerKind::Etcd)?;
    etcdctl(&cluster, "put a 1")?;
    cluster.stop(0)?;
    copy(&old, &wal)?;
    let log = startup_failure(&mut cluster, ServerKind::Coracle)?.context("it starts")?;
    ensure!(log.contains("its log is older than its database"), "{log}");
    Ok(())
}

/// A migration before 0.3.0 left etcd's files in place, and etcd could continue with them.
#[test]
#[ignore = "needs etcd"]
fn fs_01_diverged_etcd_and_coracle_data_is_rejected_until_one_is_chosen() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    etcdctl(&cluster, "put a common")?;
    cluster.stop(0)?;
    let (data, etcds) = (cluster.data_dir(0), cluster.dir().join("etcd"));
    copy(&data, &etcds)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    etcdctl(&cluster, "put a coracle")?;
    for has_etcd_written in [false, true] {
        cluster.stop(0)?;
        copy(&etcds, &data)?;
        if has_etcd_written {
            ensure!(startup_failure(&mut cluster, ServerKind::Etcd)?.is_none());
            etcdctl(&cluster, "put a etcd")?;
            let running = cluster.convert_to_etcd(0).err().context("etcd's lock is ignored")?;
            ensure!(running.to_string().contains("etcd is still running"), "{running}");
            cluster.stop(0)?;
            let log = startup_failure(&mut cluster, ServerKind::Coracle)?
                .context("a history is dropped")?;
            ensure!(log.contains("has writes that Coracle's lacks"), "{log}");
            fs::remove_file(data.join("member/snap/db"))?;
        }
        cluster.migrate_to(ServerKind::Coracle)?;
        ensure!(etcdctl(&cluster, "get a --print-value-only")? == "coracle\n");
    }
    Ok(())
}

#[test]
#[ignore = "needs etcd"]
fn fs_01_an_interrupted_conversion_blocks_startup_until_resumed() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    etcdctl(&cluster, "put a 1")?;
    cluster.stop(0)?;
    let (data, own) = (cluster.data_dir(0), cluster.dir().join("own"));
    copy(&data, &own)?;
    cluster.convert_to_etcd(0)?;
    // Recreate the state after etcd's files are written and before Coracle's are moved away.
    fs::rename(data.join("member/snap/db"), data.join("member/snap/to-etcd.db"))?;
    copy(&own, &data)?;
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        ensure!(startup_failure(&mut cluster, kind)?.is_some(), "{kind:?} starts");
    }
    cluster.migrate_to(ServerKind::Etcd)?;
    ensure!(etcdctl(&cluster, "get a --print-value-only")? == "1\n");
    Ok(())
}

/// kubeadm backs up the running member's data directory, and copies the backup over it after a
/// failed upgrade.
#[test]
#[ignore = "needs etcd"]
fn fs_01_a_member_starts_after_an_older_backup_was_copied_over_it() -> Result<()> {
    for (kind, size) in [(ServerKind::Etcd, 1), (ServerKind::Coracle, 1), (ServerKind::Coracle, 3)]
    {
        let mut cluster = Cluster::start_with(kind, size, &["--backend-batch-interval=1h"])?;
        let (data, backup) = (cluster.data_dir(0), cluster.dir().join("backup"));
        etcdctl(&cluster, "put a old")?;
        copy(&data, &backup)?;
        cluster.migrate_to(ServerKind::Coracle)?;
        etcdctl(&cluster, "put a new")?;
        etcdctl(&cluster, "defrag")?;
        cluster.stop(0)?;
        copy(&backup, &data)?;
        for _ in 0..2 {
            ensure!(
                startup_failure(&mut cluster, ServerKind::Coracle)?.is_none(),
                "{}",
                cluster.log_tails()
            );
            ensure!(etcdctl(&cluster, "get a")? == "a\nnew\n");
            cluster.kill(0)?;
        }
    }
    Ok(())
}

/// Long-running: the number of start sequences triples with each additional start.
mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long and etcd"]
    fn fs_01_no_sequence_of_four_starts_loses_a_write() -> Result<()> {
        check_all_start_sequences(4)
    }
}
