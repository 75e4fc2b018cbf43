//! Runs `xtask/serve`, which serves one directory, such as the site, on localhost. Any other web
//! server can serve the site too.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Stdio};

use anyhow::{Context, Result, bail};

use crate::build;

/// A running file server. Dropping it frees its port.
pub(crate) struct FileServer {
    pub(crate) address: SocketAddr,
    process: Child,
}

impl FileServer {
    /// Serves `directory` on this port of 127.0.0.1, or on any free one if it is 0.
    pub(crate) fn start(directory: &Path, port: u16) -> Result<FileServer> {
        let mut command = build::file_server()?;
        command.arg(directory).arg(port.to_string());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().context("the file server does not start")?;
        let output = BufReader::new(process.stdout.take().context("no output")?);
        let Some(address) = output.lines().next() else {
            let error = process.wait_with_output()?.stderr;
            bail!("{}", String::from_utf8_lossy(&error).trim().trim_start_matches("Error: "));
        };
        Ok(FileServer { address: address?.parse()?, process })
    }

    /// Prints the address, and serves until Ctrl-C.
    pub(crate) fn run(mut self) -> Result<()> {
        println!("\nhttp://{}/ until Ctrl-C", self.address);
        // `wait` would close the input, which stops the server.
        let _input = self.process.stdin.take();
        bail!("the file server has stopped: {}", self.process.wait()?)
    }
}

impl Drop for FileServer {
    fn drop(&mut self) {
        // Ignore the errors, which mean that the process has already exited.
        _ = self.process.kill();
        _ = self.process.wait();
    }
}
