//! Reads certificate and key files.

use std::sync::Arc;

use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};

use super::policy::TlsPolicy;
use super::x509::{Certificate, public_key};
use super::{aws_lc, pem};

/// The first bytes of a DER file: a SEQUENCE with a two-byte length.
const DER_PREFIX: &[u8] = &[0x30, 0x82];

/// All certificates in a file, regardless of their PEM label. Fails if there are none.
pub(super) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    parse_certificates(file, |block| {
        block.label == "CERTIFICATE" || Certificate::parse(&block.der).is_ok()
    })
}

/// The certificate chain to present. As in Go, PEM blocks with other labels are skipped.
pub(super) fn chain(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    parse_certificates(file, |block| block.label == "CERTIFICATE")
}

fn parse_certificates(
    file: &[u8],
    is_wanted: fn(&pem::Block) -> bool,
) -> Result<Vec<CertificateDer<'static>>, String> {
    if file.starts_with(DER_PREFIX) {
        let certificate = CertificateDer::from(file.to_vec());
        // Check that this is a certificate, because other objects, such as PKCS #12 archives, are
        // also DER-encoded.
        return match public_key(&certificate) {
            Some(_) => Ok(vec![certificate]),
            None => Err(
                "not a certificate (extract one from a .p12 or .pfx file with `openssl pkcs12 -in \
                 FILE -nokeys -out cert.pem`)"
                    .to_owned(),
            ),
        };
    }
    let blocks = pem::blocks(file).into_iter().filter(is_wanted);
    let certificates: Vec<_> = blocks.map(|block| block.der.into()).collect();
    if certificates.is_empty() {
        return Err(
            "no certificate in PEM form (`-----BEGIN CERTIFICATE-----`); `openssl x509 -in FILE \
             -out cert.pem` converts other formats"
                .to_owned(),
        );
    }
    Ok(certificates)
}

/// Loads the identity to present: the certificates in `chain`, leaf first, and the `key`, which
/// must match the leaf.
pub(super) fn identity(
    chain: &[u8],
    key: &[u8],
    policy: &TlsPolicy,
) -> Result<SingleCertAndKey, String> {
    let chain = self::chain(chain)?;
    let key = private_key(key, policy)?;
    let public = chain.first().and_then(|own| public_key(own)).ok_or("malformed certificate")?;
    if !key_matches(&key, &public) {
        return Err(
            "tls: private key does not match public key (of the first certificate in the file, \
             which must be this server's or client's own)"
                .to_owned(),
        );
    }
    Ok(SingleCertAndKey::from(CertifiedKey::new(chain, key)))
}

/// Whether `public_key` verifies signatures of `key`.
fn key_matches(key: &Arc<dyn SigningKey>, public_key: &[u8]) -> bool {
    let schemes = [
        SignatureScheme::RSA_PSS_SHA256,
        SignatureScheme::ECDSA_NISTP256_SHA256,
        SignatureScheme::ECDSA_NISTP384_SHA384,
        SignatureScheme::ECDSA_NISTP521_SHA512,
        SignatureScheme::ED25519,
    ];
    let Some(signer) = key.choose_scheme(&schemes) else { return false };
    let verified = |signature: Vec<u8>| {
        aws_lc::verify_signature(public_key, signer.scheme(), b"whose", &signature)
    };
    signer.sign(b"whose").is_ok_and(verified)
}

fn private_key(file: &[u8], policy: &TlsPolicy) -> Result<Arc<dyn SigningKey>, String> {
    let der = if file.starts_with(DER_PREFIX) {
        file.to_vec()
    } else {
        let block =
            pem::blocks(file).into_iter().find(|block| block.label.ends_with("PRIVATE KEY"));
        let block = block.ok_or(
            "no private key: the file has no complete block `-----BEGIN PRIVATE KEY-----`",
        )?;
        if block.is_encrypted {
            return Err(
                "the private key is encrypted, and this program does not prompt for passwords: \
                 decrypt it with `openssl pkey -in KEY -out plain.key`"
                    .to_owned(),
            );
        }
        block.der
    };
    // Detect the key type from the content, because PEM labels are often wrong.
    let key = PrivateKeyDer::try_from(der).map_err(|error| format!("no private key: {error}"))?;
    let loaded = policy.provider.key_provider.load_private_key(key.clone_key());
    loaded.or_else(|error| aws_lc::private_key(key).ok_or_else(|| error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_01_files_are_read_in_every_unicode_encoding() {
        let dir = "../../tests/data/certificates";
        let pem = std::fs::read_to_string(format!("{dir}/version-1.pem")).unwrap();
        let policy = TlsPolicy::default();
        let utf16: Vec<u8> =
            format!("\u{feff}{pem}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let der = certificates(pem.as_bytes()).unwrap().remove(0);
        for (certificate, key) in [
            (format!("\u{feff}{pem}").into_bytes(), format!("\u{feff}{pem}").into_bytes()),
            (utf16.clone(), utf16),
            (pem.replace('\n', "  \r\n").into_bytes(), pem.replace('\n', "\n    ").into_bytes()),
            (format!("Certificate:\n    Data:\n{pem}").into_bytes(), pem.trim().into()),
            (der.to_vec(), pem.clone().into_bytes()),
            (pem.clone().into(), pem.replace("PRIVATE KEY", "OTHER PRIVATE KEY").into()),
            (
                pem.replace("-----\nM", "-----\nName: value\n\nM").into(),
                pem.replace("-----\nM", "-----\nName: value\nM").into(),
            ),
            (
                format!("{pem}-----BEGIN CERTIFICATE-----\nMII").into(),
                format!("# not ENCRYPTED\n{pem}").into(),
            ),
            (format!("-----BEGIN CERTIFICATE-----\nMII\n{pem}").into(), pem.clone().into()),
        ] {
            identity(&certificate, &key, &policy).unwrap();
        }
        assert_eq!(
            certificates(pem.replace("CERTIFICATE", "TRUSTED CERTIFICATE").as_bytes()).unwrap()[0],
            der
        );
        let other = std::fs::read(format!("{dir}/may-sign.pem")).unwrap();
        let rejected = identity(pem.as_bytes(), &other, &policy).unwrap_err();
        assert!(rejected.starts_with("tls: private key does not match public key"), "{rejected}");
        let locked =
            b"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----";
        let rejected = identity(pem.as_bytes(), locked, &policy).unwrap_err();
        assert!(rejected.contains("openssl pkey"), "{rejected}");
    }
}
