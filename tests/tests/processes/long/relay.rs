//! TCP relays in front of the members' peer ports, which disturb the traffic of one member.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until};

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
}

/// Shared by the relays of one cluster. Members are identified by their index.
#[derive(Default)]
pub(crate) struct Network {
    pub(crate) processes: OnceLock<Vec<u32>>,
    pub(crate) fault: OnceLock<(usize, LinkFault)>,
}

impl Network {
    /// Passes connections on to `port`, where `member` listens.
    pub(crate) async fn relay(self: Arc<Self>, listener: TcpListener, member: usize, port: u16) {
        while let Ok((near, _)) = listener.accept().await {
            // After an error the connection is closed, and the member dials again.
            tokio::spawn(self.clone().connect(near, member, port));
        }
    }

    async fn connect(self: Arc<Self>, near: TcpStream, member: usize, port: u16) -> Result<()> {
        if self.has(member, LinkFault::NotDialled) {
            return Ok(());
        }
        let (network, from, to) =
            (self.clone(), near.peer_addr()?.port(), near.local_addr()?.port());
        let Some(dialler) = spawn_blocking(move || network.dialler(from, to)).await? else {
            return Ok(());
        };
        let far = TcpStream::connect(("127.0.0.1", port)).await?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
        tokio::select! {
            ended = self.carry(near_in, far_out, [dialler, member], member) => ended,
            ended = self.carry(far_in, near_out, [member, dialler], member) => ended,
        }
    }

    /// Carries one direction of a connection that `acceptor` has accepted.
    async fn carry(
        &self,
        mut source: OwnedReadHalf,
        mut sink: OwnedWriteHalf,
        [from, to]: [usize; 2],
        acceptor: usize,
    ) -> Result<()> {
        let (queue, mut queued) = mpsc::channel::<(Instant, Vec<u8>)>(1024);
        let read = async move {
            let mut buffer = vec![0; 64 * 1024];
            loop {
                let count = source.read(&mut buffer).await?;
                if count == 0 || self.has(acceptor, LinkFault::NotDialled) {
                    return anyhow::Ok(());
                }
                let is_slow = self.has(from, LinkFault::Slow) || self.has(to, LinkFault::Slow);
                let due = Instant::now() + if is_slow { DELAY } else { Duration::ZERO };
                if !self.has(from, LinkFault::Mute) && !self.has(to, LinkFault::Deaf) {
                    queue.send((due, buffer[..count].to_vec())).await?;
                }
            }
        };
        let write = async {
            while let Some((due, bytes)) = queued.recv().await {
                sleep_until(due).await;
                sink.write_all(&bytes).await?;
            }
            Ok(())
        };
        tokio::try_join!(read, write).map(drop)
    }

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
