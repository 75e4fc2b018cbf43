//! Tests that revoking a certificate ends its open connections (TLS-01).

use std::fs;

use anyhow::{Result, ensure};
use coracle_core::api::etcdserverpb::watch_request::RequestUnion;
use coracle_core::api::etcdserverpb::{
    PutRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use coracle_tests::cluster::{Cluster, ServerKind, http_get};
use coracle_tests::grpc::{KvClient, WatchClient};
use coracle_tests::tls::channel;
use coracle_tests::tls::pki::{Pki, REVOKED_SERIAL};
use coracle_tests::tls::server::Server;
use coracle_tests::wait::{DEADLINE, eventually};
use futures_util::{StreamExt, stream};
use tokio::time::timeout;
use tonic::Streaming;
use tonic::transport::Channel;

pub(crate) const CRL_FLAGS: &str = "--cert-file=$D/server.pem --key-file=$D/server.key \
                                    --trusted-ca-file=$D/ca.pem --client-crl-file=$D/crl.der";

async fn connect(address: &str, pki: &Pki, name: &str) -> Result<Channel> {
    let flags = format!("--cacert=$D/ca.pem --cert=$D/{name}.pem --key=$D/{name}.key");
    channel::connect(address, &pki.expand(&flags)).await
}

async fn watch(channel: Channel) -> Result<Streaming<WatchResponse>> {
    let create = WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([create]).chain(stream::pending());
    let mut responses = WatchClient::new(channel).watch(requests).await?.into_inner();
    ensure!(responses.message().await?.is_some_and(|response| response.created));
    Ok(responses)
}

async fn has_event(watch: &mut Streaming<WatchResponse>) -> Result<bool> {
    Ok(timeout(DEADLINE, watch.message()).await?.is_ok_and(|response| response.is_some()))
}

/// Checks a server that has [`CRL_FLAGS`].
pub(crate) async fn ends_revoked_watches(address: &str, pki: &Pki) -> Result<()> {
    let (path, next) = (pki.dir().join("crl.der"), pki.dir().join("next.der"));
    let listing = fs::read(&path)?;
    let valid = connect(address, pki, "client").await?;
    let (mut kv, mut valid) = (KvClient::new(valid.clone()), watch(valid).await?);
    // The puts use an open connection, because a handshake would reread the list.
    let mut put = async || {
        kv.put(PutRequest { key: "a".into(), ..PutRequest::default() }).await?;
        ensure!(has_event(&mut valid).await?, "a valid client was disconnected");
        Ok(())
    };
    for is_renamed in [false, true] {
        pki.revoke(&[])?;
        let mut revoked = watch(connect(address, pki, "revoked").await?).await?;
        fs::write(&path, "half written")?;
        put().await?;
        ensure!(has_event(&mut revoked).await?, "an unreadable list closed a connection");
        fs::write(if is_renamed { &next } else { &path }, &listing)?;
        if is_renamed {
            fs::rename(&next, &path)?;
        }
        put().await?;
        ensure!(!has_event(&mut revoked).await?, "a revoked client received an event");
    }
    pki.revoke(&[])?;
    let mut idle = watch(connect(address, pki, "revoked").await?).await?;
    pki.revoke(&[REVOKED_SERIAL])?;
    ensure!(!has_event(&mut idle).await?);
    Ok(())
}

#[tokio::test]
async fn tls_01_a_revoked_client_receives_no_later_event() -> Result<()> {
    let pki = Pki::new()?;
    let server = Server::start(ServerKind::Coracle, "https", &pki.expand(CRL_FLAGS))?;
    ends_revoked_watches(&server.address, &pki).await
}

/// The revoked member does not check the list, and so would keep serving a peer that dials it.
#[test]
fn tls_01_a_revoked_peer_is_disconnected_in_both_directions() -> Result<()> {
    let pki = Pki::new()?;
    pki.revoke(&[])?;
    let mut cluster = Cluster::new(ServerKind::Coracle, 2, "https", &[])?;
    for (index, own) in [
        "--peer-cert-file=$D/peer.pem --peer-key-file=$D/peer.key --peer-crl-file=$D/crl.der",
        "--peer-cert-file=$D/revoked-peer.pem --peer-key-file=$D/revoked-peer.key",
    ]
    .into_iter()
    .enumerate()
    {
        let flags = format!("{own} --peer-client-cert-auth --peer-trusted-ca-file=$D/ca.pem");
        cluster.add_member_flags(index, &pki.expand(&flags));
    }
    let cluster = cluster.start_and_wait()?;
    pki.revoke(&[REVOKED_SERIAL])?;
    eventually("the rejection of both connections", || {
        let logs = cluster.logs();
        let is_rejected = |text| logs.lines().any(|it| it.contains(text) && it.contains("revoked"));
        Ok(is_rejected("closed a connection") && is_rejected("rejected connection on peer"))
    })?;
    eventually("the loss of the quorum", || {
        let health = http_get(&cluster.client_address(1), "/health");
        Ok(!health.is_ok_and(|it| it.contains(r#""health":"true""#)))
    })
}
