//! The `coracle` command: `demo`, `test`, `fault`, `serve`, `restore`, `ctl`, `utl`, `gateway`,
//! `grpc-proxy`, `links`, `check-settings`, `version`. Called as `etcd`, `etcdctl` or `etcdutl`, it
//! behaves as that program.

mod allocator;
#[cfg(all(target_arch = "x86_64", target_os = "linux", any(target_env = "musl", test)))]
mod memory_functions;

use std::env;
use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use coracle_cli::commands::{links, outline, restore, suggestion};
use coracle_core::node::{ETCD_VERSION, StopReason};
use coracle_ctl::Invocation;
use coracle_native::logging::{self as logging, FATAL};
use coracle_server::config::{self, Config, ConfigError, ParsedCommand};
use coracle_server::server::start_failure;
use coracle_server::server::{Server, check_settings};
use coracle_server::system::{descriptors, sd_notify};
use coracle_server::{proxy, supervised};
use coracle_supervisor::{demo, testing};
use futures_util::FutureExt;
use tokio::signal::unix::{Signal, SignalKind, signal};
use {coracle_tools::tcp_gateway, coracle_tools::utl};

use crate::allocator::StaggeredAllocator;

/// Parts of every request are allocated and freed on different threads; `Cargo.toml` explains the
/// choice of allocator.
#[global_allocator]
static ALLOCATOR: StaggeredAllocator = StaggeredAllocator;

const COMMANDS_HELP: &str = "\
Coracle is an etcd-compatible key-value store.

Commands:
  demo            Start a local three-member cluster with a web UI for injecting faults
  test            Run a command with a private cluster, for the tests of any program
  fault           Inject a fault into the cluster of a test or a demo
  serve           Run a cluster member (accepts etcd's flags)
  restore         Restore this member from a backup or a snapshot
  ctl             Send requests to a cluster, like etcdctl
  utl             Operate on data directories, snapshots and backups, like etcdutl
  gateway         Forward TCP connections to members
  grpc-proxy      Proxy gRPC calls to members, with failover, TLS and namespacing
  links           Create etcd, etcdctl and etcdutl links to this program
  check-settings  Validate the settings of serve without starting a member
  version         Print the Coracle version and the etcd API version

Run `coracle COMMAND --help` for details.
";

fn main() -> ExitCode {
    allocator::install_hooks();
    let code = dispatch();
    logging::flush();
    code
}

fn dispatch() -> ExitCode {
    let mut raw_arguments = env::args_os();
    let program = raw_arguments.next().unwrap_or_default();
    let mut raw_arguments: Vec<OsString> = raw_arguments.collect();
    // Convert lossily: the flags of `serve` are UTF-8. `ctl` also gets the raw arguments, because
    // its keys and values may be any bytes.
    let text = |word: &OsString| word.to_string_lossy().into_owned();
    let arguments: Vec<String> = raw_arguments.iter().map(text).collect();
    let name = Path::new(&program).file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let invocation = match name {
        "etcd" | "etcdctl" | "etcdutl" => Invocation::Etcd,
        _ => Invocation::Coracle,
    };
    if invocation == Invocation::Coracle
        && let Some(script) = outline::completion(&arguments)
    {
        return print(&script);
    }
    match (name, arguments.first().map(String::as_str)) {
        ("etcdctl", _) => run_ctl(invocation, &arguments, raw_arguments),
        ("etcdutl", _) => utl::run(invocation, &arguments),
        (_, Some("gateway")) => run_gateway(invocation, &arguments[1..]),
        (_, Some("grpc-proxy")) => run_grpc_proxy(invocation, &arguments[1..]),
        ("etcd", _) => serve(invocation, &arguments),
        (_, Some("demo")) => run_demo(&arguments[1..]),
        (_, Some("test")) => testing::run(&raw_arguments[1..]),
        (_, Some(testing::SUPERVISOR_COMMAND)) => testing::supervise(&raw_arguments[1..]),
        (_, Some(testing::SENTINEL_COMMAND)) => testing::run_sentinel(),
        (_, Some("fault")) => testing::fault_command::run(&arguments[1..]),
        (_, Some("serve")) => serve(invocation, &arguments[1..]),
        (_, Some("check-settings")) => run_check_settings(invocation, &arguments[1..]),
        (_, Some("ctl")) => run_ctl(invocation, &arguments[1..], raw_arguments.split_off(1)),
        (_, Some("utl")) => utl::run(invocation, &arguments[1..]),
        (_, Some("restore")) => finish(restore::run(&arguments[1..])),
        (_, Some("links")) => finish(links::create(&arguments[1..])),
        (_, Some("outline")) => print(&outline::programs_json()),
        (_, Some("version")) => {
            print(&format!("{}etcd version: {ETCD_VERSION}\n", invocation.release_line()))
        }
        (_, None | Some("help" | "-h" | "-help" | "--help")) => print(COMMANDS_HELP),
        (_, Some(first)) => handle_unknown_command(first, &arguments),
    }
}

/// Handles `coracle --version`, server flags given without `serve`, and unknown subcommands.
fn handle_unknown_command(first: &str, arguments: &[String]) -> ExitCode {
    let is_flag = first.starts_with('-');
    let serve_rejects = || matches!(config::parse(arguments, &[]), Err(ConfigError::Usage(_)));
    match suggestion::intended_command(arguments) {
        Some(intended) if !is_flag || serve_rejects() => {
            print_error(&format!("Error: unknown command; did you mean `{intended}`?"));
        }
        _ if is_flag => return serve(Invocation::Coracle, arguments),
        _ => print_error(&format!("unknown command {first:?}\n\n{COMMANDS_HELP}")),
    }
    ExitCode::from(2)
}

fn run_demo(arguments: &[String]) -> ExitCode {
    let options = match demo::parse(arguments) {
        Ok(Some(options)) => options,
        Ok(None) => return print(demo::USAGE),
        Err(error) => {
            print_error(&format!("Error: {error}\n\n{}", demo::USAGE));
            return ExitCode::from(2);
        }
    };
    demo::run(&options).map_or_else(fail, |()| ExitCode::SUCCESS)
}

fn serve(invocation: Invocation, arguments: &[String]) -> ExitCode {
    // Some kernels use transparent huge pages by default. They double an idle member's memory
    // without speeding up requests. A kernel that rejects this call has no huge pages.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    with_config(invocation, config::parse(arguments, &environment()), start_server)
}

/// The environment without variables that are not UTF-8, which cannot be Coracle's settings.
fn environment() -> Vec<(String, String)> {
    env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Runs `command` with a member's configuration if it is valid.
fn with_config(
    invocation: Invocation,
    parsed: Result<ParsedCommand, ConfigError>,
    command: fn(Config) -> ExitCode,
) -> ExitCode {
    let config = match parsed {
        Ok(ParsedCommand::Serve(config)) => *config,
        Ok(ParsedCommand::Help { usage, flags }) => {
            print_error(usage);
            return print(&flags);
        }
        Ok(ParsedCommand::Version) => {
            return print(&(version_output() + &invocation.release_line()));
        }
        Err(error) => return report_config_error(&error),
    };
    command(config)
}

fn run_check_settings(invocation: Invocation, arguments: &[String]) -> ExitCode {
    let check = |config: Config| {
        logging::start_default();
        finish(check_settings(&config))
    };
    let unit = match arguments {
        [flag, unit] if flag == "--unit" => Some(unit.as_str()),
        [flag] => flag.strip_prefix("--unit="),
        _ => None,
    };
    match unit {
        Some(unit) => restore::adopt_unit(unit).map_or_else(fail, check),
        None => with_config(invocation, config::parse_unenforced(arguments, &environment()), check),
    }
}

fn start_server(config: Config) -> ExitCode {
    if let Err(error) = logging::start(&config.log) {
        print_error(&error.to_string());
        return ExitCode::FAILURE;
    }
    let data_dir = config.data_dir.clone();
    match run(config) {
        Ok(code) => code,
        Err(error) => {
            start_failure::report(&error, &data_dir);
            ExitCode::FAILURE
        }
    }
}

/// Runs an etcdctl command, or an etcdutl command that used to be part of etcdctl. `arguments` is
/// `raw_arguments` converted to strings.
fn run_ctl(invocation: Invocation, arguments: &[String], raw_arguments: Vec<OsString>) -> ExitCode {
    match utl::from_etcdctl_arguments(arguments) {
        None => coracle_tools::ctl::run(invocation, raw_arguments, config::check_etcd_flags),
        Some(words) => {
            print_error(&format!(
                "Deprecated: use `{}` for this command.\n",
                invocation.utl_command()
            ));
            utl::run(invocation, &words)
        }
    }
}

fn run_gateway(invocation: Invocation, arguments: &[String]) -> ExitCode {
    let usage = tcp_gateway::usage(invocation);
    let config = match tcp_gateway::parse(invocation, arguments) {
        Ok(Some(config)) => config,
        Ok(None) => return print(&usage),
        Err(error) => {
            print_error(&format!("Error: {error}\n{usage}"));
            return ExitCode::FAILURE;
        }
    };
    logging::start_default();
    let served = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .and_then(|runtime| runtime.block_on(tcp_gateway::serve(config)));
    if let Err(error) = served {
        tracing::error!(target: FATAL, %error, "failed to start the gateway");
    }
    ExitCode::FAILURE
}

fn run_grpc_proxy(invocation: Invocation, arguments: &[String]) -> ExitCode {
    match proxy::parse(invocation, arguments).and_then(|flags| flags.map(proxy::run).transpose()) {
        Ok(Some(())) => ExitCode::SUCCESS,
        Ok(None) => print(&proxy::usage(invocation)),
        Err(error) => fail(error),
    }
}

const FORCE_ON_REMOVED_MEMBER_ERROR: &str = "--force-new-cluster cannot continue with a removed \
    member. To create a new cluster from its data, run `coracle restore DATA_DIR \
    --initial-cluster=NAME=PEER_URL`";

/// Runs the server until a signal arrives or the node stops.
fn run(config: Config) -> Result<ExitCode> {
    descriptors::raise_limit()?;
    ignore_unused_signals();
    supervised::connect()?;
    config::private_tmp::check(&config)?;
    let may_be_last_copy = config.node.force_new_cluster;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (server, exit_cause) = runtime.block_on(async {
        let mut terminate = signal(SignalKind::terminate()).context("cannot watch signals")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("cannot watch signals")?;
        let mut starting = Server::start(config).boxed_local();
        loop {
            // A member that is joining or repairing corruption may wait for its cluster; a signal
            // interrupts the wait.
            let server = tokio::select! {
                started = starting => started?,
                signal = next_shutdown_signal(&mut terminate, &mut interrupt) => {
                    return Ok((None, ExitCause::Signal(signal)));
                }
            };
            sd_notify::notify_ready();
            let exit_cause = tokio::select! {
                reason = server.stopped() => ExitCause::Node(reason),
                signal = next_shutdown_signal(&mut terminate, &mut interrupt) => {
                    ExitCause::Signal(signal)
                }
            };
            match exit_cause {
                ExitCause::Node(StopReason::Corrupt(_)) => {
                    starting = server.restart().boxed_local();
                }
                exit_cause => return anyhow::Ok((Some(server), exit_cause)),
            }
        }
    })?;
    if let ExitCause::Node(StopReason::Fatal(reason)) = exit_cause {
        // The storage cannot be trusted any more, so exit without serving further requests.
        tracing::error!(target: FATAL, reason, "the member must stop");
        logging::flush();
        std::process::exit(1);
    }
    if let ExitCause::Signal(signal) = &exit_cause {
        // Use the signal names that Go prints.
        let name = if *signal == SignalKind::interrupt() { "interrupt" } else { "terminated" };
        tracing::info!(signal = name, "received signal; shutting down");
    }
    if let Some(server) = server {
        runtime.block_on(server.stop());
    }
    match exit_cause {
        ExitCause::Signal(signal) => Ok(exit_with_signal(signal)),
        ExitCause::Node(reason) => {
            if matches!(reason, StopReason::Removed) {
                let error = "the member has been permanently removed from the cluster";
                tracing::warn!(error, "server error");
                if may_be_last_copy {
                    tracing::error!(target: FATAL, "{FORCE_ON_REMOVED_MEMBER_ERROR}");
                    return Ok(ExitCode::FAILURE);
                }
                tracing::warn!(
                    remedy = "to add this member again, move its data directory aside",
                    "keep this member's data until you know that the cluster has all its writes; \
                     after --force-new-cluster on another member, it may be their only copy"
                );
            }
            tracing::info!(?reason, "the member has stopped");
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Ignores the signals that Go programs ignore, because log rotation scripts send some of them.
fn ignore_unused_signals() {
    for number in [libc::SIGUSR1, libc::SIGUSR2, libc::SIGALRM] {
        // SAFETY: the call takes no pointers, and no other code in this process handles these
        // signals.
        unsafe { libc::signal(number, libc::SIG_IGN) };
    }
}

enum ExitCause {
    Signal(SignalKind),
    Node(StopReason),
}

async fn next_shutdown_signal(terminate: &mut Signal, interrupt: &mut Signal) -> SignalKind {
    tokio::select! {
        _ = terminate.recv() => SignalKind::terminate(),
        _ = interrupt.recv() => SignalKind::interrupt(),
    }
}

/// Terminates the process with the signal that it received, so that its parent sees the reason
/// (status 143 or 130). PID 1 of a container cannot be terminated that way, so it exits with
/// success.
fn exit_with_signal(signal: SignalKind) -> ExitCode {
    if std::process::id() == 1 {
        return ExitCode::SUCCESS;
    }
    let number = signal.as_raw_value();
    logging::flush();
    coracle_tools::ctl::die_by_signal(number);
    ExitCode::from(128_u8.saturating_add(u8::try_from(number).unwrap_or(0)))
}

/// The output of `etcd --version`, which scripts parse.
fn version_output() -> String {
    let architecture = match env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: coracle-{}\nGo Version: none (Rust)\n\
         Go OS/Arch: {}/{architecture}\n",
        coracle_ctl::RELEASE,
        env::consts::OS
    )
}

/// Prints a command's output or its error.
fn finish(outcome: Result<String, impl Display>) -> ExitCode {
    outcome.map_or_else(fail, |output| print(&output))
}

fn fail(error: impl Display) -> ExitCode {
    print_error(&format!("Error: {error:#}"));
    ExitCode::FAILURE
}

fn print(text: &str) -> ExitCode {
    // Ignore errors: a reader such as `head` may have closed the pipe.
    _ = std::io::stdout().write_all(text.as_bytes());
    ExitCode::SUCCESS
}

fn print_error(text: &str) {
    // Ignore errors: if standard error fails, there is nowhere left to report them.
    logging::flush();
    _ = writeln!(std::io::stderr(), "{text}");
}

/// Reports an invalid configuration where etcd would: on standard error or in the log.
fn report_config_error(error: &ConfigError) -> ExitCode {
    match error {
        ConfigError::Usage(text) => print_error(&format!("{text}\n{}", config::usage())),
        ConfigError::Verify(text) => {
            logging::start_default();
            tracing::warn!(error = text, "failed to verify flags");
        }
        ConfigError::Shadowed { variable } => {
            logging::start_default();
            tracing::error!(target: FATAL, environment_variable = variable, "{error}");
        }
    }
    ExitCode::from(error.exit_status())
}
