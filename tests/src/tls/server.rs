//! A server whose client URL has any scheme.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tempfile::TempDir;

use crate::cluster::{Kind, http_get};
use crate::running::free_port;

const START_DEADLINE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);

/// A running server, which is killed when this value is dropped.
pub struct Server {
    /// `host:port`, or the path of the socket.
    pub address: String,
    folder: TempDir,
    metrics: String,
    command: Command,
    child: Child,
}

impl Server {
    /// Starts `kind` with a client URL of `scheme` (`both` means http and https), and waits until
    /// it is healthy. `flags` are separated by spaces; in them, `$STORE` stands for the data
    /// directory.
    pub fn start(kind: Kind, scheme: &str, flags: &str) -> Result<Server> {
        let folder = TempDir::with_prefix("coracle-tls-")?;
        let [client, peer, metrics] = ports()?;
        let address = match scheme {
            "unix" | "unixs" => folder.path().join("etcd.sock").to_string_lossy().into_owned(),
            _ => format!("127.0.0.1:{client}"),
        };
        let url = match scheme {
            "both" => format!("http://{address},https://{address}"),
            _ => format!("{scheme}://{address}"),
        };
        // etcd 3.5 does not accept unix sockets in `--advertise-client-urls`.
        let advertised = format!("http://127.0.0.1:{client}");
        let peer_url = format!("http://127.0.0.1:{peer}");
        let metrics_url = format!("http://127.0.0.1:{metrics}");
        let log = File::create(folder.path().join("log"))?;
        let data = folder.path().join("data");
        let mut command = kind.command()?;
        command
            .args(["--name=one", "--data-dir"])
            .arg(&data)
            .args(["--listen-client-urls", &url, "--advertise-client-urls", &advertised])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &format!("one={peer_url}")])
            .args(["--listen-metrics-urls", &metrics_url])
            .args(flags.replace("$STORE", &data.to_string_lossy()).split_whitespace())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let child = command.spawn()?;
        let metrics = format!("127.0.0.1:{metrics}");
        let mut server = Server { address, folder, metrics, command, child };
        server.wait_healthy()?;
        Ok(server)
    }

    fn wait_healthy(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_DEADLINE;
        let is_healthy = |body: String| body.contains("\"health\":\"true\"");
        while !http_get(&self.metrics, "/health").is_ok_and(is_healthy) {
            if let Some(status) = self.child.try_wait()? {
                bail!("the server exited with {status}:\n{}", self.log());
            }
            if Instant::now() > deadline {
                bail!("the server is not healthy:\n{}", self.log());
            }
            thread::sleep(POLL);
        }
        Ok(())
    }

    /// The process id, for measurements.
    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// The server's log.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// `text` with `$STORE` replaced by the data directory.
    pub fn fill(&self, text: &str) -> String {
        text.replace("$STORE", &self.folder.path().join("data").to_string_lossy())
    }

    /// Starts the server again with the same command, after it was killed.
    pub fn restart(&mut self) -> Result<()> {
        self.child = self.command.spawn()?;
        self.wait_healthy()
    }

    /// Kills the server with SIGKILL.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The test has ended, so an error is of no consequence.
        let _ = self.kill();
    }
}

/// Starts a server that must reject its flags; returns its error message.
pub fn refusal(kind: Kind, flags: &[&str]) -> Result<String> {
    let mut command: Command = kind.command()?;
    let folder = TempDir::with_prefix("coracle-tls-")?;
    let [client, peer, _] = ports()?;
    let url = format!("https://127.0.0.1:{client}");
    let output = command
        .args(["--listen-client-urls", &url, "--advertise-client-urls", &url, "--data-dir"])
        .arg(folder.path())
        .args(["--listen-peer-urls", &format!("http://127.0.0.1:{peer}")])
        .args(flags)
        .output()?;
    if output.status.success() {
        bail!("it started with {flags:?}");
    }
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn ports() -> Result<[u16; 3]> {
    Ok([free_port()?, free_port()?, free_port()?])
}
