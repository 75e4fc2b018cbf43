//! Starts, signals and stops the member processes of a local cluster.
//!
//! Each member has its own process group, so that Ctrl-C reaches only the supervisor, which then
//! stops the members.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;
use std::{env, mem};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use coracle_api::etcdserverpb::{RangeRequest, RangeResponse};
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use coracle_server::config::SUPERVISION_VARIABLE;
use coracle_server::supervised::channel::{Channel, ReplyBody};
use coracle_server::supervised::{Command, MemberStatus, Notice, SupervisionMode};
use coracle_server::system::private_files;
use coracle_tools::supervision::die_with_parent;
use futures_util::FutureExt;
use prost::Message;
use rustix::process::Signal;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::traffic::TrafficInterceptor;
use crate::children::{Child, ChildState, Children, current_exe_command};

/// Timeout for a graceful stop: transferring leadership, flushing all data and closing.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for an RPC. It exceeds the member's own write timeout, whose error is more informative.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// How many bytes at the end of a member's log are searched for its exit reason.
const LOG_TAIL_BYTES: u64 = 16 << 10;

pub(crate) fn name(index: usize) -> String {
    format!("member-{}", index + 1)
}

pub(crate) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Whether clients connect with TLS.
#[derive(Clone, Copy)]
pub(crate) enum Scheme {
    Http,
    Https,
}

impl Scheme {
    pub(crate) fn url(self, port: u16) -> String {
        match self {
            Scheme::Http => url(port),
            Scheme::Https => format!("https://127.0.0.1:{port}"),
        }
    }
}

/// How a member is started. Other members reach `peer_port` through a relay.
pub(crate) struct MemberSpec {
    pub(crate) data: PathBuf,
    pub(crate) log: PathBuf,
    pub(crate) scheme: Scheme,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
    /// Extra flags, in addition to those for the member's name, directory, URLs and initial
    /// cluster.
    pub(crate) flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemberStage {
    Down,
    Starting,
    /// The member's node is running, but does not serve clients yet.
    Started,
    Serving,
}

pub(crate) struct Member {
    pub(crate) index: usize,
    pub(crate) name: String,
    pub(crate) scheme: Scheme,
    pub(crate) client_port: u16,
    pub(crate) arguments: Vec<String>,
    pub(crate) log: PathBuf,
    stage: watch::Sender<MemberStage>,
    process: Mutex<ProcessState>,
    children: Children,
    traffic: Option<Arc<TrafficInterceptor>>,
    runtime: Handle,
}

#[derive(Default)]
struct ProcessState {
    latest: Option<ProcessHandle>,
    /// Whether the supervisor has caused or reported the latest exit.
    is_exit_known: bool,
    /// Set by [`Member::kill_permanently`], so that a late request cannot restart the member.
    is_restart_disabled: bool,
}

#[derive(Clone)]
struct ProcessHandle {
    child: Child,
    channel: Arc<Channel>,
}

impl Member {
    /// `relays` are the ports of all members' peer URLs. If `traffic` is set, it intercepts the
    /// messages of the member's clients.
    pub(super) fn new(
        index: usize,
        plan: MemberSpec,
        relays: &[u16],
        token: &str,
        children: Children,
        traffic: Option<Arc<TrafficInterceptor>>,
    ) -> Result<Member> {
        let MemberSpec { data, log, scheme, client_port, peer_port, flags } = plan;
        private_files::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        let peers =
            relays.iter().enumerate().map(|(i, port)| format!("{}={}", name(i), url(*port)));
        let mut arguments = vec![
            "serve".to_owned(),
            format!("--name={}", name(index)),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls={}", scheme.url(client_port)),
            format!("--advertise-client-urls={}", scheme.url(client_port)),
            format!("--listen-peer-urls={}", url(peer_port)),
            format!("--initial-advertise-peer-urls={}", url(relays[index])),
            format!("--initial-cluster={}", Vec::from_iter(peers).join(",")),
            format!("--initial-cluster-token={token}"),
        ];
        arguments.extend(flags);
        Ok(Member {
            index,
            name: name(index),
            scheme,
            client_port,
            arguments,
            log,
            stage: watch::Sender::new(MemberStage::Down),
            process: Mutex::default(),
            children,
            traffic,
            runtime: Handle::current(),
        })
    }

    /// Starts the process, unless it is already running.
    pub(crate) fn start(&self) -> Result<()> {
        self.spawn().with_context(|| format!("cannot start {}", self.name))
    }

    fn spawn(&self) -> io::Result<()> {
        let mut process = self.process.lock();
        if process.is_restart_disabled || self.stage() != MemberStage::Down {
            return Ok(());
        }
        let log = private_files::append(&self.log)?;
        let (socket, inherited) = UnixStream::pair()?;
        let mut command = current_exe_command()?;
        command.args(&self.arguments).process_group(0);
        command.stdin(OwnedFd::from(inherited)).stdout(log.try_clone()?).stderr(log);
        // `ETCD_*` environment variables meant for another etcd on this machine would conflict with
        // the flags. The asset directory is unset too, because only the supervisor serves the web
        // UI.
        let names = env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"ETCD_")) {
            command.env_remove(name);
        }
        command.env_remove(coracle_server::console::assets::DIR_ENV_VAR);
        let mode = if self.traffic.is_some() {
            SupervisionMode::Intercept
        } else {
            SupervisionMode::Commands
        };
        command.env(SUPERVISION_VARIABLE, mode.name());
        // The kernel must kill the member if the supervisor dies: a frozen member cannot notice
        // that its socket has closed.
        die_with_parent(&mut command);
        let (child, (channel, outbox)) = (self.children.spawn(&mut command)?, Channel::new());
        let instance = ProcessHandle { child, channel };
        (process.latest, process.is_exit_known) = (Some(instance.clone()), false);
        self.stage.send_replace(MemberStage::Starting);
        let (index, stage, traffic) = (self.index, self.stage.clone(), self.traffic.clone());
        let follow = async move {
            let handle = |notice, payload, reply| match notice {
                Notice::Started => {
                    stage.send_replace(MemberStage::Started);
                    if let Some(recorder) = traffic.as_ref().map(|it| &it.recorder) {
                        let from = recorder.with_history(|history| history.revision()) + 1;
                        instance.channel.notify(&Command::Follow { from }, Bytes::new());
                    }
                }
                Notice::Serving => _ = stage.send_replace(MemberStage::Serving),
                notice => _ = traffic.as_ref().map(|it| it.handle(index, notice, payload, reply)),
            };
            instance.channel.run(socket, outbox, handle).await;
            instance.child.wait_for_exit().await;
            traffic.inspect(|traffic| traffic.member_exited(index));
            stage.send_replace(MemberStage::Down);
        };
        self.runtime.spawn(follow.boxed());
        Ok(())
    }

    pub(crate) fn stage(&self) -> MemberStage {
        *self.stage.borrow()
    }

    pub(super) fn watch_stage(&self) -> watch::Receiver<MemberStage> {
        self.stage.subscribe()
    }

    /// The most recently started child process, which may have exited.
    pub(crate) fn child(&self) -> Option<Child> {
        self.process.lock().latest.as_ref().map(|instance| instance.child.clone())
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.child().is_some_and(|child| child.state() == ChildState::Stopped)
    }

    /// Whether the member's process exists and is not frozen.
    pub(crate) fn is_up(&self) -> bool {
        self.stage() != MemberStage::Down && !self.is_frozen()
    }

    /// Freezes the process with `SIGSTOP`, or resumes it with `SIGCONT`.
    pub(crate) async fn set_frozen(&self, is_frozen: bool) {
        let Some(child) = self.child() else { return };
        child.signal(if is_frozen { Signal::STOP } else { Signal::CONT });
        child
            .wait_for_state(if is_frozen { ChildState::Stopped } else { ChildState::Running })
            .await;
    }

    pub(crate) async fn crash(&self) {
        self.terminate(Signal::KILL).await;
    }

    /// Stops the member gracefully, and kills it after a timeout.
    pub(crate) async fn stop(&self) {
        self.set_frozen(false).await;
        if timeout(STOP_TIMEOUT, self.terminate(Signal::TERM)).await.is_err() {
            self.crash().await;
        }
    }

    /// Kills the member, and prevents it from being restarted.
    pub(crate) async fn kill_permanently(&self) {
        self.process.lock().is_restart_disabled = true;
        self.crash().await;
    }

    async fn terminate(&self, signal: Signal) {
        self.process.lock().is_exit_known = true;
        self.child().inspect(|child| child.signal(signal));
        // This cannot fail, because `self` holds the sender.
        _ = self.watch_stage().wait_for(|stage| *stage == MemberStage::Down).await;
    }

    /// The status of an exit that the supervisor did not cause. Each exit is returned only once.
    pub(crate) fn take_unexpected_exit(&self) -> Option<ExitStatus> {
        let mut process = self.process.lock();
        let ChildState::Exited(status) = process.latest.as_ref()?.child.state() else {
            return None;
        };
        (!mem::replace(&mut process.is_exit_known, true)).then_some(status)
    }

    /// Fails if the member has exited with an error since the last call. A removed member exits
    /// successfully.
    pub(crate) fn check_alive(&self) -> Result<()> {
        match self.take_unexpected_exit().filter(|status| !status.success()) {
            Some(status) => {
                Err(anyhow!("{} has exited ({status}): {}", self.name, self.exit_reason()))
            }
            None => Ok(()),
        }
    }

    /// Why the member has exited: the last message in its log whose level is not `info`.
    pub(crate) fn exit_reason(&self) -> String {
        last_message(&self.log)
    }

    async fn request(
        &self,
        command: Command,
        payload: Bytes,
        limit: Duration,
    ) -> Result<Bytes, Error> {
        let unavailable = |text| Error::Other(Code::Unavailable, format!("{} {text}", self.name));
        let instance = self.process.lock().latest.clone();
        let instance = instance.filter(|_| self.is_up());
        let channel = instance.ok_or_else(|| unavailable("is not running"))?.channel;
        match timeout(limit, channel.request(&command, payload)).await {
            Ok(reply) => match reply? {
                ReplyBody::Payload(payload) => Ok(payload),
                ReplyBody::Empty | ReplyBody::Deferred => Err(unavailable("has stopped")),
            },
            Err(_) => Err(unavailable("did not respond in time")),
        }
    }

    /// The member's status; `None` unless its node is running and responds.
    pub(crate) async fn status(&self) -> Option<MemberStatus> {
        let json = self.request(Command::Status, Bytes::new(), STATUS_TIMEOUT).await.ok()?;
        serde_json::from_slice(&json).ok()
    }

    pub(super) async fn campaign(&self) -> Result<(), Error> {
        self.request(Command::Campaign, Bytes::new(), STATUS_TIMEOUT).await.map(drop)
    }

    pub(crate) async fn revision(&self) -> Result<i64, Error> {
        let read = RangeRequest { key: "-".into(), serializable: true, ..RangeRequest::default() };
        Ok(self.call::<RangeResponse>("Range", &read).await?.header.unwrap_or_default().revision)
    }

    pub(super) async fn expire_tokens(&self) -> Result<(), Error> {
        self.request(Command::ExpireTokens, Bytes::new(), STATUS_TIMEOUT).await.map(drop)
    }

    /// Executes the unary RPC `method`, such as `Put`, with all permissions.
    pub(crate) async fn call<R: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<R, Error> {
        let response = self.call_encoded(method, request.encode_to_vec().into()).await?;
        R::decode(response).map_err(|error| Error::Other(Code::Internal, error.to_string()))
    }

    pub(crate) async fn call_encoded(&self, method: &str, request: Bytes) -> Result<Bytes, Error> {
        self.request(Command::Call { method: method.to_owned() }, request, CALL_TIMEOUT).await
    }
}

fn last_message(log: &Path) -> String {
    let mut end = Vec::new();
    // Ignore errors: if the log cannot be read, the reason is unknown.
    _ = File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
        file.read_to_end(&mut end)
    });
    let text = String::from_utf8_lossy(&end);
    let message = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).ok()?;
        let parts = ["msg", "error", "reason"].map(|field| line[field].as_str());
        let parts: Vec<_> = parts.into_iter().flatten().collect();
        (line["level"] != "info").then(|| parts.join(": "))
    };
    // An invalid flag is reported as plain text, on the first line of the log.
    let first = || text.lines().next().unwrap_or("its log is empty").to_owned();
    text.lines().rev().find_map(message).unwrap_or_else(first)
}
