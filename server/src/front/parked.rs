//! A queue of open connections that take no file descriptors.
//!
//! Each is sent into a pair of unix sockets (`SCM_RIGHTS`), where the kernel keeps it open until it
//! is received again. The sockets' buffer limits the queue: to about 550 with Linux's defaults.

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

#[derive(Default)]
pub(super) struct Parked {
    /// Opened for the first connection.
    sockets: Option<Sockets>,
    count: usize,
}

struct Sockets {
    sender: UnixStream,
    receiver: UnixStream,
}

impl Sockets {
    fn open() -> io::Result<Sockets> {
        let (sender, receiver) = UnixStream::pair()?;
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        SockRef::from(&sender).set_send_buffer_size(BUFFER_BYTES)?;
        Ok(Sockets { sender, receiver })
    }
}

impl Parked {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// After a success, dropping `stream` does not close the connection.
    pub(super) fn push(&mut self, stream: &Accepted) -> io::Result<()> {
        let sockets = match &self.sockets {
            Some(sockets) => sockets,
            None => self.sockets.insert(Sockets::open()?),
        };
        let (kind, descriptors) = match stream {
            Accepted::Tcp(stream) => (TCP, [stream.as_fd()]),
            Accepted::Unix(stream) => (UNIX, [stream.as_fd()]),
        };
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(&sockets.sender, &[IoSlice::new(&[kind])], &mut control, SendFlags::empty())?;
        self.count += 1;
        Ok(())
    }

    /// The oldest connection.
    pub(super) fn pop(&mut self) -> io::Result<Accepted> {
        let sockets = self.sockets.as_ref().ok_or(io::ErrorKind::WouldBlock)?;
        let mut kind = [0];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let data = &mut [IoSliceMut::new(&mut kind)];
        recvmsg(&sockets.receiver, data, &mut control, RecvFlags::empty())?;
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
