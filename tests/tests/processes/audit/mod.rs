//! Tests the audit log of real members.

mod crashes;
mod deletions;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use coracle_api::console::Edit;
use coracle_core::api::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};
use coracle_core::api::v3lockpb::{LockRequest, UnlockRequest};
use coracle_tests::auth_matrix::{delete, get, put};
use coracle_tests::cluster::{Cluster, ServerKind, http_get, initial_cluster};
use coracle_tests::commands::run;
use coracle_tests::console::{Console, data};
use coracle_tests::grpc::{KvClient, LeaseClient, LockClient};
use coracle_tests::http::HttpClient;
use coracle_tests::member::{DEFAULT_ELECTION_TIMEOUT, Member};
use coracle_tests::subprocess::free_address;
use coracle_tests::wait::{DEADLINE, eventually, eventually_async};
use futures_util::{SinkExt, StreamExt};
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tonic::transport::Channel;

use crate::backup::ctl;

/// A cluster whose members each write an audit log to `NAME/audit.log` and serve a console.
struct AuditedCluster {
    members: Vec<Member>,
    consoles: Vec<Console>,
    directory: TempDir,
}

impl AuditedCluster {
    fn start(size: usize) -> Result<AuditedCluster> {
        let (directory, mut members, mut consoles) = (tempfile::tempdir()?, Vec::new(), Vec::new());
        for name in (0..size).map(|index| format!("n{index}")) {
            fs::create_dir(directory.path().join(&name))?;
            let (log, console) = (format!("--audit-log={name}/audit.log"), free_address()?);
            let listen = format!("--listen-console-urls=http://{console}");
            let flags = [
                DEFAULT_ELECTION_TIMEOUT,
                &log,
                &listen,
                "--console-write",
                "--bcrypt-cost=11",
                "--former-peers-wait=0s",
            ];
            members.push(Member::new(ServerKind::Coracle, directory.path(), &name, &flags)?);
            consoles.push(Console::new(&console.to_string()));
        }
        let list = format!("--initial-cluster={}", initial_cluster(&members));
        members.iter_mut().for_each(|member| member.flags.push(list.clone()));
        members.iter_mut().try_for_each(Member::start)?;
        members.iter_mut().try_for_each(Member::wait_healthy)?;
        Ok(AuditedCluster { members, consoles, directory })
    }

    fn channel(&self, index: usize) -> Result<Channel> {
        Ok(Channel::from_shared(self.members[index % self.members.len()].client_url.clone())?
            .connect_lazy())
    }

    /// Stops the members and returns the lines of all their audit logs.
    fn stop_and_read_logs(&mut self) -> Result<Vec<Value>> {
        self.members.iter_mut().try_for_each(|member| member.stop().map(drop))?;
        let path = |member: &Member| self.directory.path().join(&member.name).join("audit.log");
        let texts = self.members.iter().map(|member| fs::read_to_string(path(member)));
        parse(&texts.collect::<Result<String, _>>()?)
    }

    /// Runs the manual's "who deleted this key" query for `key`. Returns the method of each
    /// matching audit line; for any other result, such as a gap, returns the name of its first
    /// field.
    fn query_deletions(&self, key: &str) -> Result<Vec<String>> {
        let found = run_documented_query(self.directory.path(), key)?.into_iter().skip(1);
        let name = |line: Value| match line["method"].as_str() {
            Some(method) => Some(method.to_owned()),
            None => line.as_object()?.keys().next().cloned(),
        };
        Ok(found.filter_map(name).collect())
    }
}

/// Runs the query in `audit.md` on the audit logs in the subdirectories of `directory`.
fn run_documented_query(directory: &Path, key: &str) -> Result<Vec<Value>> {
    let page = fs::read_to_string("../docs/operations/audit.md")?;
    let query = page.split("```sh\n").nth(1).and_then(|it| it.split("```").next());
    let mut bash = Command::new("bash");
    bash.args(["-c", query.context("the query")?]).env("key", key).current_dir(directory);
    parse(&run(&mut bash)?)
}

fn parse(text: &str) -> Result<Vec<Value>> {
    text.lines().map(|line| serde_json::from_str(line).context(line.to_owned())).collect()
}

async fn current_revision(channel: Channel) -> Result<i64> {
    let response = KvClient::new(channel).range(get("a", "")).await?.into_inner();
    Ok(response.header.context("a header")?.revision)
}

/// Writes through every API route, including requests that create no revision.
async fn write_over_all_routes(cluster: &AuditedCluster) -> Result<()> {
    let (mut kv, size) = (KvClient::new(cluster.channel(0)?), cluster.members.len());
    let mut leases = LeaseClient::new(cluster.channel(1)?);
    for (id, ttl) in [(1, 1), (2, 600), (3, 600), (4, 1)] {
        leases.lease_grant(LeaseGrantRequest { id, ttl }).await?;
        if id == 1 {
            kv.put(PutRequest { lease: 1, ..put("leased") }).await?;
        }
    }
    kv.put(PutRequest { value: "a secret value".into(), ..put("app/a") }).await?;
    kv.delete_range(delete("missing", "")).await?;
    // The range end of the first prefix is not valid UTF-8.
    for key in ["/п/k", "/р/k"] {
        kv.put(put(key)).await?;
    }
    let range_end = b"/\xd0\xc0"[..].into();
    kv.delete_range(DeleteRangeRequest { range_end, ..delete("/п", "") }).await?;
    let address = cluster.members[2 % size].health_address.clone();
    let mut json = HttpClient::new(&address);
    // Put `app/b`; then the txn's failure branch deletes the range from `app/` to `app0`.
    json.post("/v3/kv/put", r#"{"key":"YXBwL2I="}"#).await?;
    let compare = r#""compare":[{"key":"eA==","target":"VERSION","version":9}]"#;
    let failure =
        r#""failure":[{"request_delete_range":{"key":"YXBwLw==","range_end":"YXBwMA=="}}]"#;
    for _ in 0..2 {
        json.post("/v3/kv/txn", &format!("{{{compare},{failure}}}")).await?;
    }
    let stream = TcpStream::connect(&address).await?;
    let (mut socket, _) =
        tokio_tungstenite::client_async(format!("ws://{address}/v3/kv/put"), stream).await?;
    socket.send(Message::text(r#"{"key":"YXBwL2I="}"#)).await?;
    socket.next().await.context("a response")??;
    let edit = Edit { key: data("edited"), value: Some(data("1")), ..<_>::default() };
    cluster.consoles[1 % size].call(&edit).await?;

    let mut locks = LockClient::new(cluster.channel(2)?);
    let key = locks.lock(LockRequest { name: "lock".into(), lease: 2 }).await?.into_inner().key;
    let mut waiter = locks.clone();
    let waiting =
        tokio::spawn(
            async move { waiter.lock(LockRequest { name: "lock".into(), lease: 3 }).await },
        );
    let mut count = async |key, end| anyhow::Ok(kv.range(get(key, end)).await?.into_inner().count);
    eventually_async("the waiter", async || Ok(count("lock/", "lock0").await? == 2)).await?;
    waiting.abort();
    eventually_async("its leaving", async || Ok(count("lock/", "lock0").await? == 1)).await?;
    locks.unlock(UnlockRequest { key }).await?;
    eventually_async("the expiry", async || Ok(count("leased", "").await? == 0)).await
}

async fn check_one_line_per_revision(size: usize) -> Result<()> {
    let mut cluster = AuditedCluster::start(size)?;
    write_over_all_routes(&cluster).await?;
    let last = current_revision(cluster.channel(0)?).await?;
    let lines = cluster.stop_and_read_logs()?;
    let mut revisions = Vec::from_iter(lines.iter().filter_map(|line| line["revision"].as_i64()));
    revisions.sort_unstable();
    assert_eq!(revisions, Vec::from_iter(2..=last));
    for line in lines.iter().filter(|line| line["revision"].is_i64()) {
        ensure!(line["address"].is_string() != (line["method"] == "LeaseExpiry"), "{line}");
    }
    ensure!(!format!("{lines:?}").contains("secret"));
    for (key, methods) in [
        ("app/a", &["Txn"][..]),
        ("leased", &["LeaseExpiry"]),
        ("lock/2", &["Unlock"]),
        ("lock/3", &["Lock"]),
        ("edited", &[]),
        ("/п/k", &["DeleteRange"]),
        ("/р/k", &[]),
    ] {
        assert_eq!(cluster.query_deletions(key)?, methods, "{key}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs jq"]
async fn each_revision_is_logged_once_and_the_query_finds_deletions() -> Result<()> {
    check_one_line_per_revision(1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_while_the_log_and_audit_log_pipe_is_blocked() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let fifo = directory.path().join("pipe");
    ensure!(Command::new("mkfifo").arg(&fifo).status()?.success());
    let _unread = fs::File::options().read(true).write(true).open(&fifo)?;
    let flags = ["--audit-log=stdout", "--log-level=debug"];
    let mut member = Member::new(ServerKind::Coracle, directory.path(), "n1", &flags)?;
    member.wrapper = ["sh", "-c", "exec \"$@\" >pipe 2>&1", "sh"].map(str::to_owned).into();
    member.start()?;
    member.wait_healthy()?;
    // Each put adds about 1 kB to the logs, and a pipe buffers 64 kB.
    let body = format!(r#"{{"key":"{}"}}"#, "a2V5".repeat(150));
    let mut json = HttpClient::new(&member.health_address);
    for _ in 0..300 {
        tokio::time::timeout(DEADLINE, json.post("/v3/kv/put", &body)).await??;
    }
    member.stop().map(drop)
}

#[tokio::test]
async fn denials_are_aggregated_and_contain_no_secrets() -> Result<()> {
    let flags = ["--audit-log=audit.log", "--log-level=debug", "--unsafe-no-fsync"];
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    ctl(
        &cluster,
        "user add root:secret; user add app:secret; user grant-role root root; auth enable",
    )?;
    let mut json = HttpClient::new(&cluster.client_address(0));
    for name in ["app", "mistyped-secret"].into_iter().cycle().take(40) {
        json.post("/v3/auth/authenticate", &format!(r#"{{"name":"{name}","password":"secret2"}}"#))
            .await?;
    }
    let mut diagnose = coracle_tests::commands::coracle_ctl()?;
    diagnose.args(["diagnose", "--user=root:secret", "--endpoints", &cluster.endpoint(0)]);
    let report = String::from_utf8(diagnose.output()?.stdout)?;
    ensure!(report.contains("The user app at 127.0.0.1 keeps failing to log in"), "{report}");
    for denied in ["put a 1", "get b", "watch c", "snapshot save x.db"] {
        ensure!(ctl(&cluster, &format!("--user=app:secret {denied}")).is_err(), "{denied}");
    }
    ctl(&cluster, "--user=root:secret snapshot save x.db")?;
    // With several endpoints, the client probes them before it logs in. That is not a denial.
    let endpoints = format!("--endpoints={0},{0}", cluster.endpoint(0));
    let mut get = coracle_tests::commands::coracle_ctl()?;
    run(get.args(["get", "a", "--user=root:secret", &endpoints]))?;
    cluster.stop(0)?;

    let text = fs::read_to_string(cluster.dir().join("audit.log"))?;
    let mut calls = BTreeMap::<String, u64>::new();
    for line in parse(&text)?.iter().filter(|line| line["outcome"] == "denied") {
        let call = format!("{} {} {}", line["method"], line["user"], line["operations"][0]["key"]);
        *calls.entry(call.replace('"', "")).or_default() +=
            line["count"].as_u64().context("a count")?;
    }
    let expected = "Authenticate app null: 20, Authenticate null null: 20, Put app a: 1, \
                    Range app b: 1, Range app health: 1, Snapshot app null: 1, Watch app c: 1";
    assert_eq!(
        Vec::from_iter(calls.iter().map(|(call, it)| format!("{call}: {it}"))).join(", "),
        expected
    );
    ensure!(text.contains(r#""method":"Snapshot","user":"root""#), "{text}");
    let log = cluster.log(0);
    ensure!(!text.contains("secret") && !text.contains("$2") && !log.contains("secret"));
    ensure!(log.matches("invalid authentication was requested").count() < 40);
    ensure!(
        log.lines().any(|it| it.contains("denied a request") && it.contains(r#""user":"app""#))
    );
    ensure!(
        log.lines().any(|it| it.contains(r#""level":"debug""#) && it.contains("request stats"))
    );
    Ok(())
}

mod long {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use coracle_core::api::etcdserverpb::{AuthenticateRequest, LeaseRevokeRequest};
    use coracle_tests::grpc::AuthClient;
    use rustix::process::Signal;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs jq"]
    async fn each_revision_is_logged_once_across_three_members() -> Result<()> {
        check_one_line_per_revision(3).await
    }

    #[test]
    fn a_full_audit_log_disk_is_reported_and_does_not_block_writes() -> Result<()> {
        let cluster = Cluster::start_with(ServerKind::Coracle, 1, &["--audit-log=/dev/full"])?;
        ctl(&cluster, "put a 1; put b 2")?;
        // Four audit lines are dropped: those for the startup, the bootstrap and both puts.
        let dropped = "coracle_audit_dropped_lines_total 4";
        eventually(dropped, || {
            Ok(http_get(&cluster.client_address(0), "/metrics")?.contains(dropped))
        })?;
        let mut diagnose = coracle_tests::commands::coracle_ctl()?;
        let report =
            diagnose.args(["diagnose", "--endpoints", &cluster.endpoint(0)]).output()?.stdout;
        ensure!(String::from_utf8(report)?.contains("No space left on device"));
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn failed_and_cancelled_calls_are_logged_without_their_payload() -> Result<()> {
        let mut cluster = AuditedCluster::start(1)?;
        let login = br#"{"name":"root","password":91827364}"#.to_vec();
        cluster.consoles[0].send(http::Method::POST, "/console/login", login).await?;
        let mut leases = LeaseClient::new(cluster.channel(0)?);
        for _ in 0..50 {
            ensure!(leases.lease_revoke(LeaseRevokeRequest { id: 7 }).await.is_err());
        }
        let ctl = |line: &str| {
            let mut command = coracle_tests::commands::coracle_ctl()?;
            command.args(["--endpoints", &cluster.members[0].client_url]).args(line.split(' '));
            run(&mut command)
        };
        ctl("alarm list")?;
        ["user add root:secret", "user grant-role root root", "auth enable"]
            .map(ctl)
            .into_iter()
            .try_for_each(|it| it.map(drop))?;
        let mut auth = AuthClient::new(cluster.channel(0)?);
        let request = || AuthenticateRequest { name: "root".into(), password: "wrong".into() };
        ensure!(auth.authenticate(request()).await.is_err());
        // Password checks are queued, so most logins are still waiting when the first one finishes.
        let logins =
            (0..40).map(|_| Box::pin(async { auth.clone().authenticate(request()).await }));
        drop(futures_util::future::select_all(logins).await);
        // This call uses the same connection, so the server has seen the cancellations by the time
        // it responds.
        ensure!(auth.authenticate(request()).await.is_err());

        let lines = cluster.stop_and_read_logs()?;
        let of = |method: &'static str| lines.iter().filter(move |line| line["method"] == method);
        ensure!(of("Console/login").count() == 1 && !format!("{lines:?}").contains("91827364"));
        let counts = Vec::from_iter(of("LeaseRevoke").filter_map(|line| line["count"].as_u64()));
        ensure!(counts.len() < 50 && counts.iter().sum::<u64>() == 50, "{counts:?}");
        ensure!(of("Alarm").count() == 0);
        ensure!(of("Authenticate").any(|line| line["outcome"] == "unknown"));
        Ok(())
    }

    /// Puts keys `INDEX/NUMBER` through one member, with timeouts so short that many calls are
    /// cancelled.
    async fn put_with_short_timeouts(channel: Channel, index: usize, is_done: Arc<AtomicBool>) {
        let mut kv = KvClient::new(channel);
        for number in (0_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let timeout = Duration::from_micros([500, 3_000, 500_000][number as usize % 3]);
            _ = tokio::time::timeout(timeout, kv.put(put(&format!("{index}/{number}")))).await;
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_write_is_logged_or_marked_unknown_or_within_a_marked_gap() -> Result<()> {
        let (mut cluster, is_done) = (AuditedCluster::start(3)?, Arc::new(AtomicBool::new(false)));
        let mut writers = Vec::new();
        for index in 0..3 {
            writers.push(tokio::spawn(put_with_short_timeouts(
                cluster.channel(index)?,
                index,
                is_done.clone(),
            )));
        }
        let observer = cluster.channel(0)?;
        let progress = async || {
            let current = async || current_revision(observer.clone()).await.ok();
            let first = eventually_async("a revision", async || Ok(current().await)).await?;
            eventually_async("writes", async || Ok(current().await > Some(first + 150))).await
        };
        for victim in [1, 2] {
            progress().await?;
            cluster.members[victim].signal(Signal::STOP)?;
            progress().await?;
            cluster.members[victim].signal(Signal::CONT)?;
        }
        progress().await?;
        // Without a quorum, the member cannot learn the outcome of a put.
        cluster.members[1..].iter().try_for_each(|member| member.signal(Signal::STOP))?;
        ensure!(KvClient::new(observer.clone()).put(put("held")).await.is_err());
        cluster.members[1..].iter().try_for_each(|member| member.signal(Signal::CONT))?;
        progress().await?;
        cluster.members[2].kill();
        cluster.members[2].start()?;
        cluster.members[2].wait_healthy()?;
        progress().await?;
        is_done.store(true, Ordering::Relaxed);
        futures_util::future::try_join_all(writers).await?;
        let stored = KvClient::new(observer).range(get("0", "9")).await?.into_inner().kvs;

        let lines = cluster.stop_and_read_logs()?;
        let key_of = |line: &Value| line["operations"][0]["key"].as_str().map(str::to_owned);
        let by_key =
            BTreeMap::from_iter(lines.iter().filter_map(|line| Some((key_of(line)?, line))));
        let restart = lines.iter().position(|line| line["gap"] == true).context("the mark")?;
        let number = |line: &Value| key_of(line)?.strip_prefix("2/")?.parse::<u64>().ok();
        // A cancellation is logged shortly after the client has sent its next request, so the last
        // lines before the restart may be out of order.
        let last_before = lines[..restart].iter().rev().take(8).filter_map(number).min();
        let gap =
            last_before.unwrap_or(0)..lines[restart..].iter().find_map(number).context("a put")?;
        for kv in stored {
            let key = str::from_utf8(&kv.key)?;
            let is_explained = match by_key.get(key) {
                Some(line) => line["revision"] == kv.mod_revision || line["outcome"] == "unknown",
                None => key
                    .strip_prefix("2/")
                    .is_some_and(|it| it.parse().is_ok_and(|it| gap.contains(&it))),
            };
            ensure!(is_explained, "{key} at {}: {:?}", kv.mod_revision, by_key.get(key));
        }
        ensure!(lines.iter().any(|line| line["outcome"] == "unknown"));
        Ok(())
    }
}
