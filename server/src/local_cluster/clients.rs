//! Relays between the clients and the members. Each copy of a program has one for each member.
//!
//! They copy bytes without understanding them, so a frozen member answers no ping. A relay listens
//! only while its member serves, so a crashed member refuses connections.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coracle_core::sync::Mutex;
use futures_util::FutureExt;
use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::sleep;

use super::POLL;
use super::members::{Member, Stage, url};
use super::pipe::{Passage, READ_BYTES, forward};
use super::traffic::Traffic;

/// How long a closed connection's source port still identifies its copy. The member reports calls
/// on another socket, so a report can arrive after the connection has closed.
const LATE_REPORTS: Duration = Duration::from_secs(1);

/// The faults between one copy and one member.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) is_cut_off: bool,
    /// Like a cut, for the moment that a compaction takes.
    pub(crate) is_suspended: bool,
    pub(crate) delay: Duration,
}

impl Path {
    fn passage(&self) -> Passage {
        match self.is_cut_off || self.is_suspended {
            true => Passage::Held { limit: None },
            false => Passage::Open { delay: self.delay },
        }
    }
}

pub(crate) struct Relay {
    pub(crate) copy: usize,
    pub(crate) member: usize,
    pub(crate) port: u16,
    target: u16,
    path: watch::Sender<Path>,
    /// Each open connection has a receiver, and closes when the value becomes true.
    closing: Mutex<watch::Sender<bool>>,
    is_listening: AtomicBool,
    traffic: Arc<Traffic>,
}

/// The relays of all copies.
pub(crate) struct Clients {
    relays: Vec<Arc<Relay>>,
    pub(crate) copies: usize,
    pub(crate) traffic: Arc<Traffic>,
}

impl Clients {
    /// `ports` has a reserved port for each copy and member.
    pub(super) fn start(ports: &[Vec<u16>], members: &[Member], traffic: Arc<Traffic>) -> Clients {
        let mut relays = Vec::new();
        for (copy, ports) in ports.iter().enumerate() {
            for (member, &port) in members.iter().zip(ports) {
                let relay = Arc::new(Relay {
                    copy,
                    member: member.index,
                    port,
                    target: member.client_port,
                    path: watch::Sender::default(),
                    closing: Mutex::default(),
                    is_listening: AtomicBool::new(false),
                    traffic: traffic.clone(),
                });
                tokio::spawn(relay.clone().listen(member.stages()).boxed());
                relays.push(relay);
            }
        }
        Clients { relays, copies: ports.len(), traffic }
    }

    /// The relays of one copy or all, to one member or all.
    pub(crate) fn relays(
        &self,
        copy: Option<usize>,
        member: Option<usize>,
    ) -> impl Iterator<Item = &Relay> + Clone {
        self.relays.iter().map(|relay| &**relay).filter(move |relay| {
            copy.is_none_or(|it| it == relay.copy) && member.is_none_or(|it| it == relay.member)
        })
    }

    /// The URLs of a copy, in the order of the members.
    pub(crate) fn endpoints(&self, copy: usize) -> Vec<String> {
        self.relays(Some(copy), None).map(|relay| url(relay.port)).collect()
    }

    /// Whether exactly the relays of the serving members listen.
    pub(super) fn reflect(&self, members: &[Member]) -> bool {
        let serves = |relay: &Relay| members[relay.member].stage() == Stage::Serving;
        self.relays.iter().all(|relay| relay.is_listening.load(Ordering::Relaxed) == serves(relay))
    }
}

/// Closes the open connections of `relays`; returns their number.
pub(crate) async fn disconnect(relays: impl Iterator<Item = &Relay>) -> usize {
    let closing: Vec<_> = relays.map(|relay| std::mem::take(&mut *relay.closing.lock())).collect();
    let count = closing.iter().map(watch::Sender::receiver_count).sum();
    closing.iter().for_each(|closing| _ = closing.send_replace(true));
    join_all(closing.iter().map(watch::Sender::closed)).await;
    count
}

impl Relay {
    pub(crate) fn path(&self) -> Path {
        *self.path.borrow()
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Path)) {
        self.path.send_modify(change);
    }

    async fn listen(self: Arc<Self>, mut stage: watch::Receiver<Stage>) {
        while stage.wait_for(|stage| *stage == Stage::Serving).await.is_ok() {
            // The port is reserved. If another program has taken it anyway, the cluster does not
            // settle, and says so.
            let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).await else {
                sleep(POLL).await;
                continue;
            };
            self.is_listening.store(true, Ordering::Relaxed);
            loop {
                let accepted = tokio::select! {
                    biased;
                    _ = stage.wait_for(|stage| *stage != Stage::Serving) => break,
                    accepted = listener.accept() => accepted,
                };
                match accepted {
                    Ok((client, _)) => {
                        let closing = self.closing.lock().subscribe();
                        tokio::spawn(self.clone().relay(client, closing).boxed());
                    }
                    Err(_) => sleep(POLL).await,
                }
            }
            self.is_listening.store(false, Ordering::Relaxed);
        }
    }

    /// An error closes the connection, which the client notices.
    async fn relay(
        self: Arc<Self>,
        mut client: TcpStream,
        mut closing: watch::Receiver<bool>,
    ) -> io::Result<()> {
        let first = tokio::select! {
            first = self.until_reachable(&mut client) => first?,
            _ = closing.wait_for(|it| *it) => return Ok(()),
        };
        let mut member = TcpStream::connect((Ipv4Addr::LOCALHOST, self.target)).await?;
        client.set_nodelay(true).and(member.set_nodelay(true))?;
        let connection =
            self.traffic.connected(self.copy, self.member, member.local_addr()?.port());
        let relayed = async {
            member.write_all(&first).await?;
            let (there, back) = (client.split(), member.split());
            let requests = forward(there.0, back.1, self.path.subscribe(), |path| {
                connection.note_bytes();
                path.passage()
            });
            // A client may close its side, and still read.
            tokio::select! {
                never = requests.then(|_| std::future::pending()) => never,
                ended = forward(back.0, there.1, self.path.subscribe(), Path::passage) => ended,
            }
        };
        tokio::select! {
            biased;
            _ = closing.wait_for(|it| *it) => connection.sever(),
            _ = relayed => {}
        }
        drop((client, closing));
        // A frozen member reads the connection's requests only when it continues.
        _ = member.shutdown().await;
        _ = tokio::io::copy(&mut member, &mut tokio::io::sink()).await;
        sleep(LATE_REPORTS).await;
        Ok(())
    }

    /// Waits until the path is open, and returns what the client has sent meanwhile. Fails if the
    /// client gives up: in a real partition it would not have connected, and so have sent nothing.
    async fn until_reachable(&self, client: &mut TcpStream) -> io::Result<Vec<u8>> {
        let (mut path, mut first) = (self.path.subscribe(), Vec::new());
        loop {
            tokio::select! {
                biased;
                _ = path.wait_for(|it| matches!(it.passage(), Passage::Open { .. })) => break,
                read = client.read_buf(&mut first), if first.len() < READ_BYTES => {
                    if read? == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
        Ok(first)
    }
}
