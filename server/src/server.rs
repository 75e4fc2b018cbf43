//! A running member: the node on its own thread, front threads for clients, and connections to
//! peers.
//!
//! ```text
//! front-0, front-1, …   clients' sockets ──► Node ──┐ (calls from any thread)
//! node                  Raft, apply, peers' sockets ◄┘
//! wal, backend, …       the node's workers: syncs and flushes, which block nothing else
//! ```
//!
//! Startup locks the data directory, binds every socket (so that a port conflict is found before
//! anything is written), starts the node, serves peers and metrics, and serves clients once the
//! cluster knows the member. Shutdown does this in reverse order, but first transfers leadership
//! while clients are still served.

mod check;
mod forced;
mod former_peers;
mod health_probes;
mod join;
mod loopback_hostname;
mod peer_key;
mod peer_ports;
mod peer_url_check;
mod repair;
mod root_rotation;
mod root_user;
pub mod start_failure;
mod startup_log;
mod takeover;
mod wait_status;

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
use coracle_core::limits::GRPC_OVERHEAD_BYTES;
use coracle_core::node::{Node, StandbySetup, StartError, StopReason};
use coracle_core::platform::journal::Journal;
use coracle_native::disk::NativeDisk;
use coracle_net::socket::{AsyncListener, Listener, SocketOptions};
use coracle_net::tls::{Acceptor, Connector, SetupError, go_system_error_text};
use coracle_net::urls::Url;
use coracle_tools::utl::{DataDir, TakeoverError, finish_restore};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub use self::check::check_settings;
use self::root_rotation::RootRotation;
use self::startup_log::ListenUrls;
use crate::activity::SamplerHandle;
use crate::audit::Audit;
use crate::backup;
use crate::callers::{Callers, LimitsFile, MaintenanceThread};
use crate::config::Config;
use crate::console::{self, Console, MemberReporter};
use crate::discovery::discover;
use crate::front::body::{HttpReply, RequestBody};
use crate::front::call::{Call, Status};
use crate::front::traces::CallTracer;
use crate::front::{Front, Handler, HttpEndpoints, ListenerSettings};
use crate::http::HttpService;
use crate::platform::memory::release_caches;
use crate::platform::primary::GrpcPrimary;
use crate::platform::{
    HandshakeThread, NativePlatform, PeerListener, TcpTransport, TransportIdentity,
};
use crate::rpc::{self, CachedNodeStatus, Router};
use crate::scheduling::BatchingRuntime;
use crate::scheduling::wake_batching;
use crate::secrets::Secrets;
use crate::security::TlsSetup;
use crate::security::browsers::BrowserRejection;
use crate::security::expiry::CertificateExpiries;
use crate::supervised;

/// Time limit for transferring leadership and for the last flush.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a graceful shutdown waits for in-flight calls to arrive, and then for running calls to
/// finish.
const IN_FLIGHT_GRACE: Duration = Duration::from_millis(50);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a server did not start. Each message is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error("{}", data_dir_error_text(path, cause))]
    DataDir { path: PathBuf, cause: io::Error },
    #[error("{0}")]
    Adoption(TakeoverError),
    #[error("cannot listen on {url}: bind: {}", go_system_error_text(cause))]
    Listen { url: String, cause: io::Error },
    #[error("{0}")]
    Secrets(String),
    #[error("cannot use the TLS configuration: {0}")]
    Tls(SetupError),
    #[error("cannot lock the memory (--memory-mlock): {0}; raise the limit (ulimit -l)")]
    Memory(io::Error),
    /// The initial cluster configuration is invalid. The message matches etcd's.
    #[error("error setting up initial cluster: {0}")]
    InitialCluster(String),
    #[error("cannot join the cluster: {0}")]
    Join(String),
    #[error("{0}")]
    Forced(String),
    #[error("{0}")]
    Discovery(String),
    #[error("{0}")]
    Tracing(String),
    #[error("cannot serve the console: {0}")]
    Console(io::Error),
    #[error("cannot use --limits-file: {0}")]
    Limits(String),
    #[error("cannot open --audit-log: {0}; specify a file in a directory that this user can write")]
    AuditLog(io::Error),
    #[error("cannot use --standby-of: {0}")]
    Standby(String),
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
    #[error(
        "--root-password-file has no effect, because root was added without a password: remove the \
         flag, or add root again with a password"
    )]
    PasswordlessRoot,
    #[error("cannot start a thread: {0}")]
    Thread(#[from] io::Error),
    #[error(transparent)]
    Node(#[from] StartError),
}

/// Formats a data directory error, adding the path unless `cause` already contains it.
fn data_dir_error_text(data_dir: &Path, cause: &io::Error) -> String {
    let (path, cause) = (data_dir.display().to_string(), cause.to_string());
    if cause.contains(&path) {
        cause
    } else {
        format!("cannot use the data directory {path}: {cause}")
    }
}

/// A bound socket, and the settings for its connections.
type BoundListener = (Listener, ListenerSettings);
type PeerSocket = (Listener, Option<Arc<Acceptor>>);

/// The state that a member keeps across an in-process restart. The disk stays locked meanwhile.
#[derive(Clone)]
struct RestartState {
    config: Config,
    disk: Arc<NativeDisk>,
    journal: Arc<Journal>,
    limits: Option<Arc<LimitsFile>>,
    audit: Arc<Audit>,
    force: forced::ForceDecision,
    /// False after an in-process restart, when the settings may no longer be those in the files.
    has_fresh_settings: bool,
}

impl RestartState {
    /// Creates the reporter for one start of the member.
    fn new_reporter(&self, expiries: CertificateExpiries) -> Arc<MemberReporter> {
        let (limits, audit) = (self.limits.clone(), self.audit.clone());
        Arc::new(MemberReporter::new(&self.config, &self.disk, expiries, limits, audit))
    }
}

/// A member that serves its clients and peers.
pub struct Server {
    member: Arc<Node>,
    /// The two client-facing servers: the first serves metrics and the console, the second the
    /// client API.
    fronts: [Front; 2],
    nonblocking_calls: TaskTracker,
    node: NodeThread,
    sampler: Option<SamplerHandle>,
    _maintenance: MaintenanceThread,
    serving: watch::Sender<bool>,
    tracer: Option<Arc<CallTracer>>,
    backup: Option<coracle_backup::writer::WriterThreads>,
    restart: RestartState,
}

impl Server {
    /// Starts a server as `config` describes; returns when clients are served.
    pub async fn start(mut config: Config) -> Result<Server, ServeError> {
        startup_log::log_config(&config);
        // Report invalid flags before creating the data directory.
        Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
        standby_setup(&config)?;
        let limits = config.limits_file.as_deref().map(|path| LimitsFile::open(path, &config));
        let limits = limits.transpose().map_err(ServeError::Limits)?.map(Arc::new);
        let disk = open_disk(&config)?;
        let audit = Audit::open(config.audit_log.as_ref(), disk.member_directory());
        let audit = audit.map_err(ServeError::AuditLog)?;
        let force = Box::pin(forced::limit_to_once(&mut config, &disk.member_directory())).await?;
        let was_etcd = takeover::run(&config, &disk).await?;
        let is_new = match config.join.clone() {
            Some(join) => Box::pin(join::find_cluster(&mut config, &join, &disk)).await?,
            None => find_cluster_if_new(&mut config, &disk).await?,
        };
        let evidence = join::EvidenceFile::new(&disk);
        let (journal, has_fresh_settings) = (Arc::default(), true);
        let restart =
            RestartState { config, disk, journal, limits, audit, force, has_fresh_settings };
        let server = match Server::start_or_repair(restart, is_new).await {
            Ok(server) => server,
            Err(error) => {
                evidence.record_start_failure(&error);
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

    /// Stops the member, repairs its files and starts it again. Call this after the node has
    /// stopped because of corruption.
    pub async fn restart(self) -> Result<Server, ServeError> {
        let mut restart = self.restart.clone();
        // Do not apply `--force-new-cluster` or `--join` again on restart: the cluster may have new
        // members by now.
        restart.config.node.force_new_cluster = false;
        restart.config.node.joined_cluster = None;
        restart.has_fresh_settings = false;
        if !self.stop_with_timeout().await {
            return Err(ServeError::StillWriting);
        }
        check_directories_unmoved(&restart.config, &restart.disk)?;
        Server::start_or_repair(restart, false).await
    }

    async fn start_or_repair(restart: RestartState, is_new: bool) -> Result<Server, ServeError> {
        let server = loop {
            match Server::start_once(restart.clone(), is_new).await {
                Err(ServeError::Node(error))
                    if repair::repair_if_corrupt(&error, &restart).await? => {}
                started => break started?,
            }
        };
        supervised::notify_serving();
        if let Some(join) = &restart.config.join {
            tokio::select! {
                () = Box::pin(join::promote(&server, join)) => {}
                _ = server.stopped() => {}
            }
        }
        Ok(server)
    }

    async fn start_once(restart: RestartState, is_new: bool) -> Result<Server, ServeError> {
        let config = restart.config.clone();
        let secrets = Secrets::new(&config.auth).map_err(ServeError::Secrets)?;
        let security = TlsSetup::new(&config).map_err(ServeError::Tls)?;
        let console =
            console::ConsoleSettings::from_config(&config).map_err(ServeError::Console)?;
        let destination = backup::destination(&config).map_err(ServeError::Backup)?;
        let (clients, monitoring) = listen_for_clients(&config, &security)?;
        let listeners = listen_for_peers(&config, &security)?;
        let reporter = restart.new_reporter(security.expiries);
        let connector = security.peer_connector;
        let peers =
            PeerSetup { listeners, connector, reject_peers: is_new, reporter: reporter.clone() };

        let served = ListenUrls::from_config(&config);
        let traces = config.tracing.as_ref().map(CallTracer::start).transpose();
        let tracer = traces.map_err(ServeError::Tracing)?.map(Arc::new);
        let (node, member, cached_status) =
            NodeThread::start(restart.clone(), secrets, peers).await?;
        let recorder = reporter.slow_log.recorder.clone();
        let files = || restart.disk.member_directory();
        let sampler =
            SamplerHandle::start(recorder.clone(), &member, &config, files(), &node.handle).await?;
        let peers = move || recorder.as_ref().map(|it| it.peer_summary()).unwrap_or_default();
        let _maintenance = MaintenanceThread::start(reporter.callers.clone(), &member, peers)?;
        served.log_serving_peers();
        let backup =
            backup::start(&config, files(), destination, &member, &node.handle, &reporter.backup);
        let backup = backup.map_err(ServeError::Backup)?;
        let (serving, is_serving) = watch::channel(true);
        let router = Arc::new(Router::new(
            member.clone(),
            cached_status,
            is_serving,
            reporter.slow_log.clone(),
            reporter.audit.clone(),
            config.grpc_reflection,
            tracer.clone(),
        ));
        reporter.slow_log.recorder.iter().for_each(|recorder| recorder.set_call_counters(&router));
        let mut http = HttpService::new(
            member.clone(),
            router.clone(),
            &reporter,
            &config,
            config.node.max_request_bytes + GRPC_OVERHEAD_BYTES,
        );
        http.console =
            console.map(|settings| Console::new(settings, member.clone(), reporter.clone()));
        let services = Arc::new(Services { router, http, member: member.clone(), reporter });
        let monitoring = Front::start(monitoring, 1, &services)?;
        node.handle.spawn(wait_status::report_startup_wait(member.clone()).boxed());
        if config.standby.is_some() {
            node.handle.spawn(services.reporter.standby.clone().run(member.clone()).boxed());
        }
        wait_until_ready(&restart, &services, &node.handle, is_new).await?;
        node.handle.spawn(peer_url_check::check_periodically(&config, member.clone()));
        let checked = services.clone();
        node.handle.spawn(async move { checked.http.check_health().await }.boxed());
        let clients = Front::start(clients, config.front_threads, &services)?;
        join::spawn_checks(&config, &member, &services.reporter)?;
        tracing::info!("ready to serve client requests");
        served.log_serving_clients();
        let fronts = [monitoring, clients];
        Ok(Server {
            member,
            fronts,
            nonblocking_calls: services.router.nonblocking_calls.clone(),
            node,
            sampler,
            _maintenance,
            serving,
            tracer,
            backup,
            restart,
        })
    }

    /// Waits until the node stops on its own; returns the reason.
    pub async fn stopped(&self) -> StopReason {
        self.member.stopped().await
    }

    /// Transfers leadership, lets in-flight calls finish, and stops everything.
    pub async fn stop(self) {
        let (member, files) = (self.member.clone(), self.restart.disk.member_directory());
        let rearmed = async move { forced::rearm_if_leaderless(&member, files).await };
        _ = timeout(SHUTDOWN_TIMEOUT, self.node.handle.spawn(rearmed.boxed())).await;
        self.stop_with_timeout().await;
    }

    /// Stops everything, with timeouts. Returns whether the node has released its files.
    async fn stop_with_timeout(self) -> bool {
        let local_member_id = format!("{:x}", self.member.member_id());
        tracing::info!(local_member_id, "closing etcd server");
        // Report NOT_SERVING first, so that clients that watch the health service learn of the
        // shutdown before calls fail.
        self.serving.send_replace(false);
        let member = self.member.clone();
        let drained = drain(self.fronts[1].drain_token(), self.nonblocking_calls).boxed();
        let shutdown = async move { member.shutdown_after(drained).await };
        let shutdown = self.node.handle.spawn(shutdown.boxed());
        let has_stopped =
            matches!(timeout(SHUTDOWN_TIMEOUT + DRAIN_TIMEOUT, shutdown).await, Ok(Ok(())));
        if !has_stopped {
            tracing::warn!("the node did not stop in time");
        }
        if let Some(sampling) = self.sampler {
            sampling.stop().await;
        }
        for front in self.fronts {
            front.shutdown();
        }
        self.node.stop();
        if let Some(threads) = self.backup {
            backup::stop(threads).await;
        }
        if let Some(traces) = self.tracer {
            traces.stop().await;
        }
        let audit = self.restart.audit;
        _ = tokio::task::spawn_blocking(move || audit.stop()).await;
        tracing::info!(local_member_id, "closed etcd server");
        has_stopped
    }
}

/// Tells clients to disconnect, and waits for in-flight non-blocking unary calls. Streams are
/// closed only afterwards, so that a client reopens them on another member, or on this one after
/// its restart.
async fn drain(leaving: CancellationToken, short_calls: TaskTracker) {
    leaving.cancel();
    tokio::time::sleep(IN_FLIGHT_GRACE).await;
    short_calls.close();
    _ = timeout(DRAIN_TIMEOUT, short_calls.wait()).await;
}

/// Returns when the member may serve clients, or has stopped.
async fn wait_until_ready(
    restart: &RestartState,
    services: &Services,
    node: &Handle,
    is_new: bool,
) -> Result<(), ServeError> {
    let (RestartState { config, disk, .. }, Services { member, reporter, .. }) =
        (restart, services);
    let was_open = is_new || !member.authenticator().auth_enabled();
    if restart.force == forced::ForceDecision::Ignored {
        let election_timeout = config.node.election_timeout;
        node.spawn(
            forced::report_lack_of_quorum(member.clone(), reporter.clone(), election_timeout)
                .boxed(),
        );
    }
    let published =
        forced::wait_until_published(&config.node, member.clone(), disk.member_directory());
    let published = node.spawn(published.boxed());
    let ready = async {
        if timeout(config.wait_cluster_ready, published).await.is_err() {
            // The message matches etcd's, because process supervisors wait for it.
            tracing::warn!("startEtcd: timed out waiting for the ready notification");
        }
        let Some(file) = config.root_password.clone() else { return Ok(()) };
        if member.standby().role().is_standby() {
            tracing::info!(
                "--root-password-file changes no users, because a standby has its primary's"
            );
            return Ok(());
        }
        let (member, password) = (member.clone(), file.at_start.clone());
        let rotation = RootRotation::new(member.clone(), file, disk.member_directory());
        let may_rotate = restart.has_fresh_settings;
        // A member that has served with authentication must not wait for its peers.
        let awaits_peer_key = was_open && peer_key::is_wanted(config);
        let protect = async move {
            root_user::ensure_auth_enabled(&member, &password).await?;
            if may_rotate {
                rotation.rotate_if_changed().await;
            }
            tokio::spawn(rotation.track().boxed());
            if awaits_peer_key {
                peer_key::wait_until_required(&member).await;
            }
            Ok(())
        };
        node.spawn(protect.boxed()).await.map_err(io::Error::from)?
    };
    tokio::select! {
        ready = ready => ready,
        _ = member.stopped() => Ok(()),
    }
}

fn listen_for_peers(config: &Config, security: &TlsSetup) -> Result<Vec<PeerSocket>, ServeError> {
    let options = SocketOptions { reuse_port: config.socket_reuse_port };
    let bind =
        |url| Ok((listen(url, options)?, tls_acceptor_for(url, security.peer_acceptor.as_ref())?));
    in_binding_order(&config.listen_peer_urls).map(bind).collect()
}

/// Binds the sockets for the API, and those for metrics and the console.
fn listen_for_clients(
    config: &Config,
    security: &TlsSetup,
) -> Result<(Vec<BoundListener>, Vec<BoundListener>), ServeError> {
    let listen =
        |urls: &[Url], grpc, http| listen_with_protocols(config, security, urls, grpc, http);
    let http = if config.listen_client_http_urls.is_empty() {
        HttpEndpoints::Client
    } else {
        HttpEndpoints::Nothing
    };
    let mut clients = listen(&config.listen_client_urls, true, http)?;
    clients.extend(listen(&config.listen_client_http_urls, false, HttpEndpoints::Client)?);
    let mut monitoring = listen(&config.listen_metrics_urls, false, HttpEndpoints::Metrics)?;
    monitoring.extend(listen(&config.listen_console_urls, false, HttpEndpoints::Console)?);
    Ok((clients, monitoring))
}

/// Fails if the member could not listen for clients.
fn check_client_ports(config: &Config) -> Result<(), ServeError> {
    listen_for_clients(config, &TlsSetup::new(config).map_err(ServeError::Tls)?).map(drop)
}

fn listen_with_protocols(
    config: &Config,
    security: &TlsSetup,
    urls: &[Url],
    grpc: bool,
    http: HttpEndpoints,
) -> Result<Vec<BoundListener>, ServeError> {
    let settings = ListenerSettings {
        tls: security.client_acceptor.clone(),
        allows_plaintext: false,
        grpc,
        http,
        max_message_bytes: config.node.max_request_bytes + GRPC_OVERHEAD_BYTES,
        max_concurrent_streams: config.max_concurrent_streams,
        keepalive: config.keepalive,
    };
    listen_all(urls, &settings, SocketOptions { reuse_port: config.socket_reuse_port })
}

/// Orders `0.0.0.0` last, because binding it also takes its port on all IPv6 addresses if possible.
fn in_binding_order(urls: &[Url]) -> impl Iterator<Item = &Url> {
    let (wildcards, others): (Vec<_>, Vec<_>) =
        urls.iter().partition(|url| url.host() == "0.0.0.0");
    others.into_iter().chain(wildcards)
}

fn listen_all(
    urls: &[Url],
    settings: &ListenerSettings,
    options: SocketOptions,
) -> Result<Vec<BoundListener>, ServeError> {
    // One address may be listed twice, with TLS and without.
    let mut endpoints: Vec<(&Url, bool)> = Vec::new();
    for url in in_binding_order(urls) {
        match endpoints.iter_mut().find(|(endpoint, _)| endpoint.address == url.address) {
            Some((endpoint, allows_plaintext)) => {
                *allows_plaintext |= !url.secure;
                if url.secure {
                    *endpoint = url;
                }
            }
            None => endpoints.push((url, !url.secure)),
        }
    }
    endpoints
        .into_iter()
        .map(|(url, allows_plaintext)| {
            let tls = tls_acceptor_for(url, settings.tls.as_ref())?;
            Ok((
                listen(url, options)?,
                ListenerSettings { tls, allows_plaintext, ..settings.clone() },
            ))
        })
        .collect()
}

/// The TLS acceptor for `url`; `None` if the URL is plain. A URL with https is never served without
/// TLS.
fn tls_acceptor_for(
    url: &Url,
    tls: Option<&Arc<Acceptor>>,
) -> Result<Option<Arc<Acceptor>>, ServeError> {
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
struct PeerSetup {
    listeners: Vec<PeerSocket>,
    connector: Connector,
    /// Whether to close peers' connections until this member has started.
    reject_peers: bool,
    reporter: Arc<MemberReporter>,
}

/// Opens and locks the member's data and WAL directories.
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

/// Fails if the locked directories were moved or replaced. Call this before startup steps that
/// access them by path, because a long wait may have passed since they were locked.
fn check_directories_unmoved(config: &Config, disk: &NativeDisk) -> Result<(), ServeError> {
    let checked = disk.check_not_moved();
    checked.map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })
}

/// Returns whether the member is new. If so, it first discovers the other members of its cluster.
async fn find_cluster_if_new(
    config: &mut Config,
    disk: &Arc<NativeDisk>,
) -> Result<bool, ServeError> {
    let is_new = !disk
        .has_member_files()
        .map_err(|cause| ServeError::DataDir { path: config.data_dir.clone(), cause })?;
    if is_new {
        if let Some(fault) = config.initial_cluster_error.take() {
            return Err(ServeError::InitialCluster(fault));
        }
        join::warn_of_etcd_data(config);
        discover(&config.discovery, &mut config.node).await.map_err(ServeError::Discovery)?;
        Box::pin(join::wait_for_former_peers(config, disk)).await?;
    }
    Box::pin(join::wait_for_unused_destination(config, disk, is_new)).await?;
    Ok(is_new)
}

/// Marks the member's directories so that etcd will not start on them. Call this only after the
/// node has validated them, because an empty WAL directory may be an unmounted disk.
fn protect_from_etcd(
    disk: &NativeDisk,
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<(), ServeError> {
    use io::ErrorKind::{QuotaExceeded, StorageFull};
    match disk.check_not_moved().and_then(|()| DataDir::new(data_dir, wal_dir).lock_out_etcd()) {
        // The member must start even on a full disk, so that an operator can free space.
        Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
            tracing::warn!(%error, "cannot protect the data directory from a start of etcd");
            Ok(())
        }
        claimed => claimed.map_err(|cause| ServeError::DataDir { path: data_dir.into(), cause }),
    }
}

/// Locks the process's current and future pages in memory (`--memory-mlock`).
fn lock_memory() -> io::Result<()> {
    // SAFETY: the call takes only flags, and does not read or write the process's memory.
    match unsafe { libc::mlockall(libc::MCL_CURRENT | libc::MCL_FUTURE) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The thread with the node's runtime, on which the node and its peer connections run. The thread
/// exits when this value is dropped, so a start that fails or is abandoned leaves no thread behind.
struct NodeThread {
    handle: Handle,
    stop_guard: DropGuard,
    thread: JoinHandle<()>,
}

type StartedNode = (Arc<Node>, watch::Receiver<CachedNodeStatus>);

impl NodeThread {
    async fn start(
        restart: RestartState,
        secrets: Secrets,
        peers: PeerSetup,
    ) -> Result<(NodeThread, Arc<Node>, watch::Receiver<CachedNodeStatus>), ServeError> {
        let runtime = wake_batching::runtime()?;
        let handle = runtime.handle().clone();
        let stopping = CancellationToken::new();
        let (result, started) = oneshot::channel();
        let stop_guard = stopping.clone().drop_guard();
        let run = move || run_node(&runtime, restart, secrets, peers, stopping, result);
        let thread = thread::Builder::new().name("node".to_owned()).spawn(run)?;
        let ended = || ServeError::Thread(io::Error::other("the node's thread exited"));
        let node = NodeThread { handle, stop_guard, thread };
        match started.await.unwrap_or_else(|_| Err(ended())) {
            Ok((member, cached_status)) => {
                let cached = cached_status.clone();
                supervised::notify_node_started(&member, &node.handle, move || {
                    cached.borrow().has_leader
                });
                Ok((node, member, cached_status))
            }
            Err(error) => {
                // Join the thread: the caller may restart at once, with the same directory and
                // ports.
                node.stop();
                Err(error)
            }
        }
    }

    fn stop(self) {
        drop(self.stop_guard);
        // If the thread panicked, that was logged already.
        _ = self.thread.join();
    }
}

fn run_node(
    runtime: &Runtime,
    RestartState { config, disk, journal, audit, .. }: RestartState,
    secrets: Secrets,
    peers: PeerSetup,
    stopping: CancellationToken,
    result: oneshot::Sender<Result<StartedNode, ServeError>>,
) {
    wake_batching::block_on(runtime, async {
        let election_timeout = config.node.election_timeout;
        let (mut node, reporter) = (None, peers.reporter.clone());
        let started = async {
            let handshakes = HandshakeThread::start()?;
            let runtime = Handle::current();
            let transport = TcpTransport::new(
                runtime,
                handshakes.clone(),
                peers.connector,
                config.local_address(),
                election_timeout,
            );
            transport.set_peer_urls(&config.node.advertise_peer_urls);
            peer_key::load(transport.auth(), &config, &disk.member_directory());
            let wants_peer_key = peer_key::is_wanted(&config);
            let mut native =
                NativePlatform::new(disk.clone(), Arc::new(transport), secrets, journal);
            native.auditor = audit.internal_auditor();
            let name = config.node.name.clone();
            let listeners = peers.listeners.into_iter();
            let listeners = listeners
                .map(|(listener, tls)| Ok((listener.into_async()?, tls)))
                .collect::<io::Result<Vec<_>>>()?;
            let standby = standby_setup(&config)?;
            let wait = config.former_peers_wait;
            if let Some(own) = config.node.single_member_identity().filter(|_| peers.reject_peers) {
                former_peers::fail_if_former_peer_connects(&listeners, own, wait).await?;
            }
            let start = Node::start_with::<BatchingRuntime>(config.node, Arc::new(native), standby);
            let member = tokio::select! {
                member = start => member?,
                never = reject_peers(&listeners), if peers.reject_peers => match never {},
            };
            node = Some(member.clone());
            tokio::spawn(audit.start(&member, &name).boxed());
            protect_from_etcd(&disk, &config.data_dir, config.wal_dir.as_deref())?;
            startup_log::log_member(&member.info(), peers.reject_peers);
            peer_key::follow(&member, wants_peer_key, disk.member_directory());
            serve_peers(&member, &peers.reporter, listeners, &handshakes, &stopping);
            let watched = member.clone();
            tokio::spawn(async move { watched.monitor_cluster_id().await }.boxed());
            member.corruption_checker().check_before_serving().await?;
            let (status_sender, cached_status) = watch::channel(CachedNodeStatus::default());
            tokio::spawn(release_caches(Arc::downgrade(&member)).boxed());
            tokio::spawn(
                rpc::poll_node_status(member.clone(), election_timeout, status_sender).boxed(),
            );
            Ok((member, cached_status))
        };
        // If startup is cancelled, the future yields `None` or the send fails, and the node shuts
        // down below.
        if let Some(started) = stopping.run_until_cancelled(started).await
            && result.send(started).is_ok()
        {
            stopping.cancelled().await;
        }
        // The node is still running here only if a later startup step has failed or was cancelled.
        if let Some(member) = node.filter(|member| member.stopped().now_or_never().is_none()) {
            // Re-arm `--force-new-cluster` here too: a member without a quorum may never finish
            // starting, and the operator has been advised to restart it.
            if reporter.ignored_force_advice.lock().is_some() {
                forced::rearm_if_leaderless(&member, disk.member_directory()).await;
            }
            _ = timeout(SHUTDOWN_TIMEOUT, member.shutdown()).await;
        }
    });
}

fn standby_setup(config: &Config) -> Result<Option<StandbySetup>, ServeError> {
    let primary = config.standby.as_ref().map(GrpcPrimary::new).transpose();
    Ok(primary.map_err(ServeError::Standby)?.map(|primary| StandbySetup::new(Arc::new(primary))))
}

type PeerListeners = Vec<(AsyncListener, Option<Arc<Acceptor>>)>;

/// Accepts and immediately closes peer connections. Starting members ask each other whether they
/// have already been bootstrapped; if the connections stayed open, each would wait for the others
/// until its timeout.
async fn reject_peers(listeners: &PeerListeners) -> Infallible {
    let each = listeners.iter().map(|(listener, _)| async move {
        loop {
            if listener.accept().await.is_err() {
                // `accept` has failed, for example because file descriptors are exhausted. Stop
                // accepting; the peers then wait.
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
    reporter: &Arc<MemberReporter>,
    listeners: PeerListeners,
    handshakes: &HandshakeThread,
    stopping: &CancellationToken,
) {
    let info = member.info();
    let identity = TransportIdentity { cluster_id: info.cluster_id, member_id: info.member_id };
    // Stop serving peers once the node has stopped. Clients stay connected and receive errors.
    let stop_peers = stopping.child_token();
    let stopped = (member.clone(), stop_peers.clone());
    tokio::spawn(
        async move {
            stopped.0.stopped().await;
            stopped.1.cancel();
        }
        .boxed(),
    );
    // Use a weak reference to avoid a cycle: the member owns the transport.
    let (weak, stopped, shared) = (Arc::downgrade(member), stop_peers.clone(), reporter.clone());
    let reverse = NativePlatform::from_node(member).reverse_channels().clone();
    let foreign_callers = &NativePlatform::from_node(member).foreign_callers;
    let auth = NativePlatform::from_node(member).peer_auth();
    reverse.set_handler(move |from, request| {
        let member = weak.upgrade().filter(|_| !stopped.is_cancelled())?;
        Some(match shared.handle_peer_request(&member, from, &request) {
            Some(report) => Box::pin(ready(report)),
            None => Box::pin(async move { member.handle_peer(from, request).await }),
        })
    });
    // A test must pass with etcd too, whose followers wait for the election timeout.
    if !supervised::is_under_test() {
        NativePlatform::report_peer_exits(member);
    }
    NativePlatform::from_node(member).set_identity(identity);
    for (listener, tls) in listeners {
        let (member, for_version, for_protocol) = (member.clone(), member.clone(), member.clone());
        let traffic = NativePlatform::from_node(&member).traffic().clone();
        let known = member.clone();
        let is_member = move |id| known.peer_ids().contains(&id);
        let protocol = move || for_protocol.reporter().protocol();
        let version = move || crate::http::version_body(&for_version);
        let reporter = reporter.clone();
        let handler = move |from, request| {
            let (report, member) =
                (reporter.handle_peer_request(&member, from, &request), member.clone());
            async move {
                match report {
                    Some(report) => report,
                    None => member.handle_peer(from, request).await,
                }
            }
        };
        let (handshakes, stopping) = (handshakes.clone(), stop_peers.clone());
        let peers = PeerListener {
            identity,
            handler,
            is_member,
            protocol,
            version,
            tls,
            handshakes,
            traffic,
            reverse_channels: reverse.clone(),
            auth: auth.clone(),
            callers: foreign_callers.clone(),
            stopping,
        };
        tokio::spawn(peers.serve(listener).boxed());
    }
}

/// The services that the front dispatches client calls to.
struct Services {
    router: Arc<Router>,
    http: HttpService,
    member: Arc<Node>,
    reporter: Arc<MemberReporter>,
}

impl Handler for Services {
    fn grpc(
        self: &Arc<Self>,
        path: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        // Coracle's own RPCs bypass the router, whose methods are reported as etcd's in the metrics
        // and in reflection.
        let (reporter, member) = (|| self.reporter.clone(), || self.member.clone());
        let audit = &self.reporter.audit;
        let query = |call: Call, path| {
            let properties = rpc_properties!(effect: Read, audit: Read, cost: Monitoring);
            call.with_properties(audit, path, properties)
        };
        match path {
            CLUSTER_RPC => {
                Ok(reporter().handle_cluster_rpc(member(), query(call, CLUSTER_RPC)).boxed())
            }
            CALLERS_RPC => {
                Ok(reporter().handle_callers_rpc(member(), query(call, CALLERS_RPC)).boxed())
            }
            DISCONNECT_RPC => {
                let properties = rpc_properties!(effect: Unlogged, audit: Action, cost: Monitoring);
                let call = call.with_properties(audit, DISCONNECT_RPC, properties);
                Ok(reporter().handle_disconnect_rpc(member(), call).boxed())
            }
            LOCKS_RPC => Ok(reporter().handle_locks_rpc(member(), query(call, LOCKS_RPC)).boxed()),
            _ => self.router.route(path, call),
        }
    }

    fn check_browser(&self, head: &http::request::Parts) -> Result<(), BrowserRejection> {
        self.http.check_browser(head)
    }

    fn callers(&self) -> Option<&Arc<Callers>> {
        Some(&self.reporter.callers)
    }

    async fn http(
        self: &Arc<Self>,
        settings: ListenerSettings,
        request: http::Request<RequestBody>,
    ) -> HttpReply {
        self.http.respond(settings, request).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// A starting member closes peer connections at once. Otherwise two starting members would each
    /// wait for the other's response.
    #[tokio::test]
    async fn cl_03_a_new_member_does_not_wait_for_another_new_member() {
        let bound = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = bound.local_addr().unwrap();
        bound.set_nonblocking(true).unwrap();
        let listeners = vec![(Listener::Tcp(bound).into_async().unwrap(), None)];
        let request = async {
            let mut request = tokio::net::TcpStream::connect(address).await.unwrap();
            request.read(&mut [0]).await.unwrap()
        };
        tokio::select! {
            read = request => assert_eq!(read, 0, "it is told something"),
            never = reject_peers(&listeners) => match never {},
        }
    }

    #[test]
    fn tls_01_a_secure_url_is_never_served_without_tls() {
        let url = |text| Url::parse(text).unwrap();
        assert!(tls_acceptor_for(&url("http://127.0.0.1:1"), None).unwrap().is_none());
        for secure in ["https://127.0.0.1:1", "unixs://x"] {
            let rejected =
                tls_acceptor_for(&url(secure), None).err().map(|error| error.to_string());
            let text =
                format!("cannot use the TLS configuration: there is no certificate for {secure}");
            assert_eq!(rejected, Some(text));
        }
    }
}
