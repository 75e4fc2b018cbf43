//! Trusted authorities, and whether one of them has signed a certificate.
//!
//! The rules are Go's, and so etcd's. First webpki verifies a chain, as for rustls. It does not
//! check the authority's own certificate, which is done here. Chains that webpki rejects are
//! checked again by Go's rules, because webpki is stricter in other points.

use tokio_rustls::rustls;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DistinguishedName, RootCertStore};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use super::aws_lc::{self, Purpose};

/// Checks a chain whose signatures webpki has verified.
type PathCheck<'a> = dyn Fn(&VerifiedPath<'_>) -> Result<(), webpki::Error> + 'a;

/// The trusted certificates.
#[derive(Debug)]
pub(super) struct Authorities {
    trusted: Vec<CertificateDer<'static>>,
    /// The certificates that webpki can read.
    roots: RootCertStore,
    /// For each of `roots`, its index in `trusted`.
    places: Vec<usize>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Authorities {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Authorities {
        let mut roots = RootCertStore::empty();
        let is_read = |place: &usize| roots.add(trusted[*place].clone()).is_ok();
        let places = (0..trusted.len()).filter(is_read).collect();
        Authorities { trusted, roots, places, algorithms }
    }

    /// The authorities' names, by which clients choose a certificate.
    pub(super) fn names(&self) -> Vec<DistinguishedName> {
        self.roots.subjects()
    }

    /// Fails unless `end_entity` is a trusted certificate, or was signed by one, directly or
    /// through some of the `intermediates`.
    pub(super) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let usage = match purpose {
            Purpose::Client => KeyUsage::client_auth(),
            Purpose::Server => KeyUsage::server_auth(),
        };
        let may_sign = |path: &VerifiedPath<'_>| {
            let mut roots = self.roots.roots.iter().zip(&self.places);
            let root = roots.find(|(root, _)| std::ptr::eq(*root, path.anchor()));
            let between = path.intermediate_certificates().count();
            let authority = root.map(|(_, place)| &self.trusted[*place]);
            match authority.is_some_and(|one| aws_lc::may_sign(one, between, purpose, now)) {
                true => Ok(()),
                false => Err(webpki::Error::UnknownIssuer),
            }
        };
        let is_verified = EndEntityCert::try_from(end_entity).is_ok_and(|certificate| {
            let (algorithms, roots) = (self.algorithms.all, &self.roots.roots);
            let check: &PathCheck<'_> = &may_sign;
            certificate
                .verify_for_usage(algorithms, roots, intermediates, now, usage, None, Some(check))
                .is_ok()
        });
        if is_verified {
            return Ok(());
        }
        aws_lc::verify_chain(&self.trusted, end_entity, intermediates, purpose, now)
    }
}
