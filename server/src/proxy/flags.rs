//! Parses the gRPC proxy's etcd-compatible flags into listeners and upstream connection settings.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use coracle_api::text;
use coracle_ctl::Invocation;
use coracle_ctl::args::FlagKind::{Duration, List, Text, Uint64};
use coracle_ctl::args::{Flag, FlagError, ParsedArgs};
use coracle_ctl::environment::{ConnectionConfig, Tls};
use coracle_net::socket::{Listener, SocketOptions};
use coracle_net::srv;
use coracle_net::tls::{self, Acceptor, ListenerKind, TlsFlags, TlsPolicy};
use coracle_net::urls::{Address, Url};

use crate::config;
use crate::config::settings::KeepaliveConfig;
use crate::front::{HttpEndpoints, ListenerSettings};
use crate::security::browsers::KnownHosts;

pub(super) const NO_EFFECT_HELP: &str = "has no effect";
/// How long a call waits for any member to become reachable.
pub(super) const UPSTREAM_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
/// gRPC's default limit on the size of a message that a server receives.
const DEFAULT_MAX_RECEIVE_BYTES: usize = 4 << 20;
/// The flags whose loss leaves clients or members less protected.
const PROTECTIONS: [&str; 7] = [
    "cert-file",
    "auto-tls",
    "trusted-ca-file",
    "client-crl-file",
    "tls-min-version",
    "cacert",
    "namespace",
];

pub static FLAGS: &[Flag] = &[
    Flag::new(
        "advertise-client-url",
        Text,
        "127.0.0.1:23790",
        "address to report in `member list`; if empty, report the real members",
    ),
    Flag::switch("auto-tls", "serve TLS with a self-signed certificate"),
    Flag::text("cacert", "CA bundle for verifying members"),
    Flag::text("cert", "client certificate presented to members; must have no common name"),
    Flag::text("cert-file", "TLS certificate presented to clients"),
    Flag::text("client-crl-file", "revocation list for client certificates"),
    Flag::new("data-dir", Text, "default.proxy", "directory for the self-signed certificate"),
    Flag::switch("debug", "enable debug logging"),
    Flag::new(
        "dial-keepalive-time",
        Duration,
        "0s",
        "interval between pings to a member; at least 10s",
    ),
    Flag::new("dial-keepalive-timeout", Duration, "20s", "timeout for pings to a member"),
    Flag::text("discovery-srv", "DNS domain whose SRV records list the members"),
    Flag::text("discovery-srv-name", "suffix of the SRV service name"),
    Flag::switch("enable-pprof", NO_EFFECT_HELP),
    Flag::new("endpoints", List, "127.0.0.1:2379", "comma-separated member endpoints"),
    Flag::new(
        "endpoints-auto-sync-interval",
        Duration,
        "0s",
        "interval for syncing endpoints with the member list; 0 disables it",
    ),
    Flag::switch("experimental-enable-grpc-logging", "log the method of each call"),
    Flag::text("experimental-leasing-prefix", NO_EFFECT_HELP),
    Flag::switch(
        "experimental-serializable-ordering",
        "never serve a serializable read at an older revision than a previous one",
    ),
    Flag::new("grpc-keepalive-interval", Duration, "2h", "interval between pings to a client"),
    Flag::new(
        "grpc-keepalive-min-time",
        Duration,
        "5s",
        "minimum interval between a client's pings",
    ),
    Flag::new("grpc-keepalive-timeout", Duration, "20s", "timeout for pings to a client"),
    Flag::switch("insecure-discovery", "accept SRV records without TLS"),
    Flag::switch("insecure-skip-tls-verify", "skip verification of members' certificates"),
    Flag::text("key", "private key for --cert"),
    Flag::text("key-file", "private key for --cert-file"),
    Flag::new("listen-addr", Text, "127.0.0.1:23790", "address to listen on for clients"),
    Flag::new("listen-cipher-suites", List, "", "TLS cipher suites for clients"),
    Flag::new(
        "max-concurrent-streams",
        Uint64,
        "4294967295",
        "maximum concurrent streams per client connection",
    ),
    Flag::new("max-recv-bytes", Uint64, "2147483647", "maximum response size, in bytes"),
    Flag::new("max-send-bytes", Uint64, "2097152", "maximum request size, in bytes"),
    Flag::text("metrics-addr", "additional URL for health checks and metrics"),
    Flag::text("namespace", "prefix added to all keys"),
    Flag::switch("permit-without-stream", NO_EFFECT_HELP),
    Flag::text("resolver-prefix", "key prefix under which proxies register"),
    Flag::int64("resolver-ttl", "registration TTL, in seconds"),
    Flag::new(
        "self-signed-cert-validity",
        Uint64,
        "1",
        "validity of the self-signed certificate, in years",
    ),
    Flag::text("tls-max-version", "TLS1.2 or TLS1.3"),
    Flag::new("tls-min-version", Text, "TLS1.2", "TLS1.2 or TLS1.3"),
    Flag::text("trusted-ca-file", "CA bundle for verifying required client certificates"),
];

/// The help text.
pub fn usage(invocation: Invocation) -> String {
    format!(
        "Usage:\n  {} grpc-proxy start [flags]\n\nFlags:\n{}",
        invocation.server_command(),
        coracle_tools::utl::describe_flags(FLAGS)
    )
}

/// Parses the arguments after `grpc-proxy`; `None` if they ask for help.
pub fn parse(invocation: Invocation, arguments: &[String]) -> Result<Option<ParsedArgs>> {
    let words: Vec<_> = arguments.iter().map(|word| word.clone().into_bytes()).collect();
    let flags = match ParsedArgs::parse(&[FLAGS], &words) {
        Ok(flags) => flags,
        Err(FlagError::Help) => return Ok(None),
        Err(FlagError::Bad(text)) => bail!(text),
    };
    let Some(command) = flags.arguments.first() else { return Ok(None) };
    ensure!(
        command == b"start",
        "unknown command \"{}\" for \"{} grpc-proxy\"",
        command.escape_ascii(),
        invocation.server_command()
    );
    let (registers, ttl) = (!flags.text("resolver-prefix").is_empty(), flags.int64("resolver-ttl"));
    ensure!(!registers || ttl > 0, "invalid resolver-ttl {ttl}");
    ensure!(registers || ttl <= 0, "invalid resolver-prefix \"\"");
    ensure!(
        !registers || !flags.text("advertise-client-url").is_empty(),
        "invalid advertise-client-url \"\""
    );
    check_protections(&flags, &words)?;
    Ok(Some(flags))
}

/// Fails if a flag that protects the proxy or its connections would have no effect. `words` is the
/// command line from which `flags` was parsed.
fn check_protections(flags: &ParsedArgs, words: &[Vec<u8>]) -> Result<()> {
    // `--insecure-skip-tls-verify false` enables that flag.
    if let Some(word) = flags.arguments.get(1) {
        bail!("unexpected argument \"{}\"; write flags as --flag=value", word.escape_ascii());
    }
    for flag in FLAGS.iter().filter(|flag| flag.kind == Text) {
        let next = flags.text(flag.name).strip_prefix("--").and_then(|it| it.split('=').next());
        if let Some(other) = FLAGS.iter().find(|other| Some(other.name) == next) {
            bail!("--{} has no value: the next argument is the flag --{}", flag.name, other.name);
        }
    }
    let is_on = |flags: &ParsedArgs, name: &str| match name {
        "auto-tls" => flags.is_enabled(name) || !flags.text("cert-file").is_empty(),
        "tls-min-version" => flags.text(name) == "TLS1.3",
        _ => !flags.text(name).is_empty(),
    };
    let prefixes = (1..words.len()).flat_map(|end| ParsedArgs::parse(&[FLAGS], &words[..end]));
    for earlier in prefixes {
        let lost = PROTECTIONS.into_iter().find(|it| is_on(&earlier, it) && !is_on(flags, it));
        if let Some(name) = lost {
            bail!("--{name} is overridden by a later flag that disables it; set it only once");
        }
    }
    ensure!(
        !is_on(flags, "client-crl-file") || is_on(flags, "trusted-ca-file"),
        "--client-crl-file needs --trusted-ca-file; set it to the CA that signs the certificates"
    );
    ensure!(
        !is_on(flags, "cacert") || !flags.is_enabled("insecure-skip-tls-verify"),
        "--cacert has no effect with --insecure-skip-tls-verify; remove one of them"
    );
    let unused = ["cacert", "cert"].into_iter().find(|name| is_on(flags, name));
    if let Some((name, url)) = unused.zip(config::plain_endpoint(flags.text("endpoints"))) {
        bail!("--{name} has no effect on {url} in --endpoints; change http to https");
    }
    Ok(())
}

/// Reads the flag `name` as a size in bytes, where 0 means the default.
fn size_flag(flags: &ParsedArgs, name: &str) -> usize {
    let default = || FLAGS.iter().find(|flag| flag.name == name)?.default.parse().ok();
    usize::try_from(flags.uint64(name))
        .ok()
        .filter(|bytes| *bytes > 0)
        .or_else(default)
        .unwrap_or_default()
}

/// Builds the settings for connecting to the members.
pub(super) async fn connection_config(flags: &ParsedArgs) -> Result<ConnectionConfig> {
    let given = |name| Some(flags.text(name).to_owned()).filter(|text| !text.is_empty());
    // Reject a proxy certificate with a common name: every client without a token would be
    // authenticated as that user.
    if let Some(name) = tls::common_name(flags.text("cert")) {
        bail!("cert has non empty Common Name ({name}): {}", flags.text("cert"));
    }
    let mut endpoints: Vec<_> =
        text::split_addresses(flags.text("endpoints")).map(str::to_owned).collect();
    let mut server_name = None;
    if let Some(domain) = given("discovery-srv") {
        let needs_tls = !flags.is_enabled("insecure-discovery");
        let mut found =
            srv::lookup_client_endpoints(&domain, flags.text("discovery-srv-name")).await?;
        found.retain(|member| member.secure || !needs_tls);
        if found.is_empty() {
            tracing::warn!(
                "no SRV record has TLS and --insecure-discovery is off; using --endpoints"
            );
        } else {
            (endpoints, server_name) =
                (found.iter().map(ToString::to_string).collect(), needs_tls.then_some(domain));
        }
    }
    let skip_verify = flags.is_enabled("insecure-skip-tls-verify");
    Ok(ConnectionConfig {
        endpoints,
        dial_timeout: UPSTREAM_TIMEOUT,
        keepalive_time: flags.duration("dial-keepalive-time"),
        keepalive_timeout: Some(flags.duration("dial-keepalive-timeout"))
            .filter(|time| !time.is_zero())
            .unwrap_or(UPSTREAM_TIMEOUT),
        max_request_bytes: size_flag(flags, "max-send-bytes"),
        max_receive_bytes: size_flag(flags, "max-recv-bytes"),
        tls: Tls {
            certificate: given("cert"),
            key: given("key"),
            trusted_ca: given("cacert"),
            skip_verify,
            insecure_transport: !skip_verify,
            server_name,
        },
        credentials: None,
    })
}

/// The host names under which the proxy listens or advertises itself.
pub(super) fn known_hosts(flags: &ParsedArgs) -> KnownHosts {
    let as_url = |name| match flags.text(name) {
        url if url.contains("://") => url.to_owned(),
        address => format!("http://{address}"),
    };
    KnownHosts::from_urls(&["advertise-client-url", "listen-addr", "metrics-addr"].map(as_url))
}

/// Binds the sockets for clients and for metrics.
pub(super) fn listen(flags: &ParsedArgs) -> Result<Vec<(Listener, ListenerSettings)>> {
    let mut clients = Url { secure: false, address: Address::parse(flags.text("listen-addr"))? };
    let tls = tls_acceptor(flags, clients.host())?;
    clients.secure = tls.is_some();
    let metrics = Some(flags.text("metrics-addr"))
        .filter(|url| !url.is_empty())
        .map(Url::parse)
        .transpose()?;
    let bind = |(url, http): (Url, HttpEndpoints)| {
        ensure!(!url.secure || tls.is_some(), "{url} needs --cert-file and --key-file");
        let settings = ListenerSettings {
            tls: tls.clone().filter(|_| url.secure),
            allows_plaintext: !url.secure,
            grpc: http == HttpEndpoints::Client,
            http,
            max_message_bytes: size_flag(flags, "max-send-bytes").max(DEFAULT_MAX_RECEIVE_BYTES),
            max_concurrent_streams: size_flag(flags, "max-concurrent-streams").min(100_000) as u32,
            keepalive: KeepaliveConfig {
                min_time: flags.duration("grpc-keepalive-min-time"),
                interval: flags.duration("grpc-keepalive-interval"),
                timeout: flags.duration("grpc-keepalive-timeout"),
            },
        };
        let listener = Listener::bind(&url.address, SocketOptions::default());
        Ok((listener.with_context(|| format!("cannot listen on {url}"))?, settings))
    };
    [(clients, HttpEndpoints::Client)]
        .into_iter()
        .chain(metrics.map(|url| (url, HttpEndpoints::Metrics)))
        .map(bind)
        .collect()
}

fn tls_acceptor(flags: &ParsedArgs, host: &str) -> Result<Option<Arc<Acceptor>>> {
    let suites: Vec<_> =
        text::split_list(flags.text("listen-cipher-suites")).map(str::to_owned).collect();
    let policy =
        TlsPolicy::new(&suites, flags.text("tls-min-version"), flags.text("tls-max-version"))?;
    let [mut cert_file, mut key_file, trusted_ca_file, crl_file] =
        ["cert-file", "key-file", "trusted-ca-file", "client-crl-file"]
            .map(|name| flags.text(name).to_owned());
    if [&cert_file, &key_file, &trusted_ca_file].iter().all(|path| path.is_empty()) {
        if !flags.is_enabled("auto-tls") {
            return Ok(None);
        }
        let dir = Path::new(flags.text("data-dir")).join("fixtures/proxy");
        (cert_file, key_file) =
            tls::self_signed(&dir, &[host.to_owned()], flags.uint64("self-signed-cert-validity"))?;
    }
    let files = TlsFlags { cert_file, key_file, trusted_ca_file, crl_file, ..TlsFlags::default() };
    Ok(Some(Arc::new(Acceptor::new(&files, ListenerKind::Clients, &policy)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protection_without_effect_is_rejected() {
        let read = |line: &str| {
            let words = Vec::from_iter(format!("start {line}").split(' ').map(str::to_owned));
            parse(Invocation::Coracle, &words).map(drop).map_err(|error| error.to_string())
        };
        for (line, error) in [
            ("--cert-file=c --key-file=k --client-crl-file=r", "needs --trusted-ca-file"),
            ("--trusted-ca-file=ca --trusted-ca-file=", "--trusted-ca-file is overridden"),
            ("--auto-tls --auto-tls=false", "--auto-tls is overridden"),
            ("--namespace a/ --namespace=", "--namespace is overridden"),
            ("--namespace --trusted-ca-file=ca", "--namespace has no value"),
            ("--insecure-skip-tls-verify false", "unexpected argument"),
            ("--cacert=ca --insecure-skip-tls-verify", "--cacert has no effect"),
            ("--cacert=ca --endpoints=http://127.0.0.1:7", "--cacert has no effect"),
        ] {
            let text = read(line).unwrap_err();
            assert!(text.contains(error), "{line}: {text}");
        }
        for line in ["--cert-file= --namespace=", "--cacert=a --cacert=b --endpoints=127.0.0.1:7"] {
            assert_eq!(read(line), Ok(()), "{line}");
        }
    }
}
