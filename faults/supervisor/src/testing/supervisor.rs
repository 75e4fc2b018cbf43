//! The supervisor process: runs the cluster and the tested command, and serves the fault API.

use std::env;
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use coracle_checks::report::Abort;
use coracle_core::error::Code;
use coracle_net::socket::Listener;
use coracle_net::tls::TestCertificates;
use coracle_server::front::body::{HttpReply, RequestBody};
use coracle_server::front::call::{Call, Status};
use coracle_server::front::{Front, Handler, ListenerSettings};
use coracle_server::system::ports::ReservedPorts;
use coracle_server::system::private_files;
use coracle_tools::supervision::{die_with_parent, session};
use futures_util::future::{BoxFuture, join_all};
use http::Request;
use tokio::time::sleep;

use super::cleanup::Sessions;
use super::copies::ProgramCopies;
use super::hooks::{HookResult, run_hook};
use super::launcher::DIRECTORY_PREFIX;
use super::options::Options;
use super::program::{self, CopyEnvironment, InheritedSettings, SpawnError};
use super::report_files::ReportFiles;
use super::signals::{Signals, end_of_input, signal_exit_code};
use super::{
    EXIT_INTERNAL_FAILURE, RECORD_VARIABLE, SUPERVISOR_COMMAND, cleanup, exit_code, print_line,
    schedule, warn,
};
use crate::children::Children;
use crate::local_cluster::api::listener_settings;
use crate::local_cluster::faults::{Fault, FaultInjector, WaitMode};
use crate::local_cluster::members::{MemberSpec, Scheme, name, url};
use crate::local_cluster::recorder::Recorder;
use crate::local_cluster::{ClusterSpec, LocalCluster};

/// A file with the process ID of each started copy, one per line. The launcher reads it to find out
/// whether a signal to its process group has reached the command.
pub(super) const STARTED_FILE: &str = "started";
const LAUNCHER_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The default member flags. A test's data need not survive a power loss, and a test has no console
/// and no former cluster.
const MEMBER_FLAGS: [&str; 3] =
    ["--unsafe-no-fsync", "--activity-history=false", "--former-peers-wait=0s"];

struct TestRun<'a> {
    options: Options,
    directory: &'a Path,
    /// The launcher's process group, which may be the terminal's foreground group.
    launcher_group: i32,
    inherited: InheritedSettings,
    children: Children,
    ports: ReservedPorts,
    certificates: Option<TestCertificates>,
}

/// Runs the supervisor. `arguments` are the launcher's process ID and group ID, the run's
/// directory, and the user's arguments.
pub(super) async fn run(arguments: &[OsString]) -> Result<u8> {
    let invalid = || format!("only `coracle test` may run `coracle {SUPERVISOR_COMMAND}`");
    let [launcher, group, directory, arguments @ ..] = arguments else { bail!(invalid()) };
    let number = |text: &OsString| text.to_str()?.parse::<i32>().ok();
    let (launcher, launcher_group) = number(launcher).zip(number(group)).with_context(invalid)?;
    let directory = Path::new(directory);
    let name = directory.file_name().and_then(|name| name.to_str());
    name.filter(|name| name.starts_with(DIRECTORY_PREFIX)).with_context(invalid)?;
    let options = Options::parse(arguments)?.with_context(invalid)?;
    let (children, mut signals) = (Children::start_reaper()?, Signals::install()?);
    cleanup::adopt_orphans();
    let sessions = Sessions { caller: session(), supervisor: std::process::id().cast_signed() };
    let inherited = InheritedSettings::override_for_supervisor()?;
    DirBuilder::new().mode(0o700).create(directory).with_context(|| {
        format!("cannot create {}; set TMPDIR to a writable directory", directory.display())
    })?;
    let mut run = TestRun {
        options,
        directory,
        launcher_group,
        inherited,
        children,
        ports: ReservedPorts::default(),
        certificates: None,
    };
    let outcome = match run.plan_cluster().and_then(|it| LocalCluster::new(it, &run.children)) {
        Err(error) => Err(error),
        Ok(cluster) => {
            let outcome = tokio::select! {
                outcome = run.supervise(&cluster, &mut signals) => outcome,
                () = wait_for_launcher_exit(launcher) => Ok(EXIT_INTERNAL_FAILURE),
            };
            cluster.kill().await;
            outcome
        }
    };
    cleanup::terminate_descendants(sessions).await;
    cleanup::delete_run_directory(directory);
    outcome.or_else(|error| {
        let cannot_run: SpawnError = error.downcast()?;
        warn(&format!("Error: {cannot_run}"));
        Ok(cannot_run.exit_code())
    })
}

/// Moves this process into a new session. As the command's parent in another group of the caller's
/// session, it would pass for a job-control shell: Ctrl-Z would stop a command that nothing can
/// resume, and the command's exit could send `SIGHUP` to the caller's stopped processes.
fn leave_session(launcher_group: i32) -> Result<()> {
    // The leader of a process group cannot start a session.
    rustix::process::setpgid(None, rustix::process::Pid::from_raw(launcher_group))?;
    rustix::process::setsid().map(drop).context("cannot start a session")
}

async fn wait_for_launcher_exit(launcher: i32) {
    while std::os::unix::process::parent_id() == launcher.unsigned_abs() {
        sleep(LAUNCHER_POLL_INTERVAL).await;
    }
}

impl TestRun<'_> {
    fn plan_cluster(&mut self) -> Result<ClusterSpec> {
        let TestRun { options, directory, ports, certificates, .. } = self;
        *certificates = options
            .uses_tls
            .then(|| TestCertificates::create(&directory.join("tls")))
            .transpose()?;
        let tls_flags = certificates.iter().flat_map(|files| {
            [("cert", &files.server_cert), ("key", &files.server_key), ("trusted-ca", &files.ca)]
                .map(|(name, path)| format!("--{name}-file={}", path.display()))
        });
        let flags = MEMBER_FLAGS.map(str::to_owned).into_iter().chain(tls_flags);
        let flags = flags.chain(options.member_flags.clone());
        let record = env::var_os(RECORD_VARIABLE).map(|path| private_files::create(path.as_ref()));
        let record = record
            .transpose()
            .with_context(|| format!("cannot create the file in {RECORD_VARIABLE}"))?;
        let mut layout = ClusterSpec {
            recorder: Some(Arc::new(match options.steps {
                Some(_) => Recorder::new(record),
                None => Recorder::scripted(options.copies),
            })),
            members: Vec::new(),
            peer_relays: Vec::new(),
            cluster_token: format!("{:x}", rand::random::<u64>()),
            client_relays: vec![Vec::new(); options.copies],
        };
        for index in 0..options.members {
            let data = directory.join(name(index));
            layout.members.push(MemberSpec {
                log: data.with_extension("log"),
                data,
                scheme: if options.uses_tls { Scheme::Https } else { Scheme::Http },
                client_port: ports.reserve()?,
                peer_port: ports.reserve()?,
                flags: flags.clone().collect(),
            });
            layout.peer_relays.push(ports.listen_on_random_port()?);
            for relays in &mut layout.client_relays {
                relays.push(ports.reserve()?);
            }
        }
        Ok(layout)
    }

    /// Starts the cluster, and returns the run's exit code when it is no longer needed.
    async fn supervise(
        &mut self,
        cluster: &Arc<LocalCluster>,
        signals: &mut Signals,
    ) -> Result<u8> {
        let listener = self.ports.listen_on_random_port()?;
        let fault_url = url(listener.local_addr()?.port());
        let listeners = vec![(Listener::Tcp(listener), listener_settings())];
        let faults = FaultInjector::new(cluster.clone());
        let _front = Front::start(listeners, 1, &Arc::new(FaultServer(faults.clone())))?;
        let report_name =
            if self.options.steps.is_some() { &*self.options.report_name } else { "" };
        let files = ReportFiles::prepare(report_name)?;
        let end_early = |abort| schedule::report_early_end(&self.options, &files, abort);
        let environments = tokio::select! {
            prepared = self.prepare(cluster, &fault_url) => match prepared {
                Ok(environments) => environments,
                Err(error) => return end_early(Abort::Broken(format!("{error:#}"))).and(Err(error)),
            },
            signal = signals.next() => {
                return end_early(Abort::Interrupted).map(|()| signal_exit_code(signal));
            }
        };
        let recorder = &cluster.clients()?.traffic.recorder;
        let code = if let Some(steps) = &self.options.steps {
            let copies = ProgramCopies::new(&self.options, environments, &self.children, recorder);
            let outcome =
                schedule::run(&faults, &copies, steps, &self.options, &files, signals).await;
            copies.stop().await;
            return outcome;
        } else if self.options.command.is_empty() {
            print_line(&program::environments_json(&environments).to_string());
            tokio::select! {
                _ = end_of_input()? => 0,
                signal = signals.next() => signal_exit_code(signal),
            }
        } else {
            self.run_command(&faults, &environments, signals).await?
        };
        warn_of_hidden_failures(&faults).await;
        Ok(code)
    }

    /// Starts the cluster, and runs `--setup`.
    async fn prepare(
        &self,
        cluster: &Arc<LocalCluster>,
        fault_url: &str,
    ) -> Result<Vec<CopyEnvironment>> {
        cluster.bootstrap().await?;
        let (inherited, certificates) = (self.inherited, self.certificates.as_ref());
        let environments = program::create_environments(
            cluster,
            fault_url,
            self.directory,
            inherited,
            certificates,
        )?;
        self.set_up(&environments[0]).await?;
        Ok(environments)
    }

    async fn set_up(&self, environment: &CopyEnvironment) -> Result<()> {
        let Some(script) = &self.options.hooks.setup else { return Ok(()) };
        let HookResult { failure, output } = run_hook(script, environment, &self.children).await?;
        let Some(status) = failure else { return Ok(()) };
        output.iter().for_each(|line| warn(&format!("setup | {line}")));
        bail!("the --setup command failed ({status})")
    }

    /// Runs the copies to completion; returns the first non-zero exit code.
    async fn run_command(
        &self,
        faults: &FaultInjector,
        environments: &[CopyEnvironment],
        signals: &mut Signals,
    ) -> Result<u8> {
        let mut copies = Vec::new();
        for environment in environments {
            // In the launcher's group, the command can read the terminal, and receives Ctrl-C and
            // Ctrl-Z.
            let mut command = environment.command(&self.options.command);
            die_with_parent(command.process_group(self.launcher_group));
            let spawned = self.children.spawn(&mut command);
            copies.push(spawned.map_err(|cause| SpawnError::new(&command, cause))?);
        }
        leave_session(self.launcher_group)?;
        _ = faults.programs.set(copies.clone());
        let ids = Vec::from_iter(copies.iter().map(|copy| copy.id().to_string()));
        fs::write(self.directory.join(STARTED_FILE), ids.join("\n"))?;
        let exits = loop {
            tokio::select! {
                exits = join_all(copies.iter().map(|copy| copy.wait_for_exit())) => break exits,
                signal = signals.next() => copies.iter().for_each(|copy| copy.signal(signal)),
            }
        };
        Ok(exits.into_iter().map(exit_code).find(|code| *code != 0).unwrap_or(0))
    }
}

/// Warns of problems that cast doubt on a passing test: a fault that never fired, or a member that
/// failed.
async fn warn_of_hidden_failures(faults: &FaultInjector) {
    let failures = faults.cluster.members.iter().filter_map(|member| member.check_alive().err());
    let mut warnings = Vec::from_iter(failures.map(|failure| failure.to_string()));
    let status = faults.inject(Fault::Status {}, WaitMode::UntilInjected).await;
    warnings.extend(status.into_iter().flat_map(|status| status.warnings));
    warnings.iter().for_each(|warning| warn(&format!("coracle test: warning: {warning}")));
}

struct FaultServer(Arc<FaultInjector>);

impl Handler for FaultServer {
    fn grpc(
        self: &Arc<Self>,
        _: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        Err((call, Status::new(Code::Unimplemented, "this port serves faults; use ETCD_ENDPOINTS")))
    }

    async fn http(
        self: &Arc<Self>,
        _: ListenerSettings,
        request: Request<RequestBody>,
    ) -> HttpReply {
        self.0.handle_request(request).await
    }
}
