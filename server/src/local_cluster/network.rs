//! Relays between the members, which can cut and delay a link.
//!
//! A member's peer URL is that of its relay. The first frame of a connection names both members,
//! and so the link.

use std::io;
use std::net::Ipv4Addr;

use futures_util::FutureExt;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Duration, sleep, timeout};

use super::POLL;
use super::pipe::{Passage, forward};
use crate::platform::{UNACKNOWLEDGED, read_hello};

const HELLO_LIMIT: Duration = Duration::from_secs(10);

/// How a link is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// Its connections close, and so do new ones. The members notice that immediately.
    Closed,
    /// Nothing arrives, as in a real network partition.
    Silent,
}

/// Both directions between two members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) cut: Option<Cut>,
    pub(crate) delay: Duration,
}

/// The faults that were injected into all links of a member.
#[derive(Clone, Copy, Default)]
struct Endpoint {
    /// 0 until another member has dialled it.
    id: u64,
    link: Link,
}

#[derive(Clone)]
struct State {
    members: Vec<Endpoint>,
    /// By the higher index, and then by the lower one.
    links: Vec<Vec<Link>>,
    /// Each increment closes the connections of the links that are cut at that time.
    resets: u64,
}

impl State {
    fn link(&self, one: usize, other: usize) -> Link {
        self.links[one.max(other)].get(one.min(other)).copied().unwrap_or_default()
    }

    fn change(&mut self, one: usize, other: usize, change: impl FnOnce(&mut Link)) {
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
pub(crate) struct Network(watch::Sender<State>);

impl Network {
    /// Relays the connections of each listener to the port at the same index.
    pub(super) fn start(
        listeners: Vec<std::net::TcpListener>,
        targets: &[u16],
    ) -> io::Result<Network> {
        let members = vec![Endpoint::default(); targets.len()];
        let links = (0..targets.len()).map(|index| vec![Link::default(); index]).collect();
        let network = Network(watch::Sender::new(State { members, links, resets: 0 }));
        for (index, listener) in listeners.into_iter().enumerate() {
            let listener = TcpListener::from_std(listener)?;
            tokio::spawn(network.clone().accept(listener, index, targets[index]).boxed());
        }
        Ok(network)
    }

    /// The member's ID, or 0 until another one has dialled it.
    pub(crate) fn id(&self, index: usize) -> u64 {
        self.0.borrow().members[index].id
    }

    /// A member's link to itself has no faults.
    pub(crate) fn link(&self, one: usize, other: usize) -> Link {
        self.0.borrow().link(one, other)
    }

    pub(crate) fn change(&self, one: usize, other: usize, change: impl FnOnce(&mut Link)) {
        self.0.send_modify(|state| state.change(one, other, change));
    }

    /// Changes all links of a member.
    pub(crate) fn change_member(&self, index: usize, change: impl Fn(&mut Link)) {
        self.0.send_modify(|state| {
            change(&mut state.members[index].link);
            (0..state.members.len()).for_each(|other| state.change(index, other, &change));
        });
    }

    /// Heals a member's links, except for the faults of the members at their other ends.
    pub(crate) fn heal_member(&self, index: usize) {
        self.0.send_modify(|state| {
            state.members[index].link = Link::default();
            for (other, Endpoint { link, .. }) in state.members.clone().into_iter().enumerate() {
                state.change(index, other, |own| *own = link);
            }
        });
    }

    pub(crate) fn heal(&self) {
        self.0.send_modify(|state| {
            state.members.iter_mut().for_each(|member| member.link = Link::default());
            state.links.iter_mut().flatten().for_each(|link| *link = Link::default());
        });
    }

    /// Closes the connections of the links that have a fault, so that the bytes which they hold
    /// never arrive.
    pub(crate) async fn discard_held(&self) {
        self.0.send_modify(|state| state.resets += 1);
        // The relays run on this thread, and must see the faults before these are healed.
        sleep(Duration::from_millis(1)).await;
    }

    async fn accept(self, listener: TcpListener, to: usize, target: u16) {
        loop {
            match listener.accept().await {
                // An error closes the connection, which the members notice.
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
            let learn = |it: &mut State| std::mem::replace(&mut it.members[to].id, hello.to);
            self.0.send_if_modified(|state| learn(state) != hello.to);
        }
        let link = |state: &State| state.link_from(hello.from, to);
        let passage = |state: &State| match link(state) {
            Link { cut: None, delay } => Passage::Open { delay },
            // The member's kernel would give up after this time.
            Link { cut: Some(_), .. } => Passage::Held { limit: Some(UNACKNOWLEDGED) },
        };
        let relayed = async {
            let mut state = self.0.subscribe();
            _ = timeout(UNACKNOWLEDGED, state.wait_for(|state| link(state).cut.is_none())).await?;
            let mut called = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await?;
            caller.set_nodelay(true).and(called.set_nodelay(true))?;
            called.write_all(&first).await?;
            let (there, back) = (caller.split(), called.split());
            tokio::select! {
                ended = forward(there.0, back.1, state.clone(), passage) => ended,
                ended = forward(back.0, there.1, state, passage) => ended,
            }
        };
        let mut state = self.0.subscribe();
        let mut resets = state.borrow().resets;
        let is_closed = |state: &State| {
            let is_reset = std::mem::replace(&mut resets, state.resets) != state.resets;
            link(state).cut == Some(Cut::Closed) || (is_reset && link(state) != Link::default())
        };
        tokio::select! {
            biased;
            _ = state.wait_for(is_closed) => Ok(()),
            ended = relayed => ended,
        }
    }
}
