//! Decides whether a certificate is valid, by the rules of Go's `crypto/x509`, which etcd uses.
//!
//! [`TrustStore::verify`] is the only place where a chain is validated, for clients, peers and
//! servers. The crate `der` decodes the structures that `asn1` declares, and AWS-LC verifies
//! signatures. The chain verifiers of webpki and AWS-LC are not used: each accepts chains that Go
//! rejects, and rejects chains that Go accepts.
//!
//! Invariant: a chain is rejected if etcd 3.5 (Go 1.16) or etcd 3.7 (Go 1.26) rejects it.

mod algorithms;
mod asn1;
mod certificate;
mod chain;
mod extensions;
mod name_constraints;
mod names;
mod policies;
mod revocation_list;

pub(super) use self::certificate::Certificate;
pub use self::certificate::public_key;
pub(super) use self::certificate::validity_period;
pub(super) use self::chain::{KeyPurpose, TrustStore};
pub(super) use self::revocation_list::{RevocationList, SerialNumber};

/// Why a certificate is rejected. The messages start like Go's, because users search for those.
#[derive(Debug, thiserror::Error)]
pub(super) enum CertRejection {
    #[error("x509: malformed certificate: {0}")]
    Encoding(#[from] der::Error),
    #[error("x509: malformed certificate: {0}")]
    Malformed(&'static str),
    #[error("x509: certificate signed by unknown authority")]
    UnknownAuthority,
    #[error("x509: certificate has expired or is not yet valid")]
    Expired,
    #[error("x509: unhandled critical extension {0}")]
    CriticalExtension(String),
    #[error(
        "x509: certificate is not authorized to sign other certificates (create the CA certificate \
         with basicConstraints=CA:TRUE and keyUsage=keyCertSign)"
    )]
    NotAnAuthority,
    #[error("x509: too many intermediates for path length constraint")]
    PathLength,
    #[error(
        "x509: certificate specifies an incompatible key usage (sign it again with \
         extendedKeyUsage={0}, or with serverAuth,clientAuth for both)"
    )]
    Usage(&'static str),
    #[error(
        "x509: cannot verify signature: insecure algorithm (sign the certificate again with \
         SHA-256, as `openssl x509 -req -sha256` does)"
    )]
    Algorithm,
    #[error(
        "x509: unsupported public key (make an RSA key of 2048 bits, or one on P-256, and a new \
         certificate for it)"
    )]
    Key,
    #[error(
        "x509: a root or intermediate certificate is not authorized to sign for this name: {0}"
    )]
    NameConstraint(String),
    #[error("x509: no valid chains built: invalid policies")]
    Policies,
    #[error("x509: the chain needs too many {0}")]
    Limit(&'static str),
    #[error("x509: certificate is valid for {valid}, not {wanted}")]
    OtherHost { valid: String, wanted: String },
    #[error(
        "x509: certificate relies on legacy Common Name field, use SANs instead (sign it again \
         with subjectAltName=DNS:HOST,IP:ADDRESS)"
    )]
    NoHost,
}

type Result<T> = std::result::Result<T, CertRejection>;

/// Fails with `rejection` unless `condition` holds.
fn require(condition: bool, rejection: CertRejection) -> Result<()> {
    if condition { Ok(()) } else { Err(rejection) }
}
