//! Chains of certificates.

use std::ffi::{CStr, c_int, c_long, c_ulong};
use std::sync::Arc;
use std::{io, ptr};

use aws_lc_sys as lc;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::{CertificateError, OtherError};

use super::{Owned, is_usable};

/// The purpose for which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::tls) enum Purpose {
    Client,
    Server,
}

type Certificate = Owned<lc::X509>;

/// The signature methods that Go accepts from authorities. Of the others, SHA-1 is the most common.
const METHODS: [i32; 8] = [
    lc::NID_sha256WithRSAEncryption,
    lc::NID_sha384WithRSAEncryption,
    lc::NID_sha512WithRSAEncryption,
    lc::NID_rsassaPss,
    lc::NID_ecdsa_with_SHA256,
    lc::NID_ecdsa_with_SHA384,
    lc::NID_ecdsa_with_SHA512,
    lc::NID_ED25519,
];

/// Fails unless `end_entity` is one of the `trusted` certificates, or was signed by one, directly
/// or through some of the `intermediates`. Where Go has an error for the reason, the text is the
/// same.
pub(in crate::tls) fn verify_chain(
    trusted: &[CertificateDer<'static>],
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let end_entity = parse(end_entity).ok_or(CertificateError::BadEncoding)?;
    let intermediates: Option<Vec<_>> = intermediates.iter().map(parse).collect();
    let intermediates = intermediates.ok_or(CertificateError::BadEncoding)?;
    let mut refusal = CertificateError::UnknownIssuer;
    // One authority at a time: if several have the same name, as while keys are being replaced, the
    // library would try only the first.
    for authority in trusted.iter().filter_map(parse) {
        match verify_under(&authority, &end_entity, &intermediates, purpose, now) {
            Ok(()) => return Ok(()),
            Err(CertificateError::UnknownIssuer) => {}
            Err(reason) => refusal = reason,
        }
    }
    Err(refusal)
}

/// Parses a certificate; `None` if there is anything else in the data.
fn parse(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    let range = certificate.as_ref().as_ptr_range();
    let length = c_long::try_from(certificate.len()).ok()?;
    let mut at = range.start;
    // SAFETY: there are `length` bytes at `at`, and what is made of them owns a copy.
    let parsed = unsafe { lc::d2i_X509(ptr::null_mut(), &mut at, length) };
    Certificate::new(parsed, lc::X509_free).filter(|_| at == range.end)
}

fn verify_under(
    authority: &Certificate,
    end_entity: &Certificate,
    intermediates: &[Certificate],
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let out_of_memory = || other("out of memory");
    // SAFETY: all pointers come from owners that outlive the context, which is dropped first; the
    // store counts its own references. The list holds certificates, as its user expects.
    unsafe {
        let store = lc::X509_STORE_new();
        let store = Owned::new(store, lc::X509_STORE_free).ok_or_else(out_of_memory)?;
        let others = lc::OPENSSL_sk_new_null();
        let others = Owned::new(others, lc::OPENSSL_sk_free).ok_or_else(out_of_memory)?;
        let pushed = |one: &Certificate| lc::OPENSSL_sk_push(others.pointer, one.pointer.cast());
        let is_full = intermediates.iter().any(|one| pushed(one) == 0);
        let context = lc::X509_STORE_CTX_new();
        let context = Owned::new(context, lc::X509_STORE_CTX_free).ok_or_else(out_of_memory)?;
        let (context, others) = (context.pointer, others.pointer.cast());
        if is_full
            || lc::X509_STORE_add_cert(store.pointer, authority.pointer) != 1
            || lc::X509_STORE_CTX_init(context, store.pointer, end_entity.pointer, others) != 1
        {
            return Err(out_of_memory());
        }
        // Any trusted certificate may end a chain, whether or not it is self-signed.
        lc::X509_STORE_CTX_set_flags(context, lc::X509_V_FLAG_PARTIAL_CHAIN as c_ulong);
        lc::X509_STORE_CTX_set_time_posix(context, 0, posix(now));
        if lc::X509_verify_cert(context) != 1 {
            return Err(reason(lc::X509_STORE_CTX_get_error(context)));
        }
        check_chain(lc::X509_STORE_CTX_get0_chain(context).cast(), purpose)
    }
}

/// Checks Go's rules that the library does not have.
///
/// # Safety
/// `chain` must be the list of certificates in a verified chain, with the authority last.
unsafe fn check_chain(
    chain: *const lc::OPENSSL_STACK,
    purpose: Purpose,
) -> Result<(), CertificateError> {
    // SAFETY: see above; what is asked of the certificates is read at once.
    unsafe {
        let length = lc::OPENSSL_sk_num(chain);
        for place in 0..length {
            let certificate: *mut lc::X509 = lc::OPENSSL_sk_value(chain, place).cast();
            check_usage(lc::X509_get_extended_key_usage(certificate), purpose)?;
            let is_signed = place + 1 < length;
            if is_signed && !METHODS.contains(&lc::X509_get_signature_nid(certificate)) {
                return Err(other(
                    "x509: cannot verify signature: insecure algorithm (sign the certificate again \
                     with SHA-256, as `openssl x509 -req -sha256` does)",
                ));
            }
            if !is_usable(lc::X509_get0_pubkey(certificate)) {
                return Err(other(
                    "x509: unsupported public key (make an RSA key of 2048 bits, or one on P-256, \
                     and a new certificate for it)",
                ));
            }
        }
    }
    Ok(())
}

/// Checks the purpose. `usage` is a set of bits, with all bits set if the certificate does not
/// limit its use.
fn check_usage(usage: u32, purpose: Purpose) -> Result<(), CertificateError> {
    let (bits, name) = match purpose {
        Purpose::Client => (lc::XKU_SSL_CLIENT, "clientAuth"),
        // SGC is an older name for the same purpose.
        Purpose::Server => (lc::XKU_SSL_SERVER | lc::XKU_SGC, "serverAuth"),
    };
    if usage & (bits | lc::XKU_ANYEKU).cast_unsigned() != 0 {
        return Ok(());
    }
    Err(other(format!(
        "x509: certificate specifies an incompatible key usage (sign it again with \
         extendedKeyUsage={name}, or with serverAuth,clientAuth for both)"
    )))
}

/// Converts an error of the library.
fn reason(error: c_int) -> CertificateError {
    match error {
        lc::X509_V_ERR_CERT_HAS_EXPIRED | lc::X509_V_ERR_CERT_NOT_YET_VALID => {
            CertificateError::Expired
        }
        lc::X509_V_ERR_INVALID_CA => other(
            "x509: certificate is not authorized to sign other certificates (make the authority's \
             own with basicConstraints=CA:TRUE)",
        ),
        lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | lc::X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE
        | lc::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | lc::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => CertificateError::UnknownIssuer,
        _ => {
            // The function returns a constant text for every number.
            let text = unsafe { CStr::from_ptr(lc::X509_verify_cert_error_string(error.into())) };
            other(format!("x509: {}", text.to_string_lossy()))
        }
    }
}

fn other(text: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(text.into()))))
}

fn posix(time: UnixTime) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

/// Whether the trusted certificate is valid now and may sign others for this purpose, with
/// `between` certificates in between.
pub(in crate::tls) fn may_sign(
    authority: &CertificateDer<'_>,
    between: usize,
    purpose: Purpose,
    now: UnixTime,
) -> bool {
    let Some(authority) = parse(authority) else { return false };
    let (authority, now) = (authority.pointer, posix(now));
    // SAFETY: the certificate is whole, and what is asked of it is read at once.
    unsafe {
        // Negative if there is no limit.
        let most_between = usize::try_from(lc::X509_get_pathlen(authority)).unwrap_or(usize::MAX);
        // The comparison returns -1 if the first time is not later.
        lc::X509_check_ca(authority) != 0
            && between <= most_between
            && lc::X509_cmp_time_posix(lc::X509_get0_notBefore(authority), now) < 0
            && lc::X509_cmp_time_posix(lc::X509_get0_notAfter(authority), now) > 0
            && check_usage(lc::X509_get_extended_key_usage(authority), purpose).is_ok()
    }
}
