//! The interface that a host provides to commands: terminal, clock, files and connections.
//!
//! The native program uses the process's streams, tokio's timer, the file system and gRPC; the web
//! UI's terminal uses its scrollback, the browser's timer, downloads and messages to its worker.
//! This crate does I/O only through this trait, so it also runs in a browser.
//!
//! Output is bytes, because keys and values are printed unchanged. A host that needs valid UTF-8
//! must do the lossy conversion itself.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;

use crate::args::ParsedArgs;
use crate::client::{Client, RpcError};
use crate::invocation::Invocation;

/// The error of [`Environment::output_file`] on a terminal.
pub const TERMINAL_OUTPUT_ERROR: &str =
    "standard output is a terminal; redirect it, or specify a file name instead of -";

/// Where and how to connect: the connection flags of the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionConfig {
    /// `host:port`, `http://host:port`, `https://...` or `unix://...`; at least one. The client
    /// may use any of them and fails over between them.
    pub endpoints: Vec<String>,
    /// Timeout for establishing a connection.
    pub dial_timeout: Duration,
    /// The interval between HTTP/2 keepalive pings, and the timeout for their responses.
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    /// Maximum request and response sizes, in bytes; 0 selects the host's default.
    pub max_request_bytes: usize,
    pub max_receive_bytes: usize,
    pub tls: Tls,
    pub credentials: Option<Credentials>,
}

/// The user's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// A name and its password (`--user`), which a member exchanges for a token.
    User(String, String),
    /// An externally signed token (`--auth-jwt-token`).
    Token(String),
}

impl ConnectionConfig {
    /// A copy of these settings, restricted to one endpoint.
    pub fn with_endpoint(&self, endpoint: &str) -> ConnectionConfig {
        ConnectionConfig { endpoints: vec![endpoint.into()], ..self.clone() }
    }
}

/// The TLS flags. The host reads the files at these paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    pub certificate: Option<String>,
    pub key: Option<String>,
    pub trusted_ca: Option<String>,
    pub skip_verify: bool,
    /// `false` forces TLS even for endpoints without `https://`.
    pub insecure_transport: bool,
    /// The server name to verify in TLS certificates, if it differs from the endpoint's host name.
    pub server_name: Option<String>,
}

/// The flags of `snapshot upload`.
#[derive(Clone, Copy, Debug)]
pub struct UploadOptions {
    /// The exact amount to add to the snapshot's revision.
    pub bump_revision: Option<u64>,
    /// Whether a store that has data may be replaced.
    pub may_replace: bool,
}

/// The validated arguments of the `undo` command.
pub struct UndoArgs<'a> {
    pub client: &'a dyn Client,
    pub parsed: &'a ParsedArgs,
    /// The first key and the end of the range.
    pub range: (Vec<u8>, Vec<u8>),
    /// The revision to revert to, if the old keys are read from the cluster.
    pub revision: i64,
    /// The value of `--time`, in milliseconds since 1970.
    pub time: Option<u64>,
}

/// The error returned by [`Environment::undo`].
pub struct UndoError {
    pub message: String,
    /// The underlying RPC error, if `message` adds nothing to it.
    pub rpc: Option<RpcError>,
}

/// How a host treats arguments that etcdctl drops or reinterprets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// Rejects them all.
    Strict,
    /// Warns of those that a working script may contain, and rejects the rest.
    Compatible,
    /// Only warns, without a pause, so that a stored command keeps its effect and its timing.
    Lenient,
}

/// A program to run.
#[derive(Debug)]
pub struct Program {
    /// Its name and its arguments.
    pub words: Vec<Vec<u8>>,
    /// Additional environment variables.
    pub variables: Vec<(&'static str, Vec<u8>)>,
}

/// When a [`Job`] receives `SIGTERM` and `SIGKILL`, on the clock of [`Environment::now`].
#[derive(Clone, Copy, Debug)]
pub struct JobDeadline {
    pub terminate: Duration,
    pub kill: Duration,
}

impl JobDeadline {
    /// The job is never stopped, even if this process exits.
    pub const NEVER: JobDeadline = JobDeadline { terminate: Duration::MAX, kill: Duration::MAX };
}

/// A program and its descendants, from [`Environment::start_job`].
pub struct Job {
    /// Replaces the deadline at once. After the job has received `SIGTERM`, the kill time can only
    /// move earlier.
    pub set_deadline: Box<dyn Fn(JobDeadline)>,
    /// Resolves when the program has exited or was stopped. Signals reach the job only while this
    /// is polled.
    pub outcome: LocalBoxFuture<'static, JobOutcome>,
}

/// How a [`Job`] ended.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub enum JobOutcome {
    /// The program exited before its deadline, with an exit code as returned by
    /// [`Environment::execute`].
    Exited(i32),
    /// The deadline has passed, and all processes have exited.
    Stopped,
    /// A process could not be killed and is still running. Contains the reason.
    Survived(String),
    /// The program could not be started or supervised.
    Failed(String),
}

/// A file being written, from [`Environment::create_file`].
pub trait FileWriter {
    fn write(&mut self, data: Bytes) -> LocalBoxFuture<'_, Result<(), String>>;

    /// Fsyncs the file and renames it to its final name. Dropping the writer instead leaves no file
    /// with that name.
    fn finish(self: Box<Self>) -> LocalBoxFuture<'static, Result<(), String>>;
}

/// The host environment in which a command runs: standard streams, clock, files and connections.
pub trait Environment {
    /// The name under which the program was invoked.
    fn invocation(&self) -> Invocation {
        Invocation::Etcd
    }

    fn strictness(&self) -> Strictness {
        match self.invocation() {
            Invocation::Coracle => Strictness::Strict,
            Invocation::Etcd => Strictness::Compatible,
        }
    }

    /// Writes to standard output, without buffering across calls.
    fn stdout(&self, data: &[u8]);
    /// Writes to standard error.
    fn stderr(&self, data: &[u8]);

    /// The next line of standard input with its terminator, if it has one; `None` at the end.
    fn read_line(&self) -> LocalBoxFuture<'_, Result<Option<Vec<u8>>, String>>;

    /// Reads the piped input that is already available, which would otherwise be discarded on exit.
    /// Must not wait for EOF, which a terminal or an open pipe never reaches.
    fn read_pending(&self) -> LocalBoxFuture<'_, Result<Vec<u8>, String>>;

    /// Whether standard input is a file.
    fn is_stdin_a_file(&self) -> bool {
        false
    }

    /// Prompts on the terminal and reads a line without echo or terminator.
    fn read_password(&self, prompt: &str) -> LocalBoxFuture<'_, Result<String, String>>;

    /// The value of the environment variable `name`.
    fn env_var(&self, name: &str) -> Option<String>;

    /// Monotonic time since an arbitrary fixed start.
    fn now(&self) -> Duration;
    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()>;

    /// Starts a new file, which appears at `path` when it is finished. A host with a file system
    /// writes to `path` + `.part` and renames it (as `etcdctl snapshot save` does); the web UI
    /// offers a download. Errors have Go's form: `open x.part: no such file or directory`.
    fn create_file(&self, path: &str) -> LocalBoxFuture<'_, Result<Box<dyn FileWriter>, String>>;

    /// Returns a writer for standard output that reports every write error. Fails if standard
    /// output is a terminal.
    fn output_file(&self) -> Result<Box<dyn FileWriter>, String> {
        Err(TERMINAL_OUTPUT_ERROR.into())
    }

    /// Fails if the files of `tls` cannot be used. Called before the first connection; hosts
    /// without files need not implement it.
    fn check_tls(&self, tls: &Tls) -> Result<(), String> {
        let _ = tls;
        Ok(())
    }

    /// The client URLs in the SRV records of `domain`. If `name` is not empty it is appended to the
    /// service's name. Hosts without DNS return none.
    fn discover(
        &self,
        domain: &str,
        name: &str,
    ) -> LocalBoxFuture<'_, Result<Vec<String>, String>> {
        let _ = name;
        let failure = format!("lookup {domain}: DNS is not available here");
        Box::pin(std::future::ready(Err(failure)))
    }

    /// Connects to the cluster at `connection.endpoints`. If no endpoint responds, it fails with
    /// `Unavailable`, and the command retries until its timeout; any other error is final.
    fn connect(
        &self,
        connection: ConnectionConfig,
    ) -> LocalBoxFuture<'_, Result<Box<dyn Client>, RpcError>>;

    /// Whether long-running commands wait indefinitely for a member, because a service may be
    /// started before its cluster.
    fn waits_for_members(&self) -> bool {
        false
    }

    /// Runs a program with this process's output streams and no input. Returns its exit code, or
    /// the negated number of the signal that killed it. Fails on hosts that cannot run programs.
    fn execute(&self, _: Program) -> LocalBoxFuture<'_, Result<i32, String>> {
        Box::pin(std::future::ready(Err("programs cannot be run here".into())))
    }

    /// Starts a program that shares this process's terminal, and forwards signals to it. The host
    /// stops it and its descendants at the deadline, and if this process exits.
    fn start_job(&self, _: Program, _: JobDeadline) -> Result<Job, String> {
        Err("programs cannot be run here".into())
    }

    /// Fetches `path` from the connection's first endpoint over HTTP. Fails on hosts without
    /// network access.
    fn fetch(
        &self,
        connection: ConnectionConfig,
        path: &'static str,
    ) -> LocalBoxFuture<'_, Result<String, String>> {
        let _ = (connection, path);
        Box::pin(std::future::ready(Err("HTTP requests are not available here".into())))
    }

    /// Checks the command line in etcd's `/debug/vars` response against Coracle's server flags.
    /// Returns warnings, or the reason why Coracle would not start with it.
    fn check_server_flags(&self, _vars: &str) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// Parses a user-supplied time into milliseconds since 1970, and prints its interpretation to
    /// standard error.
    fn parse_time(&self, _text: &str) -> Result<u64, String> {
        Err("revision timestamps are not available here; use --rev".into())
    }

    fn format_time(&self, unix_millis: u64) -> String {
        unix_millis.to_string()
    }

    /// Removes the plan file of an earlier `undo`, unless the plan has been partly applied.
    fn discard_plan(&self, _path: &str) -> Result<(), String> {
        Ok(())
    }

    /// Executes the `undo` command, which reads plans and backups from files.
    fn undo<'a>(&'a self, _: UndoArgs<'a>) -> LocalBoxFuture<'a, Result<(), UndoError>> {
        let message = "undo is not available here".to_owned();
        Box::pin(std::future::ready(Err(UndoError { message, rpc: None })))
    }

    /// Replaces the data of the edge store at the connection's endpoint with the snapshot at
    /// `path`, and waits until the store serves it.
    fn upload_snapshot<'a>(
        &'a self,
        _connection: ConnectionConfig,
        _path: &'a str,
        _options: UploadOptions,
    ) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(std::future::ready(Err("snapshots cannot be uploaded here".into())))
    }

    /// Resolves on `SIGTERM`. Only commands that must clean up before exiting wait for it.
    fn terminated(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    /// Resolves when the user interrupts the command (Ctrl-C), or at once if they already have.
    fn interrupted(&self) -> LocalBoxFuture<'static, ()>;

    /// Called when an interrupt has ended a command, or the program that it runs. A host with
    /// signals may let the signal terminate the process.
    fn on_unhandled_interrupt(&self) {}
}
