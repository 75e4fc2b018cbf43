//! A TCP relay that delays or loses what passes through it, as its [`Links`] decide.
//!
//! The kernel accepts connections for the relay at once, so the relay cannot refuse one later: if
//! the target refuses, it resets the connection after the time of the handshake.
//!
//! The relay uses threads, because tokio's timers tick in milliseconds.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use socket2::SockRef;

/// The most bytes of one read.
const PIECE_BYTES: usize = 64 << 10;
/// The most reads that are under way in one direction of a connection.
const PIECES: usize = 4096;

/// The network between a relay's callers and its target.
pub trait Links: Send + Sync + 'static {
    /// What tells the callers apart.
    type Caller: Copy + Send;

    /// Identifies the caller of a new connection; `None` closes it.
    fn accept(&self, connection: &TcpStream) -> Option<Self::Caller>;

    /// For how long a new connection carries nothing.
    fn handshake(&self) -> Duration;

    /// What happens to the bytes that the relay has just read.
    fn passage(&self, caller: Self::Caller, direction: Direction) -> Passage;
}

#[derive(Clone, Copy)]
pub enum Direction {
    ToTarget,
    ToCaller,
}

pub enum Passage {
    Delayed(Duration),
    /// The bytes are dropped, and the connection stays open. A close still arrives.
    Lost,
    /// The bytes are dropped, and the connection is closed.
    Cut,
}

/// A network without faults. A handshake takes this time; bytes and closes take half of it.
pub struct RoundTrip(pub Duration);

impl Links for RoundTrip {
    type Caller = ();

    fn accept(&self, _: &TcpStream) -> Option<()> {
        Some(())
    }

    fn handshake(&self) -> Duration {
        self.0
    }

    fn passage(&self, (): (), _: Direction) -> Passage {
        Passage::Delayed(self.0 / 2)
    }
}

/// Accepts connections until it is dropped. Each lasts until both of its ends have closed it.
pub struct Relay {
    address: SocketAddr,
    stopped: Arc<AtomicBool>,
}

impl Relay {
    /// Passes the connections of `listener` on to `target`.
    pub fn start(
        listener: TcpListener,
        target: SocketAddr,
        links: impl Links,
    ) -> io::Result<Relay> {
        let relay = Relay { address: listener.local_addr()?, stopped: Arc::default() };
        let stopped = relay.stopped.clone();
        let links = Arc::new(links);
        thread::spawn(move || {
            // By default, Linux lets a sleep take 50 µs longer. New threads inherit the setting.
            #[cfg(target_os = "linux")]
            let _ = rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1));
            let accepted = listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst));
            for near in accepted.flatten() {
                let links = links.clone();
                thread::spawn(move || connect(&near, target, &*links));
            }
        });
        Ok(relay)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

/// Serves one connection.
fn connect(near: &TcpStream, target: SocketAddr, links: &impl Links) -> io::Result<()> {
    let Some(caller) = links.accept(near) else { return Ok(()) };
    thread::sleep(links.handshake() / 2);
    let far = TcpStream::connect(target);
    thread::sleep(links.handshake() / 2);
    let Ok(far) = far else {
        // Makes the close a reset.
        return SockRef::from(near).set_linger(Some(Duration::ZERO));
    };
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    thread::scope(|scope| {
        for (from, to, direction) in
            [(near, &far, Direction::ToTarget), (&far, near, Direction::ToCaller)]
        {
            let (sender, pieces) = mpsc::sync_channel(PIECES);
            scope.spawn(move || receive(from, &sender, || links.passage(caller, direction)));
            scope.spawn(move || deliver(pieces, to));
        }
    });
    Ok(())
}

struct Piece {
    due: Instant,
    /// Empty for the close.
    bytes: Vec<u8>,
}

fn receive(mut from: &TcpStream, pieces: &mpsc::SyncSender<Piece>, passage: impl Fn() -> Passage) {
    let mut buffer = vec![0; PIECE_BYTES];
    loop {
        // A reset is passed on as a close.
        let length = from.read(&mut buffer).unwrap_or(0);
        let delay = match passage() {
            Passage::Delayed(delay) => delay,
            Passage::Lost if length > 0 => continue,
            Passage::Lost => return,
            Passage::Cut => {
                let _ = from.shutdown(Shutdown::Both);
                return;
            }
        };
        let piece = Piece { due: Instant::now() + delay, bytes: buffer[..length].to_vec() };
        if pieces.send(piece).is_err() || length == 0 {
            return;
        }
    }
}

fn deliver(pieces: mpsc::Receiver<Piece>, mut to: &TcpStream) -> io::Result<()> {
    for Piece { due, bytes } in pieces {
        thread::sleep(due.saturating_duration_since(Instant::now()));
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
        let mut near = TcpStream::connect(relay.address).unwrap();
        near.write_all(b"ab").unwrap();
        let (mut far, _) = target.accept().unwrap();
        far.read_exact(&mut buffer).unwrap();
        assert_eq!(&buffer, b"ab");
        assert!(start.elapsed() >= ROUND_TRIP * 3 / 2);

        let start = Instant::now();
        drop(far);
        assert_eq!(near.read(&mut buffer).unwrap(), 0);
        assert!(start.elapsed() >= ROUND_TRIP / 2);
    }

    #[test]
    fn a_refusal_is_a_reset_after_a_round_trip() {
        // Holds a port without listening on it.
        let closed = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        closed.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        let target = closed.local_addr().unwrap().as_socket().unwrap();
        let relay = Relay::start(listener(), target, RoundTrip(ROUND_TRIP)).unwrap();
        let start = Instant::now();
        let read = TcpStream::connect(relay.address).and_then(|mut near| near.read(&mut [0]));
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        assert!(start.elapsed() >= ROUND_TRIP);
    }
}
