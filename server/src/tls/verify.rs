//! Verifies certificates.
//!
//! First an [authority](Authorities) must have signed the certificate. Then come etcd's further
//! checks: allowed common names and host names, a list of revoked certificates, and whether a
//! peer's address matches its certificate.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::task::spawn_blocking;
use tokio_rustls::rustls;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::{CertRevocationList, EndEntityCert, OwnedCertRevocationList};

use super::authorities::Authorities;
use super::aws_lc::{self, Purpose};
use super::certificate::{Fields, common_name};
use super::files::plain;
use super::reload::read_file;

/// Which of the certificates that an authority has signed are accepted.
#[derive(Clone, Debug, Default)]
pub(super) struct Allowed {
    /// All are allowed if this is empty.
    pub(super) common_names: Vec<String>,
    /// All are allowed if this is empty.
    pub(super) host_names: Vec<String>,
}

impl Allowed {
    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let is_allowed = if !self.common_names.is_empty() {
            common_name(certificate).is_some_and(|name| self.common_names.contains(&name))
        } else if !self.host_names.is_empty() {
            self.host_names.iter().any(|name| is_for(certificate, name))
        } else {
            true
        };
        if is_allowed { Ok(()) } else { refuse("client certificate authentication failed") }
    }
}

/// Whether `certificate` is valid for the host or address `name`.
fn is_for(certificate: &CertificateDer<'_>, name: &str) -> bool {
    let (Ok(parsed), Ok(name)) =
        (ParsedCertificate::try_from(certificate), ServerName::try_from(name))
    else {
        return false;
    };
    verify_server_name(&parsed, &name).is_ok()
}

/// Go's error for a server certificate that has only a common name.
const NAMELESS: &str = "x509: certificate relies on legacy Common Name field, use SANs instead \
                        (sign it again with subjectAltName=DNS:HOST,IP:ADDRESS)";

fn refuse<T>(text: impl AsRef<str>) -> Result<T, Error> {
    let other = OtherError(Arc::new(io::Error::other(text.as_ref())));
    Err(CertificateError::Other(other).into())
}

/// The list of revoked certificates, which is read again before every handshake.
#[derive(Debug)]
pub(super) struct Revoked {
    path: String,
    /// Held while the file is read.
    reading: Arc<tokio::sync::Mutex<()>>,
    parsed: Mutex<Result<Parsed, String>>,
}

/// The file's last content, and the list in it.
type Parsed = (Vec<u8>, CertRevocationList<'static>);

impl Revoked {
    pub(super) fn new(path: &str) -> Revoked {
        let parsed = Mutex::new(Err(format!("{path} was not read yet")));
        Revoked { path: path.to_owned(), reading: Arc::default(), parsed }
    }

    /// Reads the file on a thread that may block. Fails only when the runtime ends: other errors
    /// are reported by [`Revoked::check`].
    pub(super) async fn refresh(self: &Arc<Self>) -> io::Result<()> {
        let reading = self.reading.clone().lock_owned().await;
        let revoked = self.clone();
        let read = move || {
            let _reading = reading;
            revoked.read();
        };
        Ok(spawn_blocking(read).await?)
    }

    fn read(&self) {
        let parsed = match read_file(&self.path) {
            Ok(content) if self.parsed().as_ref().is_ok_and(|(had, _)| *had == content) => return,
            Ok(content) => revocation_list(&content)
                .map(|list| (content, list))
                .map_err(|error| format!("{}: {error}", self.path)),
            Err(error) => Err(error),
        };
        *self.parsed() = parsed;
    }

    fn parsed(&self) -> MutexGuard<'_, Result<Parsed, String>> {
        self.parsed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if one of `certificates` is revoked or the list could not be read: without the list, a
    /// revoked certificate could be accepted.
    fn check<'a>(
        &self,
        certificates: impl Iterator<Item = &'a CertificateDer<'a>>,
    ) -> Result<(), Error> {
        let parsed = self.parsed();
        let (_, list) = parsed.as_ref().or_else(refuse)?;
        for certificate in certificates {
            let Some(Fields { serial, .. }) = Fields::of(certificate) else {
                return Err(CertificateError::BadEncoding.into());
            };
            if !matches!(list.find_serial(serial), Ok(None)) {
                let digits: String = serial.iter().map(|byte| format!("{byte:02x}")).collect();
                return refuse(format!("transport: certificate serial {digits} revoked"));
            }
        }
        Ok(())
    }
}

/// Parses a list in PEM or DER.
fn revocation_list(content: &[u8]) -> Result<CertRevocationList<'static>, String> {
    let der = CertificateRevocationListDer::from_pem_slice(&plain(content)).map(|der| der.to_vec());
    let der = der.as_deref().unwrap_or(content);
    OwnedCertRevocationList::from_der(der)
        .map(CertRevocationList::from)
        .map_err(|error| format!("not a certificate revocation list: {error}"))
}

/// The result for a handshake's signature. If rustls has rejected it, it is checked by Go's rules,
/// because rustls cannot read the keys of some certificates that Go accepts.
fn or_by_go(
    verified: Result<HandshakeSignatureValid, Error>,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    offered: &[SignatureScheme],
) -> Result<HandshakeSignatureValid, Error> {
    verified.or_else(|error| {
        let is_valid = |fields: Fields<'_>| {
            let (scheme, signature) = (signature.scheme, signature.signature());
            aws_lc::verify_signature(fields.public_key, scheme, message, signature)
        };
        let is_offered = offered.contains(&signature.scheme);
        match is_offered && Fields::of(certificate).is_some_and(is_valid) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(error),
        }
    })
}

fn verify_tls12_signature(
    algorithms: &WebPkiSupportedAlgorithms,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let verified = crypto::verify_tls12_signature(message, certificate, signature, algorithms);
    let offered = algorithms.supported_schemes();
    or_by_go(verified, message, certificate, signature, &offered)
}

fn verify_tls13_signature(
    algorithms: &WebPkiSupportedAlgorithms,
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let verified = crypto::verify_tls13_signature(message, certificate, signature, algorithms);
    let offered = without_pkcs1(algorithms.supported_schemes());
    or_by_go(verified, message, certificate, signature, &offered)
}

/// The schemes for TLS 1.3, which supports RSA only with PSS.
fn without_pkcs1(schemes: Vec<SignatureScheme>) -> Vec<SignatureScheme> {
    let is_pkcs1 = |scheme: &SignatureScheme| {
        use SignatureScheme::{RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512};
        [RSA_PKCS1_SHA256, RSA_PKCS1_SHA384, RSA_PKCS1_SHA512].contains(scheme)
    };
    schemes.into_iter().filter(|scheme| !is_pkcs1(scheme)).collect()
}

/// Verifies the certificates of clients, which are required.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) authorities: Authorities,
    /// The names of the authorities.
    pub(super) names: Vec<DistinguishedName>,
    pub(super) allowed: Allowed,
    pub(super) revoked: Option<Arc<Revoked>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.names
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.authorities.verify(end_entity, intermediates, Purpose::Client, now)?;
        self.allowed.check(end_entity)?;
        if let Some(revoked) = &self.revoked {
            revoked.check(std::iter::once(end_entity).chain(intermediates))?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(&self.algorithms, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(&self.algorithms, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The authorities from which a server's certificate may come.
#[derive(Debug)]
pub(super) enum Chains {
    /// Every certificate is accepted.
    Any,
    Verified(Authorities),
    /// No certificate is accepted, for this reason.
    None(String),
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) chains: Chains,
    pub(super) allowed: Allowed,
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
        match &self.chains {
            Chains::Any => {}
            Chains::Verified(authorities) => {
                authorities.verify(end_entity, intermediates, Purpose::Server, now)?;
                // Certificates of other versions than 3 have no names.
                let parsed = ParsedCertificate::try_from(end_entity);
                verify_server_name(&parsed.or_else(|_| refuse(NAMELESS))?, server_name)?;
            }
            Chains::None(reason) => return refuse(reason),
        }
        self.allowed.check(end_entity)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(&self.algorithms, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(&self.algorithms, message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Why a certificate was rejected, with Go's text.
pub(super) fn told(error: &CertificateError) -> String {
    let said = match error {
        CertificateError::UnknownIssuer => {
            "x509: certificate signed by unknown authority".to_owned()
        }
        CertificateError::Expired => "x509: certificate has expired or is not yet valid".to_owned(),
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            NAMELESS.to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<_> = presented.iter().map(|name| bare(name)).collect();
            format!(
                "x509: certificate is valid for {}, not {}",
                names.join(", "),
                expected.to_str()
            )
        }
        CertificateError::Other(OtherError(cause)) => cause.to_string(),
        other => other.to_string(),
    };
    format!("tls: failed to verify certificate: {said}")
}

/// A name in a certificate, without the surrounding `IpAddress(127.0.0.1)` or
/// `DnsName("localhost")`.
fn bare(presented: &str) -> &str {
    let inner = presented.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.unwrap_or(presented).trim_matches('"')
}

/// The addresses among a certificate's names.
fn addresses_of(presented: &[String]) -> Vec<&str> {
    let names = presented.iter();
    names.filter_map(|name| name.strip_prefix("IpAddress(")?.strip_suffix(')')).collect()
}

/// Fails unless `certificate` covers `address`: it names the address itself, a host name to which
/// the address resolves, or one that resolves to the address. A certificate without names passes.
pub(super) async fn check_address(
    certificate: &CertificateDer<'_>,
    address: IpAddr,
) -> Result<(), String> {
    // A listener for both families sees IPv4 as ::ffff:a.b.c.d, which no certificate names.
    let address = address.to_canonical();
    let presented = {
        let parsed = match EndEntityCert::try_from(certificate) {
            // Only version 3 has names.
            Err(webpki::Error::UnsupportedCertVersion) => return Ok(()),
            parsed => parsed.map_err(|error| error.to_string())?,
        };
        match parsed.verify_is_valid_for_subject_name(&address.into()) {
            Ok(()) => return Ok(()),
            // The names that the certificate has instead. Names that are neither hosts nor
            // addresses do not count.
            Err(webpki::Error::CertNotValidForName(found)) => found.presented,
            Err(error) => return Err(error.to_string()),
        }
    };
    // Addresses are often listed as host names, where webpki does not look for them.
    let names = presented.iter().filter(|name| name.starts_with("DnsName("));
    let names: Vec<_> = names.map(|name| bare(name).to_owned()).collect();
    if names.is_empty() {
        let is_host = |name: &String| name.starts_with("IpAddress") || name.starts_with("DnsName");
        if !presented.iter().any(is_host) {
            return Ok(());
        }
        let valid = addresses_of(&presented).join(", ");
        return Err(format!("x509: certificate is valid for {valid}, not {address}"));
    }
    // This may ask a DNS server, and block for seconds.
    let reverse = spawn_blocking(move || dns_lookup::lookup_addr(&address)).await;
    let own_name = reverse.ok().and_then(Result::ok).unwrap_or_default();
    let own_name = own_name.trim_end_matches('.');
    for name in &names {
        let is_own = match name.strip_prefix('*') {
            Some(suffix) => own_name.ends_with(suffix),
            None => own_name == name,
        };
        if is_own {
            return Ok(());
        }
    }
    for name in names.iter().filter(|name| !name.starts_with('*')) {
        if let Ok(mut found) = tokio::net::lookup_host((name.as_str(), 0)).await
            && found.any(|found| found.ip() == address)
        {
            return Ok(());
        }
    }
    Err(format!("tls: \"{address}\" does not match any of DNSNames {names:?}"))
}
