//! Starts and stops one process of etcd or Coracle. Both programs take the same flags.
//!
//! Members have a long election timeout, so that a busy machine causes no spurious elections. This
//! does not delay a single-member Coracle cluster, which elects itself at once. A single etcd
//! member waits up to one timeout before it campaigns, so it gets a short timeout, which is safe
//! because it has no peers.

use std::ffi::OsString;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};

use anyhow::{Context, Result, bail, ensure};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::cluster::{ServerKind, http_get};
use crate::relay::{LinkPolicy, Relay};
use crate::subprocess::{ChildGuard, free_address, free_port};
use crate::wait::eventually;
use crate::{commands, programs};

/// The election timeout of members, unless a test sets another one.
pub const LONG_ELECTION_TIMEOUT: &str = "--election-timeout=5000";
/// The default election timeout of both programs, for tests of elections and of the minimum lease
/// TTL, which is 1.5 election timeouts.
pub const DEFAULT_ELECTION_TIMEOUT: &str = "--election-timeout=1000";
const SINGLE_ETCD_TIMEOUTS: [&str; 2] = ["--heartbeat-interval=20", "--election-timeout=100"];
/// How many lines of a log a failing test prints.
const LOG_TAIL_LINES: usize = 60;

/// A member, which may be stopped. Changes to its fields take effect at the next start. Dropping it
/// kills the process.
pub struct Member {
    pub kind: ServerKind,
    /// The binary; by default the one that [`programs`] finds for `kind`.
    pub program: Option<PathBuf>,
    pub name: String,
    pub data_dir: PathBuf,
    pub client_url: String,
    pub peer_url: String,
    /// Extra flags. They come last, so they override all others.
    pub flags: Vec<String>,
    /// A program with its arguments that runs the member's command line, such as `strace`.
    pub wrapper: Vec<String>,
    /// `host:port` where `/health` is served without TLS.
    pub health_address: String,
    /// Whether this is the only member of its cluster.
    pub is_only_member: bool,
    /// Whether the member keeps the program's default timeouts and bcrypt cost, as benchmarks
    /// require.
    pub uses_default_settings: bool,
    dir: PathBuf,
    process: Option<ChildGuard>,
    /// The length of the log before the last start.
    log_offset: usize,
}

impl Member {
    /// Configures a member on free ports without starting it. Its data, its log and its unix
    /// sockets are in `dir`.
    pub fn new(kind: ServerKind, dir: &Path, name: &str, flags: &[&str]) -> Result<Member> {
        let client = format!("127.0.0.1:{}", free_port()?);
        Ok(Member {
            kind,
            program: None,
            name: name.to_owned(),
            data_dir: dir.join(format!("{name}.data")),
            client_url: format!("http://{client}"),
            peer_url: format!("http://127.0.0.1:{}", free_port()?),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            wrapper: Vec::new(),
            health_address: client,
            is_only_member: true,
            uses_default_settings: false,
            dir: dir.to_owned(),
            process: None,
            log_offset: 0,
        })
    }

    /// Starts the process; does not wait until it is healthy.
    pub fn start(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "member {} is running", self.name);
        let mut argv: Vec<OsString> = self.wrapper.iter().map(OsString::from).collect();
        argv.push(self.binary()?.into());
        if matches!(self.kind, ServerKind::Coracle | ServerKind::Released) {
            argv.push("serve".into());
        }
        let log = File::options().create(true).append(true).open(self.log_path())?;
        self.log_offset = log.metadata()?.len().try_into()?;
        let (client, peer) = (&self.client_url, &self.peer_url);
        let child = commands::isolated(&argv[0])
            .args(&argv[1..])
            .args(["--name", &self.name, "--data-dir"])
            .arg(&self.data_dir)
            .args(["--listen-client-urls", client, "--advertise-client-urls", client])
            .args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer])
            .args(self.flags_for_tests())
            .args(&self.flags)
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {argv:?}"))?;
        self.process = Some(ChildGuard(child));
        Ok(())
    }

    fn binary(&self) -> Result<PathBuf> {
        match (&self.program, self.kind) {
            (Some(program), _) => Ok(program.clone()),
            (None, ServerKind::Etcd) => programs::etcd(),
            (None, ServerKind::Etcd34) => programs::etcd34(),
            (None, ServerKind::Coracle) => programs::coracle(),
            (None, ServerKind::Released) => programs::released_coracle(),
        }
    }

    fn flags_for_tests(&self) -> Vec<&'static str> {
        if self.uses_default_settings {
            return Vec::new();
        }
        let timing: &[&str] = match self.kind {
            ServerKind::Etcd | ServerKind::Etcd34 if self.is_only_member => &SINGLE_ETCD_TIMEOUTS,
            _ => &[LONG_ELECTION_TIMEOUT],
        };
        // With the default bcrypt cost, each login takes 64 times as long.
        [timing, &["--bcrypt-cost=4"]].concat()
    }

    /// Puts a relay at the peer URL. The member listens on another port from its next start on.
    pub fn put_behind_relay(&mut self, links: impl LinkPolicy) -> Result<Relay> {
        let target = free_address()?;
        self.flags.push(format!("--listen-peer-urls=http://{target}"));
        Ok(Relay::start(TcpListener::bind(self.peer_address())?, target, links)?)
    }

    /// Waits until `/health` reports true; fails if the member exits.
    pub fn wait_healthy(&mut self) -> Result<()> {
        eventually("a healthy member", || {
            self.ensure_running()?;
            let body = http_get(&self.health_address, "/health");
            Ok(body.is_ok_and(|body| body.contains("\"health\":\"true\"")))
        })
        .with_context(|| self.log_tail())
    }

    /// Fails with the exit status if the process has exited.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.try_reap()? {
            Some(status) => bail!("member {} exited with {status}", self.name),
            None => Ok(()),
        }
    }

    /// Waits until the process exits.
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        eventually("the member's exit", || self.try_reap()).with_context(|| self.log_tail())
    }

    fn try_reap(&mut self) -> Result<Option<ExitStatus>> {
        let status = self.process.as_mut().context("the member is not running")?.0.try_wait()?;
        self.process.take_if(|_| status.is_some());
        Ok(status)
    }

    /// Whether the process has exited or was never started.
    pub fn has_exited(&mut self) -> Result<bool> {
        Ok(self.process.is_none() || self.try_reap()?.is_some())
    }

    /// Sends SIGTERM, and waits for the exit.
    pub fn stop(&mut self) -> Result<ExitStatus> {
        eventually("etcd's signal handler", || Ok(!self.serves_without_signal_handler()))
            .with_context(|| self.log_tail())?;
        self.signal(Signal::TERM)?;
        self.wait_for_exit()
    }

    /// etcd starts serving clients shortly before it installs its SIGTERM handler. In that window,
    /// the signal kills it like a crash, and its database lacks the last entries. Only 3.5 logs the
    /// end of the window.
    fn serves_without_signal_handler(&self) -> bool {
        let log = self.log();
        let log = log.get(self.log_offset..).unwrap_or_default();
        self.kind == ServerKind::Etcd
            && log.contains("ready to serve client requests")
            && !log.contains("notifying init daemon")
    }

    /// Sends SIGKILL if the process is running, and waits for the exit.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends `signal`. After `SIGSTOP`, waits until all threads have stopped: on a busy machine,
    /// some of them could otherwise still serve a request.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_child(&self.process.as_ref().context("the member is not running")?.0);
        kill_process(pid, signal)?;
        if signal == Signal::STOP {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            retry_on_intr(|| waitid(WaitId::Pid(pid), options))?;
        }
        Ok(())
    }

    /// `None` if the member is not running.
    pub fn process_id(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.0.id())
    }

    /// The client URL without its scheme.
    pub fn client_address(&self) -> String {
        without_scheme(&self.client_url)
    }

    /// The peer URL without its scheme.
    pub fn peer_address(&self) -> String {
        without_scheme(&self.peer_url)
    }

    /// The member's stdout and stderr, across all restarts.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log_path()).unwrap_or_default()).into_owned()
    }

    /// The last lines of the log, under a heading with the member's name.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
        format!("--- {:?} {}, last lines:\n{tail}\n", self.kind, self.name)
    }

    pub fn log_path(&self) -> PathBuf {
        self.dir.join(format!("{}.log", self.name))
    }
}

fn without_scheme(url: &str) -> String {
    url.rsplit_once("://").map_or(url, |(_, address)| address).to_owned()
}
