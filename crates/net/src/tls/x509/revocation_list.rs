//! Reads the serial numbers in a certificate revocation list of version 1 or 2.
//!
//! As in etcd, the list's issuer, signature, times and extensions are not checked: the file is
//! trusted because the operator configured it.

use std::collections::BTreeSet;

use der::asn1::{AnyRef, IntRef};
use der::{Decode, Reader, Tag, TagMode, TagNumber};

use super::Certificate;
use super::asn1::{Algorithm, Extension, RevokedCertificate, SignedObject};

/// The revoked serial numbers.
#[derive(Debug)]
pub(in crate::tls) struct RevocationList(BTreeSet<Vec<u8>>);

impl RevocationList {
    pub(in crate::tls) fn parse(der: &[u8]) -> der::Result<RevocationList> {
        SignedObject::from_der(der)?.body.sequence(|body| {
            let _version: Option<u8> = body.decode()?;
            let _algorithm: Algorithm<'_> = body.decode()?;
            let _issuer: Vec<AnyRef<'_>> = body.decode()?;
            while matches!(Tag::peek(body), Ok(Tag::UtcTime | Tag::GeneralizedTime)) {
                let _time: AnyRef<'_> = body.decode()?;
            }
            let entries: Option<Vec<RevokedCertificate<'_>>> = body.decode()?;
            body.context_specific::<Vec<Extension<'_>>>(TagNumber(0), TagMode::Explicit)?;
            Ok(RevocationList(
                entries.iter().flatten().map(|one| normalize_serial(one.serial)).collect(),
            ))
        })
    }

    /// The certificate's serial number, if it is in the list.
    pub(in crate::tls) fn find(&self, certificate: &Certificate<'_>) -> Option<&[u8]> {
        self.0.get(&normalize_serial(certificate.body.serial)).map(Vec::as_slice)
    }
}

/// The serial number's absolute value without leading zeros, which is what etcd compares.
fn normalize_serial(serial: IntRef<'_>) -> Vec<u8> {
    let mut bytes = serial.as_bytes().to_vec();
    if matches!(bytes[..], [0x80..=0xff, ..]) {
        let mut carry = true;
        for byte in bytes.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    bytes.into_iter().skip_while(|byte| *byte == 0).collect()
}
