//! Tests what members record about themselves and their clients, and `coracle ctl diagnose`.

use std::process::{Command, Output};

use anyhow::{Result, anyhow};
use coracle_api::console::*;
use coracle_core::api::etcdserverpb::request_op::Request as Op;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    CompactionRequest, Compare, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest, WatchRequest,
};
use coracle_tests::auth_matrix::{self, delete, put, token_of, with_token};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::console::{Console, data};
use coracle_tests::grpc::{KvClient, LeaseClient, WatchClient};
use coracle_tests::subprocess::free_port;
use coracle_tests::tls::channel;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use coracle_tests::wait::eventually_async;
use futures_util::stream;
use serde_json::Value;
use tonic::transport::Channel;

use crate::console::start;

const LAST_HOUR: GetTimeline = GetTimeline { seconds: 3_600, until_ms: None };

/// Polls the console with `request` until the response satisfies `condition`.
pub(crate) async fn poll_until<R: Route>(
    console: &Console,
    request: &R,
    condition: impl Fn(&R::Response) -> bool,
) -> Result<R::Response> {
    eventually_async(R::NAME, async || {
        let response = console.call(request).await?;
        let shown = serde_json::to_string(&response)?;
        Ok(if condition(&response) { Ok(response) } else { Err(anyhow!("it is {shown}")) })
    })
    .await
}

fn first_response<T>(all: &MemberResponses<T>) -> &T {
    all.members[0].answer.as_ref().expect("the first member records")
}

fn clients_request_for_prefix(prefix: &str) -> GetClients {
    GetClients { seconds: 3_600, prefix: data(prefix), ..GetClients::default() }
}

fn operations<const N: usize>(all: [Op; N]) -> Vec<RequestOp> {
    all.map(|request| RequestOp { request: Some(request) }).into()
}

pub(crate) fn watch(key: &'static str) -> WatchRequest {
    let create = WatchCreateRequest { key: key.into(), ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

fn run_diagnose(endpoint: &str, flags: &str) -> Result<Output> {
    let mut command = Command::new(coracle_tests::programs::coracle()?);
    command.args(["ctl", "diagnose", "--dial-timeout=2m", "--command-timeout=2m"]);
    Ok(command.args(["--endpoints", endpoint]).args(flags.split_whitespace()).output()?)
}

/// Runs `diagnose` and returns its exit code and JSON output.
fn diagnose(endpoint: &str, flags: &str) -> Result<(Option<i32>, Value)> {
    let output = run_diagnose(endpoint, &format!("-w=json {flags}"))?;
    Ok((output.status.code(), serde_json::from_slice(&output.stdout)?))
}

#[tokio::test]
async fn a_txn_counts_only_the_operations_of_the_executed_branch() -> Result<()> {
    let (_cluster, console, channel) = start(&["--warning-unary-request-duration=1ns"]).await?;
    let mut kv = KvClient::new(channel);
    kv.put(PutRequest { value: vec![0; 600_000].into(), ..put("/a/b/large/1") }).await?;
    let list = RangeRequest {
        key: "/a/b/large/".into(),
        range_end: "/a/b/large0".into(),
        ..Default::default()
    };
    kv.range(list).await?;
    let inner = TxnRequest {
        success: operations([Op::RequestPut(put("/a/b/taken/x/2"))]),
        ..Default::default()
    };
    kv.txn(TxnRequest {
        compare: vec![Compare { key: "/a/b/large/1".into(), ..Default::default() }],
        success: operations([Op::RequestPut(put("/a/b/skipped/1"))]),
        failure: operations([Op::RequestPut(put("/a/b/taken/1")), Op::RequestTxn(inner)]),
    })
    .await?;
    assert!(kv.put(PutRequest { lease: 9, ..put("/a/b/wrong/1") }).await.is_err());

    let all = poll_until(&console, &clients_request_for_prefix("/a/b/"), |it| {
        first_response(it).prefixes.len() >= 3
    })
    .await?;
    let rows = first_response(&all)
        .prefixes
        .iter()
        .map(|(key, it)| (key.clone(), [it.writes, it.lists, it.failed]));
    let wanted = [("large", [1, 1, 0]), ("taken", [2, 0, 0]), ("wrong", [0, 0, 1])];
    assert_eq!(Vec::from_iter(rows), wanted.map(|(name, it)| (data(&format!("/a/b/{name}/")), it)));
    assert!(!first_response(&all).is_estimate);
    let report = console.wait_for_cluster(|_| true).await?.members.remove(0).report.unwrap();
    assert!(report.tail.iter().any(|entry| entry.first_write.is_some()));
    assert!(report.slow_requests.len() >= 4);
    assert!(report.slow_requests.iter().all(|slow| !slow.phases.is_empty()));
    Ok(())
}

#[tokio::test]
async fn a_user_cannot_see_other_callers_or_their_keys() -> Result<()> {
    let (cluster, console, channel) =
        start(&["--warning-unary-request-duration=1ns", "--bcrypt-cost=4"]).await?;
    auth_matrix::prepare(&channel).await?;
    let (root, alice) = (token_of("root", &channel).await?, token_of("alice", &channel).await?);
    let (mut kv, mut leases) = (KvClient::new(channel.clone()), LeaseClient::new(channel.clone()));
    for (id, token) in [(0xa11ce, &alice), (0x2007, &root)] {
        leases.lease_grant(with_token(LeaseGrantRequest { ttl: 600, id }, token.clone())).await?;
    }
    let watched = with_token(stream::iter([watch("hidden/w")]), root.clone());
    let mut events = WatchClient::new(channel).watch(watched).await?.into_inner();
    events.message().await?;
    let puts = ["hidden/1", "hidden/2", "hidden/3"]
        .map(|key| Op::RequestPut(PutRequest { lease: 0xa11ce, ..put(key) }));
    kv.txn(with_token(
        TxnRequest { success: operations(puts), ..Default::default() },
        root.clone(),
    ))
    .await?;
    kv.delete_range(with_token(delete("hidden/1", "hidden/3"), root.clone())).await?;
    kv.put(with_token(put("a/mine/1"), alice.clone())).await?;

    for (token, is_root) in [(root, true), (alice, false)] {
        let user = console.with_header("authorization", token.unwrap().to_str()?);
        let own = poll_until(&user, &clients_request_for_prefix("a/mine/"), |it| {
            !first_response(it).callers.is_empty()
        })
        .await?;
        assert_eq!(
            (&*first_response(&own).callers[0].0.user, own.is_restricted),
            ("alice", !is_root)
        );
        let of_root = GetClients {
            who: CallerId { user: "root".into(), ..CallerId::default() },
            ..clients_request_for_prefix("")
        };
        for response in [
            serde_json::to_string(&user.call(&clients_request_for_prefix("")).await?)?,
            serde_json::to_string(&user.call(&of_root).await?)?,
            serde_json::to_string(&user.call(&LAST_HOUR).await?)?,
            serde_json::to_string(&user.call(&GetCluster::default()).await?)?,
        ] {
            // The key prefix `hidden`, encoded as base64 or as a JSON array of bytes.
            let has_key = response.contains("aGlkZGVu") || response.contains("104,105,100,100");
            assert_eq!([has_key, response.contains("root")], [is_root; 2], "{response}");
        }
        let guessed = user.call(&clients_request_for_prefix("hidden/")).await?;
        let Clients { callers, watches, leases, .. } = first_response(&guessed);
        assert_eq!([callers.len(), watches.len(), leases.len()], [usize::from(is_root); 3]);
    }
    let (code, found) = diagnose(&cluster.endpoint(0), "")?;
    assert!(code == Some(3) && found["error"].to_string().contains("with --user"), "{found}");
    let (_, found) = diagnose(&cluster.endpoint(0), "--user=alice:secret")?;
    assert!(found["unchecked"].to_string().contains("requires the root role"), "{found}");
    Ok(())
}

#[tokio::test]
async fn diagnose_reports_the_certificate_user_without_a_console() -> Result<()> {
    let pki = Pki::new()?;
    let flags = "--cert-file=$D/server.pem --key-file=$D/server.key --trusted-ca-file=$D/ca.pem \
                 --client-cert-auth --bcrypt-cost=4";
    let server = Server::start(ServerKind::Coracle, "https", &pki.expand(flags))?;
    let root = pki.expand("--cacert=$D/ca.pem --cert=$D/root.pem --key=$D/root.key");
    let channel = channel::connect(&server.address, &root).await?;
    auth_matrix::prepare(&channel).await?;
    let mut kv = KvClient::new(channel);
    for number in 0..10 {
        kv.put(PutRequest { key: format!("gone/{number}").into(), ..put("") }).await?;
    }
    kv.delete_range(delete("gone/", "gone0")).await?;
    let found = diagnose(&format!("https://{}", server.address), &root)?.1.to_string();
    assert!(found.contains("User root at 127.0.0.1 deleted 10 keys below gone/"), "{found}");
    Ok(())
}

#[tokio::test]
async fn activity_history_survives_a_restart_and_diagnose_reports_a_dead_member() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &["--unsafe-no-fsync"])?;
    let mut kv = KvClient::new(Channel::from_shared(cluster.endpoint(0))?.connect().await?);
    kv.put(put("a")).await?;
    kv.compact(CompactionRequest { revision: 2, physical: true }).await?;
    let console = Console::enable_on_member(&mut cluster, 0, &[])?;
    let has_trips = |it: &Timeline| it.samples.iter().any(|sample| sample.round_trips.len() == 2);
    let all = poll_until(&console, &LAST_HOUR, |all| {
        all.members.iter().all(|it| it.answer.as_ref().is_some_and(has_trips))
    })
    .await?;
    let Timeline { samples, events, .. } = first_response(&all);
    assert_eq!(samples.iter().map(|sample| sample.puts.count).sum::<u64>(), 1);
    let count = |kind| events.iter().filter(|event| event.kind.name() == kind).count();
    assert_eq!(["start", "stop", "compaction"].map(count), [2, 1, 1]);
    assert!(events.iter().all(|event| !event.text.to_string().contains("crash")));

    cluster.kill(2)?;
    assert!(console.call(&LAST_HOUR).await?.members[2].error.is_some());
    let (code, found) = diagnose(&cluster.endpoint(1), "")?;
    assert_eq!((code, found["status"].as_str()), (Some(2), Some("critical")));
    let text = String::from_utf8(run_diagnose(&cluster.endpoint(1), "")?.stdout)?;
    assert!(text.contains(" for 3 members, ") && text.ends_with(" critical.\n"), "{text}");
    Ok(())
}

#[tokio::test]
async fn nothing_is_recorded_when_activity_history_is_disabled() -> Result<()> {
    let (cluster, console, _) = start(&["--activity-history=false"]).await?;
    let part = console.call(&LAST_HOUR).await?.members.remove(0);
    assert_eq!((part.answer, part.error), (None, None));
    let (code, found) = diagnose(&cluster.endpoint(0), "")?;
    assert_eq!(code, Some(0), "{found}");
    assert!(found["unchecked"].to_string().contains("--activity-history"));
    assert!(!cluster.data_dir(0).join("member/history").exists());
    let unused = format!("127.0.0.1:{}", free_port()?);
    for (flags, has_login) in [("", false), ("--user=a:b", true)] {
        let (code, found) =
            diagnose(&unused, &format!("--dial-timeout=1ms --command-timeout=1ms {flags}"))?;
        let error = found["error"].to_string();
        assert!(code == Some(3) && error.contains("--endpoints"), "{found}");
        assert_eq!(error.contains("login"), has_login, "{error}");
    }
    let (code, found) = diagnose(&format!("https://{unused}"), "--cacert=missing.pem")?;
    assert_eq!((code, found["status"].as_str()), (Some(3), Some("unknown")), "{found}");
    Ok(())
}

#[tokio::test]
async fn a_stalled_watcher_is_reported_until_it_disconnects() -> Result<()> {
    let (cluster, console, channel) = start(&[]).await?;
    let narrow = Channel::from_shared(cluster.endpoint(0))?.initial_stream_window_size(65_535);
    let mut watches = WatchClient::new(narrow.connect().await?);
    let mut unread = watches.watch(stream::iter([watch("hot")])).await?.into_inner();
    let mut idle = watches.watch(stream::iter([watch("cold")])).await?.into_inner();
    unread.message().await?;
    idle.message().await?;
    for _ in 0..8 {
        let value = vec![0; 500_000].into();
        KvClient::new(channel.clone()).put(PutRequest { value, ..put("hot") }).await?;
    }
    let all = poll_until(&console, &clients_request_for_prefix(""), |it| {
        first_response(it).watches[0].behind_seconds > 0
    })
    .await?;
    assert_eq!(first_response(&all).watches[1].behind_seconds, 0);
    let (code, found) = diagnose(&cluster.endpoint(0), "")?;
    assert!(
        code == Some(1) && found.to_string().contains("its watch on hot too slowly"),
        "{found}"
    );
    drop(unread);
    let all = poll_until(&console, &clients_request_for_prefix(""), |it| {
        first_response(it).watches.len() == 1
    })
    .await?;
    assert_eq!(first_response(&all).watches[0].key, data("cold"));
    Ok(())
}
