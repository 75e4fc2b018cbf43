//! Chooses ports on loopback, for the demo and for embedded members.

use std::io;
use std::io::ErrorKind::{AddrInUse, PermissionDenied};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;

/// The range for random ports. It is below the ephemeral range, where an outgoing connection could
/// take the port of a crashed member.
const RANDOM_PORTS: Range<u16> = 23_000..32_000;
const MAX_ATTEMPTS: usize = 1_000;

/// A set of reserved ports. Each is reserved by holding the UDP port of the same number, so that
/// another demo or embedded member does not take the TCP port before its member has started.
#[derive(Default)]
pub struct ReservedPorts(Vec<UdpSocket>);

impl ReservedPorts {
    pub fn listen_on(&mut self, port: u16) -> io::Result<TcpListener> {
        let reserved = UdpSocket::bind((Ipv4Addr::LOCALHOST, port))?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        listener.set_nonblocking(true)?;
        self.0.push(reserved);
        Ok(listener)
    }

    /// Listens on a port that the user chose, even if its UDP port is taken.
    pub fn listen_on_chosen(&mut self, port: u16) -> io::Result<TcpListener> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        listener.set_nonblocking(true)?;
        self.0.extend(UdpSocket::bind((Ipv4Addr::LOCALHOST, port)));
        Ok(listener)
    }

    /// Listens on `preferred`, or on another port if that is in use.
    pub fn listen(&mut self, preferred: u16) -> io::Result<TcpListener> {
        self.listen_on(preferred).or_else(|_| self.listen_on_random_port())
    }

    pub fn listen_on_random_port(&mut self) -> io::Result<TcpListener> {
        let mut attempts =
            (0..MAX_ATTEMPTS).map(|_| self.listen_on(rand::random_range(RANDOM_PORTS)));
        let is_taken = |error: &io::Error| matches!(error.kind(), AddrInUse | PermissionDenied);
        let found = attempts.find(|attempt| !attempt.as_ref().is_err_and(is_taken));
        found.unwrap_or_else(|| Err(io::Error::other("127.0.0.1 has no free port")))
    }

    /// Reserves a free port for a member.
    pub fn reserve(&mut self) -> io::Result<u16> {
        Ok(self.listen_on_random_port()?.local_addr()?.port())
    }

    /// Reserves all of `ports` and returns true. If any is in use, reserves none and returns false.
    pub fn reserve_all(&mut self, ports: &[u16]) -> bool {
        let before = self.0.len();
        let are_free = ports.iter().all(|port| self.listen_on(*port).is_ok());
        if !are_free {
            self.0.truncate(before);
        }
        are_free
    }
}
