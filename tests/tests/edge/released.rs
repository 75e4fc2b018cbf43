//! Starts the store on workerd data directories from released versions (`tests/data/released`), and
//! creates such directories.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use coracle_tests::edge::EdgeStore;
use coracle_tests::released::archive::{pack, unpack};
use coracle_tests::released::{RELEASES, check_same, output_dir};
use coracle_tests::wait::eventually_async;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::memory::KvSizes;

/// The revision up to which [`fill`] compacts, and the revision after its last write.
const COMPACT_REVISION: usize = 4;
const LAST_REVISION: usize = 9;
const LEASE: u64 = 7;
/// About 95 years, so that the stored lease does not expire.
const TTL: u64 = 3_000_000_000;

/// The response of a member to a request that must succeed.
async fn call(store: &EdgeStore, member: u8, path: &str, request: Value) -> Result<Value> {
    let path = format!("/v3/{path}?member={member}");
    let reply = store.client().post(&path, &request.to_string()).await?;
    ensure!(reply.status.is_success(), "{path}: {}\n{}", reply.text(), store.log_text());
    Ok(reply.json())
}

/// Writes versions of the keys `a` to `d`, including a value larger than a database page and a key
/// with a lease. Deletes one key and compacts part of the history.
async fn fill(store: &EdgeStore) -> Result<()> {
    let txn = json!({ "success": [
        { "request_put": { "key": "YQ==", "value": "AP8A" } },
        { "request_delete_range": { "key": "Yg==" } },
    ] });
    for (path, request) in [
        ("kv/put", json!({ "key": "YQ==", "value": "MQ==" })),
        ("kv/put", json!({ "key": "YQ==", "value": "Mg==" })),
        ("kv/put", json!({ "key": "Yg==", "value": "MQ==" })),
        ("lease/grant", json!({ "ID": LEASE, "TTL": TTL })),
        ("kv/put", json!({ "key": "Yw==", "value": "MQ==", "lease": LEASE })),
        ("kv/put", json!({ "key": "ZA==", "value": "eHh4".repeat(2_000) })),
        ("kv/compaction", json!({ "revision": COMPACT_REVISION, "physical": true })),
        // Flushes the backend, so that the WAL is not the only copy of the keys.
        ("maintenance/defragment", json!({})),
        ("kv/put", json!({ "key": "ZA==" })),
        ("kv/txn", txn),
        ("kv/put", json!({ "key": "Yg==", "value": "Mg==" })),
    ] {
        call(store, 1, path, request).await?;
    }
    Ok(())
}

/// Describes a member's data: the keys at each available revision, the hash, leases and members.
async fn describe(store: &EdgeStore, member: u8) -> Result<String> {
    let request_member =
        async |path: &str, request: Value| call(store, member, path, request).await;
    eventually_async("a read", async || {
        Ok(request_member("kv/range", json!({ "key": "YQ==" })).await.is_ok())
    })
    .await?;
    let hash = request_member("maintenance/hashkv", json!({})).await?;
    let (newest, compacted) = (&hash["header"]["revision"], &hash["compact_revision"]);
    let mut text = format!("revision {newest}, compacted {compacted}, hash {}\n", hash["hash"]);
    for revision in COMPACT_REVISION..=LAST_REVISION {
        writeln!(text, "keys at {revision}:")?;
        let all = json!({ "key": "AA==", "range_end": "AA==", "revision": revision });
        for kv in request_member("kv/range", all).await?["kvs"].as_array().context("no keys")? {
            let fields = ["key", "value", "create_revision", "mod_revision", "version", "lease"];
            writeln!(text, "  {}", format_fields(kv, &fields))?;
        }
    }
    for lease in
        request_member("lease/leases", json!({})).await?["leases"].as_array().context("no lease")?
    {
        let lease =
            request_member("lease/timetolive", json!({ "ID": lease["ID"], "keys": true })).await?;
        writeln!(text, "lease {}", format_fields(&lease, &["ID", "grantedTTL", "keys"]))?;
    }
    let list = request_member("cluster/member/list", json!({})).await?;
    for member in list["members"].as_array().context("no members")? {
        writeln!(text, "member {}", format_fields(member, &["ID", "peerURLs"]))?;
    }
    Ok(text)
}

fn format_fields(object: &Value, fields: &[&str]) -> String {
    fields.iter().map(|name| format!("{name} {}", object[name])).collect::<Vec<_>>().join(", ")
}

/// Saves a killed store's data directory and its description in `release`.
async fn create_fixture(release: &Path, members: u8) -> Result<()> {
    let stored = release.join(format!("edge-{members}"));
    let mut store = EdgeStore::start(members, "").await?;
    fill(&store).await?;
    let description = describe(&store, 1).await?;
    store.kill();
    pack(&store.data_dir(), &stored)?;
    Ok(fs::write(stored.with_extension("txt"), description)?)
}

/// Starts a copy of a saved data directory. Every member must have the saved data, and new writes
/// must continue from its revision.
async fn check_fixture(release: &Path, members: u8) -> Result<()> {
    let stored = release.join(format!("edge-{members}"));
    let mut store = EdgeStore::new(members, "")?;
    unpack(&stored, &store.data_dir())?;
    let expected = fs::read_to_string(stored.with_extension("txt")).context("the description")?;
    store.restart().await?;
    for member in 1..=members {
        check_same(&describe(&store, member).await?, &expected)
            .with_context(|| format!("member {member} of {members}"))?;
    }
    call(&store, 1, "lease/revoke", json!({ "ID": LEASE })).await?;
    call(&store, 1, "kv/put", json!({ "key": "YQ==", "value": "Mw==" })).await?;
    let all = json!({ "key": "AA==", "range_end": "AA==" });
    let found = call(&store, members, "kv/range", all).await?;
    assert_eq!(found["count"], "3", "the lease's key is deleted: {found}");
    assert_eq!(found["kvs"][0]["value"], "Mw==");
    assert_eq!(found["kvs"][0]["mod_revision"], (LAST_REVISION + 2).to_string());
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn stores_of_released_versions_are_read_completely() -> Result<()> {
    for release in RELEASES {
        for members in [1, 3] {
            check_fixture(Path::new(release), members).await.context(release)?;
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn stores_of_this_version_are_read_completely() -> Result<()> {
    let directory = TempDir::with_prefix("coracle-released-")?;
    let release = output_dir(directory.path());
    for members in [1, 3] {
        create_fixture(&release, members).await?;
        check_fixture(&release, members).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn an_overfull_released_store_keeps_its_keys_and_can_be_emptied() -> Result<()> {
    const KEYS: usize = 4_000;
    const DELETE_BATCH_SIZE: usize = 200;
    let (mut store, sizes) = (EdgeStore::new(3, "")?, KvSizes(4_000, 0));
    unpack(Path::new("data/released/0387762/edge-3-full"), &store.data_dir())?;
    store.launch()?;
    let all = json!({ "key": "AA==", "range_end": "AA==", "count_only": true });
    for member in 1..=3 {
        let count = async || call(&store, member, "kv/range", all.clone()).await;
        eventually_async("a read", async || Ok(count().await.is_ok())).await?;
        assert_eq!(count().await?["count"], KEYS.to_string());
    }
    let put = async || store.client().post("/v3/kv/put", r#"{"key":"YQ=="}"#).await;
    ensure!(put().await?.text().contains("delete some, and compact"), "the store is not full");
    // The store does not have enough memory for all the tombstones in addition to its history.
    let batch = |first| {
        let end = first + DELETE_BATCH_SIZE;
        json!({ "key": sizes.key(first), "range_end": sizes.key(end) })
    };
    let mut batches = (0..KEYS).step_by(DELETE_BATCH_SIZE).peekable();
    let rejection = loop {
        let range = batch(*batches.peek().context("no deletion was rejected")?).to_string();
        let reply = store.client().post("/v3/kv/deleterange", &range).await?;
        if !reply.status.is_success() {
            break reply.text();
        }
        batches.next();
    };
    let (_, advice) = rejection.split_once("compact to revision ").context(rejection.clone())?;
    call(&store, 1, "kv/compaction", json!({ "revision": advice.split(',').next() })).await?;
    for first in batches {
        let deleted = call(&store, 1, "kv/deleterange", batch(first)).await?;
        assert_eq!(deleted["deleted"], DELETE_BATCH_SIZE.to_string());
        let compaction = json!({ "revision": deleted["header"]["revision"], "physical": true });
        call(&store, 1, "kv/compaction", compaction).await?;
    }
    eventually_async("room for a key", async || Ok(put().await?.status.is_success())).await
}
