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

use super::memory::Shape;
use super::{ok, socket};

/// Long keys fill the memory with few requests.
const SHAPE: Shape = Shape(4_000, 0);
const PER_TXN: usize = 50;
const COUNT: &str = r#"{"key":"AA==","range_end":"AA==","count_only":true}"#;

fn check_crowded(reply: &Reply) -> Result<()> {
    let is_crowded = reply.json()["code"] == 14 && reply.text().contains("other stores take");
    ensure!(is_crowded, "{}", reply.text());
    Ok(())
}

/// Starts the store `name`, and keeps it busy for as long as the socket is open.
async fn occupy(store: &EdgeStore, name: &str) -> Result<WebSocketStream<TcpStream>> {
    let mut observer = socket(store, &format!("/store/{name}/v3/election/observe")).await?;
    observer.send(Message::text(r#"{"name":"ZQ=="}"#)).await?;
    count(store, name).await?;
    Ok(observer)
}

/// The number of keys, as soon as the store has the memory to start.
async fn count(store: &EdgeStore, name: &str) -> Result<usize> {
    let (path, mut count) = (format!("/store/{name}/v3/kv/range"), 0);
    eventually_async("the number of keys", async || {
        let reply = store.client().post(&path, COUNT).await?;
        count = reply.json()["count"].as_str().unwrap_or("0").parse()?;
        Ok(reply.status.is_success())
    })
    .await?;
    Ok(count)
}

/// Writes up to `most` keys, and returns how many the store has taken beside the others.
async fn fill(store: &EdgeStore, name: &str, most: usize) -> Result<usize> {
    let (mut client, path) = (store.client(), format!("/store/{name}/v3/kv/txn"));
    for first in (0..most).step_by(PER_TXN) {
        let reply = client.post(&path, &SHAPE.txn(first..first + PER_TXN)).await?;
        if !reply.status.is_success() {
            check_crowded(&reply).with_context(|| store.said())?;
            return Ok(first);
        }
    }
    Ok(most)
}

async fn grow_together(members: u8, names: &[&str]) -> Result<()> {
    let mut store = EdgeStore::new(members, "")?;
    store.launch()?;
    let _busy = try_join_all(names.iter().map(|name| occupy(&store, name))).await?;
    let keys = try_join_all(names.iter().map(|name| fill(&store, name, usize::MAX))).await?;
    println!("{members} members: {keys:?} keys; {}", store.usage(1).await?);
    for (name, keys) in names.iter().zip(keys) {
        ensure!(keys > 0 && count(&store, name).await? == keys, "{name} has taken {keys} keys");
        let delete = format!("/store/{name}/v3/kv/deleterange");
        for first in (0..keys).step_by(PER_TXN) {
            let range = json!({ "key": SHAPE.key(first), "range_end": SHAPE.key(first + PER_TXN) });
            ok(&mut store.client(), &delete, range).await?;
        }
        assert_eq!(count(&store, name).await?, 0);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_store_starts_only_when_the_others_leave_it_the_memory() -> Result<()> {
    const KEYS: usize = 9_500;
    let store = EdgeStore::start(1, "").await?;
    let mut watch = socket(&store, "/v3/watch").await?;
    watch.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await?;
    watch.next().await.context("the watch is created")??;
    assert_eq!(fill(&store, "a", KEYS).await?, KEYS);
    // The idle store gives its memory up.
    let busy = occupy(&store, "b").await?;
    assert_eq!(fill(&store, "b", KEYS).await?, KEYS);
    check_crowded(&store.client().post("/store/a/v3/kv/range", COUNT).await?)?;
    drop(busy);
    assert_eq!(count(&store, "a").await?, KEYS);

    // So does one that sleeps with a watch, which continues afterwards.
    let _busy = occupy(&store, "a").await?;
    eventually_async("the end of the sleeping member", async || {
        count(&store, "a").await?;
        Ok(store.usage(1).await?["hasModule"] == false)
    })
    .await?;
    ok(&mut store.client(), "/v3/kv/put", json!({ "key": "YQ==" })).await?;
    let told = watch.next().await.context("the watch continues")??;
    ensure!(told.to_text()?.contains("events"), "{told}");
    Ok(())
}

/// This fills six stores.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long and workerd"]
    async fn busy_stores_grow_only_as_far_as_they_fit_together() -> Result<()> {
        grow_together(1, &["a", "b", "c", "d"]).await?;
        grow_together(3, &["a", "b"]).await
    }
}
