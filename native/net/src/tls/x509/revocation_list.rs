//! Reads the serial numbers in a certificate revocation list of version 1 or 2.
//!
//! As in etcd, the list's issuer, signature, times and extensions are not checked: the file is
//! trusted because the operator configured it.

use std::collections::BTreeSet;
use std::fmt;

use der::asn1::{AnyRef, IntRef};
use der::{Decode, Reader, Tag, TagMode, TagNumber};

use super::Certificate;
use super::asn1::{Algorithm, Extension, RevokedCertificate, SignedObject};

/// The revoked serial numbers.
#[derive(Debug, Default)]
pub(in crate::tls) struct RevocationList(BTreeSet<SerialNumber>);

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

    pub(in crate::tls) fn contains(&self, serial: &SerialNumber) -> bool {
        self.0.contains(serial)
    }
}

impl FromIterator<RevocationList> for RevocationList {
    fn from_iter<I: IntoIterator<Item = RevocationList>>(lists: I) -> RevocationList {
        RevocationList(lists.into_iter().flat_map(|list| list.0).collect())
    }
}

/// A serial number's absolute value without leading zeros, which is what etcd compares.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::tls) struct SerialNumber(Vec<u8>);

impl fmt::Display for SerialNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", base16ct::HexDisplay(&self.0))
    }
}

impl Certificate<'_> {
    pub(in crate::tls) fn serial_number(&self) -> SerialNumber {
        normalize_serial(self.body.serial)
    }
}

fn normalize_serial(serial: IntRef<'_>) -> SerialNumber {
    let mut bytes = serial.as_bytes().to_vec();
    if matches!(bytes[..], [0x80..=0xff, ..]) {
        let mut carry = true;
        for byte in bytes.iter_mut().rev() {
            (*byte, carry) = (!*byte).overflowing_add(carry.into());
        }
    }
    SerialNumber(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}
