//! The methods for signing tokens (RFC 7518), with keys in the formats of Go's library: PKCS #8,
//! PKCS #1 and SEC 1 for private keys; PKIX, PKCS #1 and certificates for public ones.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeyPair as RsaKeyPair;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, ParsedPublicKey};
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED,
    ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING,
};
use aws_lc_rs::signature::{EcdsaSigningAlgorithm, RsaEncoding, VerificationAlgorithm};
use coracle_net::tls::{pem, public_key};
use tokio_rustls::rustls::pki_types::CertificateDer;

/// A JWT signing method, as selected by the `sign-method` option.
pub(super) struct SignMethod {
    /// The name in the flag and in tokens.
    pub(super) name: &'static str,
    kind: SignAlgorithm,
}

enum SignAlgorithm {
    Hmac(&'static hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    Ed25519,
}

#[rustfmt::skip] // Formatted by hand.
static METHODS: [SignMethod; 13] = [
    rsa("RS256", &signature::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256),
    rsa("RS384", &signature::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384),
    rsa("RS512", &signature::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512),
    rsa("PS256", &signature::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
    rsa("PS384", &signature::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
    rsa("PS512", &signature::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
    ecdsa("ES256", &ECDSA_P256_SHA256_FIXED_SIGNING, &ECDSA_P256_SHA256_FIXED),
    ecdsa("ES384", &ECDSA_P384_SHA384_FIXED_SIGNING, &ECDSA_P384_SHA384_FIXED),
    ecdsa("ES512", &ECDSA_P521_SHA512_FIXED_SIGNING, &ECDSA_P521_SHA512_FIXED),
    SignMethod { name: "EdDSA", kind: SignAlgorithm::Ed25519 },
    SignMethod { name: "HS256", kind: SignAlgorithm::Hmac(&hmac::HMAC_SHA256) },
    SignMethod { name: "HS384", kind: SignAlgorithm::Hmac(&hmac::HMAC_SHA384) },
    SignMethod { name: "HS512", kind: SignAlgorithm::Hmac(&hmac::HMAC_SHA512) },
];

const fn rsa(
    name: &'static str,
    sign: &'static dyn RsaEncoding,
    verify: &'static dyn VerificationAlgorithm,
) -> SignMethod {
    SignMethod { name, kind: SignAlgorithm::Rsa(sign, verify) }
}

const fn ecdsa(
    name: &'static str,
    sign: &'static EcdsaSigningAlgorithm,
    verify: &'static dyn VerificationAlgorithm,
) -> SignMethod {
    SignMethod { name, kind: SignAlgorithm::Ecdsa(sign, verify) }
}

/// A key for signing.
pub(super) enum SigningKey {
    Hmac(Box<hmac::Key>),
    Rsa(RsaKeyPair, &'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(EcdsaKeyPair, &'static dyn VerificationAlgorithm),
    Ed25519(Ed25519KeyPair),
}

/// A key for verifying signatures.
pub(super) enum VerifyingKey {
    Hmac(Box<hmac::Key>),
    Public(ParsedPublicKey),
}

impl SignMethod {
    pub(super) fn find(name: &str) -> Option<&'static SignMethod> {
        METHODS.iter().find(|method| method.name == name)
    }

    /// The names of all methods, formatted as "A, B or C".
    pub(super) fn names() -> String {
        let names: Vec<_> = METHODS.iter().map(|method| method.name).collect();
        let (last, others) = names.split_last().unwrap_or((&"", &[]));
        format!("{} or {last}", others.join(", "))
    }

    /// Whether this method signs and verifies with the same secret.
    pub(super) fn is_symmetric(&self) -> bool {
        matches!(self.kind, SignAlgorithm::Hmac(_))
    }

    /// The signing and verifying keys for a shared secret; `None` unless this is an HMAC method.
    pub(super) fn symmetric_keys(&self, secret: &[u8]) -> Option<(SigningKey, VerifyingKey)> {
        let SignAlgorithm::Hmac(algorithm) = self.kind else { return None };
        let key = Box::new(hmac::Key::new(*algorithm, secret));
        Some((SigningKey::Hmac(key.clone()), VerifyingKey::Hmac(key)))
    }

    /// Parses the PEM private key in `text`; `None` unless it is valid for this method.
    pub(super) fn signing_key(&self, text: &[u8]) -> Option<SigningKey> {
        let der = first_pem_block(text)?;
        match &self.kind {
            SignAlgorithm::Rsa(sign, verify) => {
                let key = RsaKeyPair::from_pkcs8(&der).or_else(|_| RsaKeyPair::from_der(&der));
                Some(SigningKey::Rsa(key.ok()?, *sign, *verify))
            }
            SignAlgorithm::Ecdsa(sign, verify) => {
                let pair = EcdsaKeyPair::from_private_key_der(sign, &der).ok()?;
                Some(SigningKey::Ecdsa(pair, *verify))
            }
            SignAlgorithm::Ed25519 => {
                Some(SigningKey::Ed25519(Ed25519KeyPair::from_pkcs8(&der).ok()?))
            }
            _ => None,
        }
    }

    /// Parses the PEM public key in `text`; `None` unless it is valid for this method.
    pub(super) fn verifying_key(&self, text: &[u8]) -> Option<VerifyingKey> {
        let algorithm: &'static dyn VerificationAlgorithm = match &self.kind {
            SignAlgorithm::Hmac(_) => return None,
            SignAlgorithm::Rsa(_, verify) | SignAlgorithm::Ecdsa(_, verify) => *verify,
            SignAlgorithm::Ed25519 => &signature::ED25519,
        };
        let der = first_pem_block(text)?;
        let der = public_key(&CertificateDer::from(&der[..])).unwrap_or(der);
        ParsedPublicKey::new(algorithm, der).ok().map(VerifyingKey::Public)
    }
}

impl SigningKey {
    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            SigningKey::Hmac(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
            SigningKey::Rsa(pair, encoding, _) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*encoding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            SigningKey::Ecdsa(pair, _) => Some(pair.sign(&random, message).ok()?.as_ref().to_vec()),
            SigningKey::Ed25519(pair) => Some(pair.sign(message).as_ref().to_vec()),
        }
    }

    /// The verifying key that corresponds to this signing key.
    pub(super) fn public_key(&self) -> Option<VerifyingKey> {
        let parsed = match self {
            SigningKey::Hmac(key) => return Some(VerifyingKey::Hmac(key.clone())),
            SigningKey::Rsa(pair, _, verify) => ParsedPublicKey::new(*verify, pair.public_key()),
            SigningKey::Ecdsa(pair, verify) => ParsedPublicKey::new(*verify, pair.public_key()),
            SigningKey::Ed25519(pair) => {
                ParsedPublicKey::new(&signature::ED25519, pair.public_key())
            }
        };
        parsed.ok().map(VerifyingKey::Public)
    }
}

impl VerifyingKey {
    /// The public key for this point on P-521.
    #[cfg(test)]
    pub(super) fn from_point(point: &[u8]) -> Option<VerifyingKey> {
        let key = ParsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point);
        key.ok().map(VerifyingKey::Public)
    }

    /// Whether `signature` is valid for `message`. Secrets are compared in constant time.
    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            VerifyingKey::Hmac(key) => hmac::verify(key, message, signature).is_ok(),
            VerifyingKey::Public(key) => key.verify_sig(message, signature).is_ok(),
        }
    }
}

/// The first block in a PEM file that does not contain curve parameters. Its label is ignored, as
/// in Go.
fn first_pem_block(file: &[u8]) -> Option<Vec<u8>> {
    pem::blocks(file)
        .into_iter()
        .find(|block| block.label != "EC PARAMETERS")
        .map(|block| block.der)
}
