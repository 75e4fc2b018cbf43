//! Creates the certificates of a chain from their fields.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::{KeyPair, SigningKey};
use tempfile::TempDir;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::cases::Fields;
use super::notation::{SEQUENCE, element, encode};

const BIT_STRING: u8 = 3;

const EXTENSIONS: [(&str, &str); 15] = [
    ("subjectKeyIdentifier", "2.5.29.14"),
    ("keyUsage", "2.5.29.15"),
    ("subjectAltName", "2.5.29.17"),
    ("issuerAltName", "2.5.29.18"),
    ("basicConstraints", "2.5.29.19"),
    ("nameConstraints", "2.5.29.30"),
    ("crlDistributionPoints", "2.5.29.31"),
    ("certificatePolicies", "2.5.29.32"),
    ("policyMappings", "2.5.29.33"),
    ("authorityKeyIdentifier", "2.5.29.35"),
    ("policyConstraints", "2.5.29.36"),
    ("extendedKeyUsage", "2.5.29.37"),
    ("inhibitAnyPolicy", "2.5.29.54"),
    ("authorityInfoAccess", "1.3.6.1.5.5.7.1.1"),
    ("nsCertType", "2.16.840.1.113730.1.1"),
];

pub(super) struct Chain {
    /// The certificates for the trusted CA file, in PEM.
    pub(super) trusted_ca_pem: String,
    /// The certificates that are sent in the handshake, and the leaf's private key.
    pub(super) identity: Arc<SingleCertAndKey>,
}

/// Issues certificate chains, each with unique subject names.
pub(super) struct Issuer {
    dir: TempDir,
    /// Key cache. Chains share keys, because RSA key generation is slow.
    keys: BTreeMap<String, Key>,
    chain_count: usize,
}

#[derive(Clone)]
struct Key {
    pem: String,
    public: Vec<u8>,
}

/// The subject of a certificate.
struct Subject<'a> {
    name: String,
    key: Key,
    fields: &'a Fields,
}

impl Issuer {
    pub(super) fn new() -> Result<Issuer> {
        let dir = TempDir::with_prefix("coracle-chains-")?;
        Ok(Issuer { dir, keys: BTreeMap::new(), chain_count: 0 })
    }

    /// Creates a chain from the fields of its certificates, starting with the root.
    pub(super) fn chain(&mut self, certificates: &[Fields]) -> Result<Chain> {
        self.chain_count += 1;
        let (mut trusted_ca_pem, mut sent, mut above) = (String::new(), Vec::new(), Vec::new());
        for fields in certificates {
            let depth = above.len().to_string();
            let field = |name| fields.get(name).unwrap_or(&depth);
            let (chain, number, more) =
                (self.chain_count, field("name-number"), &fields["subject"]);
            let name = format!("(31((2.5.4.10 0c('{chain}-{number}'))) {more})");
            let subject = Subject { name, key: self.key(fields, field("key-number"))?, fields };
            let der = self.certificate(&subject, above.last().unwrap_or(&subject))?;
            let usual = if above.is_empty() { "trusted" } else { "sent" };
            let uses = fields.get("is").map_or(usual, String::as_str);
            if uses.contains("trusted") {
                trusted_ca_pem += &pem("CERTIFICATE", &der);
            }
            if uses.contains("sent") {
                sent.push(der.into());
            }
            if !fields.contains_key("sibling") {
                above.push(subject);
            }
        }
        // Move the leaf to the front; the order of the other certificates is arbitrary.
        sent.rotate_right(1);
        let key = &above.last().context("a chain has a leaf")?.key.pem;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())?;
        let key = aws_lc_rs::default_provider().key_provider.load_private_key(key)?;
        Ok(Chain { trusted_ca_pem, identity: Arc::new(CertifiedKey::new(sent, key).into()) })
    }

    fn key(&mut self, fields: &Fields, number: &str) -> Result<Key> {
        let (dir, kind, form) = (self.dir.path(), &fields["key"], &fields["key-form"]);
        let name = format!("{number} {kind} {form}");
        if !self.keys.contains_key(&name) {
            openssl(dir, &format!("genpkey -out key -algorithm {kind}"))?;
            let public = openssl(dir, &format!("pkey -in key -pubout -outform DER {form}"))?;
            let pem = fs::read_to_string(dir.join("key"))?;
            self.keys.insert(name.clone(), Key { pem, public });
        }
        Ok(self.keys[&name].clone())
    }

    fn certificate(&self, subject: &Subject<'_>, issuer: &Subject<'_>) -> Result<Vec<u8>> {
        let field = |name: &str| subject.fields[name].as_str();
        let algorithm = ["algorithm", "hash", "mask", "salt"].map(|name| &*issuer.fields[name]);
        let algorithm = match algorithm {
            [id, "", ..] => format!("({id})"),
            [id, hash, mask, salt] => format!("({id} (a0({hash}) a1({mask}) a2({salt})))"),
        };
        let start =
            [field("version"), field("serial"), &algorithm, &issuer.name, field("validity")];
        let start = encode(&(start.join(" ") + &subject.name))?;
        let end = encode(&format!("{} {}", field("unique-ids"), extensions(subject.fields)))?;
        let body = element(SEQUENCE, &[start, subject.key.public.clone(), end].concat());
        let message = if subject.fields.contains_key("forged") { &body[1..] } else { &body };
        let signature = element(BIT_STRING, &[vec![0], self.sign(issuer, message)?].concat());
        let algorithm = encode(subject.fields.get("outer-algorithm").unwrap_or(&algorithm))?;
        Ok(element(SEQUENCE, &[body, algorithm, signature].concat()))
    }

    /// Signs `message`, using `openssl` only for the signatures that rcgen cannot create.
    fn sign(&self, issuer: &Subject<'_>, message: &[u8]) -> Result<Vec<u8>> {
        let Some(options) = issuer.fields.get("signs") else {
            return Ok(KeyPair::from_pem(&issuer.key.pem)?.sign(message)?);
        };
        let dir = self.dir.path();
        fs::write(dir.join("key"), &issuer.key.pem)?;
        fs::write(dir.join("message"), message)?;
        openssl(dir, &format!("dgst -sign key {options} message"))
    }
}

fn extensions(fields: &Fields) -> String {
    let mut list = fields["extensions"].clone();
    for (name, id) in EXTENSIONS {
        if let Some(value) = fields.get(name).filter(|value| !value.is_empty()) {
            list += &match value.strip_prefix('!') {
                Some(value) => format!("({id} 01(ff) 04({value}))"),
                None => format!("({id} 04({value}))"),
            };
        }
    }
    if list.is_empty() { list } else { format!("a3(({list}))") }
}

pub(super) fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

fn openssl(dir: &Path, line: &str) -> Result<Vec<u8>> {
    let output = Command::new("openssl").current_dir(dir).args(line.split_whitespace()).output()?;
    ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}
