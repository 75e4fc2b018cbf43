//! Verifies the signatures of certificates and handshakes, and signs with short RSA keys.

use std::ffi::c_long;
use std::ptr;
use std::sync::Arc;

use aws_lc_sys as lc;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::{Signer, SigningKey};
use tokio_rustls::rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::{OwnedPtr, is_supported_key};

type Key = OwnedPtr<lc::EVP_PKEY>;
type Digest = unsafe extern "C" fn() -> *const lc::EVP_MD;

/// The key type, the digest, and whether RSA uses PSS, for a signature scheme.
fn scheme_parameters(scheme: SignatureScheme) -> Option<(i32, Option<Digest>, bool)> {
    let (kind, digest, is_pss): (_, Digest, _) = match scheme {
        SignatureScheme::RSA_PSS_SHA256 => (lc::EVP_PKEY_RSA, lc::EVP_sha256, true),
        SignatureScheme::RSA_PSS_SHA384 => (lc::EVP_PKEY_RSA, lc::EVP_sha384, true),
        SignatureScheme::RSA_PSS_SHA512 => (lc::EVP_PKEY_RSA, lc::EVP_sha512, true),
        SignatureScheme::RSA_PKCS1_SHA256 => (lc::EVP_PKEY_RSA, lc::EVP_sha256, false),
        SignatureScheme::RSA_PKCS1_SHA384 => (lc::EVP_PKEY_RSA, lc::EVP_sha384, false),
        SignatureScheme::RSA_PKCS1_SHA512 => (lc::EVP_PKEY_RSA, lc::EVP_sha512, false),
        SignatureScheme::ECDSA_NISTP256_SHA256 => (lc::EVP_PKEY_EC, lc::EVP_sha256, false),
        SignatureScheme::ECDSA_NISTP384_SHA384 => (lc::EVP_PKEY_EC, lc::EVP_sha384, false),
        SignatureScheme::ECDSA_NISTP521_SHA512 => (lc::EVP_PKEY_EC, lc::EVP_sha512, false),
        SignatureScheme::ED25519 => return Some((lc::EVP_PKEY_ED25519, None, false)),
        _ => return None,
    };
    Some((kind, Some(digest), is_pss))
}

fn parse_public_key(der: &[u8]) -> Option<Key> {
    let mut input = lc::CBS { data: der.as_ptr(), len: der.len() };
    // SAFETY: `input` points to valid bytes, and the parsed key owns a copy of them.
    unsafe { Key::new(lc::EVP_parse_public_key(&mut input), lc::EVP_PKEY_free) }
}

/// Whether `public_key`, a `SubjectPublicKeyInfo`, is valid and can verify signatures.
pub(in crate::tls) fn is_supported(public_key: &[u8]) -> bool {
    // SAFETY: the key is valid.
    parse_public_key(public_key).is_some_and(|key| unsafe { is_supported_key(key.pointer) })
}

/// Whether `signature` is the signature of `message` by `public_key`, a `SubjectPublicKeyInfo`.
pub(in crate::tls) fn verify_signature(
    public_key: &[u8],
    scheme: SignatureScheme,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(key) = parse_public_key(public_key) else { return false };
    let (length, message_length) = (signature.len(), message.len());
    let (signature, message) = (signature.as_ptr(), message.as_ptr());
    // SAFETY: the context is initialised for the key, and the lengths are those of the slices.
    with_context(&key, scheme, lc::EVP_DigestVerifyInit, |context| unsafe {
        lc::EVP_DigestVerify(context, signature, length, message, message_length) == 1
    })
    .unwrap_or(false)
}

type DigestInitFn = unsafe extern "C" fn(
    *mut lc::EVP_MD_CTX,
    *mut *mut lc::EVP_PKEY_CTX,
    *const lc::EVP_MD,
    *mut lc::ENGINE,
    *mut lc::EVP_PKEY,
) -> i32;

/// Calls `work` with a digest context that `init` has prepared for `key` and `scheme`. Returns
/// `None` if the key does not support the scheme.
fn with_context<T>(
    key: &Key,
    scheme: SignatureScheme,
    init: DigestInitFn,
    work: impl FnOnce(*mut lc::EVP_MD_CTX) -> T,
) -> Option<T> {
    let (kind, digest, is_pss) = scheme_parameters(scheme)?;
    // SAFETY: the key is valid and outlives the context; the key's context is owned by the digest
    // context.
    unsafe {
        if lc::EVP_PKEY_id(key.pointer) != kind || !is_supported_key(key.pointer) {
            return None;
        }
        let context = OwnedPtr::new(lc::EVP_MD_CTX_new(), lc::EVP_MD_CTX_free)?;
        let digest = digest.map_or(ptr::null(), |digest| digest());
        let mut options = ptr::null_mut();
        if init(context.pointer, &mut options, digest, ptr::null_mut(), key.pointer) != 1 {
            return None;
        }
        let length = lc::RSA_PSS_SALTLEN_DIGEST;
        let is_ready = !is_pss
            || lc::EVP_PKEY_CTX_set_rsa_padding(options, lc::RSA_PKCS1_PSS_PADDING) == 1
                && lc::EVP_PKEY_CTX_set_rsa_pss_saltlen(options, length) == 1;
        is_ready.then(|| work(context.pointer))
    }
}

/// An RSA key that is too short for rustls.
#[derive(Clone)]
struct ShortRsaKey(Arc<PrivateKeyDer<'static>>);

/// Loads the key in `der`, if it is an RSA key that Go can sign with.
pub(in crate::tls) fn private_key(der: PrivateKeyDer<'static>) -> Option<Arc<dyn SigningKey>> {
    let key = ShortRsaKey(Arc::new(der));
    let parsed = key.parse()?;
    // SAFETY: the key is valid.
    let is_rsa = unsafe {
        lc::EVP_PKEY_id(parsed.pointer) == lc::EVP_PKEY_RSA && is_supported_key(parsed.pointer)
    };
    is_rsa.then(|| Arc::new(key) as Arc<dyn SigningKey>)
}

impl ShortRsaKey {
    fn parse(&self) -> Option<Key> {
        let der = self.0.secret_der();
        let (mut at, length) = (der.as_ptr(), c_long::try_from(der.len()).ok()?);
        // SAFETY: there are `length` bytes at `at`, and the parsed key owns a copy of them.
        let key = unsafe { lc::d2i_AutoPrivateKey(ptr::null_mut(), &mut at, length) };
        Key::new(key, lc::EVP_PKEY_free)
    }
}

impl std::fmt::Debug for ShortRsaKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ShortKey")
    }
}

impl SigningKey for ShortRsaKey {
    /// SHA-256 only: a key of 1024 bits is too short for PSS with SHA-512, and all TLS peers offer
    /// SHA-256.
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let scheme = [SignatureScheme::RSA_PSS_SHA256, SignatureScheme::RSA_PKCS1_SHA256]
            .into_iter()
            .find(|scheme| offered.contains(scheme))?;
        Some(Box::new(ShortRsaSigner { key: self.clone(), scheme }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct ShortRsaSigner {
    key: ShortRsaKey,
    scheme: SignatureScheme,
}

impl Signer for ShortRsaSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let failed = || Error::General("the RSA key cannot sign".to_owned());
        let key = self.key.parse().ok_or_else(failed)?;
        // SAFETY: the key is valid.
        let length = unsafe { lc::EVP_PKEY_size(key.pointer) };
        let mut signature = vec![0; usize::try_from(length).map_err(|_| failed())?];
        let mut length = signature.len();
        let (at, message_length) = (signature.as_mut_ptr(), message.len());
        // SAFETY: the context is initialised for the key, and the lengths are those of the buffers.
        let signed = with_context(&key, self.scheme, lc::EVP_DigestSignInit, |context| unsafe {
            lc::EVP_DigestSign(context, at, &mut length, message.as_ptr(), message_length)
        });
        signature.truncate(length);
        if signed == Some(1) { Ok(signature) } else { Err(failed()) }
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
