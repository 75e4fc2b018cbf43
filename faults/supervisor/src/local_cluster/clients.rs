//! TCP relays between clients and members: one per member for each copy of the tested program.
//!
//! Relays copy bytes without parsing them, so a frozen member does not respond to pings. A relay
//! listens only while its member is serving, so connections to a crashed member are refused.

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

use super::POLL_INTERVAL;
use super::members::{Member, MemberStage, Scheme};
use super::pipe::{Delivery, READ_BYTES, forward};
use super::traffic::TrafficInterceptor;

/// How long a closed connection's source port stays mapped to its program copy. The member reports
/// calls on another socket, so a report can arrive after the connection has closed.
const LATE_REPORT_GRACE: Duration = Duration::from_secs(1);

/// The faults injected between one copy of the tested program and one member.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ClientLink {
    pub(crate) is_isolated: bool,
    /// Holds traffic like `is_isolated`, but only while the `compact` fault runs.
    pub(crate) is_suspended: bool,
    pub(crate) delay: Duration,
}

impl ClientLink {
    fn delivery(&self) -> Delivery {
        match self.is_isolated || self.is_suspended {
            true => Delivery::Held { limit: None },
            false => Delivery::Open { delay: self.delay },
        }
    }
}

pub(crate) struct Relay {
    pub(crate) copy: usize,
    pub(crate) member: usize,
    pub(crate) port: u16,
    scheme: Scheme,
    target_port: u16,
    link: watch::Sender<ClientLink>,
    /// Signals the open connections to close: each holds a receiver, and closes when the value
    /// becomes true.
    close_signal: Mutex<watch::Sender<bool>>,
    is_listening: AtomicBool,
    traffic: Arc<TrafficInterceptor>,
}

/// The client relays of all copies of the program.
pub(crate) struct ClientRelays {
    relays: Vec<Arc<Relay>>,
    pub(crate) copy_count: usize,
    pub(crate) traffic: Arc<TrafficInterceptor>,
}

impl ClientRelays {
    /// Starts the relays. `ports` has a reserved port for each pair of program copy and member.
    pub(super) fn start(
        ports: &[Vec<u16>],
        members: &[Member],
        traffic: Arc<TrafficInterceptor>,
    ) -> ClientRelays {
        let mut relays = Vec::new();
        for (copy, ports) in ports.iter().enumerate() {
            for (member, &port) in members.iter().zip(ports) {
                let relay = Arc::new(Relay {
                    copy,
                    member: member.index,
                    port,
                    scheme: member.scheme,
                    target_port: member.client_port,
                    link: watch::Sender::default(),
                    close_signal: Mutex::default(),
                    is_listening: AtomicBool::new(false),
                    traffic: traffic.clone(),
                });
                tokio::spawn(relay.clone().listen(member.watch_stage()).boxed());
                relays.push(relay);
            }
        }
        ClientRelays { relays, copy_count: ports.len(), traffic }
    }

    /// The relays between `copy` and `member`, where `None` means all.
    pub(crate) fn relays(
        &self,
        copy: Option<usize>,
        member: Option<usize>,
    ) -> impl Iterator<Item = &Relay> + Clone {
        self.relays.iter().map(|relay| &**relay).filter(move |relay| {
            copy.is_none_or(|it| it == relay.copy) && member.is_none_or(|it| it == relay.member)
        })
    }

    /// The relay URLs of a copy of the program, in member order.
    pub(crate) fn endpoints(&self, copy: usize) -> Vec<String> {
        self.relays(Some(copy), None).map(|relay| relay.scheme.url(relay.port)).collect()
    }

    /// How many connections each copy of the program has open.
    pub(crate) fn connection_counts(&self) -> Vec<usize> {
        let count = |relay: &Relay| relay.close_signal.lock().receiver_count();
        (0..self.copy_count).map(|copy| self.relays(Some(copy), None).map(count).sum()).collect()
    }

    /// Whether each relay is listening if and only if its member is serving.
    pub(super) fn listeners_in_sync(&self, members: &[Member]) -> bool {
        let serves = |relay: &Relay| members[relay.member].stage() == MemberStage::Serving;
        self.relays.iter().all(|relay| relay.is_listening.load(Ordering::Relaxed) == serves(relay))
    }
}

/// Closes the open connections of `relays`; returns their number.
pub(crate) async fn disconnect(relays: impl Iterator<Item = &Relay>) -> usize {
    let closing: Vec<_> =
        relays.map(|relay| std::mem::take(&mut *relay.close_signal.lock())).collect();
    let count = closing.iter().map(watch::Sender::receiver_count).sum();
    closing.iter().for_each(|closing| _ = closing.send_replace(true));
    join_all(closing.iter().map(watch::Sender::closed)).await;
    count
}

impl Relay {
    pub(crate) fn link(&self) -> ClientLink {
        *self.link.borrow()
    }

    pub(crate) fn update_link(&self, change: impl FnOnce(&mut ClientLink)) {
        self.link.send_modify(change);
    }

    async fn listen(self: Arc<Self>, mut stage: watch::Receiver<MemberStage>) {
        while stage.wait_for(|stage| *stage == MemberStage::Serving).await.is_ok() {
            // The port is reserved. If another program has taken it anyway, `settle` fails and
            // reports that.
            let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)).await else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            self.is_listening.store(true, Ordering::Relaxed);
            loop {
                let accepted = tokio::select! {
                    biased;
                    _ = stage.wait_for(|stage| *stage != MemberStage::Serving) => break,
                    accepted = listener.accept() => accepted,
                };
                match accepted {
                    Ok((client, _)) => {
                        let closing = self.close_signal.lock().subscribe();
                        tokio::spawn(self.clone().relay(client, closing).boxed());
                    }
                    Err(_) => sleep(POLL_INTERVAL).await,
                }
            }
            self.is_listening.store(false, Ordering::Relaxed);
        }
    }

    /// Relays one client connection to the member. An error closes the connection, which the client
    /// notices.
    async fn relay(
        self: Arc<Self>,
        mut client: TcpStream,
        mut closing: watch::Receiver<bool>,
    ) -> io::Result<()> {
        let first = tokio::select! {
            first = self.wait_until_reachable(&mut client) => first?,
            _ = closing.wait_for(|it| *it) => return Ok(()),
        };
        let mut member = TcpStream::connect((Ipv4Addr::LOCALHOST, self.target_port)).await?;
        client.set_nodelay(true).and(member.set_nodelay(true))?;
        let connection =
            self.traffic.register_connection(self.copy, self.member, member.local_addr()?.port());
        let relayed = async {
            member.write_all(&first).await?;
            let (client_halves, member_halves) = (client.split(), member.split());
            let requests =
                forward(client_halves.0, member_halves.1, self.link.subscribe(), |link| {
                    connection.record_sent();
                    link.delivery()
                });
            // A client may half-close the connection and still read responses.
            tokio::select! {
                never = requests.then(|_| std::future::pending()) => never,
                ended = forward(
                    member_halves.0,
                    client_halves.1,
                    self.link.subscribe(),
                    ClientLink::delivery,
                ) => ended,
            }
        };
        tokio::select! {
            biased;
            _ = closing.wait_for(|it| *it) => connection.sever(),
            _ = relayed => {}
        }
        drop((client, closing));
        // Wait for the member to close its end: a frozen member reads the requests only after it
        // resumes.
        _ = member.shutdown().await;
        _ = tokio::io::copy(&mut member, &mut tokio::io::sink()).await;
        sleep(LATE_REPORT_GRACE).await;
        Ok(())
    }

    /// Waits until the client is no longer isolated, and returns the bytes that it has sent
    /// meanwhile. Fails if the client disconnects first: in a real partition it would never have
    /// connected, so its bytes must not be delivered.
    async fn wait_until_reachable(&self, client: &mut TcpStream) -> io::Result<Vec<u8>> {
        let (mut link, mut first) = (self.link.subscribe(), Vec::new());
        loop {
            tokio::select! {
                biased;
                _ = link.wait_for(|it| matches!(it.delivery(), Delivery::Open { .. })) => break,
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
