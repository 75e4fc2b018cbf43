//! `coracle ctl` (and `etcdctl`): the commands of [`coracle_ctl`] on this machine's terminal, files
//! and network.

mod input;
mod output;
mod process;
mod supervisor;
mod terminal;
mod undo;

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::{ExitCode, exit};
use std::time::Duration;

use crate::client::{Dialers, GrpcClient, JsonClient};
use bytes::Bytes;
use coracle_ctl::Invocation;
use coracle_ctl::client::{Client, RpcError};
use coracle_ctl::environment::{ConnectionConfig, Environment, FileWriter, Tls};
use coracle_ctl::environment::{Job, JobDeadline, Program, UndoArgs, UndoError};
use coracle_net::srv;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, Shared};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;

#[doc(hidden)]
pub use self::undo::planned_transactions;

/// See [`Environment::check_server_flags`].
pub type FlagCheck = fn(&str) -> Result<Vec<String>, String>;

/// Runs one command line (without the program's name), and exits with its exit code.
pub fn run(
    invocation: Invocation,
    arguments: Vec<OsString>,
    check_server_flags: FlagCheck,
) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            // If writing to standard error fails, there is nowhere left to report it.
            _ = writeln!(io::stderr(), "Error: {error}");
            return ExitCode::FAILURE;
        }
    };
    if arguments.first().is_some_and(|first| first == supervisor::SUPERVISOR_ARG) {
        let supervised = runtime.block_on(supervisor::supervise(&arguments[1..]));
        return supervised.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }
    let (is_interrupted, has_reported_json_fallback) = Default::default();
    let native = NativeEnvironment {
        invocation,
        interrupt: wait_for_signal(SignalKind::interrupt()),
        is_interrupted,
        has_reported_json_fallback,
        check_server_flags,
    };
    let arguments = arguments.into_iter().map(OsString::into_vec).collect();
    let code = runtime.block_on(coracle_ctl::run(arguments, &native));
    terminal::restore();
    if native.is_interrupted.get() {
        die_by_signal(libc::SIGINT);
    }
    // Exit instead of returning, which would wait for a thread that reads standard input.
    exit(code)
}

/// Re-raises a signal that was caught or ignored, with its default action, so that the parent
/// process sees why this one terminated. Returns only if the signal has no effect, as for PID 1 in
/// a container.
///
/// It is async-signal-safe.
pub fn die_by_signal(signal: libc::c_int) {
    // SAFETY: both calls take only integers, and the previous signal handler is no longer needed.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

/// Handles a failed write to standard output. If the reader, such as `head`, has closed the pipe,
/// the process terminates with `SIGPIPE`, as programs do by default. After any other error, such as
/// a full disk, the command continues.
fn exit_on_broken_pipe(written: io::Result<()>) {
    if written.is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
        die_by_signal(libc::SIGPIPE);
        exit(128 + libc::SIGPIPE);
    }
}

struct NativeEnvironment {
    invocation: Invocation,
    interrupt: SignalFuture,
    is_interrupted: Cell<bool>,
    /// Whether the notice about falling back from gRPC to the JSON gateway has been printed.
    has_reported_json_fallback: Cell<bool>,
    check_server_flags: FlagCheck,
}

impl Environment for NativeEnvironment {
    fn invocation(&self) -> Invocation {
        self.invocation
    }

    fn waits_for_members(&self) -> bool {
        true
    }

    fn stdout(&self, data: &[u8]) {
        let mut stdout = io::stdout().lock();
        exit_on_broken_pipe(stdout.write_all(data).and_then(|()| stdout.flush()));
    }

    fn stderr(&self, data: &[u8]) {
        exit_on_broken_pipe(io::stderr().write_all(data));
    }

    fn read_line(&self) -> LocalBoxFuture<'_, Result<Option<Vec<u8>>, String>> {
        Box::pin(async {
            let line = run_blocking(input::read_line).await?;
            Ok((!line.is_empty()).then_some(line))
        })
    }

    fn read_pending(&self) -> LocalBoxFuture<'_, Result<Vec<u8>, String>> {
        Box::pin(run_blocking(input::read_pending))
    }

    fn is_stdin_a_file(&self) -> bool {
        let input = io::stdin().as_fd().try_clone_to_owned().map(File::from);
        input.and_then(|input| input.metadata()).is_ok_and(|input| input.is_file())
    }

    fn read_password(&self, prompt: &str) -> LocalBoxFuture<'_, Result<String, String>> {
        let prompt = prompt.to_owned();
        Box::pin(run_blocking(move || terminal::read_password(&prompt)))
    }

    fn env_var(&self, name: &str) -> Option<String> {
        // `coracle test` sets these, because the real names make etcd's etcdctl reject its flags.
        std::env::var(name).or_else(|_| std::env::var(format!("CORACLE_TEST_{name}"))).ok()
    }

    fn now(&self) -> Duration {
        supervisor::monotonic_now()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(duration))
    }

    fn create_file(&self, path: &str) -> LocalBoxFuture<'_, Result<Box<dyn FileWriter>, String>> {
        let path = path.to_owned();
        Box::pin(async move {
            let part_path = PathBuf::from(format!("{path}.part"));
            // A leftover file would keep its mode and owner. If it cannot be removed, `open` fails.
            _ = fs::remove_file(&part_path);
            let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&part_path);
            let file = file.map_err(|error| format!("{}: {error}", part_path.display()))?;
            let writer = PartFile { file, part_path, path: PathBuf::from(path), finished: false };
            Ok(Box::new(writer) as Box<dyn FileWriter>)
        })
    }

    fn output_file(&self) -> Result<Box<dyn FileWriter>, String> {
        Ok(Box::new(output::OutputFile::open()?))
    }

    fn check_tls(&self, tls: &Tls) -> Result<(), String> {
        Dialers::new(tls).map(drop).map_err(|error| error.message)
    }

    fn discover(
        &self,
        domain: &str,
        name: &str,
    ) -> LocalBoxFuture<'_, Result<Vec<String>, String>> {
        let (domain, name) = (domain.to_owned(), name.to_owned());
        Box::pin(async move {
            let found = srv::lookup_client_endpoints(&domain, &name)
                .await
                .map_err(|error| error.to_string())?;
            Ok(found.iter().map(ToString::to_string).collect())
        })
    }

    fn connect(
        &self,
        connection: ConnectionConfig,
    ) -> LocalBoxFuture<'_, Result<Box<dyn Client>, RpcError>> {
        Box::pin(async move {
            let first = connection.endpoints.first();
            if !first.is_some_and(|endpoint| crate::client::is_hosted(endpoint)) {
                match GrpcClient::connect(connection.clone()).await {
                    Err(error) if error == crate::client::no_grpc_error() => {}
                    Err(error) if self.invocation == Invocation::Coracle => {
                        return Err(crate::client::plain_port::explain(error, &connection).await);
                    }
                    client => return Ok(Box::new(client?) as Box<dyn Client>),
                }
            }
            if !self.has_reported_json_fallback.replace(true) {
                self.stderr(b"The server does not support gRPC; using its JSON gateway.\n");
            }
            Ok(Box::new(JsonClient::connect(&connection).await?) as Box<dyn Client>)
        })
    }

    fn execute(&self, program: Program) -> LocalBoxFuture<'_, Result<i32, String>> {
        Box::pin(run_blocking(|| process::execute(program)))
    }

    fn start_job(&self, program: Program, deadline: JobDeadline) -> Result<Job, String> {
        supervisor::start(program, deadline, self.invocation)
            .map_err(|error| format!("cannot start the command's supervisor: {error}"))
    }

    fn fetch(
        &self,
        connection: ConnectionConfig,
        path: &'static str,
    ) -> LocalBoxFuture<'_, Result<String, String>> {
        Box::pin(crate::client::get(connection, path))
    }

    fn check_server_flags(&self, vars: &str) -> Result<Vec<String>, String> {
        (self.check_server_flags)(vars)
    }

    fn parse_time(&self, text: &str) -> Result<u64, String> {
        let parsed = coracle_backup::time::parse(text)?;
        self.stderr(format!("{}\n", parsed.explanation).as_bytes());
        Ok(parsed.unix_millis)
    }

    fn discard_plan(&self, path: &str) -> Result<(), String> {
        undo::discard(path.as_ref()).map_err(|error| format!("{error:#}"))
    }

    fn format_time(&self, unix_millis: u64) -> String {
        coracle_backup::time::format_millis(unix_millis)
    }

    fn undo<'a>(&'a self, undo: UndoArgs<'a>) -> LocalBoxFuture<'a, Result<(), UndoError>> {
        let failed = |error: anyhow::Error| UndoError {
            message: format!("{error:#}"),
            rpc: error.chain().next().and_then(|outermost| outermost.downcast_ref()).cloned(),
        };
        Box::pin(async move { undo::run(self, undo).await.map_err(failed) })
    }

    fn upload_snapshot<'a>(
        &'a self,
        connection: ConnectionConfig,
        path: &'a str,
        options: coracle_ctl::environment::UploadOptions,
    ) -> LocalBoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let warn = |text: &str| self.stderr(format!("Warning: {text}\n").as_bytes());
            let uploaded = crate::client::upload(&connection, path, options, warn).await;
            uploaded.map_err(|error| format!("{error:#}"))
        })
    }

    fn interrupted(&self) -> LocalBoxFuture<'static, ()> {
        self.interrupt.clone().boxed_local()
    }

    fn terminated(&self) -> LocalBoxFuture<'static, ()> {
        wait_for_signal(SignalKind::terminate()).boxed_local()
    }

    fn on_unhandled_interrupt(&self) {
        self.is_interrupted.set(true);
    }
}

/// Runs `work` on the blocking pool, and returns its error or panic as a message.
async fn run_blocking<T: Send + 'static, E: ToString>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, String> {
    let done = spawn_blocking(|| work().map_err(|error| error.to_string())).await;
    done.map_err(|error| error.to_string())?
}

type SignalFuture = Shared<LocalBoxFuture<'static, ()>>;

/// Resolves at the first signal of this kind after the first poll. A later clone sees that signal
/// too, which a new listener would miss.
fn wait_for_signal(kind: SignalKind) -> SignalFuture {
    let received = async move {
        // If the handler cannot be installed, the signal keeps its default action and terminates
        // the process.
        let Ok(mut signals) = signal(kind) else {
            return std::future::pending().await;
        };
        signals.recv().await;
    };
    received.boxed_local().shared()
}

/// A file that is written as `PATH.part` and renamed when it is complete.
struct PartFile {
    file: File,
    part_path: PathBuf,
    path: PathBuf,
    finished: bool,
}

impl FileWriter for PartFile {
    fn write(&mut self, data: Bytes) -> LocalBoxFuture<'_, Result<(), String>> {
        let written = self.file.write_all(&data);
        Box::pin(async {
            written.map_err(|error| format!("{}: {error}", self.part_path.display()))
        })
    }

    fn finish(mut self: Box<Self>) -> LocalBoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let named = self.file.sync_all().and_then(|()| fs::rename(&self.part_path, &self.path));
            self.finished = named.is_ok();
            named.map_err(|error| format!("{}: {error}", self.path.display()))
        })
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the next attempt overwrites the file.
            _ = fs::remove_file(&self.part_path);
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::{Signal, getpid, kill_process};

    use super::*;

    #[tokio::test]
    async fn a_later_listener_sees_an_earlier_interrupt() {
        let native = NativeEnvironment {
            invocation: Invocation::Coracle,
            // Other tests in this process react to `SIGINT`.
            interrupt: wait_for_signal(SignalKind::user_defined2()),
            is_interrupted: Cell::default(),
            has_reported_json_fallback: Cell::default(),
            check_server_flags: |_| Ok(Vec::new()),
        };
        let mut first = native.interrupted();
        assert_eq!((&mut first).now_or_never(), None);
        kill_process(getpid(), Signal::USR2).unwrap();
        tokio::time::timeout(Duration::from_secs(180), first).await.unwrap();
        assert_eq!(native.interrupted().now_or_never(), Some(()));
    }
}
