//! Tests the order in which a graceful shutdown closes listeners, calls and streams.

use anyhow::Result;
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::*;
use coracle_tests::auth_matrix::{self, token_of, with_token};
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::grpc::{AuthClient, WatchClient};
use coracle_tests::wait::eventually_async;
use futures_util::stream;
use tokio::net::TcpStream;
use tokio::task::{JoinSet, spawn_blocking};
use tonic::Code;
use tonic::transport::Channel;

const CONCURRENT_LOGINS: usize = 8;

/// When a member stops, etcd's Go client reopens its watch immediately, and abandons the watch if
/// the login for the new stream fails with one of etcd's own error messages. A stopping member must
/// therefore close its listener first, and reject pending logins with a different message.
#[tokio::test]
async fn graceful_shutdown_closes_the_listener_first_and_lets_logins_retry() -> Result<()> {
    let flags = ["--unsafe-no-fsync", "--bcrypt-cost=9"];
    let mut cluster = Cluster::start_with(ServerKind::Coracle, 1, &flags)?;
    let address = cluster.client_address(0);
    let channel = Channel::from_shared(cluster.endpoint(0))?.connect().await?;
    auth_matrix::prepare(&channel).await?;
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let watch = with_token(stream::iter([create]), token_of("root", &channel).await?);
    let mut events = WatchClient::new(channel.clone()).watch(watch).await?.into_inner();
    assert!(events.message().await?.unwrap().created);

    let mut logins = JoinSet::new();
    for _ in 0..CONCURRENT_LOGINS {
        let request = AuthenticateRequest { name: "root".into(), password: "secret".into() };
        let mut client = AuthClient::new(channel.clone());
        logins.spawn(async move { client.authenticate(request).await });
    }
    eventually_async("all logins have arrived", async || {
        let metrics = http_get(&address, "/metrics")?;
        let mut started = metrics.lines().filter(|it| it.starts_with("grpc_server_started_total"));
        let started = started.find(|line| line.contains("Authenticate"));
        Ok(started.filter(|line| line.ends_with(&format!(" {}", CONCURRENT_LOGINS + 1))).map(drop))
    })
    .await?;
    let stopped = spawn_blocking(move || cluster.stop(0));

    assert_eq!(events.message().await.unwrap_err().code(), Code::Unavailable);
    assert!(TcpStream::connect(&address).await.is_err(), "a client could reach it again");
    for rejection in logins.join_all().await.into_iter().filter_map(Result::err) {
        assert_eq!(rejection.message(), "the member is stopping; log in again");
    }
    stopped.await??;
    Ok(())
}
