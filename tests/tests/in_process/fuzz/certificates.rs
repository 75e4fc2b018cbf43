//! Fuzzes clients' X.509 certificate chains, and certificate revocation lists (CRLs).
//!
//! Each certificate is re-signed after its mutation, so that it gets past signature verification to
//! the other chain checks.

use std::fs;
use std::sync::Arc;

use coracle_net::socket::PlainStream;
use coracle_net::tls::{Acceptor, ListenerKind, TlsFlags, TlsPolicy};
use coracle_tests::tls::pki::Pki;
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, CrlDistributionPoint, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    NameConstraints, SanType, SigningKey,
};
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::crypto::aws_lc_rs::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::mutator::Element;
use super::{Cost, Fuzzer, MB, Mutator, in_subprocess, runtime};

const SEQUENCE: u8 = 0x30;

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    Element { tag: SEQUENCE, content: parts.concat() }.encode()
}

/// The parameters of a certificate with this common name and a certificate policy.
fn params_with_name(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    let policies = sequence(&[&sequence(&[b"\x06\x02\x2a\x03"])]);
    params.custom_extensions.push(CustomExtension::from_oid_content(&[2, 5, 29, 32], policies));
    params
}

/// An intermediate CA with every extension that constrains the certificates below it.
fn intermediate() -> CertificateParams {
    let mut params = params_with_name("intermediate");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("example".to_owned()),
            GeneralSubtree::Rfc822Name("a.example".to_owned()),
            GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([127, 0, 0, 0], 8)),
        ],
        excluded_subtrees: vec![GeneralSubtree::DnsName(".b.example".to_owned())],
    });
    let mappings = sequence(&[&sequence(&[b"\x06\x02\x2a\x03", b"\x06\x02\x2a\x03"])]);
    let constraints = sequence(&[b"\x80\x01\x00", b"\x81\x01\x01"]);
    for (arc, content) in [(33, mappings), (36, constraints), (54, b"\x02\x01\x01".to_vec())] {
        params.custom_extensions.push(CustomExtension::from_oid_content(&[2, 5, 29, arc], content));
    }
    params
}

fn leaf() -> CertificateParams {
    let mut params = params_with_name("leaf");
    params.subject_alt_names = vec![
        SanType::DnsName("*.a.example".try_into().unwrap()),
        SanType::Rfc822Name("b@a.example".try_into().unwrap()),
        SanType::URI("spiffe://user@a.example:1/b".try_into().unwrap()),
        SanType::IpAddress([127, 0, 0, 1].into()),
    ];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    let uris = vec!["http://a.example/list".to_owned()];
    params.crl_distribution_points = vec![CrlDistributionPoint { uris }];
    params
}

/// A certificate, and the key that signs it.
struct SignedCertificate {
    der: Vec<u8>,
    issuer: KeyPair,
}

impl SignedCertificate {
    fn mutated(&self, mutator: &mut Mutator) -> Vec<u8> {
        let mut parts =
            Element::parse_all(&Element::parse_all(&self.der).unwrap()[0].content).unwrap();
        mutator.mutate_der(&mut parts[0].content);
        // The first byte of a BIT STRING is the number of unused bits.
        parts[2].content = [vec![0], self.issuer.sign(&parts[0].encode()).unwrap()].concat();
        let mut der = sequence(&[&parts[0].encode(), &parts[1].encode(), &parts[2].encode()]);
        if mutator.one_in(10) {
            mutator.mutate_der(&mut der);
        }
        der
    }
}

/// A server that requires client certificates, and a client chain that it accepts.
struct MtlsFixture {
    pki: Pki,
    acceptor: Acceptor,
    chain: [SignedCertificate; 2],
    key: KeyPair,
    crl: Vec<u8>,
}

impl MtlsFixture {
    fn new() -> MtlsFixture {
        let pki = Pki::new().unwrap();
        let [root_key, intermediate_key, key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let mut root = params_with_name("root");
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(pki.expand("$D/trusted.pem"), root.self_signed(&root_key).unwrap().pem())
            .unwrap();
        let intermediate_ca =
            intermediate().signed_by(&intermediate_key, &Issuer::new(root, &root_key)).unwrap();
        let leaf = leaf().signed_by(&key, &Issuer::new(intermediate(), &intermediate_key)).unwrap();
        let flags = TlsFlags {
            cert_file: pki.expand("$D/server.pem"),
            key_file: pki.expand("$D/server.key"),
            trusted_ca_file: pki.expand("$D/trusted.pem"),
            crl_file: pki.expand("$D/crl.der"),
            client_cert_auth: true,
            allowed_hostnames: vec!["host.a.example".to_owned()],
            ..TlsFlags::default()
        };
        MtlsFixture {
            acceptor: Acceptor::new(&flags, ListenerKind::Clients, &TlsPolicy::default()).unwrap(),
            chain: [
                SignedCertificate { der: leaf.der().to_vec(), issuer: intermediate_key },
                SignedCertificate { der: intermediate_ca.der().to_vec(), issuer: root_key },
            ],
            key,
            crl: fs::read(&flags.crl_file).unwrap(),
            pki,
        }
    }

    /// Writes the server's CRL, and returns the client's configuration. Either may be mutated.
    fn mutated(&self, mutator: &mut Mutator) -> ClientConfig {
        let mut chain = Vec::from_iter(self.chain.iter().map(|signed| signed.der.clone()));
        let mut crl = self.crl.clone();
        for _ in mutator.mutation_rounds(2) {
            let index = mutator.below(chain.len());
            match mutator.below(10) {
                0 | 1 => mutator.mutate_der(&mut crl),
                2 => chain.extend(vec![chain[index].clone(); mutator.below(40)]),
                _ => chain[index] = self.chain[index.min(1)].mutated(mutator),
            }
        }
        fs::write(self.pki.expand("$D/crl.der"), crl).unwrap();
        let key = any_supported_type(&PrivateKeyDer::Pkcs8(self.key.serialize_der().into()));
        let identity = CertifiedKey::new(chain.into_iter().map(Into::into).collect(), key.unwrap());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.pki.expand("$D/ca.pem")).unwrap()).unwrap();
        ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
    }

    /// Whether the server accepts the client.
    async fn handshake(&self, client: ClientConfig) -> bool {
        let (client_stream, server_stream) = UnixStream::pair().unwrap();
        let connector = TlsConnector::from(Arc::new(client));
        let connected = connector.connect("localhost".try_into().unwrap(), client_stream);
        let (_, accepted) =
            tokio::join!(connected, self.acceptor.accept(PlainStream::Unix(server_stream)));
        accepted.inspect_err(|error| eprintln!("rejected: {error}")).is_ok()
    }
}

#[test]
fn mutated_certificates_are_accepted_or_rejected() {
    in_subprocess(|| {
        let fixture = MtlsFixture::new();
        let runtime = runtime();
        Fuzzer { cases: 100, limit: Cost { bytes: 8 * MB, allocations: 200_000 } }.run(
            |mutator| fixture.mutated(mutator),
            |client| runtime.block_on(fixture.handshake(client)),
        );
    });
}
