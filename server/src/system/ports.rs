//! Chooses ports on loopback, for the demo and for embedded members.

use std::io;
use std::io::ErrorKind::{AddrInUse, PermissionDenied};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

/// Below the ports that systems give to outgoing connections, one of which could otherwise take the
/// port of a crashed member.
const OTHERS: Range<u16> = 23_000..32_000;
const ATTEMPTS: usize = 1_000;

/// Reserved ports. It holds the UDP port of each number, so that another demo or embedded member
/// does not take a TCP port that is free until its member has started.
#[derive(Default)]
pub(crate) struct Ports(Vec<UdpSocket>);

impl Ports {
    pub(crate) fn listen_on(&mut self, port: u16) -> io::Result<TcpListener> {
        let reserved = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        listener.set_nonblocking(true)?;
        self.0.push(reserved);
        Ok(listener)
    }

    /// Listens on `usual`, or on another port if that is in use.
    pub(crate) fn listen(&mut self, usual: u16) -> io::Result<TcpListener> {
        self.listen_on(usual).or_else(|_| self.listen_anywhere())
    }

    pub(crate) fn listen_anywhere(&mut self) -> io::Result<TcpListener> {
        let mut attempts = (0..ATTEMPTS).map(|_| self.listen_on(rand::random_range(OTHERS)));
        let is_taken = |error: &io::Error| matches!(error.kind(), AddrInUse | PermissionDenied);
        let found = attempts.find(|attempt| !attempt.as_ref().is_err_and(is_taken));
        found.unwrap_or_else(|| Err(io::Error::other("127.0.0.1 has no free port")))
    }

    /// A port for a member.
    pub(crate) fn reserve(&mut self) -> io::Result<u16> {
        Ok(self.listen_anywhere()?.local_addr()?.port())
    }

    /// Whether all of `ports` are free, and now reserved. Otherwise none is reserved.
    pub(crate) fn reserve_all(&mut self, ports: &[u16]) -> bool {
        let before = self.0.len();
        let are_free = ports.iter().all(|port| self.listen_on(*port).is_ok());
        if !are_free {
            self.0.truncate(before);
        }
        are_free
    }
}
