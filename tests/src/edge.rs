//! A store at the edge: Durable Objects, run by the real `workerd`.
//!
//! The step `edge` of `cargo xtask test` says where both are: `CORACLE_EDGE_APP` is the folder that
//! is deployed, `CORACLE_WORKERD` the program.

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
use crate::running::{Running, free_port};
use crate::wait::{eventually, eventually_async};

/// The script that is run: the deployed one, with ways to end its objects.
const SCRIPT: &str = include_str!("edge/js/breakable.js");
/// The limits that it enforces, and the words with which it reports that one was passed.
const LIMITS: &str = include_str!("edge/js/hosted.js");
const EXCEEDED: &str = "hosted limit exceeded";
const CLOCK: &str = include_str!("edge/js/clock.js");
const CONFIGURATION: &str = "wrangler.json";

/// Puts into `folder` what is deployed from `app`, and the script around it.
fn prepare(app: &Path, folder: &Path) -> Result<()> {
    for name in ["worker.js", "coracle.wasm"] {
        symlink(fs::canonicalize(app.join(name))?, folder.join(name))?;
    }
    fs::write(folder.join("breakable.js"), SCRIPT)?;
    fs::write(folder.join("hosted.js"), LIMITS)?;
    fs::write(folder.join("clock.js"), CLOCK)?;
    let text = fs::read_to_string(app.join(CONFIGURATION))?;
    let mut configuration: Value = serde_json::from_str(&text)?;
    configuration["main"] = "breakable.js".into();
    let flags = configuration["compatibility_flags"].as_array_mut().context("there are flags")?;
    flags.push("unsafe_module".into());
    Ok(fs::write(folder.join(CONFIGURATION), configuration.to_string())?)
}

/// A store whose process may be killed and started again.
pub struct EdgeStore {
    workerd: PathBuf,
    /// What is deployed, its data, its variables, and what it says.
    folder: TempDir,
    port: u16,
    members: u8,
    secret: String,
    /// Further variables, one in each line.
    variables: String,
    process: Option<Running>,
    is_in_real_time: bool,
    /// The threads that watch the heap and move the clock run until these are dropped.
    guards: Vec<Arc<()>>,
}

impl Drop for EdgeStore {
    /// Fails the test if an object has passed a hosted limit, even if clients did not notice.
    fn drop(&mut self) {
        let said = self.said();
        let exceeded = said.lines().find(|line| line.contains(EXCEEDED));
        assert!(exceeded.is_none() || std::thread::panicking(), "{exceeded:?}");
    }
}

impl EdgeStore {
    /// Starts a store of one member or three. Its clock nearly stops while it works.
    ///
    /// # Errors
    /// If it does not answer.
    pub async fn start(members: u8, secret: &str) -> Result<EdgeStore> {
        let mut store = EdgeStore::new(members, secret)?;
        store.restart().await?;
        Ok(store)
    }

    /// Like [`EdgeStore::start`] with the platform's clock, for tests of alarms, of clients that
    /// measure time, and of elections under continuous load.
    pub async fn start_in_real_time(members: u8, secret: &str) -> Result<EdgeStore> {
        let mut store = EdgeStore::new(members, secret)?;
        store.is_in_real_time = true;
        store.restart().await?;
        Ok(store)
    }

    /// A store without data that does not run until [`EdgeStore::restart`] is called.
    pub fn new(members: u8, secret: &str) -> Result<EdgeStore> {
        EdgeStore::of_app(
            &from_environment("CORACLE_EDGE_APP", "the built store")?,
            members,
            secret,
        )
    }

    /// Like [`EdgeStore::new`], with the Worker in the folder `app`.
    pub fn of_app(app: &Path, members: u8, secret: &str) -> Result<EdgeStore> {
        let workerd = from_environment("CORACLE_WORKERD", "workerd")?;
        let folder = TempDir::new()?;
        prepare(app, folder.path())?;
        Ok(EdgeStore {
            workerd,
            folder,
            port: free_port()?,
            members,
            secret: secret.to_owned(),
            variables: String::new(),
            process: None,
            is_in_real_time: false,
            guards: Vec::new(),
        })
    }

    /// `host:port`
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn client(&self) -> HttpClient {
        HttpClient::new(&self.address())
    }

    /// What clients have to know from the next start on.
    pub fn set_secret(&mut self, secret: &str) {
        secret.clone_into(&mut self.secret);
    }

    /// How many members are deployed from the next start on.
    pub fn set_members(&mut self, members: u8) {
        self.members = members;
    }

    /// Sets a variable from the next start on.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables += &format!("{name}={value}\n");
    }

    /// Ends the process as a power switch would, as far as a process can tell.
    pub fn kill(&mut self) {
        self.guards.clear();
        self.process = None;
    }

    /// Like [`EdgeStore::restart`], but does not wait until the store is healthy.
    pub fn launch(&mut self) -> Result<()> {
        self.kill();
        let variables = self.folder.path().join("variables");
        let text = format!(
            "CORACLE_SECRET={}\nCORACLE_MEMBERS={}\nCORACLE_URL=http://{}\n",
            self.secret,
            self.members,
            self.address()
        );
        fs::write(&variables, text + &self.variables)?;
        let log = fs::File::options().create(true).append(true).open(self.log())?;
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
            .arg(self.folder.path().join(CONFIGURATION))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?);
        self.process = Some(Running(command.spawn().context("workerd does not start")?));
        for address in [&self.address(), &inspector] {
            eventually("workerd's port", || Ok(TcpStream::connect(address).is_ok()))?;
        }
        self.guards.push(heap::watch(inspector, self.address(), log)?);
        if !self.is_in_real_time {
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
        // The first request starts the member; several have a leader to elect.
        let mut client = self.client();
        let is_healthy = async || Ok(client.get("/health").await?.status.is_success());
        eventually_async("a healthy store", is_healthy).await.with_context(|| self.said())
    }

    /// Applies an action from `tests/src/edge/js/breakable.js` to a member.
    ///
    /// # Errors
    /// If the runtime does not do it.
    pub async fn treat(&self, how: &str, member: u8) -> Result<()> {
        let reply = self.client().get(&format!("/test/{how}/{member}")).await?;
        ensure!(reply.text() == "ok", "{} {}: {}", reply.status, reply.text(), self.said());
        Ok(())
    }

    /// What a member's object has used since the process started; see
    /// `tests/src/edge/js/breakable.js`.
    pub async fn usage(&self, member: u8) -> Result<Value> {
        Ok(self.client().get(&format!("/test/usage/{member}")).await?.json())
    }

    /// The folder of everything that is this store's.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The folder in which workerd stores the objects.
    pub fn data_dir(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("log")
    }

    /// What the store and its runtime have said so far.
    pub fn said(&self) -> String {
        fs::read_to_string(self.log()).unwrap_or_default()
    }
}
