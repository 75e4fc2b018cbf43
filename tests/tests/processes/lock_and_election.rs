//! Tests Lock and Election on etcd and Coracle, and their interoperability with `etcdctl`.

use std::io::Read;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use coracle_core::api::v3electionpb::*;
use coracle_core::api::v3lockpb::*;
use coracle_tests::cluster::Cluster;
use coracle_tests::commands;
use coracle_tests::conformance::subject::Subject;
use coracle_tests::grpc::{ElectionClient, KvClient, LeaseClient, LockClient};
use coracle_tests::programs::EtcdctlRelease;
use coracle_tests::raw::RawClient;
use coracle_tests::subprocess::ChildGuard;
use coracle_tests::wait::eventually_async;
use rustix::process::{Pid, Signal, kill_process};
use tonic::Code;
use tonic::transport::Channel;

/// Runs `test` against one member of etcd, of Coracle, and of a standby of etcd.
fn on_each_server(test: impl AsyncFn(&Cluster, RawClient) -> Result<()>) {
    for kind in [Subject::Etcd, Subject::Coracle, Subject::StandbyOfEtcd] {
        let running = kind.start(&[]).expect("a cluster starts");
        let cluster = &running.cluster;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        let outcome = runtime.expect("a runtime").block_on(async {
            let client = RawClient::connect(cluster.endpoint(0)).await?;
            test(cluster, client).await
        });
        if let Err(error) = outcome {
            panic!("{kind:?}: {error:#}");
        }
    }
}

async fn grant_lease(channel: &Channel) -> Result<i64> {
    let request = LeaseGrantRequest { ttl: 600, id: 0 };
    Ok(LeaseClient::new(channel.clone()).lease_grant(request).await?.into_inner().id)
}

async fn keys_in_range(
    channel: &Channel,
    prefix: &'static str,
    end: &'static str,
) -> Result<Vec<String>> {
    let request =
        RangeRequest { key: prefix.into(), range_end: end.into(), ..RangeRequest::default() };
    let found = KvClient::new(channel.clone()).range(request).await?.into_inner();
    Ok(found.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect())
}

/// Waits until `count` keys begin with `prefix`.
async fn wait_for_keys(
    channel: &Channel,
    prefix: &'static str,
    end: &'static str,
    count: usize,
) -> Result<Vec<String>> {
    eventually_async(&format!("{count} keys below {prefix}"), async || {
        let found = keys_in_range(channel, prefix, end).await?;
        Ok((found.len() == count).then_some(found))
    })
    .await
}

fn lock_request(lease: i64) -> LockRequest {
    LockRequest { name: "lock".into(), lease }
}

#[test]
#[ignore = "needs etcd"]
fn lk_01_sessions_acquire_a_lock_in_fifo_order() {
    on_each_server(async |_, client| {
        let channel = client.channel();
        let mut locks = LockClient::new(channel.clone());
        let (one, two, three) = (
            grant_lease(&channel).await?,
            grant_lease(&channel).await?,
            grant_lease(&channel).await?,
        );
        let first = locks.lock(lock_request(one)).await?.into_inner();
        ensure!(first.key == format!("lock/{one:x}"), "{first:?}");
        ensure!(first.header.context("a header")?.revision == 2, "{first:?}");
        let again = locks.lock(lock_request(one)).await?.into_inner();
        ensure!(again == first, "the session has the lock already: {again:?}");
        let mut waiting = Vec::new();
        for (count, lease) in [(2, two), (3, three)] {
            let mut locks = locks.clone();
            let request = lock_request(lease);
            waiting.push(tokio::spawn(async move { locks.lock(request).await }));
            wait_for_keys(&channel, "lock/", "lock0", count).await?;
        }
        for (waiting, before, own) in
            [(waiting.remove(0), one, two), (waiting.remove(0), two, three)]
        {
            ensure!(!waiting.is_finished(), "two sessions own the lock");
            let key = format!("lock/{before:x}").into();
            locks.unlock(UnlockRequest { key }).await?;
            let next = waiting.await??.into_inner();
            ensure!(next.key == format!("lock/{own:x}"), "{next:?}");
        }
        // If the request has no lease, the server grants one with a TTL of one minute.
        let own = locks.lock(LockRequest { name: "other".into(), lease: 0 }).await?.into_inner();
        let digits = std::str::from_utf8(&own.key)?.strip_prefix("other/").context("its name")?;
        ensure!(i64::from_str_radix(digits, 16)? > 0, "{own:?}");
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn el_02_a_cancelled_campaign_leaves_the_queue() {
    on_each_server(async |_, client| {
        let channel = client.channel();
        let mut locks = LockClient::new(channel.clone());
        let mut elections = ElectionClient::new(channel.clone());
        let owner = grant_lease(&channel).await?;
        let held = locks.lock(lock_request(owner)).await?.into_inner().key;
        let waiting = tokio::spawn({
            let (mut locks, lease) = (locks.clone(), grant_lease(&channel).await?);
            async move { locks.lock(lock_request(lease)).await }
        });
        wait_for_keys(&channel, "lock/", "lock0", 2).await?;
        waiting.abort();
        let left = wait_for_keys(&channel, "lock/", "lock0", 1).await?;
        ensure!(held == left[0], "{left:?}");

        let request = |lease| CampaignRequest { name: "e".into(), lease, value: "v".into() };
        let led = elections.campaign(request(owner)).await?.into_inner();
        let waiting = tokio::spawn({
            let (mut elections, lease) = (elections.clone(), grant_lease(&channel).await?);
            async move { elections.campaign(request(lease)).await }
        });
        wait_for_keys(&channel, "e/", "e0", 2).await?;
        waiting.abort();
        let left = wait_for_keys(&channel, "e/", "e0", 1).await?;
        ensure!(led.leader.context("a leader")?.key == left[0], "{left:?}");
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn lk_01_a_waiter_fails_when_its_session_expires() {
    on_each_server(async |_, client| {
        let channel = client.channel();
        let mut locks = LockClient::new(channel.clone());
        let (one, two) = (grant_lease(&channel).await?, grant_lease(&channel).await?);
        let held = locks.lock(lock_request(one)).await?.into_inner().key;
        let waiting = tokio::spawn({
            let mut locks = locks.clone();
            async move { locks.lock(lock_request(two)).await }
        });
        wait_for_keys(&channel, "lock/", "lock0", 2).await?;
        LeaseClient::new(channel.clone()).lease_revoke(LeaseRevokeRequest { id: two }).await?;
        // etcd notices that the session has expired only when the lock is released.
        locks.unlock(UnlockRequest { key: held }).await?;
        let rejected = waiting.await?.err().context("the session is gone")?;
        let received = (rejected.code(), rejected.message());
        ensure!(received == (Code::Unknown, "mutex: session is expired"), "{received:?}");
        Ok(())
    });
}

/// The status code matters: clients retry calls that fail with Unavailable, but not with Unknown.
#[test]
#[ignore = "needs etcd"]
fn lk_01_el_01_waiters_get_unavailable_when_their_member_stops() {
    on_each_server(async |cluster, client| {
        let channel = client.channel();
        let (one, two) = (grant_lease(&channel).await?, grant_lease(&channel).await?);
        let mut locks = LockClient::new(channel.clone());
        let mut elections = ElectionClient::new(channel.clone());
        locks.lock(lock_request(one)).await?;
        let campaign = |lease| CampaignRequest { name: "e".into(), lease, value: "v".into() };
        elections.campaign(campaign(one)).await?;
        let lock = tokio::spawn(async move { locks.lock(lock_request(two)).await.err() });
        let campaign = campaign(two);
        let election = tokio::spawn(async move { elections.campaign(campaign).await.err() });
        wait_for_keys(&channel, "lock/", "lock0", 2).await?;
        wait_for_keys(&channel, "e/", "e0", 2).await?;
        let id = i32::try_from(cluster.process_id(0).context("a process")?)?;
        kill_process(Pid::from_raw(id).context("an id")?, Signal::TERM)?;
        for waiting in [lock, election] {
            let rejected = waiting.await?.context("the lock was not released")?;
            // tonic reports a broken connection with this text; other libraries return Unavailable.
            let broken = rejected.message() == "transport error";
            ensure!(broken || rejected.code() == Code::Unavailable, "{rejected:?}");
        }
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn el_01_a_leader_is_elected_proclaims_is_observed_and_resigns() {
    on_each_server(async |_, client| {
        let channel = client.channel();
        let mut elections = ElectionClient::new(channel.clone());
        let election = || LeaderRequest { name: "e".into() };
        // etcd opens the response stream only when it has a first message to send.
        let observed = tokio::spawn({
            let (mut elections, election) = (elections.clone(), election());
            async move { elections.observe(election).await }
        });
        let (one, two) = (grant_lease(&channel).await?, grant_lease(&channel).await?);
        let campaign = |lease, value: &'static str| CampaignRequest {
            name: "e".into(),
            lease,
            value: value.into(),
        };
        let won = elections.campaign(campaign(one, "a")).await?.into_inner();
        let leader = won.leader.context("a leader")?;
        ensure!(leader.key == format!("e/{one:x}") && leader.rev == 2, "{leader:?}");
        ensure!(leader.name == "e" && leader.lease == one, "{leader:?}");
        let mut observed = observed.await??.into_inner();
        let mut received = async || -> Result<(String, i64, i64)> {
            let received = observed.message().await?.context("the stream goes on")?;
            let (header, kv) =
                (received.header.context("a header")?, received.kv.context("a leader")?);
            Ok((String::from_utf8(kv.value.to_vec())?, kv.create_revision, header.revision))
        };
        ensure!(received().await? == ("a".into(), 2, 2));
        // The same session campaigns again with another value.
        let again = elections.campaign(campaign(one, "b")).await?.into_inner();
        ensure!(again.leader.context("a leader")?.rev == 2);
        ensure!(received().await? == ("b".into(), 2, 3));
        let waiting = tokio::spawn({
            let mut elections = elections.clone();
            async move { elections.campaign(campaign(two, "c")).await }
        });
        wait_for_keys(&channel, "e/", "e0", 2).await?;
        let value = "d".into();
        let request = ProclaimRequest { leader: Some(leader.clone()), value };
        let proclaimed = elections.proclaim(request.clone()).await?.into_inner();
        ensure!(proclaimed.header.context("a header")?.revision == 5);
        ensure!(received().await? == ("d".into(), 2, 5));
        let now = elections.leader(election()).await?.into_inner();
        ensure!(now.kv.context("a leader")?.value == "d");
        elections.resign(ResignRequest { leader: Some(leader.clone()) }).await?;
        let next = waiting.await??.into_inner().leader.context("a leader")?;
        ensure!((next.rev, next.lease) == (4, two), "{next:?}");
        ensure!(received().await? == ("c".into(), 4, 6));
        // The former leader can no longer proclaim, and resigning is idempotent.
        let rejected = elections.proclaim(request).await.err().context("it does not lead")?;
        ensure!((rejected.code(), rejected.message()) == (Code::Unknown, "election: not leader"));
        elections.resign(ResignRequest { leader: Some(leader) }).await?;
        Ok(())
    });
}

#[test]
#[ignore = "needs etcd"]
fn lk_01_el_01_errors_have_a_message_and_the_code_unknown() {
    on_each_server(async |_, client| {
        let leader = || LeaderKey { name: "e".into(), key: "e/1".into(), rev: 9, lease: 77 };
        const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";
        let lock = LockRequest { name: "n".into(), lease: 77 };
        let campaign = CampaignRequest { name: "n".into(), lease: 77, value: "v".into() };
        let proclaim = ProclaimRequest { leader: Some(leader()), value: "v".into() };
        let path = |method: &str| format!("/v3electionpb.Election/{method}");
        let received = [
            (client.expect_error("/v3lockpb.Lock/Lock", &lock).await, LEASE_NOT_FOUND),
            (
                client.expect_error("/v3lockpb.Lock/Unlock", &UnlockRequest::default()).await,
                "etcdserver: key is not provided",
            ),
            (client.expect_error(&path("Campaign"), &campaign).await, LEASE_NOT_FOUND),
            (
                client.expect_error(&path("Leader"), &LeaderRequest { name: "n".into() }).await,
                "election: no leader",
            ),
            (client.expect_error(&path("Proclaim"), &proclaim).await, "election: not leader"),
            (
                client.expect_error(&path("Proclaim"), &ProclaimRequest::default()).await,
                "\"leader\" field must be provided",
            ),
            (
                client.expect_error(&path("Resign"), &ResignRequest::default()).await,
                "\"leader\" field must be provided",
            ),
        ];
        for ((code, message), expected) in received {
            ensure!((code, message.as_str()) == (Code::Unknown, expected), "{code:?} {message}");
        }
        Ok(())
    });
}

/// A running `etcdctl`, which is killed when this value is dropped.
struct Etcdctl(ChildGuard);

impl Etcdctl {
    fn start(cluster: &Cluster, arguments: &[&str]) -> Result<Etcdctl> {
        let child = commands::etcdctl(EtcdctlRelease::V35)?
            .args(["--endpoints", &cluster.endpoint(0)])
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Etcdctl(ChildGuard(child)))
    }

    /// Waits until etcdctl has printed its key, and then sends SIGINT. If interrupted earlier,
    /// etcdctl may leave its key behind.
    fn interrupt(&mut self) -> Result<()> {
        let ChildGuard(child) = &mut self.0;
        let stdout = child.stdout.as_mut().context("its output is a pipe")?;
        let read = stdout.read(&mut [0; 1024])?;
        ensure!(read > 0, "etcdctl ended before it had what it waited for");
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("a process has an id")?;
        Ok(kill_process(pid, Signal::INT)?)
    }
}

#[test]
#[ignore = "needs etcd"]
fn cc_02_cc_03_etcdctl_and_rpc_clients_share_one_wait_queue() {
    on_each_server(async |cluster, client| {
        let channel = client.channel();
        let mut locks = LockClient::new(channel.clone());
        let mut go = Etcdctl::start(cluster, &["lock", "lock"])?;
        wait_for_keys(&channel, "lock/", "lock0", 1).await?;
        let waiting = tokio::spawn({
            let (mut locks, lease) = (locks.clone(), grant_lease(&channel).await?);
            async move { locks.lock(lock_request(lease)).await }
        });
        wait_for_keys(&channel, "lock/", "lock0", 2).await?;
        let behind = Etcdctl::start(cluster, &["lock", "lock", "true"])?;
        wait_for_keys(&channel, "lock/", "lock0", 3).await?;
        ensure!(!waiting.is_finished(), "a Go session and ours own the lock");
        go.interrupt()?;
        let key = waiting.await??.into_inner().key;
        locks.unlock(UnlockRequest { key }).await?;
        wait_for_keys(&channel, "lock/", "lock0", 0).await?;
        drop(behind);

        let mut elections = ElectionClient::new(channel.clone());
        let mut go = Etcdctl::start(cluster, &["elect", "e", "gopher"])?;
        wait_for_keys(&channel, "e/", "e0", 1).await?;
        let request = LeaderRequest { name: "e".into() };
        let led = elections.leader(request.clone()).await?.into_inner().kv.context("a leader")?;
        ensure!(led.value == "gopher", "{led:?}");
        let mut observed = elections.clone().observe(request).await?.into_inner();
        let seen = observed.message().await?.context("a leader")?;
        ensure!(seen.kv.context("a leader")?.value == "gopher");
        let campaign = CampaignRequest {
            name: "e".into(),
            lease: grant_lease(&channel).await?,
            value: "crab".into(),
        };
        let waiting = tokio::spawn(async move { elections.campaign(campaign).await });
        wait_for_keys(&channel, "e/", "e0", 2).await?;
        go.interrupt()?;
        waiting.await??;
        let seen = observed.message().await?.context("a leader")?;
        ensure!(seen.kv.context("a leader")?.value == "crab");
        Ok(())
    });
}
