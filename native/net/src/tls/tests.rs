//! Tests TLS handshakes over loopback, and the matching of peer addresses to certificates.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, SanType};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::pki_types::CertificateDer;

use super::*;
use crate::socket::PlainStream;

/// An acceptor and a connector with a certificate for 127.0.0.1, which is stored in `dir`.
fn self_signed_pair(dir: &Path) -> (Acceptor, Connector) {
    let (cert_file, key_file) = self_signed(dir, &["127.0.0.1".to_owned()], 1).unwrap();
    let files = TlsFlags { cert_file, key_file, ..TlsFlags::default() };
    let identity = Identity { trusted_ca_file: files.cert_file.clone(), ..Identity::default() };
    let acceptor = Acceptor::new(&files, ListenerKind::Clients, &TlsPolicy::default()).unwrap();
    (acceptor, Connector::new(identity, &TlsPolicy::default()).unwrap())
}

async fn socket_pair() -> (PlainStream, PlainStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (server, _) = listener.accept().await.unwrap();
    (PlainStream::Tcp(client), PlainStream::Tcp(server))
}

#[tokio::test]
async fn client_and_server_connect_and_exchange_data() {
    let dir = TempDir::new().unwrap();
    let (acceptor, connector) = self_signed_pair(dir.path());
    let (client, server) = socket_pair().await;
    let (client, server) =
        tokio::join!(connector.connect(client, "127.0.0.1"), acceptor.accept(server));
    let (mut client, (mut server, remote)) = (client.unwrap(), server.unwrap());
    assert!(remote.secure && remote.common_name.is_none());
    client.write_all(b"hello").await.unwrap();
    client.flush().await.unwrap();
    let mut received = [0; 5];
    server.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"hello");
    // The certificate does not cover this address.
    let (client, server) = socket_pair().await;
    let (client, server) =
        tokio::join!(connector.connect(client, "127.0.0.2"), acceptor.accept(server));
    assert!(client.is_err() && server.is_err());
}

#[tokio::test]
async fn p384_is_used_only_if_the_client_has_no_faster_group() {
    use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
    use tokio_rustls::rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519};
    use tokio_rustls::rustls::pki_types::pem::PemObject;
    use tokio_rustls::rustls::{ClientConfig, HandshakeKind, RootCertStore, crypto};

    let dir = TempDir::new().unwrap();
    let (acceptor, _) = self_signed_pair(dir.path());
    let (cert_file, _) = self_signed(dir.path(), &["127.0.0.1".to_owned()], 1).unwrap();
    for kx_groups in [vec![X25519, SECP384R1], vec![SECP256R1, SECP384R1], vec![SECP384R1]] {
        let (expected, mut roots) = (kx_groups[0].name(), RootCertStore::empty());
        roots.add(CertificateDer::from_pem_file(&cert_file).unwrap()).unwrap();
        let provider = crypto::CryptoProvider { kx_groups, ..default_provider() };
        let builder = ClientConfig::builder_with_provider(provider.into());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let config = builder.with_root_certificates(roots).with_no_client_auth();
        let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config));
        let (client, server) = socket_pair().await;
        let connected = connector.connect("127.0.0.1".try_into().unwrap(), client);
        let (client, _server) = tokio::join!(connected, acceptor.accept(server));
        let (_, session) = client.unwrap().into_inner();
        assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), expected);
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[test]
fn tls_01_an_existing_certificate_and_key_are_reused() {
    let dir = TempDir::new().unwrap();
    let pair = || self_signed(dir.path(), &["127.0.0.1".to_owned()], 1).unwrap();
    let (certificate, key) = pair();
    let before = std::fs::read(&certificate).unwrap();
    assert_eq!(
        (pair(), std::fs::read(&certificate).unwrap()),
        ((certificate, key.clone()), before)
    );
    let mode = std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(&key).unwrap());
    assert_eq!(mode & 0o777, 0o600);
    let rejected = self_signed(&dir.path().join("other"), &[], 0).unwrap_err().to_string();
    assert_eq!(rejected, "selfSignedCertValidity is invalid,it should be greater than 0");
}

fn certificate(common_name: &str, hosts: &[&str]) -> CertificateDer<'static> {
    let hosts: Vec<_> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
}

#[tokio::test]
async fn tls_01_peers_must_connect_from_an_address_in_their_certificate() {
    let [loopback, mapped] = ["127.0.0.1", "::ffff:127.0.0.1"].map(|text| text.parse().unwrap());
    for (hosts, is_right) in [
        (&[][..], true),
        (&["127.0.0.1"], true),
        (&["localhost"], true),
        (&["198.51.100.1", "localhost"], true),
        (&["198.51.100.1"], false),
        (&["nowhere.invalid"], false),
        (&["*.invalid"], false),
        (&["*"], false),
    ] {
        for address in [loopback, mapped] {
            let checked = verify::check_address(&certificate("peer", hosts), address).await;
            assert_eq!(checked.is_ok(), is_right, "{hosts:?}: {checked:?}");
        }
    }
}

#[tokio::test]
async fn tls_01_peer_address_may_match_a_dns_san() {
    let mut params = CertificateParams::default();
    let name = SanType::DnsName("127.0.0.1".try_into().unwrap());
    params.subject_alt_names.push(name);
    let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
    let checked = verify::check_address(certificate.der(), "127.0.0.1".parse().unwrap()).await;
    assert_eq!(checked, Ok(()));
}

#[tokio::test]
async fn tls_01_address_mismatch_error_lists_the_valid_addresses() {
    let certificate = certificate("peer", &["198.51.100.1", "198.51.100.2"]);
    let rejected = verify::check_address(&certificate, "127.0.0.1".parse().unwrap()).await;
    let text = "x509: certificate is valid for 198.51.100.1, 198.51.100.2, not 127.0.0.1";
    assert_eq!(rejected, Err(text.to_owned()));
}

#[test]
fn common_name_is_parsed_from_the_subject() {
    let read = |name| x509::Certificate::parse(&certificate(name, &[])).unwrap().common_name;
    assert_eq!(read("alice").as_deref(), Some("alice"));
    assert_eq!(read(""), None);
}

#[tokio::test]
async fn tls_01_server_certificates_are_checked_as_in_go() {
    let dir = TempDir::new().unwrap();
    // `openssl req -x509` marks every certificate as a CA.
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let own = dir.path().join("own.pem").display().to_string();
    let pem = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
    std::fs::write(&own, pem).unwrap();
    let version_1 = test_certificate("version-1");
    for (shown, trusted, rejection) in [
        (&own, &own, ""),
        (&version_1, &test_certificate("ca"), "subjectAltName=DNS:HOST,IP:ADDRESS"),
        (&own, &version_1, "unknown authority"),
    ] {
        let (cert_file, key_file) = (shown.clone(), shown.clone());
        let files = TlsFlags { cert_file, key_file, ..TlsFlags::default() };
        let identity = Identity { trusted_ca_file: trusted.clone(), ..Identity::default() };
        let acceptor = Acceptor::new(&files, ListenerKind::Clients, &TlsPolicy::default()).unwrap();
        let connector = Connector::new(identity, &TlsPolicy::default()).unwrap();
        let (client, server) = socket_pair().await;
        let (connected, _) =
            tokio::join!(connector.connect(client, "127.0.0.1"), acceptor.accept(server));
        let message = connected.err().map_or_else(String::new, |error| error.to_string());
        assert_eq!(message.is_empty(), rejection.is_empty(), "{message}");
        assert!(message.contains(rejection), "{message}");
    }
}

/// The path of a file in `tests/data/certificates`.
fn test_certificate(name: &str) -> String {
    format!("../../tests/data/certificates/{name}.pem")
}

#[tokio::test]
async fn tls_01_certificates_of_simple_cas_are_accepted_as_in_go() {
    let dir = TempDir::new().unwrap();
    let (cert_file, key_file) = self_signed(dir.path(), &["127.0.0.1".to_owned()], 1).unwrap();
    let trusted_ca_file = test_certificate("ca");
    let files = TlsFlags {
        cert_file,
        key_file,
        client_cert_auth: true,
        trusted_ca_file,
        ..TlsFlags::default()
    };
    for version in ["TLS1.2", "TLS1.3"] {
        let policy = TlsPolicy::new(&[], version, version).unwrap();
        let acceptor = Acceptor::new(&files, ListenerKind::Clients, &policy).unwrap();
        for (kind, rejection) in [
            ("version-1", ""),
            ("may-sign", ""),
            ("any-usage", ""),
            ("rsa-1024", ""),
            ("sha-1", "insecure algorithm"),
            ("server-only", "incompatible key usage"),
            ("of-powerless", "not authorized to sign"),
            ("of-no-authority", "not authorized to sign"),
        ] {
            let identity = Identity {
                cert_file: test_certificate(kind),
                key_file: test_certificate(kind),
                trusted_ca_file: files.cert_file.clone(),
                ..Identity::default()
            };
            let connector = Connector::new(identity, &policy).unwrap();
            let (client, server) = socket_pair().await;
            let (_client, accepted) =
                tokio::join!(connector.connect(client, "127.0.0.1"), acceptor.accept(server));
            let message = accepted.as_ref().map_or_else(go_error_text, |_| String::new());
            assert_eq!(message.is_empty(), rejection.is_empty(), "{kind}, {version}: {message}");
            assert!(message.contains(rejection), "{kind}, {version}: {message}");
            let name = accepted.ok().and_then(|(_, remote)| remote.common_name);
            assert!(name.is_none_or(|name| *name == *kind));
        }
    }
}
