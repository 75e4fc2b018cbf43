//! Runs commands as processes: `etcdctl` against a cluster of processes, or `coracle ctl` against
//! an edge store.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use anyhow::{Context, Result, bail};

use super::subject::{Output, Subject, escape_control_chars, split_words};
use crate::cluster::{Cluster, ServerKind};
use crate::commands;
use crate::member::DEFAULT_ELECTION_TIMEOUT;
use crate::programs::EtcdctlRelease;
use crate::wait::DEADLINE;

/// The prefix of the notice that `coracle ctl` prints when the server only offers the JSON gateway.
const NO_GRPC_NOTICE: &str = "The server does not support gRPC";

/// The servers that the commands connect to.
pub(super) trait Servers {
    fn dir(&self) -> &Path;

    /// Strings specific to these servers, each with its placeholder in transcripts.
    fn placeholders(&self) -> Vec<(String, String)>;

    fn endpoints(&self) -> String;

    /// Stops a member and starts it again.
    fn restart(&mut self, index: usize) -> Result<()>;

    fn log_tails(&self) -> String;
}

/// A transcript `Subject` that runs each command as a child process against `servers`.
pub(super) struct ProcessSubject<S> {
    servers: S,
    /// The etcdctl release to run; `None` runs `coracle ctl` instead.
    etcdctl: Option<EtcdctlRelease>,
    watches: BTreeMap<String, Watch>,
}

/// An `etcdctl watch` that runs in the background.
struct Watch {
    child: Child,
    lines: Receiver<String>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl ProcessSubject<Cluster> {
    /// Starts a cluster of `size` members for the given `etcdctl`.
    pub(super) fn start(kind: ServerKind, size: usize, release: EtcdctlRelease) -> Result<Self> {
        // Single-member transcripts print the minimum lease TTL, which depends on the election
        // timeout.
        let flags: &[&str] = if size == 1 { &[DEFAULT_ELECTION_TIMEOUT] } else { &[] };
        let servers = Cluster::start_with(kind, size, flags)?;
        Ok(ProcessSubject { servers, etcdctl: Some(release), watches: BTreeMap::new() })
    }
}

impl<S: Servers> ProcessSubject<S> {
    /// Runs `coracle ctl` against `servers`.
    pub(super) fn with_coracle_ctl(servers: S) -> Self {
        ProcessSubject { servers, etcdctl: None, watches: BTreeMap::new() }
    }

    fn command(&self, arguments: &str) -> Result<Command> {
        let mut command = self.etcdctl.map_or_else(commands::coracle_ctl, commands::etcdctl)?;
        command.args(split_words(arguments)?).current_dir(self.servers.dir());
        Ok(command)
    }
}

impl Servers for Cluster {
    fn dir(&self) -> &Path {
        self.dir()
    }

    fn placeholders(&self) -> Vec<(String, String)> {
        let mut placeholders = Vec::new();
        for index in 0..self.size() {
            let number = index + 1;
            placeholders.push((self.client_address(index), format!("<client{number}>")));
            placeholders.push((self.peer_address(index), format!("<peer{number}>")));
        }
        placeholders
    }

    fn endpoints(&self) -> String {
        self.endpoints()
    }

    fn restart(&mut self, index: usize) -> Result<()> {
        self.stop(index)?;
        self.restart(index)?;
        self.wait_healthy()
    }

    fn log_tails(&self) -> String {
        self.log_tails()
    }
}

impl<S: Servers> Subject for ProcessSubject<S> {
    fn placeholders(&self) -> Vec<(String, String)> {
        let dir = self.servers.dir().display().to_string();
        let mut placeholders = vec![(dir, "<tmp>".to_string())];
        placeholders.extend(self.servers.placeholders());
        placeholders
    }

    fn endpoints(&self) -> String {
        self.servers.endpoints()
    }

    fn etcdctl(&mut self, arguments: &str, input: &[String]) -> Result<Output> {
        let mut child = self
            .command(arguments)?
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start etcdctl")?;
        let mut stdin = child.stdin.take().context("etcdctl's input is a pipe")?;
        for line in input {
            // A command that fails early does not read its input.
            let _ = writeln!(stdin, "{line}");
        }
        drop(stdin);
        let output = child.wait_with_output()?;
        let mut stderr = output.stderr;
        if stderr.starts_with(NO_GRPC_NOTICE.as_bytes()) {
            let end = stderr.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            stderr.drain(..end);
        }
        Ok(Output { stdout: output.stdout, stderr, code: output.status.code() })
    }

    fn watch(&mut self, name: &str, arguments: &str) -> Result<()> {
        let mut child = self
            .command(arguments)?
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start etcdctl")?;
        let stdout = child.stdout.take().context("etcdctl's output is a pipe")?;
        let stderr = child.stderr.take().context("etcdctl's errors are a pipe")?;
        let (to_session, lines) = channel();
        let to_session_too = to_session.clone();
        thread::spawn(move || forward(BufReader::new(stdout), &to_session));
        thread::spawn(move || forward(BufReader::new(stderr), &to_session_too));
        self.watches.insert(name.to_string(), Watch { child, lines });
        Ok(())
    }

    fn finish_watch(&mut self, name: &str, count: usize) -> Result<Vec<String>> {
        let watch = self.watches.remove(name).context("no watch of this name")?;
        let mut lines = Vec::new();
        while lines.len() < count {
            let Ok(line) = watch.lines.recv_timeout(DEADLINE) else {
                bail!("it printed only {lines:#?}");
            };
            if !line.starts_with("{\"level\":") && !line.starts_with(NO_GRPC_NOTICE) {
                lines.push(line);
            }
        }
        Ok(lines)
    }

    fn restart(&mut self, index: usize) -> Result<()> {
        self.servers.restart(index)
    }

    fn log_tails(&self) -> String {
        self.servers.log_tails()
    }
}

/// Forwards each line until the receiver is dropped or the reader reaches EOF.
fn forward(reader: impl BufRead, to: &Sender<String>) {
    for line in reader.split(b'\n') {
        let Ok(line) = line else { return };
        if to.send(escape_control_chars(&String::from_utf8_lossy(&line))).is_err() {
            return;
        }
    }
}
