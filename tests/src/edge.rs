//! An edge store: Durable Objects that run in the real `workerd`.
//!
//! The `edge` step of `cargo xtask test` sets two variables: `CORACLE_EDGE_APP` is the directory to
//! deploy, and `CORACLE_WORKERD` is the workerd binary.

mod clock;
mod heap;

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::http::HttpClient;
use crate::programs::from_environment;
use crate::subprocess::{ChildGuard, free_port};
use crate::wait::{eventually, eventually_async};

/// The entry script: the deployed Worker plus fault injection for its objects.
const ENTRY_SCRIPT: &str = include_str!("edge/js/breakable.js");
/// The script that enforces the hosted platform's resource limits, and the message that it logs
/// when one is exceeded.
const LIMITS_SCRIPT: &str = include_str!("edge/js/hosted.js");
const LIMIT_EXCEEDED_MESSAGE: &str = "hosted limit exceeded";
const CLOCK_SCRIPT: &str = include_str!("edge/js/clock.js");
const BINDING_SCRIPT: &str = include_str!("edge/js/binding.js");
const CONFIG_FILE: &str = "wrangler.json";

/// Links the Worker from `app` into `dir`, and writes the test scripts that wrap it.
fn prepare(app: &Path, dir: &Path) -> Result<()> {
    for name in ["worker.js", "coracle.wasm"] {
        symlink(fs::canonicalize(app.join(name))?, dir.join(name))?;
    }
    fs::write(dir.join("breakable.js"), ENTRY_SCRIPT)?;
    fs::write(dir.join("hosted.js"), LIMITS_SCRIPT)?;
    fs::write(dir.join("clock.js"), CLOCK_SCRIPT)?;
    fs::write(dir.join("binding.js"), BINDING_SCRIPT)?;
    let text = fs::read_to_string(app.join(CONFIG_FILE))?;
    let mut configuration: Value = serde_json::from_str(&text)?;
    configuration["main"] = "breakable.js".into();
    let flags = configuration["compatibility_flags"].as_array_mut().context("there are flags")?;
    flags.push("unsafe_module".into());
    Ok(fs::write(dir.join(CONFIG_FILE), configuration.to_string())?)
}

/// A store whose process can be killed and restarted.
pub struct EdgeStore {
    workerd: PathBuf,
    /// Holds the deployed files, the data, the environment variables and the log.
    dir: TempDir,
    port: u16,
    members: u8,
    /// If it is empty, the store has no secret, and takes all requests for a Worker's own.
    secret: String,
    /// Additional environment variables, one per line.
    env_vars: String,
    process: Option<ChildGuard>,
    uses_real_clock: bool,
    /// Guards for the heap monitor and clock threads, which run until their guard is dropped.
    guards: Vec<Arc<()>>,
}

impl Drop for EdgeStore {
    /// Fails the test if a Durable Object exceeded a resource limit of the hosted platform, even if
    /// no client saw an error.
    fn drop(&mut self) {
        let log_text = self.log_text();
        let exceeded = log_text.lines().find(|line| line.contains(LIMIT_EXCEEDED_MESSAGE));
        assert!(exceeded.is_none() || std::thread::panicking(), "{exceeded:?}");
    }
}

impl EdgeStore {
    /// Starts a store with one or three members. It runs on a test-driven clock that almost stops
    /// while requests arrive, so that a slow machine causes no timeouts.
    ///
    /// # Errors
    /// If the store does not become healthy.
    pub async fn start(members: u8, secret: &str) -> Result<EdgeStore> {
        let mut store = EdgeStore::new(members, secret)?;
        store.restart().await?;
        Ok(store)
    }

    /// Like [`EdgeStore::start`] but with the real clock, for tests of Durable Object alarms, of
    /// clients that measure time, and of elections under continuous load.
    pub async fn start_in_real_time(members: u8, secret: &str) -> Result<EdgeStore> {
        let mut store = EdgeStore::new(members, secret)?;
        store.uses_real_clock = true;
        store.restart().await?;
        Ok(store)
    }

    /// Creates an empty store, which does not run until [`EdgeStore::restart`] is called.
    pub fn new(members: u8, secret: &str) -> Result<EdgeStore> {
        EdgeStore::with_app(
            &from_environment("CORACLE_EDGE_APP", "the built store")?,
            members,
            secret,
        )
    }

    /// Like [`EdgeStore::new`], with the Worker in the directory `app`.
    pub fn with_app(app: &Path, members: u8, secret: &str) -> Result<EdgeStore> {
        let workerd = from_environment("CORACLE_WORKERD", "workerd")?;
        let dir = TempDir::new()?;
        prepare(app, dir.path())?;
        Ok(EdgeStore {
            workerd,
            dir,
            port: free_port()?,
            members,
            secret: secret.to_owned(),
            env_vars: String::new(),
            process: None,
            uses_real_clock: false,
            guards: Vec::new(),
        })
    }

    /// The store's address, as `host:port`.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn client(&self) -> HttpClient {
        HttpClient::new(&self.address())
    }

    /// Sets the secret that clients must present. Takes effect at the next start.
    pub fn set_secret(&mut self, secret: &str) {
        secret.clone_into(&mut self.secret);
    }

    /// Sets the number of members. Takes effect at the next start.
    pub fn set_members(&mut self, members: u8) {
        self.members = members;
    }

    /// Sets an environment variable. Takes effect at the next start.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.env_vars += &format!("{name}={value}\n");
    }

    /// Kills the process without letting it shut down cleanly.
    pub fn kill(&mut self) {
        self.guards.clear();
        self.process = None;
    }

    /// Like [`EdgeStore::restart`], but does not wait until the store is healthy.
    pub fn launch(&mut self) -> Result<()> {
        self.kill();
        let variables = self.dir.path().join("variables");
        let mut text =
            format!("CORACLE_MEMBERS={}\nCORACLE_URL=http://{}\n", self.members, self.address());
        if !self.secret.is_empty() {
            text += &format!("CORACLE_SECRET={}\n", self.secret);
        }
        fs::write(&variables, text + &self.env_vars)?;
        let log = fs::File::options().create(true).append(true).open(self.log_path())?;
        let inspector = format!("127.0.0.1:{}", free_port()?);
        let mut command = Command::new(&self.workerd);
        command
            .args(["serve", "--experimental", "--env-file"])
            .arg(&variables)
            .arg(format!("--socket-addr=http={}", self.address()))
            .arg(format!("--inspector-addr={inspector}"))
            .arg("--data-dir")
            .arg(self.data_dir())
            .arg("--verbose")
            .arg(self.dir.path().join(CONFIG_FILE))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?);
        self.process = Some(ChildGuard(command.spawn().context("workerd does not start")?));
        for address in [&self.address(), &inspector] {
            eventually("workerd's port", || Ok(TcpStream::connect(address).is_ok()))?;
        }
        self.guards.push(heap::monitor(inspector, self.address(), log)?);
        if !self.uses_real_clock {
            self.guards.push(clock::drive(self.address())?);
        }
        Ok(())
    }

    /// Kills the process, if there is one, and starts it with the same data.
    ///
    /// # Errors
    /// If the store does not become healthy.
    pub async fn restart(&mut self) -> Result<()> {
        self.launch()?;
        // The first request starts the member. With several members, a leader must be elected too.
        let mut client = self.client();
        let is_healthy = async || Ok(client.get("/health").await?.status.is_success());
        eventually_async("a healthy store", is_healthy).await.with_context(|| self.log_text())
    }

    /// Injects a fault, one of the actions in `tests/src/edge/js/breakable.js`, into a member.
    ///
    /// # Errors
    /// If the runtime does not confirm the action.
    pub async fn inject_fault(&self, action: &str, member: u8) -> Result<()> {
        let reply = self.client().get(&format!("/test/{action}/{member}")).await?;
        ensure!(reply.text() == "ok", "{} {}: {}", reply.status, reply.text(), self.log_text());
        Ok(())
    }

    /// The resource usage of a member's object since the process started; see
    /// `tests/src/edge/js/breakable.js`.
    pub async fn usage(&self, member: u8) -> Result<Value> {
        Ok(self.client().get(&format!("/test/usage/{member}")).await?.json())
    }

    /// The directory that holds all files of this store.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The directory in which workerd stores the objects.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn log_path(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    /// The log output of the store and of workerd so far.
    pub fn log_text(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }
}
