//! Stores with different names share the memory of an isolate, which `tests/src/edge/js/hosted.js`
//! limits.

use anyhow::{Context, Result, ensure};
use coracle_tests::edge::EdgeStore;
use coracle_tests::http::Reply;
use coracle_tests::wait::eventually_async;
use futures_util::future::try_join_all;
use futures_util::{SinkExt, StreamExt};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::memory::KvSizes;
use super::{open_socket, post_ok};

/// Long keys fill the memory with few requests.
const LONG_KEY_SIZES: KvSizes = KvSizes(4_000, 0);
const KEYS_PER_TXN: usize = 50;
const COUNT_REQUEST: &str = r#"{"key":"AA==","range_end":"AA==","count_only":true}"#;

fn check_isolate_full(reply: &Reply) -> Result<()> {
    let is_full = reply.json()["code"] == 14 && reply.text().contains("other stores take");
    ensure!(is_full, "{}", reply.text());
    Ok(())
}

/// Starts the store `name`, and keeps it from going idle for as long as the returned socket is
/// open.
async fn keep_busy(store: &EdgeStore, name: &str) -> Result<WebSocketStream<TcpStream>> {
    let mut observer = open_socket(store, &format!("/store/{name}/v3/election/observe")).await?;
    observer.send(Message::text(r#"{"name":"ZQ=="}"#)).await?;
    count_keys(store, name).await?;
    Ok(observer)
}

/// Waits until the store has enough memory to start, and returns its number of keys.
async fn count_keys(store: &EdgeStore, name: &str) -> Result<usize> {
    let (path, mut count) = (format!("/store/{name}/v3/kv/range"), 0);
    eventually_async("the number of keys", async || {
        let reply = store.client().post(&path, COUNT_REQUEST).await?;
        count = reply.json()["count"].as_str().unwrap_or("0").parse()?;
        Ok(reply.status.is_success())
    })
    .await?;
    Ok(count)
}

/// Writes up to `max` keys, and returns how many the store accepted with the memory that the other
/// stores leave it.
async fn fill(store: &EdgeStore, name: &str, max: usize) -> Result<usize> {
    let (mut client, path) = (store.client(), format!("/store/{name}/v3/kv/txn"));
    for first in (0..max).step_by(KEYS_PER_TXN) {
        let reply = client.post(&path, &LONG_KEY_SIZES.txn(first..first + KEYS_PER_TXN)).await?;
        if !reply.status.is_success() {
            check_isolate_full(&reply).with_context(|| store.log_text())?;
            return Ok(first);
        }
    }
    Ok(max)
}

async fn fill_concurrently(members: u8, names: &[&str]) -> Result<()> {
    let mut store = EdgeStore::new(members, "")?;
    store.launch()?;
    let _busy = try_join_all(names.iter().map(|name| keep_busy(&store, name))).await?;
    let keys = try_join_all(names.iter().map(|name| fill(&store, name, usize::MAX))).await?;
    println!("{members} members: {keys:?} keys; {}", store.usage(1).await?);
    for (name, keys) in names.iter().zip(keys) {
        ensure!(
            keys > 0 && count_keys(&store, name).await? == keys,
            "{name} has taken {keys} keys"
        );
        let delete = format!("/store/{name}/v3/kv/deleterange");
        for first in (0..keys).step_by(KEYS_PER_TXN) {
            let range = json!({
                "key": LONG_KEY_SIZES.key(first),
                "range_end": LONG_KEY_SIZES.key(first + KEYS_PER_TXN),
            });
            post_ok(&mut store.client(), &delete, range).await?;
        }
        assert_eq!(count_keys(&store, name).await?, 0);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_store_starts_only_when_the_isolate_has_enough_free_memory() -> Result<()> {
    const KEYS: usize = 9_500;
    let store = EdgeStore::start(1, "").await?;
    let mut watch = open_socket(&store, "/v3/watch").await?;
    watch.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await?;
    watch.next().await.context("the watch is created")??;
    assert_eq!(fill(&store, "a", KEYS).await?, KEYS);
    // The idle store `a` releases its memory.
    let busy = keep_busy(&store, "b").await?;
    assert_eq!(fill(&store, "b", KEYS).await?, KEYS);
    check_isolate_full(&store.client().post("/store/a/v3/kv/range", COUNT_REQUEST).await?)?;
    drop(busy);
    assert_eq!(count_keys(&store, "a").await?, KEYS);

    // A store that hibernates with an open watch also releases its memory, and the watch resumes
    // afterwards.
    let _busy = keep_busy(&store, "a").await?;
    eventually_async("the hibernating member to be unloaded", async || {
        count_keys(&store, "a").await?;
        Ok(store.usage(1).await?["hasModule"] == false)
    })
    .await?;
    post_ok(&mut store.client(), "/v3/kv/put", json!({ "key": "YQ==" })).await?;
    let response = watch.next().await.context("the watch continues")??;
    ensure!(response.to_text()?.contains("events"), "{response}");
    Ok(())
}

/// These tests are slow, because they fill six stores.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn busy_stores_together_stay_within_the_memory_limit() -> Result<()> {
        fill_concurrently(1, &["a", "b", "c", "d"]).await?;
        fill_concurrently(3, &["a", "b"]).await
    }
}
