//! Compares which certificate chains and revocation lists Coracle and etcd accept.
//!
//! Coracle must not accept any chain that etcd rejects. It may reject a chain that etcd accepts
//! only if the tables in `tests/data/certificates` say so; the README there lists these cases.

mod cases;
mod handshake;
mod issue;
mod notation;

use std::fs;

use anyhow::{Result, ensure};
use coracle_tests::cluster::ServerKind;
use coracle_tests::scale::is_long;
use coracle_tests::tls::pki::Pki;

use self::cases::CertProperties;
use self::handshake::{CertificateRole, TlsMember, check_acceptance};
use self::issue::{Chain, Issuer, pem};

fn create_chains<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Chain>> {
    let (properties, mut issuer) = (CertProperties::read()?, Issuer::new()?);
    texts.into_iter().map(|text| issuer.chain(&properties.fields(text)?)).collect()
}

/// Compares etcd and Coracle on the listed chains and on every `step`-th generated combination. The
/// default run uses a step 11 times as large.
async fn compare(role: CertificateRole, step: usize) -> Result<()> {
    let step = if is_long() { step } else { step * 11 };
    let mut cases = cases::listed_cases()?;
    let combinations = CertProperties::read()?.combinations();
    ensure!(cases.len() + combinations.len() >= 500);
    cases.extend(combinations.into_iter().step_by(step));
    let chains = create_chains(cases.iter().map(|case| case.text.as_str()))?;
    let by_etcd = check_acceptance(ServerKind::Etcd, role, &chains).await?;
    let by_coracle = check_acceptance(ServerKind::Coracle, role, &chains).await?;
    let count = |results: &[bool]| results.iter().filter(|result| **result).count();
    let (total, etcd, coracle) = (cases.len(), count(&by_etcd), count(&by_coracle));
    println!("{role:?}: of {total} chains, etcd accepts {etcd} and Coracle {coracle}");
    let mut wrong = Vec::new();
    for ((case, etcd), coracle) in cases.iter().zip(by_etcd).zip(by_coracle) {
        if coracle && !etcd || coracle != case.expected.unwrap_or(etcd) {
            wrong.push(format!("{}: etcd accepts: {etcd}, Coracle: {coracle}", case.text));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

#[tokio::test]
#[ignore = "needs etcd and openssl"]
async fn tls_01_client_chain_validation_matches_etcd() -> Result<()> {
    compare(CertificateRole::Client, 1).await
}

#[tokio::test]
#[ignore = "needs etcd and openssl"]
async fn tls_01_peer_chain_validation_matches_etcd() -> Result<()> {
    compare(CertificateRole::Peer, 3).await
}

/// CRL test cases: the version, the fields after `thisUpdate`, and whether each of two chains is
/// accepted: one without the serial number 0x8001 and one with it. `T` is a placeholder for a
/// timestamp.
const CRL_CASES: [(&str, &str, [bool; 2]); 12] = [
    ("", "T", [true, true]),
    ("", "T ((02(008001) T))", [true, false]),
    ("02(01)", "T ()", [true, true]),
    ("02(01)", "((02(008001) T))", [true, false]),
    ("02(01)", "T ((02(00) T) (02(008001) T) (02(008001) T))", [true, false]),
    ("02(01)", "T ((02(ff7fff) T))", [true, false]),
    ("02(01)", "T ((02(008001) T ((2.5.29.21 04(0a(01))))))", [true, false]),
    ("02(01)", "T ((02(008001) T ((1.2.3.4 01(ff) 04()))))", [true, false]),
    ("02(01)", "T ((02(008001) T)) a0(((2.5.29.27 01(ff) 04(02(01)))))", [true, false]),
    ("02(01)", "T a0(((2.5.29.20 04(02(01)))))", [true, true]),
    ("02(01)", "T ((04(008001) T))", [false, false]),
    ("02(01)", "T 30 7f", [false, false]),
];

#[tokio::test]
#[ignore = "needs etcd and openssl"]
async fn tls_01_crl_parsing_matches_etcd() -> Result<()> {
    let pki = Pki::new()?;
    let chains =
        create_chains(["plain > plain", "plain > serial-8001", "plain > serial-8001 > plain"])?;
    for kind in [ServerKind::Etcd, ServerKind::Coracle] {
        for role in [CertificateRole::Client, CertificateRole::Peer] {
            pki.revoke(&[])?;
            let member = TlsMember::start(kind, role, &pki, &chains)?;
            for (version, rest, [without, with]) in CRL_CASES {
                let algorithm = "(1.2.840.10045.4.3.2)";
                let list = format!("(({version} {algorithm} () T {rest}) {algorithm} 03(0000))");
                let der = notation::encode(&list.replace('T', "17('200101000000Z')"))?;
                for content in [pem("X509 CRL", &der).into_bytes(), der] {
                    fs::write(pki.dir().join("crl.der"), content)?;
                    for (chain, expected) in chains.iter().zip([without, with, with]) {
                        let is_served = member.accepts_chain(&pki, chain).await?;
                        ensure!(is_served == expected, "{kind:?}, {role:?}: {list}");
                    }
                }
            }
        }
    }
    Ok(())
}

/// Long-running: this test starts two processes for each chain.
mod long {
    use super::*;

    #[tokio::test]
    #[ignore = "needs --long and etcd's tools and openssl"]
    async fn tls_01_server_chain_validation_matches_etcdctl() -> Result<()> {
        compare(CertificateRole::Server, 7).await
    }
}
