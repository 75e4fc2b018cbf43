//! The tree of commands, their context, and their failures.
//!
//! A command is an async function over a [`Context`]. It checks its arguments first (exit code
//! 128), then connects, makes its requests and shows the results. The order is visible to users: a
//! usage error is reported even if no member can be reached.

mod alarm;
mod auth;
#[cfg(feature = "native")]
mod backup;
#[cfg(feature = "native")]
mod caller;
#[cfg(feature = "native")]
mod check;
mod compaction;
#[cfg(feature = "completion")]
mod completion;
#[cfg(feature = "native")]
mod console;
mod defrag;
mod del;
#[cfg(feature = "native")]
mod diagnose;
#[cfg(feature = "native")]
mod downgrade;
mod elect;
mod endpoint;
mod failover;
mod get;
pub(crate) mod hints;
mod lease;
mod line_reader;
mod lock;
#[cfg(feature = "native")]
mod locks;
#[cfg(feature = "native")]
mod make_mirror;
mod member;
pub(crate) mod mistakes;
mod move_leader;
#[cfg(feature = "native")]
mod options;
mod put;
mod renewal;
mod revision;
mod role;
mod session;
mod snapshot;
#[cfg(feature = "native")]
mod standby;
#[cfg(test)]
mod tests;
mod txn;
#[cfg(feature = "native")]
pub(crate) mod undo;
#[cfg(feature = "native")]
mod upload;
mod user;
mod version;
mod watch;
mod watches;
mod words;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use coracle_api::go::quote;
use futures_util::future::{Either, LocalBoxFuture, select};

use crate::args::{self, ParsedArgs};
use crate::client::{Client, Reply, RpcError};
use crate::codes::{DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, UNAVAILABLE, UNKNOWN};
use crate::environment::{ConnectionConfig, Credentials, Environment, Tls};
use crate::format::{Format, Output, Style, render};
use crate::key_range::prefix_range;
use crate::outline::{Outline, describe_tree};

pub(crate) static ROOT: Command =
    Command::new("etcdctl", "A simple command line client for etcd3.").subcommands(SUBCOMMANDS);

const SUBCOMMANDS: &[Command] = &[
    alarm::COMMAND,
    #[cfg(feature = "native")]
    check::COMMAND,
    auth::COMMAND,
    #[cfg(feature = "native")]
    backup::COMMAND,
    #[cfg(feature = "native")]
    caller::COMMAND,
    compaction::COMMAND,
    #[cfg(feature = "completion")]
    completion::COMMAND,
    defrag::COMMAND,
    del::COMMAND,
    #[cfg(feature = "native")]
    diagnose::COMMAND,
    #[cfg(feature = "native")]
    downgrade::COMMAND,
    elect::COMMAND,
    endpoint::COMMAND,
    get::COMMAND,
    Command::new("help", "Help about any command").usage("[command]").long(
        "Help provides help for any command in the application.\n\
         Simply type etcdctl help [path to command] for full details.",
    ),
    lease::COMMAND,
    lock::COMMAND,
    #[cfg(feature = "native")]
    locks::COMMAND,
    #[cfg(feature = "native")]
    make_mirror::COMMAND,
    member::COMMAND,
    move_leader::COMMAND,
    #[cfg(feature = "native")]
    options::COMMAND,
    put::COMMAND,
    #[cfg(feature = "native")]
    revision::COMMAND,
    role::COMMAND,
    snapshot::COMMAND,
    #[cfg(feature = "native")]
    standby::COMMAND,
    txn::COMMAND,
    #[cfg(feature = "native")]
    undo::COMMAND,
    user::COMMAND,
    version::COMMAND,
    watch::COMMAND,
];

/// Describes etcdctl's whole command tree.
pub fn outline() -> Outline {
    describe_tree(&ROOT)
}

pub(crate) type Command = args::Command<CommandFn>;

/// The function that implements a command.
pub(crate) type CommandFn = for<'a> fn(&'a Context<'a>) -> LocalBoxFuture<'a, Result<(), Failure>>;

/// etcdctl's exit codes (CTL-02), plus those of Coracle's additional flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitStatus {
    Error,
    BadConnection,
    /// Standard input could not be parsed, or the transaction was invalid.
    InvalidInput,
    /// An unknown value of a flag, an unknown or unsupported format.
    BadFeature,
    /// The server or a connection error aborted a command that had started.
    Interrupted,
    BadArguments,
    /// `lock` timed out waiting for the lock (`EX_TEMPFAIL`).
    LockHeld,
    /// `lock` lost the lock while its program ran.
    LockLost,
    /// The exit code of the program that the command ran, or the result of `diagnose`.
    Program(i32),
}

impl ExitStatus {
    pub(crate) fn code(self) -> i32 {
        match self {
            ExitStatus::Error => 1,
            ExitStatus::BadConnection => 2,
            ExitStatus::InvalidInput => 3,
            ExitStatus::BadFeature => 4,
            ExitStatus::Interrupted => 5,
            ExitStatus::BadArguments => 128,
            ExitStatus::LockHeld => 75,
            ExitStatus::LockLost => 76,
            ExitStatus::Program(code) => code,
        }
    }
}

/// Why a command exits with a nonzero code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) exit: ExitStatus,
    /// Printed as `Error: ...`; `None` if the command has printed its reasons.
    pub(crate) message: Option<String>,
    /// The failed RPC that the message reports.
    pub(crate) rpc: Option<RpcError>,
}

impl Failure {
    pub(crate) fn new(exit: ExitStatus, message: impl Into<String>) -> Failure {
        Failure { exit, message: Some(message.into()), rpc: None }
    }

    fn from_rpc(exit: ExitStatus, error: RpcError) -> Failure {
        Failure { exit, message: Some(format_rpc_error(error.clone())), rpc: Some(error) }
    }

    /// A failure with the general exit status.
    pub(crate) fn error(message: impl Into<String>) -> Failure {
        Failure::new(ExitStatus::Error, message)
    }

    pub(crate) fn arguments(message: impl Into<String>) -> Failure {
        Failure::new(ExitStatus::BadArguments, message)
    }

    /// A failure whose reasons were printed already.
    pub(crate) fn silent() -> Failure {
        Failure { exit: ExitStatus::Error, message: None, rpc: None }
    }
}

impl From<RpcError> for Failure {
    fn from(error: RpcError) -> Failure {
        Failure::from_rpc(ExitStatus::Error, error)
    }
}

/// Formats an error as Go's client does, which includes the gRPC code for errors that it does not
/// know.
fn format_rpc_error(error: RpcError) -> String {
    match error.code {
        UNKNOWN if !error.is_from_store() => {
            format!("rpc error: code = Unknown desc = {}", error.message)
        }
        RESOURCE_EXHAUSTED if !error.is_from_store() => {
            format!("rpc error: code = ResourceExhausted desc = {}", error.message)
        }
        _ => error.message,
    }
}

/// Delay between connection attempts.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

/// A command's parsed arguments and its host environment.
pub(crate) struct Context<'a> {
    pub(crate) environment: &'a dyn Environment,
    pub(crate) parsed: ParsedArgs,
    /// Whether the command handles an interrupt itself and has its own exit code for it.
    pub(crate) handles_interrupts: Cell<bool>,
}

impl Context<'_> {
    pub(crate) fn arguments(&self) -> &[Vec<u8>] {
        &self.parsed.arguments
    }

    /// The only argument as a string, or a usage error with `usage_error` if there is not exactly
    /// one.
    pub(crate) fn only_argument(&self, usage_error: &str) -> Result<String, Failure> {
        match self.arguments() {
            [argument] => argument_text(argument),
            _ => Err(self.count_error(1, usage_error)),
        }
    }

    /// The two arguments as strings, or a usage error with `usage_error` if there are not exactly
    /// two.
    pub(crate) fn two_arguments(&self, usage_error: &str) -> Result<[String; 2], Failure> {
        match self.arguments() {
            [one, other] => Ok([argument_text(one)?, argument_text(other)?]),
            _ => Err(self.count_error(2, usage_error)),
        }
    }

    /// The error of a command that takes `count` arguments. etcdctl's often says that one is
    /// missing when there are too many.
    fn count_error(&self, count: usize, usage_error: &str) -> Failure {
        let failure = Failure::arguments(usage_error);
        let Some(extra) = self.arguments().get(count) else { return failure };
        let hint = format!(
            "unexpected argument {}; quote an argument that contains spaces, and run the command \
             once for each item",
            quote(extra)
        );
        failure.with_hint(self.environment.invocation(), hint)
    }

    pub(crate) fn no_arguments(&self, usage_error: &str) -> Result<(), Failure> {
        match self.arguments() {
            [] => Ok(()),
            _ => Err(Failure::arguments(usage_error)),
        }
    }

    pub(crate) fn format(&self) -> Result<Format, Failure> {
        Format::parse(self.parsed.text("write-out"))
            .ok_or_else(|| Failure::new(ExitStatus::BadFeature, "unsupported output format"))
    }

    /// A client for all given endpoints.
    pub(crate) async fn client(&self) -> Result<Box<dyn Client>, Failure> {
        self.client_for(self.connection().await?).await
    }

    pub(crate) async fn client_for(
        &self,
        connection: ConnectionConfig,
    ) -> Result<Box<dyn Client>, Failure> {
        self.connect(connection).await.map_err(connection_failure)
    }

    /// Connects, and returns an inner error if no member responds. Any other error aborts the
    /// command, because the other members would return it too.
    pub(crate) async fn client_if_reachable(
        &self,
        connection: ConnectionConfig,
    ) -> Result<Result<Box<dyn Client>, RpcError>, Failure> {
        match self.connect(connection).await {
            Err(error) if !matches!(error.code, UNAVAILABLE | DEADLINE_EXCEEDED) => {
                Err(Failure::from_rpc(ExitStatus::BadConnection, error))
            }
            outcome => Ok(outcome),
        }
    }

    /// Connects. If no member responds, retries until `--command-timeout`, because a member may
    /// still be starting.
    pub(crate) async fn connect(
        &self,
        connection: ConnectionConfig,
    ) -> Result<Box<dyn Client>, RpcError> {
        let last_error = RefCell::new(None);
        let record_error = |error| drop(last_error.replace(Some(error)));
        let attempts = self.connect_with_retry(connection, &record_error);
        let outcome = self.with_command_timeout(Box::pin(attempts)).await;
        // Print the last connection error too, because the timeout alone does not say what is
        // wrong.
        if outcome.is_err()
            && let Some(last_error) = last_error.take()
        {
            self.eprint(&last_error.message);
        }
        outcome
    }

    /// Connects for a long-running command. As in etcdctl, it waits indefinitely for a member, so
    /// that a service may be started before its cluster; hosts that always start their members
    /// first skip this wait. Retries rarely fix a certificate error, so after the first TLS failure
    /// it waits only for `--command-timeout`. The first error and the first TLS failure are
    /// printed.
    pub(crate) async fn wait_for_client(
        &self,
        connection: ConnectionConfig,
    ) -> Result<Box<dyn Client>, Failure> {
        if !self.environment.waits_for_members() {
            return self.client_for(connection).await;
        }
        let mut is_reported = false;
        loop {
            let error = match self.environment.connect(connection.clone()).await {
                Ok(client) => return Ok(client),
                Err(error) if error.is_tls_failure() => {
                    return self.retry_after_tls_failure(error, connection).await;
                }
                Err(error) if matches!(error.code, UNAVAILABLE | DEADLINE_EXCEEDED) => error,
                Err(error) => return Err(Failure::from_rpc(ExitStatus::BadConnection, error)),
            };
            if !std::mem::replace(&mut is_reported, true) {
                self.eprint(&error.message);
            }
            self.environment.sleep(RECONNECT_DELAY).await;
        }
    }

    /// Prints `failure`, and retries the connection until `--command-timeout`.
    async fn retry_after_tls_failure(
        &self,
        failure: RpcError,
        connection: ConnectionConfig,
    ) -> Result<Box<dyn Client>, Failure> {
        self.eprint(&failure.message);
        let attempts = Box::pin(self.connect_with_retry(connection, &drop));
        self.with_command_timeout(attempts).await.map_err(connection_failure)
    }

    /// Connects, retrying while no member is available. Calls `on_error` after each failed attempt.
    async fn connect_with_retry(
        &self,
        connection: ConnectionConfig,
        on_error: &dyn Fn(RpcError),
    ) -> Result<Box<dyn Client>, RpcError> {
        loop {
            match self.environment.connect(connection.clone()).await {
                Err(error) if error.code == UNAVAILABLE => {
                    on_error(error);
                    self.environment.sleep(RECONNECT_DELAY).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Builds the connection settings from the flags, prompting for the password if necessary.
    pub(crate) async fn connection(&self) -> Result<ConnectionConfig, Failure> {
        let parsed = &self.parsed;
        self.format()?;
        let mut endpoints = self.discover_endpoints().await?;
        if endpoints.is_empty() {
            endpoints = parsed.list("endpoints");
        }
        if endpoints.is_empty() {
            let message = "etcdclient: no available endpoints";
            return Err(Failure::new(ExitStatus::BadConnection, message));
        }
        let tls = self.tls()?;
        self.environment.check_tls(&tls).map_err(Failure::arguments)?;
        let bytes = |name| usize::try_from(parsed.int64(name)).unwrap_or_default();
        Ok(ConnectionConfig {
            endpoints,
            dial_timeout: parsed.duration("dial-timeout"),
            keepalive_time: parsed.duration("keepalive-time"),
            keepalive_timeout: parsed.duration("keepalive-timeout"),
            max_request_bytes: bytes("max-request-bytes"),
            max_receive_bytes: bytes("max-recv-bytes"),
            tls,
            credentials: match parsed.text("auth-jwt-token") {
                "" => self.credentials("user", "password").await?,
                _ if !parsed.text("user").is_empty() => {
                    let message = "--auth-jwt-token and --user cannot be used together";
                    return Err(Failure::arguments(message));
                }
                token => Some(Credentials::Token(token.to_owned())),
            },
        })
    }

    /// The endpoints that `--discovery-srv` finds; none without that flag.
    async fn discover_endpoints(&self) -> Result<Vec<String>, Failure> {
        let (domain, name) =
            (self.parsed.text("discovery-srv"), self.parsed.text("discovery-srv-name"));
        if domain.is_empty() {
            return Ok(Vec::new());
        }
        let found = self.environment.discover(domain, name).await;
        let mut endpoints = found.map_err(Failure::error)?;
        if !self.parsed.is_enabled("insecure-discovery") {
            endpoints.retain(|endpoint| {
                let insecure = endpoint.starts_with("http://");
                if insecure {
                    self.eprint(&format!("ignoring discovered insecure endpoint {endpoint:?}"));
                }
                !insecure
            });
        }
        Ok(endpoints)
    }

    fn tls(&self) -> Result<Tls, Failure> {
        let parsed = &self.parsed;
        let path = |name| match parsed.text(name) {
            "" if parsed.is_set(name) => {
                Err(Failure::arguments(format!("empty string is passed to --{name} option")))
            }
            "" => Ok(None),
            path => Ok(Some(path.to_string())),
        };
        let (certificate, key) = (path("cert")?, path("key")?);
        if certificate.is_some() != key.is_some() {
            return Err(Failure::arguments(format!(
                "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                key.unwrap_or_default(),
                certificate.unwrap_or_default()
            )));
        }
        Ok(Tls {
            certificate,
            key,
            trusted_ca: path("cacert")?,
            skip_verify: parsed.is_enabled("insecure-skip-tls-verify"),
            insecure_transport: parsed.is_enabled("insecure-transport"),
            // Unless `--insecure-discovery` is set, the members' certificates must be valid for the
            // discovery domain.
            server_name: match parsed.text("discovery-srv") {
                "" => None,
                _ if parsed.is_enabled("insecure-discovery") => None,
                domain => Some(domain.to_owned()),
            },
        })
    }

    /// Reads the credentials from the flags named `user` and `password`, prompting for the password
    /// if only a user is given.
    async fn credentials(
        &self,
        user: &str,
        password: &str,
    ) -> Result<Option<Credentials>, Failure> {
        let (user, password) = (self.parsed.text(user), self.parsed.text(password));
        if user.is_empty() {
            return Ok(None);
        }
        if !password.is_empty() {
            return Ok(Some(Credentials::User(user.into(), password.into())));
        }
        if let Some((name, password)) = user.split_once(':') {
            return Ok(Some(Credentials::User(name.into(), password.into())));
        }
        let password = self.environment.read_password("Password: ").await;
        let password = password.map_err(Failure::error)?;
        Ok(Some(Credentials::User(user.into(), password)))
    }

    /// Awaits `reply` for no longer than `--command-timeout`.
    pub(crate) async fn with_command_timeout<T>(&self, reply: Reply<'_, T>) -> Result<T, RpcError> {
        self.with_timeout(self.parsed.duration("command-timeout"), reply).await
    }

    /// Awaits `reply` for no longer than `limit`.
    pub(crate) async fn with_timeout<T>(
        &self,
        limit: Duration,
        reply: Reply<'_, T>,
    ) -> Result<T, RpcError> {
        match select(reply, self.environment.sleep(limit)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(deadline_exceeded()),
        }
    }

    /// Prints a result in the chosen format.
    pub(crate) fn show(&self, output: &Output) -> Result<(), Failure> {
        self.show_with_style(output, self.style())
    }

    /// The style that the global flags select.
    fn style(&self) -> Style {
        let (hex, all_columns) =
            (self.parsed.is_enabled("hex"), self.parsed.is_enabled("all-columns"));
        Style { hex, all_columns, value_only: false }
    }

    pub(crate) fn show_with_style(&self, output: &Output, style: Style) -> Result<(), Failure> {
        let format = self.format()?;
        let rendered = render(output, format, style).map_err(|_| {
            let message = format!("{} not supported as output format", format.name());
            Failure::new(ExitStatus::BadFeature, message)
        })?;
        if !rendered.stdout.is_empty() {
            self.environment.stdout(&rendered.stdout);
        }
        if !rendered.stderr.is_empty() {
            self.environment.stderr(&rendered.stderr);
        }
        Ok(())
    }

    pub(crate) fn print(&self, line: &str) {
        self.environment.stdout(format!("{line}\n").as_bytes());
    }

    pub(crate) fn eprint(&self, line: &str) {
        self.environment.stderr(format!("{line}\n").as_bytes());
    }
}

/// A name or a path, which would become another one if invalid bytes were replaced.
fn argument_text(argument: &[u8]) -> Result<String, Failure> {
    String::from_utf8(argument.to_vec())
        .map_err(|_| Failure::arguments(format!("{} is not valid UTF-8", quote(argument))))
}

fn connection_failure(error: RpcError) -> Failure {
    match error.code {
        DEADLINE_EXCEEDED => error.into(),
        _ => Failure::from_rpc(ExitStatus::BadConnection, error),
    }
}

pub(crate) fn deadline_exceeded() -> RpcError {
    RpcError { code: DEADLINE_EXCEEDED, message: "context deadline exceeded".into() }
}

/// The range of all keys from `key` on.
fn from_key_range(key: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let key = if key.is_empty() { vec![0] } else { key.to_vec() };
    (key, vec![0])
}

/// The key range given by a key, an optional end, and the flags `--prefix` and `--from-key`.
fn parse_key_range(parsed: &ParsedArgs) -> Result<(Vec<u8>, Vec<u8>), Failure> {
    let (prefix, from_key) = (parsed.is_enabled("prefix"), parsed.is_enabled("from-key"));
    if prefix && from_key {
        return Err(Failure::arguments(
            "`--prefix` and `--from-key` cannot be set at the same time, choose one",
        ));
    }
    let (key, end) = match parsed.arguments.as_slice() {
        [] => (&[][..], None),
        [key] => (key.as_slice(), None),
        [key, end, ..] => (key.as_slice(), Some(end)),
    };
    if end.is_some() && (prefix || from_key) {
        return Err(Failure::arguments(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
        ));
    }
    Ok(match end {
        Some(end) => (key.to_vec(), end.clone()),
        None if prefix => prefix_range(key),
        None if from_key => from_key_range(key),
        None => (key.to_vec(), Vec::new()),
    })
}
