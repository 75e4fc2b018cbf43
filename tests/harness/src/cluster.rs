//! Starts clusters of real processes, running etcd or Coracle, on free ports of this machine.
//!
//! Both programs take the same flags, so a test can run against either:
//!
//! ```no_run
//! # fn main() -> anyhow::Result<()> {
//! use coracle_harness::cluster::{Cluster, ServerKind};
//! let mut cluster = Cluster::start(ServerKind::Coracle, 3)?;
//! cluster.kill(0)?;      // SIGKILL: acknowledged writes must survive
//! cluster.restart(0)?;
//! cluster.wait_healthy()?;
//! # Ok(()) }
//! ```
//!
//! No method waits a fixed time; each polls a condition until a deadline. The data and the logs are
//! in one temporary directory. Dropping the cluster kills every process, and prints the end of each
//! log if the test is failing.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::commands;
use crate::member::Member;
use crate::programs;
use crate::wait::{DEADLINE, eventually};

const EXISTING_CLUSTER_FLAG: &str = "--initial-cluster-state=existing";

/// The program that the members run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    Etcd,
    /// etcd's previous release line, for features that must work with both.
    Etcd34,
    Coracle,
    /// The last released version of Coracle, which must interoperate with the current build in a
    /// mixed-version cluster.
    Released,
}

impl ServerKind {
    /// The release lines of etcd that this machine has.
    pub fn available_etcds() -> impl Iterator<Item = ServerKind> {
        [ServerKind::Etcd].into_iter().chain(programs::has_etcd34().then_some(ServerKind::Etcd34))
    }

    /// The flags that disable automatic recovery from corruption and from an exceeded quota, so
    /// that a member behaves like etcd.
    pub fn no_self_healing_flags(self) -> &'static [&'static str] {
        if self == ServerKind::Coracle { &["--self-healing=false"] } else { &[] }
    }
}

/// A running cluster; see the module's documentation.
pub struct Cluster {
    kind: ServerKind,
    extra_flags: Vec<String>,
    initial_cluster: String,
    members: Vec<Member>,
    /// Declared last, so that the directory is removed only after the members have exited.
    dir: TempDir,
}

impl Cluster {
    /// Starts `size` members and waits until all of them are healthy.
    ///
    /// # Errors
    /// If the program is missing, or the members do not become healthy.
    pub fn start(kind: ServerKind, size: usize) -> Result<Cluster> {
        Cluster::start_with(kind, size, &[])
    }

    /// Like [`Cluster::start`], with additional flags for every member.
    pub fn start_with(kind: ServerKind, size: usize, extra_flags: &[&str]) -> Result<Cluster> {
        Cluster::new(kind, size, "http", extra_flags)?.start_and_wait()
    }

    /// Like [`Cluster::start_with`], but first calls `prepare` for each member, which
    /// may create its data directory.
    pub fn start_prepared(
        kind: ServerKind,
        size: usize,
        extra_flags: &[&str],
        prepare: impl Fn(&Cluster, usize) -> Result<()>,
    ) -> Result<Cluster> {
        let cluster = Cluster::new(kind, size, "http", extra_flags)?;
        (0..size).try_for_each(|index| prepare(&cluster, index))?;
        cluster.start_and_wait()
    }

    /// Configures a cluster without starting it. `peer_scheme` is `http`, `https`, `unix` or
    /// `unixs`.
    pub fn new(
        kind: ServerKind,
        size: usize,
        peer_scheme: &str,
        flags: &[&str],
    ) -> Result<Cluster> {
        let dir = TempDir::with_prefix("coracle-cluster-").context("a temporary directory")?;
        let mut members = Vec::new();
        for number in 1..=size {
            let mut member = Member::new(kind, dir.path(), &format!("n{number}"), flags)?;
            member.peer_url = format!("{peer_scheme}://{}", member.peer_address());
            member.is_only_member = size == 1;
            members.push(member);
        }
        let initial_cluster = initial_cluster(&members);
        for member in &mut members {
            member.flags.push(format!("--initial-cluster={initial_cluster}"));
        }
        let extra_flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Ok(Cluster { kind, extra_flags, initial_cluster, members, dir })
    }

    /// Starts the members, and waits until all of them are healthy.
    pub fn start_and_wait(self) -> Result<Cluster> {
        let mut cluster = self.spawn_members()?;
        cluster.wait_healthy()?;
        // A single member records the cluster's version just after it has become healthy. Downgrade
        // RPCs fail until then.
        if cluster.size() == 1 {
            eventually("the cluster's version", || {
                let body = http_get(&cluster.client_address(0), "/version");
                Ok(!body.is_ok_and(|body| body.contains("not_decided")))
            })?;
        }
        Ok(cluster)
    }

    /// Starts the members without waiting for them.
    pub fn spawn_members(mut self) -> Result<Cluster> {
        self.members.iter_mut().try_for_each(Member::start)?;
        Ok(self)
    }

    /// Adds flags for the next start of member `index` alone.
    pub fn add_member_flags(&mut self, index: usize, flags: &str) {
        self.members[index].flags.extend(flags.split_whitespace().map(str::to_owned));
    }

    /// The number of members, running or not.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// The directory with the data and the logs. Tests may put their own files there.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// `host:port` of the client URL of member `index`.
    pub fn client_address(&self, index: usize) -> String {
        self.members[index].client_address()
    }

    /// `host:port` of the peer URL of member `index`.
    pub fn peer_address(&self, index: usize) -> String {
        self.members[index].peer_address()
    }

    /// The name of member `index`.
    pub fn name(&self, index: usize) -> &str {
        &self.members[index].name
    }

    /// The `--initial-cluster` of the initial members.
    pub fn initial_cluster(&self) -> &str {
        &self.initial_cluster
    }

    /// The client URL of member `index`.
    pub fn endpoint(&self, index: usize) -> String {
        self.members[index].client_url.clone()
    }

    /// The client URLs of all members, as `etcdctl --endpoints` takes them.
    pub fn endpoints(&self) -> String {
        (0..self.size()).map(|index| self.endpoint(index)).collect::<Vec<_>>().join(",")
    }

    /// The process id of member `index`; `None` if it is not running.
    pub fn process_id(&self, index: usize) -> Option<u32> {
        self.members[index].process_id()
    }

    /// The data directory of member `index`.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.members[index].data_dir.clone()
    }

    /// Adds flags for the members that are started from now on.
    pub fn add_flags(&mut self, flags: &[&str]) {
        let flags = flags.iter().map(|flag| (*flag).to_owned());
        for member in &mut self.members {
            member.flags.extend(flags.clone());
        }
        self.extra_flags.extend(flags);
    }

    /// Runs the members under `wrapper`, a program with its arguments, from their next start on.
    pub fn set_wrapper(&mut self, wrapper: &[&str]) {
        for member in &mut self.members {
            member.wrapper = wrapper.iter().map(|word| (*word).to_owned()).collect();
        }
    }

    /// Starts member `index` again with its data directory and ports; does not wait until it is
    /// healthy.
    pub fn restart(&mut self, index: usize) -> Result<()> {
        self.members[index].start()
    }

    /// Sets the program that member `index` runs after its next start. Members that join later run
    /// it too.
    pub fn replace_program(&mut self, index: usize, kind: ServerKind) {
        self.members[index].kind = kind;
        self.kind = kind;
    }

    /// Converts the data directory of the stopped member `index` with `coracle utl to-etcd`.
    pub fn convert_to_etcd(&self, index: usize) -> Result<()> {
        let mut command = Command::new(programs::coracle()?);
        command.args(["utl", "to-etcd", "--data-dir"]).arg(self.data_dir(index));
        let wal_dir = self.extra_flags.iter().filter(|flag| flag.starts_with("--wal-dir="));
        commands::run(command.args(wal_dir)).map(drop)
    }

    /// Stops the members, converts their data if `kind` is etcd, and starts all of them as `kind`.
    pub fn migrate_to(&mut self, kind: ServerKind) -> Result<()> {
        for index in 0..self.size() {
            if self.members[index].process_id().is_some() {
                self.stop(index)?;
            }
        }
        for index in 0..self.size() {
            if matches!(kind, ServerKind::Etcd | ServerKind::Etcd34) {
                self.convert_to_etcd(index)?;
            }
            self.replace_program(index, kind);
            self.restart(index)?;
        }
        self.wait_healthy().with_context(|| self.log_tails())
    }

    /// Starts member `index` with an empty data directory. It must have been removed and added
    /// again with the same peer URL.
    pub fn restart_with_empty_data_dir(&mut self, index: usize) -> Result<()> {
        fs::remove_dir_all(self.data_dir(index))?;
        self.members[index].flags.push(EXISTING_CLUSTER_FLAG.to_owned());
        self.restart(index)
    }

    /// Adds a member to the running cluster.
    ///
    /// `member_add` receives the peer URL and must call `member add`; the process starts
    /// afterwards. A single etcd must have been started with
    /// [`LONG_ELECTION_TIMEOUT`](crate::member::LONG_ELECTION_TIMEOUT).
    pub fn join(&mut self, member_add: impl FnOnce(&str) -> Result<()>) -> Result<usize> {
        let index = self.members.len();
        let mut member = Member::new(self.kind, self.dir(), &format!("n{}", index + 1), &[])?;
        member_add(&member.peer_url)?;
        let all = format!("{},{}={}", initial_cluster(&self.members), member.name, member.peer_url);
        member.flags = vec![format!("--initial-cluster={all}"), EXISTING_CLUSTER_FLAG.to_owned()];
        member.flags.extend_from_slice(&self.extra_flags);
        member.is_only_member = false;
        member.start()?;
        self.members.push(member);
        Ok(index)
    }

    /// Kills member `index` without warning (SIGKILL).
    pub fn kill(&mut self, index: usize) -> Result<()> {
        self.members[index].kill();
        Ok(())
    }

    /// Stops member `index` with SIGTERM and waits for its exit.
    pub fn stop(&mut self, index: usize) -> Result<ExitStatus> {
        self.members[index].stop()
    }

    /// Pauses member `index` (SIGSTOP).
    pub fn pause(&self, index: usize) -> Result<()> {
        self.members[index].signal(Signal::STOP)
    }

    /// Resumes the paused member `index` (SIGCONT).
    pub fn resume(&self, index: usize) -> Result<()> {
        self.members[index].signal(Signal::CONT)
    }

    /// Waits until `/health` of every running member reports true.
    ///
    /// # Errors
    /// Fails if a member exits while this method waits.
    pub fn wait_healthy(&mut self) -> Result<()> {
        let mut running = self.members.iter_mut().filter(|member| member.process_id().is_some());
        running.try_for_each(Member::wait_healthy)
    }

    /// Waits until member `index` exits on its own.
    pub fn wait_for_exit(&mut self, index: usize) -> Result<ExitStatus> {
        self.members[index].wait_for_exit()
    }

    /// Whether member `index` has exited or was never started.
    pub fn has_exited(&mut self, index: usize) -> Result<bool> {
        self.members[index].has_exited()
    }

    /// The logs of all members.
    pub fn logs(&self) -> String {
        (0..self.size()).map(|index| self.log(index)).collect()
    }

    /// The log of member `index` since its first start; empty if it was never started.
    pub fn log(&self, index: usize) -> String {
        self.members[index].log()
    }

    /// The last lines of each member's log, each with the member's name.
    pub fn log_tails(&self) -> String {
        self.members.iter().map(Member::log_tail).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.log_tails());
        }
    }
}

/// The value of `--initial-cluster` for these members.
pub fn initial_cluster(members: &[Member]) -> String {
    let peers = members.iter().map(|member| format!("{}={}", member.name, member.peer_url));
    peers.collect::<Vec<_>>().join(",")
}

/// Copies a directory recursively; `to` must not exist.
pub fn copy_dir(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to).with_context(|| format!("creating {}", to.display()))?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), &copy)?;
        }
    }
    Ok(())
}

/// Waits until the member at `address` (`host:port`) accepts another membership change.
///
/// etcd responds to a membership change before its Raft node marks it as applied, and silently
/// drops a change that arrives in between (DIFF-M2). A linearizable read is confirmed only after
/// that point, so this function sends one. The member must have a quorum; it does not matter if
/// permission for the read is denied.
pub fn wait_for_membership_change(address: &str) -> Result<()> {
    http_request(address, "POST /v3/kv/range", r#"{"key":"AA=="}"#).map(drop)
}

/// The body of `GET path` over HTTP/1.1 without TLS, for `/health` and `/metrics`.
pub fn http_get(address: &str, path: &str) -> Result<String> {
    http_request(address, &format!("GET {path}"), "")
}

fn http_request(address: &str, method_and_path: &str, body: &str) -> Result<String> {
    let timeout = Some(DEADLINE);
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(timeout)?;
    stream.set_write_timeout(timeout)?;
    let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{method_and_path} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let (_, body) =
        text.split_once("\r\n\r\n").context("the HTTP response has no end of headers")?;
    Ok(body.to_string())
}
