//! The settings that ask for a protection, and the other names by which operators know them.

/// A setting whose loss leaves a member less protected than its operator believes.
pub(super) struct Protection {
    pub(super) flag: &'static str,
    /// What the member would do without it. Completes "this member would".
    pub(super) loss: &'static str,
    pub(super) if_empty: IfEmpty,
    /// Another setting that provides the same protection.
    pub(super) substitute: Option<&'static str>,
}

/// What an empty value means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfEmpty {
    /// As in etcd, whose sample configuration file has empty values.
    Unset,
    Error,
    /// An error on a member that has `--backup-to`.
    ErrorWithBackup,
}

#[rustfmt::skip] // Formatted by hand.
pub(super) const PROTECTIONS: &[Protection] = &[
    required("root-password-file", "enable no authentication"),
    required("backup-to", "make no backup"),
    required("backup-encrypt-to", "not encrypt its backup"),
    required("standby-of", "accept writes as a separate cluster"),
    required("audit-log", "write no audit log"),
    required("limits-file", "apply no limits"),
    backup("backup-compress", "not compress its backup"),
    backup("backup-identity", "be unable to decrypt its backup"),
    backup("backup-max-lag", "allow the default backup lag"),
    backup("backup-snapshot-interval", "back up snapshots at the default interval"),
    backup("backup-retention", "delete backups after the default retention"),
    backup("backup-log-bytes", "retain the default amount of log for its backup"),
    optional("cert-file", "not present that certificate to clients"),
    optional("key-file", "not use that key for clients"),
    optional("auto-tls", "serve clients without TLS").or("cert-file"),
    optional("client-cert-auth", "serve clients without a certificate").or("trusted-ca-file"),
    optional("trusted-ca-file", "not verify client certificates"),
    optional("client-crl-file", "accept revoked client certificates"),
    optional("client-cert-allowed-cn", "accept any name in client certificates"),
    optional("client-cert-allowed-hostname", "accept any name in client certificates"),
    optional("peer-cert-file", "not present that certificate to peers"),
    optional("peer-key-file", "not use that key for peers"),
    optional("peer-auto-tls", "serve peers without TLS").or("peer-cert-file"),
    optional("peer-client-cert-auth", "serve peers without a certificate")
        .or("peer-trusted-ca-file"),
    optional("peer-trusted-ca-file", "not verify peer certificates"),
    optional("peer-crl-file", "accept revoked peer certificates"),
    optional("peer-cert-allowed-cn", "accept any name in peer certificates"),
    optional("peer-cert-allowed-hostname", "accept any name in peer certificates"),
    optional("cipher-suites", "accept every cipher suite"),
    optional("tls-min-version", "accept TLS 1.2"),
    optional("cors", "not restrict origins to that list"),
    optional("host-whitelist", "accept any host name"),
    optional("bcrypt-cost", "hash passwords at a lower cost"),
    // Not `auth-token`: Bitnami's chart sets that variable even beside a configuration file.
    optional("auth-token-ttl", "keep tokens valid for longer"),
    optional("join-cacert", "not verify its cluster with that CA"),
    optional("standby-trusted-ca-file", "not verify its primary with that CA"),
    optional("discovery-cacert", "not verify the discovery service with that CA"),
    optional("discovery-insecure-transport", "reach the discovery service without TLS")
        .or("discovery-cacert"),
];

/// Another name for a flag: from etcd 3.3, or from a group of the configuration file.
pub(super) struct Synonym {
    pub(super) name: &'static str,
    pub(super) flag: &'static str,
}

pub(super) const SYNONYMS: &[Synonym] = &[
    Synonym { name: "ca-file", flag: "trusted-ca-file" },
    Synonym { name: "client-ca-file", flag: "trusted-ca-file" },
    Synonym { name: "peer-ca-file", flag: "peer-trusted-ca-file" },
    Synonym { name: "crl-file", flag: "client-crl-file" },
    Synonym { name: "allowed-cn", flag: "client-cert-allowed-cn" },
    Synonym { name: "allowed-hostname", flag: "client-cert-allowed-hostname" },
    Synonym { name: "peer-allowed-cn", flag: "peer-cert-allowed-cn" },
    Synonym { name: "peer-allowed-hostname", flag: "peer-cert-allowed-hostname" },
    Synonym { name: "peer-cert-auth", flag: "peer-client-cert-auth" },
];

const fn optional(flag: &'static str, loss: &'static str) -> Protection {
    Protection { flag, loss, if_empty: IfEmpty::Unset, substitute: None }
}

const fn required(flag: &'static str, loss: &'static str) -> Protection {
    Protection { if_empty: IfEmpty::Error, ..optional(flag, loss) }
}

const fn backup(flag: &'static str, loss: &'static str) -> Protection {
    Protection { if_empty: IfEmpty::ErrorWithBackup, ..optional(flag, loss) }
}

impl Protection {
    const fn or(self, substitute: &'static str) -> Protection {
        Protection { substitute: Some(substitute), ..self }
    }
}
