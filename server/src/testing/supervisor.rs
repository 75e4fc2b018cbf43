//! The process that owns the cluster and the command, and serves the faults.

use std::env;
use std::ffi::OsString;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use coracle_core::error::Code;
use coracle_net::socket::Listener;
use futures_util::future::{BoxFuture, join_all};
use http::Request;
use tokio::time::sleep;

use super::copies::Copies;
use super::launcher::DIRECTORY_PREFIX;
use super::options::Options;
use super::program::{self, CannotRun, Inherited, Setting};
use super::signals::{Signals, end_of_input, killed_by};
use super::{
    OWN_FAILURE, RECORD_VARIABLE, SUPERVISOR_COMMAND, cleanup, exit_code, say, schedule, warn,
};
use crate::front::body::{Answer, RequestBody};
use crate::front::call::{Call, Status};
use crate::front::{Front, Handler, Settings};
use crate::local_cluster::api::listener_settings;
use crate::local_cluster::faults::{Fault, Wait};
use crate::local_cluster::members::{Plan, name, url};
use crate::local_cluster::recorder::Recorder;
use crate::local_cluster::{Layout, LocalCluster};
use crate::system::children::{Children, die_with_parent};
use crate::system::ports::Ports;

/// This file tells the launcher that the command has started, and gets its group's signals.
pub(super) const STARTED: &str = "started";
const CHECK_LAUNCHER_EVERY: Duration = Duration::from_millis(50);
/// A test's data need not survive a power loss, and it has no console and no earlier cluster.
const MEMBER_FLAGS: [&str; 3] =
    ["--unsafe-no-fsync", "--activity-history=false", "--former-peers-wait=0s"];

struct Run<'a> {
    options: Options,
    directory: &'a Path,
    /// The process group of the launcher, in which a terminal may have its foreground.
    group: i32,
    inherited: Inherited,
    children: Children,
    ports: Ports,
}

/// `arguments` are the launcher's process and group, the run's directory, and the user's arguments.
pub(super) async fn run(arguments: &[OsString]) -> Result<u8> {
    let invalid = || format!("only `coracle test` may run `coracle {SUPERVISOR_COMMAND}`");
    let [launcher, group, directory, arguments @ ..] = arguments else { bail!(invalid()) };
    let number = |text: &OsString| text.to_str()?.parse::<i32>().ok();
    let (launcher, group) = number(launcher).zip(number(group)).with_context(invalid)?;
    let directory = Path::new(directory);
    let name = directory.file_name().and_then(|name| name.to_str());
    name.filter(|name| name.starts_with(DIRECTORY_PREFIX)).with_context(invalid)?;
    let options = Options::parse(arguments)?.with_context(invalid)?;
    let (children, mut signals) = (Children::watch()?, Signals::watch()?);
    cleanup::adopt_orphans();
    let inherited = Inherited::replace()?;
    DirBuilder::new().mode(0o700).create(directory).with_context(|| {
        format!("cannot create {}; set TMPDIR to a writable directory", directory.display())
    })?;
    let mut run = Run { options, directory, group, inherited, children, ports: Ports::default() };
    let outcome = match run.lay_out().and_then(|it| LocalCluster::new(it, &run.children)) {
        Err(error) => Err(error),
        Ok(cluster) => {
            let outcome = tokio::select! {
                outcome = run.attend(&cluster, &mut signals) => outcome,
                () = launcher_exits(launcher) => Ok(OWN_FAILURE),
            };
            cluster.kill().await;
            outcome
        }
    };
    cleanup::end_descendants().await;
    cleanup::delete(directory);
    outcome.or_else(|error| {
        let cannot_run: CannotRun = error.downcast()?;
        warn(&format!("Error: {cannot_run}"));
        Ok(cannot_run.exit_code())
    })
}

async fn launcher_exits(launcher: i32) {
    while std::os::unix::process::parent_id() == launcher.unsigned_abs() {
        sleep(CHECK_LAUNCHER_EVERY).await;
    }
}

impl Run<'_> {
    fn lay_out(&mut self) -> Result<Layout> {
        let Run { options, directory, ports, .. } = self;
        let flags = MEMBER_FLAGS.map(str::to_owned).into_iter().chain(options.member_flags.clone());
        let record = env::var_os(RECORD_VARIABLE).map(File::create).transpose();
        let record =
            record.with_context(|| format!("cannot create the file in {RECORD_VARIABLE}"))?;
        let mut layout = Layout {
            recorder: options.steps.is_some().then(|| Arc::new(Recorder::new(record))),
            members: Vec::new(),
            peer_relays: Vec::new(),
            cluster_token: format!("{:x}", rand::random::<u64>()),
            client_relays: vec![Vec::new(); options.copies],
        };
        for index in 0..options.members {
            let data = directory.join(name(index));
            layout.members.push(Plan {
                log: data.with_extension("log"),
                data,
                client_port: ports.reserve()?,
                peer_port: ports.reserve()?,
                flags: flags.clone().collect(),
            });
            layout.peer_relays.push(ports.listen_anywhere()?);
            for relays in &mut layout.client_relays {
                relays.push(ports.reserve()?);
            }
        }
        Ok(layout)
    }

    /// Starts the cluster, and returns the run's exit code when it is no longer needed.
    async fn attend(&mut self, cluster: &Arc<LocalCluster>, signals: &mut Signals) -> Result<u8> {
        let listener = self.ports.listen_anywhere()?;
        let fault_url = url(listener.local_addr()?.port());
        let listeners = vec![(Listener::Tcp(listener), listener_settings())];
        let _front = Front::start(listeners, 1, &Arc::new(FaultServer(cluster.clone())))?;
        tokio::select! {
            started = cluster.bootstrap() => started?,
            signal = signals.next() => return Ok(killed_by(signal)),
        }
        let settings = program::settings(cluster, &fault_url, self.directory, self.inherited)?;
        let recorder = cluster.clients.as_ref().and_then(|it| it.traffic.recorder.as_ref());
        let code = if let Some((steps, recorder)) = self.options.steps.as_ref().zip(recorder) {
            let copies = Copies::new(&self.options, settings, &self.children, recorder);
            let schedule = schedule::run(cluster, recorder, &copies, steps, &self.options);
            let outcome = tokio::select! {
                outcome = schedule => outcome,
                signal = signals.next() => Ok(killed_by(signal)),
            };
            copies.stop().await;
            return outcome;
        } else if self.options.command.is_empty() {
            say(&program::describe(&settings).to_string());
            tokio::select! {
                _ = end_of_input()? => 0,
                signal = signals.next() => killed_by(signal),
            }
        } else {
            self.run_command(&settings, signals).await?
        };
        report_unnoticed(cluster).await;
        Ok(code)
    }

    /// Runs the copies to their ends; returns the first exit code that is not 0.
    async fn run_command(&self, settings: &[Setting], signals: &mut Signals) -> Result<u8> {
        let mut copies = Vec::new();
        for setting in settings {
            // In the launcher's group, it can read the terminal, and gets Ctrl-C and Ctrl-Z.
            let mut command = setting.command(&self.options.command);
            die_with_parent(command.process_group(self.group));
            let spawned = self.children.spawn(&mut command);
            copies.push(spawned.map_err(|cause| CannotRun::new(&command, cause))?);
        }
        File::create(self.directory.join(STARTED))?;
        let exits = loop {
            tokio::select! {
                exits = join_all(copies.iter().map(|copy| copy.exit())) => break exits,
                signal = signals.next() => copies.iter().for_each(|copy| copy.signal(signal)),
            }
        };
        Ok(exits.into_iter().map(exit_code).find(|code| *code != 0).unwrap_or(0))
    }
}

/// Warns of what makes a passed test doubtful: a fault that never fired, or a member that failed.
async fn report_unnoticed(cluster: &LocalCluster) {
    let failures = cluster.members.iter().filter_map(|member| member.check_alive().err());
    let mut warnings = Vec::from_iter(failures.map(|failure| failure.to_string()));
    let status = cluster.inject(Fault::Status {}, Wait::UntilInjected).await;
    warnings.extend(status.into_iter().flat_map(|status| status.warnings));
    warnings.iter().for_each(|warning| warn(&format!("coracle test: warning: {warning}")));
}

struct FaultServer(Arc<LocalCluster>);

impl Handler for FaultServer {
    fn grpc(
        self: &Arc<Self>,
        _: &str,
        call: Call,
    ) -> Result<BoxFuture<'static, ()>, (Call, Status)> {
        Err((call, Status::new(Code::Unimplemented, "this port serves faults; use ETCD_ENDPOINTS")))
    }

    async fn http(self: &Arc<Self>, _: Settings, request: Request<RequestBody>) -> Answer {
        self.0.answer(request).await
    }
}
