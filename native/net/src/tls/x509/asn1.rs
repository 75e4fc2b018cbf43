//! The structures of RFC 5280 and RFC 4055, from which the crate `der` derives decoders.
//!
//! The structures in the crate `x509-cert` exclude values that etcd accepts: revocation lists of
//! version 1, times before 1970, long object identifiers and path lengths above 255.

use std::fmt;

use der::asn1::{AnyRef, BitStringRef, IntRef, OctetStringRef, UintRef};
use der::{DecodeValue, EncodeValue, FixedTag, Header, Length, Reader, Sequence, Tag, Writer};

/// The signed envelope of a certificate or a revocation list.
#[derive(Sequence)]
pub(super) struct SignedObject<'a> {
    pub(super) body: AnyRef<'a>,
    pub(super) algorithm: Algorithm<'a>,
    pub(super) signature: BitStringRef<'a>,
}

#[derive(Sequence)]
pub(super) struct CertificateBody<'a> {
    /// The X.509 version, encoded as one less than its usual number.
    #[asn1(context_specific = "0", optional = "true")]
    pub(super) version: Option<u8>,
    pub(super) serial: IntRef<'a>,
    pub(super) algorithm: Algorithm<'a>,
    pub(super) issuer: AnyRef<'a>,
    pub(super) validity: Validity<'a>,
    pub(super) subject: AnyRef<'a>,
    pub(super) public_key: PublicKey<'a>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    issuer_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT", optional = "true")]
    subject_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) extensions: Option<Vec<Extension<'a>>>,
}

#[derive(Sequence)]
pub(super) struct Validity<'a> {
    pub(super) not_before: AnyRef<'a>,
    pub(super) not_after: AnyRef<'a>,
}

#[derive(Sequence, PartialEq)]
pub(super) struct Algorithm<'a> {
    pub(super) id: Oid<'a>,
    pub(super) parameters: Option<AnyRef<'a>>,
}

/// RSA-PSS parameters. The first three fields are required here, because their defaults mean SHA-1.
#[derive(Sequence)]
pub(super) struct PssParameters<'a> {
    #[asn1(context_specific = "0")]
    pub(super) hash: Algorithm<'a>,
    #[asn1(context_specific = "1")]
    pub(super) mask: Algorithm<'a>,
    #[asn1(context_specific = "2")]
    pub(super) salt_length: u32,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) trailer: Option<u32>,
}

#[derive(Sequence)]
pub(super) struct PublicKey<'a> {
    pub(super) algorithm: Algorithm<'a>,
    pub(super) key: BitStringRef<'a>,
}

#[derive(Sequence)]
pub(super) struct RsaKey<'a> {
    modulus: UintRef<'a>,
    /// The public exponent. Go supports none larger than an `i32`.
    exponent: i32,
}

/// An attribute of a subject, or an entry of `authorityInfoAccess`.
#[derive(Sequence)]
pub(super) struct Attribute<'a> {
    pub(super) id: Oid<'a>,
    pub(super) value: AnyRef<'a>,
}

#[derive(Sequence)]
pub(super) struct Extension<'a> {
    pub(super) id: Oid<'a>,
    pub(super) is_critical: Option<bool>,
    pub(super) value: &'a OctetStringRef,
}

#[derive(Sequence)]
pub(super) struct BasicConstraints {
    pub(super) is_ca: Option<bool>,
    pub(super) path_length: Option<i64>,
}

/// The subtrees of `nameConstraints`. Each is a name, followed by `minimum` and `maximum` fields
/// that Go ignores.
#[derive(Sequence)]
pub(super) struct Subtrees<'a> {
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", optional = "true")]
    pub(super) permitted: Option<Vec<Vec<AnyRef<'a>>>>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    pub(super) excluded: Option<Vec<Vec<AnyRef<'a>>>>,
}

#[derive(Sequence)]
pub(super) struct Policy<'a> {
    pub(super) id: Oid<'a>,
    qualifiers: Option<AnyRef<'a>>,
}

/// An issuer's policy, and the subject's policy that replaces it.
#[derive(Sequence)]
pub(super) struct PolicyMapping<'a> {
    pub(super) issuer_policy: Oid<'a>,
    pub(super) subject_policy: Oid<'a>,
}

#[derive(Sequence, Default)]
pub(super) struct PolicyConstraints {
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", optional = "true")]
    pub(super) require_explicit: Option<u32>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    pub(super) inhibit_mapping: Option<u32>,
}

#[derive(Sequence)]
pub(super) struct DistributionPoint<'a> {
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", optional = "true")]
    name: Option<FullName<'a>>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    reasons: Option<BitStringRef<'a>>,
    issuer: Option<AnyRef<'a>>,
}

/// The only form of a distribution point's name that Go accepts.
#[derive(Sequence)]
struct FullName<'a> {
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT")]
    names: Vec<AnyRef<'a>>,
}

#[derive(Sequence)]
pub(super) struct RevokedCertificate<'a> {
    pub(super) serial: IntRef<'a>,
    time: AnyRef<'a>,
    extensions: Option<Vec<Extension<'a>>>,
}

/// An object identifier with Go's limits: any number of arcs, each of at most 31 bits.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Oid<'a> {
    encoded: &'a [u8],
    arcs: Vec<i32>,
}

impl<'a> Oid<'a> {
    fn new(encoded: &'a [u8]) -> Option<Oid<'a>> {
        let mut numbers = encoded.split_inclusive(|byte| *byte < 0x80).map(|digits| {
            if matches!(digits, [0x80, ..] | [.., 0x80..=0xff]) {
                return None;
            }
            let add = |sum: i32, digit: &u8| Some(sum.checked_mul(128)? | i32::from(digit & 0x7f));
            digits.iter().try_fold(0, add)
        });
        // The first number encodes the first two arcs.
        let both = numbers.next()??;
        let first = (both / 40).min(2);
        let arcs = [Some(first), Some(both - 40 * first)].into_iter().chain(numbers);
        Some(Oid { encoded, arcs: arcs.collect::<Option<_>>()? })
    }

    pub(super) fn arcs(&self) -> &[i32] {
        &self.arcs
    }
}

impl fmt::Display for Oid<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.arcs.iter().map(i32::to_string).collect::<Vec<_>>().join("."))
    }
}

impl FixedTag for Oid<'_> {
    const TAG: Tag = Tag::ObjectIdentifier;
}

impl<'a> DecodeValue<'a> for Oid<'a> {
    type Error = der::Error;

    fn decode_value<R: Reader<'a>>(reader: &mut R, header: Header) -> der::Result<Self> {
        Oid::new(reader.read_slice(header.length())?).ok_or(Self::TAG.value_error().into())
    }
}

impl EncodeValue for Oid<'_> {
    fn value_len(&self) -> der::Result<Length> {
        self.encoded.len().try_into()
    }

    fn encode_value(&self, writer: &mut impl Writer) -> der::Result<()> {
        writer.write(self.encoded)
    }
}
