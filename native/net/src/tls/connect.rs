//! The client's side of TLS handshakes.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, AlertDescription, ClientConfig};
use tokio_rustls::{TlsConnector, TlsStream};

use super::accept::{allowed_names, check_allowed_names, native_certificates};
use super::files;
use super::go_error_text;
use super::policy::TlsPolicy;
use super::reload::{FileContents, Reloadable};
use super::revocation::CrlFile;
use super::stream::SecureStream;
use super::verify::{AllowedNames, ServerTrust, ServerVerifier};
use super::x509::TrustStore;
use crate::socket::{PlainStream, Stream};
use crate::tls::SetupError;
use crate::tls::TlsFlags;

/// The client's certificate, and the CAs that it trusts. Paths that are not set are empty.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    pub cert_file: String,
    pub key_file: String,
    /// The CA file. If empty, the system's trust store is used.
    pub trusted_ca_file: String,
    /// Skips verification of the server's certificate.
    pub skip_verify: bool,
    /// The protocol to negotiate with ALPN, if any.
    pub protocol: Option<&'static str>,
}

/// Performs the client's side of handshakes.
#[derive(Debug)]
pub struct Connector {
    config: Reloadable<Arc<ClientConfig>>,
    /// Also applies to the peers that a member dials, because requests pass in both directions.
    crl: Option<Arc<CrlFile>>,
}

impl Connector {
    /// A connector without restrictions on the server's names.
    pub fn new(identity: Identity, policy: &TlsPolicy) -> Result<Connector, SetupError> {
        Connector::with_allowed_names(identity, AllowedNames::default(), policy)
    }

    /// Creates the connector with which a member dials its peers.
    pub fn for_peers(files: &TlsFlags, policy: &TlsPolicy) -> Result<Connector, SetupError> {
        if files.client_cert_file.is_empty() != files.client_key_file.is_empty() {
            return Err(SetupError::Flags(format!(
                "ClientKeyFile and ClientCertFile must both be present or both absent: key: {}, \
                 cert: {}]",
                files.client_key_file, files.client_cert_file
            )));
        }
        check_allowed_names(files).map_err(SetupError::Flags)?;
        let (cert_file, key_file) = match files.client_cert_file.as_str() {
            "" => (files.cert_file.clone(), files.key_file.clone()),
            _ => (files.client_cert_file.clone(), files.client_key_file.clone()),
        };
        let identity = Identity {
            cert_file,
            key_file,
            trusted_ca_file: files.trusted_ca_file.clone(),
            skip_verify: files.auto,
            protocol: None,
        };
        let connector = Connector::with_allowed_names(identity, allowed_names(files), policy)?;
        Ok(Connector { crl: CrlFile::follow(&files.crl_file)?, ..connector })
    }

    fn with_allowed_names(
        identity: Identity,
        allowed: AllowedNames,
        policy: &TlsPolicy,
    ) -> Result<Connector, SetupError> {
        let mut paths = Vec::new();
        if !identity.cert_file.is_empty() {
            paths.extend([identity.cert_file.clone(), identity.key_file.clone()]);
        }
        if !identity.trusted_ca_file.is_empty() {
            paths.push(identity.trusted_ca_file.clone());
        }
        let policy = policy.clone();
        let make = move |contents: &FileContents| {
            client_config(contents, &identity, &allowed, &policy).map(Arc::new)
        };
        let config = Reloadable::load(paths, make).map_err(SetupError::File)?;
        Ok(Connector { config, crl: None })
    }

    /// Performs a handshake with the server at `host`. The caller must apply a timeout.
    pub async fn connect(&self, stream: PlainStream, host: &str) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(self.config.current().await?);
        if let Some(crl) = &self.crl {
            crl.refresh().await?;
        }
        let connected = connector.connect(name, stream).await;
        let stream = connected
            .map_err(|error| io::Error::new(handshake_error_kind(&error), go_error_text(&error)))?;
        SecureStream::wrap(TlsStream::Client(stream), self.crl.as_ref())
    }
}

/// The `ErrorKind` of a handshake error: `Unsupported` if the server rejects the protocol (ALPN).
fn handshake_error_kind(error: &io::Error) -> io::ErrorKind {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            io::ErrorKind::Unsupported
        }
        _ => error.kind(),
    }
}

/// Builds a client configuration from the contents of the certificate and key files, if set,
/// followed by those of the CA file, if set.
fn client_config(
    contents: &FileContents,
    identity: &Identity,
    allowed: &AllowedNames,
    policy: &TlsPolicy,
) -> Result<ClientConfig, String> {
    let identity_files = if identity.cert_file.is_empty() { 0 } else { 2 };
    let trusted = match contents.get(identity_files) {
        _ if identity.skip_verify => Ok(Vec::new()),
        Some(content) => Ok(files::certificates(content)?),
        // A failure to load the system's trust store is deferred until the first handshake, because
        // a member that never dials with TLS must start even on a machine without CA certificates.
        None => native_certificates(),
    };
    let algorithms = policy.provider.signature_verification_algorithms;
    let trust = match trusted {
        _ if identity.skip_verify => ServerTrust::Any,
        Ok(trusted) => ServerTrust::Verified(TrustStore::new(trusted)),
        Err(reason) => ServerTrust::None(reason),
    };
    let verifier = ServerVerifier { trust, allowed: allowed.clone(), algorithms };
    let builder = ClientConfig::builder_with_provider(policy.provider.clone())
        .with_protocol_versions(&policy.versions)
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &contents[..identity_files] {
        [chain, key] => {
            builder.with_client_cert_resolver(Arc::new(files::identity(chain, key, policy)?))
        }
        _ => builder.with_no_client_auth(),
    };
    config.alpn_protocols.extend(identity.protocol.map(|name| name.as_bytes().to_vec()));
    Ok(config)
}
