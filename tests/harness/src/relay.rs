//! A TCP relay that delays or drops traffic according to a [`LinkPolicy`].
//!
//! The kernel completes the relay's TCP handshakes immediately, so the relay cannot refuse a
//! connection. If the target refuses it, the relay resets it after the simulated handshake delay.
//!
//! The relay uses threads, because tokio's timers tick in milliseconds.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use socket2::SockRef;

/// The maximum size of one read.
const CHUNK_BYTES: usize = 64 << 10;
/// The maximum number of chunks in flight in one direction of a connection.
const MAX_CHUNKS_IN_FLIGHT: usize = 4096;

/// Decides how the simulated network between a relay's clients and its target behaves.
pub trait LinkPolicy: Send + Sync + 'static {
    /// The identity of a client, so that each link can have its own faults.
    type Client: Copy + Send;

    /// Identifies the client of a new connection; `None` closes it.
    fn accept(&self, connection: &TcpStream) -> Option<Self::Client>;

    /// The simulated duration of the TCP handshake, during which a new connection forwards nothing.
    fn handshake_delay(&self) -> Duration;

    /// Decides what to do with the bytes that the relay has just read.
    fn delivery(&self, client: Self::Client, direction: Direction) -> Delivery;
}

#[derive(Clone, Copy)]
pub enum Direction {
    ToTarget,
    ToClient,
}

/// What the relay does with the bytes of one read.
pub enum Delivery {
    Delayed(Duration),
    /// The bytes are dropped, and the connection stays open. A close is still forwarded.
    Dropped,
    /// The bytes are dropped, and the connection is closed.
    Disconnected,
}

/// A fault-free network with this round-trip time. A handshake takes one round trip; data and
/// closes are delayed by half of it.
pub struct RoundTrip(pub Duration);

impl LinkPolicy for RoundTrip {
    type Client = ();

    fn accept(&self, _: &TcpStream) -> Option<()> {
        Some(())
    }

    fn handshake_delay(&self) -> Duration {
        self.0
    }

    fn delivery(&self, (): (), _: Direction) -> Delivery {
        Delivery::Delayed(self.0 / 2)
    }
}

/// Accepts connections until it is dropped. Each connection lasts until both of its ends have
/// closed it.
pub struct Relay {
    address: SocketAddr,
    stopped: Arc<AtomicBool>,
}

impl Relay {
    /// Forwards the connections that `listener` accepts to `target`.
    pub fn start(
        listener: TcpListener,
        target: SocketAddr,
        policy: impl LinkPolicy,
    ) -> io::Result<Relay> {
        let relay = Relay { address: listener.local_addr()?, stopped: Arc::default() };
        let stopped = relay.stopped.clone();
        let policy = Arc::new(policy);
        thread::spawn(move || {
            // Linux's default timer slack lets a sleep overrun by 50 µs. New threads inherit the
            // setting.
            #[cfg(target_os = "linux")]
            let _ = rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1));
            let accepted = listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst));
            for downstream in accepted.flatten() {
                let policy = policy.clone();
                thread::spawn(move || serve_connection(&downstream, target, &*policy));
            }
        });
        Ok(relay)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        // Wakes the accepting thread.
        let _ = TcpStream::connect(self.address);
    }
}

/// Serves one connection.
fn serve_connection(
    downstream: &TcpStream,
    target: SocketAddr,
    policy: &impl LinkPolicy,
) -> io::Result<()> {
    let Some(client) = policy.accept(downstream) else { return Ok(()) };
    thread::sleep(policy.handshake_delay() / 2);
    let upstream = TcpStream::connect(target);
    thread::sleep(policy.handshake_delay() / 2);
    let Ok(upstream) = upstream else {
        // A linger time of zero turns the close into a reset.
        return SockRef::from(downstream).set_linger(Some(Duration::ZERO));
    };
    downstream.set_nodelay(true)?;
    upstream.set_nodelay(true)?;
    thread::scope(|scope| {
        for (from, to, direction) in [
            (downstream, &upstream, Direction::ToTarget),
            (&upstream, downstream, Direction::ToClient),
        ] {
            let (sender, chunks) = mpsc::sync_channel(MAX_CHUNKS_IN_FLIGHT);
            scope.spawn(move || receive(from, &sender, || policy.delivery(client, direction)));
            scope.spawn(move || deliver(chunks, to));
        }
    });
    Ok(())
}

struct Chunk {
    deliver_at: Instant,
    /// Empty when the sender has closed the connection.
    bytes: Vec<u8>,
}

fn receive(
    mut from: &TcpStream,
    chunks: &mpsc::SyncSender<Chunk>,
    delivery: impl Fn() -> Delivery,
) {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        // A reset is forwarded as a close.
        let length = from.read(&mut buffer).unwrap_or(0);
        let delay = match delivery() {
            Delivery::Delayed(delay) => delay,
            Delivery::Dropped if length > 0 => continue,
            Delivery::Dropped => return,
            Delivery::Disconnected => {
                let _ = from.shutdown(Shutdown::Both);
                return;
            }
        };
        let chunk = Chunk { deliver_at: Instant::now() + delay, bytes: buffer[..length].to_vec() };
        if chunks.send(chunk).is_err() || length == 0 {
            return;
        }
    }
}

fn deliver(chunks: mpsc::Receiver<Chunk>, mut to: &TcpStream) -> io::Result<()> {
    for Chunk { deliver_at, bytes } in chunks {
        thread::sleep(deliver_at.saturating_duration_since(Instant::now()));
        to.write_all(&bytes)?;
    }
    to.shutdown(Shutdown::Write)
}

#[cfg(test)]
mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(20);

    fn listener() -> TcpListener {
        TcpListener::bind("127.0.0.1:0").unwrap()
    }

    #[test]
    fn connections_bytes_and_closes_are_delayed() {
        let target = listener();
        let relay =
            Relay::start(listener(), target.local_addr().unwrap(), RoundTrip(ROUND_TRIP)).unwrap();
        let (start, mut buffer) = (Instant::now(), [0; 2]);
        let mut downstream = TcpStream::connect(relay.address).unwrap();
        downstream.write_all(b"ab").unwrap();
        let (mut upstream, _) = target.accept().unwrap();
        upstream.read_exact(&mut buffer).unwrap();
        assert_eq!(&buffer, b"ab");
        assert!(start.elapsed() >= ROUND_TRIP * 3 / 2);

        let start = Instant::now();
        drop(upstream);
        assert_eq!(downstream.read(&mut buffer).unwrap(), 0);
        assert!(start.elapsed() >= ROUND_TRIP / 2);
    }

    #[test]
    fn a_refused_connection_is_reset_after_a_round_trip() {
        // Holds a port without listening on it.
        let closed = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        closed.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let target = closed.local_addr().unwrap().as_socket().unwrap();
        let relay = Relay::start(listener(), target, RoundTrip(ROUND_TRIP)).unwrap();
        let start = Instant::now();
        let read =
            TcpStream::connect(relay.address).and_then(|mut downstream| downstream.read(&mut [0]));
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        assert!(start.elapsed() >= ROUND_TRIP);
    }
}
