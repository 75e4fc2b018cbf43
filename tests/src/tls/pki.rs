//! A directory of CAs, certificates, keys and certificate revocation lists (CRLs).
//!
//! | file | content |
//! |---|---|
//! | `ca.pem`, `other-ca.pem` | two CAs |
//! | `server.pem` | server certificate for 127.0.0.1, localhost and `etcd.sock` |
//! | `ip.pem` | server certificate for 127.0.0.1 only |
//! | `p521.pem` | the same on the curve P-521 |
//! | `elsewhere.pem` | server certificate for another host |
//! | `server-expired.pem` | expired server certificate |
//! | `self.pem` | self-signed certificate that is also a CA |
//! | `peer.pem` | server and client certificate, common name `peer` |
//! | `client.pem` | client certificate, common name `client`, host `client.example` |
//! | `other.pem` | client certificate, common name `other`, host `other.example` |
//! | `revoked.pem` | revoked client certificate, listed in `crl.der` and `crl.pem` |
//! | `revoked-peer.pem` | like `peer.pem`, with the same revoked serial number |
//! | `client-expired.pem` | expired client certificate |
//! | `alice.pem`, `root.pem`, `nameless.pem` | client certificates; the last has no common name |
//! | `stranger.pem` | client certificate of the other CA |
//!
//! The key of each certificate is in the file with the suffix `.key`.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P521_SHA512, RevokedCertParams, SerialNumber,
    SignatureAlgorithm,
};
use tempfile::TempDir;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
pub const REVOKED_SERIAL: &[u8] = &[0x7f, 1, 2, 3];

/// The test PKI. Its directory is deleted when this value is dropped.
pub struct Pki {
    dir: TempDir,
    ca: Issuer<'static, KeyPair>,
}

/// The properties of a certificate.
struct Template {
    common_name: &'static str,
    hosts: &'static [&'static str],
    usages: &'static [ExtendedKeyUsagePurpose],
    curve: &'static SignatureAlgorithm,
    serial: Option<&'static [u8]>,
    is_expired: bool,
}

const SERVER: Template = Template {
    common_name: "server",
    hosts: &["127.0.0.1", "localhost", "etcd.sock"],
    usages: &[ExtendedKeyUsagePurpose::ServerAuth],
    curve: &PKCS_ECDSA_P256_SHA256,
    serial: None,
    is_expired: false,
};

const CLIENT: Template = Template {
    common_name: "client",
    hosts: &["client.example"],
    usages: &[ExtendedKeyUsagePurpose::ClientAuth],
    ..SERVER
};

const PEER: Template = Template {
    common_name: "peer",
    usages: &[ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
    ..SERVER
};

impl Pki {
    /// Creates all files.
    pub fn new() -> Result<Pki> {
        let dir = TempDir::with_prefix("coracle-pki-")?;
        let (own, pem) = new_ca("coracle test authority")?;
        let (other, other_pem) = new_ca("another authority")?;
        let pki = Pki { dir, ca: own };
        fs::write(pki.dir().join("ca.pem"), pem)?;
        fs::write(pki.dir().join("other-ca.pem"), other_pem)?;
        let elsewhere: &[&str] = &["198.51.100.1"];
        for (name, template) in [
            ("server", SERVER),
            ("ip", Template { hosts: &["127.0.0.1"], ..SERVER }),
            ("p521", Template { curve: &PKCS_ECDSA_P521_SHA512, ..SERVER }),
            ("server-expired", Template { is_expired: true, ..SERVER }),
            ("peer", PEER),
            ("elsewhere", Template { hosts: elsewhere, ..PEER }),
            ("client", CLIENT),
            ("other", Template { common_name: "other", hosts: &["other.example"], ..CLIENT }),
            ("revoked", Template { serial: Some(REVOKED_SERIAL), ..CLIENT }),
            ("revoked-peer", Template { serial: Some(REVOKED_SERIAL), ..PEER }),
            ("client-expired", Template { is_expired: true, ..CLIENT }),
            ("alice", Template { common_name: "alice", ..CLIENT }),
            ("root", Template { common_name: "root", ..CLIENT }),
            ("nameless", Template { common_name: "", ..CLIENT }),
        ] {
            pki.issue(name, &template, Some(&pki.ca))?;
        }
        pki.issue("stranger", &CLIENT, Some(&other))?;
        pki.issue("self", &SERVER, None)?;
        pki.revoke(&[REVOKED_SERIAL])?;
        Ok(pki)
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// `text` with `$D` replaced by the directory.
    pub fn expand(&self, text: &str) -> String {
        text.replace("$D", &self.dir().to_string_lossy())
    }

    /// Replaces `peer.pem` by a certificate for `hosts`.
    pub fn issue_for_peers(&self, hosts: &'static [&'static str]) -> Result<()> {
        self.issue("peer", &Template { hosts, ..PEER }, Some(&self.ca))
    }

    /// Writes `name.pem` and `name.key`, signed by `issuer` or self-signed.
    fn issue(
        &self,
        name: &str,
        template: &Template,
        issuer: Option<&Issuer<'static, KeyPair>>,
    ) -> Result<()> {
        let hosts: Vec<_> = template.hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, template.common_name);
        params.extended_key_usages = template.usages.to_vec();
        params.serial_number = template.serial.map(SerialNumber::from_slice);
        let now = SystemTime::now();
        params.not_before = (now - 10 * DAY).into();
        params.not_after = if template.is_expired { now - DAY } else { now + 10 * DAY }.into();
        let key = KeyPair::generate_for(template.curve)?;
        let certificate = match issuer {
            Some(issuer) => params.signed_by(&key, issuer)?,
            None => {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                params.extended_key_usages = Vec::new();
                params.self_signed(&key)?
            }
        };
        fs::write(self.dir().join(format!("{name}.pem")), certificate.pem())?;
        fs::write(self.dir().join(format!("{name}.key")), key.serialize_pem())?;
        Ok(())
    }

    /// Writes CRLs that revoke these serial numbers.
    pub fn revoke(&self, serials: &[&[u8]]) -> Result<()> {
        let now = SystemTime::now();
        let revoked = |serial: &&[u8]| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: (now - DAY).into(),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: (now - DAY).into(),
            next_update: (now + DAY).into(),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = list.signed_by(&self.ca)?;
        fs::write(self.dir().join("crl.der"), list.der())?;
        fs::write(self.dir().join("crl.pem"), list.pem()?)?;
        Ok(())
    }
}

fn new_ca(name: &str) -> Result<(Issuer<'static, KeyPair>, String)> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    let key = KeyPair::generate()?;
    let pem = params.self_signed(&key)?.pem();
    Ok((Issuer::new(params, key), pem))
}
