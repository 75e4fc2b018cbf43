//! Sockets: TCP or unix, plain or with TLS, behind one type.
//!
//! Listening sockets are bound before any runtime starts, and an accepted connection may move to
//! another thread's runtime. So there are two types of each: with and without a runtime.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::net as unix;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{fs, net};

use socket2::{Domain, Protocol, SockRef, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream, lookup_host};
use tokio_rustls::TlsStream;

use crate::urls::{self, Address};

const LISTEN_BACKLOG: i32 = 1024;

/// Options of listening TCP sockets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SocketOptions {
    /// Lets several processes listen on one port; the kernel distributes connections.
    pub reuse_port: bool,
}

/// A bound socket that belongs to no runtime yet.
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
        // If this fails, the next process that listens there replaces the file.
        _ = fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Binds a socket to `address`.
    pub fn bind(address: &Address, options: SocketOptions) -> io::Result<Listener> {
        match address {
            Address::Tcp { host, port } => {
                bind_tcp(urls::bind_address(host, *port)?, options).map(Listener::Tcp)
            }
            Address::Unix(path) => bind_unix(path.into()),
        }
    }

    /// Moves the socket to the calling runtime.
    pub fn into_async(self) -> io::Result<AsyncListener> {
        Ok(match self {
            Listener::Tcp(listener) => AsyncListener::Tcp(TcpListener::from_std(listener)?),
            Listener::Unix(listener, file) => {
                AsyncListener::Unix(UnixListener::from_std(listener)?, file)
            }
        })
    }
}

fn bind_tcp(address: SocketAddr, options: SocketOptions) -> io::Result<net::TcpListener> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
    // Otherwise a restarted server could not bind until the kernel has forgotten the old
    // connections.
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

/// Binds a unix socket. As in etcd, a file that a killed process left is replaced.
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
    /// The file exists as long as the listener.
    Unix(UnixListener, #[allow(dead_code)] SocketFile),
}

impl AsyncListener {
    /// Accepts the next connection, without a runtime yet.
    pub async fn accept(&self) -> io::Result<Accepted> {
        Ok(match self {
            AsyncListener::Tcp(listener) => Accepted::Tcp(listener.accept().await?.0.into_std()?),
            AsyncListener::Unix(listener, _) => {
                Accepted::Unix(listener.accept().await?.0.into_std()?)
            }
        })
    }
}

/// A connection that belongs to no runtime yet.
pub enum Accepted {
    Tcp(net::TcpStream),
    Unix(unix::UnixStream),
}

impl Accepted {
    /// Moves the connection to the calling runtime.
    pub fn into_async(self) -> io::Result<PlainStream> {
        Ok(match self {
            Accepted::Tcp(stream) => PlainStream::Tcp(TcpStream::from_std(stream)?),
            Accepted::Unix(stream) => PlainStream::Unix(UnixStream::from_std(stream)?),
        })
    }
}

/// A connection without TLS, or the one below a TLS connection.
#[derive(Debug)]
pub enum PlainStream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// Tries the addresses in order. A refusal outranks later errors, which often only say that this
/// machine has no IPv6.
async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut failure = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(_) if failure.kind() == io::ErrorKind::ConnectionRefused => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

impl PlainStream {
    /// Connects to `address`.
    pub async fn connect(address: &Address) -> io::Result<PlainStream> {
        Ok(match address {
            Address::Tcp { host, port } => {
                // Without /etc/hosts the resolver would ask a DNS server for these names.
                let this = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
                    .map(|address: IpAddr| SocketAddr::new(address, *port));
                PlainStream::Tcp(match host.as_str() {
                    "" | "localhost" => connect_any(this.to_vec()).await?,
                    host => connect_any(lookup_host((host, *port)).await?.collect()).await?,
                })
            }
            Address::Unix(path) => PlainStream::Unix(UnixStream::connect(path).await?),
        })
    }

    /// Connects to `address` from `local`, an address of this machine. Without `local`, and for
    /// unix sockets, the system chooses.
    pub async fn connect_from(address: &Address, local: Option<IpAddr>) -> io::Result<PlainStream> {
        let (Address::Tcp { host, port }, Some(local)) = (address, local) else {
            return PlainStream::connect(address).await;
        };
        let mut failure = io::ErrorKind::AddrNotAvailable.into();
        for remote in lookup_host((host.as_str(), *port)).await? {
            if remote.is_ipv4() != local.is_ipv4() {
                continue;
            }
            let socket = if local.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            socket.bind(SocketAddr::new(local, 0))?;
            match socket.connect(remote).await {
                Ok(stream) => return Ok(PlainStream::Tcp(stream)),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// The TCP socket; `None` for a unix socket.
    pub fn tcp(&self) -> Option<&TcpStream> {
        match self {
            PlainStream::Tcp(stream) => Some(stream),
            PlainStream::Unix(_) => None,
        }
    }

    /// Peeks at the first byte that the other side sends.
    pub async fn first_byte(&self) -> io::Result<u8> {
        fn peek(socket: SockRef<'_>) -> io::Result<u8> {
            let mut byte = [MaybeUninit::new(0)];
            match socket.peek(&mut byte)? {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                // The byte was initialised before the system may have written it.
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

    /// The other side's address; `None` for a unix socket.
    pub fn remote_address(&self) -> Option<SocketAddr> {
        self.tcp()?.peer_addr().ok()
    }
}

/// A connection.
#[derive(Debug)]
pub enum Stream {
    Plain(PlainStream),
    Secure(Box<TlsStream<PlainStream>>),
}

/// Implements reading and writing by passing calls on to the inner stream.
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

/// What is known about the client of a connection. Plain HTTP requests carry it in their
/// extensions.
#[derive(Clone, Debug, Default)]
pub struct Remote {
    /// Whether the connection is encrypted.
    pub secure: bool,
    /// The common name in the client's verified certificate, if there is one; never empty.
    pub common_name: Option<Arc<str>>,
    /// `None` for a unix socket.
    pub address: Option<SocketAddr>,
}
