//! Assigns each accepted connection one of the connection slots that the open file limit allows.
//!
//! When all client slots are taken, the console and addresses with few connections ("newcomers")
//! get slots from a reserve. All other connections wait. They are accepted and parked rather than
//! left in the listener's backlog, where they would block newcomers.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use coracle_core::sync::Mutex;
use coracle_net::socket::{AcceptedSocket, AsyncListener};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::HttpEndpoints;
use super::parked::ParkedConnections;
use crate::system::descriptors::{
    self, CLIENT_SLOTS, CONSOLE_SLOTS, EXTRA_CLIENT_SLOTS, METRICS_SLOTS,
};

/// A client address counts as a newcomer, and may use reserve slots, while it holds at most the
/// total number of client slots divided by this.
const NEWCOMER_DIVISOR: u64 = 8;
/// Maximum number of reserve slots per address.
const RESERVED_PER_ADDRESS: u64 = 4;
/// Maximum number of newcomer connections in the priority queue, and how often they retry acquiring
/// a reserve slot.
const MAX_WAITING_NEWCOMERS: usize = 64;
const RESERVE_RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Number of unix socket pairs through which the remaining waiting connections are parked. Together
/// they hold more connections than a listener's backlog.
const PARKING_SOCKET_PAIRS: usize = 3;
/// Once the parking queues have been full for this long, connections that do not fit are closed.
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(1);

static SLOTS_IN_USE: Mutex<SlotsInUse> = Mutex::new(SlotsInUse {
    by_address: BTreeMap::new(),
    regular_permits: Vec::new(),
    reserve_permits: Vec::new(),
});

/// The client slots in use. Slots are not tied to connections: whichever connection closes, a
/// reserve slot is released first.
struct SlotsInUse {
    /// Slot counts by client address. `None` represents unix sockets.
    by_address: BTreeMap<Option<IpAddr>, AddressSlots>,
    regular_permits: Vec<OwnedSemaphorePermit>,
    reserve_permits: Vec<OwnedSemaphorePermit>,
}

#[derive(Clone, Copy, Default)]
struct AddressSlots {
    total: u64,
    reserved: u64,
}

impl AddressSlots {
    fn for_connection(stream: &AcceptedSocket) -> AddressSlots {
        let address = address_of(stream);
        SLOTS_IN_USE.lock().by_address.get(&address).copied().unwrap_or_default()
    }

    fn is_newcomer(self) -> bool {
        self.total <= descriptors::client_slot_count() / NEWCOMER_DIVISOR
    }

    fn try_reserve(self) -> Option<OwnedSemaphorePermit> {
        let is_allowed = self.is_newcomer() && self.reserved < RESERVED_PER_ADDRESS;
        is_allowed.then(|| EXTRA_CLIENT_SLOTS.clone().try_acquire_owned().ok())?
    }
}

/// One connection's slot, which is released when dropped.
pub(super) struct ConnectionSlot {
    pub(super) address: Option<IpAddr>,
    source: SlotSource,
}

enum SlotSource {
    Client { is_reserved: bool },
    Monitoring { _permit: OwnedSemaphorePermit },
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let SlotSource::Client { is_reserved } = self.source else { return };
        let mut in_use = SLOTS_IN_USE.lock();
        drop(in_use.reserve_permits.pop().or_else(|| in_use.regular_permits.pop()));
        let Some(slots) = in_use.by_address.get_mut(&self.address) else { return };
        slots.total -= 1;
        slots.reserved -= u64::from(is_reserved);
        if slots.total == 0 {
            in_use.by_address.remove(&self.address);
        }
    }
}

pub(super) struct AdmittedConnection {
    pub(super) stream: AcceptedSocket,
    pub(super) slot: ConnectionSlot,
}

impl AdmittedConnection {
    fn client(stream: AcceptedSocket, permit: OwnedSemaphorePermit) -> AdmittedConnection {
        let address = address_of(&stream);
        let is_reserved = Arc::ptr_eq(permit.semaphore(), &EXTRA_CLIENT_SLOTS);
        let mut in_use = SLOTS_IN_USE.lock();
        match is_reserved {
            true => in_use.reserve_permits.push(permit),
            false => in_use.regular_permits.push(permit),
        }
        let slots = in_use.by_address.entry(address).or_default();
        slots.total += 1;
        slots.reserved += u64::from(is_reserved);
        AdmittedConnection {
            stream,
            slot: ConnectionSlot { address, source: SlotSource::Client { is_reserved } },
        }
    }
}

/// A listener that yields a connection only once it has a slot, and parks those that must wait.
pub(super) struct GatedListener {
    listener: AsyncListener,
    endpoints: HttpEndpoints,
    parked_newcomers: ParkedConnections,
    next_reserve_retry: Instant,
    parked_regular: ParkedConnections,
    /// Set when the parking queues overflow, and cleared once `parked_regular` is empty.
    overflow: Option<Overflow>,
}

struct Overflow {
    since: Instant,
    is_logged: bool,
}

impl GatedListener {
    pub(super) fn new(listener: AsyncListener, endpoints: HttpEndpoints) -> GatedListener {
        GatedListener {
            listener,
            endpoints,
            parked_newcomers: ParkedConnections::new(1),
            next_reserve_retry: Instant::now(),
            parked_regular: ParkedConnections::new(PARKING_SOCKET_PAIRS),
            overflow: None,
        }
    }

    /// Returns the next connection that has a slot. An idle listener holds no slot.
    pub(super) async fn next(&mut self) -> io::Result<AdmittedConnection> {
        if matches!(self.endpoints, HttpEndpoints::Client | HttpEndpoints::Nothing) {
            return self.next_client().await;
        }
        let stream = self.listener.accept().await?;
        let permit = match self.endpoints {
            HttpEndpoints::Metrics => descriptors::acquire_slot(&METRICS_SLOTS).await,
            _ => tokio::select! {
                biased;
                permit = descriptors::acquire_slot(&CONSOLE_SLOTS) => permit,
                permit = descriptors::acquire_slot(&CLIENT_SLOTS) => permit,
            },
        };
        let source = SlotSource::Monitoring { _permit: permit };
        Ok(AdmittedConnection {
            slot: ConnectionSlot { address: address_of(&stream), source },
            stream,
        })
    }

    async fn next_client(&mut self) -> io::Result<AdmittedConnection> {
        loop {
            let has_newcomers = self.parked_newcomers.count() > 0;
            let has_others = self.parked_regular.count() > 0;
            self.overflow.take_if(|_| !has_others);
            let admitted = tokio::select! {
                biased;
                permit = descriptors::acquire_slot(&CLIENT_SLOTS),
                    if has_newcomers || has_others =>
                {
                    let first = if has_newcomers {
                        &mut self.parked_newcomers
                    } else {
                        &mut self.parked_regular
                    };
                    Some(AdmittedConnection::client(first.pop()?, permit))
                }
                () = sleep_until(self.next_reserve_retry), if has_newcomers => {
                    self.retry_reserve()?
                }
                stream = self.listener.accept() => self.admit(stream?).await,
            };
            if let Some(admitted) = admitted {
                return Ok(admitted);
            }
        }
    }

    fn retry_reserve(&mut self) -> io::Result<Option<AdmittedConnection>> {
        for _ in 0..self.parked_newcomers.count() {
            let stream = self.parked_newcomers.pop()?;
            if let Some(permit) = AddressSlots::for_connection(&stream).try_reserve() {
                return Ok(Some(AdmittedConnection::client(stream, permit)));
            }
            self.parked_newcomers.push(&stream);
        }
        self.next_reserve_retry = Instant::now() + RESERVE_RETRY_INTERVAL;
        Ok(None)
    }

    /// Assigns a slot to a new connection. Returns `None` if it was parked or closed instead.
    async fn admit(&mut self, stream: AcceptedSocket) -> Option<AdmittedConnection> {
        let free = CLIENT_SLOTS.clone().try_acquire_owned().ok();
        if let Some(permit) = free.or_else(|| AddressSlots::for_connection(&stream).try_reserve()) {
            return Some(AdmittedConnection::client(stream, permit));
        }
        let is_first = AddressSlots::for_connection(&stream).is_newcomer()
            && self.parked_newcomers.count() < MAX_WAITING_NEWCOMERS;
        if is_first && self.parked_newcomers.push(&stream) || self.parked_regular.push(&stream) {
            return None;
        }
        let now = Instant::now();
        let overflow = self.overflow.get_or_insert(Overflow { since: now, is_logged: false });
        let deadline = overflow.since + OVERFLOW_TIMEOUT;
        if now < deadline
            && let Ok(permit) = timeout_at(deadline, descriptors::acquire_slot(&CLIENT_SLOTS)).await
        {
            return Some(AdmittedConnection::client(stream, permit));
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

fn address_of(stream: &AcceptedSocket) -> Option<IpAddr> {
    match stream {
        AcceptedSocket::Tcp(stream) => Some(stream.peer_addr().ok()?.ip().to_canonical()),
        AcceptedSocket::Unix(_) => None,
    }
}
