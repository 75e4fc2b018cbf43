//! Reserves ports for processes, and ends the processes with the test.

use std::fs;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::ops::Range;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, Result};
use coracle_api::sync::Mutex;

use crate::programs;

/// The ports for servers. Linux takes those of outgoing connections from 32768 on, and the demo's
/// begin at 22379.
const PORTS: Range<u16> = 11_000..22_000;
/// A process reserves this many ports at a time.
const PORT_BLOCK: u16 = 100;

/// A free TCP port that no other test gets, in this process or another: the caller's server may not
/// listen there for some time, or restart.
pub fn free_port() -> Result<u16> {
    // The UDP socket on a block's first port reserves the block until the process ends.
    static BLOCKS: Mutex<Vec<(UdpSocket, Range<u16>)>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock();
    loop {
        // Binding would be no test: a process that another thread starts meanwhile holds the socket
        // for a moment, and the caller's server could fail.
        let is_free = |port: &u16| TcpStream::connect(("127.0.0.1", *port)).is_err();
        if let Some(port) = blocks.last_mut().and_then(|(_, ports)| ports.find(is_free)) {
            return Ok(port);
        }
        let block = PORTS.step_by(PORT_BLOCK.into()).find_map(|first| {
            Some((UdpSocket::bind(("127.0.0.1", first)).ok()?, first..first + PORT_BLOCK))
        });
        blocks.push(block.context("other tests have reserved all ports")?);
    }
}

/// The loopback address with a [`free_port`].
pub fn free_address() -> Result<SocketAddr> {
    Ok(SocketAddr::from(([127, 0, 0, 1], free_port()?)))
}

/// A process that is killed when it is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        // The process may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A command that runs Coracle under the name `etcd`, through a link in `folder`.
pub fn coracle_as_etcd(folder: &Path) -> Result<Command> {
    let link = folder.join("etcd");
    if !link.exists() {
        symlink(fs::canonicalize(programs::coracle()?)?, &link)?;
    }
    Ok(Command::new(link))
}
