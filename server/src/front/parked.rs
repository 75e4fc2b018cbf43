//! A queue of open connections that take no file descriptors.
//!
//! Each is sent into a pair of unix sockets (`SCM_RIGHTS`), where the kernel keeps it open until it
//! is received again. With Linux's defaults, a pair's buffer has room for about 550, and a user
//! other than root can have as many in all buffers as its limit of open files.

use std::collections::VecDeque;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use coracle_net::socket::Accepted;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use socket2::SockRef;

const BUFFER_BYTES: usize = 256 * 1024;
/// The byte that is sent with each descriptor.
const TCP: u8 = 0;
const UNIX: u8 = 1;

pub(super) struct Parked {
    /// The oldest first. None is empty.
    pairs: VecDeque<Sockets>,
    most_pairs: usize,
}

impl Parked {
    pub(super) fn new(most_pairs: usize) -> Parked {
        Parked { pairs: VecDeque::new(), most_pairs }
    }

    pub(super) fn count(&self) -> usize {
        self.pairs.iter().map(|pair| pair.count).sum()
    }

    /// Returns whether there was room. Dropping `stream` then does not close the connection.
    pub(super) fn push(&mut self, stream: &Accepted) -> bool {
        if self.pairs.back_mut().is_some_and(|pair| pair.push(stream).is_ok()) {
            return true;
        }
        let open = || Sockets::open().and_then(|mut pair| pair.push(stream).map(|()| pair));
        self.pairs.len() < self.most_pairs && open().map(|pair| self.pairs.push_back(pair)).is_ok()
    }

    /// The oldest connection.
    pub(super) fn pop(&mut self) -> io::Result<Accepted> {
        let oldest = self.pairs.front_mut().ok_or(io::ErrorKind::WouldBlock)?.pop();
        self.pairs.pop_front_if(|pair| pair.count == 0);
        oldest
    }
}

struct Sockets {
    sender: UnixStream,
    receiver: UnixStream,
    count: usize,
}

impl Sockets {
    fn open() -> io::Result<Sockets> {
        let (sender, receiver) = UnixStream::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        SockRef::from(&sender).set_send_buffer_size(BUFFER_BYTES)?;
        Ok(Sockets { sender, receiver, count: 0 })
    }

    fn push(&mut self, stream: &Accepted) -> io::Result<()> {
        let (kind, descriptors) = match stream {
            Accepted::Tcp(stream) => (TCP, [stream.as_fd()]),
            Accepted::Unix(stream) => (UNIX, [stream.as_fd()]),
        };
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(&self.sender, &[IoSlice::new(&[kind])], &mut control, SendFlags::empty())?;
        self.count += 1;
        Ok(())
    }

    fn pop(&mut self) -> io::Result<Accepted> {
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
            [TCP] => Accepted::Tcp(descriptor.into()),
            _ => Accepted::Unix(descriptor.into()),
        })
    }
}
