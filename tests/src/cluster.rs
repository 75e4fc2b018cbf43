//! Starts clusters of real processes, running etcd or Coracle, on free ports of this machine.
//!
//! Both programs take the same flags, so a test can run against either:
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! use coracle_tests::cluster::{Cluster, Kind};
//! let mut cluster = Cluster::start(Kind::Coracle, 3)?;
//! cluster.kill(0)?;      // SIGKILL: acknowledged writes must survive
//! cluster.restart(0)?;
//! cluster.wait_healthy()?;
//! # Ok(()) }
//! ```
//!
//! No method waits a fixed time; each polls a condition until a deadline. The data and the logs are
//! in one temporary folder. Dropping the cluster kills every process, and prints the end of each
//! log if the test is failing.
//!
//! Another program may take a port before the member binds it. The member then exits at once, and
//! the cluster is started again on other ports.

use std::env;
use std::fmt::Write as _;
use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::programs;
use crate::running::free_port;

/// How long a cluster may take to start.
const START_DEADLINE: Duration = Duration::from_secs(60);
/// How long a member may take to stop after SIGTERM.
const STOP_DEADLINE: Duration = Duration::from_secs(30);
/// The interval in which conditions are polled.
const POLL: Duration = Duration::from_millis(20);
/// How often a cluster is started on new ports because other processes took the previous ones.
const PORT_ATTEMPTS: usize = 5;
/// How many lines of each log a failing test prints.
const LOG_TAIL_LINES: usize = 60;

/// The program that the members run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Etcd,
    /// etcd's previous release line, for features that must work with both.
    Etcd34,
    Coracle,
    /// Coracle as of the released commit, which must work in one cluster with the current one.
    Released,
}

impl Kind {
    /// The command that starts a member, without flags.
    pub fn command(self) -> Result<Command> {
        let mut command = match self {
            Kind::Etcd => Command::new(programs::etcd()?),
            Kind::Etcd34 => Command::new(programs::etcd34()?),
            Kind::Coracle => {
                let mut command = Command::new(programs::coracle()?);
                command.arg("serve");
                command
            }
            Kind::Released => {
                let mut command = Command::new(programs::released()?);
                command.arg("serve");
                command
            }
        };
        // etcd also reads flags from environment variables; those of the developer must not apply.
        for (variable, _) in env::vars_os() {
            if variable.to_string_lossy().starts_with("ETCD_") {
                command.env_remove(variable);
            }
        }
        Ok(command)
    }
}

/// One member: its process, which may be stopped, and what is needed to start it again.
struct Member {
    kind: Kind,
    name: String,
    client_port: u16,
    peer_port: u16,
    /// The `--initial-cluster` and its state with which the member was started first.
    initial_cluster: String,
    initial_state: &'static str,
    child: Option<Child>,
}

/// A running cluster; see the module's documentation.
pub struct Cluster {
    kind: Kind,
    /// `http`, `https`, `unix` or `unixs`.
    peer_scheme: &'static str,
    folder: TempDir,
    extra_flags: Vec<String>,
    members: Vec<Member>,
}

impl Cluster {
    /// Starts `size` members and waits until all of them are healthy.
    ///
    /// # Errors
    /// If the program is missing, or the members do not become healthy within a minute.
    pub fn start(kind: Kind, size: usize) -> Result<Cluster> {
        Cluster::start_with(kind, size, &[])
    }

    /// Like [`Cluster::start`], with additional flags for every member.
    pub fn start_with(kind: Kind, size: usize, extra_flags: &[&str]) -> Result<Cluster> {
        Cluster::start_with_peer_scheme(kind, size, "http", extra_flags)
    }

    /// Like [`Cluster::start_with`], with peer URLs of the scheme `peer_scheme`.
    pub fn start_with_peer_scheme(
        kind: Kind,
        size: usize,
        peer_scheme: &'static str,
        extra_flags: &[&str],
    ) -> Result<Cluster> {
        Cluster::start_anywhere(kind, size, peer_scheme, extra_flags, |_, _| Ok(()))
    }

    /// Like [`Cluster::start_with_peer_scheme`], but first calls `prepare` for each member, which
    /// may create its data directory.
    pub fn start_prepared(
        kind: Kind,
        size: usize,
        extra_flags: &[&str],
        prepare: impl Fn(&Cluster, usize) -> Result<()>,
    ) -> Result<Cluster> {
        Cluster::start_anywhere(kind, size, "http", extra_flags, prepare)
    }

    fn start_anywhere(
        kind: Kind,
        size: usize,
        peer_scheme: &'static str,
        extra_flags: &[&str],
        prepare: impl Fn(&Cluster, usize) -> Result<()>,
    ) -> Result<Cluster> {
        let mut failure = anyhow!("no attempt was made");
        for _ in 0..PORT_ATTEMPTS {
            let mut cluster = Cluster::create(kind, size, peer_scheme, extra_flags)?;
            (0..size).try_for_each(|index| prepare(&cluster, index))?;
            match cluster.start_all() {
                Ok(()) => return Ok(cluster),
                Err(error) if cluster.ports_were_taken() => {
                    failure = error;
                }
                Err(error) => {
                    return Err(error.context(format!("logs:\n{}", cluster.log_tails())));
                }
            }
        }
        Err(failure.context("ports were taken at every attempt"))
    }

    /// Starts the members without waiting for them, for members that cannot reach each other.
    pub fn spawn_with_peer_scheme(
        kind: Kind,
        size: usize,
        peer_scheme: &'static str,
        extra_flags: &[&str],
    ) -> Result<Cluster> {
        let mut cluster = Cluster::create(kind, size, peer_scheme, extra_flags)?;
        (0..size).try_for_each(|index| cluster.spawn(index))?;
        Ok(cluster)
    }

    fn ports_were_taken(&self) -> bool {
        self.logs().to_lowercase().contains("address already in use")
    }

    fn create(
        kind: Kind,
        size: usize,
        peer_scheme: &'static str,
        extra_flags: &[&str],
    ) -> Result<Cluster> {
        let folder = TempDir::with_prefix("coracle-cluster-").context("a temporary folder")?;
        let mut cluster = Cluster {
            kind,
            peer_scheme,
            folder,
            extra_flags: extra_flags.iter().map(|flag| flag.to_string()).collect(),
            members: Vec::new(),
        };
        let ports = free_ports(size * 2)?;
        let names: Vec<String> = (1..=size).map(|number| format!("n{number}")).collect();
        let initial_cluster = names
            .iter()
            .zip(ports.chunks(2))
            .map(|(name, ports)| format!("{name}={peer_scheme}://127.0.0.1:{}", ports[1]))
            .collect::<Vec<_>>()
            .join(",");
        for (name, ports) in names.into_iter().zip(ports.chunks(2)) {
            cluster.members.push(Member {
                kind,
                name,
                client_port: ports[0],
                peer_port: ports[1],
                initial_cluster: initial_cluster.clone(),
                initial_state: "new",
                child: None,
            });
        }
        Ok(cluster)
    }

    fn start_all(&mut self) -> Result<()> {
        for index in 0..self.members.len() {
            self.spawn(index)?;
        }
        self.wait_healthy()
    }

    /// The number of members, running or not.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// The folder with the data and the logs. Tests may put their own files there.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// `host:port` of the client URL of member `index`.
    pub fn client_address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].client_port)
    }

    /// `host:port` of the peer URL of member `index`.
    pub fn peer_address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].peer_port)
    }

    /// The name of member `index`.
    pub fn name(&self, index: usize) -> &str {
        &self.members[index].name
    }

    /// The `--initial-cluster` of member `index`.
    pub fn initial_cluster(&self, index: usize) -> &str {
        &self.members[index].initial_cluster
    }

    /// The client URL of member `index`.
    pub fn endpoint(&self, index: usize) -> String {
        format!("http://{}", self.client_address(index))
    }

    /// The client URLs of all members, as `etcdctl --endpoints` takes them.
    pub fn endpoints(&self) -> String {
        (0..self.size()).map(|index| self.endpoint(index)).collect::<Vec<_>>().join(",")
    }

    /// The process id of member `index`; `None` if it does not run.
    pub fn process_id(&self, index: usize) -> Option<u32> {
        self.members[index].child.as_ref().map(Child::id)
    }

    /// The data directory of member `index`.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.folder.path().join(format!("{}.data", self.members[index].name))
    }

    fn log_path(&self, index: usize) -> PathBuf {
        self.folder.path().join(format!("{}.log", self.members[index].name))
    }

    fn spawn(&mut self, index: usize) -> Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.log_path(index))?;
        let data_dir = self.data_dir(index);
        let client_url = self.endpoint(index);
        let peer_url = format!("{}://{}", self.peer_scheme, self.peer_address(index));
        let member = &mut self.members[index];
        let mut command = member.kind.command()?;
        let child = command
            .args(["--name", &member.name, "--data-dir"])
            .arg(data_dir)
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &member.initial_cluster])
            .args(["--initial-cluster-state", member.initial_state])
            .args(&self.extra_flags)
            // Coracle and etcd create the sockets of `unix://127.0.0.1:port` in the current
            // directory.
            .current_dir(self.folder.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {:?} {}", member.kind, member.name))?;
        member.child = Some(child);
        Ok(())
    }

    /// Adds flags for the members that are started from now on.
    pub fn add_flags(&mut self, flags: &[&str]) {
        self.extra_flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
    }

    /// Starts member `index` again with its data directory and ports; does not wait until it is
    /// healthy.
    pub fn restart(&mut self, index: usize) -> Result<()> {
        if self.members[index].child.is_some() {
            bail!("member {index} is running");
        }
        self.spawn(index)
    }

    /// Sets the program that member `index` runs after its next start. Members that join later run
    /// it too.
    pub fn replace_program(&mut self, index: usize, kind: Kind) {
        self.members[index].kind = kind;
        self.kind = kind;
    }

    /// Converts the data directory of the stopped member `index` with `coracle utl to-etcd`.
    pub fn convert_to_etcd(&self, index: usize) -> Result<()> {
        let mut command = Command::new(programs::coracle()?);
        command.args(["utl", "to-etcd", "--data-dir"]).arg(self.data_dir(index));
        let wal_dir = self.extra_flags.iter().filter(|flag| flag.starts_with("--wal-dir="));
        let output = command.args(wal_dir).output()?;
        if !output.status.success() {
            bail!("{}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }

    /// Stops the members, converts their data if etcd is to run, and starts all of them as `kind`.
    pub fn move_to(&mut self, kind: Kind) -> Result<()> {
        for index in 0..self.size() {
            if self.members[index].child.is_some() {
                self.stop(index)?;
            }
        }
        for index in 0..self.size() {
            if matches!(kind, Kind::Etcd | Kind::Etcd34) {
                self.convert_to_etcd(index)?;
            }
            self.replace_program(index, kind);
            self.restart(index)?;
        }
        self.wait_healthy().with_context(|| self.log_tails())
    }

    /// Starts member `index` with an empty data directory. It must have been removed and added
    /// again with the same peer URL.
    pub fn start_anew(&mut self, index: usize) -> Result<()> {
        fs::remove_dir_all(self.data_dir(index))?;
        self.members[index].initial_state = "existing";
        self.restart(index)
    }

    /// Adds a member to the running cluster.
    ///
    /// `announce` receives the peer URL and must call `member add`; the process starts afterwards.
    pub fn join(&mut self, announce: impl FnOnce(&str) -> Result<()>) -> Result<usize> {
        let ports = free_ports(2)?;
        let index = self.members.len();
        let name = format!("n{}", index + 1);
        announce(&format!("http://127.0.0.1:{}", ports[1]))?;
        let mut peers: Vec<String> = self
            .members
            .iter()
            .map(|member| format!("{}=http://127.0.0.1:{}", member.name, member.peer_port))
            .collect();
        peers.push(format!("{name}=http://127.0.0.1:{}", ports[1]));
        self.members.push(Member {
            kind: self.kind,
            name,
            client_port: ports[0],
            peer_port: ports[1],
            initial_cluster: peers.join(","),
            initial_state: "existing",
            child: None,
        });
        self.spawn(index)?;
        Ok(index)
    }

    /// Kills member `index` without warning (SIGKILL).
    pub fn kill(&mut self, index: usize) -> Result<()> {
        if let Some(mut child) = self.members[index].child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Stops member `index` with SIGTERM and waits for its exit.
    ///
    /// # Errors
    /// If it does not exit within half a minute; it is then killed.
    pub fn stop(&mut self, index: usize) -> Result<ExitStatus> {
        self.signal(index, Signal::TERM)?;
        let mut child = self.members[index].child.take().context("the member is not running")?;
        let deadline = Instant::now() + STOP_DEADLINE;
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                child.kill()?;
                child.wait()?;
                bail!("member {index} did not stop within {STOP_DEADLINE:?} of SIGTERM");
            }
            thread::sleep(POLL);
        }
    }

    /// Pauses member `index` (SIGSTOP).
    pub fn pause(&self, index: usize) -> Result<()> {
        self.signal(index, Signal::STOP)
    }

    /// Continues the paused member `index` (SIGCONT).
    pub fn resume(&self, index: usize) -> Result<()> {
        self.signal(index, Signal::CONT)
    }

    fn signal(&self, index: usize, signal: Signal) -> Result<()> {
        let child = self.members[index].child.as_ref().context("the member is not running")?;
        let pid = Pid::from_raw(i32::try_from(child.id())?).context("a process has an id")?;
        kill_process(pid, signal).with_context(|| format!("signal to member {index}"))
    }

    /// Waits until `/health` of every running member reports true.
    ///
    /// # Errors
    /// If a member exits, or a minute passes.
    pub fn wait_healthy(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_DEADLINE;
        for index in 0..self.members.len() {
            if self.members[index].child.is_some() {
                self.wait_member_healthy(index, deadline)?;
            }
        }
        Ok(())
    }

    fn wait_member_healthy(&mut self, index: usize, deadline: Instant) -> Result<()> {
        let address = self.client_address(index);
        loop {
            if let Ok(body) = http_get(&address, "/health")
                && body.contains("\"health\":\"true\"")
            {
                return Ok(());
            }
            let child = self.members[index].child.as_mut().context("the member is not running")?;
            if let Some(status) = child.try_wait()? {
                self.members[index].child = None;
                bail!("member {index} exited with {status}");
            }
            if Instant::now() > deadline {
                bail!("member {index} is not healthy after {START_DEADLINE:?}");
            }
            thread::sleep(POLL);
        }
    }

    /// Waits until member `index` exits by itself.
    ///
    /// # Errors
    /// If it still runs after a minute.
    pub fn wait_for_exit(&mut self, index: usize) -> Result<()> {
        let deadline = Instant::now() + START_DEADLINE;
        while !self.has_exited(index)? {
            if Instant::now() > deadline {
                bail!("member {index} still runs after {START_DEADLINE:?}");
            }
            thread::sleep(POLL);
        }
        self.members[index].child = None;
        Ok(())
    }

    /// Whether member `index` exited by itself or was never started.
    pub fn has_exited(&mut self, index: usize) -> Result<bool> {
        match self.members[index].child.as_mut() {
            Some(child) => Ok(child.try_wait()?.is_some()),
            None => Ok(true),
        }
    }

    /// The logs of all members.
    pub fn logs(&self) -> String {
        (0..self.size()).map(|index| self.log(index)).collect()
    }

    /// The log of member `index` since its first start; empty if it was never started.
    pub fn log(&self, index: usize) -> String {
        let bytes = fs::read(self.log_path(index)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The last lines of each member's log, each with the member's name.
    pub fn log_tails(&self) -> String {
        let mut tails = String::new();
        for index in 0..self.size() {
            let text = fs::read(self.log_path(index)).unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            let lines: Vec<&str> = text.lines().collect();
            let from = lines.len().saturating_sub(LOG_TAIL_LINES);
            let name = &self.members[index].name;
            let _ = writeln!(tails, "--- {:?} {name}, last lines:", self.members[index].kind);
            for line in &lines[from..] {
                let _ = writeln!(tails, "{line}");
            }
        }
        tails
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for index in 0..self.members.len() {
            // The test has ended, so an error is of no consequence.
            let _ = self.kill(index);
        }
        if thread::panicking() {
            eprintln!("{}", self.log_tails());
        }
    }
}

/// Copies a folder with its content; `to` must not exist.
pub fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to).with_context(|| format!("creating {}", to.display()))?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), &copy)?;
        }
    }
    Ok(())
}

/// `count` different free ports.
fn free_ports(count: usize) -> Result<Vec<u16>> {
    (0..count).map(|_| free_port()).collect()
}

/// Waits until the member at `address` (`host:port`) accepts another change of the membership.
///
/// etcd answers a change before its Raft counts it as applied, and silently drops a change that
/// arrives in between (DIFF-M2). Its Raft confirms a linearizable read only afterwards. The member
/// must have a quorum; it may deny the read.
pub fn await_last_change(address: &str) -> Result<()> {
    http_request(address, "POST /v3/kv/range", r#"{"key":"AA=="}"#).map(drop)
}

/// The body of `GET path` over HTTP/1.1 without TLS, for `/health` and `/metrics`.
pub fn http_get(address: &str, path: &str) -> Result<String> {
    http_request(address, &format!("GET {path}"), "")
}

fn http_request(address: &str, method_and_path: &str, body: &str) -> Result<String> {
    let timeout = Some(Duration::from_secs(5));
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(timeout)?;
    stream.set_write_timeout(timeout)?;
    let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{method_and_path} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let (_, body) = text.split_once("\r\n\r\n").context("an HTTP answer has an empty line")?;
    Ok(body.to_string())
}
