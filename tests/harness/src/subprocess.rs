//! Reserves ports for child processes, and kills the processes when the test ends.

use std::fs;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::ops::Range;
use std::os::fd::FromRawFd;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command};
use std::ptr::null_mut;

use anyhow::{Context, Result};
use coracle_api::sync::Mutex;

use crate::programs;

/// The ports for servers. Linux's ephemeral ports start at 32768, and the demo's ports at 22379.
const PORTS: Range<u16> = 11_000..22_000;
/// A process reserves this many ports at a time.
const PORT_BLOCK_SIZE: u16 = 100;

/// A free TCP port that is reserved against all other tests, in this process or another. It stays
/// reserved while the caller's server has not started yet or is restarting.
pub fn free_port() -> Result<u16> {
    // The UDP socket on a block's first port reserves the block until the process exits.
    static BLOCKS: Mutex<Vec<(UdpSocket, Range<u16>)>> = Mutex::new(Vec::new());
    let mut blocks = BLOCKS.lock();
    loop {
        // Probes by connecting, not by binding: a process that another thread forks meanwhile would
        // briefly inherit the bound socket, and the caller's server could fail to bind.
        let is_free = |port: &u16| TcpStream::connect(("127.0.0.1", *port)).is_err();
        if let Some(port) = blocks.last_mut().and_then(|(_, ports)| ports.find(is_free)) {
            return Ok(port);
        }
        let block = PORTS.step_by(PORT_BLOCK_SIZE.into()).find_map(|first| {
            Some((UdpSocket::bind(("127.0.0.1", first)).ok()?, first..first + PORT_BLOCK_SIZE))
        });
        blocks.push(block.context("other tests have reserved all ports")?);
    }
}

/// The loopback address with a [`free_port`].
pub fn free_address() -> Result<SocketAddr> {
    Ok(SocketAddr::from(([127, 0, 0, 1], free_port()?)))
}

/// A child process that is killed on drop.
pub struct ChildGuard(pub Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Makes `command` start with the default actions of `SIGINT` and `SIGQUIT`. A shell script's
/// background jobs inherit both as ignored, and Coracle respects that.
pub fn restore_keyboard_signals(command: &mut Command) -> &mut Command {
    // SAFETY: `signal` is async-signal-safe, and takes only integers.
    unsafe {
        command.pre_exec(|| {
            libc::signal(libc::SIGINT, libc::SIG_DFL);
            libc::signal(libc::SIGQUIT, libc::SIG_DFL);
            Ok(())
        })
    }
}

/// Makes `command` the leader of a session with a new pseudoterminal, and returns its keyboard.
pub fn attach_terminal(command: &mut Command) -> Result<fs::File> {
    let (mut master, mut slave) = (0, 0);
    // SAFETY: the call fills the two descriptors, which nothing else owns.
    let (keyboard, terminal) = unsafe {
        let opened = libc::openpty(&mut master, &mut slave, null_mut(), null_mut(), null_mut());
        anyhow::ensure!(opened == 0, "openpty: {}", std::io::Error::last_os_error());
        (fs::File::from_raw_fd(master), fs::File::from_raw_fd(slave))
    };
    command
        .stdin(terminal.try_clone()?)
        .stdout(terminal.try_clone()?)
        .stderr(terminal.try_clone()?);
    // SAFETY: the calls are async-signal-safe, and take only integers.
    unsafe {
        restore_keyboard_signals(command).pre_exec(|| {
            libc::signal(libc::SIGTSTP, libc::SIG_DFL);
            libc::setsid();
            libc::ioctl(0, libc::TIOCSCTTY, 0);
            Ok(())
        });
    }
    // Unlike the original, the copy is not inherited.
    Ok(keyboard.try_clone()?)
}

/// A command that runs Coracle under the name `etcd`, through a symlink in `dir`.
pub fn coracle_as_etcd(dir: &Path) -> Result<Command> {
    let link = dir.join("etcd");
    if !link.exists() {
        symlink(fs::canonicalize(programs::coracle()?)?, &link)?;
    }
    Ok(Command::new(link))
}
