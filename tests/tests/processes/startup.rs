//! Tests what a member writes to its log and reports about itself when it starts.

use std::fs;
use std::thread;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::MemberListRequest;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands::isolated;
use coracle_tests::grpc::ClusterClient;
use coracle_tests::http::HttpClient;
use coracle_tests::member::Member;
use coracle_tests::programs;
use coracle_tests::subprocess::free_port;
use coracle_tests::wait::eventually;

/// How many times the test starts a member. Each start is another chance to hit the race between
/// publishing the member's client URLs and serving clients.
const START_ATTEMPTS: usize = 8;

/// Log lines that third-party scripts, images and log analyzers search for; some of them wait
/// forever if a line is missing. The three lists cover a member's first start, the loss of a peer,
/// and a restart.
const START_LINES: &[&str] = &[
    "\"msg\":\"starting local member\"",
    "\"msg\":\"serving peer traffic\"",
    "\"msg\":\"peer became active\"",
    "\"msg\":\"established TCP streaming connection with remote peer\"",
    "elected leader",
    "\"msg\":\"published local member to cluster through raft\"",
    "\"msg\":\"ready to serve client requests\"",
    "\"msg\":\"successfully notified init daemon\"",
    "\"msg\":\"serving client traffic insecurely; this is strongly discouraged!\"",
];
const PEER_LOST_LINES: &[&str] = &[
    "\"msg\":\"lost TCP streaming connection with remote peer\"",
    "\"msg\":\"peer became inactive (message send to peer failed)\"",
    "\"msg\":\"prober detected unhealthy status\"",
    "connect: connection refused",
];
const RESTART_LINES: &[&str] = &[
    "\"msg\":\"restarting local member\"",
    "\"msg\":\"peer became active\"",
    "\"msg\":\"established TCP streaming connection with remote peer\"",
    "\"msg\":\"ready to serve client requests\"",
];

/// A member must not serve clients before its name and client URLs have been published through
/// Raft. Otherwise, a client that connects early receives a member list without client URLs.
#[tokio::test(flavor = "multi_thread")]
async fn cl_01_a_member_serves_clients_only_after_its_name_was_replicated() -> Result<()> {
    for start in 0..START_ATTEMPTS {
        let cluster = tokio::task::block_in_place(|| Cluster::start(ServerKind::Coracle, 1))?;
        let mut client = ClusterClient::connect(cluster.endpoint(0)).await?;
        let list = client.member_list(MemberListRequest::default()).await?.into_inner();
        let urls: Vec<_> = list.members.iter().map(|member| &member.client_ur_ls).collect();
        ensure!(
            urls == [&vec![cluster.endpoint(0)]],
            "start {start}: the first list of members says {urls:?}"
        );
    }
    Ok(())
}

/// A member that has lost its data must not restart as the same member: its vote would count,
/// although it has lost entries that it acknowledged.
#[test]
#[ignore = "needs etcd"]
fn cl_03_a_wiped_member_refuses_to_restart() -> Result<()> {
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        let mut cluster = Cluster::start(kind, 3)?;
        cluster.kill(0)?;
        fs::remove_dir_all(cluster.data_dir(0))?;
        cluster.restart(0)?;
        cluster.wait_for_exit(0)?;
        let logs = cluster.logs();
        ensure!(logs.contains("has already been bootstrapped"), "{kind:?}: {logs}");
    }
    Ok(())
}

/// The test also runs against etcd, to confirm that the expected lines are correct.
#[test]
#[ignore = "needs etcd"]
fn log_01_the_log_has_the_lines_that_scripts_wait_for() -> Result<()> {
    let clusters = [ServerKind::Etcd, ServerKind::Coracle]
        .map(|kind| thread::spawn(move || check_log_lines(kind)));
    clusters.into_iter().try_for_each(|cluster| cluster.join().expect("it does not panic"))
}

fn check_log_lines(kind: ServerKind) -> Result<()> {
    let mut cluster = Cluster::start(kind, 3)?;
    (0..3).try_for_each(|index| wait_for_lines(&cluster, index, 0, START_LINES))?;
    cluster.kill(1)?;
    wait_for_lines(&cluster, 0, 0, PEER_LOST_LINES)?;
    let before = cluster.log(1).len();
    cluster.restart(1)?;
    wait_for_lines(&cluster, 1, before, RESTART_LINES)
}

/// Waits until the log of member `index` contains all `lines` after byte offset `start`.
fn wait_for_lines(cluster: &Cluster, index: usize, start: usize, lines: &[&str]) -> Result<()> {
    for line in lines {
        eventually(line, || Ok(cluster.log(index)[start..].contains(line)))
            .with_context(|| cluster.log(index))?;
    }
    Ok(())
}

/// To find the requests that overload a member, operators need the client address and the keys. Log
/// analyzers expect the fields in etcd's order.
#[tokio::test]
async fn log_01_slow_requests_are_logged_with_client_and_keys() -> Result<()> {
    let flags = ["--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns"];
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let mut client = HttpClient::new(&cluster.client_address(0));
    client.post("/v3/kv/put", r#"{"key":"L2E=","value":"c2VjcmV0"}"#).await?;
    client.post("/v3/kv/range", r#"{"key":"L2E=","range_end":"L2I="}"#).await?;
    // Another thread writes the log, and this is the end of the last line.
    let last = r#"range_end:\"/b\" "}"#;
    let log = eventually(last, || Ok(Some(cluster.log(0)).filter(|log| log.contains(last))))?;
    for fields in [
        r#""msg":"apply request took too long","took":"#,
        r#""prefix":"","request":"put:<key:\"/a\" value_size:6 >","response":""#,
        r#""prefix":"read-only range ","request":"key:\"/a\" range_end:\"/b\" ","response":""#,
        r#""response":"range_response_count:1 size:"#,
        r#""msg":"request stats","start time":""#,
        r#"Z","time spent":""#,
        r#""remote":"127.0.0.1:"#,
        r#""response type":"/etcdserverpb.KV/Range","request count":0,"request size":"#,
        r#""response count":1,"response size":"#,
        r#""request content":"key:\"/a\" range_end:\"/b\" "}"#,
    ] {
        ensure!(log.contains(fields), "{fields} is not in\n{log}");
    }
    ensure!(!log.contains("secret") && !log.contains("c2VjcmV0"), "a value is in the log");
    Ok(())
}

/// The last log line must contain the error, the data directory and a suggested fix.
#[test]
fn fs_01_a_startup_error_names_the_data_directory_and_a_fix() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let dir = cluster.data_dir(0);
    let (in_use, free) = (dir.display().to_string(), tempfile::tempdir()?);
    let free = free.path().display().to_string();
    let taken = cluster.endpoint(0);
    for (data_dir, client, [wrong, remedy]) in [
        (&in_use, "http://127.0.0.1:0", ["in use by another process", "--data-dir"]),
        (&free, &taken[..], ["cannot listen on", "choose another port"]),
    ] {
        let mut second = Member::new(ServerKind::Coracle, cluster.dir(), "second", &[])?;
        (second.data_dir, second.client_url) = (data_dir.into(), client.to_owned());
        second.start()?;
        let (status, log) = (second.wait_for_exit()?, second.log());
        let last = log.lines().last().unwrap_or_default();
        ensure!(!status.success() && last.contains("\"level\":\"fatal\""), "{log}");
        for words in [wrong, remedy, data_dir] {
            ensure!(last.contains(words), "{words} is not in {last}");
        }
        ensure!(last.matches(wrong).count() == 1 && !last.contains("discovery"), "{last}");
    }
    Ok(())
}

#[test]
fn a_member_with_a_changed_peer_url_suggests_member_update() -> Result<()> {
    const WARNING: &str = "peer URLs differ from the member list";
    let dir = tempfile::tempdir()?;
    let mut member = Member::new(ServerKind::Coracle, dir.path(), "n1", &[])?;
    member.start()?;
    member.wait_healthy()?;
    member.stop()?;
    let former = member.peer_url.clone();
    member.peer_url = format!("http://127.0.0.1:{}", free_port()?);
    member.start()?;
    member.wait_healthy()?;
    let line = eventually("the warning", || {
        Ok(member.log().lines().find(|line| line.contains(WARNING)).map(str::to_owned))
    })?;
    ensure!(line.contains(&former), "{line}");
    let advice = line.split('`').nth(1).context("a command")?;
    let mut update = isolated(programs::coracle()?);
    update.args(advice.split(' ').skip(1)).args(["--endpoints", &member.client_url]);
    ensure!(update.status()?.success(), "{advice}");
    eventually("agreement", || Ok(member.log().contains("agree with the member list again")))?;
    assert_eq!(member.log().matches(WARNING).count(), 1);
    Ok(())
}
