//! Reads `--join`, `--start-from-backup`, and the flags that belong to them.

use std::collections::BTreeSet;
use std::time::Duration;

use coracle_core::node::NodeConfig;
use coracle_ctl::environment::{ConnectionConfig, Credentials, Tls};

use super::password_file::PasswordFile;
use super::sources::FlagValues;

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// How a member without data finds its cluster.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// The client connection to the `--join` endpoints. A single member that starts from a backup
    /// needs no endpoints.
    pub connection: ConnectionConfig,
    /// Whether this is an initial member, which may bootstrap the cluster.
    pub is_initial_member: bool,
    pub starts_from_backup: bool,
    pub starts_from_snapshot: bool,
    /// The file with the backup's private key, or empty.
    pub backup_identity: String,
}

/// Reads the join settings. `None` if none of `--join`, `--start-from-backup` and
/// `--start-from-snapshot` is set.
pub(super) fn read(values: &FlagValues, node: &NodeConfig) -> Result<Option<JoinConfig>, String> {
    let endpoints = values.advertisable_urls("join").map_err(|(_, error)| {
        format!("--join takes client URLs, such as https://10.0.0.1:2379 ({error})")
    })?;
    // Reject an empty `--join`, typically from an unset shell variable. Ignoring it would bootstrap
    // a separate cluster.
    if endpoints.is_empty() && values.is_given("join") {
        return Err("--join is empty; specify a client URL or omit the flag".to_owned());
    }
    let starts_from_backup = values.boolean("start-from-backup");
    let starts_from_snapshot = values.boolean("start-from-snapshot");
    if endpoints.is_empty() && !starts_from_backup && !starts_from_snapshot {
        return Ok(None);
    }
    if starts_from_backup && values.get("backup-to").is_empty() {
        return Err("--start-from-backup needs --backup-to".to_owned());
    }
    if values.boolean("force-bootstrap") && (starts_from_backup || starts_from_snapshot) {
        return Err(
            "--force-bootstrap starts an empty cluster, so remove --start-from-backup and \
             --start-from-snapshot"
                .to_owned(),
        );
    }
    if !values.is_default("discovery-srv") || !values.is_default("discovery-endpoints") {
        return Err(
            "--join, --start-from-backup and --start-from-snapshot do not work with discovery; \
             list the initial members in --initial-cluster"
                .to_owned(),
        );
    }
    let is_secure = endpoints.iter().any(|url| url.starts_with("https:"));
    if is_secure && values.boolean("auto-tls") && tls(values)?.trusted_ca.is_none() {
        return Err(
            "--join cannot verify the certificates of --auto-tls; use CA-signed certificates, and \
             pass the CA in --trusted-ca-file or --join-cacert"
                .to_owned(),
        );
    }
    let names = BTreeSet::from_iter(node.initial_cluster.iter().map(|(name, _)| name));
    let is_listed = names.contains(&node.name);
    if endpoints.is_empty() && (names.len() > 1 || !is_listed) {
        let flag = if starts_from_backup { "start-from-backup" } else { "start-from-snapshot" };
        return Err(format!(
            "with several members, --{flag} needs --join and their client URLs, so that a member \
             that loses its disk can rejoin the others"
        ));
    }
    Ok(Some(JoinConfig {
        is_initial_member: is_listed
            && (endpoints.is_empty() || !values.is_default("initial-cluster")),
        starts_from_backup,
        starts_from_snapshot,
        backup_identity: values.string("backup-identity"),
        connection: ConnectionConfig {
            endpoints,
            dial_timeout: DIAL_TIMEOUT,
            keepalive_time: DIAL_TIMEOUT,
            keepalive_timeout: DIAL_TIMEOUT,
            max_request_bytes: 0,
            max_receive_bytes: 0,
            tls: tls(values)?,
            credentials: credentials(values)?,
        },
    }))
}

fn tls(values: &FlagValues) -> Result<Tls, String> {
    if values.is_default("join-cert") != values.is_default("join-key") {
        return Err("specify both --join-cert and --join-key".to_owned());
    }
    let first = |names: &[&str]| names.iter().find_map(|it| values.non_empty(it)).map(Into::into);
    Ok(Tls {
        certificate: first(&["join-cert", "client-cert-file", "cert-file"]),
        key: first(&["join-key", "client-key-file", "key-file"]),
        trusted_ca: first(&["join-cacert", "trusted-ca-file"]),
        // The scheme of each URL decides whether TLS is used.
        insecure_transport: true,
        ..Tls::default()
    })
}

fn credentials(values: &FlagValues) -> Result<Option<Credentials>, String> {
    let user = |name: &str, password: &str| Credentials::User(name.into(), password.into());
    match (values.get("join-user"), values.get("join-password")) {
        ("", "") => Ok(PasswordFile::from_flag(values, "root-password-file")?
            .map(|it| user("root", &it.at_start))),
        ("", _) => Err("--join-password needs --join-user".to_owned()),
        (both, "") => match both.split_once(':') {
            Some((name, password)) => Ok(Some(user(name, password))),
            None => Err("--join-user needs --join-password, or the form NAME:PASSWORD".to_owned()),
        },
        (name, password) => Ok(Some(user(name, password))),
    }
}
