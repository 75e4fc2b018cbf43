//! Clients write and watch while three members are migrated to Coracle and back, and are killed
//! along the way.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{WatchCreateRequest, WatchRequest};
use coracle_core::sync::Mutex;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::grpc::WatchClient;
use coracle_tests::member::DEFAULT_ELECTION_TIMEOUT;
use coracle_tests::raw::RawClient;
use coracle_tests::scale::{is_long, seed};
use coracle_tests::visible_state::Member;
use coracle_tests::wait::{eventually, eventually_async};
use futures_util::{StreamExt, stream};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{kill_all, start_as};
use crate::snapshots::{check_state, connect_member, etcdctl};

const SLEEP_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Observations {
    /// The key and the revision of each acknowledged put.
    puts: Vec<(String, i64)>,
    events: Vec<(Bytes, i64)>,
    highest_revision: i64,
    revision_regressed: bool,
}

async fn run_writer(writer: usize, mut client: Member, observed: Arc<Mutex<Observations>>) {
    for key in (0..).map(|number| format!("{writer}/{number}")) {
        let highest = observed.lock().highest_revision;
        if let Ok(revision) = client.put(&key, b"", 0).await {
            let mut observed = observed.lock();
            observed.revision_regressed |= revision <= highest;
            observed.highest_revision = observed.highest_revision.max(revision);
            observed.puts.push((key, revision));
        }
        sleep(SLEEP_INTERVAL).await;
    }
}

/// Watches all keys. After a failure, resumes from the last event at the next member.
async fn run_watcher(endpoints: Vec<String>, observed: Arc<Mutex<Observations>>) {
    for endpoint in endpoints.into_iter().cycle() {
        let start_revision = observed.lock().events.last().map_or(1, |(_, revision)| revision + 1);
        let create = WatchCreateRequest {
            key: "0".into(),
            range_end: "\0".into(),
            start_revision,
            ..<_>::default()
        };
        let requests = stream::iter([WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        }]);
        if let Ok(client) = RawClient::connect(endpoint).await
            && let Ok(mut responses) =
                WatchClient::new(client.channel()).watch(requests.chain(stream::pending())).await
        {
            while let Ok(Some(response)) = responses.get_mut().message().await {
                observed.lock().events.extend(
                    response
                        .events
                        .into_iter()
                        .flat_map(|event| event.kv)
                        .map(|kv| (kv.key, kv.mod_revision)),
                );
            }
        }
        sleep(SLEEP_INTERVAL).await;
    }
}

/// Kills the members in random order, and restarts two or three of them as `kind`.
fn switch_servers(cluster: &mut Cluster, kind: ServerKind, random: &mut StdRng) -> Result<()> {
    let mut order = [0, 1, 2];
    order.shuffle(random);
    for index in order {
        std::thread::sleep(SLEEP_INTERVAL * random.random_range(0..20) * random.random_range(0..2));
        cluster.kill(index)?;
    }
    order.shuffle(random);
    let started = &order[..random.random_range(2..=3)];
    if kind == ServerKind::Etcd {
        started.iter().try_for_each(|index| cluster.convert_to_etcd(*index))?;
    }
    start_as(cluster, kind, started)?;
    // Kill the members again during the takeover itself.
    for &index in started.iter().filter(|_| kind == ServerKind::Coracle) {
        std::thread::sleep(SLEEP_INTERVAL * random.random_range(0..40));
        cluster.kill(index)?;
        cluster.restart(index)?;
    }
    cluster.wait_healthy()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd"]
async fn fs_01_clients_lose_nothing_during_migrations_with_kills() -> Result<()> {
    let (mut random, observed) =
        (StdRng::seed_from_u64(seed()?), Arc::<Mutex<Observations>>::default());
    let mut cluster = Cluster::start_with(
        ServerKind::Etcd,
        3,
        &[DEFAULT_ELECTION_TIMEOUT, "--snapshot-count=150"],
    )?;
    let mut writers = JoinSet::new();
    for writer in 0..6 {
        writers.spawn(run_writer(
            writer,
            connect_member(&cluster, writer % 3).await?,
            observed.clone(),
        ));
    }
    tokio::spawn(run_watcher(
        (0..3).map(|index| cluster.endpoint(index)).collect(),
        observed.clone(),
    ));
    for kind in [ServerKind::Coracle, ServerKind::Etcd].repeat(if is_long() { 20 } else { 2 }) {
        let wanted = observed.lock().puts.len() + random.random_range(20..200);
        eventually("more puts", || Ok(observed.lock().puts.len() >= wanted))
            .with_context(|| cluster.log_tails())?;
        switch_servers(&mut cluster, kind, &mut random)?;
    }
    writers.shutdown().await;
    kill_all(&mut cluster)?;
    cluster.add_flags(&["--election-timeout=3000"]);
    cluster.migrate_to(ServerKind::Coracle)?;
    let mut client = connect_member(&cluster, 0).await?;
    let newest = client.put("last", b"", 0).await?;
    let state = client.visible_state(&[newest]).await?;
    check_state(&cluster, &state).await?;
    eventually("the last event", || {
        Ok(observed.lock().events.last().is_some_and(|(_, revision)| *revision == newest))
    })?;
    let (stored, observed) = (
        BTreeMap::from_iter(state.ranges[&0].iter().map(|kv| (kv.mod_revision, &kv.key))),
        observed.lock(),
    );
    ensure!(!observed.revision_regressed && etcdctl(&cluster, "alarm list")?.is_empty());
    ensure!(
        observed
            .puts
            .iter()
            .all(|(key, revision)| stored.get(revision).is_some_and(|it| **it == *key)),
        "a put is lost"
    );
    ensure!(
        observed.events.iter().map(|(key, revision)| (*revision, key)).eq(stored),
        "the watcher has seen another history"
    );
    println!("{} acknowledged puts, {} events", observed.puts.len(), observed.events.len());
    Ok(())
}

mod long {
    use coracle_core::api::etcdserverpb::request_op::Request;
    use coracle_core::api::etcdserverpb::{
        HashRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    };

    use super::*;

    const KEY_COUNT: i64 = 100_000;

    /// Checks that each member has all keys, and makes each flush its backend. etcd 3.5.0 to 3.5.2
    /// can persist the index of an entry before its changes, and then skip that entry after a kill.
    async fn check_and_flush(cluster: &Cluster, kind: ServerKind) -> Result<()> {
        for index in 0..cluster.size() {
            let mut client = connect_member(cluster, index).await?;
            let (key, range_end) = ("0".into(), "1".into());
            let all = RangeRequest { key, range_end, count_only: true, ..<_>::default() };
            let read = async || Ok(client.kv.range(all.clone()).await.context("a range"));
            let count = eventually_async("a count", read).await?.into_inner().count;
            ensure!(
                count == KEY_COUNT,
                "{kind:?} {index} has {count} keys\n{}",
                cluster.log_tails()
            );
            client.maintenance.hash(HashRequest {}).await?;
        }
        Ok(())
    }

    /// Prints how long writes are unavailable during the migration. `cargo xtask test dist` runs
    /// this test with the packaged binary.
    #[tokio::test]
    #[ignore = "needs --long and etcd"]
    async fn fs_01_a_gigabyte_is_migrated() -> Result<()> {
        for size in [1, 3] {
            let mut cluster =
                Cluster::start_with(ServerKind::Etcd, size, &["--snapshot-count=100"])?;
            let mut client = connect_member(&cluster, 0).await?;
            for first in (0..KEY_COUNT).step_by(100) {
                let put = |number| PutRequest {
                    key: format!("{number:06}").into(),
                    value: vec![1; 10_000].into(),
                    ..<_>::default()
                };
                let success = (first..first + 100)
                    .map(|number| RequestOp { request: Some(Request::RequestPut(put(number))) })
                    .collect();
                client.kv.txn(TxnRequest { success, ..<_>::default() }).await?;
            }
            cluster.add_flags(&[DEFAULT_ELECTION_TIMEOUT]);
            for kind in [ServerKind::Etcd, ServerKind::Coracle] {
                cluster.wait_healthy()?;
                let before = client.put("a", b"", 0).await?;
                check_and_flush(&cluster, ServerKind::Etcd).await?;
                let begun = Instant::now();
                kill_all(&mut cluster)?;
                start_as(&mut cluster, kind, &Vec::from_iter(0..size))?;
                ensure!(
                    eventually_async("a put", async || Ok(client.put("a", b"", 0).await)).await?
                        > before
                );
                println!("{size} × etcd to {kind:?}: {:.1?} without writes", begun.elapsed());
            }
            check_and_flush(&cluster, ServerKind::Coracle).await?;
        }
        Ok(())
    }
}
