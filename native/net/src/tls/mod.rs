//! TLS for clients and peers, as server and as client (TLS-01, TLS-02).
//!
//! [`Acceptor`] is the server's side. [`Connector`] is the client's side: for `coracle ctl`, and
//! for a member that dials another one. They share these modules:
//!
//! - `policy`: versions and cipher suites, with Go's names.
//! - `reload`: certificates, keys and CA files are reread for every handshake, so rotating them
//!   only requires replacing the files. A file is parsed again only if its content has changed.
//! - `files`: certificates and keys, in the usual file formats.
//! - `x509`: whether a certificate and its chain are valid, by Go's rules.
//! - `aws_lc`: calls into the C library, mainly for signatures.
//! - `verify`: etcd's additional checks: allowed names and addresses.
//! - `revocation`, `stream`: certificate revocation lists (CRLs), which also end open connections.
//! - `self_signed`: `--auto-tls`.
//!
//! The TLS library is rustls with aws-lc-rs, the only one of its two crypto providers that supports
//! P-521. etcd's `--auto-tls` generates keys on that curve and stores them in the data directory.
//!
//! Invariants: nothing here blocks other connections. A handshake is part of its own connection's
//! task (handshakes with peers have a thread of their own), and files are read on threads that may
//! block. If a changed file cannot be used, one warning is logged and the previous content stays in
//! use, except for a CRL, without which no connection is accepted.

mod accept;
mod aws_lc;
mod connect;
mod files;
pub mod pem;
mod policy;
mod reload;
mod revocation;
mod self_signed;
mod stream;
mod test_ca;
#[cfg(test)]
mod tests;
mod verify;
mod x509;

use std::io;
use std::ops::RangeInclusive;

use tokio_rustls::rustls::{self, AlertDescription};

pub use self::accept::{Acceptor, ListenerKind};
pub use self::connect::{Connector, Identity};
pub use self::policy::TlsPolicy;
pub use self::revocation::check_crl_file;
pub use self::self_signed::self_signed;
pub use self::stream::SecureStream;
pub use self::test_ca::TestCertificates;
pub use self::x509::public_key;

/// An error in setting up TLS. The messages match etcd's.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// Flags that are invalid, or contradict each other.
    #[error("{0}")]
    Flags(String),
    /// A file that cannot be read, parsed or created.
    #[error("{0}")]
    File(String),
}

/// The validity period, in Unix seconds, of the earliest-expiring certificate in a file; `None` if
/// the file cannot be read.
pub fn earliest_expiring_validity(path: &str) -> Option<RangeInclusive<i64>> {
    let certificates = files::certificates(&reload::read_file(path).ok()?).ok()?;
    certificates.iter().filter_map(|der| x509::validity_period(der)).min_by_key(|it| *it.end())
}

/// The common name of the first certificate in a file, if it has one and can be read.
pub fn common_name(path: &str) -> Option<String> {
    let chain = files::chain(&reload::read_file(path).ok()?).ok()?;
    x509::Certificate::parse(chain.first()?).ok()?.common_name
}

/// Formats a connection error. Certificate errors use etcd's wording.
pub fn go_error_text(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::AlertReceived(
            AlertDescription::AccessDenied
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA,
        )) => "remote error: tls: bad certificate".to_owned(),
        Some(rustls::Error::InvalidCertificate(error)) => verify::go_error_text(error),
        _ => go_system_error_text(error),
    }
}

/// Formats an OS error as Go does, because tools search logs for that form: lower case, without the
/// error number.
pub fn go_system_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    match error.raw_os_error() {
        Some(_) => text.split(" (os error").next().unwrap_or_default().to_lowercase(),
        None => text,
    }
}

/// The TLS flags for one side (clients or peers). Paths that are not set are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFlags {
    pub cert_file: String,
    pub key_file: String,
    pub client_cert_file: String,
    pub client_key_file: String,
    pub client_cert_auth: bool,
    pub trusted_ca_file: String,
    pub crl_file: String,
    pub allowed_cns: Vec<String>,
    pub allowed_hostnames: Vec<String>,
    pub auto: bool,
    /// Whether to skip checking a caller's address against its certificate's SANs. Applies only to
    /// peers.
    pub skip_client_san_verification: bool,
}
