//! Relays between the demo's members, which can cut and delay a link.
//!
//! A member's peer URL is that of its relay. The first frame of a connection names both members,
//! and so the link. A cut link closes its connections and refuses new ones.

use std::io;
use std::net::Ipv4Addr;

use bytes::{Bytes, BytesMut};
use coracle_api::console::Link;
use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Duration, Instant, sleep, sleep_until, timeout};

use super::{MEMBERS, POLL};
use crate::platform::read_hello;

/// One direction of a connection holds at most this many reads of this size.
const QUEUE: usize = 512;
const READ_BYTES: usize = 16 << 10;
const HELLO_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
struct State {
    /// The ID of each member, or 0 until another one has dialled it.
    ids: [u64; MEMBERS],
    /// The links with a fault.
    links: Vec<Link>,
}

impl State {
    /// The link from the member with the ID `from` to the one at the index `to`.
    fn link(&self, from: u64, to: usize) -> Link {
        let from = self.ids.iter().position(|id| *id == from && from != 0);
        let ends = from.map(|from| ends(from, to));
        let found = self.links.iter().find(|link| Some((link.a, link.b)) == ends);
        found.copied().unwrap_or_default()
    }
}

/// The numbers of a link between the members at these indexes.
fn ends(one: usize, other: usize) -> (u8, u8) {
    (one.min(other) as u8 + 1, one.max(other) as u8 + 1)
}

/// The links between all members.
#[derive(Clone, Default)]
pub(super) struct Network(watch::Sender<State>);

impl Network {
    /// Relays the connections of each listener to the port at the same index.
    pub(super) fn start(
        listeners: Vec<std::net::TcpListener>,
        targets: [u16; MEMBERS],
    ) -> io::Result<Network> {
        let network = Network::default();
        for (index, listener) in listeners.into_iter().enumerate() {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(network.clone().accept(listener, index, targets[index]).boxed());
        }
        Ok(network)
    }

    pub(super) fn id(&self, index: usize) -> u64 {
        self.0.borrow().ids[index]
    }

    pub(super) fn links(&self) -> Vec<Link> {
        self.0.borrow().links.clone()
    }

    /// Changes the link between the members at two indexes.
    pub(super) fn change(&self, one: usize, other: usize, change: impl FnOnce(&mut Link)) {
        let (a, b) = ends(one, other);
        let sound = Link { a, b, ..Link::default() };
        self.0.send_modify(|State { links, .. }| {
            let mut link =
                links.extract_if(.., |it| (it.a, it.b) == (a, b)).next().unwrap_or(sound);
            change(&mut link);
            links.extend(Some(link).filter(|link| *link != sound));
        });
    }

    pub(super) fn heal(&self) {
        self.0.send_modify(|state| state.links.clear());
    }

    async fn accept(self, listener: TcpListener, to: usize, target: u16) {
        loop {
            match listener.accept().await {
                // An error ends the connection, which the members notice.
                Ok((stream, _)) => {
                    drop(tokio::spawn(self.clone().relay(stream, to, target).boxed()))
                }
                Err(_) => sleep(POLL).await,
            }
        }
    }

    async fn relay(self, mut caller: TcpStream, to: usize, target: u16) -> io::Result<()> {
        let (hello, first) = timeout(HELLO_LIMIT, read_hello(&mut caller)).await??;
        if hello.to != 0 {
            self.0.send_if_modified(|it| std::mem::replace(&mut it.ids[to], hello.to) != hello.to);
        }
        let mut state = self.0.subscribe();
        let relayed = async {
            let mut called = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
            caller.set_nodelay(true).and(called.set_nodelay(true))?;
            called.write_all(&first).await?;
            let (there, back) = (caller.split(), called.split());
            tokio::select! {
                ended = self.forward(there.0, back.1, (hello.from, to)) => ended,
                ended = self.forward(back.0, there.1, (hello.from, to)) => ended,
            }
        };
        tokio::select! {
            biased;
            _ = state.wait_for(|state| state.link(hello.from, to).is_cut) => Ok(()),
            ended = relayed => ended,
        }
    }

    /// Copies one direction of a connection, each read after the link's delay.
    async fn forward(
        &self,
        mut reader: ReadHalf<'_>,
        mut writer: WriteHalf<'_>,
        (from, to): (u64, usize),
    ) -> io::Result<()> {
        let (queue, mut queued) = mpsc::channel::<(Instant, Bytes)>(QUEUE);
        let read = async move {
            let mut buffer = BytesMut::zeroed(READ_BYTES);
            while let count @ 1.. = reader.read(&mut buffer).await? {
                // Fails only after the writer has failed.
                _ = queue.send((Instant::now(), Bytes::copy_from_slice(&buffer[..count]))).await;
            }
            io::Result::Ok(())
        };
        let mut state = self.0.subscribe();
        let write = async move {
            while let Some((at, bytes)) = queued.recv().await {
                // A change of the delay also applies to what is waiting.
                loop {
                    let delay = state.borrow_and_update().link(from, to).delay_ms;
                    let due = at + Duration::from_millis(delay.into());
                    if due <= Instant::now() {
                        break;
                    }
                    tokio::select! {
                        () = sleep_until(due) => {}
                        _ = state.changed() => {}
                    }
                }
                writer.write_all(&bytes).await?;
            }
            Ok(())
        };
        tokio::try_join!(read, write).map(drop)
    }
}
