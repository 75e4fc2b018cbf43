//! Chains of X.509 certificates that a client presents, and lists of revoked certificates.
//!
//! Each certificate is signed again after its mutation, so the checks of the whole chain run too.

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
use super::{Cost, MB, Mutator, Search, alone, runtime};

const SEQUENCE: u8 = 0x30;

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    Element { tag: SEQUENCE, content: parts.concat() }.encode()
}

/// The parameters of a certificate with a policy.
fn named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    let policies = sequence(&[&sequence(&[b"\x06\x02\x2a\x03"])]);
    params.custom_extensions.push(CustomExtension::from_oid_content(&[2, 5, 29, 32], policies));
    params
}

/// An authority with every extension that constrains the certificates below it.
fn intermediate() -> CertificateParams {
    let mut params = named("intermediate");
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
    let mut params = named("leaf");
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
struct Signed {
    der: Vec<u8>,
    issuer: KeyPair,
}

impl Signed {
    fn mutated(&self, mutator: &mut Mutator) -> Vec<u8> {
        let mut parts = Element::all(&Element::all(&self.der).unwrap()[0].content).unwrap();
        mutator.der(&mut parts[0].content);
        // The first byte of a string of bits is the number of unused ones.
        parts[2].content = [vec![0], self.issuer.sign(&parts[0].encode()).unwrap()].concat();
        let mut der = sequence(&[&parts[0].encode(), &parts[1].encode(), &parts[2].encode()]);
        if mutator.one_in(10) {
            mutator.der(&mut der);
        }
        der
    }
}

/// A server that requires certificates, and the chain of a client that it accepts.
struct Parties {
    pki: Pki,
    acceptor: Acceptor,
    chain: [Signed; 2],
    key: KeyPair,
    revoked: Vec<u8>,
}

impl Parties {
    fn new() -> Parties {
        let pki = Pki::new().unwrap();
        let [root_key, middle_key, key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let mut root = named("root");
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(pki.fill("$D/trusted.pem"), root.self_signed(&root_key).unwrap().pem()).unwrap();
        let middle = intermediate().signed_by(&middle_key, &Issuer::new(root, &root_key)).unwrap();
        let leaf = leaf().signed_by(&key, &Issuer::new(intermediate(), &middle_key)).unwrap();
        let flags = TlsFlags {
            cert_file: pki.fill("$D/server.pem"),
            key_file: pki.fill("$D/server.key"),
            trusted_ca_file: pki.fill("$D/trusted.pem"),
            crl_file: pki.fill("$D/crl.der"),
            client_cert_auth: true,
            allowed_hostnames: vec!["host.a.example".to_owned()],
            ..TlsFlags::default()
        };
        Parties {
            acceptor: Acceptor::new(&flags, ListenerKind::Clients, &TlsPolicy::default()).unwrap(),
            chain: [
                Signed { der: leaf.der().to_vec(), issuer: middle_key },
                Signed { der: middle.der().to_vec(), issuer: root_key },
            ],
            key,
            revoked: fs::read(&flags.crl_file).unwrap(),
            pki,
        }
    }

    /// Writes the server's list of revoked certificates, and returns the client's configuration.
    fn mutated(&self, mutator: &mut Mutator) -> ClientConfig {
        let mut chain = Vec::from_iter(self.chain.iter().map(|signed| signed.der.clone()));
        let mut revoked = self.revoked.clone();
        for _ in mutator.times(2) {
            let place = mutator.below(chain.len());
            match mutator.below(10) {
                0 | 1 => mutator.der(&mut revoked),
                2 => chain.extend(vec![chain[place].clone(); mutator.below(40)]),
                _ => chain[place] = self.chain[place.min(1)].mutated(mutator),
            }
        }
        fs::write(self.pki.fill("$D/crl.der"), revoked).unwrap();
        let key = any_supported_type(&PrivateKeyDer::Pkcs8(self.key.serialize_der().into()));
        let identity = CertifiedKey::new(chain.into_iter().map(Into::into).collect(), key.unwrap());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(self.pki.fill("$D/ca.pem")).unwrap()).unwrap();
        ClientConfig::builder_with_provider(default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
    }

    /// Whether the server accepts the client.
    async fn shake_hands(&self, client: ClientConfig) -> bool {
        let (near, far) = UnixStream::pair().unwrap();
        let connector = TlsConnector::from(Arc::new(client));
        let connected = connector.connect("localhost".try_into().unwrap(), near);
        let (_, accepted) = tokio::join!(connected, self.acceptor.accept(PlainStream::Unix(far)));
        accepted.inspect_err(|error| eprintln!("refused: {error}")).is_ok()
    }
}

#[test]
fn mutated_certificates_are_accepted_or_refused() {
    alone(|| {
        let parties = Parties::new();
        let runtime = runtime();
        Search { cases: 100, limit: Cost { bytes: 8 * MB, allocations: 200_000 } }.run(
            |mutator| parties.mutated(mutator),
            |client| runtime.block_on(parties.shake_hands(client)),
        );
    });
}
