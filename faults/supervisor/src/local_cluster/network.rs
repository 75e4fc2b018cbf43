//! Relays between the members, which can partition or delay each link.
//!
//! A member advertises its relay as its peer URL. The first frame of a connection names both
//! members, which identifies the link.

use std::io;
use std::net::Ipv4Addr;

use coracle_server::platform::{ACK_TIMEOUT, read_hello};
use futures_util::FutureExt;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Duration, sleep, timeout};

use super::POLL_INTERVAL;
use super::pipe::{Delivery, forward};

const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// How a partitioned link behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartitionMode {
    /// The link's connections are closed, including new ones. The members notice that immediately.
    Closed,
    /// Nothing arrives, as in a real network partition.
    Silent,
}

/// The faults on the link between two members, in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) partition: Option<PartitionMode>,
    pub(crate) delay: Duration,
}

/// A member's ID, and the faults that were injected into all of its links.
#[derive(Clone, Copy, Default)]
struct Endpoint {
    /// The member's ID, or 0 until another member has dialled it.
    id: u64,
    link: Link,
}

#[derive(Clone)]
struct NetworkState {
    members: Vec<Endpoint>,
    /// A triangular matrix of links, indexed by the higher member index and then the lower.
    links: Vec<Vec<Link>>,
    /// A counter. Incrementing it closes the connections of all currently partitioned links.
    resets: u64,
}

impl NetworkState {
    fn link(&self, one: usize, other: usize) -> Link {
        self.links[one.max(other)].get(one.min(other)).copied().unwrap_or_default()
    }

    fn update_link(&mut self, one: usize, other: usize, change: impl FnOnce(&mut Link)) {
        self.links[one.max(other)].get_mut(one.min(other)).map(change);
    }

    /// The link from the member with the ID `from` to the one at the index `to`.
    fn link_from(&self, from: u64, to: usize) -> Link {
        let from = self.members.iter().position(|member| member.id == from && from != 0);
        from.map(|from| self.link(from, to)).unwrap_or_default()
    }
}

/// The links between all members, by their indexes.
#[derive(Clone)]
pub(crate) struct Network(watch::Sender<NetworkState>);

impl Network {
    /// Relays the connections of each listener to the port at the same index.
    pub(super) fn start(
        listeners: Vec<std::net::TcpListener>,
        targets: &[u16],
    ) -> io::Result<Network> {
        let members = vec![Endpoint::default(); targets.len()];
        let links = (0..targets.len()).map(|index| vec![Link::default(); index]).collect();
        let network = Network(watch::Sender::new(NetworkState { members, links, resets: 0 }));
        for (index, listener) in listeners.into_iter().enumerate() {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(network.clone().accept(listener, index, targets[index]).boxed());
        }
        Ok(network)
    }

    /// The member's ID, or 0 until another member has dialled it.
    pub(crate) fn id(&self, index: usize) -> u64 {
        self.0.borrow().members[index].id
    }

    /// The faults on the link between two members. A member's link to itself has none.
    pub(crate) fn link(&self, one: usize, other: usize) -> Link {
        self.0.borrow().link(one, other)
    }

    pub(crate) fn update_link(&self, one: usize, other: usize, change: impl FnOnce(&mut Link)) {
        self.0.send_modify(|state| state.update_link(one, other, change));
    }

    /// Applies `change` to all links of a member.
    pub(crate) fn update_member_links(&self, index: usize, change: impl Fn(&mut Link)) {
        self.0.send_modify(|state| {
            change(&mut state.members[index].link);
            (0..state.members.len()).for_each(|other| state.update_link(index, other, &change));
        });
    }

    /// Heals a member's links, except for faults that were injected into the members at their other
    /// ends.
    pub(crate) fn heal_member(&self, index: usize) {
        self.0.send_modify(|state| {
            state.members[index].link = Link::default();
            for (other, Endpoint { link, .. }) in state.members.clone().into_iter().enumerate() {
                state.update_link(index, other, |own| *own = link);
            }
        });
    }

    pub(crate) fn heal(&self) {
        self.0.send_modify(|state| {
            state.members.iter_mut().for_each(|member| member.link = Link::default());
            state.links.iter_mut().flatten().for_each(|link| *link = Link::default());
        });
    }

    /// Closes the connections of the faulty links, so that their buffered bytes never arrive.
    pub(crate) async fn discard_buffered(&self) {
        self.0.send_modify(|state| state.resets += 1);
        // Yield to the relays, which run on this thread and must see the faults before they are
        // healed.
        sleep(Duration::from_millis(1)).await;
    }

    async fn accept(self, listener: TcpListener, to: usize, target: u16) {
        loop {
            match listener.accept().await {
                // An error closes the connection, which the members notice.
                Ok((stream, _)) => {
                    drop(tokio::spawn(self.clone().relay(stream, to, target).boxed()))
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn relay(self, mut caller: TcpStream, to: usize, target: u16) -> io::Result<()> {
        let (hello, first) = timeout(HELLO_TIMEOUT, read_hello(&mut caller)).await??;
        if hello.to != 0 {
            let learn = |it: &mut NetworkState| std::mem::replace(&mut it.members[to].id, hello.to);
            self.0.send_if_modified(|state| learn(state) != hello.to);
        }
        let link = |state: &NetworkState| state.link_from(hello.from, to);
        let delivery = |state: &NetworkState| match link(state) {
            Link { partition: None, delay } => Delivery::Open { delay },
            // The member's kernel would drop the connection after this long without an
            // acknowledgement.
            Link { partition: Some(_), .. } => Delivery::Held { limit: Some(ACK_TIMEOUT) },
        };
        let relayed = async {
            let mut state = self.0.subscribe();
            _ = timeout(ACK_TIMEOUT, state.wait_for(|state| link(state).partition.is_none()))
                .await?;
            let mut callee = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
            caller.set_nodelay(true).and(callee.set_nodelay(true))?;
            callee.write_all(&first).await?;
            let (caller_halves, callee_halves) = (caller.split(), callee.split());
            tokio::select! {
                ended = forward(caller_halves.0, callee_halves.1, state.clone(), delivery) => ended,
                ended = forward(callee_halves.0, caller_halves.1, state, delivery) => ended,
            }
        };
        let mut state = self.0.subscribe();
        let mut resets = state.borrow().resets;
        let is_closed = |state: &NetworkState| {
            let is_reset = std::mem::replace(&mut resets, state.resets) != state.resets;
            link(state).partition == Some(PartitionMode::Closed)
                || (is_reset && link(state) != Link::default())
        };
        tokio::select! {
            biased;
            _ = state.wait_for(is_closed) => Ok(()),
            ended = relayed => ended,
        }
    }
}
