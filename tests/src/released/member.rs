//! Members that run on data with fixed peer URLs.
//!
//! The stored data contains the peer URLs, and a fixed port may be taken. All sockets are therefore
//! unix sockets with relative paths, which are files in the folder where the member runs.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use coracle_core::api::etcdserverpb::{AuthenticateRequest, StatusRequest};
use rustix::process::{Pid, Signal, kill_process};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::cluster::Kind;
use crate::grpc::{AuthClient, MaintenanceClient};
use crate::running::{DEADLINE, Running, eventually};

/// The number of log lines in an error.
const LOG_LINES_MAX: usize = 20;

/// Adds a user's token to each call.
#[derive(Clone)]
pub struct Login(Option<AsciiMetadataValue>);

impl Interceptor for Login {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// The connection type for the generated clients.
pub type Connection = InterceptedService<Channel, Login>;

/// A running member, which is killed when this value is dropped.
pub struct Member {
    name: String,
    folder: PathBuf,
    process: Running,
}

impl Member {
    /// Starts the member `name` on the data directory `<folder>/<name>`; does not wait until it is
    /// healthy.
    pub fn start(folder: &Path, name: &str, flags: &[&str]) -> Result<Member> {
        let log = File::options().create(true).append(true).open(folder.join(log_name(name)))?;
        let (client_url, peer_url) = (client_url(name), peer_url(name));
        let process = Kind::Coracle
            .command()?
            .args(["--name", name, "--data-dir", name])
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(flags)
            .current_dir(folder)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Member { name: name.to_owned(), folder: folder.to_owned(), process: Running(process) })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits until the member has a leader, and connects to it; with `login`, as the user with this
    /// name and password.
    ///
    /// # Errors
    /// If the member exits, or has no leader after a minute. The error contains its log.
    pub async fn connect(&mut self, login: Option<(&str, &str)>) -> Result<Connection> {
        let deadline = Instant::now() + DEADLINE;
        loop {
            let error = match self.try_connect(login).await {
                Ok(connection) => return Ok(connection),
                Err(error) => error,
            };
            if let Some(status) = self.process.0.try_wait()? {
                bail!("member {} exited with {status}:\n{}", self.name, self.log());
            }
            ensure!(Instant::now() < deadline, "{}: {error:#}:\n{}", self.name, self.log());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn try_connect(&self, login: Option<(&str, &str)>) -> Result<Connection> {
        let socket = self.folder.join(format!("{}.client", self.name));
        let channel =
            Endpoint::from_shared(format!("unix:{}", socket.display()))?.connect().await?;
        let mut token = None;
        if let Some((name, password)) = login {
            let request = AuthenticateRequest { name: name.into(), password: password.into() };
            let answer = AuthClient::new(channel.clone()).authenticate(request).await?;
            token = Some(answer.into_inner().token.parse()?);
        }
        let connection = InterceptedService::new(channel, Login(token));
        let status = MaintenanceClient::new(connection.clone()).status(StatusRequest {}).await?;
        ensure!(status.into_inner().leader != 0, "there is no leader");
        Ok(connection)
    }

    /// Stops the member with SIGTERM, and waits until it has exited.
    pub fn stop(mut self) -> Result<()> {
        let process = &mut self.process.0;
        kill_process(Pid::from_child(process), Signal::TERM)?;
        eventually("the member's exit", || !matches!(process.try_wait(), Ok(None)))?;
        let status = process.wait()?;
        // Like etcd, a member raises the signal again after it has stopped.
        let is_clean = status.signal() == Some(Signal::TERM.as_raw());
        ensure!(is_clean, "member {} exited with {status}:\n{}", self.name, self.log());
        Ok(())
    }

    /// Kills the member with SIGKILL.
    pub fn kill(mut self) -> Result<()> {
        self.process.0.kill()?;
        self.process.0.wait().context("waiting for a killed member")?;
        Ok(())
    }

    /// The last lines of the member's log.
    fn log(&self) -> String {
        let log = fs::read_to_string(self.folder.join(log_name(&self.name))).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n")
    }
}

fn log_name(name: &str) -> String {
    format!("{name}.log")
}

/// The client URL of the member `name`.
pub fn client_url(name: &str) -> String {
    format!("unix://{name}.client")
}

/// The peer URL of the member `name`.
pub fn peer_url(name: &str) -> String {
    format!("unix://{name}.peer")
}
