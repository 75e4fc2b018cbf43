//! Presents certificate chains to etcd or Coracle in a TLS handshake, and reports whether they are
//! accepted.

use std::fs;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::Result;
use coracle_tests::cluster::{Cluster, ServerKind};
use coracle_tests::commands;
use coracle_tests::programs::EtcdctlRelease;
use coracle_tests::tls::pki::Pki;
use coracle_tests::tls::server::Server;
use coracle_tests::wait::DEADLINE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::issue::Chain;

/// The maximum number of chains that one member trusts. The member sends the names of all its CAs
/// in each handshake, and they must fit in 64 KiB.
const CHAINS_PER_MEMBER: usize = 400;

/// The TLS role in which the leaf certificate is presented.
#[derive(Clone, Copy, Debug)]
pub(super) enum CertificateRole {
    Client,
    Peer,
    Server,
}

/// Returns, for each chain, whether the implementation `kind` accepts it.
pub(super) async fn check_acceptance(
    kind: ServerKind,
    role: CertificateRole,
    chains: &[Chain],
) -> Result<Vec<bool>> {
    let pki = Pki::new()?;
    let mut results = Vec::new();
    for chains in chains.chunks(CHAINS_PER_MEMBER) {
        let member = match role {
            CertificateRole::Server => None,
            _ => Some(TlsMember::start(kind, role, &pki, chains)?),
        };
        for chain in chains {
            results.push(match &member {
                Some(member) => member.accepts_chain(&pki, chain).await?,
                None => client_accepts(kind, &pki, chain).await?,
            });
        }
    }
    Ok(results)
}

/// A member that requires mTLS on its client port or on its peer port.
pub(super) enum TlsMember {
    ForClients(Box<Server>),
    ForPeers(Cluster),
}

impl TlsMember {
    /// Starts a member that trusts the roots of `chains`, and has the revocation list `crl.der`.
    pub(super) fn start(
        kind: ServerKind,
        role: CertificateRole,
        pki: &Pki,
        chains: &[Chain],
    ) -> Result<TlsMember> {
        let mut trusted = fs::read_to_string(pki.dir().join("ca.pem"))?;
        trusted.extend(chains.iter().map(|chain| chain.trusted_ca_pem.as_str()));
        fs::write(pki.dir().join("trusted.pem"), trusted)?;
        let flags = "--cert-file=$D/peer.pem --key-file=$D/peer.key --client-cert-auth \
                     --trusted-ca-file=$D/trusted.pem";
        if let CertificateRole::Client = role {
            let flags = pki.expand(&format!("{flags} --client-crl-file=$D/crl.der"));
            return Ok(TlsMember::ForClients(Box::new(Server::start(kind, "https", &flags)?)));
        }
        let flags = pki.expand(&format!("{flags} --crl-file=$D/crl.der").replace("--", "--peer-"));
        let flags: Vec<_> = flags.split_whitespace().collect();
        Ok(TlsMember::ForPeers(Cluster::new(kind, 1, "https", &flags)?.start_and_wait()?))
    }

    /// Whether the member responds to a request from a client that presents `chain`.
    pub(super) async fn accepts_chain(&self, pki: &Pki, chain: &Chain) -> Result<bool> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(pki.dir().join("ca.pem"))?)?;
        let config = ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_client_cert_resolver(chain.identity.clone());
        let stream = match self {
            TlsMember::ForClients(server) => TcpStream::connect(&server.address).await?,
            TlsMember::ForPeers(cluster) => TcpStream::connect(cluster.peer_address(0)).await?,
        };
        stream.set_nodelay(true)?;
        let request = async {
            let connector = TlsConnector::from(Arc::new(config));
            let mut stream = connector.connect("127.0.0.1".try_into()?, stream).await?;
            stream.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
            anyhow::Ok(stream.read_u8().await?)
        };
        Ok(timeout(DEADLINE, request).await?.is_ok())
    }
}

/// Whether `etcdctl` or `coracle ctl` completes a handshake with a server that presents `chain`.
async fn client_accepts(kind: ServerKind, pki: &Pki, chain: &Chain) -> Result<bool> {
    let other = fs::read_to_string(pki.dir().join("ca.pem"))?;
    fs::write(pki.dir().join("trusted.pem"), other + &chain.trusted_ca_pem)?;
    let mut config = ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(chain.identity.clone());
    config.alpn_protocols.push(b"h2".to_vec());
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let command = match kind {
        ServerKind::Coracle => commands::coracle_ctl()?,
        _ => commands::etcdctl(EtcdctlRelease::V35)?,
    };
    let mut client = Command::from(command)
        .args(["get", "key"])
        .arg(format!("--endpoints=https://{}", listener.local_addr()?))
        .arg(pki.expand("--cacert=$D/trusted.pem"))
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let (stream, _) = timeout(DEADLINE, listener.accept()).await??;
    let handshake = timeout(DEADLINE, TlsAcceptor::from(Arc::new(config)).accept(stream)).await?;
    client.kill().await?;
    Ok(handshake.is_ok())
}
