//! Injects member faults under load. No acknowledged write is lost, leases expire on time, and
//! watchers that reconnect neither miss nor duplicate events.

use anyhow::{Context, Result, ensure};
use coracle_tests::edge::EdgeStore;
use coracle_tests::http::HttpClient;
use coracle_tests::scale::is_long;
use coracle_tests::wait::eventually_async;
use http::Method;
use serde_json::json;

use super::load::{Load, RenewedLease, Watcher};

/// The number of faults to inject into a one-member store.
fn fault_count() -> usize {
    if is_long() { 20 } else { 3 }
}

/// The number of leader failures to inject into a three-member store. Each takes an election
/// timeout.
fn failover_count() -> usize {
    if is_long() { 20 } else { 2 }
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn nothing_is_lost_when_the_process_is_killed() -> Result<()> {
    let mut store = EdgeStore::start_in_real_time(1, "").await?;
    let mut lease = RenewedLease::grant(&store).await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for _ in 0..fault_count() {
        watcher.receive_events(&store).await?;
        lease.renew(&store).await?;
        store.restart().await?;
        load.check("").await.with_context(|| store.log_text())?;
    }
    watcher.receive_events(&store).await?;
    lease.await_expiry().await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn nothing_is_lost_when_the_platform_evicts_the_object() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    let mut lease = RenewedLease::grant(&store).await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for _ in 0..fault_count() {
        watcher.receive_events(&store).await?;
        lease.renew(&store).await?;
        // The platform does not evict an object with an open connection.
        watcher.disconnect();
        store.inject_fault("evict", 1).await?;
        load.check("").await.with_context(|| store.log_text())?;
    }
    watcher.receive_events(&store).await?;
    lease.await_expiry().await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn nothing_is_lost_when_the_object_fails() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for _ in 0..fault_count() {
        watcher.receive_events(&store).await?;
        store.inject_fault("break", 1).await?;
        load.check("").await.with_context(|| store.log_text())?;
    }
    watcher.receive_events(&store).await
}

/// Waits for a leader, and returns its number.
async fn await_leader(store: &EdgeStore) -> Result<u8> {
    let mut client = store.client();
    eventually_async("a leader", async || {
        let status = client.post("/v3/maintenance/status", "{}").await?.json();
        let members = client.post("/v3/cluster/member/list", "{}").await?.json();
        let mut members = members["members"].as_array().into_iter().flatten();
        let found = members.find(|member| member["ID"] == status["leader"]);
        let name = found.and_then(|leader| leader["name"].as_str()).unwrap_or_default();
        Ok(name.strip_prefix("member-").and_then(|number| number.parse().ok()))
    })
    .await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn three_members_survive_the_loss_of_their_leader() -> Result<()> {
    let store = EdgeStore::start_in_real_time(3, "").await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for round in 0..failover_count() {
        watcher.receive_events(&store).await?;
        let leader = await_leader(&store).await?;
        let is_evicted = round % 2 == 1;
        if is_evicted {
            // The watcher may be connected to the leader, and an open connection prevents eviction.
            watcher.disconnect();
        }
        store.inject_fault(if is_evicted { "evict" } else { "break" }, leader).await?;
        load.check("").await.with_context(|| store.log_text())?;
    }
    watcher.receive_events(&store).await
}

/// An isolated leader that has not yet learnt of the new leader must not serve linearizable reads.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn an_isolated_leader_serves_no_stale_read() -> Result<()> {
    let store = EdgeStore::start(3, "").await?;
    let mut client = store.client();
    let put = async |client: &mut HttpClient, member: u8, value: &str| {
        let put = json!({ "key": "YQ==", "value": value }).to_string();
        let reply = client.post(&format!("/v3/kv/put?member={member}"), &put).await?;
        anyhow::Ok(reply.status.is_success())
    };
    let leader = await_leader(&store).await?;
    ensure!(put(&mut client, leader, "MQ==").await?, "a put");
    store.inject_fault("cut", leader).await?;
    let other = leader % 3 + 1;
    eventually_async("a write without the old leader", async || {
        put(&mut client, other, "Mg==").await
    })
    .await?;
    let (read, range) = (format!("/v3/kv/range?member={leader}"), r#"{"key":"YQ=="}"#);
    let short_timeout = [("grpc-timeout", "2S")];
    let rejected = client.send(Method::POST, &read, &short_timeout, range).await?;
    ensure!(!rejected.status.is_success(), "a read without a quorum: {}", rejected.text());
    store.inject_fault("mend", leader).await?;
    eventually_async("a response from the old leader", async || {
        let reply = client.post(&read, range).await?;
        let value = reply.json()["kvs"][0]["value"].clone();
        ensure!(!reply.status.is_success() || value == "Mg==", "{}", reply.text());
        Ok(reply.status.is_success())
    })
    .await
}
