//! Checks the manual's "who deleted this key" query against a watch, with random operations and
//! with audit lines missing.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::request_op::Request;
use coracle_core::api::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest,
};
use coracle_tests::auth_matrix::{delete, put};
use coracle_tests::commands;
use coracle_tests::grpc::{KvClient, LeaseClient};
use coracle_tests::scale;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use super::{AuditedCluster, current_revision, run_documented_query};

const KEYS: [&str; 6] = ["a", "a/1", "a/2", "b", "/п/k", "/р/k"];
const RANGE_BOUNDS: [&[u8]; 7] = [b"\0", b"/\xd0", b"/\xd0\xc0", b"a/", b"a0", b"b", b"\xff"];

async fn write_randomly(cluster: &AuditedCluster, random: &mut StdRng) -> Result<()> {
    let (mut kv, mut leases) =
        (KvClient::new(cluster.channel(0)?), LeaseClient::new(cluster.channel(0)?));
    let long_key = "a/".repeat(300);
    for _ in 0..300 {
        let (key, lease) = (*KEYS.choose(random).context("a key")?, random.random_range(0..3));
        let mut bound = || RANGE_BOUNDS.choose(random).copied().unwrap_or_default().into();
        let range = DeleteRangeRequest { key: bound(), range_end: bound(), prev_kv: false };
        let both = [Request::RequestDeleteRange(range.clone()), Request::RequestPut(put("other"))];
        let success = both.map(|request| RequestOp { request: Some(request) }).into();
        // Some requests are rejected, for example because their lease does not exist.
        _ = match random.random_range(0..24) {
            0..10 => kv.put(PutRequest { lease, ..put(key) }).await.map(drop),
            10 | 11 => kv.put(PutRequest { ignore_lease: true, ..put(key) }).await.map(drop),
            12 | 13 => kv.delete_range(delete(key, "")).await.map(drop),
            14 | 15 => kv.delete_range(range).await.map(drop),
            16 => kv.txn(TxnRequest { success, ..TxnRequest::default() }).await.map(drop),
            17 => kv.put(PutRequest { key: long_key.clone().into(), ..put("") }).await.map(drop),
            18..21 => leases.lease_revoke(LeaseRevokeRequest { id: lease }).await.map(drop),
            _ => leases.lease_grant(LeaseGrantRequest { id: lease, ttl: 600 }).await.map(drop),
        };
    }
    kv.put(put("last")).await?;
    Ok(())
}

/// Returns, for each of [`KEYS`], the revisions at which a watch reports its deletion.
fn watched_deletions(cluster: &AuditedCluster, last: i64) -> Result<Vec<BTreeSet<i64>>> {
    let mut command = commands::coracle_ctl()?;
    command.args(["--endpoints", &cluster.members[0].client_url, "watch", "", "--prefix"]);
    command.args(["--rev=1", "-w", "fields"]).stdout(std::process::Stdio::piped());
    let mut watch = coracle_tests::subprocess::ChildGuard(command.spawn()?);
    let mut deletions = vec![BTreeSet::new(); KEYS.len()];
    let (mut is_delete, mut key) = (false, String::new());
    for line in BufReader::new(watch.0.stdout.take().context("a pipe")?).lines() {
        match line?.split_once(" : ") {
            Some(("\"Type\"", kind)) => is_delete = kind == "DELETE",
            Some(("\"Key\"", quoted)) => key = quoted.trim_matches('"').to_owned(),
            Some(("\"ModRevision\"", revision)) if revision.parse() == Ok(last) => break,
            Some(("\"ModRevision\"", revision)) if is_delete => {
                if let Some(index) = KEYS.iter().position(|known| *known == key) {
                    deletions[index].insert(revision.parse()?);
                }
            }
            _ => {}
        }
    }
    Ok(deletions)
}

/// Drops or alters one audit line in twenty, as a crash, a timeout or a restore would.
fn simulate_lost_lines(lines: &[Value], random: &mut StdRng) -> Vec<Value> {
    let mut kept = Vec::new();
    for mut line in lines.iter().cloned() {
        match random.random_range(0..80) {
            0 => continue,
            1 => (line["outcome"], line["revision"]) = ("unknown".into(), Value::Null),
            2 => (line["operations"], line["omitted"]) = (Value::Null, 1.into()),
            3 => kept.push(serde_json::json!({"ts": "earlier", "revision": line["revision"],
                "operations": [{"op": "delete", "key": "a", "deleted": 1}]})),
            _ => {}
        }
        kept.push(line);
    }
    kept
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs jq"]
async fn the_query_finds_every_watched_deletion_or_reports_a_gap() -> Result<()> {
    let seed = scale::seed()?;
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = AuditedCluster::start(1)?;
    write_randomly(&cluster, &mut random).await?;
    let deletions = watched_deletions(&cluster, current_revision(cluster.channel(0)?).await?)?;
    ensure!(deletions.iter().all(|revisions| !revisions.is_empty()), "seed {seed}: {deletions:?}");
    let mut lines = cluster.stop_and_read_logs()?;
    let complete = lines.clone();
    for round in 0..if scale::is_long() { 40 } else { 4 } {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        fs::write(cluster.directory.path().join("n0/audit.log"), text)?;
        for (key, deleted) in KEYS.iter().zip(&deletions) {
            let output = run_documented_query(cluster.directory.path(), key)?;
            let named =
                BTreeSet::from_iter(output.iter().filter_map(|line| line["revision"].as_i64()));
            let is_excused = |revision: &i64| {
                let spans = output.iter().map(|line| &line["cannot_know"]);
                let mut spans =
                    spans.filter_map(|span| Some(span["from"].as_i64()?..=span["to"].as_i64()?));
                output[0]["searched_up_to"].as_i64() < Some(*revision)
                    || spans.any(|span| span.contains(revision))
            };
            let context = format!("seed {seed}, round {round}, {key}: {deleted:?} but {output:?}");
            ensure!(named.is_subset(deleted), "a wrong deletion; {context}");
            ensure!(deleted.difference(&named).all(is_excused), "a silent miss; {context}");
            ensure!(
                round > 0 || output.len() == deleted.len() + 1,
                "doubts without cause; {context}"
            );
        }
        lines = simulate_lost_lines(&complete, &mut random);
    }
    Ok(())
}
