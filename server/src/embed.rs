//! Runs a member or a cluster inside this process, as etcd's package `embed` does.
//!
//! ```
//! use coracle_server::embed::Cluster;
//!
//! let cluster = Cluster::start(3, &[])?;
//! let endpoints = cluster.endpoints(); // for any client of etcd
//! assert_eq!(endpoints.len(), 3);
//! drop(cluster); // stops the members and deletes their data
//! # Ok::<(), coracle_server::embed::Error>(())
//! ```
//!
//! Members run on their own threads, so the caller needs no async runtime and may use any. They
//! install no signal handlers and no logger, and ignore `ETCD_…` variables. Starting a member
//! raises the process's soft limit of open files to the hard limit, as Go's runtime does.

use std::path::Path;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::{fs, io};

use coracle_core::node::StopReason;
use futures_util::FutureExt;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::config::{self, Config, ConfigError, ParsedCommand};
use crate::server::{ServeError, Server};
use crate::system::ports::ReservedPorts;
use crate::system::{descriptors, private_files};

/// The maximum size of a [`Cluster`].
const MAX_MEMBERS: usize = 15;
/// The file in a persistent data directory that records the chosen peer port. The cluster has
/// stored that address, so a later start must listen there again.
const PEER_PORT_FILE: &str = "embed-peer-port";
const CLIENT_FLAGS: [&str; 2] = ["listen-client-urls", "advertise-client-urls"];
const PEER_FLAGS: [&str; 2] = ["listen-peer-urls", "initial-advertise-peer-urls"];
/// The flags whose values are specific to each member of a cluster.
const PER_MEMBER_FLAGS: [&str; 9] = [
    "name",
    "data-dir",
    "wal-dir",
    "listen-client-urls",
    "advertise-client-urls",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "config-file",
];

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error(transparent)]
    Flags(#[from] ConfigError),
    #[error("a cluster has 1 to {MAX_MEMBERS} members, not {0}")]
    Size(usize),
    #[error("--{0} differs between members; start each of them with `Member::start` to set it")]
    OwnFlag(&'static str),
    #[error("a member cannot advertise port 0; omit its URL flags to get a free port")]
    PortZero,
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// The member's storage failed while it was waiting for the cluster to become ready.
    #[error("the member has stopped: {0}")]
    Failed(String),
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// Failed to allocate a port, temporary directory, file descriptor or thread.
    #[error(transparent)]
    System(#[from] io::Error),
}

/// One member. Dropping it stops it.
pub struct Member {
    config: Config,
    running: Option<MemberThread>,
    /// The temporary directory and the reserved ports survive a stop, so that the member can
    /// restart.
    _data: Option<TempDir>,
    _ports: ReservedPorts,
}

struct MemberThread {
    stopping: CancellationToken,
    thread: JoinHandle<()>,
}

/// Receives the result of starting a member.
type StartReceiver = mpsc::Receiver<Result<(), Error>>;

impl Member {
    /// Starts a member with the flags of `coracle serve`, and returns when it serves clients.
    ///
    /// Unless `flags` set them, it has free ports on 127.0.0.1, and a temporary data directory that
    /// is deleted when the member is dropped.
    pub fn start(flags: &[&str]) -> Result<Member, Error> {
        descriptors::raise_limit()?;
        let mut ports = ReservedPorts::default();
        if PEER_FLAGS.iter().any(|name| flag_value(flags, name).is_some()) {
            let mut member = Member::prepare(flags, ports)?;
            return member.restart().map(|()| member);
        }
        let dir = flag_value(flags, "data-dir").filter(|dir| !dir.is_empty());
        let file = dir.map(|dir| Path::new(dir).join(PEER_PORT_FILE));
        let stored = file.as_ref().and_then(|file| fs::read_to_string(file).ok()?.parse().ok());
        let port = match stored {
            Some(port) if ports.reserve_all(&[port]) => port,
            _ => ports.reserve()?,
        };
        let own = PEER_FLAGS.map(|name| format!("--{name}={}", url(port)));
        let mut member =
            Member::prepare(&[&own.each_ref().map(String::as_str), flags].concat(), ports)?;
        member.restart()?;
        if let (Some(file), None) = (file, stored) {
            fs::write(file, port.to_string())?;
        }
        Ok(member)
    }

    fn prepare(flags: &[&str], mut ports: ReservedPorts) -> Result<Member, Error> {
        let lacks = |names: &[&str]| names.iter().all(|name| flag_value(flags, name).is_none());
        let mut all = vec!["--former-peers-wait=0s".to_owned()];
        if lacks(&CLIENT_FLAGS) {
            let url = url(ports.reserve()?);
            all.extend(CLIENT_FLAGS.map(|name| format!("--{name}={url}")));
        }
        let data = lacks(&["data-dir"]).then(|| private_files::temp_dir("coracle-")).transpose()?;
        all.extend(data.iter().map(|data| format!("--data-dir={}", data.path().display())));
        all.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let ParsedCommand::Serve(config) = config::parse(&all, &[])? else {
            return Err(ConfigError::Usage(
                "--help and --version do not start a member".to_owned(),
            )
            .into());
        };
        let node = &config.node;
        let mut advertised = node.advertise_client_urls.iter().chain(&node.advertise_peer_urls);
        if advertised.any(|url| url.ends_with(":0")) {
            return Err(Error::PortZero);
        }
        Ok(Member { config: *config, running: None, _data: data, _ports: ports })
    }

    /// The member's first client URL, such as `http://127.0.0.1:23456`. It does not change on
    /// restart.
    pub fn endpoint(&self) -> &str {
        self.config.node.advertise_client_urls.first().map_or("", String::as_str)
    }

    /// False after [`Member::stop`], and after the member has stopped on its own: it was removed,
    /// or its storage has failed.
    pub fn is_running(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.thread.is_finished())
    }

    /// Transfers leadership, makes the state durable, and closes ports and files.
    pub fn stop(&mut self) {
        if let Some(MemberThread { stopping, thread }) = self.running.take() {
            stopping.cancel();
            // If the thread panicked, the panic has already been printed.
            _ = thread.join();
        }
    }

    /// Stops the member if it runs, and starts it with the same data and ports.
    pub fn restart(&mut self) -> Result<(), Error> {
        wait_until_started(self.spawn()?).inspect_err(|_| self.stop())
    }

    fn spawn(&mut self) -> Result<StartReceiver, Error> {
        self.stop();
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
        let (config, stopping) = (self.config.clone(), CancellationToken::new());
        let ((result, started), stop) = (mpsc::channel(), stopping.clone());
        let run = move || match runtime() {
            Ok(runtime) => runtime.block_on(serve(config, stop, result)),
            Err(error) => _ = result.send(Err(error.into())),
        };
        let thread = thread::Builder::new().name("coracle".to_owned()).spawn(run)?;
        self.running = Some(MemberThread { stopping, thread });
        Ok(started)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Runs a member until it is stopped. Sending to `result` fails only if the start was abandoned.
async fn serve(config: Config, stop: CancellationToken, result: mpsc::Sender<Result<(), Error>>) {
    let mut server = match stop.run_until_cancelled(Server::start(config)).await {
        Some(Ok(server)) => server,
        Some(Err(error)) => return drop(result.send(Err(error.into()))),
        None => return,
    };
    _ = result.send(match server.stopped().now_or_never() {
        Some(StopReason::Removed) => Err(Error::Removed),
        Some(StopReason::Fatal(reason)) => Err(Error::Failed(reason)),
        Some(StopReason::Shutdown | StopReason::Corrupt(_)) | None => Ok(()),
    });
    while let Some(StopReason::Corrupt(_)) = stop.run_until_cancelled(server.stopped()).await {
        server = match stop.run_until_cancelled(server.restart()).await {
            Some(Ok(server)) => server,
            Some(Err(error)) => return tracing::error!(%error, "the member must stop"),
            None => return,
        };
    }
    server.stop().await;
}

fn wait_until_started(started: StartReceiver) -> Result<(), Error> {
    started.recv().map_err(|_| io::Error::other("the member's thread has panicked"))?
}

/// Members on free ports of 127.0.0.1, with temporary data. Dropping it stops them.
pub struct Cluster {
    pub members: Vec<Member>,
}

impl Cluster {
    /// Starts `size` members, each with the additional `flags`, and returns when they serve
    /// clients.
    pub fn start(size: usize, flags: &[&str]) -> Result<Cluster, Error> {
        if !(1..=MAX_MEMBERS).contains(&size) {
            return Err(Error::Size(size));
        }
        if let Some(name) =
            PER_MEMBER_FLAGS.into_iter().find(|name| flag_value(flags, name).is_some())
        {
            return Err(Error::OwnFlag(name));
        }
        descriptors::raise_limit()?;
        let (mut peers, mut initial) = (Vec::new(), Vec::new());
        for number in 1..=size {
            let mut ports = ReservedPorts::default();
            let (name, url) = (format!("member-{number}"), url(ports.reserve()?));
            initial.push(format!("{name}={url}"));
            peers.push((name, url, ports));
        }
        let prepare = |(name, url, ports)| {
            let own = [
                format!("--name={name}"),
                format!("--listen-peer-urls={url}"),
                format!("--initial-advertise-peer-urls={url}"),
                format!("--initial-cluster={}", initial.join(",")),
            ];
            Member::prepare(&[&own.each_ref().map(String::as_str), flags].concat(), ports)
        };
        let mut members = peers.into_iter().map(prepare).collect::<Result<Vec<_>, _>>()?;
        // Spawn all members before waiting for any, because none is ready until a leader is
        // elected.
        let started = members.iter_mut().map(Member::spawn).collect::<Result<Vec<_>, _>>()?;
        started.into_iter().try_for_each(wait_until_started).map(|()| Cluster { members })
    }

    /// Each member's client URL, whether or not the member is running.
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.endpoint().to_owned()).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop all members at once, so that leadership is not transferred from one to the next.
        let running = self.members.iter().filter_map(|member| member.running.as_ref());
        running.for_each(|running| running.stopping.cancel());
    }
}

fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// The last value of the flag `name`, if it is set.
fn flag_value<'a>(flags: &[&'a str], name: &str) -> Option<&'a str> {
    flags.iter().enumerate().rev().find_map(|(index, word)| {
        match word.strip_prefix('-')?.trim_start_matches('-').strip_prefix(name)? {
            "" => Some(flags.get(index + 1).copied().unwrap_or_default()),
            rest => rest.strip_prefix('='),
        }
    })
}
