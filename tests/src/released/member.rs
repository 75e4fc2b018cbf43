//! Members that run on data with fixed peer URLs.
//!
//! The stored data contains the peer URLs, and a fixed port may be in use. All sockets are
//! therefore unix sockets with relative paths, which are files in the directory where the member
//! runs.

use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use coracle_core::api::etcdserverpb::{AuthenticateRequest, StatusRequest};
use rustix::process::Signal;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::cluster::ServerKind;
use crate::grpc::{AuthClient, MaintenanceClient};
use crate::wait::eventually_async;

/// Adds a user's token to each call.
#[derive(Clone)]
pub struct TokenInterceptor(Option<AsciiMetadataValue>);

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// The connection type for the generated clients.
pub type Connection = InterceptedService<Channel, TokenInterceptor>;

/// A running member, which is killed when this value is dropped.
pub struct Member {
    dir: PathBuf,
    process: crate::member::Member,
}

impl Member {
    /// Starts the member `name` on the data directory `<dir>/<name>`; does not wait until it is
    /// healthy.
    pub fn start(dir: &Path, name: &str, flags: &[&str]) -> Result<Member> {
        let mut process = crate::member::Member::new(ServerKind::Coracle, dir, name, flags)?;
        (process.client_url, process.peer_url) = (client_url(name), peer_url(name));
        process.data_dir = dir.join(name);
        process.start()?;
        Ok(Member { dir: dir.to_owned(), process })
    }

    pub fn name(&self) -> &str {
        &self.process.name
    }

    /// Waits until the member has a leader, and connects to it; with `login`, as the user with this
    /// name and password.
    ///
    /// # Errors
    /// If the member exits, or finds no leader. The error contains its log.
    pub async fn connect(&mut self, login: Option<(&str, &str)>) -> Result<Connection> {
        let connected = eventually_async("a leader", async || {
            self.process.ensure_running()?;
            Ok(self.try_connect(login).await)
        });
        connected.await.with_context(|| self.process.log_tail())
    }

    async fn try_connect(&self, login: Option<(&str, &str)>) -> Result<Connection> {
        let socket = self.dir.join(format!("{}.client", self.process.name));
        let channel =
            Endpoint::from_shared(format!("unix:{}", socket.display()))?.connect().await?;
        let mut token = None;
        if let Some((name, password)) = login {
            let request = AuthenticateRequest { name: name.into(), password: password.into() };
            let response = AuthClient::new(channel.clone()).authenticate(request).await?;
            token = Some(response.into_inner().token.parse()?);
        }
        let connection = InterceptedService::new(channel, TokenInterceptor(token));
        let status = MaintenanceClient::new(connection.clone()).status(StatusRequest {}).await?;
        ensure!(status.into_inner().leader != 0, "there is no leader");
        Ok(connection)
    }

    /// Stops the member with SIGTERM, and waits until it has exited.
    pub fn stop(mut self) -> Result<()> {
        let status = self.process.stop()?;
        // Like etcd, a member raises the signal again after it has stopped.
        let is_clean = status.signal() == Some(Signal::TERM.as_raw());
        ensure!(is_clean, "it exited with {status}:\n{}", self.process.log_tail());
        Ok(())
    }

    /// Kills the member with SIGKILL.
    pub fn kill(mut self) -> Result<()> {
        self.process.kill();
        Ok(())
    }
}

/// The client URL of the member `name`.
pub fn client_url(name: &str) -> String {
    format!("unix://{name}.client")
}

/// The peer URL of the member `name`.
pub fn peer_url(name: &str) -> String {
    format!("unix://{name}.peer")
}
