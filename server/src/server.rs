//! A running member: the node on its own thread, front threads for clients, and connections to
//! peers.
//!
//! ```text
//! front-0, front-1, …   clients' sockets ──► Node ──┐ (calls from any thread)
//! node                  Raft, apply, peers' sockets ◄┘
//! wal, backend, …       the node's workers: syncs and flushes, which block nothing else
//! ```
//!
//! A start locks the data directory, binds every socket (so that a taken port is found before
//! anything is written), starts the node, serves peers and metrics, and serves clients once the
//! cluster knows the member. A stop does this in reverse order, but first transfers leadership
//! while clients are still served.

mod announcements;
mod check;
mod forced;
mod former_peers;
mod join;
mod own_host;
mod own_peer_urls;
mod peer_ports;
pub mod refusal;
mod repair;
mod root_user;
mod standby;
mod takeover;
mod waiting;

use std::convert::Infallible;
use std::future::{pending, ready};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coracle_api::console::{CALLERS_RPC, CLUSTER_RPC, DISCONNECT_RPC, LOCKS_RPC};
use coracle_api::rpc_properties;
use coracle_core::api::coraclepb::Hello;
use coracle_core::journal::Journal;
use coracle_core::limits::GRPC_OVERHEAD_BYTES;
use coracle_core::node::{Node, StartError, StopReason};
use coracle_native::disk::NativeDisk;
use coracle_net::socket::{AsyncListener, Listener, SocketOptions};
use coracle_net::tls::{Acceptor, Connector, SetupError, go_system_error_text};
use coracle_net::urls::Url;
use coracle_tools::utl::{AdoptError, DataDir, finish_restore};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use self::announcements::Served;
pub use self::check::check_settings;
use crate::activity::Sampling;
use crate::audit::Audit;
use crate::backup;
use crate::callers::{Callers, LimitsFile, Upkeep};
use crate::config::Config;
use crate::console::{self, Console, Reporter};
pub use crate::discovery::DiscoveryError;
use crate::discovery::discover;
use crate::front::body::{Answer, RequestBody};
use crate::front::call::{Call, Status};
use crate::front::traces::Traces;
use crate::front::{Front, Handler, Plain, Settings};
use crate::http::Pages;
use crate::platform::memory::release_caches;
use crate::platform::{Handshakes, Identity, Native, PeerListener, TcpTransport};
use crate::rpc::{self, Outlook, Router};
use crate::scheduling::TurnRuntime;
use crate::scheduling::turns;
use crate::secrets::Secrets;
use crate::security::Security;
use crate::supervised;

/// Time limit for transferring leadership and for the last flush.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(7);
/// How long a planned stop waits for calls that were on their way, and for running calls to end.
const LAST_CALLS: Duration = Duration::from_millis(50);
const DRAIN_LIMIT: Duration = Duration::from_secs(3);

/// Why a server did not start. Each message is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("{}", unusable(path, cause))]
    DataDir { path: PathBuf, cause: io::Error },
    #[error("{0}")]
    Adoption(AdoptError),
    #[error("cannot listen on {url}: bind: {}", go_system_error_text(cause))]
    Listen { url: String, cause: io::Error },
    #[error("{0}")]
    Secrets(String),
    #[error("cannot use the TLS configuration: {0}")]
    Tls(SetupError),
    #[error("cannot lock the memory (--memory-mlock): {0}; raise the limit (ulimit -l)")]
    Memory(io::Error),
    /// etcd's text.
    #[error("error setting up initial cluster: {0}")]
    InitialCluster(String),
    #[error("cannot join the cluster: {0}")]
    Join(String),
    #[error("{0}")]
    Forced(String),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error("{0}")]
    Tracing(String),
    #[error("cannot serve the console: {0}")]
    Console(io::Error),
    #[error("cannot use --limits-file: {0}")]
    Limits(String),
    #[error("cannot open --audit-log: {0}; specify a file in a directory that this user can write")]
    AuditLog(io::Error),
    #[error("cannot use --backup-to: {0:#}")]
    Backup(anyhow::Error),
    #[error(
        "a file is corrupt and the disk is unresponsive; check the disk and restart the member"
    )]
    StillWriting,
    #[error(
        "member {:x} has already been bootstrapped: its data directory is empty, but member {:x} \
         of its cluster is connecting to it. Is a disk not mounted? If the data is lost, start it \
         with --initial-cluster-state=existing and all members in --initial-cluster. To bootstrap \
         an empty cluster instead, stop the former members, and run `coracle utl forget-cluster` \
         with its --data-dir",
        .0.to,
        .0.from
    )]
    FormerPeer(Box<Hello>),
    #[error(
        "this member has already been bootstrapped, but its data directory is empty. Is a disk not \
         mounted? If not, start it with --join, or with --initial-cluster-state=existing and all \
         members in --initial-cluster. It will not bootstrap a cluster, because {0}"
    )]
    FormerCluster(String),
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
    #[error(transparent)]
    Node(#[from] StartError),
}

/// Adds the folder to the error, unless the cause names it.
fn unusable(data_dir: &Path, cause: &io::Error) -> String {
    let (path, cause) = (data_dir.display().to_string(), cause.to_string());
    if cause.contains(&path) {
        cause
    } else {
        format!("cannot use the data directory {path}: {cause}")
    }
}

/// A bound socket, and the settings for its connections.
type Bound = (Listener, Settings);
type PeerSocket = (Listener, Option<Arc<Acceptor>>);

/// What a member keeps when it starts again within its process. The disk stays locked meanwhile.
#[derive(Clone)]
struct Restart {
    config: Config,
    disk: Arc<NativeDisk>,
    journal: Arc<Journal>,
    limits: Option<Arc<LimitsFile>>,
    audit: Arc<Audit>,
    force: forced::Flag,
}

/// A member that serves its clients and peers.
pub struct Server {
    member: Arc<Node>,
    /// The first serves metrics and the console, the second clients.
    fronts: [Front; 2],
    short_calls: TaskTracker,
    node: NodeThread,
    sampling: Option<Sampling>,
    _upkeep: Upkeep,
    serving: watch::Sender<bool>,
    traces: Option<Arc<Traces>>,
    backup: Option<coracle_backup::writer::Threads>,
    restart: Restart,
}

impl Server {
    /// Starts a server as `config` describes; returns when clients are served.
    pub async fn start(mut config: Config) -> Result<Server, ServeError> {
        announcements::starting(&config);
        // Bad flags are reported before the data directory is made.
        Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
        let limits = config.limits_file.as_deref().map(|path| LimitsFile::open(path, &config));
        let limits = limits.transpose().map_err(ServeError::Limits)?.map(Arc::new);
        let disk = open_disk(&config)?;
        let audit = Audit::open(config.audit_log.as_ref()).map_err(ServeError::AuditLog)?;
        let force = Box::pin(forced::limit_to_once(&mut config, &disk.member_directory())).await?;
        let was_etcd = takeover::run(&config, &disk).await?;
        let is_new = match config.join.clone() {
            Some(join) => Box::pin(join::find_place(&mut config, &join, &disk)).await?,
            None => find_cluster_if_new(&mut config, &disk).await?,
        };
        let evidence = join::EvidenceFile::of(&disk);
        let restart = Restart { config, disk, journal: Arc::default(), limits, audit, force };
        let server = match Server::start_or_repair(restart, is_new).await {
            Ok(server) => server,
            Err(error) => {
                evidence.note_refusal(&error);
                return Err(error);
            }
        };
        evidence.remove();
        if was_etcd {
            let member = server.member.clone();
            server.node.handle.spawn(
                async move { member.corruption_checker().check_after_takeover().await }.boxed(),
            );
        }
        Ok(server)
    }

    /// After [`StopReason::Damaged`]: stops, repairs the member's files, and starts again.
    pub async fn restart(self) -> Result<Server, ServeError> {
        let mut restart = self.restart.clone();
        // The cluster may have new members by now.
        restart.config.node.force_new_cluster = false;
        restart.config.node.joined_cluster = None;
        if !self.stop_in_time().await {
            return Err(ServeError::StillWriting);
        }
        check_in_place(&restart.config, &restart.disk)?;
        Server::start_or_repair(restart, false).await
    }

    async fn start_or_repair(restart: Restart, is_new: bool) -> Result<Server, ServeError> {
        let server = loop {
            match Server::start_once(restart.clone(), is_new).await {
                Err(ServeError::Node(error)) if repair::run(&error, &restart).await? => {}
                started => break started?,
            }
        };
        supervised::serving();
        if let Some(join) = &restart.config.join {
            tokio::select! {
                () = Box::pin(join::promote(&server, join)) => {}
                _ = server.stopped() => {}
            }
        }
        Ok(server)
    }

    async fn start_once(restart: Restart, is_new: bool) -> Result<Server, ServeError> {
        let config = restart.config.clone();
        let secrets = Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
        let security = Security::new(&config).map_err(ServeError::Tls)?;
        let console = console::Settings::of(&config).map_err(ServeError::Console)?;
        let destination = backup::destination(&config).map_err(ServeError::Backup)?;
        let (clients, monitoring) = listen_for_clients(&config, &security)?;
        let listeners = listen_for_peers(&config, &security)?;
        let reporter = Arc::new(Reporter::new(
            &config,
            &restart.disk,
            security.expiries,
            restart.limits.clone(),
            restart.audit.clone(),
        ));
        let dial = security.to_peers;
        let peers = Peers { listeners, dial, turn_away: is_new, reporter: reporter.clone() };

        let served = Served::of(&config);
        let traces = config.tracing.as_ref().map(Traces::start).transpose();
        let traces = traces.map_err(ServeError::Tracing)?.map(Arc::new);
        let (node, member, outlook) = NodeThread::start(restart.clone(), secrets, peers).await?;
        let recorder = reporter.slow.recorder.clone();
        let files = || restart.disk.member_directory();
        let sampling =
            Sampling::start(recorder.clone(), &member, &config, files(), &node.handle).await?;
        let peers = move || recorder.as_ref().map(|it| it.peers()).unwrap_or_default();
        let _upkeep = Upkeep::start(reporter.callers.clone(), &member, peers)?;
        served.announce_peers();
        let backup =
            backup::start(&config, files(), destination, &member, &node.handle, &reporter.backup);
        let backup = backup.map_err(ServeError::Backup)?;
        let (serving, is_serving) = watch::channel(true);
        let router = Arc::new(Router::new(
            member.clone(),
            outlook,
            is_serving,
            reporter.slow.clone(),
            reporter.audit.clone(),
            config.grpc_reflection,
            traces.clone(),
        ));
        reporter.slow.recorder.iter().for_each(|recorder| recorder.follow(&router));
        let mut pages = Pages::new(
            member.clone(),
            router.clone(),
            &reporter,
            &config.http,
            config.gates.clone(),
            config.node.max_request_bytes + GRPC_OVERHEAD_BYTES,
            config.max_concurrent_streams,
        );
        pages.console =
            console.map(|settings| Console::new(settings, member.clone(), reporter.clone()));
        let services = Arc::new(Services { router, pages, member: member.clone(), reporter });
        let monitoring = Front::start(monitoring, 1, &services)?;
        wait_until_ready(&restart, &services, &node.handle).await?;
        node.handle.spawn(own_peer_urls::keep_checking(&config, member.clone()));
        let checked = services.clone();
        node.handle.spawn(async move { checked.pages.check_health().await }.boxed());
        let clients = Front::start(clients, config.front_threads, &services)?;
        join::keep_checking(&config, &member, &services.reporter)?;
        tracing::info!("ready to serve client requests");
        served.announce_clients();
        let fronts = [monitoring, clients];
        Ok(Server {
            member,
            fronts,
            short_calls: services.router.short_calls.clone(),
            node,
            sampling,
            _upkeep,
            serving,
            traces,
            backup,
            restart,
        })
    }

    /// Waits until the node stops by itself; returns the reason.
    pub async fn stopped(&self) -> StopReason {
        self.member.stopped().await
    }

    /// Transfers leadership, lets current calls finish, and stops everything.
    pub async fn stop(self) {
        let (member, files) = (self.member.clone(), self.restart.disk.member_directory());
        let rearmed = async move { forced::rearm_if_leaderless(&member, files).await };
        _ = timeout(SHUTDOWN_LIMIT, self.node.handle.spawn(rearmed.boxed())).await;
        self.stop_in_time().await;
    }

    /// Returns whether the node has released its files.
    async fn stop_in_time(self) -> bool {
        let local_member_id = format!("{:x}", self.member.member_id());
        tracing::info!(local_member_id, "closing etcd server");
        // Clients that watch this server's health learn of the stop before calls fail.
        self.serving.send_replace(false);
        let member = self.member.clone();
        let drained = drain(self.fronts[1].leaving(), self.short_calls).boxed();
        let shutdown = async move { member.shutdown_after(drained).await };
        let shutdown = self.node.handle.spawn(shutdown.boxed());
        let has_stopped =
            matches!(timeout(SHUTDOWN_LIMIT + DRAIN_LIMIT, shutdown).await, Ok(Ok(())));
        if !has_stopped {
            tracing::warn!("the node did not stop in time");
        }
        if let Some(sampling) = self.sampling {
            sampling.stop().await;
        }
        for front in self.fronts {
            front.stop();
        }
        self.node.stop();
        if let Some(threads) = self.backup {
            backup::stop(threads).await;
        }
        if let Some(traces) = self.traces {
            traces.stop().await;
        }
        let audit = self.restart.audit;
        _ = tokio::task::spawn_blocking(move || audit.stop()).await;
        tracing::info!(local_member_id, "closed etcd server");
        has_stopped
    }
}

/// Sends the clients away, and waits for their short calls. Streams end only afterwards, so that a
/// client reopens them at another member, or at this one after its next start.
async fn drain(leaving: CancellationToken, short_calls: TaskTracker) {
    leaving.cancel();
    tokio::time::sleep(LAST_CALLS).await;
    short_calls.close();
    _ = timeout(DRAIN_LIMIT, short_calls.wait()).await;
}

/// Returns when the member may serve clients, or has stopped.
async fn wait_until_ready(restart: &Restart, services: &Services, node: &Handle) -> io::Result<()> {
    let (Restart { config, disk, .. }, Services { member, reporter, .. }) = (restart, services);
    if restart.force == forced::Flag::Ignored {
        let election_timeout = config.node.election_timeout;
        node.spawn(
            forced::report_lack_of_quorum(member.clone(), reporter.clone(), election_timeout)
                .boxed(),
        );
    }
    let published = forced::published(&config.node, member.clone(), disk.member_directory());
    let published = node.spawn(published.boxed());
    let ready = async {
        if timeout(config.wait_cluster_ready, published).await.is_err() {
            // etcd's text, which process supervisors wait for.
            tracing::warn!("startEtcd: timed out waiting for the ready notification");
        }
        if let Some(password) = config.root_password.clone() {
            node.spawn(root_user::ensure(member.clone(), password).boxed()).await?;
        }
        Ok(())
    };
    tokio::select! {
        ready = ready => ready,
        _ = member.stopped() => Ok(()),
    }
}

fn listen_for_peers(config: &Config, security: &Security) -> Result<Vec<PeerSocket>, ServeError> {
    let options = SocketOptions { reuse_port: config.socket_reuse_port };
    let bind = |url| Ok((listen(url, options)?, acceptor(url, security.peers.as_ref())?));
    in_binding_order(&config.listen_peer_urls).map(bind).collect()
}

/// Binds the sockets for the API, and those for metrics and the console.
fn listen_for_clients(
    config: &Config,
    security: &Security,
) -> Result<(Vec<Bound>, Vec<Bound>), ServeError> {
    let listen = |urls: &[Url], grpc, http| listen_as(config, security, urls, grpc, http);
    let http =
        if config.listen_client_http_urls.is_empty() { Plain::Client } else { Plain::Nothing };
    let mut clients = listen(&config.listen_client_urls, true, http)?;
    clients.extend(listen(&config.listen_client_http_urls, false, Plain::Client)?);
    let mut monitoring = listen(&config.listen_metrics_urls, false, Plain::Metrics)?;
    monitoring.extend(listen(&config.listen_console_urls, false, Plain::Console)?);
    Ok((clients, monitoring))
}

/// Fails if the member could not listen for clients.
fn check_client_ports(config: &Config) -> Result<(), ServeError> {
    listen_for_clients(config, &Security::new(config).map_err(ServeError::Tls)?).map(drop)
}

fn listen_as(
    config: &Config,
    security: &Security,
    urls: &[Url],
    grpc: bool,
    http: Plain,
) -> Result<Vec<Bound>, ServeError> {
    let settings = Settings {
        tls: security.clients.clone(),
        plain: false,
        grpc,
        http,
        max_message_bytes: config.node.max_request_bytes + GRPC_OVERHEAD_BYTES,
        max_concurrent_streams: config.max_concurrent_streams,
        keepalive: config.keepalive,
    };
    listen_all(urls, &settings, SocketOptions { reuse_port: config.socket_reuse_port })
}

/// `0.0.0.0` comes last, because it takes its port on all IPv6 addresses if it can.
fn in_binding_order(urls: &[Url]) -> impl Iterator<Item = &Url> {
    let (wildcards, others): (Vec<_>, Vec<_>) =
        urls.iter().partition(|url| url.host() == "0.0.0.0");
    others.into_iter().chain(wildcards)
}

fn listen_all(
    urls: &[Url],
    settings: &Settings,
    options: SocketOptions,
) -> Result<Vec<Bound>, ServeError> {
    // One address may be listed twice, with TLS and without.
    let mut places: Vec<(&Url, bool)> = Vec::new();
    for url in in_binding_order(urls) {
        match places.iter_mut().find(|(place, _)| place.address == url.address) {
            Some((place, plain)) => {
                *plain |= !url.secure;
                if url.secure {
                    *place = url;
                }
            }
            None => places.push((url, !url.secure)),
        }
    }
    places
        .into_iter()
        .map(|(url, plain)| {
            let tls = acceptor(url, settings.tls.as_ref())?;
            Ok((listen(url, options)?, Settings { tls, plain, ..settings.clone() }))
        })
        .collect()
}

/// The TLS acceptor for `url`; `None` if the URL is plain. A URL with https is never served without
/// TLS.
fn acceptor(url: &Url, tls: Option<&Arc<Acceptor>>) -> Result<Option<Arc<Acceptor>>, ServeError> {
    match tls {
        _ if !url.secure => Ok(None),
        Some(tls) => Ok(Some(tls.clone())),
        None => {
            Err(ServeError::Tls(SetupError::Flags(format!("there is no certificate for {url}"))))
        }
    }
}

fn listen(url: &Url, options: SocketOptions) -> Result<Listener, ServeError> {
    let bound = Listener::bind(&url.address, options);
    bound.map_err(|cause| ServeError::Listen { url: url.to_string(), cause })
}

/// The sockets and TLS settings for peers.
struct Peers {
    listeners: Vec<PeerSocket>,
    dial: Connector,
    /// Whether to close peers' connections until this member has started.
    turn_away: bool,
    reporter: Arc<Reporter>,
}

/// Opens and locks the member's folders.
fn open_disk(config: &Config) -> Result<Arc<NativeDisk>, ServeError> {
    if config.memory_mlock {
        lock_memory().map_err(ServeError::Memory)?;
    }
    let disk = match &config.wal_dir {
        None => NativeDisk::open(&config.data_dir, config.fsync),
        Some(wal_dir) => NativeDisk::open_with_wal(&config.data_dir, wal_dir, config.fsync),
    };
    let dir = DataDir::new(&config.data_dir, config.wal_dir.as_deref());
    let disk = disk.and_then(|disk| finish_restore(&dir).map(|()| Arc::new(disk)));
    disk.map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })
}

/// For the steps of a start that use paths, and may follow a long wait.
fn check_in_place(config: &Config, disk: &NativeDisk) -> Result<(), ServeError> {
    let checked = disk.check_in_place();
    checked.map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })
}

/// Returns whether the member is new. It has then found the other members of its cluster.
async fn find_cluster_if_new(config: &mut Config, disk: &NativeDisk) -> Result<bool, ServeError> {
    let is_new = !disk
        .is_used()
        .map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })?;
    if is_new {
        if let Some(fault) = config.initial_cluster_fault.take() {
            return Err(ServeError::InitialCluster(fault));
        }
        join::name_etcds_data(config);
        discover(&config.discovery, &mut config.node).await?;
        Box::pin(join::outlast_former_cluster(config, disk)).await?;
    }
    Ok(is_new)
}

/// Makes etcd refuse the member's folders. The node must have accepted them first: an empty log
/// folder may be a disk that is not mounted.
fn claim(disk: &NativeDisk, data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), ServeError> {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    match disk.check_in_place().and_then(|()| DataDir::new(data_dir, wal_dir).claim()) {
        // The member must start, so that an operator can make room.
        Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
            tracing::warn!(%error, "cannot protect the data directory from a start of etcd");
            Ok(())
        }
        claimed => claimed.map_err(|cause| ServeError::DataDir { path: data_dir.into(), cause }),
    }
}

/// Locks the process's current and future pages in memory (`--memory-mlock`).
fn lock_memory() -> io::Result<()> {
    // SAFETY: the call takes plain flags and touches no memory of ours.
    match unsafe { libc::mlockall(libc::MCL_CURRENT | libc::MCL_FUTURE) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The thread with the node's runtime, on which the node and its peer connections run. It ends
/// after this is dropped, so a start that fails or is abandoned leaves no thread behind.
struct NodeThread {
    handle: Handle,
    running: DropGuard,
    thread: JoinHandle<()>,
}

type Started = (Arc<Node>, watch::Receiver<Outlook>);

impl NodeThread {
    async fn start(
        restart: Restart,
        secrets: Secrets,
        peers: Peers,
    ) -> Result<(NodeThread, Arc<Node>, watch::Receiver<Outlook>), ServeError> {
        let runtime = turns::runtime()?;
        let handle = runtime.handle().clone();
        let stopping = CancellationToken::new();
        let (result, started) = oneshot::channel();
        let running = stopping.clone().drop_guard();
        let run = move || run_node(&runtime, restart, secrets, peers, stopping, result);
        let thread = thread::Builder::new().name("node".to_owned()).spawn(run)?;
        let ended = || ServeError::Thread(io::Error::other("the node's thread exited"));
        let node = NodeThread { handle, running, thread };
        match started.await.unwrap_or_else(|_| Err(ended())) {
            Ok((member, outlook)) => {
                let cached = outlook.clone();
                supervised::node_started(&member, &node.handle, move || cached.borrow().has_leader);
                Ok((node, member, outlook))
            }
            Err(error) => {
                // The caller may start again at once, with the same folder and ports.
                node.stop();
                Err(error)
            }
        }
    }

    fn stop(self) {
        drop(self.running);
        // If the thread panicked, that was logged already.
        _ = self.thread.join();
    }
}

fn run_node(
    runtime: &Runtime,
    Restart { config, disk, journal, audit, .. }: Restart,
    secrets: Secrets,
    peers: Peers,
    stopping: CancellationToken,
    result: oneshot::Sender<Result<Started, ServeError>>,
) {
    turns::block_on(runtime, async {
        let election_timeout = config.node.election_timeout;
        let (mut node, reporter) = (None, peers.reporter.clone());
        let started = async {
            let handshakes = Handshakes::start()?;
            let runtime = Handle::current();
            let transport = TcpTransport::new(
                runtime,
                handshakes.clone(),
                peers.dial,
                config.local_address(),
                election_timeout,
            );
            transport.set_peer_urls(&config.node.advertise_peer_urls);
            let mut native = Native::new(disk.clone(), Arc::new(transport), secrets, journal);
            native.auditor = audit.own_auditor();
            let name = config.node.name.clone();
            let listeners = peers.listeners.into_iter();
            let listeners = listeners
                .map(|(listener, tls)| Ok((listener.into_async()?, tls)))
                .collect::<io::Result<Vec<_>>>()?;
            let wait = config.former_peers_wait;
            if let Some(own) = config.node.lone_identity().filter(|_| peers.turn_away) {
                former_peers::expect_none(&listeners, own, wait).await?;
            }
            let member = tokio::select! {
                member = Node::start::<TurnRuntime>(config.node, Arc::new(native)) => member?,
                never = turn_away(&listeners), if peers.turn_away => match never {},
            };
            node = Some(member.clone());
            tokio::spawn(audit.start(&member, &name).boxed());
            claim(&disk, &config.data_dir, config.wal_dir.as_deref())?;
            announcements::member(&member.info(), peers.turn_away);
            serve_peers(&member, &peers.reporter, listeners, &handshakes, &stopping);
            let watched = member.clone();
            tokio::spawn(async move { watched.stop_if_superseded().await }.boxed());
            member.corruption_checker().check_before_serving().await?;
            let (seen, outlook) = watch::channel(Outlook::default());
            tokio::spawn(release_caches(Arc::downgrade(&member)).boxed());
            tokio::spawn(rpc::keep_looking(member.clone(), election_timeout, seen).boxed());
            Ok((member, outlook))
        };
        // Either fails only if the start was abandoned.
        if let Some(started) = stopping.run_until_cancelled(started).await
            && result.send(started).is_ok()
        {
            stopping.cancelled().await;
        }
        // The node still runs only if a later step of the start has failed or was abandoned.
        if let Some(member) = node.filter(|member| member.stopped().now_or_never().is_none()) {
            // A member without quorum may never finish its start, and its operator was told to
            // restart it.
            if reporter.ignored_force.lock().is_some() {
                forced::rearm_if_leaderless(&member, disk.member_directory()).await;
            }
            _ = timeout(SHUTDOWN_LIMIT, member.shutdown()).await;
        }
    });
}

type PeerListeners = Vec<(AsyncListener, Option<Arc<Acceptor>>)>;

/// Closes peers' connections. Before new members start, they ask each other whether they have
/// started before; each would wait in vain for others that are still asking, too.
async fn turn_away(listeners: &PeerListeners) -> Infallible {
    let each = listeners.iter().map(|(listener, _)| async move {
        loop {
            if listener.accept().await.is_err() {
                // For example, no file descriptor is left. The peers wait then.
                return pending::<()>().await;
            }
        }
    });
    join_all(each).await;
    pending().await
}

/// Serves peers, and dials them with this member's identity from now on.
fn serve_peers(
    member: &Arc<Node>,
    reporter: &Arc<Reporter>,
    listeners: PeerListeners,
    handshakes: &Handshakes,
    stopping: &CancellationToken,
) {
    let info = member.info();
    let identity = Identity { cluster_id: info.cluster_id, member_id: info.member_id };
    // Peers are no longer served once the node has stopped, while clients still get an error from
    // it.
    let deaf = stopping.child_token();
    let stopped = (member.clone(), deaf.clone());
    tokio::spawn(
        async move {
            stopped.0.stopped().await;
            stopped.1.cancel();
        }
        .boxed(),
    );
    // The member owns the transport, so the transport must not own the member.
    let (weak, stopped, shared) = (Arc::downgrade(member), deaf.clone(), reporter.clone());
    let reverse = Native::of(member).reverse().clone();
    reverse.answer_with(move |from, request| {
        let member = weak.upgrade().filter(|_| !stopped.is_cancelled())?;
        Some(match shared.answer(&member, from, &request) {
            Some(report) => Box::pin(ready(report)),
            None => Box::pin(async move { member.handle_peer(from, request).await }),
        })
    });
    Native::report_ended_peers(member);
    Native::of(member).set_identity(identity);
    for (listener, tls) in listeners {
        let (member, told, ruled) = (member.clone(), member.clone(), member.clone());
        let traffic = Native::of(&member).traffic().clone();
        let known = member.clone();
        let knows = move |id| known.others().contains(&id);
        let protocol = move || ruled.reporter().protocol();
        let version = move || crate::http::version_of(&told);
        let reporter = reporter.clone();
        let handle = move |from, request| {
            let (report, member) = (reporter.answer(&member, from, &request), member.clone());
            async move {
                match report {
                    Some(report) => report,
                    None => member.handle_peer(from, request).await,
                }
            }
        };
        let (handshakes, stopping) = (handshakes.clone(), deaf.clone());
        let peers = PeerListener {
            identity,
            handle,
            knows,
            protocol,
            version,
            tls,
            handshakes,
            traffic,
            reverse: reverse.clone(),
            callers: Default::default(),
            stopping,
        };
        tokio::spawn(peers.serve(listener).boxed());
    }
}

/// What the front needs to answer calls.
struct Services {
    router: Arc<Router>,
    pages: Pages,
    member: Arc<Node>,
    reporter: Arc<Reporter>,
}

impl Handler for Services {
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        // These are not in the router, whose methods are etcd's in the metrics and in reflection.
        let (reporter, member) = (|| self.reporter.clone(), || self.member.clone());
        let audit = &self.reporter.audit;
        let query = |call: Call, path| {
            let properties = rpc_properties!(effect: Read, audit: Read, cost: Monitoring);
            call.classified(audit, path, properties)
        };
        match path {
            CLUSTER_RPC => Ok(reporter().answer_call(member(), query(call, CLUSTER_RPC)).boxed()),
            CALLERS_RPC => {
                Ok(reporter().answer_callers(member(), query(call, CALLERS_RPC)).boxed())
            }
            DISCONNECT_RPC => {
                let properties = rpc_properties!(effect: Unlogged, audit: Action, cost: Monitoring);
                let call = call.classified(audit, DISCONNECT_RPC, properties);
                Ok(reporter().answer_disconnect(member(), call).boxed())
            }
            LOCKS_RPC => Ok(reporter().answer_locks(member(), query(call, LOCKS_RPC)).boxed()),
            _ => self.router.route(path, call),
        }
    }

    fn callers(&self) -> Option<&Arc<Callers>> {
        Some(&self.reporter.callers)
    }

    async fn http(
        self: &Arc<Self>,
        settings: Settings,
        request: http::Request<RequestBody>,
    ) -> Answer {
        self.pages.answer(settings, request).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// Both of two starting members would wait for the other's answer.
    #[tokio::test]
    async fn cl_03_a_new_member_does_not_wait_for_another_new_member() {
        let bound = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = bound.local_addr().unwrap();
        bound.set_nonblocking(true).unwrap();
        let listeners = vec![(Listener::Tcp(bound).into_async().unwrap(), None)];
        let asks = async {
            let mut asks = tokio::net::TcpStream::connect(address).await.unwrap();
            asks.read(&mut [0]).await.unwrap()
        };
        tokio::select! {
            read = asks => assert_eq!(read, 0, "it is told something"),
            never = turn_away(&listeners) => match never {},
        }
    }

    #[test]
    fn tls_01_a_secure_url_is_never_served_without_tls() {
        let url = |text| Url::parse(text).unwrap();
        assert!(acceptor(&url("http://127.0.0.1:1"), None).unwrap().is_none());
        for secure in ["https://127.0.0.1:1", "unixs://x"] {
            let refused = acceptor(&url(secure), None).err().map(|error| error.to_string());
            let text =
                format!("cannot use the TLS configuration: there is no certificate for {secure}");
            assert_eq!(refused, Some(text));
        }
    }
}
