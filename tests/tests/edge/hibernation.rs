//! Tests that hibernation, the eviction of an idle Durable Object, is transparent to clients.

use anyhow::{Context, Result, ensure};
use coracle_tests::edge::EdgeStore;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use super::{base64, open_socket, post_ok};

async fn next_response(socket: &mut WebSocketStream<TcpStream>) -> Result<Value> {
    let message = socket.next().await.context("the socket was closed")??;
    Ok(serde_json::from_str(message.to_text()?)?)
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_watch_and_a_lease_continue_after_hibernation() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    let mut client = store.client();
    let mut watch = open_socket(&store, "/v3/watch").await?;
    watch.send(Message::text(r#"{"create_request":{"key":"YQ==","watch_id":9}}"#)).await?;
    assert_eq!(next_response(&mut watch).await?["result"]["created"], true);
    post_ok(&mut client, "/v3/lease/grant", json!({ "TTL": 22, "ID": 7 })).await?;
    store.inject_fault("hibernate", 1).await?;
    post_ok(&mut client, "/v3/kv/put", json!({ "key": "YQ==", "lease": 7 })).await?;
    let response = next_response(&mut watch).await?;
    assert_eq!(response["result"]["watch_id"], "9", "{response}");
    assert_eq!(response["result"]["events"][0]["kv"]["mod_revision"], "2", "{response}");
    let lease = post_ok(&mut client, "/v3/lease/timetolive", json!({ "ID": 7 })).await?;
    let remaining: u32 = lease["TTL"].as_str().context("the lease has not expired")?.parse()?;
    ensure!(remaining <= 17, "the five seconds before hibernation count, but {remaining} are left");
    // From here on, only the Durable Object alarm can wake the store.
    store.inject_fault("hibernate", 1).await?;
    assert_eq!(next_response(&mut watch).await?["result"]["events"][0]["type"], "DELETE");
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn waking_a_large_store_reads_few_rows() -> Result<()> {
    let store = EdgeStore::start(1, "sesame").await?;
    let (mut client, secret) = (store.client(), [("authorization", "sesame")]);
    let value = base64("v".repeat(1_000));
    for first in (0..20_000).step_by(125) {
        let put =
            |number| json!({ "request_put": { "key": format!("{number:08}"), "value": value } });
        let txn = json!({ "success": (first..first + 125).map(put).collect::<Vec<_>>() });
        let reply = client.send(Method::POST, "/v3/kv/txn", &secret, txn.to_string()).await?;
        ensure!(reply.status.is_success(), "{}", reply.text());
    }
    let rows = async || {
        let usage = store.usage(1).await?;
        anyhow::Ok(["rowsRead", "rowsWritten"].map(|name| usage[name].as_u64().unwrap_or(0)))
    };
    store.inject_fault("hibernate", 1).await?;
    let asleep = rows().await?;
    assert_eq!(client.get("/health").await?.status.as_u16(), 200);
    assert_eq!(client.post("/v3/kv/range", "{}").await?.status.as_u16(), 401);
    let monitored = rows().await?;
    ensure!(monitored[0] - asleep[0] < 20 && monitored[1] == asleep[1], "{asleep:?} {monitored:?}");
    let found = client.send(Method::POST, "/v3/kv/range", &secret, r#"{"key":"00000007"}"#).await?;
    assert_eq!(found.json()["count"], "1");
    store.inject_fault("hibernate", 1).await?;
    let woken = rows().await?;
    println!(
        "rows read and written: {asleep:?}, {monitored:?} after /health, {woken:?} after a get"
    );
    ensure!(woken[0] - monitored[0] < 500, "{monitored:?} {woken:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn an_abandoned_watch_does_not_keep_the_store_awake() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let mut client = store.client();
    let mut watch = client.post_stream("/v3/watch").await?;
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    watch.close_send();
    watch.next_json_line().await?.context("the watch is created")?;
    drop((watch, client));
    store.inject_fault("hibernate", 1).await
}
