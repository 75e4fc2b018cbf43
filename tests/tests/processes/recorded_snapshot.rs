//! Restores a snapshot of etcd 3.7.1, and compares Coracle's responses with those recorded from
//! that etcd. The snapshot and the responses are in `tests/data/snapshots`.

use std::process::Command;

use anyhow::{Context, Result};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::http::HttpClient;
use coracle_tests::{commands, programs};
use http::Method;
use serde_json::{Map, Value, json};

const SNAPSHOT: &str = "data/snapshots/etcd-3.7.1.snapshot.db";
const RESPONSES: &str = "data/snapshots/etcd-3.7.1.snapshot.json";

/// This constant and the next two are base64 for `/history/`, the end of that prefix, and
/// `/fruit/1`.
const HISTORY_PREFIX: &str = "L2hpc3Rvcnkv";
const HISTORY_PREFIX_END: &str = "L2hpc3Rvcnkw";
const FRUIT_KEY: &str = "L2ZydWl0LzE=";

fn recorded_responses() -> Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(RESPONSES)?)?)
}

/// Runs `coracle utl snapshot COMMAND` on the snapshot.
fn utl(command: &str, flags: &[&str]) -> Result<String> {
    let mut program = Command::new(programs::coracle()?);
    commands::run(program.args(["utl", "snapshot", command, SNAPSHOT]).args(flags))
}

fn restore(cluster: &Cluster, index: usize) -> Result<()> {
    let flags = [
        format!("--name={}", cluster.name(index)),
        format!("--data-dir={}", cluster.data_dir(index).display()),
        format!("--initial-cluster={}", cluster.initial_cluster()),
        format!("--initial-advertise-peer-urls=http://{}", cluster.peer_address(index)),
        // The recorded responses include the history.
        "--bump-revision=0".to_owned(),
    ];
    utl("restore", &flags.each_ref().map(String::as_str)).map(drop)
}

/// An authenticated client of the JSON gateway.
struct GatewaySession {
    client: HttpClient,
    token: String,
}

impl GatewaySession {
    async fn log_in(cluster: &Cluster, name: &str) -> Result<GatewaySession> {
        let mut client = HttpClient::new(&cluster.client_address(0));
        let request = json!({"name": name, "password": format!("{name}-example")});
        let reply = client.post("/v3/auth/authenticate", &request.to_string()).await?.json();
        let token = reply["token"].as_str().with_context(|| reply.to_string())?.to_owned();
        Ok(GatewaySession { client, token })
    }

    async fn post(&mut self, path: &str, request: Value) -> Result<Value> {
        let headers = [("authorization", self.token.as_str())];
        Ok(self.client.send(Method::POST, path, &headers, request.to_string()).await?.json())
    }

    /// Posts a request and returns the response as it was recorded: without its header or, for an
    /// error, only the message.
    async fn call(&mut self, path: &str, request: Value) -> Result<Value> {
        let mut reply = self.post(path, request).await?;
        let header = reply.as_object_mut().context("an object")?.remove("header");
        Ok(if header.is_some() { reply } else { reply["message"].take() })
    }

    /// Returns all users or all roles (selected by `kind`), keyed by name. `field` is the request
    /// field that takes the name.
    async fn users_or_roles(&mut self, kind: &str, field: &str) -> Result<Value> {
        let list = self.call(&format!("/v3/auth/{kind}/list"), json!({})).await?;
        let mut all = Map::new();
        for name in list[format!("{kind}s")].as_array().context("a list of names")? {
            let entry = self.call(&format!("/v3/auth/{kind}/get"), json!({field: name})).await?;
            all.insert(name.as_str().context("a name")?.to_owned(), entry);
        }
        Ok(Value::Object(all))
    }

    /// Returns all leases keyed by ID, each with its granted TTL and its sorted keys.
    async fn leases(&mut self) -> Result<Value> {
        let list = self.call("/v3/lease/leases", json!({})).await?;
        let mut all = Map::new();
        for lease in list["leases"].as_array().context("a list of leases")? {
            let id = lease["ID"].as_str().context("an ID")?;
            let lease = self.call("/v3/lease/timetolive", json!({"ID": id, "keys": true})).await?;
            let mut keys = lease["keys"].as_array().cloned().unwrap_or_default();
            keys.sort_by_key(Value::to_string);
            all.insert(id.to_owned(), json!({"grantedTTL": lease["grantedTTL"], "keys": keys}));
        }
        Ok(Value::Object(all))
    }
}

#[test]
fn mnt_07_snapshot_status_matches_etcdutl_3_7() -> Result<()> {
    let status: Value = serde_json::from_str(&utl("status", &["-w", "json"])?)?;
    assert_eq!(status, recorded_responses()?["status"]);
    assert_eq!(utl("status", &[])?, "702c52f1, 31, 21, 66 kB, 3.7.0\n");
    Ok(())
}

#[tokio::test]
async fn mnt_07_an_etcd_3_7_snapshot_restores_into_coracle() -> Result<()> {
    const RANGE_PATH: &str = "/v3/kv/range";
    let recorded = recorded_responses()?;
    let cluster = Cluster::start_prepared(ServerKind::Coracle, 1, &[], restore)?;

    let mut root = GatewaySession::log_in(&cluster, "root").await?;
    let all_keys = json!({"key": "AA==", "range_end": "AA=="});
    assert_eq!(root.call(RANGE_PATH, all_keys.clone()).await?, recorded["now"]);
    let revision = recorded["revision"].to_string();
    assert_eq!(root.post(RANGE_PATH, all_keys).await?["header"]["revision"], revision);
    for (revision, expected) in recorded["at"].as_object().context("revisions")? {
        let request =
            json!({"key": HISTORY_PREFIX, "range_end": HISTORY_PREFIX_END, "revision": revision});
        assert_eq!(root.call(RANGE_PATH, request).await?, *expected, "at revision {revision}");
    }
    assert_eq!(root.call("/v3/maintenance/hashkv", json!({})).await?, recorded["hashkv"]);
    assert_eq!(root.call("/v3/auth/status", json!({})).await?, recorded["auth"]);
    assert_eq!(root.users_or_roles("user", "name").await?, recorded["users"]);
    assert_eq!(root.users_or_roles("role", "role").await?, recorded["roles"]);
    assert_eq!(root.leases().await?, recorded["leases"]);

    let mut reader = GatewaySession::log_in(&cluster, "reader").await?;
    let fruit = reader.call(RANGE_PATH, json!({"key": FRUIT_KEY})).await?;
    let history = reader
        .call(RANGE_PATH, json!({"key": HISTORY_PREFIX, "range_end": HISTORY_PREFIX_END}))
        .await?;
    assert_eq!(json!({"get /fruit/1": fruit, "get /history/": history}), recorded["reader"]);
    Ok(())
}
