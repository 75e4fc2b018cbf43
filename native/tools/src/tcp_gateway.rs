//! `gateway start`: forwards TCP connections to the members without reading them, so that clients
//! on the same machine need no list of members.
//!
//! The members come from `--endpoints`, or from the SRV records of a domain (`--discovery-srv`);
//! the latter must have certificates for the domain, unless `--insecure-discovery` is set.
//!
//! Connections go to the reachable members with the best priority, by weighted round-robin. An
//! unreachable member is skipped until a check, made every `--retry-delay`, reaches it again. If no
//! member is reachable, all are tried.

use std::io;
use std::iter::repeat_n;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use coracle_ctl::Invocation;
use coracle_ctl::args::{Flag, FlagError, FlagKind, ParsedArgs};
use coracle_net::socket::{Listener, PlainStream, SocketOptions};
use coracle_net::srv::{self, Endpoint};
use coracle_net::tls::{Connector, Identity, TlsPolicy};
use coracle_net::urls::Address;
use tokio::io::copy_bidirectional;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

/// How long a member may take to accept a connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The help text.
pub fn usage(invocation: Invocation) -> String {
    format!("Usage:\n  {} gateway start [flags]\n\n{FLAGS_HELP}", invocation.server_command())
}

const FLAGS_HELP: &str = "\
Flags:
      --discovery-srv string       DNS domain used to bootstrap initial cluster
      --discovery-srv-name string  DNS service name used to bootstrap initial cluster
      --endpoints strings          comma separated endpoints (default [127.0.0.1:2379])
  -h, --help                       help for start
      --insecure-discovery         accept insecure SRV records
      --listen-addr string         listen address (default \"127.0.0.1:23790\")
      --retry-delay duration       delay before retrying failed endpoints (default 1m0s)
      --trusted-ca-file string     path to the client server TLS CA file for endpoint validation
";

/// The gateway's flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayConfig {
    pub endpoints: Vec<String>,
    pub listen_address: String,
    pub retry_delay: Duration,
    /// The domain whose SRV records list the members; empty if `--endpoints` lists them.
    pub discovery_srv: String,
    pub discovery_srv_name: String,
    /// Whether members discovered through SRV records are accepted without TLS and a certificate
    /// for the domain.
    pub insecure_discovery: bool,
    /// The CA bundle for verifying discovered members. If empty, the system's CAs are trusted.
    pub trusted_ca_file: String,
}

/// The gateway's flags. Their descriptions are for the manual; `--help` prints [`usage`].
pub static FLAGS: [Flag; 7] = [
    Flag::text("discovery-srv", "DNS domain whose SRV records list the members"),
    Flag::text("discovery-srv-name", "suffix of the SRV service name"),
    Flag::new("endpoints", FlagKind::List, "127.0.0.1:2379", "comma-separated member endpoints"),
    Flag::switch("insecure-discovery", "accept SRV records without TLS"),
    Flag::new("listen-addr", FlagKind::Text, "127.0.0.1:23790", "address to listen on for clients"),
    Flag::new("retry-delay", FlagKind::Duration, "1m", "delay before retrying a failed member"),
    Flag::text("trusted-ca-file", "CA bundle for verifying discovered members"),
];

/// An invalid command line. The messages match cobra's, as in etcd.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UsageError {
    #[error("unknown command {name:?} for \"{} gateway\"", .invocation.server_command())]
    Command { name: String, invocation: Invocation },
    #[error("{0}")]
    Flag(String),
    #[error("no endpoints found")]
    NoEndpoints,
    #[error(
        "--trusted-ca-file has no effect: it only verifies the members of --discovery-srv, without \
         --insecure-discovery; remove it, and let the members check client certificates"
    )]
    UnusedCa,
}

/// Parses the arguments after `gateway`; `None` if they ask for help.
pub fn parse(
    invocation: Invocation,
    arguments: &[String],
) -> Result<Option<GatewayConfig>, UsageError> {
    let words: Vec<_> = arguments.iter().map(|word| word.clone().into_bytes()).collect();
    let parsed = match ParsedArgs::parse(&[&FLAGS], &words) {
        Ok(parsed) => parsed,
        Err(FlagError::Help) => return Ok(None),
        Err(FlagError::Bad(text)) => return Err(UsageError::Flag(text)),
    };
    let Some((command, rest)) = parsed.arguments.split_first() else { return Ok(None) };
    if let Some(word) = if command == b"start" { rest.first() } else { Some(command) } {
        let name = String::from_utf8_lossy(word).into_owned();
        return Err(UsageError::Command { name, invocation });
    }
    let text = |name| parsed.text(name).to_owned();
    let verifies = !text("discovery-srv").is_empty() && !parsed.is_enabled("insecure-discovery");
    if !verifies && !text("trusted-ca-file").is_empty() {
        return Err(UsageError::UnusedCa);
    }
    Ok(Some(GatewayConfig {
        endpoints: parse_endpoints(parsed.text("endpoints"))?,
        listen_address: text("listen-addr"),
        retry_delay: parsed.duration("retry-delay"),
        discovery_srv: text("discovery-srv"),
        discovery_srv_name: text("discovery-srv-name"),
        insecure_discovery: parsed.is_enabled("insecure-discovery"),
        trusted_ca_file: text("trusted-ca-file"),
    }))
}

/// Parses the endpoints. They may be URLs, of which only the address is used.
fn parse_endpoints(text: &str) -> Result<Vec<String>, UsageError> {
    let address = |text: &str| {
        let text = text.trim();
        let address = text.split_once("://").map_or(text, |(_, rest)| rest);
        address.trim_end_matches('/').to_owned()
    };
    let endpoints: Vec<_> = text.split(',').map(address).filter(|text| !text.is_empty()).collect();
    if endpoints.is_empty() { Err(UsageError::NoEndpoints) } else { Ok(endpoints) }
}

/// The members to forward to.
async fn resolve_members(config: &GatewayConfig) -> io::Result<Vec<Remote>> {
    let mut found = Vec::new();
    if !config.discovery_srv.is_empty() {
        found = srv::lookup_client_endpoints(&config.discovery_srv, &config.discovery_srv_name)
            .await
            .map_err(io::Error::other)?;
        if !config.insecure_discovery {
            verify_member_certificates(&found, config).await?;
        }
    }
    if found.is_empty() {
        let given = config.endpoints.iter();
        return Ok(given.map(|address| Remote::new(address.clone(), 0, 0)).collect());
    }
    let remote = |found: Endpoint| Remote::new(found.address, found.priority, found.weight);
    Ok(found.into_iter().map(remote).collect())
}

/// Fails unless every member speaks TLS and has a certificate for the domain.
async fn verify_member_certificates(
    members: &[Endpoint],
    config: &GatewayConfig,
) -> io::Result<()> {
    let identity = Identity {
        trusted_ca_file: config.trusted_ca_file.clone(),
        protocol: Some("h2"),
        ..Identity::default()
    };
    let connector = Connector::new(identity, &TlsPolicy::default()).map_err(io::Error::other)?;
    let mut failures = Vec::new();
    for member in members {
        if !member.secure {
            failures.push(format!("\"{member}\" is insecure"));
            continue;
        }
        let checked = timeout(DIAL_TIMEOUT, async {
            let stream = connect(&member.address).await?;
            connector.connect(stream, &config.discovery_srv).await.map(drop)
        });
        match checked.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => failures.push(format!("\"{member}\": {error}")),
            Err(_) => failures.push(format!("\"{member}\": i/o timeout")),
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(io::Error::other(failures.join(","))) }
}

struct Remote {
    address: String,
    /// The SRV priority; lower is preferred.
    priority: u16,
    weight: u16,
    active: AtomicBool,
}

struct Remotes {
    all: Vec<Remote>,
    round_robin: AtomicUsize,
}

impl Remotes {
    /// Connects to the next member in round-robin order, falling back to the others if it is
    /// unreachable.
    async fn dial(&self) -> Option<PlainStream> {
        for active in [true, false] {
            let is_candidate = |remote: &&Remote| remote.active.load(Ordering::Relaxed) == active;
            let mut left: Vec<&Remote> = self.all.iter().filter(is_candidate).collect();
            while !left.is_empty() {
                let counter = self.round_robin.fetch_add(1, Ordering::Relaxed);
                let remote = left.swap_remove(pick_weighted(&left, counter));
                if let Ok(stream) = remote.dial().await {
                    return Some(stream);
                }
            }
        }
        None
    }

    async fn recheck_inactive(&self, every: Duration) {
        loop {
            sleep(every).await;
            for remote in self.all.iter().filter(|remote| !remote.active.load(Ordering::Relaxed)) {
                if remote.dial().await.is_ok() {
                    tracing::info!(address = remote.address, "activated");
                }
            }
        }
    }
}

/// Picks a candidate with the best priority by weighted round-robin. Weight 3 is picked three times
/// as often as weight 1; without weights, all are picked equally often.
fn pick_weighted(candidates: &[&Remote], counter: usize) -> usize {
    let best = candidates.iter().map(|remote| remote.priority).min();
    let best = candidates.iter().enumerate().filter(|(_, remote)| Some(remote.priority) == best);
    let least = u16::from(best.clone().all(|(_, remote)| remote.weight == 0));
    let mut slots = best.flat_map(|(at, remote)| repeat_n(at, remote.weight.max(least).into()));
    slots.nth(counter % slots.clone().count()).expect("there are candidates")
}

impl Remote {
    fn new(address: String, priority: u16, weight: u16) -> Remote {
        Remote { address, priority, weight, active: AtomicBool::new(true) }
    }

    async fn dial(&self) -> io::Result<PlainStream> {
        let dialled = timeout(DIAL_TIMEOUT, connect(&self.address)).await;
        let dialled = dialled.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let was_active = self.active.swap(dialled.is_ok(), Ordering::Relaxed);
        if let (true, Err(error)) = (was_active, &dialled) {
            tracing::warn!(address = self.address, %error, "deactivated endpoint");
        }
        dialled
    }
}

async fn connect(address: &str) -> io::Result<PlainStream> {
    PlainStream::connect(&Address::parse(address).map_err(io::Error::other)?).await
}

/// Forwards connections until the process exits.
pub async fn serve(config: GatewayConfig) -> io::Result<()> {
    let members = resolve_members(&config).await?;
    let address = Address::parse(&config.listen_address).map_err(io::Error::other)?;
    let Listener::Tcp(listener) = Listener::bind(&address, SocketOptions::default())? else {
        unreachable!("the address has a port")
    };
    let listener = TcpListener::from_std(listener)?;
    let addresses: Vec<_> = members.iter().map(|remote| remote.address.as_str()).collect();
    tracing::info!(
        address = %listener.local_addr()?,
        endpoints = addresses.join(","),
        "ready to proxy client requests"
    );
    forward(listener, members, config.retry_delay).await
}

async fn forward(listener: TcpListener, all: Vec<Remote>, retry_delay: Duration) -> io::Result<()> {
    let remotes = Arc::new(Remotes { all, round_robin: AtomicUsize::new(0) });
    let rechecked = remotes.clone();
    tokio::spawn(async move { rechecked.recheck_inactive(retry_delay).await });
    loop {
        let (mut client, _) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // For example, file descriptors are exhausted. Retry once other connections have
                // closed.
                tracing::warn!(%error, "cannot accept a connection");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let remotes = remotes.clone();
        tokio::spawn(async move {
            // If no member can be reached, the client's connection is closed.
            if let Some(mut member) = remotes.dial().await {
                _ = copy_bidirectional(&mut client, &mut member).await;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    fn parse_args(arguments: &[&str]) -> Result<Option<GatewayConfig>, UsageError> {
        let arguments: Vec<_> = arguments.iter().map(|text| (*text).to_owned()).collect();
        parse(Invocation::Etcd, &arguments)
    }

    #[test]
    fn parses_gateway_flags() {
        let config = parse_args(&[
            "start",
            "--endpoints=http://a:1,b:2",
            "--listen-addr",
            "127.0.0.1:7",
            "--retry-delay=5s",
        ]);
        let config = config.unwrap().unwrap();
        assert_eq!(config.endpoints, ["a:1", "b:2"]);
        assert_eq!(config.listen_address, "127.0.0.1:7");
        assert_eq!(config.retry_delay, Duration::from_secs(5));
        let config = parse_args(&["start", "--discovery-srv=x.org", "--insecure-discovery"]);
        let config = config.unwrap().unwrap();
        assert_eq!((config.discovery_srv.as_str(), config.insecure_discovery), ("x.org", true));
        for other in ["--discovery-srv=", "--insecure-discovery"] {
            let words = ["start", "--trusted-ca-file=ca", "--discovery-srv=x.org", other];
            assert_eq!(parse_args(&words), Err(UsageError::UnusedCa));
        }
        assert_eq!(parse_args(&[]), Ok(None));
        assert_eq!(parse_args(&["start", "-h"]), Ok(None));
        let before = parse_args(&["--endpoints", "c:3", "start"]).unwrap().unwrap();
        assert_eq!(before.endpoints, ["c:3"]);
        let twice = parse_args(&["start", "--endpoints=a:1", "--endpoints=b:2"]).unwrap().unwrap();
        assert_eq!(twice.endpoints, ["a:1", "b:2"]);
        assert_eq!(parse_args(&["--endpoints=c:3"]), Ok(None));
        assert!(parse_args(&["start", "start"]).is_err());
        assert!(parse_args(&["stop"]).is_err() && parse_args(&["start", "--foo=1"]).is_err());
    }

    #[test]
    fn members_of_the_best_priority_are_chosen_by_weight() {
        let remote = |priority, weight| Remote::new(String::new(), priority, weight);
        let weighted = [remote(1, 3), remote(1, 1), remote(2, 9)];
        let weighted: Vec<_> = weighted.iter().collect();
        let picked: Vec<_> = (0..8).map(|counter| pick_weighted(&weighted, counter)).collect();
        assert_eq!(picked, [0, 0, 0, 1, 0, 0, 0, 1]);
        let plain = [remote(5, 0), remote(0, 0), remote(0, 0)];
        let plain: Vec<_> = plain.iter().collect();
        let picked: Vec<_> = (0..4).map(|counter| pick_weighted(&plain, counter)).collect();
        assert_eq!(picked, [1, 2, 1, 2]);
    }

    #[tokio::test]
    async fn a_member_that_is_down_is_skipped() {
        let member = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gone = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
        let endpoints = vec![address(&gone), address(&member)];
        drop(gone);
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = member.accept().await.unwrap();
                tokio::spawn(async move {
                    let mut buffer = [0; 4];
                    stream.read_exact(&mut buffer).await.unwrap();
                    stream.write_all(&buffer).await.unwrap();
                });
            }
        });
        let gateway = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gateway_address = gateway.local_addr().unwrap();
        let members = endpoints.into_iter().map(|address| Remote::new(address, 0, 0)).collect();
        tokio::spawn(forward(gateway, members, Duration::from_secs(60)));
        for _ in 0..4 {
            let mut client = TcpStream::connect(gateway_address).await.unwrap();
            client.write_all(b"ping").await.unwrap();
            let mut buffer = [0; 4];
            client.read_exact(&mut buffer).await.unwrap();
            assert_eq!(&buffer, b"ping");
        }
    }
}
