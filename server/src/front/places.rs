//! Gives each accepted connection one of the places that the limit of open files allows.
//!
//! When the clients' places are taken, the console and addresses with few connections get places
//! from the reserve. All other connections wait. They must leave the listener's backlog for that,
//! because newcomers are behind them there.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use coracle_core::sync::Mutex;
use coracle_net::socket::{Accepted, AsyncListener};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::Plain;
use super::parked::Parked;
use crate::descriptors::{self, CLIENTS, CONSOLE, METRICS, NEWCOMERS};

/// An address is a newcomer while it has less than this part of the clients' places.
const NEWCOMER_DIVISOR: u64 = 8;
/// The places that one address gets from the reserve.
const RESERVED_PER_ADDRESS: u64 = 4;
/// How long a connection that cannot be parked waits for a place. If none becomes free, such
/// connections are closed until one does.
const PATIENCE: Duration = Duration::from_millis(500);

/// The places of each address. `None` stands for unix sockets.
static HELD: Mutex<BTreeMap<Option<IpAddr>, Held>> = Mutex::new(BTreeMap::new());

#[derive(Clone, Copy, Default)]
struct Held {
    all: u64,
    reserved: u64,
}

/// It is free again when it is dropped.
pub(super) struct Place {
    pub(super) address: Option<IpAddr>,
    is_reserved: bool,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut addresses = HELD.lock();
        let Some(held) = addresses.get_mut(&self.address) else { return };
        held.all -= 1;
        held.reserved -= u64::from(self.is_reserved);
        if held.all == 0 {
            addresses.remove(&self.address);
        }
    }
}

pub(super) struct Placed {
    pub(super) stream: Accepted,
    pub(super) place: Place,
}

impl Placed {
    fn new(stream: Accepted, permit: OwnedSemaphorePermit) -> Placed {
        let address = address_of(&stream);
        let is_reserved = std::sync::Arc::ptr_eq(permit.semaphore(), &NEWCOMERS);
        let mut addresses = HELD.lock();
        let held = addresses.entry(address).or_default();
        held.all += 1;
        held.reserved += u64::from(is_reserved);
        Placed { stream, place: Place { address, is_reserved, _permit: permit } }
    }
}

/// A listener and its waiting connections.
pub(super) struct Entrance {
    listener: AsyncListener,
    pages: Plain,
    parked: Parked,
    is_closing: bool,
}

impl Entrance {
    pub(super) fn new(listener: AsyncListener, pages: Plain) -> Entrance {
        Entrance { listener, pages, parked: Parked::default(), is_closing: false }
    }

    /// The next connection that has a place. A listener without clients holds none.
    pub(super) async fn next(&mut self) -> io::Result<Placed> {
        if matches!(self.pages, Plain::Client | Plain::Nothing) {
            let placed = self.next_client().await?;
            self.is_closing &= placed.place.is_reserved;
            return Ok(placed);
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
        Ok(Placed::new(stream, permit))
    }

    async fn next_client(&mut self) -> io::Result<Placed> {
        loop {
            let stream = tokio::select! {
                biased;
                permit = descriptors::take(&CLIENTS), if !self.parked.is_empty() => {
                    return Ok(Placed::new(self.parked.pop()?, permit));
                }
                stream = self.listener.accept() => stream?,
            };
            let free = CLIENTS.clone().try_acquire_owned().ok();
            if let Some(permit) = free.or_else(|| from_reserve(address_of(&stream))) {
                return Ok(Placed::new(stream, permit));
            }
            if self.parked.push(&stream).is_ok() || self.is_closing {
                continue;
            }
            let Ok(permit) = timeout(PATIENCE, descriptors::take(&CLIENTS)).await else {
                self.is_closing = true;
                tracing::warn!(
                    remote_addr = address_of(&stream).map(tracing::field::display),
                    "closing new connections, because all places are taken and too many wait; \
                     disconnect their holder, or raise the limit of open files"
                );
                continue;
            };
            // The connection that has waited longest gets the place.
            let Ok(oldest) = self.parked.pop() else { return Ok(Placed::new(stream, permit)) };
            _ = self.parked.push(&stream);
            return Ok(Placed::new(oldest, permit));
        }
    }
}

fn from_reserve(address: Option<IpAddr>) -> Option<OwnedSemaphorePermit> {
    let held = HELD.lock().get(&address).copied().unwrap_or_default();
    let has_few = held.all <= descriptors::client_places() / NEWCOMER_DIVISOR;
    if !has_few || held.reserved >= RESERVED_PER_ADDRESS {
        return None;
    }
    NEWCOMERS.clone().try_acquire_owned().ok()
}

fn address_of(stream: &Accepted) -> Option<IpAddr> {
    match stream {
        Accepted::Tcp(stream) => Some(stream.peer_addr().ok()?.ip().to_canonical()),
        Accepted::Unix(_) => None,
    }
}
