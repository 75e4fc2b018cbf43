//! The server's side of a handshake.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::files::{certificates, identity};
use super::policy::Policy;
use super::reload::{Contents, Reloaded};
use super::verify::{self, Allowed, ClientVerifier, Revoked};
use super::x509::{Authorities, Certificate};
use crate::socket::Remote;
use crate::socket::{PlainStream, Stream};
use crate::tls::SetupError;
use crate::tls::TlsFlags;

/// Which callers an acceptor serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The protocol is negotiated: HTTP/2 or HTTP/1.1.
    Clients,
    /// There is one protocol, and a peer's address must match its certificate.
    Peers,
}

/// Performs the server's side of handshakes.
#[derive(Debug)]
pub struct Acceptor {
    config: Reloaded<Arc<ServerConfig>>,
    revoked: Option<Arc<Revoked>>,
    checks_address: bool,
    /// Whether a certificate's common name identifies a user: only with `client-cert-auth`.
    names_users: bool,
}

impl Acceptor {
    /// An acceptor with the flags of one side; the error says what is wrong with them or their
    /// files.
    pub fn new(files: &TlsFlags, side: Side, policy: &Policy) -> Result<Acceptor, SetupError> {
        if files.cert_file.is_empty() || files.key_file.is_empty() {
            return Err(SetupError::Flags(format!(
                "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                files.key_file, files.cert_file
            )));
        }
        check_allowed(files).map_err(SetupError::Flags)?;
        let mut paths = vec![files.cert_file.clone(), files.key_file.clone()];
        if !files.trusted_ca_file.is_empty() {
            paths.push(files.trusted_ca_file.clone());
        }
        let checks_address = side == Side::Peers && !files.skip_client_san_verification;
        let revoked = match files.crl_file.as_str() {
            "" => None,
            path => Some(Arc::new(Revoked::new(path))),
        };
        let make = {
            let (files, policy, revoked) = (files.clone(), policy.clone(), revoked.clone());
            move |contents: &Contents| {
                server_config(contents, &files, side, &policy, revoked.clone()).map(Arc::new)
            }
        };
        let config = Reloaded::load(paths, make).map_err(SetupError::File)?;
        Ok(Acceptor { config, revoked, checks_address, names_users: files.client_cert_auth })
    }

    /// Performs a handshake. It may take as long as the client wants, so the caller needs a time
    /// limit.
    pub async fn accept(&self, stream: PlainStream) -> io::Result<(Stream, Remote)> {
        let address = stream.remote_address();
        let config = self.config.current().await?;
        if let Some(revoked) = &self.revoked {
            revoked.refresh().await?;
        }
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let mut common_name = None;
        if let Some(certificate) = certificates.first() {
            if let (true, Some(address)) = (self.checks_address, address) {
                let checked = verify::check_address(certificate, address.ip()).await;
                checked.map_err(io::Error::other)?;
            }
            if self.names_users {
                let parsed = Certificate::parse(certificate).map_err(io::Error::other)?;
                common_name = parsed.common_name.map(Arc::from);
            }
        }
        let stream = Stream::Secure(Box::new(TlsStream::Server(stream)));
        Ok((stream, Remote { secure: true, common_name, address: None }))
    }
}

/// As in etcd, only one of the two lists may be set.
pub(super) fn check_allowed(files: &TlsFlags) -> Result<(), String> {
    if files.allowed_cns.is_empty() || files.allowed_hostnames.is_empty() {
        return Ok(());
    }
    Err(format!(
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns={:?}, hostnames={:?})",
        files.allowed_cns, files.allowed_hostnames
    ))
}

pub(super) fn allowed(files: &TlsFlags) -> Allowed {
    Allowed { common_names: files.allowed_cns.clone(), host_names: files.allowed_hostnames.clone() }
}

/// A server configuration from the contents of the certificate, the key and, if there is a third,
/// the authorities.
fn server_config(
    contents: &Contents,
    files: &TlsFlags,
    side: Side,
    policy: &Policy,
    revoked: Option<Arc<Revoked>>,
) -> Result<ServerConfig, String> {
    let builder = ServerConfig::builder_with_provider(policy.provider.clone())
        .with_protocol_versions(&policy.versions)
        .map_err(|error| error.to_string())?;
    // As in etcd, a file of authorities is enough to require client certificates.
    let demands = files.client_cert_auth || contents.len() > 2;
    let builder = if demands {
        let trusted = match contents.get(2) {
            Some(content) => certificates(content)?,
            None => native_certificates()?,
        };
        let algorithms = policy.provider.signature_verification_algorithms;
        let authorities = Authorities::new(trusted);
        let (names, allowed) = (authorities.names(), allowed(files));
        if names.is_empty() {
            return Err("none of the trusted certificates can be read".to_owned());
        }
        let verifier = ClientVerifier { authorities, names, allowed, revoked, algorithms };
        builder.with_client_cert_verifier(Arc::new(verifier))
    } else {
        builder.with_no_client_auth()
    };
    let [chain, key, ..] = &contents[..] else { return Err("no certificate".to_owned()) };
    let mut config = builder.with_cert_resolver(Arc::new(identity(chain, key, policy)?));
    if side == Side::Clients {
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    }
    if demands {
        // Without resumption, because a resumed session would accept a certificate that was revoked
        // meanwhile.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// The authorities that this machine trusts.
pub(super) fn native_certificates() -> Result<Vec<CertificateDer<'static>>, String> {
    let loaded = rustls_native_certs::load_native_certs();
    if loaded.certs.is_empty() {
        return Err("this machine has no trusted CA certificates: specify a CA file".to_owned());
    }
    Ok(loaded.certs)
}
