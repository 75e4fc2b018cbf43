//! A socket that coalesces writes and sends them once per poll of its connection.
//!
//! Protocol libraries flush after every message, which costs one system call and one TCP segment
//! each. Here a write only appends to a buffer, and a flush does nothing; [`run_flushing`] polls
//! the connection's future and writes the buffer after each poll, when it contains every message
//! that was ready.
//!
//! Invariants: bytes leave in the order in which they were written. The buffer holds at most
//! [`HIGH_WATER_BYTES`] bytes plus one write; beyond that, writes wait for the socket.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use coracle_core::sync::Mutex;
use coracle_net::socket::Stream;
use coracle_net::tls;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The number of buffered bytes above which a write waits for the socket (backpressure).
const HIGH_WATER_BYTES: usize = 256 * 1024;
/// An empty buffer larger than this is freed.
const MAX_IDLE_BUFFER_BYTES: usize = 64 * 1024;

/// The socket, shared by the protocol (which reads and appends) and by [`run_flushing`].
///
/// Both run in one task, so the lock is never contended. It is needed because the protocol owns its
/// I/O handle, which may move between threads before the first poll.
#[derive(Clone)]
pub(crate) struct Socket(Arc<Mutex<Inner>>);

struct Inner {
    stream: Stream,
    outgoing: Vec<u8>,
    /// How many bytes of `outgoing` have been written to the stream.
    written: usize,
}

impl Socket {
    pub(crate) fn new(stream: Stream) -> Socket {
        Socket(Arc::new(Mutex::new(Inner { stream, outgoing: Vec::new(), written: 0 })))
    }

    /// The I/O handle for the protocol library. Reads first return `replay`, the bytes that were
    /// already read from the socket.
    pub(crate) fn io(&self, replay: Bytes) -> CoalescingIo {
        CoalescingIo { socket: self.clone(), replay }
    }

    /// Writes the buffered bytes to the stream.
    pub(crate) fn poll_drain(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.lock().poll_drain(cx)
    }

    /// Buffers `data` without backpressure; see [`Socket::has_capacity`].
    pub(crate) fn push(&self, data: &[u8]) {
        self.lock().outgoing.extend_from_slice(data);
    }

    /// Like `push`, but avoids copying large `data` if the buffer is empty.
    pub(crate) fn push_owned(&self, data: Bytes) {
        let outgoing = &mut self.lock().outgoing;
        match outgoing.is_empty() && data.len() > outgoing.capacity() {
            true => *outgoing = data.into(),
            false => outgoing.extend_from_slice(&data),
        }
    }

    /// Whether fewer than [`HIGH_WATER_BYTES`] bytes are buffered.
    pub(crate) fn has_capacity(&self) -> bool {
        self.lock().pending_bytes() < HIGH_WATER_BYTES
    }

    /// Waits until the buffer is below its high-water mark.
    pub(crate) async fn wait_for_capacity(&self) -> io::Result<()> {
        poll_fn(|cx| self.lock().poll_capacity(cx)).await
    }

    /// Waits until all bytes are written.
    pub(crate) async fn drained(&self) -> io::Result<()> {
        poll_fn(|cx| self.poll_drain(cx)).await
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

impl Inner {
    fn pending_bytes(&self) -> usize {
        self.outgoing.len() - self.written
    }

    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.pending_bytes() > 0 {
            let rest = &self.outgoing[self.written..];
            let count = ready!(Pin::new(&mut self.stream).poll_write(cx, rest))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += count;
        }
        self.written = 0;
        self.outgoing.clear();
        if self.outgoing.capacity() > MAX_IDLE_BUFFER_BYTES {
            self.outgoing = Vec::new();
        }
        // Flush the TLS stream's own buffer. For a plaintext stream this is a no-op.
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Waits until fewer than [`HIGH_WATER_BYTES`] bytes are buffered.
    fn poll_capacity(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.pending_bytes() < HIGH_WATER_BYTES {
            return Poll::Ready(Ok(()));
        }
        self.poll_drain(cx)
    }
}

/// Runs `protocol`, which does its I/O on `socket`, and flushes the buffered bytes after each poll.
/// Returns an error if the socket fails first.
pub(crate) async fn run_flushing<F: Future>(socket: &Socket, protocol: F) -> io::Result<F::Output> {
    let mut protocol = pin!(protocol);
    poll_fn(|cx| {
        let polled = protocol.as_mut().poll(cx);
        let drained = socket.poll_drain(cx);
        match (polled, drained) {
            (Poll::Ready(output), _) => Poll::Ready(Ok(output)),
            (Poll::Pending, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
            (Poll::Pending, _) => Poll::Pending,
        }
    })
    .await
}

/// The protocol library's I/O handle to a [`Socket`].
pub(crate) struct CoalescingIo {
    socket: Socket,
    replay: Bytes,
}

impl AsyncRead for CoalescingIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.replay.has_remaining() {
            let count = self.replay.len().min(buffer.remaining());
            buffer.put_slice(&self.replay[..count]);
            self.replay.advance(count);
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.socket.lock().stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for CoalescingIo {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.socket.lock();
        ready!(inner.poll_capacity(cx))?;
        inner.outgoing.extend_from_slice(data);
        Poll::Ready(Ok(data.len()))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut inner = self.socket.lock();
        ready!(inner.poll_capacity(cx))?;
        let before = inner.outgoing.len();
        for slice in slices {
            inner.outgoing.extend_from_slice(slice);
        }
        Poll::Ready(Ok(inner.outgoing.len() - before))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut inner = self.socket.lock();
        ready!(inner.poll_drain(cx))?;
        Pin::new(&mut inner.stream).poll_shutdown(cx)
    }
}

/// Logs a failed handshake with etcd's message. Clients that only check whether the port is open,
/// such as load balancers, are logged at debug level.
pub(crate) fn log_handshake_failure(text: &str, remote: Option<SocketAddr>, error: &io::Error) {
    let remote = remote.map(|address| address.to_string()).unwrap_or_default();
    let (kind, error) = (error.kind(), tls::go_error_text(error));
    if kind == io::ErrorKind::UnexpectedEof {
        tracing::debug!(remote_addr = remote, error, "{text}");
    } else {
        tracing::warn!(remote_addr = remote, error, "{text}");
    }
}

#[cfg(test)]
mod tests {
    use coracle_net::socket::PlainStream;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn socket_pair() -> (Socket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (server, _) = listener.accept().await.unwrap();
        (Socket::new(Stream::Plain(PlainStream::Tcp(server))), client)
    }

    #[tokio::test]
    async fn writes_are_coalesced_and_sent_after_the_poll() {
        let (socket, mut client) = socket_pair().await;
        let mut io = socket.io(Bytes::new());
        let written = run_flushing(&socket, async {
            for part in [&b"one "[..], b"two ", b"three"] {
                io.write_all(part).await.unwrap();
                io.flush().await.unwrap();
                // Nothing is written yet, although the protocol has flushed.
                assert!(socket.lock().pending_bytes() > 0);
            }
            tokio::task::yield_now().await;
            socket.lock().pending_bytes()
        });
        assert_eq!(written.await.unwrap(), 0, "the turn before the yield was written");
        let mut got = [0; 13];
        client.read_exact(&mut got).await.unwrap();
        assert_eq!(&got, b"one two three");
    }

    #[tokio::test]
    async fn replayed_bytes_are_read_before_the_socket() {
        let (socket, mut client) = socket_pair().await;
        client.write_all(b" world").await.unwrap();
        let mut io = socket.io(Bytes::from_static(b"hello"));
        let mut got = [0; 11];
        io.read_exact(&mut got).await.unwrap();
        assert_eq!(&got, b"hello world");
    }

    #[tokio::test]
    async fn slow_reader_applies_backpressure_to_writer() {
        let (socket, mut client) = socket_pair().await;
        let mut io = socket.io(Bytes::new());
        let chunk = vec![7; 64 * 1024];
        let total = 64 * 1024 * 1024;
        let writer = run_flushing(&socket, async {
            for _ in 0..total / chunk.len() {
                io.write_all(&chunk).await.unwrap();
                assert!(socket.lock().pending_bytes() <= HIGH_WATER_BYTES + chunk.len());
            }
            io.shutdown().await.unwrap();
        });
        let reader = async {
            let mut got = Vec::new();
            client.read_to_end(&mut got).await.unwrap();
            got.len()
        };
        let (written, read) = tokio::join!(writer, reader);
        written.unwrap();
        assert_eq!(read, total);
    }
}
