//! A throwaway CA with certificates for a cluster on loopback and for its clients.

use std::io;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};

use super::self_signed::write;

/// The paths of the PEM files. The CA's key is not kept.
#[derive(Clone)]
pub struct TestCertificates {
    pub ca: PathBuf,
    pub server_cert: PathBuf,
    pub server_key: PathBuf,
    /// Its common name is `root`.
    pub client_cert: PathBuf,
    pub client_key: PathBuf,
}

impl TestCertificates {
    pub fn create(dir: &Path) -> io::Result<TestCertificates> {
        let files = TestCertificates {
            ca: dir.join("ca.pem"),
            server_cert: dir.join("server.pem"),
            server_key: dir.join("server-key.pem"),
            client_cert: dir.join("client.pem"),
            client_key: dir.join("client-key.pem"),
        };
        let paths = [
            &files.ca,
            &files.server_cert,
            &files.server_key,
            &files.client_cert,
            &files.client_key,
        ];
        for (path, pem) in paths.into_iter().zip(generate().map_err(io::Error::other)?) {
            write(dir, path, &pem, 0o600)?;
        }
        Ok(files)
    }
}

/// The contents of the files, in the order of the fields.
fn generate() -> Result<Vec<String>, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "Coracle test CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
    let mut contents = vec![ca.pem()];
    for (name, purpose) in [
        ("localhost", ExtendedKeyUsagePurpose::ServerAuth),
        ("root", ExtendedKeyUsagePurpose::ClientAuth),
    ] {
        let mut params = CertificateParams::new(["127.0.0.1", "localhost"].map(str::to_owned))?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![purpose];
        // Python's strict verification requires it.
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        contents.extend([params.signed_by(&key, &ca)?.pem(), key.serialize_pem()]);
    }
    Ok(contents)
}
