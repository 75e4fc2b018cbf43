//! The processes of the demo's members.
//!
//! Each has its own process group, so that Ctrl-C reaches only the demo, which then stops them.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::net::Ipv4Addr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::MutexGuard;
use std::time::{Duration, Instant};
use std::{env, fmt};

use anyhow::{Context, Result};
use coracle_api::console::Process;
use coracle_core::sync::Mutex;
use futures_util::future::join_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::folder::{Folder, Identity, name};
use super::{CLIENT_PORTS, MEMBERS, POLL, say};
use crate::system::ports::Ports;

/// The limit for transferring leadership, writing all data and closing.
const STOP_LIMIT: Duration = Duration::from_secs(15);
/// How much of a log's end is searched for the reason why a member has stopped, in bytes.
const LOG_END: u64 = 16 << 10;

/// The ports on which a member listens. Other members reach `peer` through a relay.
#[derive(Clone, Copy, Default)]
pub(super) struct MemberPorts {
    pub(super) client: u16,
    pub(super) peer: u16,
    pub(super) console: u16,
}

struct Member {
    name: String,
    arguments: Vec<String>,
    log: PathBuf,
    state: State,
}

enum State {
    Running { child: Child, is_paused: bool },
    Ended(Option<ExitStatus>),
}

/// The members, by their indexes from 0. Dropping this value kills them.
pub(super) struct Members {
    program: PathBuf,
    ports: [MemberPorts; MEMBERS],
    /// Empty after [`Members::kill`], so that a late click starts nothing.
    members: Mutex<Vec<Member>>,
}

impl Members {
    pub(super) fn start(
        folder: &Folder,
        identity: &Identity,
        ports: &mut Ports,
        flags: &[String],
    ) -> Result<Members> {
        // The first fails where `/proc` is not mounted. A member then finds the program as the
        // shell did.
        let program = env::current_exe().ok().or_else(|| env::args_os().next().map(PathBuf::from));
        let program = program.context("cannot find this program's executable")?;
        let mut members = Members { program, ports: <_>::default(), members: Mutex::default() };
        let is_usual = ports.reserve_all(&CLIENT_PORTS);
        for (index, usual) in CLIENT_PORTS.into_iter().enumerate() {
            let client = if is_usual { usual } else { ports.reserve()? };
            let own = MemberPorts { client, peer: ports.reserve()?, console: ports.reserve()? };
            members.ports[index] = own;
            let arguments = [&arguments(index, own, identity, &folder.data(index)), flags].concat();
            let (name, log) = (name(index), folder.log(index));
            File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
            members.lock().push(Member { name, arguments, log, state: State::Ended(None) });
            members.restart(index).context("cannot start a member")?;
        }
        Ok(members)
    }

    pub(super) fn ports(&self) -> [MemberPorts; MEMBERS] {
        self.ports
    }

    /// Starts the member, unless it runs.
    pub(super) fn restart(&self, index: usize) -> io::Result<()> {
        let mut members = self.lock();
        let Some(member) = members.get_mut(index) else { return Ok(()) };
        member.reap();
        if let State::Running { .. } = member.state {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(&member.log)?;
        let mut command = Command::new(&self.program);
        command.arg0("coracle").args(&member.arguments).process_group(0);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // Variables for another etcd on this machine would conflict with the flags. Only the demo
        // serves the page.
        let names = env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"ETCD_")) {
            command.env_remove(name);
        }
        command.env_remove(crate::console::page::FOLDER);
        end_with_parent(&mut command);
        member.state = State::Running { child: command.spawn()?, is_paused: false };
        Ok(())
    }

    pub(super) fn crash(&self, index: usize) {
        if let Some(member) = self.lock().get_mut(index) {
            member.kill();
        }
    }

    pub(super) fn pause(&self, index: usize, pauses: bool) {
        if let Some(member) = self.lock().get_mut(index) {
            member.signal(if pauses { Signal::STOP } else { Signal::CONT });
        }
    }

    pub(super) fn process(&self, index: usize) -> Process {
        let members = self.lock();
        let Some(member) = members.get(index) else { return Process::Killed };
        match &member.state {
            State::Running { child, is_paused: false } => Process::Running(child.id()),
            State::Running { child, is_paused: true } => Process::Paused(child.id()),
            State::Ended(Some(status)) if status.signal().is_none() => {
                Process::Stopped(last_message(&member.log))
            }
            State::Ended(_) => Process::Killed,
        }
    }

    /// Notices and reports members that have ended without a click.
    pub(super) fn reap(&self) {
        for member in self.lock().iter_mut() {
            if let Some(status) = member.reap() {
                let Member { name, arguments, log, .. } = &*member;
                let (log, program) = (log.display(), self.program.display());
                say(&format!(
                    "\n{name} has exited ({status}); its log is {log}.\n\
                     Restart it in the console, or with:\n  {program} {}",
                    arguments.join(" ")
                ));
            }
        }
    }

    /// Why a member has failed, if one has.
    pub(super) fn failure(&self) -> Option<String> {
        self.lock().iter_mut().find_map(|member| {
            let status = member.reap().filter(|status| !status.success())?;
            Some(format!("{} has exited ({status}): {}", member.name, last_message(&member.log)))
        })
    }

    /// Whether all members that run serve clients. A member begins that when it knows a leader.
    pub(super) async fn are_ready(&self) -> bool {
        let is_ready = |index: usize| async move {
            let port = self.ports[index].client;
            !matches!(self.process(index), Process::Running(_)) || answers(port).await
        };
        join_all((0..MEMBERS).map(is_ready)).await.into_iter().all(|is_ready| is_ready)
    }

    /// Asks the members to stop, and waits for that for a limited time.
    pub(super) async fn stop(&self) {
        for member in self.lock().iter_mut() {
            member.signal(Signal::CONT);
            member.signal(Signal::TERM);
        }
        let runs = |member: &mut Member| {
            member.reap();
            matches!(member.state, State::Running { .. })
        };
        let began = Instant::now();
        while began.elapsed() < STOP_LIMIT && self.lock().iter_mut().any(runs) {
            sleep(POLL).await;
        }
    }

    /// Kills all members for good.
    pub(super) fn kill(&self) {
        self.lock().drain(..).for_each(|mut member| member.kill());
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Member>> {
        self.members.lock()
    }
}

impl Drop for Members {
    fn drop(&mut self) {
        self.kill();
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (0..MEMBERS).try_for_each(|index| {
            let (name, port) = (name(index), self.ports[index].client);
            match self.process(index) {
                Process::Running(id) => writeln!(f, "{name}: 127.0.0.1:{port}, process {id}"),
                _ => writeln!(f, "{name}: has exited"),
            }
        })
    }
}

impl Member {
    /// The status of the process, if it has ended since the last call.
    fn reap(&mut self) -> Option<ExitStatus> {
        let State::Running { child, .. } = &mut self.state else { return None };
        let status = child.try_wait().ok()??;
        self.state = State::Ended(Some(status));
        Some(status)
    }

    /// The process is not reaped yet, so its ID cannot belong to another one.
    fn signal(&mut self, signal: Signal) {
        if let State::Running { child, is_paused } = &mut self.state
            && kill_process(Pid::from_child(child), signal).is_ok()
        {
            *is_paused = signal == Signal::STOP;
        }
    }

    fn kill(&mut self) {
        self.signal(Signal::KILL);
        if let State::Running { child, .. } = &mut self.state {
            self.state = State::Ended(child.wait().ok());
        }
    }
}

/// The flags of a member.
fn arguments(index: usize, ports: MemberPorts, identity: &Identity, data: &Path) -> Vec<String> {
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let peer = |index: usize| format!("{}={}", name(index), url(identity.peer_ports[index]));
    vec![
        "serve".to_owned(),
        format!("--name={}", name(index)),
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls={}", url(ports.client)),
        format!("--advertise-client-urls={}", url(ports.client)),
        format!("--listen-peer-urls={}", url(ports.peer)),
        format!("--initial-advertise-peer-urls={}", url(identity.peer_ports[index])),
        format!("--initial-cluster={}", (0..MEMBERS).map(peer).collect::<Vec<_>>().join(",")),
        format!("--initial-cluster-token={}", identity.token),
        format!("--listen-console-urls={}", url(ports.console)),
        "--console-write".to_owned(),
        "--auto-compaction-mode=space".to_owned(),
        "--auto-compaction-retention=5m".to_owned(),
        format!("--backup-to={}", data.with_file_name(super::folder::BACKUP).display()),
        "--backup-snapshot-interval=20m".to_owned(),
        "--backup-retention=1h".to_owned(),
    ]
}

/// Has the kernel kill the member when the thread that starts it ends, also by `kill -9`.
#[cfg(target_os = "linux")]
fn end_with_parent(command: &mut Command) {
    let ask = || Ok(rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?);
    // SAFETY: the closure makes one system call, and neither allocates nor takes a lock.
    unsafe { command.pre_exec(ask) };
}

#[cfg(not(target_os = "linux"))]
fn end_with_parent(_: &mut Command) {}

/// Whether the member with this client port has a leader and its keys can be read, whatever alarms
/// it has.
async fn answers(port: u16) -> bool {
    let request = b"GET /health?exclude=NOSPACE&exclude=CORRUPT HTTP/1.0\r\n\r\n";
    let asked = async {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        super::front::exchange(stream, request).await
    };
    matches!(tokio::time::timeout(POLL * 20, asked).await, Ok(Ok((200, _))))
}

/// Why a member has stopped: the last message of its log that is not only for information.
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
