//! A TCP relay that delays what passes through it, as a network with a given round trip does.
//!
//! Bytes and closes take half a round trip. A new connection carries nothing for one round trip.
//! The kernel accepts connections for the relay at once, so the relay cannot refuse one later: if
//! the target refuses, it resets the connection after that round trip.
//!
//! The relay uses threads, because tokio's timers tick in milliseconds.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use socket2::SockRef;

/// The most bytes of one read.
const PIECE_BYTES: usize = 64 << 10;
/// The most reads that are under way in one direction of a connection.
const PIECES: usize = 4096;

/// Accepts connections until it is dropped. Each lasts until both of its ends have closed it.
pub(crate) struct Relay {
    address: SocketAddr,
    target: SocketAddr,
    stopped: Arc<AtomicBool>,
}

impl Relay {
    /// Passes the connections of `listener` on to `target`.
    pub(crate) fn start(
        listener: TcpListener,
        target: SocketAddr,
        round_trip: Duration,
    ) -> io::Result<Relay> {
        let relay = Relay { address: listener.local_addr()?, target, stopped: Arc::default() };
        let stopped = relay.stopped.clone();
        thread::spawn(move || {
            // By default, Linux lets a sleep take 50 µs longer. New threads inherit the setting.
            let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
            let accepted = listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst));
            for near in accepted.flatten() {
                thread::spawn(move || connect(&near, target, round_trip / 2));
            }
        });
        Ok(relay)
    }

    pub(crate) fn target(&self) -> SocketAddr {
        self.target
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.stopped.store(true, Ordering::SeqCst);
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

/// Serves one connection, with `delay` in each direction.
fn connect(near: &TcpStream, target: SocketAddr, delay: Duration) -> io::Result<()> {
    thread::sleep(delay);
    let far = TcpStream::connect(target);
    thread::sleep(delay);
    let Ok(far) = far else {
        // Makes the close a reset.
        return SockRef::from(near).set_linger(Some(Duration::ZERO));
    };
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    thread::scope(|scope| {
        for (from, to) in [(near, &far), (&far, near)] {
            let (sender, pieces) = mpsc::sync_channel(PIECES);
            scope.spawn(move || receive(from, &sender, delay));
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

fn receive(mut from: &TcpStream, pieces: &mpsc::SyncSender<Piece>, delay: Duration) {
    let mut buffer = vec![0; PIECE_BYTES];
    loop {
        // A reset is passed on as a close.
        let length = from.read(&mut buffer).unwrap_or(0);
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
        let relay = Relay::start(listener(), target.local_addr().unwrap(), ROUND_TRIP).unwrap();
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
        let relay = Relay::start(listener(), target, ROUND_TRIP).unwrap();
        let start = Instant::now();
        let read = TcpStream::connect(relay.address).and_then(|mut near| near.read(&mut [0]));
        assert_eq!(read.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
        assert!(start.elapsed() >= ROUND_TRIP);
    }
}
