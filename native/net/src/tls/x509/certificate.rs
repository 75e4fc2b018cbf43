//! Parses a single X.509 certificate, and performs the checks that need no chain.

use std::ops::RangeInclusive;

use der::asn1::{AnyRef, BmpString};
use der::{Decode, Encode, Tag, Tagged};

use super::CertRejection::{self, Malformed};
use super::asn1::{Attribute, CertificateBody, SignedObject};
use super::extensions::Extensions;
use super::names::AltNames;
use super::{Result, algorithms, require};
use crate::tls::aws_lc;

const COMMON_NAME: &[i32] = &[2, 5, 4, 3];
const VERSION_3: u8 = 2;

/// A well-formed certificate, which need not be trusted.
pub(in crate::tls) struct Certificate<'a> {
    pub(super) der: &'a [u8],
    signed: SignedObject<'a>,
    pub(super) body: CertificateBody<'a>,
    pub(super) extensions: Extensions<'a>,
    /// The validity period, in Unix seconds.
    validity: RangeInclusive<i64>,
    /// The subject's last common name, unless that is empty.
    pub(in crate::tls) common_name: Option<String>,
}

impl<'a> Certificate<'a> {
    pub(in crate::tls) fn parse(der: &'a [u8]) -> Result<Certificate<'a>> {
        let signed = SignedObject::from_der(der)?;
        let body: CertificateBody<'a> = signed.body.decode_as()?;
        let version = body.version.unwrap_or(0);
        let is_older = version < VERSION_3 && body.extensions.is_none();
        require(version == VERSION_3 || is_older, Malformed("invalid version"))?;
        let is_negative = matches!(body.serial.as_bytes(), [0x80..=0xff, ..]);
        require(!is_negative, Malformed("negative serial number"))?;
        require(body.algorithm == signed.algorithm, Malformed("two signature algorithms"))?;
        algorithms::check_key(&body.public_key)?;
        // The issuer must be well-formed, too.
        common_name(body.issuer)?;
        let common_name = common_name(body.subject)?;
        let time = |time: AnyRef<'_>| aws_lc::unix_time(&time.to_der()?).ok_or(Malformed("time"));
        let validity = time(body.validity.not_before)?..=time(body.validity.not_after)?;
        let extensions = Extensions::parse(body.extensions.as_deref().unwrap_or_default())?;
        Ok(Certificate { der, signed, body, extensions, validity, common_name })
    }

    /// The subject alternative names (SANs).
    pub(in crate::tls) fn names(&self) -> &AltNames<'a> {
        &self.extensions.names
    }

    /// Fails unless the certificate can be part of a chain at the time `now`.
    pub(super) fn check_usable(&self, now: i64) -> Result<()> {
        if let Some(id) = &self.extensions.unhandled_critical {
            return Err(CertRejection::CriticalExtension(id.clone()));
        }
        require(algorithms::is_supported_algorithm(&self.body.public_key), CertRejection::Key)?;
        require(self.validity.contains(&now), CertRejection::Expired)
    }

    /// Fails unless the signature was made with the key of `issuer`.
    pub(super) fn check_signature(&self, issuer: &Certificate<'_>) -> Result<()> {
        require(algorithms::is_supported_algorithm(&issuer.body.public_key), CertRejection::Key)?;
        let scheme = algorithms::scheme(&self.signed.algorithm).ok_or(CertRejection::Algorithm)?;
        let signature = self.signed.signature.as_bytes().ok_or(Malformed("signature"))?;
        let (key, message) = (issuer.body.public_key.to_der()?, self.signed.body.to_der()?);
        let is_valid = aws_lc::verify_signature(&key, scheme, &message, signature);
        require(is_valid, CertRejection::UnknownAuthority)
    }

    /// Whether the certificate is of version 1 or 2, which have no extensions.
    pub(super) fn is_before_version_3(&self) -> bool {
        self.body.version != Some(VERSION_3)
    }

    /// Whether both certificates have the same names and the same key.
    pub(super) fn has_same_identity(&self, other: &Certificate<'_>) -> bool {
        self.body.subject == other.body.subject
            && self.body.public_key.key == other.body.public_key.key
            && self.names() == other.names()
    }
}

/// A certificate's `SubjectPublicKeyInfo`. The contents of other fields are not checked.
pub fn public_key(certificate: &[u8]) -> Option<Vec<u8>> {
    parse_body(certificate)?.public_key.to_der().ok()
}

/// A certificate's validity period, in Unix seconds. The contents of other fields are not checked.
pub(in crate::tls) fn validity_period(certificate: &[u8]) -> Option<RangeInclusive<i64>> {
    let validity = parse_body(certificate)?.validity;
    let seconds = |time: AnyRef<'_>| aws_lc::unix_time(&time.to_der().ok()?);
    Some(seconds(validity.not_before)?..=seconds(validity.not_after)?)
}

/// A certificate's encoded subject. The contents of other fields are not checked.
pub(super) fn subject(certificate: &[u8]) -> Option<Vec<u8>> {
    parse_body(certificate)?.subject.to_der().ok()
}

fn parse_body(certificate: &[u8]) -> Option<CertificateBody<'_>> {
    SignedObject::from_der(certificate).ok()?.body.decode_as().ok()
}

/// Decodes all attributes of a subject or issuer, and returns the last common name.
fn common_name(name: AnyRef<'_>) -> Result<Option<String>> {
    let mut found = None;
    for set in name.decode_as::<Vec<AnyRef<'_>>>()? {
        set.tag().assert_eq(Tag::Set)?;
        // Decode the set as a sequence, because Go keeps the order and does not check it.
        let attributes: Vec<Attribute<'_>> =
            AnyRef::new(Tag::Sequence, set.value())?.decode_as()?;
        for attribute in attributes {
            let text =
                decode_string(attribute.value).ok_or(Malformed("text in the subject or issuer"))?;
            if attribute.id.arcs() == COMMON_NAME {
                found = Some(text);
            }
        }
    }
    Ok(found.filter(|name| !name.is_empty()))
}

fn decode_string(value: AnyRef<'_>) -> Option<String> {
    let latin1 = |is_allowed: fn(&u8) -> bool| {
        value.value().iter().map(|byte| is_allowed(byte).then_some(char::from(*byte))).collect()
    };
    match value.tag() {
        Tag::Utf8String => value.decode_as().ok(),
        Tag::TeletexString => latin1(|_| true),
        Tag::Ia5String => latin1(u8::is_ascii),
        Tag::NumericString => latin1(|byte| matches!(byte, b'0'..=b'9' | b' ')),
        // Go allows `*` and `&` in a `PrintableString`, in addition to the standard's characters.
        Tag::PrintableString => {
            latin1(|byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte))
        }
        Tag::BmpString => {
            let text = value.decode_as::<BmpString>().ok()?.to_string();
            let is_reserved = |one| matches!(one, '\u{fdd0}'..='\u{fdef}' | '\u{fffe}'..);
            let text = text.strip_suffix('\0').unwrap_or(&text);
            (!text.contains(is_reserved)).then(|| text.to_owned())
        }
        _ => None,
    }
}
