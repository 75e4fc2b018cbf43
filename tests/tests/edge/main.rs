//! Tests the edge host in the real `workerd`: it responds like the native server and loses no data.

mod faults;
mod hibernation;
mod http_endpoints;
mod isolate;
mod load;
mod memory;
mod package;
mod released;
mod stores;
mod tls;
mod upload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use coracle_core::sync::Mutex;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::conformance::gateways;
use coracle_tests::edge::EdgeStore;
use coracle_tests::etcd3gw;
use coracle_tests::http::HttpClient;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::scale::is_long;
use coracle_tests::side_by_side::{FLAGS, differences, normalise_json};
use coracle_tests::transcript::{self, expected_for_ctl, play_at_edge, without_outputs};
use coracle_tests::wait::eventually_async;
use futures_util::{SinkExt, StreamExt};
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;

fn base64(text: String) -> String {
    BASE64_STANDARD.encode(text)
}

/// Sends a request that must succeed, and returns the response.
async fn post_ok(client: &mut HttpClient, path: &str, request: Value) -> Result<Value> {
    let reply = client.post(path, &request.to_string()).await?;
    ensure!(reply.status.is_success(), "{path}: {}", reply.text());
    Ok(reply.json())
}

/// Membership requests are excluded from the comparison, because an edge store does not support
/// membership changes.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn unary_responses_match_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let mut native = HttpClient::new(&native.client_address(0));
    let is_served = |path: &str| !path.starts_with("/v3/cluster/");
    let differences = differences(&mut native, &mut store.client(), is_served).await?;
    ensure!(differences.is_empty(), "{}\n{}", differences.join("\n"), store.log_text());
    let mut client = store.client();
    let members = client.post("/v3/cluster/member/list", "{}").await?.json();
    assert_eq!(members["members"][0]["name"], "member-1");
    let added = client.post("/v3/cluster/member/add", r#"{"peerURLs":["http://a:1"]}"#).await?;
    assert_eq!((added.status.as_u16(), &added.json()["code"]), (501, &json!(12)));
    assert!(added.text().contains("CORACLE_MEMBERS"), "{}", added.text());
    Ok(())
}

/// Name prefixes of the transcripts that do not apply to the edge, each with the reason.
const SKIPPED_TRANSCRIPTS: [(&str, &str); 1] =
    [("member", "membership is fixed by the deployment's settings")];
/// Steps whose output is expected to differ at the edge: transcript, substring of the step, reason.
const EXPECTED_DIFFERENCES: [(&str, &str, &str); 5] = [
    ("endpoint", "127.0.0.1:1 ", "`coracle ctl` first prints why it cannot connect"),
    ("hashkv", "endpoint hashkv -w json", "etcdctl 3.5 does not know the field `hash_revision`"),
    ("json", "endpoint status -w json", "etcdctl 3.5 lacks the status fields of 3.6"),
    ("json", "endpoint hashkv -w json", "etcdctl 3.5 lacks `hash_revision`"),
    ("snapshot", "snapshot save <tmp>", "etcdctl prints the server's version since 3.6"),
];

/// The transcripts that apply to the edge; with `TRANSCRIPT=name` only that one.
fn transcripts() -> Result<Vec<PathBuf>> {
    let only = env::var("TRANSCRIPT").ok();
    let mut paths = Vec::new();
    for entry in fs::read_dir("data/transcripts")? {
        let path = entry?.path();
        let name = path.file_stem().context("a name")?.to_string_lossy().into_owned();
        let is_skipped = SKIPPED_TRANSCRIPTS.iter().any(|(prefix, _)| name.starts_with(prefix))
            || fs::read_to_string(&path)?.lines().any(|line| line.starts_with("cluster "));
        if !is_skipped && only.as_ref().is_none_or(|only| *only == name) {
            paths.push(path);
        }
    }
    ensure!(!paths.is_empty(), "no transcript for the edge found; TRANSCRIPT is {only:?}");
    Ok(paths)
}

/// Replays a transcript with `coracle ctl`, which uses the JSON gateway at the edge. Fails with the
/// differences if the output does not match.
fn replay(path: &Path) -> Result<()> {
    let name = path.file_stem().context("a name")?.to_string_lossy();
    let text = fs::read_to_string(path)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let store = runtime.block_on(EdgeStore::start(1, ""))?;
    let differs = |step: &str| {
        let mut steps = EXPECTED_DIFFERENCES.iter();
        steps.any(|(transcript, part, _)| *transcript == name && step.contains(part))
    };
    let expected = without_outputs(&expected_for_ctl(&text), differs);
    let actual = without_outputs(&play_at_edge(store, &text)?, differs);
    ensure!(actual == expected, "{}", transcript::line_diff(&expected, &actual));
    Ok(())
}

/// How many transcripts are replayed in parallel. They spend most of their time waiting for
/// processes.
const PARALLEL_TRANSCRIPTS: usize = 4;

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn responses_to_random_operations_match_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let addresses = [native.client_address(0), store.address()];
    let addresses = [&addresses[0], &addresses[1]].map(String::as_str);
    let operations = if is_long() { 10_000 } else { 300 };
    gateways::compare(addresses, 19, operations).await.with_context(|| store.log_text())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn the_secret_is_required_and_can_be_rotated() -> Result<()> {
    let mut store = EdgeStore::start(1, "sesame").await?;
    let put = r#"{"key":"YQ==","value":"MQ=="}"#;
    let mut client = store.client();
    assert_eq!(client.post("/v3/kv/put", put).await?.status.as_u16(), 401);
    let ask = async |client: &mut HttpClient, path, secret, body: &str| {
        let headers = [("authorization", secret)];
        client.send(Method::POST, path, &headers, body.to_owned()).await
    };
    assert_eq!(ask(&mut client, "/v3/kv/put", "sesame", put).await?.status.as_u16(), 200);
    store.set_secret("other");
    store.restart().await?;
    let mut client = store.client();
    let range = r#"{"key":"YQ=="}"#;
    assert_eq!(ask(&mut client, "/v3/kv/range", "sesame", range).await?.status.as_u16(), 401);
    let reply = ask(&mut client, "/v3/kv/range", "other", range).await?;
    assert_eq!(reply.json()["kvs"][0]["value"], "MQ==", "{}", reply.text());
    Ok(())
}

/// Runs a program to completion, and fails unless it exits successfully.
fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(())
}

/// Reads all keys. The header is specific to the server, so only its revision is kept.
async fn read_all_keys(client: &mut HttpClient) -> Result<Value> {
    let range = r#"{"key":"AA==","range_end":"AA=="}"#;
    let reply = client.post("/v3/kv/range", range).await?;
    let mut found = reply.json();
    ensure!(found["count"] == "2", "{}", reply.text());
    found["header"] = found["header"]["revision"].take();
    Ok(found)
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn snapshots_are_restored_from_etcd_and_saved_for_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let etcd = Cluster::start(ServerKind::Etcd, 1)?;
    let mut client = HttpClient::new(&etcd.client_address(0));
    for (path, request) in [
        ("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#),
        ("/v3/kv/put", r#"{"key":"YQ==","value":"Mg=="}"#),
        ("/v3/lease/grant", r#"{"TTL":1000,"ID":7}"#),
        ("/v3/kv/put", r#"{"key":"Yg==","lease":7}"#),
        ("/v3/kv/put", r#"{"key":"Yw=="}"#),
        ("/v3/kv/deleterange", r#"{"key":"Yw=="}"#),
    ] {
        ensure!(client.post(path, request).await?.status.is_success(), "{path}");
    }
    let expected = read_all_keys(&mut client).await?;
    let snapshot = store.dir().join("etcd.db");
    let mut save = commands::etcdctl(EtcdctlRelease::V35)?;
    save.args(["--endpoints", &etcd.endpoint(0), "snapshot", "save"]);
    run(save.arg(&snapshot))?;
    let path = "/restore?bump-revision=0";
    let restored = store.client().send(Method::POST, path, &[], fs::read(&snapshot)?).await?;
    ensure!(restored.status.is_success(), "{}", restored.text());
    assert_eq!(read_all_keys(&mut store.client()).await?, expected);

    let snapshot = store.dir().join("edge.db");
    let endpoint = format!("--endpoints=http://{}", store.address());
    let mut save = commands::coracle_ctl()?;
    run(save.args([&endpoint, "snapshot", "save"]).arg(&snapshot))?;
    let native = Cluster::start_prepared(ServerKind::Coracle, 1, &[], |cluster, index| {
        let mut restore = Command::new(programs::coracle()?);
        restore.args(["utl", "snapshot", "restore", "--bump-revision=0"]).arg(&snapshot);
        restore.args(["--name", cluster.name(index), "--data-dir"]).arg(cluster.data_dir(index));
        restore.args(["--initial-cluster", cluster.initial_cluster()]);
        let peer = format!("http://{}", cluster.peer_address(index));
        run(restore.args(["--initial-advertise-peer-urls", &peer]))
    })?;
    assert_eq!(read_all_keys(&mut HttpClient::new(&native.client_address(0))).await?, expected);
    Ok(())
}

/// Changing the number of members selects other objects, which serve only after a restore.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_snapshot_migrates_a_store_to_three_members() -> Result<()> {
    let mut store = EdgeStore::start(1, "").await?;
    let (put, range) = (r#"{"key":"YQ==","value":"MQ=="}"#, r#"{"key":"YQ=="}"#);
    ensure!(store.client().post("/v3/kv/put", put).await?.status.is_success(), "a put");
    let file = store.dir().join("one.db");
    let mut save = commands::coracle_ctl()?;
    save.args([&format!("--endpoints=http://{}", store.address()), "snapshot", "save"]);
    run(save.arg(&file))?;
    let snapshot = fs::read(&file)?;

    store.set_members(3);
    store.launch()?;
    let mut client = store.client();
    let assert_displaced = async || {
        let reply = store.client().post("/v3/kv/range", range).await?;
        ensure!(reply.text().contains("written with CORACLE_MEMBERS=1"), "{}", reply.text());
        Ok(())
    };
    assert_displaced().await?;
    let mut corrupt = snapshot.clone();
    corrupt[5_000] ^= 1;
    let rejected = client.send(Method::POST, "/restore", &[], corrupt).await?;
    assert_eq!(rejected.status.as_u16(), 400, "{}", rejected.text());
    assert_displaced().await?;
    let restored = client.send(Method::POST, "/restore", &[], snapshot).await?;
    ensure!(restored.status.is_success(), "{}\n{}", restored.text(), store.log_text());
    for member in 1..=3 {
        eventually_async("the restored key", async || {
            let reply = client.post(&format!("/v3/kv/range?member={member}"), range).await?;
            ensure!(!reply.status.is_success() || reply.json()["count"] == "1", "{}", reply.text());
            Ok(reply.status.is_success())
        })
        .await?;
    }
    ensure!(client.post("/v3/kv/put", put).await?.status.is_success(), "a put");

    store.set_members(1);
    store.restart().await?;
    let found = store.client().post("/v3/kv/range", range).await?.json();
    assert_eq!(found["kvs"][0]["version"], "1", "the one-member store still has its own data");
    Ok(())
}

/// Runs an election through the JSON gateway at `address`, and returns the responses.
async fn run_election(address: &str) -> Result<Vec<Value>> {
    let mut client = HttpClient::new(address);
    let mut responses = Vec::new();
    let mut observer = client.post_stream("/v3/election/observe").await?;
    observer.send(r#"{"name":"ZQ=="}"#).await?;
    observer.close_send();
    client.post("/v3/lease/grant", r#"{"TTL":100,"ID":5}"#).await?;
    let campaign = r#"{"name":"ZQ==","lease":5,"value":"MQ=="}"#;
    let leader = client.post("/v3/election/campaign", campaign).await?.json();
    responses.push(observer.next_json_line().await?.context("the first leader")?);
    let proclaim = json!({ "leader": leader["leader"], "value": "Mg==" }).to_string();
    responses.push(leader.clone());
    responses.push(client.post("/v3/election/proclaim", &proclaim).await?.json());
    responses.push(observer.next_json_line().await?.context("what it proclaims")?);
    responses.push(client.post("/v3/election/leader", r#"{"name":"ZQ=="}"#).await?.json());
    let resign = json!({ "leader": leader["leader"] }).to_string();
    responses.push(client.post("/v3/election/resign", &resign).await?.json());
    responses.push(client.post("/v3/election/leader", r#"{"name":"ZQ=="}"#).await?.json());
    Ok(responses.iter().map(normalise_json).collect())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn election_responses_match_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(ServerKind::Coracle, 1, &FLAGS)?;
    let expected = run_election(&native.client_address(0)).await?;
    assert_eq!(run_election(&store.address()).await?, expected, "{}", store.log_text());
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn the_etcd3gw_test_suite_passes() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    etcd3gw::run_test_suite(&store.address()).with_context(|| store.log_text())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn watch_streams_deliver_events_between_other_requests() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let mut client = store.client();
    let mut watch = client.post_stream("/v3/watch").await?;
    watch.send(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    assert!(watch.next_json_line().await?.is_some_and(|line| line["result"]["created"] == true));
    let mut socket = open_socket(&store, "/v3/watch").await?;
    socket.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await?;
    let created = socket.next().await.context("the socket was closed")??;
    assert!(created.to_text()?.contains("created"), "{created}");
    for number in 0..40 {
        client.post("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#).await?;
        let line = watch.next_json_line().await?.context("the watch ended")?;
        let version = &line["result"]["events"][0]["kv"]["version"];
        assert_eq!(version, &json!((number + 1).to_string()), "{line}");
        let text = socket.next().await.context("the socket was closed")??;
        let response: Value = serde_json::from_str(text.to_text()?)?;
        assert_eq!(response, line);
    }
    Ok(())
}

async fn open_socket(store: &EdgeStore, path: &str) -> Result<WebSocketStream<TcpStream>> {
    let request = format!("ws://{}{path}", store.address()).into_client_request()?;
    let stream = TcpStream::connect(store.address()).await?;
    Ok(tokio_tungstenite::client_async(request, stream).await?.0)
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_disconnected_client_leaves_the_queue_of_a_lock() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let (mut client, mut other) = (store.client(), store.client());
    let lock = r#"{"name":"bA=="}"#;
    let first = client.post("/v3/lock/lock", lock).await?.json();
    let queue = r#"{"key":"bC8=","range_end":"bDA=","count_only":true}"#;
    let mut length =
        async || anyhow::Ok(other.post("/v3/kv/range", queue).await?.json()["count"].clone());
    let mut waiting = open_socket(&store, "/v3/lock/lock").await?;
    waiting.send(Message::text(lock)).await?;
    eventually_async("the second in the queue", async || Ok(length().await? == "2")).await?;
    drop(waiting);
    eventually_async("its removal from the queue", async || Ok(length().await? == "1")).await?;
    let unlock = json!({ "key": first["key"] }).to_string();
    assert_eq!(client.post("/v3/lock/unlock", &unlock).await?.status.as_u16(), 200);
    Ok(())
}

/// These tests are slow, because they start a store for each transcript.
mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long and workerd"]
    fn commands_print_the_same_as_for_a_native_cluster() -> Result<()> {
        let queue = Mutex::new(transcripts()?.into_iter());
        let next = || queue.lock().next();
        let failures = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for _ in 0..PARALLEL_TRANSCRIPTS {
                scope.spawn(|| {
                    while let Some(path) = next() {
                        if let Err(error) = replay(&path) {
                            let failure = format!("{}:\n{error:#}", path.display());
                            failures.lock().push(failure);
                        }
                    }
                });
            }
        });
        let failures = failures.into_inner();
        ensure!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures.join("\n"));
        Ok(())
    }
}
