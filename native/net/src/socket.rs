//! Sockets: TCP or unix, plain or with TLS, behind one type.
//!
//! Listening sockets are bound before any runtime starts, and an accepted connection may move to
//! another thread's runtime. So listeners and connections each have two types: one that is
//! registered with a runtime, and one that is not.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::net as unix;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fs, net};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::dial::ResolvedAddress;
use crate::tls::SecureStream;
use crate::urls::{self, Address};

const LISTEN_BACKLOG: i32 = 1024;

/// Options of listening TCP sockets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketOptions {
    /// Lets several processes listen on one port; the kernel distributes connections.
    pub reuse_port: bool,
}

/// A bound socket that is not registered with a runtime yet.
#[derive(Debug)]
pub enum Listener {
    Tcp(net::TcpListener),
    Unix(unix::UnixListener, SocketFile),
}

/// The file of a listening unix socket. It is removed with the listener.
#[derive(Debug)]
pub struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Best effort: the next process that listens on this path replaces the file.
        _ = fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Binds a socket to `address`.
    pub fn bind(address: &Address, options: SocketOptions) -> io::Result<Listener> {
        match address {
            Address::Tcp { host, port } => {
                let address = urls::bind_address(host, *port)?;
                let bind = if address.ip().is_unspecified() { bind_wildcard } else { bind_tcp };
                bind(address, options).map(Listener::Tcp)
            }
            Address::Unix(path) => bind_unix(path.into()),
        }
    }

    /// Registers the socket with the current runtime.
    pub fn into_async(self) -> io::Result<AsyncListener> {
        Ok(match self {
            Listener::Tcp(listener) => AsyncListener::Tcp(TcpListener::from_std(listener)?),
            Listener::Unix(listener, file) => {
                AsyncListener::Unix(UnixListener::from_std(listener)?, file)
            }
        })
    }
}

/// As in Go, `0.0.0.0` and `::` both mean all addresses of both families, or IPv4 alone on a
/// machine without IPv6.
fn bind_wildcard(address: SocketAddr, options: SocketOptions) -> io::Result<net::TcpListener> {
    bind_tcp((Ipv6Addr::UNSPECIFIED, address.port()).into(), options).or_else(|error| {
        // Fall back to IPv4 unless `::` was requested and is in use: besides `0.0.0.0`, the flags
        // may list a specific IPv6 address with the same port, which makes the dual-stack bind
        // fail.
        if address.is_ipv6() && error.kind() == io::ErrorKind::AddrInUse {
            return Err(error);
        }
        bind_tcp((Ipv4Addr::UNSPECIFIED, address.port()).into(), options)
    })
}

fn bind_tcp(address: SocketAddr, options: SocketOptions) -> io::Result<net::TcpListener> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    // Without `SO_REUSEADDR`, a restarted server could not bind while its old connections are in
    // TIME_WAIT.
    socket.set_reuse_address(true)?;
    if options.reuse_port {
        socket.set_reuse_port(true)?;
    }
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// Binds a unix socket. As in etcd, a stale file left by a killed process is replaced.
fn bind_unix(path: PathBuf) -> io::Result<Listener> {
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = unix::UnixListener::bind(&path)?;
    listener.set_nonblocking(true)?;
    Ok(Listener::Unix(listener, SocketFile(path)))
}

/// A listening socket on a runtime.
pub enum AsyncListener {
    Tcp(TcpListener),
    /// A unix listener, with a guard that removes its socket file on drop.
    Unix(UnixListener, #[allow(dead_code)] SocketFile),
}

impl AsyncListener {
    /// Accepts the next connection, without registering it with a runtime.
    pub async fn accept(&self) -> io::Result<AcceptedSocket> {
        Ok(match self {
            AsyncListener::Tcp(listener) => {
                AcceptedSocket::Tcp(listener.accept().await?.0.into_std()?)
            }
            AsyncListener::Unix(listener, _) => {
                AcceptedSocket::Unix(listener.accept().await?.0.into_std()?)
            }
        })
    }
}

/// An accepted connection that is not registered with a runtime yet.
pub enum AcceptedSocket {
    Tcp(net::TcpStream),
    Unix(unix::UnixStream),
}

impl AcceptedSocket {
    /// Registers the connection with the current runtime.
    pub fn into_async(self) -> io::Result<PlainStream> {
        Ok(match self {
            AcceptedSocket::Tcp(stream) => PlainStream::Tcp(TcpStream::from_std(stream)?),
            AcceptedSocket::Unix(stream) => PlainStream::Unix(UnixStream::from_std(stream)?),
        })
    }
}

/// A connection without TLS, or the transport under a TLS connection.
#[derive(Debug)]
pub enum PlainStream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl PlainStream {
    /// Connects to `address`. The caller must apply a timeout.
    pub async fn connect(address: &Address) -> io::Result<PlainStream> {
        ResolvedAddress::resolve(address).await?.connect(None).await
    }

    /// The TCP socket; `None` for a unix socket.
    pub fn tcp(&self) -> Option<&TcpStream> {
        match self {
            PlainStream::Tcp(stream) => Some(stream),
            PlainStream::Unix(_) => None,
        }
    }

    /// Peeks at the first byte that the remote end sends, without consuming it.
    pub async fn first_byte(&self) -> io::Result<u8> {
        fn peek(socket: SockRef<'_>) -> io::Result<u8> {
            let mut byte = [MaybeUninit::new(0)];
            match socket.peek(&mut byte)? {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                // The byte was initialised above, whether or not the kernel has overwritten it.
                _ => Ok(unsafe { byte[0].assume_init() }),
            }
        }
        match self {
            PlainStream::Tcp(stream) => {
                stream.async_io(Interest::READABLE, || peek(SockRef::from(stream))).await
            }
            PlainStream::Unix(stream) => {
                stream.async_io(Interest::READABLE, || peek(SockRef::from(stream))).await
            }
        }
    }

    /// The remote address; `None` for a unix socket.
    pub fn remote_address(&self) -> Option<SocketAddr> {
        let mut address = self.tcp()?.peer_addr().ok()?;
        // A dual-stack listener sees IPv4 addresses as ::ffff:a.b.c.d.
        address.set_ip(address.ip().to_canonical());
        Some(address)
    }
}

/// A connection, with or without TLS.
#[derive(Debug)]
pub enum Stream {
    Plain(PlainStream),
    Secure(Box<SecureStream>),
}

/// Implements `AsyncRead` and `AsyncWrite` by delegating to the inner stream.
macro_rules! delegate {
    ($type:ident { $($variant:ident)+ }) => {
        impl AsyncRead for $type {
            fn poll_read(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                match self.get_mut() {
                    $($type::$variant(stream) => Pin::new(stream).poll_read(cx, buffer),)+
                }
            }
        }

        impl AsyncWrite for $type {
            fn poll_write(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                data: &[u8],
            ) -> Poll<io::Result<usize>> {
                match self.get_mut() {
                    $($type::$variant(stream) => Pin::new(stream).poll_write(cx, data),)+
                }
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                match self.get_mut() {
                    $($type::$variant(stream) => Pin::new(stream).poll_write_vectored(cx, slices),)+
                }
            }

            fn is_write_vectored(&self) -> bool {
                match self {
                    $($type::$variant(stream) => stream.is_write_vectored(),)+
                }
            }

            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() {
                    $($type::$variant(stream) => Pin::new(stream).poll_flush(cx),)+
                }
            }

            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() {
                    $($type::$variant(stream) => Pin::new(stream).poll_shutdown(cx),)+
                }
            }
        }
    };
}

delegate!(PlainStream { Tcp Unix });
delegate!(Stream { Plain Secure });

/// The address and TLS identity of a connection's client. Plain HTTP requests carry this in their
/// extensions.
#[derive(Clone, Debug, Default)]
pub struct RemoteInfo {
    /// Whether the connection is encrypted.
    pub secure: bool,
    /// Whether the client presented a certificate.
    pub has_certificate: bool,
    /// The common name in the client's verified certificate, if there is one; never empty.
    pub common_name: Option<Arc<str>>,
    /// The client's address; `None` for a unix socket.
    pub address: Option<SocketAddr>,
}
