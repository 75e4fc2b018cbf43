//! The allowed TLS versions and cipher suites (TLS-02).

use std::sync::Arc;

use tokio_rustls::rustls::crypto::aws_lc_rs::kx_group;
use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{CipherSuite, ProtocolVersion, SupportedProtocolVersion};

use crate::tls::SetupError;

/// The supported cipher suites, by Go's names. As in Go, those of TLS 1.3 cannot be selected.
const SUITES: &[(&str, CipherSuite)] = &[
    ("TLS_AES_128_GCM_SHA256", CipherSuite::TLS13_AES_128_GCM_SHA256),
    ("TLS_AES_256_GCM_SHA384", CipherSuite::TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
];

/// Go's other cipher suites. rustls does not support them, because they use CBC, RC4, 3DES, or a
/// key exchange without forward secrecy.
const WEAK_SUITES: &[&str] = &[
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

/// The rustls crypto provider, with the key exchanges in Go's order, in which a client offers them.
fn provider() -> CryptoProvider {
    let kx_groups =
        vec![kx_group::X25519MLKEM768, kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() }
}

/// Versions and cipher suites for a TLS configuration.
#[derive(Clone, Debug)]
pub struct TlsPolicy {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    /// Suites that were requested but are not supported.
    pub unsupported_suites: Vec<String>,
}

impl Default for TlsPolicy {
    fn default() -> TlsPolicy {
        let provider = Arc::new(provider());
        TlsPolicy { provider, versions: vec![&TLS13, &TLS12], unsupported_suites: Vec::new() }
    }
}

impl TlsPolicy {
    /// The policy for `--cipher-suites`, `--tls-min-version` and `--tls-max-version`.
    pub fn new(
        cipher_suites: &[String],
        min_version: &str,
        max_version: &str,
    ) -> Result<TlsPolicy, SetupError> {
        let (min, max) = (
            parse_version(min_version).map_err(SetupError::Flags)?,
            parse_version(max_version).map_err(SetupError::Flags)?,
        );
        let oldest = min.unwrap_or(ProtocolVersion::TLSv1_2);
        let newest = max.unwrap_or(ProtocolVersion::TLSv1_3);
        if u16::from(oldest) > u16::from(newest) {
            return Err(SetupError::Flags(format!(
                "min version ({min_version}) is greater than max version ({max_version})"
            )));
        }
        if oldest == ProtocolVersion::TLSv1_3 && !cipher_suites.is_empty() {
            return Err(SetupError::Flags(
                "cipher suites cannot be configured when only TLS1.3 is enabled".to_owned(),
            ));
        }
        let mut policy = TlsPolicy::default();
        policy.versions.retain(|version| {
            (u16::from(oldest)..=u16::from(newest)).contains(&u16::from(version.version))
        });
        if !cipher_suites.is_empty() {
            policy.restrict_suites(cipher_suites).map_err(SetupError::Flags)?;
        }
        Ok(policy)
    }

    pub(super) fn without_p384(&self) -> TlsPolicy {
        let mut provider = CryptoProvider::clone(&self.provider);
        provider.kx_groups.retain(|group| group.name() != kx_group::SECP384R1.name());
        TlsPolicy { provider: Arc::new(provider), ..self.clone() }
    }

    /// Restricts the TLS 1.2 suites to `names`, in that order.
    fn restrict_suites(&mut self, names: &[String]) -> Result<(), String> {
        let mut provider = provider();
        let all = std::mem::take(&mut provider.cipher_suites);
        let is_tls13 = |suite: &CipherSuite| u16::from(*suite) >> 8 == 0x13;
        provider.cipher_suites.extend(all.iter().filter(|suite| is_tls13(&suite.suite())));
        for name in names {
            let Some((_, chosen)) = SUITES.iter().find(|(known, _)| known == name) else {
                if WEAK_SUITES.contains(&name.as_str()) {
                    self.unsupported_suites.push(name.clone());
                    continue;
                }
                return Err(format!("unexpected TLS cipher suite {name:?}"));
            };
            if is_tls13(chosen) || provider.cipher_suites.iter().any(|had| had.suite() == *chosen) {
                continue;
            }
            provider.cipher_suites.extend(all.iter().filter(|suite| suite.suite() == *chosen));
        }
        if !provider.cipher_suites.iter().any(|suite| !is_tls13(&suite.suite())) {
            // As in Go, only TLS 1.3 remains if no TLS 1.2 suite is left.
            self.versions.retain(|version| version.version == ProtocolVersion::TLSv1_3);
        }
        if self.versions.is_empty() {
            return Err(format!(
                "none of the TLS cipher suites {} is implemented by this server: it supports those \
                 with ECDHE and either GCM or CHACHA20_POLY1305",
                names.join(",")
            ));
        }
        self.provider = Arc::new(provider);
        Ok(())
    }
}

fn parse_version(name: &str) -> Result<Option<ProtocolVersion>, String> {
    match name {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(ProtocolVersion::TLSv1_2)),
        "TLS1.3" => Ok(Some(ProtocolVersion::TLSv1_3)),
        _ => Err(format!("unexpected TLS version {name:?} (must be one of: TLS1.2, TLS1.3)")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(suites: &[&str], min: &str, max: &str) -> Result<TlsPolicy, String> {
        let suites: Vec<_> = suites.iter().map(|name| (*name).to_owned()).collect();
        TlsPolicy::new(&suites, min, max).map_err(|error| error.to_string())
    }

    #[test]
    fn tls_02_cipher_suites_use_go_names() {
        let names: Vec<_> = SUITES.iter().map(|(name, _)| *name).collect();
        let all = policy(&names, "", "").unwrap();
        let default = TlsPolicy::default();
        assert_eq!(all.provider.cipher_suites.len(), default.provider.cipher_suites.len());
        let one = policy(
            &["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_256_CBC_SHA"],
            "TLS1.2",
            "",
        );
        let one = one.unwrap();
        assert_eq!(one.unsupported_suites, ["TLS_RSA_WITH_AES_256_CBC_SHA"]);
        assert_eq!(one.provider.cipher_suites.len(), 3 + 1);
        assert_eq!(one.versions.len(), 2);
    }

    /// The client's first group determines the key exchange. rustls lists the hybrid post-quantum
    /// group first only if a Cargo feature is enabled, so this test guards that feature.
    #[test]
    fn tls_02_the_post_quantum_key_exchange_is_preferred() {
        use rustls::NamedGroup::{X25519, X25519MLKEM768, secp256r1, secp384r1};
        let restricted = policy(&["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"], "", "").unwrap();
        for policy in [TlsPolicy::default(), restricted] {
            let groups = Vec::from_iter(policy.provider.kx_groups.iter().map(|it| it.name()));
            assert_eq!(groups, [X25519MLKEM768, X25519, secp256r1, secp384r1]);
        }
    }

    #[test]
    fn tls_02_impossible_combinations_are_reported() {
        let suite = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        for (suites, min, max, error) in [
            (&["X"][..], "", "", "unexpected TLS cipher suite \"X\""),
            (
                &[],
                "TLS1.1",
                "",
                "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)",
            ),
            (&[], "TLS1.3", "TLS1.2", "min version (TLS1.3) is greater than max version (TLS1.2)"),
            (
                &[suite],
                "TLS1.3",
                "",
                "cipher suites cannot be configured when only TLS1.3 is enabled",
            ),
        ] {
            assert_eq!(policy(suites, min, max).unwrap_err(), error);
        }
        let error = policy(&["TLS_RSA_WITH_AES_128_CBC_SHA"], "", "TLS1.2").unwrap_err();
        assert!(error.starts_with("none of the TLS cipher suites TLS_RSA"), "{error}");
    }

    #[test]
    fn tls_02_min_and_max_version_can_be_set() {
        for (min, max, versions) in [
            ("TLS1.2", "", vec!["TLSv1_3", "TLSv1_2"]),
            ("TLS1.2", "TLS1.2", vec!["TLSv1_2"]),
            ("TLS1.3", "TLS1.3", vec!["TLSv1_3"]),
        ] {
            let policy = policy(&[], min, max).unwrap();
            let names = policy.versions.iter().map(|version| format!("{:?}", version.version));
            assert_eq!(names.collect::<Vec<_>>(), versions);
        }
    }
}
