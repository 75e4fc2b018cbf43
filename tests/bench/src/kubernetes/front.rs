//! Workloads dominated by the server's client-facing layer (its front): JSON, TLS and tokens.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coracle_api::authpb::Permission;
use coracle_api::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, AuthenticateResponse,
};
use futures_util::future::try_join_all;
use rcgen::{CertificateParams, KeyPair, PKCS_RSA_SHA256};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::Sizes;
use super::loads::SMALL_STORE_OBJECTS;
use super::objects::{Generator, PODS_PREFIX, prefix_range};
use super::store::{Store, Target, UpdateOptions, setup};
use super::store_pair::StorePair;
use super::table::Table;
use crate::client::Rpc;
use crate::cluster::{self, Programs, Setup};
use crate::h2load;
use crate::load::block_on;

/// The key that single gets read. It is outside the prefix [`PODS_PREFIX`].
const KEY: Bytes = Bytes::from_static(b"single");
const VALUE_SIZE: usize = 4_000;
const CONNECTIONS: usize = 8;
const PAGE_KEYS: usize = 500;
const READER_USER: &str = "reader";
const PASSWORD: &str = "benchmark";

/// Benchmarks the JSON gateway with `h2load`, over HTTP/1.1. `h2load` does not expose the
/// responses, so puts are verified by the revision and reads by the number of bytes.
pub(super) fn json(
    programs: &Programs,
    h2load: &Path,
    sizes: &Sizes,
    table: &mut Table,
) -> Result<()> {
    let mut stores = StorePair::start(programs, 1, &setup(), table)?;
    stores.fill(sizes.scaled(SMALL_STORE_OBJECTS))?;
    let [puts, gets, pages] = [1_500, 2_000, 16].map(|count| sizes.scaled(count).max(CONNECTIONS));
    let key = STANDARD.encode(KEY);
    let value = STANDARD.encode(Generator::new().value(Some(VALUE_SIZE)));
    let body = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
    stores.measure_once(&format!("JSON: {puts} puts of 4 kB"), |store| {
        let before = cluster::revision(store.target.endpoint)?;
        post(h2load, store, "put", &body, puts)?;
        let growth = cluster::revision(store.target.endpoint)? - before;
        ensure!(growth == puts as i64, "the revision grew by {growth}");
        Ok(())
    })?;
    let body = format!(r#"{{"key":"{key}"}}"#);
    stores.measure_repeated(&format!("JSON: {gets} gets of 4 kB"), |store| {
        let bytes = post(h2load, store, "range", &body, gets)?;
        ensure!(bytes > gets * value.len(), "the responses have only {bytes} bytes");
        Ok(())
    })?;
    let all = prefix_range(PODS_PREFIX);
    let [key, end] = [all.key, all.range_end].map(|key| STANDARD.encode(key));
    let body = format!(r#"{{"key":"{key}","range_end":"{end}","limit":{PAGE_KEYS}}}"#);
    stores.measure_repeated(&format!("JSON: {pages} pages of {PAGE_KEYS}"), |store| {
        let values: usize = store.objects.values().take(PAGE_KEYS).map(|one| one.value.len()).sum();
        let bytes = post(h2load, store, "range", &body, pages)?;
        ensure!(bytes > pages * values * 4 / 3, "the responses have only {bytes} bytes");
        Ok(())
    })
}

/// Posts `body` repeatedly to a path under `/v3/kv`; returns the bytes of all responses' bodies.
fn post(program: &Path, store: &Store, path: &str, body: &str, times: usize) -> Result<usize> {
    let file = store.cluster.programs().dir().join("body.json");
    fs::write(&file, body)?;
    let output = Command::new(program)
        .args(["--h1", "-n", &times.to_string(), "-c", &CONNECTIONS.to_string(), "-d"])
        .arg(file)
        .arg(format!("http://{}/v3/kv/{path}", store.target.endpoint))
        .output()
        .context("h2load does not start")?;
    let report = String::from_utf8_lossy(&output.stdout);
    h2load::parse_throughput(&report, times as u64)?;
    let bytes = report.split_once(") data").and_then(|(before, _)| before.rsplit_once('('));
    Ok(bytes.context("h2load's report has no number of bytes")?.1.parse()?)
}

/// gRPC over TLS, first without authentication and then with it.
pub(super) fn tls(programs: &Programs, sizes: &Sizes, table: &mut Table) -> Result<()> {
    let (setup, connector) = configure_tls(programs.dir())?;
    let mut stores = StorePair::start(programs, 1, &setup, table)?;
    let [objects, connections, gets] =
        [SMALL_STORE_OBJECTS, 200, 8_000].map(|count| sizes.scaled(count));
    stores.fill(objects)?;
    stores.for_each("switching to TLS", |store| {
        let endpoint = store.cluster.secure_endpoint().context("no address for TLS")?;
        store.target = Target { endpoint, tls: Some(connector.clone()) };
        Ok(())
    })?;
    stores.measure_once(&format!("TLS: {objects} updates"), |store| {
        store.update(objects, UpdateOptions::FAST)
    })?;
    stores.measure_repeated(&format!("TLS: list, pages of {PAGE_KEYS}"), |store| {
        store.list(PAGE_KEYS as i64)
    })?;
    let single = UpdateOptions { size: Some(VALUE_SIZE), ..UpdateOptions::FAST };
    stores.for_each("a put over TLS", |store| store.write(&[KEY], single))?;
    stores.measure_repeated(
        &format!("TLS: {connections} new connections with a get each"),
        |store| {
            let get = async || store.get_on(&store.target.connect().await?, &[KEY], 1).await;
            block_on(try_join_all((0..connections).map(|_| get()))).map(drop)
        },
    )?;
    stores.for_each("enabling authentication", |store| enable_authentication(&store.target))?;
    stores.measure_repeated("TLS: log in (bcrypt)", |store| log_in(&store.target).map(drop))?;
    let tokens = stores.for_each("logging in", |store| log_in(&store.target))?;
    let keys = vec![KEY; gets.div_ceil(CONNECTIONS)];
    stores.measure_repeated(
        &format!("TLS: {} gets with a token", keys.len() * CONNECTIONS),
        |store| {
            let token = &tokens[store.cluster.system() as usize];
            let get = async || {
                let connection = store.target.connect().await?.with_token(token)?;
                store.get_on(&connection, &keys, 8).await
            };
            block_on(try_join_all((0..CONNECTIONS).map(|_| get()))).map(drop)
        },
    )
}

/// Writes a certificate with an RSA key of 2048 bits, which Kubernetes' installers use too. Returns
/// the settings of members that present it, and a client that trusts it.
fn configure_tls(dir: &Path) -> Result<(Setup, TlsConnector)> {
    let key = KeyPair::generate_for(&PKCS_RSA_SHA256)?;
    let certificate = CertificateParams::new(["127.0.0.1".to_owned()])?.self_signed(&key)?;
    let mut setup = Setup { tls: true, ..setup() };
    for (name, content) in [("cert", certificate.pem()), ("key", key.serialize_pem())] {
        let file = dir.join(format!("{name}.pem"));
        fs::write(&file, content)?;
        setup.flags.push(format!("--{name}-file={}", file.display()));
    }
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone())?;
    let mut config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    // Each connection represents a new client, which has no session to resume.
    config.resumption = Resumption::disabled();
    Ok((setup, Arc::new(config).into()))
}

/// Adds root and a user who may read [`KEY`]. The responses have no content, so `()` decodes them.
fn enable_authentication(target: &Target) -> Result<()> {
    for name in ["root", READER_USER] {
        let password = PASSWORD.into();
        let user = AuthUserAddRequest { name: name.into(), password, ..Default::default() };
        target.unary::<()>(Rpc::UserAdd, &user)?;
        target.unary::<()>(Rpc::RoleAdd, &AuthRoleAddRequest { name: name.into() })?;
        let grant = AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
        target.unary::<()>(Rpc::UserGrantRole, &grant)?;
    }
    let read = Permission { key: KEY, ..Default::default() };
    let grant = AuthRoleGrantPermissionRequest { name: READER_USER.into(), perm: Some(read) };
    target.unary::<()>(Rpc::RoleGrantPermission, &grant)?;
    target.unary(Rpc::AuthEnable, &AuthEnableRequest {})
}

/// Authenticates as the read-only user, and returns the new token.
fn log_in(target: &Target) -> Result<String> {
    let request = AuthenticateRequest { name: READER_USER.into(), password: PASSWORD.into() };
    let AuthenticateResponse { token, .. } = target.unary(Rpc::Authenticate, &request)?;
    ensure!(!token.is_empty(), "no token was given");
    Ok(token)
}
