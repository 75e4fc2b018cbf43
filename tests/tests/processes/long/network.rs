//! Tells the relays in front of the members' peer ports how to disturb the traffic of one member.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coracle_tests::relay::{Direction, Links, Passage};

/// The delay of a slow link in each direction. A round trip exceeds the election timeout.
const DELAY: Duration = Duration::from_millis(600);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkFault {
    /// The member receives nothing.
    Deaf,
    /// Nothing that it sends arrives.
    Mute,
    /// Connections to its peer port are closed; its own connections work.
    NotDialled,
    Slow,
    /// Nothing passes between it and this other member.
    Apart(usize),
}

/// Shared by the relays of one cluster. Members are identified by their index.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) processes: OnceLock<Vec<u32>>,
    pub(crate) fault: OnceLock<(usize, LinkFault)>,
}

/// The links that lead to the peer port of `member`.
pub(crate) struct LinksTo {
    pub(crate) network: Arc<Network>,
    pub(crate) member: usize,
}

impl Links for LinksTo {
    type Caller = usize;

    fn accept(&self, connection: &TcpStream) -> Option<usize> {
        if self.network.has(self.member, LinkFault::NotDialled) {
            return None;
        }
        let from = connection.peer_addr().ok()?.port();
        self.network.dialler(from, connection.local_addr().ok()?.port())
    }

    fn handshake(&self) -> Duration {
        Duration::ZERO
    }

    fn passage(&self, caller: usize, direction: Direction) -> Passage {
        let network = &self.network;
        let (from, to) = match direction {
            Direction::ToTarget => (caller, self.member),
            Direction::ToCaller => (self.member, caller),
        };
        if network.has(self.member, LinkFault::NotDialled) {
            Passage::Cut
        } else if network.has(from, LinkFault::Mute)
            || network.has(to, LinkFault::Deaf)
            || network.has(from, LinkFault::Apart(to))
            || network.has(to, LinkFault::Apart(from))
        {
            Passage::Lost
        } else if network.has(from, LinkFault::Slow) || network.has(to, LinkFault::Slow) {
            Passage::Delayed(DELAY)
        } else {
            Passage::Delayed(Duration::ZERO)
        }
    }
}

impl Network {
    fn has(&self, member: usize, fault: LinkFault) -> bool {
        self.fault.get() == Some(&(member, fault))
    }

    /// The member whose process has connected from port `from` to port `to`.
    fn dialler(&self, from: u16, to: u16) -> Option<usize> {
        // The table has each socket's own end, its other end, and seven columns later its inode.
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
