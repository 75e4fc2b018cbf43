//! Tests `grpc-proxy start`, in comparison with etcd's own proxy and while members fail.

use std::fs::File;
use std::net::TcpStream;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_core::api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest,
};
use coracle_core::api::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::commands::{self, isolated, run};
use coracle_tests::grpc::{LeaseClient, WatchClient};
use coracle_tests::member::Member;
use coracle_tests::programs::{self, EtcdctlRelease};
use coracle_tests::raw::RawClient;
use coracle_tests::subprocess::{ChildGuard, free_port};
use coracle_tests::tls::pki::Pki;
use coracle_tests::wait::{DEADLINE, eventually, eventually_async};
use futures_util::{StreamExt, stream};
use prost::Message;
use regex::Regex;
use tokio::time::timeout;

use crate::large_data::call;
use crate::revocation::{CRL_FLAGS, ends_revoked_watches};
use crate::snapshots::{add_users, connect_member, etcdctl};
use crate::web_pages::rejects_other_pages;

struct Proxy {
    address: String,
    _process: ChildGuard,
}

impl Proxy {
    fn start(program: PathBuf, cluster: &Cluster, flags: &str) -> Result<Proxy> {
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut command = isolated(program);
        command.args([
            "grpc-proxy",
            "start",
            "--listen-addr",
            &address,
            "--advertise-client-url",
            &address,
        ]);
        command.args(["--endpoints", &cluster.endpoints()]).args(flags.split_whitespace());
        let mut process = ChildGuard(command.current_dir(cluster.dir()).spawn()?);
        eventually("the proxy", || {
            ensure!(process.0.try_wait()?.is_none(), "the proxy has ended");
            Ok(TcpStream::connect(&address).is_ok())
        })?;
        Ok(Proxy { address, _process: process })
    }

    fn etcdctl(&self, line: &str) -> Result<std::process::Command> {
        let mut command = commands::etcdctl(EtcdctlRelease::V35)?;
        command.args(["--endpoints", &self.address]).args(line.split_whitespace());
        Ok(command)
    }

    async fn client(&self) -> Result<RawClient> {
        RawClient::connect(format!("http://{}", self.address)).await
    }
}

const COMMAND_LINES: &str = "put a 1; put a 2 --prev-kv; put b 3 --lease=7; put c 4 --lease=8; get \
                     a; get a --rev=3 -w json; get a --from-key; get a c --keys-only; get a \
                     --rev=99; get a --consistency=s; txn; lease timetolive 7 --keys; lease \
                     keep-alive 7 --once; lease keep-alive 8 --once; lease list; watch a --rev=1 \
                     --prev-kv -- false; lock l true; del a --prefix --prev-kv; lease revoke 7; \
                     compact 5; get a --rev=3; watch a --rev=3; member list; alarm list; defrag; \
                     snapshot save s.db; user list; role get reader; auth enable; get a; put /own \
                     1 --user=eve:password; get a --user=eve:wrong; put z 1 --user=root:secret; \
                     auth disable --user=root:secret";

/// Returns etcdctl's output for each of [`COMMAND_LINES`] through the proxy, followed by the keys
/// that the member then has.
async fn transcript(program: PathBuf, flags: &str) -> Result<Vec<String>> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    add_users(&cluster)?;
    connect_member(&cluster, 0)
        .await?
        .lease
        .lease_grant(LeaseGrantRequest { id: 7, ttl: 900 })
        .await?;
    etcdctl(&cluster, "put outside 1 --lease=7")?;
    let (proxy, input) = (Proxy::start(program, &cluster, flags)?, cluster.dir().join("txn"));
    std::fs::write(&input, "value(\"a\") = \"2\"\n\nget a z\nput t 1\ndel b --prev-kv\n\n\n")?;
    let varying = Regex::new(r#"(?m)^\{"level.*\n|127.0.0.1:\d+|remaining\(\d+|_id":\d+"#)?;
    let mut outputs = Vec::new();
    for line in COMMAND_LINES.split(';') {
        let output =
            proxy.etcdctl(line)?.current_dir(cluster.dir()).stdin(File::open(&input)?).output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        outputs.push(format!("{line}: {}: {}", output.status, varying.replace_all(&text, "")));
    }
    for page in ["/health", "/proxy/health", "/version"] {
        outputs.push(http_get(&proxy.address, page)?);
    }
    ensure!(http_get(&proxy.address, "/metrics")?.contains("etcd_server_has_leader 1"));
    ensure!(http_get(&proxy.address, "/proxy/metrics")?.contains("grpc_server_handled_total{"));
    outputs.push(etcdctl(&cluster, "get ! --from-key")?);
    Ok(outputs)
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn etcdctl_gets_the_same_responses_as_through_etcds_proxy() -> Result<()> {
    for flags in ["", "--namespace=app/ --experimental-serializable-ordering"] {
        let (theirs, ours) = (
            transcript(programs::etcd()?, flags).await?,
            transcript(programs::coracle()?, flags).await?,
        );
        let mut different: Vec<_> =
            theirs.iter().zip(&ours).filter(|(theirs, ours)| theirs != ours).collect();
        // etcd's proxy hands out a snapshot of all namespaces.
        let is_refusal = |ours: &str| ours.contains("the keys outside the proxy's --namespace");
        let refused = different.extract_if(.., |(_, ours)| is_refusal(ours)).count();
        ensure!(refused == usize::from(flags.contains("--namespace")));
        ensure!(different.is_empty(), "{flags}: {different:#?}");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn locks_and_elections_stay_in_the_namespace() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 1)?;
    let proxy = Proxy::start(programs::coracle()?, &cluster, "--namespace=app/")?;
    let client = proxy.client().await?;
    call::<()>(&client, "Lease/LeaseGrant", LeaseGrantRequest { id: 7, ttl: 900 }).await?;
    let call_raw = async |path: &str, request: Vec<u8>| client.call(path, request.into()).await;
    let lock = LockRequest { name: "l".into(), lease: 7 }.encode_to_vec();
    let key = LockResponse::decode(call_raw("/v3lockpb.Lock/Lock", lock).await?)?.key;
    ensure!(key == "l/7" && !etcdctl(&cluster, "get app/l/7")?.is_empty());
    call_raw("/v3lockpb.Lock/Unlock", UnlockRequest { key }.encode_to_vec()).await?;
    let campaign =
        CampaignRequest { name: "e".into(), lease: 7, value: "1".into() }.encode_to_vec();
    let leader =
        CampaignResponse::decode(call_raw("/v3electionpb.Election/Campaign", campaign).await?)?
            .leader;
    call_raw(
        "/v3electionpb.Election/Proclaim",
        ProclaimRequest { leader, value: "2".into() }.encode_to_vec(),
    )
    .await?;
    let observed = call_raw(
        "/v3electionpb.Election/Observe",
        LeaderRequest { name: "e".into() }.encode_to_vec(),
    )
    .await?;
    ensure!(LeaderResponse::decode(observed)?.kv.is_some_and(|kv| kv.key == "e/7"));
    ensure!(etcdctl(&cluster, "get ! --from-key")? == "app/e/7\n2\n");
    Ok(())
}

#[tokio::test]
async fn the_proxy_rejects_snapshots_in_a_namespace_other_pages_and_revoked_clients() -> Result<()>
{
    let (pki, cluster) = (Pki::new()?, Cluster::start(ServerKind::Coracle, 1)?);
    let proxy = Proxy::start(programs::coracle()?, &cluster, "--namespace=app/")?;
    let (code, message) =
        proxy.client().await?.expect_error("/etcdserverpb.Maintenance/Snapshot", &()).await;
    ensure!(code == tonic::Code::PermissionDenied && message.contains("--namespace"), "{message}");
    rejects_other_pages(&proxy.address, "/metrics").await?;
    let secure = Proxy::start(programs::coracle()?, &cluster, &pki.expand(CRL_FLAGS))?;
    ends_revoked_watches(&secure.address, &pki).await
}

#[test]
#[ignore = "needs etcd"]
fn the_proxy_terminates_tls_and_registers_alongside_etcds_proxy() -> Result<()> {
    let (pki, cluster) = (Pki::new()?, Cluster::start(ServerKind::Coracle, 1)?);
    let (ours, registry) = (
        |flags: &str| Proxy::start(programs::coracle()?, &cluster, &pki.expand(flags)),
        "--resolver-prefix=p --resolver-ttl=60",
    );
    ensure!(ours("--cert=$D/root.pem --key=$D/root.key").is_err(), "all clients would be root");
    let proxy = ours(&format!(
        "--cert-file=$D/server.pem --key-file=$D/server.key --trusted-ca-file=$D/ca.pem {registry}"
    ))?;
    let theirs = Proxy::start(programs::etcd()?, &cluster, registry)?;
    let secure =
        pki.expand("member list --cacert=$D/ca.pem --cert=$D/client.pem --key=$D/client.key");
    for (proxy, line) in [(&proxy, &*secure), (&theirs, "member list")] {
        eventually("both proxies", || Ok(run(&mut proxy.etcdctl(line)?)?.lines().count() == 2))?;
    }
    ensure!(
        run(&mut proxy.etcdctl(&pki.expand("get a --cacert=$D/ca.pem --command-timeout=1s"))?)
            .is_err()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn watches_and_keep_alives_continue_when_members_are_killed_or_hang() -> Result<()> {
    let mut cluster = Cluster::start(ServerKind::Coracle, 3)?;
    let proxy = Proxy::start(programs::coracle()?, &cluster, "--namespace=app/")?;
    let client = proxy.client().await?;
    call::<()>(&client, "Lease/LeaseGrant", LeaseGrantRequest { id: 7, ttl: 900 }).await?;
    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut events = WatchClient::new(client.channel())
        .watch(stream::iter(vec![create; 2]).chain(stream::pending()))
        .await?
        .into_inner();
    let (renew, renewals) = futures_channel::mpsc::unbounded();
    let mut renewed =
        LeaseClient::new(client.channel()).lease_keep_alive(renewals).await?.into_inner();
    for _ in 0..2 {
        ensure!(events.message().await?.is_some_and(|response| response.created));
    }
    let mut seen = [1, 1];
    for (index, hangs) in [(0, true), (1, false), (2, false), (0, false)] {
        if hangs {
            cluster.pause(index)?
        } else {
            cluster.kill(index)?
        }
        renew.unbounded_send(LeaseKeepAliveRequest { id: 7 })?;
        let put = PutRequest { key: "a".into(), ..PutRequest::default() };
        let put: PutResponse =
            eventually_async("a put", async || Ok(call(&client, "KV/Put", put.clone()).await))
                .await?;
        ensure!(
            timeout(DEADLINE, renewed.message())
                .await??
                .is_some_and(|response| response.ttl == 900)
        );
        while seen.iter().any(|seen| Some(*seen) < put.header.map(|header| header.revision)) {
            let response =
                timeout(DEADLINE, events.message()).await??.context("the watch has ended")?;
            ensure!(!response.created && !response.canceled, "{response:?}");
            for kv in response.events.iter().flat_map(|event| &event.kv) {
                seen[response.watch_id as usize] += 1;
                ensure!(
                    kv.key == "a" && kv.mod_revision == seen[response.watch_id as usize],
                    "{response:?}"
                );
            }
        }
        if hangs {
            cluster.resume(index)?
        } else {
            cluster.restart(index)?
        }
        cluster.wait_healthy()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs etcd"]
async fn proxied_watch_continues_after_a_tls_etcd_backend_stops() -> Result<()> {
    // This cluster is never started, so the proxy's first endpoint is down.
    let (cluster, address) =
        (Cluster::new(ServerKind::Etcd, 1, "http", &[])?, format!("127.0.0.1:{}", free_port()?));
    let mut etcd = Member::new(ServerKind::Etcd, cluster.dir(), "secure", &["--auto-tls"])?;
    etcd.client_url = format!("https://{address}");
    etcd.start()?;
    let proxy = Proxy::start(
        programs::coracle()?,
        &cluster,
        &format!("--endpoints={address} --insecure-skip-tls-verify"),
    )?;
    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    let requests =
        stream::iter([WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }])
            .chain(stream::pending());
    let mut events =
        WatchClient::new(proxy.client().await?.channel()).watch(requests).await?.into_inner();
    ensure!(timeout(DEADLINE, events.message()).await??.is_some_and(|response| response.created));
    etcd.stop()?;
    etcd.start()?;
    eventually("a put", || Ok(run(&mut proxy.etcdctl("put a 1")?)))?;
    ensure!(
        timeout(DEADLINE, events.message())
            .await??
            .is_some_and(|response| !response.events.is_empty())
    );
    Ok(())
}

#[test]
fn discovered_and_dropped_endpoints_are_logged() -> Result<()> {
    let cluster = Cluster::start(ServerKind::Coracle, 2)?;
    let absent = format!("127.0.0.1:{}", free_port()?);
    let path = cluster.dir().join("proxy.log");
    let mut command = isolated(programs::coracle()?);
    command.args(["grpc-proxy", "start", "--endpoints-auto-sync-interval=50ms"]);
    command.arg(format!("--listen-addr=127.0.0.1:{}", free_port()?));
    command.arg(format!("--endpoints={},{absent}", cluster.client_address(0)));
    let _proxy = ChildGuard(command.stderr(File::create(&path)?).spawn()?);
    let log = eventually("the dropped endpoint", || {
        let log = std::fs::read_to_string(&path)?;
        Ok(Some(log).filter(|log| log.contains("dropped an endpoint") && log.ends_with('\n')))
    })?;
    for (text, endpoint) in [("learned an", cluster.endpoint(1)), ("dropped an", absent)] {
        let lines: Vec<_> = log.lines().filter(|line| line.contains(text)).collect();
        ensure!(lines.len() == 1 && lines[0].contains(&endpoint), "{log}");
    }
    Ok(())
}
