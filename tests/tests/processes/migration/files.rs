//! Tests the takeover of etcd files that are corrupt, or that an etcd crash has left in an
//! intermediate state.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::{HashRequest, StatusRequest};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::http::HttpClient;
use coracle_tests::scale::{is_long, seed};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use super::{NO_FLUSH_FLAGS, dir_checksums, wait_for_log};
use crate::snapshots::{check_state, connect_member, etcdctl};
use crate::takeover::{copy, startup_failure};

const KEY_COUNT: usize = 45;
const ETCD_WAL_FILE: &str = "member/wal/0000000000000000-0000000000000000.wal";

fn newest_snapshot(data: &Path) -> Result<PathBuf> {
    let paths = fs::read_dir(data.join("member/snap"))?.flatten().map(|entry| entry.path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "snap")).max().context("a snapshot")
}

async fn put_keys(cluster: &Cluster) -> Result<()> {
    let mut client = connect_member(cluster, 0).await?;
    for number in 0..KEY_COUNT {
        client.put(&format!("key{number}"), b"value", 0).await?;
    }
    // A single-member etcd 3.5.1 acknowledges a write before it is in the WAL, so add one more
    // write, which may be lost.
    client.put("last", b"", 0).await.map(drop)
}

fn has_all_keys(cluster: &Cluster) -> Result<bool> {
    Ok(etcdctl(cluster, "get key --prefix --print-value-only")? == "value\n".repeat(KEY_COUNT))
}

fn save_data_dir(data: &Path, to: &Path) -> Result<()> {
    // Truncate the preallocated WAL files: copying 64 MB of zeros would dominate the run time.
    for entry in fs::read_dir(data.join("member/wal"))? {
        fs::File::options().write(true).open(entry?.path())?.set_len(32 << 10)?;
    }
    copy(data, to)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_no_corruption_that_etcd_detects_loses_a_write() -> Result<()> {
    let mut random = StdRng::seed_from_u64(seed()?);
    let mut cluster = Cluster::start_with(
        ServerKind::Etcd,
        1,
        &[NO_FLUSH_FLAGS[0], NO_FLUSH_FLAGS[1], "--snapshot-count=30"],
    )?;
    put_keys(&cluster).await?;
    wait_for_log(&cluster, 0, "saved snapshot")?;
    cluster.kill(0)?;
    let (data, saved) = (cluster.data_dir(0), cluster.dir().join("saved"));
    let files = [data.join(ETCD_WAL_FILE), data.join("member/snap/db"), newest_snapshot(&data)?];
    save_data_dir(&data, &saved)?;
    let (mut rejected, mut unnoticed) = (0, 0);
    for path in files.iter().cycle().take(if is_long() { 600 } else { 24 }) {
        let mut bytes = fs::read(saved.join(path.strip_prefix(&data)?))?;
        let used: Vec<_> = (0..bytes.len()).filter(|at| bytes[*at] != 0).collect();
        let (at, how) = (used[random.random_range(0..used.len())], random.random_range(0..12));
        match how {
            0..8 => bytes[at] ^= 1 << how,
            8 | 9 => bytes.truncate(at),
            _ => bytes.iter_mut().skip(at / 512 * 512).take(512).for_each(|byte| *byte = 0),
        }
        let prepare = |cluster: &mut Cluster| {
            cluster.kill(0)?;
            fs::remove_dir_all(&data)?;
            copy(&saved, &data)?;
            fs::write(path, &bytes)?;
            dir_checksums(&data)
        };
        let (before, case) = (prepare(&mut cluster)?, format!("{} at {at}, {how}", path.display()));
        if let Some(log) = startup_failure(&mut cluster, ServerKind::Coracle)? {
            ensure!(
                log.contains("Nothing was changed") && dir_checksums(&data)? == before,
                "{case}: {log}"
            );
            rejected += 1;
        } else if !has_all_keys(&cluster).unwrap_or(false) {
            prepare(&mut cluster)?;
            let is_silent = startup_failure(&mut cluster, ServerKind::Etcd)?.is_none()
                && !has_all_keys(&cluster).unwrap_or(false);
            ensure!(is_silent, "{case}: {}", cluster.log_tails());
            unnoticed += 1;
        }
    }
    println!("{rejected} refused, {unnoticed} unnoticed by both programs");
    ensure!(rejected > 0);
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_a_received_but_uninstalled_snapshot_is_imported() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 1, &["--snapshot-count=30"])?;
    let (database, old) = (cluster.data_dir(0).join("member/snap/db"), cluster.dir().join("old"));
    cluster.stop(0)?;
    fs::copy(&database, &old)?;
    cluster.migrate_to(ServerKind::Etcd)?;
    put_keys(&cluster).await?;
    cluster.stop(0)?;
    let new = fs::read(&database)?;
    fs::rename(&old, &database)?;
    let log = startup_failure(&mut cluster, ServerKind::Coracle)?
        .context("it starts without the state")?;
    let missing =
        log.split(' ').find(|word| word.ends_with(".snap.db")).with_context(|| log.clone())?;
    fs::write(database.with_file_name(missing), new)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    ensure!(has_all_keys(&cluster)?);
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_applied_entries_missing_from_the_wal_are_kept() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Etcd, 1)?;
    let log = cluster.data_dir(0).join(ETCD_WAL_FILE);
    let old = fs::read(&log)?;
    put_keys(&cluster).await?;
    cluster.stop(0)?;
    fs::write(log, old)?;
    cluster.migrate_to(ServerKind::Coracle)?;
    ensure!(has_all_keys(&cluster)?);
    Ok(())
}

/// Returns requests with their gateway paths under `/v3/`. Several have an effect similar to that
/// of the preceding request, which makes it hard to tell whether they were applied.
fn similar_requests() -> Vec<(&'static str, Value)> {
    let a = json!({ "key": "YQ==", "value": "MQ==" });
    let put_a = json!({ "requestPut": a });
    let put_b = json!({ "requestPut": { "key": "Yg==" } });
    let delete_b = json!({ "requestDeleteRange": { "key": "Yg==" } });
    let b_is_missing = json!([{ "key": "Yg==", "target": "VERSION", "version": 0 }]);
    let toggle_b = json!({ "compare": b_is_missing, "success": [put_b], "failure": [delete_b] });
    vec![
        ("lease/grant", json!({ "ID": 7, "TTL": 5000 })),
        ("kv/put", json!({ "key": "QQ==", "lease": 7 })),
        ("lease/revoke", json!({ "ID": 7 })),
        ("kv/put", a),
        ("kv/txn", json!({ "success": [put_b, put_a] })),
        ("kv/txn", json!({ "compare": b_is_missing, "success": [put_b] })),
        ("kv/txn", json!({ "success": [{ "requestTxn": toggle_b }] })),
        ("kv/deleterange", json!({ "key": "YQ==", "range_end": "AA==" })),
        ("kv/compaction", json!({ "revision": 3, "physical": true })),
        ("auth/role/add", json!({ "name": "reader" })),
    ]
}

/// Returns `database` with its `consistent_index` set to `index`.
fn with_applied_index(mut database: Vec<u8>, index: u64) -> Vec<u8> {
    const KEY: &[u8] = b"consistent_index";
    for at in 0..database.len() {
        if database[at..].starts_with(KEY) {
            database[at + KEY.len()..][..8].copy_from_slice(&index.to_be_bytes());
        }
    }
    database
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn fs_01_last_entry_is_applied_exactly_once_even_if_etcd_skipped_it() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Etcd, 1, &NO_FLUSH_FLAGS)?;
    let data = cluster.data_dir(0);
    let path = data.join("member/snap/db");
    let mut client = connect_member(&cluster, 0).await?;
    let mut gateway = HttpClient::new(&cluster.client_address(0));
    let mut databases = Vec::new();
    // A `Hash` request makes etcd flush its backend.
    client.maintenance.hash(HashRequest {}).await?;
    for (route, body) in similar_requests() {
        let before = fs::read(&path)?;
        let response = gateway.post(&format!("/v3/{route}"), &body.to_string()).await?.json();
        ensure!(response["header"].is_object(), "{body}: {response}");
        client.maintenance.hash(HashRequest {}).await?;
        let index = client.maintenance.status(StatusRequest {}).await?.into_inner().raft_index;
        databases.push((format!("skipped {route} {body}"), with_applied_index(before, index)));
        databases.push((format!("applied {route} {body}"), fs::read(&path)?));
        if route == "kv/deleterange" {
            // A defragmentation can persist changes without their `consistent_index`.
            databases.push(("ahead".to_owned(), with_applied_index(fs::read(&path)?, index - 1)));
        }
    }
    let newest = client.put("last", b"", 0).await?;
    let expected = client.visible_state(&[newest]).await?;
    let authentication = etcdctl(&cluster, "auth status")?;
    cluster.stop(0)?;
    let saved = cluster.dir().join("saved");
    save_data_dir(&data, &saved)?;
    for (case, database) in databases {
        cluster.kill(0)?;
        fs::remove_dir_all(&data)?;
        copy(&saved, &data)?;
        fs::write(&path, database)?;
        cluster.migrate_to(ServerKind::Coracle)?;
        assert_eq!(etcdctl(&cluster, "auth status")?, authentication, "{case}");
        check_state(&cluster, &expected).await.context(case)?;
    }
    wait_for_log(&cluster, 0, "recovered a write that etcd had only in its log")
}
