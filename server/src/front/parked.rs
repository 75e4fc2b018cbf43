//! A queue of open connections that use no file descriptors while they wait.
//!
//! Each connection is sent into a unix socket pair (`SCM_RIGHTS`), where the kernel keeps it open
//! until it is received again. With Linux's defaults, a pair's buffer holds about 550, and a
//! non-root user's total in all buffers is bounded by its open file limit.

use std::collections::VecDeque;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use coracle_net::socket::AcceptedSocket;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use socket2::SockRef;

const BUFFER_BYTES: usize = 256 * 1024;
/// Tags the socket type of each descriptor that is sent.
const TCP: u8 = 0;
const UNIX: u8 = 1;

pub(super) struct ParkedConnections {
    /// The socket pairs, oldest first. Each holds at least one connection.
    pairs: VecDeque<SocketPair>,
    max_pairs: usize,
}

impl ParkedConnections {
    pub(super) fn new(max_pairs: usize) -> ParkedConnections {
        ParkedConnections { pairs: VecDeque::new(), max_pairs }
    }

    pub(super) fn count(&self) -> usize {
        self.pairs.iter().map(|pair| pair.count).sum()
    }

    /// Parks a connection, and returns false if the queue is full. Once the connection is parked,
    /// dropping `stream` does not close it.
    pub(super) fn push(&mut self, stream: &AcceptedSocket) -> bool {
        if self.pairs.back_mut().is_some_and(|pair| pair.push(stream).is_ok()) {
            return true;
        }
        let open = || SocketPair::open().and_then(|mut pair| pair.push(stream).map(|()| pair));
        self.pairs.len() < self.max_pairs && open().map(|pair| self.pairs.push_back(pair)).is_ok()
    }

    /// Removes and returns the oldest connection.
    pub(super) fn pop(&mut self) -> io::Result<AcceptedSocket> {
        let oldest = self.pairs.front_mut().ok_or(io::ErrorKind::WouldBlock)?.pop();
        self.pairs.pop_front_if(|pair| pair.count == 0);
        oldest
    }
}

struct SocketPair {
    sender: UnixStream,
    receiver: UnixStream,
    count: usize,
}

impl SocketPair {
    fn open() -> io::Result<SocketPair> {
        let (sender, receiver) = UnixStream::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        SockRef::from(&sender).set_send_buffer_size(BUFFER_BYTES)?;
        Ok(SocketPair { sender, receiver, count: 0 })
    }

    fn push(&mut self, stream: &AcceptedSocket) -> io::Result<()> {
        let (kind, descriptors) = match stream {
            AcceptedSocket::Tcp(stream) => (TCP, [stream.as_fd()]),
            AcceptedSocket::Unix(stream) => (UNIX, [stream.as_fd()]),
        };
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(&self.sender, &[IoSlice::new(&[kind])], &mut control, SendFlags::empty())?;
        self.count += 1;
        Ok(())
    }

    fn pop(&mut self) -> io::Result<AcceptedSocket> {
        let mut kind = [0];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let data = &mut [IoSliceMut::new(&mut kind)];
        recvmsg(&self.receiver, data, &mut control, RecvFlags::empty())?;
        self.count -= 1;
        let descriptor = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        // The kernel drops the connection if the process has no descriptor for it.
        let descriptor = descriptor.ok_or(rustix::io::Errno::MFILE)?;
        fcntl_setfd(&descriptor, FdFlags::CLOEXEC)?;
        Ok(match kind {
            [TCP] => AcceptedSocket::Tcp(descriptor.into()),
            _ => AcceptedSocket::Unix(descriptor.into()),
        })
    }
}
