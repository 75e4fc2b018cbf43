//! Network fault injection for one member, through relays in front of the members' peer ports.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_tests::relay::{Delivery, Direction, LinkPolicy};

/// The delay of a slow link in each direction. A round trip exceeds the election timeout.
const SLOW_LINK_DELAY: Duration = Duration::from_millis(600);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkFault {
    /// All traffic to the member is dropped.
    DropInbound,
    /// All traffic from the member is dropped.
    DropOutbound,
    /// Incoming connections to the member's peer port are closed; its outgoing connections work.
    RejectInbound,
    Slow,
    /// All traffic between the member and the member with this index is dropped.
    PartitionedFrom(usize),
}

/// Fault state shared by the relays of one cluster. Members are identified by their index.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) processes: OnceLock<Vec<u32>>,
    pub(crate) fault: OnceLock<(usize, LinkFault)>,
}

/// The links that carry connections to the peer port of `member`.
pub(crate) struct InboundLinks {
    pub(crate) network: Arc<Network>,
    pub(crate) member: usize,
}

impl LinkPolicy for InboundLinks {
    type Client = usize;

    fn accept(&self, connection: &TcpStream) -> Option<usize> {
        if self.network.has_fault(self.member, LinkFault::RejectInbound) {
            return None;
        }
        let from = connection.peer_addr().ok()?.port();
        self.network.connecting_member(from, connection.local_addr().ok()?.port())
    }

    fn handshake_delay(&self) -> Duration {
        Duration::ZERO
    }

    fn delivery(&self, caller: usize, direction: Direction) -> Delivery {
        let network = &self.network;
        let (from, to) = match direction {
            Direction::ToTarget => (caller, self.member),
            Direction::ToClient => (self.member, caller),
        };
        if network.has_fault(self.member, LinkFault::RejectInbound) {
            Delivery::Disconnected
        } else if network.has_fault(from, LinkFault::DropOutbound)
            || network.has_fault(to, LinkFault::DropInbound)
            || network.has_fault(from, LinkFault::PartitionedFrom(to))
            || network.has_fault(to, LinkFault::PartitionedFrom(from))
        {
            Delivery::Dropped
        } else if network.has_fault(from, LinkFault::Slow) || network.has_fault(to, LinkFault::Slow)
        {
            Delivery::Delayed(SLOW_LINK_DELAY)
        } else {
            Delivery::Delayed(Duration::ZERO)
        }
    }
}

impl Network {
    fn has_fault(&self, member: usize, fault: LinkFault) -> bool {
        self.fault.get() == Some(&(member, fault))
    }

    /// Returns the member whose process has connected from port `from` to port `to`.
    fn connecting_member(&self, from: u16, to: u16) -> Option<usize> {
        // Each row has a socket's local address, its remote address and, seven columns later, its
        // inode.
        let host = u32::from_ne_bytes([127, 0, 0, 1]);
        let ends = format!("{host:08X}:{from:04X} {host:08X}:{to:04X}");
        let mut rows =
            BufReader::new(File::open("/proc/net/tcp").ok()?).lines().map_while(Result::ok);
        let row = rows.find(|row| row.contains(&ends))?;
        let socket = format!("socket:[{}]", row.split_whitespace().nth(9)?);
        self.processes.get()?.iter().position(|process| {
            let files = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
            let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok());
            targets.any(|target| target.as_os_str() == socket.as_str())
        })
    }
}
