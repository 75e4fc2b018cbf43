//! The processes of the members.
//!
//! Each has its own process group, so that Ctrl-C reaches only the supervisor, which then stops
//! them.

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
use coracle_core::error::{Code, Error};
use coracle_core::sync::Mutex;
use futures_util::FutureExt;
use prost::Message;
use rustix::process::Signal;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::traffic::Traffic;
use crate::supervised::channel::{Answer, Channel};
use crate::supervised::{self, Command, MemberStatus, Mode, Notice};
use crate::system::children::{Child, Children, State, die_with_parent, own_command};

/// The limit for transferring leadership, writing all data and closing.
const STOP_LIMIT: Duration = Duration::from_secs(15);
/// Longer than the member's own limit for a write, whose error says more.
const CALL_LIMIT: Duration = Duration::from_secs(15);
const STATUS_LIMIT: Duration = Duration::from_secs(2);
/// How much of a log's end is searched for the reason why a member has stopped, in bytes.
const LOG_END: u64 = 16 << 10;

pub(crate) fn name(index: usize) -> String {
    format!("member-{}", index + 1)
}

pub(crate) fn url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// How a member is started. Other members reach `peer_port` through a relay.
pub(crate) struct Plan {
    pub(crate) data: PathBuf,
    pub(crate) log: PathBuf,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
    /// Those besides the flags for its name, directory, URLs and initial cluster.
    pub(crate) flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    Down,
    Starting,
    /// Its node runs, but clients are not served yet.
    Started,
    Serving,
}

pub(crate) struct Member {
    pub(crate) index: usize,
    pub(crate) name: String,
    pub(crate) client_port: u16,
    pub(crate) arguments: Vec<String>,
    pub(crate) log: PathBuf,
    stage: watch::Sender<Stage>,
    process: Mutex<Process>,
    children: Children,
    traffic: Option<Arc<Traffic>>,
    runtime: Handle,
}

#[derive(Default)]
struct Process {
    latest: Option<Instance>,
    /// Whether the supervisor has caused or reported the latest exit.
    is_exit_known: bool,
    /// Set by [`Member::retire`], so that a late request starts nothing.
    is_retired: bool,
}

#[derive(Clone)]
struct Instance {
    child: Child,
    channel: Arc<Channel>,
}

impl Member {
    /// `relays` are the ports of all members' peer URLs. With `traffic`, the member submits its
    /// clients' messages to it.
    pub(super) fn new(
        index: usize,
        plan: Plan,
        relays: &[u16],
        token: &str,
        children: Children,
        traffic: Option<Arc<Traffic>>,
    ) -> Result<Member> {
        let Plan { data, log, client_port, peer_port, flags } = plan;
        File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        let peers =
            relays.iter().enumerate().map(|(i, port)| format!("{}={}", name(i), url(*port)));
        let mut arguments = vec![
            "serve".to_owned(),
            format!("--name={}", name(index)),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls={}", url(client_port)),
            format!("--advertise-client-urls={}", url(client_port)),
            format!("--listen-peer-urls={}", url(peer_port)),
            format!("--initial-advertise-peer-urls={}", url(relays[index])),
            format!("--initial-cluster={}", Vec::from_iter(peers).join(",")),
            format!("--initial-cluster-token={token}"),
        ];
        arguments.extend(flags);
        Ok(Member {
            index,
            name: name(index),
            client_port,
            arguments,
            log,
            stage: watch::Sender::new(Stage::Down),
            process: Mutex::default(),
            children,
            traffic,
            runtime: Handle::current(),
        })
    }

    /// Starts the process, unless it runs.
    pub(crate) fn start(&self) -> Result<()> {
        self.spawn().with_context(|| format!("cannot start {}", self.name))
    }

    fn spawn(&self) -> io::Result<()> {
        let mut process = self.process.lock();
        if process.is_retired || self.stage() != Stage::Down {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(&self.log)?;
        let (socket, inherited) = UnixStream::pair()?;
        let mut command = own_command()?;
        command.args(&self.arguments).process_group(0);
        command.stdin(OwnedFd::from(inherited)).stdout(log.try_clone()?).stderr(log);
        // Variables for another etcd on this machine would conflict with the flags. Only the demo
        // serves the page.
        let names = env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"ETCD_")) {
            command.env_remove(name);
        }
        command.env_remove(crate::console::page::FOLDER);
        let mode = if self.traffic.is_some() { Mode::Intercept } else { Mode::Commands };
        command.env(supervised::VARIABLE, mode.name());
        // A frozen member could not notice that its socket has closed.
        die_with_parent(&mut command);
        let (child, (channel, outbox)) = (self.children.spawn(&mut command)?, Channel::new());
        let instance = Instance { child, channel };
        (process.latest, process.is_exit_known) = (Some(instance.clone()), false);
        self.stage.send_replace(Stage::Starting);
        let (index, stage, traffic) = (self.index, self.stage.clone(), self.traffic.clone());
        let follow = async move {
            let handle = |notice, payload, reply| match notice {
                Notice::Started => {
                    stage.send_replace(Stage::Started);
                    if let Some(recorder) = traffic.as_ref().and_then(|it| it.recorder.as_ref()) {
                        let from = recorder.ask(|history| history.revision()) + 1;
                        instance.channel.tell(&Command::Follow { from }, Bytes::new());
                    }
                }
                Notice::Serving => _ = stage.send_replace(Stage::Serving),
                notice => _ = traffic.as_ref().map(|it| it.handle(index, notice, payload, reply)),
            };
            instance.channel.run(socket, outbox, handle).await;
            instance.child.exit().await;
            traffic.inspect(|traffic| traffic.member_exited(index));
            stage.send_replace(Stage::Down);
        };
        self.runtime.spawn(follow.boxed());
        Ok(())
    }

    pub(crate) fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    pub(super) fn stages(&self) -> watch::Receiver<Stage> {
        self.stage.subscribe()
    }

    /// The latest process, which may have exited.
    pub(crate) fn child(&self) -> Option<Child> {
        self.process.lock().latest.as_ref().map(|instance| instance.child.clone())
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.child().is_some_and(|child| child.state() == State::Stopped)
    }

    /// Whether its process exists and is not frozen.
    pub(crate) fn is_up(&self) -> bool {
        self.stage() != Stage::Down && !self.is_frozen()
    }

    /// Stops the process with `SIGSTOP`, or continues it.
    pub(crate) async fn set_frozen(&self, is_frozen: bool) {
        let Some(child) = self.child() else { return };
        child.signal(if is_frozen { Signal::STOP } else { Signal::CONT });
        child.reaches(if is_frozen { State::Stopped } else { State::Running }).await;
    }

    pub(crate) async fn crash(&self) {
        self.end(Signal::KILL).await;
    }

    /// Asks the member to stop, and kills it if that takes too long.
    pub(crate) async fn stop(&self) {
        self.set_frozen(false).await;
        if timeout(STOP_LIMIT, self.end(Signal::TERM)).await.is_err() {
            self.crash().await;
        }
    }

    /// Kills the member for good.
    pub(crate) async fn retire(&self) {
        self.process.lock().is_retired = true;
        self.crash().await;
    }

    async fn end(&self, signal: Signal) {
        self.process.lock().is_exit_known = true;
        self.child().inspect(|child| child.signal(signal));
        // The member itself holds the sender.
        _ = self.stages().wait_for(|stage| *stage == Stage::Down).await;
    }

    /// Returns an exit that the supervisor has not caused, once.
    pub(crate) fn take_exit(&self) -> Option<ExitStatus> {
        let mut process = self.process.lock();
        let State::Exited(status) = process.latest.as_ref()?.child.state() else { return None };
        (!mem::replace(&mut process.is_exit_known, true)).then_some(status)
    }

    /// Fails if the member has failed since the last call. A removed one exits successfully.
    pub(crate) fn check_alive(&self) -> Result<()> {
        match self.take_exit().filter(|status| !status.success()) {
            Some(status) => Err(anyhow!("{} has exited ({status}): {}", self.name, self.reason())),
            None => Ok(()),
        }
    }

    /// Why the member has exited: the last message of its log that is not only for information.
    pub(crate) fn reason(&self) -> String {
        last_message(&self.log)
    }

    async fn ask(&self, command: Command, payload: Bytes, limit: Duration) -> Result<Bytes, Error> {
        let unavailable = |text| Error::Other(Code::Unavailable, format!("{} {text}", self.name));
        let instance = self.process.lock().latest.clone();
        let instance = instance.filter(|_| self.is_up());
        let channel = instance.ok_or_else(|| unavailable("is not running"))?.channel;
        match timeout(limit, channel.ask(&command, payload)).await {
            Ok(reply) => match reply? {
                Answer::Payload(payload) => Ok(payload),
                Answer::Empty | Answer::Deferred => Err(unavailable("has stopped")),
            },
            Err(_) => Err(unavailable("did not respond in time")),
        }
    }

    /// `None` unless its node runs and responds.
    pub(crate) async fn status(&self) -> Option<MemberStatus> {
        let json = self.ask(Command::Status, Bytes::new(), STATUS_LIMIT).await.ok()?;
        serde_json::from_slice(&json).ok()
    }

    pub(super) async fn campaign(&self) -> Result<(), Error> {
        self.ask(Command::Campaign, Bytes::new(), STATUS_LIMIT).await.map(drop)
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
        self.ask(Command::Call { method: method.to_owned() }, request, CALL_LIMIT).await
    }
}

fn last_message(log: &Path) -> String {
    let mut end = Vec::new();
    // Without the log, the reason is unknown.
    _ = File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_END)))?;
        file.read_to_end(&mut end)
    });
    let text = String::from_utf8_lossy(&end);
    let message = |line: &str| {
        let line: serde_json::Value = serde_json::from_str(line).ok()?;
        let parts = ["msg", "error", "reason"].map(|field| line[field].as_str());
        let parts: Vec<_> = parts.into_iter().flatten().collect();
        (line["level"] != "info").then(|| parts.join(": "))
    };
    // An invalid flag is the first line of a text that is not JSON.
    let first = || text.lines().next().unwrap_or("its log is empty").to_owned();
    text.lines().rev().find_map(message).unwrap_or_else(first)
}
