//! Faults of members under load. No acknowledged write is lost, leases expire in time, and watchers
//! that reconnect miss and repeat no event.

use anyhow::{Context, Result, ensure};
use coracle_tests::edge::EdgeStore;
use coracle_tests::extent::is_long;
use coracle_tests::http::HttpClient;
use coracle_tests::wait::eventually_async;
use http::Method;
use serde_json::json;

use super::load::{KeptLease, Load, Watcher};

/// The number of faults in a store of one member.
fn repetitions() -> usize {
    if is_long() { 20 } else { 3 }
}

/// The number of lost leaders in a store of three members. Each takes an election timeout.
fn lost_leaders() -> usize {
    if is_long() { 20 } else { 2 }
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn nothing_is_lost_when_the_process_is_killed() -> Result<()> {
    let mut store = EdgeStore::start_in_real_time(1, "").await?;
    let mut lease = KeptLease::grant(&store).await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for _ in 0..repetitions() {
        watcher.read_on(&store).await?;
        lease.renew(&store).await?;
        store.restart().await?;
        load.check("").await.with_context(|| store.said())?;
    }
    watcher.read_on(&store).await?;
    lease.ends().await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn nothing_is_lost_when_the_platform_evicts_the_object() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    let mut lease = KeptLease::grant(&store).await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for _ in 0..repetitions() {
        watcher.read_on(&store).await?;
        lease.renew(&store).await?;
        // The platform does not evict an object with an open connection.
        watcher.leave();
        store.treat("evict", 1).await?;
        load.check("").await.with_context(|| store.said())?;
    }
    watcher.read_on(&store).await?;
    lease.ends().await
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn nothing_is_lost_when_the_object_fails() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for _ in 0..repetitions() {
        watcher.read_on(&store).await?;
        store.treat("break", 1).await?;
        load.check("").await.with_context(|| store.said())?;
    }
    watcher.read_on(&store).await
}

/// Waits for a leader, and returns its number.
async fn leader_of(store: &EdgeStore) -> Result<u8> {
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
async fn three_members_go_on_without_their_leader() -> Result<()> {
    let store = EdgeStore::start_in_real_time(3, "").await?;
    let (load, mut watcher) = (Load::start(&store), Watcher::new());
    for round in 0..lost_leaders() {
        watcher.read_on(&store).await?;
        let leader = leader_of(&store).await?;
        let is_evicted = round % 2 == 1;
        if is_evicted {
            // The watcher may be connected to the leader, and an open connection prevents this.
            watcher.leave();
        }
        store.treat(if is_evicted { "evict" } else { "break" }, leader).await?;
        load.check("").await.with_context(|| store.said())?;
    }
    watcher.read_on(&store).await
}

/// A leader that does not know of its successor must not answer linearizable reads.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_leader_that_is_cut_off_answers_no_stale_read() -> Result<()> {
    let store = EdgeStore::start(3, "").await?;
    let mut client = store.client();
    let put = async |client: &mut HttpClient, member: u8, value: &str| {
        let put = json!({ "key": "YQ==", "value": value }).to_string();
        let reply = client.post(&format!("/v3/kv/put?member={member}"), &put).await?;
        anyhow::Ok(reply.status.is_success())
    };
    let leader = leader_of(&store).await?;
    ensure!(put(&mut client, leader, "MQ==").await?, "a put");
    store.treat("cut", leader).await?;
    let other = leader % 3 + 1;
    eventually_async("a write without the old leader", async || {
        put(&mut client, other, "Mg==").await
    })
    .await?;
    let (read, range) = (format!("/v3/kv/range?member={leader}"), r#"{"key":"YQ=="}"#);
    let soon = [("grpc-timeout", "2S")];
    let refused = client.ask(Method::POST, &read, &soon, range).await?;
    ensure!(!refused.status.is_success(), "a read without a quorum: {}", refused.text());
    store.treat("mend", leader).await?;
    eventually_async("an answer of the old leader", async || {
        let reply = client.post(&read, range).await?;
        let value = reply.json()["kvs"][0]["value"].clone();
        ensure!(!reply.status.is_success() || value == "Mg==", "{}", reply.text());
        Ok(reply.status.is_success())
    })
    .await
}
