//! `--auto-tls`: a self-signed certificate in the data directory.
//!
//! The certificate provides only encryption: clients cannot verify it. The file paths are the same
//! as etcd's, and an existing pair is reused.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{
    CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose,
};

use crate::tls::SetupError;

const YEAR: Duration = Duration::from_hours(365 * 24);
/// How far `not_before` is backdated, because a client's clock may be slow.
const BACKDATE: Duration = Duration::from_hours(1);

/// Returns the paths of the certificate and key in `dir`, and creates the files if they do not
/// exist.
pub fn self_signed(
    dir: &Path,
    hosts: &[String],
    years: u64,
) -> Result<(String, String), SetupError> {
    let (certificate, key) = (dir.join("cert.pem"), dir.join("key.pem"));
    if !(certificate.exists() && key.exists()) {
        if years == 0 {
            let text = "selfSignedCertValidity is invalid,it should be greater than 0";
            return Err(SetupError::Flags(text.to_owned()));
        }
        let (certificate_pem, key_pem) =
            generate(hosts, years).map_err(|e| SetupError::File(e.to_string()))?;
        let written = write(dir, &certificate, &certificate_pem, 0o644)
            .and_then(|()| write(dir, &key, &key_pem, 0o600));
        written.map_err(|error| SetupError::File(format!("{}: {error}", dir.display())))?;
        tracing::warn!(folder = %dir.display(), "automatically generated certificates");
    }
    let not_text = || SetupError::File("a path that is not UTF-8".to_owned());
    let path = |path: &Path| path.to_str().map(str::to_owned).ok_or_else(not_text);
    Ok((path(&certificate)?, path(&key)?))
}

pub(super) fn write(dir: &Path, path: &Path, pem: &str, mode: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // Remove any existing file instead of overwriting it: a process that still has it open could
    // read the new key.
    _ = fs::remove_file(path);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(pem.as_bytes())?;
    file.sync_all()
}

fn generate(hosts: &[String], years: u64) -> Result<(String, String), rcgen::Error> {
    let mut hosts = hosts.to_vec();
    hosts.retain(|host| !host.is_empty());
    hosts.sort();
    hosts.dedup();
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    let now = SystemTime::now();
    let validity = YEAR.saturating_mul(u32::try_from(years.min(100)).unwrap_or(100));
    params.not_before = (now - BACKDATE).into();
    params.not_after = (now + validity).into();
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}
