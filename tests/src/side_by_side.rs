//! Sends the same requests to two servers over plain HTTP and makes their JSON responses
//! comparable.
//!
//! For malformed requests only the status and the code are compared, because the error messages
//! come from different JSON parsers.

use anyhow::Result;
use serde_json::{Value, json};

use crate::cluster::{Cluster, ServerKind};
use crate::http::{HttpClient, Reply};

/// Flags of every member that these tests start.
pub const FLAGS: [&str; 2] = ["--unsafe-no-fsync", "--log-level=error"];

/// Fields whose values always differ between servers, such as ids and sizes.
const MASKED_FIELDS: &[&str] = &[
    "cluster_id",
    "member_id",
    "raft_term",
    "memberID",
    "leader",
    "version",
    "dbSize",
    "dbSizeInUse",
    "raftIndex",
    "raftTerm",
    "raftAppliedIndex",
    "hash",
    "peerURLs",
    "clientURLs",
    "remaining_bytes",
    "blob",
];
/// Fields that etcd 3.5.1 lacks, and `error`, which only etcd 3.5.1 sends (GW-04).
const OMITTED_FIELDS: &[&str] =
    &["hash_revision", "storageVersion", "dbSizeQuota", "downgradeInfo", "error"];

/// Runs `test` against etcd and Coracle concurrently, which saves time for tests that mostly wait.
pub fn run_on_both_concurrently(test: fn(ServerKind)) {
    std::thread::scope(|scope| {
        scope.spawn(|| test(ServerKind::Etcd));
        test(ServerKind::Coracle);
    });
}

/// Starts etcd and Coracle, each with one member and `flags`.
pub fn start_both(flags: &[&str]) -> Result<(Cluster, Cluster)> {
    let flags = [&FLAGS, flags].concat();
    Ok((
        Cluster::start_with(ServerKind::Etcd, 1, &flags)?,
        Cluster::start_with(ServerKind::Coracle, 1, &flags)?,
    ))
}

/// One client for each server.
pub fn clients(clusters: &(Cluster, Cluster)) -> [HttpClient; 2] {
    [&clusters.0, &clusters.1].map(|cluster| HttpClient::new(&cluster.client_address(0)))
}

/// `value` with the fields that may differ between servers masked or removed.
pub fn normalise_json(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(name, _)| !OMITTED_FIELDS.contains(&name.as_str()));
            let masked = kept.map(|(name, value)| {
                let value = match MASKED_FIELDS.contains(&name.as_str()) {
                    // The type of a masked value is still compared.
                    true if value.is_string() => json!("masked"),
                    true if value.is_number() => json!(0),
                    true => json!([]),
                    // A long `ID` is a member id, and is masked. Lease ids are small numbers, and
                    // are compared.
                    false if name == "ID" && value.as_str().is_some_and(|id| id.len() > 6) => {
                        json!("masked")
                    }
                    // Rounds the remaining TTL of a 100-second lease up to 100.
                    false if name == "TTL" && (value == "99" || value == "98") => json!("100"),
                    false => normalise_json(value),
                };
                (name.clone(), value)
            });
            Value::Object(masked.collect())
        }
        Value::Array(items) => items.iter().map(normalise_json).collect(),
        other => other.clone(),
    }
}

/// How much of a response is compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    /// The whole response.
    Whole,
    /// Only the status and the code.
    Code,
}
use Comparison::{Code, Whole};

/// Unary requests. Their order matters, because some depend on earlier ones.
#[rustfmt::skip] // A table.
const UNARY_REQUESTS: &[(Comparison, &str, &str)] = &[
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmF6","prev_kv":true}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v","ignoreValue":true,"prevKv":true}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9w","value":"+/8=","prev_kv":true}"#),
    (Whole, "/v3/kv/put", r#"{"value":"YmFy"}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v","lease":"99"}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy","ignore_value":true}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v","unknown":[1,{"a":null}],"value":null}"#),
    (Whole, "/v3/kv/put", ""),
    (Whole, "/v3/kv/range", r#"{"key":"Zm9v"}"#),
    (Whole, "/v3/kv/range", r#"{"key":"Zm8=","range_end":"Zm9x"}"#),
    (Whole, "/v3/kv/range", r#"{"key":"Zm8=","rangeEnd":"Zm9x","limit":"1"}"#),
    (Whole, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","sort_order":"DESCEND",
        "sort_target":"MOD"}"#),
    (Whole, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","sort_order":2,"sort_target":3}"#),
    (Whole, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","keys_only":true}"#),
    (Whole, "/v3/kv/range", r#"{"key":"AA==","range_end":"AA==","count_only":true,
        "serializable":true}"#),
    (Whole, "/v3/kv/range", r#"{"key":"Zm9v","revision":1}"#),
    (Whole, "/v3/kv/range", r#"{"key":"Zm9v","revision":"3"}"#),
    (Whole, "/v3/kv/range", r#"{"key":"Zm9v","revision":1000}"#),
    (Whole, "/v3/kv/range", r#"{"key":"bm9uZQ=="}"#),
    (Whole, "/v3/kv/range", "{}"),
    (Whole, "/v3/kv/range", " \n {\"key\":\n\"Zm9v\"} \n"),
    (Whole, "/v3beta/kv/range", r#"{"key":"Zm9v"}"#),
    (Whole, "/v3/kv/deleterange", r#"{"key":"Zm9v","prev_kv":true}"#),
    (Whole, "/v3/kv/deleterange", r#"{"key":"Zm9v"}"#),
    (Whole, "/v3/kv/deleterange", "{}"),
    (Whole, "/v3/kv/txn", r#"{"compare":[{"key":"Zm9w","target":"VERSION","result":"GREATER",
        "version":"0"}],
        "success":[{"request_put":{"key":"YQ==","value":"MQ=="}},{"request_range":{"key":"YQ=="}}],
        "failure":[{"request_delete_range":{"key":"YQ=="}}]}"#),
    (Whole, "/v3/kv/txn", r#"{"compare":[{"key":"YQ==","target":3,"value":"Mg=="}],
        "failure":[{"requestTxn":{"success":[
            {"requestDeleteRange":{"key":"YQ==","prevKv":true}}]}}]}"#),
    (Whole, "/v3/kv/txn", r#"{"success":[{"request_put":{"key":"YQ=="}},
        {"request_put":{"key":"YQ=="}}]}"#),
    (Whole, "/v3/kv/txn", "{}"),
    (Whole, "/v3/kv/compaction", r#"{"revision":"4","physical":true}"#),
    (Whole, "/v3/kv/compaction", r#"{"revision":"4"}"#),
    (Whole, "/v3/kv/compaction", r#"{"revision":4000}"#),
    (Whole, "/v3/kv/range", r#"{"key":"Zm9v","revision":2}"#),
    (Whole, "/v3/lease/grant", r#"{"TTL":"100","ID":"77"}"#),
    (Whole, "/v3/lease/grant", r#"{"TTL":100,"ID":77}"#),
    (Whole, "/v3/lease/grant", r#"{"TTL":"9000000001"}"#),
    (Whole, "/v3/kv/put", r#"{"key":"bGVhc2U=","lease":77}"#),
    (Whole, "/v3/lease/timetolive", r#"{"ID":"77","keys":true}"#),
    (Whole, "/v3/kv/lease/timetolive", r#"{"ID":"78"}"#),
    (Whole, "/v3/lease/leases", "{}"),
    (Whole, "/v3/kv/lease/leases", ""),
    (Whole, "/v3/lease/keepalive", r#"{"ID":"77"}"#),
    (Whole, "/v3/lease/keepalive", r#"{"ID":"78"}"#),
    (Whole, "/v3/lease/revoke", r#"{"ID":"77"}"#),
    (Whole, "/v3/kv/lease/revoke", r#"{"ID":"77"}"#),
    (Whole, "/v3/cluster/member/list", r#"{"linearizable":true}"#),
    (Whole, "/v3/cluster/member/add", r#"{"peerURLs":["not a url"]}"#),
    (Whole, "/v3/cluster/member/remove", r#"{"ID":"1"}"#),
    (Whole, "/v3/cluster/member/update", r#"{"ID":"1","peerURLs":["http://127.0.0.1:1"]}"#),
    (Whole, "/v3/cluster/member/promote", r#"{"ID":"1"}"#),
    (Whole, "/v3/maintenance/status", "{}"),
    (Whole, "/v3/maintenance/alarm", r#"{"action":"GET"}"#),
    (Whole, "/v3/maintenance/alarm", r#"{"action":"ACTIVATE","memberID":"5","alarm":"NOSPACE"}"#),
    (Whole, "/v3/maintenance/alarm", r#"{"action":0}"#),
    (Whole, "/v3/kv/put", r#"{"key":"Zm9v"}"#),
    (Whole, "/v3/maintenance/alarm", r#"{"action":"DEACTIVATE","memberID":"5","alarm":1}"#),
    (Whole, "/v3/maintenance/defragment", "{}"),
    (Whole, "/v3/maintenance/hash", "{}"),
    (Whole, "/v3/maintenance/transfer-leadership", r#"{"targetID":"1"}"#),
    (Code, "/v3/kv/range", "{"),
    (Code, "/v3/kv/range", "nonsense"),
    (Code, "/v3/kv/range", "[]"),
    (Code, "/v3/kv/range", "7"),
    (Code, "/v3/kv/range", r#""text""#),
    (Code, "/v3/kv/range", r#"{"key":5}"#),
    (Code, "/v3/kv/range", r#"{"key":["YQ=="]}"#),
    (Code, "/v3/kv/range", r#"{"key":"*"}"#),
    (Code, "/v3/kv/range", r#"{"key":"YQ==","limit":"five"}"#),
    (Code, "/v3/kv/range", r#"{"key":"YQ==","limit":1.5}"#),
    (Code, "/v3/kv/range", r#"{"key":"YQ==","limit":9223372036854775808}"#),
    (Code, "/v3/kv/range", r#"{"key":"YQ==","serializable":"true"}"#),
    (Code, "/v3/kv/range", r#"{"key":"YQ==","serializable":1}"#),
    (Code, "/v3/kv/txn", r#"{"compare":{}}"#),
    (Code, "/v3/kv/txn", r#"{"success":[{"request_put":"YQ=="}]}"#),
];

/// The lines of a streamed response, or the whole response as one value.
fn response_values(reply: &Reply) -> Vec<Value> {
    let parsed = reply.text();
    let lines: Result<Vec<Value>, _> = parsed.lines().map(serde_json::from_str).collect();
    lines.unwrap_or_else(|_| vec![reply.json()]).iter().map(normalise_json).collect()
}

/// Sends the requests of [`UNARY_REQUESTS`] whose path satisfies `wanted` to both servers; returns
/// the differences.
pub async fn differences(
    reference: &mut HttpClient,
    subject: &mut HttpClient,
    wanted: impl Fn(&str) -> bool,
) -> Result<Vec<String>> {
    let mut differences = Vec::new();
    for (compare, path, request) in UNARY_REQUESTS.iter().filter(|(_, path, _)| wanted(path)) {
        let expected = reference.post(path, request).await?;
        let actual = subject.post(path, request).await?;
        let same = expected.status == actual.status
            && match compare {
                Whole => response_values(&expected) == response_values(&actual),
                Code => expected.json()["code"] == actual.json()["code"],
            };
        let json = actual.header("content-type") == "application/json";
        if !same || !json {
            let [expected, actual] =
                [&expected, &actual].map(|reply| format!("{} {}", reply.status, reply.text()));
            differences
                .push(format!("{path} {request}\n  expected {expected}\n  answered {actual}"));
        }
    }
    Ok(differences)
}
