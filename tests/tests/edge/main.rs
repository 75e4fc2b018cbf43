//! The edge host in the real `workerd`: the answers of the native server, and nothing lost.

mod faults;
mod isolate;
mod load;
mod memory;
mod package;
mod pages;
mod released;
mod sleep;
mod stores;
mod tls;
mod upload;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use coracle_core::sync::Mutex;
use coracle_tests::cluster::{Cluster, Kind};
use coracle_tests::commands;
use coracle_tests::conformance::gateways;
use coracle_tests::edge::EdgeStore;
use coracle_tests::etcd3gw;
use coracle_tests::extent::is_long;
use coracle_tests::http::HttpClient;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::side_by_side::{FLAGS, comparable, differences};
use coracle_tests::transcript::{self, expected_of_page, play_at_edge, without_outputs};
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
async fn ok(client: &mut HttpClient, path: &str, request: Value) -> Result<Value> {
    let reply = client.post(path, &request.to_string()).await?;
    ensure!(reply.status.is_success(), "{path}: {}", reply.text());
    Ok(reply.json())
}

/// The member table is the one thing that a store at the edge does not change.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn unary_calls_are_answered_as_by_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(Kind::Coracle, 1, &FLAGS)?;
    let mut native = HttpClient::new(&native.client_address(0));
    let is_served = |path: &str| !path.starts_with("/v3/cluster/");
    let differences = differences(&mut native, &mut store.client(), is_served).await?;
    ensure!(differences.is_empty(), "{}\n{}", differences.join("\n"), store.said());
    let mut client = store.client();
    let members = client.post("/v3/cluster/member/list", "{}").await?.json();
    assert_eq!(members["members"][0]["name"], "member-1");
    let added = client.post("/v3/cluster/member/add", r#"{"peerURLs":["http://a:1"]}"#).await?;
    assert_eq!((added.status.as_u16(), &added.json()["code"]), (501, &json!(12)));
    assert!(added.text().contains("CORACLE_MEMBERS"), "{}", added.text());
    Ok(())
}

/// Beginnings of the names of transcripts that make no sense at the edge, each with the reason.
const NOT_AT_EDGE: [(&str, &str); 1] = [("member", "the members are set where it is deployed")];
/// Steps whose output rightly differs at the edge, each with the reason.
const DIFFERENT_AT_EDGE: [(&str, &str, &str); 5] = [
    ("endpoint", "127.0.0.1:1 ", "our command says first why it cannot connect"),
    ("hashkv", "endpoint hashkv -w json", "etcdctl 3.5 does not know the field `hash_revision`"),
    ("json", "endpoint status -w json", "nor the fields that 3.6 added to a status"),
    ("json", "endpoint hashkv -w json", "nor `hash_revision`"),
    ("snapshot", "snapshot save <tmp>", "etcdctl prints the server's version since 3.6"),
];

/// The transcripts that apply to the edge; with `TRANSCRIPT=name` only that one.
fn transcripts() -> Result<Vec<PathBuf>> {
    let only = env::var("TRANSCRIPT").ok();
    let mut paths = Vec::new();
    for entry in fs::read_dir("data/transcripts")? {
        let path = entry?.path();
        let name = path.file_stem().context("a name")?.to_string_lossy().into_owned();
        let is_left_out = NOT_AT_EDGE.iter().any(|(beginning, _)| name.starts_with(beginning))
            || fs::read_to_string(&path)?.lines().any(|line| line.starts_with("cluster "));
        if !is_left_out && only.as_ref().is_none_or(|only| *only == name) {
            paths.push(path);
        }
    }
    ensure!(!paths.is_empty(), "no transcript for the edge found; TRANSCRIPT is {only:?}");
    Ok(paths)
}

/// Plays a transcript with our own commands, which speak JSON there; tells where it differs.
fn play(path: &Path) -> Result<()> {
    let name = path.file_stem().context("a name")?.to_string_lossy();
    let text = fs::read_to_string(path)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let store = runtime.block_on(EdgeStore::start(1, ""))?;
    let differs = |step: &str| {
        let mut steps = DIFFERENT_AT_EDGE.iter();
        steps.any(|(transcript, part, _)| *transcript == name && step.contains(part))
    };
    let expected = without_outputs(&expected_of_page(&text), differs);
    let actual = without_outputs(&play_at_edge(store, &text)?, differs);
    ensure!(actual == expected, "{}", transcript::differences(&expected, &actual));
    Ok(())
}

/// How many transcripts are played at once: they wait for processes more than they compute.
const PARALLEL: usize = 4;

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn random_operations_are_answered_as_by_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(Kind::Coracle, 1, &FLAGS)?;
    let addresses = [native.client_address(0), store.address()];
    let addresses = [&addresses[0], &addresses[1]].map(String::as_str);
    let operations = if is_long() { 10_000 } else { 300 };
    gateways::compare(addresses, 19, operations).await.with_context(|| store.said())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_secret_is_asked_for_and_may_change() -> Result<()> {
    let mut store = EdgeStore::start(1, "sesame").await?;
    let put = r#"{"key":"YQ==","value":"MQ=="}"#;
    let mut client = store.client();
    assert_eq!(client.post("/v3/kv/put", put).await?.status.as_u16(), 401);
    let ask = async |client: &mut HttpClient, path, secret, body: &str| {
        let headers = [("authorization", secret)];
        client.ask(Method::POST, path, &headers, body.to_owned()).await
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

/// Runs a program to its end, which must be a good one.
fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {said}");
    Ok(())
}

/// All that there is, without the header, which is the server's own.
async fn everything(client: &mut HttpClient) -> Result<Value> {
    let range = r#"{"key":"AA==","range_end":"AA=="}"#;
    let reply = client.post("/v3/kv/range", range).await?;
    let mut found = reply.json();
    ensure!(found["count"] == "2", "{}", reply.text());
    found["header"] = found["header"]["revision"].take();
    Ok(found)
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn snapshots_go_in_and_out() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let etcd = Cluster::start(Kind::Etcd, 1)?;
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
    let expected = everything(&mut client).await?;
    let snapshot = store.folder().join("etcd.db");
    let mut save = commands::etcdctl(EtcdctlRelease::V35)?;
    save.args(["--endpoints", &etcd.endpoint(0), "snapshot", "save"]);
    run(save.arg(&snapshot))?;
    let restored = store.client().ask(Method::POST, "/restore", &[], fs::read(&snapshot)?).await?;
    ensure!(restored.status.is_success(), "{}", restored.text());
    assert_eq!(everything(&mut store.client()).await?, expected);

    let snapshot = store.folder().join("edge.db");
    let endpoint = format!("--endpoints=http://{}", store.address());
    let mut save = commands::coracle_ctl()?;
    run(save.args([&endpoint, "snapshot", "save"]).arg(&snapshot))?;
    let native = Cluster::start_prepared(Kind::Coracle, 1, &[], |cluster, index| {
        let mut restore = Command::new(programs::coracle()?);
        restore.args(["utl", "snapshot", "restore"]).arg(&snapshot);
        restore.args(["--name", cluster.name(index), "--data-dir"]).arg(cluster.data_dir(index));
        restore.args(["--initial-cluster", cluster.initial_cluster()]);
        let peer = format!("http://{}", cluster.peer_address(index));
        run(restore.args(["--initial-advertise-peer-urls", &peer]))
    })?;
    assert_eq!(everything(&mut HttpClient::new(&native.client_address(0))).await?, expected);
    Ok(())
}

/// Changing the number of members starts a separate store, and a snapshot transfers the data.
#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn a_snapshot_moves_a_store_to_three_members() -> Result<()> {
    let mut store = EdgeStore::start(1, "").await?;
    let (put, range) = (r#"{"key":"YQ==","value":"MQ=="}"#, r#"{"key":"YQ=="}"#);
    ensure!(store.client().post("/v3/kv/put", put).await?.status.is_success(), "a put");
    let file = store.folder().join("one.db");
    let mut save = commands::coracle_ctl()?;
    save.args([&format!("--endpoints=http://{}", store.address()), "snapshot", "save"]);
    run(save.arg(&file))?;
    let snapshot = fs::read(&file)?;

    store.set_members(3);
    store.restart().await?;
    let mut client = store.client();
    let found = client.post("/v3/kv/range", range).await?.json();
    ensure!(found["count"].is_null(), "three members are another store: {found}");
    let mut broken = snapshot.clone();
    broken[5_000] ^= 1;
    let refused = client.ask(Method::POST, "/restore", &[], broken).await?;
    assert_eq!(refused.status.as_u16(), 400, "{}", refused.text());
    ensure!(client.post("/v3/kv/put", r#"{"key":"Yg=="}"#).await?.status.is_success(), "a put");
    let restored = client.ask(Method::POST, "/restore", &[], snapshot).await?;
    ensure!(restored.status.is_success(), "{}\n{}", restored.text(), store.said());
    for member in 1..=3 {
        eventually_async("what was restored", async || {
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
    assert_eq!(found["kvs"][0]["version"], "1", "one member has its own data still");
    Ok(())
}

/// An election by the gateway of the server at `address`: what each request is answered.
async fn election(address: &str) -> Result<Vec<Value>> {
    let mut client = HttpClient::new(address);
    let mut answers = Vec::new();
    let mut observer = client.post_stream("/v3/election/observe").await?;
    observer.say(r#"{"name":"ZQ=="}"#).await?;
    observer.end();
    client.post("/v3/lease/grant", r#"{"TTL":100,"ID":5}"#).await?;
    let campaign = r#"{"name":"ZQ==","lease":5,"value":"MQ=="}"#;
    let leader = client.post("/v3/election/campaign", campaign).await?.json();
    answers.push(observer.line().await?.context("the first leader")?);
    let proclaim = json!({ "leader": leader["leader"], "value": "Mg==" }).to_string();
    answers.push(leader.clone());
    answers.push(client.post("/v3/election/proclaim", &proclaim).await?.json());
    answers.push(observer.line().await?.context("what it proclaims")?);
    answers.push(client.post("/v3/election/leader", r#"{"name":"ZQ=="}"#).await?.json());
    let resign = json!({ "leader": leader["leader"] }).to_string();
    answers.push(client.post("/v3/election/resign", &resign).await?.json());
    answers.push(client.post("/v3/election/leader", r#"{"name":"ZQ=="}"#).await?.json());
    Ok(answers.iter().map(comparable).collect())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn elections_are_held_as_by_the_native_server() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let native = Cluster::start_with(Kind::Coracle, 1, &FLAGS)?;
    let expected = election(&native.client_address(0)).await?;
    assert_eq!(election(&store.address()).await?, expected, "{}", store.said());
    Ok(())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn etcd3gw_passes_its_own_tests() -> Result<()> {
    let store = EdgeStore::start_in_real_time(1, "").await?;
    etcd3gw::passes_its_own_tests(&store.address()).with_context(|| store.said())
}

#[tokio::test]
#[ignore = "needs workerd: cargo xtask test edge"]
async fn streams_go_on_while_requests_come() -> Result<()> {
    let store = EdgeStore::start(1, "").await?;
    let mut client = store.client();
    let mut watch = client.post_stream("/v3/watch").await?;
    watch.say(r#"{"create_request":{"key":"YQ=="}}"#).await?;
    assert!(watch.line().await?.is_some_and(|line| line["result"]["created"] == true));
    let mut socket = socket(&store, "/v3/watch").await?;
    socket.send(Message::text(r#"{"create_request":{"key":"YQ=="}}"#)).await?;
    let created = socket.next().await.context("the socket was closed")??;
    assert!(created.to_text()?.contains("created"), "{created}");
    for number in 0..40 {
        client.post("/v3/kv/put", r#"{"key":"YQ==","value":"MQ=="}"#).await?;
        let line = watch.line().await?.context("the watch ended")?;
        let version = &line["result"]["events"][0]["kv"]["version"];
        assert_eq!(version, &json!((number + 1).to_string()), "{line}");
        let text = socket.next().await.context("the socket was closed")??;
        let told: Value = serde_json::from_str(text.to_text()?)?;
        assert_eq!(told, line);
    }
    Ok(())
}

async fn socket(store: &EdgeStore, path: &str) -> Result<WebSocketStream<TcpStream>> {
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
    let mut waiting = socket(&store, "/v3/lock/lock").await?;
    waiting.send(Message::text(lock)).await?;
    eventually_async("the second in the queue", async || Ok(length().await? == "2")).await?;
    drop(waiting);
    eventually_async("the end of its place", async || Ok(length().await? == "1")).await?;
    let unlock = json!({ "key": first["key"] }).to_string();
    assert_eq!(client.post("/v3/lock/unlock", &unlock).await?.status.as_u16(), 200);
    Ok(())
}

/// This starts a store for each transcript.
mod long {
    use super::*;

    #[test]
    #[ignore = "needs --long and workerd"]
    fn commands_print_the_same_as_for_a_native_cluster() -> Result<()> {
        let queue = Mutex::new(transcripts()?.into_iter());
        let next = || queue.lock().next();
        let failures = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for _ in 0..PARALLEL {
                scope.spawn(|| {
                    while let Some(path) = next() {
                        if let Err(error) = play(&path) {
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
