//! Gives each accepted connection one of the places that the limit of open files allows.
//!
//! When the clients' places are taken, the console and addresses with few connections get places
//! from the reserve. All other connections wait. They must leave the listener's backlog for that,
//! because newcomers are behind them there.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::sync::Mutex;
use coracle_net::socket::{Accepted, AsyncListener};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Plain;
use super::parked::Parked;
use crate::system::descriptors::{self, CLIENTS, CONSOLE, METRICS, NEWCOMERS};

/// An address is a newcomer while it has less than this part of the clients' places.
const NEWCOMER_DIVISOR: u64 = 8;
/// The places that one address gets from the reserve.
const RESERVED_PER_ADDRESS: u64 = 4;
/// How many connections of newcomers wait before all others, and how often they try the reserve.
const WAITING_NEWCOMERS: usize = 64;
const RESERVE_PAUSE: Duration = Duration::from_millis(50);
/// The pairs of sockets for other waiting connections. They hold more than a listener's backlog.
const PARKING_PAIRS: usize = 3;
/// After these have been full for this long, connections without room are closed.
const PATIENCE: Duration = Duration::from_secs(1);

static TAKEN: Mutex<Taken> =
    Mutex::new(Taken { by_address: BTreeMap::new(), ordinary: Vec::new(), reserved: Vec::new() });

/// The places of clients. They belong to no particular connection: whichever ends, the reserve is
/// filled first.
struct Taken {
    /// `None` stands for unix sockets.
    by_address: BTreeMap<Option<IpAddr>, Held>,
    ordinary: Vec<OwnedSemaphorePermit>,
    reserved: Vec<OwnedSemaphorePermit>,
}

#[derive(Clone, Copy, Default)]
struct Held {
    all: u64,
    reserved: u64,
}

impl Held {
    fn of(stream: &Accepted) -> Held {
        let address = address_of(stream);
        TAKEN.lock().by_address.get(&address).copied().unwrap_or_default()
    }

    fn is_newcomer(self) -> bool {
        self.all <= descriptors::client_places() / NEWCOMER_DIVISOR
    }

    fn try_reserve(self) -> Option<OwnedSemaphorePermit> {
        let is_allowed = self.is_newcomer() && self.reserved < RESERVED_PER_ADDRESS;
        is_allowed.then(|| NEWCOMERS.clone().try_acquire_owned().ok())?
    }
}

/// It is free again when it is dropped.
pub(super) struct Place {
    pub(super) address: Option<IpAddr>,
    source: Source,
}

enum Source {
    Client { is_reserved: bool },
    Monitoring { _permit: OwnedSemaphorePermit },
}

impl Drop for Place {
    fn drop(&mut self) {
        let Source::Client { is_reserved } = self.source else { return };
        let mut taken = TAKEN.lock();
        drop(taken.reserved.pop().or_else(|| taken.ordinary.pop()));
        let Some(held) = taken.by_address.get_mut(&self.address) else { return };
        held.all -= 1;
        held.reserved -= u64::from(is_reserved);
        if held.all == 0 {
            taken.by_address.remove(&self.address);
        }
    }
}

pub(super) struct Placed {
    pub(super) stream: Accepted,
    pub(super) place: Place,
}

impl Placed {
    fn client(stream: Accepted, permit: OwnedSemaphorePermit) -> Placed {
        let address = address_of(&stream);
        let is_reserved = Arc::ptr_eq(permit.semaphore(), &NEWCOMERS);
        let mut taken = TAKEN.lock();
        match is_reserved {
            true => taken.reserved.push(permit),
            false => taken.ordinary.push(permit),
        }
        let held = taken.by_address.entry(address).or_default();
        held.all += 1;
        held.reserved += u64::from(is_reserved);
        Placed { stream, place: Place { address, source: Source::Client { is_reserved } } }
    }
}

/// A listener and its waiting connections.
pub(super) struct Entrance {
    listener: AsyncListener,
    pages: Plain,
    newcomers: Parked,
    reserve_due: Instant,
    others: Parked,
    /// `None` again when no other connection waits.
    overflow: Option<Overflow>,
}

struct Overflow {
    since: Instant,
    is_logged: bool,
}

impl Entrance {
    pub(super) fn new(listener: AsyncListener, pages: Plain) -> Entrance {
        Entrance {
            listener,
            pages,
            newcomers: Parked::new(1),
            reserve_due: Instant::now(),
            others: Parked::new(PARKING_PAIRS),
            overflow: None,
        }
    }

    /// The next connection that has a place. A listener without clients holds none.
    pub(super) async fn next(&mut self) -> io::Result<Placed> {
        if matches!(self.pages, Plain::Client | Plain::Nothing) {
            return self.next_client().await;
        }
        let stream = self.listener.accept().await?;
        let permit = match self.pages {
            Plain::Metrics => descriptors::take(&METRICS).await,
            _ => tokio::select! {
                biased;
                permit = descriptors::take(&CONSOLE) => permit,
                permit = descriptors::take(&CLIENTS) => permit,
            },
        };
        let source = Source::Monitoring { _permit: permit };
        Ok(Placed { place: Place { address: address_of(&stream), source }, stream })
    }

    async fn next_client(&mut self) -> io::Result<Placed> {
        loop {
            let has_newcomers = self.newcomers.count() > 0;
            let has_others = self.others.count() > 0;
            self.overflow.take_if(|_| !has_others);
            let placed = tokio::select! {
                biased;
                permit = descriptors::take(&CLIENTS), if has_newcomers || has_others => {
                    let first = if has_newcomers { &mut self.newcomers } else { &mut self.others };
                    Some(Placed::client(first.pop()?, permit))
                }
                () = sleep_until(self.reserve_due), if has_newcomers => self.retry_reserve()?,
                stream = self.listener.accept() => self.receive(stream?).await,
            };
            if let Some(placed) = placed {
                return Ok(placed);
            }
        }
    }

    fn retry_reserve(&mut self) -> io::Result<Option<Placed>> {
        for _ in 0..self.newcomers.count() {
            let stream = self.newcomers.pop()?;
            if let Some(permit) = Held::of(&stream).try_reserve() {
                return Ok(Some(Placed::client(stream, permit)));
            }
            self.newcomers.push(&stream);
        }
        self.reserve_due = Instant::now() + RESERVE_PAUSE;
        Ok(None)
    }

    /// `None` if the connection is parked or closed.
    async fn receive(&mut self, stream: Accepted) -> Option<Placed> {
        let free = CLIENTS.clone().try_acquire_owned().ok();
        if let Some(permit) = free.or_else(|| Held::of(&stream).try_reserve()) {
            return Some(Placed::client(stream, permit));
        }
        let is_first =
            Held::of(&stream).is_newcomer() && self.newcomers.count() < WAITING_NEWCOMERS;
        if is_first && self.newcomers.push(&stream) || self.others.push(&stream) {
            return None;
        }
        let now = Instant::now();
        let overflow = self.overflow.get_or_insert(Overflow { since: now, is_logged: false });
        let deadline = overflow.since + PATIENCE;
        if now < deadline
            && let Ok(permit) = timeout_at(deadline, descriptors::take(&CLIENTS)).await
        {
            return Some(Placed::client(stream, permit));
        }
        if !std::mem::replace(&mut overflow.is_logged, true) {
            tracing::warn!(
                remote_addr = address_of(&stream).map(tracing::field::display),
                "closing new connections, because all places are taken and too many wait; \
                 disconnect their holder, or raise the limit of open files"
            );
        }
        None
    }
}

fn address_of(stream: &Accepted) -> Option<IpAddr> {
    match stream {
        Accepted::Tcp(stream) => Some(stream.peer_addr().ok()?.ip().to_canonical()),
        Accepted::Unix(_) => None,
    }
}
