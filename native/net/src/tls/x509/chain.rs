//! Searches for a valid chain from a certificate to a trusted one.

use der::Encode;
use tokio_rustls::rustls::DistinguishedName;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::subject;
use super::{CertRejection, Certificate, Result, policies, require};

/// Go's limit on signature checks in one search. It also bounds the depth of the search.
const SIGNATURE_CHECKS_MAX: usize = 100;

const ANY_PURPOSE: &[i32] = &[2, 5, 29, 37, 0];
const SERVER_AUTH: &[i32] = &[1, 3, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[i32] = &[1, 3, 6, 1, 5, 5, 7, 3, 2];

/// The purpose for which a certificate is presented.
#[derive(Clone, Copy)]
pub(in crate::tls) enum KeyPurpose {
    Client,
    Server,
}

/// The trusted CA certificates. Each can be a trust anchor, whether or not it is self-signed.
#[derive(Debug)]
pub(in crate::tls) struct TrustStore(Vec<Root>);

/// A trust anchor. It is parsed lazily, so that a parse error is reported as the reason for
/// rejecting a chain that needs it.
#[derive(Debug)]
struct Root {
    subject: Vec<u8>,
    der: CertificateDer<'static>,
}

impl TrustStore {
    pub(in crate::tls) fn new(trusted: Vec<CertificateDer<'static>>) -> TrustStore {
        let root = |der: CertificateDer<'static>| Some(Root { subject: subject(&der)?, der });
        TrustStore(trusted.into_iter().filter_map(root).collect())
    }

    /// The CAs' subject names, by which clients choose a certificate.
    pub(in crate::tls) fn names(&self) -> Vec<DistinguishedName> {
        self.0.iter().map(|root| root.subject.clone().into()).collect()
    }

    /// Fails unless `leaf` is trusted, or has a valid chain to a trusted certificate, directly or
    /// through some of the `intermediates`.
    pub(in crate::tls) fn verify(
        &self,
        leaf: &Certificate<'_>,
        intermediates: &[Certificate<'_>],
        purpose: KeyPurpose,
        now: UnixTime,
    ) -> Result<()> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        leaf.check_usable(now)?;
        if self.0.iter().any(|root| *root.der == *leaf.der) {
            return check_chain(&[leaf], purpose);
        }
        ChainSearch { roots: &self.0, intermediates, purpose, now, signature_checks: 0 }
            .extend_to_root(&[], leaf)
    }
}

/// A depth-first search for a chain. Several certificates may match an issuer's name, and each is
/// tried.
struct ChainSearch<'a> {
    roots: &'a [Root],
    intermediates: &'a [Certificate<'a>],
    purpose: KeyPurpose,
    now: i64,
    signature_checks: usize,
}

impl ChainSearch<'_> {
    /// Tries to extend the partial chain, `below` followed by `last`, to a trusted root.
    fn extend_to_root(&mut self, below: &[&Certificate<'_>], last: &Certificate<'_>) -> Result<()> {
        let chain = [below, &[last]].concat();
        let issuer = last.body.issuer.to_der()?;
        let mut reasons = Vec::new();
        for root in self.roots.iter().filter(|root| root.subject == issuer) {
            let checked = Certificate::parse(&root.der).and_then(|root| {
                self.check_issuer(&chain, &root, true)?;
                check_chain(&[&chain[..], &[&root]].concat(), self.purpose)
            });
            let Err(reason) = checked else { return Ok(()) };
            reasons.push(reason);
        }
        for next in self.intermediates.iter().filter(|one| one.body.subject == last.body.issuer) {
            let checked = self.check_issuer(&chain, next, false);
            let Err(reason) = checked.and_then(|()| self.extend_to_root(&chain, next)) else {
                return Ok(());
            };
            reasons.push(reason);
        }
        let specific =
            reasons.into_iter().find(|one| !matches!(one, CertRejection::UnknownAuthority));
        Err(specific.unwrap_or(CertRejection::UnknownAuthority))
    }

    /// Fails unless `issuer` has signed the last certificate of `chain`, and was allowed to.
    fn check_issuer(
        &mut self,
        chain: &[&Certificate<'_>],
        issuer: &Certificate<'_>,
        is_root: bool,
    ) -> Result<()> {
        self.signature_checks += 1;
        require(
            self.signature_checks <= SIGNATURE_CHECKS_MAX,
            CertRejection::Limit("signature checks"),
        )?;
        require(
            !chain.iter().any(|one| one.has_same_identity(issuer)),
            CertRejection::UnknownAuthority,
        )?;
        chain.last().ok_or(CertRejection::UnknownAuthority)?.check_signature(issuer)?;
        issuer.check_usable(self.now)?;
        let extensions = &issuer.extensions;
        let is_ca = extensions.is_ca || is_root && issuer.is_before_version_3();
        require(is_ca && !extensions.forbids_signing, CertRejection::NotAnAuthority)?;
        // Unlike RFC 5280, Go also counts self-issued intermediates towards the path length.
        let between = chain.len() as u64 - 1;
        require(
            extensions.path_length.is_none_or(|most| between <= most),
            CertRejection::PathLength,
        )
    }
}

/// Applies the rules for a whole chain, which begins with the leaf and ends with the root.
fn check_chain(chain: &[&Certificate<'_>], purpose: KeyPurpose) -> Result<()> {
    let (wanted, name) = match purpose {
        KeyPurpose::Client => (CLIENT_AUTH, "clientAuth"),
        KeyPurpose::Server => (SERVER_AUTH, "serverAuth"),
    };
    let mut names_below = Vec::new();
    for Certificate { extensions, .. } in chain {
        let purposes = &extensions.purposes;
        let is_listed = purposes.iter().any(|id| [wanted, ANY_PURPOSE].contains(&id.arcs()));
        require(purposes.is_empty() || is_listed, CertRejection::Usage(name))?;
        if let Some(constraints) = &extensions.name_constraints {
            constraints.check(&names_below)?;
        }
        names_below.extend(extensions.names.all());
    }
    policies::check(chain)
}
