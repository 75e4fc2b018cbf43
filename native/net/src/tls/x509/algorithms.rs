//! The signature algorithms and public keys that certificates may have.

use der::asn1::AnyRef;
use der::{Decode, Encode, Tag, Tagged};
use tokio_rustls::rustls::SignatureScheme;

use super::asn1::{Algorithm, PssParameters, PublicKey, RsaKey};
use super::{CertRejection, Result, require};
use crate::tls::aws_lc;

const ED25519: &[i32] = &[1, 3, 101, 112];
const RSA: &[i32] = &[1, 2, 840, 113549, 1, 1, 1];
const ELLIPTIC_CURVE: &[i32] = &[1, 2, 840, 10045, 2, 1];
const MGF1: &[i32] = &[1, 2, 840, 113549, 1, 1, 8];
/// The first byte of an uncompressed elliptic curve point.
const UNCOMPRESSED: u8 = 4;

/// The scheme for a supported algorithm. As in TLS 1.2, a scheme does not determine the curve.
pub(super) fn scheme(algorithm: &Algorithm<'_>) -> Option<SignatureScheme> {
    Some(match algorithm.id.arcs() {
        [1, 2, 840, 113549, 1, 1, 10] => pss_scheme(&algorithm.parameters?.decode_as().ok()?)?,
        [1, 2, 840, 113549, 1, 1, 11] => SignatureScheme::RSA_PKCS1_SHA256,
        [1, 2, 840, 113549, 1, 1, 12] => SignatureScheme::RSA_PKCS1_SHA384,
        [1, 2, 840, 113549, 1, 1, 13] => SignatureScheme::RSA_PKCS1_SHA512,
        [1, 2, 840, 10045, 4, 3, 2] => SignatureScheme::ECDSA_NISTP256_SHA256,
        [1, 2, 840, 10045, 4, 3, 3] => SignatureScheme::ECDSA_NISTP384_SHA384,
        [1, 2, 840, 10045, 4, 3, 4] => SignatureScheme::ECDSA_NISTP521_SHA512,
        ED25519 if algorithm.parameters.is_none() => SignatureScheme::ED25519,
        _ => return None,
    })
}

/// The scheme for RSA-PSS parameters. The message and the mask must use the same hash, and the salt
/// must be as long as that hash.
fn pss_scheme(parameters: &PssParameters<'_>) -> Option<SignatureScheme> {
    let PssParameters { hash, mask, salt_length, trailer } = parameters;
    let scheme = match (hash.id.arcs(), salt_length) {
        ([2, 16, 840, 1, 101, 3, 4, 2, 1], 32) => SignatureScheme::RSA_PSS_SHA256,
        ([2, 16, 840, 1, 101, 3, 4, 2, 2], 48) => SignatureScheme::RSA_PSS_SHA384,
        ([2, 16, 840, 1, 101, 3, 4, 2, 3], 64) => SignatureScheme::RSA_PSS_SHA512,
        _ => return None,
    };
    let mask_hash: Algorithm<'_> = mask.parameters?.decode_as().ok()?;
    let is_supported = mask.id.arcs() == MGF1
        && mask_hash.id == hash.id
        && [hash.parameters, mask_hash.parameters].into_iter().flatten().all(AnyRef::is_null)
        && matches!(trailer, None | Some(1));
    is_supported.then_some(scheme)
}

/// Fails if the key has a supported algorithm but is unusable. Keys with other algorithms pass:
/// they verify no signature, but may appear in presented certificates that no chain needs.
pub(super) fn check_key(public_key: &PublicKey<'_>) -> Result<()> {
    let key = public_key.key.raw_bytes();
    let parameters = public_key.algorithm.parameters.map(|value| value.tag());
    let is_well_formed = match public_key.algorithm.id.arcs() {
        RSA => parameters == Some(Tag::Null) && RsaKey::from_der(key).is_ok(),
        ELLIPTIC_CURVE => {
            parameters == Some(Tag::ObjectIdentifier) && key.first() == Some(&UNCOMPRESSED)
        }
        ED25519 => parameters.is_none(),
        _ => return Ok(()),
    };
    require(is_well_formed && aws_lc::is_supported(&public_key.to_der()?), CertRejection::Key)
}

/// Whether the key's algorithm is supported for signature verification.
pub(super) fn is_supported_algorithm(public_key: &PublicKey<'_>) -> bool {
    matches!(public_key.algorithm.id.arcs(), RSA | ELLIPTIC_CURVE | ED25519)
}
