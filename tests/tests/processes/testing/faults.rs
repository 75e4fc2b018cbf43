//! Tests the effect of each `coracle fault` subcommand on gRPC and JSON clients.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use coracle_tests::commands;
use coracle_tests::http::HttpClient;
use coracle_tests::subprocess::ChildGuard;
use serde_json::{Value, json};

use super::{TestCluster, stdout_on_success, utf8_lossy};

const FIRST_ENDPOINT: &str = "/endpoints/0";
const DIRECT_ENDPOINT: &str = "/direct_endpoints/1";

fn address(url: &str) -> &str {
    url.trim_start_matches("http://")
}

fn member_states(outcome: &Value) -> Vec<&str> {
    let members = outcome["members"].as_array().into_iter().flatten();
    members.filter_map(|member| member["state"].as_str()).collect()
}

/// Sends a `/version` request, to which a healthy member responds immediately. Returns the open
/// connection.
fn request_version(url: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address(url))?;
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
    Ok(stream)
}

fn is_silent(stream: &mut TcpStream) -> Result<bool> {
    stream.set_read_timeout(Some(Duration::from_millis(200)))?;
    let read = stream.read(&mut [0; 1024]);
    stream.set_read_timeout(None)?;
    Ok(read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock))
}

fn responds(stream: &mut TcpStream) -> Result<bool> {
    let mut response = Vec::new();
    while !response.ends_with(b"}") {
        let mut piece = [0; 1024];
        let count @ 1.. = stream.read(&mut piece)? else { return Ok(false) };
        response.extend_from_slice(&piece[..count]);
    }
    Ok(response.starts_with(b"HTTP/1.1 200"))
}

fn error_message(result: Result<String>) -> String {
    result.map_or_else(|error| error.to_string(), |output| format!("no failure: {output}"))
}

#[test]
fn a_crashed_member_refuses_connections_and_a_frozen_one_is_silent() -> Result<()> {
    let cluster = TestCluster::start(&[])?;
    cluster.ctl(FIRST_ENDPOINT, "put a 1")?;
    assert_eq!(cluster.fault("move-leader member-1")?["leader"], "member-1");
    let crashed = cluster.fault("crash leader")?;
    assert_eq!((&crashed["targets"], member_states(&crashed)[0]), (&json!(["member-1"]), "down"));
    assert!(crashed["leader"].is_string() && crashed["leader"] != "member-1");
    let rejected = TcpStream::connect(address(cluster.field(FIRST_ENDPOINT))).unwrap_err();
    assert_eq!(rejected.kind(), ErrorKind::ConnectionRefused);
    cluster.ctl("/endpoints/1", "put a 2")?;
    cluster.fault("restart")?;
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "get a --consistency=s")?, "a\n2\n");

    let frozen = cluster.fault(&format!("freeze {}", cluster.field(FIRST_ENDPOINT)))?;
    assert_eq!(member_states(&frozen), ["frozen", "running", "running"]);
    let mut stream = request_version(cluster.field(FIRST_ENDPOINT))?;
    assert!(is_silent(&mut stream)?);
    cluster.fault("heal member-1")?;
    assert!(responds(&mut stream)?);
    cluster.close()
}

#[tokio::test]
async fn a_minority_serves_only_stale_reads() -> Result<()> {
    let cluster = TestCluster::start(&["--members=5"])?;
    cluster.ctl(FIRST_ENDPOINT, "put a old")?;
    cluster.fault("move-leader member-1")?;
    let split = cluster.fault("partition leader,follower")?;
    assert_eq!(
        member_states(&split),
        ["partitioned", "partitioned", "running", "running", "running"]
    );
    cluster.ctl("/endpoints/4", "put a new")?;
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "get a --consistency=s")?, "a\nold\n");
    let mut client = HttpClient::new(address(cluster.field(FIRST_ENDPOINT)));
    let status = client.post("/v3/maintenance/status", "{}").await?.json();
    assert_eq!(status["errors"], json!(["etcdserver: no leader"]));

    cluster.fault("isolate member-5 --no-wait")?;
    assert_eq!(member_states(&cluster.fault("heal member-1")?)[4], "isolated");
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "get a --consistency=s")?, "a\nnew\n");
    cluster.fault("latency member-1 50ms")?;
    let began = Instant::now();
    assert!(responds(&mut request_version(cluster.field(FIRST_ENDPOINT))?)?);
    assert!(began.elapsed() >= Duration::from_millis(100));
    cluster.close()
}

#[tokio::test]
async fn each_program_copy_has_its_own_endpoints_and_faults() -> Result<()> {
    let cluster = TestCluster::start(&["--copies=2"])?;
    for copy in 0..2 {
        let endpoint = format!("/copies/{copy}/0");
        let mut client = HttpClient::new(address(cluster.field(&endpoint)));
        let json = client.post("/v3/cluster/member/list", "{}").await?.text();
        for listed in [json, cluster.ctl(&endpoint, "member list")?] {
            for member in 0..3 {
                assert!(listed.contains(cluster.field(&format!("/copies/{copy}/{member}"))));
                assert!(!listed.contains(cluster.field(&format!("/direct_endpoints/{member}"))));
            }
        }
    }
    let [one, other] = ["/copies/0/0", "/copies/1/0"].map(|endpoint| cluster.field(endpoint));
    let (mut open, mut spared) = (request_version(one)?, request_version(other)?);
    assert!(responds(&mut open)? && responds(&mut spared)?);
    cluster.fault("cut-off --copy=1")?;
    open.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
    let mut new = request_version(one)?;
    assert!(
        is_silent(&mut open)? && is_silent(&mut new)? && responds(&mut request_version(other)?)?
    );
    cluster.fault("heal")?;
    assert!(responds(&mut open)? && responds(&mut new)?);
    cluster.fault("disconnect --copy=1")?;
    assert!(open.read(&mut [0])? == 0 && is_silent(&mut spared)?);
    cluster.close()
}

#[tokio::test]
async fn lose_response_affects_only_writes_that_change_the_store() -> Result<()> {
    let cluster = TestCluster::start(&["--members=1"])?;
    let mut json = HttpClient::new(address(cluster.field(FIRST_ENDPOINT)));
    cluster.fault("lose-response a")?;
    let put = json!([{ "request_put": { "key": "YQ==", "value": "MQ==" } }]);
    let txn =
        |version| json!({ "compare": [{ "key": "YQ==", "version": version }], "success": put });
    assert!(json.post("/v3/kv/txn", &txn(5).to_string()).await?.status.is_success());
    for line in ["put b 1", "del a", "get a", "lease grant 100"] {
        cluster.ctl(FIRST_ENDPOINT, line)?;
    }
    assert_eq!(cluster.fault("status")?["warnings"].as_array().map(Vec::len), Some(1));
    let lost = json.post("/v3/kv/txn", &txn(0).to_string()).await?;
    assert_eq!(lost.status, 503);
    assert_eq!(lost.json()["message"], "etcdserver: request timed out");
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "get a")?, "a\n1\n");
    cluster.fault("lose-response a")?;
    assert!(
        error_message(cluster.ctl(FIRST_ENDPOINT, "del 0 z --range"))
            .contains("etcdserver: request timed out")
    );
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "get a")?, "");
    assert_eq!(cluster.fault("heal")?["warnings"], json!([]));
    cluster.close()
}

#[tokio::test]
async fn faults_expire_a_single_lease_and_compact_a_resumed_watch() -> Result<()> {
    let cluster = TestCluster::start(&["--members=1"])?;
    let mut json = HttpClient::new(address(cluster.field(FIRST_ENDPOINT)));
    let mut watch = commands::coracle_ctl()?;
    watch.args([
        "--endpoints",
        cluster.field(FIRST_ENDPOINT),
        "watch",
        "--prefix",
        "lock/",
        "--rev=1",
    ]);
    let mut watch = ChildGuard(watch.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?);
    for (id, ttl, key) in [(1, 8, "lock/z"), (2, 500, "lock/a")] {
        json.post("/v3/lease/grant", &json!({ "ID": id, "TTL": ttl }).to_string()).await?;
        cluster.ctl(FIRST_ENDPOINT, &format!("put {key} v --lease={id}"))?;
    }
    let mut renewals = json.post_stream("/v3/lease/keepalive").await?;
    let expiry = cluster.fault_command("expire-lease lock/")?.stdout(Stdio::piped()).spawn()?;
    let mut overtaken = 0;
    'renewing: loop {
        renewals.send("{\"ID\": 1}\n{\"ID\": 2}\n").await?;
        let mut is_renewed = false;
        loop {
            let line = renewals.next_json_line().await?.context("the stream has ended")?;
            match (line["result"]["ID"].as_str(), line["result"]["TTL"].as_str()) {
                (Some("1"), None) => break 'renewing,
                (Some("1"), Some(_)) => is_renewed = true,
                _ => break,
            }
        }
        overtaken += usize::from(!is_renewed);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(overtaken > 0, "the other lease must be renewed meanwhile");
    let expired = stdout_on_success(expiry.wait_with_output()?)?;
    assert_eq!(expired, "let 1 lease expire: 0000000000000001\n");
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "get lock/ --prefix --keys-only")?, "lock/a\n\n");

    watch.0.stdout.as_mut().context("no output")?.read_exact(&mut [0; 3])?;
    cluster.fault("compact")?;
    let mut error = String::new();
    watch.0.stderr.take().context("no output")?.read_to_string(&mut error)?;
    assert!(error.contains("required revision has been compacted"), "{error}");
    cluster.close()
}

#[test]
fn reset_clears_all_faults_and_empties_the_store() -> Result<()> {
    let cluster = TestCluster::start(&["--member-flag=--quota-backend-bytes=3000000"])?;
    let lease = cluster.ctl(FIRST_ENDPOINT, "lease grant 500")?;
    let lease = lease.split(' ').nth(1).context("no ID")?;
    cluster.ctl(FIRST_ENDPOINT, &format!("put leased v --lease={lease}"))?;
    let large = format!("put large {}", "v".repeat(100_000));
    while !error_message(cluster.ctl(FIRST_ENDPOINT, &large)).contains("database space exceeded") {}
    for line in ["user add root:secret", "role add r", "user grant-role root root", "auth enable"] {
        cluster.ctl(FIRST_ENDPOINT, line)?;
    }
    let mut held = request_version(cluster.field(FIRST_ENDPOINT))?;
    assert!(responds(&mut held)?);
    for line in ["freeze member-1", "lose-response", "crash member-2", "cut-off member-3"] {
        cluster.fault(line)?;
    }
    // This request waits in the frozen member's socket.
    let late = r#"{"key": "bGF0ZQ=="}"#;
    write!(held, "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 19\r\n\r\n{late}")?;
    assert!(is_silent(&mut held)?);
    let reset = cluster.fault("reset")?;
    assert_eq!(member_states(&reset), ["running"; 3]);
    assert!(reset["warnings"][0].to_string().contains("has not fired"));
    for endpoint in ["/endpoints/2", DIRECT_ENDPOINT] {
        for line in ["get  --prefix --consistency=s", "alarm list", "user list", "role list"] {
            assert_eq!(cluster.ctl(endpoint, line)?, "", "{line}");
        }
    }
    assert_eq!(cluster.ctl(FIRST_ENDPOINT, "lease list")?, "found 0 leases\n");
    assert!(cluster.ctl(FIRST_ENDPOINT, "put a 1 -w fields")?.contains("\"Revision\" : "));
    assert!(!cluster.ctl(FIRST_ENDPOINT, "get a -w fields")?.contains("\"ModRevision\" : 2\n"));
    cluster.close()
}

#[test]
fn reset_cancels_pending_faults_and_frees_the_quota() -> Result<()> {
    let cluster =
        TestCluster::start(&["--members=1", "--member-flag=--quota-backend-bytes=3000000"])?;
    cluster.ctl(FIRST_ENDPOINT, "lease grant 500")?;
    let expire =
        || anyhow::Ok(cluster.fault_command("expire-lease")?.stderr(Stdio::null()).spawn()?);
    let waiting = [expire()?, expire()?];
    let large = format!("put large {}", "v".repeat(100_000));
    for _ in 0..8 {
        (0..5).try_for_each(|_| cluster.ctl(FIRST_ENDPOINT, &large).map(drop))?;
        cluster.fault("reset")?;
    }
    for mut fault in waiting {
        assert_eq!(fault.wait()?.code(), Some(1));
    }
    cluster.close()
}

#[test]
fn faults_do_not_wait_for_slow_members_and_report_partitions() -> Result<()> {
    let cluster = TestCluster::start(&["--members=5"])?;
    cluster.fault("move-leader member-1")?;
    cluster.fault("latency member-5 2s")?;
    let isolated = cluster.fault("isolate leader")?;
    assert!(isolated["leader"].is_string() && isolated["leader"] != "member-1", "{isolated}");
    for line in ["heal", "move-leader member-1", "partition member-3"] {
        cluster.fault(line)?;
    }
    assert_eq!(member_states(&cluster.fault("heal member-2")?)[2], "partitioned");
    cluster.close()
}

#[tokio::test]
async fn interception_preserves_keep_alive_order_and_metrics() -> Result<()> {
    let cluster = TestCluster::start(&["--members=1"])?;
    let mut json = HttpClient::new(address(cluster.field(FIRST_ENDPOINT)));
    let mut renewals = json.post_stream("/v3/lease/keepalive").await?;
    renewals.send(&String::from_iter((1..=500).map(|id| format!("{{\"ID\": {id}}}\n")))).await?;
    for id in 1..=500 {
        let line = renewals.next_json_line().await?.context("the stream has ended")?;
        assert_eq!(line["result"]["ID"], id.to_string());
    }
    for key in 0..12 {
        cluster.ctl(FIRST_ENDPOINT, &format!("put {key} {}", "v".repeat(100_000)))?;
    }
    assert!(cluster.ctl(FIRST_ENDPOINT, "get  --prefix")?.len() > 1_200_000);
    let metrics = json.get("/metrics").await?.text();
    let is_ok = |line: &&str| line.contains(r#"grpc_code="OK",grpc_method="Range""#);
    assert!(metrics.lines().find(is_ok).is_some_and(|line| line.ends_with(" 1")), "{metrics}");
    cluster.close()
}

#[tokio::test]
async fn invalid_fault_commands_fail_with_a_one_line_error() -> Result<()> {
    let cluster = TestCluster::start(&["--members=1"])?;
    let at_member = format!("status --url={}", cluster.field(FIRST_ENDPOINT));
    for (line, error) in [
        ("explode", "\"explode\" is not a fault; use one of crash, "),
        ("crash", "the usage is `coracle fault crash MEMBER`"),
        ("crash member-2", "\"member-2\" is not a member; use leader, follower, member-1 or"),
        ("crash follower", "no other member follows the leader"),
        ("crash leader --copy=1", "--copy does not apply to crash"),
        ("isolate leader", "use `coracle test --members=3`"),
        ("latency 200", "not a duration such as 200ms"),
        ("latency 1h", "at most 10000 ms"),
        ("cut-off --copy=2", "there is no copy 2"),
        ("expire-lease", "there is no lease"),
        ("expire-lease --lease=7", "there is no such lease"),
        ("restart", "no member is down"),
        ("status --token=wrong", "the token is missing or belongs to another cluster"),
        ("status --url=127.0.0.1", "is not a URL"),
        (&at_member, "does not serve faults"),
    ] {
        let output = cluster.fault_command(line)?.output()?;
        let printed = utf8_lossy(&output.stderr);
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}");
        assert!(printed.contains(error) && printed.lines().count() == 1, "{line}: {printed}");
    }
    let token = format!("Bearer {}", cluster.field("/token"));
    let mut client = HttpClient::new(address(cluster.field("/url")));
    for (verb, headers, body, status) in [
        ("status", &[("authorization", &*token)][..], "", 200),
        ("crash", &[], r#"{"member": "leader"}"#, 401),
        ("crash", &[("authorization", &token)], r#"{"membr": "leader"}"#, 400),
        ("explode", &[("authorization", &token)], "", 404),
    ] {
        let reply =
            client.send(http::Method::POST, &format!("/faults/{verb}"), headers, body).await?;
        assert_eq!(reply.status, status, "{}", reply.text());
    }
    cluster.close()
}

#[tokio::test]
async fn lost_responses_have_etcds_codes_and_include_revocations() -> Result<()> {
    let cluster = TestCluster::start(&["--members=1"])?;
    let mut client = HttpClient::new(address(cluster.field(FIRST_ENDPOINT)));
    client.post("/v3/lease/grant", r#"{"ID": 7, "TTL": 600}"#).await?;
    for (path, body, code) in [
        ("/v3/lock/lock", r#"{"name": "YQ==", "lease": 7}"#, 2),
        ("/v3/election/campaign", r#"{"name": "Yg==", "lease": 7}"#, 2),
        ("/v3/lease/revoke", r#"{"ID": 7}"#, 14),
    ] {
        cluster.fault("lose-response")?;
        let error = client.post(path, body).await?.json();
        assert_eq!(
            (&error["code"], &error["message"]),
            (&json!(code), &json!("etcdserver: request timed out"))
        );
    }
    Ok(())
}

#[test]
fn a_waiting_read_fails_when_its_member_learns_of_a_leader() -> Result<()> {
    let cluster = TestCluster::start(&[])?;
    cluster.fault("isolate member-1")?;
    let mut stream = TcpStream::connect(address(cluster.field(FIRST_ENDPOINT)))?;
    stream
        .write_all(b"POST /v3/kv/range HTTP/1.0\r\nContent-Length: 14\r\n\r\n{\"key\":\"YQ==\"}")?;
    assert!(is_silent(&mut stream)?);
    cluster.fault("heal")?;
    let response = std::io::read_to_string(stream)?;
    assert!(response.contains("etcdserver: leader changed"), "{response}");
    Ok(())
}
