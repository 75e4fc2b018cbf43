//! Large operations either stay within the platform's memory limit, which
//! `tests/src/edge/js/hosted.js` enforces, or are rejected in advance.

use std::fs;
use std::ops::Range;

use anyhow::{Context, Result, ensure};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::edge::EdgeStore;
use coracle_tests::http::{HttpClient, Reply};
use coracle_tests::wait::eventually_async;
use futures_util::future::try_join_all;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::{base64, open_socket, post_ok, run};

const ALL_KEYS: &str = r#"{"key":"AA==","range_end":"AA=="}"#;
const KEYS_PER_TXN: usize = 125;

/// The sizes of keys and values, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct KvSizes(pub(crate) usize, pub(crate) usize);

impl KvSizes {
    pub(crate) fn key(self, number: usize) -> String {
        base64(format!("{number:07}{}", "k".repeat(self.0 - 7)))
    }

    /// A JSON transaction that puts the keys with the given `numbers`.
    pub(crate) fn txn(self, numbers: Range<usize>) -> String {
        let value = base64("v".repeat(self.1));
        // The JSON is formatted by hand, because serde_json in a debug build would be slower than
        // the store.
        let put = |key| format!(r#"{{"request_put":{{"key":"{key}","value":"{value}"}}}}"#);
        let puts: Vec<_> = numbers.map(|number| put(self.key(number))).collect();
        format!(r#"{{"success":[{}]}}"#, puts.join(","))
    }

    async fn put(self, client: &mut HttpClient, numbers: Range<usize>) -> Result<Reply> {
        client.post("/v3/kv/txn", &self.txn(numbers)).await
    }

    /// Writes up to `max` keys, and returns how many the store accepted.
    async fn fill(self, client: &mut HttpClient, max: usize) -> Result<usize> {
        for first in (0..max).step_by(KEYS_PER_TXN) {
            let reply = self.put(client, first..first + KEYS_PER_TXN).await?;
            if !reply.status.is_success() {
                ensure!(reply.text().contains("delete some, and compact"), "{}", reply.text());
                return Ok(first);
            }
        }
        Ok(max)
    }
}

fn count(found: &Value) -> usize {
    found["kvs"].as_array().map_or(0, Vec::len)
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn large_reads_and_deletions_block_no_write_and_cause_no_restart() -> Result<()> {
    let (store, sizes) = (EdgeStore::start(1, "").await?, KvSizes(10, 1_000));
    let mut client = store.client();
    assert_eq!(sizes.fill(&mut client, 20_000).await?, 20_000);
    let mut watch = open_socket(&store, "/v3/watch").await?;
    watch.send(Message::text(format!(r#"{{"create_request":{ALL_KEYS}}}"#))).await?;
    watch.next().await.context("the watch is created")??;
    let list = async |_| store.client().post("/v3/kv/range", ALL_KEYS).await;
    let lists = try_join_all((0..4).map(list)).await?;

    let everything = json!({ "key": "AA==", "range_end": "AA==", "prev_kv": true });
    let rejected = client.post("/v3/kv/deleterange", &everything.to_string()).await?;
    ensure!(rejected.text().contains("write without prev_kv"), "{}", rejected.status);
    assert_eq!(client.post("/v3/kv/deleterange", ALL_KEYS).await?.json()["deleted"], "20000");
    let response = watch.next().await.context("the watch gets the deletions")??;
    assert_eq!(sizes.fill(&mut client, KEYS_PER_TXN).await?, KEYS_PER_TXN);
    assert_eq!(store.usage(1).await?["starts"], 1, "{}", store.log_text());
    // The responses are parsed last, because parsing can exceed the ten seconds after which workerd
    // evicts an idle store.
    assert!(lists.iter().all(|reply| count(&reply.json()) == 20_000));
    let response: Value = serde_json::from_str(response.to_text()?)?;
    assert_eq!(response["result"]["events"].as_array().map(Vec::len), Some(20_000));
    Ok(())
}

/// Fills a store until it rejects writes, deletes the keys as its errors advise, restarts it, and
/// compacts.
async fn fill_and_empty(members: u8, sizes: KvSizes) -> Result<()> {
    let mut store = EdgeStore::start(members, "").await?;
    let mut client = store.client();
    let keys = sizes.fill(&mut client, 2_000_000).await.with_context(|| store.log_text())?;
    ensure!((10_000..2_000_000).contains(&keys), "{members} members took {keys} keys");
    let (mut first, mut step) = (0, keys);
    while first < keys {
        let range = json!({ "key": sizes.key(first), "range_end": sizes.key(first + step) });
        let reply = client.post("/v3/kv/deleterange", &range.to_string()).await?;
        if reply.status.is_success() {
            first += step;
            continue;
        }
        let text = reply.text();
        let advice = text.split_once("delete up to ").and_then(|(_, it)| it.split(' ').next());
        let advised = advice.with_context(|| format!("{text}\n{}", store.log_text()))?.parse()?;
        ensure!(advised < step, "after {step}: {text}");
        step = advised;
    }
    // The restart replays the deletions, and builds the key index with all the tombstones.
    store.restart().await?;
    let mut client = store.client();
    let found =
        post_ok(&mut client, "/v3/kv/range", json!({ "key": "AA==", "range_end": "AA==" })).await?;
    assert_eq!(count(&found), 0);
    let compaction = json!({ "revision": found["header"]["revision"], "physical": true });
    post_ok(&mut client, "/v3/kv/compaction", compaction).await?;
    eventually_async("room for new keys", async || {
        Ok(sizes.fill(&mut client, 1_000).await? == 1_000)
    })
    .await?;
    println!("{members} members took {keys} keys; {}", store.usage(1).await?);
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_store_that_is_full_of_long_keys_can_be_emptied() -> Result<()> {
    fill_and_empty(1, KvSizes(2_000, 10)).await
}

/// Deleting all keys at once creates events and tombstones that take as much memory as the keys
/// did.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_store_emptied_by_one_deletion_accepts_keys_again() -> Result<()> {
    let (store, sizes) = (EdgeStore::start(3, "").await?, KvSizes(100_000, 10));
    let (mut client, mut keys) = (store.client(), 0);
    while sizes.put(&mut client, keys..keys + 1).await?.status.is_success() {
        keys += 1;
    }
    let mut deleted = client.post("/v3/kv/deleterange", ALL_KEYS).await?;
    while deleted.status.as_u16() == 429 {
        keys -= 1;
        post_ok(&mut client, "/v3/kv/deleterange", json!({ "key": sizes.key(keys) })).await?;
        deleted = client.post("/v3/kv/deleterange", ALL_KEYS).await?;
    }
    let mut revision = deleted.json()["header"]["revision"].take();
    for _ in 0..2 {
        let compaction = json!({ "revision": revision, "physical": true });
        post_ok(&mut client, "/v3/kv/compaction", compaction).await?;
        eventually_async("room for a key", async || {
            let reply = sizes.put(&mut client, 0..1).await?;
            revision = reply.json()["header"]["revision"].take();
            Ok(reply.status.is_success())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn concurrent_requests_with_large_values_are_queued() -> Result<()> {
    for members in [1, 3] {
        let (store, sizes) = (EdgeStore::start(members, "").await?, KvSizes(10, 1_400_000));
        // The requests are encoded in advance, because encoding and decoding between them would
        // stall the other connections.
        let txns: Vec<_> = (0..30).map(|number| sizes.txn(number..number + 1)).collect();
        let put_and_get = async |number: usize| {
            let mut client = store.client().with_queued_ahead(29);
            let reply = client.post("/v3/kv/txn", &txns[number]).await?;
            ensure!(reply.status.is_success(), "{}\n{}", reply.text(), store.log_text());
            client.post("/v3/kv/range", &json!({ "key": sizes.key(number) }).to_string()).await
        };
        for reply in try_join_all((0..30).map(put_and_get)).await? {
            assert_eq!(count(&reply.json()), 1, "{}", reply.status);
        }
    }
    Ok(())
}

/// Restores a large snapshot.
async fn restore(store: &EdgeStore, snapshot: Vec<u8>) -> Result<()> {
    let mut client = store.client();
    let restored = client.send(Method::POST, "/restore", &[], snapshot).await?;
    ensure!(restored.status.is_success(), "{}\n{}", restored.text(), store.log_text());
    Ok(())
}

/// Opens a watch on a socket, and returns it with the response to `request`.
async fn watch(store: &EdgeStore, request: &str) -> Result<(WebSocketStream<TcpStream>, String)> {
    let mut watch = open_socket(store, "/v3/watch").await?;
    watch.send(Message::text(request)).await?;
    let response = watch.next().await.context("a response")??.to_text()?.to_owned();
    Ok((watch, response))
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn sockets_free_the_memory_of_large_messages() -> Result<()> {
    let (store, mut watches) = (EdgeStore::start(1, "").await?, Vec::new());
    let padded = format!(r#"{{"create_request":{}{{"key":"YQ=="}}}}"#, " ".repeat(1_100_000));
    for _ in 0..60 {
        let (watch, response) = watch(&store, &padded).await?;
        ensure!(response.contains("created"), "{response}");
        watches.push(watch);
    }
    let memory = store.usage(1).await?["memory"].as_u64().context("the memory")?;
    ensure!(memory < 20_000_000, "the module has {memory} bytes");
    // Unlike padding, a watcher's long key stays in memory, so the store eventually rejects new
    // watchers.
    let long = json!({ "create_request": { "key": KvSizes(1_000_000, 0).key(0) } }).to_string();
    loop {
        let (watch, response) = watch(&store, &long).await?;
        if !response.contains("created") {
            ensure!(response.contains("no memory left for a watcher"), "{response}");
            return Ok(());
        }
        watches.push(watch);
    }
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_socket_carries_messages_of_the_documented_size() -> Result<()> {
    const MIB: usize = 1024 * 1024;
    for (members, documented) in [(1, 7), (3, 5)] {
        // Each key is a little less than a quarter of a MiB in JSON.
        let (store, sizes) = (EdgeStore::start(members, "").await?, KvSizes(10, 196_000));
        let (mut client, keys) = (store.client(), 4 * documented);
        for number in 0..keys + 2 {
            ensure!(sizes.put(&mut client, number..number + 1).await?.status.is_success(), "a put");
        }
        let read = async |limit: usize| {
            let mut socket = open_socket(&store, "/v3/kv/range").await?;
            let range = json!({ "key": "AA==", "range_end": "AA==", "limit": limit });
            socket.send(Message::text(range.to_string())).await?;
            anyhow::Ok(socket.next().await.context("a response")??.to_text()?.to_owned())
        };
        let text = read(keys).await?;
        ensure!(text.len() > documented * MIB / 100 * 99, "{} bytes", text.len());
        assert_eq!(count(&serde_json::from_str(&text)?), keys);
        let text = read(keys + 2).await?;
        ensure!(text.len() < 200 && text.contains("too large for a WebSocket"), "{}", text.len());
        // Several concurrent responses do not fit in JavaScript's memory, so some may be rejected.
        for text in try_join_all((0..6).map(|_| read(keys))).await? {
            let response: Value = serde_json::from_str(&text)?;
            ensure!(
                count(&response) == keys || response["error"]["code"] == 14,
                "{}",
                response["error"]
            );
        }
        assert_eq!(count(&serde_json::from_str(&read(keys).await?)?), keys);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn the_harness_counts_javascript_memory() -> Result<()> {
    let mut store = EdgeStore::start(1, "").await?;
    store.inject_fault("hoard", 1).await?;
    eventually_async("the report", async || Ok(store.log_text().contains("JavaScript has ")))
        .await?;
    store.kill();
    // Remove the log, because the harness fails a test whose log reports exceeding the memory
    // limit.
    Ok(fs::remove_file(store.dir().join("log"))?)
}

/// These slow tests fill a store with tens of thousands of keys. The tests above reach the memory
/// limit with fewer, longer keys.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn a_full_store_can_be_emptied() -> Result<()> {
        fill_and_empty(1, KvSizes(30, 100)).await
    }

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn three_full_members_fit_into_one_isolate_and_can_be_emptied() -> Result<()> {
        fill_and_empty(3, KvSizes(30, 100)).await
    }

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn a_snapshot_of_more_than_60_mb_is_restored_and_saved() -> Result<()> {
        let (native, sizes) = (Cluster::start(ServerKind::Coracle, 1)?, KvSizes(20, 2_500));
        sizes.fill(&mut HttpClient::new(&native.client_address(0)), 25_000).await?;
        for members in [1, 3] {
            let store = EdgeStore::start(members, "").await?;
            let file = store.dir().join("snapshot.db");
            let save = |endpoint: &str| {
                let mut save = commands::coracle_ctl()?;
                run(save.args(["--endpoints", endpoint, "snapshot", "save"]).arg(&file))?;
                let snapshot = fs::read(&file)?;
                ensure!(snapshot.len() > 62_000_000, "it has {} bytes", snapshot.len());
                Ok(snapshot)
            };
            let mut client = store.client();
            restore(&store, save(&native.endpoint(0))?).await?;
            eventually_async("the restored keys", async || {
                let range = r#"{"key":"AA==","range_end":"AA==","count_only":true}"#;
                Ok(client.post("/v3/kv/range", range).await?.json()["count"] == "25000")
            })
            .await?;
            if members == 1 {
                save(&format!("http://{}", store.address()))?;
            }
        }
        Ok(())
    }

    /// Puts cannot attach this many keys to a lease, but a snapshot or data written before 0.2.0
    /// can contain such a lease.
    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn an_oversized_lease_deletes_its_keys_in_batches_on_expiry() -> Result<()> {
        const KEYS: usize = 40_000;
        let store = EdgeStore::start(3, "").await?;
        let (native, sizes) = (Cluster::start(ServerKind::Coracle, 1)?, KvSizes(30, 0));
        let mut source = HttpClient::new(&native.client_address(0));
        post_ok(&mut source, "/v3/lease/grant", json!({ "ID": 7, "TTL": 15 })).await?;
        for first in (0..KEYS).step_by(KEYS_PER_TXN) {
            let put = |number| json!({ "request_put": { "key": sizes.key(number), "lease": 7 } });
            let puts: Vec<_> = (first..first + KEYS_PER_TXN).map(put).collect();
            post_ok(&mut source, "/v3/kv/txn", json!({ "success": puts })).await?;
            post_ok(&mut source, "/v3/lease/keepalive", json!({ "ID": 7 })).await?;
        }
        let (file, mut client) = (store.dir().join("snapshot.db"), store.client());
        let (mut save, endpoint) = (commands::coracle_ctl()?, native.endpoint(0));
        run(save.args(["--endpoints", &endpoint, "snapshot", "save"]).arg(&file))?;
        restore(&store, fs::read(&file)?).await?;
        let all = r#"{"key":"AA==","range_end":"AA==","count_only":true}"#;
        let count = async || anyhow::Ok(store.client().post("/v3/kv/range", all).await?.json());
        eventually_async("the restored keys", async || Ok(count().await?["count"] == "40000"))
            .await?;

        let rejected = client.post("/v3/lease/revoke", r#"{"ID":7}"#).await?.text();
        ensure!(rejected.contains("let it expire"), "{rejected}");
        post_ok(&mut client, "/v3/kv/put", json!({ "key": sizes.key(0) })).await?;
        // This watch would be cancelled if all keys were deleted in a single revision.
        let request = format!(r#"{{"create_request":{ALL_KEYS}}}"#);
        let ((mut watch, _), mut deleted) = (watch(&store, &request).await?, 0);
        while deleted < KEYS - 1 {
            let message = watch.next().await.context("the watch has ended")??;
            let response: Value = serde_json::from_str(message.to_text()?)?;
            deleted += response["result"]["events"].as_array().context(response.to_string())?.len();
        }
        eventually_async("the expiry of the lease", async || {
            Ok(post_ok(&mut client, "/v3/lease/leases", json!({})).await?["leases"].is_null())
        })
        .await?;
        assert_eq!(count().await?["count"], "1", "the key that has left the lease stays");
        Ok(())
    }
}
