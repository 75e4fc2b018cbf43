//! Tests a member's console through its HTTP routes. `auth.rs` checks their permissions, and
//! `tests/browser` tests the web UI.

use std::io::{Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result};
use bytes::Bytes;
use coracle_api::console::*;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, PutRequest, WatchCreateRequest, WatchRequest,
};
use coracle_core::trace::Change;
use coracle_tests::auth_matrix::{self, delete, put, token_of, with_token};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::console::{Console, data};
use coracle_tests::grpc::{KvClient, LeaseClient, WatchClient};
use coracle_tests::next_release::wait_for_newest_protocol;
use coracle_tests::subprocess::free_port;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::{Server, startup_error};
use coracle_tests::tls::{channel, client};
use coracle_tests::wait::{DEADLINE, eventually};
use futures_util::{StreamExt, stream};
use http::Method;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Channel;

pub(crate) async fn start(flags: &[&str]) -> Result<(Cluster, Console, Channel)> {
    let address = format!("127.0.0.1:{}", free_port()?);
    let listen = format!("--listen-console-urls=http://{address}");
    let flags = [&[&listen, "--unsafe-no-fsync"], flags].concat();
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    Ok((cluster, Console::new(&address), channel))
}

/// Lists the keys and sub-prefixes (with their key counts) under `prefix`, across all result pages.
async fn list_keys(console: &Console, prefix: &[u8]) -> Result<Vec<String>> {
    let (mut request, mut names) = (ListKeys { prefix: prefix.into(), from: None }, Vec::new());
    loop {
        let page = console.call(&request).await?;
        names.extend(page.items.iter().map(|item| match item {
            KeyListItem::Folder { prefix, count } => format!("{} {count}", prefix.escape_ascii()),
            KeyListItem::Key(kv) => kv.key.escape_ascii().to_string(),
        }));
        let Some(next) = page.next else { return Ok(names) };
        request.from = Some(next);
    }
}

fn edit(key: &str, value: Option<&str>, mod_revision: i64) -> Edit {
    Edit { key: data(key), value: value.map(data), mod_revision, lease: 0 }
}

#[tokio::test]
async fn keys_are_grouped_by_prefix_and_paginated() -> Result<()> {
    let (_cluster, console, channel) = start(&[]).await?;
    let mut kv = KvClient::new(channel);
    let odd: [&[u8]; 9] =
        [b"\0", b"/", b"/a/b", b"/a/c/d", b"/a0", b"a/", b"a//b", b"\xff/x", b"\xff\xff"];
    let many: Vec<_> = (0..230).map(|number| format!("many/{number:03}")).collect();
    for key in odd.into_iter().chain(many.iter().map(String::as_bytes)) {
        kv.put(PutRequest { key: Bytes::copy_from_slice(key), ..put("") }).await?;
    }
    let top = ["\\x00", "/", "/a/ 2", "/a0", "a/ 2", "many/ 230", "\\xff/ 1", "\\xff\\xff"];
    assert_eq!(list_keys(&console, b"").await?, top);
    assert_eq!(list_keys(&console, b"/a").await?, ["/a/ 2", "/a0"]);
    assert_eq!(list_keys(&console, b"a/").await?, ["a/", "a// 1"]);
    assert_eq!(list_keys(&console, b"\xff").await?, ["\\xff/ 1", "\\xff\\xff"]);
    assert_eq!(list_keys(&console, b"many/").await?, many);
    assert_eq!(console.call(&ListKeys::default()).await?.count, 239);
    Ok(())
}

#[tokio::test]
async fn history_and_changes_include_deletions_and_report_gaps() -> Result<()> {
    let (_cluster, console, channel) = start(&[]).await?;
    let mut kv = KvClient::new(channel);
    kv.put(put("a")).await?;
    kv.delete_range(delete("a", "")).await?;
    kv.put(put("a")).await?;
    let history = async |before| {
        let versions = console.call(&GetHistory { key: data("a"), before }).await?.versions;
        anyhow::Ok(versions.iter().map(|it| (it.revision, it.is_deletion)).collect::<Vec<_>>())
    };
    assert_eq!(history(None).await?, [(4, false), (3, true), (2, false)]);
    assert_eq!(history(Some(3)).await?, [(2, false)]);
    for _ in 0..150 {
        kv.put(put("b")).await?;
    }
    let changes = async |prefix, after| {
        let changes = console.call(&GetChanges { prefix: data(prefix), after }).await?;
        let revisions: Vec<_> = changes.events.iter().map(|it| it.kv.mod_revision).collect();
        anyhow::Ok((revisions, changes.has_gap))
    };
    assert_eq!(changes("a", Some(1)).await?, (vec![2, 3, 4], false));
    assert_eq!(changes("", Some(1)).await?, ((55..155).collect(), true));
    assert_eq!(changes("", None).await?, (vec![], false));
    kv.compact(CompactionRequest { revision: 100, physical: true }).await?;
    assert_eq!(changes("a", Some(1)).await?, (vec![], true));
    assert_eq!(changes("", Some(99)).await?, ((100..155).collect(), false));
    assert_eq!(history(None).await?, [(4, false)]);
    let old = console.expect_error(&GetKey { key: data("a"), revision: 2 }).await?;
    assert_eq!(old, "etcdserver: mvcc: required revision has been compacted");
    Ok(())
}

#[tokio::test]
async fn an_edit_detects_conflicts_and_keeps_the_lease() -> Result<()> {
    let (_cluster, console, channel) = start(&["--console-write"]).await?;
    let mut kv = KvClient::new(channel.clone());
    LeaseClient::new(channel).lease_grant(LeaseGrantRequest { ttl: 600, id: 7 }).await?;
    assert_eq!(console.call(&edit("a", Some("1"), 0)).await?, EditResult::Done { revision: 2 });
    kv.put(PutRequest { lease: 7, ..put("a") }).await?;
    let current = console.call(&GetKey { key: data("a"), revision: 0 }).await?;
    for stale in [edit("a", Some("x"), 0), edit("a", Some("x"), 2), edit("a", None, 2)] {
        assert_eq!(console.call(&stale).await?, EditResult::Conflict(current.clone()));
    }
    assert_eq!(console.call(&edit("a", Some("2"), 3)).await?, EditResult::Done { revision: 4 });
    assert_eq!(console.call(&ListLeases::default()).await?.leases[0].keys, [data("a")]);
    let without_value = br#"{"key":"YQ==","mod_revision":4}"#.to_vec();
    assert_eq!(console.send(Method::POST, "/console/edit", without_value).await?.status, 400);
    assert_eq!(console.call(&edit("a", None, 4)).await?, EditResult::Done { revision: 5 });
    assert_eq!(console.call(&edit("a", Some("3"), 4)).await?, EditResult::Conflict(None));
    Ok(())
}

#[tokio::test]
async fn other_origins_and_host_names_are_rejected_and_nothing_is_written() -> Result<()> {
    let (cluster, console, _) = start(&["--host-whitelist=ops.example,127.0.0.1"]).await?;
    assert!(console.expect_error(&edit("a", Some("1"), 0)).await?.contains("--console-write"));
    assert!(console.expect_error(&Fault::Crash(1)).await?.contains("no such route"));
    let own = format!("http://{}", console.address);
    for (name, value, status) in [
        ("origin", &own[..], 200),
        ("origin", &cluster.endpoint(0), 403),
        ("origin", "null", 403),
        ("sec-fetch-site", "same-site", 403),
        ("content-type", "text/plain", 400),
        ("host", "ops.example:80", 200),
        ("host", "localhost.rebound.example", 421),
    ] {
        let asking = console.with_header(name, value);
        let reply = asking.send(Method::POST, "/console/keys", b"{}".to_vec()).await?;
        assert_eq!(reply.status, status, "{name}: {value}");
        assert_eq!(reply.header("access-control-allow-origin"), "");
        assert_eq!(reply.header("content-security-policy"), "frame-ancestors 'none'");
    }
    // The console port serves neither the gateway nor its permissive CORS headers, and the client
    // port does not serve the console.
    assert_eq!(console.send(Method::POST, "/v3/kv/range", Vec::new()).await?.status, 405);
    let client = Console::new(&cluster.client_address(0));
    assert_eq!(client.send(Method::POST, "/console/keys", b"{}".to_vec()).await?.status, 404);
    Ok(())
}

#[tokio::test]
async fn a_user_sees_only_the_names_of_keys_that_it_may_read() -> Result<()> {
    let (_cluster, console, channel) = start(&["--warning-unary-request-duration=1ns"]).await?;
    auth_matrix::prepare(&channel).await?;
    let root = token_of("root", &channel).await?;
    let mut kv = KvClient::new(channel.clone());
    for key in ["z/hidden", "a/shown"] {
        kv.put(with_token(put(key), root.clone())).await?;
    }
    for (name, wanted) in [("mallory", ""), ("alice", "a"), ("root", "awz")] {
        let log_in = LogIn { name: name.to_owned(), password: "secret".to_owned() };
        let user = console.clone().with_token(Some(console.call(&log_in).await?.token));
        let report = user.wait_for_cluster(|_| true).await?.members.remove(0).report.unwrap();
        let logged = report.tail.into_iter().filter_map(|entry| match entry.change {
            Change::Put { key, .. } => Some(Data(key)),
            _ => None,
        });
        let mut keys: Vec<Data> = logged.collect();
        assert!(!report.slow_requests.is_empty());
        assert_eq!(report.slow_requests.iter().any(|it| it.client.is_some()), name == "root");
        keys.extend(report.slow_requests.into_iter().filter_map(|slow| slow.key));
        let usage = user.call(&GetUsage::default()).await?;
        keys.extend(usage.by_bytes.into_iter().chain(usage.by_writes).map(|it| it.prefix));
        let changes = user.call(&GetChanges { prefix: data(""), after: Some(0) }).await?;
        keys.extend(changes.events.into_iter().map(|event| event.kv.key));
        keys.extend(list_keys(&user, b"").await?.iter().map(|key| data(key)));
        keys.extend(list_keys(&user, b"z/").await?.iter().map(|key| data(key)));
        let initials: std::collections::BTreeSet<_> =
            keys.iter().flat_map(|it| it.first()).collect();
        assert_eq!(initials.into_iter().map(|it| char::from(*it)).collect::<String>(), wanted);
        assert_eq!(usage.total.keys, user.call(&ListKeys::default()).await?.count);
    }
    Ok(())
}

#[tokio::test]
async fn auth_03_a_logout_ends_the_watches_of_its_token_on_every_member() -> Result<()> {
    let flags = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--log-level=info"];
    let mut cluster = Cluster::new(ServerKind::Coracle, 3, "http", &flags)?;
    let address = format!("127.0.0.1:{}", free_port()?);
    cluster.add_member_flags(0, &format!("--listen-console-urls=http://{address}"));
    let cluster = cluster.start_and_wait()?;
    wait_for_newest_protocol(&cluster)?;
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    auth_matrix::prepare(&channel).await?;
    let console = Console::new(&address);
    let log_in = LogIn { name: "alice".to_owned(), password: "secret".to_owned() };
    let leaving = console.call(&log_in).await?.token;
    let staying = console.call(&log_in).await?.token;

    let watch = async |index, token: &str| {
        let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = stream::iter([create]).chain(stream::pending());
        let channel = Channel::from_shared(cluster.endpoint(index))?.connect().await?;
        let request = with_token(requests, Some(token.parse()?));
        let mut responses = WatchClient::new(channel).watch(request).await?.into_inner();
        let first = responses.message().await?.context("no response")?;
        assert!(first.created && !first.canceled, "{first:?}");
        anyhow::Ok(responses)
    };
    let (mut revoked, mut kept) = (Vec::new(), Vec::new());
    for index in 0..cluster.size() {
        revoked.push(watch(index, &leaving).await?);
        kept.push(watch(index, &staying).await?);
    }
    assert_eq!(console.with_token(Some(leaving)).call(&LogOut {}).await?, Revocation::Revoked);
    let root = token_of("root", &channel).await?;
    KvClient::new(channel).put(with_token(put("a"), root)).await?;
    for (index, (mut revoked, mut kept)) in revoked.into_iter().zip(kept).enumerate() {
        let end = timeout(DEADLINE, revoked.message()).await?;
        assert!(end.as_ref().is_err_and(|it| it.code() == Code::Unavailable), "{index}: {end:?}");
        let response = timeout(DEADLINE, kept.message()).await??.context("the watch ended")?;
        assert_eq!(response.events.len(), 1, "{index}: {response:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_console_requires_the_same_tls_and_certificates_as_the_api() -> Result<()> {
    let (pki, address) = (Pki::new()?, format!("127.0.0.1:{}", free_port()?));
    let files = "--cert-file=$D/server.pem --key-file=$D/server.key --trusted-ca-file=$D/ca.pem";
    let flags = format!("{files} --client-cert-auth --listen-console-urls=https://{address}");
    let server = Server::start(ServerKind::Coracle, "https", &pki.expand(&flags))?;
    let of =
        |name| pki.expand(&format!("--cacert=$D/ca.pem --cert=$D/{name}.pem --key=$D/{name}.key"));
    auth_matrix::prepare(&channel::connect(&server.address, &of("root")).await?).await?;
    let post = |flags: &str, route, body| client::post(&address, flags, route, None, body);
    assert!(post(&pki.expand("--cacert=$D/ca.pem"), "/console/session", "{}").is_err());
    assert!(post(&of("stranger"), "/console/session", "{}").is_err());
    assert!(Console::new(&address).call(&GetSession {}).await.is_err());
    for (name, status) in [("root", 200), ("alice", 403), ("nameless", 400)] {
        assert_eq!(post(&of(name), "/console/key", r#"{"key":"dw=="}"#)?.0, status, "{name}");
    }
    let shown: coracle_api::console::Cluster =
        serde_json::from_str(&post(&of("alice"), "/console/cluster", "{}")?.1)?;
    let certificates = &shown.members[0].report.as_ref().unwrap().certificates;
    let flags: Vec<_> = certificates.iter().map(|it| it.flag.as_str()).collect();
    assert_eq!(flags, ["--cert-file", "--trusted-ca-file"]);
    assert!(certificates.iter().all(|it| it.expires as u64 > shown.now_ms / 1000));

    let urls = ["--listen-client-urls", "--advertise-client-urls"];
    let urls = urls.map(|flag| format!("{flag}=https://{address}"));
    let plain = format!("--listen-console-urls=http://127.0.0.1:{}", free_port()?);
    let log = startup_error(ServerKind::Coracle, &[&urls[0], &urls[1], &plain])?;
    assert!(log.contains("clients need TLS at that address: use https"), "{log}");
    Ok(())
}

#[tokio::test]
async fn one_console_shows_all_members_even_without_quorum() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 3)?;
    let console = Console::enable_on_member(&mut cluster, 0, &[])?;
    // A member that restarted as a follower does not sync its log until the next write.
    KvClient::new(Channel::from_shared(cluster.endpoint(0))?.connect().await?)
        .put(put("a"))
        .await?;
    let synced = |member: &Member| member.report.as_ref().is_some_and(|it| it.disk.syncs > 0);
    let shown = console.wait_for_cluster(|it| it.members.iter().all(synced)).await?;
    assert_eq!(shown.viewpoint, shown.members[0].id);
    cluster.kill(1)?;
    cluster.pause(2)?;
    let is_only_member =
        |it: &Member| it.report.as_ref().is_some_and(|report| report.leader.is_none());
    let shown = console.wait_for_cluster(|it| is_only_member(&it.members[0])).await?;
    assert!(shown.members[1..].iter().all(|it| it.error.is_some() && it.report.is_none()));
    assert_eq!(console.call(&ListKeys::default()).await?.count, 1);
    cluster.resume(2)
}

#[tokio::test]
async fn stalled_readers_hold_a_bounded_amount_of_memory() -> Result<()> {
    let (_cluster, console, channel) = start(&["--max-request-bytes=4000000"]).await?;
    let value = vec![7; 3_900_000].into();
    KvClient::new(channel).put(PutRequest { value, ..put("a") }).await?;
    let stall = || {
        let mut stream = TcpStream::connect(&console.address)?;
        let head = "POST /console/key HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n";
        write!(stream, "{head}Content-Type: application/json\r\n\r\n{{\"key\":\"YQ==\"}}")?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        anyhow::Ok((stream, status.ends_with(b"429")))
    };
    let readers = (0..10).map(|_| stall()).collect::<Result<Vec<_>>>()?;
    // Each response has 5.2 MB.
    let held =
        readers.iter().position(|(_, is_rejected)| *is_rejected).context("none is refused")?;
    assert_eq!(held, 6);
    console.wait_for_cluster(|_| true).await?;
    drop(readers);
    eventually("room", || Ok(stall().is_ok_and(|(_, is_rejected)| !is_rejected)))
}
