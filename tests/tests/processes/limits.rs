//! Tests `--limits-file`, the caller list and connection slots on real members.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;
use coracle_api::console::{CallerId, Callers, Disconnect, GetCallers};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::v3lockpb::LockRequest;
use coracle_tests::auth_matrix::{self, delete, put, token_of, with_token};
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::console::Console;
use coracle_tests::grpc::{KvClient, LeaseClient, LockClient, WatchClient};
use coracle_tests::http::HttpClient;
use coracle_tests::wait::{DEADLINE, eventually_async};
use futures_util::stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tonic::Code;
use tonic::transport::Channel;

use crate::console::start;

const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";

async fn wait_for_callers(
    console: &Console,
    condition: impl Fn(&Callers) -> bool,
) -> Result<Callers> {
    eventually_async("the callers", async || {
        let mut members = console.call(&GetCallers::default()).await?.members;
        Ok(members.remove(0).answer.filter(&condition))
    })
    .await
}

fn create_watch_request(key: &'static str) -> WatchRequest {
    let create = WatchCreateRequest { key: key.into(), ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

#[tokio::test]
async fn the_implicit_lease_of_a_lock_counts_against_the_callers_limit() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "limits: [{address: '*', leases: 1}]")?;
    let flag = format!("--limits-file={}", file.path().display());
    let (_cluster, console, channel) = start(&[&flag]).await?;
    let mut locks = LockClient::new(channel.clone());
    locks.lock(LockRequest { name: "a".into(), lease: 0 }).await?;
    let rejected = locks.lock(LockRequest { name: "b".into(), lease: 0 }).await.unwrap_err();
    assert_eq!(rejected.message(), TOO_MANY_REQUESTS);
    let leases = LeaseClient::new(channel).lease_leases(LeaseLeasesRequest {}).await?;
    let [only] = leases.into_inner().leases[..] else { panic!("not one lease") };
    locks.lock(LockRequest { name: "b".into(), lease: only.id }).await?;
    wait_for_callers(&console, |it| it.callers.iter().any(|caller| caller.leases == 1)).await?;
    Ok(())
}

#[tokio::test]
async fn a_rate_limit_rejects_writes_but_allows_keep_alive_and_unlock() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "limits: []")?;
    let flag = format!("--limits-file={}", file.path().display());
    let (mut cluster, console, channel) = start(&[&flag]).await?;
    let mut kv = KvClient::new(channel.clone());
    let mut leases = LeaseClient::new(channel.clone());
    leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 0xab }).await?;

    fs::write(&file, "limits: [{address: 127.0.0.0/8, requests-per-second: 0.001, watchers: 1}]")?;
    wait_for_callers(&console, |it| it.callers.iter().any(|it| !it.rule.is_empty())).await?;
    kv.put(PutRequest { lease: 0xab, ..put("lock/ab") }).await?;
    fs::write(&file, "limits:\n- address: nowhere\n")?;
    let error = |callers: &Callers| callers.limits.clone()?.error;
    let rejected = wait_for_callers(&console, |it| error(it).is_some()).await?;
    assert!(error(&rejected).unwrap().contains("at line 2"), "{rejected:?}");

    let mut http = HttpClient::new(&cluster.client_address(0));
    let (grpc, json) = tokio::join!(kv.put(put("a")), http.post("/v3/kv/put", r#"{"key":"YQ=="}"#));
    let status = grpc.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::ResourceExhausted, TOO_MANY_REQUESTS));
    assert_eq!(json?.status, 429);

    let watchers = stream::iter([create_watch_request("lock/ab"), create_watch_request("b")]);
    let mut events = WatchClient::new(channel).watch(watchers).await?.into_inner();
    assert!(!events.message().await?.unwrap().canceled);
    let excess = events.message().await?.unwrap();
    assert!(excess.created && excess.canceled && excess.cancel_reason.ends_with(TOO_MANY_REQUESTS));

    let renewal = leases.lease_keep_alive(stream::iter([LeaseKeepAliveRequest { id: 0xab }]));
    assert_eq!(renewal.await?.into_inner().message().await?.unwrap().ttl, 600);
    let unlocked = kv.delete_range(delete("lock/ab", "")).await?.into_inner();
    assert_eq!(unlocked.header.unwrap().revision, 3, "the refused puts have written nothing");
    assert_eq!(events.message().await?.unwrap().events.len(), 1);
    leases.lease_revoke(LeaseRevokeRequest { id: 0xab }).await?;
    assert_eq!(http.get("/health").await?.status, 200);
    let metrics = http.get("/metrics").await?.text();
    assert!(metrics.contains("coracle_limits_refused_total{limit=\"requests-per-second\"} 2"));
    assert!(metrics.contains("\ncoracle_limits_file_valid 0"));

    cluster.stop(0)?;
    cluster.restart(0)?;
    assert_eq!(cluster.wait_for_exit(0)?.code(), Some(1));
    assert!(cluster.log(0).contains("cannot use --limits-file"));
    Ok(())
}

#[test]
fn a_rule_that_can_never_match_is_rejected() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "limits: [{address: '*'}]")?;
    let flag = format!("--limits-file={}", file.path().display());
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &[&flag])?;
    cluster.stop(0)?;
    fs::write(&file, "limits: [{address: '*'}, {address: '::1'}]")?;
    cluster.restart(0)?;
    assert_eq!(cluster.wait_for_exit(0)?.code(), Some(1));
    let log = cluster.log(0);
    assert!(log.contains("cannot use --limits-file") && log.contains("matches rule 2"), "{log}");
    Ok(())
}

#[test]
fn a_rule_for_an_unknown_user_is_loaded_and_reported_until_it_matches() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "limits: [{user: ann, leases: 1}, {user: eve, leases: 1}]")?;
    let flag = format!("--limits-file={}", file.path().display());
    let cluster = Cluster::start_with(ServerKind::Coracle, 1, &[&flag, "--bcrypt-cost=4"])?;
    let ctl = |lines| crate::backup::ctl(&cluster, lines);
    let diagnosis = |login: &[&str]| {
        let mut command = commands::coracle_ctl()?;
        command.args(["diagnose", "--endpoints", &cluster.endpoints()]).args(login);
        anyhow::Ok(String::from_utf8(command.output()?.stdout)?)
    };
    let text = diagnosis(&[])?;
    assert!(
        text.contains("authentication is disabled") && text.contains("matches rule 2"),
        "{text}"
    );
    ctl("user add root:r; user grant-role root root; user add bob:b; auth enable")?;
    assert!(diagnosis(&["--user=root:r"])?.contains("no user has exactly this name"));
    let text = diagnosis(&["--user=bob:b"])?;
    assert!(
        !text.is_empty() && !text.contains("No caller matches"),
        "only administrators see the rules: {text}"
    );
    ctl("--user=root:r user add ann:a")?;
    let text = diagnosis(&["--user=root:r"])?;
    assert!(!text.contains("matches rule 1") && text.contains("matches rule 2"), "{text}");
    Ok(())
}

#[tokio::test]
async fn only_small_reads_of_the_health_key_bypass_rate_limits() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "limits: []")?;
    let flag = format!("--limits-file={}", file.path().display());
    let (_cluster, console, channel) = start(&[&flag]).await?;
    let mut kv = KvClient::new(channel);
    kv.put(PutRequest { value: vec![0; 1_000_000].into(), ..put("health") }).await?;
    kv.put(put("health")).await?;
    fs::write(&file, "limits: [{address: 127.0.0.0/8, bytes-per-second: 1000}]")?;
    wait_for_callers(&console, |it| it.callers.iter().any(|it| !it.rule.is_empty())).await?;

    let small = RangeRequest { key: "health".into(), ..Default::default() };
    let large = RangeRequest { revision: 2, ..small.clone() };
    kv.range(large.clone()).await?;
    assert_eq!(kv.range(large.clone()).await.map(drop).unwrap_err().message(), TOO_MANY_REQUESTS);
    kv.range(RangeRequest { keys_only: true, ..large }).await?;
    kv.range(small).await?;
    Ok(())
}

#[tokio::test]
async fn root_disconnects_a_user_and_a_deleted_user_on_another_member() -> Result<()> {
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 3, &["--bcrypt-cost=4"])?;
    let console = Console::enable_on_member(&mut cluster, 0, &["--console-write"])?;
    let connect =
        async |index| anyhow::Ok(Channel::from_shared(cluster.endpoint(index))?.connect().await?);
    let first = connect(0).await?;
    let shared = connect(1).await?;
    // Use the member that will serve the watchers, so that it knows that authentication is enabled.
    auth_matrix::prepare(&shared).await?;
    let root = token_of("root", &first).await?;
    let alice = token_of("alice", &first).await?;
    let mut streams = Vec::new();
    for (channel, token) in [(&shared, &root), (&shared, &alice), (&connect(1).await?, &alice)] {
        let request = with_token(stream::iter([create_watch_request("a")]), token.clone());
        let mut events = WatchClient::new(channel.clone()).watch(request).await?.into_inner();
        assert!(!events.message().await?.unwrap().canceled);
        streams.push(events);
    }
    let mut own = console
        .with_header("authorization", alice.unwrap().to_str()?)
        .call(&GetCallers::default())
        .await?;
    let [listed] = own.members.remove(1).answer.unwrap().callers.try_into().unwrap();
    assert_eq!((listed.who.user.as_str(), listed.connections, listed.watchers), ("alice", 2, 2));

    let console = console.with_header("authorization", root.as_ref().unwrap().to_str()?);
    assert!(console.expect_error(&Disconnect::default()).await?.contains("specify a user"));
    let who = CallerId { user: "alice".into(), ..CallerId::default() };
    let ended = console.call(&Disconnect { who: who.clone() }).await?.members.remove(1);
    let ended = ended.answer.unwrap();
    assert_eq!([ended.connections, ended.shared_connections, ended.watchers], [1, 1, 2]);
    KvClient::new(shared).put(with_token(put("a"), root.clone())).await?;
    assert_eq!(streams[0].message().await?.unwrap().events.len(), 1);
    assert_eq!(streams[1].message().await.unwrap_err().code(), Code::Unavailable);
    assert!(streams[2].message().await.is_err());

    // Deleting a user cancels its watchers, but leaves its connection open.
    let alice = token_of("alice", &first).await?;
    let request = with_token(stream::iter([create_watch_request("a")]), alice);
    let mut events = WatchClient::new(connect(1).await?).watch(request).await?.into_inner();
    assert!(!events.message().await?.unwrap().canceled);
    let deletion = with_token(AuthUserDeleteRequest { name: "alice".into() }, root);
    coracle_tests::grpc::AuthClient::new(first).user_delete(deletion).await?;
    assert!(events.message().await?.unwrap().cancel_reason.contains("permission denied"));
    let ended = console.call(&Disconnect { who }).await?.members.remove(1).answer.unwrap();
    assert_eq!([ended.connections, ended.watchers], [1, 0]);
    assert!(events.message().await.is_err());
    Ok(())
}

async fn send_request_from_host(host: u8, member: SocketAddr) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((Ipv4Addr::new(127, 0, 0, host), 0).into())?;
    let mut stream = socket.connect(member).await?;
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n").await?;
    Ok(stream)
}

async fn expect_response(mut stream: TcpStream) -> Result<()> {
    let mut response = [0; 12];
    tokio::time::timeout(DEADLINE, stream.read_exact(&mut response)).await??;
    assert_eq!(&response, b"HTTP/1.1 200");
    Ok(())
}

#[tokio::test]
async fn a_member_at_its_connection_limit_serves_new_clients_before_queued_ones() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 1)?;
    cluster.set_wrapper(&["sh", "-c", "ulimit -n 200 && exec \"$0\" \"$@\""]);
    let console = Console::enable_on_member(&mut cluster, 0, &[])?;
    let member = cluster.client_address(0).parse()?;
    let mut leaked = Vec::new();
    for _ in 0..200 {
        leaked.push(send_request_from_host(7, member).await?);
    }
    let new_clients =
        (0..10).map(async |_| expect_response(send_request_from_host(8, member).await?).await);
    futures_util::future::try_join_all(new_clients).await?;
    let full =
        wait_for_callers(&console, |it| it.callers.iter().any(|it| it.connections == 50)).await?;
    assert_eq!((full.callers[0].who.address.as_str(), full.connection_places), ("127.0.0.7", 50));
    for stream in leaked {
        expect_response(stream).await?;
    }
    Ok(())
}
