//! Accepts TLS connections: the server side of the handshake.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::{self, ClientHello, NoServerSessionStorage};
use tokio_rustls::rustls::{NamedGroup, ServerConfig};
use tokio_rustls::{LazyConfigAcceptor, TlsStream};

use super::files::{certificates, identity};
use super::policy::TlsPolicy;
use super::reload::{FileContents, Reloadable};
use super::revocation::CrlFile;
use super::stream::SecureStream;
use super::verify::{self, AllowedNames, ClientVerifier};
use super::x509::{Certificate, TrustStore};
use crate::socket::RemoteInfo;
use crate::socket::{PlainStream, Stream};
use crate::tls::SetupError;
use crate::tls::TlsFlags;

/// Whether an acceptor serves clients or peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// Client connections. ALPN negotiates HTTP/2 or HTTP/1.1.
    Clients,
    /// Peer connections. There is only one protocol, and a peer's address must match its
    /// certificate.
    Peers,
}

/// Performs the server's side of handshakes.
#[derive(Debug)]
pub struct Acceptor {
    config: Reloadable<ServerConfigs>,
    crl: Option<Arc<CrlFile>>,
    checks_address: bool,
    /// Whether a certificate's common name identifies a user: only with `client-cert-auth`.
    uses_cn_as_user: bool,
}

/// rustls prefers P-384 to X25519 and P-256, whatever the provider's order. Clients send no key
/// share for it, so it would cost most handshakes a round trip and half as much CPU time again.
#[derive(Clone, Debug)]
struct ServerConfigs {
    without_p384: Arc<ServerConfig>,
    complete: Arc<ServerConfig>,
}

impl ServerConfigs {
    fn choose(self, hello: &ClientHello<'_>) -> Arc<ServerConfig> {
        let is_fast = |group| matches!(group, &NamedGroup::X25519 | &NamedGroup::secp256r1);
        let has_fast_group = hello.named_groups().unwrap_or_default().iter().any(is_fast);
        if has_fast_group { self.without_p384 } else { self.complete }
    }
}

impl Acceptor {
    /// Creates an acceptor from the client or peer TLS flags. Fails if the flags or their files are
    /// invalid.
    pub fn new(
        files: &TlsFlags,
        side: ListenerKind,
        policy: &TlsPolicy,
    ) -> Result<Acceptor, SetupError> {
        if files.cert_file.is_empty() || files.key_file.is_empty() {
            return Err(SetupError::Flags(format!(
                "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                files.key_file, files.cert_file
            )));
        }
        check_allowed_names(files).map_err(SetupError::Flags)?;
        let mut paths = vec![files.cert_file.clone(), files.key_file.clone()];
        if !files.trusted_ca_file.is_empty() {
            paths.push(files.trusted_ca_file.clone());
        }
        let checks_address = side == ListenerKind::Peers && !files.skip_client_san_verification;
        let crl = CrlFile::follow(&files.crl_file)?;
        let make = {
            let (files, policy, crl) = (files.clone(), policy.clone(), crl.clone());
            move |contents: &FileContents| {
                let config = |policy| server_config(contents, &files, side, policy, crl.clone());
                let fast_policy = policy.without_p384();
                Ok(ServerConfigs {
                    without_p384: config(&fast_policy)?.into(),
                    complete: config(&policy)?.into(),
                })
            }
        };
        let config = Reloadable::load(paths, make).map_err(SetupError::File)?;
        Ok(Acceptor { config, crl, checks_address, uses_cn_as_user: files.client_cert_auth })
    }

    /// Performs a handshake. The client can stall it indefinitely, so the caller must apply a
    /// timeout.
    pub async fn accept(&self, stream: PlainStream) -> io::Result<(Stream, RemoteInfo)> {
        let address = stream.remote_address();
        let configs = self.config.current().await?;
        if let Some(crl) = &self.crl {
            crl.refresh().await?;
        }
        let handshake = LazyConfigAcceptor::new(server::Acceptor::default(), stream).await?;
        let config = configs.choose(&handshake.client_hello());
        let stream = handshake.into_stream(config).await?;
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let (has_certificate, mut common_name) = (!certificates.is_empty(), None);
        if let Some(certificate) = certificates.first() {
            if let (true, Some(address)) = (self.checks_address, address) {
                let checked = verify::check_address(certificate, address.ip()).await;
                checked.map_err(io::Error::other)?;
            }
            if self.uses_cn_as_user {
                let parsed = Certificate::parse(certificate).map_err(io::Error::other)?;
                common_name = parsed.common_name.map(Arc::from);
            }
        }
        let stream = SecureStream::wrap(TlsStream::Server(stream), self.crl.as_ref())?;
        Ok((stream, RemoteInfo { secure: true, has_certificate, common_name, address: None }))
    }
}

/// Checks that at most one of the allowed-CN and allowed-hostname lists is set, as in etcd.
pub(super) fn check_allowed_names(files: &TlsFlags) -> Result<(), String> {
    if files.allowed_cns.is_empty() || files.allowed_hostnames.is_empty() {
        return Ok(());
    }
    Err(format!(
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns={:?}, hostnames={:?})",
        files.allowed_cns, files.allowed_hostnames
    ))
}

pub(super) fn allowed_names(files: &TlsFlags) -> AllowedNames {
    AllowedNames {
        common_names: files.allowed_cns.clone(),
        host_names: files.allowed_hostnames.clone(),
    }
}

/// Builds a server configuration from the contents of the certificate file, the key file and,
/// optionally, the CA file.
fn server_config(
    contents: &FileContents,
    files: &TlsFlags,
    side: ListenerKind,
    policy: &TlsPolicy,
    crl: Option<Arc<CrlFile>>,
) -> Result<ServerConfig, String> {
    let builder = ServerConfig::builder_with_provider(policy.provider.clone())
        .with_protocol_versions(&policy.versions)
        .map_err(|error| error.to_string())?;
    // As in etcd, a CA file alone is enough to require client certificates (mTLS).
    let requires_client_cert = files.client_cert_auth || contents.len() > 2;
    let builder = if requires_client_cert {
        let trusted = match contents.get(2) {
            Some(content) => certificates(content)?,
            // The system's CAs would admit anyone who owns a domain.
            None => return Err("client certificates cannot be verified without a CA file".into()),
        };
        let algorithms = policy.provider.signature_verification_algorithms;
        let trust_store = TrustStore::new(trusted);
        let (ca_names, allowed) = (trust_store.names(), allowed_names(files));
        if ca_names.is_empty() {
            return Err("none of the trusted certificates can be read".to_owned());
        }
        let verifier = ClientVerifier { trust_store, ca_names, allowed, crl, algorithms };
        builder.with_client_cert_verifier(Arc::new(verifier))
    } else {
        builder.with_no_client_auth()
    };
    let [chain, key, ..] = &contents[..] else { return Err("no certificate".to_owned()) };
    let mut config = builder.with_cert_resolver(Arc::new(identity(chain, key, policy)?));
    if side == ListenerKind::Clients {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    }
    if requires_client_cert {
        // Disable session resumption, because a resumed session would accept a certificate that has
        // since been revoked.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// The CA certificates in this machine's trust store.
pub(super) fn native_certificates() -> Result<Vec<CertificateDer<'static>>, String> {
    let loaded = rustls_native_certs::load_native_certs();
    if loaded.certs.is_empty() {
        return Err("this machine has no trusted CA certificates: specify a CA file".to_owned());
    }
    Ok(loaded.certs)
}
