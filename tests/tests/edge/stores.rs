//! Tests a deployment's settings, and the URLs of its stores and members.

use anyhow::{Context, Result, ensure};
use coracle_tests::commands;
use coracle_tests::edge::EdgeStore;
use coracle_tests::wait::eventually_async;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;

use super::{open_socket, post_ok, run};

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn each_name_has_its_own_store() -> Result<()> {
    for members in [1, 3] {
        let mut store = EdgeStore::start(members, "").await?;
        let stores = [("", "MQ=="), ("/store/tenant-7", "Mg=="), ("/store/a%2Fb%20%C3%A4", "Mw==")];
        for (path, value) in stores {
            let put = json!({ "key": "YQ==", "value": value });
            post_ok(&mut store.client(), &format!("{path}/v3/kv/put"), put).await?;
        }
        store.restart().await?;
        for (path, value) in stores {
            let range = format!("{path}/v3/kv/range");
            let found = post_ok(&mut store.client(), &range, json!({ "key": "YQ==" })).await?;
            assert_eq!(found["kvs"][0]["value"], value, "{path}");
        }
        let member_name_reply =
            store.client().post("/store/member-2-of-3/v3/kv/range", "{}").await?;
        assert_eq!(member_name_reply.status.as_u16(), 400);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn commands_reach_each_member_at_its_own_url() -> Result<()> {
    let store = EdgeStore::start(3, "").await?;
    let endpoint = format!("--endpoints=http://{}/store/tenant-7", store.address());
    let mut statuses = Value::Null;
    eventually_async("the statuses of three members", async || {
        let mut status = commands::coracle_ctl()?;
        status.args([&endpoint, "endpoint", "status", "--cluster", "-w", "json"]);
        statuses = serde_json::from_slice(&status.output()?.stdout).unwrap_or_default();
        Ok(statuses[2]["Status"]["leader"].is_u64())
    })
    .await?;
    let id = |index: usize| statuses[index]["Status"]["header"]["member_id"].as_u64();
    ensure!(id(0) != id(1) && id(1) != id(2) && id(0) != id(2), "{statuses}");
    let leader = statuses[2]["Status"]["leader"].as_u64();
    let next = (0..3).map(id).find(|id| *id != leader).flatten().context("a follower")?;
    let urls: Vec<_> = (0..3).filter_map(|index| statuses[index]["Endpoint"].as_str()).collect();
    let mut transfer = commands::coracle_ctl()?;
    run(transfer.args(["--endpoints", &urls.join(","), "move-leader", &format!("{next:x}")]))
}

/// Each keep-alive at a follower takes a round trip to the leader, so repeated keep-alives exchange
/// many peer messages.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn peer_messages_do_not_increase_the_call_depth() -> Result<()> {
    let store = EdgeStore::start(3, "").await?;
    let mut client = store.client();
    post_ok(&mut client, "/v3/lease/grant", json!({ "TTL": 60, "ID": 7 })).await?;
    for round in 0..60 {
        let path = format!("/member/{}/v3/lease/keepalive", round % 3 + 1);
        assert_eq!(post_ok(&mut client, &path, json!({ "ID": 7 })).await?["result"]["TTL"], "60");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn an_invalid_setting_is_named_in_the_error_response() -> Result<()> {
    for (name, value) in [
        ("CORACLE_MEMBERS", "5"),
        ("CORACLE_LOCATIONS", "weur,enam"),
        ("CORACLE_LOCATIONS", "moon"),
        ("CORACLE_AUTO_COMPACTION_MODE", "often"),
        ("CORACLE_AUTO_COMPACTION_RETENTION", "1 day"),
    ] {
        let mut store = EdgeStore::new(1, "")?;
        store.set_variable(name, value);
        store.launch()?;
        let reply = store.client().get("/health").await?;
        assert_eq!(reply.status.as_u16(), 500);
        let message = reply.json()["message"].as_str().unwrap_or_default().to_owned();
        ensure!(message.starts_with(&format!("{name} is \"{value}\", but must be ")), "{message}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn auto_compaction_works_on_three_members_with_location_hints() -> Result<()> {
    let mut store = EdgeStore::new(3, "")?;
    store.set_variable("CORACLE_LOCATIONS", "weur,eeur,enam");
    store.set_variable("CORACLE_AUTO_COMPACTION_RETENTION", "1s");
    store.restart().await?;
    let mut client = store.client();
    for _ in 0..3 {
        post_ok(&mut client, "/v3/kv/put", json!({ "key": "YQ==" })).await?;
    }
    eventually_async("the compaction", async || {
        let reply = client.post("/v3/kv/range", r#"{"key":"YQ==","revision":2}"#).await?;
        Ok(reply.text().contains("has been compacted"))
    })
    .await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_restore_closes_watches_with_an_error() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let file = store.dir().join("snapshot.db");
    let mut save = commands::coracle_ctl()?;
    save.args([&format!("--endpoints=http://{}", store.address()), "snapshot", "save"]);
    run(save.arg(&file))?;
    let create = r#"{"create_request":{"key":"YQ=="}}"#;
    let mut client = store.client();
    let mut plain = client.post_stream("/v3/watch").await?;
    plain.send(create).await?;
    plain.next_json_line().await?.context("the watch is created")?;
    let mut socket = open_socket(&store, "/v3/watch").await?;
    socket.send(Message::text(create)).await?;
    socket.next().await.context("the watch is created")??;
    let restored =
        store.client().send(Method::POST, "/restore", &[], std::fs::read(&file)?).await?;
    ensure!(restored.status.is_success(), "{}", restored.text());
    let line = plain.next_json_line().await?.context("an error")?;
    assert_eq!(line["error"]["code"], 14, "{line}");
    let message = socket.next().await.context("an error")??;
    assert_eq!(serde_json::from_str::<Value>(message.to_text()?)?, line);
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn enabling_auth_gives_anonymous_callers_no_access() -> Result<()> {
    let store = EdgeStore::start(1, "sesame").await?;
    let (mut client, secret) = (store.client(), [("authorization", "sesame")]);
    for (path, body) in [
        ("/v3/auth/user/add", r#"{"name":"root","password":"a"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        let reply = client.send(Method::POST, path, &secret, body).await?;
        ensure!(reply.status.is_success(), "{path}: {}", reply.text());
    }
    ensure!(client.get("/metrics").await?.status.is_client_error(), "the metrics are open");
    ensure!(client.send(Method::GET, "/metrics", &secret, "").await?.status.is_success(), "closed");
    let mut anonymous = open_socket(&store, "/v3/watch").await?;
    let rejection = anonymous.next().await.context("a rejection")??;
    ensure!(rejection.to_text()?.contains("user name is empty"), "{rejection}");
    ensure!(anonymous.next().await.context("the end")??.is_close(), "the socket stays open");
    // The store named `other` has no users, and an anonymous request must not create it.
    assert_eq!(client.get("/store/other/health").await?.status.as_u16(), 200);
    assert_eq!(client.post("/store/other/v3/kv/put", "{}").await?.status.as_u16(), 401);
    Ok(())
}
