//! Verifies certificates.
//!
//! First a [trusted CA](TrustStore) must have signed the certificate. Then etcd's additional checks
//! apply: allowed common names and host names, the certificate revocation list (CRL), and whether a
//! peer's address matches its certificate.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use tokio_rustls::rustls;

use super::aws_lc;
use super::revocation::CrlFile;
use super::x509::{CertRejection, Certificate, KeyPurpose, TrustStore, public_key};
use crate::dns;

/// Allow-lists that restrict which CA-signed certificates are accepted.
#[derive(Clone, Debug, Default)]
pub(super) struct AllowedNames {
    /// Allowed common names. If empty, any is allowed.
    pub(super) common_names: Vec<String>,
    /// Allowed host names. If empty, any is allowed.
    pub(super) host_names: Vec<String>,
}

impl AllowedNames {
    fn check(&self, certificate: &Certificate<'_>) -> Result<(), Error> {
        let is_allowed = if !self.common_names.is_empty() {
            certificate.common_name.as_ref().is_some_and(|name| self.common_names.contains(name))
        } else if !self.host_names.is_empty() {
            self.host_names.iter().any(|name| certificate.names().check_host(name).is_ok())
        } else {
            true
        };
        if is_allowed { Ok(()) } else { reject("client certificate authentication failed") }
    }
}

impl From<CertRejection> for Error {
    /// The `Error` variant determines which TLS alert is sent to the remote end.
    fn from(rejection: CertRejection) -> Error {
        Error::InvalidCertificate(match rejection {
            CertRejection::UnknownAuthority => CertificateError::UnknownIssuer,
            CertRejection::Expired => CertificateError::Expired,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

/// Parses every certificate presented in the handshake. As in Go, each must be well-formed, even if
/// no chain needs it.
fn parse_all<'a>(sent: &'a [CertificateDer<'_>]) -> Result<Vec<Certificate<'a>>, CertRejection> {
    sent.iter().map(|der| Certificate::parse(der)).collect()
}

fn reject<T>(text: impl AsRef<str>) -> Result<T, Error> {
    let other = OtherError(Arc::new(io::Error::other(text.as_ref())));
    Err(CertificateError::Other(other).into())
}

/// Verifies the signature of a handshake, which must use one of the `offered` schemes.
fn verify_handshake(
    offered: &[SignatureScheme],
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = public_key(certificate).ok_or(CertificateError::BadEncoding)?;
    let is_valid = offered.contains(&signed.scheme)
        && aws_lc::verify_signature(&key, signed.scheme, message, signed.signature());
    is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into())
}

/// The schemes for TLS 1.3, which supports RSA only with PSS.
fn without_pkcs1(schemes: Vec<SignatureScheme>) -> Vec<SignatureScheme> {
    let is_pkcs1 = |scheme: &SignatureScheme| {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        [RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512].contains(scheme)
    };
    schemes.into_iter().filter(|scheme| !is_pkcs1(scheme)).collect()
}

/// Generates the signature verification methods that rustls requires of both the client and the
/// server verifier.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_handshake(&self.supported_verify_schemes(), message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let offered = without_pkcs1(self.supported_verify_schemes());
            verify_handshake(&offered, message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

/// Verifies client certificates, which are mandatory (mTLS).
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) trust_store: TrustStore,
    /// The subject names of the trusted CAs, sent to clients as hints.
    pub(super) ca_names: Vec<DistinguishedName>,
    pub(super) allowed: AllowedNames,
    pub(super) crl: Option<Arc<CrlFile>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.ca_names
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (leaf, intermediates) = (Certificate::parse(end_entity)?, parse_all(intermediates)?);
        self.trust_store.verify(&leaf, &intermediates, KeyPurpose::Client, now)?;
        self.allowed.check(&leaf)?;
        if let Some(crl) = &self.crl {
            let chain = std::iter::once(&leaf).chain(&intermediates);
            crl.check(&Vec::from_iter(chain.map(Certificate::serial_number))).or_else(reject)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

/// Which CAs are trusted for a server's certificate.
#[derive(Debug)]
pub(super) enum ServerTrust {
    /// Every certificate is accepted.
    Any,
    Verified(TrustStore),
    /// No certificate is accepted. Contains the error message.
    None(String),
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: ServerTrust,
    pub(super) allowed: AllowedNames,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (leaf, intermediates) = (Certificate::parse(end_entity)?, parse_all(intermediates)?);
        match &self.trust {
            ServerTrust::Any => {}
            ServerTrust::Verified(trust_store) => {
                trust_store.verify(&leaf, &intermediates, KeyPurpose::Server, now)?;
                leaf.names().check_host(&server_name.to_str())?;
            }
            ServerTrust::None(reason) => return reject(reason),
        }
        self.allowed.check(&leaf)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

/// Formats the reason for rejecting a certificate with Go's wording.
pub(super) fn go_error_text(error: &CertificateError) -> String {
    let message = match error {
        CertificateError::UnknownIssuer => CertRejection::UnknownAuthority.to_string(),
        CertificateError::Expired => CertRejection::Expired.to_string(),
        CertificateError::Other(OtherError(cause)) => cause.to_string(),
        other => other.to_string(),
    };
    format!("tls: failed to verify certificate: {message}")
}

/// Fails unless a SAN of `certificate` matches `address`: either the IP itself, or a host name that
/// matches by reverse or forward DNS lookup. A certificate without SANs passes.
pub(super) async fn check_address(
    certificate: &CertificateDer<'_>,
    address: IpAddr,
) -> Result<(), String> {
    // A dual-stack listener sees IPv4 as ::ffff:a.b.c.d, which no certificate names.
    let address = address.to_canonical();
    let certificate = Certificate::parse(certificate).map_err(|error| error.to_string())?;
    let names = certificate.names().dns_names();
    match certificate.names().check_host(&address.to_string()) {
        Ok(()) | Err(CertRejection::NoHost) => return Ok(()),
        Err(error) if names.is_empty() => return Err(error.to_string()),
        Err(_) => {}
    }
    let matches = |own: &String| {
        names.iter().any(|name| match name.strip_prefix('*') {
            Some(suffix) => suffix.starts_with('.') && own.ends_with(suffix),
            None => !name.is_empty() && own == name,
        })
    };
    // Run the lookups concurrently, because each can take seconds.
    let mut lookups = FuturesUnordered::new();
    lookups.push(dns::lookup_names(address).map(|found| found.iter().any(matches)).boxed());
    for name in names.iter().filter(|name| !name.is_empty() && !name.starts_with('*')) {
        lookups.push(
            dns::lookup_host(name, 0)
                .map(|found| found.unwrap_or_default().iter().any(|it| it.ip() == address))
                .boxed(),
        );
    }
    while let Some(is_match) = lookups.next().await {
        if is_match {
            return Ok(());
        }
    }
    Err(format!("tls: \"{address}\" does not match any of DNSNames {names:?}"))
}
